//! A broker with a lake, and the records and readers that both suites use.

use std::process::Command;

use ottla_formats::codec::{Codec, Options};
use ottla_formats::{Format, ParsedSchema};
use ottla_kafka::admin::NewTopic;
use ottla_kafka::{Admin, Bytes, Config, Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::databases::S3;
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::binary;
use ottla_tests::program::{Ended, command, run};
use serde_json::{Value as Json, json};

pub const KEY: &str = "key-of-tests";
pub const SECRET: &str = "secret-of-tests";
pub const REGION: &str = "ap-northeast-2";
/// 2024-01-02T03:04:05.006Z
const TIME_MS: i64 = 1_704_164_645_006;

/// No library of AWS's is to look for keys or a region anywhere.
pub fn offline(mut command: Command) -> Command {
    command.envs([
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_ACCESS_KEY_ID", KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_REGION", REGION),
    ]);
    command
}

pub fn start_lake(brokers: &str, overrides: &[(&str, &str)]) -> Part {
    Part::start_command(|url, _| {
        let mut lake = offline(Command::new(binary()));
        let usual = [
            ("listeners", url),
            ("bootstrap.servers", brokers),
            ("commit.ms", "200"),
        ];
        lake.arg("lake").args(
            usual
                .iter()
                .chain(overrides)
                .map(|(key, it)| format!("--override={key}={it}")),
        );
        lake
    })
}

pub fn start_lake_on_s3(brokers: &str, endpoint: &str, overrides: &[(&str, &str)]) -> Part {
    let warehouse = format!("s3://{}/tables", S3::BUCKET);
    let of_s3 = [
        ("warehouse", &*warehouse),
        ("s3.endpoint", endpoint),
        ("s3.region", REGION),
        ("s3.access-key-id", KEY),
        ("s3.secret-access-key", SECRET),
    ];
    start_lake(brokers, &[&of_s3, overrides].concat())
}

/// `ottla lake WORDS`
pub fn ask(lake: &Part, words: &str) -> Ended {
    let mut client = Command::new(binary());
    client
        .arg("lake")
        .args(words.split(' '))
        .args(["--url", &lake.url]);
    run(client)
}

/// The table's row of the list, once `is_so`.
#[track_caller]
pub fn table_when(lake: &Part, topic: &str, is_so: impl Fn(&Json) -> bool) -> Json {
    eventually(&format!("the table of {topic} is as expected"), || {
        let answer = lake.call("GET", &format!("/tables/{topic}"), "");
        (answer.status == 200).then(|| answer.json()).filter(&is_so)
    })
}

#[track_caller]
pub fn caught_up(lake: &Part, topic: &str) -> Json {
    table_when(lake, topic, |table| {
        table["lag"] == 0 && table["state"] == "running"
    })
}

pub fn python(script: &str) -> Command {
    let python = ottla_tests::program::python().display().to_string();
    offline(command(&[&python, script]))
}

/// By PyIceberg, through the catalog of these properties.
pub fn read_by(properties: &Json, tables: &[&str]) -> Json {
    let mut reader = python("services/lake/tests/read.py");
    reader.arg(properties.to_string()).args(tables);
    serde_json::from_str(&run(reader).ok()).expect("it prints JSON")
}

pub fn read(lake: &Part, tables: &[&str]) -> Json {
    read_by(&json!({"uri": format!("{}/iceberg", lake.url)}), tables)
}

/// Some values of each row of a table that was read, by JSON's pointers.
pub fn cells(table: &Json, pointers: &[&str]) -> Json {
    let of_row = |row: &Json| {
        Json::from_iter(
            pointers
                .iter()
                .map(|it| row.pointer(it).cloned().unwrap_or_default()),
        )
    };
    table["rows"]
        .as_array()
        .expect("the table was read")
        .iter()
        .map(of_row)
        .collect()
}

