//! A sink task: its consumer, its dead letters, and the commits of what it has flushed.
//!
//! The plugin has a credit of a few batches, and the consumer stops fetching when its buffer is
//! full. So a sink that stalls holds a fixed amount of memory.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_auth::secrets::is_topic_of_secrets;
use ottla_base::time::Instant;
use ottla_client::consumer::{CommitId, CommittedOffset, GapCause, Rebalance};
use ottla_client::{Consumer, ConsumerRecord, Producer, RecordId, Topics};
use ottla_connect_api::host::{
    Command, ConsumedRecord, Event, SINK_CREDIT_BATCHES, SOURCE_CREDIT_BYTES, TopicInfo,
};
use ottla_connect_api::{Error, Properties, Result, SinkOffsets, TopicPartition};
use ottla_pattern::JavaPattern;
use ottla_protocol::{ErrorCode, Str};

use super::outbox::produce;
use super::{Lifecycle, RunContext};
use crate::clients::{ClientRole, broker_error, delivery_error, setting_error};
use crate::io::Client;
use crate::stores::logs::check_consumer_event;
use crate::topics::{NewTopic, list};

/// The default of `max.poll.records`.
const PUT_RECORDS: i64 = 2_000;
/// The size at which a batch for the plugin is full. It is checked every `POLL_RECORDS` records.
const PUT_BYTES: usize = 1 << 20;
const POLL_RECORDS: usize = 16;
const COMMIT_TIMEOUT_MS: i64 = 30_000;

/// The worker's side of a sink task: its consumer, its dead letter producer and its offset commits.
#[derive(Clone)]
pub(super) struct Sink {
    consumer: Client<Consumer>,
    dead_letters: Option<Client<Producer>>,
    /// `topics.regex`, and the metadata epoch at which it was last matched.
    pattern: Option<(JavaPattern, u64)>,
    /// The worker's topic with the connectors' passwords, which no pattern selects.
    config_topic: Option<String>,
    put_records: usize,
    /// The partitions that are open in the plugin.
    open: BTreeSet<TopicPartition>,
    /// The open partitions whose position and topic metadata must still be sent to the plugin. The
    /// others are current as of `metadata_epoch`.
    untold: BTreeSet<TopicPartition>,
    metadata_epoch: u64,
    /// The number of `Put` commands in flight. `closes` and `is_flushing` track the other commands.
    puts: usize,
    closes: usize,
    is_flushing: bool,
    next_flush: Instant,
    /// Flushed offsets to commit, each with the id up to which dead letters must be written first.
    flushed: VecDeque<(RecordId, SinkOffsets)>,
    commit: Option<CommitId>,
    /// The offsets of the last commits, which need not be repeated.
    committed: SinkOffsets,
    /// A write to the dead letter queue has failed, so nothing more may be committed.
    is_broken: bool,
}

/// Returns the default consumer group of a sink connector.
pub(crate) fn group_id(connector: &str) -> String {
    format!("connect-{connector}")
}

impl Sink {
    /// Creates the worker's state for a sink task, with its consumer and any producer for the dead
    /// letter queue.
    pub(super) fn new(scope: &mut RunContext<'_>, config: &Properties) -> Result<Self> {
        let keys = scope
            .settings
            .client_settings(ClientRole::Consumer, config)
            .with_default_group_id(&group_id(&scope.job.connector));
        scope.set_warning("interceptors", keys.interceptor_warning().as_deref());

        let client_id = format!("connector-consumer-{}", scope.job);
        let topics = list(config, "topics").map(Str::from).collect();
        let mut consumer = keys
            .sink_consumer(scope.io, scope.id, &client_id, topics)
            .map_err(setting_error)?;
        consumer.report_gaps();

        let pattern = config
            .get("topics.regex")
            .map(|text| text.trim())
            .filter(|text| !text.is_empty());
        let pattern = pattern
            .map(JavaPattern::new)
            .transpose()
            .map_err(|error| Error::setting("topics.regex", error))?;
        if pattern.is_some() {
            consumer
                .session()
                .want_topics(scope.io.monotonic_now(), Topics::All, false);
        }

        let dead_letters = NewTopic::for_dead_letters(config).map(|_| {
            let client_id = format!("connector-dlq-producer-{}", scope.job);
            scope
                .settings
                .client_settings(ClientRole::Producer, config)
                .producer(scope.io, scope.id, &client_id, None)
        });
        Ok(Self {
            consumer,
            dead_letters: dead_letters.transpose().map_err(setting_error)?,
            pattern: pattern.map(|pattern| (pattern, 0)),
            config_topic: scope.settings.config_topic().map(str::to_owned),
            put_records: keys
                .number("max.poll.records", PUT_RECORDS)
                .map_err(setting_error)?
                .try_into()
                .unwrap_or(1),
            open: BTreeSet::new(),
            untold: BTreeSet::new(),
            metadata_epoch: 0,
            puts: 0,
            closes: 0,
            is_flushing: false,
            next_flush: scope.io.after_ms(scope.settings.flush_interval_ms),
            flushed: VecDeque::new(),
            commit: None,
            committed: SinkOffsets::new(),
            is_broken: false,
        })
    }

