//! The bridge from [`body!`](model::body!) declarations to JSON schemas, and helpers for
//! hand-written ones. A declaration has two schemas: what clients may send, and the normalized form
//! that the service returns.

use std::collections::BTreeMap;

use model::body::{DecimalRule, FieldSchema, Kind, Object, Presence, Sign};
use serde_json::{Value, to_value};
use utoipa::PartialSchema;
use utoipa::openapi::extensions::ExtensionsBuilder;
use utoipa::openapi::schema::{
    AdditionalProperties, ArrayBuilder, ObjectBuilder, OneOfBuilder, SchemaFormat, SchemaType, Type,
};
use utoipa::openapi::{KnownFormat, Ref, RefOr, Schema};

/// Implements `ToSchema` for a type from a component name and a `fn(&mut Schemas) ->
/// ObjectBuilder`.
macro_rules! impl_schema {
    ($type:ty, $name:expr, $build:expr) => {
        const _: () = {
            use ::utoipa::openapi::{ObjectBuilder, RefOr, Schema};
            use $crate::api::annotations::schemas::Schemas;

            const BUILD: fn(&mut Schemas) -> ObjectBuilder = $build;

            impl ::utoipa::PartialSchema for $type {
                fn schema() -> RefOr<Schema> {
                    BUILD(&mut Schemas::default()).into()
                }
            }

            impl ::utoipa::ToSchema for $type {
                fn name() -> ::std::borrow::Cow<'static, str> {
                    $name.into()
                }

                fn schemas(components: &mut Vec<(String, RefOr<Schema>)>) {
                    let mut referenced = Schemas::default();
                    let _ = BUILD(&mut referenced);
                    components.extend(referenced.into_components());
                }
            }
        };
    };
}
pub(in crate::api) use impl_schema;

/// For each `Command => Response("idField")`, makes the command type usable as `request_body`, and
/// declares a type for the `body` of its success responses.
macro_rules! command_schemas {
    ($($command:ty => $response:ident($id_field:expr);)+) => {$(
        $crate::api::annotations::schemas::impl_schema!(
            $command,
            $crate::api::annotations::schemas::input_name(<$command as $crate::commands::Command>::SPEC.body),
            |schemas| schemas.input_object(<$command as $crate::commands::Command>::SPEC.body)
        );

        struct $response;
        $crate::api::annotations::schemas::impl_schema!($response, stringify!($response), |_| {
            $crate::api::annotations::schemas::command_response($id_field)
        });
    )+};
}
pub(in crate::api) use command_schemas;

/// Collects the component schemas that are referenced while a schema is built.
#[derive(Default)]
pub(crate) struct Schemas(BTreeMap<String, RefOr<Schema>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Input,
    Output,
}

impl Schemas {
    /// The collected schemas by name.
    pub(crate) fn into_components(self) -> BTreeMap<String, RefOr<Schema>> {
        self.0
    }

    /// Returns a reference to the component `name`, and builds it on first use.
    pub(crate) fn named(
        &mut self,
        name: &str,
        build: impl FnOnce(&mut Schemas) -> ObjectBuilder,
    ) -> Ref {
        if !self.0.contains_key(name) {
            let schema = build(self).into();
            self.0.insert(name.to_owned(), schema);
        }
        Ref::from_schema_name(name)
    }

    /// The schema of `table` in a request. Unknown fields are rejected, so that none is silently
    /// lost.
    pub(crate) fn input_object(&mut self, table: &Object) -> ObjectBuilder {
        let closed = Some(AdditionalProperties::FreeForm(false));
        let object = ObjectBuilder::new()
            .schema_type(Type::Object)
            .additional_properties(closed);
        table.fields.iter().fold(object, |object, field| {
            self.field(object, field, Form::Input)
        })
    }

    /// Adds the normalized fields of `table` to `object`, except those in `omitted`. The object
    /// stays open, because later releases may add response fields.
    pub(crate) fn add_fields(
        &mut self,
        object: ObjectBuilder,
        table: &Object,
        omitted: &[&str],
    ) -> ObjectBuilder {
        let fields = table
            .fields
            .iter()
            .filter(|field| !omitted.contains(&field.name));
        fields.fold(object, |object, field| {
            self.field(object, field, Form::Output)
        })
    }

