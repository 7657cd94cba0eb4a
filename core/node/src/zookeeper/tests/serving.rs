//! The responses to a client's requests.

use super::harness::{Server, create};
use crate::config::{BrokerConfig, file_settings};
use crate::zookeeper::jute::{Reader, Writer};
use crate::zookeeper::request::op;

#[test]
fn a_session_is_negotiated_and_resumed_with_its_password() {
    let mut server = Server::start();
    let session = server.open(0, 1, None).unwrap();
    assert_eq!(session.timeout_ms, 6_000);
    assert_eq!(server.open(0, i32::MAX, None).unwrap().timeout_ms, 60_000);
    let again = server.open(0, 8_000, Some(session)).unwrap();
    assert_eq!(
        (again.id, again.password, again.timeout_ms),
        (session.id, session.password, 8_000)
    );
    assert_eq!(
        server.closed,
        [(
            session.connection,
            "its client has another connection".to_owned()
        )]
    );

    let mut stranger = again;
    stranger.password = [1; 16];
    assert_eq!(server.open(0, 8_000, Some(stranger)), None);
    assert_eq!(
        server.open(i64::MAX, 8_000, None),
        None,
        "it has seen what is not here"
    );
}

#[test]
fn nothing_is_acknowledged_before_it_is_on_the_disk_and_answers_keep_their_order() {
    let mut server = Server::start();
    let session = server.session();
    server.syncs_at_once = false;
    server.post(session, 1, op::CREATE, |frame| create(frame, "/a", 0));
    server.post(session, 2, op::EXISTS, |frame| {
        _ = frame.string("/a").boolean(false);
    });
    server.post(session, 3, op::CREATE, |frame| create(frame, "/a", 0));
    server.post(session, -2, op::PING, |_| ());

    let other = server.connect();
    assert!(server.next_reply(session).is_none() && server.received(other).is_none());
    server.syncs_at_once = true;
    server.sync();
    let replies: Vec<_> = std::iter::from_fn(|| server.next_reply(session)).collect();
    let heads: Vec<_> = replies
        .iter()
        .map(|reply| (reply.xid, reply.error))
        .collect();
    assert_eq!(heads, [(1, 0), (2, 0), (3, -110), (-2, 0)]);
}

#[test]
fn sequential_names_count_the_children_that_ever_were() {
    let mut server = Server::start();
    let session = server.session();
    server.create(session, "/a", 0).unwrap();
    assert_eq!(
        server.create(session, "/a/n-", 2).unwrap(),
        "/a/n-0000000000"
    );

    server.delete(session, "/a/n-0000000000").unwrap();
    assert_eq!(
        server.create(session, "/a/n-", 2).unwrap(),
        "/a/n-0000000001"
    );
    assert_eq!(server.create(session, "/a/", 3).unwrap(), "/a/0000000002");
    assert_eq!(
        server.children(session, "/a"),
        ["0000000002", "n-0000000001"]
    );
    assert_eq!(server.delete(session, "/a"), Err(-111));
    assert_eq!(server.create(session, "/a/0000000002/x", 0), Err(-108));
}

#[test]
fn all_of_a_multi_happens_or_nothing() {
    let mut server = Server::start();
    let session = server.session();
    let part =
        |frame: &mut crate::zookeeper::jute::Writer, op| _ = frame.int(op).boolean(false).int(-1);
    let multi = |server: &mut Server, version| {
        server.ask(session, op::MULTI, |frame| {
            part(frame, op::CREATE);
            create(frame, "/a", 0);
            part(frame, op::SET_DATA);
            frame.string("/a").buffer(Some(b"b")).int(version);
            part(frame, op::CHECK);
            frame.string("/a").int(1);
            frame.int(-1).boolean(true).int(-1);
        })
    };

    let errors = |body: &[u8]| {
        let mut reader = Reader::new(body);
        let mut errors = Vec::new();
        while let (Ok(-1), Ok(false), Ok(error)) = (reader.int(), reader.boolean(), reader.int()) {
            assert_eq!(reader.int(), Ok(error));
            errors.push(error);
        }
        errors
    };
    assert_eq!(errors(&multi(&mut server, 5).unwrap()), [0, -103, -2]);
    assert!(!server.exists(session, "/a", false));
    assert!(errors(&multi(&mut server, 0).unwrap()).is_empty());
    assert_eq!(server.get(session, "/a").unwrap(), b"b");
}

#[test]
fn a_session_ends_with_its_ephemerals_when_its_client_is_silent() {
    let mut server = Server::start();
    let silent = server.session();
    let other = server.session();
    server.create(silent, "/e", 1).unwrap();
    for _ in 0..4 {
        server.pass(3_000);
        server.ask(other, op::PING, |_| ()).unwrap();
    }

    assert_eq!(
        server.closed,
        [(silent.connection, "its session has expired".to_owned())]
    );
    assert!(!server.exists(other, "/e", false));
    assert_eq!(server.open(0, 10_000, Some(silent)), None);

    server.create(other, "/e", 1).unwrap();
    server.ask(other, op::CLOSE_SESSION, |_| ()).unwrap();
    let third = server.session();
    assert!(!server.exists(third, "/e", false));
}

