//! The names of clients, which are the same in the picture, the caption and the list of programs.

use crate::draw::shorten;
use crate::i18n::{Lang, t};
use crate::playground::{ClientView, View};

/// Tells whether the client produces records: it is a Streams instance, or its program's name
/// contains `producer`.
pub fn writes(client: &ClientView) -> bool {
    client.instance.is_some() || client.program.contains("producer")
}

/// Tells whether the client is a consumer, judging by its program's name. The admin tool
/// `kafka-consumer-groups` does not count.
pub fn reads(client: &ClientView) -> bool {
    !writes(client)
        && client.program.contains("consumer")
        && client.program != "kafka-consumer-groups"
}

/// Returns a client's short display name, such as `producer`. Members of groups are `c1`, `c2` and
/// so on, in the order of their terminals.
pub fn name(view: &View, client: &ClientView) -> String {
    let mut members = view
        .clients
        .iter()
        .filter(|other| reads(other) && other.group.is_some());
    match members.position(|other| other.terminal == client.terminal) {
        Some(at) => format!("c{}", at + 1),
        None if client.instance.is_some() => shorten(&client.program, 22),
        None if writes(client) => "producer".to_owned(),
        None if reads(client) => "consumer".to_owned(),
        None => client
            .program
            .strip_prefix("kafka-")
            .unwrap_or(&client.program)
            .to_owned(),
    }
}

/// Translates the words `producer` and `consumer` in a space-separated list of client names into
/// the page's language.
pub fn translated(lang: Lang, names: &str) -> String {
    let word = |word| match word {
        "producer" => lang.pick("프로듀서", "producer"),
        "consumer" => lang.pick("컨슈머", "consumer"),
        other => other,
    };
    names.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Formats the names of a topic's producers and then its consumers as one line, such as `producer →
/// c1 c2`.
pub fn of_topic(view: &View, topic: &str) -> String {
    let names = |does: fn(&ClientView) -> bool| {
        let users = view
            .clients
            .iter()
            .filter(|client| does(client) && client.topic.as_deref() == Some(topic));
        let mut names: Vec<_> = users.map(|client| name(view, client)).collect();
        names.dedup();
        names.join(" ")
    };
    match (names(writes), names(reads)) {
        (writers, readers) if writers.is_empty() && readers.is_empty() => String::new(),
        (writers, readers) => format!("{writers} → {readers}"),
    }
}

/// Returns the short status shown after a client's name, such as its rate, its partitions or its
/// terminal.
pub fn doing(lang: Lang, client: &ClientView) -> String {
    if let Some(number) = client.instance {
        return format!("{} {number}", lang.pick("인스턴스", "instance"));
    }

    let partitions: Vec<_> = client
        .positions
        .iter()
        .map(|at| format!("P{}", at.partition))
        .collect();
    match (client.rate, &client.group) {
        (Some(rate), _) => lang.fill(t("초당 {0}개", "{0} a second"), &[&rate]),
        _ if !["kafka-console-consumer", "python-consumer"].contains(&&*client.program) => {
            lang.terminal(client.terminal)
        }
        (_, None) => lang.fill(t("그룹 없음", "no group"), &[]),
        _ if partitions.is_empty() => lang.fill(t("맡은 파티션 없음", "idle"), &[]),
        _ => shorten(&partitions.join(" "), 13),
    }
}
