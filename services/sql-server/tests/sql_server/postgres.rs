//! PostgreSQL's protocol, by its own clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use ottla_tests::databases::{DATABASE, PASSWORD, Postgres, USER};
use ottla_tests::peer::free_ports;
use ottla_tests::program::{Ended, command, run};

use crate::site::{Server, Site, assert_has, sites};

/// A server with a stream of every type, whose name is the service's; and its port.
pub fn with_all_types(site: &Site, name: &str, dialect: &str) -> (Server, String) {
    let [port] = free_ports();
    let server = site.server(
        name,
        &[
            ("ottla.sql.postgres.listener", &format!("127.0.0.1:{port}")),
            ("ottla.sql.postgres.dialect", dialect),
        ],
    );
    server.ksql(&format!(
        "CREATE STREAM {name} (b BOOLEAN, i INT, l BIGINT, f DOUBLE, m DECIMAL(22, 2), s STRING, y BYTES, d DATE,
          t TIME, ts TIMESTAMP, a ARRAY<INT>) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', PARTITIONS=1);
        INSERT INTO {name} VALUES (true, 1, 9007199254740993, 1.5, -12345678901234567890.05, '김''s', TO_BYTES('ff00', 'hex'),
          '1969-12-31', '23:59:00', '2024-02-29T01:02:03.450', ARRAY[1, 2]);
        INSERT INTO {name} (i) VALUES (2); INSERT INTO {name} (i) VALUES (3);"
    ));
    (server, port.to_string())
}

pub fn psql(connection: &str, statements: &[&str]) -> Ended {
    let mut psql = command(&[
        "psql",
        "--no-psqlrc",
        "--no-align",
        "--tuples-only",
        "--no-password",
        connection,
    ]);
    psql.args(statements.iter().flat_map(|statement| ["-c", statement]))
        .env("PGCLIENTENCODING", "UTF8");
    run(psql)
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn psql_asks_topics_and_goes_on_after_an_error() {
    for site in sites() {
        let (_server, port) = with_all_types(&site, "of_psql", "ksql");
        let connection = format!("host=127.0.0.1 port={port}");
        let row = "t|1|9007199254740993|1.5|-12345678901234567890.05|김's|\\xff00|1969-12-31|23:59:00|2024-02-29 01:02:03.45|[1,2]\n";
        assert_eq!(
            psql(&connection, &["SELECT * FROM public.of_psql LIMIT 1"]).ok(),
            row
        );

        let columns = "SELECT column_name, data_type FROM information_schema.columns WHERE table_name = 'of_psql' AND column_name = 'L'";
        let ended = psql(
            &connection,
            &[
                "SELEC 1",
                r"\dt",
                "SHOW TOPICS",
                "SELECT pg_catalog.version()",
                columns,
            ],
        );
        assert_has(&ended.err, &["ERROR:  line 1:1", "pg_catalog is not built"]);
        assert_has(&ended.out, &["of_psql|1|1\n", "(Ottla ", "L|bigint\n"]);

        // A message that announces a gigabyte is refused when it passes the limit.
        let mut raw = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
        raw.write_all(b"\0\0\0\x10\0\x03\0\0user\0a\0\0Q\x3f\0\0\0")
            .unwrap();
        raw.write_all(&vec![b' '; (2 << 20) - 5]).unwrap();
        let mut answer = Vec::new();
        raw.read_to_end(&mut answer).unwrap();
        assert_has(
            &String::from_utf8_lossy(&answer),
            &["A message has at most"],
        );
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn psycopg_and_asyncpg_bind_parameters_and_cancel() {
    for site in sites() {
        let (_server, port) = with_all_types(&site, "of_python", "ksql");
        let python = ottla_tests::program::python().display().to_string();
        run(command(&[
            &python,
            "tests/fixtures/clients/sql/postgres_drivers.py",
            &port,
        ]))
        .ok();
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn sqlalchemy_reflects_a_stream() {
    for site in sites() {
        let (_server, port) = with_all_types(&site, "reflected", "postgres");
        let python = ottla_tests::program::python().display().to_string();
        run(command(&[
            &python,
            "tests/fixtures/clients/sql/reflection.py",
            &port,
        ]))
        .ok();
    }
}

#[test]
#[ignore = "needs SQL's clients, or takes long"]
fn pools_get_the_types_and_the_results_of_postgresql() {
    let records = [
        r#"{"qty":1,"price":1.5,"note":"a","made":"2024-03-02T18:00:00+09:00","day":"2024-03-02"}"#,
        r#"{"qty":3,"price":2.5,"made":"2024-03-02T10:00:00Z"}"#,
    ];
    let python = ottla_tests::program::python().display().to_string();
    let url = |port: &str| format!("postgresql://{USER}:{PASSWORD}@127.0.0.1:{port}/{DATABASE}");
    let postgres = Postgres::start();
    let table = format!(
        "CREATE TABLE sales (qty bigint, price float8, note text, made timestamptz, day date);
         INSERT INTO sales SELECT * FROM json_populate_recordset(NULL::sales, '[{}]')",
        records.join(",")
    );
    psql(&url(&postgres.port().to_string()), &[&table]).ok();
    run(command(&[
        &python,
        "tests/fixtures/clients/sql/pools.py",
        &url(&postgres.port().to_string()),
    ]))
    .ok();

    for site in sites() {
        let (_server, port) = with_all_types(&site, "of_pools", "postgres");
        site.topic("sales", 1, &records);
        run(command(&[
            &python,
            "tests/fixtures/clients/sql/pools.py",
            &url(&port),
        ]))
        .ok();
    }
}
