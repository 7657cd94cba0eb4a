//! The state of the config topic, and its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::Properties;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Entry, NAME_BYTES_MAX};

use crate::job::Job;

/// The state that a connector is asked to be in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum TargetState {
    #[default]
    Started,
    Paused,
    Stopped,
}

/// A connector's configuration and its task configurations, as the config store holds them.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredConnector {
    pub(crate) config: Arc<Properties>,
    /// The offset after the record of `config`.
    pub(crate) version: i64,
    pub(crate) tasks: Vec<Arc<Properties>>,
    /// The offset after the commit of `tasks`.
    pub(crate) tasks_version: i64,
    /// The connector's configuration when `tasks` were committed. `None` if no complete set was.
    pub(crate) applied: Option<Arc<Properties>>,
    /// Producers of earlier tasks may still be able to write.
    pub(crate) needs_fencing: bool,
}

/// The options of a request to restart a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RestartOptions {
    pub(crate) include_tasks: bool,
    pub(crate) only_failed: bool,
}

/// The secret that signs requests between workers.
#[derive(Clone)]
pub(crate) struct SessionKey {
    pub(crate) key: Vec<u8>,
    pub(crate) created_ms: i64,
}

/// A one-off instruction to the running workers, read from the config topic: restart a connector,
/// or set a logger's level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WorkerCommand {
    Restart(String, RestartOptions),
    SetLevel { logger: String, level: String },
}

/// The in-memory contents of the config topic, such as the configurations of connectors and tasks,
/// and their target states.
#[derive(Clone)]
pub(crate) struct ConfigStore {
    /// The offset after the last record, or −1.
    pub(crate) offset: i64,
    /// The offset after the last record that has added or removed a job.
    pub(crate) jobs_offset: i64,
    pub(crate) connectors: BTreeMap<String, StoredConnector>,
    pub(crate) session_key: Option<SessionKey>,
    /// By connector: how many tasks may have transactional producers. Kept after its deletion.
    pub(crate) fenced_counts: BTreeMap<String, i32>,
    target_states: BTreeMap<String, TargetState>,
    /// Task configurations that await their commit record.
    uncommitted: BTreeMap<Job, Arc<Properties>>,
}

impl Default for ConfigStore {
    fn default() -> Self {
        Self {
            offset: -1,
            jobs_offset: -1,
            connectors: BTreeMap::new(),
            session_key: None,
            fenced_counts: BTreeMap::new(),
            target_states: BTreeMap::new(),
            uncommitted: BTreeMap::new(),
        }
    }
}

impl ConfigStore {
    /// Returns the state that has been requested for the connector, such as paused, or the default
    /// state if none is stored.
    pub(crate) fn target_state(&self, connector: &str) -> TargetState {
        self.target_states
            .get(connector)
            .copied()
            .unwrap_or_default()
    }

    /// Returns all configured connectors and their tasks.
    pub(crate) fn jobs(&self) -> BTreeSet<Job> {
        let mut jobs = BTreeSet::new();
        for (name, connector) in &self.connectors {
            jobs.insert(Job::connector(name));
            jobs.extend(
                (0..)
                    .zip(&connector.tasks)
                    .map(|(task, _)| Job::task(name, task)),
            );
        }
        jobs
    }

    /// Returns the configuration version of a connector or task, or `None` if it is unknown. A
    /// change of version means that it must restart.
    pub(crate) fn version(&self, job: &Job) -> Option<i64> {
        let connector = self.connectors.get(&job.connector)?;
        match job.task {
            None => Some(connector.version),
            Some(_) => self.task_config(job).map(|_| connector.tasks_version),
        }
    }

    /// Returns the stored configuration of the task `job`. Returns `None` if `job` is a connector
    /// or an unknown task.
    pub(crate) fn task_config(&self, job: &Job) -> Option<&Arc<Properties>> {
        self.connectors
            .get(&job.connector)?
            .tasks
            .get(usize::try_from(job.task?).ok()?)
    }

