//! Kafka's transforms and predicates, and some of Debezium's.
//!
//! Their output matches Java's byte for byte, including the `HashMap` order of schemaless values.

mod cast;
mod debezium;
mod extract_field;
mod fields;
mod flatten;
mod headers;
mod insert_field;
mod mask_field;
mod predicates;
mod replace_field;
mod routers;
mod timestamp_converter;
mod whole_value;

pub(crate) use debezium::drops_deletes;
pub(crate) use predicates::plugins as predicates;

use crate::{Config, ConfigDef, Record, Result, SchemaAndValue, Transform, TransformPlugin};

/// The internal setting that makes `ExtractNewRecordState` keep Debezium's own TRUNCATE events.
pub(crate) const KEEP_TRUNCATES: &str = "ottla.keep.truncates";
const PACKAGE: &str = "org.apache.kafka.connect.transforms";

/// Returns the plugins of the built-in transforms.
pub(crate) fn plugins() -> Vec<TransformPlugin> {
    let of_parts = [
        key_value_plugins("Cast", cast::definition(), cast::Cast::new),
        key_value_plugins(
            "ExtractField",
            extract_field::definition(),
            extract_field::ExtractField::new,
        ),
        key_value_plugins("Flatten", flatten::definition(), flatten::Flatten::new),
        key_value_plugins(
            "HeaderFrom",
            headers::HeaderFrom::definition(),
            headers::HeaderFrom::new,
        ),
        key_value_plugins(
            "HoistField",
            whole_value::HoistField::definition(),
            whole_value::HoistField::new,
        ),
        key_value_plugins(
            "InsertField",
            insert_field::definition(),
            insert_field::InsertField::new,
        ),
        key_value_plugins(
            "MaskField",
            mask_field::definition(),
            mask_field::MaskField::new,
        ),
        key_value_plugins(
            "ReplaceField",
            replace_field::definition(),
            replace_field::ReplaceField::new,
        ),
        key_value_plugins(
            "SetSchemaMetadata",
            whole_value::SetSchemaMetadata::definition(),
            whole_value::SetSchemaMetadata::new,
        ),
        key_value_plugins(
            "TimestampConverter",
            timestamp_converter::definition(),
            timestamp_converter::TimestampConverter::new,
        ),
    ];

    let kafka = |name| format!("{PACKAGE}.{name}");
    let of_records = [
        plugin(
            kafka("DropHeaders"),
            headers::DropHeaders::definition(),
            headers::DropHeaders::new,
        ),
        plugin(kafka("Filter"), ConfigDef::new(), |_| Ok(Filter)),
        plugin(
            kafka("InsertHeader"),
            headers::InsertHeader::definition(),
            headers::InsertHeader::new,
        ),
        plugin(
            kafka("RegexRouter"),
            routers::RegexRouter::definition(),
            routers::RegexRouter::new,
        ),
        plugin(
            kafka("TimestampRouter"),
            routers::TimestampRouter::definition(),
            routers::TimestampRouter::new,
        ),
        plugin(
            kafka("ValueToKey"),
            whole_value::ValueToKey::definition(),
            whole_value::ValueToKey::new,
        ),
    ];

    of_parts
        .into_iter()
        .flatten()
        .chain(of_records)
        .chain(debezium::plugins())
        .collect()
}

/// Builds the transform plugin named `class`, whose instances `new` creates from a parsed
/// configuration.
fn plugin<T: Transform + 'static>(
    class: impl Into<String>,
    definition: ConfigDef,
    new: impl Fn(&Config) -> Result<T> + Send + Sync + 'static,
) -> TransformPlugin {
    TransformPlugin::new(class, definition, move |config, _| {
        Ok(Box::new(new(config)?))
    })
}

/// Builds a transform's two plugins: `NAME$Key`, which transforms record keys, and `NAME$Value`,
/// which transforms record values.
fn key_value_plugins<T: PartTransform + 'static>(
    name: &str,
    definition: ConfigDef,
    new: fn(&Config) -> Result<T>,
) -> [TransformPlugin; 2] {
    [("Key", true), ("Value", false)].map(|(part, is_key)| {
        let on_part = move |config: &Config| {
            Ok(PartTransformAdapter {
                transform: new(config)?,
                is_key,
            })
        };
        plugin(
            format!("{PACKAGE}.{name}${part}"),
            definition.clone(),
            on_part,
        )
    })
}

/// A transform of a record's key or of its value.
trait PartTransform {
    /// Transforms `data`, the key or value that has been moved out of `record`.
    fn apply(&mut self, data: SchemaAndValue, record: &mut Record) -> Result<SchemaAndValue>;
}

/// An adapter that applies a transform to either the key or the value of a record.
struct PartTransformAdapter<T> {
    transform: T,
    is_key: bool,
}

impl<T: PartTransform> Transform for PartTransformAdapter<T> {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if self.is_key {
            record.key = self
                .transform
                .apply(std::mem::take(&mut record.key), &mut record)?;
        } else {
            record.value = self
                .transform
                .apply(std::mem::take(&mut record.value), &mut record)?;
        }
        Ok(Some(record))
    }
}

/// Kafka's `Filter` transform. It drops every record that it is applied to, so it needs a predicate
/// to select them.
struct Filter;

impl Transform for Filter {
    fn apply(&mut self, _: Record) -> Result<Option<Record>> {
        Ok(None)
    }
}
