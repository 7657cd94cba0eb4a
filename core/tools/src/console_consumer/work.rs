//! Simulates an application's processing time per record. Kafka's own tool only prints.
//! The playground has such consumers.

use ottla_base::time::Instant;
use ottla_client::{Consumer, ConsumerRecord};

/// How a consumer works, and on what.
#[derive(Clone, Debug)]
pub struct Work {
    record_ms: i64,
    commits_first: bool,
    /// When the record in hand is done.
    until: Option<Instant>,
    /// That record, if nothing has come of it yet.
    committed: Option<ConsumerRecord>,
}

impl Work {
    /// So long passes between what comes of a record and its commit, or the other way round.
    pub fn new(record_ms: i64, commits_first: bool) -> Self {
        Self { record_ms, commits_first, until: None, committed: None }
    }

    /// The record to output now, if any.
    pub fn go_on(&mut self, consumer: &mut Consumer, now: Instant) -> Option<ConsumerRecord> {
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

    /// When the record in hand is done.
    pub fn deadline(&self) -> Option<Instant> {
        self.until
    }
}
