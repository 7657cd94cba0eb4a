//! `RegexRouter` and `TimestampRouter`, which change a record's topic.

use std::sync::Arc;

use ottla_formats::time_pattern::{TimePattern, Zone};
use ottla_pattern::JavaPattern;

use super::timestamp_converter::{format_key, time_pattern};
use crate::{Config, ConfigDef, ConfigKey, Error, Record, Result, Transform};

/// A Java regular expression that must match a topic's entire name.
pub(super) struct TopicPattern {
    pattern: JavaPattern,
    key: &'static str,
}

impl TopicPattern {
    /// Compiles a Java regular expression for topic names. `key` is the setting that errors name.
    pub(super) fn new(text: &str, key: &'static str) -> Result<Self> {
        let pattern = JavaPattern::new(text)
            .map_err(|error| Error::setting(key, format!("Invalid regex: {error}")))?;
        Ok(Self { pattern, key })
    }

    /// Tells whether the regular expression matches the topic's name. Fails if matching takes too
    /// many steps.
    pub(super) fn matches(&self, topic: &str) -> Result<bool> {
        self.pattern
            .matches(topic)
            .map_err(|_| self.too_many_steps())
    }

    /// Returns the error for a regular expression that exceeds the backtracking limit.
    fn too_many_steps(&self) -> Error {
        Error::setting(self.key, "The regular expression backtracks too much.")
    }
}

/// Kafka's `RegexRouter` transform, which renames a record's topic by a regular expression and a
/// replacement.
pub(super) struct RegexRouter {
    whole: TopicPattern,
    /// The pattern anchored at the start. Java replaces the first match, which may be shorter than
    /// the whole name.
    first: TopicPattern,
    replacement: String,
    /// The last input topic and its new name, as a cache.
    last: Option<(Arc<str>, Arc<str>)>,
}

impl RegexRouter {
    /// Defines the configuration keys of the `RegexRouter` transform.
    pub(super) fn definition() -> ConfigDef {
        let regex = ConfigKey::string("regex").pattern().high();
        let replacement = ConfigKey::string("replacement").high();
        ConfigDef::new()
            .define(regex.doc(
                "A regular expression of Java. Topics whose whole name it matches are renamed.",
            ))
            .define(replacement.doc("The new name, in which $1 and ${name} stand for groups."))
    }

    /// Creates the `RegexRouter` transform, which renames a record's topic by the configured regex
    /// and replacement.
    pub(super) fn new(config: &Config) -> Result<Self> {
        Self::with_keys(config, "regex", "replacement")
    }

    /// Creates the transform from the regular expression in the setting `regex_key` and the
    /// replacement in the setting `replacement_key`. Fails if the replacement's references to
    /// capture groups are invalid.
    pub(super) fn with_keys(
        config: &Config,
        regex_key: &'static str,
        replacement_key: &str,
    ) -> Result<Self> {
        let regex = config.string(regex_key);
        let replacement = config.string(replacement_key);
        let whole = TopicPattern::new(regex, regex_key)?;
        if let Some(problem) = replacement_error(replacement, regex, whole.pattern.group_count()) {
            return Err(Error::setting(
                replacement_key,
                format!("The replacement {replacement} {problem}."),
            ));
        }

        let first = TopicPattern::new(&format!(r"\A(?:{regex})"), regex_key)?;
        Ok(Self {
            whole,
            first,
            replacement: replacement.to_owned(),
            last: None,
        })
    }

    /// Returns the topic's new name, or the old one if the pattern does not match all of it.
    pub(super) fn route(&self, topic: &Arc<str>) -> Result<Arc<str>> {
        if !self.whole.matches(topic)? {
            return Ok(topic.clone());
        }
        let replaced = self.first.pattern.replace_all(topic, &self.replacement);
        Ok(replaced.map_err(|_| self.first.too_many_steps())?.into())
    }
}

impl Transform for RegexRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        record.topic = match &self.last {
            Some((from, to)) if *from == record.topic => to.clone(),
            _ => self
                .last
                .insert((record.topic.clone(), self.route(&record.topic)?))
                .1
                .clone(),
        };
        Ok(Some(record))
    }
}

/// Checks the replacement text for `regex`, which has `groups` capture groups. Returns the reason
/// if it has an invalid escape or group reference. Java would report that only at the first
/// matching record.
fn replacement_error(replacement: &str, regex: &str, groups: usize) -> Option<&'static str> {
    let mut letters = replacement.chars();
    while let Some(letter) = letters.next() {
        if letter == '\\' && letters.next().is_none() {
            return Some("ends with a backslash");
        }

        let rest = letters.as_str();
        let number = rest.chars().next().and_then(|digit| digit.to_digit(10));
        let name = rest
            .strip_prefix('{')
            .and_then(|rest| rest.split_once('}'))
            .map(|(name, _)| name);
        let is_group = number.is_some_and(|number| number as usize <= groups)
            || name.is_some_and(|name| regex.contains(&format!("(?<{name}>")));
        if letter == '$' && !is_group {
            return Some("has a $ that names no group of the regular expression");
        }
    }
    None
}

/// The Connect transform that routes each record to a topic named after its original topic and its
/// timestamp.
pub(super) struct TimestampRouter {
    topic_format: String,
    pattern: TimePattern,
}

impl TimestampRouter {
    /// Defines the transform's configuration keys, `topic.format` and `timestamp.format`.
    pub(super) fn definition() -> ConfigDef {
        let topic = ConfigKey::string("topic.format")
            .default("${topic}-${timestamp}")
            .high();
        let timestamp = format_key("timestamp.format").default("yyyyMMdd").high();
        ConfigDef::new()
            .define(topic.doc("The new name, in which ${topic} and ${timestamp} are replaced."))
            .define(
                timestamp.doc(
                    "A pattern of Java's SimpleDateFormat for the record's timestamp, in UTC.",
                ),
            )
    }

    pub(super) fn new(config: &Config) -> Result<Self> {
        let pattern = time_pattern(config, "timestamp.format")?;
        Ok(Self {
            topic_format: config.string("topic.format").to_owned(),
            pattern,
        })
    }
}

impl Transform for TimestampRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let timestamp = record
            .timestamp
            .ok_or_else(|| Error::record("Timestamp missing on record"))?;
        let time = self
            .pattern
            .format(timestamp, &Zone::UTC)
            .map_err(Error::record)?;
        record.topic = self
            .topic_format
            .replace("${topic}", &record.topic)
            .replace("${timestamp}", &time)
            .into();
        Ok(Some(record))
    }
}
