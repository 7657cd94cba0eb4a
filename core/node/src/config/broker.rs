//! The broker's configuration: typed fields for the keys that we honour, over the settings that
//! gave them.

use ottla_base::small_map::SmallMap;
use ottla_base::tree::BTreeMap;

use super::authorizer::Authorizer;
use super::error::ConfigError;
use super::fields::{Password, config_struct};
use super::listener::{Listener, parse_listeners, parse_protocol_map};
use super::network::is_of_network;
use super::settings::{Notice, Origin, Resolved, Setting, Settings, StartError, is_security_key};
use super::topic::TopicConfig;
use super::value::Value;
use super::zookeeper::ZOOKEEPER_LISTENER;
use super::{SecurityProtocol, rules};

config_struct! {
    /// A broker's effective configuration. Times are milliseconds and sizes bytes unless the name
    /// says otherwise.
    BrokerConfig: Settings as settings {
        add_partitions_to_txn_retry_backoff_max_ms: i32 = "add.partitions.to.txn.retry.backoff.max.ms",
        auto_create_topics_enable: bool = "auto.create.topics.enable",
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable",
        broker_heartbeat_interval_ms: i32 = "broker.heartbeat.interval.ms",
        broker_rack: Option<String> = "broker.rack",
        broker_session_timeout_ms: i32 = "broker.session.timeout.ms",
        confluent_balancer_enable: bool = "confluent.balancer.enable",
        confluent_balancer_heal_threshold_ms: i64 = "confluent.balancer.heal.broker.failure.threshold.ms",
        confluent_balancer_throttle_bytes_per_second: i64 = "confluent.balancer.throttle.bytes.per.second",
        connection_failed_authentication_delay_ms: i32 = "connection.failed.authentication.delay.ms",
        connections_max_idle_ms: i64 = "connections.max.idle.ms",
        controlled_shutdown_enable: bool = "controlled.shutdown.enable",
        controller_quorum_auto_join_enable: bool = "controller.quorum.auto.join.enable",
        controller_quorum_election_backoff_max_ms: i32 = "controller.quorum.election.backoff.max.ms",
        controller_quorum_election_timeout_ms: i32 = "controller.quorum.election.timeout.ms",
        controller_quorum_fetch_max_bytes: i32 = "controller.quorum.fetch.max.bytes",
        controller_quorum_fetch_snapshot_max_bytes: i32 = "controller.quorum.fetch.snapshot.max.bytes",
        controller_quorum_fetch_timeout_ms: i32 = "controller.quorum.fetch.timeout.ms",
        controller_quorum_request_timeout_ms: i32 = "controller.quorum.request.timeout.ms",
        controller_quorum_retry_backoff_ms: i32 = "controller.quorum.retry.backoff.ms",
        controller_quota_window_num: i32 = "controller.quota.window.num",
        controller_quota_window_size_seconds: i32 = "controller.quota.window.size.seconds",
        controller_socket_timeout_ms: i32 = "controller.socket.timeout.ms",
        cordoned_log_dirs: Vec<String> = "cordoned.log.dirs",
        default_replication_factor: i32 = "default.replication.factor",
        delegation_token_expiry_check_interval_ms: i64 = "delegation.token.expiry.check.interval.ms",
        delegation_token_expiry_time_ms: i64 = "delegation.token.expiry.time.ms",
        delegation_token_max_lifetime_ms: i64 = "delegation.token.max.lifetime.ms",
        delegation_token_secret_key: Option<Password> = "delegation.token.secret.key",
        delete_topic_enable: bool = "delete.topic.enable",
        fetch_max_bytes: i32 = "fetch.max.bytes",
        follower_replication_throttled_rate: i64 = "follower.replication.throttled.rate",
        group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms",
        group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms",
        group_max_size: i32 = "group.max.size",
        group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms",
        initial_broker_registration_timeout_ms: i32 = "initial.broker.registration.timeout.ms",
        leader_imbalance_check_interval_seconds: i64 = "leader.imbalance.check.interval.seconds",
        leader_replication_throttled_rate: i64 = "leader.replication.throttled.rate",
        log_cleaner_backoff_ms: i64 = "log.cleaner.backoff.ms",
        log_cleaner_dedupe_buffer_size: i64 = "log.cleaner.dedupe.buffer.size",
        log_cleaner_enable: bool = "log.cleaner.enable",
        log_cleaner_io_buffer_load_factor: f64 = "log.cleaner.io.buffer.load.factor",
        log_cleaner_io_buffer_size: i32 = "log.cleaner.io.buffer.size",
        log_cleaner_io_max_bytes_per_second: f64 = "log.cleaner.io.max.bytes.per.second",
        log_dir_failure_timeout_ms: i64 = "log.dir.failure.timeout.ms",
        log_flush_offset_checkpoint_interval_ms: i32 = "log.flush.offset.checkpoint.interval.ms",
        log_flush_start_offset_checkpoint_interval_ms: i32 = "log.flush.start.offset.checkpoint.interval.ms",
        log_initial_task_delay_ms: i64 = "log.initial.task.delay.ms",
        log_retention_check_interval_ms: i64 = "log.retention.check.interval.ms",
        max_connections: i32 = "max.connections",
        max_connections_per_ip: i32 = "max.connections.per.ip",
        max_incremental_fetch_session_cache_slots: i32 = "max.incremental.fetch.session.cache.slots",
        max_request_partition_size_limit: i32 = "max.request.partition.size.limit",
        message_max_bytes: i32 = "message.max.bytes",
        metadata_log_max_record_bytes_between_snapshots: i64 = "metadata.log.max.record.bytes.between.snapshots",
        metadata_log_max_snapshot_interval_ms: i64 = "metadata.log.max.snapshot.interval.ms",
        metadata_log_segment_bytes: i32 = "metadata.log.segment.bytes",
        metadata_log_segment_ms: i64 = "metadata.log.segment.ms",
        min_insync_replicas: i32 = "min.insync.replicas",
        num_partitions: i32 = "num.partitions",
        offset_metadata_max_bytes: i32 = "offset.metadata.max.bytes",
        offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms",
        offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms",
        offsets_retention_minutes: i32 = "offsets.retention.minutes",
        offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions",
        offsets_topic_replication_factor: i16 = "offsets.topic.replication.factor",
        offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes",
        ottla_http_listeners: Vec<String> = "ottla.http.listeners",
        ottla_https_listeners: Vec<String> = "ottla.https.listeners",
        ottla_client_telemetry_enable: bool = "ottla.client.telemetry.enable",
        ottla_broker_fast_fencing_enable: bool = "ottla.broker.fast.fencing.enable",
        ottla_log_cleaner_idle_enable: bool = "ottla.log.cleaner.idle.enable",
        ottla_log_flush_idle_ms: i64 = "ottla.log.flush.idle.ms",
        ottla_log_stall_timeout_ms: i64 = "ottla.log.stall.timeout.ms",
        ottla_log_journal_bytes: i64 = "ottla.log.journal.bytes",
        ottla_log_reserve_bytes: i64 = "ottla.log.reserve.bytes",
        ottla_log_sync: String = "ottla.log.sync",
        ottla_remote_cache_bytes: i64 = "ottla.remote.cache.bytes",
        ottla_remote_storage: String = "ottla.remote.storage",
        ottla_shards: i32 = "ottla.shards",
        ottla_zookeeper_4lw_commands_whitelist: Vec<String> = "ottla.zookeeper.4lw.commands.whitelist",
        ottla_zookeeper_listeners: Vec<String> = "ottla.zookeeper.listeners",
        ottla_zookeeper_replica_enable: bool = "ottla.zookeeper.replica.enable",
        ottla_zookeeper_secure_listeners: Vec<String> = "ottla.zookeeper.secure.listeners",
        ottla_zookeeper_max_client_cnxns: i32 = "ottla.zookeeper.max.client.cnxns",
        ottla_zookeeper_max_session_timeout_ms: i32 = "ottla.zookeeper.max.session.timeout.ms",
        ottla_zookeeper_min_session_timeout_ms: i32 = "ottla.zookeeper.min.session.timeout.ms",
        producer_id_expiration_ms: i32 = "producer.id.expiration.ms",
        queued_max_request_bytes: i64 = "queued.max.request.bytes",
        telemetry_max_bytes: i32 = "telemetry.max.bytes",
        quota_window_num: i32 = "quota.window.num",
        quota_window_size_seconds: i32 = "quota.window.size.seconds",
        follower_fetch_last_tiered_offset_enable: bool = "follower.fetch.last.tiered.offset.enable",
        remote_fetch_max_wait_ms: i32 = "remote.fetch.max.wait.ms",
        remote_list_offsets_request_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms",
        remote_log_manager_copier_thread_pool_size: i32 = "remote.log.manager.copier.thread.pool.size",
        remote_log_manager_copy_max_bytes_per_second: i64 = "remote.log.manager.copy.max.bytes.per.second",
        remote_log_manager_expiration_thread_pool_size: i32 = "remote.log.manager.expiration.thread.pool.size",
        remote_log_manager_fetch_max_bytes_per_second: i64 = "remote.log.manager.fetch.max.bytes.per.second",
        remote_log_manager_task_interval_ms: i64 = "remote.log.manager.task.interval.ms",
        remote_log_metadata_manager_impl_prefix: String = "remote.log.metadata.manager.impl.prefix",
        remote_log_storage_manager_class_name: Option<String> = "remote.log.storage.manager.class.name",
        remote_log_storage_manager_impl_prefix: String = "remote.log.storage.manager.impl.prefix",
        remote_log_storage_system_enable: bool = "remote.log.storage.system.enable",
        replica_alter_log_dirs_io_max_bytes_per_second: i64 = "replica.alter.log.dirs.io.max.bytes.per.second",
        replica_fetch_backoff_ms: i32 = "replica.fetch.backoff.ms",
        replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes",
        replica_fetch_min_bytes: i32 = "replica.fetch.min.bytes",
        replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
        replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms",
        replica_high_watermark_checkpoint_interval_ms: i64 = "replica.high.watermark.checkpoint.interval.ms",
        replica_lag_time_max_ms: i64 = "replica.lag.time.max.ms",
        replica_selector_class: Option<String> = "replica.selector.class",
        replica_socket_timeout_ms: i32 = "replica.socket.timeout.ms",
        replication_quota_window_num: i32 = "replication.quota.window.num",
        replication_quota_window_size_seconds: i32 = "replication.quota.window.size.seconds",
        request_timeout_ms: i32 = "request.timeout.ms",
        group_share_max_share_sessions: i32 = "group.share.max.share.sessions",
        share_coordinator_snapshot_update_records_per_snapshot: i32 = "share.coordinator.snapshot.update.records.per.snapshot",
        share_coordinator_state_topic_min_isr: i16 = "share.coordinator.state.topic.min.isr",
        share_coordinator_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions",
        share_coordinator_state_topic_prune_interval_ms: i32 = "share.coordinator.state.topic.prune.interval.ms",
        share_coordinator_state_topic_replication_factor: i16 = "share.coordinator.state.topic.replication.factor",
        share_coordinator_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes",
        share_coordinator_write_timeout_ms: i32 = "share.coordinator.write.timeout.ms",
        socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
        socket_receive_buffer_bytes: i32 = "socket.receive.buffer.bytes",
        socket_request_max_bytes: i32 = "socket.request.max.bytes",
        socket_send_buffer_bytes: i32 = "socket.send.buffer.bytes",
        transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms",
        transaction_partition_verification_enable: bool = "transaction.partition.verification.enable",
        transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr",
        transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions",
        transaction_state_log_replication_factor: i16 = "transaction.state.log.replication.factor",
        transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes",
        transaction_two_phase_commit_enable: bool = "transaction.two.phase.commit.enable",
        transactional_id_expiration_ms: i32 = "transactional.id.expiration.ms",
        unclean_leader_election_enable: bool = "unclean.leader.election.enable",
        unclean_leader_election_interval_ms: i64 = "unclean.leader.election.interval.ms",
        unstable_api_versions_enable: bool = "unstable.api.versions.enable",
    }
    derived {
        /// `node.id`, or its old name `broker.id`.
        node_id: i32 = 1,
        /// The version that the node registers. A simulated node has none.
        software_version: Option<&'static str> = None,
        /// The shard of each partition, set once the node has read its log directories.
        shard_map: super::ShardMap = super::ShardMap::default(),
        /// `process.roles`
        process_roles: Roles = Roles::default(),
        /// `listeners`: where to listen, controller listeners too.
        listeners: Vec<Listener> = Vec::new(),
        /// `advertised.listeners`: what clients are told; by default the broker's `listeners`.
        advertised_listeners: Vec<Listener> = Vec::new(),
        /// The advertised controller listeners, for other nodes; by default those in `listeners`.
        advertised_controller_listeners: Vec<Listener> = Vec::new(),
        /// `controller.listener.names`
        controller_listener_names: Vec<String> = Vec::new(),
        /// `inter.broker.listener.name`, or the one of `security.inter.broker.protocol`.
        inter_broker_listener_name: String = String::new(),
        /// `listener.security.protocol.map`
        security_protocols: BTreeMap<String, SecurityProtocol> = BTreeMap::new(),
        /// `authorizer.class.name`, with the authorizer's own keys.
        authorizer: Option<Authorizer> = None,
        /// `log.dirs`, or `log.dir`.
        log_dirs: Vec<String> = Vec::new(),
        /// `metadata.log.dir`, or the first of `log.dirs`.
        metadata_log_dir: String = String::new(),
        /// `max.connections.per.ip.overrides`: host or address to bound.
        max_connections_per_ip_overrides: SmallMap<String, i32> = SmallMap::new(),
        /// The configuration of a topic without settings of its own.
        topic_defaults: TopicConfig = TopicConfig::defaults(settings),
        /// The raw settings from which this configuration was built.
        settings: Settings = settings.clone(),
    }
}

