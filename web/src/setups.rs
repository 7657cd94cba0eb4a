//! The scenarios: lines that are typed into a world before the visitor sees it.

use crate::i18n::{Lang, Text, shared, t};
use crate::playground::{NodeLayout, View};

/// Returns the nodes for the scenario that has these lines. The controller is none of the brokers,
/// so any of them may stop. Only [`Setup::Acks`] has three brokers that are controllers too: its
/// paused followers stay in the ISR because they stall the quorum.
pub fn scenario_nodes(lines: &[String]) -> NodeLayout {
    if lines == Setup::Acks.lines() {
        NodeLayout::Combined(3)
    } else {
        NodeLayout::Separate(3)
    }
}

/// A ready-made playground scenario, such as a consumer group or a Streams application. The page
/// opens with the default variant.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Setup {
    #[default]
    Group,
    Nothing,
    Slow,
    Down,
    More,
    Streams,
    /// `acks=1` against `acks=all`. The page's header does not offer it, so [`Setup::ALL`]
    /// lacks it.
    Acks,
}

impl Setup {
    pub const ALL: [Setup; 6] = [
        Setup::Group,
        Setup::Nothing,
        Setup::Slow,
        Setup::Down,
        Setup::More,
        Setup::Streams,
    ];

    /// The topic of the world that the page opens with.
    pub const FIRST_TOPIC: &str = "orders";

    /// Returns the scenario's name in the URL.
    pub fn tag(self) -> &'static str {
        match self {
            Setup::Group => "group",
            Setup::Nothing => "empty",
            Setup::Slow => "slow",
            Setup::Down => "down",
            Setup::More => "five",
            Setup::Streams => "streams",
            Setup::Acks => "acks",
        }
    }

    /// Finds a playground scenario by its name in the URL.
    pub fn from_tag(tag: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .chain([Setup::Acks])
            .find(|setup| setup.tag() == tag)
    }

    /// Returns the translatable title of this preset playground scenario.
    pub fn name(self) -> Text {
        match self {
            Setup::Group => t("컨슈머 그룹", "Consumer group"),
            Setup::Nothing => t("빈 클러스터", "Empty cluster"),
            Setup::Slow => t("느린 팔로워", "Slow follower"),
            Setup::Down => t("브로커 장애", "Broker down"),
            Setup::More => t("브로커 다섯 대", "Five brokers"),
            Setup::Streams => t("단어 세기", "Word count"),
            Setup::Acks => t("acks=1 vs acks=all", "acks=1 vs acks=all"),
        }
    }

    /// Returns the terminal lines that set the scenario up for a page in `lang`. For Korean, the
    /// word count example gets Korean words.
    pub fn lines_in(self, lang: Lang) -> Vec<String> {
        let ending = |line: &str| {
            if lang == Lang::Ko && line.ends_with("--words") {
                "=ko"
            } else {
                ""
            }
        };
        self.lines()
            .iter()
            .map(|line| format!("{line}{}", ending(line)))
            .collect()
    }

    /// Returns the shell commands that set up this playground scenario. A line `#N` switches to
    /// terminal N. So that a visitor can still follow the getting-started guide, the commands leave
    /// terminal 1 free and do not create the guide's topic.
    pub fn lines(self) -> &'static [&'static str] {
        match self {
            Setup::Group => &[
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replica-assignment 1:2:3,2:3:1,3:1:2 --topic orders",
                "clear",
                "#2",
                "sim producer --topic orders --rate 2",
                "#3",
                "kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic orders --group order-group --command-property client.id=c1",
                "#4",
                "kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic orders --group order-group --command-property client.id=c2",
            ],
            Setup::Nothing => &[],
            Setup::Streams => &[
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 3 --partitions 2 --topic orders",
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 3 --partitions 2 --topic order-counts",
                "clear",
                "#2",
                "sim producer --topic orders --rate 1 --words",
                "#3",
                "sim streams count --from orders --to order-counts --config replication.factor=3",
                "#4",
                "sim streams count --from orders --to order-counts --config replication.factor=3",
                "+3",
            ],
            // Each line has three seconds, so all three terminals sleep when the visitor comes.
            Setup::Acks => &[
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replica-assignment 1:2:3 --topic acks-1",
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replica-assignment 1:2:3 --topic acks-all",
                "clear",
                "#2",
                "sleep 12; echo paid | kafka-console-producer.sh --bootstrap-server localhost:9092 --topic acks-1 --command-property acks=1",
                "#3",
                // A producer id would have to come from a controller, and those are paused too.
                "sleep 9; echo paid | kafka-console-producer.sh --bootstrap-server localhost:9092 --topic acks-all --command-property acks=all --command-property enable.idempotence=false --command-property retries=1000 --request-timeout-ms 30000",
                "#1",
                "sleep 3.5; docker pause kafka-2; docker pause kafka-3; sleep 6; docker kill kafka-1; sleep 2; docker unpause kafka-2; docker unpause kafka-3",
            ],
            Setup::Slow => &[
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replica-assignment 1:2:3 --topic safe-topic",
                "sim delay --from 1 --to 3 --ms 600",
                "#2",
                "kafka-verifiable-producer.sh --bootstrap-server localhost:9092 --topic safe-topic --throughput 5 --acks -1",
            ],
            Setup::Down => &[
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 3 --partitions 3 --topic exam-topic",
                "sim producer --topic exam-topic --rate 6",
                "^C",
                "clear",
                "docker kill kafka-2",
            ],
            Setup::More => &[
                "sim add broker",
                "sim add broker",
                "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 3 --partitions 5 --topic exam-topic",
                "sim producer --topic exam-topic --rate 6",
                "^C",
                "clear",
            ],
        }
    }
}

