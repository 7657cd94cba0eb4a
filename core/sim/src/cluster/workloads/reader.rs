//! Consumers whose records are compared with the model.

use ottla_base::ids::TopicIdPartition;
use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_client::{AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, ConsumerRecord};

use crate::ProcessId;
use crate::checks::Checker;
use crate::cluster::model::{Fate, History, RecordLocation, number_of};
use crate::cluster::plan::one_of;
use crate::cluster::{Promise, Scenario};
use crate::delivery::client::Client;

/// A simulated consumer whose received records are checked against the simulation's reference model
/// of the logs.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    pub process: ProcessId,
    reads_committed: bool,
    /// The offset after the last record of each partition.
    next: BTreeMap<TopicIdPartition, i64>,
    /// The partitions that are stuck at a damaged batch, which is fetched again now and then.
    blocked: Vec<TopicPartition>,
}

impl Reader {
    /// Builds the settings of a simulated consumer, which resets to the earliest offset and does
    /// not auto-commit. Its fetch size is chosen at random.
    pub(crate) fn config(run: &mut Scenario, read_committed: bool) -> ConsumerConfig {
        ConsumerConfig {
            session: run.session_config(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            enable_auto_commit: false,
            read_committed,
            max_partition_fetch_bytes: one_of(&mut run.rng, &[700, 100_000]),
            ..Default::default()
        }
    }

    /// Runs `consumer` as a simulated process, and returns the reader that tracks it.
    pub(crate) fn start(run: &mut Scenario, consumer: Consumer, reads_committed: bool) -> Self {
        let process = run.world.spawn(Client::Consumer(consumer));
        Self {
            process,
            reads_committed,
            next: BTreeMap::new(),
            blocked: Vec::new(),
        }
    }

    /// Takes the consumer's events. Resets the expected offsets after a rebalance, and checks that
    /// any reported corruption was injected.
    pub(crate) fn take_events(&mut self, run: &mut Scenario) -> Vec<ConsumerEvent> {
        let events = run.world.consumer(self.process).take_events();
        for event in &events {
            match event {
                ConsumerEvent::Assigned(_) | ConsumerEvent::Revoked => self.next.clear(),
                ConsumerEvent::Corrupt(partition, reason) => {
                    let mut named = run
                        .model
                        .histories
                        .values()
                        .filter(|history| topic_and_index(history) == *partition);
                    let is_damaged = named.any(|history| !history.damaged.is_empty());
                    run.promises
                        .check(Checker::CorruptionRefused, is_damaged, || {
                            format!("{partition:?}: {reason}")
                        });
                    self.blocked.push(partition.clone());
                }
                _ => {}
            }
        }
        events
    }

    /// Polls up to `limit` records and checks them against the committed history. Returns each with
    /// its topic id, partition and offset.
    pub(crate) fn poll(
        &mut self,
        run: &mut Scenario,
        limit: usize,
    ) -> Vec<(RecordLocation, ConsumerRecord)> {
        let consumer = run.world.consumer(self.process);
        let records = consumer.poll(limit);
        if let Some(partition) = self.blocked.pop_if(|_| run.rng.chance(1, 20))
            && let Some(position) = consumer.position(&partition)
        {
            consumer.seek(&partition, position);
        }

        if consumer.needs_tick() || !records.is_empty() {
            run.world.tell(self.process, ());
        }
        records
            .into_iter()
            .filter_map(|record| Some((self.check(run, &record)?, record)))
            .collect()
    }

    /// Returns the consumer's next offset in the partition that `history` describes, if it has one.
    pub(crate) fn position(&self, run: &Scenario, history: &History) -> Option<i64> {
        let Some(Client::Consumer(consumer)) = run.world.program(self.process) else {
            return None;
        };
        consumer.position(&topic_and_index(history))
    }

    /// Tells whether the consumer's position is past every record in `history` that it must
    /// receive.
    pub(crate) fn has_reached_end(&self, run: &Scenario, history: &History) -> bool {
        self.position(run, history).is_some_and(|position| {
            history
                .owed(position..history.end(), run.model.latest_time)
                .next()
                .is_none()
        })
    }

    /// Checks that a consumed record is committed and in order, with none skipped before it.
    /// Returns its partition and offset, or `None` if the simulation's expected log has no such
    /// record at that offset.
    fn check(&mut self, run: &mut Scenario, record: &ConsumerRecord) -> Option<RecordLocation> {
        if run.excuse_unseen_commit(&record.topic, record.partition, record.offset) {
            return None;
        }

        let place = number(record)
            .and_then(|number| run.model.place_of(number, record.partition, record.offset));
        run.promises
            .check(Checker::ReadInOrder, place.is_some(), || {
                format!("{record:?} is not committed")
            });

        let (id, offset) = place?;
        let history = &run.model.histories[&id];
        let name = &history.name;
        let entry = run.model.entry((id, offset));
        if self.reads_committed {
            let is_committed = history.decided_fate(entry) == Fate::Committed;
            run.promises
                .check(Promise::AbortedUnseen, is_committed, || {
                    format!("{name}: {entry:?} was read")
                });
        }

        let Some(next) = self.next.insert(id, offset + 1) else {
            return place;
        };

        // A leader that is cut off moves its log start alone, and turns consumers away to one whose
        // log starts lower. A consumer of a deleted topic may read from it and its successor.
        let has_two_topics = run.model.deleted_topics.contains(&id.topic_id);
        let may_go_back = offset < history.removable_below
            || run.model.was_deleted(&name.topic)
            || history.was_lost(next - 1);
        run.promises
            .check(Checker::ReadInOrder, next <= offset || may_go_back, || {
                format!("{name}: {offset} was read where {next} follows")
            });

        let skipped = history.owed(next..offset, run.model.latest_time).next();
        run.promises.check(
            Checker::NothingSkipped,
            skipped.is_none() || has_two_topics,
            || format!("{name}: a consumer went from {next} to {offset}, past {skipped:?}"),
        );
        place
    }
}

/// A consumer without a group that reads all partitions from their starts, again and again.
#[derive(Clone, Debug)]
pub(crate) struct Auditor(Reader);

impl Auditor {
    /// Starts a simulated consumer that reads every partition from its beginning, to check the
    /// records.
    pub(crate) fn start(run: &mut Scenario) -> Self {
        let reads_committed = !run.is_loaded || run.rng.chance(3, 4);
        let partitions = run
            .model
            .partitions()
            .map(|history| (topic_and_index(history), Some(0)))
            .collect();
        let consumer = Consumer::assign(Reader::config(run, reads_committed), partitions);
        let mut reader = Reader::start(run, consumer, reads_committed);

        // Under faults a broker may still serve a deleted topic, and move the position in it.
        let is_unambiguous =
            |history: &&History| !run.is_loaded || !run.model.was_deleted(&history.name.topic);
        reader.next = run
            .model
            .partitions()
            .filter(is_unambiguous)
            .map(|history| (history.id, 0))
            .into_map();
        Self(reader)
    }

