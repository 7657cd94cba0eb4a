//! Formatting: `meta.properties` in every log directory, `bootstrap.checkpoint`, and the snapshot
//! that names the voter (KIP-853, what Kafka's storage tool does with `--standalone`).

use ottla_base::rng::Rng;
use ottla_base::time::Now;
use ottla_log::meta_properties::{META_PROPERTIES, MetaProperties};
use ottla_log::{LogStore, StoreError};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::FeatureLevelRecord;
use ottla_protocol::{Str, Uuid};

use super::checkpoint::{Checkpoint, SnapshotId};
use super::control::{KRAFT_VERSIONS, Voter};
use super::directories::may_begin_cluster;
use super::{Purpose, ToSync, check, join, log_dirs, metadata_dir};
use crate::config::{BrokerConfig, is_loopback, is_wildcard};
use crate::metadata::MetadataVersion;
use crate::metadata::features::{
    DEFAULTS, KNOWN, KRAFT_VERSION, METADATA_VERSION, SUPPORTED, default_level,
};
use crate::security::first_user::FirstUser;

/// The bootstrap snapshot in `metadata.log.dir`.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// The port that a controller without a listener states.
const CONTROLLER_PORT: u16 = 9093;

/// The options of `ottla format`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormatOptions {
    /// `--cluster-id`; without one, that of the formatted directories or a random one.
    pub cluster_id: Option<String>,
    /// `--release-version`.
    pub metadata_version: MetadataVersion,
    /// `--feature name=level`, over the defaults.
    pub features: Vec<(String, i16)>,
    /// The initial voters.
    pub voters: FirstVoters,
    /// `--ignore-formatted`: directories that are formatted already are left alone.
    pub ignore_formatted: bool,
    /// `--add-scram`: the users that the cluster begins with.
    pub users: Vec<FirstUser>,
}

impl Default for FormatOptions {
    fn default() -> Self {
        Self {
            cluster_id: None,
            metadata_version: MetadataVersion::LATEST,
            features: Vec::new(),
            voters: FirstVoters::default(),
            ignore_formatted: false,
            users: Vec::new(),
        }
    }
}

/// The initial voters of a new quorum (KIP-853).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FirstVoters {
    /// The voters of `controller.quorum.voters`, if it names any. Otherwise the node joins the
    /// other configured controllers, and votes alone only if there are none.
    #[default]
    Configured,
    /// `--standalone`: the node alone.
    Standalone,
    /// `--initial-controllers`.
    Initial(Vec<Voter>),
    /// `--no-initial-controllers`: the node learns from others.
    Unknown,
}

impl FirstVoters {
    /// Returns the default `metadata.version` of a new cluster: the latest if this node forms it
    /// alone. Otherwise it is the older `MetadataVersion::COMPATIBLE`, because the other nodes may
    /// run an earlier release.
    pub fn metadata_version(&self, config: &BrokerConfig) -> MetadataVersion {
        let has_others = matches!(self, Self::Initial(voters) if voters.len() > 1);
        if may_begin_cluster(config) && !has_others {
            MetadataVersion::LATEST
        } else {
            MetadataVersion::COMPATIBLE
        }
    }

    /// Decides where the initial KRaft voters come from when this node's storage is formatted.
    /// Returns `self`, except that `Configured` becomes `Unknown` for a node that joins a dynamic
    /// quorum, since it must learn the voters from other controllers.
    pub fn resolve(&self, config: &BrokerConfig) -> &Self {
        let joins = static_voters(config).is_empty() && !other_controllers(config).is_empty();
        if *self == Self::Configured && joins {
            &Self::Unknown
        } else {
            self
        }
    }
}

/// Returns the error message for a log directory that another process has locked.
pub fn in_use(directory: &str) -> String {
    format!("{directory}: another process uses this log directory")
}

