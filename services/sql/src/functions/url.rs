//! Functions of URLs. Their parts are given as they were written, as by `java.net.URI`: the
//! libraries for URLs drop a default port, and add a path.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{Call, Category, Function, form};
use crate::expression::{EvaluationError, ValueResult, fail};

const URL: Category = Category("URL");
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'*')
    .remove(b' ');

macro_rules! part {
    ($name:literal, $help:literal, $part:ident) => {
        URL.function(
            $name,
            $help,
            &[form("url STRING -> STRING", |call| {
                Ok(Url::of(call)?.$part.map(decode).into())
            })],
        )
    };
}

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    URL.function("URL_DECODE_PARAM", "The text that a parameter of a form encodes.",
        &[form("text STRING -> STRING", |call| Ok(decode(&check_escapes(call.text(0))?.replace('+', " ")).into()))]),
    URL.function("URL_ENCODE_PARAM", "The text encoded as a parameter of a form.", &[form("text STRING -> STRING", |call| {
        Ok(utf8_percent_encode(call.text(0), ENCODED).to_string().replace(' ', "+").into())
    })]),
    part!("URL_EXTRACT_FRAGMENT", "The part behind #, or NULL.", fragment),
    part!("URL_EXTRACT_HOST", "The host, or NULL.", host),
    URL.function("URL_EXTRACT_PARAMETER", "The first value of a parameter of the query, or NULL.",
        &[form("url STRING, name STRING -> STRING", parameter)]),
    part!("URL_EXTRACT_PATH", "The path, or NULL.", path),
    URL.function("URL_EXTRACT_PORT", "The port, or NULL if none is written.",
        &[form("url STRING -> INTEGER", |call| Ok(Url::of(call)?.port.into()))]),
    part!("URL_EXTRACT_PROTOCOL", "The scheme, such as 'https', or NULL.", scheme),
    part!("URL_EXTRACT_QUERY", "The part behind ?, or NULL.", query),
];

/// The components of a parsed URL, for SQL's `URL_EXTRACT_*` functions.
#[derive(Default)]
struct Url<'a> {
    scheme: Option<&'a str>,
    host: Option<&'a str>,
    port: Option<i32>,
    path: Option<&'a str>,
    query: Option<&'a str>,
    fragment: Option<&'a str>,
}

impl<'a> Url<'a> {
    /// Parses the call's first argument as a URL.
    fn of(call: &Call<'a>) -> Result<Url<'a>, EvaluationError> {
        let text = check_escapes(call.text(0))?;
        if let Some(letter) = text
            .chars()
            .find(|letter| letter.is_control() || " \"<>\\^`{|}".contains(*letter))
        {
            return fail(format!("a URL has no {letter:?}"));
        }

        let (mut rest, fragment) = split_at_delimiter(text, '#');
        let mut url = Url {
            fragment,
            ..Url::default()
        };
        if let Some((scheme, behind)) = rest
            .split_once(':')
            .filter(|(scheme, _)| !scheme.contains(['/', '?']))
        {
            if !scheme.starts_with(|first: char| first.is_ascii_alphabetic()) || behind.is_empty() {
                return fail("a URL begins with a scheme such as https://");
            }
            url.scheme = Some(scheme);
            rest = behind;
            // As in mailto:a@example.com, the rest has no parts.
            if !rest.starts_with('/') {
                return Ok(url);
            }
        }

        (rest, url.query) = split_at_delimiter(rest, '?');
        if let Some(behind) = rest.strip_prefix("//") {
            let authority;
            (authority, rest) = behind.split_at(behind.find('/').unwrap_or(behind.len()));
            let server = authority.rsplit('@').next().unwrap_or_default();
            let (host, port) = match server.rsplit_once(':') {
                // The colons of an IPv6 address stand in brackets.
                Some(parts) if !server.ends_with(']') => parts,
                _ => (server, ""),
            };
            if !host.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) {
                url.host = Some(host);
                url.port = port.parse().ok();
            }
        }

        Ok(Url {
            path: Some(rest),
            ..url
        })
    }
}

/// Splits the text at the first `delimiter`. The second part is `None` if there is no delimiter.
fn split_at_delimiter(text: &str, delimiter: char) -> (&str, Option<&str>) {
    text.split_once(delimiter)
        .map_or((text, None), |(before, behind)| (before, Some(behind)))
}

/// Returns `text` unchanged if two hexadecimal digits follow every `%`, and fails otherwise.
fn check_escapes(text: &str) -> Result<&str, EvaluationError> {
    let is_escape =
        |behind: &str| behind.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if text.split('%').skip(1).all(is_escape) {
        Ok(text)
    } else {
        fail("two hexadecimal digits follow each %")
    }
}

/// Decodes the percent escapes in `text`, replacing invalid UTF-8.
fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Returns the value of the URL's first query parameter of the given name, or NULL if there is
/// none.
fn parameter(call: &mut Call<'_>) -> ValueResult {
    let query = Url::of(call)?.query;
    let mut parameters = query
        .iter()
        .flat_map(|query| query.split('&'))
        .map(|parameter| split_at_delimiter(parameter, '='));
    let found = parameters.find(|(name, _)| decode(name) == call.text(1));
    Ok(found
        .map(|(_, value)| decode(value.unwrap_or_default()))
        .into())
}
