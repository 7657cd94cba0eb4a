//! Definitions of keys, and configurations that were parsed by them: Java's `ConfigDef`.

mod key;

use std::collections::BTreeMap;
use std::fmt;

use key::ParsedValue;
pub use key::{ConfigKey, ConfigType, Importance};
use ottla_base::tree::IntoTree as _;

use crate::{ConfigValue, Error, Result};

/// The environment variable that makes it a panic to read an undefined key, or a key as the wrong
/// type. Ottla's tests set it; other plugins may rely on the empty value.
const STRICT_VARIABLE: &str = "OTTLA_STRICT_PLUGIN_KEYS";

/// Keys and their values, as a user has written them.
pub type Properties = BTreeMap<String, String>;

/// The keys of a plugin, in the order of their definition.
///
/// ```
/// use ottla_connect_api::{ConfigDef, ConfigKey, properties};
///
/// let definition = ConfigDef::new()
///     .define(ConfigKey::string("topic").high().doc("Where the records go."))
///     .define(ConfigKey::int("batch.size").default(2000).at_least(1));
/// let config = definition.parse(&properties([("topic", "lines")]))?;
/// assert_eq!((config.string("topic"), config.int("batch.size")), ("lines", 2000));
/// # Ok::<(), ottla_connect_api::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct ConfigDef {
    keys: Vec<ConfigKey>,
    /// The Java plugin's keys that are unsupported, each with its one accepted value, if any.
    not_built: Vec<(String, Option<String>)>,
    /// The keys are those of a plugin in another process, which parses them itself.
    is_remote: bool,
}

impl ConfigDef {
    /// Creates an empty definition.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a key, replacing any earlier one of the same name.
    #[must_use]
    pub fn define(mut self, key: ConfigKey) -> Self {
        match self.keys.iter_mut().find(|known| known.name == key.name) {
            Some(known) => *known = key,
            None => self.keys.push(key),
        }
        self
    }

    /// Adds `keys` to the definition. A configuration form shows them together under the heading
    /// `group`, in the given order.
    #[must_use]
    pub fn group(self, group: &str, keys: impl IntoIterator<Item = ConfigKey>) -> Self {
        keys.into_iter().zip(1..).fold(self, |all, (key, order)| {
            all.define(key.in_group(group, order))
        })
    }

    /// Declares configuration keys that the original Java plugin has but this plugin does not
    /// implement. Giving such a key a non-empty value is an error. A name that ends with a dot is a
    /// prefix.
    #[must_use]
    pub fn not_built(mut self, names: &[&str]) -> Self {
        self.not_built
            .extend(names.iter().map(|&name| (name.to_owned(), None)));
        self
    }

    /// Declares that the Java plugin's setting `name` is implemented only for `value`, which is
    /// usually its default. A configuration with any other value is rejected.
    #[must_use]
    pub fn only(mut self, name: &str, value: &str) -> Self {
        self.not_built
            .push((name.to_owned(), Some(value.to_owned())));
        self
    }

    /// Returns the keys in the order of their definition.
    pub fn keys(&self) -> &[ConfigKey] {
        &self.keys
    }

    /// Looks up a key by name.
    pub fn key(&self, name: &str) -> Option<&ConfigKey> {
        self.keys.iter().find(|key| key.name == name)
    }

    /// Parses and validates properties. Fails at the first key that is missing, invalid or
    /// unsupported. Unknown keys are kept.
    pub fn parse(&self, properties: &Properties) -> Result<Config> {
        if self.is_remote {
            return Ok(Config {
                values: BTreeMap::new(),
                originals: properties.clone(),
                is_strict: false,
            });
        }

        if let Some(error) = self.unsupported_key_errors(properties).next() {
            return Err(error);
        }

        let parse = |key: &ConfigKey| Ok((key.name.clone(), key.parse(properties.get(&key.name))?));
        let values = self.keys.iter().map(parse).collect::<Result<_>>()?;
        // `cargo run --release` sets the variable too.
        let is_strict = cfg!(any(test, debug_assertions))
            && std::env::var_os(STRICT_VARIABLE).is_some_and(|value| value == "1");
        Ok(Config {
            values,
            originals: properties.clone(),
            is_strict,
        })
    }

    /// Creates the configuration definition for a plugin that runs in another process and validates
    /// its values there. `paths` lists the keys whose values are file paths.
    #[cfg(feature = "native")]
    pub(crate) fn remote(keys: Vec<ConfigKey>, paths: &[String]) -> Self {
        let keys = keys.into_iter().map(|key| {
            if paths.contains(&key.name) {
                key.path()
            } else {
                key
            }
        });
        Self {
            keys: keys.collect(),
            not_built: Vec::new(),
            is_remote: true,
        }
    }

    /// Adds the keys of a transform, predicate or converter under `prefix`.
    pub(crate) fn embed(mut self, prefix: &str, step: &Self) -> Self {
        self.keys
            .extend(step.keys.iter().map(|key| key.clone().below(prefix)));
        self.not_built.extend(
            step.not_built
                .iter()
                .map(|(name, only)| (format!("{prefix}{name}"), only.clone())),
        );
        self
    }

    /// Validates `properties`, and returns each defined key's value or error. Errors for keys that
    /// are set but unsupported follow at the end.
    pub(crate) fn values(&self, properties: &Properties) -> Vec<ConfigValue> {
        let refused = |error: Error| {
            ConfigValue::for_undefined_key(&error.key.unwrap_or_default(), error.message)
        };
        let defined = self
            .keys
            .iter()
            .map(|key| key.value(properties.get(&key.name)));
        defined
            .chain(self.unsupported_key_errors(properties).map(refused))
            .collect()
    }

