//! The read-only requests, which the worker answers at once from its local state.

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{ConnectorKind, KAFKA_VERSION, Properties};
use serde_json::json;

use super::{Lifecycle, ROOT_LOGGER, Worker};
use crate::job::Job;
use crate::passwords::PasswordKeys;
use crate::rest::views::{
    ConnectorInfo, ConnectorStatus, Expanded, Health, JobStatus, ServerInfo, TaskInfo,
};
use crate::rest::{Query, Response, RestError};
use crate::stores::config::StoredConnector;
use crate::stores::status::Status;

impl Worker {
    /// Answers a read-only REST request from the worker's local state.
    pub(super) fn handle_query(&self, query: &Query) -> Result<Response, RestError> {
        let connectors = &self.stores.state.config.connectors;
        Ok(match query {
            Query::Server => {
                let kafka_cluster_id = self.stores.session().cluster().cluster_id.as_deref();
                let commit = concat!("ottla-", env!("CARGO_PKG_VERSION"));
                Response::json(
                    200,
                    &ServerInfo {
                        version: KAFKA_VERSION,
                        commit,
                        kafka_cluster_id,
                    },
                )
            }
            Query::Health => self.health(),
            Query::Connectors(None) => Response::json(200, &connectors.keys().collect::<Vec<_>>()),
            Query::Connectors(Some((status, info))) => {
                let expanded = connectors.keys().filter_map(|name| {
                    Some((name, self.expanded_connector(name, *status, *info).ok()?))
                });
                Response::json(200, &expanded.into_map())
            }
            Query::Info(name) => Response::json(200, &self.connector_info(name)?),
            Query::Config(name) => Response::json(200, &self.connector_info(name)?.config),
            Query::Differences(name, given) => {
                let stored = &self.connector(name)?.config;
                let differs = |key: &&String| stored.get(*key) != given[*key].as_ref();
                Response::json(200, &Vec::from_iter(given.keys().filter(differs)))
            }
            Query::Status(Job {
                connector,
                task: None,
            }) => Response::json(200, &self.connector_status(connector)?),
            Query::Status(job) => {
                let status = self.status(job).ok_or_else(|| {
                    RestError::new(404, format!("No status found for task {job}"))
                })?;
                Response::json(200, &JobStatus::new(job, status))
            }
            Query::Tasks(name) => {
                let stored = self.connector(name)?;
                let info = |(task, config): (i32, &std::sync::Arc<Properties>)| TaskInfo {
                    id: Job::task(name, task),
                    config: self.config_for_response(stored, config),
                };
                Response::json(200, &(0..).zip(&stored.tasks).map(info).collect::<Vec<_>>())
            }
            Query::Topics(name) => {
                self.check_tracking()?;
                let topics = self
                    .stores
                    .state
                    .status
                    .topics
                    .get(name)
                    .cloned()
                    .unwrap_or_default();
                Response::json(200, &json!({ name: { "topics": topics } }))
            }
            Query::Plugins { connectors_only } => {
                let mut plugins = self.catalogue.plugins();
                plugins
                    .retain(|plugin| !connectors_only || ["sink", "source"].contains(&plugin.kind));
                Response::json(200, &plugins)
            }
            Query::Definition { plugin, version } => self.definition(plugin, version.as_deref())?,
            Query::Loggers => Response::json(200, &self.loggers),
            Query::Logger(name) => {
                let known = self.loggers.get(if name.eq_ignore_ascii_case(ROOT_LOGGER) {
                    ROOT_LOGGER
                } else {
                    name
                });
                Response::json(
                    200,
                    known
                        .ok_or_else(|| RestError::new(404, format!("Logger {name} not found.")))?,
                )
            }
        })
    }

    /// Builds the health check's response: 200 if the worker is ready, 503 while it starts, and
    /// otherwise 500.
    fn health(&self) -> Response {
        let (code, status, message) = match (&self.life, self.wait_reason()) {
            (Lifecycle::Running, None) => (
                200,
                "healthy",
                "Worker has completed startup and is ready to handle requests.".to_owned(),
            ),
            (Lifecycle::Starting, why) => (
                503,
                "starting",
                format!("Worker is still starting up. {}", why.unwrap_or_default()),
            ),
            (_, why) => {
                let why = match why {
                    Some(why) if !self.is_stopping() => why,
                    _ => "It is shutting down.".to_owned(),
                };
                (
                    500,
                    "unhealthy",
                    format!("Worker is unable to handle requests. {why}"),
                )
            }
        };
        Response::json(code, &Health { status, message })
    }

