//! The async share consumer.

use std::collections::BTreeSet;

use ottla_base::time::Instant;
use ottla_client::Session;
use ottla_client::share_consumer::{self, ShareEvent};
use ottla_process::rng;
use ottla_protocol::ErrorCode;

use crate::config::CLIENT_ID;
use crate::worker::{ClientMachine, TickContext, Worker, timeout_error};
use crate::{AcknowledgeType, Config, Error, Receipt, SharedRecord};

/// Takes records off topics as from a queue (KIP-932). The members of a share group read the same
/// partitions, and each record is locked for one of them until it is acknowledged.
///
/// With `share.acknowledgement.mode=implicit`, the default, the next [`poll`](Self::poll) or
/// [`commit`](Self::commit) accepts the records that the application has not acknowledged itself.
/// With `explicit` it has to [`acknowledge`](Self::acknowledge) each one.
#[derive(Debug)]
pub struct ShareConsumer {
    worker: Worker<ShareConsumerState>,
    records_max: usize,
    api_timeout_ms: i64,
}

/// The share consumer's state machine, and the state of its acknowledgements.
#[derive(Debug)]
struct ShareConsumerState {
    consumer: share_consumer::ShareConsumer,
    is_implicit: bool,
    /// The records that a poll has returned, and that are not acknowledged yet.
    held: BTreeSet<Receipt>,
    /// The acknowledgements that have no response yet. The flag is true for a lock renewal.
    unconfirmed: BTreeSet<(Receipt, bool)>,
    /// The first acknowledgement that has failed since the last commit.
    refused_acknowledgement: Option<ErrorCode>,
    /// The error that the next poll returns.
    failure: Option<ErrorCode>,
    needs_tick: bool,
}

impl ShareConsumer {
    /// Joins the share group `group.id`. The group's setting `share.auto.offset.reset` says where a
    /// new group begins.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is wrong, or `group.id` is missing.
    pub fn subscribe(config: &Config, topics: &[&str]) -> Result<Self, Error> {
        const MODE: &str = "share.acknowledgement.mode";
        config.check()?;
        let properties = &config.properties;
        let group_id = properties
            .setting("group.id")
            .map_err(Error::Invalid)?
            .filter(|id| !id.is_empty());
        let group_id =
            group_id.ok_or_else(|| Error::Invalid("a share consumer needs a group.id".into()))?;
        let is_implicit = match properties.setting(MODE).map_err(Error::Invalid)? {
            None | Some("implicit") => true,
            Some("explicit") => false,
            Some(other) => {
                return Err(Error::Invalid(properties.invalid(
                    other,
                    MODE,
                    "it is implicit or explicit",
                )));
            }
        };

        let mut settings = properties
            .share_consumer(CLIENT_ID, group_id)
            .map_err(Error::Invalid)?;
        settings.session.bootstrap = config.bootstrap()?;
        let records_max = usize::try_from(settings.max_poll_records).unwrap_or(1);
        let topics = topics.iter().map(|topic| (*topic).into()).collect();
        let sharing = ShareConsumerState {
            consumer: share_consumer::ShareConsumer::subscribe(settings, topics, &mut rng()),
            is_implicit,
            held: BTreeSet::new(),
            unconfirmed: BTreeSet::new(),
            refused_acknowledgement: None,
            failure: None,
            needs_tick: false,
        };
        Ok(Self {
            api_timeout_ms: config.api_timeout_ms()?,
            worker: Worker::start(config, sharing)?,
            records_max,
        })
    }

    /// Waits for at least one record, and returns `max.poll.records` at most. Dropping the future
    /// loses no record. It keeps waiting while the cluster is unavailable.
    ///
    /// # Errors
    /// - [`Error::Invalid`] in the explicit mode, if records of an earlier poll are not
    ///   acknowledged: no broker sends more before they are.
    /// - [`Error::Refused`] if the group or a topic is not allowed; with `CorruptMessage` if a
    ///   batch cannot be read, whose records are released.
    /// - [`Error::Unreachable`] each time that a handshake or login is refused.
    pub async fn poll(&mut self) -> Result<Vec<SharedRecord>, Error> {
        let polled = self.worker.until(|sharing, _| {
            sharing.accept_implicitly();
            if let Some(code) = sharing.failure.take() {
                return Some(Err(code.into()));
            }

            let records: Vec<_> = std::iter::from_fn(|| sharing.consumer.poll())
                .take(self.records_max)
                .collect();
            sharing
                .held
                .extend(records.iter().map(|record| record.receipt));

            match (records.len(), sharing.held.len()) {
                (0, 0) => None,
                (0, held) => Some(Err(Error::Invalid(format!(
                    "{held} records have to be acknowledged first"
                )))),
                _ => Some(Ok(records)),
            }
        });
        polled.await
    }