    /// The schema of a response struct `T` into which the fields of `table` are flattened.
    pub(crate) fn flattened<T: PartialSchema>(
        &mut self,
        table: &Object,
        omitted: &[&str],
    ) -> ObjectBuilder {
        self.add_fields(of_struct::<T>(), table, omitted)
    }

    fn input(&mut self, table: &Object) -> Ref {
        self.named(&input_name(table), |schemas| schemas.input_object(table))
    }

    /// A reference to the schema of `table` in a response.
    pub(crate) fn output(&mut self, table: &Object) -> Ref {
        self.named(table.name, |schemas| {
            schemas.add_fields(ObjectBuilder::new(), table, &[])
        })
    }

    fn field(&mut self, object: ObjectBuilder, field: &FieldSchema, form: Form) -> ObjectBuilder {
        // In a request, `null` is the same as absent.
        let nullable = form == Form::Input && field.presence != Presence::Required;
        let shape = Shape {
            name: field.name,
            form,
            nullable,
            doc: Some(field.doc),
        };
        let default = match field.presence {
            Presence::Default(text) if form == Form::Input => {
                to_value(field.kind.default_value(text)).ok()
            }
            _ => None,
        };
        let object = object.property(field.name, self.kind(&field.kind, shape, default));
        let required = match form {
            Form::Input => field.presence == Presence::Required,
            Form::Output => field.presence != Presence::Optional,
        };
        if required {
            object.required(field.name)
        } else {
            object
        }
    }

    fn kind(&mut self, kind: &Kind, shape: Shape, default: Option<Value>) -> RefOr<Schema> {
        match kind {
            Kind::List { of, min, max } => {
                let element = Shape {
                    nullable: false,
                    doc: None,
                    ..shape
                };
                let list = ArrayBuilder::new()
                    .schema_type(shape.typed(Type::Array))
                    .description(shape.doc)
                    .items(self.kind(of, element, None))
                    .min_items(Some(*min).filter(|min| *min > 0))
                    .max_items(Some(*max));
                Schema::Array(list.build()).into()
            }
            Kind::Object(table) => {
                let reference = if shape.form == Form::Input {
                    self.input(table)
                } else {
                    self.output(table)
                };
                shape.reference(reference)
            }
            Kind::FreeForm { max_bytes } => {
                let doc = format!(
                    "{} At most {max_bytes} bytes of compact JSON.",
                    shape.doc.unwrap_or_default()
                );
                ObjectBuilder::new()
                    .schema_type(shape.typed(Type::Object))
                    .description(Some(doc))
                    .additional_properties(Some(AdditionalProperties::FreeForm(true)))
                    .into()
            }
            Kind::Token(tokens) if shape.nullable => nullable_enum(tokens, shape, default),
            _ => with_default(scalar(kind, shape), shape, default).into(),
        }
    }
}

/// States a field's default in its description. The keyword `default` would make the field a
/// required one in the types that `openapi-typescript` generates.
fn with_default(schema: ObjectBuilder, shape: Shape, default: Option<Value>) -> ObjectBuilder {
    let Some(default) = default else {
        return schema;
    };

    let doc = shape.doc.unwrap_or_default();
    schema.description(Some(format!("{doc} The default is `{default}`.")))
}

/// An enumeration or `null`, as two alternatives. If `null` were one of the values,
/// `openapi-python-client` would generate three enums. It names the one enum after the title.
fn nullable_enum(tokens: &[&str], shape: Shape, default: Option<Value>) -> RefOr<Schema> {
    let values = one_of(tokens, shape.doc.unwrap_or_default()).title(Some(shape.name));
    let values = with_default(values, shape, default).build();

    OneOfBuilder::new()
        .description(values.description.clone())
        .item(Schema::Object(values))
        .item(ObjectBuilder::new().schema_type(Type::Null))
        .into()
}

/// The derived schema of a struct, to add fields to.
pub(crate) fn of_struct<T: PartialSchema>() -> ObjectBuilder {
    let RefOr::T(Schema::Object(object)) = T::schema() else {
        unreachable!("a struct has an object schema")
    };
    object.into()
}

