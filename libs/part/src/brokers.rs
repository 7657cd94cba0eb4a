//! The check of whether the part can reach any broker now.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_client::Target;
use ottla_http::Cluster;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long a check's result is cached. Probes need no login, so their rate must not decide how
/// often the brokers are asked.
const OUTCOME_LIFETIME: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// Each further broker is asked this much later, so a healthy cluster mostly sees one connection.
const NEXT_BROKER_DELAY: Duration = Duration::from_millis(100);

/// A check that some broker is reachable, with its last result.
#[derive(Debug)]
pub(crate) struct BrokerCheck {
    pub(crate) cluster: Arc<Cluster>,
    last: Mutex<LastCheck>,
}

/// The cached result of the last check that a broker is reachable, with the brokers then
/// advertised.
#[derive(Debug, Default)]
struct LastCheck {
    outcome: Option<(Instant, Result<(), String>)>,
    /// The brokers from the last response, since those of `bootstrap.servers` may be gone by now.
    advertised: Vec<Target>,
}

impl BrokerCheck {
    /// Creates a shared check of whether a broker of `cluster` is reachable, with no cached result
    /// yet.
    pub(crate) fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self { cluster, last: Mutex::default() })
    }

    /// Checks that some broker responds. The check starts at once, and continues if the future is
    /// dropped.
    pub(crate) fn check(self: &Arc<Self>) -> impl Future<Output = Result<(), String>> + use<> {
        let this = Arc::clone(self);
        let task = tokio::spawn(async move {
            let mut last = this.last.lock().await;
            if let Some((_, outcome)) =
                last.outcome.as_ref().filter(|(at, _)| at.elapsed() < OUTCOME_LIFETIME)
            {
                return outcome.clone();
            }
            let outcome = this.ask(&last.advertised).await.map(|advertised| last.advertised = advertised);
            last.outcome = Some((Instant::now(), outcome.clone()));
            outcome
        });
        async { task.await.map_err(|error| error.to_string())? }
    }

    /// Fetches the cluster's broker addresses from whichever broker answers first. Tries the
    /// `advertised` brokers and then the bootstrap servers, starting each request shortly after the
    /// previous one.
    async fn ask(&self, advertised: &[Target]) -> Result<Vec<Target>, String> {
        let (bootstrap, mut requests) = (self.cluster.bootstrap(), JoinSet::new());
        let targets = advertised.iter().chain(bootstrap.iter().filter(|target| !advertised.contains(target)));
        for (target, turn) in targets.cloned().zip(0_u32..) {
            let cluster = Arc::clone(&self.cluster);
            requests.spawn(timeout(CHECK_TIMEOUT, async move {
                sleep((NEXT_BROKER_DELAY * turn).min(CHECK_TIMEOUT / 2)).await;
                cluster.brokers_known_to(&target).await
            }));
        }
        let mut cause = "timed out".to_owned();
        while let Some(response) = requests.join_next().await {
            match response {
                Ok(Ok(Ok(advertised))) => return Ok(advertised),
                // A login error may name the part's user, and probes are not authenticated.
                Ok(Ok(Err(error))) if self.cluster.has_logins() => {
                    cause = format!("{}; see the log", error.kind());
                }
                Ok(Ok(Err(error))) => cause = error.to_string(),
                _ => {}
            }
        }
        let addresses: Vec<_> =
            bootstrap.iter().map(|target| format!("{}:{}", target.host, target.port)).collect();
        Err(format!("No broker of {} answers: {cause}.", addresses.join(",")))
    }
}
