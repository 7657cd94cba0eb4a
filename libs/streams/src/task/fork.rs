//! A copy of a task in the middle of its work.

use std::any::Any;

use ottla_base::tree::IntoTree as _;

use super::Task;
use crate::state::Forks;

/// Type-erased in-memory state that is shared by the processors using one state store. It is
/// cloneable so that their stream task can be copied.
pub(super) trait SharedStoreState: Any + Send {
    /// Clones this state into a new box, as part of deep-copying the stream task that owns it.
    fn fork(&self) -> Box<dyn SharedStoreState>;
}

impl<T: Any + Clone + Send> SharedStoreState for T {
    fn fork(&self) -> Box<dyn SharedStoreState> {
        Box::new(self.clone())
    }
}

impl Task {
    /// Copies the task with its state, or returns `None` if a processor or store cannot be copied.
    pub(crate) fn fork(&self, forks: &mut Forks) -> Option<Self> {
        let instances = self.instances.iter().map(|slot| match slot {
            Some(instance) => instance.as_ref().fork().map(Some),
            None => Some(None),
        });
        Some(Self {
            plan: self.plan.clone(),
            instances: instances.collect::<Option<_>>()?,
            stores: forks.fork_stores(&self.stores)?,
            flush_order: self.flush_order.clone(),
            holding: self.holding.clone(),
            inputs: self.inputs.clone(),
            schedule: self.schedule.clone(),
            node_times: self.node_times.clone(),
            bounds: self.bounds.clone(),
            deferred: self.deferred.clone(),
            notes: self
                .notes
                .iter()
                .map(|(id, notes)| (*id, notes.as_ref().fork()))
                .into_map(),
            input: self.input.clone(),
            metadata: self.metadata.clone(),
            output: self.output.clone(),
            buffer: Vec::new(),
            loads: self.loads.clone(),
            skipped: self.skipped.clone(),
            obstacle: self.obstacle.clone(),
            ..*self
        })
    }
}
