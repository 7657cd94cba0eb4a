//! The databases of `ottla capture`. The topic `capture.NAME.SCHEMA.TABLE` gets the table
//! `NAME.TABLE` as soon as it appears.

use futures_util::future::try_join_all;

use crate::catalog::{ERRORS_SUFFIX, RECORDS};
use crate::lake::{AdminError, Lake};
use crate::settings::{RawSettings, TableSettings};
use crate::state::{Capture, Entry, Phase, StateValue as _, Status, Tables};

/// Fixed settings of captured tables, so that the lake's defaults cannot change a copy.
const SETTINGS: [(&str, &str); 7] = [
    ("keep", "latest"),
    ("mode", "connect"),
    ("columns", "none"),
    ("partition.by", "none"),
    ("retention.ms", "-1"),
    ("logical.types", "true"),
    ("errors", "table"),
];

impl Capture {
    /// Returns the settings that the capture was given, without those that every capture has.
    pub(crate) fn chosen_settings(&self) -> RawSettings {
        let mut chosen = self.settings.clone();
        chosen.retain(|key, _| SETTINGS.iter().all(|(fixed, _)| fixed != key));
        chosen
    }
}

impl Lake {
    /// Registers the change data capture `name`, so that each topic that `ottla capture` fills for
    /// it gets an Iceberg table with the settings `given`. Writing resumes for any tables from an
    /// earlier registration.
    pub(crate) async fn add_capture(
        &self,
        name: &str,
        given: &RawSettings,
    ) -> Result<(), AdminError> {
        let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
        let folded = name.to_ascii_lowercase();
        if !(1..=100).contains(&name.len()) || !name.chars().all(is_legal) {
            return Err(AdminError::Invalid(
                "a capture's name has letters, digits, _ and -".into(),
            ));
        }

        if folded == RECORDS || folded.ends_with(ERRORS_SUFFIX) {
            return Err(AdminError::Taken(format!(
                "{RECORDS} and names that end in {ERRORS_SUFFIX} are the lake's own"
            )));
        }

        let mut settings = self
            .state
            .read()
            .captures
            .get(name)
            .map(|known| known.settings.clone())
            .unwrap_or_default();
        settings.extend(given.clone());
        settings.extend(SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
        TableSettings::new(&RawSettings::new(), &settings)
            .map_err(|(key, why)| AdminError::Invalid(format!("{key:.100}: {why}")))?;

        let capture = Capture { settings };
        let decide = || async {
            let tables = self.state.read();
            let mut records = vec![capture.record(name)];
            for (topic, known) in tables
                .entries
                .iter()
                .filter(|(topic, _)| split(topic).is_some_and(|parts| parts[0] == name))
            {
                let mut entry = Entry {
                    is_removed: false,
                    ..known.clone()
                };
                entry.settings.extend(given.clone());

                if entry != *known {
                    let status = Status {
                        state: Phase::Starting,
                        ..tables.status(topic)
                    };
                    records.extend([entry.record(topic), status.record(topic)]);
                }
            }
            Ok((records, ()))
        };
        self.state.write(decide).await
    }

    /// Unregisters the change data capture `name`, which copies a database into Iceberg tables. The
    /// tables are no longer updated, but stay readable. Returns whether it was registered.
    pub(crate) async fn remove_capture(&self, name: &str) -> Result<bool, AdminError> {
        let decide = || async {
            let is_known = self.state.read().captures.contains_key(name);
            Ok::<_, AdminError>((
                Vec::from_iter(is_known.then(|| Capture::tombstone(name))),
                is_known,
            ))
        };
        let was_known = self.state.write(decide).await?;
        let mut topics = Vec::from_iter(self.state.read().entries.keys().cloned());
        topics.retain(|topic| split(topic).is_some_and(|[own, ..]| own == name));
        try_join_all(topics.iter().map(|topic| self.remove(topic)))
            .await
            .map(|_| was_known)
    }
}

impl Tables {
    /// Chooses the lake table's name and settings for a new change data topic of `ottla capture`.
    /// Returns `None` if no registered capture owns the topic. Dots become underscores, since
    /// PyIceberg splits names at dots. A name that is taken gets a numeric suffix; case is ignored,
    /// as query engines do.
    pub(crate) fn entry_for_captured_topic(&self, topic: &str) -> Option<Entry> {
        let [namespace, schema, table] = split(topic)?;
        let settings = self.captures.get(namespace)?.settings.clone();
        let plain = if schema == "public" {
            unescape_name(table)
        } else {
            format!("{}__{}", unescape_name(schema), unescape_name(table))
        };
        let plain = plain.replace(
            |letter: char| letter.is_control() || "./".contains(letter),
            "_",
        );
        let is_free = |name: &String| {
            let mut others = self
                .entries
                .values()
                .filter_map(|entry| entry.table.as_ref());
            others.all(|[other, taken]| {
                other != namespace || taken.to_lowercase() != name.to_lowercase()
            })
        };

        let name = std::iter::once(plain.clone())
            .chain((2..=u32::MAX).map(|number| format!("{plain}_{number}")))
            .find(is_free)?;
        Some(Entry {
            settings,
            table: Some([namespace.to_owned(), name]),
            ..Entry::default()
        })
    }
}

/// Splits a topic named `capture.NAME.SCHEMA.TABLE` into its last three parts; `None` for any other
/// name.
fn split(topic: &str) -> Option<[&str; 3]> {
    Vec::from_iter(topic.strip_prefix("capture.")?.split('.'))
        .try_into()
        .ok()
}

/// Decodes the `_uXXXX` escapes in a part of a topic's name. Each stands for a UTF-16 code unit.
fn unescape_name(mut text: &str) -> String {
    let mut units = Vec::new();
    while let Some(letter) = text.chars().next() {
        let unit = text
            .strip_prefix("_u")
            .and_then(|rest| u16::from_str_radix(rest.get(..4)?, 16).ok());
        units.push(unit.unwrap_or(letter as u16));
        text = &text[if unit.is_some() {
            "_uXXXX".len()
        } else {
            letter.len_utf8()
        }..];
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_of_a_capture_gets_a_name_of_its_own() {
        let mut tables = Tables::default();
        tables.captures.insert("shop".into(), Capture::default());
        let topics = [
            "public._uace0_uac1d",
            "public.users",
            "public.Users",
            "old_u005fdata.a_u002eb",
            "public._u005fuace0",
        ];
        let names = topics.map(|rest| {
            let topic = format!("capture.shop.{rest}");
            let entry = tables.entry_for_captured_topic(&topic).unwrap();
            tables
                .entries
                .entry(topic)
                .or_insert(entry)
                .table
                .clone()
                .unwrap()
                .join(".")
        });

        assert_eq!(
            names,
            [
                "shop.고객",
                "shop.users",
                "shop.Users_2",
                "shop.old_data__a_b",
                "shop._uace0"
            ]
        );
        assert!(
            tables
                .entry_for_captured_topic("capture.other.public.users")
                .is_none()
        );
    }
}
