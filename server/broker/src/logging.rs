//! Logging to standard error, with the loggers of `broker::loggers`, whose levels can be changed
//! while the node runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

use ottla_node::broker::denial_sentence;
use ottla_node::broker::loggers::{LOGGERS, Level, LevelChange, Levels};
use ottla_node::metrics::{Answered, OldClient};
use ottla_node::trace::TraceEvent;
pub(crate) use ottla_process::warn_once;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, reload};

/// The process's current log levels, with the handle that applies changes to them.
struct Log {
    levels: Mutex<Levels>,
    filter: reload::Handle<Targets, Registry>,
}

static LOG: OnceLock<Log> = OnceLock::new();
static WANTS_TRACES: AtomicBool = AtomicBool::new(false);

/// Starts logging at `level`, or else as `RUST_LOG` says, or else at the default levels.
pub fn start(level: Option<&str>) -> Result<(), String> {
    let directives = level
        .map(str::to_owned)
        .or_else(|| std::env::var("RUST_LOG").ok())
        .unwrap_or_default();
    let levels =
        Levels::parse(&directives).map_err(|error| format!("--log {directives}: {error}"))?;
    let (filter, handle) = reload::Layer::new(log_filter(&levels));
    let started = tracing_subscriber::registry()
        .with(filter)
        .with(ottla_http::logging::to_stderr())
        .try_init();
    started.map_err(|error| error.to_string())?;

    let log = Log {
        levels: Mutex::new(levels),
        filter: handle,
    };
    LOG.set(log)
        .map_err(|_| "the log was started already".to_owned())
}

/// Returns the current log levels.
pub fn levels() -> Levels {
    let levels = |log: &Log| {
        log.levels
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    };
    LOG.get().map(levels).unwrap_or_default()
}

/// Changes the log levels of the running process's loggers.
pub(crate) fn set_levels(changes: &[LevelChange]) {
    let Some(log) = LOG.get() else { return };
    let mut levels = log.levels.lock().unwrap_or_else(PoisonError::into_inner);
    levels.apply(changes);
    if let Err(error) = log.filter.reload(log_filter(&levels)) {
        tracing::error!(target: "kafka.server", %error, "the levels of the log could not be changed");
    }
}

/// Tells whether the current log levels enable the trace events of the node's state machines.
pub(crate) fn wants_traces() -> bool {
    WANTS_TRACES.load(Ordering::Relaxed)
}

/// Builds the `tracing` filter for the loggers' `levels`. As a side effect, sets the global flag
/// that makes the broker emit trace events, which is on if any level is debug or finer.
fn log_filter(levels: &Levels) -> Targets {
    WANTS_TRACES.store(
        levels.all().iter().any(|(_, level)| *level >= Level::Debug),
        Ordering::Relaxed,
    );
    let mut targets = Targets::new();
    for (logger, level) in levels.all() {
        let filter = match level {
            Level::Fatal | Level::Error => LevelFilter::ERROR,
            Level::Warn => LevelFilter::WARN,
            Level::Info => LevelFilter::INFO,
            Level::Debug => LevelFilter::DEBUG,
            Level::Trace => LevelFilter::TRACE,
        };
        targets = if LOGGERS.contains(&logger) {
            targets.with_target(logger, filter)
        } else {
            targets.with_default(filter)
        };
    }
    targets
}