/// The context in which a field's schema is built.
#[derive(Clone, Copy)]
struct Shape {
    name: &'static str,
    form: Form,
    nullable: bool,
    doc: Option<&'static str>,
}

impl Shape {
    fn typed(self, of: Type) -> SchemaType {
        self.one_of_types(vec![of])
    }

    fn one_of_types(self, mut types: Vec<Type>) -> SchemaType {
        if self.nullable {
            types.push(Type::Null);
        }
        if let [one] = types.as_slice() {
            one.clone().into()
        } else {
            SchemaType::Array(types)
        }
    }

    fn reference(self, mut reference: Ref) -> RefOr<Schema> {
        if self.nullable {
            let null = ObjectBuilder::new().schema_type(Type::Null);
            return OneOfBuilder::new()
                .description(self.doc)
                .item(reference)
                .item(null)
                .into();
        }
        self.doc
            .unwrap_or_default()
            .clone_into(&mut reference.description);
        reference.into()
    }
}

fn scalar(kind: &Kind, shape: Shape) -> ObjectBuilder {
    let text = ObjectBuilder::new()
        .schema_type(shape.typed(Type::String))
        .description(shape.doc);
    let is_input = shape.form == Form::Input;
    match kind {
        Kind::Text { min, max } => text
            .min_length(Some(*min).filter(|min| *min > 0))
            .max_length(Some(*max)),
        // A client can send a fetched order back, so a line's `kind` has one type in both forms.
        Kind::Token(tokens) if !is_input && shape.name != "kind" => {
            open_enum(tokens, shape.doc.unwrap_or_default())
        }
        Kind::Token(tokens) => text.enum_values(Some(tokens.iter().copied())),
        Kind::Decimal(rule) if is_input => decimal(
            text.schema_type(shape.one_of_types(vec![Type::Number, Type::String])),
            *rule,
        ),
        Kind::Decimal(_) => text.pattern(Some(OUTPUT_DECIMAL)),
        Kind::Currency => text.pattern(Some(if is_input {
            "^[A-Za-z]{3}$"
        } else {
            "^[A-Z]{3}$"
        })),
        Kind::Country => text.pattern(Some(if is_input {
            "^[A-Za-z]{2}$"
        } else {
            "^[A-Z]{2}$"
        })),
        Kind::Instant => text.format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime))),
        Kind::Date => text.format(Some(SchemaFormat::KnownFormat(KnownFormat::Date))),
        Kind::Unit => text.pattern(Some("^[A-Z0-9]{1,3}$")),
        Kind::Bool => text.schema_type(shape.typed(Type::Boolean)),
        Kind::List { .. } | Kind::Object(_) | Kind::FreeForm { .. } => {
            unreachable!("containers are not scalars")
        }
    }
}

/// A decimal in a response: a string without trailing zeros.
const OUTPUT_DECIMAL: &str = r"^-?(?:0|[1-9][0-9]*)(?:\.[0-9]*[1-9])?$";

/// Adds the limits of a decimal: bounds for numbers, and for strings a pattern that allows extra
/// leading and trailing zeros.
fn decimal(schema: ObjectBuilder, rule: DecimalRule) -> ObjectBuilder {
    let DecimalRule {
        whole_digits,
        fraction_digits,
        sign,
    } = rule;
    let bound = 10_i64.pow(u32::try_from(whole_digits).unwrap_or(u32::MAX));
    let fraction = match fraction_digits {
        0 => r"(?:\.0+)?".to_owned(),
        digits => format!(r"(?:\.[0-9]{{1,{digits}}}0*)?"),
    };
    // Without a format, some generators offer a 32-bit float, which turns 262144.99 into 262145.
    let schema = schema
        .format(Some(SchemaFormat::KnownFormat(KnownFormat::Double)))
        .exclusive_maximum(Some(bound));
    match sign {
        Sign::Positive => {
            let more = whole_digits.saturating_sub(1);
            // A value below one needs a non-zero digit within the allowed scale.
            let below_one = match fraction_digits {
                0 => String::new(),
                digits => format!(r"|0\.[0-9]{{0,{}}}[1-9]0*", digits - 1),
            };
            schema.exclusive_minimum(Some(0)).pattern(Some(format!(
                "^0*(?:[1-9][0-9]{{0,{more}}}{fraction}{below_one})$"
            )))
        }
        Sign::NotNegative => schema
            .minimum(Some(0))
            .pattern(Some(format!("^0*[0-9]{{1,{whole_digits}}}{fraction}$"))),
        Sign::Any => schema
            .exclusive_minimum(Some(-bound))
            .pattern(Some(format!("^-?0*[0-9]{{1,{whole_digits}}}{fraction}$"))),
    }
}

