//! Three instances take registrations while instances and brokers are killed or stand still.
//!
//! `OTTLA_JEPSEN_SECONDS` says for how long; without it there is one fault of each kind.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{env, thread};

use ottla_base::rng::Rng;
use ottla_tests::part::{call, eventually};
use ottla_tests::peer::chosen;
use ottla_tests::peer::cluster::{Cluster, Roles};

use crate::registry::{register, schema, start};

/// Ends the clients, also when the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn every_answered_id_keeps_its_schema() {
    let number = |name| {
        env::var(name)
            .ok()
            .and_then(|text| text.parse().ok())
            .unwrap_or(0)
    };
    let length = Duration::from_secs(number("OTTLA_JEPSEN_SECONDS"));
    let seed = number("OTTLA_JEPSEN_SEED");

    for kind in chosen() {
        let mut cluster = Cluster::start(&[kind; 3], Roles::Both, &[("min.insync.replicas", "2")]);
        cluster.until_brokers_know_each_other();
        let mut registries = [(); 3].map(|()| start(&cluster.brokers()));
        register(&registries[0], "first", &schema("First"));
        let answered = Mutex::new(Vec::new());
        let has_ended = AtomicBool::new(false);
        let until_more_are_answered = || {
            let before = answered.lock().unwrap().len();
            eventually("registrations go on", || {
                (answered.lock().unwrap().len() >= before + 6).then_some(())
            });
        };
        thread::scope(|scope| {
            let _stop = Stop(&has_ended);
            for (client, url) in registries
                .iter()
                .flat_map(|it| [it.url.clone(), it.url.clone()])
                .enumerate()
            {
                let answered = &answered;
                let has_ended = &has_ended;
                scope.spawn(move || register_until(has_ended, client, &url, answered));
            }

            let mut rng = Rng::from_seed(seed);
            let started = Instant::now();
            for round in (0..).take_while(|round| *round < 3 || started.elapsed() < length) {
                until_more_are_answered();
                let victim = rng.below(3) as usize;
                match round % 3 {
                    0 => registries[victim].restart(),
                    1 => {
                        registries[victim].process().signal("-STOP");
                        until_more_are_answered();
                        registries[victim].process().signal("-CONT");
                    }
                    _ => {
                        cluster.kill(victim + 1);
                        until_more_are_answered();
                        cluster.restart(victim + 1);
                        cluster.until_in_sync("_schemas");
                        cluster.until_in_sync("__transaction_state");
                    }
                }
            }
            until_more_are_answered();
        });

        registries[0].restart();
        let mut names = BTreeMap::new();
        for (id, name) in answered.into_inner().unwrap() {
            assert_eq!(
                *names.entry(id).or_insert_with(|| name.clone()),
                name,
                "seed {seed}: the id {id}"
            );

            for registry in &registries {
                let served = registry
                    .call("GET", &format!("/schemas/ids/{id}"), "")
                    .json();
                assert_eq!(
                    served["schema"],
                    schema(&name)["schema"],
                    "seed {seed}: the id {id}"
                );
            }
        }

        println!(
            "{kind:?}: {} ids were answered, and each has kept its schema",
            names.len()
        );
    }
}

/// Two clients share each name, so that they race for its id.
fn register_until(
    has_ended: &AtomicBool,
    client: usize,
    url: &str,
    answered: &Mutex<Vec<(i64, String)>>,
) {
    for count in (0..).take_while(|_| !has_ended.load(Ordering::SeqCst)) {
        let name = format!("R{}_{count}", client % 3);
        let body = schema(&name).to_string();
        match call(
            "POST",
            &format!("{url}/subjects/{name}/versions"),
            &[],
            &body,
        ) {
            Ok(answer) if answer.status == 200 => {
                answered
                    .lock()
                    .unwrap()
                    .push((answer.json()["id"].as_i64().unwrap(), name));
            }
            Ok(answer) => assert_eq!(answer.json()["error_code"], 50002, "{answer:?}"),
            Err(_) => thread::sleep(Duration::from_millis(50)),
        }
    }
}
