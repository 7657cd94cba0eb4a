//! A source task that writes exactly once: its records and their offsets share a transaction.

use ottla_base::time::Instant;
use ottla_client::producer::{TransactionOutcome, TransactionStatus};
use ottla_connect_api::host::{Command, SOURCE_CREDIT_BATCHES, SOURCE_CREDIT_BYTES};
use ottla_connect_api::{Boundary, Error, Properties, Result, SourceOffset};
use ottla_protocol::Str;

use super::outbox::{Outbox, SentBatch, UnsavedOffsets};
use super::preparation::transactional_id;
use super::source::skips_records;
use super::{Lifecycle, RunContext};
use crate::clients::{ClientRole, delivery_error, setting_error, transaction_error};
use crate::source_offsets::SourceOffsets;
use crate::stores::Store;

/// The worker's side of an exactly-once source task, whose records and source offsets are written
/// in the same transaction.
#[derive(Clone)]
pub(super) struct ExactlyOnceSource {
    pub(super) outbox: Outbox,
    pub(super) offsets: SourceOffsets,
    offsets_topic: Str,
    policy: BoundaryPolicy,
    /// The source offsets of the open transaction, and of aborted ones before it.
    unsaved: UnsavedOffsets,
    began: Instant,
    /// Written batches of the open transaction whose credit was already returned to the plugin.
    released: Vec<SentBatch>,
    /// The commit or abort in progress, with the transaction's source offsets.
    ending: Option<(Boundary, Vec<SourceOffset>)>,
    /// The first delivery failure in the current transaction.
    failure: Option<Error>,
    skips_records: bool,
    is_broken: bool,
}

/// The value of `transaction.boundary`, which decides when a transaction ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum BoundaryPolicy {
    /// Commits after each poll. Batches that queue up during a commit share the next transaction.
    Poll,
    Interval(i64),
    Connector,
}

impl ExactlyOnceSource {
    /// Creates the state of an exactly-once source task, reading its `transaction.boundary` policy
    /// from `config`.
    pub(super) fn new(
        scope: &RunContext<'_>,
        outbox: Outbox,
        offsets: SourceOffsets,
        config: &Properties,
    ) -> Result<Self> {
        let value = |key: &str| {
            config
                .get(key)
                .map(|value| value.trim().to_ascii_lowercase())
        };
        let policy = match value("transaction.boundary").as_deref() {
            Some("connector") => BoundaryPolicy::Connector,
            Some("interval") => {
                let interval_ms =
                    value("transaction.boundary.interval.ms").and_then(|ms| ms.parse().ok());
                let timeout_ms = scope
                    .settings
                    .client_settings(ClientRole::Producer, config)
                    .transaction_timeout_ms()
                    .map_err(setting_error)?;
                BoundaryPolicy::Interval(
                    interval_ms
                        .unwrap_or(scope.settings.flush_interval_ms)
                        .min(i64::from(timeout_ms) / 2),
                )
            }
            _ => BoundaryPolicy::Poll,
        };

        let of_worker = scope
            .settings
            .cluster
            .as_ref()
            .map(|cluster| &cluster.topics[Store::Offsets as usize].name);
        Ok(Self {
            outbox,
            offsets_topic: offsets
                .own_topic()
                .or(of_worker)
                .cloned()
                .unwrap_or_default(),
            offsets,
            policy,
            unsaved: UnsavedOffsets::default(),
            began: Instant(0),
            released: Vec::new(),
            ending: None,
            failure: None,
            skips_records: skips_records(config),
            is_broken: false,
        })
    }

