//! Instances that come, go and fail.

use std::sync::mpsc::channel;

use ottla_streams::*;

use crate::applications::site::{shared, start, until};

fn counting(topic: &str) -> Topology {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>(topic)
        .group_by_key()
        .materialized("counts")
        .count();
    builder.build()
}

fn counts(stores: state::Stores<'_>) -> Vec<(String, i64)> {
    stores
        .key_value("counts")
        .and_then(|store| store.range(..))
        .unwrap_or_default()
}

#[test]
#[ignore = "takes long on real servers"]
fn queries_find_a_keys_host_and_a_standby_takes_over() {
    for site in shared() {
        site.create(&["moving"], 2);
        site.write("moving", &["a=", "b=", "c=", "d=", "e=", "f="]);
        let instances = ["0", "1"].map(|name| {
            start(
                counting("moving"),
                &site
                    .config("moving", name)
                    .set("application.server", format!("{name}:80")),
            )
        });
        let has_both_roles = |it: &KafkaStreams| {
            [Role::Active, Role::Standby]
                .iter()
                .all(|role| it.tasks().values().any(|its| its == role))
        };
        until(|| {
            instances
                .iter()
                .all(|it| has_both_roles(it) && counts(it.stores().stale()).len() == 6)
        });

        for (key, _) in counts(instances[0].stores().stale()) {
            until(|| {
                let KeyHosts {
                    active: Some(active),
                    standbys,
                    ..
                } = instances[0].hosts_of("counts", &key).unwrap()
                else {
                    return false;
                };
                let has_it = |at: usize| counts(instances[at].stores()).contains(&(key.clone(), 1));
                let at = active.host.parse().unwrap();
                has_it(at) && !has_it(1 - at) && standbys.len() == 1
            });
        }

        let [first, second] = instances;
        first.close().unwrap();
        until(|| counts(second.stores()).len() == 6);
        second.close().unwrap();
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn only_a_new_directory_is_restored() {
    for site in shared() {
        site.create(&["kept"], 1);
        let restores = |directory, count| {
            site.write("kept", &["a="]);
            // Only `close` commits the new count.
            let (sender, events) = channel();
            let config = site
                .config("kept", directory)
                .set("processing.guarantee", "at_least_once")
                .set("commit.interval.ms", 600_000);
            let streams = KafkaStreams::start(counting("kept"), &config, move |event| {
                _ = sender.send(event);
            })
            .unwrap();
            until(|| counts(streams.stores()) == [("a".to_owned(), count)]);
            streams.close().unwrap();
            events
                .try_iter()
                .any(|event| matches!(event, Event::Restoring { offset, end, .. } if offset == end))
        };
        assert_eq!(
            [restores("a", 1), restores("a", 2), restores("b", 3)],
            [false, false, true]
        );
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn broken_copartitioning_names_both_topics() {
    for site in shared() {
        site.create(&["two"], 2);
        site.create(&["three"], 3);
        let builder = StreamsBuilder::new();
        builder
            .stream::<String, i64>("two")
            .join_table(&builder.table::<_, i64>("three"), |a, b| a + b)
            .to("sums");
        let error = start(builder.build(), &site.config("misfit", "a"))
            .wait()
            .unwrap_err();
        assert!(error.to_string().contains("three=3, two=2"), "{error}");
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_panic_ends_the_instance_and_aborts_its_output() {
    for site in shared() {
        site.create(&["risky", "safe"], 1);
        site.write("risky", &["one", "two", "boom"]);
        let config = site
            .config("risky", "a")
            .set("processing.guarantee", "exactly_once_v2")
            .set("num.stream.threads", 2);
        let copying = |fatal: &'static str| {
            let builder = StreamsBuilder::new();
            builder
                .stream::<(), String>("risky")
                .peek(move |_, word| assert_ne!(word, fatal))
                .to("safe");
            start(builder.build(), &config)
        };
        assert_eq!(
            copying("boom").wait().map_err(|error| error.kind()),
            Err(ErrorKind::Processing)
        );

        let mended = copying("");
        assert_eq!(site.read("safe", 3), ["one", "two", "boom"]);
        mended.close().unwrap();
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_record_that_the_broker_refuses_meets_its_rule() {
    for site in shared() {
        site.create(&["wide"], 1);
        site.tool(
            "kafka-topics --create --topic narrow --config max.message.bytes=200",
            "",
        )
        .ok();
        site.write("wide", &[&"x".repeat(500), "small"]);

        let builder = StreamsBuilder::new();
        builder.stream::<(), String>("wide").to("narrow");
        let config = site.config("wide", "a");
        assert_eq!(
            start(builder.build(), &config)
                .wait()
                .map_err(|error| error.kind()),
            Err(ErrorKind::Production)
        );

        let streams = start(
            builder.build(),
            &config.set("production.exception.handler", "continue"),
        );
        site.expect("narrow", &["small"]);
        streams.close().unwrap();
    }
}
