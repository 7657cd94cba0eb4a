//! The keys, values and topics that are secret, for Connect's worker, the console and SQL's prompt.

use std::ops::Range;

/// The text that is shown in place of a secret.
pub const HIDDEN: &str = "[hidden]";

/// The endings that make a key secret, since plugins often define a secret as a plain string. Keys
/// are compared without separators, since they come as `secret.key`, `secret_key` and `secretKey`.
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
    "credentials",
    "credentialsjson",
    "keyfile",
    "keyjson",
    "sharedkey",
    "masterkey",
    "signingkey",
    "encryptionkey",
    "licensekey",
    "authkey",
    "saskey",
    "authorization",
    "appkey",
    "clientkey",
    "functionkey",
    "subscriptionkey",
    "datakey",
    "secretkeyid",
    "secretkeybase",
    "cookie",
    "webhookurl",
    "redisauth",
    "confluentlicense",
];
/// The words that make a key secret only as its whole last word: `bypass` does not match `pass`.
const LAST_WORDS: &[&str] = &["pass", "pw", "pwd", "sig", "signature", "sas", "jwt"];
/// The last words that show that a key only describes a secret, as in `password.file`. Other words
/// may follow a secret's name, as in `private.key.base64`.
const WORDS_ABOUT: &str = "algorithm backoff buffer class column columns count enable enabled endpoint expiry \
    field fields file format handler id interval kind length location max mechanism method min mode ms name \
    names path pattern prefix provider regex replacement retries seconds size source spec timeout topic ttl \
    type uri url user username";
/// The words that make a statement secret wherever they appear.
const WORDS: &[&str] = &["password", "secret", "jaas"];

/// Tells from the name of a configuration key whether its whole value is a secret, such as a
/// password.
pub fn is_secret_key(key: &str) -> bool {
    let words = words_of(key);
    let last = words.last().map_or("", String::as_str);
    let is_about = WORDS_ABOUT.split(' ').any(|word| word == last);

    // The middle of these keys is an alias that the user has chosen.
    let has_alias = ["transforms.", "predicates."]
        .iter()
        .any(|prefix| key.starts_with(prefix));
    let following_max = if is_about || has_alias { 0 } else { 3 };
    let has_end = |count: usize| {
        let joined = words[count.saturating_sub(3)..count].concat();
        KEY_ENDS
            .iter()
            .any(|end| joined.ends_with(end) || joined.trim_end_matches('s').ends_with(end))
    };
    LAST_WORDS.contains(&last)
        || (words.len().saturating_sub(following_max)..=words.len()).any(has_end)
}

/// Finds the secrets in a connector's setting, as ordered byte ranges that do not overlap.
pub fn secrets_in(key: &str, value: &str) -> Vec<Range<usize>> {
    if is_secret_key(key) {
        return Vec::from_iter(Some(0..value.len()));
    }
    let mut ranges = passwords_in(value);
    let guessed = match words_of(key).last().map(String::as_str) {
        Some("headers") => keys_in_headers(value),
        Some("url") if value.trim_start().starts_with("http") => keys_in_url(value),
        _ => Vec::new(),
    };
    for range in guessed {
        if ranges
            .iter()
            .all(|it| it.end <= range.start || range.end <= it.start)
        {
            ranges.push(range);
        }
    }
    ranges.sort_unstable_by_key(|range| range.start);
    ranges
}

/// Finds the values of the HTTP headers that hold a key, by their names or by their looks. Each API
/// has its own name for that header.
fn keys_in_headers(headers: &str) -> Vec<Range<usize>> {
    let key = |header: &str| {
        let (name, value) = header.split_once(':')?;
        let value = value.trim();
        let is_placeholder = value.starts_with("${") && value.find('}') == Some(value.len() - 1);
        let is_key = name.trim().to_ascii_lowercase().ends_with("key")
            || value.split([' ', '.', ',', ':', '=']).any(is_random);
        headers
            .substr_range(value)
            .filter(|_| is_key && !is_placeholder)
            .map(Range::from)
    };
    headers.split(['|', '\n']).filter_map(key).collect()
}

/// Finds the random parts of a URL's path and query, which are the only key of most webhooks.
fn keys_in_url(url: &str) -> Vec<Range<usize>> {
    let parts = url.split(['/', '?', '&', '=', '@']).skip(3);
    let keys = parts.filter(|part| is_random(part) && !part.contains(['$', ',']));
    keys.filter_map(|key| url.substr_range(key).map(Range::from))
        .collect()
}

