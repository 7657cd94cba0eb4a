//! Java's worker and ours in each other's place, and side by side.

use ottla_tests::peer::Kind;
use serde_json::json;

use crate::workers::distributed::{EXACTLY_ONCE, until_spread};
use crate::workers::site::{Mode, Site, call, lines, put, until_offset, with};

/// The name's emoji is escaped in the keys of offsets.
const SOURCE: &str = "%EC%86%8C%EC%8A%A4%F0%9F%93%84";

#[test]
#[ignore = "needs Java"]
fn standalone_workers_go_on_from_each_others_offsets() {
    take_turns(Mode::Standalone, "");
}

#[test]
#[ignore = "needs Java"]
fn distributed_workers_go_on_from_each_others_topics() {
    take_turns(Mode::Distributed, "");
}

#[test]
#[ignore = "needs Java"]
fn workers_that_write_exactly_once_go_on_from_each_others_topics() {
    take_turns(Mode::Distributed, EXACTLY_ONCE);
}

fn take_turns(mode: Mode, more: &str) {
    let site = Site::shared(Kind::Ottla);
    for (turn, kind) in [Kind::Kafka, Kind::Ottla, Kind::Kafka]
        .into_iter()
        .enumerate()
    {
        let end = 100 * (turn + 1);
        site.append("a", end - 100..end);
        let mut worker = site.worker(kind, mode, more, &[]);
        if turn == 0 || mode == Mode::Standalone {
            put(&worker, SOURCE, &site.source("a"));
            put(&worker, "sink", &site.sink("a"));
        }
        assert!(site.output("a", end) == lines(0..end), "turn {turn}");
        until_offset(&worker, SOURCE, "position", lines(0..end).len());
        assert!(worker.stop());
    }
}

/// Each kind leads once, and takes the other's signed and forwarded requests.
#[test]
#[ignore = "needs Java"]
fn a_group_moves_from_java_to_ottla_and_back_one_worker_at_a_time() {
    let site = Site::shared(Kind::Ottla);
    let sinks = site.worker(Kind::Ottla, Mode::Standalone, "", &[]);
    put(&sinks, "sink", &site.sink("a"));
    let mut old = site.worker(Kind::Kafka, Mode::Distributed, EXACTLY_ONCE, &[]);
    for (turn, kind) in [Kind::Ottla, Kind::Kafka].into_iter().enumerate() {
        let new = site.worker(kind, Mode::Distributed, EXACTLY_ONCE, &[]);
        let changed = json!({ "batch.size": (turn + 1_000).to_string() });
        for name in ["a", "b"] {
            site.append(name, 100 * turn..100 * turn + 100);
            put(&new, name, &with(site.source(name), changed.clone()));
        }

        put(
            &new,
            "spread",
            &with(
                site.sink("b"),
                json!({ "tasks.max": (4 + turn).to_string() }),
            ),
        );
        until_spread(&new, "spread", 4 + turn, &[&old, &new]);
        for name in ["a", "b"] {
            until_offset(&new, name, "position", lines(0..100 * turn + 100).len());
        }

        assert!(old.stop());
        until_spread(&new, "spread", 4 + turn, &[&new]);
        old = new;
    }

    assert_eq!(call(&old, "DELETE", "/connectors/spread", "").status, 204);
    site.append("a", 200..201);
    assert!(site.output("a", 201) == lines(0..201));
}
