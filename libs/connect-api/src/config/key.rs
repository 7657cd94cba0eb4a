//! The definition of one key, and the parsing of its value with Java's rules and error messages.

use std::fmt;
use std::sync::Arc;

use ottla_base::tree::IntoTree as _;
use serde::{Deserialize, Serialize};

use crate::{ConfigValue, Error, Result};

/// The text that replaces a password in REST responses.
const HIDDEN: &str = "[hidden]";

/// The type of a key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
#[expect(missing_docs, reason = "Java's names")]
pub enum ConfigType {
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    List,
    Class,
    Password,
}

/// How likely it is that a user has to set a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[expect(missing_docs, reason = "Java's names")]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// The definition of a configuration key. It is required until it has a [`default`](Self::default)
/// or is made [`optional`](Self::optional). It serializes in the REST API's format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigKey {
    /// The key's name, without the prefix of a transform or a converter.
    pub name: String,
    /// The type of its value.
    #[serde(rename = "type")]
    pub kind: ConfigType,
    required: bool,
    default_value: Option<String>,
    importance: Importance,
    documentation: Option<String>,
    pub(crate) group: Option<String>,
    width: String,
    display_name: String,
    dependents: Vec<String>,
    #[serde(rename = "order_in_group")]
    order: i32,
    #[serde(skip)]
    recommended: Vec<String>,
    #[serde(skip)]
    pub(crate) is_path: bool,
    #[serde(skip)]
    validators: Vec<Validator>,
}

/// A check of a configuration key's parsed value, which returns the reason if it is invalid.
#[derive(Clone)]
struct Validator(Arc<dyn Fn(&ParsedValue) -> Result<(), String> + Send + Sync>);

impl PartialEq for Validator {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Validator {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Validator")
    }
}

