//! The keys of security among a node's settings.

use ottla_auth::{Keys, NodeSettings};

use crate::config::Settings;

impl NodeSettings for Settings {
    /// Those set at run time count over those of the file.
    fn security_keys(&self) -> Keys {
        let mut keys = Keys::default();
        for (key, setting) in self.fixed.iter().filter(|(key, _)| is_of_security(key)) {
            keys.set(key, &setting.value, &setting.origin.to_string());
        }
        for (key, value) in self.changeable().filter(|(key, _)| is_of_security(key)) {
            keys.set(key, value, "kafka-configs");
        }
        keys
    }
}

fn is_of_security(key: &str) -> bool {
    ["ssl.", "sasl.", "reauth."].iter().any(|part| key.contains(part))
}
