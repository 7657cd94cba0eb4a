//! A connector's configuration, the settings that its plugin defines, and which are secret.

use ottla_auth::secrets::{self, HIDDEN};
use ottla_formats::json::Json;
use ottla_text::properties::parse_properties;

use super::member::{display_text, entries, items};

pub(crate) const NAME: &str = "name";
pub(crate) const CLASS: &str = "connector.class";
/// Connect gives these keys low importance, but they cause most failures of first connectors.
const CONVERTERS: [&str; 2] = ["key.converter", "value.converter"];

/// A connector's configuration or other properties, as keys and values in the order in which they
/// were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Config(pub(crate) Vec<(String, String)>);

/// One field of a connector's form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) key: String,
    /// `STRING`, `PASSWORD`, `LIST` and so on.
    pub(crate) kind: String,
    pub(crate) is_required: bool,
    pub(crate) default: String,
    /// `HIGH`, `MEDIUM` or `LOW`; empty for a key that the plugin does not define.
    pub(crate) importance: String,
    pub(crate) documentation: String,
    pub(crate) group: String,
    pub(crate) choices: Vec<String>,
    pub(crate) errors: Vec<String>,
}

impl Config {
    /// Reads a connector's configuration, or similar properties, from a JSON object. Every value is
    /// converted to text.
    pub(crate) fn from_json(object: &Json) -> Self {
        Self(
            entries(object)
                .map(|(key, value)| (key.to_owned(), display_text(value)))
                .collect(),
        )
    }

    /// Reads a connector's file: properties, a JSON configuration, or a body of `POST /connectors`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        let mut config = Self::default();
        if text.trim_start().starts_with('{') {
            let json = Json::parse(text).map_err(|error| error.to_string())?;
            config = Self::from_json(json.get("config").unwrap_or(&json));
            if let Some(name) = json[NAME].as_str() {
                config.set(NAME, name);
            }
        } else {
            let properties = parse_properties(text).map_err(|error| error.to_string())?;
            for property in &properties {
                config.put(&property.key, &property.value);
            }
        }
        Ok(config)
    }

    /// Returns the key's value, or an empty string if it is not set.
    pub(crate) fn get(&self, key: &str) -> &str {
        self.0
            .iter()
            .find(|(own, _)| own == key)
            .map_or("", |(_, value)| value)
    }

    /// Tells whether the key is set, even if its value is empty.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.0.iter().any(|(own, _)| own == key)
    }

    /// Sets a key's value as a field gives it: an empty one removes the key, so that its default
    /// holds.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        if value.is_empty() {
            self.0.retain(|(own, _)| own != key);
        } else {
            self.put(key, value);
        }
    }

    /// Sets a key's value, which may be empty.
    pub(crate) fn put(&mut self, key: &str, value: &str) {
        match self.0.iter_mut().find(|(own, _)| own == key) {
            Some((_, own)) => value.clone_into(own),
            None => self.0.push((key.to_owned(), value.to_owned())),
        }
    }

    /// Returns the settings as a JSON object with string values.
    pub(crate) fn json(&self) -> Json {
        Json::object(
            self.0
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str().into())),
        )
    }

    /// Returns a copy for display, with secret values replaced by `HIDDEN`.
    pub(crate) fn masked(&self, settings: &[Setting]) -> Self {
        let shown = |(key, value): &(String, String)| {
            (
                key.clone(),
                if is_secret(settings, key, value) {
                    HIDDEN
                } else {
                    value
                }
                .to_owned(),
            )
        };
        Self(self.0.iter().map(shown).collect())
    }
}

/// Tells whether a configuration value is a secret or may contain one. A config provider reference
/// (`${…}`) does not count, nor does a value that the Connect worker has masked.
pub(crate) fn is_secret(settings: &[Setting], key: &str, value: &str) -> bool {
    let is_placeholder =
        value.contains(HIDDEN) || (value.starts_with("${") && value.ends_with('}'));
    !is_placeholder && (is_secret_key(settings, key) || secrets::may_hold_password(value))
}

/// Tells whether the configuration key holds a secret, judging by its name or by its having the
/// type `PASSWORD` in `settings`.
pub(crate) fn is_secret_key(settings: &[Setting], key: &str) -> bool {
    secrets::is_secret_key(key)
        || settings
            .iter()
            .any(|setting| setting.key == key && setting.kind == "PASSWORD")
}

