//! The records of `ottla produce` and `ottla tail` in a build without the registry's client.

use std::borrow::Cow;

use ottla_broker::http::topics::CompileSchema;
use ottla_kafka::ConsumerRecord;

use super::Result;
use super::cluster::Cluster;

const UNBUILT: &str = "this binary was built without schemas: --raw uses none";

pub(crate) const COMPILE_FOR_NODE: Option<CompileSchema> = None;

#[derive(Default)]
pub(super) struct Encoder;
pub(super) struct Decoder;

pub(super) fn has_schema(_: &ConsumerRecord) -> bool {
    false
}

impl Encoder {
    pub(super) fn new(cluster: &Cluster, url: Option<&str>, _: &str, _: bool) -> Result<Self> {
        url.or(cluster.keys.get("schema.registry.url"))
            .map_or(Ok(Self), |_| Err(UNBUILT.to_owned()))
    }

    pub(super) fn has_registry(&self) -> bool {
        false
    }

    pub(super) fn has_value_schema(&self) -> bool {
        false
    }

    pub(super) fn has_key_schema(&self) -> bool {
        false
    }

    pub(super) fn key<'a>(&self, key: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        Ok(key.into())
    }

    pub(super) fn value<'a>(&self, value: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        Ok(value.into())
    }
}

impl Decoder {
    pub(super) fn new(_: &Cluster, url: Option<&str>, _: &str) -> Result<Self> {
        url.map_or(Ok(Self), |_| Err(UNBUILT.to_owned()))
    }

    pub(super) fn lacks_schema(&self, _: &ConsumerRecord) -> bool {
        false
    }

    pub(super) fn key(&self, _: &ConsumerRecord) -> Result<Option<String>> {
        Ok(None)
    }

    pub(super) fn value(&self, _: &ConsumerRecord) -> Result<Option<String>> {
        Ok(None)
    }
}