/// Tells whether a text looks generated: it is a UUID, or has a long run of mixed characters.
fn is_random(text: &str) -> bool {
    let is_mixed = |run: &str| {
        run.contains(|it: char| it.is_ascii_digit())
            || run.bytes().filter(u8::is_ascii_uppercase).count() > 5
    };
    let mut runs = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    runs.clone().map(str::len).eq([8, 4, 4, 4, 12])
        || runs.any(|run| run.len() >= 16 && is_mixed(run))
}

/// Splits a key into lower-case words, at non-letters and at camel-case boundaries.
fn words_of(key: &str) -> Vec<String> {
    let mut words = Vec::<String>::new();
    let mut before = ' ';
    for letter in key.chars() {
        let goes_on = before.is_ascii_uppercase()
            || before.is_ascii_lowercase() && letter.is_ascii_lowercase();
        match words.last_mut() {
            _ if !letter.is_ascii_alphabetic() => {}
            Some(word) if goes_on => word.push(letter.to_ascii_lowercase()),
            _ => words.push(letter.to_ascii_lowercase().into()),
        }
        before = letter;
    }
    words
}

/// Tells whether the text of a statement may contain a secret, such as a password. The text is
/// searched, not parsed, since a statement with a syntax error can contain one too.
pub fn is_secret_statement(text: &str) -> bool {
    let lower = text.to_lowercase();
    let is_padding = |letter: char| letter.is_whitespace() || "'\"`".contains(letter);
    let assigned = lower
        .rsplit('=')
        .skip(1)
        .map(|before| trailing_name(before.trim_end_matches(is_padding)));
    WORDS.iter().any(|word| lower.contains(word))
        || assigned
            .chain(lower.split('\'').skip(1).map(trailing_name))
            .any(is_secret_key)
        || may_hold_password(text)
}

/// Tells whether a configuration value may contain a password, erring towards true. A URL's
/// `user:password@` counts, even if the password contains an unescaped `?`, `;` or space.
pub fn may_hold_password(value: &str) -> bool {
    let mut logins = value
        .split("://")
        .skip(1)
        .filter_map(|rest| rest.split('/').next()?.rsplit_once('@'));
    logins.any(|(login, _)| login.contains(':')) || !passwords_in(value).is_empty()
}

/// Finds secrets embedded in the value of an otherwise harmless setting, such as the password in a
/// URL. Also covers connection strings, HTTP headers, JSON and PEM. Returns ordered byte ranges
/// that do not overlap.
pub fn passwords_in(value: &str) -> Vec<Range<usize>> {
    let lower = value.to_ascii_lowercase();
    if lower.contains("private key-----") {
        return Vec::from_iter(Some(0..value.len()));
    }

    // In a query, `password=` begins no secret.
    let is_query = ["select ", "with "]
        .iter()
        .any(|start| lower.trim_start().starts_with(start));
    let of_oracle = if lower.trim_start().starts_with("jdbc:oracle:") {
        value.find(['@', '/'])
    } else {
        None
    };
    let mut ranges: Vec<Range<usize>> = Vec::new();

    for (at, mark) in value.match_indices([':', '=', '/']) {
        let name = trailing_name(value[..at].trim_end_matches([' ', '"', '\'']));
        let start = at + 1;
        let rest = &value[start..];
        let found = match mark {
            _ if ranges.last().is_some_and(|last| at < last.end) => None,
            ":" if rest.starts_with("//") => url_password_range(rest).or_else(|| {
                // In HTTP a user without a password is a token.
                let end = rest[2..].split(['/', '?', ' ', ',']).next()?.rfind('@')?;
                name.starts_with("http").then_some(2..2 + end)
            }),
            "/" if of_oracle == Some(at) => rest.rfind('@').map(|end| 0..end),
            ":" if !value[..at].ends_with(['"', '\'']) && !is_http_header(&value[..at], name) => {
                None
            }
            "=" if ["?key", "&key", "?code", "&code"]
                .iter()
                .any(|suffix| value[..at].ends_with(suffix)) =>
            {
                Some(value_range(rest, &['&']))
            }
            ":" | "=" if !is_query && is_secret_key(name) => Some(value_range(
                rest,
                if mark == ":" {
                    &['\n', '|']
                } else {
                    &['&', ';']
                },
            )),
            _ => None,
        };
        ranges.extend(found.map(|found| start + found.start..start + found.end));
    }
    ranges
}

