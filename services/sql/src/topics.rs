//! The topics that statements name, and those that they must leave alone.

use ottla_formats::topic::unescape_name;

use crate::syntax::Name;
use crate::{Error, Result};

/// The default of `ksql.service.id`.
pub const SERVICE_ID_DEFAULT: &str = "default_";
/// The command topic keeps all its records.
pub const COMMAND_SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

/// Returns the name of a service's command topic, which is replayed to build the catalogue.
pub fn of_commands(service_id: &str) -> String {
    format!("_ottla-sql-{service_id}_commands")
}

/// Tells whether a topic is internal to the brokers or to a service such as Connect, the schema
/// registry or SQL. Such a topic is listed only on request, and never written or deleted by a
/// statement.
pub fn is_internal(topic: &str) -> bool {
    const NAMES: [&str; 5] = [
        "_schemas",
        "connect-configs",
        "connect-offsets",
        "connect-status",
        "connect-statuses",
    ];

    const PREFIXES: [&str; 6] = [
        "_ottla",
        "_confluent",
        "__confluent",
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
    ];
    NAMES.contains(&topic) || PREFIXES.iter().any(|prefix| topic.starts_with(prefix))
}

/// Checks that SQL statements may change `topic`. They may not change an [internal](is_internal)
/// topic, such as `_schemas`.
pub fn check_writable(topic: &str) -> Result<()> {
    if is_internal(topic) {
        Err(Error::invalid(format!(
            "The topic {topic} is internal: no statement changes it."
        )))
    } else {
        Ok(())
    }
}

/// Finds the topic with the change events of the table that `name` stands for. `shop.orders` is
/// `capture.shop.public.orders` of `ottla capture`, or else `shop.SCHEMA.orders` of Debezium. As in
/// the lake, `shop.sales__orders` names another schema.
pub(crate) fn of_changes<'a>(
    name: &Name,
    topics: impl Iterator<Item = &'a str>,
) -> Result<Option<&'a str>> {
    let Some((database, table)) = name.text.rsplit_once('.') else {
        return Ok(None);
    };
    let is_same = |one: &str, other: &str| one.to_lowercase() == other.to_lowercase();
    // The lowest rank wins.
    let rank = |topic: &'a str| {
        let mut parts = topic.rsplitn(3, '.');
        let [own, schema] = [parts.next()?, parts.next()?].map(unescape_name);
        let prefix = parts.next()?;
        let captured = prefix
            .strip_prefix("capture.")
            .filter(|it| is_same(it, database));
        let is_qualified = is_same(&format!("{schema}__{own}"), table);
        let is_meant = (captured.is_some() || is_same(prefix, database))
            && (is_qualified || is_same(&own, table));
        let is_default = is_qualified || schema == "public";
        is_meant.then(|| ((captured.is_none(), !is_default, own != table), topic))
    };

    let mut found = Vec::from_iter(topics.filter_map(rank));
    found.sort_unstable();
    match found[..] {
        [(first, one), (second, other), ..] if first == second => {
            let sentence = format!(
                "{} may be the table of `{one}` or of `{other}`. Write its name as {database}.SCHEMA__TABLE, in backticks if its case matters.",
                name.text
            );
            Err(Error::invalid(sentence).at(name.span))
        }
        _ => Ok(found.first().map(|(_, topic)| *topic)),
    }
}

/// Finds the topic that a SQL name refers to, preferring an exact match to a case-insensitive one.
/// Fails if several topics match and none matches exactly.
pub fn named<'a>(name: &Name, topics: impl Iterator<Item = &'a str>) -> Result<Option<&'a str>> {
    let similar: Vec<_> = topics
        .filter(|topic| topic.eq_ignore_ascii_case(&name.text))
        .collect();
    match similar.iter().find(|topic| **topic == name.text) {
        None if similar.len() > 1 => {
            let sentence = format!(
                "The topics `{}` differ only in case: name one in backticks.",
                similar.join("`, `")
            );
            Err(Error::invalid(sentence).at(name.span))
        }
        exact => Ok(exact.or(similar.first()).copied()),
    }
}
