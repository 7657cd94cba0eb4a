//! Translates an Avro schema to a Connect schema.

use super::json::write_default;
use super::read::decode_datum;
use super::{
    ANYTHING, DEFAULT_NAME, DEFAULT_PRECISION, ENUM, ENUM_DEFAULT, ENUM_DOC, FIELD_DEFAULT,
    FIELD_DOC, FIXED_SIZE, RECORD_DOC, UNION, decimal_scale, is_null, is_plain_union, map_entry,
    property,
};
use crate::codec::{Options, TranslationGuard, json_text_schema};
use crate::json::Json;
use crate::parsed::avro::{AvroSchema, Field, Kind, Name, Node, NodeId};
use crate::topic::meaning::LOGICAL_TYPE;
use crate::topic::names::ALIASES;
use crate::{DataError, Schema};

/// Converts an Avro schema to a Connect schema.
pub(in crate::codec) fn translate(
    avro: &AvroSchema,
    options: Options,
) -> Result<Schema, DataError> {
    Translator {
        avro,
        options,
        bounds: TranslationGuard::new(),
    }
    .schema(avro.root(), None)
}

/// The state of a translation from an Avro schema to a Connect schema.
struct Translator<'a> {
    avro: &'a AvroSchema,
    options: Options,
    bounds: TranslationGuard<NodeId>,
}

