//! IncrementalAlterConfigs (KIP-339) and AlterConfigs as functions on a resource's settings.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};

use super::error::ConfigError;
use super::key::{ConfigType, Scope};
use super::table;
use super::value::split_list;

/// An operation of IncrementalAlterConfigs on one key. The numbers are the protocol's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum AlterOp {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

impl AlterOp {
    /// Converts an IncrementalAlterConfigs operation code. Returns `None` for an unknown code,
    /// which makes the request invalid.
    pub(crate) const fn from_id(id: i8) -> Option<Self> {
        match id {
            0 => Some(AlterOp::Set),
            1 => Some(AlterOp::Delete),
            2 => Some(AlterOp::Append),
            3 => Some(AlterOp::Subtract),
            _ => None,
        }
    }

    /// Returns the operation's name as in Kafka's messages.
    pub const fn name(self) -> &'static str {
        match self {
            AlterOp::Set => "SET",
            AlterOp::Delete => "DELETE",
            AlterOp::Append => "APPEND",
            AlterOp::Subtract => "SUBTRACT",
        }
    }
}

/// One operation on one configuration key, as in IncrementalAlterConfigs. DELETE ignores `value`.
/// For other operations, the request handler has already refused a `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    pub name: String,
    pub op: AlterOp,
    pub value: Option<String>,
}

/// The longest value in bytes: the limit of the protocol string in a `ConfigRecord`.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Returns the changes that `alterations` make to `current`, as `(name, new value)` with `None` to
/// remove. They are not validated yet: apply them to a copy and call `validate_…` on it. A broker's
/// keys are returned even when unchanged, so that the broker reloads files such as key stores.
pub fn alter_configs(
    scope: Scope,
    current: &BTreeMap<String, String>,
    alterations: &[Alteration],
) -> Result<Vec<(String, Option<String>)>, ConfigError> {
    let mut changes = Vec::new();
    for Alteration { name, op, value } in alterations {
        let before = current.get(name).cloned();
        let operand = value.as_deref().unwrap_or_default();
        let after = match op {
            AlterOp::Set => value
                .as_deref()
                .map(|text| value_for_set(scope, name, text))
                .transpose()?,
            AlterOp::Delete => None,
            AlterOp::Append | AlterOp::Subtract => {
                Some(alter_list(scope, name, *op, before.as_deref(), operand)?)
            }
        };

        if after
            .as_ref()
            .is_some_and(|text| text.len() > VALUE_BYTES_MAX)
        {
            return Err(ConfigError::Rule(format!(
                "The configuration value cannot be added because it exceeds the maximum value size of \
                 {VALUE_BYTES_MAX} bytes."
            )));
        }

        if after != before || scope == Scope::Broker {
            changes.push((name.clone(), after));
        }
    }
    Ok(changes)
}

/// Returns the value to store when IncrementalAlterConfigs sets the key `name` to `text`.
/// Duplicates are removed from a list.
fn value_for_set(scope: Scope, name: &str, text: &str) -> Result<String, ConfigError> {
    let elements = match table::key(scope, name) {
        Some(key) if key.config_type == ConfigType::List => split_list(text),
        _ => return Ok(text.to_owned()),
    };
    let mut seen = BTreeSet::new();
    let distinct: Vec<&str> = elements
        .iter()
        .map(String::as_str)
        .filter(|element| seen.insert(*element))
        .collect();
    if distinct.len() == elements.len() {
        return Ok(text.to_owned());
    }

    if distinct.contains(&"") {
        return Err(ConfigError::Rule(format!(
            "Configuration '{name}' values must not be empty."
        )));
    }
    Ok(distinct.join(","))
}

