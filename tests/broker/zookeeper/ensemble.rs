//! Three nodes, and a session whose server is killed; Curator's recipes.

use std::net::{Ipv4Addr, TcpListener};

use ottla_node::zookeeper::jute::Writer;
use ottla_tests::peer::Kind::Ottla;
use ottla_tests::peer::chosen;
use ottla_tests::peer::cluster::{Cluster, Quorum, Roles};
use ottla_tests::program::{command, compiled_for_java_11, java_11, java_with, python, run};

use crate::zookeeper::client::Client;
use crate::zookeeper::peer::{ZooKeeper, jars};

#[test]
#[ignore = "needs Java and Python"]
fn curator_and_its_recipes() {
    for kind in chosen() {
        let address = ZooKeeper::shared(kind).to_string();
        for program in [
            "tests/fixtures/clients/java/Curator.java",
            "tests/fixtures/clients/java/Cached.java",
        ] {
            run(java_with(&jars("curator-5.9.0"), program, &[&address])).ok();
        }
    }
}

/// Runs Curator's recipes with ZooKeeper's Java client 3.4.
#[test]
#[ignore = "needs Java and Python"]
fn an_old_curator_and_its_recipes() {
    let class_path = compiled_for_java_11(
        &jars("curator-4.3.0"),
        "tests/fixtures/clients/java/Curator.java",
    );
    for kind in chosen() {
        let server = ZooKeeper::start(kind);
        run(java_11(
            &class_path,
            "Curator",
            &[&server.address.to_string()],
        ))
        .ok();
    }
}

#[test]
#[ignore = "needs Java and Python"]
fn a_session_goes_on_when_its_server_is_killed() {
    let ports = [0; 3].map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port"));
    let addresses = ports
        .each_ref()
        .map(|port| port.local_addr().expect("it is bound"));
    drop(ports);

    let listeners = addresses.map(|address| address.to_string());
    let mut cluster = Cluster::start_with(&[Ottla; 3], Roles::Both, Quorum::Dynamic, |id| {
        vec![("ottla.zookeeper.listeners", &*listeners[id - 1])]
    });
    cluster.until_brokers_know_each_other();

    let pids = |cluster: &Cluster| {
        let pids = (1..=3).map(|id| format!("{}={}", addresses[id - 1].port(), cluster.pid(id)));
        pids.collect::<Vec<String>>()
    };

    // The one that leads is among them.
    for id in 1..=3 {
        let first = listeners[id - 1..].iter().chain(&listeners[..id - 1]);
        let hosts = first.cloned().collect::<Vec<_>>().join(",");
        let pid = cluster.pid(id).to_string();
        let program = "tests/fixtures/clients/python/kazoo_client.py";
        run(command(&[
            &python().display().to_string(),
            program,
            &hosts,
            "surviving",
            &pid,
        ]))
        .ok();
        cluster.restart(id);
        cluster.until_brokers_know_each_other();
    }

    let hosts = listeners.join(",");
    let pids = pids(&cluster);
    let arguments: Vec<&str> = [hosts.as_str()]
        .into_iter()
        .chain(pids.iter().map(String::as_str))
        .collect();
    run(java_with(
        &jars("curator-5.9.0"),
        "tests/fixtures/clients/java/Curator.java",
        &arguments,
    ))
    .ok();

    for id in 1..=3 {
        cluster.restart(id);
    }
    cluster.until_brokers_know_each_other();
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let follower = port.local_addr().expect("it is bound");
    drop(port);

    let listeners = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("ottla.zookeeper.listeners", &follower.to_string()),
    ];
    cluster.add_broker(Ottla, &listeners);

    let mut client = Client::until_served(follower);
    let mut body = Writer::default();
    body.string("/by-a-broker").buffer(None);
    body.vector([31].into_iter(), |body, perms| {
        _ = body.int(perms).string("world").string("anyone");
    })
    .int(0);
    assert_eq!(client.ask(1, body).map(|answer| answer.error), Some(0));
    assert!(client.tree().contains_key("/by-a-broker"));

    let trees = addresses.map(|address| Client::until_served(address).tree());
    assert!(
        trees[0].contains_key("/surviving") && trees[0].contains_key("/brokers/ids/3"),
        "{:?}",
        trees[0].keys()
    );
    assert!(trees[0].keys().eq(trees[1].keys()) && trees[1].keys().eq(trees[2].keys()));
}
