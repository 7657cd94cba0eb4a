//! A source task's batches, queued or in flight in its producer.
//!
//! The plugin's credit bounds them, so nothing here grows while the brokers are unavailable.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::change_events::{CHANGE_HEADER, ChangeKind, TABLE_HEADER};
use ottla_base::time::{Instant, Now};
use ottla_client::admin::AdminLoop;
use ottla_client::producer::{BatchDelivery, BorrowedRecord};
use ottla_client::{Producer, RecordId};
use ottla_connect_api::host::{ProducedRecord, SourceBatch};
use ottla_connect_api::{Boundary, Properties, Result, SourceOffset, Written};
use ottla_protocol::Str;

use super::RunContext;
use super::broadcast::{Broadcaster, is_broadcast};
use crate::clients::{ClientRole, setting_error};
use crate::io::Client;
use crate::stores::offsets::partition_key;
use crate::topics::{CreationGroups, NewTopic, TopicCreation};

/// The size at which a task clears its cache of existing topics.
const KNOWN_TOPICS_MAX: usize = 10_000;
/// After this long without progress, the task's status shows why it is stuck.
pub(super) const STALL_MS: i64 = 30_000;

/// A source task's producer, with its queued and unacknowledged batches.
#[derive(Clone)]
pub(super) struct Outbox {
    pub(super) producer: Client<Producer>,
    pub(super) sent: VecDeque<SentBatch>,
    waiting: VecDeque<SourceBatch>,
    creator: Option<TopicCreator>,
    /// Created at the first `TRUNCATE`, from the connector's `config`.
    broadcaster: Option<Broadcaster>,
    config: Properties,
    last_progress: Instant,
}

/// A source task's batch that was passed to the producer, with its source offsets and the delivery
/// state of each record.
#[derive(Clone)]
pub(super) struct SentBatch {
    first: RecordId,
    pub(super) written: Vec<Option<Written>>,
    /// The indexes in `written` of the copies for further partitions, which the task does not know.
    copies: Vec<usize>,
    /// The number of its records that are not yet acknowledged.
    pub(super) outstanding: usize,
    pub(super) bytes: usize,
    pub(super) offsets: Vec<SourceOffset>,
}

/// The latest uncommitted offset of each source partition.
#[derive(Clone, Default)]
pub(super) struct UnsavedOffsets(BTreeMap<String, SourceOffset>);

/// A helper that creates each topic of a source connector before the first record is produced to
/// it.
#[derive(Clone)]
struct TopicCreator {
    admin: Client<AdminLoop>,
    /// `None` leaves all topics to the broker, but for those of captured tables.
    groups: Option<CreationGroups>,
    known: BTreeSet<Arc<str>>,
    creation: Option<TopicCreation>,
}

impl Outbox {
    /// Creates the queue of records to send through `producer`. It also sets up an admin client if
    /// topic creation is configured.
    pub(super) fn new(
        scope: &mut RunContext<'_>,
        config: &Properties,
        producer: Client<Producer>,
    ) -> Result<Self> {
        scope.set_warning(
            "interceptors",
            scope
                .settings
                .client_settings(ClientRole::Producer, config)
                .interceptor_warning()
                .as_deref(),
        );

        let mut creator = None;
        if scope.settings.creates_topics
            && let Some(groups) = CreationGroups::from_config(config)?
        {
            creator = Some(TopicCreator::new(
                scope,
                ClientRole::Admin,
                config,
                Some(groups),
            )?);
        }

        Ok(Self {
            producer,
            sent: VecDeque::new(),
            waiting: VecDeque::new(),
            creator,
            broadcaster: None,
            config: config.clone(),
            last_progress: scope.io.monotonic_now(),
        })
    }

    /// Queues a source task's batch of records to be sent to Kafka.
    pub(super) fn push(&mut self, batch: SourceBatch) {
        self.waiting.push_back(batch);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.sent.is_empty()
    }

    /// Passes incoming network events to the producer and the topic creator.
    pub(super) fn receive(&mut self, scope: &mut RunContext<'_>) {
        if self.producer.is_idle() {
            self.last_progress = scope.io.monotonic_now();
        }
        self.producer.receive(scope.io);
        if let Some(creator) = &mut self.creator {
            creator.admin.receive(scope.io);
        }
        if let Some(broadcaster) = &mut self.broadcaster {
            broadcaster.admin.receive(scope.io);
        }
    }

