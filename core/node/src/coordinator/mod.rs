//! The decide/replay runtime that the controller and the coordinators share.
//!
//! A decision reads the *tip*. Its records are appended and replayed onto the tip at once; its
//! replies wait until the high watermark has passed them. A decision without records waits for the
//! last write before it. A failed append changes nothing and turns the replies into refusals.

pub mod group;
pub mod replicated;
pub mod runtime;
pub mod share;
pub(crate) mod timers;
pub mod transaction;

use std::fmt::Debug;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_protocol::{ErrorCode, Str};
pub use replicated::Replicated;
pub use runtime::{Append, Appended, Runtime};

/// A producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// The placeholder in records and responses that have no producer.
    pub const NONE: Self = Self { id: -1, epoch: -1 };

    /// Returns the producer with its epoch raised by one.
    #[must_use]
    pub(crate) fn bumped(self) -> Self {
        Self {
            epoch: self.epoch.saturating_add(1),
            ..self
        }
    }
}

/// An operation that a coordinator asks its shard to carry out, such as writing transaction
/// markers. Any outcome is delivered back to the coordinator as a request.
#[derive(Clone, Debug)]
pub enum Action {
    /// End a transaction in its partitions.
    WriteMarkers(transaction::Markers),
    /// Get a new producer id for this transactional id.
    AllocateProducerId(Str),
    /// Move the start of the coordinator's own log up. This has no outcome.
    DeleteRecordsBelow(i64),
}

/// Identifies a request, so that its response can be routed to its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token {
    /// The connection that asked.
    pub connection: ottla_base::ids::ConnectionId,
    /// The request on that connection.
    pub request: u64,
}

/// The context in which a coordinator handles a request or timer: clocks, randomness, the next log
/// offset, and its replicated state with and without uncommitted records.
#[derive(Debug)]
pub struct DecideCx<'a, State> {
    /// The clocks.
    pub now: Now,
    /// Seeded randomness (member ids, topic ids).
    pub rng: &'a mut Rng,
    /// The offset that the decision's first record will have.
    pub next_offset: i64,
    /// The state with every appended record: what decisions build on.
    pub tip: &'a State,
    /// The state up to the high watermark: what descriptions and lists show.
    pub committed: &'a State,
}

/// Records to write, and the responses and actions that wait for their commit.
#[derive(Clone, Debug)]
pub struct Decision<C: Coordinator> {
    /// To be appended, in order.
    pub records: Vec<C::Record>,
    /// Whether the records must be one write. If not, every prefix of them must be valid alone.
    pub is_atomic: bool,
    /// The records are part of this producer's open transaction.
    pub producer: Option<Producer>,
    /// The responses, sent once the records (or, without any, the last write before) are committed.
    pub replies: Vec<(Token, C::Response)>,
    /// The actions, carried out once the same records are committed, without a timeout.
    pub actions: Vec<Action>,
    /// Whether the responses use only committed state, and so wait for no write.
    pub is_read: bool,
}

/// The offset, timestamp and producer of a record that is being replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplayAt {
    pub offset: i64,
    /// The record's timestamp in ms.
    pub timestamp: i64,
    /// The transaction's producer id; −1 outside transactions.
    pub producer_id: i64,
    /// The transaction's producer epoch; −1 outside transactions.
    pub producer_epoch: i16,
}

/// A state machine backed by a replicated log, such as the controller or a group coordinator.
/// `Self` holds the state that is only in memory, and [`Coordinator::State`] the state replayed
/// from the log.
pub trait Coordinator: Clone + Debug + Sized {
    /// The state replayed from the log; cloning it is O(1).
    type State: Clone + Debug;
    /// One entry of its log.
    type Record: Clone + Debug;
    type Request;
    type Response: Clone + Debug;

    /// Handles a request, and returns the records to write and the responses. To respond later,
    /// keep `token` in memory and use it in a later decision.
    fn decide(
        &mut self,
        cx: &mut DecideCx<'_, Self::State>,
        token: Token,
        request: Self::Request,
    ) -> Decision<Self>;

    /// Handles an expired timer. Called repeatedly while `deadline()` has passed.
    fn tick(&mut self, cx: &mut DecideCx<'_, Self::State>) -> Decision<Self>;

    /// Returns when `tick` is next due.
    fn deadline(&self) -> Option<Instant>;

    /// Applies one record to the coordinator's state. The same function serves new writes, loading
    /// the log, and followers.
    fn replay(state: &mut Self::State, at: ReplayAt, record: &Self::Record);

    /// Rebuilds the state that the coordinator does not persist, such as timers. It is called once
    /// the whole log has been replayed into `state`.
    fn loaded(&mut self, now: Now, state: &Self::State);

    /// Handles a failure to append the coordinator's records to its log. Returns the error
    /// responses to send instead of `replies`, which were waiting for that append.
    fn append_failed(
        &mut self,
        now: Now,
        error: ErrorCode,
        replies: Vec<(Token, Self::Response)>,
    ) -> Vec<(Token, Self::Response)>;
}

impl<C: Coordinator> Decision<C> {
    /// Creates a decision with no records to write, replies or actions. It is for a request that is
    /// answered later, or an event that changed nothing.
    pub fn none() -> Self {
        Self {
            records: Vec::new(),
            is_atomic: true,
            producer: None,
            replies: Vec::new(),
            actions: Vec::new(),
            is_read: false,
        }
    }

    /// Creates a decision that responds to the request `token` and writes no records. The response
    /// is still held until earlier writes have committed.
    pub fn reply(token: Token, response: C::Response) -> Self {
        Self {
            replies: vec![(token, response)],
            ..Self::none()
        }
    }

    /// Creates a decision that only replies to a read. The response comes from committed state, so
    /// it is sent at once.
    pub fn read(token: Token, response: C::Response) -> Self {
        Self {
            is_read: true,
            ..Self::reply(token, response)
        }
    }

    /// Creates a decision that writes records and responds once they are committed.
    pub fn write(records: Vec<C::Record>, token: Token, response: C::Response) -> Self {
        Self {
            records,
            replies: vec![(token, response)],
            ..Self::none()
        }
    }

    /// Creates a decision that writes records and responds to no request.
    pub fn records(records: Vec<C::Record>) -> Self {
        Self {
            records,
            ..Self::none()
        }
    }

    /// Creates a coordinator's decision that writes no records and only performs `action`. The
    /// action runs once all earlier writes are committed.
    pub fn action(action: Action) -> Self {
        Self {
            actions: vec![action],
            ..Self::none()
        }
    }

    /// Marks the decision as non-atomic, so that its records may be split over several batches. The
    /// state must remain valid if only the first few records get written.
    #[must_use]
    pub(crate) fn divisible(self) -> Self {
        Self {
            is_atomic: false,
            ..self
        }
    }

    /// Appends the records, replies and actions of `other` to those of this decision.
    pub fn and(mut self, mut other: Self) -> Self {
        self.is_atomic |= other.is_atomic;
        self.is_read &= other.is_read;
        self.records.append(&mut other.records);
        self.replies.append(&mut other.replies);
        self.actions.append(&mut other.actions);
        self
    }
}

/// Maps the error of a write to a coordinator's partition to the error for the client.
pub(crate) fn map_write_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge => ErrorCode::UnknownServerError,
        error => error,
    }
}
