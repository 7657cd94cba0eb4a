//! [`Stage`]: a subtopology as the tasks downstream see it, in its application or in another.

use std::collections::BTreeSet;

use ottla_protocol::Str;

use super::{NodeId, Plan, Topology};
use crate::{Result, StreamsConfig};

/// The topics of a subtopology, and the group in which it commits its progress.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    pub group: Str,
    pub(crate) subtopology: u32,
    pub inputs: Vec<Str>,
    pub(crate) outputs: Vec<Str>,
    /// Whether it holds records back until their windows close, and commits its output time.
    pub(crate) holds_records: bool,
    /// The name under which it commits the time up to which its caches may have combined changes.
    pub(crate) combining_sink: Option<String>,
    /// The most tasks with which each partition of its outputs gets the records in the order of
    /// their times, or `None` if it never does.
    pub(crate) ordered_tasks_max: Option<usize>,
}

impl Stage {
    /// Creates a placeholder upstream subtopology for a `topic` whose producing applications have
    /// all ended. The topic's records are not assumed to be in timestamp order.
    pub fn ended(topic: &str) -> Self {
        Self {
            group: Str::default(),
            subtopology: 0,
            inputs: Vec::new(),
            outputs: vec![topic.into()],
            holds_records: false,
            combining_sink: None,
            ordered_tasks_max: None,
        }
    }
}

impl Topology {
    /// Describes the subtopologies, upstream ones first, so that downstream applications can follow
    /// this one's progress. If records pass through a cycle, as in a foreign key join, the list is
    /// repeated for their second pass. The output topics are in time order only with at most
    /// `ordered_tasks_max` tasks; `None` means never.
    #[doc(hidden)]
    pub fn stages(self, config: &StreamsConfig, ordered_tasks_max: Option<usize>) -> Result<Vec<Stage>> {
        let plan = Plan::new(self, config)?;
        let stages = plan.order.sequence.iter().map(|id| plan.stage(*id)).map(|stage| {
            let is_internal = stage.outputs.iter().all(|topic| plan.repartition_topics.contains_key(topic));
            if is_internal { stage } else { Stage { ordered_tasks_max, ..stage } }
        });
        let stages: Vec<_> = stages.collect();
        // A join by a foreign key sends a row around a cycle, so its stages are passed twice.
        let feeds_back = |(index, stage): (usize, &Stage)| {
            stages[..=index].iter().flat_map(|stage| &stage.inputs).any(|topic| stage.outputs.contains(topic))
        };
        let passes = if stages.iter().enumerate().any(feeds_back) { 2 } else { 1 };
        Ok(vec![stages; passes].concat())
    }

    /// Declares the subtopologies of other applications that feed this topology's inputs, directly
    /// or indirectly. `stages` must be ordered from upstream to downstream. With watermarks, an
    /// input does not count as idle while those subtopologies have unread records.
    #[doc(hidden)]
    pub fn set_upstream(&mut self, stages: Vec<Stage>) {
        self.upstream = stages;
    }
}

impl Plan {
    /// Returns the sink whose node time says up to when the caches of subtopology `id` may have
    /// combined changes. Returns `None` without watermarks, or if it passes on no table's changes.
    pub fn combining_sink(&self, id: u32) -> Option<NodeId> {
        let subtopology = self.subtopologies.get(&id).filter(|_| self.settings.has_watermarks)?;
        let mut stores = subtopology.stores.iter().map(|store| &self.topology.stores[*store]);
        stores.find(|store| store.table.is_some() && store.history_reader.is_none())?;
        subtopology.nodes.iter().copied().find(|node| !self.sink_topics[*node].is_empty())
    }

    /// Describes subtopology `id` for the tasks that consume its output. The description has the
    /// application's group id, and the subtopology's input and output topics.
    pub fn stage(&self, id: u32) -> Stage {
        let subtopology = &self.subtopologies[&id];
        let sinks = subtopology.nodes.iter().map(|node| self.sink_topics[*node].clone());
        let outputs: BTreeSet<_> = sinks.filter(|topic| !topic.is_empty()).collect();
        Stage {
            group: self.settings.application_id.clone(),
            subtopology: id,
            inputs: subtopology.sources.keys().cloned().collect(),
            outputs: outputs.into_iter().collect(),
            holds_records: self.holders(subtopology).next().is_some(),
            combining_sink: self.combining_sink(id).map(|node| self.topology.nodes[node].name.clone()),
            ordered_tasks_max: Some(usize::MAX),
        }
    }
}
