//! Appends records in a transaction that commits only if they follow the state that they were
//! decided on.
//!
//! Fencing alone is not enough: a deposed leader may report an old end offset, and another program
//! may write without transactions. So the writer reads up to its own first record before it
//! commits, and learns the outcome from the topic, not from the coordinator.

use ottla_base::backoff::Backoff;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::producer::{TransactionConfig, TransactionStatus};
use ottla_client::{DeliveryError, LinkEffect, Producer, ProducerConfig, ProducerRecord, Target};
use ottla_protocol::ErrorCode;
use ottla_record::Compressors;

use crate::{Config, Error, Record};

/// A writer that dies leaves its transaction open for no longer than this.
const TRANSACTION_TIMEOUT_MS: i32 = 5_000;
/// A fenced writer pauses for a random time, up to this backoff minus its first step.
const BACKOFF: Backoff = Backoff::from_ms(10, 650);
/// The producer's `max.request.size`. It is large, so that the topic's `max.message.bytes` is the
/// effective limit.
const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The progress of reading the state topic: the next offset to read, and the offset after the last
/// applied record. They differ when transaction markers or aborted records were skipped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadProgress {
    /// The reader's next offset, past markers and aborted records.
    pub(crate) position: i64,
    /// The offset after the last record that was applied.
    pub(crate) version: i64,
}

/// The state machine that appends records in a transaction, with optimistic concurrency. It commits
/// only if no other records were appended after the state version on which they are based.
#[derive(Clone, Debug)]
pub(crate) struct Writer {
    rng: Rng,
    /// The producer is kept between appends, so that they share one epoch until another instance
    /// fences it.
    producer: Option<Producer>,
    /// The number of the current producer, which keeps its links apart from those of earlier ones.
    generation: u64,
    append: Option<Append>,
    outcome: Option<Result<(), Error>>,
    /// The count of consecutive attempts that have failed, usually by fencing.
    failures: u32,
    /// A producer that has failed, until its links are closed.
    retired: Option<Producer>,
    /// The brokers on which the topic's other clients have timed out.
    unresponsive: Vec<Target>,
}

/// A write of records to the state topic that is still in progress. It remembers the version of the
/// state from which the records were computed, so that a concurrent change can be detected.
#[derive(Clone, Debug)]
struct Append {
    version: i64,
    records: Vec<Record>,
    step: Step,
    deadline: Instant,
}

/// The step that a transactional append has reached.
#[derive(Clone, Copy, Debug)]
enum Step {
    Paused {
        until: Instant,
    },
    Fencing,
    /// The records are being sent. `offsets` are those of the first and last one delivered so far.
    Sending {
        offsets: Option<(i64, i64)>,
    },
    Checking {
        first: i64,
        last: i64,
    },
    Committing {
        first: i64,
        last: i64,
        is_seen: bool,
    },
}