impl Translator<'_> {
    /// Translates the Avro type `id` to a Connect schema. A union of null and one other type
    /// becomes an optional schema.
    fn schema(&mut self, id: NodeId, field_default: Option<&Json>) -> Result<Schema, DataError> {
        let node = &self.avro[id];
        if let Kind::Union(members) = &node.kind
            && is_plain_union(self.avro, members)
            && let Some(member) = members.iter().find(|member| !is_null(self.avro, **member))
        {
            // As in Confluent's converter, the field's default is not that of its member.
            return Ok(self
                .schema(*member, None)?
                .with_optional(members.len() == 2));
        }

        let depth = self.bounds.open.len();
        let translated = self.annotated_type(id, field_default);
        self.bounds
            .json_if_recursive(translated, depth, self.options)
    }

    /// Translates an Avro type to a Connect schema, including its custom properties and default
    /// value. The caller is responsible for reducing a union of null and one type to that type.
    fn annotated_type(
        &mut self,
        id: NodeId,
        field_default: Option<&Json>,
    ) -> Result<Schema, DataError> {
        let node = &self.avro[id];
        self.bounds.enter(id, node.branch_name())?;
        let schema = self.bare_type(node)?;
        let logical = if self.options.is_exact {
            property(node, "logicalType")
        } else {
            None
        };
        let schema = self
            .with_properties(schema, node)
            .with_parameters(logical.map(|name| (LOGICAL_TYPE.into(), name.into())));
        let schema = self.with_default(schema, id, field_default);
        self.bounds.leave(schema)
    }

    /// Translates an Avro type to a Connect schema, without yet adding its metadata and default
    /// value.
    fn bare_type(&mut self, node: &Node) -> Result<Schema, DataError> {
        let is_logical = |name: &str| {
            property(node, "logicalType")
                .is_some_and(|declared| declared.eq_ignore_ascii_case(name))
        };
        Ok(match &node.kind {
            Kind::Null if self.options.is_exact => json_text_schema().optional(),
            Kind::Null => return Err(DataError::new("the type null stands outside of a union")),
            Kind::Boolean => Schema::boolean(),
            Kind::Int if is_logical("date") => Schema::date(),
            Kind::Int if is_logical("time-millis") => Schema::time(),
            Kind::Int if property(node, "connect.type") == Some("int8") => Schema::int8(),
            Kind::Int if property(node, "connect.type") == Some("int16") => Schema::int16(),
            Kind::Int => Schema::int32(),
            Kind::Long if is_logical("timestamp-millis") => Schema::timestamp(),
            Kind::Long => Schema::int64(),
            Kind::Float => Schema::float32(),
            Kind::Double => Schema::float64(),
            Kind::String => Schema::string(),
            Kind::Bytes => bytes_schema(node),
            Kind::Fixed { size, .. } => {
                bytes_schema(node).with_parameter(FIXED_SIZE, size.to_string())
            }
            Kind::Enum {
                name,
                symbols,
                default,
            } => self.enumeration(name, symbols, default.as_ref()),
            Kind::Array(element) => match map_entry(self.avro, *element) {
                Some((key, value)) => Schema::map(
                    self.schema(key.schema, None)?,
                    self.schema(value.schema, None)?,
                ),
                None => Schema::array(self.schema(*element, None)?),
            },
            Kind::Map(values) => Schema::map(Schema::string(), self.schema(*values, None)?),
            Kind::Union(members) => self.union(members)?,
            Kind::Record { name, .. } if name.full == ANYTHING => {
                return Err(DataError::new("the value has no schema"));
            }
            Kind::Record { name, fields, .. } => self.record(name, fields)?,
        })
    }

    /// Translates an Avro enum to a Connect string schema, with the enum's name and symbols as
    /// parameters.
    fn enumeration(&self, name: &Name, symbols: &[String], default: Option<&String>) -> Schema {
        let mut notes = Vec::new();
        for (key, text) in [(ENUM_DOC, name.doc.as_ref()), (ENUM_DEFAULT, default)] {
            if self.options.connect_meta_data
                && let Some(text) = text
            {
                notes.push((format!("{key}{}", name.simple()), text.clone()));
            }
        }

        let symbols = symbols
            .iter()
            .map(|symbol| (format!("{ENUM}.{symbol}"), symbol.clone()));
        Schema::string().with_parameters(
            notes
                .into_iter()
                .chain([(ENUM.into(), name.full.clone())])
                .chain(symbols),
        )
    }

    /// Translates an Avro union to a Connect struct with one optional field for each non-null
    /// member. The struct is optional if the union includes null.
    fn union(&mut self, members: &[NodeId]) -> Result<Schema, DataError> {
        let avro = self.avro;
        let mut fields = Vec::new();
        for member in members.iter().filter(|member| !is_null(avro, **member)) {
            let name = match avro[*member].name() {
                Some(name) if !self.options.enhanced_avro => name.simple(),
                _ => avro[*member].branch_name(),
            };
            fields.push((name, self.schema(*member, None)?.optional()));
        }

        let is_optional = fields.len() < members.len();
        Schema::structure(fields)
            .with_name(UNION)
            .with_optional(is_optional)
            .require_distinct_fields()
    }

    /// Translates an Avro record type to a Connect struct schema.
    fn record(&mut self, name: &Name, fields: &[Field]) -> Result<Schema, DataError> {
        let mut translated = Vec::new();
        for field in fields {
            let schema = self
                .schema(field.schema, field.default.as_ref())
                .map_err(|error| error.within(&field.name))?;
            let has_aliases = self.options.is_exact && !field.aliases.is_empty();
            let schema = schema
                .with_parameters(has_aliases.then(|| (ALIASES.into(), field.aliases.join(","))));
            translated.push((field.name.as_str(), schema));
        }

        let mut docs = Vec::new();
        if self.options.connect_meta_data {
            if let Some(doc) = &name.doc {
                docs.push((RECORD_DOC.to_owned(), doc.clone()));
            }
            for field in fields {
                if let Some(doc) = &field.doc {
                    docs.push((format!("{FIELD_DOC}{}", field.name), doc.clone()));
                }
            }
        }
        Ok(Schema::structure(translated).with_parameters(docs))
    }

    /// Copies an Avro type's properties, such as `connect.doc`, `connect.version` and
    /// `connect.parameters`, to its Connect schema.
    fn with_properties(&self, mut schema: Schema, node: &Node) -> Schema {
        let has_meta_data = self.options.connect_meta_data;
        if let Some(doc) = property(node, "connect.doc")
            && has_meta_data
        {
            schema = schema.with_doc(doc);
        }

        if let Some(version) = node
            .properties
            .get("connect.version")
            .and_then(Json::as_i64)
        {
            schema = schema.with_version(i32::try_from(version).ok());
        }

        let stated = if has_meta_data {
            node.properties
                .get("connect.parameters")
                .and_then(Json::as_object)
        } else {
            None
        };
        let own = node
            .properties
            .iter()
            .filter(|(key, _)| key.starts_with("avro"));
        let text = |json: &Json| {
            json.as_str()
                .map_or_else(|| json.to_string(), str::to_owned)
        };
        schema = schema.with_parameters(
            stated
                .into_iter()
                .flatten()
                .chain(own)
                .map(|(key, json)| (key.clone(), text(json))),
        );

        let name = property(node, "connect.name").or(node.name().map(|name| &*name.full));
        match name.filter(|name| schema.name().is_none() && !name.starts_with(DEFAULT_NAME)) {
            Some(name) => schema.with_name(name),
            None => schema,
        }
    }

    /// Sets the Connect schema's default from the Avro field's default, or else from the type's
    /// `connect.default`. A default that does not fit the type is ignored, since registries do hold
    /// such schemas.
    fn with_default(&self, mut schema: Schema, id: NodeId, field_default: Option<&Json>) -> Schema {
        let stated = self.avro[id].properties.get("connect.default");
        let Some(json) = field_default.or(stated).filter(|json| !json.is_null()) else {
            return schema;
        };
        if stated.is_none() && self.options.connect_meta_data {
            schema = schema.with_parameter(FIELD_DEFAULT, "true");
        }
        let mut datum = Vec::new();
        let default = write_default(self.avro, id, json, &mut datum)
            .and_then(|()| decode_datum(self.avro, id, Some(&schema), &datum));
        schema.with_default(default.ok())
    }
}

/// Translates a `bytes` or `fixed` type to a schema of decimals or bytes.
fn bytes_schema(node: &Node) -> Schema {
    let Some(scale) = decimal_scale(node) else {
        return Schema::bytes();
    };
    let precision = node
        .properties
        .get("precision")
        .and_then(Json::as_i64)
        .filter(|precision| *precision != i64::from(DEFAULT_PRECISION));
    Schema::decimal(scale).with_parameters(
        precision.map(|precision| (Schema::PRECISION.into(), precision.to_string())),
    )
}
