//! Translates a Protobuf message to a Connect schema.

use prost_reflect::{
    EnumDescriptor, FieldDescriptor, Kind, MapKey, MessageDescriptor, OneofDescriptor,
};

use super::{
    DEBEZIUM_TIMES, ENUM, SCALAR_TYPE, TAG, UNION, WRAPPER, logical_type, map_entry, wrapped_type,
};
use crate::codec::{Options, TranslationGuard};
use crate::parsed::has_presence;
use crate::topic::meaning::ANY;
use crate::{DataError, Logical, Schema};

/// Converts a Protobuf message type to a Connect schema.
pub(in crate::codec) fn translate(
    message: &MessageDescriptor,
    options: Options,
) -> Result<Schema, DataError> {
    if options.wrapper_for_raw_primitives
        && let Some(kind) = wrapped_type(message)
    {
        return Ok(Schema::of(kind));
    }

    let mut translator = Translator {
        options,
        bounds: TranslationGuard::new(),
    };
    translator.message_schema(message)
}

/// The state of a translation from a Protobuf message to a Connect schema.
struct Translator {
    options: Options,
    bounds: TranslationGuard<MessageDescriptor>,
}

impl Translator {
    /// Converts a Protobuf message type to a Connect struct schema. Oneofs come first, then the
    /// other fields in declaration order.
    fn message_schema(&mut self, message: &MessageDescriptor) -> Result<Schema, DataError> {
        self.bounds.enter(message.clone(), message.full_name())?;
        let mut fields = Vec::new();
        for (index, oneof) in message
            .oneofs()
            .enumerate()
            .filter(|(_, oneof)| !oneof.is_synthetic())
        {
            let members = self.fields(oneof.fields())?;
            if self.options.flatten_unions {
                fields.extend(members);
            } else {
                fields.push(self.union(&oneof, index, members));
            }
        }

        let declared = message
            .descriptor_proto()
            .field
            .iter()
            .filter_map(|field| message.get_field_by_name(field.name()));
        fields.extend(self.fields(declared.filter(|field| !is_oneof_member(field)))?);

        let name = self.name(message.name(), message.full_name());
        self.bounds.leave(
            Schema::structure(fields)
                .with_name(name)
                .require_distinct_fields()?,
        )
    }

    /// Returns the name and schema of the struct field that represents a `oneof`.
    fn union(
        &self,
        oneof: &OneofDescriptor,
        index: usize,
        members: Vec<(String, Schema)>,
    ) -> (String, Schema) {
        let suffix = if self.options.generate_index_for_unions {
            format!("_{index}")
        } else {
            String::new()
        };
        let name = format!("{UNION}{}", self.name(oneof.name(), oneof.full_name()));
        (
            format!("{}{suffix}", oneof.name()),
            Schema::structure(members).with_name(name).optional(),
        )
    }

    /// Translates Protobuf fields to pairs of name and Connect schema.
    fn fields(
        &mut self,
        fields: impl Iterator<Item = FieldDescriptor>,
    ) -> Result<Vec<(String, Schema)>, DataError> {
        fields
            .map(|field| {
                Ok((
                    field.name().to_owned(),
                    self.field(&field)
                        .map_err(|error| error.within(field.name()))?,
                ))
            })
            .collect()
    }

    /// Converts a Protobuf field's type to a Connect schema, with the field's number as a
    /// parameter.
    fn field(&mut self, field: &FieldDescriptor) -> Result<Schema, DataError> {
        let options = self.options;
        let mut schema = match (map_entry(field), field.kind()) {
            (Some((key, value)), Kind::Message(entry)) => {
                self.bounds.enter(entry.clone(), entry.full_name())?;
                let map = Schema::map(self.field(&key)?, self.field(&value)?).optional();
                self.bounds
                    .leave(map.with_name(map_name(self.name(entry.name(), entry.full_name()))))?
            }
            _ if field.is_list() => Schema::array(self.element(field)?.optional()).optional(),
            _ => self.element(field)?,
        };
        let has_label = has_presence(field);

        if is_oneof_member(field)
            || if options.optional_for_nullables {
                has_label
            } else {
                !options.wrapper_for_nullables
            }
        {
            schema = schema.optional();
        }

        if is_oneof_member(field)
            && options.wrapper_for_nullables
            && field.kind().as_message().and_then(wrapped_type).is_some()
        {
            schema = schema.with_parameter(WRAPPER, "true");
        }
        Ok(schema.with_parameter(TAG, field.number().to_string()))
    }

