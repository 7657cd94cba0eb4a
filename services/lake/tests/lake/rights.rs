//! Readers are the cluster's users, and a table has the ACLs of its topic.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_kafka::Config;
use ottla_tests::part::eventually;
use ottla_tests::peer::configured::{Folder, Node, own};
use ottla_tests::peer::{chosen, free_ports};
use ottla_tests::program::run;
use serde_json::json;

use crate::scene::*;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
#[ignore = "needs Python"]
fn a_table_needs_read_on_its_topic_and_a_change_write() {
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
                user_admin=admin user_reader=secret;
            offsets.topic.replication.factor=1
            offsets.topic.num.partitions=1
            transaction.state.log.replication.factor=1
            transaction.state.log.min.isr=1
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:admin;User:ANONYMOUS\n"
        );

        let mut node = Node::format(kind, &lines, &[]);
        node.start().until_listening(port);
        let brokers = format!("localhost:{port}");
        let jaas = format!("{PLAIN} username=admin password=admin;");
        let login = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &jaas),
        ];
        let file = files.write(
            "admin",
            &login
                .map(|(key, value)| format!("{key}={value}\n"))
                .concat(),
        );

        let mut grant = own(&[
            "kafka-acls",
            "--add",
            "--allow-principal",
            "User:reader",
            "--operation",
            "Read",
        ]);
        grant.args([
            "--topic",
            "orders",
            "--bootstrap-server",
            &brokers,
            "--command-config",
            &file,
        ]);

        run(grant).ok();

        let config = Config::from_file(&file)
            .unwrap()
            .set("bootstrap.servers", &brokers);
        let lake = start_lake(&brokers, &login);
        for topic in ["orders", "salaries"] {
            create_topic(&config, topic, 1);
            send(&config, [record(topic, "줄")]);
            ask(&lake, &format!("add {topic} --user admin --password admin")).ok();
        }

        assert!(
            ask(&lake, "list")
                .err
                .contains("log in with the password or token")
        );
        assert!(
            ask(&lake, "remove orders --user reader --password secret")
                .err
                .contains("Write")
        );

        let list = ask(&lake, "list --user reader --password secret").ok();
        assert!(
            list.contains("kafka.orders") && !list.contains("salaries"),
            "{list}"
        );

        let basic = format!("Basic {}", BASE64_STANDARD.encode("reader:secret"));
        let load = |table: &str, authorization: &str| {
            let path = format!("/iceberg/v1/namespaces/{table}");
            lake.try_call("GET", &path, &[("authorization", authorization)], "")
                .unwrap()
                .status
        };
        eventually("the reader has its ACL", || {
            (load("kafka/tables/orders", &basic) == 200).then_some(())
        });
        assert_eq!(
            [
                load("kafka/tables/salaries", &basic),
                load("kafka_errors/tables/salaries", &basic)
            ],
            [403; 2]
        );

        assert_eq!(
            [
                load("kafka/tables/orders", "Bearer ottla.AAAA"),
                load("kafka/tables/orders", "")
            ],
            [401; 2]
        );
        assert_eq!(
            lake.call(
                "POST",
                "/iceberg/v1/oauth/tokens",
                "client_id=reader&client_secret=no"
            )
            .status,
            401
        );

        let properties =
            json!({"uri": format!("{}/iceberg", lake.url), "credential": "reader:secret"});
        let found = read_by(&properties, &["kafka.orders"]);
        assert_eq!(
            found["names"],
            json!(["kafka.orders", "kafka_errors.orders"])
        );
        assert_eq!(cells(&found["kafka.orders"], &["/value"]), json!([["줄"]]));
    }
}
