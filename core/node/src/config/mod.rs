//! Configuration: every broker, topic, group and client-metrics key declared once, and what follows
//! from the table: [`BrokerConfig`] and [`TopicConfig`], validation,
//! incremental changes and DescribeConfigs.
//!
//! Nothing here reads a file: the shell hands text in and prints what comes back.

mod alter;
pub(crate) mod authorizer;
mod broker;
pub mod client_metrics;
mod describe;
mod error;
mod fields;
mod group;
mod key;
mod listener;
mod loopback;
mod network;
mod remote;
mod retired;
mod rules;
mod settings;
mod shard_map;
mod sources;
mod synonym;
mod table;
mod topic;
mod validate;
mod value;
pub mod zookeeper;

pub use alter::alter_configs;
pub(crate) use alter::{AlterOp, Alteration};
pub use broker::SINGLE_NODE;
pub use broker::{BrokerConfig, Roles};
pub(crate) use describe::DescribedSynonym;
pub use describe::{
    ConfigSource, DescribedConfig, describe_broker, describe_client_metrics,
    describe_cluster_default, describe_group, describe_topic,
};
pub use error::ConfigError;
pub(crate) use fields::FromValue;
pub(crate) use key::ConfigType;
pub use key::{Bounds, ConfigKey, Importance, Preset, Scope, Status, UpdateMode};
pub use listener::{Listener, is_loopback, is_wildcard};
pub use loopback::default_to_loopback;
pub use network::NetworkSettings;
pub(crate) use network::{check_network_value, is_listener_key, is_of_network};
pub use ottla_auth::SecurityProtocol;
pub use settings::{Notice, Origin, Resolved, Setting, Settings, complaints};
pub(crate) use settings::{is_security_key, why_dynamic_key_is_ignored};
pub(crate) use shard_map::ShardMap;
pub use sources::{file_settings, override_setting};
pub use synonym::{Conversion, broker_synonyms, group_synonym, topic_synonyms};
pub use table::{key, keys};
pub(crate) use topic::TopicConfig;
pub use topic::{CleanupPolicy, CompressionType, TimestampType};
pub use validate::validate_topic_config;
pub(crate) use validate::{
    validate_broker_configs, validate_client_metrics_configs, validate_group_configs,
    validate_topic_configs,
};
pub use value::Value;