#[test]
fn containers_go_after_their_children_and_others_when_their_time_is_over() {
    let mut server = Server::start();
    let session = server.session();
    server.create(session, "/c", 4).unwrap();
    server.create(session, "/unused", 4).unwrap();
    server.create(session, "/c/x", 0).unwrap();

    let ttl = |frame: &mut Writer| {
        create(frame, "/t", 5);
        frame.long(1_000);
    };
    server.ask(session, op::CREATE_TTL, ttl).unwrap();
    server.delete(session, "/c/x").unwrap();
    for _ in 0..8 {
        server.pass(8_000);
        server.ask(session, op::PING, |_| ()).unwrap();
    }

    let left = server.children(session, "/");
    assert!(
        left.contains(&"unused".to_owned()) && !left.iter().any(|name| name == "c" || name == "t")
    );
}

#[test]
fn who_may_not_is_refused() {
    let mut server = Server::start();
    let owner = server.session();
    let other = server.session();
    server
        .ask(owner, op::AUTH, |frame| {
            _ = frame.int(0).string("digest").buffer(Some(b"me:secret"));
        })
        .unwrap();

    let mine = |frame: &mut Writer| {
        frame.string("/mine").buffer(None);
        frame.vector([31].into_iter(), |frame, perms| {
            _ = frame.int(perms).string("auth").string("");
        });
        frame.int(0);
    };
    server.ask(owner, op::CREATE, mine).unwrap();
    assert_eq!(server.get(owner, "/mine").unwrap(), b"");
    assert_eq!(server.get(other, "/mine"), Err(-102));
    assert_eq!(server.set(other, "/mine", b"", -1), Err(-102));
    assert_eq!(server.create(other, "/mine/x", 0), Err(-102));

    let refused = server.ask(other, op::AUTH, |frame| {
        _ = frame.int(0).string("nobody").buffer(None);
    });
    assert_eq!((refused, server.closed.len()), (Err(-115), 1));
}

#[test]
fn words_are_answered_without_a_session() {
    let mut server = Server::start();
    let session = server.session();
    server.create(session, "/e", 1).unwrap();
    server.exists(session, "/e", true);
    for (word, part) in [
        ("ruok", "imok"),
        ("srvr", "Mode: standalone\nNode count: "),
        (
            "stat",
            "Clients:\n /127.0.0.1[1](queued=0,recved=3,sent=3)\n",
        ),
        ("mntr", "\nzk_watch_count\t1\nzk_ephemerals_count\t1\n"),
        ("wchp", "/e\n\t0x1"),
        ("dump", "\t/e\n"),
        ("isro", "rw"),
        ("conf", "tickTime=3000\n"),
    ] {
        let connection = server.connect();
        server.send(connection, word.as_bytes().to_vec());
        let said = server.received(connection).unwrap();
        let said = std::str::from_utf8(&said).unwrap();
        assert!(said.contains(part), "{word}: {said}");
        assert_eq!(server.closed.last().unwrap().0, connection);
    }
}

#[test]
fn who_waits_for_a_leader_too_long_is_sent_away() {
    // One of two controllers.
    let text = "node.id=1\nprocess.roles=broker,controller\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@a:9093,2@b:9093\n\
        ottla.zookeeper.listeners=127.0.0.1:2181";
    let settings = file_settings("server.properties", text).unwrap();
    let config = BrokerConfig::resolve(settings, false).unwrap().config;
    let mut server = Server::start_as(config);
    assert_eq!(server.open(0, 10_000, None), None);
    assert_eq!(server.closed, []);

    server.pass(5_000);
    let (_, reason) = server.closed.first().expect("it looks for another server");
    assert!(reason.starts_with("nobody leads"), "{reason}");
}

