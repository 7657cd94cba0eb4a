//! `kill -9` while clients write: what was acknowledged is there, and so is the session.

use ottla_node::zookeeper::jute::{Reader, Writer};
use ottla_tests::peer::{Kind, Peer};

use crate::zookeeper::client::Client;
use crate::zookeeper::peer::ZooKeeper;
use crate::zookeeper::script::request;

const ROUNDS: usize = 5;
const WRITES: usize = 40;

#[test]
#[ignore = "needs Java and Python"]
fn what_is_acknowledged_and_its_session_survive_a_kill() {
    let mut server = ZooKeeper::start(Kind::Ottla);
    let mut client = Client::new(server.address);
    let ask = |client: &mut Client, line: &str| {
        let (op, body) = request(line);
        client
            .ask(op, body)
            .filter(|answer| answer.error == 0)
            .unwrap_or_else(|| panic!("{line}"))
    };
    ask(&mut client, "create /e x open 1");

    let mut acknowledged = 0;
    for _ in 0..ROUNDS {
        for _ in 0..WRITES {
            ask(&mut client, &format!("create /n{acknowledged} x open 0"));
            acknowledged += 1;
        }

        let peer = server.ottla.as_mut().expect("it is Ottla");
        peer.kill();
        peer.restart();
        let zxid = client.zxid;
        let session = client.session;
        client = Client::resume(server.address, zxid, session, &client.password)
            .expect("the session is there");
        ask(&mut client, "exists /e");

        let count = ask(&mut client, "children /").body;
        let names = Reader::new(&count)
            .vector(|reader| reader.string().map(str::to_owned))
            .expect("names");
        let own = names.iter().filter(|name| name.starts_with('n')).count();
        assert_eq!(own, acknowledged, "{names:?}");
    }
}

/// Old commands name a ZooKeeper, and what stands behind them may be a Kafka client.
#[test]
#[ignore = "needs Java and Python"]
fn a_kafka_client_is_served_by_the_same_port() {
    let server = ZooKeeper::start(Kind::Ottla);
    let peer: &Peer = server.ottla.as_ref().expect("it is Ottla");
    assert!(
        ottla_tests::wire::answers_metadata(server.address)
            && ottla_tests::wire::answers_metadata(peer.address())
    );
    let mut client = Client::new(server.address);
    assert_eq!(
        client.ask(11, Writer::default()).map(|answer| answer.error),
        Some(0)
    );
}
