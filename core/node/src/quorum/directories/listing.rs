//! The contents of a log directory, read without changing it.

use ottla_log::file_names::{self, DirName, LOG_SUFFIX};
use ottla_log::meta_properties::{META_PROPERTIES, MetaProperties};
use ottla_log::{LogStore, StoreError, log_dir_files, partition_metadata};
use ottla_protocol::Uuid;

use crate::quorum::{METADATA_DIR, OpenError, SnapshotId, join};

/// The contents of a directory of `log.dirs` or `metadata.log.dir`: its `meta.properties`, the
/// epoch of its last clean stop and its partition folders.
#[derive(Debug)]
pub(super) struct Listing {
    pub path: String,
    /// The contents of `meta.properties`; `None` if the directory is not formatted.
    pub properties: Option<MetaProperties>,
    /// The broker's epoch at the directory's last stop, if that was clean.
    pub(crate) stopped_in: Option<i64>,
    /// The folders that are named like partitions, sorted; that of the metadata log is one.
    folders: Vec<String>,
}

impl Listing {
    /// Lists a directory. One that does not exist counts as empty.
    pub(crate) fn read<S: LogStore>(store: &mut S, path: &str) -> Result<Self, OpenError> {
        let file = join(path, META_PROPERTIES);
        let properties = match store.read(&file) {
            Ok(bytes) => Some(parse(&file, &bytes)?),
            Err(StoreError::NotFound) => None,
            Err(error) => return Err(OpenError::Store(file, error)),
        };
        let entries = match store.list(path) {
            Err(StoreError::NotFound) => Vec::new(),
            listed => listed.map_err(|error| OpenError::Store(path.to_owned(), error))?,
        };
        let names = entries
            .into_iter()
            .filter(|entry| entry.is_dir)
            .map(|entry| entry.name);
        let folders =
            names.filter(|name| matches!(DirName::parse(name), DirName::Partition { .. }));
        let stopped_in =
            log_dir_files::clean_shutdown_epoch(store, path).filter(|epoch| *epoch >= 0);
        Ok(Self {
            path: path.to_owned(),
            properties,
            stopped_in,
            folders: folders.collect(),
        })
    }

    /// Returns the `directory.id` from the log directory's `meta.properties`, if it has one.
    pub(crate) fn id(&self) -> Option<Uuid> {
        self.properties.as_ref()?.directory_id
    }

    /// Tells whether the listed log directory has a subdirectory called `name`.
    pub(crate) fn has_folder(&self, name: &str) -> bool {
        self.folders
            .binary_search_by(|folder| folder.as_str().cmp(name))
            .is_ok()
    }

    /// Tells whether this log directory holds the partition folder `name` for the topic `topic_id`.
    /// A folder left by an earlier topic of the same name does not count.
    pub(crate) fn has_replica<S: LogStore>(
        &self,
        store: &mut S,
        name: &str,
        topic_id: Uuid,
    ) -> bool {
        self.has_folder(name)
            && match partition_metadata::read(store, &join(&self.path, name)) {
                Ok(Some(found)) => found == topic_id,
                Ok(None) | Err(_) => self.has_records(store, name),
            }
    }

    /// Tells whether the folder `name` in this log directory holds records or a snapshot. The
    /// initial snapshot that formatting the storage writes does not count.
    pub(crate) fn has_records<S: LogStore>(&self, store: &mut S, name: &str) -> bool {
        self.has_folder(name)
            && store
                .list(&join(&self.path, name))
                .unwrap_or_default()
                .iter()
                .any(|file| {
                    file.len > 0 && file_names::offset_of(&file.name, LOG_SUFFIX).is_some()
                        || SnapshotId::parse(&file.name).is_some_and(|id| id.end_offset > 0)
                })
    }

    /// Returns the name of the first partition folder in this log directory that holds records,
    /// ignoring the metadata log.
    pub(crate) fn first_with_records<S: LogStore>(&self, store: &mut S) -> Option<&str> {
        let mut names = self.folders.iter().map(String::as_str);
        names.find(|name| *name != METADATA_DIR && self.has_records(store, name))
    }
}

/// Parses the contents of a `meta.properties` file. `file` is its path, for the error message.
fn parse(file: &str, bytes: &[u8]) -> Result<MetaProperties, OpenError> {
    let parsed = match std::str::from_utf8(bytes) {
        _ if bytes.iter().all(|byte| *byte == 0) => Err("it is empty".to_owned()),
        Ok(text) => MetaProperties::parse(text),
        Err(_) => Err("it is not text".to_owned()),
    };
    parsed.map_err(|reason| {
        OpenError::BadMetaProperties(file.to_owned(), format!("{reason}. {RESTORE}"))
    })
}

/// The advice for a directory that has lost its `meta.properties`.
pub(super) const RESTORE: &str = "If the directory is this node's, restore the file, or write it anew with \
    version=1, the node.id and the cluster.id; otherwise take it out of the configuration";