/// Applies an APPEND or SUBTRACT operation to a list setting, and returns the new value.
fn alter_list(
    scope: Scope,
    name: &str,
    op: AlterOp,
    before: Option<&str>,
    operand: &str,
) -> Result<String, ConfigError> {
    let key = table::key(scope, name).filter(|key| key.config_type == ConfigType::List);
    let Some(key) = key else {
        let op = op.name();
        return Err(ConfigError::Rule(format!(
            "Can't {op} to key {name} because its type is not LIST."
        )));
    };

    // A list that was never set starts from Kafka's default, not from the broker's.
    let start = before
        .map(str::to_owned)
        .or_else(|| key.default_value().render())
        .unwrap_or_default();
    let mut elements: Vec<&str> = start
        .split(',')
        .map(str::trim)
        .filter(|e| !e.is_empty())
        .collect();
    let operands = operand.split(',').map(str::trim);

    if op == AlterOp::Append {
        let mut seen: BTreeSet<&str> = elements.iter().copied().into_set();
        elements.extend(operands.filter(|element| seen.insert(*element)));
    } else {
        // An operand takes one occurrence away, as in Kafka.
        let mut unwanted: BTreeMap<&str, usize> = BTreeMap::new();
        operands.for_each(|element| *unwanted.entry(element).or_default() += 1);
        elements.retain(|element| {
            unwanted
                .get_mut(element)
                .filter(|count| **count > 0)
                .map(|count| *count -= 1)
                .is_none()
        });
    }
    Ok(elements.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alter(
        current: &[(&str, &str)],
        name: &str,
        op: AlterOp,
        value: &str,
    ) -> Result<Vec<(String, Option<String>)>, ConfigError> {
        let current = current
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        let alteration = Alteration {
            name: name.into(),
            op,
            value: Some(value.into()),
        };
        alter_configs(Scope::Topic, &current, &[alteration])
    }

    fn changed(name: &str, value: Option<&str>) -> Vec<(String, Option<String>)> {
        vec![(name.to_owned(), value.map(str::to_owned))]
    }

    #[test]
    fn set_and_delete() {
        let set = alter(&[], "retention.ms", AlterOp::Set, "5").unwrap();
        assert_eq!(set, changed("retention.ms", Some("5")));
        assert_eq!(
            alter(&[("retention.ms", "5")], "retention.ms", AlterOp::Set, "5").unwrap(),
            []
        );

        let deleted = alter(
            &[("retention.ms", "5")],
            "retention.ms",
            AlterOp::Delete,
            "",
        )
        .unwrap();
        assert_eq!(deleted, changed("retention.ms", None));
        assert_eq!(alter(&[], "retention.ms", AlterOp::Delete, "").unwrap(), []);
    }

    #[test]
    fn append_and_subtract_start_from_the_default() {
        const KEY: &str = "cleanup.policy";
        let appended = alter(&[], KEY, AlterOp::Append, "compact").unwrap();
        assert_eq!(appended, changed(KEY, Some("delete,compact")));
        let subtracted = alter(
            &[(KEY, "delete, compact")],
            KEY,
            AlterOp::Subtract,
            "delete",
        )
        .unwrap();
        assert_eq!(subtracted, changed(KEY, Some("compact")));
        assert_eq!(
            alter(&[], KEY, AlterOp::Subtract, "delete").unwrap(),
            changed(KEY, Some(""))
        );

        let error = alter(&[], "retention.ms", AlterOp::Append, "5").unwrap_err();
        assert_eq!(
            error.to_string(),
            "Can't APPEND to key retention.ms because its type is not LIST."
        );
        assert!(alter(&[], "no.such.key", AlterOp::Subtract, "5").is_err());
    }

    #[test]
    fn a_value_fits_a_record() {
        assert!(alter(&[], KEY, AlterOp::Set, &"x".repeat(32_768)).is_err());
        assert!(alter(&[], KEY, AlterOp::Set, &"x".repeat(32_767)).is_ok());
        const KEY: &str = "follower.replication.throttled.replicas";
    }

    #[test]
    fn what_is_in_a_list_twice_is_kept_once() {
        let set = |value: &str| {
            let value = Some(value.to_owned());
            let alteration = Alteration {
                name: "cleanup.policy".into(),
                op: AlterOp::Set,
                value,
            };
            alter_configs(Scope::Topic, &BTreeMap::new(), &[alteration])
        };
        assert_eq!(
            set("compact, delete,compact").unwrap()[0].1.as_deref(),
            Some("compact,delete")
        );

        assert_eq!(
            set("compact, delete").unwrap()[0].1.as_deref(),
            Some("compact, delete")
        );
        for text in [",", "compact,,"] {
            let refused = set(text).unwrap_err().to_string();
            assert_eq!(
                refused,
                "Configuration 'cleanup.policy' values must not be empty."
            );
        }
    }
}
