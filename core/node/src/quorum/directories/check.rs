//! Compares a node's directories with each other and with its metadata, before anything is written.
//!
//! The metadata names the directory of every replica and those that the broker last registered
//! (KIP-858). A clean stop leaves the broker's epoch in each directory, which tells their age.

use ottla_base::tree::BTreeMap;
use ottla_log::file_names::partition_dir;
use ottla_log::log_dir_files::CLEAN_SHUTDOWN_FILE;
use ottla_log::meta_properties::META_PROPERTIES;
use ottla_log::{LogStore, StoreError};
use ottla_protocol::Uuid;

use super::listing::{Listing, RESTORE};
use super::stored_metadata::StoredMetadata;
use super::{LOST_KEY, is_loss_accepted};
use crate::config::BrokerConfig;
use crate::metadata::{BrokerRegistration, MetadataImage};
use crate::quorum::format::{FirstVoters, other_controllers};
use crate::quorum::open::NEW_DISK;
use crate::quorum::{METADATA_DIR, OpenError, Voter, join, log_dirs};

/// The most partitions that an error message names.
const NAMED_MAX: usize = 3;

/// The operation for which a node's log directories are checked: a start or formatting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose<'a> {
    Start,
    /// The operator asks to format the empty directories.
    Format(&'a FirstVoters),
}

/// The result of a successful check of a node's log directories: where the metadata log is, whether
/// replicas were lost, and which directories may be outdated.
#[derive(Debug)]
pub(crate) struct CheckOutcome {
    /// Where the metadata log is. Disks may have traded places since it was begun.
    pub metadata_log_dir: String,
    /// Whether replicas were lost with a directory, so that the broker must not claim a clean stop.
    pub(crate) lacks_replicas: bool,
    /// An offset up to which the metadata log is known to have been committed.
    pub committed_end: i64,
    /// Directories that may be older than the others, each with the reason.
    pub doubts: Vec<(String, String)>,
}

impl CheckOutcome {
    /// Creates the outcome of a log directory check that found nothing wrong.
    pub(crate) fn sound(metadata_log_dir: &str) -> Self {
        let metadata_log_dir = metadata_log_dir.to_owned();
        Self {
            metadata_log_dir,
            lacks_replicas: false,
            committed_end: 0,
            doubts: Vec::new(),
        }
    }
}

/// The contents of a node's readable log directories, gathered to check them before a start or
/// before formatting.
struct Directories<'a> {
    config: &'a BrokerConfig,
    purpose: Purpose<'a>,
    listings: Vec<Listing>,
    /// The number of directories that could not be read. They are offline, and their ids unknown.
    unreadable: usize,
}

/// A replica that the metadata assigns to this broker.
struct Replica {
    /// The name of the replica's folder.
    name: String,
    topic_id: Uuid,
    directory: Option<Uuid>,
    /// Whether this is the partition's only replica.
    is_sole: bool,
}

/// Checks, without writing, that a node's log directories agree with its configuration and its
/// stored cluster metadata. The error tells the operator what to do.
pub(crate) fn check<S: LogStore>(
    store: &mut S,
    config: &BrokerConfig,
    purpose: Purpose<'_>,
) -> Result<CheckOutcome, String> {
    let directories =
        Directories::read(store, config, purpose).map_err(|error| error.to_string())?;
    directories.check_identities(store)?;
    let home = directories.metadata_directory(store)?;
    let mut checked = CheckOutcome::sound(&home.path);
    let Some(stored) = StoredMetadata::read(store, &join(&home.path, METADATA_DIR)) else {
        return Ok(checked);
    };

    directories.check_metadata(store, home, &stored)?;
    super::voters::check(config, &stored)?;
    let replicas = replicas(&stored.image, config.node_id);
    let broker = stored.image.broker(config.node_id);
    checked.lacks_replicas = directories.check_missing(store, &replicas, broker)?;
    checked.committed_end = directories.committed_end(store, &stored);
    if let Some(broker) = broker {
        directories.check_reappeared_directories(store, &replicas, broker)?;
        checked.doubts = directories.check_stale_copies(&replicas, broker)?;
    }
    Ok(checked)
}