impl Setting {
    /// Parses the response of `/connector-plugins/CLASS/config/validate` into the form's settings.
    /// `name` and `topics` come first, then the plugin's own settings, then those common to all
    /// connectors.
    pub(crate) fn from_validation(answer: &Json) -> Vec<Self> {
        let shown = items(&answer["configs"])
            .iter()
            .filter(|config| config["value"]["visible"].as_bool() != Some(false));
        let all = shown.map(|config| Self::new(&config["definition"], &config["value"]));
        let (common, mut settings): (Vec<_>, Vec<_>) =
            all.partition(|setting| setting.group == "Common");

        for setting in common {
            let at = if [NAME, "topics"].contains(&&*setting.key) {
                usize::from(setting.key != NAME)
            } else {
                usize::MAX
            };
            settings.insert(at.min(settings.len()), setting);
        }
        settings
    }

    /// Creates a connector setting from the `definition` and `value` objects of Connect's config
    /// validation response.
    pub(crate) fn new(definition: &Json, value: &Json) -> Self {
        let texts = |list: &Json| items(list).iter().map(display_text).collect::<Vec<_>>();
        let kind = display_text(&definition["type"]);
        Self {
            key: display_text(definition.get("name").unwrap_or(&value["name"])),
            is_required: definition["required"].as_bool() == Some(true),
            default: display_text(&definition["default_value"]),
            importance: display_text(&definition["importance"]),
            documentation: display_text(&definition["documentation"]),
            group: display_text(&definition["group"]),
            choices: if kind == "BOOLEAN" {
                vec!["true".into(), "false".into()]
            } else {
                texts(&value["recommended_values"])
            },
            errors: texts(&value["errors"]),
            kind,
        }
    }

    /// Tells whether the connector's form shows this setting from the start: it is required, of
    /// high importance, or a converter.
    pub(crate) fn is_essential(&self) -> bool {
        self.is_required || self.importance == "HIGH" || CONVERTERS.contains(&&*self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connectors_file_is_read_in_each_form() {
        for text in [
            "\u{feff}# a file\r\nname=a\r\ntasks.max = 2\r\n",
            r#"{"name": "a", "tasks.max": 2}"#,
            r#" {"name": "a", "config": {"tasks.max": "2"}}"#,
        ] {
            let config = Config::parse(text).unwrap();
            assert_eq!(
                (config.get(NAME), config.get("tasks.max"), config.0.len()),
                ("a", "2", 2),
                "{text}"
            );
        }
        assert!(Config::parse("{\"a\": ").unwrap_err().contains("line 1"));
    }

    #[test]
    fn secrets_are_masked_by_type_by_name_and_in_addresses() {
        let settings = [Setting {
            key: "pin".into(),
            kind: "PASSWORD".into(),
            ..Setting::default()
        }];
        for (key, value, is_masked) in [
            ("pin", "1234", true),
            ("ssl.keystore.key", "x", true),
            ("url", "jdbc:sqlserver://db;pwd=x", true),
            ("aws.secret.access.key", "x", true),
            ("url", "jdbc:mysql://db/shop?user=a&Password=x", true),
            ("url", "postgres://a:x@db/shop", true),
            ("url", "postgres://a:[hidden]@db/shop", false),
            ("url", "postgres://a@db:5432/shop", false),
            ("pin", "${file:/secrets:pin}", false),
        ] {
            let masked = Config(vec![(key.into(), value.into())]).masked(&settings);
            assert_eq!(masked.get(key), if is_masked { HIDDEN } else { value });
        }
    }

    #[test]
    fn the_form_begins_with_the_name_and_the_plugins_own_settings() {
        let answer = r#"{"configs": [
            {"definition": {"name": "name", "group": "Common", "required": true}, "value": {"errors": ["Missing"]}},
            {"definition": {"name": "tasks.max.enforce", "group": "Common", "type": "BOOLEAN"}, "value": {}},
            {"definition": {"name": "topics", "group": "Common", "importance": "HIGH"}, "value": {}},
            {"definition": {"name": "unseen"}, "value": {"visible": false}},
            {"definition": {"name": "file", "importance": "HIGH"}, "value": {}}
        ]}"#;
        let settings = Setting::from_validation(&Json::parse(answer).unwrap());
        let keys: Vec<_> = settings
            .iter()
            .map(|it| (&*it.key, it.is_essential()))
            .collect();
        assert_eq!(
            keys,
            [
                ("name", true),
                ("topics", true),
                ("file", true),
                ("tasks.max.enforce", false)
            ]
        );
        assert_eq!(
            (settings[0].errors.len(), settings[3].choices.len()),
            (1, 2)
        );
    }
}
