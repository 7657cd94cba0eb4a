//! The settings of the worker's and the connectors' Kafka clients.
//!
//! A connector's client uses the worker's keys with the prefix `producer.`, `consumer.` or
//! `admin.`. The connector overrides them with `producer.override.` and so on.

use std::sync::Arc;

use ottla_auth::Keys;
use ottla_base::rng::Rng;
use ottla_client::admin::AdminLoop;
use ottla_client::consumer::ConsumerOptions;
use ottla_client::partitioner::{Partitioning, partition_for_key};
use ottla_client::producer::{BorrowedRecord, ProducerOptions, TransactionConfig};
use ottla_client::{
    Consumer, ConsumerConfig, DeliveryError, Producer, ProducerConfig, Session, SessionConfig,
    Target, properties,
};
use ottla_connect_api::{Error, ErrorKind, Properties};
use ottla_protocol::{ErrorCode, Str};

use crate::io::{Client, Id, Io};

pub(crate) const BOOTSTRAP_SERVERS: &str = ottla_service::common::BOOTSTRAP_SERVERS.name;
const SECURITY_PROTOCOL: &str = ottla_service::common::SECURITY_PROTOCOL.name;
const RETRY_BACKOFF_MAX_MS: i64 = 1_000;
/// Records without a key switch to another partition after this many bytes.
const STICKY_BYTES: usize = 16 << 10;

/// A producer waits for its brokers as long as it takes, as in Java. Batches grow only while they
/// wait, so their limit can be high.
const PRODUCER_DEFAULTS: &[(&str, &str)] = &[
    ("max.block.ms", "2147483647"),
    ("delivery.timeout.ms", "2147483647"),
    ("batch.size", "524288"),
    ("linger.ms", "0"),
];

/// The consumer's session timeout equals a worker's, so that a lost task's partitions are
/// reassigned together with the task.
const CONSUMER_DEFAULTS: &[(&str, &str)] = &[
    ("auto.offset.reset", "earliest"),
    ("isolation.level", "read_committed"),
    ("session.timeout.ms", "10000"),
    ("heartbeat.interval.ms", "500"),
    ("fetch.max.bytes", "8388608"),
    ("metadata.max.age.ms", "10000"),
];

/// The numeric client settings that must be positive, unless listed in `MAY_BE_ZERO`.
const COUNTS: &str = "\
    delivery.timeout.ms fetch.max.bytes fetch.max.wait.ms heartbeat.interval.ms linger.ms max.block.ms \
    max.in.flight.requests.per.connection max.partition.fetch.bytes max.poll.interval.ms max.poll.records \
    metadata.max.age.ms request.timeout.ms retry.backoff.ms session.timeout.ms transaction.timeout.ms";
const MAY_BE_ZERO: [&str; 7] = [
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "linger.ms",
    "max.block.ms",
    "max.partition.fetch.bytes",
    "metadata.max.age.ms",
    "retry.backoff.ms",
];
const PARTITIONER_CLASS: &str = "partitioner.class";

/// Settings that name Java classes. Kafka's byte array (de)serializers are accepted, since a task's
/// clients handle bytes anyway, and so are its partitioners, which are built in.
const CLASSES: [&str; 6] = [
    "interceptor.classes",
    PARTITIONER_CLASS,
    "key.serializer",
    "value.serializer",
    "key.deserializer",
    "value.deserializer",
];

/// The kind of a Kafka client: producer, consumer or admin client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientRole {
    Producer,
    Consumer,
    Admin,
}

/// The configuration properties of one Kafka client. Each remembers where it was set, for error
/// messages.
#[derive(Clone, Debug)]
pub(crate) struct ClientSettings(pub(crate) Keys);

impl ClientRole {
    pub(crate) const ALL: [Self; 3] = [Self::Producer, Self::Consumer, Self::Admin];

    /// Returns the prefix of the worker's settings for this kind of client: `producer.`,
    /// `consumer.` or `admin.`.
    pub(crate) fn prefix(self) -> &'static str {
        match self {
            Self::Producer => crate::keys::PRODUCER.name,
            Self::Consumer => crate::keys::CONSUMER.name,
            Self::Admin => crate::keys::ADMIN.name,
        }
    }

    /// Strips this role's prefix, such as `producer.override.`, from a connector's key.
    pub(crate) fn strip_override_prefix(self, key: &str) -> Option<&str> {
        key.strip_prefix(self.prefix())?.strip_prefix("override.")
    }
}