macro_rules! constructors {
    ($($(#[$doc:meta])* $name:ident => $kind:ident,)*) => {$(
        $(#[$doc])*
        pub fn $name(name: impl Into<String>) -> Self {
            Self::new(name.into(), ConfigType::$kind)
        }
    )*};
}

impl ConfigKey {
    constructors! {
        /// Defines a boolean key: `true` or `false`, case-insensitive.
        boolean => Boolean,
        /// Defines a string key, whose value is trimmed.
        string => String,
        /// Defines a 16-bit integer key.
        short => Short,
        /// Defines a 32-bit integer key.
        int => Int,
        /// Defines a 64-bit integer key.
        long => Long,
        /// Defines a floating-point key.
        double => Double,
        /// Defines a key that holds a comma-separated list.
        list => List,
        /// Defines a key that holds a class name.
        class => Class,
        /// Defines a string key whose value is hidden in REST responses and errors.
        password => Password,
    }

    /// Defines a Connect setting that is required, has no default and is of medium importance.
    fn new(name: String, kind: ConfigType) -> Self {
        Self {
            display_name: name.clone(),
            name,
            kind,
            required: true,
            default_value: None,
            importance: Importance::Medium,
            documentation: None,
            group: None,
            width: "NONE".to_owned(),
            dependents: Vec::new(),
            order: -1,
            recommended: Vec::new(),
            is_path: false,
            validators: Vec::new(),
        }
    }

    /// Sets the default value, as a user would write it.
    #[must_use]
    pub fn default(self, value: impl ToString) -> Self {
        Self {
            required: false,
            default_value: Some(value.to_string()),
            ..self
        }
    }

    /// Allows the key to have no value, like a default of `null` in Java.
    #[must_use]
    pub fn optional(self) -> Self {
        Self {
            required: false,
            ..self
        }
    }

    /// Sets [`Importance::High`]. The default is medium.
    #[must_use]
    pub fn high(self) -> Self {
        Self {
            importance: Importance::High,
            ..self
        }
    }

    /// Sets [`Importance::Low`]. The default is medium.
    #[must_use]
    pub fn low(self) -> Self {
        Self {
            importance: Importance::Low,
            ..self
        }
    }

    /// Sets the key's documentation, which forms and REST show.
    #[must_use]
    pub fn doc(self, documentation: impl Into<String>) -> Self {
        Self {
            documentation: Some(documentation.into()),
            ..self
        }
    }

    /// Sets the key's label in a form.
    #[must_use]
    pub fn display_name(self, name: impl Into<String>) -> Self {
        Self {
            display_name: name.into(),
            ..self
        }
    }

    /// Marks the key's value as a file path, which `ottla.connect.file.roots` then restricts. Paths
    /// inside a URL are covered too: `jdbc:sqlite:PATH`, `file:PATH` and JDBC parameters such as
    /// `sslrootcert`.
    #[must_use]
    pub fn path(self) -> Self {
        Self {
            is_path: true,
            ..self
        }
    }

    /// Sets the recommended values, which a form offers. Others are accepted too.
    #[must_use]
    pub fn recommend(self, values: &[&str]) -> Self {
        Self {
            recommended: values.iter().map(|&value| value.to_owned()).collect(),
            ..self
        }
    }

    /// Accepts and recommends only these values, ignoring case; [`Config`](crate::Config) returns
    /// them as they are spelt here. For a list, this applies to each item.
    #[must_use]
    pub fn one_of(self, values: &[&str]) -> Self {
        let key = self.recommend(values);
        let values = key.recommended.clone();
        key.check(move |value| {
            if values.iter().any(|known| known == value) {
                Ok(())
            } else {
                Err(format!("String must be one of: {}", values.join(", ")))
            }
        })
    }

    /// Sets the lowest integer that this configuration key accepts.
    #[must_use]
    pub fn at_least(self, min: i64) -> Self {
        self.between(min, i64::MAX)
    }

    /// Refuses an integer outside of `min..=max`.
    #[must_use]
    pub fn between(self, min: i64, max: i64) -> Self {
        self.validator(move |value| match value {
            ParsedValue::Integer(number) if *number < min => {
                Err(format!("Value must be at least {min}"))
            }
            ParsedValue::Integer(number) if *number > max => {
                Err(format!("Value must be no more than {max}"))
            }
            _ => Ok(()),
        })
    }

    /// Adds a validator that rejects an empty string or list.
    #[must_use]
    pub fn non_empty(self) -> Self {
        self.validator(|value| match value {
            ParsedValue::Text(text) if text.is_empty() => {
                Err("String must be non-empty".to_owned())
            }
            ParsedValue::List(items) if items.is_empty() => Err("Empty list".to_owned()),
            _ => Ok(()),
        })
    }

    /// Adds a check that the key's value is a valid Java regular expression.
    #[must_use]
    pub fn pattern(self) -> Self {
        self.check(|text| match ottla_pattern::JavaPattern::new(text) {
            Ok(_) => Ok(()),
            Err(error) => Err(format!("Invalid regex: {error}")),
        })
    }

    /// Adds a validator that runs `check` on the key's string value, or on each item of a list, and
    /// rejects the value on an error.
    #[must_use]
    pub fn check(self, check: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        self.validator(move |value| match value {
            ParsedValue::Text(text) => check(text),
            ParsedValue::List(items) => items.iter().try_for_each(|item| check(item)),
            _ => Ok(()),
        })
    }

    /// Adds a check of the key's parsed value. `check` returns the reason if the value is invalid.
    fn validator(
        mut self,
        check: impl Fn(&ParsedValue) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.validators.push(Validator(Arc::new(check)));
        self
    }

    /// Sets the group in which a configuration form shows the key, and its position there.
    pub(super) fn in_group(self, group: &str, order: i32) -> Self {
        Self {
            group: Some(group.to_owned()),
            order,
            ..self
        }
    }

    /// Adds a validator that rejects duplicate list items.
    pub(crate) fn distinct(self) -> Self {
        self.validator(|value| match value {
            ParsedValue::List(items) if items.iter().into_set().len() < items.len() => {
                Err("Duplicate alias provided.".to_owned())
            }
            _ => Ok(()),
        })
    }

    /// Prepends `prefix` to the key's name.
    pub(super) fn below(self, prefix: &str) -> Self {
        Self {
            name: format!("{prefix}{}", self.name),
            ..self
        }
    }

    /// Builds this key's entry in a config validation response, with passwords hidden. `written` is
    /// the value that the user gave, if any.
    pub(super) fn value(&self, written: Option<&String>) -> ConfigValue {
        let typed = written
            .or(self.default_value.as_ref())
            .and_then(|text| self.parse_as_type(text.trim()).ok());
        let value = typed.and_then(|value| match value {
            ParsedValue::Null => None,
            _ if self.kind == ConfigType::Password => Some(HIDDEN.to_owned()),
            ParsedValue::Boolean(flag) => Some(flag.to_string()),
            ParsedValue::Integer(number) => Some(number.to_string()),
            ParsedValue::Double(number) => Some(ottla_formats::java::double(number)),
            ParsedValue::Text(text) => Some(text),
            ParsedValue::List(items) => Some(items.join(",")),
        });

        let errors = Vec::from_iter(self.parse(written).err().map(|error| error.message));
        let recommended_values = self.recommended.clone();
        ConfigValue {
            name: self.name.clone(),
            value,
            recommended_values,
            errors,
            visible: true,
        }
    }

    /// Parses and validates the user's value, or else the default. If there is neither, fails for a
    /// required key and otherwise returns `ParsedValue::Null`.
    pub(super) fn parse(&self, written: Option<&String>) -> Result<ParsedValue> {
        let name = &self.name;
        let Some(text) = written.or(self.default_value.as_ref()) else {
            let missing =
                format!("Missing required configuration \"{name}\" which has no default value.");
            return if self.required {
                Err(Error::setting(name, missing))
            } else {
                Ok(ParsedValue::Null)
            };
        };

        let checked = self.parse_as_type(text.trim()).and_then(|value| {
            self.validators
                .iter()
                .try_for_each(|validator| validator.0(&value))?;
            Ok(value)
        });
        checked.map_err(|reason| {
            let shown = if self.kind == ConfigType::Password {
                HIDDEN
            } else {
                text
            };
            Error::setting(
                name,
                format!("Invalid value {shown} for configuration {name}: {reason}"),
            )
        })
    }

    /// Parses the text as the key's type, without running its validators.
    fn parse_as_type(&self, text: &str) -> Result<ParsedValue, String> {
        let integer = |number: Option<i64>, name: &str| {
            number
                .map(ParsedValue::Integer)
                .ok_or_else(|| format!("Not a number of type {name}"))
        };
        match self.kind {
            ConfigType::Boolean => match text.to_ascii_lowercase().parse() {
                Ok(flag) => Ok(ParsedValue::Boolean(flag)),
                Err(_) => Err("Expected value to be either true or false".to_owned()),
            },
            ConfigType::Short => integer(text.parse::<i16>().ok().map(i64::from), "SHORT"),
            ConfigType::Int => integer(text.parse::<i32>().ok().map(i64::from), "INT"),
            ConfigType::Long => integer(text.parse().ok(), "LONG"),
            ConfigType::Double => text
                .parse()
                .map(ParsedValue::Double)
                .map_err(|_| "Not a number of type DOUBLE".to_owned()),
            ConfigType::List if text.is_empty() => Ok(ParsedValue::List(Vec::new())),
            ConfigType::List => Ok(ParsedValue::List(
                text.split(',')
                    .map(|item| self.canonical_spelling(item.trim()))
                    .collect(),
            )),
            ConfigType::String | ConfigType::Class | ConfigType::Password => {
                Ok(ParsedValue::Text(self.canonical_spelling(text)))
            }
        }
    }

    /// Returns the recommended value that equals `text` ignoring case, or else `text`.
    fn canonical_spelling(&self, text: &str) -> String {
        let known = self
            .recommended
            .iter()
            .find(|known| known.eq_ignore_ascii_case(text));
        known.map_or(text, String::as_str).to_owned()
    }
}

/// A value of one of the [`ConfigType`]s.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ParsedValue {
    Null,
    Boolean(bool),
    Integer(i64),
    Double(f64),
    Text(String),
    List(Vec<String>),
}
