//! The check of whether the part can reach any broker now.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_client::Target;
use ottla_http::{BrokerConnection, Cluster};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// How long a check's result is cached. Probes need no login, so their rate must not decide how
/// often the brokers are asked.
const OUTCOME_LIFETIME: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// New connections are opened once the kept one has failed, or has been silent for this long.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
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
    /// The connection that gave the last response. It is kept because a busy machine may be unable
    /// to finish several TLS handshakes and SCRAM logins within the timeout.
    connection: Option<BrokerConnection>,
}

impl BrokerCheck {
    /// Creates a shared check of whether a broker of `cluster` is reachable, with no cached result
    /// yet.
    pub(crate) fn new(cluster: Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            last: Mutex::default(),
        })
    }

    /// Checks that some broker responds. The check starts at once, and continues if the future is
    /// dropped.
    pub(crate) fn check(self: &Arc<Self>) -> impl Future<Output = Result<(), String>> + use<> {
        let this = Arc::clone(self);
        let task = tokio::spawn(async move {
            let mut last = this.last.lock().await;
            if let Some((_, outcome)) = last
                .outcome
                .as_ref()
                .filter(|(at, _)| at.elapsed() < OUTCOME_LIFETIME)
            {
                return outcome.clone();
            }
            let outcome = this.ask(&mut last).await;
            last.outcome = Some((Instant::now(), outcome.clone()));
            outcome
        });
        async { task.await.map_err(|error| error.to_string())? }
    }

    /// Stores the cluster's broker addresses from whichever broker answers first. Tries the kept
    /// connection, the advertised brokers and then the bootstrap servers, starting each request
    /// shortly after the previous one.
    async fn ask(&self, last: &mut LastCheck) -> Result<(), String> {
        let bootstrap = self.cluster.bootstrap();
        let mut requests = JoinSet::new();
        if let Some(kept) = last.connection.take() {
            requests.spawn(timeout(
                RECONNECT_DELAY + CHECK_TIMEOUT,
                fetch_brokers(kept),
            ));
            if let Ok(Some(Ok(Ok(Ok(found))))) =
                timeout(RECONNECT_DELAY, requests.join_next()).await
            {
                *last = found;
                return Ok(());
            }
        }

        let advertised = &last.advertised;
        let targets = advertised.iter().chain(
            bootstrap
                .iter()
                .filter(|target| !advertised.contains(target)),
        );

        for (target, turn) in targets.cloned().zip(0_u32..) {
            let cluster = Arc::clone(&self.cluster);
            requests.spawn(timeout(CHECK_TIMEOUT, async move {
                sleep((NEXT_BROKER_DELAY * turn).min(CHECK_TIMEOUT / 2)).await;
                let connection = cluster.connect(&target).await?;
                fetch_brokers(connection).await
            }));
        }

        let mut cause = "timed out".to_owned();
        while let Some(response) = requests.join_next().await {
            match response {
                Ok(Ok(Ok(found))) => {
                    *last = found;
                    return Ok(());
                }
                // A login error may name the part's user, and probes are not authenticated.
                Ok(Ok(Err(error))) if self.cluster.has_logins() => {
                    cause = format!("{}; see the log", error.kind());
                }
                Ok(Ok(Err(error))) => cause = error.to_string(),
                _ => {}
            }
        }

        let addresses: Vec<_> = bootstrap
            .iter()
            .map(|target| format!("{}:{}", target.host, target.port))
            .collect();
        Err(format!(
            "No broker of {} answers: {cause}.",
            addresses.join(",")
        ))
    }
}

/// Asks for the brokers on a connection, and returns both for the next check.
async fn fetch_brokers(mut connection: BrokerConnection) -> io::Result<LastCheck> {
    let advertised = connection.brokers().await?;
    Ok(LastCheck {
        outcome: None,
        advertised,
        connection: Some(connection),
    })
}

#[cfg(test)]
mod tests {
    use ottla_auth::Keys;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Responds to one Metadata request of version 4, with no brokers and no topics.
    async fn respond(stream: &mut TcpStream) {
        let mut request = vec![0; usize::try_from(stream.read_u32().await.unwrap()).unwrap()];
        stream.read_exact(&mut request).await.unwrap();
        stream.write_u32(22).await.unwrap();
        stream.write_all(&[0; 22]).await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_is_kept_until_it_is_closed_or_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut keys = Keys::default();
        keys.set(
            "bootstrap.servers",
            &listener.local_addr().unwrap().to_string(),
            "test",
        );

        let broker = tokio::spawn(async move {
            let (mut closed, _) = listener.accept().await.unwrap();
            respond(&mut closed).await;
            drop(closed);
            let (mut silent, _) = listener.accept().await.unwrap();
            respond(&mut silent).await;
            let (mut kept, _) = listener.accept().await.unwrap();
            drop(listener);
            respond(&mut kept).await;
            respond(&mut kept).await;
        });
        let check = BrokerCheck::new(Arc::new(Cluster::new(&keys).unwrap()));
        let mut last = LastCheck::default();

        for case in [
            "first",
            "after a close",
            "after silence",
            "without a new connection",
        ] {
            assert_eq!(check.ask(&mut last).await, Ok(()), "{case}");
        }
        broker.await.unwrap();
        check.ask(&mut last).await.unwrap_err();
    }
}
