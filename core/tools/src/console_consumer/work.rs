//! Simulates an application's processing time per record. Kafka's own tool only prints.
//! The playground has such consumers.

use ottla_base::time::Instant;
use ottla_client::{Consumer, ConsumerRecord};

/// The console consumer's simulation of slow processing, which spends a fixed time on each record,
/// one record after another.
#[derive(Clone, Debug)]
pub(crate) struct Work {
    record_ms: i64,
    commits_first: bool,
    /// The time at which the current record is finished.
    until: Option<Instant>,
    /// The current record, if it has been committed but not yet printed.
    committed: Option<ConsumerRecord>,
}

impl Work {
    /// Makes the console consumer simulate `record_ms` of processing for each record. By default it
    /// prints, waits and then commits (at least once). With `commits_first` it commits, waits and
    /// then prints (at most once).
    pub(crate) fn new(record_ms: i64, commits_first: bool) -> Self {
        Self {
            record_ms,
            commits_first,
            until: None,
            committed: None,
        }
    }

    /// Returns the next record to print, if one is due, pacing the consumer as if each record took
    /// time to process. Commits each offset before or after that time, as configured.
    pub(crate) fn go_on(
        &mut self,
        consumer: &mut Consumer,
        now: Instant,
    ) -> Option<ConsumerRecord> {
        if self.until.is_some_and(|until| until > now) {
            return None;
        }

        if self.until.take().is_some() {
            if self.committed.is_some() {
                return self.committed.take();
            }
            consumer.commit(now);
        }

        let record = consumer.poll(1).pop()?;
        self.until = Some(now.plus_ms(self.record_ms));
        if self.commits_first {
            consumer.commit(now);
            self.committed = Some(record);
            return None;
        }
        Some(record)
    }

    /// Returns when the simulated processing of the current record ends, if one is being processed.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.until
    }
}
