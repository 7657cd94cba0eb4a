//! The producers of the internal topics.

use ottla_client::producer::{TransactionOutcome, TransactionStatus};
use ottla_client::{DeliveryError, Producer, RecordId};
use ottla_connect_api::{Error, Result};
use ottla_protocol::{ErrorCode, Str};

use super::Entry;
use crate::clients::{ClientSettings, delivery_error, setting_error, transaction_error};
use crate::io::{Client, Id, Io};

/// A producer for internal topics, which writes entries in call order.
#[derive(Clone)]
pub(crate) struct Writer {
    producer: Client<Producer>,
    /// By topic: the last record that has failed.
    failures: Vec<(Str, RecordId, Error)>,
}

/// A handle for tracking the delivery of the records that one `Writer::write` call has sent to an
/// internal Connect topic.
#[derive(Clone, Debug)]
pub(crate) struct WriteHandle {
    topic: Str,
    first: RecordId,
    end: RecordId,
}

/// The transactional producer with which the leading Connect worker writes the config topic. It
/// fences the producer of any earlier leader (KIP-618).
#[derive(Clone)]
pub(crate) struct LeaderWriter {
    pub(crate) owner: Id,
    transactional_id: String,
    producer: Client<Producer>,
}

impl Writer {
    /// Creates a writer for Connect's internal topics, with a producer configured from `keys`.
    pub(crate) fn new(
        io: &mut Io,
        owner: Id,
        client_id: &str,
        keys: &ClientSettings,
    ) -> Result<Self> {
        Ok(Self {
            producer: keys
                .producer(io, owner, client_id, None)
                .map_err(setting_error)?,
            failures: Vec::new(),
        })
    }

    /// Queues `entries` as records for `topic`, one of Connect's internal topics. Returns a handle
    /// to poll for the outcome.
    pub(crate) fn write(
        &mut self,
        io: &mut Io,
        topic: &Str,
        entries: impl IntoIterator<Item = Entry>,
    ) -> WriteHandle {
        let first = self.producer.flush_sent();
        for entry in entries {
            _ = self.producer.send(io.now, entry.record(topic));
        }
        io.wake();
        WriteHandle {
            topic: topic.clone(),
            first,
            end: self.producer.flush_sent(),
        }
    }

    /// Returns the result of a write to one of Connect's internal topics, or `None` while it is in
    /// flight. The result is conservative: a failure of a later write to the same topic fails this
    /// write too. At worst, that causes a needless retry.
    pub(crate) fn outcome(&self, written: &WriteHandle) -> Option<Result<()>> {
        let failure = self
            .failures
            .iter()
            .find(|(topic, id, _)| *topic == written.topic && *id >= written.first);
        let outcome = || failure.map_or(Ok(()), |(.., error)| Err(error.clone()));
        self.producer.has_delivered_until(written.end).then(outcome)
    }

    /// Tells whether the writer's producer has no records left to deliver.
    pub(crate) fn is_idle(&self) -> bool {
        self.producer.is_idle()
    }

    /// Drives the producer that writes to Connect's internal topics, and records each topic's
    /// latest delivery failure.
    pub(crate) fn tick(&mut self, io: &mut Io) {
        self.producer.receive(io);
        self.producer.transmit(io);
        for delivery in self.producer.take_batch_deliveries() {
            if let (Err(error), Some(last)) = (&delivery.outcome, delivery.ids.last()) {
                self.failures.retain(|(topic, ..)| *topic != delivery.topic);
                self.failures.push((
                    delivery.topic.clone(),
                    *last,
                    delivery_error(&delivery.topic, error),
                ));
            }
        }
    }
}

impl LeaderWriter {
    /// Creates the transactional producer with which the leader of the Connect group `group_id`
    /// writes the config topic.
    pub(crate) fn new(io: &mut Io, keys: &ClientSettings, group_id: &str) -> Result<Self> {
        let owner = io.new_owner();
        let transactional_id = format!("connect-cluster-{group_id}");
        let producer = keys.producer(
            io,
            owner,
            &format!("{group_id}-configs"),
            Some(&transactional_id),
        );
        Ok(Self {
            owner,
            producer: producer.map_err(setting_error)?,
            transactional_id,
        })
    }

    /// Produces `entries` to `topic` in one transaction, and starts the commit without waiting for
    /// it.
    pub(crate) fn write(&mut self, io: &mut Io, topic: &Str, entries: Vec<Entry>) {
        self.producer.begin_transaction();
        for entry in entries {
            _ = self.producer.send(io.now, entry.record(topic));
        }
        self.producer.commit_transaction();
        io.wake();
    }

    /// Drives the leader's transactional producer, and returns whether it is ready for another
    /// write. It is ready once it has its epoch and has committed its last write. After an error
    /// the writer must be replaced. The error is retriable only if the leader was idle for too
    /// long, in which case nothing was committed.
    pub(crate) fn poll(&mut self, io: &mut Io, topic: &str) -> Result<bool> {
        self.producer.receive(io);
        self.producer.transmit(io);
        self.producer.take_batch_deliveries();
        match self.producer.transaction_status() {
            Some(
                TransactionStatus::Failed(ErrorCode::InvalidProducerIdMapping)
                | TransactionStatus::Ready(Some(TransactionOutcome::Aborted(Some(
                    DeliveryError::Refused(ErrorCode::InvalidProducerIdMapping),
                )))),
            ) => Err(Error::retriable(
                "The leader's transactional id has expired.",
            )),
            Some(TransactionStatus::Failed(error)) => {
                Err(transaction_error(&self.transactional_id, error))
            }
            Some(TransactionStatus::Ready(Some(TransactionOutcome::Aborted(Some(error))))) => {
                Err(delivery_error(topic, &error))
            }
            status => Ok(matches!(status, Some(TransactionStatus::Ready(_)))),
        }
    }
}
