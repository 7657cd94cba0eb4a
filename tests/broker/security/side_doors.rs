//! The page, WebSockets, ZooKeeper's port and envelopes are no way around a login or the ACLs.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_node::broker::{RequestContext, envelope};
use ottla_node::zookeeper::jute::{Reader, Writer};
use ottla_node::zookeeper::op;
use ottla_protocol::messages::{DeleteTopicsRequest, FetchRequest, MetadataRequest, VoteRequest};
use ottla_tests::peer::configured::{Node, own};
use ottla_tests::peer::{Kind, free_ports};
use ottla_tests::program::{command, python, run};
use ottla_tests::wire::{frame, response};
use tungstenite::client::IntoClientRequest as _;
use tungstenite::{Message, WebSocket};

use crate::security::support::*;

fn websocket(port: u16, path: &str, login: &str) -> Option<WebSocket<TcpStream>> {
    let mut request = format!("ws://localhost:{port}{path}")
        .into_client_request()
        .unwrap();
    request.headers_mut().insert(
        "authorization",
        format!("Basic {}", BASE64_STANDARD.encode(login))
            .parse()
            .unwrap(),
    );
    Some(
        tungstenite::client(request, TcpStream::connect(address(port)).unwrap())
            .ok()?
            .0,
    )
}

/// How many topics a visitor of the page sees at a node; `None` if it is not let through.
pub fn topics_seen(port: u16, node: usize, login: &str) -> Option<usize> {
    let mut socket = websocket(port, &format!("/kafka/{node}"), login)?;
    socket
        .send(Message::Binary(
            frame(
                &MetadataRequest {
                    topics: None,
                    ..Default::default()
                },
                9,
            )
            .unwrap(),
        ))
        .ok()?;

    Some(
        response::<MetadataRequest>(socket.read().ok()?.into_data(), 9)
            .ok()?
            .topics
            .len(),
    )
}

fn znodes(port: u16, words: &[&str]) -> String {
    let mut kazoo = command(&[
        &python().display().to_string(),
        "tests/broker/security/programs/znodes.py",
    ]);
    kazoo.arg(port.to_string()).args(words);
    run(kazoo).ok().trim().to_owned()
}

/// A connection to ZooKeeper's port that has its ConnectResponse.
struct ZooKeeperClient {
    stream: TcpStream,
    /// Id and password; the id is 0 if the session has expired.
    session: (i64, Vec<u8>),
}

impl ZooKeeperClient {
    fn connect(port: u16, (id, password): (i64, Vec<u8>)) -> Self {
        let stream = TcpStream::connect(address(port)).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(90)))
            .unwrap();
        let mut client = Self {
            stream,
            session: (0, Vec::new()),
        };
        let mut hello = Writer::default();
        hello
            .int(0)
            .long(0)
            .int(60_000)
            .long(id)
            .buffer(Some(&password));

        let answer = client.call(hello).unwrap();
        let mut reader = Reader::new(&answer[8..]);
        client.session = (
            reader.long().unwrap(),
            reader.buffer().unwrap().unwrap().to_vec(),
        );
        client
    }

    fn new(port: u16) -> Self {
        Self::connect(port, (0, vec![0; 16]))
    }

    fn call(&mut self, frame: Writer) -> Option<Vec<u8>> {
        let frame = frame.into_bytes();
        let mut length = [0; 4];
        self.stream
            .write_all(
                &[
                    &u32::try_from(frame.len()).unwrap().to_be_bytes()[..],
                    &frame,
                ]
                .concat(),
            )
            .ok()?;
        self.stream.read_exact(&mut length).ok()?;
        let mut answer = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut answer).ok().map(|()| answer)
    }

    /// The zxid of the reply; `None` after an error, or once the connection is closed.
    fn ask(&mut self, operation: i32, body: impl FnOnce(&mut Writer)) -> Option<i64> {
        let mut frame = Writer::default();
        body(frame.int(1).int(operation));
        let answer = self.call(frame)?;
        let mut reader = Reader::new(&answer[4..]);
        let zxid = reader.long().ok()?;
        let error = reader.int().ok()?;
        (error == 0).then_some(zxid)
    }

    fn log_in(&mut self, login: &str) -> Option<i64> {
        self.ask(op::AUTH, |frame| {
            _ = frame.int(0).string("digest").string(login);
        })
    }

    fn list(&mut self) -> Option<i64> {
        self.ask(op::GET_CHILDREN, |frame| {
            _ = frame.string("/").boolean(false);
        })
    }
}

