//! Encodes a file's records in the schemas of their topic.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ottla_auth::Keys;

use crate::columns::Column;
use crate::document::{Document, Record, json_string, object};
use crate::options::Options;
use crate::schemas::{FindSchemas, Lookup, Schemas};
use crate::{Result, avro, json, quoted};

/// The encoder of a topic that has a schema, or is about to get one.
pub(crate) struct Encoder {
    schemas: Box<dyn Schemas>,
    /// The schema of `--format avro`, if the topic has none yet.
    pub(crate) new_schema: Option<avro::Schema>,
    /// Whether the values may have names or types that their Avro record lacks.
    needs_rewriting: bool,
    /// The fields that take any JSON value as its text.
    text_fields: BTreeSet<String>,
}

/// A record's key and value as they are sent.
pub(crate) struct Encoded<'a> {
    pub(crate) key: Option<Cow<'a, [u8]>>,
    pub(crate) value: Cow<'a, [u8]>,
}

impl Encoder {
    /// Looks up the topic's schemas, or proposes one for `--format avro`. Returns `None` if the
    /// records stay JSON. A column of `document` becomes text if its Avro field is a string.
    pub(crate) fn find(
        document: &mut Document<'_>,
        topic: &str,
        keys: &Keys,
        options: &Options,
        find_schemas: Option<FindSchemas>,
    ) -> Result<Option<Self>> {
        let url = options.schema_registry.as_deref();
        let find = match find_schemas {
            _ if options.raw => return Ok(None),
            Some(find) => find,
            None if options.wants_avro() || url.is_some() => {
                return Err("this binary was built without schemas.".to_owned());
            }
            None => return Ok(None),
        };
        let mut schemas = find(&Lookup {
            keys,
            url,
            topic,
            has_keys: !options.keys.is_empty(),
        })?;

        let mut new_schema = None;
        if options.wants_avro() && !schemas.has_value_schema() {
            let schema = avro::Schema::infer(document, options)?;
            schemas.propose(&schema.to_json(topic))?;
            new_schema = Some(schema);
        }

        if !schemas.has_value_schema() && !schemas.has_key_schema() {
            return Ok(None);
        }

        let string_fields = schemas.avro_schema().and_then(avro::string_fields);
        let is_avro_record = string_fields.is_some();
        let mut text_fields = string_fields.unwrap_or_default();
        document.keep_as_text(|name| text_fields.contains(&avro::field_name(name)));

        // JSON has its own types, so a number for a string is a fault without `--format avro`.
        if !options.wants_avro() {
            text_fields.clear();
        }
        let columns = document.columns();
        let fits = |column: &Column| {
            avro::field_name(&column.name) == column.name
                && (column.is_string() || !text_fields.contains(&column.name))
        };
        let fits_already = !columns.is_empty() && columns.iter().all(fits);
        Ok(Some(Self {
            schemas,
            new_schema,
            needs_rewriting: is_avro_record && !fits_already,
            text_fields,
        }))
    }

    /// Checks that every record fits the schemas. Returns the bytes and the line of the largest
    /// encoded record.
    pub(crate) fn check(&self, document: &Document<'_>) -> Result<(usize, u64)> {
        let mut largest = (0, 0);
        for record in document.records("Encoding")? {
            let record = record?;
            let Encoded { key, value } = self
                .encode(document, &record)
                .map_err(|error| format!("{error}\nNothing was sent."))?;
            largest = largest.max((key.map_or(0, |key| key.len()) + value.len(), record.line));
        }
        Ok(largest)
    }

    /// Registers the new schema, and returns its id.
    pub(crate) fn register(&mut self) -> Result<i32> {
        self.schemas.register()
    }

    pub(crate) fn encode<'a>(
        &self,
        document: &Document<'_>,
        record: &'a Record,
    ) -> Result<Encoded<'a>> {
        let unfit = |error| document.record_error(record.line, error);
        let key = record
            .key
            .as_ref()
            .map(|key| self.schemas.key(key.as_bytes()))
            .transpose()
            .map_err(unfit)?;
        let value = if self.needs_rewriting {
            let json = self.for_avro(&record.value).map_err(unfit)?;
            self.schemas
                .value(json.as_bytes())
                .map_err(unfit)?
                .into_owned()
                .into()
        } else {
            self.schemas.value(record.value.as_bytes()).map_err(unfit)?
        };
        Ok(Encoded { key, value })
    }

    /// Gives an object's fields their names in Avro, and quotes the values of `text_fields`.
    fn for_avro<'a>(&self, json: &'a str) -> Result<Cow<'a, str>> {
        let mut fields = Vec::new();
        let mut names = BTreeSet::new();
        let mut has_changed = false;
        for (written, value) in json::parse(json)? {
            let name = avro::field_name(&written);
            if !names.insert(name.clone()) {
                return Err(format!(
                    "two fields would have the name {} in Avro.",
                    quoted(&name)
                ));
            }

            let needs_quotes =
                self.text_fields.contains(&name) && !value.get().starts_with(['"', 'n']);
            has_changed |= needs_quotes || name != written;
            fields.push((
                name,
                if needs_quotes {
                    json_string(value.get()).into()
                } else {
                    Cow::from(value.get())
                },
            ));
        }

        if !has_changed {
            return Ok(json.into());
        }
        Ok(object(&Vec::from_iter(
            fields.iter().map(|(name, value)| (&**name, &**value)),
        ))
        .into())
    }
}
