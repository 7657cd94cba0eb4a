//! The resources and ACL entries that the arguments of `kafka-acls` name.

use std::fmt;

use ottla_base::small_map::SmallMap;
use ottla_node::broker::authorizer::{CLUSTER_OPERATIONS, GROUP_OPERATIONS, TOPIC_OPERATIONS};
use ottla_node::metadata::acls::{
    OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES, named,
};
use ottla_protocol::Str;
use serde::Serialize;

use crate::failure::Refusal;
use crate::options::Options;

/// The code of the filter that matches any resource type, pattern type, operation or permission.
pub(crate) const ANY: i8 = 1;
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DESCRIBE: i8 = 8;
const IDEMPOTENT_WRITE: i8 = 12;
const CREATE_TOKENS: i8 = 13;
const DESCRIBE_TOKENS: i8 = 14;
const TWO_PHASE_COMMIT: i8 = 15;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const DELEGATION_TOKEN: i8 = 6;
const USER: i8 = 7;

const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The options that name resources.
const RESOURCES: [(&str, i8); 5] = [
    ("topic", TOPIC),
    ("group", GROUP),
    ("transactional-id", TRANSACTIONAL_ID),
    ("delegation-token", DELEGATION_TOKEN),
    ("user-principal", USER),
];

/// An error in the command-line arguments of `kafka-acls`.
#[derive(Debug)]
pub(crate) enum Fault {
    /// A usage error, which is printed with the help.
    Usage(String),
    /// An error that is printed like an error from the cluster.
    Refused(Refusal),
}

/// An ACL resource pattern, which selects resources by name or prefix. Its resource type and
/// pattern type are stored as the Kafka protocol's numeric codes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pattern {
    pub resource_type: i8,
    pub name: Option<Str>,
    pub pattern_type: i8,
}

impl Pattern {
    /// The filter that matches all resources.
    pub(crate) const EVERY: Self = Self {
        resource_type: ANY,
        name: None,
        pattern_type: ANY,
    };
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [kind, pattern] = [
            named(&RESOURCE_TYPES, self.resource_type),
            named(&PATTERN_TYPES, self.pattern_type),
        ];
        let name = self.name.as_deref().unwrap_or("<any>");
        write!(
            f,
            "ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})"
        )
    }
}

/// An access control entry: it allows or denies an operation to a principal from a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub principal: Str,
    pub host: Str,
    pub operation: i8,
    pub permission_type: i8,
}

impl Entry {
    /// Formats this ACL entry and its resource `pattern` as one JSON object.
    pub(crate) fn to_json<'a>(&'a self, pattern: &'a Pattern) -> impl Serialize {
        #[derive(Serialize)]
        struct Acl<'a> {
            resource_type: &'a str,
            name: &'a str,
            pattern_type: &'a str,
            principal: &'a str,
            host: &'a str,
            operation: &'a str,
            permission_type: &'a str,
        }
        Acl {
            resource_type: named(&RESOURCE_TYPES, pattern.resource_type),
            name: pattern.name.as_deref().unwrap_or_default(),
            pattern_type: named(&PATTERN_TYPES, pattern.pattern_type),
            principal: &self.principal,
            host: &self.host,
            operation: named(&OPERATIONS, self.operation),
            permission_type: named(&PERMISSION_TYPES, self.permission_type),
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = named(&OPERATIONS, self.operation);
        let permission = named(&PERMISSION_TYPES, self.permission_type);
        let Self {
            principal, host, ..
        } = self;
        write!(
            f,
            "(principal={principal}, host={host}, operation={operation}, permissionType={permission})"
        )
    }
}

/// The ACL entries that a `kafka-acls` command is to add or remove, grouped by resource pattern.
#[derive(Debug)]
pub(crate) struct Wanted(SmallMap<Pattern, Vec<Entry>>);

impl IntoIterator for Wanted {
    type Item = (Pattern, Vec<Entry>);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0
            .iter()
            .map(|(pattern, entries)| (pattern.clone(), entries.clone()))
            .collect::<Vec<_>>()
            .into_iter()
    }
}

impl Wanted {
    /// Works out which ACLs `kafka-acls --add` or `--remove` refers to. Expands shorthand options
    /// such as `--producer` into the ACLs that they stand for.
    pub(crate) fn read(options: &Options) -> Result<Self, Fault> {
        let is_added = options.has("add");
        if is_added && ![LITERAL, PREFIXED].contains(&pattern_type(options)?) {
            let given = options
                .value("resource-pattern-type")
                .unwrap_or_default()
                .to_ascii_uppercase();
            return Err(Fault::Usage(format!(
                "A '--resource-pattern-type' value of '{given}' is not valid when adding acls."
            )));
        }

        let patterns = patterns(options)?;
        if patterns.is_empty() {
            return Err(Fault::Usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group <group> or \
                 --delegation-token <Delegation Token ID>"
                    .into(),
            ));
        }

