//! The tools' reader: finds the topics to read, then runs a consumer.

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Now};
use ottla_client::{
    Consumer, ConsumerConfig, GroupProtocol, LinkEffect, LinkEvent, Session, Topics,
};
use ottla_protocol::Str;

use super::ToolCx;
use super::pattern::Pattern;

/// The pause between Metadata requests while no topic matches the pattern, in ms.
const LOOK_AGAIN_MS: i64 = 1_000;

/// The topics or partitions to read.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Topic(Str),
    Matching(Pattern),
    /// A partition from an offset; −2 is the earliest, −1 the latest.
    Partition(Str, i32, i64),
}

/// A tool's consumer of one topic, one partition or all topics that match a pattern. With a
/// pattern, consuming starts once a topic matches.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    config: ConsumerConfig,
    protocol: GroupProtocol,
    phase: Phase,
    /// The topic pattern, and the metadata epoch at which it was last matched.
    following: Option<(Pattern, u64)>,
}

/// The state of a `Reader`: waiting for a topic that matches its pattern, or consuming.
#[derive(Clone, Debug)]
enum Phase {
    /// No topic matches the pattern yet, so there is only a session.
    Looking(Session),
    Consuming(Consumer),
}

impl Reader {
    /// Creates a reader of `source` with these consumer settings.
    pub(crate) fn new(config: ConsumerConfig, protocol: GroupProtocol, source: &Source) -> Self {
        let mut following = None;
        let phase = match source {
            Source::Topic(topic) => Phase::Consuming(
                Consumer::subscribe(config.clone(), vec![topic.clone()])
                    .with_protocol(protocol.clone()),
            ),
            Source::Partition(topic, partition, from) => {
                let partitions =
                    vec![(TopicPartition::new(topic.clone(), *partition), Some(*from))];
                Phase::Consuming(Consumer::assign(config.clone(), partitions))
            }
            Source::Matching(pattern) => {
                let mut session = Session::new(config.session.clone());
                session.want_topics(Instant(0), Topics::All, false);
                following = Some((pattern.clone(), 0));
                Phase::Looking(session)
            }
        };

        Self {
            config,
            protocol,
            phase,
            following,
        }
    }

    /// Passes a network event, if any, to the consumer, and updates which topics match the reader's
    /// pattern.
    pub(crate) fn handle(&mut self, cx: &ToolCx<'_>, event: Option<LinkEvent>) {
        match (event, &mut self.phase) {
            (Some(event), Phase::Looking(session)) => session.handle(cx.now.monotonic, event),
            (Some(event), Phase::Consuming(consumer)) => {
                consumer.handle(cx.now, cx.compressors, event);
            }
            (None, _) => {}
        }
        self.match_topics(cx.now);
    }

    /// Matches the reader's topic pattern, if it has one, against new metadata. Starts the consumer
    /// at the first match, and later subscribes it to further matching topics.
    fn match_topics(&mut self, now: Now) {
        if let Phase::Looking(session) = &mut self.phase {
            session.tick(now.monotonic);
            session.take_replies(now.monotonic);
        }

        let session = match &mut self.phase {
            Phase::Looking(session) => session,
            Phase::Consuming(consumer) => consumer.session(),
        };
        let Some((pattern, epoch)) = &mut self.following else {
            return;
        };
        if session.metadata_epoch() == *epoch {
            return;
        }

        *epoch = session.metadata_epoch();
        let topics = session.cluster().topics.iter();
        let matching: Vec<Str> = topics
            .filter(|(name, topic)| !topic.is_internal && pattern.matches(name))
            .map(|(name, _)| name.clone())
            .collect();

        match &mut self.phase {
            Phase::Consuming(consumer) => consumer.subscribe_to(matching),
            Phase::Looking(session) if matching.is_empty() => {
                session.refresh_by(now.monotonic.plus_ms(LOOK_AGAIN_MS));
            }
            Phase::Looking(session) => {
                let session = session.clone();
                self.phase = Phase::Consuming(
                    Consumer::subscribe(self.config.clone(), matching)
                        .with_protocol(self.protocol.clone())
                        .following(session),
                );
            }
        }
    }

    /// Returns the tool's consumer, or `None` while no topic matches its pattern yet.
    pub(crate) fn consumer(&mut self) -> Option<&mut Consumer> {
        match &mut self.phase {
            Phase::Looking(_) => None,
            Phase::Consuming(consumer) => Some(consumer),
        }
    }

    /// Returns the next offset of each assigned partition whose position is known.
    pub(crate) fn positions(&self) -> Vec<(TopicPartition, i64)> {
        let Phase::Consuming(consumer) = &self.phase else {
            return Vec::new();
        };
        let positions = consumer.assignment();
        positions
            .filter_map(|partition| Some((partition.clone(), consumer.position(partition)?)))
            .collect()
    }

    /// Lets the reader's Kafka consumer do the work that is due, once it is consuming. Call it
    /// after polling for records.
    pub(crate) fn tick(&mut self, cx: &ToolCx<'_>) {
        if let Phase::Consuming(consumer) = &mut self.phase {
            consumer.tick(cx.now, cx.compressors);
        }
    }

    /// Returns whether the consumer has finished closing, or was never created.
    pub(crate) fn is_closed(&self) -> bool {
        match &self.phase {
            Phase::Looking(_) => true,
            Phase::Consuming(consumer) => consumer.is_closed(),
        }
    }

    /// Returns the reader's client session with the cluster, whether or not consuming has started.
    fn session(&mut self) -> &mut Session {
        match &mut self.phase {
            Phase::Looking(session) => session,
            Phase::Consuming(consumer) => consumer.session(),
        }
    }

    /// Closes the reader's connections.
    pub(crate) fn hang_up(&mut self) {
        self.session().network().close();
    }

    /// Returns the time of the next tick that the reader needs.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Looking(session) => session.deadline(),
            Phase::Consuming(consumer) => consumer.deadline(),
        }
    }

    /// Takes the network operations, such as connecting and sending, that the caller must perform
    /// for the reader.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.session().take_effects()
    }
}
