//! The async producer.

mod delivery;
mod transactions;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;

use ottla_base::time::Instant;
use ottla_client::producer::{self, BatchDelivery, ProducerOptions, TransactionConfig};
use ottla_client::{DeliveryError, Failure, RecordId, Session};
use ottla_process::rng;

use self::delivery::Deliveries;
pub use self::delivery::Delivery;
use crate::config::CLIENT_ID;
use crate::worker::{ClientMachine, Clock, TickContext, Worker, timeout_error};
use crate::{BorrowedRecord, Config, Error, Partitioner, ProducerRecord};

/// Batches grow only while they wait, so a large limit costs a slow producer nothing. This one is
/// below the default of a broker's `message.max.bytes`.
const BATCH_SIZE: &str = "1000000";
/// Records without a key change their partition as often as with Java's default `batch.size`.
const STICKY_BYTES: usize = 16_384;

/// Writes records, in batches and with retries. By default it is idempotent: the records of a
/// partition are appended once each, in the order in which they were sent.
///
/// Clones share batches and connections. Dropping the last clone fails the records that are not yet
/// delivered, so call [`flush`](Self::flush) first.
#[derive(Clone, Debug)]
pub struct Producer(Arc<Shared>);

/// The state that all clones of a producer share.
#[derive(Debug)]
struct Shared {
    worker: Worker<ProducerState>,
    max_block_ms: i64,
    /// Callers wait for memory in the order of this lock, so that a large record is not starved.
    line: tokio::sync::Mutex<()>,
    callers_in_line: AtomicUsize,
}

/// The producer's state machine, and the outcomes that its callers wait for.
#[derive(Debug)]
struct ProducerState {
    producer: producer::Producer,
    deliveries: Deliveries,
    /// With `acks=0`: the batches whose requests are not yet written.
    unwritten: Vec<BatchDelivery>,
    /// Whether a commit or abort was requested, and no caller has received its outcome yet.
    is_ending: bool,
}

impl Producer {
    /// Starts a producer, which connects in the background. With `transactional.id` it fences the
    /// earlier producers of that id, and sends only within transactions.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is wrong.
    pub fn new(config: &Config) -> Result<Self, Error> {
        Self::start(config, None)
    }

    /// Starts a producer that uses the application's own partitioner. The partitioner runs under
    /// the producer's lock, so it has to be quick and must not call the producer.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a setting is wrong.
    pub fn with_partitioner(
        config: &Config,
        partitioner: impl Partitioner + 'static,
    ) -> Result<Self, Error> {
        Self::start(config, Some(Arc::new(partitioner)))
    }

    /// Validates `config` and starts a Kafka producer, which is transactional if `transactional.id`
    /// is set. `partitioner` replaces the built-in partitioning.
    fn start(config: &Config, partitioner: Option<Arc<dyn Partitioner>>) -> Result<Self, Error> {
        config.check()?;
        let mut properties = config.properties.clone();
        properties.set_default("batch.size", BATCH_SIZE);
        let mut settings = properties.producer(CLIENT_ID).map_err(Error::Invalid)?;
        settings.session.bootstrap = config.bootstrap()?;

        // A batch in flight cannot time out before its request does.
        settings.session.request_timeout_ms = settings
            .session
            .request_timeout_ms
            .min(settings.delivery_timeout_ms);
        let options = ProducerOptions {
            max_in_flight: Some(config.number("max.in.flight.requests.per.connection", 10)?),
            buffer_memory: Some(config.number("buffer.memory", 32 << 20)?),
            metadata_max_idle_ms: Some(config.number("metadata.max.idle.ms", 300_000)?),
            sticky_bytes: Some(settings.batch_size.min(STICKY_BYTES)),
            partitioner,
            partitioning: properties.partitioning().map_err(Error::Invalid)?,
            ..Default::default()
        };

        let max_block_ms = settings.max_block_ms;
        let producer = match config.get("transactional.id") {
            None => producer::Producer::new(settings, rng()),
            Some(id) => {
                let timeout_ms = config.number("transaction.timeout.ms", 60_000)?;
                let transactions = TransactionConfig {
                    transactional_id: id.into(),
                    timeout_ms,
                    uses_kip_890: true,
                };
                producer::Producer::transactional(settings, transactions, rng())
            }
        };
        let producer = producer.with_options(options);
        let sending = ProducerState {
            producer,
            deliveries: Deliveries::default(),
            unwritten: Vec::new(),
            is_ending: false,
        };

        let worker = Worker::start(config, sending)?;
        let (line, callers_in_line) = Default::default();
        Ok(Self(Arc::new(Shared {
            worker,
            max_block_ms,
            line,
            callers_in_line,
        })))
    }

