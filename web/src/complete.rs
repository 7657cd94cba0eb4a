//! Completion in a terminal: commands, their options, and the names that the cluster knows.

use crate::playground::View;

/// The result of tab completion on a command line: no match, the completed line, or a list of
/// candidates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Completion {
    /// Nothing fits: Tab moves the focus as everywhere else.
    None,
    /// The line with its last word completed (as far as all candidates agree).
    Line(String),
    /// Several fit and agree no further.
    Choices(Vec<String>),
}

const COMMON: &[&str] = &["--bootstrap-server", "--help", "--version"];

const TOOLS: &[(&str, &[&str])] = &[
    (
        "kafka-topics.sh",
        &[
            "--alter",
            "--config",
            "--create",
            "--delete",
            "--describe",
            "--if-exists",
            "--if-not-exists",
            "--list",
            "--partitions",
            "--replication-factor",
            "--topic",
            "--zookeeper",
        ],
    ),
    (
        "kafka-console-producer.sh",
        &[
            "--broker-list",
            "--compression-codec",
            "--producer-property",
            "--property",
            "--request-required-acks",
            "--topic",
        ],
    ),
    (
        "kafka-console-consumer.sh",
        &[
            "--consumer-property",
            "--from-beginning",
            "--group",
            "--isolation-level",
            "--max-messages",
            "--offset",
            "--partition",
            "--property",
            "--timeout-ms",
            "--topic",
        ],
    ),
    (
        "kafka-consumer-groups.sh",
        &[
            "--all-groups",
            "--all-topics",
            "--delete",
            "--delete-offsets",
            "--describe",
            "--dry-run",
            "--execute",
            "--group",
            "--list",
            "--members",
            "--offsets",
            "--reset-offsets",
            "--state",
            "--to-earliest",
            "--to-latest",
            "--to-offset",
            "--topic",
            "--verbose",
        ],
    ),
    (
        "kafka-configs.sh",
        &[
            "--add-config",
            "--all",
            "--alter",
            "--broker",
            "--client",
            "--delete-config",
            "--describe",
            "--entity-default",
            "--entity-name",
            "--entity-type",
            "--group",
            "--topic",
            "--user",
        ],
    ),
    (
        "kafka-get-offsets.sh",
        &["--partitions", "--time", "--topic", "--topic-partitions"],
    ),
    (
        "kafka-log-dirs.sh",
        &["--broker-list", "--describe", "--topic-list"],
    ),
    (
        "kafka-metadata-quorum.sh",
        &["describe", "--replication", "--status"],
    ),
    (
        "kafka-producer-perf-test.sh",
        &[
            "--num-records",
            "--payload-file",
            "--producer-props",
            "--record-size",
            "--throughput",
            "--topic",
        ],
    ),
    (
        "kafka-verifiable-producer.sh",
        &["--acks", "--max-messages", "--throughput", "--topic"],
    ),
    (
        "kafka-leader-election.sh",
        &[
            "--all-topic-partitions",
            "--election-type",
            "--partition",
            "--path-to-json-file",
            "--topic",
        ],
    ),
    (
        "kafka-preferred-replica-election.sh",
        &["--path-to-json-file"],
    ),
    (
        "kafka-reassign-partitions.sh",
        &[
            "--broker-list",
            "--cancel",
            "--execute",
            "--generate",
            "--list",
            "--reassignment-json-file",
            "--topics-to-move-json-file",
            "--verify",
        ],
    ),
    ("kafka-delete-records.sh", &["--offset-json-file"]),
    (
        "kafka-groups.sh",
        &[
            "--consumer",
            "--group-type",
            "--list",
            "--protocol",
            "--share",
            "--streams",
        ],
    ),
    ("kafka-broker-api-versions.sh", &[]),
    (
        "kafka-cluster.sh",
        &["cluster-id", "list-endpoints", "unregister"],
    ),
    (
        "kafka-features.sh",
        &[
            "describe",
            "disable",
            "downgrade",
            "feature-dependencies",
            "upgrade",
            "version-mapping",
        ],
    ),
    (
        "kafka-client-metrics.sh",
        &[
            "--alter",
            "--delete",
            "--describe",
            "--generate-name",
            "--interval",
            "--list",
            "--match",
            "--metrics",
            "--name",
        ],
    ),
    (
        "kafka-consumer-perf-test.sh",
        &[
            "--from-latest",
            "--group",
            "--num-records",
            "--show-detailed-stats",
            "--timeout",
            "--topic",
        ],
    ),
    (
        "kafka-e2e-latency.sh",
        &[
            "--num-records",
            "--producer-acks",
            "--record-size",
            "--topic",
        ],
    ),
    (
        "kafka-verifiable-consumer.sh",
        &[
            "--group-id",
            "--max-messages",
            "--reset-policy",
            "--topic",
            "--verbose",
        ],
    ),
    (
        "kafka-acls.sh",
        &[
            "--add",
            "--allow-principal",
            "--consumer",
            "--group",
            "--list",
            "--operation",
            "--producer",
            "--remove",
            "--topic",
        ],
    ),
    (
        "kafka-console-share-consumer.sh",
        &[
            "--group",
            "--max-messages",
            "--reject",
            "--release",
            "--topic",
        ],
    ),
    (
        "kafka-delegation-tokens.sh",
        &["--create", "--describe", "--expire", "--renew"],
    ),
    (
        "kafka-share-groups.sh",
        &[
            "--delete",
            "--describe",
            "--group",
            "--list",
            "--members",
            "--state",
        ],
    ),
    (
        "kafka-streams-application-reset.sh",
        &["--application-id", "--dry-run", "--input-topics"],
    ),
    (
        "kafka-streams-groups.sh",
        &[
            "--delete",
            "--describe",
            "--group",
            "--list",
            "--members",
            "--state",
        ],
    ),
    (
        "kafka-transactions.sh",
        &[
            "--transactional-id",
            "describe",
            "describe-producers",
            "list",
        ],
    ),
];

