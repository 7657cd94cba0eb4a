//! Chooses the ACLs that the copies of topics get.

use std::collections::BTreeSet;

use ottla_kafka::admin::{Acl, Operation, PatternType, Permission, ResourceType};

const WILDCARD: &str = "*";

/// Translates the source's ACLs for the target. `copy_of` names a topic's copy, if it has one.
///
/// As in Java, these are the ACLs that name a topic literally, without the right to write, which
/// only the mirror may have. Each Allow also takes along every Deny that restricts it.
pub(super) fn translate(source: &[Acl], copy_of: impl Fn(&str) -> Option<String>) -> BTreeSet<Acl> {
    let of_topics = || source.iter().filter(|acl| acl.resource_type == ResourceType::Topic);
    let denials = Vec::from_iter(of_topics().filter(|acl| acl.permission == Permission::Deny));
    let mut translated = BTreeSet::new();
    for acl in of_topics().filter(|acl| acl.pattern_type == PatternType::Literal) {
        let Some(name) = copy_of(&acl.resource_name) else { continue };
        let mut copy = for_topic(acl, &name);
        if acl.permission == Permission::Allow {
            match acl.operation {
                Operation::Write => continue,
                Operation::All => copy.operation = Operation::Read,
                _ => {}
            }
            for &denial in denials.iter().filter(|denial| restricts(denial.operation, copy.operation)) {
                if name == WILDCARD {
                    translated.insert(denial.clone());
                } else if covers(denial, &acl.resource_name) {
                    translated.insert(for_topic(denial, &name));
                }
            }
        }
        translated.insert(copy);
    }
    translated
}

fn for_topic(acl: &Acl, topic: &str) -> Acl {
    let mut copy = acl.clone();
    (copy.resource_name, copy.pattern_type) = (topic.to_owned(), PatternType::Literal);
    copy
}

fn covers(acl: &Acl, topic: &str) -> bool {
    match acl.pattern_type {
        PatternType::Prefixed => topic.starts_with(&acl.resource_name),
        _ => [WILDCARD, topic].contains(&&*acl.resource_name),
    }
}

/// An allowed operation implies the matching kind of Describe.
fn restricts(denied: Operation, allowed: Operation) -> bool {
    let implied =
        if allowed == Operation::AlterConfigs { Operation::DescribeConfigs } else { Operation::Describe };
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
        let denials = [deny(Read, "hr."), deny(Write, "hr."), deny(All, "sales.")].map(Acl::prefixed);
        let source = [&denials[..], &[allow(All, "hr.pay"), allow(Write, "hr.pay")]].concat();
        let translated = translate(&source, |topic| Some(format!("old.{topic}")));
        assert_eq!(translated, [allow(Read, "old.hr.pay"), deny(Read, "old.hr.pay")].into());
    }

    #[test]
    fn a_wildcard_on_either_side_keeps_the_denial() {
        let translated =
            translate(&[allow(Read, "pay"), deny(All, "*")], |topic| Some(format!("old.{topic}")));
        assert!(translated.contains(&deny(All, "old.pay")));
        let source = [allow(Read, "*"), deny(Read, "hr.").prefixed()];
        assert_eq!(translate(&source, |topic| Some(topic.to_owned())), source.into());
    }
}
