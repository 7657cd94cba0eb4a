//! Tests of a visitor's actions and the views that result.

mod faults;

use super::*;

fn say(playground: &mut Playground, text: &str, seconds: u64) {
    playground.input(Input::Line {
        terminal: 0,
        text: text.into(),
    });
    playground.advance(playground.now_us() + seconds * 1_000_000);
}

fn screen(playground: &Playground) -> String {
    let view = playground.view();
    view.terminals[0]
        .lines
        .iter()
        .map(|line| line.text.clone() + "\n")
        .collect()
}

#[test]
fn a_topic_is_created_and_described_from_the_terminal() {
    let mut playground = Playground::new(1);
    let create = "kafka-topics.sh --create --topic exam-topic --partitions 3 --bootstrap-server localhost:9092";
    say(&mut playground, create, 5);
    assert!(
        screen(&playground).contains("Created topic exam-topic."),
        "{}",
        screen(&playground)
    );

    let view = playground.view();
    let topic = view
        .topics
        .iter()
        .find(|topic| topic.name == "exam-topic")
        .unwrap();
    assert_eq!(topic.partitions.len(), 3);
}

#[test]
fn what_is_typed_into_the_producer_appears_in_the_consumer() {
    let mut playground = Playground::new(2);
    let at = "--topic exam-topic --bootstrap-server localhost:9092";
    say(
        &mut playground,
        &format!("kafka-topics.sh --create {at}"),
        5,
    );
    say(
        &mut playground,
        &format!("kafka-console-producer.sh {at}"),
        3,
    );

    playground.input(Input::OpenTerminal { terminal: 1 });
    let consume = format!("kafka-console-consumer.sh {at} --group readers --from-beginning");
    playground.input(Input::Line {
        terminal: 1,
        text: consume,
    });
    playground.advance(playground.now_us() + 10_000_000);
    say(&mut playground, "커피 주문", 10);

    let view = playground.view();
    let shown: Vec<&str> = view.terminals[1]
        .lines
        .iter()
        .map(|line| line.text.as_str())
        .collect();
    assert!(
        shown.contains(&"커피 주문"),
        "{:?} {}",
        shown,
        screen(&playground)
    );

    let group = view
        .groups
        .iter()
        .find(|group| group.id == "readers")
        .unwrap();
    assert_eq!((group.state.as_str(), group.members.len()), ("Stable", 1));

    let committed: Vec<_> = group
        .offsets
        .iter()
        .map(|offset| (offset.committed, offset.lag))
        .collect();
    assert_eq!(committed, [(1, 0)]);

    playground.input(Input::Interrupt { terminal: 1 });
    playground.advance(playground.now_us() + 5_000_000);
    assert_eq!(playground.view().terminals[1].running, None);
}

#[test]
fn the_same_seed_and_inputs_give_the_same_world() {
    let run = || {
        let mut playground = Playground::new(3);
        say(
            &mut playground,
            "kafka-topics.sh --list --bootstrap-server localhost:9092",
            5,
        );
        say(&mut playground, "ls /opt/kafka/bin", 1);
        (playground.trace_hash(), playground.view())
    };
    assert_eq!(run(), run());
}

/// Offsets and values of the records of a topic's only partition.
fn records(playground: &Playground) -> Vec<(i64, String)> {
    let view = playground.view();
    let topic = view
        .topics
        .iter()
        .find(|topic| topic.name == "exam-topic")
        .unwrap();
    topic.partitions[0]
        .led()
        .unwrap()
        .cells
        .iter()
        .map(|cell| (cell.offset, cell.value.clone()))
        .collect()
}

const PRODUCE: &str = "kafka-console-producer.sh --topic exam-topic --bootstrap-server localhost:9092 \
                       --property parse.key=true --property key.separator=:";

#[test]
fn compaction_takes_cells_away_and_leaves_offsets() {
    let mut playground = Playground::new(4);
    let create = "kafka-topics.sh --create --topic exam-topic --config cleanup.policy=compact \
                  --bootstrap-server localhost:9092";
    say(&mut playground, create, 5);
    say(&mut playground, PRODUCE, 3);
    for line in ["tea:1", "milk:1", "tea:2", "tea:3", "milk:2"] {
        say(&mut playground, line, 0);
    }

    playground.advance(playground.now_us() + 2_000_000);
    assert_eq!(records(&playground).len(), 5);
    // The first record after a while closes the segment of those before.
    playground.advance(playground.now_us() + 5_000_000);
    say(&mut playground, "bread:1", 15);
    let kept = [(3, "3"), (4, "2"), (5, "1")].map(|(offset, value)| (offset, value.to_owned()));
    assert_eq!(records(&playground), kept, "{}", screen(&playground));
}

