//! Client properties, from files and from `--command-property`.

mod unused;

use ottla_base::rng::Rng;
use ottla_client::producer::ProducerOptions;
use ottla_client::share_consumer::ShareConsumerConfig;
use ottla_client::{ConsumerConfig, GroupProtocol, ProducerConfig, SessionConfig};

pub use self::unused::warnings;
use super::admin::{Admin, CLIENT_ID, ClusterRequirement};
use super::options::Options;
use super::{Environment, Exit, addresses};

/// An entry of [`Environment::files`] that no argument can name.
const SECURED: &str = "\0secured";

impl Environment {
    /// Declares that the host program has read `security.protocol` and applies TLS or SASL to the
    /// connections accordingly. Without this call a tool refuses every protocol but PLAINTEXT, so
    /// that it never sends unencrypted data by mistake.
    pub fn secure_links(&mut self) {
        self.files.insert(SECURED.to_owned(), String::new());
    }
}

/// Builds the session settings from an administrative tool's options.
pub(crate) fn admin_session(
    options: &Options,
    environment: &Environment,
) -> Result<SessionConfig, Exit> {
    let properties = Properties::gather(options, environment, &["command-config"], &[]);
    let session = properties.and_then(|properties| properties.session(CLIENT_ID));
    let session = session.map_err(|sentence| Exit::error(&sentence))?;
    let controllers = options.value("bootstrap-controller");
    let servers = options
        .value("bootstrap-server")
        .or(controllers)
        .unwrap_or_default();
    Ok(SessionConfig {
        bootstrap: addresses(servers)?,
        controllers: controllers.is_some(),
        ..session
    })
}

/// Builds the admin client for a tool that also accepts the legacy `--zookeeper` option. With that
/// option, `needs` says whether metadata is enough or brokers must be running.
pub(crate) fn admin(
    options: &Options,
    environment: &Environment,
    needs: ClusterRequirement,
) -> Result<Admin, Exit> {
    Ok(Admin::by_zookeeper(
        admin_session(options, environment)?,
        options.zookeeper.as_deref(),
        needs,
    ))
}

/// The Kafka client configuration that was given to a command-line tool, as keys and values.
#[derive(Clone, Debug, Default)]
pub struct Properties(ottla_client::properties::Properties);

impl Properties {
    /// Collects a client's properties from the command line. `files` names the options that give a
    /// properties file, which are read first. `pairs` names the options that give `key=value`
    /// overrides.
    pub fn gather(
        options: &Options,
        environment: &Environment,
        files: &[&str],
        pairs: &[&str],
    ) -> Result<Self, String> {
        let mut properties = Self::default();
        for path in files.iter().filter_map(|name| options.value(name)) {
            let text = environment
                .files
                .get(path)
                .ok_or_else(|| format!("{path}: no such file"))?;
            properties.0.read(path, text)?;
        }

        for name in pairs {
            for (key, value) in options.pairs(name)? {
                properties.set(&key, Some(&value));
            }
        }

        if let Some(protocol) = properties.setting("security.protocol")?
            && !protocol.eq_ignore_ascii_case("PLAINTEXT")
            && !environment.files.contains_key(SECURED)
        {
            let sentence = match protocol {
                "" => {
                    "security.protocol is empty: write PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
                        .into()
                }
                _ => {
                    format!("security.protocol {protocol} cannot be used here: only PLAINTEXT can")
                }
            };
            return Err(properties.0.at("security.protocol", sentence));
        }
        Ok(properties)
    }

