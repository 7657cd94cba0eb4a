//! Listeners and connection limits that change while a node runs.

use std::net::TcpListener;

use ottla_protocol::messages::MetadataRequest;

use super::client::{Client, HANG, is_served};
use super::cluster::Cluster;
use super::cluster::Resource::{AllBrokers, Broker};
use super::probes::{PLAIN, has_opened_the_extra_port, logs_in, serves_the_extra_port};
use crate::ports::free_ports;

const WITH_EXTRA: &str = "listeners={listeners},EXTRA://127.0.0.1:{extra}";

fn served_client(port: u16) -> Client {
    let mut client = Client::connect(port).expect("a connection");
    assert!(client.is_served());
    client
}

#[test]
fn a_removed_listener_closes_with_its_connections_and_stays_closed_after_a_restart() {
    let mut cluster = Cluster::new(WITH_EXTRA);
    cluster.start(2);
    for id in [2, 1] {
        let port = cluster.extra_port(id);
        let mut client = served_client(port);
        cluster.set(Broker(id), "listeners", "{listeners}");
        cluster.until(|_| !client.is_served() && Client::connect(port).is_err());
        cluster.kill(id);
        cluster.start(id);
        assert!(Client::connect(port).is_err());
        assert_eq!(cluster.alter(Broker(id), "listeners", None), Ok(()));
        cluster.until(|_| is_served(port));
    }
}

#[test]
fn a_removed_listener_stays_closed_when_the_file_is_edited_to_contradict_the_setting() {
    let mut cluster = Cluster::new(WITH_EXTRA);
    let port = cluster.extra_port(1);
    cluster.set(Broker(1), "listeners", "{listeners}");
    cluster.until(|_| Client::connect(port).is_err());
    cluster.kill(1);

    let [new_port] = free_ports();
    cluster.more_lines = format!(
        "{WITH_EXTRA},NEW://127.0.0.1:{new_port}
        listener.security.protocol.map={{protocols}},NEW:PLAINTEXT
        advertised.listeners=PLAINTEXT://127.0.0.1:{{port}},NEW://127.0.0.1:{new_port}"
    );
    cluster.start(1);
    cluster.until(|_| is_served(new_port));
    assert!(Client::connect(port).is_err());
}

#[test]
fn a_listener_moves_unless_its_new_port_is_taken() {
    let mut cluster = Cluster::new(WITH_EXTRA);
    let [taken, free] = free_ports();
    let _other = TcpListener::bind(("127.0.0.1", taken)).expect("a port");
    cluster.set(
        Broker(1),
        "listeners",
        &format!("{{listeners}},EXTRA://127.0.0.1:{taken}"),
    );
    cluster.until_logged(1, "the listener EXTRA cannot be opened");
    cluster.until(serves_the_extra_port);
    cluster.set(
        Broker(1),
        "listeners",
        &format!("{{listeners}},EXTRA://127.0.0.1:{free}"),
    );
    cluster.until(|cluster| is_served(free) && !has_opened_the_extra_port(cluster));
}

#[test]
fn an_added_listener_with_a_new_name_demands_its_login_also_after_a_restart() {
    let mut cluster = Cluster::new("");
    cluster.set(
        Broker(1),
        "listener.security.protocol.map",
        "{protocols},NEW:SASL_PLAINTEXT",
    );
    cluster.set(
        Broker(1),
        "listener.name.new.sasl.enabled.mechanisms",
        "PLAIN",
    );
    cluster.set(
        Broker(1),
        "listener.name.new.plain.sasl.jaas.config",
        &format!("{PLAIN} user_kim=secret;"),
    );

    cluster.set(
        Broker(1),
        "listeners",
        "{listeners},NEW://127.0.0.1:{extra}",
    );

    for restarts in [false, true] {
        if restarts {
            cluster.kill(1);
            cluster.start(1);
        }
        cluster.until(logs_in);
        assert!(
            served_client(cluster.extra_port(1))
                .try_call(9, &MetadataRequest::default(), HANG)
                .is_err()
        );
    }
}

#[test]
fn a_change_that_cannot_be_applied_is_refused() {
    let mut cluster = Cluster::new(WITH_EXTRA);
    for (key, value, reason) in [
        (
            "listeners",
            "PLAINTEXT://127.0.0.1:{port}",
            "controller listener",
        ),
        (
            "listeners",
            "EXTRA://127.0.0.1:{extra},CONTROLLER://127.0.0.1:{controller}",
            "advertised",
        ),
        (
            "listeners",
            "PLAINTEXT://127.0.0.1:{extra},CONTROLLER://127.0.0.1:{controller}",
            "advertised",
        ),
        (
            "listeners",
            "{listeners},NEW://127.0.0.1:{extra}",
            "no protocol for NEW",
        ),
        (
            "listener.security.protocol.map",
            "{protocols},EXTRA:SSL",
            "Security protocol cannot be updated",
        ),
        (
            "max.connections.per.ip",
            "0",
            "needs max.connections.per.ip.overrides",
        ),
        (
            "max.connections.per.ip.overrides",
            "127.0.0.1",
            "host:count",
        ),
        (
            "listener.name.extra.max.connections",
            "many",
            "Not a number",
        ),
    ] {
        let refusal = cluster.alter(Broker(1), key, Some(value)).expect_err(value);
        assert!(refusal.contains(reason), "{refusal}");
    }
}

/// Other systems have only one loopback address.
#[test]
#[cfg(target_os = "linux")]
fn an_address_without_connections_is_refused_also_after_a_restart() {
    let mut cluster = Cluster::new("");
    let port = cluster.port(1);
    let is_refused = || {
        !Client::connect_from([127, 0, 0, 2].into(), port)
            .expect("a connection")
            .is_served()
    };
    cluster.set(Broker(1), "max.connections.per.ip.overrides", "127.0.0.2:0");
    cluster.until(|_| is_refused());

    let controller = Client::connect_from([127, 0, 0, 2].into(), cluster.controller_port);
    assert!(controller.expect("a connection").is_served());
    cluster.kill(1);
    cluster.start(1);
    assert!(is_refused() && is_served(port));
}

#[test]
fn brokers_and_controllers_get_in_while_clients_have_all_connections() {
    let mut cluster = Cluster::new(WITH_EXTRA);
    cluster.set(AllBrokers, "max.connections", "3");
    cluster.until_logged(1, "the connection limits have changed");
    let [mut busy, mut idle] = [(); 2].map(|()| served_client(cluster.extra_port(1)));
    let mut waiting = Client::connect(cluster.extra_port(1)).expect("a connection");
    assert!(!waiting.is_served_at_once());
    assert!(is_served(cluster.controller_port) && busy.is_served());
    let broker = served_client(cluster.port(1));
    cluster.until(|_| !idle.is_served());
    drop(broker);
    assert!(busy.is_served() && waiting.is_served());
}
