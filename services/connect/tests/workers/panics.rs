//! A panic fails its connector or task, and nothing else. In a node it ends the process.

use ottla_tests::part::eventually;
use ottla_tests::peer::configured::{Folder, own};
use ottla_tests::peer::{Kind, free_ports};
use ottla_tests::program::run;
use serde_json::json;

use crate::workers::site::{Mode, Site, lines, put, until_offset, until_tasks};

#[test]
#[ignore = "takes long on real servers"]
fn a_panic_fails_one_connector_or_task_until_it_is_restarted() {
    let site = Site::shared(Kind::Ottla);
    let mut worker = site.worker(Kind::Ottla, Mode::Standalone, "", &[]);
    worker.restart_with_failpoints("connector:a-source,task:b-source,task:c-sink");
    for name in ["a", "b", "c", "sound"] {
        site.append(name, 0..3);
        put(&worker, &format!("{name}-source"), &site.source(name));
        put(&worker, &format!("{name}-sink"), &site.sink(name));
    }

    let get = |name, page| {
        worker
            .call("GET", &format!("/connectors/{name}/{page}"), "")
            .json()
    };
    let failed = [
        ("a-source", "/connector"),
        ("b-source", "/tasks/0"),
        ("c-sink", "/tasks/0"),
    ];

    for (name, job) in failed {
        let status = eventually("it fails", || {
            get(name, "status")
                .pointer(job)
                .filter(|it| it["state"] == "FAILED")
                .cloned()
        });
        assert!(
            status["trace"]
                .to_string()
                .contains("panicked: the failpoint"),
            "{status}"
        );
    }

    assert_eq!(site.output("sound", 3), lines(0..3));
    site.append("sound", 3..6);
    assert_eq!(site.output("sound", 6), lines(0..6));
    // The marker of the source's first transaction has an offset too.
    until_offset(&worker, "sound-sink", "kafka_offset", 7);
    for (name, _) in failed {
        assert_eq!(get(name, "offsets")["offsets"], json!([]), "{name}");
        worker.call(
            "POST",
            &format!("/connectors/{name}/restart?includeTasks=true"),
            "",
        );
        until_tasks(&worker, name, 1, "RUNNING");
    }

    assert_eq!(
        [site.output("a", 3), site.output("b", 3)],
        [lines(0..3), lines(0..3)]
    );
    until_offset(&worker, "c-sink", "kafka_offset", 3);
    assert!(site.output("c", 3).ends_with(&lines(0..3)));
}

#[test]
#[ignore = "takes long on real servers"]
fn a_panic_in_any_task_of_a_node_ends_the_process() {
    let folder = Folder::create();
    let [broker, controller] = free_ports();
    let properties = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:{controller}\n\
         listeners=PLAINTEXT://127.0.0.1:{broker},CONTROLLER://127.0.0.1:{controller}\n\
         controller.listener.names=CONTROLLER\nottla.http.listeners=\nlog.dirs={}\n",
        folder.path("data")
    );
    let file = folder.write("server.properties", &properties);
    run(own(&["format", "--config", &file])).ok();

    let mut node = own(&["server", &file]);
    node.env("OTTLA_FAILPOINTS", "process:node");
    let ended = run(node);
    assert_eq!(ended.code, Some(70), "{ended:?}");
}