#[test]
fn retention_takes_cells_away_and_leaves_offsets() {
    let mut playground = Playground::new(5);
    let create = "kafka-topics.sh --create --topic exam-topic --config retention.ms=4000 \
                  --bootstrap-server localhost:9092";
    say(&mut playground, create, 5);
    say(&mut playground, PRODUCE, 3);
    say(&mut playground, "tea:1", 1);
    say(&mut playground, "tea:2", 6);
    say(&mut playground, "tea:3", 3);
    assert_eq!(
        records(&playground),
        [(2, "3".to_owned())],
        "{}",
        screen(&playground)
    );

    let view = playground.view();
    let topic = view
        .topics
        .iter()
        .find(|topic| topic.name == "exam-topic")
        .unwrap();
    let replica = topic.partitions[0].led().unwrap();
    assert_eq!((replica.log_start_offset, replica.log_end_offset), (2, 3));
}

const CREATE: &str = "kafka-topics.sh --create --topic exam-topic --replication-factor 3 --bootstrap-server localhost:9092";
const EVERYBODY: &str = "localhost:9092,localhost:9093,localhost:9094";

fn operate(playground: &mut Playground, broker: i32, operation: Operation, seconds: u64) {
    playground.input(Input::Operate { broker, operation });
    playground.advance(playground.now_us() + seconds * 1_000_000);
}

fn partition(playground: &Playground) -> PartitionView {
    let view = playground.view();
    let topic = view
        .topics
        .iter()
        .find(|topic| topic.name == "exam-topic")
        .unwrap();
    topic.partitions[0].clone()
}

fn isr(playground: &Playground) -> Vec<i32> {
    let mut isr = partition(playground).isr;
    isr.sort_unstable();
    isr
}

fn controller(playground: &Playground) -> i32 {
    let brokers = playground.view().brokers;
    let controllers: Vec<i32> = brokers
        .iter()
        .filter(|broker| broker.controller)
        .map(|broker| broker.id)
        .collect();
    assert_eq!(controllers.len(), 1, "{brokers:?}");
    controllers[0]
}

/// A topic with three replicas, and a producer with `acks=all` that knows all brokers in terminal
/// 0.
fn produced(seed: u64) -> Playground {
    let mut playground = Playground::new(seed);
    say(&mut playground, CREATE, 3);
    let produce = format!(
        "kafka-console-producer.sh --topic exam-topic --producer-property acks=all --bootstrap-server {EVERYBODY}"
    );
    say(&mut playground, &produce, 2);
    say(&mut playground, "one", 3);
    assert_eq!(isr(&playground), [1, 2, 3], "{}", screen(&playground));
    playground
}

fn values(playground: &Playground, broker: i32) -> Vec<String> {
    let partition = partition(playground);
    let replica = partition
        .replicas
        .iter()
        .find(|replica| replica.broker == broker)
        .unwrap();
    replica
        .cells
        .iter()
        .map(|cell| cell.value.clone())
        .collect()
}

#[test]
fn three_brokers_serve_from_the_beginning() {
    let playground = Playground::new(6);
    let view = playground.view();
    let brokers: Vec<(i32, u16, bool)> = view
        .brokers
        .iter()
        .map(|broker| (broker.id, broker.port, broker.is_fenced))
        .collect();
    assert_eq!(
        brokers,
        [(1, 9092, false), (2, 9093, false), (3, 9094, false)]
    );
    controller(&playground);
}

#[test]
fn a_playground_may_have_one_broker() {
    let mut playground = Playground::with_brokers(6, 1);
    say(
        &mut playground,
        "kafka-topics.sh --create --topic exam-topic --bootstrap-server localhost:9092",
        3,
    );
    assert_eq!(
        (controller(&playground), partition(&playground).isr),
        (1, vec![1])
    );
}

