//! Finds out whether the reader has all that was committed before some moment.

use ottla_base::time::Instant;
use ottla_client::Destination;
use ottla_client::admin::{AdminLoop, Call, Progress};
use ottla_protocol::Str;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

const LATEST: i64 = -1;
const READ_COMMITTED: i8 = 1;

/// A token for waiting until the local state has caught up. It has passed once every record
/// committed before its creation has been applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Barrier(u64);

/// A tracker of read barriers, with which callers wait for a state topic's reader to catch up. A
/// barrier is passed once the reader has all records committed before the barrier was set. A
/// ListOffsets request finds that offset; barriers set while one is in flight share the next
/// request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Barriers {
    latest: Barrier,
    /// The latest barrier when the last request was sent.
    asked: Barrier,
    passed: Barrier,
    call: Call,
    /// The last stable offset that the `asked` barrier waits for, until the reader reaches it.
    end: Option<i64>,
}

impl Barriers {
    /// Creates a barrier for waiting until the local state has caught up. It passes once every
    /// record committed to the topic before this call has been read.
    pub(crate) fn set(&mut self) -> Barrier {
        self.latest = Barrier(self.asked.0 + 1);
        self.latest
    }

    /// Tells whether the reader has read everything that was committed to the topic before
    /// `barrier` was created.
    pub(crate) fn has_passed(&self, barrier: Barrier) -> bool {
        barrier <= self.passed
    }

    /// Returns when the ListOffsets request for the topic's end offsets may be retried. Returns
    /// `None` if no backoff is running, or if no caller is waiting to read to the topic's end.
    pub(crate) fn deadline(&self, now: Instant) -> Option<Instant> {
        Some(self.call.not_before).filter(|at| self.passed < self.latest && *at > now)
    }

    /// Advances the read barriers, with which callers wait for the reader to catch up with the
    /// topic. Looks up the topic's end offset for new barriers. A barrier completes once
    /// `position`, the reader's next offset, reaches that end offset.
    pub(crate) fn tick(
        &mut self,
        now: Instant,
        admin: &mut AdminLoop,
        topic: &Str,
        position: Option<i64>,
    ) {
        loop {
            if self.end.take_if(|end| position >= Some(*end)).is_some() {
                self.passed = self.asked;
            }
            if self.passed == self.latest
                || self.end.is_some()
                || !self.poll_end_offset(now, admin, topic)
            {
                return;
            }
        }
    }

    /// Requests the topic's last stable offset. Returns true once the response has given it.
    fn poll_end_offset(&mut self, now: Instant, admin: &mut AdminLoop, topic: &Str) -> bool {
        let cluster = admin.session().cluster();
        let leader = cluster
            .leader(topic, 0)
            .map(|(leader, _)| Destination::Node(leader));
        let current_leader_epoch = cluster.leader_epoch(topic, 0);
        let request = || {
            self.asked = self.latest;
            let partition = ListOffsetsPartition {
                current_leader_epoch,
                timestamp: LATEST,
                ..Default::default()
            };
            ListOffsetsRequest {
                replica_id: -1,
                isolation_level: READ_COMMITTED,
                topics: vec![ListOffsetsTopic {
                    name: topic.clone(),
                    partitions: vec![partition],
                }],
                ..Default::default()
            }
        };

        let Progress::Answered(answer) =
            admin.poll(now, &mut self.call, leader.as_ref(), (2, 10), request)
        else {
            return false;
        };
        let mut found = answer.topics.iter().flat_map(|topic| &topic.partitions);
        self.end = found
            .find(|found| found.error_code == 0)
            .map(|found| found.offset);
        match self.end {
            Some(_) => self.call = Call::default(),
            None => admin.session_mut().refresh_soon(now),
        }
        self.end.is_some()
    }
}
