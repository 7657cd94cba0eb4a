//! Plugins in other processes.

use crate::catalogue::common::RUNTIME;
use crate::{Catalogue, Properties};

impl Catalogue {
    /// Adds the plugins of `plugin.path` in the worker's file. Returns what to warn of.
    pub fn load(&mut self, worker: &Properties) -> Vec<String> {
        self.prefers_built_in = worker.get(RUNTIME).is_some_and(|runtime| runtime.trim() == "native");
        self.problems.extend(worker.get("plugin.path").map(|_| "plugin.path is not read yet.".to_owned()));
        self.problems.clone()
    }
}
