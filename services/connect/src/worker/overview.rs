//! A read-only view of a worker, for display.

use ottla_connect_api::{ConnectorKind, Properties};

use super::Worker;
use crate::group::Group;

/// A summary of a configured connector: its name, its stored configuration and whether it is a
/// source.
#[derive(Clone, Copy, Debug)]
pub struct ConnectorOverview<'a> {
    /// The connector's name.
    pub name: &'a str,
    /// The configuration as stored, with its placeholders.
    pub config: &'a Properties,
    /// False for a sink, and for an unknown class.
    pub is_source: bool,
}

/// The name, state and any failure of a connector or task on this worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobOverview {
    /// The connector's name.
    pub connector: String,
    /// The task number, or `None` for the connector itself.
    pub task: Option<i32>,
    /// The state as the REST API spells it, such as `RUNNING`.
    pub state: String,
    /// The cause of a failure.
    pub trace: Option<String>,
}

impl Worker {
    /// Returns the group id, or `None` for a standalone worker.
    pub fn group_id(&self) -> Option<&str> {
        self.settings
            .cluster
            .as_ref()
            .map(|cluster| cluster.group_id.as_str())
    }

    /// Returns whether this worker is the leader of a group.
    pub fn is_leader(&self) -> bool {
        self.group.as_ref().is_some_and(Group::is_leader)
    }

    /// Lists all configured connectors, whichever worker runs them.
    pub fn connectors(&self) -> impl Iterator<Item = ConnectorOverview<'_>> {
        self.stores
            .state
            .config
            .connectors
            .iter()
            .map(|(name, stored)| {
                let class = self.catalogue.connector(&stored.config);
                let is_source = class.is_ok_and(|class| class.kind() == ConnectorKind::Source);
                ConnectorOverview {
                    name,
                    config: &stored.config,
                    is_source,
                }
            })
    }

    /// Lists the connectors and tasks on this worker whose status has been reported, each with its
    /// state and any error trace.
    pub fn jobs(&self) -> impl Iterator<Item = JobOverview> {
        self.jobs.slots.iter().filter_map(|(job, slot)| {
            let status = slot.reported.as_ref()?;
            let state = format!("{:?}", status.state).to_uppercase();
            Some(JobOverview {
                connector: job.connector.clone(),
                task: job.task,
                state,
                trace: status.trace.clone(),
            })
        })
    }

    /// Lists the failed connectors and tasks that will not restart by themselves, each as its
    /// connector's name and its error trace.
    #[cfg(feature = "native")]
    pub(crate) fn lasting_failures(&self) -> impl Iterator<Item = (&str, &str)> {
        self.jobs
            .slots
            .iter()
            .filter_map(|(job, slot)| Some((&*job.connector, slot.permanent_failure()?)))
    }
}