#[test]
fn administrators_tools_run_in_the_terminal_and_read_files_that_it_wrote() {
    let mut playground = produced(13);
    playground.input(Input::EndOfInput { terminal: 0 });
    playground.advance(playground.now_us() + 2_000_000);
    let at = "--bootstrap-server localhost:9092";
    let cases = [
        (
            format!("kafka-get-offsets.sh {at} --topic exam-topic"),
            "exam-topic:0:1",
        ),
        (
            format!(
                "kafka-configs.sh {at} --alter --topic exam-topic --add-config retention.ms=60000"
            ),
            "Completed updating config for topic exam-topic.",
        ),
        (
            format!("kafka-configs.sh {at} --describe --topic exam-topic"),
            "retention.ms=60000",
        ),
        (
            format!("kafka-log-dirs.sh {at} --describe --topic-list exam-topic"),
            "\"partition\":\"exam-topic-0\"",
        ),
        (
            format!("kafka-metadata-quorum.sh {at} describe --status"),
            "CurrentVoters:",
        ),
        (format!("kafka-broker-api-versions.sh {at}"), "Produce(0)"),
        (
            format!(
                "kafka-producer-perf-test.sh {at} --topic exam-topic --num-records 100 --record-size 10 --throughput -1"
            ),
            "100 records sent",
        ),
    ];

    for (command, expected) in cases {
        say(&mut playground, "clear", 0);
        say(&mut playground, &command, 5);
        assert!(
            screen(&playground).contains(expected),
            "{command}: {}",
            screen(&playground)
        );
    }

    let plan =
        r#"{"version":1,"partitions":[{"topic":"exam-topic","partition":0,"replicas":[3,1]}]}"#;
    say(&mut playground, &format!("echo '{plan}' > plan.json"), 0);
    say(
        &mut playground,
        &format!("kafka-reassign-partitions.sh {at} --execute --reassignment-json-file plan.json"),
        5,
    );

    let replicas: Vec<i32> = partition(&playground)
        .replicas
        .iter()
        .map(|replica| replica.broker)
        .collect();
    assert_eq!(replicas, [3, 1], "{}", screen(&playground));
}

#[test]
fn output_goes_into_files_and_comes_from_them() {
    let mut playground = Playground::new(14);
    let at = "--topic exam-topic --bootstrap-server localhost:9092";
    say(
        &mut playground,
        &format!("kafka-topics.sh --create {at} > made.txt"),
        3,
    );
    assert!(!screen(&playground).contains("Created topic"));

    for line in [
        "cat made.txt",
        "echo one > lines",
        "echo two >> lines",
        "ls",
    ] {
        say(&mut playground, line, 0);
    }

    assert!(
        screen(&playground).contains("Created topic exam-topic."),
        "{}",
        screen(&playground)
    );
    assert!(
        screen(&playground).contains("kafka-topics.sh\n")
            && screen(&playground).contains("\nlines\nmade.txt\n"),
        "{}",
        screen(&playground)
    );

    say(
        &mut playground,
        &format!("kafka-console-producer.sh {at} < lines"),
        5,
    );
    assert_eq!(
        records(&playground),
        [(0, "one".to_owned()), (1, "two".to_owned())]
    );

    say(&mut playground, "rm lines", 0);
    say(&mut playground, "cat lines", 0);
    assert!(screen(&playground).contains("cat: lines: No such file or directory"));
}

#[test]
fn things_are_looked_at_closely() {
    let playground = produced(18);
    let known = |subject: Subject| {
        playground
            .inspect(&subject)
            .unwrap_or_else(|| panic!("{subject:?}"))
    };
    let topic = || "exam-topic".to_owned();
    let fact = |detail: &Detail, name: &str| {
        detail
            .facts
            .iter()
            .find(|(own, _)| own == name)
            .map(|(_, value)| value.clone())
            .unwrap()
    };

    let record = known(Subject::Record {
        topic: topic(),
        partition: 0,
        offset: 0,
    });
    assert_eq!(
        (fact(&record, "value"), fact(&record, "position")),
        ("one".into(), "0 B, 00000000000000000000.log".into())
    );

    let partition = known(Subject::Partition {
        topic: topic(),
        index: 0,
    });
    assert_eq!(
        (fact(&partition, "ISR"), partition.rows.len()),
        ("{1, 2, 3}".into(), 4)
    );
    assert!(
        partition
            .files
            .iter()
            .any(|file| file.name.ends_with(".log") && file.note == "0–0"),
        "{partition:?}"
    );

    let broker = known(Subject::Broker(1));
    assert!(
        broker.files.iter().any(|file| file.name == "exam-topic-0/"),
        "{broker:?}"
    );
    assert_eq!(broker.commands[0], "sim kill broker 1");
    assert_eq!(playground.inspect(&Subject::Broker(9)), None);
}