    /// Sends the pending requests of a source task's producer and admin client. Sets a warning on
    /// the task while the producer makes no progress.
    pub(super) fn send(&mut self, scope: &mut RunContext<'_>) {
        self.producer.transmit(scope.io);
        if let Some(creator) = &mut self.creator {
            creator.admin.transmit(scope.io);
        }
        if let Some(broadcaster) = &mut self.broadcaster {
            broadcaster.admin.transmit(scope.io);
        }
        if !self.producer.is_idle() && scope.io.is_due(self.last_progress.plus_ms(STALL_MS)) {
            scope.set_warning(
                "producer",
                Some(&format!("The task waits: {}.", self.wait_reason())),
            );
        } else if self.last_progress == scope.io.monotonic_now() {
            scope.set_warning("producer", None);
        }
    }

    /// Explains for a warning why the producer is stalled: no broker answers, a topic does not
    /// exist, or the brokers do not accept the records.
    fn wait_reason(&mut self) -> String {
        let session = self.producer.session();
        match (
            session.trouble(),
            session
                .cluster()
                .topics
                .iter()
                .find(|(_, topic)| topic.partitions.is_empty()),
        ) {
            (Some(failure), _) => format!("no broker answers: {failure}"),
            (None, Some((name, _))) => format!(
                "the topic {name} does not exist; create it, or set topic.creation.default.partitions and \
                 topic.creation.default.replication.factor"
            ),
            (None, None) => "the brokers do not take its records".to_owned(),
        }
    }

    /// Returns the oldest batch of source records that waits to be produced, without removing it.
    /// Returns `None` if there is none, or while its topics are being created or looked up.
    pub(super) fn next(&mut self, scope: &mut RunContext<'_>) -> Result<Option<&SourceBatch>> {
        let Some(batch) = self.waiting.front() else {
            return Ok(None);
        };
        if self.creator.is_none()
            && scope.settings.creates_topics
            && batch.records.iter().any(is_of_table)
        {
            // The producer would have had the broker create the topic, so its login will do.
            self.creator = Some(TopicCreator::new(
                scope,
                ClientRole::Producer,
                &self.config,
                None,
            )?);
        }
        let exist = self
            .creator
            .as_mut()
            .map_or(Ok(true), |creator| creator.create(scope, &batch.records))?;
        if !exist {
            return Ok(None);
        }

        if self.broadcaster.is_none() && batch.records.iter().any(is_broadcast) {
            self.broadcaster = Some(Broadcaster::new(scope, &self.config)?);
        }
        let are_known = match &mut self.broadcaster {
            Some(broadcaster) => broadcaster.look_up(scope, &batch.records)?,
            None => true,
        };
        Ok(are_known.then_some(batch))
    }

    /// Passes the source task's next queued batch to the producer. Returns the commit or abort that
    /// is to follow the batch, if any.
    pub(super) fn produce(&mut self, scope: &mut RunContext<'_>) -> Option<Boundary> {
        let SourceBatch {
            mut records,
            offsets,
            boundary,
        } = self.waiting.pop_front()?;
        let copies = match &mut self.broadcaster {
            Some(broadcaster) => broadcaster.expand(&mut records),
            None => Vec::new(),
        };

        let mut first = None;
        let bytes_before = self.producer.buffered_bytes();
        for run in records.chunk_by(has_same_topic) {
            scope.track_topic(&run[0].topic);
            let id = produce(&mut self.producer, scope.io.now, run);
            first = first.or(id);
        }

        // An empty batch gets the id of the next record.
        let first = first.unwrap_or_else(|| self.producer.flush_sent());
        let bytes = self.producer.buffered_bytes().saturating_sub(bytes_before);
        self.sent.push_back(SentBatch {
            first,
            written: vec![None; records.len()],
            copies,
            outstanding: records.len(),
            bytes,
            offsets,
        });
        boundary
    }

    /// Processes the producer's delivery reports, noting the partition and offset of each written
    /// record. `skips` decides whether a failed batch may be skipped. If not, its records stay
    /// outstanding.
    pub(super) fn process_deliveries(
        &mut self,
        now: Instant,
        mut skips: impl FnMut(&BatchDelivery) -> bool,
    ) {
        for delivery in self.producer.take_batch_deliveries() {
            self.last_progress = now;
            if delivery.outcome.is_err() && !skips(&delivery) {
                continue;
            }

            let mut index = 0;
            for (delta, id) in (0..).zip(&delivery.ids) {
                if self
                    .sent
                    .get(index)
                    .and_then(|sent| sent.index_of(*id))
                    .is_none()
                {
                    index = self
                        .sent
                        .partition_point(|sent| sent.first <= *id)
                        .saturating_sub(1);
                }

                // A transaction's offset records belong to no batch.
                let Some(sent) = self.sent.get_mut(index) else {
                    continue;
                };
                let Some(place) = sent.index_of(*id) else {
                    continue;
                };
                let metadata = delivery
                    .outcome
                    .as_ref()
                    .ok()
                    .map(|first| first.plus(delta));
                sent.written[place] = metadata.map(|at| Written {
                    partition: at.partition,
                    offset: at.offset,
                });
                sent.outstanding -= 1;
            }
        }
    }
}

