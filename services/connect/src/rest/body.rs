//! The JSON bodies of requests, and the JSON files of connectors.

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{Fields, Properties, SourceOffset};
use ottla_formats::java::quoted;
use ottla_formats::json::Json;
use ottla_text::encoding;

use super::{ConfigWriteKind, Operation, Patch, RestError};
use crate::stores::config::TargetState;

const LEVELS: [&str; 8] = [
    "OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE", "ALL",
];

/// Builds a 400 Bad Request error.
fn bad_request(message: impl Into<String>) -> RestError {
    RestError::new(400, message)
}

/// Detects the text encoding of a request's body and parses it as JSON. Invalid text or JSON is a
/// bad request.
pub(crate) fn parse(bytes: &[u8]) -> Result<Json, RestError> {
    let text = encoding::decode(bytes);
    if encoding::is_garbled(&text) {
        return Err(bad_request("The JSON is not UTF-8."));
    }
    Json::parse(text).map_err(|error| bad_request(format!("The JSON is malformed: {error}")))
}

/// Parses a JSON object of connector settings, in which a null becomes `None`. Numbers and booleans
/// become strings, as in Java.
pub(crate) fn parse_patch(json: &Json) -> Result<Patch, RestError> {
    let object = json.as_object().ok_or_else(|| {
        bad_request(format!(
            "A configuration is a JSON object, not {}.",
            json.token()
        ))
    })?;
    let text = |key: &str, value: &Json| match value {
        Json::Null => Ok(None),
        Json::Array(_) | Json::Object(_) => Err(bad_request(format!(
            "The value of {} is {}. It has to be a string.",
            quoted(key),
            value.token()
        ))),
        value => Ok(Some(
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned),
        )),
    };
    object
        .iter()
        .map(|(key, value)| Ok((key.to_string(), text(key, value)?)))
        .collect()
}

/// Parses the body of `POST /connectors`: `{"name": …, "config": {…}, "initial_state": …}`.
pub(crate) fn parse_create_request(json: &Json) -> Result<Operation, RestError> {
    const FORM: &str =
        r#"A new connector is {"name": "…", "config": {…}}, and may have an "initial_state"."#;
    let mut fields = json
        .as_object()
        .ok_or_else(|| bad_request(FORM))?
        .iter()
        .map(|(key, _)| &**key);
    if let Some(unknown) = fields.find(|key| !["name", "config", "initial_state"].contains(key)) {
        return Err(bad_request(format!(
            "Unrecognized field {}. {FORM}",
            quoted(unknown)
        )));
    }

    let name = match &json["name"] {
        Json::Null => String::new(),
        Json::Array(_) | Json::Object(_) => return Err(bad_request(FORM)),
        name => name
            .as_str()
            .map_or_else(|| name.to_string(), |name| name.trim().to_owned()),
    };
    let state = match json["initial_state"]
        .as_str()
        .map(str::to_ascii_uppercase)
        .as_deref()
    {
        None if json["initial_state"].is_null() => None,
        Some("RUNNING") => Some(TargetState::Started),
        Some("PAUSED") => Some(TargetState::Paused),
        Some("STOPPED") => Some(TargetState::Stopped),
        _ => {
            return Err(bad_request(
                "initial_state is one of RUNNING, PAUSED, STOPPED.",
            ));
        }
    };

    put_operation(
        name,
        parse_patch(json.get("config").ok_or_else(|| bad_request(FORM))?)?,
        ConfigWriteKind::Create(state),
    )
}

/// Builds the operation that creates, replaces or patches a connector's configuration, adding
/// `name` to that configuration. Fails if it already has a different name.
pub(crate) fn put_operation(
    name: String,
    mut given: Patch,
    kind: ConfigWriteKind,
) -> Result<Operation, RestError> {
    if let Some(other) = given
        .insert("name".to_owned(), Some(name.clone()))
        .flatten()
        .filter(|other| *other != name)
    {
        return Err(bad_request(format!(
            "Connector name configuration ({other}) doesn't match connector name in the URL ({name})"
        )));
    }
    Ok(Operation::Put { name, given, kind })
}

/// Parses an array of task configurations, and drops null values.
pub(super) fn parse_task_configs(json: &Json) -> Result<Vec<Properties>, RestError> {
    let tasks = json
        .as_array()
        .ok_or_else(|| bad_request("The configurations of tasks are a JSON array."))?;
    let set = |(key, value): (String, Option<String>)| Some((key, value?));
    tasks
        .iter()
        .map(|task| Ok(parse_patch(task)?.into_iter().filter_map(set).into_map()))
        .collect()
}

/// Parses the body of a request to alter a connector's offsets: `{"offsets": [{"partition": {…},
/// "offset": {…}}]}`.
pub(super) fn parse_offsets(json: &Json) -> Result<Vec<SourceOffset>, RestError> {
    let offsets = json["offsets"]
        .as_array()
        .filter(|offsets| !offsets.is_empty());
    let offsets = offsets.ok_or_else(|| {
        bad_request("Partitions / offsets need to be provided for an alter offsets request")
    })?;
    let fields = |json: &Json| -> Result<Option<Fields>, RestError> {
        match json.to_serde() {
            serde_json::Value::Null => Ok(None),
            serde_json::Value::Object(fields)
                if !fields
                    .values()
                    .any(|value| value.is_array() || value.is_object()) =>
            {
                Ok(Some(fields))
            }
            _ => Err(bad_request(
                "A partition and an offset are JSON objects of strings, numbers and booleans.",
            )),
        }
    };

    let offset = |entry: &Json| {
        // A misspelt field would delete an offset.
        let is_known = |key: &str| key == "partition" || key == "offset";
        if !entry
            .as_object()
            .is_some_and(|entry| entry.iter().all(|(key, _)| is_known(key)))
        {
            return Err(bad_request(
                r#"An entry of "offsets" is {"partition": {…}, "offset": {…}}."#,
            ));
        }

        Ok(SourceOffset {
            partition: fields(&entry["partition"])?.unwrap_or_default(),
            offset: fields(&entry["offset"])?,
        })
    };
    offsets.iter().map(offset).collect()
}

/// Parses `{"level": …}` and returns the log level in upper case.
pub(super) fn parse_level(json: &Json) -> Result<String, RestError> {
    let given = json["level"]
        .as_str()
        .ok_or_else(|| bad_request("Desired 'level' parameter was not specified in request."))?;
    known_level(given).ok_or_else(|| RestError::new(404, format!("invalid log level '{given}'.")))
}

/// Returns the log level in upper case, or `None` if there is no such level.
pub(crate) fn known_level(given: &str) -> Option<String> {
    Some(given.to_ascii_uppercase()).filter(|level| LEVELS.contains(&level.as_str()))
}