    /// Responds with the definitions of a plugin's config keys.
    fn definition(&self, plugin: &str, version: Option<&str>) -> Result<Response, RestError> {
        let unknown = || RestError::new(404, format!("Unknown plugin {plugin}."));
        let definition = self.catalogue.definition(plugin).ok_or_else(unknown)?;
        let is_there = |version: &str| {
            self.catalogue
                .plugins()
                .iter()
                .any(|known| known.class.contains(plugin) && known.version == version)
        };
        match version.map(|version| version.trim_matches(['[', ']'])) {
            Some(version) if version != "latest" && !is_there(version) => Err(RestError::new(
                400,
                format!("Plugin {plugin} not found in version {version}."),
            )),
            _ => Ok(Response::json(200, &definition.keys())),
        }
    }

    /// Fails with 403 if topic tracking is disabled.
    pub(super) fn check_tracking(&self) -> Result<(), RestError> {
        self.settings
            .tracks_topics
            .then_some(())
            .ok_or_else(|| RestError::new(403, "Topic tracking is disabled."))
    }

    /// Looks up the connector `name` in the config store, or returns the REST error for an unknown
    /// connector.
    pub(super) fn connector(&self, name: &str) -> Result<&StoredConnector, RestError> {
        self.stores
            .state
            .config
            .connectors
            .get(name)
            .ok_or_else(|| RestError::no_connector(name))
    }

    /// Builds a connector's entry for `GET /connectors` with `expand`, holding its status and info
    /// as requested.
    fn expanded_connector<'a>(
        &'a self,
        name: &'a str,
        status: bool,
        info: bool,
    ) -> Result<Expanded<'a>, RestError> {
        let status = status.then(|| self.connector_status(name)).transpose()?;
        Ok(Expanded {
            status,
            info: info.then(|| self.connector_info(name)).transpose()?,
        })
    }

    /// Builds the REST description of a connector: its name, configuration, task ids and type.
    pub(super) fn connector_info<'a>(&self, name: &'a str) -> Result<ConnectorInfo<'a>, RestError> {
        let stored = self.connector(name)?;
        let tasks = (0..)
            .zip(&stored.tasks)
            .map(|(task, _)| Job::task(name, task))
            .collect();
        Ok(ConnectorInfo {
            name,
            config: self.config_for_response(stored, &stored.config),
            tasks,
            kind: self.kind(stored),
        })
    }

    /// Returns the states of a connector and its tasks for the REST API. Fails with 404 if the
    /// connector has no status.
    pub(super) fn connector_status<'a>(
        &'a self,
        name: &'a str,
    ) -> Result<ConnectorStatus<'a>, RestError> {
        let mut jobs = self
            .stores
            .state
            .status
            .jobs
            .range(Job::connector_range(name))
            .filter_map(|(job, _)| Some(JobStatus::new(job, self.status(job)?)));
        let connector = jobs.next().filter(|first| first.id.is_none());
        let connector = connector
            .ok_or_else(|| RestError::new(404, format!("No status found for connector {name}")))?;
        Ok(ConnectorStatus {
            name,
            connector,
            tasks: jobs.collect(),
            kind: self.kind(self.connector(name)?),
        })
    }

    /// Returns the status of a connector or task. For one that runs on this worker, its locally
    /// reported status takes precedence over the status topic.
    fn status(&self, job: &Job) -> Option<&Status> {
        let own = self
            .jobs
            .slots
            .get(job)
            .and_then(|slot| slot.reported.as_ref());
        if self.connector(&job.connector).is_ok() {
            own.or(self.stores.state.status.jobs.get(job))
        } else {
            None
        }
    }

    /// Returns a configuration for a REST response, with passwords hidden if that is enabled.
    fn config_for_response(&self, stored: &StoredConnector, config: &Properties) -> Properties {
        if self.settings.hides_passwords {
            PasswordKeys::for_connector(&self.catalogue, &stored.config).hide_all(config)
        } else {
            config.clone()
        }
    }

    /// Returns `source` or `sink`, or `unknown` if the connector's class cannot be resolved.
    pub(super) fn kind(&self, stored: &StoredConnector) -> &'static str {
        let of = |config: &Properties| self.catalogue.connector(config).map(|class| class.kind());
        match of(&stored.config).or_else(|_| of(&self.expand_stored(&stored.config)?)) {
            Ok(ConnectorKind::Source) => "source",
            Ok(ConnectorKind::Sink) => "sink",
            Err(_) => "unknown",
        }
    }
}