/// The result of formatting a node's log directories: the cluster id, the directories with their
/// ids, and the files still to be synced.
#[derive(Clone, Debug)]
pub struct Formatted<F> {
    pub cluster_id: String,
    /// The directories that were formatted, with their ids.
    pub directories: Vec<(String, Uuid)>,
    /// The files and directories that must be synced before anything relies on them.
    pub sync: ToSync<F>,
}

/// The reason why formatting a node's storage directories failed, wholly or in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormatError {
    /// This directory has a `meta.properties` already.
    AlreadyFormatted(String),
    /// A directory cannot be used; the message says which, and why.
    Unavailable(String),
    /// No such feature.
    UnknownFeature(String),
    /// A level that this build does not support.
    UnsupportedLevel(String, i16),
    /// A level that does not exist for this feature.
    UnknownLevel(String, i16),
    /// A directory belongs to another cluster: its file, the given cluster id, and the stored one.
    OtherCluster(String, String, String),
    /// The first voters do not name this node.
    NotAmongVoters(i32),
    /// A cluster id that does not fit a line of `meta.properties`.
    BadClusterId(String),
    /// Storage failed.
    Store(String, StoreError),
}

impl std::fmt::Display for FormatError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AlreadyFormatted(directory) => {
                write!(f, "The log directory {directory} is formatted already.")
            }
            Self::UnknownFeature(name) => {
                let known = KNOWN
                    .iter()
                    .map(|(name, _)| *name)
                    .filter(|name| *name != METADATA_VERSION);
                let known = known.collect::<Vec<_>>().join(", ");
                write!(
                    f,
                    "Unsupported feature: {name}. Supported features are: {known}"
                )
            }
            Self::UnsupportedLevel(name, level) => {
                write!(f, "This build does not support {name}={level}.")
            }
            Self::UnknownLevel(name, level) => {
                write!(f, "No feature:{name} with feature level {level}")
            }
            Self::OtherCluster(path, expected, read) => {
                write!(
                    f,
                    "Invalid cluster.id in: {path}. Expected {expected}, but read {read}"
                )
            }
            Self::NotAmongVoters(id) => {
                write!(
                    f,
                    "--initial-controllers does not name this node, whose node.id is {id}."
                )
            }
            Self::Unavailable(sentence) => f.write_str(sentence),
            Self::BadClusterId(id) => write!(f, "{id:?} cannot be a cluster id."),
            Self::Store(path, error) => write!(f, "{path}: {error}"),
        }
    }
}

impl std::error::Error for FormatError {}

