//! The validation of a connector's whole configuration.

use serde::{Deserialize, Serialize};

use crate::ConfigKey;

/// Serializes as the answer of `PUT /connector-plugins/CLASS/config/validate`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Validation {
    /// The connector's class.
    pub name: String,
    /// Of all keys together.
    pub error_count: usize,
    /// The groups of the keys, in order.
    pub groups: Vec<String>,
    /// Each defined key, and each other key that has an error.
    pub configs: Vec<ConfigInfo>,
}

/// A key in a [`Validation`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigInfo {
    /// `None` for a key that is not defined.
    pub definition: Option<ConfigKey>,
    /// What was found for it.
    pub value: ConfigValue,
}

/// The value of a key in a [`Validation`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigValue {
    /// The key.
    pub name: String,
    /// As it was parsed; `[hidden]` for a password.
    pub value: Option<String>,
    /// What a form may offer.
    pub recommended_values: Vec<String>,
    /// Why the value is refused.
    pub errors: Vec<String>,
    /// Whether a form shows the key.
    pub visible: bool,
}

impl Validation {
    /// Each error with its key.
    pub fn errors(&self) -> impl Iterator<Item = (&str, &str)> {
        let values = self.configs.iter().map(|config| &config.value);
        values.flat_map(|value| value.errors.iter().map(|error| (value.name.as_str(), error.as_str())))
    }

    /// Adds an error at a key, for the checks that only the worker can make.
    pub fn add_error(&mut self, key: &str, message: impl Into<String>) {
        let index = self.configs.iter().position(|config| config.value.name == key).unwrap_or_else(|| {
            let (name, recommended_values, errors) = (key.to_owned(), Vec::new(), Vec::new());
            let value = ConfigValue { name, value: None, recommended_values, errors, visible: true };
            self.configs.push(ConfigInfo { definition: None, value });
            self.configs.len() - 1
        });
        self.configs[index].value.errors.push(message.into());
        self.error_count += 1;
    }
}