/// The roles that `process.roles` gives a node: broker, controller or both.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Roles {
    pub broker: bool,
    pub controller: bool,
}

/// The defaults of a node that starts without a file: alone, on loopback, in `./data`.
pub const SINGLE_NODE: &[(&str, &str)] = &[
    ("log.dirs", "./data"),
    ("listeners", "PLAINTEXT://127.0.0.1:9092"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

/// Defaults for keys that Kafka requires. They apply with or without a file.
const ALWAYS: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
];

/// The only supported value of `replica.selector.class`.
pub(crate) const RACK_AWARE_REPLICA_SELECTOR: &str =
    "org.apache.kafka.common.replica.RackAwareReplicaSelector";

impl BrokerConfig {
    /// Whether consumers are sent to replicas near them (KIP-392).
    pub(crate) fn selects_replicas(&self) -> bool {
        self.replica_selector_class.as_deref() == Some(RACK_AWARE_REPLICA_SELECTOR)
    }

    /// Whether a log directory takes no new replicas (KIP-1066).
    pub(crate) fn is_cordoned(&self, log_dir: &str) -> bool {
        self.cordoned_log_dirs
            .iter()
            .any(|entry| entry == "*" || entry == log_dir)
    }

    /// Checks that a value of `cordoned.log.dirs` is `*` or names only entries of this node's
    /// `log.dirs`. The controller cannot check this, since it does not know those entries.
    pub(crate) fn check_cordoned(&self, list: &str) -> Result<(), ConfigError> {
        let unknown = list.split(',').map(str::trim).find(|entry| {
            !entry.is_empty() && list.trim() != "*" && !self.log_dirs.iter().any(|own| own == entry)
        });
        unknown.map_or(Ok(()), |entry| {
            Err(ConfigError::Rule(format!(
                "cordoned.log.dirs is * or entries of log.dirs, which lacks {entry}"
            )))
        })
    }

    /// Tells whether an acknowledgement waits until its batch is synced to disk.
    pub fn syncs_batches(&self) -> bool {
        self.ottla_log_sync == "batch" || self.has_journal()
    }

    /// Tells whether appends are made durable by syncing one write-ahead file per log directory,
    /// instead of each segment (`ottla.log.sync=journal`).
    pub(crate) fn has_journal(&self) -> bool {
        self.ottla_log_sync == "journal"
    }

    /// Builds and validates a broker's startup configuration. If `settings` repeats a key, the last
    /// value wins. `single_node` adds the defaults for a one-node cluster, used when no properties
    /// file is given. Returns all errors, not only the first.
    pub fn resolve(
        settings: impl IntoIterator<Item = (String, Setting)>,
        single_node: bool,
    ) -> Result<Resolved, Vec<StartError>> {
        let built_in = ALWAYS
            .iter()
            .chain(if single_node { SINGLE_NODE } else { &[] });
        let mut fixed: SmallMap<String, Setting> = built_in
            .map(|(name, value)| {
                (
                    (*name).to_owned(),
                    Setting {
                        value: (*value).to_owned(),
                        origin: Origin::SingleNode,
                    },
                )
            })
            .collect();
        let listeners = fixed.remove("listeners");
        fixed.extend(settings);

        // A node with configured listeners may be one of several, so it opens no default port.
        let is_default = |setting: &Setting| setting.origin == Origin::SingleNode;
        if fixed.get("listeners").is_none_or(is_default) {
            let address = Setting {
                value: "127.0.0.1:2181".into(),
                origin: Origin::SingleNode,
            };
            fixed.or_insert_with("ottla.zookeeper.listeners".into(), || address);
            if let Some(setting) = listeners {
                fixed.or_insert_with("listeners".into(), || setting);
            }
        }

        if !fixed.contains_key("node.id") {
            let old_name = fixed
                .get("broker.id")
                .filter(|s| s.value.trim() != "-1")
                .cloned();
            let id = old_name.unwrap_or(Setting {
                value: "1".into(),
                origin: Origin::SingleNode,
            });
            fixed.insert("node.id".into(), id);
        }

        if let Some(store) = fixed
            .get("ottla.remote.storage")
            .filter(|setting| !setting.value.trim().is_empty())
        {
            let enabled = Setting {
                value: "true".into(),
                origin: store.origin.clone(),
            };
            fixed.or_insert_with("remote.log.storage.system.enable".into(), || enabled);
        }

        let mut settings = Settings {
            fixed,
            ..Settings::default()
        };
        let (mut errors, mut notices) = settings.check();
        if !errors.is_empty() {
            return Err(errors);
        }

        // Kafka shows both names with the same value.
        if let Some(id) = settings.fixed.get("node.id").cloned() {
            settings.fixed.or_insert_with("broker.id".into(), || id);
        }
        match Self::build(&settings) {
            Ok(config) => {
                notices.retain(
                    |notice| !matches!(notice, Notice::UnknownKey { name, .. } if config.is_of_remote_plugin(name)),
                );
                notices.extend(settings.unused_security_warnings(&config));
                notices.extend(settings.controller_listener_warning(&config));
                notices.extend(settings.controller_scram_warning(&config));
                Ok(Resolved { config, notices })
            }
            Err((key, error)) => {
                let origin = settings.fixed.get(key).map(|s| s.origin.clone());
                errors.push(StartError {
                    origin,
                    error,
                    allowed: String::new(),
                });
                Err(errors)
            }
        }
    }

    /// Returns this configuration with the dynamic settings applied, `broker` overriding `cluster`.
    /// Inconsistent values are left out, as in Kafka. Topic defaults that a simulation has set
    /// directly survive, unless the settings change a topic default.
    #[must_use]
    pub fn with_dynamic(
        &self,
        cluster: BTreeMap<String, String>,
        broker: BTreeMap<String, String>,
    ) -> Self {
        let mut settings = Settings {
            fixed: self.settings.fixed.clone(),
            cluster,
            broker,
        };
        let Ok(mut config) = Self::build_dynamic(&settings) else {
            // A conflict between other keys must not bring back the file's passwords.
            settings.cluster.retain(|name, _| is_security_key(name));
            settings.broker.retain(|name, _| is_security_key(name));
            return Self {
                settings,
                ..self.clone()
            };
        };

        config.software_version = self.software_version;
        config.shard_map = self.shard_map.clone();
        // Keeps a simulation's out-of-range topic defaults, unless dynamic settings change any.
        if config.topic_defaults == TopicConfig::defaults(&self.settings) {
            config.topic_defaults.clone_from(&self.topic_defaults);
        }
        config
    }

    /// Returns this configuration with one level of its dynamic settings replaced by `configs`:
    /// this broker's if `per_broker`, otherwise the cluster-wide defaults. Unlike `with_dynamic`,
    /// it fails if the result is inconsistent.
    pub(super) fn try_with_dynamic(
        &self,
        configs: &BTreeMap<String, String>,
        per_broker: bool,
    ) -> Result<Self, ConfigError> {
        let mut settings = self.settings.clone();
        let layer = if per_broker {
            &mut settings.broker
        } else {
            &mut settings.cluster
        };
        layer.clone_from(configs);
        Self::build_dynamic(&settings)
    }

    /// Builds the broker's configuration with its dynamic settings applied. On failure, it retries
    /// without the dynamic settings for listeners and connection limits. Those settings are
    /// validated separately, and a conflict among them must not block unrelated changes.
    pub(crate) fn build_dynamic(settings: &Settings) -> Result<Self, ConfigError> {
        Self::build(settings).or_else(|_| {
            let mut others = settings.clone();
            others.cluster.retain(|name, _| !is_of_network(name));
            others.broker.retain(|name, _| !is_of_network(name));
            let config = Self::build(&others).map_err(|(_, error)| error)?;
            Ok(Self {
                settings: settings.clone(),
                ..config
            })
        })
    }

    /// Builds and checks a configuration. The error names the key whose setting is at fault.
    pub(super) fn build(settings: &Settings) -> Result<Self, (&'static str, ConfigError)> {
        let mut config =
            BrokerConfig::from_values(settings, |settings, name| settings.in_force(name));
        config.derive(settings)?;
        rules::check(&config, settings)?;
        Ok(config)
    }

    /// Fills in the fields that are computed from settings, such as roles, directories and
    /// listeners. An error names the key at fault.
    fn derive(&mut self, settings: &Settings) -> Result<(), (&'static str, ConfigError)> {
        let list = |name: &str| match settings.effective(name) {
            Value::List(elements) => elements,
            _ => Vec::new(),
        };
        let text = |name: &str| match settings.effective(name) {
            Value::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        };
        if let Value::Number(id) = settings.effective("node.id") {
            self.node_id = i32::try_from(id).unwrap_or(1);
        }

        let roles = list("process.roles");
        let has = |role: &str| roles.iter().any(|r| r == role);
        self.process_roles = Roles {
            broker: has("broker"),
            controller: has("controller"),
        };
        self.log_dirs = list("log.dirs");
        if self.log_dirs.is_empty() {
            self.log_dirs = list("log.dir");
        }

        self.metadata_log_dir = text("metadata.log.dir")
            .or_else(|| self.log_dirs.first().cloned())
            .unwrap_or_default();
        self.max_connections_per_ip_overrides =
            parse_ip_overrides(text("max.connections.per.ip.overrides"))
                .map_err(|e| ("max.connections.per.ip.overrides", e))?;
        self.authorizer = Authorizer::from_settings(settings)
            .map_err(|(key, sentence)| (key, ConfigError::Rule(sentence)))?;
        self.derive_listeners(settings)
    }

    /// Returns the security protocol of the listeners with this name, here and on other nodes.
    pub fn security_protocol(&self, listener: &str) -> SecurityProtocol {
        self.security_protocols
            .get(listener)
            .copied()
            .unwrap_or(SecurityProtocol::Plaintext)
    }

    /// Tells whether this node keeps a replica of the ZooKeeper data tree. It does if it has a
    /// ZooKeeper listener, has `ottla.zookeeper.replica.enable` set, or belongs to a cluster that
    /// was set up from ZooKeeper's files.
    pub fn serves_zookeeper(&self) -> bool {
        !self.ottla_zookeeper_listeners.is_empty()
            || self.ottla_zookeeper_replica_enable
            || !self.ottla_zookeeper_secure_listeners.is_empty()
            || self
                .controller_listener_names
                .iter()
                .any(|name| name == ZOOKEEPER_LISTENER)
    }

    /// Returns the listener on ZooKeeper's port. It exists if this node stands in for a ZooKeeper
    /// server, having been started with a `zookeeper.properties`.
    pub fn zookeepers_place(&self) -> Option<&Listener> {
        self.listeners
            .iter()
            .find(|listener| listener.name == ZOOKEEPER_LISTENER)
    }

    /// Tells whether a listener is a controller listener: one that is named in
    /// `controller.listener.names`, or that uses the node's ZooKeeper port.
    pub fn is_controller_listener(&self, name: &str) -> bool {
        super::zookeeper::is_on_zookeeper_port(name)
            || self
                .controller_listener_names
                .iter()
                .any(|listener| listener == name)
    }

    /// Fills in the listener fields from `settings`, such as the bound and advertised listeners. An
    /// error names the key at fault.
    fn derive_listeners(&mut self, settings: &Settings) -> Result<(), (&'static str, ConfigError)> {
        let list = |name: &str| match settings.effective(name) {
            Value::List(elements) => elements,
            _ => Vec::new(),
        };
        let text = |name: &str| match settings.effective(name) {
            Value::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        };
        self.controller_listener_names = list("controller.listener.names")
            .iter()
            .map(|n| n.to_ascii_uppercase())
            .collect();

        let mut protocols =
            parse_protocol_map(&text("listener.security.protocol.map").unwrap_or_default())
                .map_err(|e| ("listener.security.protocol.map", e))?;
        if settings.text("listener.security.protocol.map").is_none() {
            // Kafka's rule: without a map, controller listeners speak plaintext.
            for name in &self.controller_listener_names {
                protocols
                    .entry(name.clone())
                    .or_insert(SecurityProtocol::Plaintext);
            }
        }

        self.listeners = parse_listeners("listeners", &list("listeners"), &protocols)
            .map_err(|e| ("listeners", e))?;
        self.advertised_listeners = parse_listeners(
            "advertised.listeners",
            &list("advertised.listeners"),
            &protocols,
        )
        .map_err(|e| ("advertised.listeners", e))?;

        let of_controller = |l: &Listener| self.controller_listener_names.contains(&l.name);
        let (of_listeners, for_clients): (Vec<_>, Vec<_>) =
            self.listeners.iter().cloned().partition(of_controller);
        let advertised = std::mem::take(&mut self.advertised_listeners);
        let (controllers, brokers): (Vec<_>, Vec<_>) =
            advertised.into_iter().partition(of_controller);
        self.advertised_listeners = if brokers.is_empty() {
            for_clients
        } else {
            brokers
        };
        self.advertised_controller_listeners = if controllers.is_empty() {
            of_listeners
        } else {
            controllers
        };

        self.security_protocols = protocols;
        let by_protocol = text("security.inter.broker.protocol").unwrap_or_default();
        self.inter_broker_listener_name = text("inter.broker.listener.name")
            .map_or(by_protocol, |name| name.to_ascii_uppercase());
        Ok(())
    }
}

impl Default for BrokerConfig {
    /// A single node without any setting.
    fn default() -> Self {
        match Self::resolve([], true) {
            Ok(resolved) => resolved.config,
            Err(errors) => panic!("the single node's own settings are wrong: {errors:?}"),
        }
    }
}

/// Parses `max.connections.per.ip.overrides`: `host:count,…`.
pub(super) fn parse_ip_overrides(
    text: Option<String>,
) -> Result<SmallMap<String, i32>, ConfigError> {
    let text = text.unwrap_or_default();
    let entries = text.split(',').map(str::trim).filter(|e| !e.is_empty());
    entries
        .map(|entry| {
            let (host, count) = entry.rsplit_once(':')?;
            Some((host.trim().to_owned(), count.trim().parse().ok()?))
        })
        .collect::<Option<_>>()
        .ok_or_else(|| {
            ConfigError::invalid(
                "max.connections.per.ip.overrides",
                &text,
                "entries are host:count, between commas",
            )
        })
}

#[cfg(test)]
mod tests {
    use super::super::key::Scope;
    use super::super::{Status, TopicConfig, table};
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Vec<(String, Setting)> {
        let setting = |(name, value): &(&str, &str)| {
            (
                (*name).to_owned(),
                Setting {
                    value: (*value).to_owned(),
                    origin: Origin::Override,
                },
            )
        };
        pairs.iter().map(setting).collect()
    }

    fn resolve(pairs: &[(&str, &str)]) -> Result<Resolved, Vec<String>> {
        let errors = |errors: Vec<StartError>| errors.iter().map(ToString::to_string).collect();
        BrokerConfig::resolve(settings(pairs), false).map_err(errors)
    }

    #[test]
    fn a_node_without_settings_is_alone_and_on_loopback() {
        let config = BrokerConfig::default();
        assert_eq!(config.node_id, 1);
        assert_eq!(
            config.process_roles,
            Roles {
                broker: true,
                controller: true
            }
        );
        assert_eq!(config.log_dirs, ["./data"]);
        assert_eq!(config.metadata_log_dir, "./data");
        assert_eq!(config.listeners[0].host, "127.0.0.1");
        assert_eq!(config.advertised_listeners, config.listeners);
        assert_eq!(config.inter_broker_listener_name, "PLAINTEXT");
        assert_eq!(config.offsets_topic_replication_factor, 1);
        assert_eq!(config.offsets_topic_num_partitions, 50);
    }

    #[test]
    fn with_a_file_the_defaults_are_kafkas() {
        let config = resolve(&[]).unwrap().config;
        assert_eq!(config.offsets_topic_replication_factor, 3);
        assert_eq!(config.log_dirs, ["/tmp/kafka-logs"]);
        assert_eq!(
            (config.listeners[0].host.as_str(), config.listeners[0].port),
            ("", 9092)
        );
    }

    #[test]
    fn every_honoured_key_has_a_field_somewhere() {
        const BY_HAND: &[&str] = &[
            "advertised.listeners",
            "authorizer.class.name",
            "broker.id",
            "config.providers",
            "controller.listener.names",
            "controller.quorum.bootstrap.servers",
            "controller.quorum.voters",
            "group.coordinator.rebalance.protocols",
            "inter.broker.listener.name",
            "listener.security.protocol.map",
            "listeners",
            "log.dir",
            "log.dirs",
            "max.connection.creation.rate",
            "max.connections.per.ip.overrides",
            "metadata.log.dir",
            "node.id",
            "process.roles",
            "ottla.log.lost",
            "security.inter.broker.protocol",
        ];

        for key in table::keys(Scope::Broker).filter(|k| k.status == Status::Honoured) {
            let of_topic = super::super::synonym::is_topic_synonym(key.name);
            // `GroupSettings` looks these up.
            let of_group = [
                "group.consumer.",
                "group.share.",
                "group.streams.",
                "errors.deadletterqueue.",
            ]
            .iter()
            .any(|it| key.name.starts_with(it));

            // The server reads these itself, for `ottla console` too.
            let of_console = ["ottla.lag.", "ottla.console.", "ottla.http.host.names"]
                .iter()
                .any(|it| key.name.starts_with(it));
            let known = BY_HAND.contains(&key.name)
                || BrokerConfig::FIELD_KEYS.contains(&key.name)
                || of_topic
                || of_group
                || of_console
                || super::super::settings::is_tls_or_sasl_key(key);
            assert!(known, "{} is honoured by nobody", key.name);
        }

        for name in BrokerConfig::FIELD_KEYS {
            let key = table::key(Scope::Broker, name).expect("a field is a key");
            assert_eq!(key.status, Status::Honoured, "{name} has a field");
        }
        for key in table::keys(Scope::Topic).filter(|k| !k.internal) {
            assert!(
                TopicConfig::FIELD_KEYS.contains(&key.name),
                "{} is honoured by nobody",
                key.name
            );
        }
    }

    #[test]
    fn unknown_keys_warn_and_wrong_values_name_all_that_is_needed() {
        let resolved = resolve(&[("log.segmnt.bytes", "1"), ("num.io.threads", "4")]).unwrap();
        let notices: Vec<String> = resolved.notices.iter().map(Notice::to_string).collect();
        assert_eq!(notices.len(), 2, "{notices:?}");
        assert_eq!(
            notices[0],
            "--override: unknown key log.segmnt.bytes; is log.segment.bytes meant?"
        );

        let errors = resolve(&[("log.segment.bytes", "14"), ("num.partitions", "x")]).unwrap_err();
        assert_eq!(
            errors,
            [
                "--override: Invalid value 14 for configuration log.segment.bytes: Value must be at least 1048576 \
                 (allowed: a 32-bit integer of at least 1048576)",
                "--override: Invalid value x for configuration num.partitions: Not a number of type INT \
                 (allowed: a 32-bit integer of at least 1)",
            ]
        );
    }

    #[test]
    fn what_is_not_built_refuses_the_start_away_from_its_default() {
        assert!(resolve(&[("ssl.protocol", "TLSv1.3"), ("ssl.keystore.location", "")]).is_ok());
        assert!(resolve(&[("authorizer.class.name", "org.example.Authorizer")]).is_err());
        // A timing setting does not enable Kerberos, so it is accepted.
        assert!(resolve(&[("sasl.kerberos.min.time.before.relogin", "58000")]).is_ok());
        // A TLS setting is accepted without a TLS listener.
        let key = "listener.name.internal.ssl.keystore.password";
        let notices = resolve(&[(key, "hunter2")]).unwrap().notices;
        assert!(
            notices.len() == 1 && !notices[0].to_string().contains("hunter2"),
            "{notices:?}"
        );
    }

    #[test]
    fn the_old_name_of_the_node_id() {
        assert_eq!(resolve(&[("broker.id", "7")]).unwrap().config.node_id, 7);
        assert_eq!(
            resolve(&[("broker.id", "-1"), ("node.id", "8")])
                .unwrap()
                .config
                .node_id,
            8
        );
        assert!(resolve(&[("broker.id", "7"), ("node.id", "8")]).is_err());
    }

    #[test]
    fn topics_inherit_from_the_broker() {
        let broker = resolve(&[("log.retention.hours", "1"), ("log.retention.minutes", "2")])
            .unwrap()
            .config;
        assert_eq!(TopicConfig::new(&broker, []).retention_ms, 120_000);
        let topic = TopicConfig::new(
            &broker,
            [("retention.ms", "5"), ("cleanup.policy", "compact,delete")],
        );
        assert_eq!(topic.retention_ms, 5);
        assert!(topic.cleanup_policy.compact && topic.cleanup_policy.delete);
        assert_eq!(TopicConfig::default().flush_ms, i64::MAX);
        assert_eq!(TopicConfig::default().segment_ms, 604_800_000);
    }
}
