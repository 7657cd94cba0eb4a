//! [`Monitor`]: the client that watches all groups of a cluster, in rounds.

mod commits;
mod groups;
mod logs;

use ottla_base::time::{Instant, Now, Timestamp};
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::{
    Cluster, Consumer, Destination, Failure, LinkEffect, LinkEvent, Reply, RequestId, Session,
    SessionConfig, Target, Topics,
};
use ottla_protocol::Request;

use self::commits::OffsetsTopic;
use self::groups::Groups;
use self::logs::{OffsetSpec, Probes};
use crate::tracker::{Partition, PlannedProbe};
use crate::{INTERVAL_MS, Report, Rules, Tracker};

/// A broker that takes longer counts as unreachable for the rest of the round.
const REQUEST_TIMEOUT_MS: i64 = 10_000;
/// The least time between the beginnings of two rounds, however often a fresh one is asked for.
const PAUSE_MS_MIN: i64 = 500;

/// A client that watches the lag of all groups. It joins no group, commits nothing and creates no
/// topic.
///
/// The shell performs [`Monitor::take_effects`], hands the links' events to [`Monitor::handle`],
/// and calls [`Monitor::tick`] after them and at [`Monitor::deadline`].
#[derive(Debug)]
pub struct Monitor {
    /// During [`Step::Commits`] the consumer owns the real session, and this is a placeholder.
    session: Session,
    tracker: Tracker,
    step: Step,
    began_at: Instant,
    next_round: Instant,
    has_reported: bool,
    /// The requests of this step, each with its broker.
    asked: BTreeMap<RequestId, (i32, RequestPurpose)>,
    /// The brokers that have failed in this round.
    unreachable: BTreeSet<i32>,
    /// The partitions whose log end offset has not been sampled in this round.
    unsampled: BTreeSet<Partition>,
    offsets_topic: OffsetsTopic,
    groups: Groups,
    probes: Probes,
    /// The only groups that are watched, unless it is empty.
    chosen: BTreeSet<String>,
}

/// The steps of one polling round of the lag monitor, in order. Each ends when its requests are
/// answered.
#[derive(Debug)]
enum Step {
    Rest,
    /// Waits for metadata that is newer than this epoch.
    Metadata {
        epoch: u64,
        until: Instant,
    },
    /// Asks for the offsets of logs, and lists the groups.
    Logs,
    /// Reads `__consumer_offsets` up to its sampled ends.
    Commits {
        reader: Box<Consumer>,
        until: Instant,
    },
    /// Asks for members, and for the offsets that could not be read.
    Members,
    /// Fetches the oldest unread records.
    Records,
}

/// The purpose of a request in flight, which decides how its response is handled.
#[derive(Debug)]
enum RequestPurpose {
    Offsets(OffsetSpec),
    Record(PlannedProbe),
    Groups(groups::GroupRequest),
}

impl Monitor {
    /// Creates a consumer lag monitor, which starts sampling offsets at its first tick.
    pub fn new(bootstrap: Vec<Target>, rules: Rules) -> Self {
        let mut session = Session::new(SessionConfig {
            bootstrap,
            client_id: "ottla-lag".into(),
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            ..Default::default()
        });
        session.want_topics(Instant(0), Topics::All, false);
        session.set_retry_backoff_max(INTERVAL_MS);

        Self {
            session,
            tracker: Tracker::new(rules),
            step: Step::Rest,
            began_at: Instant(0),
            next_round: Instant(0),
            has_reported: false,
            asked: BTreeMap::new(),
            unreachable: BTreeSet::new(),
            unsampled: BTreeSet::new(),
            offsets_topic: OffsetsTopic::default(),
            groups: Groups::default(),
            probes: Probes::default(),
            chosen: BTreeSet::new(),
        }
    }

    /// Watches only these groups, unless there are none. It then reads only their partitions of
    /// `__consumer_offsets`, and reports each of their partitions however many there are.
    #[must_use]
    pub fn only(mut self, groups: &[String]) -> Self {
        self.chosen.extend(groups.iter().cloned());
        self.tracker.keeps_all_windows = !groups.is_empty();
        self
    }

    /// Handles an event of a connection. Call [`Monitor::tick`] afterwards.
    pub fn handle(&mut self, now: Now, event: LinkEvent) {
        self.session().handle(now.monotonic, event);
    }

    /// Advances the current round of polling the cluster for offsets and group members. Returns a
    /// lag report when the round is complete.
    pub fn tick(&mut self, now: Now) -> Option<Report> {
        loop {
            if !self.advance_step(now) {
                return None;
            }
            self.step = match std::mem::replace(&mut self.step, Step::Rest) {
                Step::Rest => self.begin_round(now.monotonic),
                Step::Metadata { .. } => self.request_offsets_and_groups(now),
                Step::Logs => self.begin_reading(now),
                Step::Commits { reader, .. } => self.end_reading(now, *reader),
                Step::Members => self.queue_timestamp_probes(now),
                Step::Records => return Some(self.report(now.wall)),
            };
        }
    }