impl ClientSettings {
    /// Derives the settings of the worker's own Kafka clients from its unprefixed properties.
    /// Leaves out group membership and the transactional and client ids, and sets `acks=all`.
    pub(crate) fn for_worker(worker: &Keys) -> Self {
        let of_group = [
            "group.id",
            "group.instance.id",
            "group.protocol",
            "transactional.id",
            "client.id",
        ];
        let mut keys = of_group
            .iter()
            .fold(worker.clone(), |keys, key| keys.without(key));
        keys.set("acks", "all", "the worker");
        Self(keys).partitioned_by_key()
    }

    /// Merges the worker's settings for a client of this role with the connector's overrides.
    pub(crate) fn for_connector(worker: &Keys, role: ClientRole, connector: &Properties) -> Self {
        let mut keys = worker.below(role.prefix());
        for (key, value) in connector {
            if let Some(name) = role.strip_override_prefix(key) {
                keys.set(name, value, key);
            }
        }

        // Never send the worker's credentials to another cluster by default.
        let is_same_cluster = keys
            .get(BOOTSTRAP_SERVERS)
            .is_none_or(|own| Some(own) == worker.get(BOOTSTRAP_SERVERS));
        let inherits =
            is_same_cluster && (role == ClientRole::Admin || keys.get(SECURITY_PROTOCOL).is_none());
        let is_of_security = |key: &str| {
            key == SECURITY_PROTOCOL || key.starts_with("ssl.") || key.starts_with("sasl.")
        };
        for (key, value) in worker.iter() {
            if (key == BOOTSTRAP_SERVERS || inherits && is_of_security(key))
                && keys.written(key).is_none()
            {
                keys.set(key, value, worker.origin(key).unwrap_or_default());
            }
        }
        Self(keys)
    }

    /// Validates these Kafka client settings for the kind of client that `role` names, such as a
    /// producer or consumer.
    pub(crate) fn check(&self, role: ClientRole) -> Result<(), String> {
        for key in COUNTS.split(' ') {
            let least = i64::from(!MAY_BE_ZERO.contains(&key));
            if self.number(key, least)? < least {
                return Err(self.0.blame(key, format!("it is at least {least}")));
            }
        }

        let is_needless = |class: &str| {
            class.starts_with("org.apache.kafka.common.serialization.ByteArray")
                || Partitioning::of_class(class).is_some()
                || is_monitoring_interceptor(class)
        };
        for key in CLASSES {
            if let Some(class) = self
                .0
                .list(key)
                .into_iter()
                .find(|class| !is_needless(class))
            {
                return Err(self.0.blame(
                    key,
                    format!("Ottla's clients cannot load the Java class {class}"),
                ));
            }
        }

        match role {
            ClientRole::Producer => self.producer_config("").map(drop),
            ClientRole::Admin => self.session_config("").map(drop),
            ClientRole::Consumer => {
                self.properties(&[])
                    .group_protocol(&mut Rng::from_seed(0))?;
                self.with_default_group_id("any")
                    .consumer_config("")
                    .map(drop)
            }
        }
    }

    /// Returns a warning if interceptors are configured, since they are not loaded.
    pub(crate) fn interceptor_warning(&self) -> Option<String> {
        let classes = self.0.get("interceptor.classes")?;
        Some(format!(
            "The interceptor {classes} only monitors, and is not loaded. Read /metrics instead."
        ))
    }

    /// Parses the client setting `key` as an integer, or returns `default` if it is not set.
    pub(crate) fn number(&self, key: &str, default: i64) -> Result<i64, String> {
        self.0.number(key, default)
    }

    /// Returns a copy of these Kafka client settings in which `group.id` defaults to `group_id`.
    pub(crate) fn with_default_group_id(&self, group_id: &str) -> Self {
        let mut keys = self.clone();
        keys.0.set_default("group.id", group_id);
        keys
    }

    /// Returns a copy of these settings that partitions by key, as Connect's compacted topics need.
    pub(crate) fn partitioned_by_key(&self) -> Self {
        Self(
            self.0
                .without(PARTITIONER_CLASS)
                .without("partitioner.ignore.keys"),
        )
    }

