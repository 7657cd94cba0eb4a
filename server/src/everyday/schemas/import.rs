//! The registry's schemas for the records of `ottla import`.

use std::borrow::Cow;

use ottla_formats::Format;
use ottla_formats::registry::{Definition, HttpRegistry, Registry as _};
use ottla_import::schemas::{Lookup, Schemas};

use super::{Cluster, Encoder, Result, Subject};

/// The schemas of the topic of an import, which may add one for the values.
struct TopicSchemas {
    encoder: Encoder,
    value_subject: String,
}

/// Looks up the schemas of the topic of `ottla import`.
pub(crate) fn find_for_import(lookup: &Lookup<'_>) -> Result<Box<dyn Schemas>> {
    let encoder = Encoder::new(
        &Cluster::of(lookup.keys),
        lookup.url,
        lookup.topic,
        lookup.has_keys,
    )?;
    Ok(Box::new(TopicSchemas {
        encoder,
        value_subject: format!("{}-value", lookup.topic),
    }))
}

impl TopicSchemas {
    fn registry(&self) -> Result<&HttpRegistry> {
        let advice = "--format avro needs a registry: start `ottla up`, or name one with --schema-registry URL";
        self.encoder
            .registry
            .as_ref()
            .ok_or_else(|| advice.to_owned())
    }

    fn set_value_schema(&mut self, id: i32, definition: Definition) -> Result<()> {
        self.encoder.value = Some(Subject::new(
            self.value_subject.clone(),
            id,
            definition,
            self.registry()?,
        )?);
        Ok(())
    }
}

impl Schemas for TopicSchemas {
    fn has_key_schema(&self) -> bool {
        self.encoder.key.is_some()
    }

    fn has_value_schema(&self) -> bool {
        self.encoder.has_value_schema()
    }

    fn avro_schema(&self) -> Option<&str> {
        let definition = &self.encoder.value.as_ref()?.definition;
        (definition.format == Format::Avro).then_some(&definition.text)
    }

    fn propose(&mut self, avro_schema: &str) -> Result<()> {
        self.set_value_schema(0, Definition::new(Format::Avro, avro_schema))
    }

    fn register(&mut self) -> Result<i32> {
        let definition = self
            .encoder
            .value
            .as_ref()
            .ok_or("no schema was proposed")?
            .definition
            .clone();
        let subject = &self.value_subject;
        let registered = self.registry()?.register(subject, &definition, false);
        let id = registered
            .map_err(|error| {
                format!("{subject} cannot be registered, so nothing was sent: {error}")
            })?
            .id;
        self.set_value_schema(id, definition)?;
        Ok(id)
    }

    fn key<'a>(&self, key: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        self.encoder.key(key)
    }

    fn value<'a>(&self, json: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        self.encoder.value(json)
    }
}
