//! Opening: from the files of a node to a replica of the metadata log, and the state that the log
//! adds up to.

use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_log::{LogConfig, LogError, LogStore, StoreError};
use ottla_protocol::Uuid;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{
    AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord,
};
use ottla_record::compression::Compressors;

use super::checkpoint::{Checkpoint, SnapshotId};
use super::directories::{self, Directories};
use super::format::{BOOTSTRAP_FILE, FormatError, bootstrap_servers, configured_voters, own_voter};
use super::raft::{
    Quorum, QuorumConfig, QuorumCx, QuorumEffect, QuorumError, RecoveryInstructions, RoleName,
};
use super::{METADATA_DIR, METADATA_TOPIC, ToSync, join, metadata_dir, records};
use crate::config::BrokerConfig;
use crate::effect::{Cx, SyncTarget};
use crate::metadata::recovered::{epoch_jump_records, topic_setting};
use crate::metadata::{
    ConfigResourceType, MetadataImage, MetadataState, MetadataVersion, ReplayError,
};

/// Bytes of the log that are replayed at a time.
const REPLAY_BYTES: u64 = 8 << 20;

/// The advice for replacing a disk. A voter with an empty log votes for any candidate, even one
/// that lacks committed records.
pub(super) const NEW_DISK: &str =
    "Replace the disk of one controller at a time, while the others run";

/// An opened replica of the metadata log, and the metadata replayed so far.
#[derive(Debug)]
pub struct Opened<S: LogStore> {
    /// The replica. A voter that is alone leads already.
    pub quorum: Quorum<S>,
    /// The replica's first effects, which the caller has to perform.
    pub effects: Vec<QuorumEffect<S>>,
    /// The metadata below `next_offset`: the newest snapshot, or the whole log if the replica
    /// leads.
    pub state: MetadataState,
    /// The next offset to replay.
    pub next_offset: i64,
    /// The ids of the log directories.
    pub directories: SmallMap<String, Uuid>,
}

/// Why a node does not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// The directories were empty, and formatting them failed.
    Format(FormatError),
    /// A `meta.properties` that is not readable.
    BadMetaProperties(String, String),
    /// A directory belongs to another `node.id`.
    WrongNode {
        directory: String,
        expected: i32,
        found: i32,
    },
    /// Directories of two clusters.
    WrongCluster {
        directory: String,
        expected: String,
        found: String,
    },
    /// The directory with the metadata log is not formatted, though others are.
    NotFormatted(String),
    /// The node is unformatted, and cannot format itself because it joins other nodes.
    FormatFirst(String),
    /// A snapshot that is not readable: file, reason.
    BadSnapshot(String, String),
    /// A record that cannot be read or replayed: where, and why.
    BadRecord(String),
    /// The metadata log is empty, and the bootstrap file at this path is missing.
    NoBootstrap(String),
    /// A finalized feature that this build cannot run with.
    Unsupported(ReplayError),
    /// Storage failed.
    Store(String, StoreError),
    /// The metadata log failed.
    Log(LogError),
    /// The Raft replica failed, for this reason.
    Quorum(String),
}

impl OpenError {
    /// Tells whether the cause is a full disk.
    pub(crate) fn is_no_space(&self) -> bool {
        matches!(
            self,
            Self::Store(_, StoreError::NoSpace) | Self::Log(LogError::Store(StoreError::NoSpace))
        )
    }
}

impl std::fmt::Display for OpenError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Format(error) => write!(f, "{error}"),
            Self::BadMetaProperties(path, reason) | Self::BadSnapshot(path, reason) => {
                write!(f, "{path}: {reason}")
            }
            Self::WrongNode {
                directory,
                expected,
                found,
            } => {
                write!(
                    f,
                    "{directory} belongs to the node with node.id={found}, and this one is configured as node.id={expected}"
                )
            }
            Self::WrongCluster {
                directory,
                expected,
                found,
            } => {
                write!(
                    f,
                    "{directory} belongs to the cluster {found}, and the other directories to {expected}"
                )
            }
            Self::NotFormatted(directory) => {
                write!(
                    f,
                    "{directory} is to hold the metadata log and is not formatted, though other log directories are"
                )
            }
            Self::FormatFirst(directory) => {
                write!(
                    f,
                    "{directory} is not formatted. If the node has run before, mount its disk. If the disk is new, run \
                     ottla format with the --cluster-id of its cluster, the same on every node. {NEW_DISK}"
                )
            }
            Self::BadRecord(reason) | Self::Quorum(reason) => f.write_str(reason),
            Self::NoBootstrap(path) => {
                write!(
                    f,
                    "the metadata log is empty and {path} is not there: restore that file, or copy it from another controller"
                )
            }
            Self::Unsupported(reason) => write!(f, "{reason}"),
            Self::Store(path, error) => write!(f, "{path}: {error}"),
            Self::Log(error) => write!(f, "{METADATA_DIR}: {error}"),
        }
    }
}

