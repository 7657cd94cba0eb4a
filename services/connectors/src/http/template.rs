//! The templates of a request's URL and headers, in which `${…}` stands for a part of the record.

use std::borrow::Cow;

use ottla_connect_api::{Record, SchemaAndValue, Value};
use ottla_formats::json::Json;
use ottla_formats::topic::to_json;
use ottla_link::http_client::is_https;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const ESCAPED_IN_HEADER: &AsciiSet = &CONTROLS.add(b'%');

#[derive(Debug)]
pub(crate) struct Template(Vec<Piece>);

/// A template whose scheme, host and port no record can change.
#[derive(Debug)]
pub(crate) struct UrlTemplate {
    template: Template,
    pub(super) has_tls: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Piece {
    Literal(String),
    Topic,
    Key,
    /// A field of the value or else of the key, with dots between nested names.
    Field(String),
}

impl Template {
    pub(crate) fn parse(mut text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        while let Some((literal, rest)) = text.split_once("${") {
            let (name, rest) = rest.split_once('}').ok_or("A ${ has no }.")?;
            pieces.push(Piece::Literal(literal.to_owned()));
            pieces.push(match name {
                "" => return Err("A ${} has no name.".to_owned()),
                "topic" => Piece::Topic,
                "key" => Piece::Key,
                _ => Piece::Field(name.to_owned()),
            });
            text = rest;
        }
        pieces.push(Piece::Literal(text.to_owned()));
        Ok(Self(pieces))
    }

    /// Fills the template for a header, in which only printable ASCII stays as it is.
    pub(super) fn fill_header(&self, record: &Record) -> Result<String, String> {
        self.fill(record, ESCAPED_IN_HEADER)
    }

    /// Fills the template with `stand_in` for each part of a record.
    pub(super) fn sample(&self, stand_in: &str) -> String {
        let mut sample = String::new();
        for piece in &self.0 {
            sample += if let Piece::Literal(text) = piece {
                text
            } else {
                stand_in
            };
        }
        sample
    }

    fn fill(&self, record: &Record, escaped: &'static AsciiSet) -> Result<String, String> {
        let mut filled = String::new();
        for piece in &self.0 {
            let text = match piece {
                Piece::Literal(text) => {
                    filled += text;
                    continue;
                }
                Piece::Topic => record.topic.to_string(),
                Piece::Key => key_text(&record.key).ok_or("The record has no key for ${key}.")?,
                Piece::Field(path) => field_text(record, path)
                    .ok_or_else(|| format!("The record has no value for ${{{path}}}."))?,
            };
            filled.extend(utf8_percent_encode(&text, escaped));
        }
        Ok(filled)
    }
}

impl UrlTemplate {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let template = Template::parse(text)?;
        if let Some((fixed, _)) = text.split_once("${") {
            let after_scheme = fixed.split_once("://").unwrap_or_default().1;
            if !after_scheme.contains(['/', '?']) {
                return Err("A ${…} may stand only in the path or the query, so that no record chooses the host.".to_owned());
            }
        }
        if template.sample("").contains('#') {
            return Err("What follows a # is not sent. Write it as %23.".to_owned());
        }

        let has_tls =
            is_https(&template.sample("x")).map_err(|why| format!("It is no URL: {why}."))?;
        Ok(Self { template, has_tls })
    }

    /// Fills the URL. A `DELETE` must name one key, so the key is appended to the path of a
    /// template without any part of it.
    pub(crate) fn fill(&self, record: &Record, is_delete: bool) -> Result<String, String> {
        let mut url = self.template.fill(record, ESCAPED_IN_URL)?;
        let mut sample = self.template.sample("x");
        if is_delete && !self.names_key(record) {
            let key = Template(vec![Piece::Key]).fill(record, ESCAPED_IN_URL)?;
            url = with_segment(&url, &key);
            sample = with_segment(&sample, "x");
        }

        // A server would resolve these to the parent, which a `DELETE` would then remove whole.
        let is_special = |segment: &str| ["", ".", ".."].contains(&segment);
        let mut segments = path(&url).split('/').zip(path(&sample).split('/'));
        if segments.any(|(filled, written)| is_special(filled) && filled != written) {
            return Err("A segment of the URL's path would be empty, . or ..".to_owned());
        }
        Ok(url)
    }

    /// Tells whether the URL of a tombstone tells its key from all others.
    fn names_key(&self, tombstone: &Record) -> bool {
        let pieces = &self.template.0;
        let is_named = |column: &String| {
            let is_column = |piece: &Piece| matches!(piece, Piece::Field(path) if path.eq_ignore_ascii_case(column));
            pieces.iter().any(is_column)
        };
        pieces.contains(&Piece::Key)
            || json(&tombstone.key)
                .as_object()
                .is_some_and(|key| key.keys().all(is_named))
    }
}

