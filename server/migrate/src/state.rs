//! A migration's state: a log of events in one partition of NEW.
//!
//! The state changes only by reading that log, so a write whose outcome is unknown cannot make it
//! differ from what the next run will read. A run that copies first claims the migration. The
//! events that an earlier run writes after that claim are ignored, and that run exits.

use std::collections::{BTreeMap, BTreeSet};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_kafka::TopicPartition;
use ottla_kafka::admin::NewTopic;
use ottla_record::Record;
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, Side};
use crate::error::{Error, Result};
use crate::fetch::Reader;
use crate::items::{Items, Kind};
use crate::offset_map::{Checkpoint, CopyPeriod, OffsetMap, OffsetPair};
use crate::produce::append;

/// The prefix of the state topic's name. The cluster id of OLD follows it.
pub(crate) const TOPIC_PREFIX: &str = "_ottla_migrate_";
/// The key of a record is the version of this format that introduced its event.
const KEY_V1: &str = "ottla.migrate.v1";
const KEY_V2: &str = "ottla.migrate.v2";

/// An event in the stored history of a migration, with the id of the run that wrote it.
#[derive(Serialize, Deserialize)]
struct Entry {
    /// The run that wrote the event. `None` for `--verify`, which runs beside the copying.
    run: Option<u64>,
    event: Event,
}

/// A change to the migration's stored state.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Event {
    /// The ids of the topics, and the ACLs, that NEW had before the migration.
    Preexisting(BTreeSet<String>),
    Claim,
    Leg {
        partition: TopicPartition,
        topic_ids: [String; 2],
        source: Side,
        producer_id: i64,
        starts: OffsetPair,
    },
    /// Adds gaps to the current leg, or withdraws them. `offsets` is a 64-bit Roaring bitmap in its
    /// portable format, as Base64.
    Gaps {
        partition: TopicPartition,
        offsets: String,
        is_withdrawn: bool,
    },
    Item {
        kind: Kind,
        key: String,
        value: Option<String>,
    },
    VerifiedEnds {
        partition: TopicPartition,
        source: Side,
        producer_id: i64,
        ends: OffsetPair,
    },
    /// A group's position at a `--verify` that passed. `offsets` are those in OLD and in NEW.
    VerifiedPosition {
        group: String,
        partition: TopicPartition,
        offsets: [i64; 2],
    },
    Verified,
    /// Says how far `--verify` has found a partition equal to its copy.
    Compared {
        partition: TopicPartition,
        topic_ids: [String; 2],
        checkpoint: Checkpoint,
    },
}

impl Event {
    fn key(&self) -> &'static str {
        if matches!(self, Self::Compared { .. }) {
            KEY_V2
        } else {
            KEY_V1
        }
    }

    /// Builds the entry for the migration's state topic that records `gaps`: a source partition's
    /// offsets that have no record to copy. With `is_withdrawn`, the entry retracts gaps that were
    /// recorded earlier.
    pub(crate) fn gaps(
        partition: &TopicPartition,
        gaps: &RoaringTreemap,
        is_withdrawn: bool,
    ) -> Self {
        let mut bytes = Vec::new();
        gaps.serialize_into(&mut bytes)
            .expect("a vector takes all bytes");
        Self::Gaps {
            partition: partition.clone(),
            offsets: BASE64_STANDARD.encode(bytes),
            is_withdrawn,
        }
    }
}

/// The migration's state, as rebuilt from its event log in the new cluster.
#[derive(Default)]
pub(crate) struct State {
    topic: String,
    next_offset: i64,
    /// The id of this run, if it has claimed the migration.
    run: Option<u64>,
    /// The run that has claimed the migration last.
    owner: Option<u64>,
    pub(crate) preexisting: Option<BTreeSet<String>>,
    pub(crate) maps: BTreeMap<TopicPartition, OffsetMap>,
    /// The items as they were last copied.
    pub(crate) items: BTreeMap<Kind, Items>,
    pub(crate) verified_positions: BTreeMap<(String, TopicPartition), [i64; 2]>,
    pub(crate) was_verified: bool,
}