    /// Translates a field's type, ignoring whether it is repeated.
    fn element(&mut self, field: &FieldDescriptor) -> Result<Schema, DataError> {
        let marked = |schema: Schema, name: &str| schema.with_parameter(SCALAR_TYPE, name);
        let schema = match field.kind() {
            Kind::Int32 => match parameter(field, "connect.type").as_deref() {
                Some("int8") => Schema::int8(),
                Some("int16") => Schema::int16(),
                _ => Schema::int32(),
            },
            Kind::Sint32 => marked(Schema::int32(), "sint32"),
            Kind::Sfixed32 => marked(Schema::int32(), "sfixed32"),
            Kind::Int64 => Schema::int64(),
            Kind::Uint32 => marked(Schema::int64(), "uint32"),
            Kind::Fixed32 => marked(Schema::int64(), "fixed32"),
            Kind::Uint64 => marked(Schema::int64(), "uint64"),
            Kind::Sint64 => marked(Schema::int64(), "sint64"),
            Kind::Fixed64 => marked(Schema::int64(), "fixed64"),
            Kind::Sfixed64 => marked(Schema::int64(), "sfixed64"),
            Kind::Float => Schema::float32(),
            Kind::Double => Schema::float64(),
            Kind::Bool => Schema::boolean(),
            Kind::String => Schema::string(),
            Kind::Bytes => Schema::bytes(),
            Kind::Enum(enumeration) => self.enumeration(&enumeration).optional(),
            Kind::Message(message) => self.message_field_type(field, &message)?.optional(),
        };

        let schema = match parameter(field, "connect.name")
            .filter(|name| name.starts_with(DEBEZIUM_TIMES))
        {
            Some(name) => schema.with_name(name),
            None => schema,
        };
        self.bounds.charge_budget(&schema).map(|()| schema)
    }

    /// Returns the Connect schema for a Protobuf field whose type is a message. Known messages such
    /// as `Timestamp` become logical types. With `wrapper_for_nullables`, wrappers such as
    /// `Int32Value` become primitives.
    fn message_field_type(
        &mut self,
        field: &FieldDescriptor,
        message: &MessageDescriptor,
    ) -> Result<Schema, DataError> {
        Ok(match (logical_type(message), wrapped_type(message)) {
            (Some(Logical::Decimal), _) => {
                let scale = parameter(field, "scale").and_then(|scale| scale.parse().ok());
                let precision = parameter(field, "precision")
                    .map(|precision| (Schema::PRECISION.into(), precision));
                Schema::decimal(scale.unwrap_or(0)).with_parameters(precision)
            }
            (Some(Logical::Date), _) => Schema::date(),
            (Some(Logical::Time), _) => Schema::time(),
            (Some(Logical::Timestamp), _) => Schema::timestamp(),
            (_, Some(kind)) if self.options.wrapper_for_nullables => Schema::of(kind),
            _ if self.options.is_exact && message.full_name() == "google.protobuf.Any" => {
                self.message_schema(message)?.with_name(ANY)
            }
            _ => {
                let depth = self.bounds.open.len();
                let translated = self.message_schema(message);
                self.bounds
                    .json_if_recursive(translated, depth, self.options)?
            }
        })
    }

    /// Translates a Protobuf enum to a Connect string schema, or to `int32` with `int_for_enums`.
    /// The symbols and their numbers become schema parameters.
    fn enumeration(&self, enumeration: &EnumDescriptor) -> Schema {
        let values = enumeration.enum_descriptor_proto().value.iter();
        let symbols = values.map(|value| {
            (
                format!("{ENUM}.{}", value.name()),
                value.number().to_string(),
            )
        });
        if self.options.int_for_enums {
            Schema::int32()
        } else {
            Schema::string()
        }
        .with_name(self.name(enumeration.name(), enumeration.full_name()))
        .with_parameter(ENUM, enumeration.name())
        .with_parameters(symbols)
    }

    /// Chooses the full name if `enhanced_protobuf` is set, and otherwise the simple one.
    fn name<'a>(&self, simple: &'a str, full: &'a str) -> &'a str {
        if self.options.enhanced_protobuf {
            full
        } else {
            simple
        }
    }
}

/// Returns whether the field is in a `oneof`, other than the synthetic one of a proto3 `optional`.
fn is_oneof_member(field: &FieldDescriptor) -> bool {
    field
        .containing_oneof()
        .is_some_and(|oneof| !oneof.is_synthetic())
}

/// Derives the name of a Protobuf map from that of its generated entry message:
/// `shop.ItemCountsEntry` becomes `shop.item_counts`.
fn map_name(entry: &str) -> String {
    let (scope, simple) = entry.split_at(entry.rfind('.').map_or(0, |dot| dot + 1));
    let mut name = scope.to_owned();
    for (position, character) in simple
        .strip_suffix("Entry")
        .unwrap_or(simple)
        .char_indices()
    {
        if position > 0 && character.is_ascii_uppercase() {
            name.push('_');
        }
        name.push(character.to_ascii_lowercase());
    }
    name
}

/// Returns one of the `params` in a field's option `confluent.field_meta`.
fn parameter(field: &FieldDescriptor, key: &str) -> Option<String> {
    let options = field.options();
    let (_, meta) = options
        .extensions()
        .find(|(extension, _)| extension.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    Some(
        parameters
            .as_map()?
            .get(&MapKey::String(key.into()))?
            .as_str()?
            .to_owned(),
    )
}
