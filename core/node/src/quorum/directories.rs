//! The identity of a node's directories: their cluster, node and directory ids.

mod check;
mod listing;
mod stored_metadata;
mod voters;

use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Now;
use ottla_log::meta_properties::{META_PROPERTIES, MetaProperties};
use ottla_log::{LogStore, StoreError};
use ottla_protocol::Uuid;

pub(crate) use self::check::{CheckOutcome, Purpose, check};
pub(crate) use self::stored_metadata::StoredMetadata;
use super::format::{FormatOptions, format, other_controllers};
use super::open::OpenError;
use super::{ToSync, join, log_dirs};
use crate::config::BrokerConfig;
use crate::config::zookeeper::ZOOKEEPER_LISTENER;

/// The key by which an operator gives up log directories and partitions.
pub(crate) const LOST_KEY: &str = "ottla.log.lost";

/// Tells whether the operator has accepted losing the data of `entry`, by listing it in
/// `ottla.log.lost`. An entry is a directory id, a partition, or `*` for all partitions that have
/// no other replica.
pub(crate) fn is_loss_accepted(config: &BrokerConfig, entry: &str) -> bool {
    config
        .settings
        .text(LOST_KEY)
        .is_some_and(|list| list.split(',').any(|named| named.trim() == entry))
}

/// Checks, without changing anything, that the node could start with its log directories. Call it
/// before writing to the directories of a node that is not open yet.
pub fn check_start<S: LogStore>(store: &mut S, config: &BrokerConfig) -> Result<(), String> {
    check(store, config, Purpose::Start)?;
    let is_empty = |path: &String| is_unformatted(store, path);
    let joins_by_zookeeper = config
        .controller_listener_names
        .iter()
        .any(|name| name == ZOOKEEPER_LISTENER);
    if !may_begin_cluster(config) && !joins_by_zookeeper && log_dirs(config).iter().all(is_empty) {
        return Err(OpenError::FormatFirst(config.metadata_log_dir.clone()).to_string());
    }
    Ok(())
}

/// Checks, without changing anything, that the node's log directories can be formatted; the error
/// says why not. Succeeds if all of them are formatted already.
pub fn check_format<S: LogStore>(
    store: &mut S,
    config: &BrokerConfig,
    options: &FormatOptions,
) -> Result<(), String> {
    if log_dirs(config)
        .iter()
        .any(|path| is_unformatted(store, path))
    {
        check(
            store,
            config,
            Purpose::Format(options.voters.resolve(config)),
        )?;
    }
    Ok(())
}

/// Tells whether a log directory is unformatted, that is, has no `meta.properties`. Returns `false`
/// for any other failure to read that file.
fn is_unformatted<S: LogStore>(store: &mut S, path: &str) -> bool {
    matches!(MetaProperties::read(store, path), Ok(None))
}

/// Tells whether the node may format itself as a new cluster. A node that is configured with other
/// controllers belongs to their cluster, even if its disk is empty.
pub(super) fn may_begin_cluster(config: &BrokerConfig) -> bool {
    config.process_roles.broker
        && config.process_roles.controller
        && other_controllers(config).is_empty()
}

/// The cluster id and directory ids of a node's storage directories, as their `meta.properties`
/// files record them.
#[derive(Debug)]
pub(super) struct Directories<F> {
    pub cluster_id: String,
    /// The id of each directory, by path. Offline directories are missing.
    pub ids: SmallMap<String, Uuid>,
    /// The written files and directories, which must be synced before anything relies on them.
    pub sync: ToSync<F>,
}

/// Reads the cluster id and directory ids from each log directory's `meta.properties`. If no
/// directory has that file, formats the node's storage. A directory that is new or lacks an id is
/// given an id. [`check`] must run first, so that an unmounted disk is not mistaken for a new
/// directory.
pub(super) fn open<S: LogStore>(
    store: &mut S,
    now: Now,
    rng: &mut Rng,
    config: &BrokerConfig,
) -> Result<Directories<S::File>, OpenError> {
    let mut found = Vec::new();
    for directory in log_dirs(config) {
        let path = join(&directory, META_PROPERTIES);
        let properties = match store.read(&path) {
            Ok(bytes) => {
                let bad = |reason| OpenError::BadMetaProperties(path.clone(), reason);
                let text =
                    String::from_utf8(bytes).map_err(|_| bad("it is not text".to_owned()))?;
                Some(MetaProperties::parse(&text).map_err(bad)?)
            }
            Err(StoreError::NotFound) => None,
            // The directory is offline, which the broker finds out when it opens it.
            Err(StoreError::Io(_)) if directory != config.metadata_log_dir => continue,
            Err(error) => return Err(OpenError::Store(path, error)),
        };
        found.push((directory, properties));
    }

    let Some(cluster_id) = found
        .iter()
        .find_map(|(_, properties)| Some(properties.as_ref()?.cluster_id.clone()))
    else {
        if !may_begin_cluster(config) {
            return Err(OpenError::FormatFirst(config.metadata_log_dir.clone()));
        }
        let formatted = format(store, now, rng, config, &FormatOptions::default())
            .map_err(OpenError::Format)?;
        let ids = formatted.directories.into_iter().collect();
        return Ok(Directories {
            cluster_id: formatted.cluster_id,
            ids,
            sync: formatted.sync,
        });
    };

    let mut ids = SmallMap::new();
    let mut sync = ToSync::default();
    for (directory, properties) in found {
        if let Some(properties) = &properties {
            check_owner(&directory, properties, config.node_id, &cluster_id)?;
        } else if directory == config.metadata_log_dir {
            return Err(OpenError::NotFormatted(directory));
        }

        let known = properties.and_then(|properties| properties.directory_id);
        let directory_id = known.unwrap_or_else(|| rng.uuid());
        if known.is_none() {
            let properties = MetaProperties {
                cluster_id: cluster_id.clone(),
                node_id: config.node_id,
                directory_id: Some(directory_id),
            };
            store
                .create_dir(&directory)
                .map_err(|error| OpenError::Store(directory.clone(), error))?;

            let path = join(&directory, META_PROPERTIES);
            sync.files
                .push(replace(store, &path, properties.to_text().as_bytes())?);
            sync.directories.push(directory.clone());
        }
        ids.insert(directory, directory_id);
    }

    Ok(Directories {
        cluster_id,
        ids,
        sync,
    })
}

/// Checks that a directory's `meta.properties` names this node and cluster.
fn check_owner(
    directory: &str,
    properties: &MetaProperties,
    node_id: i32,
    cluster_id: &str,
) -> Result<(), OpenError> {
    let directory = directory.to_owned();
    if properties.node_id != node_id {
        return Err(OpenError::WrongNode {
            directory,
            expected: node_id,
            found: properties.node_id,
        });
    }

    if properties.cluster_id != cluster_id {
        let found = properties.cluster_id.clone();
        return Err(OpenError::WrongCluster {
            directory,
            expected: cluster_id.to_owned(),
            found,
        });
    }
    Ok(())
}

/// Replaces a file's contents and opens it.
fn replace<S: LogStore>(store: &mut S, path: &str, bytes: &[u8]) -> Result<S::File, OpenError> {
    let failed = |error| OpenError::Store(path.to_owned(), error);
    store.write_replacing(path, bytes).map_err(failed)?;
    store.open(path).map_err(failed)
}
