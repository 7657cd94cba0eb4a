//! The server that the console came from, as it describes itself, and the parts behind it.

use std::cell::RefCell;
use std::rc::Rc;

use ottla_formats::json::Json;

use super::words::t;

thread_local! {
    static SERVER: RefCell<Rc<Server>> = RefCell::default();
}

/// The console's server as it describes itself in `api/server`: its version, mode, current user and
/// services.
#[derive(Debug, Default)]
pub(crate) struct Server {
    /// The address of `api/`.
    pub api: String,
    pub version: String,
    /// Whether the server is an Ottla node, and not `ottla console` in front of a cluster.
    pub is_node: bool,
    /// The broker that is asked first.
    pub node: i32,
    /// For the `--bootstrap-server` of shown commands.
    pub bootstrap: String,
    /// The visitor's principal, where the cluster has logins.
    pub user: Option<String>,
    /// Whether other brokers than `node` can be reached.
    pub has_tunnels: bool,
    /// Whether the server has the manual at `/docs/`.
    pub has_manual: bool,
    parts: Json,
}

/// A service that runs beside the brokers, such as the registry or Connect. The console's server
/// proxies its REST API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Registry,
    Connect,
    Sql,
    Lake,
}

/// Returns the information about the server that hosts the console, as last stored by
/// `Server::install`.
pub(crate) fn server() -> Rc<Server> {
    SERVER.with_borrow(Rc::clone)
}

impl Server {
    /// Stores the console's global description of its backend, which [`server`] then returns.
    /// `answer` is the response of `api/server`.
    pub(crate) fn install(api: String, answer: &Json) {
        let text = |key: &str| answer[key].as_str().map(str::to_owned);
        SERVER.set(Rc::new(Self {
            api,
            version: text("version").unwrap_or_default(),
            is_node: answer["mode"].as_str() == Some("node"),
            node: answer["node"].as_i64().unwrap_or(0) as i32,
            bootstrap: text("bootstrap").unwrap_or_default(),
            user: text("user"),
            has_tunnels: answer["tunnels"].as_bool().unwrap_or(true),
            has_manual: answer["manual"].as_bool() == Some(true),
            parts: answer["parts"].clone(),
        }));
    }

    /// Tells whether the console's server knows the address of this service, such as the registry.
    pub(crate) fn has(&self, part: Part) -> bool {
        self.parts[part.path()]["configured"].as_bool() == Some(true)
    }

    /// Returns the URL that the server reports for one of its services, such as the schema registry
    /// or Connect.
    pub(crate) fn url_of(&self, part: Part) -> Option<&str> {
        self.parts[part.path()]["url"].as_str()
    }

    /// Returns the command that starts a service, and the configuration key for its URL.
    pub(crate) fn start_instructions(&self, part: Part) -> (&str, &str) {
        let text = |key| self.parts[part.path()][key].as_str().unwrap_or_default();
        (text("command"), text("key"))
    }
}

impl Part {
    /// Returns the service's name in the user's language.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Registry => t("스키마 레지스트리", "The schema registry"),
            Self::Connect => "Connect",
            Self::Sql => t("SQL 서버", "The SQL server"),
            Self::Lake => t("레이크", "The lake"),
        }
    }

    /// Returns the path segment below `api/` at which the service is proxied.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Registry => "registry",
            Self::Connect => "connect",
            Self::Sql => "sql",
            Self::Lake => "lake",
        }
    }
}