impl<'a> Directories<'a> {
    /// Lists the contents of each configured log directory. A directory with an I/O error is
    /// skipped and counted as unreadable. Such an error in the metadata log's directory fails the
    /// call.
    fn read<S: LogStore>(
        store: &mut S,
        config: &'a BrokerConfig,
        purpose: Purpose<'a>,
    ) -> Result<Self, OpenError> {
        let mut directories = Self {
            config,
            purpose,
            listings: Vec::new(),
            unreadable: 0,
        };

        for path in log_dirs(config) {
            match Listing::read(store, &path) {
                Err(OpenError::Store(_, StoreError::Io(_))) if path != config.metadata_log_dir => {
                    directories.unreadable += 1;
                }
                listing => directories.listings.push(listing?),
            }
        }
        Ok(directories)
    }

    /// Checks that all directories belong to this node and to one cluster, that no two have the
    /// same id, and that none has data without a `meta.properties`.
    fn check_identities<S: LogStore>(&self, store: &mut S) -> Result<(), String> {
        let first = self
            .listings
            .iter()
            .find_map(|listing| listing.properties.as_ref());
        for (index, listing) in self.listings.iter().enumerate() {
            let path = &listing.path;
            let Some((properties, first)) = listing.properties.as_ref().zip(first) else {
                let of_metadata = listing
                    .has_records(store, METADATA_DIR)
                    .then_some(METADATA_DIR);
                match of_metadata.or_else(|| listing.first_with_records(store)) {
                    Some(name) => {
                        return Err(format!(
                            "{path} has {name} but no {META_PROPERTIES}. {RESTORE}"
                        ));
                    }
                    None => continue,
                }
            };

            super::check_owner(path, properties, self.config.node_id, &first.cluster_id).map_err(
                |error| format!("{error}. Mount the right disk, or correct the configuration"),
            )?;
            let mut earlier = self.listings.iter().take(index);
            if let Some(id) = listing.id()
                && let Some(twin) = earlier.find(|other| other.id() == Some(id))
            {
                return Err(format!(
                    "{} and {path} have the same directory.id {id}: they are one directory, or one is a copy \
                     of the other. Take the copy out of the configuration, or mount the right disk there",
                    twin.path
                ));
            }
        }
        Ok(())
    }

    /// Finds the directory that really holds the metadata log, since the order and mount points of
    /// `log.dirs` may change. Fails if two directories hold a metadata log. If `metadata.log.dir`
    /// is set, the log may be elsewhere only if that setting names a formatted entry of `log.dirs`.
    fn metadata_directory<S: LogStore>(&self, store: &mut S) -> Result<&Listing, String> {
        let wanted = &self.config.metadata_log_dir;
        let configured = self.listings.iter().find(|listing| listing.path == *wanted);
        let configured = configured.ok_or_else(|| format!("{wanted} cannot be read"))?;
        let mut written = self
            .listings
            .iter()
            .filter(|listing| listing.has_records(store, METADATA_DIR));
        let home = match (written.next(), written.next()) {
            (Some(one), Some(other)) => {
                return Err(format!(
                    "{} and {} both hold a metadata log. Move the {METADATA_DIR} that is not this node's \
                     current one out of its directory",
                    one.path, other.path
                ));
            }
            (Some(only), None) => only,
            (None, _) => {
                let formatted = self
                    .listings
                    .iter()
                    .filter(|listing| listing.properties.is_some());
                let mut begun = std::iter::once(configured).chain(formatted);
                begun
                    .find(|listing| listing.has_folder(METADATA_DIR))
                    .unwrap_or(configured)
            }
        };

        let is_chosen = self.config.settings.text("metadata.log.dir").is_some();
        let has_traded = configured.properties.is_some() && self.config.log_dirs.contains(wanted);
        if home.path != *wanted && is_chosen && !has_traded {
            return Err(format!(
                "metadata.log.dir is {wanted}, but the metadata log is in {}. Mount the disks where they \
                 were, or name that directory in metadata.log.dir",
                home.path
            ));
        }
        Ok(home)
    }

