//! Keeps passwords out of REST responses, traces and the log.

use std::ops::Range;

pub(crate) use ottla_auth::secrets::HIDDEN;
use ottla_auth::secrets::secrets_in;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Catalogue, Properties};

/// The minimum length of a secret to redact. A shorter one would match almost any text.
const SECRET_BYTES_MIN: usize = 4;

/// The names of a connector's configuration properties that hold secrets, such as passwords.
pub(crate) struct PasswordKeys(Vec<String>);

/// The secret values in one connector's configuration, each paired with the text to show in its
/// place.
#[derive(Clone, Default)]
pub(crate) struct Secrets(Vec<(String, String)>);

impl PasswordKeys {
    /// Finds out from the plugins which of a connector's settings are passwords.
    pub(crate) fn for_connector(catalogue: &Catalogue, config: &Properties) -> Self {
        Self(catalogue.passwords(config))
    }

    /// Returns a setting's value with any passwords in it masked.
    pub(crate) fn hide(&self, key: &str, value: &str) -> String {
        let mut shown = value.to_owned();
        for range in self.ranges(key, value).into_iter().rev() {
            shown.replace_range(range, HIDDEN);
        }
        shown
    }

    /// Tells whether the value of the connector setting `key` is or contains a secret, such as a
    /// password, that must be masked.
    pub(crate) fn is_secret(&self, key: &str, value: &str) -> bool {
        !self.ranges(key, value).is_empty()
    }

    /// Returns a copy of the configuration with its passwords redacted.
    pub(crate) fn hide_all(&self, config: &Properties) -> Properties {
        config
            .iter()
            .map(|(key, value)| (key.clone(), self.hide(key, value)))
            .into_map()
    }

    /// Returns the sorted, disjoint byte ranges of the secrets in the value of the setting `key`,
    /// for masking. A config provider's `${…}` placeholder is not a secret.
    fn ranges(&self, key: &str, value: &str) -> Vec<Range<usize>> {
        let mut ranges = if self.0.iter().any(|known| known == key) {
            Vec::from_iter(Some(0..value.len()))
        } else {
            secrets_in(key, value)
        };
        ranges.retain(|range| !range.is_empty() && !is_placeholder(value[range.clone()].trim()));
        ranges
    }
}

impl Secrets {
    /// Collects the values in a connector's configuration that must be redacted: passwords, and
    /// whatever config providers supplied. `stored` is the configuration with its `${…}`
    /// placeholders, and `expanded` has them resolved.
    pub(crate) fn for_connector(
        catalogue: &Catalogue,
        stored: &Properties,
        expanded: &Properties,
    ) -> Self {
        let passwords = PasswordKeys::for_connector(catalogue, expanded);
        let mut secrets = Vec::new();
        for (key, value) in expanded {
            let placeholder = stored.get(key).filter(|stored| *stored != value);
            secrets.extend(
                placeholder.map(|stored| (value.trim().to_owned(), passwords.hide(key, stored))),
            );
            let parts = passwords.ranges(key, value).into_iter();
            secrets.extend(parts.map(|range| (value[range].trim().to_owned(), HIDDEN.to_owned())));
        }

        secrets.retain(|(secret, _)| secret.len() >= SECRET_BYTES_MIN);
        secrets.sort_by_key(|(secret, _)| std::cmp::Reverse(secret.len()));
        Self(secrets)
    }

    /// Redacts the secrets in `text`. Makes one pass, since a secret may occur in the replacement
    /// of another.
    pub(crate) fn redact(&self, mut text: &str) -> String {
        let mut shown = String::new();
        while let Some(letter) = text.chars().next() {
            let found = self
                .0
                .iter()
                .find(|(secret, _)| text.starts_with(secret.as_str()));
            let (skipped, put) = found.map_or(
                (letter.len_utf8(), &text[..letter.len_utf8()]),
                |(secret, put)| (secret.len(), put),
            );
            shown.push_str(put);
            text = &text[skipped..];
        }
        shown
    }
}

/// Returns whether the whole text is one config provider reference, such as `${file:path:key}`.
fn is_placeholder(text: &str) -> bool {
    let inner = text
        .strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'));
    inner.is_some_and(|inner| inner.contains(':') && !inner.contains('}'))
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::properties;

    use super::*;

    #[test]
    fn passwords_are_hidden_in_values_and_in_urls() {
        for (key, value, shown) in [
            ("connection.password", "비밀", HIDDEN),
            ("defined", "x", HIDDEN),
            ("s3.secret-access-key", "x", HIDDEN),
            ("camel.secretKey", "x", HIDDEN),
            (
                "query",
                "select id from u where has_password=1",
                "select id from u where has_password=1",
            ),
            (
                "connection",
                "Server=h;Password=p;Port=1",
                "Server=h;Password=[hidden];Port=1",
            ),
            (
                "producer.override.sasl.jaas.config",
                "M required password=\"${env:P}\";",
                HIDDEN,
            ),
            ("connection.password", "${file:/a:b}", "${file:/a:b}"),
            ("connection.password", "", ""),
            ("transforms.password.fields", "password", "password"),
            (
                "url",
                "mongodb://u:p@ss@가:1,h:2/db",
                "mongodb://u:[hidden]@가:1,h:2/db",
            ),
            (
                "url",
                "jdbc:postgresql://h:1/d?user=a@b&Password=p:q&x=1",
                "jdbc:postgresql://h:1/d?user=a@b&Password=[hidden]&x=1",
            ),
            (
                "url",
                "http://u:${env:P}@h, http://v:w@h:80/a@b",
                "http://u:${env:P}@h, http://v:[hidden]@h:80/a@b",
            ),
        ] {
            assert_eq!(PasswordKeys(vec!["defined".into()]).hide(key, value), shown);
        }
    }

    #[test]
    fn a_trace_shows_neither_passwords_nor_the_values_of_providers() {
        let stored = properties([("user", "${env:USER}"), ("url", "x://u:hidden@h")]);
        let expanded = properties([("user", "alice"), ("url", "x://u:hidden@h")]);
        let secrets = Secrets::for_connector(&Catalogue::default(), &stored, &expanded);
        assert_eq!(
            secrets.redact("alice 가 x://u:hidden@h"),
            "${env:USER} 가 x://u:[hidden]@h"
        );
    }
}
