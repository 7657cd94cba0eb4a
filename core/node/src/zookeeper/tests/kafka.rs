//! Kafka's znodes: their contents, and the effects of writing to them.

use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::{EnvelopeRequest, FetchRequest, IncrementalAlterConfigsRequest};

use super::harness::{Server, Session};
use crate::config::zookeeper::TOOLS_LISTENER;
use crate::zookeeper::request::op;

const PLACED: &str = r#"{"version":1,"partitions":{"0":[1],"1":[1]}}"#;

fn text(server: &mut Server, of: Session, path: &str) -> String {
    String::from_utf8(server.get(of, path).unwrap()).unwrap()
}

pub(crate) fn create_topic(server: &mut Server, of: Session, name: &str) {
    let config = r#"{"version":1,"config":{"retention.ms":"1000"}}"#;
    server
        .write(of, &format!("/config/topics/{name}"), config)
        .unwrap();
    server
        .write(of, &format!("/brokers/topics/{name}"), PLACED)
        .unwrap();
}

#[test]
fn a_topic_that_is_written_is_created() {
    let mut server = Server::start();
    let session = server.session();
    let other = server.session();
    assert_eq!(server.children(session, "/brokers/ids"), ["1"]);
    assert!(!server.exists(other, "/brokers/topics/t", true));

    create_topic(&mut server, session, "t");
    let topic = server.node.published.image.topic("t").unwrap();
    assert_eq!(topic.partitions.size(), 2);
    assert_eq!(
        &*server.node.published.image.topic_configs("t")["retention.ms"],
        "1000"
    );
    assert_eq!(text(&mut server, session, "/brokers/topics/t"), PLACED);
    assert!(
        text(&mut server, session, "/brokers/topics/t/partitions/1/state")
            .contains(r#""leader":1"#)
    );

    assert_eq!(
        server.next_reply(other).unwrap().xid,
        -1,
        "the watch has fired"
    );
    assert_eq!(
        server.write(session, "/brokers/topics/t", PLACED),
        Err(-110)
    );

    let wrong = r#"{"version":1,"config":{"retention.ms":"soon"}}"#;
    assert_eq!(
        server.set(session, "/config/topics/t", wrong.as_bytes(), -1),
        Err(-8)
    );

    let right = r#"{"version":1,"config":{"retention.ms":"7"}}"#;
    server
        .set(session, "/config/topics/t", right.as_bytes(), 0)
        .unwrap();
    assert_eq!(text(&mut server, session, "/config/topics/t"), right);
    assert_eq!(
        server.set(session, "/config/topics/t", right.as_bytes(), 0),
        Err(-103)
    );
}

#[test]
fn a_topic_that_is_to_be_deleted_goes_and_so_does_the_wish() {
    let mut server = Server::start();
    let session = server.session();
    create_topic(&mut server, session, "t");
    for name in ["t", "never-there"] {
        server
            .create(session, &format!("/admin/delete_topics/{name}"), 0)
            .unwrap();
        assert_eq!(server.children(session, "/admin/delete_topics"), [""; 0]);
    }

    assert!(server.node.published.image.topic("t").is_none());
    assert!(!server.exists(session, "/brokers/topics/t", false));
    assert!(!server.exists(session, "/config/topics/t", false));
}

#[test]
fn what_only_kafka_says_nobody_writes() {
    let mut server = Server::start();
    let session = server.session();
    assert_eq!(server.set(session, "/controller", b"{}", -1), Err(-102));
    assert_eq!(server.delete(session, "/brokers/ids/1"), Err(-102));
    assert_eq!(server.create(session, "/brokers/ids/7", 1), Err(-102));

    let both = server.ask(session, op::MULTI, |frame| {
        frame.int(op::CREATE).boolean(false).int(-1);
        frame
            .string("/brokers/topics/t")
            .buffer(Some(PLACED.as_bytes()));
        frame.vector([31].into_iter(), |frame, perms| {
            _ = frame.int(perms).string("world").string("anyone");
        });
        frame.int(0).int(-1).boolean(true).int(-1);
    });
    assert_eq!(both, Err(-6));
    assert_eq!(server.children(session, "/brokers/topics"), [""; 0]);
}

#[test]
fn a_tool_at_the_port_may_do_no_more_than_znodes_can() {
    let mut server = Server::start();
    let resource = |resource_type| AlterConfigsResource {
        resource_type,
        resource_name: "1".into(),
        configs: Vec::new(),
    };
    let broker = 4;
    let logger = 8;
    let metrics = 16;
    let group = 32;
    let resources = [broker, logger, metrics, group].map(resource).into();
    let request = IncrementalAlterConfigsRequest {
        resources,
        validate_only: false,
    };
    let answer = server.ask_at(TOOLS_LISTENER, 1, &request).unwrap();
    assert_eq!(
        Vec::from_iter(answer.responses.iter().map(|one| one.error_code)),
        [0, 42, 42, 42]
    );

    assert!(
        server
            .ask_at(TOOLS_LISTENER, 12, &FetchRequest::default())
            .is_none()
    );
    assert!(
        server
            .ask_at(TOOLS_LISTENER, 0, &EnvelopeRequest::default())
            .is_none()
    );
}

#[test]
fn the_znodes_show_what_happened_while_nobody_looked() {
    let mut server = Server::start();
    let session = server.session();
    create_topic(&mut server, session, "before");
    server
        .create(session, "/admin/delete_topics/before", 0)
        .unwrap();
    create_topic(&mut server, session, "t");
    server.ask(session, op::CLOSE_SESSION, |_| ()).unwrap();

    let mut server = server.restart();
    let session = server.session();
    assert_eq!(server.children(session, "/brokers/topics"), ["t"]);
    let zxid = |server: &mut Server| {
        server.post(session, 1, op::PING, |_| ());
        server.next_reply(session).unwrap().zxid
    };
    let before = zxid(&mut server);
    server.session();
    assert_eq!(
        zxid(&mut server),
        before + 1,
        "a session, and nothing to tell"
    );
}
