//! Runs the lag monitor on a thread of its own, and keeps its last report.

mod links;
mod settings;
mod webhook;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ottla_base::small_map::SmallMap;
use ottla_client::Target;
use ottla_lag::{Monitor, Report, Rules};
use ottla_process::{now, warn_once};
use tokio::runtime::Handle;
use tokio::sync::watch;

pub use self::links::Connection;
use self::links::{MonitorLinks, Refresher};
pub(crate) use self::links::{OwnNode, address};
pub use self::settings::Settings;
pub(crate) use self::settings::{Endpoint, RULE_KEYS, WEBHOOK_KEYS};
use self::webhook::Webhook;

/// The name of the one cluster in Burrow's API and metrics.
pub(crate) const CLUSTER: &str = "local";
/// Requests wait for the first report until this long after the start.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(5);

/// A handle to a cluster's consumer lag monitor. The monitor's thread starts when lag is first
/// requested, or immediately if a webhook is configured.
#[derive(Debug)]
pub(crate) struct Lag {
    node: Option<i32>,
    /// The state for the monitor's thread, until that starts.
    unstarted: Mutex<Option<MonitorSetup>>,
    seen: watch::Receiver<ClusterView>,
    refresher: Option<Refresher>,
    is_stopped: Arc<AtomicBool>,
}

/// The settings, connection and output channel that the lag monitor's thread starts with.
#[derive(Debug)]
struct MonitorSetup {
    settings: Settings,
    connection: Connection,
    seen: watch::Sender<ClusterView>,
}

/// The lag monitor's latest view of the cluster.
#[derive(Debug)]
struct ClusterView {
    /// The last report, or the reason why there is none.
    report: Result<Arc<Report>, String>,
    brokers: SmallMap<i32, Target>,
    started: Option<tokio::time::Instant>,
}

impl Lag {
    /// Creates a lag monitor. `node` is the broker that it runs in, or `None` in a separate
    /// program. If `connection` is an error, nothing is monitored and that message takes the place
    /// of the reports.
    pub(crate) fn new(
        settings: Settings,
        node: Option<i32>,
        connection: Result<Connection, &str>,
    ) -> Arc<Self> {
        let why_not = connection
            .as_ref()
            .err()
            .unwrap_or(&"the groups' offsets are still being read");
        let (sender, seen) = watch::channel(ClusterView {
            report: Err((*why_not).to_owned()),
            brokers: SmallMap::new(),
            started: None,
        });
        let refresher = connection.as_ref().ok().map(Connection::refresher);
        let has_webhook = settings.webhook.is_some();
        let unstarted = Mutex::new(connection.ok().map(|connection| MonitorSetup {
            settings,
            connection,
            seen: sender,
        }));
        let lag = Arc::new(Self {
            node,
            unstarted,
            seen,
            refresher,
            is_stopped: Arc::default(),
        });
        if has_webhook {
            lag.start();
        }
        lag
    }

    /// Returns the id of the node that runs the consumer lag monitor, or `None` if the monitor runs
    /// outside a node.
    pub(crate) fn node(&self) -> Option<i32> {
        self.node
    }

    /// Returns the latest consumer lag report, waiting briefly if there is none yet. The error says
    /// why there is still none.
    pub(crate) async fn report(&self) -> Result<Arc<Report>, String> {
        self.wait_for(|seen| seen.report.is_ok()).await;
        self.last_report()
    }

    /// Waits briefly for a report that knows of all changes before this call.
    pub(crate) async fn refresh(&self) {
        self.start();
        if let Some(refresher) = &self.refresher {
            _ = tokio::time::timeout(FIRST_REPORT_WAIT, refresher.refresh()).await;
        }
    }

    /// Returns the latest consumer lag report without waiting, or the reason why there is none.
    pub(crate) fn last_report(&self) -> Result<Arc<Report>, String> {
        self.seen.borrow().report.clone()
    }

    /// Returns the brokers in the cluster's latest metadata, by id.
    pub(crate) async fn brokers(&self) -> SmallMap<i32, Target> {
        self.wait_for(|seen| !seen.brokers.is_empty()).await;
        self.seen.borrow().brokers.clone()
    }