#[test]
fn a_consumer_that_takes_its_time_leaves_out_or_repeats_what_it_had_in_hand() {
    let at = "--topic exam-topic --bootstrap-server localhost:9092";
    let mut playground = Playground::new(21);
    say(
        &mut playground,
        "sim consumer --topic exam-topic --commit sometimes",
        1,
    );
    assert!(
        screen(&playground).ends_with("--commit: before or after\n"),
        "{}",
        screen(&playground)
    );

    for (commits, expected) in [("after", "0 1 2 / 2 3 4"), ("before", "0 1 2 / 4 5 6")] {
        let mut playground = Playground::new(21);
        say(
            &mut playground,
            &format!("kafka-topics.sh --create {at}"),
            5,
        );
        say(
            &mut playground,
            &format!("kafka-verifiable-producer.sh {at} --max-messages 9"),
            5,
        );
        playground.input(Input::OpenTerminal { terminal: 1 });

        let consume = format!(
            "sim consumer --topic exam-topic --group slow --work-ms 2000 --commit {commits}"
        );
        let read = |playground: &Playground| {
            let view = playground.view();
            let lines = view.terminals[1]
                .lines
                .iter()
                .filter(|line| line.kind == LineKind::Out);
            lines.map(|line| line.text.clone()).collect::<Vec<_>>()
        };
        let consume_until = |playground: &mut Playground, count: usize| {
            playground.input(Input::Line {
                terminal: 1,
                text: consume.clone(),
            });
            for _ in 0..200 {
                playground.advance(playground.now_us() + 100_000);
                if read(playground).len() == count {
                    // The consumer is processing the next record.
                    playground.advance(playground.now_us() + 500_000);
                    return;
                }
            }

            panic!(
                "{count} are not read: {:?}",
                playground.view().terminals[1].lines
            );
        };

        consume_until(&mut playground, 3);
        say(&mut playground, "pkill -9 -n -f ConsoleConsumer", 1);
        assert_eq!(playground.view().terminals[1].running, None);
        consume_until(&mut playground, 6);
        let read = read(&playground);
        assert_eq!(
            format!("{} / {}", read[..3].join(" "), read[3..].join(" ")),
            expected
        );
    }
}

#[test]
fn what_producers_have_waiting_is_little_as_the_past_is_kept_with_it() {
    for producer in [
        "kafka-producer-perf-test.sh --num-records 100000 --record-size 10 --throughput -1 --command-property batch.size=1",
        "kafka-verifiable-producer.sh --max-messages 100000",
    ] {
        let mut playground = Playground::new(22);
        let at = "--topic exam-topic --bootstrap-server localhost:9092";
        say(
            &mut playground,
            &format!("kafka-topics.sh --create {at}"),
            5,
        );
        say(
            &mut playground,
            "sim delay --from clients --to 1 --ms 300",
            0,
        );

        say(&mut playground, &format!("{producer} {at}"), 2);
        let programs = format!("{:?}", playground.world.programs().collect::<Vec<_>>());
        assert!(
            programs.len() < 5_000_000,
            "{producer}: {} bytes",
            programs.len()
        );
    }
}

#[test]
fn what_is_typed_while_a_program_runs_is_read_when_it_has_ended() {
    let mut playground = Playground::new(2);
    let at = "--topic exam-topic --bootstrap-server localhost:9092";
    say(
        &mut playground,
        &format!("kafka-topics.sh --create {at}"),
        0,
    );
    say(
        &mut playground,
        &format!("kafka-console-producer.sh {at}"),
        0,
    );

    say(&mut playground, "커피 주문", 10);
    assert_eq!(
        records(&playground),
        [(0, "커피 주문".to_owned())],
        "{}",
        screen(&playground)
    );

    playground.input(Input::EndOfInput { terminal: 0 });
    say(
        &mut playground,
        &format!("kafka-console-consumer.sh {at}"),
        5,
    );

    // Ctrl-C drops the lines that were typed ahead.
    say(&mut playground, "cd /opt", 1);
    playground.input(Input::Interrupt { terminal: 0 });
    say(&mut playground, "pwd", 5);
    assert!(
        screen(&playground).ends_with("/opt/kafka/bin\n"),
        "{}",
        screen(&playground)
    );
}

