//! Very many sessions, each with watches.

use std::fs;

use ottla_node::zookeeper::jute::Writer;
use ottla_tests::peer::Kind;

use crate::zookeeper::client::Client;
use crate::zookeeper::peer::ZooKeeper;

const SESSIONS: usize = 5_000;
const WATCHES: usize = 10;
/// The limit on the server's resident memory, in MiB.
const RESIDENT_MAX: u64 = 150;

#[test]
#[ignore = "needs Java and Python"]
fn thousands_of_sessions_with_watches_take_little_memory() {
    let server = ZooKeeper::start(Kind::Ottla);
    let greeted: Vec<_> = (0..SESSIONS)
        .map(|_| Client::greet(server.address, 0, 0, &[0; 16]))
        .collect();
    let mut clients: Vec<_> = greeted
        .into_iter()
        .map(|stream| Client::met(stream, 0).expect("a session"))
        .collect();

    for (number, client) in clients.iter_mut().enumerate() {
        // As a client that comes back: all of them are of znodes that are not there.
        let own = (1..WATCHES).map(|watch| format!("/of-{number}/{watch}"));
        let paths: Vec<String> = own.chain(["/of-all".to_owned()]).collect();
        let mut body = Writer::default();
        for paths in [&[], &paths[..], &[]] {
            body.vector(paths.iter(), |body, path| _ = body.string(path));
        }
        let mut since = Writer::default();
        client
            .ask(101, std::mem::take(since.long(0).append(body)))
            .expect("an answer");
    }

    let mut body = Writer::default();
    body.string("/of-all").buffer(None);
    body.vector([31].into_iter(), |body, perms| {
        _ = body.int(perms).string("world").string("anyone");
    })
    .int(0);

    let mut other = Client::new(server.address);
    assert_eq!(other.ask(1, body).map(|answer| answer.error), Some(0));
    assert!(
        clients.iter_mut().all(|client| client.event().is_some()),
        "everybody hears of it"
    );

    let pid = server.ottla.as_ref().expect("it is Ottla").pid();
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let resident = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))
        .expect("a line");
    let kib: u64 = resident
        .trim()
        .trim_end_matches(" kB")
        .parse()
        .expect("a number");
    println!(
        "{SESSIONS} sessions with {WATCHES} watches each: {} MiB",
        kib / 1024
    );
    assert!(kib / 1024 < RESIDENT_MAX, "{} MiB", kib / 1024);
}
