//! Enums whose variants are represented by strings.

/// Declares an enum with a string for each variant.
///
/// It gets `ALL`, `TEXTS`, `as_str`, `from_text` and `Display`, and can be a field of a
/// [`body!`](crate::body!).
#[macro_export]
macro_rules! token_enum {
    ($(#[$meta:meta])* $vis:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        $vis enum $name { $($(#[$doc])* $variant,)+ }

        impl $name {
            /// Every variant, in the order of the declaration.
            pub const ALL: &'static [$name] = &[$($name::$variant,)+];

            /// The texts of all variants, in the same order.
            pub const TEXTS: &'static [&'static str] = &[$($text,)+];

            /// The text of this variant.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $text,)+ }
            }

            /// The variant of this text.
            #[must_use]
            pub fn from_text(text: &str) -> Option<$name> {
                $name::ALL.iter().copied().find(|known| known.as_str() == text)
            }
        }

        impl ::std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut ::std::fmt::Formatter<'_>) -> ::std::fmt::Result {
                formatter.write_str(self.as_str())
            }
        }

        impl $crate::body::Rule for $name {
            type Field = $name;
            const KIND: $crate::body::Kind = $crate::body::Kind::Token($name::TEXTS);
        }

        impl $crate::body::Field for $name {
            fn load(stored: ::std::option::Option<&$crate::json::Json>) -> ::std::option::Option<$name> {
                $name::from_text(stored?.as_text()?)
            }

            fn store(&self) -> ::std::option::Option<$crate::json::Json> {
                Some($crate::json::Json::Text(self.as_str().to_owned()))
            }
        }
    };
}