    /// Returns a property's value without trimming it, since a separator may be whitespace.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)
    }

    /// Iterates over all properties, without trimming their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .keys()
            .filter_map(|key| Some((key, self.0.get(key)?)))
    }

    /// Returns the trimmed value of a client setting. Fails if it is not valid text.
    pub fn setting(&self, key: &str) -> Result<Option<&str>, String> {
        self.0.setting(key)
    }

    /// Sets a property from an option's value. Does nothing if `value` is `None`.
    pub fn set(&mut self, key: &str, value: Option<&str>) {
        self.0.set(key, value);
    }

    /// Sets a property unless it is already set.
    pub fn set_default(&mut self, key: &str, value: &str) {
        self.0.set_default(key, value);
    }

    /// Parses a numeric property, or returns `default` if it is not set.
    pub fn number<N: std::str::FromStr>(&self, key: &str, default: N) -> Result<N, String> {
        self.0.number(key, default)
    }

    /// Builds a session's settings. The caller fills in the bootstrap servers.
    pub fn session(&self, client_id: &str) -> Result<SessionConfig, String> {
        self.0.session(client_id)
    }

    /// Builds a producer's settings. The caller fills in the bootstrap servers.
    pub fn producer(&self, client_id: &str) -> Result<ProducerConfig, String> {
        self.0.producer(client_id)
    }

    /// Reads the settings of a producer that [`ProducerConfig`] has no field for.
    pub(crate) fn producer_options(&self) -> Result<ProducerOptions, String> {
        const IN_FLIGHT: &str = "max.in.flight.requests.per.connection";
        let mut options = ProducerOptions {
            partitioning: self.0.partitioning()?,
            ..Default::default()
        };
        if self.get(IN_FLIGHT).is_some() {
            options.max_in_flight =
                Some(self.number(IN_FLIGHT, std::num::NonZeroUsize::MIN)?.get());
        }
        Ok(options)
    }

    /// Builds a consumer's settings. The caller fills in the bootstrap servers.
    pub fn consumer(&self, client_id: &str) -> Result<ConsumerConfig, String> {
        self.0.consumer(client_id)
    }

    /// Returns the protocol that `group.protocol` selects: classic or consumer (KIP-848). As in
    /// Kafka, settings that apply only to the other protocol are rejected.
    pub(crate) fn group_protocol(&self, rng: &mut Rng) -> Result<GroupProtocol, String> {
        self.0.group_protocol(rng)
    }

    /// Builds a share consumer's settings from these properties.
    pub(crate) fn share_consumer(
        &self,
        client_id: &str,
        group_id: &str,
    ) -> Result<ShareConsumerConfig, String> {
        self.0.share_consumer(client_id, group_id)
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::AutoOffsetReset;
    use ottla_record::CompressionType;
    use ottla_text::encoding;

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
        assert_eq!(
            properties.producer("p").unwrap().compression.kind,
            CompressionType::Zstd
        );
        assert_eq!(properties.get("key.separator"), Some(" "));
    }

    #[test]
    fn complaints_name_file_line_and_key() {
        let not_text = encoding::decode(b"# \xc7\xd1\nclient.id=a\ngroup.id=\xc7\xd1\n");
        for (text, key) in [
            ("\n\nrequest.timeout.ms=20s", "request.timeout.ms"),
            ("\n\nacks=2", "acks"),
            ("\n\nenable.auto.commit=yes", "enable.auto.commit"),
            ("\n\nsecurity.protocol=SSL", "security.protocol"),
            ("\n\nsecurity.protocol=", "security.protocol is empty"),
            (not_text.as_str(), "group.id"),
        ] {
            let of_both = of_file(text)
                .and_then(|given| given.producer("p").and_then(|_| given.consumer("c")));
            let sentence = of_both.map(drop).unwrap_err();
            assert!(
                sentence.starts_with("c.properties:3: ") && sentence.contains(key),
                "{sentence}"
            );
        }

        assert!(
            of_file(&encoding::decode(b"# \xc7\xd1\nunused=\xc7\xd1"))
                .unwrap()
                .consumer("c")
                .is_ok()
        );
    }

    #[test]
    fn without_retries_a_producer_is_not_idempotent_unless_it_is_told_to_be() {
        let producer = |pairs: &[(&str, &str)]| {
            let mut properties = Properties::default();
            for (key, value) in pairs {
                properties.set(key, Some(value));
            }
            let config = properties.producer("p").unwrap();
            (config.retries, config.enable_idempotence)
        };
        assert_eq!(producer(&[]), (i32::MAX as u32, true));
        assert_eq!(producer(&[("retries", "0")]), (0, false));
        assert_eq!(producer(&[("retries", "3")]), (3, true));
    }
}
