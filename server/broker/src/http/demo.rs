//! `/console/api/demo`: sample orders through all parts, for `ottla demo` and the console's button.
//!
//! The demo is the folder `server/demo`, which a child process applies. Each step is a request to a
//! part with the visitor's own login. The demo knows its connectors by a mark and its query by its
//! text. A topic is the demo's only while one of those uses it.

use std::io;
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, Response, StatusCode};
use ottla_process::tasks::spawn;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::oneshot;

use super::console::{ConsoleState, Error, json};
use super::parts::{self, DEMO_RELAY};
use super::rights::Rights;

const SOURCE: &str = "ottla-demo-shop";
const SINK: &str = "ottla-demo-billing";
const ORDERS: &str = "ottla_demo_orders";
const SALES: &str = "ottla_demo_sales";
const MARK: &str = "ottla.demo.version";
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// A client that sets up or removes the demo with the requesting user's credentials.
struct Demo {
    console: Arc<ConsoleState>,
    rights: Rights,
    headers: HeaderMap,
}

/// An inventory of what the built-in demo has created: its connectors and its SQL query. It also
/// names a user's stream or table that depends on the demo, if there is one.
#[derive(Default)]
struct DemoResources {
    connectors: Vec<&'static str>,
    has_query: bool,
    /// A user's stream or table that depends on the demo.
    dependant: Option<String>,
}

impl DemoResources {
    /// Returns whether the demo's query or any of its connectors exists.
    fn any_exists(&self) -> bool {
        self.has_query || !self.connectors.is_empty()
    }
}

/// Handles `/console/api/demo`, which controls the demo pipeline of sample orders. `DELETE` removes
/// the demo, and any other request starts it.
pub(super) async fn respond(
    State(console): State<Arc<ConsoleState>>,
    rights: Rights,
    method: Method,
    headers: HeaderMap,
) -> Result<Response<Body>, Error> {
    parts::require_json(&headers)?;
    let demo = Demo {
        console,
        rights,
        headers,
    };
    // A page that is closed drops its request, which must not leave the demo half made or removed.
    let (sender, outcome) = oneshot::channel();
    spawn(async move { _ = sender.send(demo.change(method).await) });
    let ended = |_| conflict("the node is stopping".into());
    let message = outcome.await.map_err(ended)??;
    Ok(json(StatusCode::OK, &json!({ "message": message })))
}

impl Demo {
    /// Removes or starts the demo, as `method` asks, and returns a sentence about the outcome.
    async fn change(&self, method: Method) -> Result<String, Error> {
        let found = self.find().await?;
        match method {
            Method::DELETE if found.any_exists() => {
                self.remove(&found).await?;
                let left = self
                    .conflicting_resource(&DemoResources::default())
                    .await?
                    .map(|name| format!(" It has left {name}, which may be yours."));
                Ok(format!("The demo is removed.{}", left.unwrap_or_default()))
            }
            Method::DELETE => Ok("There is no demo to remove.".into()),
            _ => {
                self.start(&found).await?;
                Ok("The demo is running.".into())
            }
        }
    }

    /// Creates the console's demo pipeline of connectors, SQL queries and a lake table. If an
    /// earlier attempt has failed part-way, creates what is still missing.
    async fn start(&self, found: &DemoResources) -> Result<(), Error> {
        if let Some(name) = self.conflicting_resource(found).await? {
            return Err(conflict(format!(
                "the demo has made nothing, since one of its names is taken: {name}"
            )));
        }

        let applied = self.apply_folder().await;
        applied.map_err(|error| conflict(format!("the demo cannot be applied: {error}")))?
    }

