//! The rights of callers: logins, ACLs, and the roots of files.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::{Node, own};
use ottla_tests::peer::{Kind, free_ports};
use serde_json::{Value, json};

use crate::workers::site::{Mode, Site, lines, with};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
#[ignore = "takes long on real servers"]
fn a_caller_behind_a_proxy_names_only_files_below_the_roots() {
    let site = Site::shared(Kind::Ottla);
    std::fs::create_dir(site.folder.path("root")).unwrap();
    let more = format!(
        "ottla.connect.file.roots={}\nconfig.providers=file\n\
         config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
        site.folder.path("root")
    );

    // The leader is asked through another worker on its machine.
    let workers = [(); 2].map(|()| site.worker(Kind::Ottla, Mode::Distributed, &more, &[]));
    let put = |more: Value| {
        let config = with(
            with(
                site.source("a"),
                json!({ "file": site.folder.path("root/a.in") }),
            ),
            more,
        );
        workers[1]
            .try_call(
                "PUT",
                "/connectors/a/config",
                &[("X-Forwarded-For", "192.0.2.1")],
                &config.to_string(),
            )
            .unwrap()
    };

    let outside = site.folder.write("outside", "key=value");
    let inside = site.folder.write("root/paths", &format!("file={outside}"));
    for keys in [
        json!({ "file": outside }),
        json!({ "file": site.folder.path("root/../outside") }),
        json!({ "file": format!("${{file:{inside}:file}}") }),
        json!({ "topic": format!("${{file:{outside}:key}}") }),
        json!({ "producer.override.ssl.truststore.location": outside }),
    ] {
        let answer = put(keys);
        assert!(
            answer.status == 400 && answer.text.contains("ottla.connect.file.roots"),
            "{answer:?}"
        );
    }
    assert_eq!(put(json!({})).status, 201);
}

#[test]
#[ignore = "takes long on real servers"]
fn with_logins_a_reader_may_look_and_only_an_administrator_may_change() {
    let [port, page] = free_ports();
    let site = Site::new(format!("127.0.0.1:{port}"));
    let _broker = start_broker(&site, page);
    let login = |user: &str| {
        format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username=\"{user}\" password=\"pw\";\n"
        )
    };
    let admin = site.folder.write("admin.properties", &login("admin"));
    let allow = |acl: &[&str]| {
        site.tool(
            "kafka-acls",
            &[&["--command-config", &admin, "--add"], acl].concat(),
        )
    };
    allow(&[
        "--allow-principal",
        "User:reader",
        "--operation",
        "Describe",
        "--cluster",
    ]);

    allow(&[
        "--allow-principal",
        "User:worker",
        "--operation",
        "All",
        "--topic",
        "*",
        "--group",
        "*",
        "--transactional-id",
        "*",
    ]);

    let more = format!(
        "{}ottla.connect.file.roots={}",
        login("worker"),
        site.folder.path("")
    );
    let workers = [(); 2].map(|()| site.worker(Kind::Ottla, Mode::Distributed, &more, &[]));
    let call = |worker: &Part, user: &str, method: &str, path: &str, body: &Value| {
        let authorization = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:pw")));
        worker
            .try_call(
                method,
                path,
                &[("Authorization", &authorization)],
                &body.to_string(),
            )
            .unwrap()
            .status
    };

    assert_eq!(workers[1].call("GET", "/connectors", "").status, 401);
    assert_eq!(
        call(&workers[1], "reader", "GET", "/connectors", &Value::Null),
        200
    );
    assert_eq!(
        call(
            &workers[1],
            "reader",
            "PUT",
            "/connectors/source/config",
            &site.source("a")
        ),
        403
    );

    assert_eq!(
        call(
            &workers[1],
            "reader",
            "POST",
            "/connectors/source/tasks",
            &json!([])
        ),
        400
    );

    // One of the two connectors runs on the follower, which stores its tasks through the leader.
    site.append("a", 0..3);
    assert_eq!(
        call(
            &workers[1],
            "admin",
            "PUT",
            "/connectors/source/config",
            &site.source("a")
        ),
        201
    );
    assert_eq!(
        call(
            &workers[1],
            "admin",
            "PUT",
            "/connectors/sink/config",
            &site.sink("a")
        ),
        201
    );

    assert_eq!(site.output("a", 3), lines(0..3));

    let lacking = format!(
        "{}listeners=http://127.0.0.1:0\n{}",
        site.properties(Mode::Distributed),
        login("reader")
    );
    let ended = ottla_tests::program::run(own(&[
        "connect-distributed",
        &site.folder.write("w.properties", &lacking),
    ]));
    assert!(
        ended.code == Some(1) && ended.err.contains("it lacks the ACL Describe"),
        "{ended:?}"
    );
}

fn start_broker(site: &Site, page: u16) -> Node {
    let users = "user_admin=\"pw\" user_reader=\"pw\" user_worker=\"pw\"";
    let settings = [
        format!("listeners=SASL_PLAINTEXT://{}", site.bootstrap),
        format!("ottla.http.listeners=127.0.0.1:{page}"),
        format!("log.dirs={}", site.folder.path("data")),
        format!(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} username=\"admin\" password=\"pw\" {users};"
        ),
        "inter.broker.listener.name=SASL_PLAINTEXT".to_owned(),
        "sasl.enabled.mechanisms=PLAIN".to_owned(),
        "sasl.mechanism.inter.broker.protocol=PLAIN".to_owned(),
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
        "super.users=User:admin;User:ANONYMOUS".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
    ];

    let mut command = own(&["server"]);
    for setting in &settings {
        command.args(["--override", setting]);
    }
    let broker = ottla_tests::peer::configured::beside(command);
    eventually("the broker has started", || {
        broker
            .output()
            .contains("Kafka Server started")
            .then_some(())
    });
    broker
}
