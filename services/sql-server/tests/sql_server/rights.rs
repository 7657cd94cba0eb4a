//! A caller has the rights of a Kafka user, by REST and by PostgreSQL's protocol.

use ottla_kafka::Config;
use ottla_tests::part::eventually;
use ottla_tests::peer::configured::{Folder, Node, own};
use ottla_tests::peer::{chosen, free_ports};
use ottla_tests::program::run;

use crate::postgres::psql;
use crate::site::{QUICK, Site, assert_has};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn a_caller_may_do_only_what_its_acls_allow() {
    for kind in chosen() {
        let files = Folder::create();
        let [port, controller, postgres] = free_ports();
        run(own(&["certs", &files.path("")])).ok();
        let quick: String = QUICK
            .iter()
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect();
        let lines = format!(
            "{quick}listeners=CLIENTS://localhost:{port},CONTROLLER://localhost:{controller}
            listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@localhost:{controller}\ninter.broker.listener.name=CLIENTS
            sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN
            listener.name.clients.plain.sasl.jaas.config={PLAIN} username=admin password=a user_admin=a user_kim=k;
            authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
            super.users=User:admin;User:ANONYMOUS\n"
        );

        let mut node = Node::format(kind, &lines, &[]);
        node.start().until_listening(port);
        let bootstrap = format!("localhost:{port}");
        let jaas = format!("{PLAIN} username=admin password=a;");
        let login = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &jaas),
        ];
        let file = files.write(
            "admin.properties",
            &login
                .map(|(key, value)| format!("{key}={value}\n"))
                .concat(),
        );

        let grant = [
            "kafka-acls",
            "--add",
            "--allow-principal",
            "User:kim",
            "--operation",
            "Read",
            "--topic",
            "open",
        ];
        run(own(&[
            &grant[..],
            &["--bootstrap-server", &bootstrap, "--command-config", &file],
        ]
        .concat()))
        .ok();

        let site = Site {
            config: Config::from_file(&file)
                .unwrap()
                .set("bootstrap.servers", &bootstrap),
            bootstrap,
        };
        site.topic("open", 1, &[r#"{"n":1}"#]);
        assert_eq!(
            site.sql(&[
                "--command-config",
                &file,
                "--output=csv",
                "SELECT n FROM open"
            ])
            .ok(),
            "N\n1\n"
        );

        let listener = format!("127.0.0.1:{postgres}");
        let key_store = files.path("server.pem");
        let tls = [
            ("ottla.sql.postgres.listener", &*listener),
            ("ottla.sql.postgres.tls", "true"),
            ("ssl.keystore.location", &key_store),
        ];
        let server = site.server("rights", &[login, tls].concat());
        let by = |user: &str, statements: &str| {
            server.cli(&[
                "-u",
                user,
                "-p",
                &user[..1],
                "--output=csv",
                "-e",
                statements,
            ])
        };

        let setup = "CREATE STREAM visible (n INT) WITH (KAFKA_TOPIC='open', VALUE_FORMAT='JSON');
            CREATE TABLE secret AS SELECT n, COUNT(*) AS c FROM visible GROUP BY n; INSERT INTO visible VALUES (2);";
        by("admin", setup).ok();
        eventually("the table has its row", || {
            (by("admin", "SELECT * FROM secret ORDER BY n;").ok() == "N,C\n1,1\n2,1\n")
                .then_some(())
        });

        assert_eq!(by("kim", "SELECT * FROM visible;").ok(), "N\n1\n2\n");
        assert!(
            !by(
                "kim",
                "SHOW TABLES; SHOW TOPICS; DESCRIBE visible EXTENDED;"
            )
            .ok()
            .to_uppercase()
            .contains("SECRET")
        );

        for (statement, lack) in [
            (
                "SELECT * FROM secret WHERE n = 2;",
                "Read on the topic SECRET",
            ),
            (
                "SELECT * FROM secret EMIT CHANGES;",
                "Read on the topic SECRET",
            ),
            ("PRINT 'SECRET';", "on the topic SECRET"),
            ("INSERT INTO visible VALUES (3);", "Write on the topic open"),
            ("DROP TABLE secret;", "Alter on the cluster"),
            ("DROP CONNECTOR any;", "Alter on the cluster"),
            ("SHOW PROPERTIES;", "Describe on the cluster"),
        ] {
            assert_has(&by("kim", statement).err, &[lack]);
        }

        assert!(!by("admin", "SHOW PROPERTIES;").ok().contains("password"));
        assert_has(&by("nobody", "SHOW TOPICS;").err, &["needs the login"]);

        let trusted = format!("sslmode=verify-full sslrootcert={}", files.path("ca.pem"));
        let ask = |options: &str, query| {
            psql(
                &format!("host=localhost hostaddr=127.0.0.1 port={postgres} user=kim {options}"),
                &[query],
            )
        };
        assert_eq!(
            ask(
                &format!("password=k {trusted}"),
                "SELECT MAX(n) FROM visible"
            )
            .ok(),
            "2\n"
        );

        assert_has(
            &ask(&format!("password=k {trusted}"), "SELECT * FROM secret").err,
            &["Read on the topic SECRET"],
        );
        assert_has(
            &ask(&format!("password=x {trusted}"), "SELECT 1").err,
            &["log in with the password"],
        );
        assert_has(
            &ask("password=k sslmode=disable", "SELECT 1").err,
            &["only TLS"],
        );

        // Without a server, waiting for the query of a joined table takes the user's own rights.
        let more = ["--topic", "SECRET", "--topic", "_ottla-sql-rights_commands"];
        let admin = [
            "--bootstrap-server",
            &site.bootstrap,
            "--command-config",
            &file,
        ];
        run(own(&[&grant[..], &more, &admin].concat())).ok();

        let lines = std::fs::read_to_string(&file)
            .unwrap()
            .replace("admin password=a", "kim password=k");
        let kim = files.write("kim.properties", &lines);
        let join = |login: &str, setting: &str| {
            let script = format!(
                "{setting} SET 'auto.offset.reset'='earliest';
                 SELECT v.n, c FROM visible v JOIN secret s ON v.n = s.n WHERE v.n = 2 EMIT CHANGES LIMIT 1;"
            );
            site.sql(&[
                "--command-config",
                login,
                "--service-id",
                "rights",
                "--output=csv",
                &script,
            ])
        };

        // Only this join waits until the row has left the query's cache.
        assert_has(&join(&file, "").ok(), &["2,1"]);
        eventually("the join goes on with a notice", || {
            let joined = join(&kim, "");
            joined
                .err
                .contains("you need Describe on the group")
                .then(|| assert_has(&joined.ok(), &["2,1"]))
        });
        assert_has(
            &join(&kim, "SET 'ottla.join.table.rows'='current';").ok(),
            &["2,1"],
        );
    }
}