/// Formats every log directory of a node. Refuses to format a directory that is empty because its
/// disk is missing. Scripts that format before every start would otherwise hide the loss.
pub fn format<S: LogStore>(
    store: &mut S,
    now: Now,
    rng: &mut Rng,
    config: &BrokerConfig,
    options: &FormatOptions,
) -> Result<Formatted<S::File>, FormatError> {
    let is_static = options.voters == FirstVoters::Configured && !static_voters(config).is_empty();
    let (kraft_version, mut records) = bootstrap_records(options, i16::from(!is_static))?;
    records.extend(options.users.iter().map(|user| user.record(rng)));
    let own_id = match &options.voters {
        FirstVoters::Initial(voters) => {
            let own = voters.iter().find(|voter| voter.id == config.node_id);
            Some(
                own.map(|voter| voter.directory_id)
                    .ok_or(FormatError::NotAmongVoters(config.node_id))?,
            )
        }
        _ => None,
    };

    let stored =
        |directory: &String| Some(MetaProperties::read(store, directory).ok()??.cluster_id);
    let cluster_id = options
        .cluster_id
        .clone()
        .or_else(|| log_dirs(config).iter().find_map(stored));
    let cluster_id = cluster_id.unwrap_or_else(|| rng.uuid().to_string());
    if cluster_id.trim() != cluster_id
        || cluster_id.is_empty()
        || cluster_id.contains(char::is_control)
    {
        return Err(FormatError::BadClusterId(cluster_id));
    }

    let mut formatted = Formatted {
        cluster_id: cluster_id.clone(),
        directories: Vec::new(),
        sync: ToSync::default(),
    };
    let mut unformatted = Vec::new();

    for directory in log_dirs(config) {
        let path = join(&directory, META_PROPERTIES);
        match store.open(&path) {
            Ok(_) => {
                let meta = MetaProperties::read(store, &directory).ok().flatten();
                let other = meta
                    .map(|meta| meta.cluster_id)
                    .filter(|read| *read != cluster_id);
                if let (Some(read), true) = (other, options.cluster_id.is_some()) {
                    return Err(FormatError::OtherCluster(path, cluster_id, read));
                }
                if options.ignore_formatted {
                    continue;
                }
                return Err(FormatError::AlreadyFormatted(directory));
            }
            Err(StoreError::NotFound) => {}
            Err(error) => return Err(FormatError::Store(path, error)),
        }
        unformatted.push(directory);
    }

    if unformatted.is_empty() {
        return Ok(formatted);
    }

    let first_voters = options.voters.resolve(config);
    let checked =
        check(store, config, Purpose::Format(first_voters)).map_err(FormatError::Unavailable)?;
    for directory in unformatted {
        let own_id = if directory == checked.metadata_log_dir {
            own_id
        } else {
            None
        };
        formatted
            .directories
            .push((directory, own_id.unwrap_or_else(|| rng.uuid())));
    }

    // meta.properties comes last: it is what says that a directory is formatted.
    let mut write = |directory: &str, name: &str, bytes: &[u8]| {
        let path = join(directory, name);
        let failed = |error| FormatError::Store(path.clone(), error);
        store.create_dir(directory).map_err(failed)?;
        store.write_replacing(&path, bytes).map_err(failed)?;
        formatted
            .sync
            .files
            .push(store.open(&path).map_err(failed)?);
        formatted.sync.directories.push(directory.to_owned());
        Ok(())
    };

    let bootstrap = Checkpoint {
        records,
        ..Checkpoint::default()
    };
    let bootstrap = bootstrap.encode(0, options.metadata_version, now.wall);
    for (directory, directory_id) in &formatted.directories {
        write(directory, BOOTSTRAP_FILE, &bootstrap)?;
        let voters = match first_voters {
            FirstVoters::Configured | FirstVoters::Standalone => {
                Some(vec![own_voter(config, *directory_id)])
            }
            FirstVoters::Initial(voters) => Some(voters.clone()),
            FirstVoters::Unknown => None,
        };
        let is_wanted = kraft_version > 0 && *directory == checked.metadata_log_dir;

        if is_wanted && let Some(voters) = voters {
            let voters = Checkpoint {
                last_contained_log_timestamp: now.wall,
                kraft_version: Some(kraft_version),
                voters: Some(voters),
                records: Vec::new(),
            };
            let name = SnapshotId::default().file_name();
            write(
                &metadata_dir(config),
                &name,
                &voters.encode(0, options.metadata_version, now.wall),
            )?;
        }
    }

    for (directory, directory_id) in &formatted.directories {
        let properties = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: config.node_id,
            directory_id: Some(*directory_id),
        };
        write(directory, META_PROPERTIES, properties.to_text().as_bytes())?;
    }
    Ok(formatted)
}