    /// Applies a record of Connect's config topic. Returns a command if the record asks for a
    /// restart or a new log level. `Err` means a malformed record, which is skipped as in Java.
    pub(crate) fn apply(
        &mut self,
        offset: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<WorkerCommand>, ()> {
        let value: Value = value
            .map_or(Ok(Value::Null), serde_json::from_slice)
            .map_err(drop)?;

        // Workers compare this offset, so it has to count the same records as in Java.
        self.offset = offset.saturating_add(1);
        let key = str::from_utf8(key).map_err(drop)?;
        let flag = |name: &str| value[name].as_bool().unwrap_or(false);
        if let Some(name) = key.strip_prefix("restart-connector-") {
            let restart = RestartOptions {
                include_tasks: flag("include-tasks"),
                only_failed: flag("only-failed"),
            };
            return Ok(value
                .is_object()
                .then(|| WorkerCommand::Restart(name.to_owned(), restart)));
        }

        if let Some(logger) = key.strip_prefix("logger-cluster-") {
            let order = |level: &str| WorkerCommand::SetLevel {
                logger: logger.to_owned(),
                level: level.to_owned(),
            };
            return Ok(value["level"].as_str().map(order));
        }
        self.update_state(key, &value).map(|()| None).ok_or(())
    }

    /// Applies a config topic record to the state. Returns `None` if its key is unknown or its
    /// value malformed.
    fn update_state(&mut self, key: &str, value: &Value) -> Option<()> {
        let count = |name: &str| i32::try_from(value[name].as_i64()?).ok();
        if let Some(name) = key
            .strip_prefix("connector-")
            .filter(|name| name.len() <= NAME_BYTES_MAX)
        {
            self.put_connector(
                name,
                if value.is_null() {
                    None
                } else {
                    Some(parse_properties(value)?)
                },
            );
        } else if let Some(task) = key.strip_prefix("task-") {
            self.uncommitted
                .insert(Job::parse_task(task)?, parse_properties(value)?);
        } else if let Some(name) = key.strip_prefix("commit-") {
            self.commit_task_configs(name, count("tasks")?);
        } else if let Some(name) = key.strip_prefix("target-state-") {
            if value.is_null() {
                self.target_states.remove(name)
            } else {
                let state = |field: &str| TargetState::deserialize(&value[field]).ok();
                self.target_states
                    .insert(name.to_owned(), state("state.v2").or(state("state"))?)
            };
        } else if let Some(name) = key.strip_prefix("tasks-fencing-") {
            self.fenced_counts
                .insert(name.to_owned(), count("task-count")?);
            if let Some(connector) = self.connectors.get_mut(name) {
                connector.needs_fencing = false;
            }
        } else if key == "session-key" {
            let key = BASE64_STANDARD.decode(value["key"].as_str()?).ok()?;
            self.session_key = Some(SessionKey {
                key,
                created_ms: value["creation-timestamp"].as_i64()?,
            });
        } else {
            return None;
        }
        Some(())
    }

    /// Stores a connector's configuration, or removes the connector and its tasks if `config` is
    /// `None`.
    fn put_connector(&mut self, name: &str, config: Option<Arc<Properties>>) {
        if self.connectors.contains_key(name) != config.is_some() {
            self.jobs_offset = self.offset;
        }

        let Some(config) = config else {
            self.connectors.remove(name);
            return self
                .uncommitted
                .extract_if(Job::connector_range(name), |_, _| true)
                .for_each(drop);
        };

        let connector = self.connectors.entry(name.to_owned()).or_default();
        connector.config = config;
        connector.version = self.offset;
    }

    /// Activates the `count` task configurations of connector `name` when their commit record is
    /// read from the config topic. If compaction has removed any, the connector has no tasks until
    /// it generates new configurations. Configurations of an unknown connector are dropped.
    fn commit_task_configs(&mut self, name: &str, count: i32) {
        let mut written: BTreeMap<Job, _> = self
            .uncommitted
            .extract_if(Job::connector_range(name), |_, _| true)
            .into_map();
        let Some(connector) = self.connectors.get_mut(name) else {
            return;
        };

        let tasks: Option<Vec<_>> = (0..count)
            .map(|task| written.remove(&Job::task(name, task)))
            .collect();
        connector.applied = tasks.is_some().then(|| Arc::clone(&connector.config));
        let tasks = tasks.unwrap_or_default();
        if tasks.len() != connector.tasks.len() {
            self.jobs_offset = self.offset;
        }

        connector.tasks = tasks;
        connector.tasks_version = self.offset;
        connector.needs_fencing = true;
    }
}

/// Parses a record's `properties`, treating null values as unset.
fn parse_properties(value: &Value) -> Option<Arc<Properties>> {
    let given = value["properties"]
        .as_object()?
        .iter()
        .filter(|(_, value)| !value.is_null());
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    Some(Arc::new(
        given
            .map(|(key, value)| (key.clone(), text(value)))
            .into_map(),
    ))
}

/// Builds the record that stores a connector's configuration.
pub(crate) fn connector_entry(name: &str, config: &Properties) -> Entry {
    Entry::json(
        format!("connector-{name}"),
        &json!({ "properties": config }),
    )
}

/// Builds the tombstones that delete a connector and its target state.
pub(crate) fn connector_tombstones(name: &str) -> Vec<Entry> {
    vec![
        Entry::tombstone(format!("connector-{name}")),
        Entry::tombstone(format!("target-state-{name}")),
    ]
}

/// Builds a record for each task configuration, followed by their commit record.
pub(crate) fn task_entries(name: &str, tasks: &[Properties]) -> Vec<Entry> {
    let task = |(task, config)| {
        Entry::json(
            format!("task-{name}-{task}"),
            &json!({ "properties": config }),
        )
    };
    let commit = Entry::json(format!("commit-{name}"), &json!({ "tasks": tasks.len() }));
    tasks.iter().enumerate().map(task).chain([commit]).collect()
}

/// Builds the record that sets a connector's target state.
pub(crate) fn target_state_entry(name: &str, state: TargetState) -> Entry {
    // Workers that predate STOPPED read only the first field.
    let old = if state == TargetState::Stopped {
        TargetState::Paused
    } else {
        state
    };
    Entry::json(
        format!("target-state-{name}"),
        &json!({ "state": old, "state.v2": state }),
    )
}

/// Builds the config topic record that stores a connector's task count. Writing it also signals
/// that the producers of the connector's previous tasks have been fenced.
pub(crate) fn task_count_entry(name: &str, count: usize) -> Entry {
    Entry::json(
        format!("tasks-fencing-{name}"),
        &json!({ "task-count": count }),
    )
}

/// Builds the record that requests a connector's restart.
pub(crate) fn restart_entry(
    name: &str,
    RestartOptions {
        include_tasks,
        only_failed,
    }: RestartOptions,
) -> Entry {
    let value = json!({ "include-tasks": include_tasks, "only-failed": only_failed });
    Entry::json(format!("restart-connector-{name}"), &value)
}

/// Builds the record that publishes a new session key.
pub(crate) fn session_key_entry(key: &[u8], algorithm: &str, now_ms: i64) -> Entry {
    let value = json!({ "key": BASE64_STANDARD.encode(key), "algorithm": algorithm, "creation-timestamp": now_ms });
    Entry::json("session-key".to_owned(), &value)
}

/// Builds the record that sets a logger's level on all workers.
pub(crate) fn logger_level_entry(logger: &str, level: &str) -> Entry {
    Entry::json(
        format!("logger-cluster-{logger}"),
        &json!({ "level": level }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(value: &str) -> Properties {
        [("key".to_owned(), value.to_owned())].into()
    }

    fn replay(entries: impl IntoIterator<Item = Entry>) -> ConfigStore {
        let mut store = ConfigStore::default();
        for (offset, entry) in (0..).zip(entries) {
            store
                .apply(offset, &entry.key, entry.value.as_deref())
                .unwrap();
        }
        store
    }

    #[test]
    fn tasks_count_only_at_their_commit() {
        let all = [
            vec![connector_entry("a-b", &config("x"))],
            task_entries("a-b", &[config("0"), config("1")]),
        ]
        .concat();
        assert_eq!(replay(all[..3].to_vec()).jobs().len(), 1);

        let store = replay(all);
        assert_eq!(
            **store.task_config(&Job::task("a-b", 1)).unwrap(),
            config("1")
        );
        assert_eq!(
            (
                store.offset,
                store.jobs_offset,
                store.connectors["a-b"].needs_fencing
            ),
            (4, 4, true)
        );
    }

    #[test]
    fn a_set_that_compaction_has_thinned_out_does_not_count() {
        let set = task_entries("a", &[config("0"), config("1")]);
        let incomplete = replay([&[connector_entry("a", &config("x"))], &set[1..]].concat());
        let orphaned = replay([set, vec![connector_entry("a", &config("x"))]].concat());
        for store in [incomplete, orphaned] {
            assert!(
                store.connectors["a"].tasks.is_empty() && store.connectors["a"].applied.is_none()
            );
        }
    }

    #[test]
    fn stopped_is_paused_for_old_workers_and_ends_with_its_connector() {
        let stopped = target_state_entry("a", TargetState::Stopped);
        assert_eq!(
            stopped.value.as_deref(),
            Some(&br#"{"state":"PAUSED","state.v2":"STOPPED"}"#[..])
        );
        assert_eq!(
            replay([stopped.clone()]).target_state("a"),
            TargetState::Stopped
        );
        assert_eq!(
            replay([vec![stopped], connector_tombstones("a")].concat()).target_state("a"),
            TargetState::Started
        );
    }
}