    /// Creates a Kafka client session with these settings.
    pub(crate) fn session(&self, client_id: &str) -> Result<Session, String> {
        let mut session = Session::new(self.session_config(client_id)?);
        self.apply_to(&mut session)?;
        Ok(session)
    }

    /// Gives a session what its `SessionConfig` has no field for.
    fn apply_to(&self, session: &mut Session) -> Result<(), String> {
        session.abandon_hung_brokers();
        session.set_retry_backoff_max(self.number("retry.backoff.max.ms", RETRY_BACKOFF_MAX_MS)?);
        Ok(())
    }

    /// Creates a Kafka admin client from this configuration, and registers it with `io`. `owner` is
    /// the connector, task or other part of the worker that uses it.
    pub(crate) fn admin(
        &self,
        io: &mut Io,
        owner: Id,
        client_id: &str,
    ) -> Result<Client<AdminLoop>, String> {
        Ok(io.register_client(owner, &self.0, AdminLoop::new(self.session(client_id)?)))
    }

    /// Reads `transaction.timeout.ms` from these Kafka client settings. The default is 60 seconds.
    pub(crate) fn transaction_timeout_ms(&self) -> Result<i32, String> {
        self.properties(&[])
            .number("transaction.timeout.ms", 60_000)
    }

    /// Creates a producer with these settings, which belongs to `owner`. It is transactional if it
    /// is given a transactional id.
    pub(crate) fn producer(
        &self,
        io: &mut Io,
        owner: Id,
        client_id: &str,
        transactional_id: Option<&str>,
    ) -> Result<Client<Producer>, String> {
        self.source_producer(io, owner, client_id, transactional_id, None, false)
    }

    /// Creates a producer that partitions the records of `offsets_topic` by key, whichever
    /// partitioner the settings name. Otherwise an older offset could be read after a newer one.
    pub(crate) fn source_producer(
        &self,
        io: &mut Io,
        owner: Id,
        client_id: &str,
        transactional_id: Option<&str>,
        offsets_topic: Option<Str>,
        skips_records: bool,
    ) -> Result<Client<Producer>, String> {
        let (config, mut options) = self.producer_config(client_id)?;
        if let Some(topic) = offsets_topic
            && options.partitioning != Partitioning::ByKey
        {
            options.partitioner = Some(Arc::new(move |record: BorrowedRecord<'_>, partitions| {
                if *record.topic == topic {
                    Some(partition_for_key(record.key?, partitions))
                } else {
                    None
                }
            }));
        }

        // Unless it is to be skipped, a refused record aborts its transaction and fails the task.
        options.isolates_refused_records = transactional_id.is_none() || skips_records;
        let mut producer = match transactional_id.map(Str::from) {
            None => Producer::new(config, io.rng.fork()),
            Some(transactional_id) => {
                let timeout_ms = self.transaction_timeout_ms()?;
                let transactions = TransactionConfig {
                    transactional_id,
                    timeout_ms,
                    uses_kip_890: true,
                };
                Producer::transactional(config, transactions, io.rng.fork())
            }
        };
        self.apply_to(producer.session())?;