/// Determines a new cluster's feature levels from the format options and the defaults. Returns the
/// level of `kraft.version`, and the metadata records that set all other features.
pub(crate) fn bootstrap_records(
    options: &FormatOptions,
    default_kraft_version: i16,
) -> Result<(i16, Vec<MetadataRecord>), FormatError> {
    let mut version = options.metadata_version;
    let mut levels: Vec<(String, i16)> = Vec::new();
    let mut kraft_version = default_kraft_version;
    for (name, level) in &options.features {
        let unsupported = || match KNOWN.iter().find(|(known, _)| known == name) {
            Some((_, highest)) if !(0..=*highest).contains(level) => {
                FormatError::UnknownLevel(name.clone(), *level)
            }
            _ => FormatError::UnsupportedLevel(name.clone(), *level),
        };
        if name == METADATA_VERSION {
            version = MetadataVersion::from_level(*level).ok_or_else(unsupported)?;
            continue;
        }
        if !KNOWN.iter().any(|(known, _)| known == name) {
            return Err(FormatError::UnknownFeature(name.clone()));
        }

        let supported = SUPPORTED.iter().find(|(supported, ..)| supported == name);
        if !supported.map_or(*level == 0, |(_, min, max)| (*min..=*max).contains(level)) {
            return Err(unsupported());
        }
        if name == KRAFT_VERSION {
            kraft_version = *level;
            continue;
        }
        levels.retain(|(other, _)| other != name);
        levels.push((name.clone(), *level));
    }

    for (name, ..) in DEFAULTS {
        let is_built = SUPPORTED.iter().any(|(supported, ..)| *supported == name);
        let is_settled = name == KRAFT_VERSION || levels.iter().any(|(given, _)| given == name);
        if is_built && !is_settled {
            levels.push((name.to_owned(), default_level(name, version.level())));
        }
    }

    levels.retain(|(_, level)| *level > 0);
    levels.sort_unstable();
    levels.insert(0, (METADATA_VERSION.to_owned(), version.level()));
    let record = |(name, feature_level): (String, i16)| {
        FeatureLevelRecord {
            name: name.into(),
            feature_level,
        }
        .into()
    };
    Ok((kraft_version, levels.into_iter().map(record).collect()))
}

/// Parses `controller.quorum.voters`, whose entries are `id@host:port`.
pub(super) fn static_voters(config: &BrokerConfig) -> Vec<Voter> {
    let voters = config
        .settings
        .text("controller.quorum.voters")
        .unwrap_or_default();
    let listener = Str::from(
        config
            .controller_listener_names
            .first()
            .map_or("CONTROLLER", String::as_str),
    );
    let parse = |voter: &str| {
        let (id, address) = voter.split_once('@')?;
        let (host, port) = host_and_port(address)?;
        Some(Voter {
            id: id.trim().parse().ok()?,
            directory_id: Uuid::ZERO,
            endpoints: vec![(listener.clone(), host, port)],
            kraft_versions: KRAFT_VERSIONS,
        })
    };
    voters.split(',').filter_map(parse).collect()
}

/// Parses `controller.quorum.bootstrap.servers` into hosts and ports.
pub fn bootstrap_servers(config: &BrokerConfig) -> Vec<(Str, u16)> {
    let servers = config
        .settings
        .text("controller.quorum.bootstrap.servers")
        .unwrap_or_default();
    servers.split(',').filter_map(host_and_port).collect()
}

/// Returns the voters from the configuration, which apply until the metadata log holds a voter set.
/// A combined broker and controller with no configured controllers is the only voter.
pub(crate) fn configured_voters(config: &BrokerConfig, directory_id: Uuid) -> Vec<Voter> {
    let listed = static_voters(config);
    let roles = &config.process_roles;
    let is_alone = listed.is_empty()
        && bootstrap_servers(config).is_empty()
        && roles.broker
        && roles.controller;
    if is_alone {
        vec![own_voter(config, directory_id)]
    } else {
        listed
    }
}

/// Returns the host and port of each configured controller other than this node.
pub fn other_controllers(config: &BrokerConfig) -> Vec<(Str, u16)> {
    let voters = static_voters(config);
    if voters.is_empty() {
        let servers = bootstrap_servers(config).into_iter();
        return servers
            .filter(|(host, port)| !is_own_controller(config, host, *port))
            .collect();
    }

    let others = voters
        .into_iter()
        .filter(|voter| voter.id != config.node_id);
    others
        .flat_map(|voter| voter.endpoints)
        .map(|(_, host, port)| (host, port))
        .collect()
}