/// Guesses whether `name:` inside a setting's value is an HTTP header, as in `Authorization: …`,
/// rather than something like `host:port`. A header's value may need redacting. `before` is all the
/// text up to the colon.
fn is_http_header(before: &str, name: &str) -> bool {
    (name.contains('-')
        || ["authorization", "apikey", "api_key", "cookie"]
            .iter()
            .any(|header| name.eq_ignore_ascii_case(header)))
        && !before.trim_end_matches(name).ends_with(['/', '@', ':'])
}

/// Returns the name with which `text` ends, such as `ssl.key` in `--set ssl.key`. A name consists
/// of ASCII letters, digits, `.`, `_` and `-`.
fn trailing_name(text: &str) -> &str {
    text.rsplit(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter))
        .next()
        .unwrap_or_default()
}

/// Returns the byte range of the value in `rest`, the text after the separator of a key-value pair.
/// The value stops at the first of `ends` outside quotes or braces.
fn value_range(rest: &str, ends: &[char]) -> Range<usize> {
    let text = rest.trim_start();
    let closing = text
        .chars()
        .next()
        .filter(|character| "{\"'".contains(*character))
        .map(|opener| if opener == '{' { '}' } else { opener });

    // An escaped quote cannot be told from the closing one in every syntax, so the last one counts.
    let quoted = closing.and_then(|closing| text.rfind(closing)).unwrap_or(0);
    let start = rest.len() - text.len();
    start
        ..text[quoted..]
            .find(ends)
            .map_or(rest.len(), |length| start + quoted + length)
}

/// Finds the byte range of the password in a URL. `rest` is the text after the scheme, as in
/// `//user:PASSWORD@host`. The password may contain an unescaped `/`, `?` or `#`.
fn url_password_range(rest: &str) -> Option<Range<usize>> {
    let url = rest.split("://").next()?;
    let end_of_host = |from: usize| {
        url[from..]
            .find(['/', '?', ';', ' '])
            .map_or(url.len(), |length| from + length)
    };
    // The colons of an IPv6 address begin no password.
    if url.starts_with("//[") {
        return None;
    }

    let start = url[..end_of_host(2)].find(':')? + 1;
    let first = start + url[start..].find('@')?;
    let after_digits = url[start..].trim_start_matches(|letter: char| letter.is_ascii_digit());
    let may_be_port = after_digits.len() < url.len() - start
        && after_digits.starts_with(['/', '?', ';', ',', ' ']);
    let has_host_behind = url[first..].contains([':', '/']) && !url[start..first].contains('=');
    let end = url[..end_of_host(first)].rfind('@')?;
    (!may_be_port || has_host_behind).then_some(start..end)
}

