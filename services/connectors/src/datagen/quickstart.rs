//! The schemas that `quickstart` names. They have the names, fields and types of Confluent's, so
//! that the queries of its tutorials run; the values are our own.

use std::sync::LazyLock;

use ottla_formats::json::{Json, Object};

/// The quickstarts by name, each with the record's `name`, `key`, `fields` and optional `options`.
/// A field is a type, or a pair of a type and its `arg.properties`.
static ALL: LazyLock<Object> = LazyLock::new(|| {
    Json::parse(include_str!("quickstart.json"))
        .ok()
        .and_then(|all| all.as_object().cloned())
        .unwrap_or_default()
});

/// Returns the names of Datagen's built-in quickstart schemas.
pub(super) fn names() -> Vec<&'static str> {
    ALL.keys().map(String::as_str).collect()
}

/// Looks up the built-in sample data set that the datagen connector's `quickstart` setting names.
/// Returns its Avro schema as JSON, and the name of its key field.
pub(super) fn find(name: &str) -> Result<(String, &'static str), String> {
    let short = ALL.get(name).ok_or_else(|| {
        format!(
            "The quickstart '{name}' is not built in. Use schema.filename, or one of {}.",
            names().join(", ")
        )
    })?;
    Ok((
        expand_shorthand(short).to_string(),
        short["key"].as_str().unwrap_or_default(),
    ))
}

/// Expands the quickstarts' shorthand notation into an Avro schema.
fn expand_shorthand(short: &Json) -> Json {
    let (mut attributes, rule) = match short {
        Json::Array(pair) => match expand_shorthand(&pair[0]) {
            Json::Object(attributes) => (attributes, pair.get(1).cloned()),
            name => (
                Object::from([("type".to_owned(), name)]),
                pair.get(1).cloned(),
            ),
        },
        Json::Object(record) if record.contains_key("fields") => {
            let field = |(name, short): (&String, &Json)| {
                Json::object([("name", name.into()), ("type", expand_shorthand(short))])
            };
            let fields = Json::array(short["fields"].as_object().into_iter().flatten().map(field));
            let attributes = [
                ("type", "record".into()),
                ("name", short["name"].clone()),
                ("fields", fields),
            ];
            let rule = record
                .get("options")
                .map(|options| Json::object([("options", options.clone())]));
            (
                attributes
                    .into_iter()
                    .map(|(key, value)| (key.to_owned(), value))
                    .collect(),
                rule,
            )
        }
        Json::Object(array) if array.contains_key("items") => {
            return Json::object([
                ("type", "array".into()),
                ("items", expand_shorthand(&short["items"])),
            ]);
        }
        _ => return short.clone(),
    };
    attributes.extend(rule.map(|rule| ("arg.properties".to_owned(), rule)));
    Json::Object(attributes)
}