    /// Accepts a record, releases it for another delivery, rejects it for good, or renews its lock.
    /// The acknowledgement is sent with the next poll or commit, or sooner.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the record is acknowledged already, or the type is `Gap`.
    pub fn acknowledge(
        &mut self,
        record: &SharedRecord,
        outcome: AcknowledgeType,
    ) -> Result<(), Error> {
        if outcome == AcknowledgeType::Gap {
            return Err(Error::Invalid(
                "a record is accepted, released, rejected or renewed".into(),
            ));
        }

        self.worker.with_client(|sharing, _| {
            if !sharing.held.contains(&record.receipt) {
                let partition = record.record.topic_partition();
                let offset = record.record.offset;
                return Err(Error::Invalid(format!(
                    "offset {offset} of {partition} is acknowledged already"
                )));
            }
            sharing.acknowledge(record.receipt, outcome);
            // One request takes the acknowledgements of a whole poll.
            sharing.needs_tick |= sharing.held.is_empty() || outcome == AcknowledgeType::Renew;
            Ok(())
        })?
    }

    /// Waits until the brokers have answered all acknowledgements so far.
    ///
    /// # Errors
    /// [`Error::Refused`] if one since the last commit has failed, as with `InvalidRecordState`
    /// after its lock has expired: that record may be delivered again. [`Error::Unreachable`] after
    /// `default.api.timeout.ms`.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.worker
            .update_and_wake(|sharing, _| sharing.accept_implicitly())?;
        self.wait_until("acknowledgements have had no response", |sharing| {
            sharing.unconfirmed.is_empty()
        })
        .await
    }

    /// Sends the acknowledgements so far, releases all other records, and leaves the group. The
    /// records of the last poll are not accepted implicitly: commit first.
    ///
    /// # Errors
    /// Those of [`commit`](Self::commit). The consumer is closed all the same.
    pub async fn close(self) -> Result<(), Error> {
        self.worker
            .update_and_wake(|sharing, _| sharing.consumer.close())?;
        self.wait_until(
            "the group has not heard that the consumer leaves",
            |sharing| sharing.consumer.is_closed(),
        )
        .await
    }

    /// Waits until `is_done` returns true, then fails if a broker has rejected an acknowledgement.
    /// Times out after `default.api.timeout.ms`, with `sentence` as the error message.
    async fn wait_until(
        &self,
        sentence: &str,
        is_done: impl Fn(&ShareConsumerState) -> bool,
    ) -> Result<(), Error> {
        let give_up = self.worker.now().monotonic.plus_ms(self.api_timeout_ms);
        let outcome = self.worker.until(|sharing, clock| {
            if is_done(sharing) {
                Some(
                    sharing
                        .refused_acknowledgement
                        .take()
                        .map_or(Ok(()), |code| Err(code.into())),
                )
            } else {
                clock
                    .has_passed(give_up)
                    .then(|| Err(timeout_error(sharing.session(), sentence)))
            }
        });
        outcome.await
    }
}

impl ShareConsumerState {
    /// Acknowledges a delivered record, and tracks the acknowledgement until the broker confirms
    /// it. `Renew` only extends the record's lock, so the record still needs a final
    /// acknowledgement.
    fn acknowledge(&mut self, receipt: Receipt, outcome: AcknowledgeType) {
        let is_renewal = outcome == AcknowledgeType::Renew;
        if !is_renewal {
            self.held.remove(&receipt);
            // A final acknowledgement replaces a renewal that has not been sent.
            self.unconfirmed.remove(&(receipt, true));
        }
        self.unconfirmed.insert((receipt, is_renewal));
        self.consumer.acknowledge(receipt, outcome);
    }

    /// Accepts all unacknowledged records, if the acknowledgement mode is implicit.
    fn accept_implicitly(&mut self) {
        while self.is_implicit
            && let Some(receipt) = self.held.first().copied()
        {
            self.acknowledge(receipt, AcknowledgeType::Accept);
            self.needs_tick = true;
        }
    }
}

impl ClientMachine for ShareConsumerState {
    fn session(&mut self) -> &mut Session {
        self.consumer.session()
    }

    fn tick(&mut self, turn: &mut TickContext<'_>) -> Option<Instant> {
        self.needs_tick = false;
        self.consumer.tick(turn.now, turn.compressors);
        for event in self.consumer.take_events() {
            match event {
                ShareEvent::Acknowledged(receipt, outcome, code) => {
                    self.unconfirmed
                        .remove(&(receipt, outcome == AcknowledgeType::Renew));
                    self.refused_acknowledgement = self
                        .refused_acknowledgement
                        .or((!code.is_none()).then_some(code));
                }
                ShareEvent::Fatal(code) => self.failure = Some(code),
            }
        }
        self.consumer.deadline()
    }

    fn needs_tick(&mut self) -> bool {
        self.needs_tick
    }
}
