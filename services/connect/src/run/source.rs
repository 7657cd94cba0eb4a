//! A source task that writes at least once. An offset is saved when its batch and all earlier ones
//! are in Kafka.

use ottla_base::time::Instant;
use ottla_connect_api::host::Command;
use ottla_connect_api::{Error, ErrorKind, Properties, Result, SourceOffset};

use super::outbox::{Outbox, UnsavedOffsets};
use super::{Lifecycle, RunContext};
use crate::clients::delivery_error;
use crate::source_offsets::SourceOffsets;

/// The state with which a Connect worker runs an at-least-once source task: it produces the task's
/// records, and periodically saves their source offsets.
#[derive(Clone)]
pub(super) struct Source {
    pub(super) outbox: Outbox,
    pub(super) offsets: SourceOffsets,
    unsaved: UnsavedOffsets,
    saving: Option<Vec<SourceOffset>>,
    next_save: Instant,
    /// Whether invalid records are skipped (`errors.tolerance=all`).
    skips_records: bool,
    /// A record could not be written, so the offsets of later batches must not be saved.
    is_broken: bool,
}

impl Source {
    /// Creates the worker's state for a running source task, which produces its records through
    /// `outbox` and saves its source offsets.
    pub(super) fn new(outbox: Outbox, offsets: SourceOffsets, config: &Properties) -> Self {
        Self {
            outbox,
            offsets,
            unsaved: UnsavedOffsets::default(),
            saving: None,
            next_save: Instant(0),
            skips_records: skips_records(config),
            is_broken: false,
        }
    }

    /// Returns whether a write of source offsets to the offset store is in progress.
    pub(super) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Produces a source task's batches to Kafka, acknowledges the delivered ones to the task, and
    /// saves their source offsets. Returns `true` if nothing is left to write or save.
    pub(super) fn tick(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<bool> {
        self.outbox.receive(scope);
        let produced = if self.is_broken {
            Ok(())
        } else {
            self.produce(scope)
        };
        self.outbox.send(scope);

        let delivered = self.acknowledge(scope);
        self.is_broken |= produced.is_err() || delivered.is_err();
        self.poll_offset_commit(scope, flow)?;
        produced.and(delivered)?;
        let is_written = if self.is_broken {
            self.outbox.producer.is_idle()
        } else {
            self.outbox.is_empty()
        };
        Ok(is_written && self.unsaved.is_empty() && self.saving.is_none())
    }

    /// Passes the queued batches to the producer, stopping at one whose topics are still being
    /// created.
    fn produce(&mut self, scope: &mut RunContext<'_>) -> Result<()> {
        while self.outbox.next(scope)?.is_some() {
            self.outbox.produce(scope);
        }
        Ok(())
    }

    /// Tells the source task, in order, which of its batches have been fully written to Kafka.
    /// Fails if a record's delivery failed and the record may not be skipped.
    fn acknowledge(&mut self, scope: &mut RunContext<'_>) -> Result<()> {
        let mut failure: Option<Error> = None;
        self.outbox
            .process_deliveries(scope.io.monotonic_now(), |delivery| {
                let Err(error) = &delivery.outcome else {
                    return false;
                };
                let error = delivery_error(&delivery.topic, error);
                let skips = self.skips_records && error.kind == ErrorKind::Record;
                if skips {
                    scope.counters.skipped += delivery.ids.len() as u64;
                    tracing::error!(
                        "{} skips {} records: {error}",
                        scope.job.title(),
                        delivery.ids.len()
                    );
                } else {
                    failure.get_or_insert(error);
                }
                skips
            });

        while let Some(mut sent) = self.outbox.sent.pop_front_if(|sent| sent.outstanding == 0) {
            scope.counters.records += sent.written.iter().flatten().count() as u64;
            scope.send_command(Command::Acknowledged(sent.take_written()));
            self.unsaved.add(sent.offsets);
        }
        failure.map_or(Ok(()), Err)
    }

    /// Drives the saving of a source task's offsets, and notifies the plugin of each finished save.
    /// New offsets are saved once the flush interval has passed, or when the task is paused or
    /// ending.
    fn poll_offset_commit(&mut self, scope: &mut RunContext<'_>, flow: Lifecycle) -> Result<()> {
        if !self
            .offsets
            .poll_save(scope.io, scope.stores)
            .inspect_err(|_| self.saving = None)?
        {
            return Ok(());
        }

        if let Some(saved) = self.saving.take() {
            scope.counters.commits += 1;
            scope.counters.set_progress(&saved);
            scope.send_command(Command::Committed(saved));
        }

        if !self.unsaved.is_empty()
            && (flow.is_ending || flow.is_paused || scope.io.is_due(self.next_save))
        {
            let offsets = self.unsaved.take();
            self.offsets.save(scope.io, scope.stores, &offsets)?;
            self.saving = Some(offsets);
            self.next_save = scope.io.after_ms(scope.settings.flush_interval_ms);
        }
        Ok(())
    }
}

/// Tells whether a source skips the records that a broker refuses (`errors.tolerance=all`).
pub(super) fn skips_records(config: &Properties) -> bool {
    config
        .get("errors.tolerance")
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("all"))
}