impl std::error::Error for OpenError {}

impl From<LogError> for OpenError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

impl From<QuorumError> for OpenError {
    fn from(error: QuorumError) -> Self {
        match error {
            QuorumError::Store(path, error) => Self::Store(path, error),
            QuorumError::Log(error) => Self::Log(error),
            QuorumError::Broken(reason) => Self::Quorum(reason),
        }
    }
}

/// Opens the metadata log, formatting the node if all its directories are empty. The files that it
/// writes are not durable until the caller has carried out the first sync among the returned
/// effects.
pub fn open<S: LogStore, M>(
    cx: &mut Cx<'_, S, M>,
    rng: &mut Rng,
    config: &BrokerConfig,
) -> Result<Opened<S>, OpenError> {
    let Directories {
        cluster_id,
        ids: directories,
        sync,
    } = directories::open(cx.store, cx.now, rng, config)?;
    let own_directory = directories
        .get(&config.metadata_log_dir)
        .copied()
        .unwrap_or(Uuid::ZERO);
    let quorum_config = Arc::new(quorum_config(config, &cluster_id, own_directory));
    let mut effects = Vec::new();
    let mut quorum_cx = QuorumCx {
        now: cx.now,
        store: cx.store,
        effects: &mut effects,
        planted: cx.traces.planted(),
    };

    let quorum = Quorum::open(&mut quorum_cx, quorum_config, rng.fork())?;
    sync_first(&mut effects, sync);

    let mut state = MetadataState::new(MetadataImage::empty(cluster_id));
    let snapshot = quorum.log().snapshots().last().copied();
    if let Some(id) = snapshot {
        state = load_snapshot(
            cx.store,
            cx.compressors,
            &metadata_dir(config),
            id,
            state.image(),
        )?;
    }

    let next_offset = snapshot.map_or(0, |id| id.end_offset);
    let mut opened = Opened {
        quorum,
        effects,
        state,
        next_offset,
        directories,
    };

    // Only a sole voter leads right after opening.
    if opened.quorum.role() == RoleName::Leader {
        // The log is published before it is synced again. That is safe: every acknowledged record
        // was synced before its response.
        while opened.next_offset < opened.quorum.log().end_offset() {
            let bytes = opened
                .quorum
                .read(cx.store, opened.next_offset, REPLAY_BYTES)?;
            let before = opened.next_offset;
            let decoded = records::decode(&bytes, cx.compressors, before)?;
            opened.next_offset = decoded.next_offset;
            records::replay(decoded, &mut opened.state)?;
            if opened.next_offset == before {
                break;
            }
        }
    }
    Ok(opened)
}

/// Adds the files and directories in `sync` to the first sync effect in `effects`, or appends one
/// for them. This makes the directories of a quorum's log durable no later than the log itself.
pub(crate) fn sync_first<S: LogStore>(effects: &mut Vec<QuorumEffect<S>>, sync: ToSync<S::File>) {
    let more = sync.files.into_iter().map(SyncTarget::File);
    let more = more.chain(sync.directories.into_iter().map(SyncTarget::Directory));
    match effects.iter_mut().find_map(|effect| match effect {
        QuorumEffect::Sync { targets, .. } => Some(targets),
        _ => None,
    }) {
        Some(targets) => targets.extend(more),
        None => effects.push(QuorumEffect::Sync {
            targets: more.collect(),
            token: u64::MAX,
        }),
    }
}

/// Builds the Raft configuration of this node's replica of the metadata log from the broker's
/// settings.
fn quorum_config(config: &BrokerConfig, cluster_id: &str, directory_id: Uuid) -> QuorumConfig {
    let own = own_voter(config, directory_id);
    QuorumConfig {
        node_id: config.node_id,
        directory_id,
        cluster_id: cluster_id.into(),
        topic: METADATA_TOPIC.into(),
        topic_id: Uuid::METADATA_TOPIC,
        dir: metadata_dir(config),
        log: LogConfig {
            segment_bytes: u64::try_from(config.metadata_log_segment_bytes).unwrap_or(1 << 30),
            segment_ms: config.metadata_log_segment_ms,
            delete: false,
            compact: false,
            ..LogConfig::default()
        },
        listener: config
            .controller_listener_names
            .first()
            .map_or("CONTROLLER", String::as_str)
            .into(),
        endpoints: if config.process_roles.controller {
            own.endpoints
        } else {
            Vec::new()
        },
        static_voters: configured_voters(config, directory_id),
        bootstrap_servers: bootstrap_servers(config),
        auto_join: config.controller_quorum_auto_join_enable,
        fast_election: config.ottla_broker_fast_fencing_enable,
        election_timeout_ms: config.controller_quorum_election_timeout_ms.into(),
        fetch_timeout_ms: config.controller_quorum_fetch_timeout_ms.into(),
        election_backoff_max_ms: config.controller_quorum_election_backoff_max_ms.into(),
        request_timeout_ms: config.controller_quorum_request_timeout_ms.into(),
        retry_backoff_ms: config.controller_quorum_retry_backoff_ms.into(),
        fetch_max_bytes: config.controller_quorum_fetch_max_bytes,
        fetch_snapshot_max_bytes: config.controller_quorum_fetch_snapshot_max_bytes,
    }
}

