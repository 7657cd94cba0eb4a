//! A captured `TRUNCATE` is written to every partition of its topic.
//!
//! Partitions have no order among each other, so only an event in a row's own partition can say
//! that the row is older than the `TRUNCATE`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_client::Destination;
use ottla_client::admin::{AdminLoop, Call};
use ottla_connect_api::host::{ProducedRecord, TRUNCATE_HEADER};
use ottla_connect_api::{Properties, Result};
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::{ErrorCode, Str};

use super::RunContext;
use super::outbox::STALL_MS;
use crate::clients::{ClientRole, broker_error, setting_error};
use crate::io::{Client, Io};
use crate::topics::{cleanup_policy, cleanup_policy_request};

const WARNING: &str = "broadcast";

/// The lookup of the topics that the `TRUNCATE` events of a source's next batch go to. The
/// producer's own metadata will not do, since it may lack partitions that were added lately.
#[derive(Clone)]
pub(super) struct Broadcaster {
    pub(super) admin: Client<AdminLoop>,
    topics: BTreeMap<Arc<str>, Destinations>,
    lookup: Option<Lookup>,
}

/// The partition count and cleanup policy of a topic that gets an event in each partition.
#[derive(Clone, Copy)]
struct Destinations {
    partitions: usize,
    is_compacted: bool,
}

/// The requests for one topic: first for its partitions, and then for its cleanup policy.
#[derive(Clone)]
struct Lookup {
    call: Call,
    partitions: Option<usize>,
    began: Instant,
}

/// Tells whether the record has to go to every partition. A mirrored one has its partition already.
pub(super) fn is_broadcast(record: &ProducedRecord) -> bool {
    record.partition.is_none() && record.headers.iter().any(|(key, _)| key == TRUNCATE_HEADER)
}

impl Broadcaster {
    /// Creates a client with the producer's address and login, which may describe what it writes.
    pub(super) fn new(scope: &mut RunContext<'_>, config: &Properties) -> Result<Self> {
        let client_id = format!("connector-broadcast-{}", scope.job);
        let admin = scope
            .settings
            .client_settings(ClientRole::Producer, config)
            .admin(scope.io, scope.id, &client_id);
        Ok(Self {
            admin: admin.map_err(setting_error)?,
            topics: BTreeMap::new(),
            lookup: None,
        })
    }

    /// Advances the lookup of the topics that `records` broadcast to. Tells whether it has ended.
    pub(super) fn look_up(
        &mut self,
        scope: &mut RunContext<'_>,
        records: &[ProducedRecord],
    ) -> Result<bool> {
        for ProducedRecord { topic, .. } in records.iter().filter(|record| is_broadcast(record)) {
            if self.topics.contains_key(topic) {
                continue;
            }

            let lookup = self.lookup.get_or_insert_with(|| Lookup {
                call: Call::default(),
                partitions: None,
                began: scope.io.monotonic_now(),
            });
            let Some(found) = lookup.poll(scope.io, &mut self.admin, &Str::from(&**topic))? else {
                if scope.io.is_due(lookup.began.plus_ms(STALL_MS)) {
                    let text = format!(
                        "The task waits: no broker tells the partitions of {topic}. If that topic \
                         does not exist, create it."
                    );
                    scope.set_warning(WARNING, Some(&text));
                }
                return Ok(false);
            };

            scope.set_warning(WARNING, None);
            self.lookup = None;
            self.topics.insert(Arc::clone(topic), found);
        }
        Ok(true)
    }

    /// Replaces each broadcast record by one for each partition, after [`Self::look_up`] has
    /// succeeded. Returns the indexes of the records that this has added.
    pub(super) fn expand(&mut self, records: &mut Vec<ProducedRecord>) -> Vec<usize> {
        let topics = std::mem::take(&mut self.topics);
        let mut added = Vec::new();
        if topics.is_empty() {
            return added;
        }

        for mut record in std::mem::take(records) {
            let Some(topic) = topics.get(&record.topic) else {
                records.push(record);
                continue;
            };
            if !is_broadcast(&record) {
                records.push(record);
                continue;
            }

            if topic.is_compacted {
                make_lasting(&mut record);
            }
            added.extend(records.len() + 1..records.len() + topic.partitions);
            records.extend((0..topic.partitions).map(|partition| ProducedRecord {
                partition: Some(partition as i32),
                ..record.clone()
            }));
        }
        added
    }
}

impl Lookup {
    fn poll(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
        topic: &Str,
    ) -> Result<Option<Destinations>> {
        if self.partitions.is_none() {
            self.partitions = self.count_partitions(io, admin, topic)?;
        }
        let Some(partitions) = self.partitions else {
            return Ok(None);
        };

        let request = || cleanup_policy_request(topic);
        let response = admin
            .call(io, (&mut self.call, &Destination::Any), (1, 4), request)
            .map_err(|error| {
                broker_error(&format!("describe {topic}"), "DescribeConfigs", error)
            })?;
        // Without the permission to ask, only the form that suits a compacted topic is safe.
        Ok(response.map(|response| Destinations {
            partitions,
            is_compacted: cleanup_policy(&response).is_none_or(|policy| policy.contains("compact")),
        }))
    }

    /// Asks for the topic's partitions until it has some. The request creates it if a record would.
    fn count_partitions(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
        topic: &Str,
    ) -> Result<Option<usize>> {
        let request = || MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(topic.clone()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let refusal =
            |error| broker_error(&format!("describe the topic {topic}"), "Describe", error);
        let response = admin
            .call(io, (&mut self.call, &Destination::Any), (4, 12), request)
            .map_err(refusal)?;
        let Some(found) = response.and_then(|response| response.topics.into_iter().next()) else {
            return Ok(None);
        };

        match ErrorCode::of(found.error_code) {
            ErrorCode::None if !found.partitions.is_empty() => {
                self.call = Call::default();
                Ok(Some(found.partitions.len()))
            }
            error if error == ErrorCode::None || error.is_retriable() => Ok(None),
            error => Err(refusal(error)),
        }
    }
}

/// Makes the event stay in a compacted topic for as long as the rows that it removes. Such a topic
/// refuses a record without a key, and forgets one without a value.
fn make_lasting(record: &mut ProducedRecord) {
    if record.key.is_none() {
        let mark = record
            .headers
            .iter()
            .find(|(key, _)| key == TRUNCATE_HEADER);
        record.key = mark.and_then(|(_, table)| table.clone());
    }
    record.value.get_or_insert_with(Bytes::new);
}
