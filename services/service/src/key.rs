//! The declaration of a key: its name, its type, its default and its meaning.
//!
//! A key is read by `get`, whose result depends on the key's type. An empty value counts as unset,
//! and every error names the file, the line and the key.

use std::fmt::{self, Debug, Display};
use std::ops::RangeInclusive;

use ottla_auth::Keys;

/// Declares a constant for each key, and a list of them for a [`Table`](crate::Table). A key's doc
/// comment is its text in `--help`, `ottla config` and the manual.
#[macro_export]
macro_rules! keys {
    (
        $(#[$attribute:meta])* $visibility:vis const $list:ident;
        $($(#[doc = $meaning:literal])+ $key:ident = $name:literal, $kind:ident $(($($argument:expr),+))?;)+
    ) => {
        $(
            $(#[doc = $meaning])+
            $visibility const $key: $crate::key::Key<$crate::key::$kind> =
                $crate::key::Key { name: $name, kind: $crate::key::$kind $(($($argument),+))? };
        )+
        $(#[$attribute])*
        $visibility const $list: &[$crate::key::Declaration] =
            &[$($crate::key::Declaration { key: &$key, meaning: concat!($($meaning),+) }),+];
    };
}

/// The definition of a configuration key: its name, and its type `K` with any default.
#[derive(Debug)]
pub struct Key<K: ?Sized> {
    pub name: &'static str,
    pub kind: K,
}

/// A configuration key paired with its help text. The text is not part of `Key` itself, so that the
/// browser playground can use keys without downloading their help.
#[derive(Debug)]
pub struct Declaration {
    pub key: &'static Key<dyn Kind>,
    pub meaning: &'static str,
}

/// The value type of a configuration key, such as a text, a flag or a bounded number.
pub trait Kind: Debug + Sync {
    /// Describes the allowed values and the default, for help texts.
    fn describe(&self) -> (String, String);
}

/// The type of a setting that takes any text. The field is its default.
#[derive(Debug)]
pub struct Text(pub &'static str);
/// The type of a setting that takes a comma-separated list. The field is help text on what an empty
/// list means.
#[derive(Debug)]
pub struct List(pub &'static str);
/// The marker that makes a configuration `Key` boolean. It holds the key's default value.
#[derive(Debug)]
pub struct Flag(pub bool);
/// The type of a setting that takes an integer. The fields are its default and its allowed range.
#[derive(Debug)]
pub struct Number(pub i64, pub RangeInclusive<i64>);
/// The marker for a configuration `Key` whose text the caller parses itself. It holds the default
/// value, then a description of the allowed values.
#[derive(Debug)]
pub struct Choice(pub &'static str, pub &'static str);
/// The type of a text setting without a fixed default. The field is help text that describes the
/// behaviour when the setting is unset.
#[derive(Debug)]
pub struct OptionalText(pub &'static str);
/// The type of a boolean setting that has no fixed default. The string tells the user, in the help,
/// what happens if the setting is unset.
#[derive(Debug)]
pub struct OptionalFlag(pub &'static str);
/// The type of a numeric setting without a fixed default. The first field is help text that
/// describes the behaviour when it is unset. The second is the allowed range.
#[derive(Debug)]
pub struct OptionalNumber(pub &'static str, pub RangeInclusive<i64>);
/// The type of the `listeners` setting, which lists the URLs to serve HTTP on. The field is the
/// default URL.
#[derive(Debug)]
pub struct Listeners(pub &'static str);
/// A marker type for a configuration key that is a prefix ending in a dot. It stands for all
/// settings with that prefix, which a client or a plugin reads.
#[derive(Debug)]
pub struct Prefix;

impl<K> Key<K> {
    /// Builds an error message about this key, with its file and line.
    pub fn blame(&self, keys: &Keys, sentence: impl Display) -> String {
        keys.blame(self.name, sentence)
    }

    pub fn is_set(&self, keys: &Keys) -> bool {
        keys.get(self.name).is_some()
    }

    /// Parses this setting as an integer within `bounds`; `None` if it is not set.
    fn number(&self, keys: &Keys, bounds: &RangeInclusive<i64>) -> Result<Option<i64>, String> {
        let parse = |text: &str| {
            let number = text.parse().ok().filter(|number| bounds.contains(number));
            number.ok_or_else(|| self.blame(keys, format!("it is {}", numbers(bounds))))
        };
        keys.get(self.name).map(parse).transpose()
    }
}

impl Key<Text> {
    /// Returns this setting's text from `keys`, or its default if it is not set.
    pub fn get<'a>(&self, keys: &'a Keys) -> &'a str {
        keys.get(self.name).unwrap_or(self.kind.0)
    }

    /// Sets this key to its default in `keys` unless it has a value, so that a client or plugin
    /// that reads `keys` sees the default too.
    pub fn set_default(&self, keys: &mut Keys) {
        keys.set_default(self.name, self.kind.0);
    }
}

impl Key<List> {
    /// Reads this setting from `keys` as a comma-separated list.
    pub fn get<'a>(&self, keys: &'a Keys) -> Vec<&'a str> {
        keys.list(self.name)
    }
}

impl Key<Flag> {
    /// Returns this boolean setting from `keys`, or its default if it is not set. Fails unless the
    /// value is `true` or `false`.
    pub fn get(&self, keys: &Keys) -> Result<bool, String> {
        keys.flag(self.name, self.kind.0)
    }
}

impl Key<Number> {
    /// Reads this numeric setting from `keys`, or returns its default if it is not set. Fails if
    /// the value is invalid.
    pub fn get(&self, keys: &Keys) -> Result<i64, String> {
        Ok(self.number(keys, &self.kind.1)?.unwrap_or(self.kind.0))
    }

    /// Sets this key to its default in `keys` unless it has a value, so that a client or plugin
    /// that reads `keys` sees the default too.
    pub fn set_default(&self, keys: &mut Keys) {
        keys.set_default(self.name, &self.kind.0.to_string());
    }
}

impl Key<Choice> {
    /// Reads this setting from `keys`, and converts the chosen word with `parse`. If that returns
    /// `None`, the error says which values are expected.
    pub fn get<T>(&self, keys: &Keys, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, String> {
        parse(self.text(keys)).ok_or_else(|| self.blame(keys, self.expectation()))
    }

    /// Returns the setting's value or its default, without checking that it is one of the allowed
    /// choices.
    pub fn text<'a>(&self, keys: &'a Keys) -> &'a str {
        keys.get(self.name).unwrap_or(self.kind.0)
    }

    /// Returns the phrase that lists this setting's allowed values, for an error message.
    pub fn expectation(&self) -> String {
        format!("it is {}", self.kind.1)
    }
}

impl Key<OptionalText> {
    /// Returns this setting's value in `keys`, or `None` if it is unset or empty.
    pub fn get<'a>(&self, keys: &'a Keys) -> Option<&'a str> {
        keys.get(self.name)
    }
}

impl Key<OptionalFlag> {
    /// Reads this boolean setting from `keys`, or returns `None` if it is not set.
    pub fn get(&self, keys: &Keys) -> Result<Option<bool>, String> {
        self.is_set(keys)
            .then(|| keys.flag(self.name, false))
            .transpose()
    }
}

impl Key<OptionalNumber> {
    /// Reads this setting as a number, or returns `None` if it is not set. The error is a message
    /// about an invalid value.
    pub fn get(&self, keys: &Keys) -> Result<Option<i64>, String> {
        self.number(keys, &self.kind.1)
    }
}

#[cfg(feature = "native")]
impl Key<Listeners> {
    /// Binds an HTTP server to the listeners configured in `keys`, or else to this key's default.
    pub async fn bind(&self, keys: &Keys) -> Result<ottla_http::Server, String> {
        ottla_http::Server::bind_or(keys, self.kind.0).await
    }
}

impl Key<Prefix> {
    /// Returns the settings in `keys` whose names begin with this prefix, with the prefix stripped
    /// from their names.
    pub fn get(&self, keys: &Keys) -> Keys {
        keys.below(self.name)
    }
}

impl<K> Display for Key<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

macro_rules! kinds {
    ($($($kind:ty),+ => |$it:pat_param| $takes:expr, $default:expr;)+) => {$($(
        impl Kind for $kind {
            fn describe(&self) -> (String, String) {
                let $it = self;
                ($takes.into(), $default.to_string())
            }
        }
    )+)+};
}

kinds! {
    Text, OptionalText => |key| "text", key.0;
    Flag, OptionalFlag => |key| "true or false", key.0;
    Number, OptionalNumber => |key| numbers(&key.1), key.0;
    List => |key| "a comma-separated list", key.0;
    Listeners => |key| "`http://host:port` or `https://host:port`, with commas between several", key.0;
    Choice => |key| key.1, key.0;
    Prefix => |_| "", "";
}

/// Describes a setting's allowed range in words, such as "a number from 1 to 9".
fn numbers(bounds: &RangeInclusive<i64>) -> String {
    match (*bounds.start(), *bounds.end()) {
        (i64::MIN, i64::MAX) => "a number".to_owned(),
        (least, i64::MAX) => format!("at least {least}, as a number"),
        (least, most) => format!("a number from {least} to {most}"),
    }
}