impl Writer {
    /// Creates an idle writer for transactional appends to a state topic. It has no producer yet.
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            rng,
            producer: None,
            generation: 0,
            append: None,
            outcome: None,
            failures: 0,
            retired: None,
            unresponsive: Vec::new(),
        }
    }

    /// Starts a conditional append of `records` to the state topic, to finish by `deadline`. They
    /// are written only if the state is still at `version`, from which the caller computed them.
    pub(crate) fn begin_append(&mut self, deadline: Instant, version: i64, records: Vec<Record>) {
        self.append = Some(Append {
            version,
            records,
            step: Step::Fencing,
            deadline,
        });
        self.outcome = None;
    }

    /// Tells whether an append to the state topic is still in progress.
    pub(crate) fn is_appending(&self) -> bool {
        self.append.is_some()
    }

    /// Takes the result of the last append to the state topic. Returns `None` if there is no result
    /// yet, or it was already taken.
    pub(crate) fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        self.outcome.take()
    }

    /// Returns the producer that `generation` identifies, or `None` if it has since been replaced
    /// or dropped. Each new producer gets a new generation number.
    pub(crate) fn producer(&mut self, generation: u64) -> Option<&mut Producer> {
        if generation == self.generation {
            self.producer.as_mut()
        } else {
            None
        }
    }

    /// Takes the network operations that the writer's producer has queued, including those that
    /// close a producer that was just replaced. Each is paired with its producer's generation, a
    /// number that tells the old producer from the new.
    pub(crate) fn take_effects(&mut self) -> impl Iterator<Item = (u64, LinkEffect)> + use<> {
        let closing = self.retired.take().map(|mut producer| {
            producer.session().network().close();
            (self.generation - 1, producer.session().take_effects())
        });
        let current = self
            .producer
            .as_mut()
            .map(|producer| (self.generation, producer.session().take_effects()));
        let all = closing.into_iter().chain(current);
        all.flat_map(|(generation, effects)| {
            effects.into_iter().map(move |effect| (generation, effect))
        })
    }

    /// Returns when the writer next needs a tick: to retry or time out the current append, or for
    /// its producer's timers.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let append = self.append.as_ref().map(|append| match append.step {
            Step::Paused { until } => until.min(append.deadline),
            _ => append.deadline,
        });
        append
            .into_iter()
            .chain(self.producer.as_ref().and_then(Producer::deadline))
            .min()
    }

    /// Notes that the record at `offset` has been read back from the state topic. If it is the
    /// first record of the transaction that this writer is committing, the commit has succeeded.
    pub(crate) fn observe_offset(&mut self, offset: i64) {
        if let Some(Append {
            step: Step::Committing { first, is_seen, .. },
            ..
        }) = &mut self.append
        {
            *is_seen |= offset == *first;
        }
    }

    /// Notes the brokers on which the topic's other clients have timed out. A new one retires an
    /// idle producer, which could otherwise spend the whole next append waiting for that broker.
    pub(crate) fn avoid_brokers(&mut self, unresponsive: Vec<Target>) {
        if !self.is_appending()
            && unresponsive
                .iter()
                .any(|broker| !self.unresponsive.contains(broker))
        {
            self.retire();
        }
        self.unresponsive = unresponsive;
    }

    /// Advances the producer and any append in progress. An append fails with `Error::TimedOut` at
    /// its deadline.
    pub(crate) fn tick(
        &mut self,
        now: Now,
        compressors: &Compressors,
        config: &Config,
        read: ReadProgress,
    ) {
        loop {
            if let Some(producer) = &mut self.producer {
                producer.tick(now, compressors);
            }
            let Some(mut append) = self.append.take() else {
                return;
            };
            match self.advance(now, config, read, &mut append) {
                Ok(has_advanced) if now.monotonic < append.deadline => {
                    self.append = Some(append);
                    if !has_advanced {
                        return;
                    }
                }
                Ok(_) => {
                    self.retire();
                    self.outcome = Some(Err(Error::TimedOut));
                }
                Err(AppendOutcome(outcome)) => self.outcome = Some(outcome),
            }
        }
    }

    /// Advances the transaction that writes `append` by one step. Returns `Ok(true)` after
    /// progress, and `Ok(false)` if it has to wait. `Err` means that the append has finished, and
    /// holds its success or failure.
    fn advance(
        &mut self,
        now: Now,
        config: &Config,
        read: ReadProgress,
        append: &mut Append,
    ) -> Result<bool, AppendOutcome> {
        let is_outdated = read.version != append.version;
        append.step = match append.step {
            Step::Committing { last, .. } if read.position <= last => return Ok(false),
            Step::Committing { is_seen: true, .. } => {
                self.failures = 0;
                return Err(AppendOutcome(Ok(())));
            }
            Step::Paused { until } if now.monotonic < until => return Ok(false),
            // The epoch is kept for the next decision, or a busy instance would starve this one.
            Step::Paused { .. } | Step::Fencing if is_outdated => {
                return Err(AppendOutcome(Err(Error::Conflict)));
            }
            Step::Paused { .. } => Step::Fencing,
            Step::Committing { .. } => self.back_off(now.monotonic),
            _ if is_outdated => self.back_off(now.monotonic),
            Step::Fencing if self.producer.is_none() => {
                self.producer = Some(self.new_producer(config));
                Step::Fencing
            }
            step => match self.drive_transaction(now, config, read, step, &append.records) {
                Ok(Some(step)) => step,
                Ok(None) => return Ok(false),
                Err(error) => {
                    let paused = self.back_off(now.monotonic);
                    fatal_error(&error, config)
                        .map_or(Ok(paused), |refusal| Err(AppendOutcome(Err(refusal))))?
                }
            },
        };
        Ok(true)
    }

    /// Advances the transaction that writes `records` to the state topic. It commits only once the
    /// topic's reader has read everything before them. Returns the write's new state, or `None` if
    /// it stays at `step`.
    fn drive_transaction(
        &mut self,
        now: Now,
        config: &Config,
        read: ReadProgress,
        step: Step,
        records: &[Record],
    ) -> Result<Option<Step>, DeliveryError> {
        let Some(producer) = &mut self.producer else {
            return Ok(None);
        };
        if let Some(TransactionStatus::Failed(error)) = producer.transaction_status() {
            return Err(DeliveryError::Refused(error));
        }

        Ok(match step {
            Step::Fencing if producer.begin_transaction() => {
                for Record { key, value } in records.iter().cloned() {
                    let topic = config.topic.clone();
                    let partition = Some(0);
                    let key = Some(key);
                    producer.send(
                        now,
                        ProducerRecord {
                            topic,
                            partition,
                            key,
                            value,
                            ..Default::default()
                        },
                    );
                }
                producer.flush();
                Some(Step::Sending { offsets: None })
            }
            Step::Sending { offsets: before } => {
                let mut offsets = before;
                for delivery in producer.take_deliveries() {
                    // A broker that no longer knows the offset of a duplicate returns -1.
                    let offset = Some(delivery.outcome?.offset).filter(|offset| *offset >= 0);
                    let offset = offset.ok_or(DeliveryError::TimedOut)?;
                    offsets = Some((offsets.map_or(offset, |(first, _)| first), offset));
                }
                match offsets {
                    Some((first, last)) if producer.is_idle() => {
                        Some(Step::Checking { first, last })
                    }
                    _ => (offsets != before).then_some(Step::Sending { offsets }),
                }
            }
            // The open transaction keeps the reader from going further than its first record.
            Step::Checking { first, last } if read.position >= first => {
                producer.commit_transaction();
                Some(Step::Committing {
                    first,
                    last,
                    is_seen: false,
                })
            }
            _ => None,
        })
    }

    /// Creates a transactional producer for the state topic, with automatic topic creation turned
    /// off.
    fn new_producer(&mut self, config: &Config) -> Producer {
        let transactions = TransactionConfig {
            transactional_id: config.transactional_id.clone(),
            timeout_ms: TRANSACTION_TIMEOUT_MS,
            uses_kip_890: true,
        };
        let mut session = config.session.clone();
        session
            .bootstrap
            .sort_by_key(|address| self.unresponsive.contains(address));

        let settings = ProducerConfig {
            session,
            max_request_size: REQUEST_BYTES_MAX,
            ..Default::default()
        };
        let mut producer = Producer::transactional(settings, transactions, self.rng.fork());
        producer.session().forbid_topic_creation();
        producer
    }

    /// Drops the producer after a failure, and returns the writer's next state: paused for a random
    /// backoff. The first backoff is zero, since the first failure is usually just a stale producer
    /// epoch.
    fn back_off(&mut self, now: Instant) -> Step {
        self.retire();
        let longest = (BACKOFF.pause_ms(self.failures) - BACKOFF.pause_ms(0)).cast_unsigned();
        self.failures += 1;
        Step::Paused {
            until: now.plus_ms(self.rng.below(longest + 1).cast_signed()),
        }
    }

    /// Stops using the current transactional producer. Its successor will abort any transaction
    /// that is left open.
    fn retire(&mut self) {
        if let Some(producer) = self.producer.take() {
            // A second producer that is retired in the same tick has opened no link yet.
            if self.retired.is_none() {
                self.retired = Some(producer);
                self.generation += 1;
            }
        }
    }
}

