//! A plugin's context: the worker's environment, and a task's requests to the worker.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::host::{ConsumedRecord, Notices, TopicInfo};
use crate::pipeline::{Failure, Stage};
use crate::{
    Boundary, Error, ErrorKind, Fields, Files, Properties, Result, SinkRecord, SourceOffset, TopicPartition,
    locked,
};

/// The time of day.
pub trait Clock: Debug + Send + Sync {
    /// Milliseconds since 1970.
    fn now_ms(&self) -> i64;
}

/// A clock that its owner sets.
impl Clock for AtomicI64 {
    fn now_ms(&self) -> i64 {
        self.load(Ordering::Relaxed)
    }
}

/// The settings and services that all plugins of a worker share.
#[derive(Clone, Debug)]
pub struct Environment {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) worker: Arc<Properties>,
}

impl Environment {
    /// `worker` is the worker's file, whose converters serve the connectors that name none.
    pub fn new(clock: Arc<dyn Clock>, files: Arc<dyn Files>, worker: Properties) -> Self {
        Self { clock, files, worker: Arc::new(worker) }
    }
}

/// The surroundings of one connector or task. Clones share them, also across threads.
#[derive(Clone, Debug)]
pub struct Context(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    environment: Environment,
    connector: String,
    task: usize,
    stopping: AtomicBool,
    tolerates_errors: AtomicBool,
    /// By the text of the partition, in which the keys are sorted.
    offsets: Mutex<BTreeMap<String, SourceOffset>>,
    requests: Mutex<Vec<Request>>,
    notices: Mutex<Notices>,
    topics: Mutex<BTreeMap<TopicPartition, TopicInfo>>,
}

/// A request that a task made during a call. The pipeline acts on it when the call returns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Request {
    SaveOffset(SourceOffset),
    EndTransaction(Boundary),
    Seek(TopicPartition, i64),
    Pause(TopicPartition),
    Resume(TopicPartition),
    Commit,
    /// In milliseconds.
    Backoff(i64),
    #[serde(skip)]
    Report(Arc<ConsumedRecord>, Failure),
    /// Of a record that a JAR has made itself, and that has no bytes yet.
    #[serde(skip)]
    #[cfg_attr(not(feature = "native"), expect(dead_code, reason = "only a JAR reports a copy"))]
    ReportCopy(Box<SinkRecord>, Failure),
}

impl Context {
    /// The context of the task `task` of `connector`, which has these stored offsets.
    pub fn new(environment: Environment, connector: &str, task: usize, offsets: &[SourceOffset]) -> Self {
        let context = Self(Arc::new(Shared {
            environment,
            connector: connector.to_owned(),
            task,
            stopping: AtomicBool::new(false),
            tolerates_errors: AtomicBool::new(false),
            offsets: Mutex::default(),
            requests: Mutex::default(),
            notices: Mutex::default(),
            topics: Mutex::default(),
        }));
        context.store(offsets);
        context
    }

    /// The connector's name.
    pub fn connector(&self) -> &str {
        &self.0.connector
    }

    /// The task's number, from 0.
    pub fn task(&self) -> usize {
        self.0.task
    }