        let mut wanted = Self(SmallMap::new());
        if !options.has("producer") && !options.has("consumer") {
            let named = options
                .values("operation")
                .map(|name| operation(name.trim()));
            let mut operations: Vec<i8> = named.collect();
            if operations.is_empty() {
                operations.push(ALL);
            }
            let entries = entries(options, &operations)?;
            for pattern in &patterns {
                wanted.add(pattern, &entries);
            }
        }

        let mut give = |role: &str, needs: &[(i8, &[i8])]| {
            if options.has(role) {
                for (resource_type, operations) in needs {
                    let entries = entries(options, operations)?;
                    let of_type = patterns
                        .iter()
                        .filter(|pattern| pattern.resource_type == *resource_type);
                    of_type.for_each(|pattern| wanted.add(pattern, &entries));
                }
            }
            Ok(())
        };
        give(
            "producer",
            &[
                (TOPIC, &[WRITE, DESCRIBE, CREATE]),
                (TRANSACTIONAL_ID, &[WRITE, DESCRIBE]),
            ],
        )?;

        give("idempotent", &[(CLUSTER, &[IDEMPOTENT_WRITE])])?;
        give("consumer", &[(TOPIC, &[READ, DESCRIBE]), (GROUP, &[READ])])?;
        wanted.check()?;
        if is_added && wanted.0.values().any(Vec::is_empty) {
            Err(Fault::Usage(
                "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs."
                    .into(),
            ))
        } else {
            Ok(wanted)
        }
    }

    /// Adds `entries` to the ACLs that the `kafka-acls` command line specifies for the resource
    /// `pattern`, skipping duplicates.
    fn add(&mut self, pattern: &Pattern, entries: &[Entry]) {
        let own = self.0.or_default(pattern.clone());
        own.extend(
            entries
                .iter()
                .filter(|entry| !own.contains(entry))
                .cloned()
                .collect::<Vec<_>>(),
        );
    }

    /// Checks that each requested ACL's operation is valid for its resource type.
    fn check(&self) -> Result<(), Fault> {
        for (pattern, entries) in self.0.iter() {
            let known = operations_of(pattern.resource_type);
            if entries
                .iter()
                .any(|entry| known & 1 << entry.operation == 0)
            {
                let names = (0_i8..)
                    .zip(OPERATIONS)
                    .filter(|(number, _)| known & 1 << number != 0);
                let names = names.map(|(_, name)| name).collect::<Vec<_>>().join(", ");
                let kind = named(&RESOURCE_TYPES, pattern.resource_type);
                return Err(Fault::Usage(format!(
                    "ResourceType {kind} only supports operations [{names}]"
                )));
            }
        }
        Ok(())
    }
}

/// Returns the operations that a resource type supports, with one bit for each operation code.
fn operations_of(resource_type: i8) -> i32 {
    let own = match resource_type {
        TOPIC => TOPIC_OPERATIONS,
        GROUP => GROUP_OPERATIONS,
        CLUSTER => CLUSTER_OPERATIONS,
        TRANSACTIONAL_ID => 1 << WRITE | 1 << DESCRIBE | 1 << TWO_PHASE_COMMIT,
        DELEGATION_TOKEN => 1 << DESCRIBE,
        _ => 1 << CREATE_TOKENS | 1 << DESCRIBE_TOKENS,
    };
    own | 1 << ALL
}

/// Returns the code of an operation such as `DescribeConfigs`, ignoring case; 0 if it is unknown.
fn operation(name: &str) -> i8 {
    let at = OPERATIONS
        .iter()
        .position(|known| known.replace('_', "").eq_ignore_ascii_case(name));
    at.and_then(|at| i8::try_from(at).ok()).unwrap_or_default()
}

/// Parses `--resource-pattern-type` into its protocol code. The default is `LITERAL`.
fn pattern_type(options: &Options) -> Result<i8, Fault> {
    let Some(given) = options.value("resource-pattern-type") else {
        return Ok(LITERAL);
    };
    let at = PATTERN_TYPES
        .iter()
        .skip(1)
        .position(|known| known.eq_ignore_ascii_case(given));
    let number = at
        .and_then(|at| i8::try_from(at).ok())
        .map(|at| at.saturating_add(1));
    number.ok_or_else(|| {
        let sentence = format!("Cannot parse argument '{given}' of option resource-pattern-type");
        Fault::Refused(Refusal::new("OptionArgumentConversionException", sentence))
    })
}

