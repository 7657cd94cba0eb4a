//! The connections to a pipeline's brokers and services. Each is opened at its first use, so a
//! cluster needs only what its folder names.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::time::{Duration, Instant};

use clap::Args;
use ottla_formats::registry::HttpRegistry;
use ottla_kafka::{Admin, Destination, ErrorCode, Str};
use ottla_link::links::wait;
use ottla_protocol::Request;
use serde_json::{Value, json};

use crate::everyday::cluster::{Cluster, ClusterOptions, Endpoint, Service, while_reachable};
use crate::everyday::schema::WRITE_PATIENCE;
use crate::everyday::{Result, connector, message, schemas};
use crate::outages;
use crate::rest::RestClient;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const FIRST_REPORT: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait for something to start, or for a source's first record.
pub(super) const START_MAX: Duration = Duration::from_mins(2);

#[derive(Args)]
pub(super) struct ConnectionOptions {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[arg(long, alias = "schema-registry", value_name = "URL")]
    registry_url: Option<String>,
    #[arg(long, value_name = "URL")]
    connect_url: Option<String>,
    #[arg(long, value_name = "URL")]
    sql_url: Option<String>,
    #[arg(long, value_name = "URL")]
    lake_url: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Api {
    Registry,
    Connect,
    Sql,
    Lake,
}

/// The REST APIs of Connect, SQL and the lake.
pub(super) trait Services {
    /// Returns the JSON of a successful response. A null `body` sends none.
    fn call(&self, api: Api, method: &str, path: &str, body: &Value) -> Result<Value>;

    fn get(&self, api: Api, path: &str) -> Result<Value> {
        self.call(api, "GET", path, &Value::Null)
    }
}

/// A cluster that this process calls itself.
pub(super) struct Connection {
    cluster: Cluster,
    /// The URLs of the options, in the order of [`Api`].
    urls: [Option<String>; 4],
    admin: OnceCell<Admin>,
    registry: OnceCell<HttpRegistry>,
    clients: RefCell<HashMap<Api, RestClient>>,
}

/// The node that has started this process, and that makes its requests for a visitor. Standard
/// input is a socket to it.
pub(super) struct Parent;

/// The state of something that is awaited.
pub(super) enum Progress<T> {
    Done(T),
    /// It has not happened yet, for this reason.
    Waiting(String),
}

impl ConnectionOptions {
    pub(super) fn open(&self) -> Result<Connection> {
        Ok(Connection {
            cluster: self.cluster.read()?,
            urls: [
                &self.registry_url,
                &self.connect_url,
                &self.sql_url,
                &self.lake_url,
            ]
            .map(Clone::clone),
            admin: OnceCell::new(),
            registry: OnceCell::new(),
            clients: RefCell::default(),
        })
    }
}

impl Api {
    /// Returns the name in options and in the node's paths.
    pub(super) fn name(self) -> &'static str {
        ["registry", "connect", "sql", "lake"][self as usize]
    }

    fn service(self) -> Service {
        match self {
            Self::Registry => schemas::REGISTRY,
            Self::Connect => connector::CONNECT,
            Self::Sql => Service {
                name: "SQL",
                key: "ottla.sql.url",
                local_url: "http://localhost:8088",
            },
            Self::Lake => Service {
                name: "the lake",
                key: "ottla.lake.url",
                local_url: "http://localhost:8181",
            },
        }
    }

    /// Returns a path that is quick, and needs a login if any does.
    fn first_path(self) -> &'static str {
        ["subjects", "connectors", "status", "tables"][self as usize]
    }
}

impl Connection {
    /// Runs `work` with the admin client, and fails once a broker that it needs stays unreachable.
    pub(super) fn with_admin<T>(
        &self,
        work: impl AsyncFnOnce(&mut Admin) -> Result<T>,
    ) -> Result<T> {
        let mut admin = match self.admin.get() {
            Some(admin) => admin.clone(),
            None => {
                outages::warn_in_background();
                let admin = Admin::new(&self.cluster.config()?).map_err(message)?;
                self.admin.get_or_init(|| admin).clone()
            }
        };
        wait(while_reachable(work(&mut admin)))
    }

