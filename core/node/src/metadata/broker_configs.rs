//! Which of the stored broker settings act, and warnings for those that do not.

use ottla_base::tree::{BTreeMap, IntoTree as _};

use super::{ConfigResource, ConfigResourceType, MetadataImage, Published, goals};
use crate::config::{
    self, BrokerConfig, NetworkSettings, Scope, Settings, Status, is_of_network,
    why_dynamic_key_is_ignored,
};

impl MetadataImage {
    /// Returns the dynamic listener and connection limit settings of a node.
    pub fn network_settings(&self, node_id: i32) -> NetworkSettings {
        let [broker, cluster] = resources_of(node_id).map(|resource| {
            let mut values = self.visible_configs(&resource);
            values.retain(|name, _| is_of_network(name));
            values
        });
        NetworkSettings { cluster, broker }
    }

    /// Returns the integer value of the dynamic broker setting `name`: this node's own, or else the
    /// cluster-wide default.
    pub(crate) fn dynamic_number(&self, node_id: i32, name: &str) -> Option<i32> {
        resources_of(node_id)
            .iter()
            .find_map(|resource| self.configs.value(resource, name)?.trim().parse().ok())
    }

    /// Returns a resource's settings without the keys that only the controller writes.
    pub(crate) fn visible_configs(&self, resource: &ConfigResource) -> BTreeMap<String, String> {
        let all = self.configs.resources.get(resource).into_iter().flatten();
        let visible = all.filter(|(name, _)| !name.starts_with(goals::PREFIX));
        visible
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .into_map()
    }

    /// Returns warnings about the resource's stored broker settings that have no effect.
    fn broker_warnings(&self, resource: &ConfigResource) -> Vec<String> {
        let per_broker = !resource.name.is_empty();
        let option = if per_broker {
            format!("--broker {}", resource.name)
        } else {
            "--broker-defaults".to_owned()
        };
        let warning = |name: String| {
            let reason = why_dynamic_key_is_ignored(&name, per_broker)?;
            Some(format!(
                "kafka-configs {option}: {name:.249} is accepted without effect: {reason}"
            ))
        };

        self.visible_configs(resource)
            .into_keys()
            .filter_map(warning)
            .take(WARNINGS_MAX)
            .collect()
    }
}

/// The most warnings per resource: a broker may have any number of unknown keys, and each warning
/// is a line in the log.
const WARNINGS_MAX: usize = 100;

impl Published {
    /// Returns a warning for each dynamic setting that has no effect. It checks only the broker,
    /// topic and group configurations that this metadata update changed.
    pub fn config_warnings(&self, at_start: &BrokerConfig) -> Vec<String> {
        let Self { image, delta, .. } = self;
        if delta.configs_changed.is_empty() {
            return Vec::new();
        }

        let own = resources_of(at_start.node_id);
        let mut warnings = Vec::new();
        if own
            .iter()
            .any(|resource| delta.configs_changed.contains(resource))
        {
            warnings.extend(
                own.iter()
                    .flat_map(|resource| image.broker_warnings(resource)),
            );
            let [broker, cluster] = own.map(|resource| image.visible_configs(&resource));
            let settings = Settings {
                fixed: at_start.settings.fixed.clone(),
                cluster,
                broker,
            };
            if let Err(error) = BrokerConfig::build_dynamic(&settings) {
                warnings.push(format!(
                    "the broker settings of kafka-configs are without effect, except for security, listeners and \
                     connection limits, until this conflict is resolved: {error}"
                ));
            }
        }

        for (scope, kind) in [
            (Scope::Topic, ConfigResourceType::Topic),
            (Scope::Group, ConfigResourceType::Group),
        ] {
            for key in config::keys(scope) {
                let Status::Ignored(reason) = key.status else {
                    continue;
                };
                let mut changed = delta
                    .configs_changed
                    .iter()
                    .filter(|resource| resource.kind == kind.code());
                if changed.any(|resource| image.configs.value(resource, key.name).is_some()) {
                    let owner = kind.name().to_ascii_lowercase();
                    warnings.push(format!(
                        "a {owner}'s {} is accepted without effect: {reason}",
                        key.name
                    ));
                }
            }
        }
        warnings
    }
}

/// Returns the configuration resources that hold a node's dynamic settings: its own, then the
/// cluster-wide default.
fn resources_of(node_id: i32) -> [ConfigResource; 2] {
    [node_id.to_string(), String::new()]
        .map(|name| ConfigResource::new(ConfigResourceType::Broker, name))
}