impl SentBatch {
    /// Returns where each of the task's own records was written.
    pub(super) fn take_written(&mut self) -> Vec<Option<Written>> {
        let written = std::mem::take(&mut self.written).into_iter().enumerate();
        written
            .filter(|(index, _)| self.copies.binary_search(index).is_err())
            .map(|(_, place)| place)
            .collect()
    }

    /// Returns a record's index in this batch, or `None` if it belongs to another.
    fn index_of(&self, id: RecordId) -> Option<usize> {
        usize::try_from(id.0.checked_sub(self.first.0)?)
            .ok()
            .filter(|place| *place < self.written.len())
    }
}

impl UnsavedOffsets {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds offsets, each replacing any earlier one of its source partition.
    pub(super) fn add(&mut self, offsets: Vec<SourceOffset>) {
        self.0.extend(
            offsets
                .into_iter()
                .map(|offset| (partition_key(&offset.partition), offset)),
        );
    }

    /// Removes and returns the latest uncommitted offset of each source partition.
    pub(super) fn take(&mut self) -> Vec<SourceOffset> {
        std::mem::take(&mut self.0).into_values().collect()
    }
}

impl TopicCreator {
    fn new(
        scope: &mut RunContext<'_>,
        role: ClientRole,
        config: &Properties,
        groups: Option<CreationGroups>,
    ) -> Result<Self> {
        let client_id = format!("connector-adminclient-{}", scope.job);
        let settings = scope.settings.client_settings(role, config);
        let admin = settings.admin(scope.io, scope.id, &client_id);
        Ok(Self {
            admin: admin.map_err(setting_error)?,
            groups,
            known: BTreeSet::new(),
            creation: None,
        })
    }

    /// Advances the creation of the records' topics, and returns whether all of them exist.
    fn create(&mut self, scope: &mut RunContext<'_>, records: &[ProducedRecord]) -> Result<bool> {
        for record in records.chunk_by(has_same_topic).map(|run| &run[0]) {
            let topic = &record.topic;
            if !self.known.contains(topic) && (self.groups.is_some() || is_of_table(record)) {
                let creation = self.creation.get_or_insert_with(|| {
                    let mut new = match &self.groups {
                        Some(groups) => groups.topic(topic),
                        None => NewTopic::with_defaults(topic),
                    };
                    if is_of_table(record) {
                        new.keep_rows();
                    }
                    TopicCreation::new(new)
                });
                if !creation.poll(scope.io, &mut self.admin)? {
                    return Ok(false);
                }
                self.creation = None;
                self.known.insert(Arc::clone(topic));
            }
        }

        if self.known.len() > KNOWN_TOPICS_MAX {
            self.known.clear();
        }
        Ok(true)
    }
}

/// Tells whether the record is a change of a captured table, in that table's own topic.
fn is_of_table(record: &ProducedRecord) -> bool {
    let header = |name: &str| record.headers.iter().find(|(key, _)| key == name);
    match header(TABLE_HEADER) {
        Some((_, table)) => table.as_deref() == Some(record.topic.as_bytes()),
        // An exact copy names no table, and begins with a mark.
        None => header(CHANGE_HEADER).is_some_and(|(_, kind)| {
            let kind = ChangeKind::parse(kind.as_deref().unwrap_or_default());
            matches!(kind, ChangeKind::Restart | ChangeKind::Mark)
        }),
    }
}

fn has_same_topic(one: &ProducedRecord, other: &ProducedRecord) -> bool {
    Arc::ptr_eq(&one.topic, &other.topic) || one.topic == other.topic
}

/// Sends `records`, which must all be for the same topic. Returns the id that the producer gave the
/// first record, or `None` if there are no records.
pub(super) fn produce(
    producer: &mut Producer,
    now: Now,
    records: &[ProducedRecord],
) -> Option<RecordId> {
    let topic = Str::from(&*records.first()?.topic);
    let mut first = None;
    let mut headers = Vec::new();
    for record in records {
        headers.clear();
        headers.extend(
            record
                .headers
                .iter()
                .map(|(key, value)| (Bytes::from(key.clone()), value.clone())),
        );

        let record = BorrowedRecord {
            topic: &topic,
            partition: record.partition,
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let id = producer.send_borrowed(now, record);
        first.get_or_insert(id);
    }
    first
}