/// Logs a trace event. Faults and recoveries are warnings or errors; routine events are logged at
/// debug or trace level.
pub fn happened(event: &TraceEvent) {
    match event {
        TraceEvent::StorageFailed { path, reason } => {
            tracing::error!(target: "kafka.log", "{path} does not serve: {reason}");
        }
        TraceEvent::DiskFull {
            path,
            is_full: true,
        } => tracing::error!(
            target: "kafka.log", "{path}: the disk is full: reads go on, writes are refused until there is room"
        ),
        TraceEvent::DiskFull {
            path,
            is_full: false,
        } => {
            tracing::warn!(target: "kafka.log", "{path}: there is room again");
        }
        TraceEvent::LogRecovered {
            partition,
            log_end_offset,
            truncated_bytes,
            reason,
        } => tracing::warn!(
            target: "kafka.log",
            "{partition}: {truncated_bytes} bytes were cut off, it ends at offset {log_end_offset} now: {reason}"
        ),
        TraceEvent::ReplicaSetAside { partition, path } => tracing::warn!(
            target: "kafka.log",
            "{partition}: the metadata does not know this replica, or it was there twice; its directory is {path} now"
        ),
        TraceEvent::GroupTooLarge {
            group,
            bytes,
            bytes_max,
        } => warn_once(&format!(
            "the group {group} cannot be stored, so its members get errors: it needs {bytes} bytes, and \
             max.message.bytes of __consumer_offsets is {bytes_max}. Raise that by: ottla kafka-configs \
             --alter --topic __consumer_offsets --add-config max.message.bytes={}",
            bytes.saturating_mul(2).next_power_of_two()
        )),
        TraceEvent::RecordsMayBeMissing { path, reason } => {
            tracing::warn!(target: "kafka.log", "{path} may lack records: {reason}");
        }
        TraceEvent::PartitionUncleanable { partition, reason } => {
            tracing::warn!(target: "kafka.log", "{partition} cannot be compacted: {reason}");
        }
        TraceEvent::TopicNotCreated {
            topic,
            error,
            reason,
        } => {
            warn_once(&format!(
                "Auto topic creation failed for {topic} with error '{error}': {reason}"
            ));
        }
        TraceEvent::NodeRefused { reason } => warn_once(reason),
        TraceEvent::ZnodeSetAside { from, to } => tracing::warn!(
            target: "kafka.server",
            "the znode {from} was stored by an earlier release and never had an effect. It is {to} now: to \
             apply it, write it again with kafka-acls or kafka-configs"
        ),
        TraceEvent::AccessDenied {
            principal,
            host,
            api,
            lacks,
        } => {
            log_denial(&denial_sentence(principal, host, *api, lacks));
        }
        TraceEvent::SegmentRolled { .. } | TraceEvent::LogCleaned { .. } => {
            tracing::debug!(target: "kafka.log", "{event:?}");
        }
        TraceEvent::RecordsAppended { .. }
        | TraceEvent::HighWatermarkAdvanced { .. }
        | TraceEvent::LogStartOffsetAdvanced { .. } => {
            tracing::trace!(target: "kafka.log", "{event:?}");
        }
        TraceEvent::RequestReceived { .. } | TraceEvent::ResponseSent { .. } => {
            tracing::trace!(target: "kafka.request.logger", "{event:?}");
        }
        TraceEvent::ConnectionClosed { .. } => {
            tracing::debug!(target: "kafka.network", "{event:?}");
        }
        TraceEvent::PartitionServed { .. } | TraceEvent::PartitionRemoved { .. } => {
            tracing::debug!(target: "state.change.logger", "{event:?}");
        }
        TraceEvent::GroupChanged { .. } | TraceEvent::OffsetCommitted { .. } => {
            tracing::debug!(target: "kafka.coordinator.group", "{event:?}");
        }
        TraceEvent::MetadataPublished { .. } => {
            tracing::debug!(target: "kafka.controller", "{event:?}");
        }
    }
}

/// Logs a failed login or a denied request. Outsiders can cause these, so beyond twenty a second
/// they are logged at debug level, and control characters are replaced.
pub(crate) fn log_denial(sentence: &str) {
    const LINES_MAX: u32 = 20;
    static SAID: Mutex<(i64, u32)> = Mutex::new((0, 0));
    let second = ottla_process::now_ms() / 1_000;
    let sentence = sentence.replace(char::is_control, "?");
    let mut said = SAID.lock().unwrap_or_else(PoisonError::into_inner);
    *said = (second, if said.0 == second { said.1 + 1 } else { 1 });
    if said.1 <= LINES_MAX {
        tracing::info!(target: "kafka.network", "{sentence}");
    } else {
        tracing::debug!(target: "kafka.network", "{sentence}");
    }
}

/// Logs a warning that a client uses an API version which Ottla serves but Apache Kafka 4 has
/// removed.
pub(crate) fn old_client(client: &OldClient) {
    let OldClient {
        client_id,
        software: (name, release),
        address,
        api,
        version,
    } = client;
    let client_id = client_id.escape_debug();
    tracing::warn!(
        target: "kafka.network",
        "old client \"{client_id}\" (software {name}, version {release}) at {address} uses {api} v{version}: \
         it is served here, Apache Kafka 4 would refuse it"
    );
}

/// Writes a completed request's API, version, size and duration to the request log, at debug level.
pub(crate) fn answered(connection: u64, request: &Answered) {
    let Answered {
        api,
        version,
        took_us,
        request_bytes,
        ..
    } = request;
    let api = api.name();
    tracing::debug!(target: "kafka.request.logger", connection, api, version, request_bytes, took_us, "answered");
}

/// Makes a panic on any thread log itself and exit the process. A panic is a broken invariant, so
/// nothing may mark the shutdown as clean afterwards.
pub(crate) fn end_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        let backtrace = std::backtrace::Backtrace::force_capture();
        tracing::error!(target: "kafka.server", "broken invariant: {panic}\n{backtrace}");
        std::process::exit(EXIT_BROKEN);
    }));
}

/// Exit code of a node that could not go on.
pub(crate) const EXIT_BROKEN: i32 = 70;