    /// Sends a request that the admin client has no method for to any broker.
    pub(super) fn send<R: Request + Send + Sync + 'static>(
        &self,
        versions: (i16, i16),
        request: R,
    ) -> Result<R::Response> {
        self.with_admin(async |admin| {
            admin
                .call(&Destination::Any, versions, request)
                .await
                .map_err(message)
        })
    }

    pub(super) fn registry(&self) -> Result<&HttpRegistry> {
        if let Some(registry) = self.registry.get() {
            return Ok(registry);
        }
        let registry = schemas::client(&self.required_endpoint(Api::Registry)?, WRITE_PATIENCE)?;
        Ok(self.registry.get_or_init(|| registry))
    }

    /// Tells whether the service is named, or listens beside a broker on this machine.
    pub(super) fn has(&self, api: Api) -> bool {
        self.endpoint(api)
            .is_some_and(|endpoint| !endpoint.is_absent())
    }

    fn endpoint(&self, api: Api) -> Option<Endpoint> {
        self.cluster
            .endpoint(&api.service(), self.urls[api as usize].as_deref())
    }

    fn required_endpoint(&self, api: Api) -> Result<Endpoint> {
        let Service { name, key, .. } = api.service();
        self.endpoint(api).ok_or_else(|| {
            format!("the folder needs {name}: name it with --{}-url URL, or as {key} in the client properties", api.name())
        })
    }
}

impl Services for Connection {
    fn call(&self, api: Api, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut clients = self.clients.borrow_mut();
        let client = match clients.entry(api) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let opened = self.required_endpoint(api)?.open(api.first_path());
                let with_option =
                    |error: String| error.replace("--url", &format!("--{}-url", api.name()));
                new.insert(opened.map_err(with_option)?.0)
            }
        };
        client.call(method, path, body)
    }
}

impl Services for Parent {
    fn call(&self, api: Api, method: &str, path: &str, body: &Value) -> Result<Value> {
        let request = json!([method, format!("{}/{path}", api.name()), body]);
        let mut socket =
            std::fs::File::from(io::stdin().as_fd().try_clone_to_owned().map_err(message)?);
        socket
            .write_all(format!("{request}\n").as_bytes())
            .map_err(message)?;

        let mut response = String::new();
        io::stdin().read_line(&mut response).map_err(message)?;
        serde_json::from_str(&response).map_err(message)?
    }
}

/// Turns the error code of a broker's response into its message.
pub(super) fn check(code: i16, explanation: Option<&Str>) -> Result<()> {
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(()),
        code => Err(explanation.map_or(code.message(), |it| it).to_owned()),
    }
}

/// Polls until something is done, and says now and then why it waits.
pub(super) fn until<T>(
    patience: Duration,
    mut poll: impl FnMut() -> Result<Progress<T>>,
) -> Result<T> {
    let started = Instant::now();
    let mut report_after = FIRST_REPORT;
    loop {
        let reason = match poll()? {
            Progress::Done(outcome) => return Ok(outcome),
            Progress::Waiting(reason) if started.elapsed() >= patience => return Err(reason),
            Progress::Waiting(reason) => reason,
        };
        if started.elapsed() >= report_after {
            report_after += REPORT_INTERVAL;
            let first_line = reason.lines().next().unwrap_or_default();
            crate::everyday::say(&format!("Waiting: {first_line}"));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Makes a request that needs a topic or a schema. With `has_sources` a connector may still make
/// those, so a refusal that names either is tried again.
pub(super) fn once_ready<T>(has_sources: bool, request: impl Fn() -> Result<T>) -> Result<T> {
    let is_early = |refusal: &str| {
        ["topic", "schema"]
            .iter()
            .any(|word| refusal.to_lowercase().contains(word))
    };
    until(START_MAX, || match request() {
        Err(refusal) if has_sources && is_early(&refusal) => Ok(Progress::Waiting(refusal)),
        outcome => outcome.map(Progress::Done),
    })
}

/// Returns the elements of a JSON array, or none of anything else.
pub(super) fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// Returns the strings of a JSON object by their names.
pub(super) fn strings(object: &Value) -> std::collections::BTreeMap<String, String> {
    let fields = object.as_object().into_iter().flatten();
    fields
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect()
}

pub(super) fn text(string: &Value) -> &str {
    string.as_str().unwrap_or_default()
}
