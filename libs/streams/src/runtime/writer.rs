//! A thread's producer, with the records that wait for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::producer::{
    BorrowedRecord, GroupOffsets, ProducerOptions, TransactionConfig, TransactionOutcome,
    TransactionStatus,
};
use ottla_client::{DeliveryError, Producer, Topics};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::Compressors;

use super::{Event, ThreadError, refused_request_error};
use crate::ErrorKind;
use crate::task::{Output, Route, carried_time, dead_letter};
use crate::topology::Plan;

/// No input is processed while about this many bytes are unacknowledged.
const UNACKNOWLEDGED_BYTES_MAX: usize = 8 << 20;
/// The memory of a record besides its key and value.
const RECORD_BYTES: usize = 64;
/// A little less than the default of `message.timestamp.after.max.ms`.
const FUTURE_MS_MAX: i64 = 55 * 60_000;
/// A changelog of windows expires by its timestamps, so an older one travels in a header.
const PAST_MS_MAX: i64 = 3_600_000;

/// The range of record timestamps that a topic is assumed to accept: up to a limit in the future,
/// none in the future, or only the current time. The writer moves to a narrower range each time
/// that a broker rejects a timestamp.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum AcceptedTimestamps {
    #[default]
    Usual,
    Past,
    Present,
}

/// A stream thread's producer, with the output records that are waiting to be sent or acknowledged.
#[derive(Clone)]
pub(super) struct Writer {
    plan: Arc<Plan>,
    transactional_id: Str,
    rng: Rng,
    pub producer: Producer,
    /// The number of producers that this one has replaced.
    pub generation: u64,
    /// Whether the previous producer may have left a transaction open.
    pub is_aborting: bool,
    /// The outputs that wait for the producer, each with the number of its records already handed
    /// over.
    outbox: VecDeque<(Output, usize)>,
    /// The time since which the first record has waited for its topic's partition count.
    blocked_since: Option<Instant>,
    unacknowledged: usize,
    unacknowledged_bytes: usize,
    /// The offset after the last acknowledged record of each partition.
    pub ends: BTreeMap<TopicPartition, i64>,
    /// Whether a record was sent since the last commit.
    pub is_dirty: bool,
    /// The topics that must not lose a record for its timestamp, and have refused one.
    strict_topics: BTreeMap<Str, AcceptedTimestamps>,
}

impl Writer {
    /// Creates the writer of a stream thread's output records. Its producer is transactional if the
    /// plan uses exactly-once processing.
    pub(crate) fn new(plan: &Arc<Plan>, transactional_id: Str, mut rng: Rng) -> Self {
        let config = plan.settings.producer.clone();
        let timeout_ms = plan.settings.transaction_timeout_ms;
        let transactions = TransactionConfig {
            transactional_id: transactional_id.clone(),
            timeout_ms,
            uses_kip_890: true,
        };
        let producer = if plan.settings.is_exactly_once {
            Producer::transactional(config, transactions, rng.fork())
        } else {
            Producer::new(config, rng.fork())
        };
        let options = ProducerOptions {
            isolates_refused_records: true,
            ..Default::default()
        };
        Self {
            producer: producer.with_options(options),
            plan: plan.clone(),
            transactional_id,
            rng,
            generation: 0,
            is_aborting: false,
            outbox: VecDeque::new(),
            blocked_since: None,
            unacknowledged: 0,
            unacknowledged_bytes: 0,
            ends: BTreeMap::new(),
            is_dirty: false,
            strict_topics: BTreeMap::new(),
        }
    }

    /// Replaces the producer with a new one, dropping all records that the old one still held.
    pub(crate) fn replace(&mut self) {
        *self = Self {
            generation: self.generation + 1,
            is_aborting: self.is_aborting || self.is_dirty,
            strict_topics: std::mem::take(&mut self.strict_topics),
            ..Self::new(&self.plan, self.transactional_id.clone(), self.rng.fork())
        };
    }