    /// Returns an error for each unsupported key that is set.
    fn unsupported_key_errors<'a>(
        &'a self,
        properties: &'a Properties,
    ) -> impl Iterator<Item = Error> + 'a {
        properties
            .iter()
            .filter(|(name, _)| self.key(name).is_none())
            .filter_map(|(name, value)| {
                let covers =
                    |known: &str| known == name || known.ends_with('.') && name.starts_with(known);
                let (_, harmless) = self.not_built.iter().find(|(known, _)| covers(known))?;
                let message = match harmless {
                    _ if value.trim().is_empty() => return None,
                    Some(only) if only.eq_ignore_ascii_case(value.trim()) => return None,
                    Some(only) => format!("Ottla's built-in plugin supports only {name}={only}."),
                    None => {
                        format!("Ottla's built-in plugin does not support {name}. Remove the key.")
                    }
                };
                Some(Error::setting(name, message))
            })
    }
}

/// Collects `(key, value)` pairs into [`Properties`].
pub fn properties<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> Properties {
    pairs
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into_map()
}

/// Returns the properties under `prefix`, with the prefix removed.
pub(crate) fn properties_with_prefix(properties: &Properties, prefix: &str) -> Properties {
    let strip = |(key, value): (&String, &String)| {
        Some((key.strip_prefix(prefix)?.to_owned(), value.clone()))
    };
    properties.iter().filter_map(strip).into_map()
}

/// A configuration that its definition has accepted, with the defaults filled in.
///
/// A key that has no value, or is not defined with the type that is asked for, reads as empty,
/// zero or false.
#[derive(Clone)]
pub struct Config {
    values: BTreeMap<String, ParsedValue>,
    originals: Properties,
    is_strict: bool,
}

impl Config {
    /// Returns whether the key is set or has a default.
    pub fn has(&self, key: &str) -> bool {
        !matches!(self.value(key), ParsedValue::Null)
    }

    /// Returns the value of a string, password or class key, or `""` if it has none.
    pub fn string(&self, key: &str) -> &str {
        self.optional(key).unwrap_or_default()
    }

    /// Returns the value of a string, password or class key, or `None` if it is unset or empty.
    pub fn optional(&self, key: &str) -> Option<&str> {
        match self.value(key) {
            ParsedValue::Text(text) => Some(text.as_str()).filter(|text| !text.is_empty()),
            _ => self.fallback_value(key),
        }
    }

    /// Returns the value of a setting whose Connect type is `INT` or `SHORT`.
    pub fn int(&self, key: &str) -> i32 {
        i32::try_from(self.long(key)).unwrap_or_default()
    }

    /// Returns the value of a short, int or long key.
    pub fn long(&self, key: &str) -> i64 {
        if let ParsedValue::Integer(number) = self.value(key) {
            *number
        } else {
            self.fallback_value(key)
        }
    }

    /// Returns the value of a double key.
    pub fn double(&self, key: &str) -> f64 {
        if let ParsedValue::Double(number) = self.value(key) {
            *number
        } else {
            self.fallback_value(key)
        }
    }

    /// Returns the value of a boolean key.
    pub fn boolean(&self, key: &str) -> bool {
        if let ParsedValue::Boolean(flag) = self.value(key) {
            *flag
        } else {
            self.fallback_value(key)
        }
    }

    /// Returns the trimmed items of a list key.
    pub fn list(&self, key: &str) -> &[String] {
        if let ParsedValue::List(items) = self.value(key) {
            items
        } else {
            self.fallback_value(key)
        }
    }

    /// Returns the properties as the user wrote them, including undefined keys.
    pub fn originals(&self) -> &Properties {
        &self.originals
    }

    /// Returns the original properties under `prefix`, with the prefix removed.
    pub fn below(&self, prefix: &str) -> Properties {
        properties_with_prefix(&self.originals, prefix)
    }

    /// Returns a key's parsed value, or `ParsedValue::Null` if it has none. In strict mode, panics
    /// if the `ConfigDef` does not define the key.
    fn value(&self, key: &str) -> &ParsedValue {
        assert!(
            !self.is_strict || self.values.contains_key(key),
            "the ConfigDef has no key {key}"
        );
        self.values.get(key).unwrap_or(&ParsedValue::Null)
    }

    /// Returns `T::default()`, for a typed getter that found no value of its type under `key`.
    /// In strict mode, panics if the key has a value of another type.
    fn fallback_value<T: Default>(&self, key: &str) -> T {
        assert!(
            !self.is_strict || !self.has(key),
            "the ConfigDef has another type for {key}"
        );
        T::default()
    }
}

/// Shows no values: some are passwords.
impl fmt::Debug for Config {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_set()
            .entries(self.originals.keys())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        ConfigDef::new()
            .define(ConfigKey::int("size").default(1))
            .parse(&Properties::new())
            .unwrap()
    }

    #[test]
    #[should_panic(expected = "has no key sise")]
    fn reading_a_misspelt_key_fails_our_tests() {
        config().int("sise");
    }

    #[test]
    #[should_panic(expected = "another type for size")]
    fn reading_another_type_fails_our_tests() {
        config().boolean("size");
    }

    #[test]
    fn elsewhere_both_read_as_empty() {
        let config = Config {
            is_strict: false,
            ..config()
        };
        assert_eq!((config.int("sise"), config.boolean("size")), (0, false));
    }
}
