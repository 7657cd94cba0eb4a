//! The one table of keys, split by area. One row is a sentence of documentation and the facts:
//! `"name" Type = "default", bounds, importance, who may change it, what we do with it;`

use super::key::{ConfigKey, Scope};

/// Declares one area's rows.
macro_rules! keys {
    ($table:ident: $scope:ident, internal = $internal:literal;
     $($(#[doc = $doc:literal])+
       $name:literal $kind:ident = $preset:tt, $bounds:expr, $importance:ident, $mode:ident, $status:expr;)*) => {
        pub(super) const $table: &[ConfigKey] = &[$(ConfigKey {
            name: $name,
            scope: Scope::$scope,
            config_type: ConfigType::$kind,
            preset: keys!(@preset $preset),
            bounds: $bounds,
            importance: Importance::$importance,
            update_mode: UpdateMode::$mode,
            status: $status,
            internal: $internal,
            // The browser never shows this documentation.
            documentation: if cfg!(all(target_arch = "wasm32", not(test))) { "" } else { concat!($($doc),+) },
        }),*];
    };
    (@preset required) => { Preset::Required };
    (@preset null) => { Preset::Null };
    (@preset $text:literal) => { Preset::Is($text) };
}

mod cluster;
mod entity;
mod group;
mod internal;
mod log;
mod metrics;
mod network;
mod ottla;
mod quorum;
mod remote;
mod replication;
mod request;
mod security;
mod share;
mod transaction;

/// Why the type of a key store or trust store is accepted without effect.
pub(super) const STORE_FORMAT: &str = "JKS, PKCS12 and PEM are recognized by their content";

/// The imports and constants that the tables' rows use.
mod rows {
    pub(super) use super::super::key::Bounds::*;
    pub(super) use super::super::key::Status::*;
    pub(super) use super::super::key::{
        ConfigKey, ConfigType, Importance, Preset, Scope, UpdateMode,
    };

    // Why a key is accepted without effect.
    pub(super) const REGEX: &str =
        "a regular expression is matched again as soon as the topics change";
    pub(super) const DIRECTORIES: &str =
        "a shard copies one replica at a time to another directory, and paces itself";
    pub(super) const JVM: &str = "it configures the JVM or a Java plugin";
    pub(super) const LOADING: &str = "coordinators load and batch by a byte budget of their own";
    pub(super) const METADATA_LOG: &str =
        "the metadata log keeps two snapshots and what follows them, and writes nothing while idle";
    pub(super) const LINKS: &str =
        "a connection to another node has 10 s to open, and uses the system's buffer sizes";
    pub(super) const PLAIN_OFFSETS: &str = "coordinators write uncompressed, and read any codec";
    pub(super) const PREALLOCATE: &str = "segments grow as they are written";
    pub(super) const PRODUCERS: &str =
        "forgotten producers are removed when their partition looks at its segments";
    pub(super) const PURGATORY: &str =
        "purgatories hold no finished requests, so there is nothing to purge";
    pub(super) const QUEUES: &str = "there is no shared request queue";
    pub(super) const QUORUM_BATCH: &str = "the metadata log sizes its batches and segments itself";
    pub(super) const REMOTE: &str =
        "tiered storage paces itself, and reads within `ottla.remote.cache.bytes`";
    pub(super) const REMOTE_METADATA: &str =
        "brokers reach the metadata topic by their inter-broker listener";
    pub(super) const SHARDS: &str = "threads follow from `ottla.shards` and the machine's cores";
    pub(super) const SHARE: &str =
        "an idle share-partition gets a new snapshot when its log is pruned";
    pub(super) const TLS_VERSION: &str =
        "a connection uses the newest version that `ssl.enabled.protocols` allows";
    pub(super) const TRANSACTIONS: &str =
        "a transaction has its own timer, and is acted upon when it is due";
    pub(super) const OFFLOAD: &str = "assignors run on the thread of their coordinator";
    pub(super) const WARM_UP: &str = "all tasks that are to move warm up at the same time";
    pub(super) const WATCHDOG: &str = "it watches or delays a thread that does not exist here";
}

const BROKER: &[&[ConfigKey]] = &[
    ottla::KEYS,
    quorum::KEYS,
    network::KEYS,
    cluster::KEYS,
    request::KEYS,
    log::KEYS,
    replication::KEYS,
    replication::THROTTLE_KEYS,
    group::KEYS,
    transaction::KEYS,
    share::KEYS,
    remote::KEYS,
    security::KEYS,
    metrics::KEYS,
    internal::KEYS,
];
/// The keys that Kafka accepts only as dynamic configuration.
pub(super) const DYNAMIC_ONLY: &[ConfigKey] = replication::THROTTLE_KEYS;
const TOPIC: &[&[ConfigKey]] = &[entity::TOPIC_KEYS, entity::TOPIC_INTERNAL_KEYS];
const GROUP: &[&[ConfigKey]] = &[entity::GROUP_KEYS, entity::GROUP_INTERNAL_KEYS];
const CLIENT_METRICS: &[&[ConfigKey]] = &[entity::CLIENT_METRICS_KEYS];
const CLIENT_QUOTA: &[&[ConfigKey]] = &[entity::CLIENT_QUOTA_KEYS];
const IP_QUOTA: &[&[ConfigKey]] = &[entity::IP_QUOTA_KEYS];

/// Returns the definitions of all configuration keys for one scope, such as brokers or topics,
/// including internal keys.
pub fn keys(scope: Scope) -> impl Iterator<Item = &'static ConfigKey> + Clone {
    let areas = match scope {
        Scope::Broker => BROKER,
        Scope::Topic => TOPIC,
        Scope::Group => GROUP,
        Scope::ClientMetrics => CLIENT_METRICS,
        Scope::ClientQuota => CLIENT_QUOTA,
        Scope::IpQuota => IP_QUOTA,
    };
    areas.iter().copied().flatten()
}

/// Looks up the declaration of the configuration key `name` in `scope`.
pub fn key(scope: Scope, name: &str) -> Option<&'static ConfigKey> {
    keys(scope).find(|key| key.name == name)
}

/// Returns the key that a misspelt `name` probably means: the closest one within an edit distance
/// of two, or three for a long name.
pub(super) fn nearest(scope: Scope, name: &str) -> Option<&'static str> {
    // Longer names are skipped, which bounds the work.
    const NAME_BYTES_MAX: usize = 100;
    if name.len() > NAME_BYTES_MAX {
        return None;
    }

    let name = name.to_ascii_lowercase();
    let slips_max = if name.len() < 12 { 2 } else { 3 };
    let slips = |key: &ConfigKey| strsim::levenshtein(key.name, &name);
    keys(scope)
        .filter(|key| !key.internal)
        .map(|key| (slips(key), key.name))
        .min()
        .filter(|(d, _)| *d <= slips_max)
        .map(|(_, n)| n)
}