/// Every string, buffer and list may be null (length −1), and counts as in Apache ZooKeeper.
#[test]
fn nulls_are_taken_as_apache_zookeeper_takes_them() {
    const BAD_ARGUMENTS: i32 = -8;
    const MARSHALLING: i32 = -5;
    const INVALID_ACL: i32 = -114;
    const NO_WATCHER: i32 = -121;
    let mut server = Server::start();
    let session = server.session();
    let auth = |frame: &mut Writer| _ = frame.int(0).string("digest").buffer(Some(b"app:secret"));
    server.ask(session, op::AUTH, auth).unwrap();

    let asked =
        |server: &mut Server, path: Option<&str>, entries: &[(Option<&str>, Option<&str>)]| {
            let write = |frame: &mut Writer| {
                frame.buffer(path.map(str::as_bytes)).buffer(None);
                frame.vector(entries.iter(), |frame, (scheme, id)| {
                    frame
                        .int(31)
                        .buffer(scheme.map(str::as_bytes))
                        .buffer(id.map(str::as_bytes));
                });
                frame.int(0);
            };
            server.ask(session, op::CREATE, write).map(|_| ())
        };

    // As kazoo writes CREATOR_ALL_ACL.
    assert_eq!(
        asked(&mut server, Some("/own"), &[(Some("auth"), None)]),
        Ok(())
    );
    let acl = server
        .ask(session, op::GET_ACL, |frame| _ = frame.string("/own"))
        .unwrap();
    let mut acl = Reader::new(&acl);
    let entries = acl
        .vector(|reader| Ok((reader.int()?, reader.string()?, reader.string()?)))
        .unwrap();
    assert!(
        matches!(entries[..], [(31, "digest", id)] if id.starts_with("app:")),
        "{entries:?}"
    );

    for (entries, error) in [
        (&[(None, Some("x"))][..], INVALID_ACL),
        (&[(Some("other"), None)], INVALID_ACL),
        (&[(Some("world"), None)], MARSHALLING),
        (&[(Some("digest"), None)], MARSHALLING),
        (&[(Some("ip"), None)], MARSHALLING),
        (&[(Some("auth"), None), (Some("auth"), None)], MARSHALLING),
        (&[], INVALID_ACL),
    ] {
        assert_eq!(
            asked(&mut server, Some("/x"), entries),
            Err(error),
            "{entries:?}"
        );
    }

    assert_eq!(
        asked(&mut server, None, &[(Some("auth"), None)]),
        Err(MARSHALLING)
    );
    let null = |frame: &mut Writer| _ = frame.buffer(None).int(-1);
    for (op, expected) in [
        (op::DELETE, Err(MARSHALLING)),
        (op::EXISTS, Err(MARSHALLING)),
        (op::GET_DATA, Err(MARSHALLING)),
        (op::GET_ACL, Err(MARSHALLING)),
        (op::GET_CHILDREN, Err(MARSHALLING)),
        (op::CHECK_WATCHES, Err(MARSHALLING)),
        (op::SYNC, Ok(vec![255; 4])),
        (op::GET_EPHEMERALS, Ok(vec![0; 4])),
    ] {
        assert_eq!(server.ask(session, op, null), expected, "{op}");
    }

    let any = 3;
    let watches = |frame: &mut Writer| _ = frame.buffer(None).int(any);
    assert_eq!(
        server.ask(session, op::REMOVE_WATCHES, watches),
        Err(NO_WATCHER)
    );

    let set = |frame: &mut Writer| _ = frame.buffer(None).buffer(None).int(-1);
    assert_eq!(server.ask(session, op::SET_DATA, set), Err(BAD_ARGUMENTS));
    let rewatch = |frame: &mut Writer| _ = frame.long(0).int(-1).int(0).int(0);
    assert_eq!(
        server.ask(session, op::SET_WATCHES, rewatch),
        Err(MARSHALLING)
    );

    // A password that is none is no password.
    let auth = |frame: &mut Writer| _ = frame.int(0).string("digest").buffer(None);
    assert_eq!(server.ask(session, op::AUTH, auth), Err(-115));
}

#[test]
fn who_may_not_delete_does_not_learn_what_there_is() {
    let mut server = Server::start();
    let session = server.session();
    let read_only = |frame: &mut Writer| {
        frame.string("/closed").buffer(None);
        frame.vector([1].into_iter(), |frame, perms| {
            _ = frame.int(perms).string("world").string("anyone");
        });
        frame.int(0);
    };
    server.ask(session, op::CREATE, read_only).unwrap();
    assert_eq!(server.delete(session, "/closed/nothing"), Err(-102));
}

#[test]
fn a_reconfiguration_is_refused_and_the_session_goes_on() {
    let mut server = Server::start();
    let session = server.session();
    let joining = |frame: &mut Writer| {
        _ = frame
            .string("server.2=b:1:2")
            .buffer(None)
            .buffer(None)
            .long(-1);
    };
    assert_eq!(server.ask(session, op::RECONFIG, joining), Err(-123));
    assert!(server.exists(session, "/", false) && server.closed.is_empty());
}

#[test]
fn a_quota_counts_what_is_below_its_znode() {
    const STATS: &str = "/zookeeper/quota/a/zookeeper_stats";
    let mut server = Server::start();
    let session = server.session();
    for (path, data) in [
        ("/a", "12"),
        ("/a/b", "345"),
        ("/ab", "6"),
        ("/zookeeper/quota/a", ""),
        (STATS, ""),
    ] {
        server.write(session, path, data).unwrap();
    }

    assert_eq!(server.get(session, STATS).unwrap(), b"count=2,bytes=5");
    server.write(session, "/a/b/c", "7").unwrap();
    server.set(session, "/a", b"", -1).unwrap();
    assert_eq!(server.get(session, STATS).unwrap(), b"count=3,bytes=4");
}