/// Returns a URL up to its query.
fn path(url: &str) -> &str {
    url.split('?').next().unwrap_or_default()
}

fn with_segment(url: &str, segment: &str) -> String {
    let (path, query) = url.split_at(path(url).len());
    format!(
        "{}/{segment}{query}",
        path.strip_suffix('/').unwrap_or(path)
    )
}

/// Returns a key as text. A key of one column is that column's value, and one of several is JSON.
fn key_text(key: &SchemaAndValue) -> Option<String> {
    match &key.value {
        Value::Null => None,
        Value::String(text) => Some(text.to_string()),
        _ => Some(match json(key) {
            Json::Object(columns) if columns.len() == 1 => text(&columns[0]).into_owned(),
            other => text(&other).into_owned(),
        }),
    }
}

/// Finds a field's text. Its name may have another case, since SQL writes names in capitals.
fn field_text(record: &Record, path: &str) -> Option<String> {
    [&record.value, &record.key].into_iter().find_map(|part| {
        let whole = json(part);
        let found = path.split('.').try_fold(&whole, |parent, name| {
            let mut fields = parent.as_object()?.iter();
            let mut similar = || fields.find(|(other, _)| other.eq_ignore_ascii_case(name));
            parent
                .get(name)
                .or_else(|| similar().map(|(_, value)| value))
        })?;
        (!found.is_null()).then(|| text(found).into_owned())
    })
}

fn json(data: &SchemaAndValue) -> Json {
    document(&data.value)
        .or_else(|| Json::parse(to_json(data.schema.as_ref(), &data.value)).ok())
        .unwrap_or_default()
}

/// Parses text or bytes that hold a JSON object or array, as a converter without types leaves them.
pub(super) fn document(value: &Value) -> Option<Json> {
    let bytes = match value {
        Value::String(text) => text.as_bytes(),
        Value::Bytes(bytes) => bytes,
        _ => return None,
    };
    Json::parse(bytes)
        .ok()
        .filter(|json| matches!(json, Json::Object(_) | Json::Array(_)))
}

fn text(json: &Json) -> Cow<'_, str> {
    json.as_str()
        .map_or_else(|| json.to_string().into(), Cow::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: &str, value: Value) -> Record {
        Record::new("menu", SchemaAndValue::schemaless(value))
            .with_key(SchemaAndValue::schemaless(key))
    }

    fn url(template: &str, key: &str, is_delete: bool) -> Result<String, String> {
        UrlTemplate::parse(template)?.fill(&record(key, Value::Null), is_delete)
    }

    #[test]
    fn a_key_stays_one_segment_and_one_header() {
        let filled = url("http://h/${topic}/${key}?k=${key}", "../차 ?#@", false);
        let key = "..%2F%EC%B0%A8%20%3F%23%40";
        assert_eq!(filled, Ok(format!("http://h/menu/{key}?k={key}")));

        let header = Template::parse("${key}")
            .unwrap()
            .fill_header(&record("a b\r\nX: 1%", Value::Null));
        assert_eq!(header.as_deref(), Ok("a b%0D%0AX: 1%25"));
    }

    #[test]
    fn a_record_cannot_choose_the_host() {
        for template in [
            "${key}",
            "http://${key}/",
            "http://h${key}",
            "http://h:${key}/",
            "http${key}://h/",
        ] {
            assert!(UrlTemplate::parse(template).is_err(), "{template}");
        }
    }

    #[test]
    fn a_delete_never_names_the_whole_collection() {
        assert_eq!(
            url("http://h/menu/?a=1", "7", true).as_deref(),
            Ok("http://h/menu/7?a=1")
        );
        assert_eq!(
            url("http://h/${topic}", "7", true).as_deref(),
            Ok("http://h/menu/7")
        );
        for key in ["", ".", ".."] {
            assert!(url("http://h/menu/${key}", key, true).is_err(), "{key}");
            assert!(url("http://h/menu", key, true).is_err(), "{key}");
        }
    }

    #[test]
    fn a_field_comes_from_the_value_or_the_key() {
        let template = UrlTemplate::parse("http://h/${to.city}/${id}").unwrap();
        let row = record(r#"{"ID":7}"#, r#"{"to":{"city":"a/b"}}"#.into());
        assert_eq!(
            template.fill(&row, false).as_deref(),
            Ok("http://h/a%2Fb/7")
        );
        assert!(template.fill(&record("k", Value::Null), false).is_err());
    }
}
