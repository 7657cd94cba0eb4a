//! The settings of a part, and the security settings of one client or of one listener.

use std::ops::Deref;

use ottla_base::tree::BTreeMap;

use ottla_text::properties::parse_properties;

/// A map of configuration keys to their values. Each value remembers where it was set, for error
/// messages.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys(BTreeMap<String, SettingValue>);

/// A setting's value, and where it was set.
#[derive(Clone, PartialEq, Eq)]
struct SettingValue {
    value: String,
    /// The origin and the key, such as `server.properties:7: listener.name.x.ssl.key.password`.
    place: String,
}

/// A source of a node's security settings. It is a trait because this crate cannot name the type of
/// the node's configuration.
pub trait NodeSettings {
    /// Returns the node's security settings.
    fn security_keys(&self) -> Keys;
}

impl<Pointer: Deref<Target: NodeSettings>> NodeSettings for Pointer {
    fn security_keys(&self) -> Keys {
        (**self).security_keys()
    }
}

impl Keys {
    /// Returns the security settings of a node.
    pub fn of_node(settings: &impl NodeSettings) -> Self {
        settings.security_keys()
    }

    /// Adds the settings in `text`, the contents of a properties file. `path` is kept only to say
    /// where each was set. Text that cannot be parsed adds nothing.
    pub fn read(&mut self, path: &str, text: &str) {
        for property in parse_properties(text).unwrap_or_default() {
            self.set(
                &property.key,
                &property.value,
                &format!("{path}:{}", property.line),
            );
        }
    }

    /// Sets the configuration property `key`. `origin` tells error messages where it was given: a
    /// file and line, or a command-line option.
    pub fn set(&mut self, key: &str, value: &str, origin: &str) {
        let given = SettingValue {
            value: value.trim().to_owned(),
            place: format!("{origin}: {key}"),
        };
        self.0.insert(key.to_owned(), given);
    }

    /// Returns the keys as a listener sees them: `listener.name.x.key` takes the place of `key`.
    #[must_use]
    pub fn of_listener(&self, listener: &str) -> Self {
        self.within(&format!("listener.name.{listener}"))
    }

    /// Returns a copy in which settings prefixed with `scope` take precedence: the value of
    /// `{scope}.{key}` becomes that of `{key}`.
    #[must_use]
    pub fn within(&self, scope: &str) -> Self {
        let prefix = format!("{}.", scope.to_ascii_lowercase());
        let mut keys = self.clone();
        for (key, given) in &self.0 {
            if let Some(key) = key.to_ascii_lowercase().strip_prefix(&prefix) {
                keys.0.insert(key.to_owned(), given.clone());
            }
        }
        keys
    }

    /// Returns the settings whose keys begin with `prefix`, with the prefix stripped from each key.
    #[doc(hidden)]
    #[must_use]
    pub fn below(&self, prefix: &str) -> Self {
        let mut keys = Self::default();
        for (key, given) in &self.0 {
            if let Some(key) = key.strip_prefix(prefix) {
                keys.0.insert(key.to_owned(), given.clone());
            }
        }
        keys
    }

    /// Sets a key that has no value yet.
    #[doc(hidden)]
    pub fn set_default(&mut self, key: &str, value: &str) {
        if self.get(key).is_none() {
            self.set(key, value, "the default");
        }
    }

    /// Returns the file and line, or the option, that has set a key.
    #[doc(hidden)]
    pub fn origin(&self, key: &str) -> Option<&str> {
        Some(self.0.get(key)?.place.rsplit_once(": ")?.0)
    }

    /// Parses a value as `true` or `false` in any case, or returns the default if it is unset.
    #[doc(hidden)]
    pub fn flag(&self, key: &str, default: bool) -> Result<bool, String> {
        let parse = |text: &str| text.to_ascii_lowercase().parse();
        self.get(key)
            .map_or(Ok(default), parse)
            .map_err(|_| self.blame(key, "it is true or false"))
    }

    /// Returns a copy without this key.
    #[must_use]
    pub fn without(&self, key: &str) -> Self {
        let mut keys = self.clone();
        keys.0.remove(key);
        keys
    }

    /// Returns a configuration key's value, without treating an empty value as unset.
    pub fn written(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|given| given.value.as_str())
    }

    /// Returns a key's value, or `None` if it is unset or empty.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.written(key).filter(|value| !value.is_empty())
    }

    /// Returns the non-empty elements of a comma-separated value.
    pub fn list(&self, key: &str) -> Vec<&str> {
        let elements = self.get(key).unwrap_or_default().split(',').map(str::trim);
        elements.filter(|element| !element.is_empty()).collect()
    }

    /// Parses a value as a number, or returns the default if it is unset.
    pub fn number(&self, key: &str, default: i64) -> Result<i64, String> {
        self.get(key).map_or(Ok(default), |text| {
            text.parse().map_err(|_| self.blame(key, "it is no number"))
        })
    }

    /// Iterates over all keys with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, given)| (key.as_str(), given.value.as_str()))
    }

    /// Builds an error message about a setting by prefixing `sentence` with the file, line and key.
    pub fn blame(&self, key: &str, sentence: impl std::fmt::Display) -> String {
        format!(
            "{}: {sentence}",
            self.0.get(key).map_or(key, |given| &given.place)
        )
    }

    /// Fails if the setting `key` names a custom Java class, which Ottla cannot load. Kafka's own
    /// security classes are accepted, since Ottla implements their behaviour itself.
    pub fn refuse_plugin(&self, key: &str) -> Result<(), String> {
        match self
            .get(key)
            .filter(|class| !class.starts_with("org.apache.kafka.common.security."))
        {
            Some(class) => {
                Err(self.blame(key, format!("Ottla cannot load the Java class {class}")))
            }
            None => Ok(()),
        }
    }
}

/// Prints only the keys, since the values may be secrets.
impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}
