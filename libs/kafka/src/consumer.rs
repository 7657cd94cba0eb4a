//! The async consumer.

mod offsets;

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};

use futures_core::Stream;
use ottla_base::time::Instant;
use ottla_client::consumer::{self, CommitId, ConsumerOptions, OpenBatch, Rebalance};
use ottla_client::{ConsumerConfig, ConsumerEvent, Session};
use ottla_process::rng;
use ottla_protocol::ErrorCode;

use crate::config::CLIENT_ID;
use crate::worker::{ClientMachine, TickContext, Worker, timeout_error};
use crate::{Admin, Config, ConsumerRecord, Error, Offset, TopicPartition};

/// The most errors that are queued while the caller does not poll. Further ones are dropped.
const FAILURES_MAX: usize = 1_000;

/// Reads records: its group's share of topics, or partitions of the application's choice.
///
/// [`poll`](Self::poll) gives lists of records, the [`Stream`] gives single ones, and
/// [`next_event`](Self::next_event) also tells of rebalances. The position of a partition is the
/// offset after the last record that one of them has returned.
///
/// It fetches ahead until `fetch.max.bytes` are buffered, and its partitions take turns.
#[derive(Debug)]
pub struct Consumer {
    worker: Worker<ConsumerState>,
    config: Config,
    is_subscribed: bool,
    has_group: bool,
    records_max: usize,
    api_timeout_ms: i64,
    /// A separate client for offset and metadata lookups, which would otherwise queue behind a
    /// fetch that waits for records.
    admin: OnceLock<Admin>,
    stream_refusals: Option<u64>,
}

/// A set of fetched records or a change in the consumer's assigned partitions, as
/// [`Consumer::next_event`] returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// One record or more, in the order of each partition.
    Records(Vec<ConsumerRecord>),
    /// These partitions are added. They begin at their committed offsets, unless the application
    /// seeks now.
    Assigned(Vec<TopicPartition>),
    /// These partitions are about to be revoked. The group waits for the next call of `next_event`,
    /// for `max.poll.interval.ms` at most: flush their work and commit now.
    Revoking(Vec<TopicPartition>),
    /// These partitions are gone without notice, as after a session that has timed out. Drop their
    /// work: it cannot be committed, and their next owner does it again.
    Lost(Vec<TopicPartition>),
}

/// The consumer's state machine, and the results that wait for its callers.
#[derive(Debug)]
struct ConsumerState {
    consumer: consumer::Consumer,
    /// Errors for the next polls. An error that a seek resolves comes with its partition.
    failures: VecDeque<(Option<TopicPartition>, Error)>,
    /// The error with which the group has permanently refused this consumer.
    fatal: Option<Error>,
    /// The outcomes of commits. If a future is dropped, its outcome stays until the next commit.
    commits: BTreeMap<CommitId, Result<(), ErrorCode>>,
}

impl Consumer {
    /// Creates a consumer of these topics. With `group.id` it reads its share of their partitions,
    /// otherwise all of them. `group.protocol` is `classic` or `consumer`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is wrong.
    pub fn subscribe(config: &Config, topics: &[&str]) -> Result<Self, Error> {
        let protocol = config
            .properties
            .group_protocol(&mut rng())
            .map_err(Error::Invalid)?;
        let topics = topics.iter().map(|topic| (*topic).into()).collect();
        Self::start(config, true, |settings| {
            consumer::Consumer::subscribe(settings, topics).with_protocol(protocol)
        })
    }

    /// Creates a consumer that joins no group, and reads nothing before [`assign`](Self::assign).
    /// With `group.id` it can keep its offsets in that group.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is wrong.
    pub fn new(config: &Config) -> Result<Self, Error> {
        Self::start(config, false, consumer::Consumer::standalone)
    }

