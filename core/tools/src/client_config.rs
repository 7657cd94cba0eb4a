//! Clients' properties, as files and `--command-property` give them.

use ottla_base::small_map::SmallMap;
use ottla_client::assignor::Assignor;
use ottla_client::{AutoOffsetReset, ConsumerConfig, MembershipConfig, ProducerConfig, SessionConfig};
use ottla_log::record::{Compression, CompressionType};
use ottla_node::config::{parse_properties, text};

use super::admin::{Admin, CLIENT_ID, Needs};
use super::options::Options;
use super::{Environment, Exit, addresses};

/// An entry of [`Environment::files`] that no argument can name.
const SECURED: &str = "\0secured";

impl Environment {
    /// Says that the shell has read `security.protocol` and secures the links by it. Without this a
    /// tool refuses every protocol but PLAINTEXT, rather than speak in the clear.
    pub fn secure_links(&mut self) {
        self.files.insert(SECURED.to_owned(), String::new());
    }
}

/// The session that an administrative tool's options ask for.
pub fn admin_session(options: &Options, environment: &Environment) -> Result<SessionConfig, Exit> {
    let properties = Properties::gather(options, environment, &["command-config"], &[]);
    let session = properties.and_then(|properties| properties.session(CLIENT_ID));
    let session = session.map_err(|sentence| Exit::error(&sentence))?;
    let controllers = options.value("bootstrap-controller");
    let servers = options.value("bootstrap-server").or(controllers).unwrap_or_default();
    Ok(SessionConfig { bootstrap: addresses(servers)?, controllers: controllers.is_some(), ..session })
}

/// The same as the base of a tool that takes `--zookeeper`.
pub(crate) fn admin(options: &Options, environment: &Environment, needs: Needs) -> Result<Admin, Exit> {
    Ok(Admin::by_zookeeper(admin_session(options, environment)?, options.zookeeper.as_deref(), needs))
}

/// Properties by their names.
#[derive(Clone, Debug, Default)]
pub struct Properties(SmallMap<String, Given>);

/// A value, and the file and line that it stands in, if it does.
#[derive(Clone, Debug)]
struct Given {
    value: String,
    origin: Option<String>,
}

impl From<String> for Given {
    fn from(value: String) -> Self {
        Self { value, origin: None }
    }
}

impl Properties {
    /// Those of the files that `files` name, then those of the options `pairs`.
    pub fn gather(
        options: &Options,
        environment: &Environment,
        files: &[&str],
        pairs: &[&str],
    ) -> Result<Self, String> {
        let mut properties = Self::default();
        for path in files.iter().filter_map(|name| options.value(name)) {
            let text = environment.files.get(path).ok_or_else(|| format!("{path}: no such file"))?;
            let read = parse_properties(text).map_err(|error| format!("{path}: {error}"))?;
            properties.0.extend(read.into_iter().map(|property| {
                let origin = Some(format!("{path}:{}", property.line));
                (property.key, Given { value: property.value, origin })
            }));
        }
        for name in pairs {
            properties.0.extend(options.pairs(name)?.into_iter().map(|(key, value)| (key, value.into())));
        }
        if let Some(protocol) = properties.setting("security.protocol")?
            && !protocol.eq_ignore_ascii_case("PLAINTEXT")
            && !environment.files.contains_key(SECURED)
        {
            let sentence = match protocol {
                "" => "security.protocol is empty: write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into(),
                _ => format!("security.protocol {protocol} cannot be used here: only PLAINTEXT can"),
            };
            return Err(properties.at("security.protocol", sentence));
        }
        Ok(properties)
    }