        if !self
            .properties(&[])
            .flag("allow.auto.create.topics", true)?
        {
            producer.session().forbid_topic_creation();
        }
        Ok(io.register_client(owner, &self.0, producer.with_options(options)))
    }

    /// Creates a sink task's consumer of `topics` from these client settings, and registers it with
    /// `io` for `owner`. The consumer joins the group in `group.id`.
    pub(crate) fn sink_consumer(
        &self,
        io: &mut Io,
        owner: Id,
        client_id: &str,
        topics: Vec<Str>,
    ) -> Result<Client<Consumer>, String> {
        let properties = self.properties(&[]);
        let protocol = properties.group_protocol(&mut io.rng)?;
        let mut consumer = self
            .consumer(self.consumer_config(client_id)?, topics)?
            .with_protocol(protocol);
        // A topic with the broker's defaults would let the rows of a later table expire.
        if !properties.flag("allow.auto.create.topics", false)? {
            consumer.session().forbid_topic_creation();
        }
        consumer.announce_rebalances();
        Ok(io.register_client(owner, &self.0, consumer))
    }

    /// Creates a `read_committed` consumer that reads `topics` from the beginning, without a group.
    /// It is registered with `io` on behalf of `owner`.
    pub(crate) fn reader(
        &self,
        io: &mut Io,
        owner: Id,
        client_id: &str,
        topics: Vec<Str>,
    ) -> Result<Client<Consumer>, String> {
        let config = ConsumerConfig {
            membership: None,
            auto_offset_reset: ottla_client::AutoOffsetReset::Earliest,
            read_committed: true,
            ..self.consumer_config(client_id)?
        };
        let mut consumer = self.consumer(config, topics)?;
        consumer.session().forbid_topic_creation();
        Ok(io.register_client(owner, &self.0, consumer))
    }

    /// Creates a consumer that subscribes to `topics`.
    fn consumer(&self, config: ConsumerConfig, topics: Vec<Str>) -> Result<Consumer, String> {
        let options = ConsumerOptions {
            coordinator_backoff_ms: config.session.retry_backoff_ms,
            waits_longer_when_idle: true,
            rests_when_idle: self.0.get("heartbeat.interval.ms").is_none(),
            ..Default::default()
        };
        let mut consumer = Consumer::subscribe(config, topics).with_options(options);
        self.apply_to(consumer.session())?;
        Ok(consumer)
    }

    /// Converts the configuration of one of Connect's Kafka clients to `Properties`, filling in
    /// `defaults` for whatever is not set.
    fn properties(&self, defaults: &[(&str, &str)]) -> properties::Properties {
        let mut properties = properties::Properties::from(&self.0);
        for (key, value) in defaults {
            properties.set_default(key, value);
        }
        properties
    }

    /// Parses the addresses in `bootstrap.servers`.
    fn bootstrap(&self) -> Result<Vec<Target>, String> {
        Target::parse_list(self.0.get(BOOTSTRAP_SERVERS).unwrap_or_default()).map_err(|_| {
            self.0.blame(
                BOOTSTRAP_SERVERS,
                "it is host:port, with commas between several",
            )
        })
    }

    /// Builds the configuration of a Kafka client session, including its bootstrap servers, from
    /// these client settings.
    fn session_config(&self, client_id: &str) -> Result<SessionConfig, String> {
        Ok(SessionConfig {
            bootstrap: self.bootstrap()?,
            ..self.properties(&[]).session(client_id)?
        })
    }

    /// Builds a producer's configuration from these client properties, with Connect's defaults for
    /// any that are unset.
    fn producer_config(
        &self,
        client_id: &str,
    ) -> Result<(ProducerConfig, ProducerOptions), String> {
        let properties = self.properties(PRODUCER_DEFAULTS);
        let mut config = properties.producer(client_id)?;
        config.session.bootstrap = self.bootstrap()?;
        let mut options = ProducerOptions {
            max_in_flight: Some(properties.number("max.in.flight.requests.per.connection", 5)?),
            metadata_max_idle_ms: Some(properties.number("metadata.max.idle.ms", 300_000)?),
            sticky_bytes: Some(config.batch_size.min(STICKY_BYTES)),
            partitioning: properties.partitioning()?,
            ..Default::default()
        };

        // Without it, only the task's credit bounds the buffer.
        if properties.get("buffer.memory").is_some() {
            options.buffer_memory = Some(properties.number("buffer.memory", 0)?);
        }
        Ok((config, options))
    }

    /// Builds a consumer's configuration from these client settings. Auto-commit is always off,
    /// since a sink commits only what it has flushed.
    fn consumer_config(&self, client_id: &str) -> Result<ConsumerConfig, String> {
        // A sink commits only what it has flushed.
        let mut config = ConsumerConfig {
            enable_auto_commit: false,
            ..self.properties(CONSUMER_DEFAULTS).consumer(client_id)?
        };
        config.session.bootstrap = self.bootstrap()?;
        Ok(config)
    }
}

/// Returns whether a class is a known monitoring interceptor, which is safe to ignore.
fn is_monitoring_interceptor(class: &str) -> bool {
    [
        "io.confluent.monitoring.",
        "io.opentelemetry.",
        "io.opentracing.",
        "brave.kafka.",
        "io.debezium.tracing.",
    ]
    .iter()
    .any(|package| class.starts_with(package))
}

/// Wraps a message about an invalid Kafka client setting in a configuration error. The message
/// already names the setting.
pub(crate) fn setting_error(sentence: String) -> Error {
    Error::new(ErrorKind::Setting, sentence)
}

