//! The page, WebSockets, ZooKeeper's port and envelopes are no way around a login or the ACLs.

use std::net::TcpStream;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_core::broker::{RequestContext, envelope};
use ottla_protocol::messages::{DeleteTopicsRequest, FetchRequest, MetadataRequest, VoteRequest};
use ottla_tests::peer::configured::{Node, own};
use ottla_tests::peer::{Kind, free_ports};
use ottla_tests::program::{command, python, run};
use ottla_tests::wire::{frame, response};
use tungstenite::client::IntoClientRequest as _;
use tungstenite::{Message, WebSocket};

use crate::support::*;

fn websocket(port: u16, path: &str, login: &str) -> Option<WebSocket<TcpStream>> {
    let mut request = format!("ws://localhost:{port}{path}").into_client_request().unwrap();
    request
        .headers_mut()
        .insert("authorization", format!("Basic {}", BASE64_STANDARD.encode(login)).parse().unwrap());
    Some(tungstenite::client(request, TcpStream::connect(address(port)).unwrap()).ok()?.0)
}

/// How many topics a visitor of the page sees at a node; `None` if it is not let through.
pub fn topics_seen(port: u16, node: usize, login: &str) -> Option<usize> {
    let mut socket = websocket(port, &format!("/kafka/{node}"), login)?;
    socket
        .send(Message::Binary(frame(&MetadataRequest { topics: None, ..Default::default() }, 9).unwrap()))
        .ok()?;
    Some(response::<MetadataRequest>(socket.read().ok()?.into_data(), 9).ok()?.topics.len())
}

fn znodes(port: u16, words: &[&str]) -> String {
    let mut kazoo = command(&[&python().display().to_string(), "tests/tests/security/programs/znodes.py"]);
    kazoo.arg(port.to_string()).args(words);
    run(kazoo).ok().trim().to_owned()
}

#[test]
fn the_page_asks_for_a_user_and_holds_it_to_the_acls() {
    let [http, https] = free_ports();
    let it = Secured::start(
        Kind::Ottla,
        &format!("ottla.http.listeners=127.0.0.1:{http}\nottla.https.listeners=127.0.0.1:{https}"),
    );
    let status = |path: &str, login: &str| {
        shell(
            &it.files,
            &format!(
                "curl -s --noproxy '*' --cacert ca.pem -o /dev/null -w '%{{http_code}}' {login} https://localhost:{https}{path}"
            ),
        )
    };
    assert_eq!(
        ["/health", "/ready", "/", "/metrics"].map(|path| status(path, "")),
        ["200", "200", "401", "401"]
    );
    let bearer = format!("--oauth2-bearer {}", token(&it.files, CLAIMS));
    let logins = ["-u alice:secret", &bearer, "-u alice:wrong", "-u bob:secret"];
    assert_eq!(logins.map(|login| status("/metrics", login)), ["200", "200", "401", "403"]);

    it.tool("alice", "kafka-topics --create --topic salaries").ok();
    assert_eq!(
        ["alice:secret", "bob:secret", "bob:"].map(|login| topics_seen(http, 1, login)),
        [Some(1), Some(0), None]
    );

    assert!(websocket(http, "/events", "bob:secret").is_none());
    let acl = "--allow-principal User:bob --cluster --operation Describe";
    it.tool("alice", &format!("kafka-acls --add {acl}")).ok();
    let mut events = websocket(http, "/events", "bob:secret").expect("bob may watch");
    it.tool("alice", &format!("kafka-acls --remove --force {acl}")).ok();
    it.node.until("bob's feed has ended", || events.read().is_err());
}

#[test]
fn zookeepers_port_takes_super_users_only() {
    let [plain, secure, http] = free_ports();
    let it = Secured::start(
        Kind::Ottla,
        &format!(
            "ottla.zookeeper.listeners=127.0.0.1:{plain}\nottla.zookeeper.secure.listeners=127.0.0.1:{secure}
        ottla.http.listeners=127.0.0.1:{http}"
        ),
    );
    it.tool("alice", "kafka-topics --create --topic salaries").ok();
    let said = ["-", "alice:wrong", "bob:secret", "alice:secret"].map(|login| znodes(plain, &[login]));
    assert_eq!(said, ["NoAuthError", "AuthFailedError", "AuthFailedError", "['salaries']"]);
    assert_eq!(znodes(secure, &["alice:secret", &it.files.path("ca.pem")]), "['salaries']");
    assert!(connect(plain).call(&MetadataRequest::default(), 9).is_err());

    // A WebSocket speaks ZooKeeper's protocol too: a new session, then the children of the root.
    let error_of = |login| {
        let mut socket = websocket(http, "/kafka/1", login).unwrap();
        let mut ask = |frame: &[u8]| {
            socket.send(Message::Binary(frame.to_vec().into())).unwrap();
            socket.read().unwrap().into_data()
        };
        ask(&[&[0; 27][..], &[16], &[0; 16]].concat());
        i32::from_be_bytes(ask(b"\0\0\0\x01\0\0\0\x08\0\0\0\x01/\0")[12..16].try_into().unwrap())
    };
    assert_eq!(["alice:secret", "bob:secret"].map(error_of), [0, -102]);
}