/// The component name of `table` in a request.
pub(crate) fn input_name(table: &Object) -> String {
    format!("{}Input", table.name)
}

/// The success response of a command, with the resource's id in `id_field`.
pub(crate) fn command_response(id_field: &str) -> ObjectBuilder {
    let fields = [
        (
            "status",
            text("The status of the resource when the command committed.").into(),
        ),
        (id_field, text("The resource's ID.").into()),
        ("operationId", operation_id().into()),
        ("links", links(&["self", "operation"]).into()),
    ];
    object(
        "The stored result of a command. Follow `links.self` for the current state.",
        fields,
    )
}

/// A function for `#[schema(schema_with = ...)]`, where the Rust type says too little about a
/// field.
pub(crate) type SchemaFn = fn() -> ObjectBuilder;

/// An object whose fields are all required.
pub(crate) fn object<const N: usize>(
    doc: &str,
    fields: [(&str, RefOr<Schema>); N],
) -> ObjectBuilder {
    let object = ObjectBuilder::new()
        .schema_type(Type::Object)
        .description(Some(doc));
    fields.into_iter().fold(object, |object, (name, schema)| {
        object.property(name, schema).required(name)
    })
}

/// A string.
pub(crate) fn text(doc: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .description(Some(doc))
}

/// A string enumeration that never grows. Generated clients reject any other value.
pub(crate) fn one_of(values: &[&str], doc: &str) -> ObjectBuilder {
    text(doc).enum_values(Some(values.iter().copied()))
}

/// A string enumeration to which later releases may add values. Generated clients see a string.
pub(crate) fn open_enum(values: &[&str], doc: &str) -> ObjectBuilder {
    let doc = format!(
        "{doc} Known values: `{}`. Later releases may add more.",
        values.join("`, `")
    );
    text(&doc).extensions(Some(
        ExtensionsBuilder::new()
            .add("x-extensible-enum", values)
            .build(),
    ))
}

/// An [`open_enum`] that also allows `null`.
pub(crate) fn open_enum_or_null(values: &[&str], doc: &str) -> ObjectBuilder {
    open_enum(values, doc).schema_type(SchemaType::from_iter([Type::String, Type::Null]))
}

/// A string or `null`.
pub(crate) fn nullable_text(doc: &str) -> ObjectBuilder {
    text(doc).schema_type(SchemaType::from_iter([Type::String, Type::Null]))
}

/// An RFC 3339 timestamp.
pub(crate) fn timestamp(doc: &str) -> ObjectBuilder {
    text(doc).format(Some(SchemaFormat::KnownFormat(KnownFormat::DateTime)))
}

/// A decimal string without trailing zeros.
pub(crate) fn decimal_text(doc: &str) -> ObjectBuilder {
    text(doc).pattern(Some(OUTPUT_DECIMAL))
}

/// A non-negative integer.
pub(crate) fn integer(doc: &str) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .minimum(Some(0))
        .description(Some(doc))
}

/// The id of an operation.
fn operation_id() -> ObjectBuilder {
    text("The operation that tracks this command.").pattern(Some("^op_[0-9a-f]{32}$"))
}

/// A map of links, of which those in `required` are always present.
pub(crate) fn links(required: &[&str]) -> ObjectBuilder {
    let path = || {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .pattern(Some("^/"))
    };
    let links = ObjectBuilder::new()
        .schema_type(Type::Object)
        .description(Some("Absolute paths of related resources."))
        .additional_properties(Some(Schema::from(path().build())));
    required.iter().fold(links, |links, name| {
        links.property(*name, path()).required(*name)
    })
}