/// Builds the ACL resource patterns from options such as `--topic` and `--cluster`. An empty list
/// means all resources.
pub(crate) fn patterns(options: &Options) -> Result<Vec<Pattern>, Fault> {
    let pattern_type = pattern_type(options)?;
    let mut patterns = Vec::new();
    for (option, resource_type) in RESOURCES {
        let names = options.values(option).map(|name| Some(name.trim().into()));
        patterns.extend(names.map(|name| Pattern {
            resource_type,
            name,
            pattern_type,
        }));
    }

    if pattern_type == LITERAL && (options.has("cluster") || options.has("idempotent")) {
        let name = Some("kafka-cluster".into());
        patterns.push(Pattern {
            resource_type: CLUSTER,
            name,
            pattern_type,
        });
    }
    Ok(patterns)
}

/// Returns the values of an option, each of which must have the form `User:name`.
pub(crate) fn principals(options: &Options, option: &str) -> Result<Vec<String>, Fault> {
    let read = |text: &str| match text.trim() {
        text if text.contains(':') => Ok(text.to_owned()),
        text => {
            let sentence =
                format!("expected a string in format principalType:principalName but got {text}");
            Err(Fault::Refused(Refusal::new(
                "IllegalArgumentException",
                sentence,
            )))
        }
    };
    options.values(option).map(read).collect()
}

/// Builds an entry for each operation, each allowed or denied principal, and each of its hosts.
fn entries(options: &Options, operations: &[i8]) -> Result<Vec<Entry>, Fault> {
    let mut entries = Vec::new();
    for (who, whence, permission_type) in [
        ("allow-principal", "allow-host", ALLOW),
        ("deny-principal", "deny-host", DENY),
    ] {
        let mut hosts: Vec<&str> = options.values(whence).map(str::trim).collect();
        if hosts.is_empty() {
            hosts.push("*");
        }
        for principal in principals(options, who)? {
            for &operation in operations {
                entries.extend(hosts.iter().map(|host| Entry {
                    principal: principal.as_str().into(),
                    host: (*host).into(),
                    operation,
                    permission_type,
                }));
            }
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(line: &str) -> Result<Vec<String>, String> {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let options = Options::parse(&[&super::super::SPECS], &arguments)?;
        let wanted = Wanted::read(&options).map_err(|fault| match fault {
            Fault::Usage(sentence) => sentence,
            Fault::Refused(refusal) => refusal.message,
        })?;
        let lines = |(pattern, entries): (Pattern, Vec<Entry>)| {
            let entry =
                |entry: Entry| format!("{}: {entry}", pattern.name.as_deref().unwrap_or_default());
            entries.into_iter().map(entry).collect::<Vec<_>>()
        };
        Ok(wanted.into_iter().flat_map(lines).collect())
    }

    #[test]
    fn a_role_is_what_it_needs() {
        let needs = wanted(
            "--add --allow-principal User:b --producer --idempotent --consumer --topic t --group g",
        );
        let operations = [
            ("t", "WRITE"),
            ("t", "DESCRIBE"),
            ("t", "CREATE"),
            ("t", "READ"),
            ("g", "READ"),
        ];
        let mut expected: Vec<String> = operations
            .iter()
            .map(|(name, operation)| {
                format!("{name}: (principal=User:b, host=*, operation={operation}, permissionType=ALLOW)")
            })
            .collect();

        expected.push(
            "kafka-cluster: (principal=User:b, host=*, operation=IDEMPOTENT_WRITE, permissionType=ALLOW)"
                .into(),
        );
        assert_eq!(needs, Ok(expected));
    }

    #[test]
    fn what_cannot_be_is_refused() {
        for (line, reason) in [
            (
                "--add --topic t",
                "You must specify one of: --allow-principal, --deny-principal",
            ),
            (
                "--add --allow-principal User:b",
                "You must provide at least one resource",
            ),
            (
                "--add --allow-principal b --topic t",
                "expected a string in format principalType",
            ),
            (
                "--add --allow-principal User:b --group g --operation write",
                "ResourceType GROUP only supports",
            ),
            (
                "--add --allow-principal User:b --topic t --resource-pattern-type any",
                "A '--resource-pattern-type'",
            ),
            (
                "--remove --topic t --resource-pattern-type some",
                "Cannot parse argument 'some'",
            ),
        ] {
            let refused = wanted(line).unwrap_err();
            assert!(refused.starts_with(reason), "{line}: {refused}");
        }
    }
}
