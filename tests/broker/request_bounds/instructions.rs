//! The work of a request is bounded by its size: when an array and the node's state both grow
//! fourfold, the instructions grow little more. A join of the two would grow sixteenfold.
//!
//! The test runs itself under Callgrind. `OTTLA_TEST_FAMILY` names one API to try.

use std::process::Command;

use bytes::Bytes;
use ottla_fuzz_entries::Broker;

use super::node::Node;
use super::requests::{Case, Shape};

const SIZES: [usize; 2] = [128, 512];
/// Fourfold, and the logarithm of ordered maps.
const GROWTH_MAX: f64 = 5.6;
const COUNTED: &str = "OTTLA_TEST_COUNTED";

#[test]
#[ignore = "needs Valgrind"]
fn instructions_grow_with_the_size() {
    let api = std::env::var("OTTLA_TEST_FAMILY").ok();
    let mut cases = super::requests::cases();
    cases.retain(|case| !matches!(case.shape, Shape::LongNames(_)));
    cases.retain(|case| api.as_ref().is_none_or(|api| api == case.api.name()));
    assert!(!cases.is_empty(), "{api:?} has no array");

    if std::env::var_os(COUNTED).is_some() {
        return play(&cases);
    }

    let counts = count(SIZES.len() * cases.len());
    let (small, large) = counts.split_at(cases.len());
    let mut faults = 0;
    for ((case, small), large) in cases.iter().zip(small).zip(large) {
        let growth = *large as f64 / *small as f64;
        faults += usize::from(growth > GROWTH_MAX);
        let verdict = if growth > GROWTH_MAX {
            "TOO MUCH"
        } else {
            "ok"
        };
        println!(
            "{verdict:8} {growth:4.1} {:7} an element  {case}",
            large / SIZES[1] as u64
        );
    }

    assert_eq!(
        faults,
        0,
        "of {} cases, so many grow more than {GROWTH_MAX} times",
        cases.len()
    );
}

fn play(cases: &[Case]) {
    for size in SIZES {
        let node = Node::with_state(size);
        for case in cases {
            counted_exchange(
                &mut node.broker.clone(),
                case,
                case.frame(size, node.topic_id),
            );
        }
    }
}

/// Callgrind counts within this function, and writes a file after each call.
#[inline(never)]
fn counted_exchange(broker: &mut Broker, case: &Case, frame: Bytes) {
    broker.exchange(case.client.id(), frame);
}

/// The instructions of each call of [`counted_exchange`].
fn count(calls: usize) -> Vec<u64> {
    const FUNCTION: &str = concat!(module_path!(), "::counted_exchange");
    let folder = tempfile::tempdir().expect("a folder");
    let out = folder.path().join("out");
    let status = Command::new("valgrind")
        .args(["--tool=callgrind", "--quiet"])
        .args([
            format!("--toggle-collect={FUNCTION}"),
            format!("--dump-after={FUNCTION}"),
        ])
        .arg(format!("--callgrind-out-file={}", out.display()))
        .arg(std::env::current_exe().expect("this program"))
        .args([
            "--include-ignored",
            "--exact",
            std::thread::current()
                .name()
                .expect("a test names its thread"),
        ])
        .env(COUNTED, "1")
        .status();

    assert!(status.expect("valgrind has to be installed").success());
    let read = |call: usize| {
        let text = std::fs::read_to_string(out.with_extension(call.to_string()))
            .expect("a file for each call");
        let total = text
            .lines()
            .find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok());
        total.filter(|total| *total > 0).expect("a count")
    };
    (1..=calls).map(read).collect()
}