    /// Validates the settings, builds the consumer's state machine with `make`, and starts its
    /// background thread.
    fn start(
        config: &Config,
        is_subscribed: bool,
        make: impl FnOnce(ConsumerConfig) -> consumer::Consumer,
    ) -> Result<Self, Error> {
        config.check()?;
        let mut properties = config.properties.clone();
        // With auto-commit, the thread would commit records that the caller is still processing.
        properties.set_default("enable.auto.commit", "false");

        // One fetch to a broker is in flight at a time, so this is a partition's bytes per round
        // trip.
        properties.set_default("max.partition.fetch.bytes", "4194304");
        let mut settings = properties.consumer(CLIENT_ID).map_err(Error::Invalid)?;
        settings.session.bootstrap = config.bootstrap()?;
        let options = ConsumerOptions {
            buffered_records_max: usize::MAX,
            coordinator_backoff_ms: settings.session.retry_backoff_ms.max(1),
            waits_longer_when_idle: true,
            rests_when_idle: false,
        };

        let has_group = settings.membership.is_some();
        let consumer = make(settings).with_options(options);
        let reading = ConsumerState {
            consumer,
            failures: VecDeque::new(),
            fatal: None,
            commits: BTreeMap::new(),
        };
        Ok(Self {
            records_max: config.number("max.poll.records", 500)?.max(1),
            api_timeout_ms: config.api_timeout_ms()?,
            worker: Worker::start(config, reading)?,
            config: config.clone(),
            is_subscribed,
            has_group,
            admin: OnceLock::new(),
            stream_refusals: None,
        })
    }

    /// Subscribes to other topics, which makes the group rebalance.
    ///
    /// # Errors
    /// [`Error::Invalid`] unless the consumer has subscribed with a `group.id`.
    pub fn set_topics(&mut self, topics: &[&str]) -> Result<(), Error> {
        if !self.is_subscribed || !self.has_group {
            return Err(Error::Invalid(
                "only a member of a group can change its topics".into(),
            ));
        }
        let topics = topics.iter().map(|topic| (*topic).into()).collect();
        self.worker
            .update_and_wake(|reading, _| reading.consumer.subscribe_to(topics))
    }

    /// Reads exactly these partitions from now on, each from its offset.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the consumer has subscribed, or a partition or offset is negative.
    pub fn assign(&mut self, partitions: &[(TopicPartition, Offset)]) -> Result<(), Error> {
        if self.is_subscribed {
            return Err(Error::Invalid(
                "a consumer that has subscribed cannot assign: use Consumer::new".into(),
            ));
        }

        partitions
            .iter()
            .try_for_each(|(partition, offset)| check_offset(partition, *offset))?;
        let partitions: Vec<_> = partitions
            .iter()
            .map(|(partition, offset)| (partition.clone(), *offset))
            .collect();
        self.worker.update_and_wake(|reading, now| {
            reading.failures.clear();
            reading.consumer.reassign(now, &partitions);
        })
    }

