//! The worker's own checks of a connector's configuration, beside those of its plugins.

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{ConnectorKind, Error, Properties, Result};

use super::{Surroundings, Worker};
use crate::clients::ClientRole;
use crate::run::group_id;
use crate::stores::NAME_BYTES_MAX;
use crate::topics::CreationGroups;

const ROOTS: &str = crate::keys::FILE_ROOTS.name;
/// The keys of a client that name files.
const CLIENT_PATHS: [&str; 2] = ["ssl.keystore.location", "ssl.truststore.location"];

/// Resolves the config providers' placeholders in a configuration.
pub(super) fn expand(surroundings: &dyn Surroundings, config: &Properties) -> Result<Properties> {
    // The error is not permanent: a file of secrets may appear later.
    let value = |key: &String, value| {
        surroundings
            .expand(value)
            .map_err(|why| Error::failed(why).with_key(key))
    };
    config
        .iter()
        .map(|(key, given)| Ok((key.clone(), value(key, given)?)))
        .collect()
}

/// Returns the path of each `${provider:path:key}` in a value.
pub(crate) fn provider_paths(value: &str) -> impl Iterator<Item = &str> {
    let references = value
        .split("${")
        .skip(1)
        .filter_map(|rest| rest.split('}').next());
    references
        .filter_map(|reference| Some(reference.split_once(':')?.1.split_once(':')?.0))
        .filter(|path| !path.is_empty())
}

impl Worker {
    /// Resolves the `${…}` config provider placeholders in a connector's configuration, refusing
    /// file paths outside `ottla.connect.file.roots`. This keeps logged-in or remote REST callers
    /// from reaching the worker's other files.
    pub(super) fn expand_restricted(&self, config: &Properties) -> Result<Properties> {
        let has_providers = ottla_service::common::PROVIDERS.is_set(&self.settings.keys);
        for (key, value) in config {
            if key.starts_with("config.providers") {
                return Err(Error::setting(
                    key,
                    "Only the worker's file may name config providers.",
                ));
            }

            if !has_providers {
                continue;
            }

            // A placeholder in a placeholder could hide a path from this check.
            if value.split('}').any(|part| part.matches("${").count() > 1) {
                return Err(Error::setting(key, "A placeholder may not hold another."));
            }
            for path in provider_paths(value) {
                self.check_path(key, path)?;
            }
        }

        let expanded = expand(&*self.surroundings, config)?;
        for (key, path) in &self.catalogue.paths(&expanded) {
            self.check_path(key, path)?;
        }

        for (key, value) in &expanded {
            let is_path = CLIENT_PATHS.iter().any(|end| key.ends_with(end));
            let of_tokens = if key.ends_with("token.endpoint.url") {
                value.trim().strip_prefix("file:")
            } else {
                None
            };
            is_path
                .then_some(value.trim())
                .or(of_tokens)
                .into_iter()
                .try_for_each(|path| self.check_path(key, path))?;
        }
        Ok(expanded)
    }

    /// Rejects a path that lies outside the directories that the worker allows.
    fn check_path(&self, key: &str, path: &str) -> Result<()> {
        if path.is_empty() || self.surroundings.is_below_roots(path) {
            return Ok(());
        }
        let sentence = format!(
            "The path in {key} does not lie below {ROOTS}. A caller who logs in, or is on another machine, may \
             name only files below the folders that this key of the worker lists."
        );
        Err(Error::setting(key, sentence))
    }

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
