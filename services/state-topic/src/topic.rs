//! One instance's reader and writer of the topic, without IO.

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::admin::AdminLoop;
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, Failure, LinkEffect, LinkEvent,
    LinkId, Session, Topics,
};
use ottla_protocol::ErrorCode;
use ottla_record::Compressors;

use crate::barriers::{Barrier, Barriers};
use crate::preparation::{Preparation, TickContext};
use crate::writer::{ReadProgress, Writer};
use crate::{Config, ConsumerRecord, Error, Record};

const EARLIEST: i64 = -2;
/// The upper half of a link's id says which client it belongs to.
const CLIENT_SHIFT: u32 = 32;
const ADMIN: u64 = 0;
const READER: u64 = 1;
const FIRST_PRODUCER: u64 = 2;

/// Reads the topic from its beginning, and appends to it.
///
/// To change the state: wait for a [barrier](Self::catch_up), note the [version](Self::version),
/// decide, and [append](Self::append). After [`Error::Conflict`] do all of that again.
#[derive(Clone, Debug)]
pub struct StateTopic {
    config: Config,
    /// The admin client. It has its own connections, since a waiting fetch blocks the reader's.
    admin: AdminLoop,
    preparation: Preparation,
    barriers: Barriers,
    reader: Option<Consumer>,
    writer: Writer,
    version: i64,
    failure: Option<Error>,
    warnings: Vec<String>,
    last_tick: Instant,
}

impl StateTopic {
    /// Creates a client of the topic that holds a service's state. The topic is created or checked
    /// later, during the first calls of `tick`.
    pub fn new(config: Config, rng: Rng) -> Self {
        let mut session = Session::new(config.session.clone());
        session.forbid_topic_creation();
        Self {
            config,
            admin: AdminLoop::new(session),
            preparation: Preparation::default(),
            barriers: Barriers::default(),
            reader: None,
            writer: Writer::new(rng),
            version: 0,
            failure: None,
            warnings: Vec::new(),
            last_tick: Instant(0),
        }
    }

    /// Starts reading the topic to its current end. The returned barrier is passed once every
    /// record committed before this call has been applied. The caller must then call `tick` to make
    /// progress.
    pub fn catch_up(&mut self) -> Barrier {
        self.barriers.set()
    }

    /// Tells whether every record that was committed before `barrier` was created has been applied
    /// to the local state.
    pub fn has_passed(&self, barrier: Barrier) -> bool {
        self.barriers.has_passed(barrier)
    }

    /// Returns the version of the state read from the topic so far, which is the offset after the
    /// last applied record.
    pub fn version(&self) -> i64 {
        self.version
    }

    /// Appends all records or none, if the state is still at `version`. A tick has to follow.
    ///
    /// The caller has to pass at least one record, and no other append may be [in
    /// progress](Self::is_appending).
    pub fn append(&mut self, now: Instant, version: i64, records: Vec<Record>) {
        debug_assert!(!records.is_empty() && !self.is_appending() && !self.config.is_read_only);
        self.writer
            .begin_append(now.plus_ms(self.config.timeout_ms), version, records);
    }

    /// Tells whether an append to the topic is still in progress.
    pub fn is_appending(&self) -> bool {
        self.writer.is_appending()
    }

