//! Callers are the cluster's users, under its ACLs.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::{Folder, Node, own};
use ottla_tests::peer::{chosen, free_ports};
use ottla_tests::program::run;
use serde_json::json;

use crate::registry::{BROKERS, START, schema};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
#[ignore = "takes long on real servers"]
fn a_subject_has_the_acls_of_its_topic() {
    for kind in chosen() {
        let files = Folder::create();
        let [port, controller] = free_ports();
        let lines = format!(
            "listeners=SASL_PLAINTEXT://localhost:{port},CONTROLLER://localhost:{controller}
            listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@localhost:{controller}
            inter.broker.listener.name=SASL_PLAINTEXT
            sasl.enabled.mechanisms=PLAIN
            sasl.mechanism.inter.broker.protocol=PLAIN
            listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} username=admin password=admin \
                user_admin=admin user_reader=reader user_writer=writer;
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:admin;User:ANONYMOUS\n"
        );

        let mut node = Node::format(kind, &lines, &[]);
        node.start().until_listening(port);
        let brokers = format!("localhost:{port}");
        let login = |prefix: &str, user: &str| {
            let lines = format!(
                "{prefix}security.protocol=SASL_PLAINTEXT\n{prefix}sasl.mechanism=PLAIN
                {prefix}sasl.jaas.config={PLAIN} username={user} password={user};\n"
            );
            files.write(&format!("{prefix}{user}"), &lines)
        };

        for (user, operation) in [("User:reader", "Read"), ("User:writer", "Write")] {
            let mut grant = own(&[
                "kafka-acls",
                "--add",
                "--allow-principal",
                user,
                "--operation",
                operation,
            ]);
            grant.args([
                "--topic",
                "orders",
                "--bootstrap-server",
                &brokers,
                "--command-config",
                &login("", "admin"),
            ]);
            run(grant).ok();
        }

        let mut unentitled = own(&[
            START,
            &login("kafkastore.", "reader"),
            "--override=listeners=http://127.0.0.1:0",
        ]);
        unentitled.arg(format!("--override={BROKERS}={brokers}"));

        let said = run(unentitled).err;
        assert!(
            said.contains("lacks the permission Describe on the topic _schemas"),
            "{said}"
        );

        let registry = Part::start(
            &[START, &login("kafkastore.", "admin")],
            &[(BROKERS, &brokers)],
        );
        let call = |user: &str, line: &str, body: &str| {
            let (method, path) = line.split_once(' ').unwrap();
            let login = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{user}")));
            registry
                .try_call(method, path, &[("authorization", &login)], body)
                .unwrap()
        };
        let [order, salary] = ["Order", "Salary"].map(|name| schema(name).to_string());
        eventually("the transaction log is there", || {
            (call("admin", "POST /subjects/salaries-value/versions", &salary).status == 200)
                .then_some(())
        });

        let statuses = [
            (
                "writer",
                "POST /subjects/orders-value/versions",
                &*order,
                200,
            ),
            ("reader", "POST /subjects/orders-key/versions", &order, 403),
            ("reader", "GET /schemas/ids/2", "", 200),
            ("reader", "GET /schemas/ids/1", "", 403),
            ("reader", "GET /subjects/salaries-value/versions/1", "", 403),
            ("writer", "DELETE /subjects/orders-value", "", 403),
            (
                "writer",
                "PUT /config/orders-value",
                r#"{"compatibility":"NONE"}"#,
                403,
            ),
            ("writer", "PUT /config", r#"{"compatibility":"NONE"}"#, 403),
            ("admin", "PUT /config", r#"{"compatibility":"NONE"}"#, 200),
            ("stranger", "GET /subjects", "", 401),
        ];

        for (user, line, body, status) in statuses {
            assert_eq!(call(user, line, body).status, status, "{user}: {line}");
        }
        assert_eq!(
            call("reader", "GET /subjects", "").json(),
            json!(["orders-value"])
        );

        let message = call("reader", "DELETE /subjects/orders-value", "").json()["message"].clone();
        assert_eq!(
            message,
            "this needs the permission Delete on the topic orders. An administrator grants it by: \
             ottla user grant reader --delete orders"
        );
    }
}
