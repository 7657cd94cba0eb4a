//! A part's log, to standard error.

use std::io::{IsTerminal as _, stderr};
use std::sync::OnceLock;

use ottla_text::terminal::escape;
use tracing::Subscriber;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Layer, Registry, fmt, reload};

/// Libraries that log routine events at the level `info`, and so are limited to warnings.
const QUIET: [&str; 3] = ["fjall", "lsm_tree", "tokio_postgres"];

static FILTER: OnceLock<reload::Handle<Targets, Registry>> = OnceLock::new();

/// Starts logging as `RUST_LOG` says, or else at `info`.
pub fn start() -> Result<(), String> {
    let directives = std::env::var("RUST_LOG")
        .ok()
        .filter(|directives| !directives.is_empty());
    let directives = directives.as_deref().unwrap_or("info");
    let given: Targets = directives
        .parse()
        .map_err(|error| format!("RUST_LOG={directives}: {error}"))?;
    let targets = Targets::new()
        .with_default(given.default_level().unwrap_or(LevelFilter::INFO))
        .with_targets(QUIET.map(|library| (library, LevelFilter::WARN)))
        .with_target("audit", LevelFilter::INFO)
        .with_targets(given);
    let (filter, handle) = reload::Layer::new(targets);
    FILTER.get_or_init(|| handle);

    tracing_subscriber::registry()
        .with(filter)
        .with(to_stderr())
        .try_init()
        .map_err(|error| error.to_string())
}

/// Returns the layer that writes each event to standard error as one line. Line breaks and control
/// characters are escaped, since a message may quote a name that a client has chosen.
pub fn to_stderr<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let fields = fmt::format::debug_fn(|line, field, value| {
        if field.name() != "message" {
            write!(line, "{field}=")?;
        }
        line.write_str(&escape(&format!("{value:?}")))
    });
    fmt::layer()
        .fmt_fields(fields.delimited(" "))
        .with_writer(stderr)
        .with_ansi(stderr().is_terminal())
}

/// Sets the log level of all logging targets whose names begin with `target`. With `None`, sets the
/// default level instead.
pub fn set_level(target: Option<&str>, level: LevelFilter) {
    let Some(filter) = FILTER.get() else { return };
    // This fails only if the subscriber is gone, and the global one never is.
    _ = filter.modify(|targets| {
        *targets = match target {
            Some(target) => targets.clone().with_target(target, level),
            None => targets.clone().with_default(level),
        };
    });
}
