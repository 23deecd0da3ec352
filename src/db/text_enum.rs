//! Enums that are stored as TEXT, such as states and kinds.

/// Declares a [`token_enum!`](model::token_enum!) that is also a
/// [`text_column!`](crate::text_column).
///
/// ```
/// order_service::text_enum! {
///     /// The state of a parcel.
///     pub enum Parcel {
///         /// In transit.
///         Sent = "sent",
///         /// Delivered to the customer.
///         Arrived = "arrived",
///     }
/// }
/// assert_eq!(Parcel::Arrived.as_str(), "arrived");
/// assert_eq!(Parcel::TEXTS, ["sent", "arrived"]);
/// assert_eq!(Parcel::from_text("lost"), None);
/// ```
#[macro_export]
macro_rules! text_enum {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $crate::token_enum! {
            $(#[$meta])*
            #[derive(::diesel::expression::AsExpression, ::diesel::deserialize::FromSqlRow)]
            #[diesel(sql_type = ::diesel::sql_types::Text)]
            $vis enum $name { $($(#[$doc])* $variant = $text,)+ }
        }

        $crate::text_column!($name);
    };
}

/// Maps a type to TEXT on both databases, through its `as_str` and `from_text`. An unknown stored
/// value is an error, never a default: a newer version of the service may have written it.
#[macro_export]
macro_rules! text_column {
    ($name:ident) => {
        impl<DB: ::diesel::backend::Backend>
            ::diesel::serialize::ToSql<::diesel::sql_types::Text, DB> for $name
        where
            str: ::diesel::serialize::ToSql<::diesel::sql_types::Text, DB>,
        {
            fn to_sql<'b>(
                &'b self,
                out: &mut ::diesel::serialize::Output<'b, '_, DB>,
            ) -> ::diesel::serialize::Result {
                self.as_str().to_sql(out)
            }
        }

        impl<DB: ::diesel::backend::Backend>
            ::diesel::deserialize::FromSql<::diesel::sql_types::Text, DB> for $name
        where
            String: ::diesel::deserialize::FromSql<::diesel::sql_types::Text, DB>,
        {
            fn from_sql(value: DB::RawValue<'_>) -> ::diesel::deserialize::Result<Self> {
                let text = String::from_sql(value)?;
                Self::from_text(&text)
                    .ok_or_else(|| format!("{text:?} is not a valid {}", stringify!($name)).into())
            }
        }
    };
}