    /// Starts the lag monitor's thread. Does nothing if it was started already or has no connection
    /// to a cluster.
    pub(crate) fn start(&self) {
        let mut unstarted = self
            .unstarted
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let Some(start) = unstarted.take() else {
            return;
        };

        start
            .seen
            .send_modify(|seen| seen.started = Some(tokio::time::Instant::now()));
        let node = self.node;
        let runtime = Handle::current();
        let is_stopped = Arc::clone(&self.is_stopped);
        let thread = std::thread::Builder::new()
            .name("lag".to_owned())
            .spawn(move || {
                let _entered = runtime.enter();
                start.run(node, &is_stopped);
            });
        if let Err(error) = thread {
            tracing::error!(target: "kafka.server", %error, "the lag of groups is not watched");
        }
    }

    /// Stops the lag monitor. Otherwise, during the node's shutdown, the monitor would see
    /// partitions disappear and raise false alarms.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Waits until the lag monitor's view of the cluster satisfies the predicate `is_there`,
    /// starting the monitor if necessary. The wait only covers startup: it ends once the monitor
    /// has run for `FIRST_REPORT_WAIT`.
    async fn wait_for(&self, is_there: impl FnMut(&ClusterView) -> bool) {
        self.start();
        let mut seen = self.seen.clone();
        let started = self.seen.borrow().started;
        if let Some(started) = started {
            _ = tokio::time::timeout_at(started + FIRST_REPORT_WAIT, seen.wait_for(is_there)).await;
        }
    }
}

impl MonitorSetup {
    /// Runs the lag monitor on this thread, publishing each report and feeding the webhook, until
    /// `is_stopped` is set.
    fn run(self, node: Option<i32>, is_stopped: &AtomicBool) {
        let mut webhook = self
            .settings
            .webhook
            .map(|(endpoint, threshold)| Webhook::start(endpoint, threshold, node));
        watch(
            self.connection,
            self.settings.rules,
            &[],
            |monitor, report, trouble| {
                if is_stopped.load(Ordering::Relaxed) {
                    return Some(());
                }

                trouble.iter().for_each(|trouble| {
                    warn_once(&format!("the lag of groups is unknown: {trouble}"));
                });
                if let (Some(webhook), Some(report)) = (&mut webhook, &report) {
                    webhook.follow(report, monitor.cluster());
                }

                self.seen.send_modify(|seen| {
                    seen.brokers.clone_from(&monitor.cluster().brokers);
                    match (report, trouble) {
                        (Some(report), _) => seen.report = Ok(Arc::new(report)),
                        (None, Some(trouble)) if seen.report.is_err() => seen.report = Err(trouble),
                        _ => {}
                    }
                });
                None
            },
        );
    }
}

/// Runs a lag monitor on this thread, calling `look` after each tick until it returns `Some`.
/// `look` gets the new lag report, if there is one. It also gets an error message while the cluster
/// is unreachable. Without `groups`, all are watched.
pub fn watch<T>(
    connection: Connection,
    rules: Rules,
    groups: &[String],
    mut look: impl FnMut(&mut Monitor, Option<Report>, Option<String>) -> Option<T>,
) -> T {
    let started = Instant::now();
    let addresses = connection.addresses();
    let mut monitor = Monitor::new(connection.bootstrap.clone(), rules).only(groups);
    let mut links = MonitorLinks::new(connection);
    let mut served = Vec::new();
    loop {
        let report = monitor.tick(now(started));
        let has_reported = report.is_some();
        let trouble = monitor.trouble().map(|failure| {
            let cause = links
                .connection_error()
                .map_or_else(|| failure.to_string(), str::to_owned);
            format!("the cluster at {addresses} cannot be reached: {cause}")
        });
        if let Some(result) = look(&mut monitor, report, trouble) {
            return result;
        }

        if has_reported {
            served.clear();
        }
        links.waiting.retain(|caller| !caller.is_closed());
        if !links.waiting.is_empty() && monitor.hasten(now(started).monotonic) {
            served.append(&mut links.waiting);
        }

        monitor
            .take_effects()
            .into_iter()
            .for_each(|effect| links.perform(effect));
        let wait = monitor
            .deadline()
            .map(|deadline| deadline - now(started).monotonic);
        for event in links.events(wait.unwrap_or(FIRST_REPORT_WAIT)) {
            monitor.handle(now(started), event);
        }
    }
}
