//! The share consumer: takes records off topics as from a queue, and acknowledges each (KIP-932).

mod heartbeat;
mod line;

use std::collections::VecDeque;

use ottla_base::ids::{TopicIdPartition, grouped};
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::Compressors;

use self::heartbeat::Heartbeat;
use self::line::Line;
use super::{ConsumerRecord, Destination, Session, SessionConfig, Topics};
use crate::network::LinkEvent;

/// The settings of a share consumer, such as `group.id` and `max.poll.records`.
#[derive(Clone, Debug)]
pub struct ShareConsumerConfig {
    pub session: SessionConfig,
    /// `group.id`
    pub group_id: Str,
    /// `max.poll.records`
    pub max_poll_records: i32,
    /// Whether `share.acquire.mode` is `record_limit`, which enforces `max.poll.records` even
    /// within a batch.
    pub limits_records: bool,
    /// `fetch.max.wait.ms`
    pub fetch_max_wait_ms: i32,
}

/// A record that a share consumer has acquired, with its delivery count and the receipt for
/// acknowledging it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedRecord {
    pub record: ConsumerRecord,
    /// The number of times that the record has been delivered, from 1.
    pub delivery_count: i16,
    pub receipt: Receipt,
}

/// The handle with which a share consumer acknowledges a record: its partition, its offset and the
/// broker that delivered it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    pub partition: TopicIdPartition,
    pub offset: i64,
    broker: i32,
}

/// An event that a share consumer reports besides its records: an acknowledgement's outcome or a
/// fatal error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareEvent {
    /// The outcome of an acknowledgement. After an error the record may be delivered again.
    Acknowledged(Receipt, AcknowledgeType, ErrorCode),
    /// The group or a topic is refused for good, or a batch cannot be read.
    Fatal(ErrorCode),
}

/// A member of a share group, without IO.
///
/// Pass socket events to [`ShareConsumer::handle`], call [`ShareConsumer::tick`] at
/// [`ShareConsumer::deadline`], and after each call carry out the session's effects. Take records
/// with [`ShareConsumer::poll`], and pass each one's receipt to [`ShareConsumer::acknowledge`].
#[derive(Clone, Debug)]
pub struct ShareConsumer {
    config: ShareConsumerConfig,
    session: Session,
    heartbeat: Heartbeat,
    /// The share sessions, by broker id.
    lines: BTreeMap<i32, Line>,
    inbox: Inbox,
    is_closing: bool,
}

/// The records and events that the share consumer has received and the application has not yet
/// taken.
#[derive(Clone, Debug, Default)]
struct Inbox {
    records: VecDeque<SharedRecord>,
    events: Vec<ShareEvent>,
}

/// The way in which a member acknowledges a record. The numbers are the protocol's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// Compaction has left no record at this offset.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// The member needs more time (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    pub fn from_code(code: i8) -> Option<Self> {
        [
            Self::Gap,
            Self::Accept,
            Self::Release,
            Self::Reject,
            Self::Renew,
        ]
        .into_iter()
        .find(|kind| *kind as i8 == code)
    }
}

impl ShareConsumer {
    /// Creates a share consumer of `topics`, with a random member id.
    pub fn subscribe(config: ShareConsumerConfig, topics: Vec<Str>, rng: &mut Rng) -> Self {
        let mut session = Session::new(config.session.clone());
        session.want_topics(Instant(0), Topics::Named(topics.clone()), true);
        let heartbeat = Heartbeat::new(
            config.group_id.clone(),
            rng.uuid().to_string().into(),
            topics,
        );
        Self {
            config,
            session,
            heartbeat,
            lines: BTreeMap::new(),
            inbox: Inbox::default(),
            is_closing: false,
        }
    }

    /// Replaces the subscribed topics. The coordinator learns of them with the next heartbeat.
    pub fn subscribe_to(&mut self, topics: Vec<Str>) {
        self.session
            .want_topics(Instant(0), Topics::Named(topics.clone()), true);
        self.heartbeat.topics = topics;
    }

    /// Returns the client session, which holds the cluster's metadata and the connections to the
    /// brokers.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// Takes the next fetched record. The consumer fetches from a broker again only after all
    /// records from that broker have been acknowledged.
    pub fn poll(&mut self) -> Option<SharedRecord> {
        self.inbox.records.pop_front()
    }

