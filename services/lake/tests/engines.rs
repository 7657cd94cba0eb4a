//! The lake with programs in Java: Spark, and Iceberg's own REST catalog.

use std::process::Command;

use ottla_kafka::Config;
use ottla_tests::databases::S3;
use ottla_tests::part::{self, eventually};
use ottla_tests::peer::configured::{Folder, beside};
use ottla_tests::peer::{Kind, Peer, chosen, free_ports};
use ottla_tests::program::{class_path, java_with, run};
use ottla_tests::tools;
use serde_json::{Value as Json, json};

use crate::scene::*;

/// A program of Spark's, with the jars that `--packages` would fetch.
fn spark(program: &str, folder: &Folder) -> Command {
    let bin = tools().join("lake-pyspark/bin");
    let mut spark = offline(Command::new(bin.join(program)));
    spark.env(
        "PATH",
        format!(
            "{}:{}",
            bin.display(),
            std::env::var("PATH").unwrap_or_default()
        ),
    );
    spark
        .env("JAVA_HOME", tools().join("java-21/env/lib/jvm"))
        .envs([("SPARK_LOCAL_IP", "127.0.0.1"), ("LC_ALL", "C.UTF-8")])
        .current_dir(folder.path(""));
    spark.args([
        "--master",
        "local[1]",
        "--driver-java-options",
        "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
    ]);

    spark.args([
        "--conf",
        "spark.ui.enabled=false",
        "--conf",
        "spark.sql.shuffle.partitions=1",
    ]);
    spark.arg("--conf").arg(format!(
        "spark.driver.extraClassPath={}/lake-spark/*",
        tools().display()
    ));
    spark
}

#[test]
#[ignore = "needs Java"]
fn spark_reads_tables_in_a_directory_and_on_s3() {
    let s3 = S3::start();
    let folder = Folder::create();
    let mut sql = spark("spark-sql", &folder);
    let mut queries = String::new();
    let mut running = Vec::new();
    for catalog in ["directory", "bucket"] {
        let broker = Peer::start(Kind::Ottla, &[]);
        let brokers = broker.bootstrap();
        let registry = start_registry(&broker.bootstrap());
        let settings = [("schema.registry.url", &*registry.url)];
        let lake = match catalog {
            "bucket" => start_lake_on_s3(&brokers, &s3.url(), &settings),
            _ => start_lake(&brokers, &settings),
        };
        fill(&Config::new(&brokers), &lake, &registry);

        let line = caught_up(&lake, "users")["attach"]["spark"]
            .as_str()
            .unwrap()
            .replace('\'', "");
        for setting in line
            .split(" --conf ")
            .skip(1)
            .filter_map(|rest| rest.split(' ').next())
        {
            sql.args([
                "--conf",
                &setting.replace("catalog.lake", &format!("catalog.{catalog}")),
            ]);
        }

        queries += &format!(
            "SELECT id, `고객`.`이름`, `고객`.`등급`, items, `배송 메모`, _rest, _kafka.offset
                 FROM {catalog}.kafka.shop_orders WHERE _kafka.timestamp > '2024-01-01' ORDER BY 7;
             SELECT id, score, tags, born, due FROM {catalog}.kafka.users ORDER BY id;
             SELECT sum(record_count) FROM {catalog}.kafka.shop_orders.files;
             SELECT string(value) FROM {catalog}.kafka_errors.shop_orders;"
        );
        running.push((lake, registry, broker));
    }

    sql.args(["--silent", "-e", &queries]);
    let expected = r#"9223372036854775807	김민준	NULL	[{"n":1,"선물":null}]	NULL	NULL	0
-9007199254740993	이서연	1.5	[{"n":2,"선물":true}]	문 앞	NULL	2
NULL	NULL	NULL	NULL	NULL	{"id":"셋"}	3
NULL	NULL	NULL	NULL	NULL	NULL	4
1	0.5	NULL	NULL	NULL
4294967296	0.1	{"도시":"서울"}	1970-01-02	2.56
4
not JSON
"#;
    assert_eq!(run(sql).ok(), expected.repeat(2));
}

#[test]
#[ignore = "needs Java"]
fn the_spark_example_prints_its_topic() {
    let broker = Peer::start(Kind::Ottla, &[]);
    let folder = Folder::create();
    let config = Config::new(&broker.bootstrap());
    create_topic(&config, "mytest", 1);
    send(&config, [record("mytest", "안녕 Spark").with_key("k")]);
    let mut job = spark("spark-submit", &folder);
    job.arg(ottla_tests::root().join("libs/lake/examples/spark.py"));
    job.args(["--once", "--bootstrap-server", &broker.bootstrap()]);
    let printed = run(job).ok();
    assert!(printed.contains("|k  |안녕 Spark|"), "{printed}");
}

#[test]
#[ignore = "needs Java"]
fn a_teams_own_catalog_takes_appends_merges_and_expiry() {
    let [port] = free_ports();
    let folder = Folder::create();
    let url = format!("http://127.0.0.1:{port}");
    let jars = format!("{}/iceberg-catalog/*", tools().display());
    let source = "services/lake/tests/engines/Catalog.java";
    let _catalog = beside(java_with(
        &format!("{jars}:{}", class_path()),
        source,
        &[&port.to_string()],
    ));
    eventually("the catalog answers", || {
        part::call("GET", &format!("{url}/v1/config"), &[], "").ok()
    });

    let broker = Peer::start(chosen()[0], &[]);
    let config = Config::new(&broker.bootstrap());
    let warehouse = folder.path("warehouse");
    let settings = [
        ("catalog", &*url),
        ("catalog.credential", "lake:secret"),
        ("warehouse", &warehouse),
        ("snapshot.retention.ms", "1000"),
    ];

    // Two lakes that know nothing of each other write the same table.
    let lakes = ["one", "two"].map(|name| {
        start_lake(
            &broker.bootstrap(),
            &[
                &settings[..],
                &[("storage.topic", name), ("group.id", name)],
            ]
            .concat(),
        )
    });
    create_topic(&config, "orders", 1);
    for lake in &lakes {
        _ = ask(lake, "add orders --mode json").ok();
    }

    for count in 1..=12 {
        send(
            &config,
            [record(
                "orders",
                json!({"n": count, format!("열{count}"): [count]}).to_string(),
            )],
        );
        eventually("a lake has committed", || {
            lakes
                .iter()
                .find(|lake| lake.call("GET", "/tables/orders", "").json()["rows"] == count)
        });
    }

    assert!(
        lakes
            .iter()
            .any(|lake| lake.output().contains("another writer has committed"))
    );

    let table = table_when(&lakes[0], "orders", |it| {
        it["rows"] == 12 && it["snapshots"] == 1
    });
    assert!(table["files"].as_u64() < Some(12), "{table}");
    let found = read_by(&json!({"uri": url}), &["kafka.orders"]);
    assert_eq!(
        cells(&found["kafka.orders"], &["/n"]),
        Json::from_iter((1..=12).map(|n| [n]))
    );
    assert_eq!(found["kafka.orders"]["rows"][11]["열12"], json!([12]));

    ask(&lakes[1], "remove orders").ok();
    ask(&lakes[0], "remove orders --purge").ok();
    assert_eq!(read_by(&json!({"uri": url}), &[])["names"], json!([]));
}