    /// The value of a property as it was written, blanks included: separators may be some.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|given| given.value.as_str())
    }

    /// The value of a client's setting. Blanks around it do not count, and it has to be text.
    pub fn setting(&self, key: &str) -> Result<Option<&str>, String> {
        let Some(value) = self.get(key) else { return Ok(None) };
        if text::has_stand_ins(value) {
            let sentence = format!("the value of {key} is not UTF-8: save the file as UTF-8");
            return Err(self.at(key, sentence));
        }
        Ok(Some(java_trim(value)))
    }

    /// A complaint about a property, with the file and the line where there is one.
    fn at(&self, key: &str, sentence: String) -> String {
        match self.0.get(key).and_then(|given| given.origin.as_ref()) {
            Some(origin) => format!("{origin}: {sentence}"),
            None => sentence,
        }
    }

    fn invalid(&self, value: &str, key: &str, why: &str) -> String {
        self.at(key, format!("Invalid value {value} for configuration {key}: {why}"))
    }

    /// Sets a property that an option stands for.
    pub fn set(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.0.insert(key.to_owned(), value.to_owned().into());
        }
    }

    /// Sets a property that was not set.
    pub fn set_default(&mut self, key: &str, value: &str) {
        self.0.or_insert_with(key.to_owned(), || value.to_owned().into());
    }

    /// A property that is a number.
    pub fn number<N: std::str::FromStr>(&self, key: &str, default: N) -> Result<N, String> {
        let Some(text) = self.setting(key)? else { return Ok(default) };
        text.parse().map_err(|_| self.invalid(text, key, "Not a number of its type"))
    }

    fn flag(&self, key: &str, default: bool) -> Result<bool, String> {
        match self.setting(key)? {
            None => Ok(default),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            Some(text) => Err(self.invalid(text, key, "Expected value to be either true or false")),
        }
    }

    /// The session of a client; the addresses are the caller's to fill in.
    pub fn session(&self, client_id: &str) -> Result<SessionConfig, String> {
        let default = SessionConfig::default();
        Ok(SessionConfig {
            client_id: self.setting("client.id")?.unwrap_or(client_id).into(),
            request_timeout_ms: self.number("request.timeout.ms", default.request_timeout_ms)?,
            retry_backoff_ms: self.number("retry.backoff.ms", default.retry_backoff_ms)?,
            metadata_max_age_ms: self.number("metadata.max.age.ms", default.metadata_max_age_ms)?,
            ..default
        })
    }

    /// A producer's settings; the addresses are the caller's to fill in.
    pub fn producer(&self, client_id: &str) -> Result<ProducerConfig, String> {
        let default = ProducerConfig::default();
        let acks = match self.setting("acks")? {
            None | Some("all" | "-1") => -1,
            Some("0") => 0,
            Some("1") => 1,
            Some(text) => {
                return Err(self.invalid(text, "acks", "String must be one of: all, -1, 0, 1"));
            }
        };
        let compression = match self.setting("compression.type")? {
            None => CompressionType::None,
            Some(text) => CompressionType::from_name(text).ok_or_else(|| {
                let names = "String must be one of: none, gzip, snappy, lz4, zstd";
                self.invalid(text, "compression.type", names)
            })?,
        };
        let retries = self.number("retries", default.retries)?;
        Ok(ProducerConfig {
            session: self.session(client_id)?,
            acks,
            retries,
            linger_ms: self.number("linger.ms", default.linger_ms)?,
            batch_size: self.number("batch.size", default.batch_size)?,
            compression: Compression::from(compression),
            // Without retries there is nothing to be idempotent about, unless that is asked for.
            enable_idempotence: self.flag("enable.idempotence", retries > 0)?,
            delivery_timeout_ms: self.number("delivery.timeout.ms", default.delivery_timeout_ms)?,
            max_request_size: self.number("max.request.size", default.max_request_size)?,
            max_block_ms: self.number("max.block.ms", default.max_block_ms)?,
            ..default
        })
    }

    /// A consumer's settings; the addresses are the caller's to fill in.
    pub fn consumer(&self, client_id: &str) -> Result<ConsumerConfig, String> {
        let default = ConsumerConfig::default();
        let auto_offset_reset = match self.setting("auto.offset.reset")? {
            None | Some("latest") => AutoOffsetReset::Latest,
            Some("earliest") => AutoOffsetReset::Earliest,
            Some("none") => AutoOffsetReset::None,
            Some(text) => {
                return Err(self.invalid(text, "auto.offset.reset", "it is one of earliest, latest, none"));
            }
        };
        let read_committed = match self.setting("isolation.level")? {
            None | Some("read_uncommitted") => false,
            Some("read_committed") => true,
            Some(text) => {
                let names = "String must be one of: read_committed, read_uncommitted";
                return Err(self.invalid(text, "isolation.level", names));
            }
        };
        Ok(ConsumerConfig {
            session: self.session(client_id)?,
            membership: self.membership()?,
            auto_offset_reset,
            read_committed,
            enable_auto_commit: self.flag("enable.auto.commit", true)?,
            auto_commit_interval_ms: self
                .number("auto.commit.interval.ms", default.auto_commit_interval_ms)?,
            fetch_min_bytes: self.number("fetch.min.bytes", default.fetch_min_bytes)?,
            fetch_max_bytes: self.number("fetch.max.bytes", default.fetch_max_bytes)?,
            fetch_max_wait_ms: self.number("fetch.max.wait.ms", default.fetch_max_wait_ms)?,
            max_partition_fetch_bytes: self
                .number("max.partition.fetch.bytes", default.max_partition_fetch_bytes)?,
        })
    }

    fn membership(&self) -> Result<Option<MembershipConfig>, String> {
        let Some(group_id) = self.setting("group.id")?.filter(|id| !id.is_empty()) else { return Ok(None) };
        let default = MembershipConfig::default();
        let assignors = match self.setting("partition.assignment.strategy")? {
            None => default.assignors,
            Some(list) => list.split(',').map(|name| self.assignor(name.trim())).collect::<Result<_, _>>()?,
        };
        Ok(Some(MembershipConfig {
            group_id: group_id.into(),
            group_instance_id: self.setting("group.instance.id")?.map(Into::into),
            session_timeout_ms: self.number("session.timeout.ms", default.session_timeout_ms)?,
            heartbeat_interval_ms: self.number("heartbeat.interval.ms", default.heartbeat_interval_ms)?,
            rebalance_timeout_ms: self.number("max.poll.interval.ms", default.rebalance_timeout_ms)?,
            assignors,
        }))
    }

    /// By the name of Kafka's class, or by the one of the group protocol.
    fn assignor(&self, name: &str) -> Result<Assignor, String> {
        match name.rsplit('.').next().unwrap_or(name) {
            "RangeAssignor" => Ok(Assignor::Range),
            "RoundRobinAssignor" => Ok(Assignor::RoundRobin),
            "StickyAssignor" => Ok(Assignor::Sticky),
            "CooperativeStickyAssignor" => Ok(Assignor::CooperativeSticky),
            other => Assignor::by_name(other).ok_or_else(|| {
                self.invalid(name, "partition.assignment.strategy", "there is no assignor of this name here")
            }),
        }
    }
}