/// Names the topic that holds the state of a migration from `old`.
pub(crate) fn state_topic_name(old: &Cluster) -> String {
    let is_illegal = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
    format!(
        "{TOPIC_PREFIX}{}",
        old.description.cluster_id.replace(is_illegal, "_")
    )
}

impl State {
    /// Loads the saved state of the migration from the cluster `old` to the cluster `new`. The
    /// state is kept in a topic in `new`.
    pub(crate) async fn load(old: &Cluster, new: &Cluster) -> Result<Self> {
        let mut state = Self {
            topic: state_topic_name(old),
            ..Self::default()
        };
        state.refresh(new).await.map(|()| state)
    }

    /// Gives this run of the migration tool an id, and records the run as the migration's owner.
    /// The record goes to the state topic in the target cluster `new`.
    pub(crate) async fn claim(&mut self, new: &Cluster) -> Result<()> {
        let now_ms = ottla_process::now_ms().unsigned_abs();
        self.run = Some(now_ms << 22 | u64::from(std::process::id()));
        self.store(new, vec![Event::Claim]).await
    }

    /// Appends `events` to the migration's state topic in the new cluster, and then updates this
    /// state by reading that topic. Fails if another `ottla migrate` has taken over the migration,
    /// even if `events` is empty.
    pub(crate) async fn store(&mut self, new: &Cluster, events: Vec<Event>) -> Result<()> {
        if self.is_absent(new) {
            let topic = NewTopic::new(&self.topic)
                .partitions(1)
                .set("cleanup.policy", "delete")
                // Ten billion offsets in one gap take 2 MB.
                .set("max.message.bytes", "100000000")
                .set("retention.ms", "-1")
                .set("retention.bytes", "-1");
            new.create_topic(topic, 3)
                .await
                .map_err(new.error_context(format!("create the topic {}", self.topic)))?;
        }

        let end = self.append(new, events).await?;
        self.refresh(new).await?;
        if self.next_offset < end {
            return Err(Error::Transient(format!(
                "the new leader of {} is not up to date yet",
                self.topic
            )));
        }

        if self.run.is_some() && self.run != self.owner {
            return Err(Error::Fatal(
                "another `ottla migrate` has taken this migration over".to_owned(),
            ));
        }
        Ok(())
    }

    /// Appends `events` to the state topic without reading them back. Returns the offset after
    /// them.
    pub(crate) async fn append(&self, new: &Cluster, events: Vec<Event>) -> Result<i64> {
        let records = events.into_iter().map(|event| {
            let key = event.key().to_owned();
            let entry = Entry {
                run: self.run,
                event,
            };
            (
                key,
                Some(serde_json::to_string(&entry).expect("an event is plain data")),
            )
        });
        let outcome = append(new, &TopicPartition::new(&self.topic, 0), records).await;
        outcome.map_err(new.error_context(format!("write to the topic {}", self.topic)))
    }

    /// Tells whether the migration's state topic has not yet been created in the target cluster
    /// `new`.
    fn is_absent(&self, new: &Cluster) -> bool {
        self.next_offset == 0 && new.partition_count(&self.topic) == 0
    }

    /// Reads and applies the events appended to the migration's state topic since the last read.
    /// `new` is the target cluster, which holds that topic.
    pub(crate) async fn refresh(&mut self, new: &Cluster) -> Result<()> {
        if self.is_absent(new) {
            return Ok(());
        }

        let partition = TopicPartition::new(&self.topic, 0);
        let mut reader = Reader::new(new, &partition, self.next_offset..i64::MAX);
        while let Some(record) = reader.next().await? {
            self.replay(record)
                .ok_or_else(|| self.unreadable_record_error())?;
            self.next_offset += 1;
        }

        if reader.offsets.start > self.next_offset {
            Err(self.unreadable_record_error())
        } else {
            Ok(())
        }
    }

    fn unreadable_record_error(&self) -> Error {
        Error::Fatal(format!(
            "the record at offset {} of {} is missing, or was written by another program or a later version",
            self.next_offset, self.topic
        ))
    }

