//! The configuration and the mode of a subject, of a context, or of the whole registry.

use ottla_formats::{Compatibility, JsonPolicy};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::content::Metadata;
use crate::rules::RuleSet;

/// The typed configuration of a subject, a context or the registry, parsed from its stored JSON.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    pub(crate) compatibility_level: Compatibility,
    compatibility_policy: Option<String>,
    /// The property of metadata whose value tells which versions are compared.
    pub(crate) compatibility_group: Option<String>,
    pub(crate) alias: Option<String>,
    pub(crate) normalize: bool,
    pub(crate) validate_fields: Option<bool>,
    pub(crate) validate_new_schemas: Option<bool>,
    pub(crate) default_metadata: Option<Box<Metadata>>,
    pub(crate) override_metadata: Option<Box<Metadata>>,
    pub(crate) default_rule_set: Option<Box<RuleSet>>,
    pub(crate) override_rule_set: Option<Box<RuleSet>>,
}

/// A configuration as it is stored and served, including members that only later releases know.
pub(crate) type Members = Map<String, Value>;

/// The members that a request may set, besides the level.
pub(crate) const SETTABLE: [&str; 12] = [
    "alias",
    "aliasForDeks",
    "normalize",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    "compatibilityPolicy",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];
/// The compatibility level's name in the topic and in the response to a GET.
pub(crate) const LEVEL: &str = "compatibilityLevel";
/// The compatibility level's name in a PUT and in its response.
pub(crate) const LEVEL_IN_UPDATE: &str = "compatibility";

impl Config {
    /// Parses a registry configuration from the members of a JSON object.
    pub(crate) fn from_members(members: &Members) -> serde_json::Result<Self> {
        Self::deserialize(members)
    }

    /// Returns the policy for JSON Schema compatibility, or `None` if the configured one is
    /// unknown.
    pub(crate) fn policy(&self) -> Option<JsonPolicy> {
        self.compatibility_policy
            .as_ref()
            .map_or(Some(JsonPolicy::default()), |name| name.parse().ok())
    }
}

/// The write mode of a subject, a context or the registry, such as `READWRITE`, `READONLY` or
/// `IMPORT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Read only, whatever the modes of the subjects below.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    /// Registrations bring their own ids and versions, and are not checked.
    Import,
}

impl Mode {
    pub(crate) fn is_read_only(self) -> bool {
        matches!(self, Self::ReadOnly | Self::ReadOnlyOverride)
    }
}