/// As Java trims: everything up to the space goes.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|letter| letter <= ' ')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_file(text: &str) -> Result<Properties, String> {
        let mut environment = Environment::default();
        environment.files.insert("c.properties".into(), text.into());
        let mut options = Options::default();
        options.give("command-config", "c.properties".into());
        Properties::gather(&options, &environment, &["command-config"], &[])
    }

    #[test]
    fn blanks_around_a_value_do_not_count() {
        let text = "group.id=orders \nacks=all\t\ncompression.type = zstd \nauto.offset.reset=earliest  \n\
                    isolation.level=read_committed \nsecurity.protocol=PLAINTEXT \nkey.separator= \\ \n";
        let properties = of_file(text).unwrap();
        let consumer = properties.consumer("c").unwrap();
        assert_eq!(consumer.membership.unwrap().group_id, "orders");
        assert!(consumer.read_committed && consumer.auto_offset_reset == AutoOffsetReset::Earliest);
        assert_eq!(properties.producer("p").unwrap().compression.kind, CompressionType::Zstd);
        assert_eq!(properties.get("key.separator"), Some(" "));
    }

    #[test]
    fn complaints_name_file_line_and_key() {
        let not_text = text::of_bytes(b"# \xc7\xd1\nclient.id=a\ngroup.id=\xc7\xd1\n");
        for (text, key) in [
            ("\n\nrequest.timeout.ms=20s", "request.timeout.ms"),
            ("\n\nacks=2", "acks"),
            ("\n\nenable.auto.commit=yes", "enable.auto.commit"),
            ("\n\nsecurity.protocol=SSL", "security.protocol"),
            ("\n\nsecurity.protocol=", "security.protocol is empty"),
            (not_text.as_str(), "group.id"),
        ] {
            let of_both =
                of_file(text).and_then(|given| given.producer("p").and_then(|_| given.consumer("c")));
            let sentence = of_both.map(drop).unwrap_err();
            assert!(sentence.starts_with("c.properties:3: ") && sentence.contains(key), "{sentence}");
        }
        assert!(of_file(&text::of_bytes(b"# \xc7\xd1\nunused=\xc7\xd1")).unwrap().consumer("c").is_ok());
    }

    #[test]
    fn without_retries_a_producer_is_not_idempotent_unless_it_is_told_to_be() {
        let producer = |pairs: &[(&str, &str)]| {
            let mut properties = Properties::default();
            pairs.iter().for_each(|(key, value)| properties.set(key, Some(value)));
            let config = properties.producer("p").unwrap();
            (config.retries, config.enable_idempotence)
        };
        assert_eq!(producer(&[]), (i32::MAX as u32, true));
        assert_eq!(producer(&[("retries", "0")]), (0, false));
        assert_eq!(producer(&[("retries", "3")]), (3, true));
    }
}
