//! A look into a worker, for a picture of it.

use ottla_connect_api::{ConnectorKind, Properties};

use super::Worker;
use crate::group::Group;

/// A connector that the worker's config store holds.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ConnectorOverview<'a> {
    /// Its name.
    pub name: &'a str,
    /// As it was put.
    pub config: &'a Properties,
    /// False for a sink, and for an unknown class.
    pub is_source: bool,
}

/// A connector or a task on this worker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobOverview {
    /// The connector's name.
    pub connector: String,
    /// `None` for the connector itself.
    pub task: Option<i32>,
    /// As REST names it.
    pub state: String,
    /// The cause of a failure.
    pub trace: Option<String>,
}

impl Worker {
    /// `None` for a standalone worker.
    pub fn group_id(&self) -> Option<&str> {
        self.settings.cluster.as_ref().map(|cluster| cluster.group_id.as_str())
    }

    /// Whether it leads a group.
    pub fn is_leader(&self) -> bool {
        self.group.as_ref().is_some_and(Group::is_leader)
    }

    /// The connectors of all workers of its group.
    pub fn connectors(&self) -> impl Iterator<Item = ConnectorOverview<'_>> {
        self.stores.state.config.connectors.iter().map(|(name, stored)| {
            let class = self.catalogue.connector(&stored.config);
            let is_source = class.is_ok_and(|class| class.kind() == ConnectorKind::Source);
            ConnectorOverview { name, config: &stored.config, is_source }
        })
    }

    /// Its own jobs whose state it has reported.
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

    /// Lists the connector and the trace of each job that does not start again by itself.
    #[doc(hidden)]
    pub fn lasting_failures(&self) -> impl Iterator<Item = (&str, &str)> {
        self.jobs.slots.iter().filter_map(|(job, slot)| Some((&*job.connector, slot.lasting_failure()?)))
    }
}