    /// Returns the sink task's consumer lag, summed over its assigned partitions.
    pub(super) fn lag(&self) -> i64 {
        self.consumer
            .assignment()
            .filter_map(|partition| self.consumer.lag(partition))
            .sum()
    }

    /// Handles an event from the sink's plugin, such as a finished put or close, dead letters to
    /// produce, or flushed offsets to commit.
    pub(super) fn take_event(&mut self, scope: &mut RunContext<'_>, event: Event) {
        match event {
            Event::Taken => self.puts = self.puts.saturating_sub(1),
            Event::Closed(_) => self.closes = self.closes.saturating_sub(1),
            Event::DeadLetters(records) => {
                if let Some(producer) = &mut self.dead_letters {
                    _ = produce(producer, scope.io.now, &records);
                }
            }
            Event::Flushed(offsets) => {
                self.is_flushing = false;
                let behind = self
                    .dead_letters
                    .as_mut()
                    .map_or(RecordId(0), |producer| producer.flush_sent());
                // Merge all flushes but the oldest, so that its commit is not postponed forever.
                match self.flushed.get_mut(1) {
                    Some((later_behind, later)) => {
                        (*later_behind, ()) = (behind, later.extend(offsets));
                    }
                    None => self.flushed.push_back((behind, offsets)),
                }
            }
            Event::Seek(partition, offset) => {
                self.consumer
                    .seek(&to_consumer_partition(&partition), offset.max(0));
                scope.send_command(Command::Sought(partition));
            }
            Event::PausePartition(partition) => {
                _ = self.consumer.hold(&to_consumer_partition(&partition), true);
            }
            Event::ResumePartition(partition) => {
                _ = self
                    .consumer
                    .hold(&to_consumer_partition(&partition), false);
            }
            _ => {}
        }
    }