#[test]
fn a_broker_is_started_by_its_file_as_that_is_then() {
    let mut playground = Playground::new(2);
    say(
        &mut playground,
        "cat /opt/kafka/config/server.properties",
        0,
    );
    assert!(
        screen(&playground).contains("\nnode.id=1\nprocess.roles="),
        "{}",
        screen(&playground)
    );

    // Typed lines wait until the editor is closed.
    say(&mut playground, "nano ../config/server-2.properties", 0);
    say(&mut playground, "kafka-server-stop.sh --node-id=2", 10);
    let editor = playground.view().terminals[0].editor.clone().unwrap();
    assert_eq!(editor.path, "/opt/kafka/config/server-2.properties");
    assert!(
        playground
            .view()
            .brokers
            .iter()
            .all(|broker| broker.is_running)
    );

    let text = editor.text.replace("log.roll.ms=5000", "log.roll.ms=soon");
    playground.input(Input::Save {
        terminal: 0,
        text: Some(text.clone()),
    });
    playground.advance(playground.now_us() + 10_000_000);
    say(&mut playground, "docker start kafka-2", 1);

    let line = 1 + text.lines().position(|it| it.ends_with("=soon")).unwrap();
    let refused = format!(
        "server-2.properties:{line}: Invalid value soon for configuration log.roll.ms: Not a number of type LONG"
    );
    assert!(
        screen(&playground).contains(&refused),
        "{}",
        screen(&playground)
    );

    say(&mut playground, "nano ../config/server-2.properties", 0);
    let text = text.replace(
        "log.roll.ms=soon",
        "log.roll.ms=7000\nmessage.max.bytes=2000",
    );
    playground.input(Input::Save {
        terminal: 0,
        text: Some(text),
    });
    say(&mut playground, "docker start kafka-2", 10);

    let describe = "kafka-configs.sh --bootstrap-server localhost:9092 --describe --all --entity-type brokers --entity-name 2";
    say(&mut playground, &format!("{describe} > brokers"), 5);
    say(&mut playground, "cat brokers", 5);
    let shown = "message.max.bytes=2000 sensitive=false synonyms={STATIC_BROKER_CONFIG:message.max.bytes=2000";
    assert!(
        screen(&playground).contains(shown),
        "{}",
        screen(&playground)
    );
}

#[test]
fn a_copy_of_a_file_is_another_broker() {
    let mut playground = Playground::new(2);
    let start = "kafka-server-start.sh -daemon ../config/more.properties";
    say(
        &mut playground,
        "cp ../config/server.properties ../config/more.properties",
        0,
    );
    say(&mut playground, start, 1);
    assert!(
        screen(&playground).contains("Kafka is running already"),
        "{}",
        screen(&playground)
    );

    say(&mut playground, &format!("{start} --override node.id=4"), 1);
    assert!(
        screen(&playground).ends_with("Address already in use by broker 1\n"),
        "{}",
        screen(&playground)
    );

    let ports = "--override listeners=PLAINTEXT://localhost:9099 --override process.roles=broker";
    say(
        &mut playground,
        &format!("{start} --override node.id=4 {ports}"),
        10,
    );

    let view = playground.view();
    assert!(
        view.brokers
            .iter()
            .any(|broker| broker.id == 4 && broker.is_running),
        "{}",
        screen(&playground)
    );

    say(&mut playground, "jps -m", 0);
    assert!(
        screen(&playground).contains("401 Kafka /opt/kafka/config/more.properties"),
        "{}",
        screen(&playground)
    );
}