    /// Has the program with the services apply the demo's folder. It writes each request as a line
    /// of JSON, `[METHOD, PATH, BODY]`, and reads the outcome as another.
    async fn apply_folder(&self) -> io::Result<Result<(), Error>> {
        let binary = self
            .console
            .parts
            .binary
            .get()
            .ok_or(io::ErrorKind::Unsupported)?;
        let (socket, of_child) = std::os::unix::net::UnixStream::pair()?;
        let child = Command::new(&binary.path)
            .args(["demo", DEMO_RELAY])
            .stdin(OwnedFd::from(of_child))
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;

        socket.set_nonblocking(true)?;
        let (reader, mut writer) = UnixStream::from_std(socket)?.into_split();
        let mut lines = BufReader::new(reader).lines();
        let mut last_status = None;
        while let Some(line) = lines.next_line().await? {
            let (method, path, body): (String, String, Value) = serde_json::from_str(&line)?;
            let outcome = self
                .call(method.parse().map_err(io::Error::other)?, &path, body)
                .await;
            last_status = outcome.as_ref().err().map(|error| error.status);
            let outcome = json!(outcome.map_err(|error| error.message));
            writer.write_all(format!("{outcome}\n").as_bytes()).await?;
        }

        let output = tokio::task::spawn_blocking(|| child.wait_with_output()).await??;
        if output.status.success() {
            return Ok(Ok(()));
        }
        let status = last_status.unwrap_or(StatusCode::CONFLICT);
        let message = String::from_utf8_lossy(&output.stderr);
        Ok(Err(Error::new(status, "demo_failed", message.trim())))
    }