    /// Drives the sink task's consumer and dead letter producer. Returns true if it is safe to drop
    /// them. That holds before the task has started, and once the consumer is closed with no dead
    /// letter pending.
    pub(super) fn tick(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<bool> {
        if !flow.has_started {
            return Ok(true);
        }

        self.consumer.receive(scope.io);
        let outcome = self
            .write_dead_letters(scope)
            .and(self.advance(scope, flow));
        self.consumer.transmit(scope.io);
        outcome.and(self.handle_commit_results(scope))?;
        self.consumer
            .take_events()
            .into_iter()
            .try_for_each(check_consumer_event)?;
        Ok(self.consumer.is_closed()
            && self
                .dead_letters
                .as_ref()
                .is_none_or(|dead_letters| dead_letters.is_idle()))
    }

    /// Handles rebalances, passes records to the plugin and commits flushed offsets. If the task is
    /// stopping, closes the consumer after the final commit.
    fn advance(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<()> {
        self.update_pattern_subscription();
        while let Some(change) = self.consumer.take_rebalance() {
            match change {
                Rebalance::Assigned(_) if flow.is_ending => {}
                Rebalance::Assigned(partitions) => {
                    let partitions = to_plugin_partitions(partitions);
                    self.open.extend(partitions.iter().cloned());
                    self.untold.extend(partitions.iter().cloned());
                    self.committed.retain(|partition, _| {
                        self.open.contains(partition) && !partitions.contains(partition)
                    });
                    scope.send_command(Command::Open(partitions));
                }
                Rebalance::Revoking(partitions) => {
                    self.close_partitions(scope, to_plugin_partitions(partitions), false);
                }
                Rebalance::Lost(partitions) => {
                    self.close_partitions(scope, to_plugin_partitions(partitions), true);
                }
            }
        }

        if flow.is_ending {
            self.close_partitions(scope, self.open.iter().cloned().collect(), false);
        } else {
            self.warn_of_gaps(scope);
            self.send_positions(scope);
            self.put(scope, flow);
            self.flush(scope);
        }

        let committed = self.handle_commit_results(scope);
        self.commit(scope);
        if (self.closes == 0 || flow.is_gone) && self.flushed.is_empty() && self.commit.is_none() {
            self.consumer.finish_revocation();
            if flow.is_ending {
                self.consumer.close(scope.io.monotonic_now());
            }
        }
        committed
    }

    /// Warns that the sink task has missed records, because offsets were skipped or a topic was
    /// recreated. The warning is put off while the plugin is still processing or flushing earlier
    /// records.
    fn warn_of_gaps(&mut self, scope: &mut RunContext<'_>) {
        if self.puts > 0 || self.is_flushing {
            return;
        }

        for gap in self.consumer.take_gaps() {
            let partition = TopicPartition::new(&*gap.partition.topic, gap.partition.partition);
            scope.set_warning(&partition.topic, Some(&gap.to_string()));
            match gap.cause {
                GapCause::Skipped(offsets) => {
                    scope
                        .counters
                        .add("lost_offsets", offsets.end.abs_diff(offsets.start));
                }
                GapCause::Recreated(_) => {
                    for (_, offsets) in &mut self.flushed {
                        _ = offsets.remove(&partition);
                    }
                    // The group may hold an offset of the old topic, which the next commit
                    // replaces.
                    self.committed.insert(partition.clone(), -1);
                    self.untold.insert(partition);
                }
            }
        }
    }

    /// Sends the plugin the position and topic metadata of newly opened partitions, and of all open
    /// ones after a metadata update.
    fn send_positions(&mut self, scope: &mut RunContext<'_>) {
        // A topic may have gained partitions.
        let epoch = self.consumer.session().metadata_epoch();
        if self.puts == 0 && std::mem::replace(&mut self.metadata_epoch, epoch) != epoch {
            self.untold.clone_from(&self.open);
        }
        self.untold.retain(|partition| {
            let place = to_consumer_partition(partition);
            if !self.open.contains(partition) {
                return false;
            }
            let position = self.consumer.position(&place);
            let Some((offset, id)) = position.zip(self.consumer.topic_id(&place)) else {
                return true;
            };

            let partitions = self
                .consumer
                .session()
                .cluster()
                .topics
                .get(&place.topic)
                .map_or(0, |topic| topic.partitions.len());

            // As in Java, the position at which a task begins is not committed.
            self.committed.entry(partition.clone()).or_insert(offset);
            let topic = TopicInfo {
                id: id.to_string(),
                partitions,
            };
            scope.send_command(Command::Position {
                partition: partition.clone(),
                offset,
                topic,
            });
            false
        });
    }

    /// Updates the `topics.regex` subscription when the metadata changes.
    fn update_pattern_subscription(&mut self) {
        let Some((pattern, epoch)) = &mut self.pattern else {
            return;
        };
        let session = self.consumer.session();
        if std::mem::replace(epoch, session.metadata_epoch()) != *epoch {
            let topics = &session.cluster().topics;
            let is_secret = |name: &str| {
                self.config_topic.as_deref() == Some(name)
                    || is_topic_of_secrets(name, |other| topics.contains_key(other))
            };
            let matching = topics.iter().filter(|(name, topic)| {
                !topic.is_internal && pattern.matches(name) == Ok(true) && !is_secret(name)
            });
            let names = matching.map(|(name, _)| name.clone()).collect();
            self.consumer.subscribe_to(names);
        }
    }

    /// Tells the plugin to close any of the partitions that are open. `lost` means that they were
    /// lost rather than revoked.
    fn close_partitions(
        &mut self,
        scope: &mut RunContext<'_>,
        mut partitions: Vec<TopicPartition>,
        lost: bool,
    ) {
        partitions.retain(|partition| self.open.remove(partition));
        if !partitions.is_empty() {
            self.closes += 1;
            scope.send_command(Command::Close { partitions, lost });
        }
    }

    /// Passes fetched records to the sink plugin, with at most `SINK_CREDIT_BATCHES` batches in
    /// flight. Passes nothing while the task is paused, or too much data is waiting for the dead
    /// letter queue.
    fn put(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) {
        let is_congested = self
            .dead_letters
            .as_ref()
            .is_some_and(|dead_letters| dead_letters.buffered_bytes() > SOURCE_CREDIT_BYTES);
        while !flow.is_paused && !is_congested && self.puts < SINK_CREDIT_BATCHES {
            let records = self.poll(scope);
            if records.is_empty() {
                return;
            }
            scope.counters.records += records.len() as u64;
            self.puts += 1;
            scope.send_command(Command::Put(records));
        }
    }

    /// Takes the fetched records for the sink task's next `put`. Stops at the task's limit on
    /// records per call, or at roughly `PUT_BYTES` bytes.
    fn poll(&mut self, scope: &mut RunContext<'_>) -> Vec<ConsumedRecord> {
        let mut records = Vec::<ConsumedRecord>::new();
        let mut bytes = 0;
        loop {
            let before = records.len();
            self.consumer
                .poll_each((self.put_records - before).min(POLL_RECORDS), |record| {
                    let known = records
                        .last()
                        .map(|last| &last.partition.topic)
                        .filter(|topic| ***topic == *record.topic);
                    let topic = known.cloned().unwrap_or_else(|| {
                        scope.track_topic(&record.topic);
                        Arc::from(&*record.topic)
                    });
                    bytes += record
                        .key
                        .iter()
                        .chain(&record.value)
                        .map(|bytes| bytes.len())
                        .sum::<usize>();
                    records.push(to_plugin_record(topic, record));
                });
            if records.len() == before || bytes >= PUT_BYTES {
                return records;
            }
        }
    }

    /// Tells the plugin to flush, if a flush is due and none is in progress.
    fn flush(&mut self, scope: &mut RunContext<'_>) {
        if !self.open.is_empty() && !self.is_flushing && scope.io.is_due(self.next_flush) {
            self.is_flushing = true;
            self.next_flush = scope.io.after_ms(scope.settings.flush_interval_ms);
            scope.send_command(Command::Flush);
        }
    }

    /// Drives the producer of the dead letter topic, if there is one. Fails if a record could not
    /// be delivered.
    fn write_dead_letters(&mut self, scope: &mut RunContext<'_>) -> Result<()> {
        let Some(producer) = &mut self.dead_letters else {
            return Ok(());
        };
        producer.receive(scope.io);
        producer.transmit(scope.io);

        for delivery in producer.take_batch_deliveries() {
            if let Err(error) = &delivery.outcome {
                self.is_broken = true;
                return Err(delivery_error(&delivery.topic, error));
            }
        }
        Ok(())
    }

    /// Commits the consumer offsets up to which the sink task has flushed, one commit at a time. A
    /// commit waits until the failed records before it have been written to the dead letter topic.
    fn commit(&mut self, scope: &mut RunContext<'_>) {
        if self.is_broken {
            self.flushed.clear();
        }

        let is_written = |behind| {
            self.dead_letters
                .as_ref()
                .is_none_or(|dead_letters| dead_letters.has_delivered_until(behind))
        };
        while let Some((_, mut offsets)) = self
            .flushed
            .pop_front_if(|(behind, _)| self.commit.is_none() && is_written(*behind))
        {
            offsets.retain(|partition, offset| {
                self.consumer.position(&to_consumer_partition(partition)) >= Some(*offset)
                    && self.committed.get(partition) != Some(offset)
            });
            if !offsets.is_empty() {
                scope.counters.set_progress(&offsets);
                let entries = offsets.iter().map(|(partition, offset)| {
                    (
                        to_consumer_partition(partition),
                        CommittedOffset::new(*offset),
                    )
                });
                self.commit = Some(
                    self.consumer
                        .commit_offsets(entries.collect(), scope.io.after_ms(COMMIT_TIMEOUT_MS)),
                );
                self.committed.extend(offsets);
            }
        }
    }

    /// Handles the results of offset commits. The next flush retries a failed commit.
    fn handle_commit_results(&mut self, scope: &mut RunContext<'_>) -> Result<()> {
        for (_, outcome) in self.consumer.take_commit_outcomes() {
            self.commit = None;
            scope.io.wake();
            match outcome {
                Ok(()) => scope.counters.commits += 1,
                Err(
                    error @ (ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::TopicAuthorizationFailed),
                ) => {
                    return Err(broker_error(
                        "commit the offsets of the connector's group",
                        "Read",
                        error,
                    ));
                }
                Err(error) => {
                    self.committed.values_mut().for_each(|offset| *offset = -1);
                    tracing::warn!(
                        "{} could not commit its offsets: {}",
                        scope.job.title(),
                        error.name()
                    );
                }
            }
        }
        Ok(())
    }
}

/// Converts a partition to the consumer's representation.
fn to_consumer_partition(partition: &TopicPartition) -> ottla_base::ids::TopicPartition {
    ottla_base::ids::TopicPartition::new(&*partition.topic, partition.partition)
}

/// Converts the consumer's partitions to the plugin API's representation.
fn to_plugin_partitions(partitions: Vec<ottla_base::ids::TopicPartition>) -> Vec<TopicPartition> {
    partitions
        .into_iter()
        .map(|place| TopicPartition::new(&*place.topic, place.partition))
        .collect()
}

/// Converts a consumer's record to the form that plugins take.
fn to_plugin_record(topic: Arc<str>, record: ConsumerRecord) -> ConsumedRecord {
    let header =
        |(key, value): (bytes::Bytes, _)| (String::from_utf8_lossy(&key).into_owned(), value);
    ConsumedRecord {
        partition: TopicPartition {
            topic,
            partition: record.partition,
        },
        offset: record.offset,
        timestamp: Some(record.timestamp).filter(|timestamp| *timestamp >= 0),
        key: record.key,
        value: record.value,
        headers: record.headers.into_iter().map(header).collect(),
    }
}