    /// Applies the next record of the state topic. Returns `None` if it is not the next, or not
    /// ours.
    fn replay(&mut self, record: Record) -> Option<()> {
        let entry: Entry = serde_json::from_slice(&record.value?).ok()?;
        if record.offset != self.next_offset || record.key? != entry.event.key() {
            return None;
        }
        self.apply(entry)
    }

    /// Applies a stored event to the migration's state. It tolerates duplicates, which a retried
    /// write can cause. Returns `None` if the event is malformed.
    fn apply(&mut self, Entry { run, event }: Entry) -> Option<()> {
        match event {
            Event::Claim => self.owner = run,
            _ if run.is_some() && run != self.owner => {}
            Event::Preexisting(names) => {
                self.preexisting.get_or_insert(names);
            }
            Event::Leg {
                partition,
                topic_ids: [old, new],
                source,
                producer_id,
                starts,
            } => {
                let topic_ids = [old.parse().ok()?, new.parse().ok()?];
                let current = CopyPeriod::new(source, producer_id, starts);
                match self
                    .maps
                    .get_mut(&partition)
                    .filter(|map| map.topic_ids == topic_ids)
                {
                    Some(map) if map.current.source == source => {}
                    Some(map) => map
                        .earlier
                        .push(std::mem::replace(&mut map.current, current)),
                    None => {
                        self.maps.insert(
                            partition,
                            OffsetMap {
                                topic_ids,
                                earlier: Vec::new(),
                                current,
                                checkpoint: None,
                            },
                        );
                    }
                }
            }
            Event::Gaps {
                partition,
                offsets,
                is_withdrawn,
            } => {
                let offsets =
                    RoaringTreemap::deserialize_from(&*BASE64_STANDARD.decode(offsets).ok()?)
                        .ok()?;
                let gaps = &mut self.maps.get_mut(&partition)?.current.gaps;
                if is_withdrawn {
                    *gaps -= offsets;
                } else {
                    *gaps |= &offsets;
                }
            }
            Event::Item { kind, key, value } => {
                let items = self.items.entry(kind).or_default();
                items.remove(&key);
                items.extend(value.map(|value| (key, value)));
            }
            Event::VerifiedEnds {
                partition,
                source,
                producer_id,
                ends,
            } => {
                let leg = &mut self.maps.get_mut(&partition)?.current;
                if (leg.source, leg.producer_id) == (source, producer_id) {
                    leg.verified = Some(ends);
                }
            }
            Event::VerifiedPosition {
                group,
                partition,
                offsets,
            } => {
                self.verified_positions.insert((group, partition), offsets);
            }
            Event::Compared {
                partition,
                topic_ids,
                checkpoint,
            } => {
                let map = self.maps.get_mut(&partition)?;
                if map.topic_ids.map(|id| id.to_string()) == topic_ids {
                    map.checkpoint = Some(checkpoint);
                }
            }
            Event::Verified => self.was_verified = true,
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_and_a_replaced_run_changes_nothing() {
        let log = r#"
            {"run":1,"event":"claim"}
            {"run":1,"event":{"leg":{"partition":{"topic":"t","partition":0},"source":"old","producer_id":7,
                "topic_ids":["AAAAAAAAAAAAAAAAAAAAAQ","AAAAAAAAAAAAAAAAAAAAAg"],"starts":{"source":3,"target":0}}}}
            {"run":1,"event":{"gaps":{"partition":{"topic":"t","partition":0},"is_withdrawn":false,
                "offsets":"AQAAAAAAAAAAAAAAOjAAAAEAAAAAAAAAEAAAAAUA"}}}
            {"run":2,"event":"claim"}
            {"run":1,"event":{"item":{"kind":"acls","key":"late","value":""}}}
            {"run":null,"event":"verified"}"#;
        let mut state = State::default();
        for entry in serde_json::Deserializer::from_str(log).into_iter() {
            state.apply(entry.unwrap()).unwrap();
        }

        let map = &state.maps[&TopicPartition::new("t", 0)];
        assert_eq!(
            [4, 5, 6, 7].map(|offset| map.translate(Side::Old, offset)),
            [1, 2, 2, 3]
        );
        assert!(state.items.is_empty() && state.was_verified);
    }
}