/// The final outcome of an append.
struct AppendOutcome(Result<(), Error>);

/// Converts a failed delivery into an error if it is permanent, such as an oversized record or a
/// missing permission. Returns `None` if a retry with a new producer epoch may succeed.
fn fatal_error(error: &DeliveryError, config: &Config) -> Option<Error> {
    Some(match error {
        DeliveryError::TooLarge { .. }
        | DeliveryError::Refused(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
            Error::TooLarge
        }
        DeliveryError::Refused(ErrorCode::TopicAuthorizationFailed) => {
            Error::missing_permission("Write", "topic", &config.topic)
        }
        DeliveryError::Refused(ErrorCode::TransactionalIdAuthorizationFailed) => {
            Error::missing_permission("Write", "transactional id", &config.transactional_id)
        }
        DeliveryError::Refused(
            error @ (ErrorCode::InvalidTransactionTimeout | ErrorCode::UnsupportedVersion),
        ) => Error::Refused(format!("the brokers refuse a transaction: {error:?}")),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use ottla_client::SessionConfig;

    use super::*;

    #[test]
    fn a_hung_broker_retires_the_idle_producer_once_and_is_tried_last() {
        let bootstrap = Target::parse_list("b:1,b:2").unwrap();
        let hung = bootstrap.first().unwrap().clone();
        let config = Config::new(
            SessionConfig {
                bootstrap,
                ..Default::default()
            },
            "t",
            &[],
        );
        let mut writer = Writer::new(Rng::from_seed(1));
        writer.producer = Some(writer.new_producer(&config));
        writer.avoid_brokers(vec![hung.clone()]);
        assert!(writer.producer.is_none());

        writer.producer = Some(writer.new_producer(&config));
        writer.avoid_brokers(vec![hung.clone()]);
        assert_eq!(
            writer
                .producer(1)
                .unwrap()
                .session()
                .config()
                .bootstrap
                .last(),
            Some(&hung)
        );
    }
}