    /// Looks up which connectors and SQL query of `ottla demo` already exist, and whether a user's
    /// own stream or table depends on the demo.
    async fn find(&self) -> Result<DemoResources, Error> {
        let mut found = DemoResources::default();
        for name in [SINK, SOURCE] {
            let config = self
                .get(&format!("connect/connectors/{name}/config"))
                .await?;
            if config[MARK] == "1" {
                found.connectors.push(name);
            }
        }

        let lists = self
            .sql("SHOW STREAMS EXTENDED; SHOW TABLES EXTENDED;")
            .await?;
        let sources = || {
            (0..2)
                .filter_map(|index| lists[index]["sourceDescriptions"].as_array())
                .flatten()
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_lowercase();
        found.has_query = sources().any(|source| {
            text(&source["name"]) == SALES
                && [ORDERS, "as_value(", "from_unixtime("]
                    .iter()
                    .all(|word| text(&source["statement"]).contains(word))
        });

        let is_own = |name: &str| name == ORDERS || (name == SALES && found.has_query);
        found.dependant =
            sources().find_map(
                |source| match [&source["name"], &source["topic"]].map(text) {
                    [name, topic] if name != topic => {
                        (is_own(&name) || is_own(&topic)).then_some(name)
                    }
                    [name, _] => source["sourceConstraints"]
                        .as_array()?
                        .iter()
                        .map(text)
                        .find(|reader| is_own(&name) && !is_own(reader)),
                },
            );
        Ok(found)
    }

    /// Looks for a topic, connector or other resource that the demo did not create, but whose name
    /// the demo needs. Returns its name or REST path, if there is one.
    async fn conflicting_resource(&self, found: &DemoResources) -> Result<Option<String>, Error> {
        let connectors = [SOURCE, SINK]
            .into_iter()
            .filter(|name| !found.connectors.contains(name));
        let mut paths = Vec::from_iter(connectors.map(|name| format!("connect/connectors/{name}")));
        if !found.has_query {
            paths.push(format!("lake/tables/{SALES}"));
        }

        for name in [
            (!found.any_exists()).then_some(ORDERS),
            (!found.has_query).then_some(SALES),
        ]
        .into_iter()
        .flatten()
        {
            paths.push(format!(
                "registry/subjects/{name}-value/versions?deleted=true"
            ));
            for kind in ["TOPICS", "STREAMS", "TABLES"] {
                if self.is_listed(kind, name).await? {
                    return Ok(Some(name.into()));
                }
            }
        }

        for path in paths {
            if !self.get(&path).await?.is_null() {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Deletes the demo's query, connectors, topics and schemas. Fails without removing anything if
    /// a user's stream or table depends on the demo.
    async fn remove(&self, found: &DemoResources) -> Result<(), Error> {
        if let Some(name) = &found.dependant {
            return Err(conflict(format!(
                "nothing is removed, since {name} reads the demo: drop it first"
            )));
        }

        if found.has_query {
            self.delete(&format!("lake/tables/{SALES}?purge=true"))
                .await?;
            self.drop_with_topic("TABLE", SALES).await?;
        }

        for name in &found.connectors {
            self.stop_and_reset(name).await?;
        }
        if self.is_listed("TOPICS", ORDERS).await? {
            // Among the parts only SQL can delete a topic, and it needs a stream over it.
            self.sql(&format!("CREATE STREAM IF NOT EXISTS {ORDERS} (x BYTES) WITH (KAFKA_TOPIC='{ORDERS}', FORMAT='KAFKA');")).await?;
        }

        self.drop_with_topic("STREAM", ORDERS).await?;
        for name in &found.connectors {
            self.delete(&format!("connect/connectors/{name}")).await?;
        }
        Ok(())
    }

    /// Drops a SQL stream or table, as `kind` says, and deletes its topic and its value subject.
    async fn drop_with_topic(&self, kind: &str, name: &str) -> Result<(), Error> {
        self.sql(&format!("DROP {kind} IF EXISTS {name} DELETE TOPIC;"))
            .await?;
        for is_permanent in [false, true] {
            self.delete(&format!(
                "registry/subjects/{name}-value?permanent={is_permanent}"
            ))
            .await?;
        }
        Ok(())
    }

    /// Stops a connector and deletes its offsets. Deleting only the connector would leave behind
    /// its offsets and, for a sink, its consumer group.
    async fn stop_and_reset(&self, name: &str) -> Result<(), Error> {
        let path = format!("connect/connectors/{name}");
        self.call(Method::PUT, &format!("{path}/stop"), Value::Null)
            .await?;
        wait_until("a connector's stop", || async {
            Ok(
                self.get(&format!("{path}/status")).await?["tasks"][0].is_null()
                    && self.delete(&format!("{path}/offsets")).await.is_ok(),
            )
        })
        .await
    }

    /// Returns whether the SQL server lists `name`, ignoring case, in response to `SHOW {kind}`,
    /// such as `SHOW STREAMS`.
    async fn is_listed(&self, kind: &str, name: &str) -> Result<bool, Error> {
        let answer = self.sql(&format!("SHOW {kind};")).await?;
        let mut listed = answer[0][kind.to_lowercase()]
            .as_array()
            .into_iter()
            .flatten();
        Ok(listed.any(|item| {
            item["name"]
                .as_str()
                .is_some_and(|listed_name| listed_name.eq_ignore_ascii_case(name))
        }))
    }

    /// Runs statements on the SQL server, and returns its JSON response.
    async fn sql(&self, statements: &str) -> Result<Value, Error> {
        self.call(Method::POST, "sql/ksql", json!({ "ksql": statements }))
            .await
    }

    /// Sends a GET through the console's proxy to the service that `path` begins with. Returns null
    /// for a 404.
    async fn get(&self, path: &str) -> Result<Value, Error> {
        self.call(Method::GET, path, Value::Null).await
    }

    /// Sends an HTTP DELETE request for `path`, and discards the response body.
    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.call(Method::DELETE, path, Value::Null).await.map(drop)
    }

    /// Calls the REST endpoint `/console/api/{path}` as the current user, and returns its JSON
    /// response. A null `body` sends none, as for a lookup or deletion, and a 404 then gives `null`
    /// instead of an error.
    async fn call(&self, method: Method, path: &str, body: Value) -> Result<Value, Error> {
        let text = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let mut request = Request::builder()
            .method(&method)
            .uri(format!("/console/api/{path}"))
            .body(text.into())
            .expect("the paths are ours");
        request.headers_mut().clone_from(&self.headers);

        let (head, answer) = parts::proxy_request(&self.console, &self.rights, request)
            .await?
            .into_parts();
        let answer: Value =
            serde_json::from_slice(&to_bytes(answer, ANSWER_BYTES_MAX).await.unwrap_or_default())
                .unwrap_or_default();

        match head.status {
            StatusCode::NOT_FOUND if body.is_null() => Ok(Value::Null),
            status if status.is_success() => Ok(answer),
            status => {
                let message = answer["message"]
                    .as_str()
                    .or(answer["error"]["message"].as_str());
                Err(Error::new(
                    status,
                    "demo_failed",
                    message.map_or_else(|| format!("{method} {path}: {status}"), str::to_owned),
                ))
            }
        }
    }
}

/// Polls the condition `holds` until it is true. Fails after about a minute, with a message that
/// names `what` was awaited.
async fn wait_until<F: Future<Output = Result<bool, Error>>>(
    what: &str,
    holds: impl Fn() -> F,
) -> Result<(), Error> {
    for _ in 0..300 {
        if holds().await? {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Err(conflict(format!(
        "the demo has waited a minute for {what}: look at its connectors, and try again"
    )))
}

/// Creates a 409 error with the code `demo_failed`.
fn conflict(message: String) -> Error {
    Error::new(StatusCode::CONFLICT, "demo_failed", message)
}
