//! A part's process: its runtime, its shutdown and its own metrics.

use std::sync::{LazyLock, OnceLock};

use ottla_process::now_ms;
use ottla_process::tasks::BoxFuture;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use crate::Metrics;

/// The stack size of threads. It fits the deepest schema, value and statement, even in a debug
/// build.
const STACK_BYTES: usize = 16 << 20;

static IS_SHUTTING_DOWN: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);
/// Called once `/ready` has succeeded, with whether callers have to log in. A supervisor's child
/// sets it before it starts.
pub static ON_READY: OnceLock<fn(bool)> = OnceLock::new();
static STARTED_MS: LazyLock<i64> = LazyLock::new(now_ms);

/// Runs a server's work to its end. The first Ctrl-C or SIGTERM requests a [`shutdown`], and a
/// second one abandons the work with an error.
pub fn run(
    threads: &mut Builder,
    work: impl Future<Output = Result<(), String>>,
) -> Result<(), String> {
    LazyLock::force(&STARTED_MS);
    raise_descriptor_limit();
    let runtime = runtime(threads)?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            // Signals are polled first, so that their handlers are installed before a port opens.
            biased;
            outcome = handle_signals() => outcome,
            outcome = work => outcome,
        }
    });

    // A DNS lookup may hang, so the runtime's threads are not awaited.
    runtime.shutdown_background();
    outcome
}

/// Raises the limit of open files as far as the system allows. Each connection and each open
/// segment needs one.
pub fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit });
    // macOS has no hard limit, yet refuses more than its OPEN_MAX.
    _ = raise(limit.maximum).or_else(|_| raise(limit.current.max(Some(10_240))));
}

/// Builds a Tokio runtime with I/O and timers enabled, and thread stacks of `STACK_BYTES`.
pub fn runtime(threads: &mut Builder) -> Result<Runtime, String> {
    let built = threads.enable_all().thread_stack_size(STACK_BYTES).build();
    built.map_err(|error| format!("no thread can be started: {error}"))
}

/// Requests a graceful shutdown of the process. Repeating this is harmless, and forcing an
/// immediate exit still takes two termination signals.
pub fn request_shutdown() {
    IS_SHUTTING_DOWN.send_replace(true);
}

/// Waits until a shutdown has been requested.
pub async fn shutdown() {
    _ = IS_SHUTTING_DOWN.subscribe().wait_for(|is_so| *is_so).await;
}

/// Runs `work`, or drops it and returns `None` if a shutdown is requested first.
pub async fn until_shutdown<T>(work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = shutdown() => None,
        outcome = work => Some(outcome),
    }
}

/// Requests a shutdown at the first SIGINT or SIGTERM, and returns an error at the second.
fn handle_signals() -> BoxFuture<'static, Result<(), String>> {
    Box::pin(async move {
        let listen =
            |kind| signal(kind).map_err(|error| format!("signals cannot be handled: {error}"));
        let mut interrupt = listen(SignalKind::interrupt())?;
        let mut terminate = listen(SignalKind::terminate())?;
        for _ in 0..2 {
            tokio::select! {
                _ = interrupt.recv() => request_shutdown(),
                _ = terminate.recv() => request_shutdown(),
            }
        }
        Err("a second signal has cut the shutdown short: not all offsets may be saved".to_owned())
    })
}

/// Formats Prometheus's standard process metrics, such as CPU time and memory. A metric gets no
/// value if the operating system does not report it.
pub(crate) fn metrics() -> String {
    let mut metrics = Metrics::default();
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu_seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    metrics.counter(
        "process_cpu_seconds_total",
        "CPU time of the process in seconds.",
        cpu_seconds,
    );

    let pages = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let bytes = |column| {
        Some(pages.split(' ').nth(column)?.parse::<f64>().ok()? * rustix::param::page_size() as f64)
    };
    let open = std::fs::read_dir("/dev/fd")
        .ok()
        .map(|files| files.count() as f64);
    let limit = getrlimit(Resource::Nofile)
        .current
        .map(|limit| limit as f64);

    for (name, help, value) in [
        (
            "process_virtual_memory_bytes",
            "Virtual memory of the process.",
            bytes(0),
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory of the process.",
            bytes(1),
        ),
        ("process_open_fds", "Files and sockets that are open.", open),
        (
            "process_max_fds",
            "The limit of open files and sockets.",
            limit,
        ),
        (
            "process_start_time_seconds",
            "The start, in seconds since 1970.",
            Some(*STARTED_MS as f64 / 1e3),
        ),
    ] {
        metrics.gauges(name, help, value.map(|value| (Vec::new(), value)));
    }
    metrics.into_text()
}
