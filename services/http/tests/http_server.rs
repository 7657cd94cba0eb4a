//! A part of two routes on the shared server, with curl as its client and brokers as its judge.

use axum::extract::Path;
use axum::routing::{get, post};
use axum::{Extension, Router};
use ottla_auth::Keys;
use ottla_http::{Caller, Cluster, Operation, Server};
use ottla_tests::peer::configured::{Folder, Node, own};
use ottla_tests::peer::{chosen, free_ports};
use ottla_tests::program::{command, run};
use tokio::runtime::Runtime;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

fn keys(lines: &str) -> Keys {
    let mut keys = Keys::default();
    keys.read("part.properties", lines);
    keys
}

/// Serves until the runtime is dropped.
fn start(lines: &str) -> (Runtime, String) {
    let runtime = Runtime::new().unwrap();
    let keys = keys(lines);
    let server = runtime.block_on(Server::bind(&keys, 0)).unwrap();
    let url = server.urls().remove(0);
    let read = async |Extension(caller): Extension<Caller>, Path(topic): Path<String>| {
        caller
            .need_on_topic(Operation::Read, &topic)
            .await
            .map(|()| "records")
    };
    let routes = Router::new()
        .route("/topics/{topic}", get(read))
        .route("/length", post(async |body: String| body.len().to_string()));
    runtime.spawn(server.serve(Cluster::new(&keys).unwrap(), routes, || "up 1".to_owned()));
    (runtime, url)
}

/// The status, and the body behind it.
fn curl(url: &str, options: &[&str]) -> String {
    let said = run(command(
        &[
            &[
                "curl",
                "--silent",
                "--noproxy",
                "*",
                "--write-out",
                "%{http_code}",
                url,
            ],
            options,
        ]
        .concat(),
    ))
    .out;
    let (body, status) = said.split_at(said.len() - 3);
    format!("{status} {}", body.trim_end())
}

#[test]
#[ignore = "takes long on real servers"]
fn without_a_file_it_serves_this_machine_and_no_other_site() {
    let (_runtime, url) = start("bootstrap.servers=127.0.0.1:1\nottla.http.host.names=Registry");
    assert!(url.starts_with("http://127.0.0.1:"));
    let topic = format!("{url}/topics/orders");
    assert_eq!(curl(&topic, &[]), "200 records");
    assert_eq!(curl(&topic, &["-H", "Host: registry:8081"]), "200 records");
    assert_eq!(curl(&format!("{url}/metrics"), &[]), "200 up 1");
    assert_eq!(
        curl(&topic, &["-H", "Host: rebound.example"]),
        "421 not a name of this server: add it to ottla.http.host.names"
    );
    assert_eq!(
        curl(&topic, &["-H", "Origin: https://other.example"]),
        "403 a page of another origin"
    );

    assert_eq!(
        curl(&format!("{url}/health"), &["-H", "Host: probe.example"]),
        "200 ok"
    );
    assert!(curl(&format!("{url}/nowhere"), &["--include"]).contains("x-frame-options: DENY"));
}

#[test]
#[ignore = "takes long on real servers"]
fn a_body_is_bounded_with_a_length_and_without() {
    let (_runtime, url) = start("bootstrap.servers=127.0.0.1:1");
    let folder = Folder::create();
    for (bytes, expected) in [
        (8 << 20, "200 8388608"),
        ((8 << 20) + 1, "413 a body has at most 8388608 bytes"),
    ] {
        let file = format!("@{}", folder.write("body", &"x".repeat(bytes)));
        for header in ["Content-Type: text/plain", "Transfer-Encoding: chunked"] {
            assert_eq!(
                curl(
                    &format!("{url}/length"),
                    &["--data-binary", &file, "-H", header]
                ),
                expected
            );
        }
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_wrong_listener_is_named_with_its_line() {
    let bind = |lines: &str| {
        Runtime::new()
            .unwrap()
            .block_on(Server::bind(&keys(lines), 0))
            .unwrap_err()
    };
    assert!(
        bind("\nlisteners=localhost:8081")
            .starts_with("part.properties:2: listeners: localhost:8081 is not")
    );
    assert!(bind("listeners=https://localhost:0").contains("ssl.keystore.location"));
}

#[test]
#[ignore = "takes long on real servers"]
fn the_cluster_judges_logins_and_rights() {
    for kind in chosen() {
        let files = Folder::create();
        let [port, controller] = free_ports();
        run(own(&["certs", &files.path("")])).ok();
        let lines = format!(
            "listeners=SASL_PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}
            listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@localhost:{controller}
            inter.broker.listener.name=SASL_PLAINTEXT
            sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
            sasl.mechanism.inter.broker.protocol=PLAIN
            listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} username=admin password=first user_admin=first;
            listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:admin;User:ANONYMOUS\n"
        );
        let mut node = Node::format(
            kind,
            &lines,
            &["--add-scram=SCRAM-SHA-256=[name=kim,password=secret]"],
        );

        node.start().until_listening(port);
        let client = format!(
            "bootstrap.servers=localhost:{port}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN
            sasl.jaas.config={PLAIN} username=admin password=first;\n"
        );
        let mut grant = own(&[
            "kafka-acls",
            "--add",
            "--allow-principal",
            "User:kim",
            "--operation",
            "Read",
        ]);
        grant.args([
            "--topic",
            "orders",
            "--bootstrap-server",
            &format!("localhost:{port}"),
        ]);

        grant.args([
            "--command-config",
            &files.write("client.properties", &client),
        ]);
        run(grant).ok();

        let tls = format!(
            "listeners=https://localhost:0\nlisteners.https.ssl.keystore.location={}",
            files.path("server.pem")
        );
        let (_runtime, url) = start(&format!("{client}{tls}"));
        let url = format!("https://localhost:{}", url.rsplit(':').next().unwrap());
        let ask = |user: &str, path: &str| {
            curl(
                &format!("{url}{path}"),
                &["--cacert", &files.path("ca.pem"), "--user", user],
            )
        };
        assert_eq!(ask("kim:secret", "/topics/orders"), "200 records");
        assert_eq!(
            ask("kim:secret", "/topics/salaries"),
            "403 this needs the permission Read on the topic salaries. An administrator grants it by: ottla user grant kim --read salaries"
        );

        assert_eq!(
            ask("kim:secret", "/metrics"),
            "403 this needs the permission Describe on the cluster. An administrator grants it by: ottla user grant kim --cluster describe"
        );
        assert_eq!(ask("admin:first", "/metrics"), "200 up 1");
        assert!(ask("kim:wrong", "/topics/orders").starts_with("401 log in"));
        assert!(
            curl(
                &format!("{url}/topics/orders"),
                &["--cacert", &files.path("ca.pem")]
            )
            .starts_with("401")
        );

        node.kill();
        assert_eq!(ask("kim:secret", "/topics/orders"), "200 records");
        assert!(ask("kim:secret", "/topics/other").starts_with("503"));
    }
}