    /// Checks that the node can start from its metadata directory `home`. On a quorum's sole voter,
    /// the metadata log must be neither missing nor older than the partition data, since there is
    /// no peer to fetch it from.
    fn check_metadata<S: LogStore>(
        &self,
        store: &mut S,
        home: &Listing,
        stored: &StoredMetadata,
    ) -> Result<(), String> {
        let path = &home.path;
        let node_id = self.config.node_id;
        let own_voter = stored
            .voters
            .iter()
            .flatten()
            .find(|voter| voter.id == node_id);

        if let Some(voter) = own_voter
            && home.properties.is_some()
            && home.id().is_none()
        {
            return Err(format!(
                "{path}/{META_PROPERTIES} has no directory.id, by which the quorum knows this node. Add \
                 the line directory.id={}",
                voter.directory_id
            ));
        }

        let is_only_voter = self.is_only_voter(stored);
        if is_only_voter
            && stored.image.features.metadata_version.is_none()
            && let Some((other, name)) = self
                .listings
                .iter()
                .find_map(|other| Some((&other.path, other.first_with_records(store)?)))
        {
            return Err(format!(
                "{path} has no metadata log, though {other} holds {name}. Mount the disk with \
                 {METADATA_DIR} and start again. If it is gone for good and the cluster has other controllers, \
                 name them in controller.quorum.bootstrap.servers and run ottla format --ignore-formatted. \
                 Without others the topics are gone too: move the contents of all log directories away \
                 to begin anew"
            ));
        }

        let are_others_formatted = self
            .listings
            .iter()
            .any(|listing| listing.properties.is_some());
        if home.properties.is_none()
            && are_others_formatted
            && matches!(self.purpose, Purpose::Start)
        {
            return Err(format!(
                "{}. Mount its disk and start again. If the disk is new, run ottla format --ignore-formatted. \
                 {NEW_DISK}",
                OpenError::NotFormatted(path.clone())
            ));
        }

        let registered = match stored.image.broker(node_id) {
            Some(broker) if is_only_voter => Some(broker.epoch),
            _ => None,
        };
        match self
            .listings
            .iter()
            .find(|other| registered.is_some() && other.stopped_in > registered)
        {
            Some(newer) => Err(format!(
                "the metadata log in {path} is older than the partitions in {0}. Mount the current disk and \
                 start again. To go on with the old metadata, which sets newer topics aside, remove \
                 {0}/{CLEAN_SHUTDOWN_FILE}",
                newer.path
            )),
            None => Ok(()),
        }
    }

    /// Returns an offset below which the local metadata log is certainly committed, judging by the
    /// partition folders on disk. A broker creates a topic's folders only after the record that
    /// creates the topic is committed.
    fn committed_end<S: LogStore>(&self, store: &mut S, stored: &StoredMetadata) -> i64 {
        let newest = stored.created.iter().rev().find(|(_, topic_id)| {
            stored.image.topic_by_id(*topic_id).is_some_and(|topic| {
                let mut names = topic
                    .partitions
                    .keys()
                    .map(|index| partition_dir(&topic.name, *index));
                names.any(|name| {
                    self.listings
                        .iter()
                        .any(|other| other.has_replica(store, &name, topic.id))
                })
            })
        });
        newest.map_or(stored.snapshot_end, |(offset, _)| offset.saturating_add(1))
    }

    /// Tells whether this node is the metadata quorum's only voter. That is so if it is a
    /// controller, no other node is listed as a voter, and no other controller has registered.
    fn is_only_voter(&self, stored: &StoredMetadata) -> bool {
        let config = self.config;
        let are_own = |voters: &[Voter]| voters.iter().all(|voter| voter.id == config.node_id);
        let is_named_alone = match (&stored.voters, self.purpose) {
            (Some(voters), _) | (None, Purpose::Format(FirstVoters::Initial(voters))) => {
                are_own(voters)
            }
            (None, Purpose::Format(FirstVoters::Standalone)) => true,
            (None, _) => other_controllers(config).is_empty(),
        };

        // Voters that were added since the snapshot have registered.
        let has_others = stored
            .image
            .controllers()
            .any(|controller| controller.id != config.node_id);
        config.process_roles.controller && is_named_alone && !has_others
    }

