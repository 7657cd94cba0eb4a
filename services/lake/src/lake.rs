//! One instance of the lake: its parts, and the adding and removing of tables.

mod deletion;

use std::collections::HashMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ottla_kafka::admin::{OffsetSpec, TopicDescription};
use ottla_kafka::{Admin, ErrorCode, TopicPartition};
use ottla_link::link::Dialer;
use ottla_state_topic::SharedState;
use tokio::sync::Semaphore;

use crate::catalog::{Builtin, Catalog, Rest, TableName};
use crate::error::{Error, Result};
use crate::keys::{ADOPT, CATALOG, KEEP, STATE_DIR};
use crate::settings::{Mode, RawSettings, Settings, TableSettings, is_topic_name};
use crate::state::{Entry, Phase, StateValue as _, Status, TABLES_MAX, Tables};
use crate::table::{LatestRows, TableContext, delete_files};
use crate::warehouse::{StorageKind, Warehouse};

/// The writers of one instance that read a backlog at one time.
const BACKLOGS_MAX: usize = 4;
/// `ottla up` and Docker kill a process 10 s after they have asked it to stop.
pub(crate) const LAST_COMMIT_MAX: Duration = Duration::from_secs(7);

/// One running instance of the service that writes topics to Iceberg tables.
#[derive(Debug)]
pub(crate) struct Lake {
    pub(crate) settings: Settings,
    pub(crate) state: Arc<SharedState<Tables>>,
    pub(crate) home: TableContext,
    /// The address of the team's own catalog.
    pub(crate) catalog_url: Option<String>,
    pub(crate) admin: Admin,
    pub(crate) backlogs: Semaphore,
    /// The number of commits that lost to another writer.
    pub(crate) conflicts: AtomicU64,
    positions: Mutex<HashMap<String, Vec<i64>>>,
}

/// A topic's id, with the log start offset and the last stable offset of each partition.
#[derive(Clone, Debug)]
pub(crate) struct TopicOffsets {
    pub(crate) id: String,
    pub(crate) starts: Vec<i64>,
    /// The last stable offset of each partition.
    pub(crate) ends: Vec<i64>,
}

impl TopicOffsets {
    /// Counts the offsets, over all partitions, that the topic's table does not have yet.
    pub(crate) fn lag(&self, status: &Status) -> i64 {
        self.distance_to_end(if status.topic_id == self.id {
            &status.offsets
        } else {
            &[]
        })
    }

    /// Returns the total lag of `offsets`, one per partition. An offset that is missing or below
    /// the log start offset counts as the log start offset.
    pub(crate) fn distance_to_end(&self, offsets: &[i64]) -> i64 {
        let partitions = self.starts.iter().zip(&self.ends).enumerate();
        partitions
            .map(|(index, (start, end))| {
                (end - offsets.get(index).unwrap_or(start).max(start)).max(0)
            })
            .sum()
    }
}

/// The reason why a request to add or remove a lake table has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Unknown(String),
    #[error("{0}")]
    Taken(String),
    #[error(transparent)]
    Failed(#[from] Error),
}