/// Builds the error for a broker's refusal of `action` ("write to the topic t"). `right` is the ACL
/// operation that the action needs.
pub(crate) fn broker_error(action: &str, right: &str, error: ErrorCode) -> Error {
    match error {
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => Error::failed(format!(
            "The cluster does not allow this user to {action}: it lacks the ACL {right}."
        )),
        error => Error::failed(format!(
            "The cluster refuses to {action}: {}.",
            error.name()
        )),
    }
}

/// Converts a producer's delivery failure to a Connect error. The error's kind is `Record` if the
/// record itself is at fault, as when it is too large.
pub(crate) fn delivery_error(topic: &str, error: &DeliveryError) -> Error {
    let failed = |why: &str| format!("KAFKA_PRODUCE failed at topic {topic}: {why}");
    match error {
        DeliveryError::TooLarge { bytes, max } => Error::record(failed(&format!(
            "a record has {bytes} bytes, and at most {max} are sent."
        )))
        .with_key("producer.override.max.request.size"),
        DeliveryError::Refused(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
            Error::record(failed(
                "a record is larger than the topic's max.message.bytes.",
            ))
        }
        DeliveryError::Refused(ErrorCode::InvalidTopicException) => Error::record(failed(
            "a topic's name has at most 249 of the characters a-z, A-Z, 0-9, '.', '_' and '-'.",
        )),
        DeliveryError::Refused(
            error @ (ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp),
        ) => Error::record(failed(&format!(
            "the broker refuses a record with {}. A compacted topic needs keys, and timestamps have to be \
                 within the topic's bounds.",
            error.name()
        ))),
        DeliveryError::Refused(error) => {
            broker_error(&format!("write to the topic {topic}"), "Write", *error)
        }
        DeliveryError::TimedOut => Error::failed(failed("no broker has taken a record in time.")),
        DeliveryError::Network(failure) => Error::failed(failed(&failure.to_string())),
    }
}

/// Builds the error for a transactional producer that was fenced or refused.
pub(crate) fn transaction_error(transactional_id: &str, error: ErrorCode) -> Error {
    match error {
        ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch => Error::failed(format!(
            "The producer {transactional_id} was fenced: another worker has taken over, or a transaction has \
             outlasted transaction.timeout.ms."
        )),
        error => broker_error(
            &format!("use the transactional id {transactional_id}"),
            "Write",
            error,
        ),
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::properties;

    use super::*;

    fn keys(role: ClientRole, worker: &str, connector: &[(&str, &str)]) -> ClientSettings {
        let mut keys = Keys::default();
        keys.read(
            "worker.properties",
            &format!("bootstrap.servers=a:1\n{worker}"),
        );
        ClientSettings::for_connector(&keys, role, &properties(connector.iter().copied()))
    }

    #[test]
    fn an_override_wins_over_the_workers_prefix() {
        let keys = keys(
            ClientRole::Producer,
            "producer.acks=0\nproducer.linger.ms=7",
            &[("producer.override.acks", "1")],
        );
        let (config, _) = keys.producer_config("").unwrap();
        assert_eq!((config.acks, config.linger_ms), (1, 7));
    }

    #[test]
    fn the_workers_login_serves_only_its_own_cluster() {
        let worker = "security.protocol=SASL_SSL\nsasl.jaas.config=secret";
        assert_eq!(
            keys(ClientRole::Consumer, worker, &[])
                .0
                .get("sasl.jaas.config"),
            Some("secret")
        );

        let elsewhere = keys(
            ClientRole::Consumer,
            worker,
            &[("consumer.override.bootstrap.servers", "b:1")],
        );
        assert_eq!(elsewhere.0.get("sasl.jaas.config"), None);
    }

    #[test]
    fn a_wrong_value_is_refused_where_it_was_written() {
        let refusal = keys(ClientRole::Producer, "producer.linger.ms=-1", &[])
            .check(ClientRole::Producer)
            .unwrap_err();
        assert!(
            refusal.starts_with("worker.properties:2: producer.linger.ms"),
            "{refusal}"
        );

        let class = keys(
            ClientRole::Producer,
            "",
            &[("producer.override.partitioner.class", "a.B")],
        );
        assert!(
            class
                .check(ClientRole::Producer)
                .unwrap_err()
                .contains("a.B")
        );
    }
}