#[test]
fn znodes_are_looked_at_and_written() {
    let mut playground = Playground::new(2);
    say(
        &mut playground,
        "kafka-topics.sh --create --topic exam-topic --bootstrap-server localhost:9092",
        3,
    );
    say(
        &mut playground,
        "zookeeper-shell.sh localhost:2181 ls /brokers/ids",
        8,
    );
    assert!(
        screen(&playground).ends_with("[1, 2, 3]\n"),
        "{}",
        screen(&playground)
    );

    say(&mut playground, "zookeeper-shell.sh localhost:2183", 5);
    say(&mut playground, "ls /brokers/topics", 1);
    assert!(
        screen(&playground).contains("exam-topic"),
        "{}",
        screen(&playground)
    );

    say(&mut playground, "create -e /mine 커피", 1);
    say(&mut playground, "get /mine", 1);
    assert!(
        screen(&playground).ends_with("커피\n"),
        "{}",
        screen(&playground)
    );

    say(&mut playground, "quit", 2);
    say(
        &mut playground,
        "zookeeper-shell.sh localhost:2182 get /mine",
        5,
    );
    assert!(
        screen(&playground).ends_with("Node does not exist: /mine\n"),
        "{}",
        screen(&playground)
    );
    assert!(
        playground
            .history()
            .frames
            .iter()
            .all(|said| said.flight.api != "Produce")
    );

    // The port of old notes leads to the brokers as before.
    say(
        &mut playground,
        "kafka-topics.sh --list --zookeeper localhost:2181",
        15,
    );
    assert!(
        screen(&playground).ends_with("exam-topic\n"),
        "{}",
        screen(&playground)
    );
}

#[test]
fn disks_are_looked_at_and_formatted() {
    let mut playground = Playground::new(2);
    say(
        &mut playground,
        "kafka-storage.sh info -c config/server.properties",
        0,
    );
    assert!(
        screen(&playground).contains("Found log directory:\n  /tmp/kafka-logs"),
        "{}",
        screen(&playground)
    );

    let format = "kafka-storage.sh format --no-initial-controllers -t MkU3OEVBNTcwNTJENDM2Qg -c";
    say(
        &mut playground,
        &format!("{format} config/server.properties"),
        0,
    );
    assert!(screen(&playground).ends_with("formatted already.\n"));

    say(&mut playground, "kafka-server-stop.sh --node-id=1", 5);
    say(
        &mut playground,
        &format!("{format} config/server.properties"),
        0,
    );

    let refused = "Invalid cluster.id in: /tmp/kafka-logs/meta.properties. Expected MkU3OEVBNTcwNTJENDM2Qg, but read ";
    assert!(
        screen(&playground).contains(refused),
        "{}",
        screen(&playground)
    );

    let mut written = produced(16);
    written.input(Input::EndOfInput { terminal: 0 });
    say(&mut written, "", 3);
    say(
        &mut written,
        "kafka-dump-log.sh --print-data-log --files /tmp/kafka-logs/exam-topic-0/00000000000000000000.log",
        0,
    );
    assert!(
        screen(&written).contains(" payload: one\n"),
        "{}",
        screen(&written)
    );

    // A broker of another cluster is formatted, and is not let in.
    let other = "process.roles=broker\\nlisteners=PLAINTEXT://localhost:9095\\ncontroller.listener.names=CONTROLLER\\ncontroller.quorum.bootstrap.servers=localhost:19093";
    say(
        &mut playground,
        &format!("echo -e 'node.id=4\\n{other}' > other"),
        0,
    );
    say(&mut playground, &format!("{format} other"), 0);
    assert!(
        screen(&playground).ends_with("with metadata.version 4.4-IV2.\n"),
        "{}",
        screen(&playground)
    );

    assert!(
        playground
            .view()
            .brokers
            .iter()
            .any(|broker| broker.id == 4 && !broker.is_running)
    );

    say(&mut playground, "kafka-server-start.sh -daemon other", 10);
    assert!(
        playground
            .view()
            .brokers
            .iter()
            .any(|broker| broker.id == 4 && broker.is_fenced),
        "{}",
        screen(&playground)
    );

    // Formatting sets up no more machines than starting does.
    for id in 5..=10 {
        say(
            &mut playground,
            &format!("echo -e 'node.id={id}\\n{other}' > further"),
            0,
        );
        say(&mut playground, &format!("{format} further"), 0);
    }

    assert!(
        screen(&playground).ends_with("9 brokers are enough\n"),
        "{}",
        screen(&playground)
    );
    assert_eq!(playground.view().brokers.len(), 9);
}
