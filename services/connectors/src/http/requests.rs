//! The request that a record, or a batch of records, becomes.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use ottla_connect_api::{Config, ConfigKey, Error, Record, Result, Value};
use ottla_formats::topic::to_json;

use super::template::{Template, UrlTemplate, document};

const URL: &str = "http.api.url";
const HEADERS: &str = "headers";
const ON_NULL: &str = "behavior.on.null.values";
const AS_ARRAY: &str = "batch.json.as.array";
const BATCH_SIZE: &str = "batch.max.size";
/// These say where a request goes, and where it ends.
const OWN_HEADERS: [&str; 3] = ["host", "content-length", "transfer-encoding"];

pub(super) fn keys() -> [ConfigKey; 14] {
    [
        ConfigKey::string(URL).non_empty().high().doc(
            "The endpoint. In its path and query, ${topic}, ${key} and ${FIELD} stand for parts of the record.",
        ),
        ConfigKey::string("request.method").default("POST").one_of(&["POST", "PUT", "PATCH"]).high().doc("The method for a record with a value."),
        ConfigKey::string(HEADERS).default("").high().doc("Headers as NAME:VALUE, whose values may have ${…} too."),
        ConfigKey::string("header.separator").default("|").non_empty().low().doc("The text between two headers."),
        ConfigKey::string("request.body.format").default("json").one_of(&["json", "string"]).doc("With string, text and bytes are sent as they are."),
        ConfigKey::string(ON_NULL).default("delete").one_of(&["delete", "ignore", "log", "fail"]).doc("The outcome of a tombstone. delete sends a DELETE for its key."),
        ConfigKey::int(BATCH_SIZE).default(1).at_least(1).doc("The most records in one request."),
        ConfigKey::boolean(AS_ARRAY).optional().low().doc("Whether a body is a JSON array. By default it is, if it may have several records."),
        ConfigKey::string("batch.prefix").default("").low().doc("The text before the records of a body."),
        ConfigKey::string("batch.suffix").default("").low().doc("The text after the records of a body."),
        ConfigKey::string("batch.separator").default(",").low().doc("The text between the records of a body that is no array."),
        ConfigKey::string("auth.type").default("NONE").one_of(&["NONE", "BASIC"]).doc("BASIC sends connection.user and connection.password."),
        ConfigKey::string("connection.user").default("").doc("The user for BASIC."),
        ConfigKey::password("connection.password").default("").doc("The password for BASIC."),
    ]
}

/// The settings by which records become requests.
pub(super) struct RequestFormat {
    pub(super) has_tls: bool,
    pub(super) batch_size: usize,
    url: UrlTemplate,
    method: Method,
    headers: Vec<(HeaderName, Template)>,
    /// The headers that a request has unless `headers` names them.
    default_headers: HeaderMap,
    is_json: bool,
    on_null: String,
    prefix: String,
    separator: String,
    suffix: String,
}

/// All of a request but its body. Records with equal heads can share a request.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) method: Method,
    uri: Uri,
    headers: HeaderMap,
}

impl RequestFormat {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let url = UrlTemplate::parse(config.string(URL)).map_err(|why| Error::setting(URL, why))?;
        let headers = config
            .string(HEADERS)
            .split(config.string("header.separator"));
        let headers = headers
            .filter(|header| !header.trim().is_empty())
            .map(parse_header);
        let headers = headers
            .collect::<Result<_, _>>()
            .map_err(|why| Error::setting(HEADERS, why))?;

