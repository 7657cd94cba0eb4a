//! [`Committer`]: groups a load test's records into transactions of a fixed duration.

use ottla_base::time::Instant;
use ottla_client::producer::{TransactionOutcome, TransactionStatus};
use ottla_client::{DeliveryError, Producer};

/// The timer that groups a load test's records into transactions of a fixed duration.
#[derive(Clone, Debug)]
pub(crate) struct Committer {
    duration_ms: i64,
    began: Instant,
}

impl Committer {
    /// Creates the load generator's transaction handler, which commits each transaction after
    /// `duration_ms`.
    pub(crate) fn new(duration_ms: i64) -> Self {
        Self {
            duration_ms,
            began: Instant(0),
        }
    }

    /// Begins a transaction if none is open and `has_more` says that records remain to be sent.
    /// Commits the open one once its duration has passed or no records remain. Returns the error of
    /// a failed transaction.
    pub(crate) fn drive(
        &mut self,
        now: Instant,
        producer: &mut Producer,
        has_more: bool,
    ) -> Result<(), DeliveryError> {
        match producer.transaction_status() {
            Some(TransactionStatus::Failed(error)) => return Err(DeliveryError::Refused(error)),
            Some(TransactionStatus::Ready(Some(TransactionOutcome::Aborted(Some(error))))) => {
                return Err(error);
            }
            Some(TransactionStatus::Ready(_)) if has_more => {
                self.began = now;
                producer.begin_transaction();
            }
            Some(TransactionStatus::Open)
                if !has_more || now.ms_since(self.began) >= self.duration_ms =>
            {
                producer.commit_transaction();
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the time at which [`Committer::drive`] should next begin or commit a transaction, or
    /// `None` while the producer waits for a broker. `has_more` says whether records remain to be
    /// sent.
    pub(crate) fn deadline(&self, producer: &Producer, has_more: bool) -> Option<Instant> {
        match producer.transaction_status()? {
            TransactionStatus::Busy => None,
            TransactionStatus::Open if has_more => Some(self.began.plus_ms(self.duration_ms)),
            _ => Some(self.began),
        }
    }
}