    /// Returns whether the producer's transaction state lets it take records.
    fn is_ready(&self) -> bool {
        matches!(
            self.producer.transaction_status(),
            None | Some(TransactionStatus::Ready(_) | TransactionStatus::Open)
        )
    }

    /// Returns whether the producer is ready and the unacknowledged bytes are below their limit.
    pub(crate) fn has_room(&self) -> bool {
        self.is_ready() && self.unacknowledged_bytes < UNACKNOWLEDGED_BYTES_MAX
    }

    /// Returns whether the brokers have responded to every record.
    pub(crate) fn is_acknowledged(&self) -> bool {
        self.unacknowledged == 0
    }

    /// Queues the output records for the producer, and counts them as unacknowledged.
    pub(crate) fn send(&mut self, output: Output) {
        let count = output.records().len();
        if count > 0 {
            self.unacknowledged_bytes += count * RECORD_BYTES + output.size();
            self.unacknowledged += count;
            self.is_dirty = true;
            self.outbox.push_back((output, 0));
        }
    }

    /// Sends the buffered records at once, without waiting for `linger.ms`. Returns true once all
    /// records are acknowledged.
    pub(crate) fn flush(&mut self, now: Now) -> Result<bool, ThreadError> {
        self.hand_over(now)?;
        self.producer.flush();
        Ok(self.is_acknowledged() && self.is_ready())
    }

    /// Returns whether the producer has taken all records, and takes further calls.
    pub(crate) fn is_handed_over(&self) -> bool {
        self.outbox.is_empty() && self.is_ready()
    }

    /// Adds the offsets to the transaction and starts committing it.
    pub(crate) fn commit(&mut self, offsets: GroupOffsets) {
        self.is_dirty = true;
        self.producer.begin_transaction();
        if !offsets.offsets.is_empty() {
            self.producer.send_offsets(offsets);
        }
        self.producer.commit_transaction();
    }

    /// Returns whether the transaction's commit has completed. Fails if it was aborted.
    pub(crate) fn has_committed(&self) -> Result<bool, ThreadError> {
        match self.producer.transaction_status() {
            Some(TransactionStatus::Ready(Some(TransactionOutcome::Aborted(cause)))) => {
                let unknown = DeliveryError::Refused(ErrorCode::TransactionAbortable);
                Err(classify_delivery_error(
                    "the transaction",
                    &cause.unwrap_or(unknown),
                ))
            }
            status => Ok(matches!(status, Some(TransactionStatus::Ready(_)))),
        }
    }

    /// Drives the producer and handles its delivery results. Records the written partitions' end
    /// offsets, and passes failed deliveries to the error handler.
    pub(crate) fn tick(
        &mut self,
        now: Now,
        compressors: &Compressors,
        events: &mut Vec<Event>,
    ) -> Result<(), ThreadError> {
        if self.is_ready() {
            self.is_aborting = false;
        }

        self.hand_over(now)?;
        self.producer.tick(now, compressors);
        if let Some(TransactionStatus::Failed(error)) = self.producer.transaction_status() {
            let error = DeliveryError::Refused(error);
            return Err(classify_delivery_error(&self.transactional_id, &error));
        }

        let deliveries = self.producer.take_deliveries();
        if !deliveries.is_empty() {
            // A delivery does not tell its record's size, so each counts as the mean.
            let mean_bytes = self.unacknowledged_bytes / self.unacknowledged;
            self.unacknowledged -= deliveries.len();
            self.unacknowledged_bytes = mean_bytes * self.unacknowledged;
        }

        // Of a run of records that one partition has taken, only the last one matters.
        let runs = deliveries.chunk_by(|one, next| match (&one.outcome, &next.outcome) {
            (Ok(first), Ok(second)) => {
                first.partition == second.partition && one.topic == next.topic
            }
            _ => false,
        });
        for last in runs.filter_map(<[_]>::last) {
            match &last.outcome {
                Ok(written) if written.offset >= 0 => {
                    let partition = TopicPartition::new(last.topic.clone(), written.partition);
                    self.ends.insert(partition, written.offset + 1);
                }
                Ok(_) => {}
                Err(error) => self.apply_error_handler(&last.topic, error, events)?,
            }
        }
        Ok(())
    }