    /// Returns the partitions that are assigned to the consumer now.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.worker
            .with_client(|reading, _| reading.consumer.assignment().cloned().collect())
            .unwrap_or_default()
    }

    /// Waits for at least one record, and returns `max.poll.records` at most. Dropping the future
    /// loses no record. It keeps waiting while the cluster is unavailable.
    ///
    /// # Errors
    /// After these errors the other partitions are still read:
    /// - [`Error::Refused`] with `CorruptMessage` if a batch cannot be read. The partition stays
    ///   before it, and fails again each second until the application seeks past it.
    /// - [`Error::Refused`] if a topic is not allowed, or its name is not legal.
    /// - [`Error::Invalid`] if a partition has no offset, or one out of range, and
    ///   `auto.offset.reset` is `none`. The partition rests until the application seeks.
    /// - [`Error::Unreachable`] each time that a handshake or login is refused.
    ///
    /// If the group refuses the consumer permanently, every call fails with that
    /// [`Error::Refused`].
    pub async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, Error> {
        self.worker
            .until(|reading, _| {
                reading.poll_without_events(|consumer| poll(consumer, self.records_max))
            })
            .await
    }

    /// Polls like [`Self::poll`], but returns whole batches and leaves them encoded.
    #[doc(hidden)]
    pub async fn poll_batches(&mut self) -> Result<Vec<OpenBatch>, Error> {
        let poll = |consumer: &mut consumer::Consumer| {
            Some(consumer.poll_batches(self.records_max)).filter(|batches| !batches.is_empty())
        };
        self.worker
            .until(|reading, _| reading.poll_without_events(poll))
            .await
    }

    /// Waits for records like [`poll`](Self::poll), and also returns changes of the assignment, in
    /// order with the records. From the first call on, a rebalance waits for the application, as
    /// [`Event::Revoking`] describes.
    ///
    /// ```no_run
    /// # use ottla_kafka::{Consumer, Error, Event};
    /// # async fn example(consumer: &mut Consumer, sink: &mut Vec<i64>) -> Result<(), Error> {
    /// loop {
    ///     match consumer.next_event().await? {
    ///         Event::Records(records) => sink.extend(records.iter().map(|record| record.offset)),
    ///         Event::Revoking(_) => {
    ///             println!("{:?}", std::mem::take(sink));
    ///             consumer.commit().await?;
    ///         }
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`poll`](Self::poll).
    pub async fn next_event(&mut self) -> Result<Event, Error> {
        let event = self.worker.until(|reading, _| {
            reading.consumer.announce_rebalances();
            reading.consumer.finish_revocation();
            match reading.consumer.take_rebalance() {
                Some(Rebalance::Assigned(partitions)) => Some(Ok(Event::Assigned(partitions))),
                Some(Rebalance::Revoking(partitions)) => Some(Ok(Event::Revoking(partitions))),
                Some(Rebalance::Lost(partitions)) => Some(Ok(Event::Lost(partitions))),
                None => {
                    reading.take(|consumer| poll(consumer, self.records_max).map(Event::Records))
                }
            }
        });
        event.await
    }

    /// Moves a partition's position to another offset, and drops its buffered records.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the partition is not assigned, or the offset is negative.
    pub fn seek(&mut self, partition: &TopicPartition, offset: Offset) -> Result<(), Error> {
        check_offset(partition, offset)?;
        let place = partition.clone();
        let is_assigned = self.worker.update_and_wake(|reading, _| {
            reading
                .failures
                .retain(|(of, _)| of.as_ref() != Some(&place));
            reading.consumer.seek_to(&place, offset)
        })?;
        is_assigned
            .then_some(())
            .ok_or_else(|| not_assigned_error(partition))
    }

    /// Takes every partition back to its committed offset, as is needed after an aborted
    /// transaction.
    ///
    /// # Errors
    /// [`Error::Invalid`] without `group.id`.
    pub fn seek_to_committed(&mut self) -> Result<(), Error> {
        self.group_id()?;
        self.worker.update_and_wake(|reading, _| {
            reading.failures.retain(|(of, _)| of.is_none());
            reading.consumer.seek_to_committed();
        })
    }

    /// Returns no records of these partitions until they are resumed, or assigned anew. The
    /// consumer keeps them, and their positions.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a partition is not assigned. The others are still paused.
    pub fn pause(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.hold(partitions, true)
    }

    /// Resumes paused partitions at their positions.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a partition is not assigned. The others are still resumed.
    pub fn resume(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        self.hold(partitions, false)
    }

    /// Pauses the partitions if `is_held` is set, and otherwise resumes them. Fails if one is not
    /// assigned, but still changes the others.
    fn hold(&self, partitions: &[TopicPartition], is_held: bool) -> Result<(), Error> {
        let foreign = self.worker.update_and_wake(|reading, _| {
            partitions.iter().fold(None, |foreign, partition| {
                let is_assigned = reading.consumer.hold(partition, is_held);
                foreign.or((!is_assigned).then_some(partition))
            })
        })?;
        foreign.map_or(Ok(()), |partition| Err(not_assigned_error(partition)))
    }

    /// Leaves the group, after a last commit if `enable.auto.commit` is on. A consumer that is only
    /// dropped stays a member until its session times out.
    ///
    /// # Errors
    /// [`Error::Unreachable`] after `default.api.timeout.ms`. The consumer is closed all the same.
    pub async fn close(self) -> Result<(), Error> {
        self.worker
            .update_and_wake(|reading, now| reading.consumer.close(now))?;
        self.within_api_timeout(
            "the group has not heard that the consumer leaves",
            |reading| reading.consumer.is_closed().then_some(Ok(())),
        )
        .await
    }

    /// Returns the deadline of a call that starts now, by `default.api.timeout.ms`.
    fn call_deadline(&self) -> Instant {
        self.worker.now().monotonic.plus_ms(self.api_timeout_ms)
    }

    /// Repeats `attempt` until it gives a result. After `default.api.timeout.ms` it fails with a
    /// timeout error, with `sentence` as the message.
    async fn within_api_timeout<T>(
        &self,
        sentence: &str,
        mut attempt: impl FnMut(&mut ConsumerState) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        let give_up = self.call_deadline();
        let outcome = self.worker.until(|reading, clock| {
            let outcome = attempt(reading);
            outcome.or_else(|| {
                clock
                    .has_passed(give_up)
                    .then(|| Err(timeout_error(reading.session(), sentence)))
            })
        });
        outcome.await
    }
}

/// Yields single records, with the errors of [`Consumer::poll`]. The stream never ends.
impl Stream for Consumer {
    type Item = Result<ConsumerRecord, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self {
            worker,
            stream_refusals,
            ..
        } = self.get_mut();
        let next = |consumer: &mut consumer::Consumer| {
            let mut next = None;
            consumer.poll_each(1, |record| next = Some(record));
            next
        };
        worker
            .poll(cx, stream_refusals, |reading, _| {
                reading.poll_without_events(next)
            })
            .map(Some)
    }
}