    /// Takes the outcome of the last append. After a success its records have been applied.
    pub fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        self.writer.take_outcome()
    }

    /// Returns the fatal error, if any, after which the state can no longer be kept up to date.
    pub fn failure(&self) -> Option<&Error> {
        self.failure.as_ref()
    }

    /// Returns the connection failure if no broker can currently be reached, and otherwise `None`.
    pub fn trouble(&self) -> Option<&Failure> {
        self.admin.session().trouble()
    }

    /// Takes the warnings that are to be logged.
    #[cfg(feature = "native")]
    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }

    /// Returns the cluster's id, once a broker has responded.
    pub fn cluster_id(&self) -> Option<&str> {
        self.admin.session().cluster().cluster_id.as_deref()
    }

    /// Passes a connection event to the Kafka client that owns the connection. The caller must tick
    /// the topic afterwards.
    pub fn receive(&mut self, mut event: LinkEvent) {
        let (LinkEvent::Opened(link) | LinkEvent::Received(link, _) | LinkEvent::Closed(link, _)) =
            &mut event;
        let client = link.0 >> CLIENT_SHIFT;
        *link = LinkId(link.0 - (client << CLIENT_SHIFT));
        let session = match client {
            ADMIN => Some(self.admin.session_mut()),
            READER => self.reader.as_mut().map(Consumer::session),
            _ => self
                .writer
                .producer(client - FIRST_PRODUCER)
                .map(|producer| producer.session()),
        };
        if let Some(session) = session {
            session.network().handle(event);
        }
    }

    /// Drives the reading and writing of the Kafka topic that stores a service's state. Calls
    /// `apply` on each newly read committed record.
    pub fn tick(&mut self, now: Now, compressors: &Compressors, apply: impl FnMut(ConsumerRecord)) {
        self.last_tick = now.monotonic;
        if self.failure.is_none() {
            self.failure = self.advance(now, compressors, apply).err();
        }
    }

    /// Returns the time at which the next tick is due, if any. An event on a connection may call
    /// for an earlier one.
    pub fn deadline(&self) -> Option<Instant> {
        let all = [
            self.admin.session().deadline(),
            self.preparation.deadline(self.last_tick),
            self.barriers.deadline(self.last_tick),
            self.reader.as_ref().and_then(Consumer::deadline),
            self.writer.deadline(),
        ];
        if self.failure.is_none() {
            all.into_iter().flatten().min()
        } else {
            None
        }
    }

    /// Takes the pending requests to open, send on and close connections, which the caller must
    /// perform.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        let admin = self
            .admin
            .session_mut()
            .take_effects()
            .into_iter()
            .map(|effect| (ADMIN, effect));
        let reader = self
            .reader
            .iter_mut()
            .flat_map(|reader| reader.session().take_effects());
        let writer = self
            .writer
            .take_effects()
            .map(|(generation, effect)| (FIRST_PRODUCER + generation, effect));
        let all = admin
            .chain(reader.map(|effect| (READER, effect)))
            .chain(writer);
        all.map(|(client, mut effect)| {
            let (LinkEffect::Open { link, .. }
            | LinkEffect::Send { link, .. }
            | LinkEffect::Close { link }) = &mut effect;
            link.0 += client << CLIENT_SHIFT;
            effect
        })
        .collect()
    }

    /// Does the state topic's pending work, beginning with its set-up. Once the topic is readable,
    /// it passes new records to `apply`, completes waits for the reader to catch up, and advances
    /// writes.
    fn advance(
        &mut self,
        now: Now,
        compressors: &Compressors,
        apply: impl FnMut(ConsumerRecord),
    ) -> Result<(), Error> {
        let at = now.monotonic;
        let config = &self.config;
        let admin = &mut self.admin;
        admin.session_mut().tick(at);
        admin.collect(at);
        self.preparation.tick(TickContext {
            now: at,
            config,
            admin,
            warnings: &mut self.warnings,
        })?;
        if !self.preparation.allows_reading() {
            return Ok(());
        }

        admin
            .session_mut()
            .want_topics(at, Topics::Named(vec![config.topic.clone()]), false);
        admin.session_mut().tick(at);
        let position = self.read(now, compressors, apply)?;
        self.barriers
            .tick(at, &mut self.admin, &self.config.topic, position);

        let read = ReadProgress {
            position: position.unwrap_or(0),
            version: self.version,
        };
        let of_reader = self
            .reader
            .iter_mut()
            .flat_map(|reader| reader.session().unresponsive_brokers());
        let unresponsive = self.admin.session().unresponsive_brokers().chain(of_reader);
        self.writer.avoid_brokers(unresponsive.cloned().collect());
        self.writer.tick(now, compressors, &self.config, read);
        Ok(())
    }

    /// Fetches the topic's new records and passes each to `apply`. Returns the offset of the next
    /// record to read, if it is known.
    fn read(
        &mut self,
        now: Now,
        compressors: &Compressors,
        mut apply: impl FnMut(ConsumerRecord),
    ) -> Result<Option<i64>, Error> {
        let topic = &self.config.topic;
        let partition = TopicPartition::new(self.config.topic.clone(), 0);
        let reader = self.reader.get_or_insert_with(|| {
            let config = ConsumerConfig {
                session: self.config.session.clone(),
                auto_offset_reset: AutoOffsetReset::None,
                read_committed: true,
                ..Default::default()
            };
            let mut reader = Consumer::assign(config, vec![(partition.clone(), Some(EARLIEST))]);
            reader.session().forbid_topic_creation();
            reader
        });
        reader.tick(now, compressors);
        reader.poll_each(usize::MAX, |record| {
            self.version = record.offset + 1;
            self.writer.observe_offset(record.offset);
            apply(record);
        });

        if reader.needs_tick() {
            reader.tick(now, compressors);
        }
        for event in reader.take_events() {
            match event {
                ConsumerEvent::NoOffset(_) => {
                    return Err(Error::Refused(format!(
                        "the topic {topic} was replaced, or has lost records"
                    )));
                }
                ConsumerEvent::TopicError(_, ErrorCode::TopicAuthorizationFailed) => {
                    self.warnings
                        .push(Error::missing_permission("Read", "topic", topic).to_string());
                }
                ConsumerEvent::Corrupt(_, reason) => {
                    self.warnings
                        .push(format!("a batch of the topic {topic} is damaged: {reason}"));
                }
                _ => {}
            }
        }
        Ok(reader.position(&partition))
    }
}
