//! The worker's own checks of a connector's configuration, beside those of its plugins.

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{ConnectorKind, Error, Properties, Result};

use super::Worker;
use crate::clients::ClientRole;
use crate::run::group_id;
use crate::stores::NAME_BYTES_MAX;
use crate::topics::CreationGroups;

impl Worker {
    /// Checks a connector's name, client overrides, topics and group. Each error names its key.
    pub(super) fn check_connector(&self, config: &Properties) -> Vec<Error> {
        let mut errors: Vec<Error> = config
            .keys()
            .filter_map(|key| self.check_override(config, key).err())
            .collect();
        let name = config.get("name").map_or("", String::as_str);
        if name.len() > NAME_BYTES_MAX {
            errors.push(Error::setting(
                "name",
                format!("A name has at most {NAME_BYTES_MAX} bytes."),
            ));
        }

        let cluster = self.settings.cluster.as_ref();
        match self.catalogue.connector(config).map(|class| class.kind()) {
            Ok(ConnectorKind::Source) => {
                if self.settings.creates_topics
                    && let Err(error) = CreationGroups::from_config(config)
                {
                    errors.push(error);
                }

                let own = config
                    .get("offsets.storage.topic")
                    .map_or("", |name| name.trim());
                if cluster.is_some_and(|cluster| {
                    cluster.topics[..2].iter().any(|topic| topic.name == own)
                }) {
                    errors.push(Error::setting(
                        "offsets.storage.topic",
                        format!("{own} is the worker's own topic."),
                    ));
                }
            }
            Ok(ConnectorKind::Sink) => {
                const KEY: &str = "consumer.override.group.id";
                let group = config
                    .get(KEY)
                    .map_or_else(|| group_id(name), |group| group.trim().to_owned());
                if cluster.is_some_and(|cluster| cluster.group_id == group) {
                    let sentence = format!(
                        "Consumer group {group} conflicts with Connect worker group {group}"
                    );
                    errors.push(Error::setting(
                        if config.contains_key(KEY) {
                            KEY
                        } else {
                            "name"
                        },
                        sentence,
                    ));
                }
            }
            Err(_) => {}
        }
        errors
    }

    /// Validates `key` if it overrides a Kafka client setting, as `producer.override.acks` does.
    /// The worker's override policy must allow it, and its value must be valid. Any other key is
    /// accepted unchecked.
    fn check_override(&self, config: &Properties, key: &str) -> Result<()> {
        let Some((role, name)) = ClientRole::ALL
            .into_iter()
            .find_map(|role| Some((role, role.strip_override_prefix(key)?)))
        else {
            return Ok(());
        };
        if self
            .settings
            .overridable
            .as_ref()
            .is_some_and(|allowed| !allowed.iter().any(|allowed| allowed == name))
        {
            let sentence = format!(
                "The worker's connector.client.config.override.policy does not allow {key}."
            );
            return Err(Error::setting(key, sentence));
        }

        let alone: Properties = config
            .get_key_value(key)
            .map(|(key, value)| (key.clone(), value.clone()))
            .into_iter()
            .into_map();
        self.settings
            .client_settings(role, &alone)
            .check(role)
            .map_err(|sentence| Error::setting(key, sentence))
    }
}