/// A node whose users log in by SCRAM, again after 200 ms. `node` and `root` are super users.
fn with_short_logins() -> (Node, [u16; 3]) {
    let [port, controller, zookeeper, http] = free_ports();
    let lines = format!(
        "listeners=SASL_PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}
        listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
        inter.broker.listener.name=SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
        sasl.jaas.config={PLAIN} user_node=secret;\n{AUTHORIZER}\nsuper.users=User:node;User:root
        listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={SCRAM};
        listener.name.sasl_plaintext.scram-sha-256.connections.max.reauth.ms=200
        ottla.zookeeper.listeners=127.0.0.1:{zookeeper}\nottla.http.listeners=127.0.0.1:{http}"
    );
    let users = ["root", "kim"]
        .map(|name| format!("--add-scram=SCRAM-SHA-256=[name={name},password=secret]"));
    let mut node = Node::format(Kind::Ottla, &lines, &["--standalone", &users[0], &users[1]]);
    node.start().until_said("Kafka Server started", 1);
    (node, [port, zookeeper, http])
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn logins_at_websockets_and_zookeepers_port_end_with_their_password() {
    let (node, [port, zookeeper, http]) = with_short_logins();
    let is_answered = |socket: &mut WebSocket<TcpStream>| {
        let request = frame(&MetadataRequest::default(), 9).unwrap();
        socket.send(Message::Binary(request)).is_ok()
            && socket.read().is_ok_and(|answer| answer.is_binary())
    };
    let [mut root, mut kim] =
        ["root:secret", "kim:secret"].map(|login| websocket(http, "/kafka/1", login).unwrap());
    let mut events = websocket(http, "/events", "root:secret").unwrap();
    let mut znodes = ZooKeeperClient::new(zookeeper);
    znodes.log_in("root:secret").unwrap();
    assert!(is_answered(&mut root) && znodes.list().is_some());

    let admin = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username=node password=secret;"
    );
    tool(
        port,
        &admin,
        "kafka-configs --alter --user root --delete-config SCRAM-SHA-256",
        "",
    )
    .ok();
    node.until("root's WebSocket is closed", || !is_answered(&mut root));
    node.until("root's connection to ZooKeeper is closed", || {
        znodes.list().is_none()
    });
    while events.read().is_ok() {}
    assert_eq!(
        ZooKeeperClient::connect(zookeeper, znodes.session).log_in("root:secret"),
        None
    );

    assert!(is_answered(&mut kim), "a valid password passes the check");
    tool(
        port,
        &admin,
        "kafka-configs --alter --user kim --add-config SCRAM-SHA-256=[password=new]",
        "",
    )
    .ok();
    node.until("kim's WebSocket is closed", || !is_answered(&mut kim));
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn a_client_of_zookeeper_gets_its_session_only_with_its_login() {
    let (_node, [_, port, _]) = with_short_logins();
    let mut known = ZooKeeperClient::new(port);
    let before = known.log_in("node:secret").unwrap();
    let mut waiting = ZooKeeperClient::new(port);
    waiting.ask(op::PING, |_| ()).unwrap();
    assert_eq!(ZooKeeperClient::new(port).log_in("node:wrong"), None);
    assert_eq!(
        ZooKeeperClient::connect(port, waiting.session.clone())
            .session
            .0,
        0
    );

    let mut again = ZooKeeperClient::connect(port, known.session.clone());
    assert_eq!(
        known.ask(op::SYNC, |frame| _ = frame.string("/")),
        Some(before)
    );

    assert_eq!(waiting.log_in("node:secret"), Some(before + 1));
    assert_eq!(again.session, known.session);
    again.log_in("node:secret").unwrap();
    assert!(
        again.list().is_some() && known.list().is_none(),
        "the session has moved"
    );
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn no_answer_may_be_framed() {
    let (_node, [_, _, http]) = with_short_logins();
    let login = format!(
        "Authorization: Basic {}\r\n",
        BASE64_STANDARD.encode("node:secret")
    );
    for (path, host, login) in [
        ("/?attach", "localhost", &*login),
        ("/missing", "localhost", &login),
        ("/metrics", "localhost", &login),
        ("/", "localhost", ""),
        ("/", "other.invalid", ""),
        ("/health", "localhost", ""),
    ] {
        let mut stream = TcpStream::connect(address(http)).unwrap();
        let mut answer = Vec::new();
        write!(
            stream,
            "GET {path} HTTP/1.1\r\nHost: {host}\r\n{login}Connection: close\r\n\r\n"
        )
        .unwrap();
        stream.read_to_end(&mut answer).unwrap();

        let answer = String::from_utf8_lossy(&answer);
        for header in [
            "content-security-policy: frame-ancestors 'none'",
            "x-frame-options: DENY",
        ] {
            assert!(answer.contains(header), "{path}: {answer}");
        }
    }
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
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
    let logins = [
        "-u alice:secret",
        &bearer,
        "-u alice:wrong",
        "-u bob:secret",
    ];
    assert_eq!(
        logins.map(|login| status("/metrics", login)),
        ["200", "200", "401", "403"]
    );

    it.tool("alice", "kafka-topics --create --topic salaries")
        .ok();
    assert_eq!(
        ["alice:secret", "bob:secret", "bob:"].map(|login| topics_seen(http, 1, login)),
        [Some(1), Some(0), None]
    );

    assert!(websocket(http, "/events", "bob:secret").is_none());
    let acl = "--allow-principal User:bob --cluster --operation Describe";
    it.tool("alice", &format!("kafka-acls --add {acl}")).ok();
    let mut events = websocket(http, "/events", "bob:secret").expect("bob may watch");
    it.tool("alice", &format!("kafka-acls --remove --force {acl}"))
        .ok();
    it.node
        .until("bob's feed has ended", || events.read().is_err());
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn zookeepers_port_takes_super_users_only() {
    let [plain, secure, http] = free_ports();
    let it = Secured::start(
        Kind::Ottla,
        &format!(
            "ottla.zookeeper.listeners=127.0.0.1:{plain}\nottla.zookeeper.secure.listeners=127.0.0.1:{secure}
        ottla.http.listeners=127.0.0.1:{http}"
        ),
    );
    it.tool("alice", "kafka-topics --create --topic salaries")
        .ok();

    let said =
        ["-", "alice:wrong", "bob:secret", "alice:secret"].map(|login| znodes(plain, &[login]));
    assert_eq!(
        said,
        [
            "NoAuthError",
            "AuthFailedError",
            "AuthFailedError",
            "['salaries']"
        ]
    );
    assert_eq!(
        znodes(secure, &["alice:secret", &it.files.path("ca.pem")]),
        "['salaries']"
    );

    assert!(connect(plain).call(&MetadataRequest::default(), 9).is_err());

    // A WebSocket speaks ZooKeeper's protocol too: a new session, then the children of the root.
    let error_of = |login| {
        let mut socket = websocket(http, "/kafka/1", login).unwrap();
        let mut ask = |frame: &[u8]| {
            socket.send(Message::Binary(frame.to_vec().into())).unwrap();
            socket.read().unwrap().into_data()
        };
        ask(&[&[0; 27][..], &[16], &[0; 16]].concat());
        i32::from_be_bytes(
            ask(b"\0\0\0\x01\0\0\0\x08\0\0\0\x01/\0")[12..16]
                .try_into()
                .unwrap(),
        )
    };
    assert_eq!(["alice:secret", "bob:secret"].map(error_of), [0, -102]);
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn a_broker_of_old_joins_by_the_secure_port_and_keeps_acls() {
    let files = files();
    let [secure, port] = free_ports();
    let folder = files.path("");
    let zookeeper = format!(
        "dataDir={folder}z\nsecureClientPort={secure}\nsecureClientPortAddress=localhost
        serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
        ssl.keyStore.location={folder}server.pem\nssl.trustStore.location={folder}ca.pem"
    );
    let mut zookeeper = Node::of(own(&[
        "zookeeper-server-start",
        &files.write("zookeeper.properties", &zookeeper),
    ]));
    zookeeper.start().until_listening(secure);

    let lines = format!(
        "log.dirs={folder}k\nlisteners=PLAINTEXT://localhost:{port}\nottla.http.listeners=
        authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer\nallow.everyone.if.no.acl.found=true
        zookeeper.connect=localhost:{secure}\nzookeeper.ssl.client.enable=true
        zookeeper.ssl.truststore.location={folder}ca.pem\n"
    );
    let broker = |lines: &str| own(&["server", &files.write("server.properties", lines)]);
    refused(run(broker(&lines)), "CertificateRequired");

    let mut broker = Node::of(broker(&format!(
        "{lines}zookeeper.ssl.keystore.location={folder}server.pem"
    )));
    broker.start().until_listening(port);
    tool(port, "", "kafka-topics --create --topic old", "").ok();
    broker.until("the topic shows", || {
        tool(port, "", "kafka-topics --list", "").ok() == "old\n"
    });
    tool(
        port,
        "",
        "kafka-acls --add --allow-principal User:kim --topic old",
        "",
    )
    .ok();

    broker.until("the topic is hidden", || {
        tool(port, "", "kafka-topics --list", "")
            .ok()
            .trim()
            .is_empty()
    });
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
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

    let [mut bob, mut other] =
        ["bob", "node"].map(|name| plain_login(controller, name, "secret").0);
    let delete = DeleteTopicsRequest {
        topic_names: vec!["t".into()],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let by = |principal: &str| {
        let context = RequestContext {
            principal: principal.into(),
            ..RequestContext::anonymous("", "/127.0.0.1")
        };
        envelope::seal(&delete, 5, &context).unwrap()
    };
    assert_eq!(bob.call(&by("User:node"), 0).unwrap().error_code, 31);

    let inner = other
        .call(&by("User:bob"), 0)
        .unwrap()
        .response_data
        .unwrap();
    assert_eq!(
        response::<DeleteTopicsRequest>(inner, 5).unwrap().responses[0].error_code,
        29
    );
    assert_eq!(bob.call(&VoteRequest::default(), 0).unwrap().error_code, 31);
    assert_eq!(
        bob.call(&FetchRequest::default(), 12).unwrap().error_code,
        31
    );
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn a_fetch_session_neither_outlives_a_permission_nor_makes_a_follower() {
    use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    let it = Secured::start(Kind::Ottla, "");
    let acl = "--allow-principal User:bob --topic t --operation Read";
    it.tool("alice", "kafka-topics --create --topic t").ok();
    it.tool("alice", &format!("kafka-acls --add {acl}")).ok();

    let (mut bob, _) = plain_login(it.clear, "bob", "secret");
    let mut fetch = |request| {
        let answer = bob.call::<FetchRequest>(&request, 12).unwrap();
        (
            answer.session_id,
            answer.responses[0].partitions[0].error_code,
        )
    };
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions: vec![FetchPartition::default()],
        ..Default::default()
    }];
    assert_eq!(
        fetch(FetchRequest {
            replica_id: 2,
            topics: topics.clone(),
            ..Default::default()
        })
        .1,
        29
    );

    let (session_id, error) = fetch(FetchRequest {
        session_epoch: 0,
        topics,
        ..Default::default()
    });
    it.tool("alice", &format!("kafka-acls --remove --force {acl}"))
        .ok();
    assert_eq!(
        (
            error,
            fetch(FetchRequest {
                session_id,
                session_epoch: 1,
                ..Default::default()
            })
            .1
        ),
        (0, 29)
    );
}

#[test]
#[ignore = "needs OpenSSL, Java and other clients"]
fn a_share_session_does_not_outlive_a_permission() {
    use ottla_protocol::messages::ShareFetchRequest;
    use ottla_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
    let it = Secured::start(Kind::Ottla, "");
    let acl = "--allow-principal User:bob --operation Read";
    it.tool("alice", "kafka-topics --create --topic t").ok();
    it.tool(
        "alice",
        &format!("kafka-acls --add {acl} --topic t --group g"),
    )
    .ok();

    let (mut bob, _) = plain_login(it.clear, "bob", "secret");
    let known = bob
        .call(
            &MetadataRequest {
                topics: None,
                ..Default::default()
            },
            12,
        )
        .unwrap()
        .topics;
    let topic_id = known
        .iter()
        .find(|topic| topic.name.as_deref() == Some("t"))
        .unwrap()
        .topic_id;

    let named = || {
        vec![FetchTopic {
            topic_id,
            partitions: vec![FetchPartition::default()],
        }]
    };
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
        answer
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|it| it.error_code)
            .collect()
    };

    assert_eq!(fetch(0, named()), [0]);
    it.tool(
        "alice",
        &format!("kafka-acls --remove --force {acl} --topic t"),
    )
    .ok();
    assert_eq!(fetch(1, Vec::new()), [29]);
    assert_eq!(fetch(2, named()), [29], "refused once");

    assert_eq!(fetch(0, named()), [29]);
    assert_eq!(
        fetch(1, Vec::new()),
        [29],
        "a new session holds what is forbidden"
    );

    it.tool("alice", &format!("kafka-acls --add {acl} --topic t"))
        .ok();
    assert!(!fetch(2, Vec::new()).contains(&29));
}