impl ConsumerState {
    /// Returns the consumer's pending error, or else the result of `poll`. `None` means that
    /// neither is ready.
    fn take<T>(
        &mut self,
        poll: impl FnOnce(&mut consumer::Consumer) -> Option<T>,
    ) -> Option<Result<T, Error>> {
        if let Some(error) = self.next_failure() {
            return Some(Err(error));
        }
        poll(&mut self.consumer)
            .map(Ok)
            .or_else(|| self.next_failure().map(Err))
    }

    /// Polls for records with `poll`, for a caller that ignores rebalances. Queued rebalance events
    /// are discarded, and any revocation is completed. If the consumer has a pending error, that is
    /// returned instead.
    fn poll_without_events<T>(
        &mut self,
        poll: impl FnOnce(&mut consumer::Consumer) -> Option<T>,
    ) -> Option<Result<T, Error>> {
        while self.consumer.take_rebalance().is_some() {}
        self.consumer.finish_revocation();
        self.take(poll)
    }

    /// Returns the fatal error if there is one, or else takes the oldest queued error.
    fn next_failure(&mut self) -> Option<Error> {
        self.drain_events();
        self.fatal
            .clone()
            .or_else(|| self.failures.pop_front().map(|(_, error)| error))
    }

    /// Drains the consumer's events, and keeps the errors among them for the caller.
    fn drain_events(&mut self) {
        for event in self.consumer.take_events() {
            let failure = match event {
                ConsumerEvent::Assigned(_)
                | ConsumerEvent::Revoked
                | ConsumerEvent::Committed { .. } => {
                    continue;
                }
                ConsumerEvent::Fatal(code) => {
                    self.fatal = Some(code.into());
                    continue;
                }
                ConsumerEvent::TopicError(topic, code) => (None, Error::refused_for(topic, code)),
                ConsumerEvent::NoOffset(place) => {
                    let TopicPartition {
                        topic,
                        partition: index,
                    } = &place;
                    let sentence = format!(
                        "{topic}-{index} has no committed offset, or one out of range: seek, or set auto.offset.reset"
                    );
                    (Some(place), Error::Invalid(sentence))
                }
                ConsumerEvent::Corrupt(place, reason) => {
                    let TopicPartition {
                        topic,
                        partition: index,
                    } = &place;
                    let at = self.consumer.position(&place).unwrap_or_default();
                    let next = self
                        .consumer
                        .offset_after_unreadable(&place)
                        .unwrap_or(at + 1);
                    let sentence = format!(
                        "{topic}-{index} at offset {at}: {reason}; seek to {next} to skip the batch"
                    );
                    (
                        Some(place),
                        Error::Refused(ErrorCode::CorruptMessage, sentence),
                    )
                }
            };
            if self.failures.len() < FAILURES_MAX && !self.failures.contains(&failure) {
                self.failures.push_back(failure);
            }
        }
    }
}

impl ClientMachine for ConsumerState {
    fn session(&mut self) -> &mut Session {
        self.consumer.session()
    }

    fn tick(&mut self, turn: &mut TickContext<'_>) -> Option<Instant> {
        self.consumer.tick(turn.now, turn.compressors);
        self.drain_events();
        self.commits.extend(self.consumer.take_commit_outcomes());
        self.consumer.deadline()
    }

    fn needs_tick(&mut self) -> bool {
        self.consumer.needs_tick()
    }
}

/// Takes up to `records_max` fetched records; `None` if there are none.
fn poll(consumer: &mut consumer::Consumer, records_max: usize) -> Option<Vec<ConsumerRecord>> {
    Some(consumer.poll(records_max)).filter(|records| !records.is_empty())
}

/// Rejects a negative partition index, offset or timestamp.
fn check_offset(partition: &TopicPartition, offset: Offset) -> Result<(), Error> {
    match offset {
        _ if partition.partition < 0 => Err(Error::Invalid(format!(
            "{partition}: partitions count from 0"
        ))),
        Offset::At(..0) | Offset::Timestamp(..0) => Err(Error::Invalid(format!(
            "{partition}: {offset:?} is negative"
        ))),
        _ => Ok(()),
    }
}

fn not_assigned_error(partition: &TopicPartition) -> Error {
    Error::Invalid(format!("{partition} is not assigned to this consumer"))
}
