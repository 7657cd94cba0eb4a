//! The rules that a change of a JSON Schema can break, and the words for each.

use crate::compatibility::{Direction, Incompatibility, JsonPolicy};
use crate::parsed::Format;

/// A JSON Schema keyword that sets an upper or lower bound, such as `maxLength`. It names the
/// incompatibilities to report when the bound is added or tightened.
pub(super) struct Limit {
    pub(super) keyword: &'static str,
    pub(super) is_maximum: bool,
    pub(super) added: &'static str,
    pub(super) tightened: &'static str,
}

macro_rules! limits {
    ($($most:literal $most_rule:literal, $least:literal $least_rule:literal);+) => {
        &[$(
            Limit {
                keyword: $most,
                is_maximum: true,
                added: concat!($most_rule, "_ADDED"),
                tightened: concat!($most_rule, "_DECREASED"),
            },
            Limit {
                keyword: $least,
                is_maximum: false,
                added: concat!($least_rule, "_ADDED"),
                tightened: concat!($least_rule, "_INCREASED"),
            },
        )+]
    };
}

pub(super) const STRING_LIMITS: &[Limit] =
    limits!("maxLength" "MAX_LENGTH", "minLength" "MIN_LENGTH");
pub(super) const OBJECT_LIMITS: &[Limit] =
    limits!("maxProperties" "MAX_PROPERTIES", "minProperties" "MIN_PROPERTIES");
pub(super) const NUMBER_LIMITS: &[Limit] = limits!(
    "maximum" "MAXIMUM", "minimum" "MINIMUM";
    "exclusiveMaximum" "EXCLUSIVE_MAXIMUM", "exclusiveMinimum" "EXCLUSIVE_MINIMUM"
);
pub(super) const ARRAY_LIMITS: &[Limit] = limits!(
    "maxItems" "MAX_ITEMS", "minItems" "MIN_ITEMS";
    "maxContains" "MAX_CONTAINS", "minContains" "MIN_CONTAINS"
);

/// The rules that the lenient policy lets pass.
const STRICT_ONLY: [&str; 9] = [
    "ADDITIONAL_PROPERTIES_NARROWED",
    "ADDITIONAL_PROPERTIES_REMOVED",
    "UNEVALUATED_PROPERTIES_NARROWED",
    "UNEVALUATED_PROPERTIES_REMOVED",
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
];

/// Returns whether the policy enforces the compatibility rule of this name.
pub(super) fn applies(rule: &str, policy: JsonPolicy) -> bool {
    policy == JsonPolicy::Strict || !STRICT_ONLY.contains(&rule)
}

/// An incompatibility between two JSON Schemas: the rule that is broken, and its path relative to
/// the compared schemas.
#[derive(Clone)]
pub(super) struct Finding {
    pub(super) rule: &'static str,
    pub(super) path: String,
    pub(super) change: Change,
}

/// An incompatible difference between the reader's JSON Schema and the writer's, such as a newly
/// required property.
#[derive(Clone)]
pub(super) enum Change {
    /// A keyword has different values in the two schemas, or only one schema has it.
    Value {
        reader: Option<String>,
        writer: Option<String>,
    },
    /// The reader requires a property that the writer need not write.
    Required,
    /// The reader has a schema for a property or an item, where the writer may write anything.
    AddedToOpen,
    /// The reader does not take a property or an item that the writer may write.
    Removed,
    /// The reader lacks these values or alternatives.
    Lacks(String),
}

impl Finding {
    /// Converts this difference between two JSON Schemas into an incompatibility for the user, with
    /// a description and a suggested fix.
    pub(super) fn told(self, direction: Direction) -> Incompatibility {
        let path = format!("#/{}", self.path.trim_start_matches('/'));
        let (reading, writing) = direction.roles();
        let name = path.rsplit('/').next().unwrap_or_default();
        let subject = if self.rule.contains("ITEM") {
            "The item".to_owned()
        } else {
            format!("The property '{name}'")
        };
        let lenient = if applies(self.rule, JsonPolicy::Lenient) {
            ""
        } else {
            ", or set compatibilityPolicy to LENIENT"
        };

        let fix = |backward: &str, forward: &str| direction.pick(backward, forward).to_owned();
        let at = format!("{subject} (path '{path}')");
        let (description, fix) = match &self.change {
            Change::Value { reader, writer } => {
                let (new, old) = direction.pick((reader, writer), (writer, reader));
                let [is, was] = [new, old].map(|value| value.as_deref().unwrap_or("missing"));
                let keep = |old| format!("Keep {old}, or allow {}", direction.pick("more", "less"));
                let fix = old.as_ref().map_or_else(|| "Leave it out".to_owned(), keep);
                (
                    format!(
                        "The schema at path '{path}' is {is} in the new schema and {was} in the old one"
                    ),
                    fix,
                )
            }
            Change::Required => (
                format!("{at} is required in the {reading} schema and not in the {writing} schema"),
                fix(
                    "Take it out of 'required', or give it a 'default'",
                    "Keep it, and keep it required",
                ),
            ),
            Change::AddedToOpen => (
                format!(
                    "{at} is only in the {reading} schema, and the {writing} schema is open to any value there"
                ),
                fix(
                    "Give it the schema {}, or begin a subject with 'additionalProperties': false",
                    "Keep it",
                ),
            ),
            Change::Removed => (
                format!(
                    "{at} is only in the {writing} schema, and the {reading} schema does not allow it"
                ),
                fix("Keep it", "Leave it out"),
            ),
            Change::Lacks(what) => (
                format!(
                    "The {reading} schema does not take {what} of the {writing} schema at path '{path}'"
                ),
                fix(
                    "Keep all that was allowed, and only add to it",
                    "Allow nothing that was not allowed",
                ),
            ),
        };
        Incompatibility::new(Format::Json, self.rule, path, description, fix + lenient)
    }
}
