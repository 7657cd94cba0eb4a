//! The counters and warnings of a job, while it is on this worker.

use std::collections::BTreeMap;
use std::fmt::Debug;

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::host::FILTERED;
use ottla_formats::java::string_hash;

use super::RunContext;

/// The maximum number of warnings in a status, which must fit into a record. The rest are only
/// logged.
const WARNINGS_MAX: usize = 32;
const WARNING_BYTES_MAX: usize = 2_000;

/// The counts of records, retries, commits and failures of a connector or task on this worker, with
/// its current warnings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) records: u64,
    pub(crate) skipped: u64,
    pub(crate) retries: u64,
    pub(crate) commits: u64,
    pub(crate) failures: u64,
    /// The other outcomes of records, and the counters of plugins.
    pub(crate) named: BTreeMap<&'static str, u64>,
    pub(crate) slot_lag_bytes: Option<u64>,
    /// The current warnings, keyed by subject.
    pub(crate) warnings: BTreeMap<String, String>,
    /// A hash of the offsets that were last saved.
    pub(crate) progress: u64,
}

impl Counters {
    pub(super) fn add(&mut self, name: &'static str, increment: u64) {
        *self.named.entry(name).or_default() += increment;
    }

    /// Stores a hash of a task's saved offsets. A change of the hash shows that the task has made
    /// progress.
    pub(super) fn set_progress(&mut self, offsets: &impl Debug) {
        self.progress = string_hash(&format!("{offsets:?}")) as u64;
    }

    /// Returns the non-zero counters to show in a task's status, such as skipped records but not
    /// filtered records. A task that delivers every record thus has the same status as in Java.
    pub(crate) fn status_counters(&self) -> BTreeMap<String, u64> {
        let all = self.named.iter().chain([(&"skipped", &self.skipped)]);
        all.filter(|(name, count)| **name != FILTERED && **count > 0)
            .map(|(name, count)| ((*name).to_owned(), *count))
            .into_map()
    }
}

impl RunContext<'_> {
    /// Sets a warning on this connector or task, and logs it if it has changed. `subject`
    /// identifies the warning, so a new `text` replaces the old and `None` clears it.
    pub(super) fn set_warning(&mut self, subject: &str, text: Option<&str>) {
        let warnings = &mut self.counters.warnings;
        let before = warnings.remove(subject);
        let Some(mut text) = text.map(|text| self.secrets.redact(text)) else {
            return;
        };
        text.truncate(text.floor_char_boundary(WARNING_BYTES_MAX));
        if before.as_ref() != Some(&text) {
            tracing::warn!("{}: {text}", self.job.title());
        }
        if warnings.len() < WARNINGS_MAX {
            warnings.insert(subject.to_owned(), text);
        }
    }
}