/// Tells whether a topic holds a service's secrets: the configurations of connectors, or SQL's
/// commands. No pattern selects such a topic, only its name. `exists` looks up other topics, since
/// Connect's may be named after any group.
pub fn is_topic_of_secrets(topic: &str, exists: impl Fn(&str) -> bool) -> bool {
    let dashed = topic.to_ascii_lowercase().replace(['_', '.'], "-");
    let stem = dashed
        .trim_end_matches("-topic")
        .trim_end_matches("-storage");
    let stem = stem.trim_end_matches('s').strip_suffix("-config");
    let is_of_connect = stem.is_some_and(|stem| {
        let stem = stem.trim_end_matches("-cluster");
        stem.rsplit('-').next() == Some("connect")
    });
    let is_of_group = topic.rsplit_once("config").is_some_and(|(group, rest)| {
        let rest = rest.trim_start_matches('s');
        let has = |words: [&str; 2]| words.iter().any(|it| exists(&format!("{group}{it}{rest}")));
        has(["offset", "offsets"]) && has(["status", "statuses"])
    });
    let is_of_sql = topic.contains("_ottla-sql-") && topic.ends_with("_commands")
        || topic.contains("_confluent-ksql-") && topic.ends_with("_command_topic");
    is_of_connect || is_of_group || is_of_sql || topic.contains("mm2-configs.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topics_of_secrets_are_known_by_their_usual_names() {
        let exists = |topic: &str| ["etl-offsets", "etl-status", "app-status"].contains(&topic);
        let secret = "connect-configs docker-connect-configs my_connect_configs connect-cluster-configs \
            seoul.connect-configs etl-configs etl-config mm2-configs.a.internal _ottla-sql-default__commands";
        for topic in secret.split(' ') {
            assert!(is_topic_of_secrets(topic, exists), "{topic}");
        }
        for topic in [
            "_schemas",
            "app-configs",
            "connection-configs",
            "connect.device.config",
            "vehicle-connect-config-events",
            "connect-offsets",
        ] {
            assert!(!is_topic_of_secrets(topic, exists), "{topic}");
        }
    }

    #[test]
    fn a_key_is_secret_by_its_words() {
        for key in
            "a.credential gcs.credentials.json privateKeyBase64 db.password2 DB_PASS secret.access.key.value \
                    http.header.Authorization keyfile azure.sas-token.shop api.keys"
                .split(' ')
        {
            assert!(is_secret_key(key), "{key}");
        }

        for key in
            "key.converter basic.auth.credentials.source token.endpoint.url transforms.password.exclude \
                    cache.bypass aws.access.key.id message.key.columns tokenizer"
                .split(' ')
        {
            assert!(!is_secret_key(key), "{key}");
        }
    }

    #[test]
    fn secrets_are_found_inside_values() {
        for marked in [
            "jdbc:oracle:thin:app/«a/b@c»@//db:1521/shop",
            "jdbc:oracle:thin:@//db:1521/shop",
            "postgres://app:«a/b?c#d»@db/shop?user=a@b",
            "postgres://app:«12/b»@db:5432/shop",
            "http://token:8080/a@b",
            "jdbc:sqlserver://db:1;password=«{a;b}»;user=a@b",
            "AccountName=a;AccountKey=«b/c==»;Port=1",
            "https://a/b?sv=1&sig=«c»&api_key=«d»",
            "Accept: text/plain|Authorization: «Bearer a»|X-Api-Key:«b»",
            r#"{"url": "http://a/b", "client_secret": «"a,b"}»"#,
            "password:string,token:int32",
            "${file:/run/db-password:key}",
        ] {
            let mut value = marked.replace(['«', '»'], "");
            for range in passwords_in(&value.clone()).into_iter().rev() {
                value.insert(range.end, '»');
                value.insert(range.start, '«');
            }
            assert_eq!(value, marked);
        }
    }

    #[test]
    fn the_keys_of_an_http_sink_are_found_by_their_looks() {
        for (key, marked) in [
            (
                "headers",
                "Accept: a/b|x-functions-key: «a»|X-Team:«3f9a1c07b2d84e65a0»|X-Key: ${key}",
            ),
            (
                "headers",
                "Authorization: «Bearer 3f9a1c07b2d84e65a0»|X-Source: shop",
            ),
            (
                "http.api.url",
                "https://h/services/T01/B02/«kQzXbWcVdUeTfSgRhPiOjNaM»",
            ),
            (
                "http.api.url",
                "https://h/«0b1c2d3e-0000-4000-8000-123456789abc»?sig=«a»",
            ),
            (
                "http.api.url",
                "http://abcdefgh12345678.test/orders-2026-10-01/createCustomerOrder/${key}",
            ),
        ] {
            let mut value = marked.replace(['«', '»'], "");
            for range in secrets_in(key, &value.clone()).into_iter().rev() {
                value.insert(range.end, '»');
                value.insert(range.start, '«');
            }
            assert_eq!(value, marked);
        }
    }

    #[test]
    fn a_statement_is_secret_by_its_words_its_keys_and_its_addresses() {
        for (text, is_secret) in [
            (
                "WITH ('value.converter.basic.auth.user.info'='shop:tulip42');",
                true,
            ),
            ("WITH (\"Api.Key\"\n = 'x');", true),
            ("WITH ('bearer.auth.token' 'x');", true),
            (
                "WITH ('a'='http://h/', 'b'='postgres://shop:a?b@db/shop');",
                true,
            ),
            ("WITH ('url'='jdbc:sqlserver://db;PWD=x');", true),
            ("SELECT * FROM Secrets;", true),
            (
                "SELECT token FROM words WHERE url = 'http://h:80/a@b';",
                false,
            ),
        ] {
            assert_eq!(is_secret_statement(text), is_secret, "{text}");
        }
    }
}