        let is_json = config.string("request.body.format") == "json";
        let content_type = if is_json {
            "application/json"
        } else {
            "text/plain; charset=utf-8"
        };
        let mut default_headers = HeaderMap::new();
        default_headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        if config.string("auth.type") == "BASIC" {
            let login = format!(
                "{}:{}",
                config.string("connection.user"),
                config.string("connection.password")
            );
            let login = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(login)));
            default_headers.insert(AUTHORIZATION, login.expect("base64 is printable"));
        }

        // A parsed value is trimmed, and these are often white space.
        let written = |key: &str| config.originals().get(key).cloned();
        let (prefix, separator, suffix) = (
            written("batch.prefix"),
            written("batch.separator"),
            written("batch.suffix"),
        );
        let batch_size = config.int(BATCH_SIZE).try_into().unwrap_or(1);
        let is_array = is_json
            && if config.has(AS_ARRAY) {
                config.boolean(AS_ARRAY)
            } else {
                batch_size > 1 && separator.is_none() && prefix.is_none()
            };
        let (open, close) = if is_array { ("[", "]") } else { ("", "") };

        Ok(Self {
            has_tls: url.has_tls,
            batch_size,
            url,
            method: config
                .string("request.method")
                .parse()
                .unwrap_or(Method::POST),
            headers,
            default_headers,
            is_json,
            on_null: config.string(ON_NULL).to_owned(),
            prefix: prefix.unwrap_or_default() + open,
            separator: match separator {
                Some(separator) if !is_array => separator,
                _ => ",".to_owned(),
            },
            suffix: close.to_owned() + &suffix.unwrap_or_default(),
        })
    }

    /// Returns the head of a record's request, or `None` for a tombstone that is not sent.
    pub(super) fn head(&self, record: &Record) -> Result<Option<Head>> {
        let is_delete = record.value.value.is_null();
        if is_delete {
            match &*self.on_null {
                "delete" if !record.key.value.is_null() => {}
                "fail" => return Err(Error::record("It is a tombstone.").with_key(ON_NULL)),
                "log" => {
                    tracing::info!(
                        "a tombstone of {} at offset {} is not sent",
                        record.topic,
                        record.offset.unwrap_or(-1)
                    );
                    return Ok(None);
                }
                _ => return Ok(None),
            }
        }

        let url = self.url.fill(record, is_delete);
        let uri = url.and_then(|url| {
            url.parse()
                .map_err(|error| format!("The URL is invalid: {error}."))
        });
        let uri = uri.map_err(|why| Error::record(why).with_key(URL))?;

        let mut headers = HeaderMap::new();
        for (name, template) in &self.headers {
            let value = template
                .fill_header(record)
                .map_err(|why| Error::record(why).with_key(HEADERS))?;
            headers.append(name, HeaderValue::try_from(value).map_err(Error::record)?);
        }
        for (name, value) in &self.default_headers {
            headers.entry(name).or_insert_with(|| value.clone());
        }

        let method = if is_delete {
            Method::DELETE
        } else {
            self.method.clone()
        };
        Ok(Some(Head {
            method,
            uri,
            headers,
        }))
    }

    /// Builds the request for records that share a head.
    pub(super) fn request<'a>(
        &self,
        head: &Head,
        records: impl Iterator<Item = &'a Record>,
    ) -> Request<Bytes> {
        let mut body = Vec::new();
        if head.method != Method::DELETE {
            body.extend(self.prefix.bytes());
            for (index, record) in records.enumerate() {
                if index > 0 {
                    body.extend(self.separator.bytes());
                }
                self.write_value(record, &mut body);
            }
            body.extend(self.suffix.bytes());
        }

        let mut request = Request::new(body.into());
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = head.uri.clone();
        *request.headers_mut() = head.headers.clone();
        request
    }

    fn write_value(&self, record: &Record, body: &mut Vec<u8>) {
        let value = &record.value.value;
        let is_verbatim = !self.is_json || document(value).is_some();
        match value {
            Value::String(text) if is_verbatim => body.extend(text.bytes()),
            Value::Bytes(bytes) if is_verbatim => body.extend_from_slice(bytes),
            _ => body.extend(to_json(record.value.schema.as_ref(), value).bytes()),
        }
    }
}

/// Parses `NAME:VALUE`. The errors quote no value, since it may be a secret.
fn parse_header(text: &str) -> Result<(HeaderName, Template), String> {
    let (name, value) = text.split_once(':').ok_or("A header is NAME:VALUE.")?;
    let name: HeaderName = name
        .trim()
        .parse()
        .map_err(|_| "A header's name is invalid.")?;
    if OWN_HEADERS.contains(&name.as_str()) {
        return Err(format!("The header {name} cannot be set."));
    }

    let template = Template::parse(value.trim())?;
    HeaderValue::try_from(template.sample("x"))
        .map_err(|_| format!("The value of {name} has a control character."))?;
    Ok((name, template))
}