#[test]
fn a_broker_of_old_joins_by_the_secure_port_and_keeps_acls() {
    let (files, [secure, port]) = (files(), free_ports());
    let folder = files.path("");
    let zookeeper = format!(
        "dataDir={folder}z\nsecureClientPort={secure}\nsecureClientPortAddress=localhost
        serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
        ssl.keyStore.location={folder}server.pem\nssl.trustStore.location={folder}ca.pem"
    );
    let mut zookeeper =
        Node::of(own(&["zookeeper-server-start", &files.write("zookeeper.properties", &zookeeper)]));
    zookeeper.start().until_listening(secure);
    let lines = format!(
        "log.dirs={folder}k\nlisteners=PLAINTEXT://localhost:{port}\nottla.http.listeners=
        authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer\nallow.everyone.if.no.acl.found=true
        zookeeper.connect=localhost:{secure}\nzookeeper.ssl.client.enable=true
        zookeeper.ssl.truststore.location={folder}ca.pem\n"
    );
    let broker = |lines: &str| own(&["server", &files.write("server.properties", lines)]);
    refused(run(broker(&lines)), "CertificateRequired");
    let mut broker = Node::of(broker(&format!("{lines}zookeeper.ssl.keystore.location={folder}server.pem")));
    broker.start().until_listening(port);
    tool(port, "", "kafka-topics --create --topic old", "").ok();
    broker.until("the topic shows", || tool(port, "", "kafka-topics --list", "").ok() == "old\n");
    tool(port, "", "kafka-acls --add --allow-principal User:kim --topic old", "").ok();
    broker.until("the topic is hidden", || tool(port, "", "kafka-topics --list", "").ok().trim().is_empty());
}

#[test]
fn only_nodes_may_vouch_for_others_vote_or_copy() {
    let [port, controller] = free_ports();
    let lines = format!(
        "listeners=SASL_PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}
        listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
        inter.broker.listener.name=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN
        sasl.jaas.config={PLAIN} user_node=secret user_bob=secret;\n{AUTHORIZER}\nsuper.users=User:node"
    );
    let mut node = Node::format(Kind::Ottla, &lines, &["--standalone"]);
    node.start().until_listening(controller);
    let [mut bob, mut other] = ["bob", "node"].map(|name| plain_login(controller, name, "secret").0);
    let delete =
        DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 30_000, ..Default::default() };
    let by = |principal: &str| {
        let context =
            RequestContext { principal: principal.into(), ..RequestContext::anonymous("", "/127.0.0.1") };
        envelope::seal(&delete, 5, &context).unwrap()
    };
    assert_eq!(bob.call(&by("User:node"), 0).unwrap().error_code, 31);
    let inner = other.call(&by("User:bob"), 0).unwrap().response_data.unwrap();
    assert_eq!(response::<DeleteTopicsRequest>(inner, 5).unwrap().responses[0].error_code, 29);
    assert_eq!(bob.call(&VoteRequest::default(), 0).unwrap().error_code, 31);
    assert_eq!(bob.call(&FetchRequest::default(), 12).unwrap().error_code, 31);
}

#[test]
fn a_fetch_session_neither_outlives_a_permission_nor_makes_a_follower() {
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    let it = Secured::start(Kind::Ottla, "");
    let acl = "--allow-principal User:bob --topic t --operation Read";
    it.tool("alice", "kafka-topics --create --topic t").ok();
    it.tool("alice", &format!("kafka-acls --add {acl}")).ok();
    let (mut bob, _) = plain_login(it.clear, "bob", "secret");
    let mut fetch = |request| {
        let answer = bob.call::<FetchRequest>(&request, 12).unwrap();
        (answer.session_id, answer.responses[0].partitions[0].error_code)
    };
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions: vec![FetchPartition::default()],
        ..Default::default()
    }];
    assert_eq!(fetch(FetchRequest { replica_id: 2, topics: topics.clone(), ..Default::default() }).1, 29);
    let (session_id, error) = fetch(FetchRequest { session_epoch: 0, topics, ..Default::default() });
    it.tool("alice", &format!("kafka-acls --remove --force {acl}")).ok();
    assert_eq!(
        (error, fetch(FetchRequest { session_id, session_epoch: 1, ..Default::default() }).1),
        (0, 29)
    );
}

#[test]
fn a_share_session_does_not_outlive_a_permission() {
    use ottla_protocol::messages::ShareFetchRequest;
    use ottla_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
    let it = Secured::start(Kind::Ottla, "");
    let acl = "--allow-principal User:bob --operation Read";
    it.tool("alice", "kafka-topics --create --topic t").ok();
    it.tool("alice", &format!("kafka-acls --add {acl} --topic t --group g")).ok();
    let (mut bob, _) = plain_login(it.clear, "bob", "secret");
    let known = bob.call(&MetadataRequest { topics: None, ..Default::default() }, 12).unwrap().topics;
    let topic_id = known.iter().find(|topic| topic.name.as_deref() == Some("t")).unwrap().topic_id;
    let named = || vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()] }];
    let mut fetch = |share_session_epoch: i32, topics: Vec<FetchTopic>| -> Vec<i16> {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch,
            max_records: 1,
            topics,
            ..Default::default()
        };
        let answer = bob.call(&request, 1).unwrap();
        answer.responses.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code).collect()
    };
    assert_eq!(fetch(0, named()), [0]);
    it.tool("alice", &format!("kafka-acls --remove --force {acl} --topic t")).ok();
    assert_eq!(fetch(1, Vec::new()), [29]);
    assert_eq!(fetch(2, named()), [29], "refused once");

    assert_eq!(fetch(0, named()), [29]);
    assert_eq!(fetch(1, Vec::new()), [29], "a new session holds what is forbidden");
    it.tool("alice", &format!("kafka-acls --add {acl} --topic t")).ok();
    assert!(!fetch(2, Vec::new()).contains(&29));
}