/// Tells whether `host:port` is this node's own controller listener. No DNS lookup is made, so a
/// listener on `0.0.0.0` matches the machine's host name only if `config` advertises that name.
fn is_own_controller(config: &BrokerConfig, host: &str, port: u16) -> bool {
    let is_named = |own: &str| {
        let is_localhost = [own, host]
            .iter()
            .any(|name| name.eq_ignore_ascii_case("localhost"));
        let is_default = [own, host]
            .iter()
            .any(|name| matches!(*name, "127.0.0.1" | "::1"));
        own.eq_ignore_ascii_case(host) || is_localhost && is_default
    };
    let is_this_machine = is_loopback(host)
        || is_wildcard(host)
        || config
            .advertised_listeners
            .iter()
            .any(|listener| is_named(&listener.host));

    let bound = config
        .listeners
        .iter()
        .filter(|listener| config.is_controller_listener(&listener.name));
    let mut own = bound
        .chain(&config.advertised_controller_listeners)
        .peekable();
    let is_stated = own.peek().is_none() && is_this_machine && port == CONTROLLER_PORT;
    config.process_roles.controller
        && (is_stated
            || own.any(|listener| {
                listener.port == port
                    && (is_named(&listener.host) || is_wildcard(&listener.host) && is_this_machine)
            }))
}

/// Reads `host:port`; an IPv6 address stands in brackets.
pub(crate) fn host_and_port(text: &str) -> Option<(Str, u16)> {
    let (host, port) = text.trim().rsplit_once(':')?;
    Some((
        host.trim_start_matches('[').trim_end_matches(']').into(),
        port.parse().ok()?,
    ))
}

/// Reads a voter of `--initial-controllers`: `id@host:port:directory id`.
pub fn initial_voter(config: &BrokerConfig, text: &str) -> Option<Voter> {
    let (id, rest) = text.trim().split_once('@')?;
    let (address, directory_id) = rest.rsplit_once(':')?;
    let (host, port) = host_and_port(address)?;
    let listener = config
        .controller_listener_names
        .first()
        .map_or("CONTROLLER", String::as_str);
    Some(Voter {
        id: id.parse().ok()?,
        directory_id: directory_id.parse().ok()?,
        endpoints: vec![(listener.into(), host, port)],
        kraft_versions: KRAFT_VERSIONS,
    })
}

/// Builds this node's entry in the quorum's voter set. If the node has no controller listener, the
/// entry uses the default port.
pub(crate) fn own_voter(config: &BrokerConfig, directory_id: Uuid) -> Voter {
    let endpoints = controller_endpoints(config);
    Voter {
        id: config.node_id,
        directory_id,
        endpoints,
        kraft_versions: KRAFT_VERSIONS,
    }
}

/// Returns the name, host and port of each controller listener. A wildcard host, such as `0.0.0.0`,
/// is replaced by this node's host from `controller.quorum.voters`.
pub(crate) fn controller_endpoints(config: &BrokerConfig) -> Vec<(Str, Str, u16)> {
    let listed = static_voters(config)
        .into_iter()
        .find(|voter| voter.id == config.node_id);
    let host = |host: &str| match listed.as_ref().and_then(|voter| voter.endpoints.first()) {
        Some((_, listed, _)) if is_wildcard(host) => listed.clone(),
        _ => Str::from(if host.is_empty() { "localhost" } else { host }),
    };
    let names = &config.controller_listener_names;
    let listeners = config.advertised_controller_listeners.iter();
    let mut endpoints: Vec<_> = listeners
        .map(|listener| {
            (
                Str::from(&listener.name),
                host(&listener.host),
                listener.port,
            )
        })
        .collect();

    if endpoints.is_empty() {
        let name = names.first().map_or("CONTROLLER", String::as_str);
        let own = config
            .advertised_listeners
            .first()
            .map_or("", |listener| listener.host.as_str());
        endpoints.push((Str::from(name), host(own), CONTROLLER_PORT));
    }
    endpoints
}
