//! Running a plan: as a Streams topology, as a push query, or as a record of `INSERT VALUES`.

mod aggregation;
mod ends;
mod insert;
mod joins;
mod misfits;
mod publisher;
mod push;
pub(crate) mod row;
mod table;
mod topology;
mod truncates;
mod view;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use bytes::Bytes;
use ottla_client::{ConsumerRecord, ProducerRecord};

pub(crate) use self::aggregation::retention_ms;
pub use self::insert::Inserter;
pub(crate) use self::publisher::without_table_headers;
pub use self::push::Clock;
pub(crate) use self::push::local_task;
pub use self::push::{Change, PushQuery};
pub(crate) use self::row::fuzz_row;
pub use self::table::{Lookup, Materialization};
pub use self::topology::Job;
pub(crate) use self::topology::RESULT_STORE;
use crate::catalog::Widening;
use crate::expression::Context;
use crate::format::Registry;
use crate::{Type, Value};

/// The external services that a query uses: schema registry, clock, random seed and error log. The
/// default has no registry and no clock.
#[derive(Clone)]
pub struct Environment {
    /// The registry that has the schemas of records.
    pub registry: Option<Arc<dyn Registry>>,
    /// The wall clock, in ms since 1970.
    pub now_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The seed of `RANDOM` and `UUID`. Each instance of a query needs a different one.
    pub seed: u64,
    /// The receiver of incidents. It is called on the thread that processes the record.
    pub log: Arc<dyn Fn(Incident) + Send + Sync>,
}

/// An error in a running query: a record could not be decoded, or its processing failed.
#[derive(Clone, Debug, PartialEq)]
pub enum Incident {
    /// The record was skipped.
    Unreadable {
        /// The topic of the record.
        topic: String,
        /// The partition of the record.
        partition: i32,
        /// The offset of the record.
        offset: i64,
        /// Whether the key or the value could not be read.
        is_key: bool,
        /// The reason.
        message: String,
        /// The bytes of the unreadable key or value.
        bytes: Option<Bytes>,
    },
    /// The columns that were inferred do not cover a record. The query stops before it, and can go
    /// on after [`Catalog::widen`](crate::catalog::Catalog::widen).
    TooNarrow(Widening),
    /// An expression gave NULL for an error, or a record was late.
    Failed {
        /// The reason.
        message: String,
    },
}

impl Default for Environment {
    fn default() -> Self {
        Self {
            registry: None,
            now_ms: Arc::new(|| 0),
            seed: 0,
            log: Arc::new(|_| {}),
        }
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable {
                topic,
                partition,
                offset,
                is_key,
                message,
                ..
            } => {
                let part = if *is_key { "key" } else { "value" };
                write!(
                    f,
                    "{topic}-{partition} at offset {offset}: the {part} cannot be read: {message}"
                )
            }
            Self::TooNarrow(widening) => widening.fmt(f),
            Self::Failed { message } => f.write_str(message),
        }
    }
}

/// Converts a producer record to the consumer record that would be read from partition 0 at
/// `offset`.
pub(crate) fn to_consumer_record(record: ProducerRecord, offset: i64) -> ConsumerRecord {
    let ProducerRecord {
        topic,
        timestamp,
        key,
        value,
        headers,
        ..
    } = record;
    let timestamp = timestamp.unwrap_or(0);
    ConsumerRecord {
        topic,
        partition: 0,
        offset,
        timestamp,
        log_append_time: false,
        key,
        value,
        headers,
        leader_epoch: -1,
    }
}

/// An evaluator of a streaming query's expressions, which supplies their evaluation context and
/// logs their errors.
#[derive(Clone)]
struct Evaluator {
    environment: Environment,
    /// Counts evaluations, from a number above those of earlier runs. Sessions that merge know by
    /// it which has the latest row.
    sequence: Arc<AtomicI64>,
    /// In a push query, the bytes that expressions have made of the current record.
    made_bytes: Option<Arc<AtomicUsize>>,
    /// In a query that was widened, the types of a joined row's columns.
    row_types: Option<Arc<[Type]>>,
}

impl Evaluator {
    /// Creates the evaluator of a running query's SQL expressions, with its own copy of
    /// `environment`.
    fn new(environment: &Environment) -> Self {
        let sequence = Arc::new(((environment.now_ms)() << 20).into());
        Self {
            environment: environment.clone(),
            sequence,
            made_bytes: None,
            row_types: None,
        }
    }

    /// Calls `evaluate` with a new evaluation context, and logs the errors that it leaves there.
    /// An expression that is past a limit fails the query, since its NULL would be a wrong result.
    fn run<T>(&self, evaluate: impl FnOnce(&mut Context) -> T) -> T {
        let number = self.sequence.fetch_add(1, Ordering::Relaxed);
        let seed = self.environment.seed.wrapping_add_signed(number);
        let mut context = Context::new((self.environment.now_ms)(), seed).at_offset(number);
        let result = evaluate(&mut context);
        if let Some(error) = context.fatal.take() {
            stop_at_limit(error.to_string().trim_end_matches('.'));
        }
        context
            .take_errors()
            .into_iter()
            .for_each(|message| self.report(message));
        result
    }

    /// Gives a row that may have been stored before the query was widened the present types.
    fn widen(&self, row: &mut [Value]) {
        for (value, ty) in row
            .iter_mut()
            .zip(self.row_types.iter().flat_map(|types| &**types))
        {
            if let Some(wide) = ends::conform(value, ty) {
                *value = wide;
            }
        }
    }

    /// Logs a processing error.
    fn report(&self, message: String) {
        (self.environment.log)(Incident::Failed { message });
    }
}

/// Fails the running query for a row that is past one of its limits.
fn stop_at_limit(cause: impl fmt::Display) {
    ottla_streams::raise(format_args!(
        "{cause}. To go on, leave such rows out by a WHERE, with CREATE OR REPLACE"
    ));
}