    /// Takes the record at once, so records keep the order of the calls. The future tells where it
    /// was written; dropping the future does not take the record back.
    ///
    /// If `buffer.memory` is full, the record waits outside the buffer for up to `max.block.ms`. A
    /// loop that does not await its deliveries should call [`enqueue`](Self::enqueue), which
    /// applies backpressure.
    ///
    /// # Errors
    /// - [`Error::Invalid`] if the record exceeds `max.request.size`, or the producer is dropped.
    /// - [`Error::Refused`] if the broker refuses it for good, or `retries` are used up; with
    ///   `InvalidTxnState` if a transactional producer has no open transaction.
    /// - [`Error::Unreachable`] after `max.block.ms` without its partition or without memory, after
    ///   `delivery.timeout.ms`, or if the login is refused.
    ///
    /// A record that has failed may still be in the log, once, if a response was lost.
    pub fn send(&self, record: ProducerRecord) -> Delivery {
        let sent = self.0.worker.with_client(|sending, clock| {
            let producer = &mut sending.producer;
            let now = clock.now();
            let id = producer
                .try_append(now, record.borrowed())
                .unwrap_or_else(|| producer.send(now, record));
            sending.deliveries.expect(id)
        });
        sent.unwrap_or_else(Delivery::failed)
    }

    /// Waits for room in `buffer.memory`, and copies the record into its batch. This is the way to
    /// send as fast as the cluster takes records, in bounded memory.
    ///
    /// If the future is dropped before it is ready, the record is not sent.
    ///
    /// ```no_run
    /// # use ottla_kafka::{BorrowedRecord, Error, Producer, Str};
    /// # async fn example(producer: &Producer, lines: &[&str]) -> Result<(), Error> {
    /// let topic = Str::from("lines");
    /// let mut deliveries = Vec::new();
    /// for line in lines {
    ///     deliveries.push(producer.enqueue(BorrowedRecord::new(&topic, line.as_bytes())).await?);
    /// }
    /// for delivery in deliveries {
    ///     delivery.await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Unreachable`] after `max.block.ms` without room, or if the login is refused. The
    /// record is not sent then. Its other errors, those of [`send`](Self::send), come by the
    /// [`Delivery`].
    pub async fn enqueue(&self, record: BorrowedRecord<'_>) -> Result<Delivery, Error> {
        if let Some(delivery) = self.try_enqueue(record) {
            return Ok(delivery);
        }

        let give_up = self.call_deadline();
        let _counted = BufferWaitGuard::enter(&self.0.callers_in_line);
        let _first = self.0.line.lock().await;
        let enqueued = self.0.worker.until(|sending, clock| {
            sending.try_enqueue(clock, record).map(Ok).or_else(|| {
                let sentence = "buffer.memory stayed full for max.block.ms";
                clock
                    .has_passed(give_up)
                    .then(|| Err(timeout_error(sending.producer.session(), sentence)))
            })
        });
        enqueued.await
    }

    /// Copies the record into its batch without waiting. Returns `None`, and does not send the
    /// record, if `buffer.memory` is full or other callers are waiting for it.
    pub fn try_enqueue(&self, record: BorrowedRecord<'_>) -> Option<Delivery> {
        if self.0.callers_in_line.load(Ordering::Relaxed) > 0 {
            return None;
        }
        let sent = self
            .0
            .worker
            .with_client(|sending, clock| sending.try_enqueue(clock, record));
        sent.unwrap_or_else(|error| Some(Delivery::failed(error)))
    }

    /// Sends the records so far without lingering, and waits until each is written or has failed.
    /// Records that are sent meanwhile are not waited for, so it ends within `max.block.ms` and
    /// `delivery.timeout.ms`. The outcomes are in the records' [`Delivery`].
    ///
    /// # Errors
    /// [`Error::Unreachable`] if the login is refused while records are in flight.
    pub async fn flush(&self) -> Result<(), Error> {
        let end = self
            .0
            .worker
            .update_and_wake(|sending, _| sending.producer.flush_sent())?;
        self.0
            .worker
            .until(|sending, _| sending.has_settled_until(end).then_some(Ok(())))
            .await
    }