    /// Passes the queued output records to the producer, if it is ready. If a record's topic has no
    /// known partition count yet and one is needed, that record and the rest stay queued.
    pub(crate) fn hand_over(&mut self, now: Now) -> Result<(), ThreadError> {
        if self.outbox.is_empty() || !self.is_ready() {
            return Ok(());
        }

        self.producer.begin_transaction();
        while let Some((output, sent)) = self.outbox.pop_front() {
            for (index, outgoing) in output.records().iter().enumerate().skip(sent) {
                let mut record = output.borrowed(outgoing);
                if let Route::Spread(number) = outgoing.route {
                    let Some(count) = self.partition_count(now.monotonic, record.topic)? else {
                        self.outbox.push_front((output, index));
                        return Ok(());
                    };
                    record.partition = Some((number % count).cast_signed());
                }
                self.send_record(now, record);
            }
        }
        Ok(())
    }

    /// Passes a record to the producer. If the broker would refuse its timestamp, the current time
    /// is used instead, so that the record is not lost. This applies only to internal, dead letter
    /// and table topics. Internal topics keep the original timestamp in a header.
    fn send_record(&mut self, now: Now, mut record: BorrowedRecord<'_>) {
        let timestamp = record.timestamp.unwrap_or(now.wall);
        let accepted = self.strict_topics.get(record.topic).copied();
        let is_refused = match accepted.unwrap_or_default() {
            AcceptedTimestamps::Usual => timestamp > now.wall.saturating_add(FUTURE_MS_MAX),
            AcceptedTimestamps::Past => timestamp > now.wall,
            AcceptedTimestamps::Present => true,
        };

        // A header of the same form that came with the input must not be taken for that header.
        let needs_header = is_refused
            || carried_time::read(record.headers).is_some()
            || (timestamp < now.wall - PAST_MS_MAX && self.expires_by_timestamps(record.topic));
        if needs_header && self.is_internal(record.topic) {
            let headers = [record.headers, &[carried_time::header(timestamp)]].concat();
            let record = BorrowedRecord {
                timestamp: None,
                headers: &headers,
                ..record
            };
            self.producer.send_borrowed(now, record);
            return;
        }

        if is_refused && self.may_replace_timestamp(record.topic) {
            record.timestamp = None;
        }
        self.producer.send_borrowed(now, record);
    }

    /// Tells whether `topic` is a changelog that retention would empty while old windows are still
    /// open. Without watermarks Java's instances may restore it, and they read no header.
    fn expires_by_timestamps(&self, topic: &Str) -> bool {
        let mut stores = self.plan.topology.stores.iter().zip(&self.plan.changelogs);
        self.plan.settings.has_watermarks
            && stores.any(|(store, changelog)| {
                store.layout.retention_ms().is_some() && changelog.as_ref() == Some(topic)
            })
    }

    /// Returns whether `topic` is one of the application's repartition or changelog topics.
    fn is_internal(&self, topic: &Str) -> bool {
        let mut changelogs = self.plan.changelogs.iter().flatten();
        self.plan.repartition_topics.contains_key(topic) || changelogs.any(|name| name == topic)
    }

    /// Tells whether a timestamp that `topic` would reject may be replaced by the current time,
    /// instead of failing the record. That is allowed for internal, dead letter and table topics.
    fn may_replace_timestamp(&self, topic: &Str) -> bool {
        let mut table_topics = self.plan.topology.table_topics.iter();
        self.is_internal(topic)
            || self.plan.settings.dead_letter_topic.as_ref() == Some(topic)
            || table_topics.any(|name| **name == **topic)
    }

