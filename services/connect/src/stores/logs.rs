//! Compacted topics that are created, read from their beginning, and read to their end on demand.

use std::collections::BTreeMap;

use ottla_base::ids::TopicPartition;
use ottla_base::ids::grouped;
use ottla_client::admin::{AdminLoop, Call};
use ottla_client::{Consumer, ConsumerEvent, ConsumerRecord, Destination, Topics};
use ottla_connect_api::{Error, Result};
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::{ErrorCode, Str};

use crate::clients::{ClientSettings, broker_error, setting_error};
use crate::io::{Client, Id, Io};
use crate::topics::{NewTopic, TopicCreation};

const LATEST: i64 = -1;

/// A reader of the compacted topics that hold a Connect worker's state, like Java's
/// `KafkaBasedLog`. It creates any that are missing.
#[derive(Clone)]
pub(crate) struct Logs {
    admin: Client<AdminLoop>,
    consumer: Client<Consumer>,
    creations: Vec<TopicCreation>,
    logs: Vec<Log>,
}

/// One of the worker's compacted internal topics, with the state of the requests to read that topic
/// to its end.
#[derive(Clone)]
struct Log {
    topic: Str,
    /// The sequence number of the last requested read to the end. One read serves all requests made
    /// before it began.
    wanted: u64,
    finished: u64,
    read: Option<ReadToEnd>,
}

/// A read to the end of a topic that is in progress.
#[derive(Clone)]
struct ReadToEnd {
    /// The metadata epoch when the read began. Partition leaders must come from newer metadata.
    metadata_epoch: u64,
    ends: BTreeMap<i32, i64>,
    /// The ListOffsets calls, by the leader's broker id.
    calls: BTreeMap<i32, Call>,
}

impl Logs {
    /// Creates the admin client and the consumer with which the worker creates and reads its
    /// internal `topics`.
    pub(crate) fn new(
        io: &mut Io,
        owner: Id,
        client_id: &str,
        [admin, consumer]: [&ClientSettings; 2],
        topics: &[NewTopic],
    ) -> Result<Self> {
        let names: Vec<Str> = topics.iter().map(|topic| topic.name.clone()).collect();
        Ok(Self {
            admin: admin.admin(io, owner, client_id).map_err(setting_error)?,
            consumer: consumer
                .reader(io, owner, client_id, names.clone())
                .map_err(setting_error)?,
            creations: topics.iter().cloned().map(TopicCreation::new).collect(),
            logs: names
                .into_iter()
                .map(|topic| Log {
                    topic,
                    wanted: 0,
                    finished: 0,
                    read: None,
                })
                .collect(),
        })
    }

    /// Returns the admin client that manages the Connect worker's internal topics.
    pub(crate) fn admin(&self) -> &AdminLoop {
        &self.admin
    }

    /// Disconnects the admin client and the consumer of Connect's internal topics.
    pub(crate) fn close(self, io: &mut Io) {
        self.admin.disconnect(io);
        self.consumer.disconnect(io);
    }

    /// Requests that the internal topic at `index` be read up to its current end. Returns the
    /// request's sequence number, which `Logs::is_read_finished` takes to check for completion.
    pub(crate) fn read_to_end(&mut self, io: &mut Io, index: usize) -> u64 {
        let log = &mut self.logs[index];
        log.wanted = log.finished + 1 + u64::from(log.read.is_some());
        io.wake();
        log.wanted
    }

    /// Tells whether the `read_to_end` call that returned `number` has finished. `index` selects
    /// one of Connect's internal topics.
    pub(crate) fn is_read_finished(&self, index: usize, number: u64) -> bool {
        self.logs[index].finished >= number
    }

    /// Advances the reading of Connect's internal storage topics, first creating any that are
    /// missing. The callback `take` receives each new record, with the index of its topic among
    /// those being read.
    pub(crate) fn tick(
        &mut self,
        io: &mut Io,
        take: impl FnMut(usize, ConsumerRecord),
    ) -> Result<()> {
        self.admin.receive(io);
        let outcome = self
            .create(io)
            .and_then(|exist| if exist { self.read(io, take) } else { Ok(()) });
        self.admin.transmit(io);
        outcome
    }

    /// Advances the creation of Connect's internal topics, and returns whether all of them exist.
    fn create(&mut self, io: &mut Io) -> Result<bool> {
        let mut exist = true;
        for creation in &mut self.creations {
            exist &= creation.poll(io, &mut self.admin)?;
        }
        if exist && !std::mem::take(&mut self.creations).is_empty() {
            let names = self.logs.iter().map(|log| log.topic.clone()).collect();
            self.admin
                .session_mut()
                .want_topics(io.monotonic_now(), Topics::Named(names), false);
        }
        Ok(exist)
    }