    /// Checks for log directories that the metadata lists but that are now missing. Fails if an
    /// empty directory would replace a missing one, or if a missing one held a partition's only
    /// replica. Directories that the configuration declares lost are exempt. Returns `true` if the
    /// node continues without some of its replicas.
    fn check_missing<S: LogStore>(
        &self,
        store: &mut S,
        replicas: &[Replica],
        broker: Option<&BrokerRegistration>,
    ) -> Result<bool, String> {
        let is_here = |id: &Uuid| {
            self.listings
                .iter()
                .any(|listing| listing.id() == Some(*id))
        };
        let registered = broker
            .into_iter()
            .flat_map(|broker| &broker.directories)
            .copied();

        // `None` stands for the replicas of a `metadata.version` without directories.
        let mut missing: BTreeMap<Option<Uuid>, Vec<&Replica>> = BTreeMap::new();
        for id in registered.filter(|id| !is_here(id)) {
            missing.insert(Some(id), Vec::new());
        }

        let empty = self
            .listings
            .iter()
            .find(|listing| listing.properties.is_none());
        let empty = if matches!(self.purpose, Purpose::Start) {
            empty
        } else {
            None
        };
        let has_no_ids = broker.is_some_and(|broker| broker.directories.is_empty());

        for replica in replicas {
            let may_be_missing = replica
                .directory
                .map_or(has_no_ids && empty.is_some(), |id| !is_here(&id));
            // An operator may have moved its folder.
            let mut holders = self.listings.iter();
            if may_be_missing
                && !holders.any(|other| other.has_replica(store, &replica.name, replica.topic_id))
            {
                missing.entry(replica.directory).or_default().push(replica);
            }
        }

        if missing.len() <= self.unreadable {
            return Ok(false);
        }

        let lacks_replicas = missing.values().any(|replicas| !replicas.is_empty());
        missing.retain(|id, _| {
            !is_loss_accepted(self.config, "*")
                && id.is_none_or(|id| !is_loss_accepted(self.config, &id.to_string()))
        });

        let is_needed = |replicas: &[&Replica]| {
            empty.is_some() || replicas.iter().any(|replica| replica.is_sole)
        };
        match missing.iter().find(|(_, replicas)| is_needed(replicas)) {
            Some((id, replicas)) if missing.len() > self.unreadable => {
                Err(self.missing_directory_message(*id, replicas))
            }
            _ => Ok(lacks_replicas),
        }
    }

    /// Builds the error message for a missing log directory, with the replicas that it held and the
    /// remedy.
    fn missing_directory_message(&self, id: Option<Uuid>, replicas: &[&Replica]) -> String {
        let paths = |is_meant: fn(&Listing) -> bool| {
            let meant = self.listings.iter().filter(|listing| is_meant(listing));
            meant
                .map(|listing| listing.path.as_str())
                .collect::<Vec<_>>()
                .join(", ")
        };
        let found = match paths(|listing| listing.properties.is_none()) {
            empty if empty.is_empty() => format!("log.dirs has {}", paths(|_| true)),
            empty => format!("{empty} is empty"),
        };
        let named: Vec<&str> = replicas
            .iter()
            .take(NAMED_MAX)
            .map(|replica| replica.name.as_str())
            .collect();

        let held = match replicas.len() {
            0 => "no partition".to_owned(),
            1..=NAMED_MAX => named.join(", "),
            all => format!("{} and {} more", named.join(", "), all - NAMED_MAX),
        };
        match id {
            Some(id) => format!(
                "the log directory with directory.id {id} is missing, and {found}. It held {held}. Mount its \
                 disk, or put it back into log.dirs, and start again. If it is gone for good, set \
                 {LOST_KEY}={id}: partitions without another replica then begin again at offset 0"
            ),
            None => format!(
                "no log directory has {held}, and {found}. Mount its disk and start again. If the disk is \
                 new, run ottla format --ignore-formatted: partitions without another replica are then lost"
            ),
        }
    }