const PLAIN: &[&str] = &[
    "cat",
    "clear",
    "connect-distributed.sh",
    "connect-standalone.sh",
    "curl",
    "docker",
    "grep",
    "help",
    "jps",
    "kafka-dump-log.sh",
    "kafka-run-class.sh",
    "kafka-server-start.sh",
    "kafka-server-stop.sh",
    "kafka-storage.sh",
    "kill",
    "ksql",
    "nano",
    "sim",
    "undo",
    "zookeeper-shell.sh",
];

/// Completes the last word of `line`, whose cursor is at its end.
pub fn complete(line: &str, view: &View) -> Completion {
    let start = line.rfind(char::is_whitespace).map_or(0, |index| {
        index + line[index..].chars().next().map_or(1, char::len_utf8)
    });
    let (before, word) = line.split_at(start);
    let command = before.rsplit(['|', ';', '&']).next().unwrap_or(before);
    let mut words: Vec<&str> = command.split_whitespace().collect();
    let candidates = match words.pop() {
        None if word.is_empty() => return Completion::None,
        None => commands(),
        Some("--topic") => view
            .topics
            .iter()
            .filter(|topic| !topic.internal)
            .map(|topic| topic.name.clone())
            .collect(),
        Some("--group") => view.groups.iter().map(|group| group.id.clone()).collect(),
        Some("--bootstrap-server" | "--broker-list") => view
            .brokers
            .iter()
            .map(|broker| format!("localhost:{}", broker.port))
            .collect(),
        Some("kafka-server-stop.sh") => brokers(view, |id| format!("--node-id={id}")),
        Some("-daemon") => brokers(view, |id| {
            format!("/opt/kafka/config/server-{id}.properties")
        }),
        Some("kafka-server-start.sh") => vec!["-daemon".to_owned()],
        Some("kill") => ["-9", "-CONT", "-STOP"].map(str::to_owned).to_vec(),
        Some("-9" | "-CONT" | "-STOP") => {
            let running = view.brokers.iter().filter(|broker| broker.is_running);
            running
                .map(|broker| broker.process_id.to_string())
                .collect()
        }
        Some("--zookeeper") => vec!["zookeeper:2181".to_owned()],
        Some("--property") => [
            "key.separator=:",
            "parse.key=true",
            "print.key=true",
            "print.offset=true",
            "print.partition=true",
        ]
        .map(str::to_owned)
        .to_vec(),
        Some(last) => options(words.first().copied().unwrap_or(last), command),
    };
    complete_word(before, word, candidates)
}

/// Returns one completion candidate for each broker, made from its id by `text`.
fn brokers(view: &View, text: impl Fn(i32) -> String) -> Vec<String> {
    view.brokers.iter().map(|broker| text(broker.id)).collect()
}