    /// Polls Connect's internal topics, passing each new record to `take` with the index of its
    /// topic. Also advances any wait for a topic to be read to its end.
    fn read(&mut self, io: &mut Io, mut take: impl FnMut(usize, ConsumerRecord)) -> Result<()> {
        self.consumer.receive(io);
        self.consumer.poll_each(usize::MAX, |record| {
            if let Some(index) = self.logs.iter().position(|log| log.topic == record.topic) {
                take(index, record);
            }
        });
        self.consumer.transmit(io);
        for log in &mut self.logs {
            log.advance(io, &mut self.admin, &self.consumer)?;
        }

        self.consumer
            .take_events()
            .into_iter()
            .try_for_each(check_consumer_event)
    }
}

/// Converts a consumer's failure event, such as a corrupt batch or a missing offset, into a Connect
/// error. Other events give `Ok`.
pub(crate) fn check_consumer_event(event: ConsumerEvent) -> Result<()> {
    match event {
        ConsumerEvent::Fatal(error) => Err(broker_error(
            "join the connector's consumer group",
            "Read",
            error,
        )),
        ConsumerEvent::TopicError(topic, ErrorCode::InvalidTopicException) => Err(Error::setting(
            "topics",
            format!("{topic:?} is no valid name of a topic."),
        )),
        ConsumerEvent::TopicError(topic, error) => Err(broker_error(
            &format!("read the topic {topic}"),
            "Read",
            error,
        )),
        ConsumerEvent::NoOffset(TopicPartition { topic, partition }) => Err(Error::setting(
            "consumer.override.auto.offset.reset",
            format!(
                "KAFKA_CONSUME failed at topic {topic}, partition {partition}: there is no offset to begin at."
            ),
        )),
        ConsumerEvent::Corrupt(TopicPartition { topic, partition }, why) => {
            Err(Error::failed(format!(
                "KAFKA_CONSUME failed at topic {topic}, partition {partition}: a batch cannot be read: {why}"
            )))
        }
        ConsumerEvent::Assigned(_) | ConsumerEvent::Revoked | ConsumerEvent::Committed { .. } => {
            Ok(())
        }
    }
}

impl Log {
    /// Advances a pending request to read the topic to its end. Looks up the end offsets, and
    /// completes the request once the consumer has reached them.
    fn advance(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
        consumer: &Consumer,
    ) -> Result<()> {
        if self.finished >= self.wanted {
            return Ok(());
        }

        let read = self.read.get_or_insert_with(|| {
            admin.session_mut().refresh_soon(io.monotonic_now());
            ReadToEnd {
                metadata_epoch: admin.session().metadata_epoch(),
                ends: BTreeMap::new(),
                calls: BTreeMap::new(),
            }
        });
        let is_read = |(partition, end): (&i32, &i64)| {
            *end == 0
                || consumer
                    .position(&TopicPartition {
                        topic: self.topic.clone(),
                        partition: *partition,
                    })
                    .is_some_and(|at| at >= *end)
        };
        if read.fetch_end_offsets(io, admin, &self.topic)? && read.ends.iter().all(is_read) {
            self.read = None;
            self.finished += 1;
            io.wake();
        }
        Ok(())
    }
}

impl ReadToEnd {
    /// Polls for the end offsets of the topic's partitions, and returns true once all are known.
    /// They are high watermarks rather than last stable offsets, so reading up to them waits for
    /// open transactions to end.
    fn fetch_end_offsets(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
        topic: &Str,
    ) -> Result<bool> {
        let cluster = admin.session().cluster();
        let count = cluster.partition_count(topic);
        if admin.session().metadata_epoch() <= self.metadata_epoch || count == 0 {
            return Ok(false);
        }

        let unknown = (0..count).filter(|partition| !self.ends.contains_key(partition));
        let entries = unknown.filter_map(|partition_index| {
            let current_leader_epoch = cluster.leader_epoch(topic, partition_index);
            let entry = ListOffsetsPartition {
                partition_index,
                current_leader_epoch,
                timestamp: LATEST,
                ..Default::default()
            };
            Some((cluster.leader(topic, partition_index)?.0, entry))
        });
        let refusal = |error| broker_error(&format!("read the topic {topic}"), "Describe", error);

        for (leader, partitions) in grouped(entries.collect::<Vec<_>>()) {
            let topics = vec![ListOffsetsTopic {
                name: topic.clone(),
                partitions,
            }];
            let request = || ListOffsetsRequest {
                replica_id: -1,
                topics,
                ..Default::default()
            };
            let call = (
                self.calls.entry(leader).or_default(),
                &Destination::Node(leader),
            );
            let response = admin.call(io, call, (1, 7), request).map_err(refusal)?;

            for found in response
                .iter()
                .flat_map(|response| &response.topics)
                .flat_map(|topic| &topic.partitions)
            {
                match ErrorCode::of(found.error_code) {
                    ErrorCode::None => {
                        self.ends.insert(found.partition_index, found.offset);
                    }
                    error if error.is_retriable() => {
                        admin
                            .session_mut()
                            .refresh_after_backoff(io.monotonic_now());
                    }
                    error => return Err(refusal(error)),
                }
            }
        }
        Ok((0..count).all(|partition| self.ends.contains_key(&partition)))
    }
}