/// Loads the cluster metadata from the snapshot `id` in `dir`. A snapshot has no cluster id, so
/// that is copied from the previous metadata, `before`.
pub(crate) fn load_snapshot<S: LogStore>(
    store: &mut S,
    compressors: &Compressors,
    dir: &str,
    id: SnapshotId,
    before: &MetadataImage,
) -> Result<MetadataState, OpenError> {
    let path = join(dir, &id.file_name());
    let checkpoint = read_checkpoint(store, &path, compressors)?;
    let mut state = MetadataState::new(MetadataImage::empty(before.cluster_id.clone()));
    // Records in the first snapshot are for the first leader to write: see `first_records`.
    if id != SnapshotId::default() {
        for record in &checkpoint.records {
            state
                .replay(record)
                .map_err(|error| OpenError::BadSnapshot(path.clone(), error.to_string()))?;
        }
    }
    Ok(state)
}

/// Reads and decodes the metadata snapshot file at `path`.
pub(super) fn read_checkpoint<S: LogStore>(
    store: &mut S,
    path: &str,
    compressors: &Compressors,
) -> Result<Checkpoint, OpenError> {
    let bytes = store
        .read(path)
        .map_err(|error| OpenError::Store(path.to_owned(), error))?;
    let checkpoint = Checkpoint::decode(&bytes.into(), compressors);
    checkpoint.map_err(|reason| OpenError::BadSnapshot(path.to_owned(), reason))
}

/// Returns the records that a new leader writes first, and their `metadata.version`. They abort a
/// transaction that the previous leader left open, and bootstrap a new cluster.
pub(crate) fn first_records<S: LogStore, M>(
    cx: &mut Cx<'_, S, M>,
    config: &BrokerConfig,
    state: &MetadataState,
) -> Result<(MetadataVersion, Vec<MetadataRecord>), OpenError> {
    let mut records: Vec<MetadataRecord> = Vec::new();
    if state.in_transaction() {
        let reason = Some("the leader of the epoch before left it open".into());
        records.push(AbortTransactionRecord { reason }.into());
    }

    if state.image().features.metadata_version.is_some() {
        let moved = RecoveryInstructions::read(cx.store, &metadata_dir(config))?;
        if state.image().next_producer_id.unwrap_or(0) < moved.producer_id_min {
            let settings = moved
                .settings
                .iter()
                .filter(|[topic, ..]| state.image().topic(topic).is_some());
            records.extend(settings.map(|[topic, key, value]| topic_setting(topic, key, value)));
            records.extend(epoch_jump_records(state.image(), cx.now.wall));
        }
        return Ok((state.image().features.metadata_version(), records));
    }

    let path = join(&config.metadata_log_dir, BOOTSTRAP_FILE);
    let bootstrap = match read_checkpoint(cx.store, &path, cx.compressors) {
        // Apache Kafka 4.4 formats with these records in the first snapshot instead.
        Err(OpenError::Store(path, StoreError::NotFound)) => {
            let first = join(&metadata_dir(config), &SnapshotId::default().file_name());
            let records = read_checkpoint(cx.store, &first, cx.compressors)
                .map(|checkpoint| checkpoint.records);
            records
                .ok()
                .filter(|records| !records.is_empty())
                .ok_or(OpenError::NoBootstrap(path))?
        }
        other => other?.records,
    };

    let mut image = MetadataImage::default();
    for record in &bootstrap {
        image
            .replay(record)
            .map_err(|error| OpenError::BadSnapshot(path.clone(), error.to_string()))?;
    }

    let version = image.features.metadata_version();
    if version.has_transactions() {
        records.push(
            BeginTransactionRecord {
                name: Some("Bootstrap records".into()),
            }
            .into(),
        );
    }

    records.extend(bootstrap);
    if image.features.has_eligible_leader_replicas() {
        records.push(cluster_min_insync_replicas(config));
    }
    if version.has_transactions() {
        records.push(EndTransactionRecord::default().into());
    }
    Ok((version, records))
}

/// Builds the metadata record that makes this node's `min.insync.replicas` the cluster-wide
/// default. The Eligible Leader Replicas feature (KIP-966) requires such a default.
pub(crate) fn cluster_min_insync_replicas(config: &BrokerConfig) -> MetadataRecord {
    ConfigRecord {
        resource_type: ConfigResourceType::Broker.code(),
        resource_name: "".into(),
        name: "min.insync.replicas".into(),
        value: Some(config.min_insync_replicas.to_string().into()),
    }
    .into()
}