    /// Milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.0.environment.clock.now_ms()
    }

    /// The worker's files.
    pub fn files(&self) -> &dyn Files {
        &*self.0.environment.files
    }

    /// The worker's own settings.
    pub fn worker(&self) -> &Properties {
        &self.0.environment.worker
    }

    /// Whether the worker waits for the current call to return, to stop the task.
    pub fn is_stopping(&self) -> bool {
        self.0.stopping.load(Ordering::Relaxed)
    }

    /// For a source: the saved offset of a partition, which is an object written with
    /// [`json!`](crate::json).
    pub fn offset(&self, partition: &serde_json::Value) -> Option<Fields> {
        locked(&self.0.offsets).get(&partition.to_string())?.offset.clone()
    }

    /// For a source: all saved offsets of the connector.
    pub fn offsets(&self) -> Vec<SourceOffset> {
        locked(&self.0.offsets).values().cloned().collect()
    }

    /// For a source: an offset without a record. It is saved once all records polled so far are in
    /// Kafka, those of the current poll included.
    pub fn save_offset(&self, offset: SourceOffset) {
        self.request(Request::SaveOffset(offset));
    }

    /// For a source: ends the transaction after the records of the current poll, even if it has
    /// none. It counts only where `transaction.boundary=connector`.
    pub fn end_transaction(&self, boundary: Boundary) {
        self.request(Request::EndTransaction(boundary));
    }

    /// For a sink: the next record of `partition` is to be that at `offset`.
    pub fn seek(&self, partition: &TopicPartition, offset: i64) {
        self.request(Request::Seek(partition.clone(), offset));
    }

    /// For a sink: no more is fetched of `partition` until it is resumed.
    pub fn pause(&self, partition: &TopicPartition) {
        self.request(Request::Pause(partition.clone()));
    }

    /// For a sink: undoes [`pause`](Self::pause).
    pub fn resume(&self, partition: &TopicPartition) {
        self.request(Request::Resume(partition.clone()));
    }

    /// For a sink: offsets are to be committed now, not at the next interval.
    pub fn request_commit(&self) {
        self.request(Request::Commit);
    }

    /// For a sink: the pause before the put that is about to fail is tried again.
    pub fn back_off(&self, pause: Duration) {
        self.request(Request::Backoff(pause.as_millis().try_into().unwrap_or(i64::MAX)));
    }

    /// For a sink: a record cannot be written. With `errors.tolerance=all` it is skipped, and goes
    /// to the dead letter queue if there is one. Otherwise this fails, the task is to return that
    /// error, and its status names the record's place.
    pub fn report(&self, record: &SinkRecord, error: Error) -> Result<()> {
        let consumed = record.consumed.clone().unwrap_or_else(|| {
            Arc::new(ConsumedRecord::empty(record.original_partition.clone(), record.original_offset))
        });
        let error = Error { kind: ErrorKind::Record, ..error };
        let failure =
            Failure { stage: Stage::TaskPut, class: String::new(), error: error.clone(), exception: None };
        self.request(Request::Report(consumed, failure));
        if self.tolerates_errors() { Ok(()) } else { Err(error) }
    }

    /// Whether `errors.tolerance=all`.
    pub fn tolerates_errors(&self) -> bool {
        self.0.tolerates_errors.load(Ordering::Relaxed)
    }

    /// Shows sentences in the status, in place of earlier ones on this subject; `None` removes
    /// those. Anyone who may read the status sees them, so they must not quote a record.
    #[doc(hidden)]
    pub fn warn(&self, subject: &str, text: impl Into<Option<String>>) {
        self.notices().warnings.insert(subject.to_owned(), text.into());
    }

    /// Adds to a counter of the status and the metrics.
    #[doc(hidden)]
    pub fn count(&self, name: &'static str, increment: u64) {
        *self.notices().counts.entry(name).or_default() += increment;
    }

    #[doc(hidden)]
    pub fn notices(&self) -> MutexGuard<'_, Notices> {
        locked(&self.0.notices)
    }

    /// For a sink: the topic of an open partition.
    #[doc(hidden)]
    pub fn topic(&self, partition: &TopicPartition) -> TopicInfo {
        locked(&self.0.topics).get(partition).cloned().unwrap_or_default()
    }

    pub(crate) fn topics(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, TopicInfo>> {
        locked(&self.0.topics)
    }

    pub(crate) fn set_tolerates_errors(&self, tolerates: bool) {
        self.0.tolerates_errors.store(tolerates, Ordering::Relaxed);
    }

    #[cfg(feature = "native")]
    pub(crate) fn set_stopping(&self) {
        self.0.stopping.store(true, Ordering::Relaxed);
    }

    pub(crate) fn store(&self, offsets: &[SourceOffset]) {
        let mut stored = locked(&self.0.offsets);
        for offset in offsets {
            let partition = serde_json::Value::Object(offset.partition.clone()).to_string();
            match offset.offset {
                Some(_) => stored.insert(partition, offset.clone()),
                None => stored.remove(&partition),
            };
        }
    }

    pub(crate) fn request(&self, request: Request) {
        locked(&self.0.requests).push(request);
    }

    pub(crate) fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut locked(&self.0.requests))
    }
}