    /// Returns a topic's partition count, or `None` while its metadata is being requested.
    fn partition_count(&mut self, now: Instant, topic: &Str) -> Result<Option<u32>, ThreadError> {
        let session = self.producer.session();
        let count = session.cluster().partition_count(topic);
        if count > 0 {
            self.blocked_since = None;
            return Ok(Some(count.cast_unsigned()));
        }

        if let Topics::Named(known) = session.topics()
            && !known.contains(topic)
        {
            let wanted = known.iter().chain([topic]).cloned().collect();
            session.want_topics(now, Topics::Named(wanted), true);
        }

        let waited_ms = now.ms_since(*self.blocked_since.get_or_insert(now));
        if let Some(info) = session.cluster().topics.get(topic)
            && let Some(error) = info.error
            && !error.is_retriable()
        {
            return Err(refused_request_error(topic, error).into());
        }
        if waited_ms > self.plan.settings.producer.max_block_ms {
            return Err(classify_delivery_error(topic, &DeliveryError::TimedOut));
        }
        Ok(None)
    }

    /// Skips a refused record if the production error handler allows it, or else fails. A record of
    /// a changelog, of the offsets topic or of the dead letter topic is never skipped.
    fn apply_error_handler(
        &mut self,
        topic: &Str,
        error: &DeliveryError,
        events: &mut Vec<Event>,
    ) -> Result<(), ThreadError> {
        if *error == DeliveryError::Refused(ErrorCode::InvalidTimestamp)
            && self.may_replace_timestamp(topic)
        {
            let accepted = self.strict_topics.entry(topic.clone()).or_default();
            let narrower = match accepted {
                AcceptedTimestamps::Usual => AcceptedTimestamps::Past,
                _ => AcceptedTimestamps::Present,
            };
            if *accepted != narrower {
                *accepted = narrower;
                let reason = format!("{topic} has refused a timestamp");
                return Err(ThreadError::Recoverable(reason));
            }
        }

        let settings = &self.plan.settings;
        let changelogs = self.plan.changelogs.iter().flatten();
        let mut needed_topics = changelogs
            .chain(&self.plan.offsets_topic)
            .chain(&settings.dead_letter_topic);
        let has_aborted = settings.is_exactly_once && !error.is_of_record();
        let is_needed = has_aborted || needed_topics.any(|name| name == topic);

        match classify_delivery_error(topic, error) {
            ThreadError::Fatal(error) if !is_needed && settings.skipped.contains(&error.kind()) => {
                let mut letter = Output::default();
                dead_letter(settings, &error, None, None, &mut letter);
                self.send(letter);
                events.push(Event::Skipped(error));
                Ok(())
            }
            failure => Err(failure),
        }
    }
}

/// Classifies a delivery error: fatal if the same records would fail again, else recoverable.
fn classify_delivery_error(subject: &str, error: &DeliveryError) -> ThreadError {
    use ErrorCode as E;
    match *error {
        DeliveryError::TooLarge { bytes, max } => ErrorKind::Production
            .because(format!(
                "{subject}: a record of {bytes} bytes exceeds max.request.size of {max}"
            ))
            .into(),
        DeliveryError::Refused(code @ E::InvalidTimestamp) => ErrorKind::Production
            .because(format!(
                "{} Raise the topic's message.timestamp.after.max.ms, or for old records its \
                 message.timestamp.before.max.ms",
                refused_request_error(subject, code)
            ))
            .into(),
        DeliveryError::Refused(code @ (E::MessageTooLarge | E::RecordListTooLarge)) => {
            ErrorKind::Production
                .because(format!(
                    "{} Raise the topic's max.message.bytes",
                    refused_request_error(subject, code)
                ))
                .into()
        }
        DeliveryError::Refused(code @ (E::InvalidRecord | E::InvalidTopicException)) => {
            ErrorKind::Production
                .because(refused_request_error(subject, code))
                .into()
        }
        DeliveryError::Refused(
            code @ (E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed
            | E::InvalidTransactionTimeout
            | E::OffsetMetadataTooLarge
            | E::UnsupportedVersion),
        ) => refused_request_error(subject, code).into(),
        DeliveryError::Refused(code) => {
            ThreadError::Recoverable(format!("{subject}: {}", code.name()))
        }
        DeliveryError::TimedOut | DeliveryError::Network(_) => ThreadError::Recoverable(format!(
            "{subject} is missing, or has not taken a record in time"
        )),
    }
}
