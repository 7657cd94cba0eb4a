//! Posts the notices of incidents to `ottla.lag.webhook.url`, in order. Redirects are not followed.

use std::io;
use std::time::Duration;

use axum::http::{Request, StatusCode, header};
use bytes::Bytes;
use ottla_base::backoff::Backoff;
use ottla_client::Cluster;
use ottla_lag::{Incidents, Notice, Report, Status};
use ottla_link::http_client::Client;
use ottla_process::tasks::spawn;
use ottla_process::warn_once;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::{CLUSTER, Endpoint};

/// The most queued notices. Further ones are dropped, with a warning.
const NOTICES_MAX: usize = 10_000;
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most retries of one notice.
const RETRIES: u32 = 6;
const BACKOFF: Backoff = Backoff::from_ms(1_000, 32_000);

/// A notifier that tracks consumer lag incidents and posts their notices to
/// `ottla.lag.webhook.url`.
pub(super) struct Webhook {
    incidents: Incidents,
    queue: mpsc::Sender<Bytes>,
}

/// The JSON body of a webhook call: an incident's notice with the cluster's name and id.
#[derive(Serialize)]
struct Payload<'a> {
    cluster: &'static str,
    cluster_id: Option<&'a str>,
    #[serde(flatten)]
    notice: &'a Notice,
}

impl Webhook {
    /// Starts the task that posts consumer lag alerts to `endpoint`. An alert is raised when a
    /// group's status reaches `threshold`.
    pub(super) fn start(endpoint: Endpoint, threshold: Status, node: Option<i32>) -> Self {
        let (queue, mut queued) = mpsc::channel(NOTICES_MAX);
        spawn(async move {
            let client = Client::external(endpoint.tls.clone());
            while let Some(body) = queued.recv().await {
                if let Err(error) = deliver(&client, &endpoint, &body).await {
                    warn_once(&format!(
                        "ottla.lag.webhook.url: {endpoint:?} has not taken a notice: {error}"
                    ));
                }
            }
        });
        Self {
            incidents: Incidents::new(node, threshold),
            queue,
        }
    }

    /// Updates the consumer lag alerts from a new lag report. Each resulting notification is logged
    /// and queued for the webhook.
    pub(super) fn follow(&mut self, report: &Report, cluster: &Cluster) {
        for notice in self
            .incidents
            .follow(report, |node| cluster.brokers.contains_key(&node))
        {
            tracing::info!(target: "kafka.server", incident = notice.id, "{}", notice.text.escape_debug());
            let posted = Payload {
                cluster: CLUSTER,
                cluster_id: cluster.cluster_id.as_deref(),
                notice: &notice,
            };
            let body = serde_json::to_vec(&posted).expect("a notice has only texts as keys");
            if self.queue.try_send(body.into()).is_err() {
                warn_once(
                    "ottla.lag.webhook.url: too many notices wait, and further ones are dropped",
                );
            }
        }
    }
}

/// Posts a consumer lag notification to the webhook, retrying with backoff after network errors and
/// 5xx or 429 responses.
async fn deliver(client: &Client, endpoint: &Endpoint, body: &Bytes) -> io::Result<()> {
    let mut pauses = (0..RETRIES).map(|failures| BACKOFF.pause(failures));
    loop {
        let (error, may_pass) = match post(client, endpoint, body.clone()).await {
            Ok(status) if status.is_success() => return Ok(()),
            Ok(status) => {
                let may_pass = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
                (io::Error::other(format!("it answers {status}")), may_pass)
            }
            Err(error) => (error, true),
        };
        match pauses.next() {
            Some(pause) if may_pass => sleep(pause).await,
            _ => return Err(error),
        }
    }
}

/// Posts a JSON body to the lag webhook, and returns the response's status. Fails after `TIMEOUT`.
async fn post(client: &Client, endpoint: &Endpoint, body: Bytes) -> io::Result<StatusCode> {
    let request = Request::post(&endpoint.url).header(header::CONTENT_TYPE, "application/json");
    let request = request.body(body).map_err(io::Error::other)?;
    Ok(timeout(TIMEOUT, client.open(request)).await??.status())
}