    /// Advances an exactly-once source task's writes and its transaction, aborting the transaction
    /// after a failure. Returns true if no transaction is open and nothing remains to be sent.
    pub(super) fn tick(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<bool> {
        self.outbox.receive(scope);
        let outcome = if self.is_broken {
            Ok(())
        } else {
            self.advance(scope, flow)
        };
        self.is_broken |= outcome.is_err();

        // An open transaction would hold up its readers until it times out.
        if self.is_broken {
            self.outbox.producer.abort_transaction();
        }

        let before = self.status();
        self.outbox.send(scope);
        if self.status() != before {
            scope.io.wake();
        }

        outcome?;
        let is_at_rest = matches!(
            self.status(),
            TransactionStatus::Ready(_) | TransactionStatus::Failed(_)
        );
        Ok(is_at_rest && (self.is_broken || self.ending.is_none() && self.outbox.is_empty()))
    }

    /// Returns the status of the task's producer transaction, or `Busy` if the producer reports
    /// none.
    fn status(&self) -> TransactionStatus {
        self.outbox
            .producer
            .transaction_status()
            .unwrap_or(TransactionStatus::Busy)
    }

    /// Advances an exactly-once source task. It handles the producer's delivery results, writes the
    /// waiting batches in a transaction, and ends the transaction when that is due.
    fn advance(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<()> {
        self.outbox
            .process_deliveries(scope.io.monotonic_now(), |delivery| {
                let Err(cause) = &delivery.outcome else {
                    return true;
                };
                let error = delivery_error(&delivery.topic, cause);
                if self.skips_records && cause.is_of_record() {
                    let count = delivery.ids.len();
                    scope.counters.skipped += count as u64;
                    tracing::error!("{} skips {count} records: {error}", scope.job.title());
                } else {
                    self.failure.get_or_insert(error);
                }
                true
            });

        match self.status() {
            TransactionStatus::Failed(error) => {
                return Err(transaction_error(&transactional_id(scope), error));
            }
            TransactionStatus::Ready(outcome) => self.report_transaction(scope, outcome)?,
            TransactionStatus::Open => self.failure.take().map_or(Ok(()), Err)?,
            TransactionStatus::Busy => {}
        }

        // A topic that is being created has to be polled even while a transaction ends.
        while let Some(batch) = self.outbox.next(scope)?
            && self.ending.is_none()
        {
            if batch
                .records
                .iter()
                .any(|record| *record.topic == *self.offsets_topic)
            {
                return Err(Error::record(format!(
                    "A source may not write to its offsets topic {}.",
                    self.offsets_topic
                )));
            }

            if !self.try_begin_transaction(scope) {
                break;
            }

            let boundary = self.outbox.produce(scope);
            let offsets = self
                .outbox
                .sent
                .back_mut()
                .map(|sent| std::mem::take(&mut sent.offsets));
            self.unsaved.add(offsets.unwrap_or_default());
            if let Some(boundary) = boundary
                && self.policy == BoundaryPolicy::Connector
            {
                self.end_transaction(scope, boundary);
            }
        }

        if self.status() == TransactionStatus::Open {
            self.end_if_due(scope, flow);
        }
        Ok(())
    }

    /// Begins a transaction if possible, and returns whether one is open.
    fn try_begin_transaction(&mut self, scope: &RunContext<'_>) -> bool {
        if self.outbox.producer.begin_transaction() {
            self.began = scope.io.monotonic_now();
        }
        self.status() == TransactionStatus::Open
    }

    /// Commits the source task's transaction when `transaction.boundary` calls for it. It commits
    /// early if the task nears its limit of unacknowledged batches, since only a commit
    /// acknowledges them and the task would stall. With `transaction.boundary=connector` an early
    /// commit is not allowed, so the task may send more batches instead.
    fn end_if_due(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) {
        let sent = &mut self.outbox.sent;
        let is_short_of_credit = sent.len() >= SOURCE_CREDIT_BATCHES / 2
            || sent.iter().map(|sent| sent.bytes).sum::<usize>() >= SOURCE_CREDIT_BYTES / 2;
        match self.policy {
            BoundaryPolicy::Connector if flow.is_ending => {
                // The connector has not ended this transaction, so its records are read again.
                self.is_broken = true;
            }
            BoundaryPolicy::Connector => {
                while let Some(sent) =
                    sent.pop_front_if(|sent| is_short_of_credit && sent.outstanding == 0)
                {
                    self.released.push(sent);
                    scope.send_command(Command::Flush);
                }
            }
            BoundaryPolicy::Interval(ms)
                if !(is_short_of_credit
                    || flow.is_ending
                    || flow.is_paused
                    || scope.io.is_due(self.began.plus_ms(ms))) => {}
            BoundaryPolicy::Interval(_) | BoundaryPolicy::Poll => {
                self.end_transaction(scope, Boundary::Commit);
            }
        }
    }

    /// Begins to abort the transaction, or writes the source offsets into it and begins to commit.
    fn end_transaction(&mut self, scope: &RunContext<'_>, boundary: Boundary) {
        let producer = &mut self.outbox.producer;
        if boundary == Boundary::Abort {
            producer.abort_transaction();
            self.ending = Some((boundary, Vec::new()));
            return;
        }

        let offsets = self.unsaved.take();
        for entry in self.offsets.topic_entries(&offsets) {
            producer.send(scope.io.now, entry.record(&self.offsets_topic));
        }
        producer.commit_transaction();
        self.ending = Some((boundary, offsets));
    }

    /// Tells the source task which of its records and source offsets were committed by the
    /// transaction that has just ended. Fails if the transaction was meant to commit but was
    /// aborted.
    fn report_transaction(
        &mut self,
        scope: &mut RunContext<'_>,
        outcome: Option<TransactionOutcome>,
    ) -> Result<()> {
        let Some((boundary, offsets)) = self.ending.take() else {
            return Ok(());
        };
        let failure = self.failure.take();
        if boundary == Boundary::Commit
            && let Some(TransactionOutcome::Aborted(cause)) = outcome
        {
            let cause = failure
                .filter(Error::is_permanent)
                .or(cause.map(|cause| delivery_error("of the transaction", &cause)));
            return Err(
                cause.unwrap_or_else(|| Error::failed("The broker has aborted a transaction."))
            );
        }

        for mut sent in self.released.drain(..).chain(self.outbox.sent.drain(..)) {
            if boundary == Boundary::Abort {
                sent.written.fill(None);
            }
            scope.counters.records += sent.written.iter().flatten().count() as u64;
            scope.send_command(Command::Acknowledged(sent.take_written()));
        }

        if !offsets.is_empty() {
            if self.offsets.own_topic().is_some() {
                scope
                    .stores
                    .write_offsets(scope.io, self.offsets.entries(&offsets));
            }
            scope.counters.commits += 1;
            scope.counters.set_progress(&offsets);
            scope.send_command(Command::Committed(offsets));
        }

        // The records that a connector has aborted are not read again, as in Java.
        if !self.unsaved.is_empty() && self.try_begin_transaction(scope) {
            self.end_transaction(scope, Boundary::Commit);
        }
        Ok(())
    }
}