/// Retention would delete the records of [`record`], which are old.
pub fn create_topic(config: &Config, topic: &str, partitions: i32) {
    let admin = Admin::new(config).expect("a client");
    let new = NewTopic::new(topic)
        .partitions(partitions)
        .set("retention.ms", "-1");
    eventually("the topic is created", || {
        wait(admin.create_topic_with(&new)).ok()
    });
    eventually("the topic is known", || {
        wait(admin.describe_topic(topic)).ok()
    });
}

pub fn send(config: &Config, records: impl IntoIterator<Item = ProducerRecord>) {
    let producer = Producer::new(config).expect("a client");
    let deliveries: Vec<_> = records
        .into_iter()
        .map(|record| producer.send(record))
        .collect();
    for delivery in deliveries {
        _ = wait(delivery).expect("the record is written");
    }
}

pub fn record(topic: &str, value: impl Into<Bytes>) -> ProducerRecord {
    ProducerRecord {
        timestamp: Some(TIME_MS),
        ..ProducerRecord::new(topic, value)
    }
}

/// The topic `shop.orders` of JSON and the topic `users` of Avro, with tables that have gained
/// columns after their first commits.
pub fn fill(config: &Config, lake: &Part, registry: &Part) {
    let order = |text: &'static str| record("shop.orders", text);
    let user = |fields: &str, value: &str| {
        let schema = format!(r#"{{"type":"record","name":"User","fields":[{fields}]}}"#);
        let registered = registry.call(
            "POST",
            "/subjects/users-value/versions",
            &json!({"schema": schema}).to_string(),
        );
        let id = registered.json()["id"]
            .as_u64()
            .unwrap_or_else(|| panic!("{registered:?}")) as u32;
        let mut bytes = [&[0][..], &id.to_be_bytes()].concat();
        let codec = Codec::new(
            &ParsedSchema::parse(Format::Avro, &schema, &[]).unwrap(),
            Options::default(),
        );
        codec
            .unwrap()
            .from_json(value.as_bytes(), &mut bytes)
            .unwrap();
        record("users", bytes)
    };

    for topic in ["shop.orders", "users"] {
        create_topic(config, topic, 1);
    }
    let first = order(r#"{"id":9223372036854775807,"고객":{"이름":"김민준"},"items":[{"n":1}]}"#)
        .with_key("열쇠");
    let headers = vec![("출처".into(), Some("앱".into())), ("none".into(), None)];
    let old_user = user(
        r#"{"name":"id","type":"int"},{"name":"score","type":"float"}"#,
        r#"{"id":1,"score":0.5}"#,
    );
    send(
        config,
        [
            ProducerRecord { headers, ..first },
            order("not JSON"),
            old_user,
        ],
    );

    for topic in ["shop.orders", "users"] {
        ask(lake, &format!("add {topic}")).ok();
    }

    let new_fields = r#"{"name":"id","type":"long"},{"name":"score","type":"double"},
        {"name":"tags","type":{"type":"map","values":"string"},"default":{}},
        {"name":"born","type":{"type":"int","logicalType":"date"},"default":0},
        {"name":"due","type":{"type":"bytes","logicalType":"decimal","precision":20,"scale":2},"default":"\u0000"}"#;
    let later = [
        order(
            r#"{"id":-9007199254740993,"고객":{"이름":"이서연","등급":1.5},"items":[{"n":2,"선물":true}],"배송 메모":"문 앞"}"#,
        ),
        order(r#"{"id":"셋"}"#),
        ProducerRecord {
            value: None,
            ..order("")
        },
        user(
            new_fields,
            r#"{"id":4294967296,"score":0.1,"tags":{"도시":"서울"},"born":1,"due":"\u0001\u0000"}"#,
        ),
        record("users", &b"\0\0\0\0\x63"[..]),
    ];
    send(config, later);
    for topic in ["shop.orders", "users"] {
        _ = caught_up(lake, topic);
    }
}

pub fn start_registry(brokers: &str) -> Part {
    Part::start(
        &["schema-registry-start"],
        &[("kafkastore.bootstrap.servers", brokers)],
    )
}