    /// Acknowledges the record that `receipt` identifies; `word` says whether to accept, release or
    /// reject it. The outcome is reported later as [`ShareEvent::Acknowledged`].
    pub fn acknowledge(&mut self, receipt: Receipt, word: AcknowledgeType) {
        if !self
            .lines
            .get_mut(&receipt.broker)
            .is_some_and(|line| line.acknowledge(receipt, word))
        {
            self.inbox.events.push(ShareEvent::Acknowledged(
                receipt,
                word,
                ErrorCode::InvalidRecordState,
            ));
        }
    }

    /// Removes and returns the events that the share consumer has queued for the application since
    /// the last call.
    pub fn take_events(&mut self) -> Vec<ShareEvent> {
        std::mem::take(&mut self.inbox.events)
    }

    /// Sends the last acknowledgements, gives all other records back, and leaves the group.
    pub fn close(&mut self) {
        self.is_closing = true;
    }

    /// Tells whether the member has left its group after [`ShareConsumer::close`].
    pub fn is_closed(&self) -> bool {
        self.heartbeat.has_left()
    }

    /// Handles an event on a connection to a broker, and then does any work that is due.
    pub fn handle(&mut self, now: Now, compressors: &Compressors, event: LinkEvent) {
        self.session.handle(now.monotonic, event);
        self.tick(now, compressors);
    }

    /// Runs the work that is due by `now`. Call it after [`ShareConsumer::acknowledge`] too.
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        let now = now.monotonic;
        self.session.tick(now);
        for reply in self.session.take_replies(now) {
            if let Some(line) = self.lines.values_mut().find(|line| line.awaits(&reply)) {
                if !line.answered(&reply, self.session.cluster(), compressors, &mut self.inbox) {
                    line.retry_at = Some(now.plus_ms(self.config.session.retry_backoff_ms));
                    self.session.refresh_after_backoff(now);
                }
            } else if let Err(error) = self.heartbeat.answered(now, &mut self.session, &reply) {
                self.inbox.events.push(ShareEvent::Fatal(error));
            }
        }

        self.fetch(now);
        self.heartbeat.tick(
            now,
            &mut self.session,
            self.is_closing && self.lines.is_empty(),
        );
    }

    /// Returns the time at which [`ShareConsumer::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        let retries = self.lines.values().filter_map(|line| line.retry_at);
        retries
            .chain(self.heartbeat.deadline())
            .chain(self.session.deadline())
            .min()
    }

    /// Sends each broker the next request of its share session, and drops the sessions that are
    /// closed and unneeded.
    fn fetch(&mut self, now: Instant) {
        let cluster = self.session.cluster();
        let leader = |id: &TopicIdPartition| {
            let (name, _) = cluster
                .topics
                .iter()
                .find(|(_, topic)| topic.id == id.topic_id)?;
            Some(cluster.leader(name, id.partition)?.0)
        };
        let mut wanted = if self.is_closing {
            Default::default()
        } else {
            let assigned = self.heartbeat.assignment.iter();
            grouped(assigned.map(|id| (leader(id), *id))).into_map()
        };
        if wanted.contains_key(&None) {
            self.session.refresh_after_backoff(now);
        }

        for broker in wanted.keys().flatten() {
            self.lines
                .entry(*broker)
                .or_insert_with(|| Line::new(*broker));
        }

        self.lines.retain(|broker, line| {
            line.retry_at = line.retry_at.filter(|at| *at > now);
            let partitions = wanted.remove(&Some(*broker)).unwrap_or_default();
            if let Some(request) = line.next_request(
                &self.config,
                &self.heartbeat.member_id,
                &partitions,
                self.is_closing,
            ) {
                let timeout_ms =
                    self.config.session.request_timeout_ms + i64::from(request.max_wait_ms);
                line.sent(
                    self.session.send_within(
                        now,
                        &Destination::Node(*broker),
                        (1, 2),
                        request,
                        timeout_ms,
                    ),
                    &mut self.inbox,
                );
            }
            !partitions.is_empty() || line.is_open()
        });
    }
}
