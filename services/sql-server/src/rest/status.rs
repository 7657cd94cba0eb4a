//! The endpoints for a server's status, health and metadata.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::Response;
use futures_util::future::join_all;
use ottla_http::Operation;
use ottla_process::now_ms;
use ottla_sql::catalog::Settings;
use serde_json::{Value as Json, json};

use super::{JSON, ok, respond};
use crate::context::Context;
use crate::error::{Code, Result};
use crate::server::Server;

/// The release of ksqlDB whose API this is. Clients choose features by it.
const VERSION: &str = "8.1.0";
/// The timeout for a health check of the brokers or of another server.
const HEALTH_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles `/info`, which reports the server's version and status, the Kafka cluster id and the
/// service id.
pub(super) async fn info(State(server): State<Arc<Server>>) -> Response {
    ok(&json!({"KsqlServerInfo": {
        "version": VERSION,
        "kafkaClusterId": server.commands.cluster_id(),
        "ksqlServiceId": server.config.service_id,
        "serverStatus": "RUNNING",
    }}))
}

/// Handles `/healthcheck`. The server is healthy if it can read the command topic to its end in
/// time.
pub(super) async fn health(State(server): State<Arc<Server>>) -> Response {
    let is_healthy = matches!(
        tokio::time::timeout(HEALTH_CHECK_TIMEOUT, server.commands.catch_up()).await,
        Ok(Ok(()))
    );
    let always = json!({"isHealthy": true});
    let by_brokers = json!({"isHealthy": is_healthy});
    let details = json!({"metastore": always, "kafka": by_brokers, "commandRunner": always});
    let status = if is_healthy {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    respond(
        status,
        JSON,
        json!({"isHealthy": is_healthy, "details": details, "serverState": "READY"}).to_string(),
    )
}

/// Responds with the server's version and the ids of the Kafka cluster and the ksqlDB service.
pub(super) async fn metadata(State(server): State<Arc<Server>>) -> Response {
    ok(&json!({"version": VERSION, "clusterId": cluster_ids_json(&server)}))
}

/// Responds to a REST request for the ids of the Kafka cluster and of this SQL service.
pub(super) async fn cluster_id(State(server): State<Arc<Server>>) -> Response {
    ok(&cluster_ids_json(&server))
}

/// Builds the JSON object that identifies the Kafka cluster and the ksqlDB service.
fn cluster_ids_json(server: &Server) -> Json {
    let clusters = json!({"kafka-cluster": server.commands.cluster_id(), "ksql-cluster": server.config.service_id});
    json!({"scope": {"path": [], "clusters": clusters}, "id": ""})
}

/// Handles `/status`. Every command in the command topic counts as successful.
pub(super) async fn command_statuses(
    State(server): State<Arc<Server>>,
    context: Context,
) -> Result<Response> {
    context.need_on_cluster(Operation::Describe).await?;
    let statuses = Json::from_iter(
        server
            .commands
            .read()
            .ids
            .iter()
            .map(|id| (id.clone(), "SUCCESS")),
    );
    Ok(ok(&json!({"commandStatuses": statuses})))
}

/// Handles `/status/{id}`, which reports success if the command topic has that command.
pub(super) async fn command_status(
    State(server): State<Arc<Server>>,
    context: Context,
    Path(id): Path<String>,
) -> Result<Response> {
    context.need_on_cluster(Operation::Describe).await?;
    let name = id.split('/').nth(1).unwrap_or_default().trim_matches('`');
    let query = context
        .catalog
        .writers_of(name)
        .next()
        .map(|query| &query.id);

    match server
        .commands
        .read()
        .ids
        .iter()
        .any(|known| known.replace('`', "") == id.replace('`', ""))
    {
        true => Ok(ok(
            &json!({"status": "SUCCESS", "message": "The command is in the catalogue.", "queryId": query}),
        )),
        false => Err(Code::NotFound.because("Command not found")),
    }
}

/// Handles `/is_valid_property/{key}`, which responds with `true` or an error.
pub(super) async fn validate_property(Path(key): Path<String>) -> Result<Response> {
    let refusal = || Code::BadRequest.because(format!("'{key}' is no property that can be set."));
    Settings::is_known(&key)
        .then(|| ok(&true.into()))
        .ok_or_else(refusal)
}

/// Handles `/clusterStatus`, which lists the SQL servers and whether each is alive. The other
/// servers are found through the consumer groups of the persistent queries.
pub(super) async fn cluster_status(
    State(server): State<Arc<Server>>,
    context: Context,
) -> Result<Response> {
    context.need_on_cluster(Operation::Describe).await?;
    let mut hosts = BTreeSet::from([server.authority.clone()]);
    hosts.extend(
        context
            .catalog
            .queries()
            .flat_map(|query| server.persistent.hosts_of(&query.id)),
    );

    let status = async |host: String| {
        let peer = server.advertised.at(&host);
        let is_alive = match peer.request(Method::GET, "/health", &HeaderMap::new(), &Json::Null) {
            Ok(request) => {
                host == server.authority
                    || matches!(peer.call(request, HEALTH_CHECK_TIMEOUT).await, Ok((200, _)))
            }
            Err(_) => false,
        };
        let status = json!({
            "hostAlive": is_alive,
            "lastStatusUpdateMs": now_ms(),
            "activeStandbyPerQuery": {},
            "hostStoreLags": {"stateStoreLags": {}, "updateTimeMs": 0},
        });
        (host, status)
    };
    Ok(ok(
        &json!({"clusterStatus": Json::from_iter(join_all(hosts.into_iter().map(status)).await)}),
    ))
}