    /// Has the next round begin soon. Returns false during a round, which may have missed a change.
    pub fn hasten(&mut self, now: Instant) -> bool {
        let is_resting = matches!(self.step, Step::Rest);
        if is_resting {
            let earliest = now.max(self.began_at.plus_ms(PAUSE_MS_MIN));
            self.next_round = self.next_round.min(earliest);
        }
        is_resting
    }

    /// Returns the time at which [`Monitor::tick`] next has work.
    pub fn deadline(&self) -> Option<Instant> {
        let of_step = match &self.step {
            Step::Rest => Some(self.next_round),
            Step::Metadata { until, .. } => self.has_reported.then_some(*until),
            Step::Commits { until, .. } => Some(*until),
            Step::Logs | Step::Members | Step::Records => None,
        };
        let of_links = match &self.step {
            Step::Commits { reader, .. } => reader.deadline(),
            _ => self.session.deadline(),
        };
        of_step.into_iter().chain(of_links).min()
    }

    /// Takes the pending effects: connections to open or close, and requests to send.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.session().take_effects()
    }

    /// Returns the brokers and topics of the latest metadata.
    pub fn cluster(&mut self) -> &Cluster {
        self.session().cluster()
    }

    /// Returns why the lag monitor's last Metadata request failed, or `None` if it did not.
    pub fn trouble(&mut self) -> Option<&Failure> {
        self.session().trouble()
    }

    /// Returns the Kafka client session that the lag monitor is currently using. While the monitor
    /// reads offset commits, this is the session of the consumer that reads them.
    fn session(&mut self) -> &mut Session {
        match &mut self.step {
            Step::Commits { reader, .. } => reader.session(),
            _ => &mut self.session,
        }
    }

    /// Advances the current step of the monitor's polling round, and returns whether the step has
    /// ended.
    fn advance_step(&mut self, now: Now) -> bool {
        if let Step::Commits { reader, until } = &mut self.step {
            return self
                .offsets_topic
                .read(now, reader, &self.chosen, &mut self.tracker)
                || *until <= now.monotonic;
        }

        self.session.tick(now.monotonic);
        for reply in self.session.take_replies(now.monotonic) {
            self.handle_reply(now.wall, &reply);
        }
        match self.step {
            Step::Rest => self.next_round <= now.monotonic,
            // Without new metadata the round continues with the old, and reports the lags as
            // unknown.
            Step::Metadata { epoch, until } => {
                self.session.metadata_epoch() > epoch || self.has_reported && until <= now.monotonic
            }
            Step::Records => {
                self.send_probes(now.monotonic);
                self.asked.is_empty()
            }
            _ => self.asked.is_empty(),
        }
    }

    /// Starts a polling round and schedules the next. Returns the first step, which waits for fresh
    /// metadata.
    fn begin_round(&mut self, now: Instant) -> Step {
        self.began_at = now;
        // Rounds keep their pace, unless one has taken too long.
        let paced = self.next_round.plus_ms(INTERVAL_MS);
        self.next_round = if self.has_reported && paced > now {
            paced
        } else {
            now.plus_ms(INTERVAL_MS)
        };
        self.unreachable.clear();
        if self.has_reported {
            self.session.refresh_by(now);
        }

        Step::Metadata {
            epoch: self.session.metadata_epoch(),
            until: now.plus_ms(INTERVAL_MS),
        }
    }

    /// Evaluates the lag of all groups at the end of a polling round.
    fn report(&mut self, now: Timestamp) -> Report {
        self.has_reported = true;
        self.tracker.report(now)
    }

    /// Sends a request to `broker`, and stores its purpose `question` for handling the response.
    /// Does nothing if the broker has been found unreachable in the lag monitor's current polling
    /// round.
    fn send_request<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        broker: i32,
        question: RequestPurpose,
        versions: (i16, i16),
        request: R,
    ) {
        if self.unreachable.contains(&broker) {
            return;
        }
        let to = Destination::Node(broker);
        if let Some(id) = self.session.send(now, &to, versions, request) {
            self.asked.insert(id, (broker, question));
        }
    }

    /// Passes a reply to the handler of its request. A disconnect or timeout marks the broker as
    /// unreachable for this polling round.
    fn handle_reply(&mut self, now: Timestamp, reply: &Reply) {
        let Some((broker, question)) = self.asked.remove(&reply.id) else {
            return;
        };
        if matches!(
            reply.body,
            Err(Failure::Disconnected(_) | Failure::TimedOut)
        ) {
            self.unreachable.insert(broker);
        }

        match question {
            RequestPurpose::Offsets(lookup) => {
                self.handle_list_offsets_response(now, lookup, reply);
            }
            RequestPurpose::Record(wanted) => self.handle_probe_response(now, wanted, reply),
            RequestPurpose::Groups(question) => self.groups.handle_reply(broker, question, reply),
        }
    }
}