/// Returns the caption and its explanation for the current point of the [`Setup::Acks`] scenario:
/// at the start, after the write, after the leader is killed, or at the end.
pub fn acks_story(view: &View) -> (Text, Text) {
    let log = |name: &str| {
        view.topics
            .iter()
            .find(|topic| topic.name == name)?
            .partitions
            .first()?
            .led()
    };
    let (end, committed) =
        log("acks-all").map_or((0, 0), |log| (log.log_end_offset, log.high_watermark));
    match view.brokers.first() {
        _ if committed > 0 && !view.losses.is_empty() => (
            shared::ACKS_END,
            t(
                "acks=all은 새 리더에 재전송해서 지켰습니다",
                "acks=all retried, and the new leader has it",
            ),
        ),
        Some(leader) if !leader.is_running => (
            shared::ACKS_KILLED,
            t(
                "ack를 못 받은 프로듀서만 재전송합니다",
                "only the producer without an ack retries",
            ),
        ),
        _ if end > 0 => (
            shared::ACKS_WRITTEN,
            t(
                "acks=1은 ack를 받고, acks=all은 기다립니다",
                "acks=1 gets its ack, acks=all waits",
            ),
        ),
        _ => (
            shared::ACKS_BEGIN,
            t(
                "두 프로듀서가 \"paid\"를 보냅니다",
                "two producers are about to send \"paid\"",
            ),
        ),
    }
}

/// Chooses the broker to kill: one that leads a partition, and is not the active controller.
pub fn victim(view: &View) -> Option<i32> {
    let topics = view.topics.iter().filter(|topic| !topic.internal);
    let partitions = topics.flat_map(|topic| &topic.partitions);
    let leads = |id: i32| partitions.clone().any(|partition| partition.leader == id);
    let mut brokers = view
        .brokers
        .iter()
        .filter(|broker| broker.is_running && !broker.controller);
    brokers
        .rfind(|broker| leads(broker.id))
        .map(|broker| broker.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::playground::{Input, Session, type_lines};

    fn world(setup: Setup, seed: u64) -> Session {
        let lines: Vec<String> = setup.lines().iter().copied().map(str::to_owned).collect();
        let mut session = Session::with_nodes(seed, scenario_nodes(&lines));
        type_lines(&mut session, &lines);
        session
    }

    #[test]
    fn the_page_opens_with_a_cluster_that_lives_and_survives_a_death() {
        for seed in [1, 7] {
            let mut session = world(Setup::default(), seed);
            let view = session.view();
            assert!(view.terminals[0].running.is_none() && view.terminals[0].lines.is_empty());
            assert!(
                view.terminals[1..]
                    .iter()
                    .all(|terminal| terminal.running.is_some())
            );
            assert_eq!(
                (view.groups[0].state.as_str(), view.groups[0].members.len()),
                ("Stable", 2)
            );

            let victim = victim(&view).expect("somebody leads who is not the controller");
            let process = view
                .brokers
                .iter()
                .find(|broker| broker.id == victim)
                .unwrap()
                .process_id;
            session.input(Input::Line {
                terminal: 0,
                text: format!("kill -9 {process}"),
            });
            session.advance(session.now_us() + 15_000_000);

            let after = session.view();
            let topic = after.topics.iter().find(|topic| !topic.internal).unwrap();
            assert!(
                topic
                    .partitions
                    .iter()
                    .all(|one| one.leader > 0 && one.leader != victim),
                "{topic:?}"
            );
        }
    }

    #[test]
    fn every_start_runs_its_commands() {
        for setup in Setup::ALL {
            assert_eq!(Setup::from_tag(setup.tag()), Some(setup));
            let view = world(setup, 1).view();
            let broken = view
                .terminals
                .iter()
                .find(|terminal| terminal.exit_code.is_some_and(|code| code != 0));
            assert!(broken.is_none(), "{setup:?}: {broken:?}");
        }
    }
}