    /// Replaces the simulated consumer with a new one, which reads and checks all records again.
    pub(crate) fn restart(&mut self, run: &mut Scenario) {
        run.world.reap(self.0.process);
        *self = Self::start(run);
    }

    /// Consumes and checks the available records. While the simulated workload is running,
    /// occasionally restarts the consumer so that all records are checked again.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        self.0.take_events(run);
        self.0.poll(run, usize::MAX);
        if run.is_loaded && run.rng.chance(1, 250) {
            self.restart(run);
        }
    }

    /// Returns a failure message that names a record which this auditing consumer should have
    /// received but has not. Returns `None` once it has read every expected record.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        run.model.partitions().find_map(|history| {
            let next = self.0.next.get(&history.id).copied().unwrap_or(0);
            let unread = history
                .owed(next..history.end(), run.model.latest_time)
                .next()?;
            Some(format!(
                "a new consumer does not get offset {} of {}",
                unread.offset, history.name
            ))
        })
    }
}

/// Returns the unique number that the workload put into the record's value or first header.
pub(crate) fn number(record: &ConsumerRecord) -> Option<usize> {
    number_of(
        record.value.as_ref(),
        record.headers.first().and_then(|(_, value)| value.as_ref()),
    )
}

/// Returns a partition's topic name and index, by which clients identify it.
fn topic_and_index(history: &History) -> TopicPartition {
    TopicPartition {
        topic: history.name.topic.clone(),
        partition: history.name.partition,
    }
}
