//! The batches of one partition, and the rules for having several of them in flight.

use std::collections::VecDeque;

use ottla_base::time::Instant;
use ottla_protocol::Uuid;
use ottla_record::BatchBuilder;

use super::RecordId;
use crate::network::RequestId;

/// A broker recognises a duplicate among the last five batches of a producer.
const BATCHES_IN_FLIGHT_MAX: usize = 5;
/// After this time without an acknowledgement a broker may have forgotten the producer.
const CONFIRMED_FOR_MS: i64 = 60_000;

/// A batch of records for one partition, with its sequence and retry state, kept until it is
/// acknowledged or fails.
#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub builder: BatchBuilder,
    pub ids: Vec<RecordId>,
    /// The batch's share of `buffer.memory`, in bytes.
    pub memory: usize,
    pub created: Instant,
    /// Whether it has reached `batch.size`, or had no room for a record.
    pub is_full: bool,
    /// The sequence, set at the first attempt. Retries keep it, or the batch could be appended
    /// twice.
    pub sequence: Option<Sequence>,
    /// The request in flight that carries the batch.
    pub request: Option<RequestId>,
    pub not_before: Instant,
    pub(crate) retries_left: u32,
    pub(crate) failed_attempts: u32,
    /// Whether an attempt may have been appended, or may still be.
    pub is_in_doubt: bool,
    /// Whether an attempt may have been appended even if a broker refuses the batch's sequence.
    pub(crate) is_refusal_ambiguous: bool,
}

/// A batch's base sequence number and the producer identity that it belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sequence {
    /// Producer id and epoch; `None` without idempotence.
    pub producer: Option<(i64, i16)>,
    pub first: i32,
}

impl Batch {
    /// Creates a producer batch that collects its records in `builder`, with no sequence number
    /// yet.
    pub(crate) fn new(builder: BatchBuilder, created: Instant, retries_left: u32) -> Self {
        Self {
            builder,
            ids: Vec::new(),
            memory: 0,
            is_full: false,
            created,
            sequence: None,
            request: None,
            not_before: created,
            retries_left,
            failed_attempts: 0,
            is_in_doubt: false,
            is_refusal_ambiguous: false,
        }
    }

    /// Returns the batch's producer id and epoch; `None` if it has no sequence yet or idempotence
    /// is off.
    pub(crate) fn producer(&self) -> Option<(i64, i16)> {
        self.sequence?.producer
    }
}

/// One partition's unacknowledged batches in sending order, with its next sequence number.
#[derive(Clone, Debug)]
pub(super) struct PartitionQueue {
    pub batches: VecDeque<Batch>,
    pub(crate) next_sequence: i32,
    /// The size of new batches. It shrinks when the topic refuses one as too large.
    pub batch_bytes_max: usize,
    /// The count of batches in flight, and the leader that has them.
    pub in_flight: usize,
    pub leader: i32,
    /// Whether the batch that was sent last was full.
    pub was_last_full: bool,
    /// The producer id and epoch of the last response, and its time, if it was a success.
    pub confirmed: Option<((i64, i16), Instant)>,
    /// The topic id and leader epoch at the last attempt.
    last_target: Option<(Uuid, i32)>,
}

impl PartitionQueue {
    /// Creates an empty queue of one partition's batches. `next_sequence` is the idempotent
    /// producer's sequence number for the first record.
    pub(crate) fn new(next_sequence: i32, batch_bytes_max: usize) -> Self {
        let batches = VecDeque::new();
        Self {
            batches,
            next_sequence,
            batch_bytes_max,
            in_flight: 0,
            leader: -1,
            was_last_full: false,
            confirmed: None,
            last_target: None,
        }
    }

    /// Notes the metadata by which an attempt is made.
    ///
    /// Around the recreation of a topic, attempts may reach either topic of its name. One of them
    /// may then refuse the sequence of a batch that the other has appended.
    pub(crate) fn note_target(&mut self, topic_id: Uuid, leader_epoch: i32) {
        let last = self.last_target.replace((topic_id, leader_epoch));
        if last
            .is_some_and(|(last_id, last_epoch)| last_id != topic_id || last_epoch > leader_epoch)
        {
            self.confirmed = None;
            let sent = self
                .batches
                .iter_mut()
                .filter(|batch| batch.sequence.is_some());
            sent.for_each(|batch| batch.is_refusal_ambiguous = true);
        }
    }

    /// Returns the topic id under which a batch was last sent. All batches in flight were sent
    /// under this id.
    pub(crate) fn topic_id(&self) -> Option<Uuid> {
        self.last_target.map(|(topic_id, _)| topic_id)
    }

    /// Tells whether the next batch may be sent while earlier ones are in flight.
    ///
    /// A broker takes any sequence from a producer that it does not know, so the first batch goes
    /// alone. So does a retry: later batches could push it out of the broker's last five.
    pub(crate) fn may_pipeline(&self, producer: (i64, i16), leader: i32, topic_id: Uuid) -> bool {
        let is_first_attempt = |batch: &Batch| {
            batch.request.is_some()
                && batch.failed_attempts == 0
                && batch.producer() == Some(producer)
        };
        let is_known = |next: &Batch| {
            self.confirmed.is_some_and(|(of, at)| {
                of == producer && next.created.ms_since(at) < CONFIRMED_FOR_MS
            })
        };
        self.in_flight < BATCHES_IN_FLIGHT_MAX
            && self.leader == leader
            && self.topic_id() == Some(topic_id)
            && self
                .batches
                .iter()
                .take(self.in_flight)
                .all(is_first_attempt)
            && self
                .batches
                .get(self.in_flight)
                .is_some_and(|next| next.sequence.is_none() && is_known(next))
    }

    /// Removes and returns the batch at `index`, which will not be retried. If a broker may still
    /// append that batch, the batches sent after it are flagged as uncertain. For a flagged batch,
    /// a sequence error does not prove that it is absent from the log.
    pub(crate) fn give_up(&mut self, index: usize) -> Option<Batch> {
        let batch = self.batches.remove(index)?;
        if batch.is_in_doubt {
            let sent = self
                .batches
                .iter_mut()
                .skip(index)
                .take_while(|later| later.sequence.is_some());
            sent.for_each(|later| later.is_refusal_ambiguous = true);
        }
        Some(batch)
    }

    /// Removes and returns the batches for which `is_taken` is true.
    pub(crate) fn take_if(&mut self, is_taken: impl Fn(&Batch) -> bool) -> VecDeque<Batch> {
        let (taken, kept) = std::mem::take(&mut self.batches)
            .into_iter()
            .partition(is_taken);
        self.batches = kept;
        taken
    }
}