/// Returns the names of all tools and shell commands that Tab completion offers.
fn commands() -> Vec<String> {
    TOOLS
        .iter()
        .map(|(name, _)| *name)
        .chain(PLAIN.iter().copied())
        .map(str::to_owned)
        .collect()
}

/// Returns the options of `tool` to offer as completions, leaving out any that `line` already has.
/// `--property` is not left out, since it can be repeated.
fn options(tool: &str, line: &str) -> Vec<String> {
    let base = tool.rsplit('/').next().unwrap_or(tool);
    let base = base.strip_suffix(".sh").unwrap_or(base);
    let Some((_, own)) = TOOLS
        .iter()
        .find(|(name, _)| name.strip_suffix(".sh") == Some(base))
    else {
        return Vec::new();
    };

    own.iter()
        .chain(COMMON)
        .filter(|option| {
            **option == "--property" || !line.split_whitespace().any(|word| word == **option)
        })
        .map(|option| (*option).to_owned())
        .collect()
}

/// Completes `word` to the only matching candidate or to the matches' common prefix, or else lists
/// the matches.
fn complete_word(before: &str, word: &str, candidates: Vec<String>) -> Completion {
    let mut fitting: Vec<String> = candidates
        .into_iter()
        .filter(|candidate| candidate.starts_with(word))
        .collect();
    let Some(first) = fitting.first() else {
        return Completion::None;
    };
    if fitting.len() == 1 {
        return Completion::Line(format!("{before}{first} "));
    }

    let common = fitting
        .iter()
        .skip(1)
        .fold(first.as_str(), |common, other| {
            let shared = common
                .char_indices()
                .zip(other.chars())
                .find(|((_, a), b)| a != b);
            let end = shared.map_or(common.len().min(other.len()), |((index, _), _)| index);
            &common[..end]
        });
    if common.len() > word.len() {
        return Completion::Line(format!("{before}{common}"));
    }
    fitting.dedup();
    Completion::Choices(fitting)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playground::{TopicView, View};

    fn view() -> View {
        let topic = |name: &str| TopicView {
            name: name.into(),
            id: String::new(),
            internal: false,
            partitions: Vec::new(),
        };
        let topics = vec![topic("exam-topic"), topic("exam-끝")];
        View {
            topics,
            ..View::default()
        }
    }

    #[test]
    fn completes_as_far_as_all_agree() {
        let cases = [
            ("kafka-to", Completion::Line("kafka-topics.sh ".into())),
            ("kaf", Completion::Line("kafka-".into())),
            (
                "kafka-server-st",
                Completion::Choices(vec![
                    "kafka-server-start.sh".into(),
                    "kafka-server-stop.sh".into(),
                ]),
            ),
            (
                "kafka-server-start.sh ",
                Completion::Line("kafka-server-start.sh -daemon ".into()),
            ),
            (
                "kafka-topics.sh --cr",
                Completion::Line("kafka-topics.sh --create ".into()),
            ),
            (
                "kafka-topics.sh --create --partitions 3 --topic ex",
                Completion::Line("kafka-topics.sh --create --partitions 3 --topic exam-".into()),
            ),
            (
                "kafka-topics.sh --topic exam-끝",
                Completion::Line("kafka-topics.sh --topic exam-끝 ".into()),
            ),
            (
                "seq 3 | kafka-console-p",
                Completion::Line("seq 3 | kafka-console-producer.sh ".into()),
            ),
            ("nothing --cr", Completion::None),
            ("", Completion::None),
        ];
        for (line, expected) in cases {
            assert_eq!(complete(line, &view()), expected, "{line}");
        }
    }

    #[test]
    fn every_tool_is_known() {
        let known: std::collections::BTreeSet<_> = TOOLS
            .iter()
            .map(|(name, _)| name.trim_end_matches(".sh"))
            .collect();
        assert_eq!(known, ottla_tools::TOOLS.into());
    }

    #[test]
    fn an_option_is_offered_once() {
        let Completion::Choices(choices) = complete("kafka-topics.sh --create --", &view()) else {
            panic!("choices")
        };
        assert!(!choices.contains(&"--create".to_owned()));
        assert!(choices.contains(&"--partitions".to_owned()));
    }
}
