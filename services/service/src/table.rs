//! All keys of one part: those that it reads, those without effect, and those that it refuses.

use ottla_auth::Keys;

use crate::key::Declaration;

/// All configuration keys of one Ottla service: those that it reads, ignores or does not support.
#[derive(Debug)]
pub struct Table {
    /// The part's name, as in `ottla config --scope NAME`.
    pub name: &'static str,
    /// The commands that read these keys.
    pub commands: &'static [&'static str],
    pub keys: &'static [&'static [Declaration]],
    /// The keys without effect: their names, separated by spaces, and the reason.
    pub ignored: &'static [(&'static str, &'static str)],
    pub not_built: &'static [&'static [NotBuilt]],
}

/// An unsupported setting, which exists in a product that Ottla replaces but not in Ottla. Using it
/// causes an error or a warning instead of being silently ignored.
#[derive(Debug)]
pub struct NotBuilt {
    name: &'static str,
    advice: &'static str,
    replacement: Option<&'static str>,
    is_refused: bool,
}

/// The description of a configuration key, for help texts. A name that ends in a dot stands for all
/// keys with that prefix.
#[derive(Debug)]
pub struct Row {
    pub name: &'static str,
    pub support: Support,
    pub meaning: String,
    /// The allowed values. Like `default`, it is empty for a prefix and for a key that is not read.
    pub takes: String,
    pub default: String,
}

/// The treatment of a configuration key: it takes effect, is accepted without effect, or is not
/// implemented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    Honoured,
    Ignored,
    NotBuilt,
}

impl Table {
    /// Describes every configuration key for help texts, including ignored and unsupported ones.
    pub fn rows(&self) -> impl Iterator<Item = Row> {
        let honoured = self
            .keys
            .iter()
            .copied()
            .flatten()
            .map(|Declaration { key, meaning }| {
                let (takes, default) = key.kind.describe();
                Row {
                    name: key.name,
                    support: Support::Honoured,
                    meaning: meaning.trim().into(),
                    takes,
                    default,
                }
            });

        let unread = |name, support, meaning| Row {
            name,
            support,
            meaning,
            takes: String::new(),
            default: String::new(),
        };
        let ignored = self.ignored.iter().flat_map(move |&(names, reason)| {
            names.split(' ').map(move |name| {
                unread(
                    name,
                    Support::Ignored,
                    format!("It has no effect: {reason}."),
                )
            })
        });

        let not_built = self.not_built.iter().copied().flatten().map(move |key| {
            if !key.is_refused {
                return unread(
                    key.name,
                    Support::Ignored,
                    format!("It has no effect: {}.", key.advice),
                );
            }

            let unless = key
                .replacement
                .map(|other| format!(" unless `{other}` is set"))
                .unwrap_or_default();
            unread(
                key.name,
                Support::NotBuilt,
                format!("It is refused{unless}: {}.", key.advice),
            )
        });
        honoured.chain(ignored).chain(not_built)
    }

    /// Refuses unsupported settings, and warns of unknown ones. A key for which `is_passed_on` is
    /// true counts as known, since one of the service's libraries reads it.
    #[cfg(feature = "native")]
    pub fn check(
        &self,
        given: &crate::command::Settings,
        is_passed_on: fn(&str) -> bool,
    ) -> Result<(), String> {
        NotBuilt::check(self.not_built, &given.keys)?;
        for key in self.not_built.iter().copied().flatten() {
            if !key.is_refused && given.keys.get(key.name).is_some() {
                tracing::warn!(
                    "{}",
                    given
                        .keys
                        .blame(key.name, format!("it has no effect: {}", key.advice))
                );
            }
        }

        let mut known: Vec<&str> = self.rows().map(|row| row.name).collect();
        known.extend(
            given
                .keys
                .iter()
                .map(|(key, _)| key)
                .filter(|key| is_passed_on(key)),
        );
        given.check_keys(&known)
    }
}

impl NotBuilt {
    /// Declares an unsupported configuration key. Setting it is refused with an error that includes
    /// `advice`.
    pub const fn new(name: &'static str, advice: &'static str) -> Self {
        Self {
            name,
            advice,
            replacement: None,
            is_refused: true,
        }
    }

    /// Makes this unsupported setting cause a warning instead of an error. It is for settings that
    /// can be ignored without losing data or weakening access control.
    pub(crate) const fn with_warning(self) -> Self {
        Self {
            is_refused: false,
            ..self
        }
    }

    /// Adds an exception to the rejection of this unimplemented setting: it is accepted if
    /// `replacement`, its supported equivalent, is also set.
    #[must_use]
    pub const fn unless(self, replacement: &'static str) -> Self {
        Self {
            replacement: Some(replacement),
            ..self
        }
    }

    /// Fails if the configuration `keys` turns on a feature that Ottla does not implement and
    /// cannot safely ignore. `lists` describes the unsupported keys. Such a key is tolerated if its
    /// value is `false` or `none`, or if its supported replacement is set too.
    pub fn check(lists: &[&[Self]], keys: &Keys) -> Result<(), String> {
        let is_on = |name: &str| {
            keys.get(name).is_some_and(|value| {
                !["false", "none"]
                    .iter()
                    .any(|off| value.eq_ignore_ascii_case(off))
            })
        };

        match lists
            .iter()
            .copied()
            .flatten()
            .find(|key| key.is_refused && is_on(key.name) && !key.replacement.is_some_and(is_on))
        {
            Some(key) => Err(keys.blame(
                key.name,
                format!("{}. Ottla does not support this key: remove it", key.advice),
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    crate::keys! {
        const KEYS;
        /// The size
        /// of a cup.
        SIZE = "size", Number(3, 1..=5);
        /// Whether it is hot.
        HOT = "hot", OptionalFlag("by the season");
    }
    const TABLE: Table = Table {
        name: "cafe",
        commands: &[],
        keys: &[KEYS],
        ignored: &[("a b.", "it is old")],
        not_built: &[&[NotBuilt::new("lid", "set size").unless(SIZE.name)]],
    };

    fn file(text: &str) -> Keys {
        let mut keys = Keys::default();
        keys.read("f", text);
        keys
    }

    #[test]
    fn a_key_gives_its_default_or_its_checked_value() {
        assert_eq!(
            (SIZE.get(&file("size=")), HOT.get(&file(""))),
            (Ok(3), Ok(None))
        );
        assert_eq!(
            (SIZE.get(&file("size=5")), HOT.get(&file("hot=TRUE"))),
            (Ok(5), Ok(Some(true)))
        );

        for wrong in ["\nsize=6", "\nsize=tall"] {
            assert_eq!(
                SIZE.get(&file(wrong)).unwrap_err(),
                "f:2: size: it is a number from 1 to 5"
            );
        }
    }

    #[test]
    fn a_key_that_is_not_built_is_refused_unless_it_is_off_or_replaced() {
        let check = |text| NotBuilt::check(TABLE.not_built, &file(text));
        assert!(
            check("lid=flat")
                .unwrap_err()
                .starts_with("f:1: lid: set size. ")
        );
        for harmless in ["lid=", "lid=NONE", "lid=false", "lid=flat\nsize=1"] {
            assert_eq!(check(harmless), Ok(()));
        }
    }

    #[test]
    fn the_rows_say_what_was_declared() {
        let rows: Vec<_> = TABLE.rows().collect();
        assert_eq!(
            rows.iter().map(|row| row.name).collect::<Vec<_>>(),
            ["size", "hot", "a", "b.", "lid"]
        );
        assert_eq!(
            [&rows[0].meaning, &rows[0].default],
            ["The size of a cup.", "3"]
        );
    }
}