    /// Returns the memory of the records that are not yet written, as `buffer.memory` counts it.
    pub fn buffered_bytes(&self) -> usize {
        self.0
            .worker
            .with_client(|sending, _| sending.producer.buffered_bytes())
            .unwrap_or(0)
    }

    /// Returns the deadline of a call that starts now, by `max.block.ms`.
    fn call_deadline(&self) -> Instant {
        self.0.worker.now().monotonic.plus_ms(self.0.max_block_ms)
    }
}

impl ProducerState {
    /// Buffers a record for sending, and returns a handle to its delivery. If the buffer is full,
    /// it returns `None`, and has the buffered records sent without waiting for `linger.ms`.
    fn try_enqueue(&mut self, clock: &Clock, record: BorrowedRecord<'_>) -> Option<Delivery> {
        if !self.producer.has_room_for(record) {
            // Lingering would only keep the memory from being freed.
            self.producer.flush_sent();
            return None;
        }
        Some(
            self.deliveries
                .expect(self.producer.send_borrowed(clock.now(), record)),
        )
    }

    /// Tells whether every record sent before the record `end` has either been delivered or failed.
    fn has_settled_until(&self, end: RecordId) -> bool {
        self.producer.has_delivered_until(end)
            && self
                .unwritten
                .iter()
                .all(|batch| batch.ids.first() >= Some(&end))
    }

    /// Completes the futures of a batch's records with its outcome, and collects their wakers.
    fn settle(
        &mut self,
        BatchDelivery {
            ids,
            topic,
            outcome,
            ..
        }: BatchDelivery,
        wakers: &mut Vec<Waker>,
    ) {
        let outcome = outcome.map_err(|error| match error {
            DeliveryError::Refused(code) => Error::refused_for(&topic, code),
            DeliveryError::TimedOut => {
                let session = self.producer.session();
                let cause = session
                    .cluster()
                    .topics
                    .get(&topic)
                    .and_then(|known| known.error);
                let cause = cause
                    .map(|code| format!(": {}", code.message()))
                    .unwrap_or_default();
                timeout_error(
                    session,
                    &format!("{topic}: the record was not delivered in time{cause}"),
                )
            }
            error => error.into(),
        });
        self.deliveries.complete_batch(&ids, outcome, wakers);
    }
}

impl ClientMachine for ProducerState {
    fn session(&mut self) -> &mut Session {
        self.producer.session()
    }

    fn tick(&mut self, turn: &mut TickContext<'_>) -> Option<Instant> {
        // With acks=0 there is no response, so a batch is delivered once its request is written.
        let has_responses = self.producer.config().acks != 0;
        let mut settled = if turn.has_unwritten {
            Vec::new()
        } else {
            std::mem::take(&mut self.unwritten)
        };
        self.producer.set_congested(!self.unwritten.is_empty());
        self.producer.tick(turn.now, turn.compressors);

        for batch in self.producer.take_batch_deliveries() {
            if has_responses || batch.outcome.is_err() {
                &mut settled
            } else {
                &mut self.unwritten
            }
            .push(batch);
        }

        settled
            .into_iter()
            .for_each(|batch| self.settle(batch, turn.wakers));
        turn.awaits_writes = !self.unwritten.is_empty();
        self.producer.deadline()
    }

    fn needs_tick(&mut self) -> bool {
        self.producer.needs_tick()
    }

    fn refused(&mut self, now: Instant, sentence: &str) {
        self.producer.fail_waiting(
            now,
            &DeliveryError::Network(Failure::Disconnected(sentence.to_owned())),
        );
    }

    fn stop(&mut self, error: &Error, wakers: &mut Vec<Waker>) {
        self.deliveries.fail_all(error.clone(), wakers);
    }
}

/// A guard that counts its holder among the callers waiting for `buffer.memory`.
struct BufferWaitGuard<'a>(&'a AtomicUsize);

impl<'a> BufferWaitGuard<'a> {
    /// Counts the caller as waiting for buffer memory until the guard is dropped.
    fn enter(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for BufferWaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
