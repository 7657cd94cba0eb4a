//! Groups of console consumers, as people start and stop them.

use crate::{Input, Playground};

const AT: &str = "--bootstrap-server localhost:9092";

fn wait(playground: &mut Playground, ms: u64) {
    playground.advance(playground.now_us() + ms * 1_000);
}

fn say(playground: &mut Playground, terminal: u8, text: &str, ms: u64) {
    playground.input(Input::Line {
        terminal,
        text: text.into(),
    });
    wait(playground, ms);
}

/// Returns a terminal's output since its last command.
fn printed(playground: &Playground, terminal: usize) -> Vec<String> {
    let lines = &playground.view().terminals[terminal].lines;
    lines.iter().map(|line| line.text.clone()).collect()
}

fn count(playground: &Playground, terminal: usize, prefix: &str) -> usize {
    printed(playground, terminal)
        .iter()
        .filter(|line| line.starts_with(prefix))
        .count()
}

/// A topic of two partitions, and a producer with keys in terminal 0.
fn with_producer(seed: u64) -> Playground {
    let mut playground = Playground::new(seed);
    (1..=2).for_each(|terminal| playground.input(Input::OpenTerminal { terminal }));
    say(
        &mut playground,
        0,
        &format!("kafka-topics.sh --create --topic exam --partitions 2 {AT}"),
        5_000,
    );

    let properties = "--reader-property parse.key=true --reader-property key.separator=:";
    say(
        &mut playground,
        0,
        &format!("kafka-console-producer.sh --topic exam {properties} {AT}"),
        2_000,
    );
    playground
}

#[test]
fn a_group_knows_its_idle_partitions_too() {
    for apart_ms in [300, 1_000, 2_500] {
        let mut playground = with_producer(apart_ms);
        let consume = format!("kafka-console-consumer.sh --topic exam --group readers {AT}");
        say(
            &mut playground,
            1,
            &format!("{consume} --from-beginning"),
            apart_ms,
        );
        say(
            &mut playground,
            2,
            &format!("{consume} --from-beginning"),
            15_000,
        );

        // One key puts all records into one partition.
        (0..10).for_each(|n| say(&mut playground, 0, &format!("same:early {n}"), 10));
        wait(&mut playground, 2_000);
        (1..=2).for_each(|terminal| playground.input(Input::Interrupt { terminal }));
        wait(&mut playground, 3_000);
        (0..50).for_each(|n| say(&mut playground, 0, &format!("{n}:late {n}"), 10));
        wait(&mut playground, 2_000);
        say(&mut playground, 1, &consume, 10_000);

        let read = count(&playground, 1, "late ");
        assert_eq!(
            read,
            50,
            "{apart_ms} ms apart: {:?}",
            printed(&playground, 1)
        );
    }
}

#[test]
fn partitions_and_topics_that_are_new_are_read_by_consumers_that_run() {
    let mut playground = with_producer(7);
    let often = "--command-property metadata.max.age.ms=1000 --from-beginning";
    say(
        &mut playground,
        1,
        &format!("kafka-console-consumer.sh --include exam.* {often} {AT}"),
        6_000,
    );
    say(&mut playground, 0, "a:first", 2_000);
    assert_eq!(
        count(&playground, 1, "first"),
        1,
        "{:?}",
        printed(&playground, 1)
    );

    say(
        &mut playground,
        2,
        &format!("kafka-topics.sh --alter --topic exam --partitions 9 {AT}"),
        3_000,
    );
    say(
        &mut playground,
        2,
        &format!("kafka-topics.sh --create --topic exam-two {AT}"),
        10_000,
    );

    playground.input(Input::Interrupt { terminal: 0 });
    wait(&mut playground, 1_000);
    let properties = "--reader-property parse.key=true --reader-property key.separator=:";
    say(
        &mut playground,
        0,
        &format!("kafka-console-producer.sh --topic exam {properties} {AT}"),
        2_000,
    );
    (0..30).for_each(|n| say(&mut playground, 0, &format!("{n}:second {n}"), 10));
    say(
        &mut playground,
        2,
        &format!("kafka-console-producer.sh --topic exam-two {AT}"),
        2_000,
    );

    say(&mut playground, 2, "third", 5_000);
    let read = (
        count(&playground, 1, "second "),
        count(&playground, 1, "third"),
    );
    assert_eq!(read, (30, 1), "{:?}", printed(&playground, 1));
}

#[test]
fn consumer_and_share_groups_are_in_the_picture() {
    let mut playground = with_producer(3);
    let modern = "--group new --command-property group.protocol=consumer";
    say(
        &mut playground,
        1,
        &format!("kafka-console-consumer.sh --topic exam {modern} {AT}"),
        1_000,
    );
    say(
        &mut playground,
        2,
        &format!("kafka-console-share-consumer.sh --topic exam --group queue {AT}"),
        15_000,
    );

    say(&mut playground, 0, "a:job", 3_000);
    assert_eq!(
        [1, 2].map(|terminal| count(&playground, terminal, "job")),
        [1, 1]
    );

    let groups = playground.view().groups;
    let seen = groups.iter().map(|it| {
        (
            &*it.id,
            &*it.state,
            &*it.protocol,
            it.members[0].partitions.len(),
        )
    });
    assert_eq!(
        seen.collect::<Vec<_>>(),
        [
            ("new", "Stable", "uniform", 2),
            ("queue", "Stable", "share", 2)
        ]
    );
}

#[test]
fn a_running_share_group_gets_a_record_written_between_two_members() {
    // The seeds give the topics other ids, and so other shards.
    for seed in 1..=3 {
        let mut playground = Playground::with_brokers(seed, 1);
        (1..=2).for_each(|terminal| playground.input(Input::OpenTerminal { terminal }));
        say(&mut playground, 0, "kafka-server-stop.sh", 10_000);
        let start =
            "kafka-server-start.sh -daemon ../config/server-1.properties --override ottla.shards=4";
        say(&mut playground, 0, start, 20_000);

        let shards = playground
            .world
            .hosts()
            .find_map(|(_, host)| Some(host.node()?.shards.len()));
        assert_eq!(shards, Some(4), "{:?}", printed(&playground, 0));

        for topic in ["a", "b"] {
            say(
                &mut playground,
                0,
                &format!("kafka-topics.sh --create --topic {topic} {AT}"),
                5_000,
            );
        }

        let consume = |topic: &str| {
            format!("kafka-console-share-consumer.sh --topic {topic} --group queue {AT}")
        };
        say(&mut playground, 2, &consume("b"), 15_000);
        say(&mut playground, 1, &consume("a"), 15_000);
        playground.input(Input::Interrupt { terminal: 1 });
        wait(&mut playground, 3_000);
        say(
            &mut playground,
            0,
            &format!("kafka-console-producer.sh --topic a {AT}"),
            2_000,
        );

        say(&mut playground, 0, "between", 3_000);
        say(&mut playground, 1, &consume("a"), 15_000);
        assert_eq!(
            count(&playground, 1, "between"),
            1,
            "seed {seed}: {:?}",
            printed(&playground, 1)
        );
    }
}
