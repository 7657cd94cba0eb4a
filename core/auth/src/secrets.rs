//! The keys and values that are secret, for Connect's worker, the console and SQL's prompt.

use std::ops::Range;

/// The text that is shown in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// Plugins often define a secret as a plain string, so the end of its key counts too. Keys are
/// compared without separators, since they come as `secret.key`, `secret_key` and `secretKey`.
const KEY_ENDS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "secret",
    "secretkey",
    "accesskey",
    "token",
    "apikey",
    "privatekey",
    "keystorekey",
    "ssecustomerkey",
    "jaasconfig",
    "userinfo",
    "accountkey",
    "credential",
    "credentialsjson",
];
/// In a statement these count wherever they stand.
const WORDS: &[&str] = &["password", "secret", "jaas"];

/// Whether the whole value of a key is secret.
pub fn is_secret_key(key: &str) -> bool {
    let lower = key.to_ascii_lowercase().replace(['.', '-', '_'], "");
    KEY_ENDS.iter().any(|end| lower.ends_with(end))
}

/// Whether a statement may hold a secret. It is not parsed, since a mistyped one holds it too.
pub fn is_secret_statement(text: &str) -> bool {
    let lower = text.to_lowercase();
    let is_padding = |letter: char| letter.is_whitespace() || "'\"`".contains(letter);
    let assigned = lower.rsplit('=').skip(1).map(|before| before.trim_end_matches(is_padding));
    WORDS.iter().any(|word| lower.contains(word))
        || assigned.chain(lower.split('\'').skip(1)).any(is_secret_key)
        || may_hold_password(text)
}

/// Also true for an address whose password has `?`, `;` or a space, and so no certain end.
pub fn may_hold_password(value: &str) -> bool {
    let mut logins = value.split("://").skip(1).filter_map(|rest| rest.split('/').next()?.rsplit_once('@'));
    logins.any(|(login, _)| login.contains(':')) || !passwords_in(value).is_empty()
}

/// A URL or a connection string. In another value, such as a query, `password=` begins no secret.
pub fn is_address(value: &str) -> bool {
    let lower = format!(";{value}").to_ascii_lowercase().replace(char::is_whitespace, "");
    ["://", ";jdbc:", ";password=", ";pwd="].iter().any(|mark| lower.contains(mark))
}

/// The passwords of `scheme://user:PASSWORD@host` and of `password=PASSWORD`, in order and apart.
pub fn passwords_in(value: &str) -> Vec<Range<usize>> {
    let lower = value.to_ascii_lowercase();
    let end_of =
        |start: usize, ends: &[char]| lower[start..].find(ends).map_or(lower.len(), |length| start + length);
    let (mut ranges, mut at) = (Vec::new(), 0);
    while at < lower.len() {
        let rest = &lower.as_bytes()[at..];
        if let Some(name) = ["password=", "pwd="].iter().find(|name| rest.starts_with(name.as_bytes())) {
            let range = at + name.len()..end_of(at, &['&', ';']);
            at = range.end;
            ranges.push(range);
        } else if rest.starts_with(b"://") {
            let (start, end) = (at + 3, end_of(at + 3, &['/', '?', ';', ' ']));
            let login = lower[start..end].rsplit_once('@').and_then(|(login, _)| login.split_once(':'));
            let range =
                login.map(|(user, password)| start + user.len() + 1..start + user.len() + 1 + password.len());
            at = range.as_ref().map_or(start, |range| range.end);
            ranges.extend(range);
        } else {
            at += 1;
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_secret_by_its_words_its_keys_and_its_addresses() {
        for (text, is_secret) in [
            ("WITH ('value.converter.basic.auth.user.info'='shop:tulip42');", true),
            ("WITH (\"Api.Key\"\n = 'x');", true),
            ("WITH ('bearer.auth.token' 'x');", true),
            ("WITH ('a'='http://h/', 'b'='postgres://shop:a?b@db/shop');", true),
            ("WITH ('url'='jdbc:sqlserver://db;PWD=x');", true),
            ("SELECT * FROM Secrets;", true),
            ("SELECT token FROM words WHERE url = 'http://h:80/a@b';", false),
        ] {
            assert_eq!(is_secret_statement(text), is_secret, "{text}");
        }
    }
}