impl From<ottla_state_topic::Error> for AdminError {
    fn from(error: ottla_state_topic::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl Lake {
    /// Sets up the warehouse and the catalog and loads the state topic, waiting for as long as no
    /// broker can be reached. The error is a message for the user.
    pub(crate) async fn open(settings: Settings) -> Result<Self, String> {
        let keys = &settings.keys;
        let catalog_url = Some(CATALOG.get(keys))
            .filter(|value| *value != "builtin")
            .map(str::to_owned);
        let own_catalog = catalog_url
            .as_deref()
            .map(|url| Rest::new(url, keys))
            .transpose()?;
        let warehouse = Warehouse::new(keys, own_catalog.is_none())?;
        let admin = Admin::new(&settings.client_config()).map_err(|error| error.to_string())?;
        let state = SharedState::open(
            settings.state_topic.clone(),
            Dialer::of_program(keys)?,
            Tables::default(),
        );
        let state = Arc::new(
            state
                .await
                .map_err(|error| format!("the lake cannot start: {error}"))?,
        );

        let catalog: Arc<dyn Catalog> = match own_catalog {
            Some(catalog) => Arc::new(catalog),
            None => Arc::new(Builtin {
                state: Arc::clone(&state),
                warehouse: warehouse.clone(),
            }),
        };
        let state_dir = match (STATE_DIR.get(keys), &warehouse.place) {
            (None, StorageKind::Directory(directory)) => directory.join(".state"),
            (given, _) => given.unwrap_or("data-lake-state").into(),
        };
        Ok(Self {
            home: TableContext {
                catalog,
                warehouse,
                state_dir,
                retention: settings.retention,
            },
            settings,
            state,
            catalog_url,
            admin,
            backlogs: Semaphore::new(BACKLOGS_MAX),
            conflicts: AtomicU64::new(0),
            positions: Mutex::default(),
        })
    }

    /// Locks and returns the read positions of this instance's table writers: for each topic, one
    /// offset per partition. They are ahead of the tables' committed offsets.
    pub(crate) fn positions(&self) -> MutexGuard<'_, HashMap<String, Vec<i64>>> {
        self.positions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the predicate `is_so` holds for the lake's tables, checking again after each
    /// change to their state.
    pub(crate) async fn until(&self, is_so: impl Fn(&Tables) -> bool) {
        let mut versions = self.state.versions();
        while !is_so(&self.state.read()) && versions.changed().await.is_ok() {}
    }

    /// Fetches the start and end offsets of each topic's partitions, leaving out a topic for which
    /// any is missing.
    pub(crate) async fn fetch_topic_offsets(
        &self,
        topics: &[TopicDescription],
    ) -> Result<HashMap<String, TopicOffsets>> {
        let partitions = |topic: &TopicDescription| -> Vec<_> {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(&*topic.name, partition.partition))
                .collect()
        };
        let ask = |spec| -> Vec<_> {
            topics
                .iter()
                .flat_map(partitions)
                .map(|partition| (partition, spec))
                .collect()
        };
        let starts = self.admin.list_offsets(&ask(OffsetSpec::Earliest)).await?;
        let ends = self.admin.list_offsets(&ask(OffsetSpec::Latest)).await?;
        let extent = |topic: &TopicDescription| {
            let [starts, ends] = [&starts, &ends].map(|listed| {
                partitions(topic)
                    .iter()
                    .map(|partition| Some(listed.get(partition)?.offset))
                    .collect::<Option<_>>()
            });
            Some((
                topic.name.clone(),
                TopicOffsets {
                    id: topic.id.to_string(),
                    starts: starts?,
                    ends: ends?,
                },
            ))
        };
        Ok(topics.iter().filter_map(extent).collect())
    }

    /// Registers a table for the topic, or updates its existing table with the settings `given`.
    /// Returns whether the table is new. Unless an administrator added it, a table may read only
    /// its own topic's schemas.
    pub(crate) async fn add(
        &self,
        topic: &str,
        given: &RawSettings,
        is_administrator: bool,
        user: Option<String>,
    ) -> Result<bool, AdminError> {
        if !is_topic_name(topic) {
            return Err(AdminError::Invalid(format!(
                "{topic:.249} is not a name that a topic can have"
            )));
        }

        let wanted = TableSettings::new(&RawSettings::new(), given);
        let invalid =
            |(key, why): (String, String)| AdminError::Invalid(format!("{key:.100}: {why}"));
        let wanted = wanted.map_err(invalid)?;
        if wanted.mode == Some(Mode::Registry) && self.settings.registry.is_none() {
            return Err(AdminError::Invalid(
                "mode: registry needs schema.registry.url in the lake's file".into(),
            ));
        }

        self.admin
            .describe_topic(topic)
            .await
            .map_err(|error| match error.code() {
                Some(ErrorCode::UnknownTopicOrPartition) => {
                    AdminError::Unknown(format!("there is no topic {topic}"))
                }
                _ => AdminError::Failed(error.into()),
            })?;

        let decide = || async {
            let tables = self.state.read();
            let status = Status {
                state: Phase::Starting,
                last_error: None,
                ..tables.status(topic)
            };
            let known = tables
                .entries
                .get(topic)
                .cloned()
                .or_else(|| tables.entry_for_captured_topic(topic));
            check_can_add(&tables, topic, known.as_ref())?;

            let mode = status
                .mode
                .as_deref()
                .filter(|current| wanted.mode.is_some_and(|to| to.name() != *current));
            let changes_keep = given.contains_key(KEEP.name)
                && status.committed_ms.is_some()
                && wanted.keeps_latest != status.keeps_latest;

            if let Some(fixed) = mode
                .map(|mode| format!("the mode {mode}"))
                .or(changes_keep.then(|| "its value of keep".into()))
            {
                return Err(AdminError::Taken(format!(
                    "the table of {topic} has {fixed}; another one needs a new table. \
                     `remove --purge` deletes this one, also the rows that the topic no longer has"
                )));
            }

            let is_restricted = !is_administrator
                && tables
                    .entries
                    .get(topic)
                    .is_none_or(|entry| entry.is_restricted);
            let mut entry = Entry {
                is_removed: false,
                is_restricted,
                ..known.unwrap_or_else(|| Entry {
                    // A table that is adopted was made by somebody else.
                    added_by: if given.contains_key(ADOPT.name) {
                        None
                    } else {
                        user.clone()
                    },
                    ..Entry::default()
                })
            };
            entry.settings.extend(
                given
                    .iter()
                    .map(|(key, value)| (key.clone(), value.trim().to_owned())),
            );

            TableSettings::new(&self.settings.defaults, &entry.settings)
                .and_then(|all| all.check_columns(&status.columns))
                .map_err(invalid)?;
            Ok((
                vec![entry.record(topic), status.record(topic)],
                !tables.entries.contains_key(topic),
            ))
        };
        self.state.write(decide).await
    }

    /// Adds a lake table for each topic that matches the `topics` setting or holds a database's
    /// captured changes. A table that was removed is not added again.
    pub(crate) async fn add_matching_tables(&self, topics: &[TopicDescription]) {
        for TopicDescription { name: topic, .. } in topics {
            let wanted = |tables: &Tables| {
                if tables.entries.contains_key(topic) {
                    None
                } else {
                    tables.entry_for_captured_topic(topic).or(self
                        .settings
                        .selects_topic(topic, topics)
                        .then(Entry::default))
                }
            };
            if wanted(&self.state.read()).is_none() {
                continue;
            }

            let decide = || async {
                let tables = self.state.read();
                let Some(entry) = wanted(&tables) else {
                    return Ok((Vec::new(), ()));
                };
                check_can_add(&tables, topic, Some(&entry))
                    .map(|()| (vec![entry.record(topic)], ()))
            };
            if let Err(refusal) = self.state.write(decide).await {
                ottla_process::warn_once(&format!("topics: {topic} is not added: {refusal}"));
            }
        }
    }

    /// Marks the table of `topic` as removed, which stops its writer. Waits up to `LAST_COMMIT_MAX`
    /// for the writer's last commit, then tries to delete its consumer group.
    pub(crate) async fn remove(&self, topic: &str) -> Result<(), AdminError> {
        let decide = || async {
            let entry = self
                .state
                .read()
                .entries
                .get(topic)
                .cloned()
                .ok_or_else(|| unknown_table_error(topic))?;
            let record = (!entry.is_removed).then(|| {
                Entry {
                    is_removed: true,
                    ..entry
                }
                .record(topic)
            });
            Ok::<_, AdminError>((Vec::from_iter(record), ()))
        };

        self.state.write(decide).await?;
        let ended = self
            .until(|tables| matches!(tables.status(topic).state, Phase::Removed | Phase::Stopped));
        // The writer's instance may be dead.
        _ = tokio::time::timeout(LAST_COMMIT_MAX, ended).await;

        // The group's lag would grow forever. It may not exist, or deleting it may be forbidden.
        _ = self
            .admin
            .delete_group(&self.settings.group_of(topic))
            .await;
        Ok(())
    }

    /// Drops a topic's tables and deletes their files. Returns the number of files deleted.
    pub(crate) async fn purge(&self, topic: &str) -> Result<usize, AdminError> {
        self.remove(topic).await?;
        let mut deleted = 0;
        let names = self.state.read().names(topic);
        for name in names {
            let version = match self.home.catalog.load(&name).await {
                // Tolerate missing files, so that a table can start over after its warehouse is
                // deleted.
                Err(Error::MissingFile(_)) => None,
                loaded => loaded?,
            };
            self.home.catalog.drop_table(&name).await?;
            if let Some(version) = version {
                LatestRows::delete_index(&self.home, &version.metadata);
                deleted += delete_files(&self.home.warehouse, &version.metadata).await?;
            }
        }

        let forget = || async {
            Ok((
                vec![Entry::tombstone(topic), Status::tombstone(topic)],
                deleted,
            ))
        };
        self.state.write(forget).await
    }
}

/// Fails if adding a table for `topic` would exceed `TABLES_MAX`, or if its name would clash with
/// another topic's table. Names are compared ignoring case, since query engines and some file
/// systems ignore it.
fn check_can_add(tables: &Tables, topic: &str, entry: Option<&Entry>) -> Result<(), AdminError> {
    let [own, _] =
        TableName::records_and_errors(topic, entry.and_then(|entry| entry.table.as_ref()));
    let is_same = |other: &&String| {
        let [name, _] = tables.names(other);
        *other != topic
            && name.namespace == own.namespace
            && name.name.eq_ignore_ascii_case(&own.name)
    };
    if let Some(other) = tables.entries.keys().find(is_same) {
        return Err(AdminError::Taken(format!(
            "{own} would not be told apart from the table of the topic {other}"
        )));
    }

    if tables.entries.len() >= TABLES_MAX && !tables.entries.contains_key(topic) {
        return Err(AdminError::Taken(format!(
            "a lake has at most {TABLES_MAX} tables"
        )));
    }
    Ok(())
}

pub(crate) fn unknown_table_error(topic: &str) -> AdminError {
    AdminError::Unknown(format!("the topic {topic:.249} has no table"))
}
