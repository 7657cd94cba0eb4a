//! Access to the members of the parts' JSON, where a missing one counts as empty.

use ottla_formats::json::Json;

/// Returns the elements of a JSON array, or an empty slice for any other value.
pub(crate) fn items(list: &Json) -> &[Json] {
    list.as_array().unwrap_or_default()
}

/// Returns the names and values of a JSON object's members. Any other JSON value has none.
pub(crate) fn entries(object: &Json) -> impl Iterator<Item = (&str, &Json)> + Clone {
    object
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| (name.as_str(), value))
}

/// Converts a JSON value to display text: a string without its quotes, nothing for null, and any
/// other value as JSON.
pub(crate) fn display_text(value: &Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}
