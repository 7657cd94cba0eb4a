//! Converts JSON values to the expected types, with the error messages of Kafka's tools.

use ottla_protocol::Str;
use ottla_text::encoding;
use serde::Deserialize as _;
use serde_json::Value;

use super::failure::Refusal;

/// Wraps a message in a `JsonMappingException`.
fn mapping_error(sentence: String) -> Refusal {
    Refusal::new("JsonMappingException", sentence)
}

/// Parses a JSON file given to a tool, such as a reassignment plan. An error names the file and the
/// position in it.
pub(crate) fn plan(path: &str, text: &str) -> Result<Value, Refusal> {
    const SENTENCE: &str = "The input string is not a valid JSON";
    let refused = |why: String| {
        Refusal::new(
            "AdminOperationException",
            format!("{SENTENCE}: {path}:{why}"),
        )
    };

    if let Some((line, _)) = (1..)
        .zip(text.lines())
        .find(|(_, line)| encoding::is_garbled(line))
    {
        return Err(refused(format!(
            "{line}: it is not UTF-8: save the file as UTF-8"
        )));
    }
    // Like Kafka's tools, it ignores what follows the first value.
    Value::deserialize(&mut serde_json::Deserializer::from_str(text))
        .map_err(|error| refused(format!(" {error}")))
}

/// Returns the value unchanged if it is an object, and fails otherwise.
pub(crate) fn object(value: &Value) -> Result<&Value, Refusal> {
    match value {
        Value::Object(_) => Ok(value),
        other => Err(mapping_error(format!(
            "Expected JSON object, received {other}"
        ))),
    }
}

/// Returns the items of an array, and fails for other values.
pub(crate) fn array(value: &Value) -> Result<&[Value], Refusal> {
    match value {
        Value::Array(items) => Ok(items),
        other => Err(mapping_error(format!(
            "Expected JSON array, received {other}"
        ))),
    }
}

/// Returns a required field of an object.
pub(crate) fn field<'j>(value: &'j Value, name: &str) -> Result<&'j Value, Refusal> {
    object(value)?
        .get(name)
        .ok_or_else(|| mapping_error(format!("No such field exists: `{name}`")))
}

/// Returns the text of a string, and fails for other values.
pub(crate) fn text(value: &Value) -> Result<Str, Refusal> {
    match value {
        Value::String(text) => Ok(text.as_str().into()),
        other => Err(mapping_error(format!(
            "Expected `String` value, received {other}"
        ))),
    }
}

/// Parses a number. `name` is the Java name of its type, for the error message.
pub(crate) fn number<N: std::str::FromStr>(value: &Value, name: &str) -> Result<N, Refusal> {
    let read = value
        .as_number()
        .and_then(|number| number.to_string().parse().ok());
    read.ok_or_else(|| mapping_error(format!("Expected `{name}` value, received {value}")))
}

/// Checks that the `version` field of a tool's JSON input is 1 or absent.
pub(crate) fn check_version(plan: &Value) -> Result<(), Refusal> {
    let version: i32 = object(plan)?
        .get("version")
        .map_or(Ok(1), |version| number(version, "Integer"))?;
    match version {
        1 => Ok(()),
        other => Err(Refusal::new(
            "AdminOperationException",
            format!("Not supported version field value {other}"),
        )),
    }
}
