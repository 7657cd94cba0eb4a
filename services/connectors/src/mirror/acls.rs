//! Selects and translates the ACLs of replicated topics.

use std::collections::BTreeSet;

use ottla_kafka::admin::{Acl, Operation, PatternType, Permission, ResourceType};

const WILDCARD: &str = "*";

/// Translates the source's ACLs for the target. `copy_of` returns a topic's remote name, if any.
///
/// As in Java, literal topic ACLs are copied, except for the permission to write, which only the
/// mirror may have. Each Allow brings along every Deny that restricts it. A wildcard Allow becomes
/// one for each of `topics`, so that it exposes none of the target's own topics.
pub(super) fn translate(
    source: &[Acl],
    topics: &[&str],
    copy_of: impl Fn(&str) -> Option<String>,
) -> BTreeSet<Acl> {
    let of_topics = || {
        source
            .iter()
            .filter(|acl| acl.resource_type == ResourceType::Topic)
    };
    let denials = Vec::from_iter(of_topics().filter(|acl| acl.permission == Permission::Deny));
    let mut translated = BTreeSet::new();

    // Always copy denials of reading: the target may allow it by its own ACLs, or to everyone.
    for denial in denials
        .iter()
        .filter(|denial| restricts(denial.operation, Operation::Read))
    {
        let covered = topics.iter().filter(|topic| covers(denial, topic));
        translated.extend(covered.filter_map(|topic| Some(for_topic(denial, &copy_of(topic)?))));
    }

    let keeps_wildcard = copy_of(WILDCARD).is_some_and(|name| name == WILDCARD);
    let named = of_topics()
        .filter(|acl| acl.pattern_type == PatternType::Literal)
        .flat_map(|acl| {
            let is_for_all = keeps_wildcard
                && acl.resource_name == WILDCARD
                && acl.permission == Permission::Allow;
            let topics = if is_for_all {
                topics.to_vec()
            } else {
                vec![&*acl.resource_name]
            };
            topics.into_iter().map(move |topic| (acl, topic))
        });

    for (acl, topic) in named {
        let Some(name) = copy_of(topic) else { continue };
        let mut copy = for_topic(acl, &name);
        if acl.permission == Permission::Allow {
            match acl.operation {
                // The target may have a topic of its own under that name.
                _ if name == topic && !topics.contains(&topic) => continue,
                Operation::Write => continue,
                Operation::All => copy.operation = Operation::Read,
                _ => {}
            }
            let restricting = denials.iter().filter(|denial| {
                restricts(denial.operation, copy.operation) && covers(denial, topic)
            });
            translated.extend(restricting.map(|denial| for_topic(denial, &name)));
        }
        translated.insert(copy);
    }
    translated
}

/// Returns a Deny ACL on `topic` for a dummy user. It keeps the topic from having no ACL, which
/// would open it to everyone under `allow.everyone.if.no.acl.found`.
pub(super) fn placeholder(topic: &str) -> Acl {
    Acl::deny(
        "User:mm2-placeholder",
        Operation::Read,
        ResourceType::Topic,
        topic,
    )
}

/// Builds the record key under which MirrorMaker remembers that it copied `acl` from the cluster
/// `source_alias`. The record goes to an internal topic of the target cluster. The ACL's enums
/// appear as their Kafka protocol codes.
pub(super) fn copied_acl_key(source_alias: &str, acl: &Acl) -> String {
    let codes = [
        acl.resource_type as i8,
        acl.pattern_type as i8,
        acl.operation as i8,
        acl.permission as i8,
    ];
    format!(
        "v1 acl {source_alias} {}",
        serde_json::json!([acl.resource_name, acl.principal, acl.host, codes])
    )
}

/// Copies the ACL, with `topic` as its literal resource name.
fn for_topic(acl: &Acl, topic: &str) -> Acl {
    let mut copy = acl.clone();
    copy.resource_name = topic.to_owned();
    copy.pattern_type = PatternType::Literal;
    copy
}

/// Returns whether the ACL's resource pattern matches the topic's name.
fn covers(acl: &Acl, topic: &str) -> bool {
    match acl.pattern_type {
        PatternType::Prefixed => topic.starts_with(&acl.resource_name),
        _ => [WILDCARD, topic].contains(&&*acl.resource_name),
    }
}

/// Returns whether a Deny ACL for `denied` overrides any part of an Allow ACL for `allowed`. That
/// includes the Describe or DescribeConfigs permission that `allowed` implies.
fn restricts(denied: Operation, allowed: Operation) -> bool {
    let implied = if allowed == Operation::AlterConfigs {
        Operation::DescribeConfigs
    } else {
        Operation::Describe
    };
    [Operation::All, allowed, implied].contains(&denied)
}

#[cfg(test)]
mod tests {
    use Operation::{All, Read, Write};

    use super::*;

    fn allow(operation: Operation, topic: &str) -> Acl {
        Acl::allow("User:*", operation, ResourceType::Topic, topic)
    }

    fn deny(operation: Operation, topic: &str) -> Acl {
        Acl::deny("User:intern", operation, ResourceType::Topic, topic)
    }

    #[test]
    fn an_allow_takes_along_each_deny_that_restricts_it() {
        let denials =
            [deny(Read, "hr."), deny(Write, "hr."), deny(All, "sales.")].map(Acl::prefixed);
        let source = [
            &denials[..],
            &[allow(All, "hr.pay"), allow(Write, "hr.pay")],
        ]
        .concat();
        let translated = translate(&source, &[], |topic| Some(format!("old.{topic}")));
        assert_eq!(
            translated,
            [allow(Read, "old.hr.pay"), deny(Read, "old.hr.pay")].into()
        );
    }

    #[test]
    fn a_wildcard_on_either_side_keeps_the_denial() {
        let translated = translate(&[allow(Read, "pay"), deny(All, "*")], &[], |topic| {
            Some(format!("old.{topic}"))
        });
        assert!(translated.contains(&deny(All, "old.pay")));
        let source = [allow(Read, "*"), deny(Read, "hr.").prefixed()];
        let expected = [
            allow(Read, "hr.pay"),
            deny(Read, "hr.pay"),
            allow(Read, "sales"),
        ];
        assert_eq!(
            translate(&source, &["hr.pay", "sales"], |topic| Some(
                topic.to_owned()
            )),
            expected.into()
        );
    }
}
