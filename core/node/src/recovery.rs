//! The decisions of `ottla recover`.
//!
//! A [`Survey`] reads the files of a stopped node and changes none. It makes a [`Plan`], whose
//! steps a shell carries out in order. Each step is atomic, and a plan that is made after any of
//! them leads to the same result.

mod folders;
mod quorum;
mod tiered;
mod topics;

use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_log::meta_properties::MetaProperties;
use ottla_protocol::{Str, Uuid};

use self::folders::Folder;
pub use self::tiered::{Bucket, segment_of};
use crate::config::BrokerConfig;
use crate::metadata::MetadataImage;
use crate::quorum::format::{configured_voters, own_voter};
use crate::quorum::raft::{Peer, VoterSet};
use crate::quorum::{StoredMetadata, Voter, log_dirs, metadata_dir};
use crate::remote::RemoteSegment;

/// The most partitions or topics that one sentence names.
const NAMED_MAX: usize = 20;

/// The metadata, voters and partition folders that `ottla recover` has read from a stopped node's
/// directories.
#[derive(Debug)]
pub struct Survey<'a> {
    config: &'a BrokerConfig,
    stored: StoredMetadata,
    /// Whether the metadata log has bytes beyond the batches that `stored` could read.
    is_log_damaged: bool,
    cluster_id: Option<String>,
    own: Voter,
    voters: VoterSet,
    folders: BTreeMap<TopicIdPartition, Folder>,
}

/// The file operations that `ottla recover` would carry out, with the findings, actions, losses and
/// next steps that it shows the operator.
#[derive(Debug, Default)]
pub struct Plan {
    pub findings: Vec<String>,
    pub actions: Vec<String>,
    pub losses: Vec<String>,
    pub afterwards: Vec<String>,
    pub steps: Vec<Step>,
    /// The segments whose offsets this node has used for other records.
    pub abandoned: Vec<RemoteSegment>,
    /// Whether the next start may create the missing replicas that no other broker has.
    pub gives_up_replicas: bool,
    /// Whether the node's files or the store hold records that its metadata does not know.
    pub has_found_more: bool,
}

#[derive(Debug)]
pub enum Step {
    /// Keeps a copy of the files in a folder, which the later steps or the next start replace.
    Keep(String),
    Write(String, Vec<u8>),
    Rename(String, String),
    Remove(String),
}

impl<'a> Survey<'a> {
    /// Reads a stopped node's identity, metadata, voters and partition folders from its log
    /// directories. The error is a message for the operator.
    pub fn read<S: LogStore>(store: &mut S, config: &'a BrokerConfig) -> Result<Self, String> {
        let mut cluster_id = None;
        let mut directory_id = Uuid::ZERO;
        for path in log_dirs(config) {
            let read =
                MetaProperties::read(store, &path).map_err(|error| format!("{path}: {error}"))?;
            let Some(found) = read else { continue };
            if found.node_id != config.node_id
                || *cluster_id.get_or_insert(found.cluster_id.clone()) != found.cluster_id
            {
                return Err(format!(
                    "{path} belongs to node {} of the cluster {}. Give the file and the overrides that this node starts with",
                    found.node_id, found.cluster_id
                ));
            } else if path == config.metadata_log_dir {
                directory_id = found.directory_id.unwrap_or_default();
            }
        }

        let dir = metadata_dir(config);
        let stored = StoredMetadata::read(store, &dir)
            .ok_or_else(|| format!("{dir} cannot be read: see ottla check"))?;
        let voters = VoterSet::new(
            stored
                .voters
                .clone()
                .unwrap_or_else(|| configured_voters(config, directory_id)),
        );
        let folders = folders::list(store, config, &stored.image)?;
        let end = folders::for_each_batch(store, &dir, stored.end_offset, |_| Ok(()))?;
        let is_log_damaged = end.offset > stored.end_offset || end.damaged_at.is_some();
        let own = own_voter(config, directory_id);
        Ok(Self {
            config,
            stored,
            is_log_damaged,
            cluster_id,
            own,
            voters,
            folders,
        })
    }

    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// Returns the cluster metadata that was found on disk.
    pub fn image(&self) -> &MetadataImage {
        &self.stored.image
    }

    /// Tells whether any cluster metadata was found on disk, judged by whether it has a
    /// `metadata.version`.
    pub fn has_metadata(&self) -> bool {
        self.image().features.metadata_version.is_some()
    }

    /// Returns the sorted ids of the quorum's voters other than this node. For a static quorum they
    /// include the voters remembered on disk, since the configured list may have been edited.
    pub fn other_voters(&self) -> Vec<i32> {
        let mut ids = self.voters.ids();
        if self.stored.voters.is_none() {
            // The list of a static quorum may have been edited.
            ids.extend(
                self.stored
                    .voters_of_leader
                    .iter()
                    .chain(&self.stored.voters_of_last_run),
            );
        }

        ids.sort_unstable();
        ids.dedup();
        ids.retain(|id| *id != self.config.node_id);
        ids
    }

    /// Lists the addresses that the metadata has for brokers and controllers.
    pub fn addresses(&self) -> Vec<Peer> {
        let peer = |id, host: &Str, port| Peer {
            id,
            host: host.clone(),
            port,
        };
        let brokers = self.image().brokers().flat_map(|node| {
            node.endpoints
                .iter()
                .map(|at| peer(node.id, &at.host, at.port))
        });
        let controllers = self.image().controllers().flat_map(|node| {
            node.endpoints
                .iter()
                .map(|at| peer(node.id, &at.host, at.port))
        });

        let voters = self.voters.iter().filter_map(quorum::address);
        // A lone controller states a port that it does not open.
        let is_alone = self.other_voters().is_empty();
        voters
            .chain(controllers)
            .filter(|peer| !is_alone || peer.id != self.config.node_id)
            .chain(brokers)
            .collect()
    }

    /// Starts a recovery plan with a summary of the node's partitions, metadata and voters for the
    /// operator. The plan has no actions yet.
    pub fn describe(&self) -> Plan {
        let node = self.config.node_id;
        let folders = self.folders.len();
        let cluster_id = if self.has_metadata() {
            self.cluster_id()
        } else {
            None
        };
        let finding = match cluster_id {
            None => format!(
                "Node {node} has no metadata in {}, and {folders} partitions.",
                self.config.metadata_log_dir
            ),
            Some(cluster) => format!(
                "Node {node} of the cluster {cluster} has {folders} partitions, and the metadata up to offset {} in epoch {}. Its voters: {}.",
                self.stored.end_offset,
                self.stored.epoch,
                join_names(self.voters.ids())
            ),
        };
        Plan {
            findings: vec![finding],
            ..Plan::default()
        }
    }
}

/// Joins names with commas, and gives only a count for those beyond `NAMED_MAX`.
fn join_names(names: impl IntoIterator<Item: ToString>) -> String {
    let mut names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
    match names.split_off(names.len().min(NAMED_MAX)).len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// Appends a message of the form `{sentence}: {names}.` to `sentences`, unless `names` is empty.
fn push_list_sentence(
    sentences: &mut Vec<String>,
    sentence: &str,
    names: &[impl std::fmt::Display],
) {
    if !names.is_empty() {
        sentences.push(format!("{sentence}: {}.", join_names(names)));
    }
}
