//! The records that a topic takes. A request is refused whole if the broker would refuse one of
//! them, so that the mended request repeats none.

use std::collections::HashMap;
use std::sync::Mutex;

use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_node::broker::authorizer::Access;
use ottla_node::config::describe_topic;

use super::Error;
use super::body::Posted;
use super::schemas::lock;
use crate::security::visitors::AdmittedClient;

/// The most bytes that a batch adds to the key, value and headers of its only record.
const BATCH_OVERHEAD_BYTES: usize = 100;

/// The limits of the topics that were written to at one offset of the metadata log.
#[derive(Default)]
pub(super) struct LimitsCache(Mutex<(i64, HashMap<String, Limits>)>);

#[derive(Clone, Copy)]
pub(super) struct Limits {
    partitions: i32,
    is_compacted: bool,
    message_bytes_max: usize,
}

impl LimitsCache {
    pub(super) fn of(&self, client: &AdmittedClient, topic: &str) -> Limits {
        let offset = client.metadata_offset();
        let (cached_offset, cached) = &mut *lock(&self.0);
        if std::mem::replace(cached_offset, offset) != offset {
            cached.clear();
        }
        *cached
            .entry(topic.to_owned())
            .or_insert_with(|| client.ask(|access| Limits::of(access, topic)))
    }
}

impl Limits {
    /// Reads a topic's limits, or those that it will get if it is created at its first use.
    fn of(Access { config, image, .. }: Access<'_>, topic: &str) -> Self {
        let broker = image.in_force(config);
        let own = image.topic_configs(topic);
        let settings = describe_topic(&broker, own.iter().map(|(key, value)| (&**key, &**value)));
        let setting = |key: &str| settings.iter().find(|it| it.name == key)?.value.as_deref();

        let partitions = image
            .topic(topic)
            .map(|topic| topic.partitions.size() as i32);
        let message_bytes_max = setting("max.message.bytes").and_then(|bytes| bytes.parse().ok());
        Self {
            partitions: partitions.unwrap_or(broker.num_partitions),
            is_compacted: setting("cleanup.policy")
                .is_some_and(|policy| policy.contains("compact")),
            message_bytes_max: message_bytes_max.unwrap_or(usize::MAX),
        }
    }

    pub(super) fn check(self, topic: &str, posted: &Posted) -> Result<(), Error> {
        for (index, record) in posted.records.iter().enumerate() {
            let refusal = |code, why: String| Err(Error::new(code, posted.blame(index, why)));
            if let Some(partition) = record
                .partition
                .filter(|it| !(0..self.partitions).contains(it))
            {
                return refusal(40402, format!("{topic} has no partition {partition}"));
            }
            if self.is_compacted && record.key.is_none() {
                return refusal(
                    422,
                    format!("{topic} is compacted, so a record needs a key"),
                );
            }
            let limit = self.message_bytes_max;
            if size(record) + BATCH_OVERHEAD_BYTES > limit {
                return refusal(
                    413,
                    format!("it exceeds max.message.bytes of {topic}, which is {limit}"),
                );
            }
        }
        Ok(())
    }
}

fn size(record: &ProducerRecord) -> usize {
    let headers = record
        .headers
        .iter()
        .flat_map(|(key, value)| value.iter().chain([key]));
    record
        .key
        .iter()
        .chain(&record.value)
        .chain(headers)
        .map(Bytes::len)
        .sum()
}
