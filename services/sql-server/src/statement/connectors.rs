//! The statements for connectors, which are calls of Connect's REST API with the caller's login.

use std::time::Duration;

use axum::http::{Method, header};
use ottla_http::{LocalCaller, Operation};
use ottla_sql::entity::{items, text, warning};
use ottla_sql::syntax::{Literal, Property};
use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::error::{Code, Result};

/// Connect itself gives up after 90 s.
const PATIENCE: Duration = Duration::from_secs(100);

/// Executes `CREATE SOURCE CONNECTOR` or `CREATE SINK CONNECTOR` through Connect's REST API. It
/// requires Alter permission on the cluster.
pub(super) async fn create(
    context: &Context,
    name: &str,
    is_source: bool,
    if_not_exists: bool,
    properties: &[Property],
) -> Result<Json> {
    context.need_on_cluster(Operation::Alter).await?;
    let config = Json::from_iter(
        properties
            .iter()
            .map(|property| (property.key.text.clone(), literal(&property.value))),
    );

    if call(context, Method::GET, &path(name), &Json::Null)
        .await?
        .is_some()
    {
        let sentence = format!("Connector {name} already exists");
        return if if_not_exists {
            Ok(warning(&sentence))
        } else {
            Err(Code::BadStatement.because(sentence))
        };
    }

    let plugins = get(context, "/connector-plugins").await?;
    let other_kind = if is_source { "sink" } else { "source" };
    if items(&plugins)
        .any(|plugin| plugin["class"] == config["connector.class"] && plugin["type"] == other_kind)
    {
        let sentence = format!(
            "{} is a {other_kind} connector.",
            text(&config["connector.class"])
        );
        return Err(Code::BadStatement.because(sentence));
    }

    let info = call(
        context,
        Method::POST,
        "/connectors",
        &json!({"name": name, "config": config}),
    )
    .await?;
    Ok(json!({"@type": "connector_info", "info": info.ok_or_else(|| connector_not_found(name))?}))
}

/// Executes `DROP CONNECTOR`, which requires Alter on the cluster. With `if_exists`, a missing
/// connector gives a warning instead of an error.
pub(super) async fn drop(context: &Context, name: &str, if_exists: bool) -> Result<Json> {
    context.need_on_cluster(Operation::Alter).await?;
    match call(context, Method::DELETE, &path(name), &Json::Null).await? {
        Some(_) => Ok(json!({"@type": "drop_connector", "connectorName": name})),
        None if if_exists => Ok(warning(&connector_not_found(name).message)),
        None => Err(connector_not_found(name)),
    }
}

/// Builds the response to `SHOW CONNECTORS` from Kafka Connect's REST API. `sources` and `sinks`
/// select which kinds of connector are listed.
pub(super) async fn list(context: &Context, sources: bool, sinks: bool) -> Result<Json> {
    // A connector without a status, as a new one is, is left out of a list of statuses.
    let all = get(context, "/connectors?expand=info").await?;
    let statuses = get(context, "/connectors?expand=status").await?;
    let listed = all
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(name, connector)| {
            let status = &statuses[name]["status"];
            let kind = &connector["info"]["type"];
            let running = items(&status["tasks"])
                .filter(|task| task["state"] == "RUNNING")
                .count();
            let tasks = items(&status["tasks"]).count();
            let state = match text(&status["connector"]["state"]) {
                state if state == "RUNNING" && running == 0 && tasks > 0 => "WARNING".to_owned(),
                state if state.is_empty() => "UNASSIGNED".to_owned(),
                state => state,
            };
            let state = format!("{state} ({running}/{tasks} tasks RUNNING)");
            let class = &connector["info"]["config"]["connector.class"];
            ((sources || kind == "sink") && (sinks || kind == "source"))
                .then(|| json!({"name": name, "type": kind, "className": class, "state": state}))
        });
    Ok(json!({"@type": "connector_list", "connectors": Json::from_iter(listed)}))
}

/// Fetches the connector plugins from Kafka Connect, and returns them as a `connector_plugins_list`
/// response.
pub(super) async fn plugins(context: &Context) -> Result<Json> {
    let plugins = get(context, "/connector-plugins").await?;
    let plugins = items(&plugins).map(
        |plugin| json!({"className": plugin["class"], "type": plugin["type"], "version": plugin["version"]}),
    );
    Ok(json!({"@type": "connector_plugins_list", "connectorsPlugins": Json::from_iter(plugins)}))
}

/// Builds the response to `DESCRIBE CONNECTOR` from the class, status and topics that Kafka Connect
/// reports.
pub(super) async fn describe(context: &Context, name: &str) -> Result<Json> {
    let part = async |part| {
        call(
            context,
            Method::GET,
            &format!("{}{part}", path(name)),
            &Json::Null,
        )
        .await
    };
    let (info, status) = part("")
        .await?
        .zip(part("/status").await?)
        .ok_or_else(|| connector_not_found(name))?;

    // A worker may have been told not to track topics.
    let topics = part("/topics").await.ok().flatten().unwrap_or_default();
    Ok(json!({
        "@type": "connector_description",
        "connectorClass": info["config"]["connector.class"],
        "status": status,
        "sources": [],
        "topics": Json::from_iter(items(&topics[name]["topics"]).cloned()),
    }))
}

/// Fetches JSON from a `path` that every Kafka Connect server has. A 404 is therefore reported as a
/// wrong `ksql.connect.url`.
async fn get(context: &Context, path: &str) -> Result<Json> {
    let found = call(context, Method::GET, path, &Json::Null).await?;
    found.ok_or_else(|| {
        Code::Server.because("ksql.connect.url is not the address of Kafka Connect.")
    })
}

/// Sends a request to Connect. Returns `None` for the status 404.
async fn call(context: &Context, method: Method, path: &str, body: &Json) -> Result<Option<Json>> {
    let access = context.require_server()?;
    let connect = &access.server.config.connect;
    let mut headers = access.headers.clone();
    if !headers.contains_key(header::FORWARDED) && !method.is_safe() {
        headers.extend(access.caller.local().map(LocalCaller::header));
    }
    let request = connect.request(method, path, &headers, body)?;
    let answer = connect.call(request, PATIENCE).await;
    let advised =
        |error| Code::Unavailable.because(format!("Kafka Connect (ksql.connect.url): {error}"));
    let (code, body) = match answer.map_err(advised)? {
        (200..300, body) => return Ok(Some(body)),
        (404, _) => return Ok(None),
        (401 | 403, body) => (Code::Forbidden, body),
        (400..500, body) => (Code::BadStatement, body),
        (_, body) => (Code::Server, body),
    };
    Err(code.because(format!(
        "Kafka Connect says: {}",
        text(body.get("message").unwrap_or(&body))
    )))
}

/// Returns the percent-encoded path of a connector in Connect's REST API.
fn path(name: &str) -> String {
    format!(
        "/connectors/{}",
        percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC)
    )
}

/// Builds the error for a connector that does not exist.
fn connector_not_found(name: &str) -> crate::error::Error {
    Code::BadStatement.because(format!("Connector {name} does not exist."))
}

/// Converts a SQL literal to a connector configuration value, which is a JSON string or null.
fn literal(value: &Literal) -> Json {
    match value {
        Literal::Null => Json::Null,
        Literal::String(text) => text.as_str().into(),
        Literal::Boolean(flag) => flag.to_string().into(),
        other => other.to_string().into(),
    }
}