    /// Checks for conflicting logs in log directories that were missing at the last start and have
    /// reappeared. Fails if a single-replica partition has records both there and in a directory
    /// where it was recreated meanwhile. Only the operator knows which log to keep.
    fn check_reappeared_directories<S: LogStore>(
        &self,
        store: &mut S,
        replicas: &[Replica],
        broker: &BrokerRegistration,
    ) -> Result<(), String> {
        let is_registered = |listing: &&Listing| {
            listing
                .id()
                .is_some_and(|id| broker.directories.contains(&id))
        };
        let (registered, returned): (Vec<&Listing>, Vec<&Listing>) =
            self.listings.iter().partition(is_registered);

        for returned in returned {
            for replica in replicas.iter().filter(|replica| replica.is_sole) {
                let name = &replica.name;
                let mut has = |listing: &Listing| {
                    listing.has_replica(store, name, replica.topic_id)
                        && listing.has_records(store, name)
                };
                if has(returned)
                    && let Some(current) = registered.iter().find(|listing| has(listing))
                {
                    return Err(format!(
                        "{name} is in {0} and in {1}, which the last start was without: the two logs may \
                         differ. Move the folder that is not wanted out of its directory",
                        current.path, returned.path
                    ));
                }
            }
        }
        Ok(())
    }

    /// Detects log directories that were replaced by an old copy, such as a backup, and that hold a
    /// partition's only replica. Fails if one certainly predates the broker's last run. Mere
    /// suspects are returned as `(path, reason)`, since a power loss, a failed partition or a run
    /// without the directory leaves the same signs.
    fn check_stale_copies(
        &self,
        replicas: &[Replica],
        broker: &BrokerRegistration,
    ) -> Result<Vec<(String, String)>, String> {
        let Some(newest) = self
            .listings
            .iter()
            .max_by_key(|listing| listing.stopped_in)
        else {
            return Ok(Vec::new());
        };

        let mut doubts = Vec::new();
        for listing in &self.listings {
            let (path, Some(id)) = (&listing.path, listing.id()) else {
                continue;
            };
            if !replicas
                .iter()
                .any(|replica| replica.is_sole && replica.directory == Some(id))
            {
                continue;
            }

            let is_registered = broker.directories.contains(&id);
            let was_in_last_stop = is_registered && newest.stopped_in == Some(broker.epoch);
            match listing.stopped_in {
                Some(_) if listing.stopped_in < newest.stopped_in && was_in_last_stop => {
                    return Err(format!(
                        "{path} is an old copy: the node has run with it and with {} since. Mount the current \
                         disk and start again. To go on without the newer records, remove \
                         {path}/{CLEAN_SHUTDOWN_FILE}",
                        newest.path
                    ));
                }
                Some(epoch)
                    if is_registered && Some(epoch) < newest.stopped_in.max(Some(broker.epoch)) =>
                {
                    doubts.push((
                        path,
                        "it shows no trace of the node's last run, and may be an old copy",
                    ));
                }
                None if was_in_last_stop => doubts.push((
                    path,
                    "it was not stopped cleanly with the others: it, or they, may be an old copy",
                )),
                _ => {}
            }
        }

        Ok(doubts
            .into_iter()
            .map(|(path, reason)| (path.clone(), reason.to_owned()))
            .collect())
    }
}

/// Lists the replicas that the metadata assigns to this node.
fn replicas(image: &MetadataImage, node_id: i32) -> Vec<Replica> {
    let mut replicas = Vec::new();
    for topic in image.topics_by_name() {
        let own = topic
            .partitions
            .iter()
            .filter(|(_, partition)| partition.replicas.contains(&node_id));
        replicas.extend(own.map(|(index, partition)| Replica {
            name: partition_dir(&topic.name, *index),
            topic_id: topic.id,
            directory: partition.directory_of(node_id),
            is_sole: partition.replicas.len() == 1,
        }));
    }
    replicas
}
