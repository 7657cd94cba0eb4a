//! The rules of a data contract. The registry stores and merges them; clients run them.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest as _, Md5};
use ottla_base::tree::IntoTree as _;
use serde::{Deserialize, Serialize};

use crate::content::or_default;
use crate::error::{Code, Error};

/// The data contract rules attached to a schema: its migration, domain and encoding rules.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_at: Option<String>,
}

/// One rule of a schema's data contract. The registry stores it, and clients run it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mode: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<String>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    tags: BTreeSet<String>,
    #[serde(
        deserialize_with = "or_default",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
}

impl RuleSet {
    /// Merges `later` into this rule set. A rule in `later` replaces any existing rule with the
    /// same name.
    pub(crate) fn merged(mut self: Box<Self>, later: Self) -> Box<Self> {
        let lists = [
            (&mut self.migration_rules, later.migration_rules),
            (&mut self.domain_rules, later.domain_rules),
            (&mut self.encoding_rules, later.encoding_rules),
        ];
        for (rules, later) in lists {
            let names: BTreeSet<&str> = later.iter().map(|rule| &*rule.name).into_set();
            rules.retain(|rule| !names.contains(&*rule.name));
            rules.extend(later);
        }
        self.enable_at = later.enable_at.or(self.enable_at);
        self
    }

    /// Returns whether any rule's `type` is `name`.
    pub(crate) fn has_type(&self, name: &str) -> bool {
        self.rules()
            .any(|rule| rule.r#type.as_deref() == Some(name))
    }

    /// Checks that each rule has a unique name, a type, and a mode that its kind of rule allows.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let migrations = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
        let others = ["WRITE", "READ", "WRITEREAD"];
        let mut names = BTreeSet::new();
        for (index, rule) in self.rules().enumerate() {
            let modes = if index < self.migration_rules.len() {
                migrations
            } else {
                others
            };
            let fault = if rule.name.is_empty() || rule.r#type.is_none() {
                "it needs a name and a type".to_owned()
            } else if !names.insert(&rule.name) {
                "another rule has this name".to_owned()
            } else if !modes.contains(&rule.mode.as_deref().unwrap_or("WRITEREAD")) {
                format!("its mode is one of {}", modes.join(", "))
            } else {
                continue;
            };
            return Err(Error::new(
                Code::InvalidRuleSet,
                format!("Invalid rule '{}': {fault}", rule.name),
            ));
        }
        Ok(())
    }

    /// Feeds the rules into the MD5 from which a schema's GUID is computed.
    pub(crate) fn digest(&self, md5: &mut Md5) {
        for rule in self.rules() {
            let kind = rule.kind.as_deref().unwrap_or("TRANSFORM");
            let mode = rule.mode.as_deref().unwrap_or("WRITEREAD");
            let head = [
                Some(&*rule.name),
                rule.doc.as_deref(),
                Some(kind),
                Some(mode),
                rule.r#type.as_deref(),
            ];
            head.into_iter().flatten().for_each(|text| md5.update(text));

            let params = rule.params.iter().flat_map(|(key, value)| [key, value]);
            let tail = [&rule.expr, &rule.on_success, &rule.on_failure]
                .into_iter()
                .flatten();
            for text in rule.tags.iter().chain(params).chain(tail) {
                md5.update(text);
            }
            if rule.disabled {
                md5.update([1]);
            }
        }
        md5.update(self.enable_at.as_deref().unwrap_or_default());
    }

    /// Iterates over the migration, domain and encoding rules, in that order.
    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.migration_rules
            .iter()
            .chain(&self.domain_rules)
            .chain(&self.encoding_rules)
    }
}
