//! The S3 sink. Every test names its own server and keys.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Duration;

use object_store::{ObjectStore, ObjectStoreExt};
use ottla_connect_api::{Record, TopicPartition};
use ottla_formats::{Schema, SchemaAndValue, Value};
use ottla_tests::databases::S3;
use ottla_tests::part::call;
use ottla_tests::program::{command, run};

use crate::databases::Settings;

const FORMATS: &str = "io.confluent.connect.s3.format";
const PARTITIONERS: &str = "io.confluent.connect.storage.partitioner";

/// A sink of JSON into the folder `top`.
pub fn settings(server: &S3, top: &str) -> Settings {
    Settings::default().with(&[
        ("connector.class", "io.confluent.connect.s3.S3SinkConnector"),
        ("store.url", &server.url()),
        ("aws.access.key.id", "key-of-tests"),
        ("aws.secret.access.key", "secret-of-tests"),
        ("s3.bucket.name", S3::BUCKET),
        ("format.class", &format!("{FORMATS}.json.JsonFormat")),
        ("topics.dir", top),
        ("flush.size", "3"),
    ])
}

/// The objects below `top`, by the rest of their names.
pub fn objects(server: &S3, top: &str) -> BTreeMap<String, Vec<u8>> {
    let settings = ottla_bucket::Settings {
        name: S3::BUCKET,
        endpoint: Some(&server.url()),
        key_id: Some("key-of-tests"),
        secret: Some("secret-of-tests"),
        ..Default::default()
    };
    let bucket = settings.open(|builder| builder).expect("a client").store;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let mut folders = vec![object_store::path::Path::from(top)];
    let mut objects = BTreeMap::new();

    while let Some(folder) = folders.pop() {
        let listed = runtime
            .block_on(bucket.list_with_delimiter(Some(&folder)))
            .expect("a listing");
        folders.extend(listed.common_prefixes);
        for object in listed.objects {
            let bytes = runtime
                .block_on(async { bucket.get(&object.location).await?.bytes().await })
                .expect("an object");
            objects.insert(
                object.location.as_ref()[top.len() + 1..].to_owned(),
                bytes.to_vec(),
            );
        }
    }
    objects
}

/// The name of each object, and the numbers in its lines.
fn numbers(server: &S3, top: &str) -> Vec<String> {
    let numbers = |(name, bytes): (String, Vec<u8>)| {
        let lines = serde_json::Deserializer::from_slice(&bytes).into_iter::<serde_json::Value>();
        lines.fold(name, |text, line| {
            format!("{text} {}", line.expect("JSON")["n"])
        })
    };
    objects(server, top).into_iter().map(numbers).collect()
}

fn order(n: i64, city: &str) -> Record {
    let schema =
        Schema::structure([("n", Schema::int64()), ("city", Schema::string())]).with_name("Order");
    Record::new(
        "orders",
        SchemaAndValue::new(schema, Value::Struct(vec![n.into(), city.into()])),
    )
}

#[test]
#[ignore = "needs databases and Python"]
fn objects_are_written() {
    let server = S3::start();
    commits_only_closed_objects_and_cuts_them_again(&server);
    commits_nothing_inside_an_object_after_a_failed_put(&server);
    has_a_folder_for_each_value_of_a_field(&server);
    goes_by_the_times_of_records(&server);
    goes_by_the_clock(&server);
    writes_gzip_in_parts(&server);
    writes_containers_that_avro_reads(&server);
    names_the_key_of_a_failure(&server);
}

fn commits_only_closed_objects_and_cuts_them_again(server: &S3) {
    let mut sink = settings(server, "plain").sink().expect("it starts");
    sink.put((0..4).map(|n| order(n, "서울")))
        .expect("they are taken");
    assert_eq!(
        sink.commit().expect("a commit")[&TopicPartition::new("orders", 0)],
        3
    );

    sink.put((4..8).map(|n| order(n, "서울")))
        .expect("they are taken");
    sink.restart().expect("it starts again");
    (3..10).for_each(|n| sink.put([order(n, "서울")]).expect("it is taken"));

    // Another schema closes the object too.
    sink.put([Record::new("orders", SchemaAndValue::schemaless("other"))])
        .expect("it is taken");
    let name = "orders/partition=0/orders+0+000000000";
    assert_eq!(
        numbers(server, "plain"),
        ["0.json 0 1 2", "3.json 3 4 5", "6.json 6 7 8", "9.json 9"]
            .map(|rest| format!("{name}{rest}"))
    );
    assert_eq!(
        objects(server, "plain")[&format!("{name}9.json")],
        "{\"n\":9,\"city\":\"서울\"}\n".as_bytes()
    );
}

fn commits_nothing_inside_an_object_after_a_failed_put(server: &S3) {
    let mut sink = settings(server, "failed").sink().expect("it starts");
    sink.put([order(0, "a")]).expect("it is taken");
    let error = sink
        .put([
            order(1, "a"),
            order(2, "a"),
            Record::new("orders", SchemaAndValue::NULL),
        ])
        .expect_err("a tombstone");
    assert_eq!(error.key.as_deref(), Some("behavior.on.null.values"));
    assert!(sink.commit().expect("a commit").is_empty());
}

fn has_a_folder_for_each_value_of_a_field(server: &S3) {
    let settings = settings(server, "fields").with(&[
        (
            "partitioner.class",
            &format!("{PARTITIONERS}.FieldPartitioner"),
        ),
        ("partition.field.name", "city"),
        ("errors.tolerance", "all"),
    ]);
    let mut sink = settings.sink().expect("it starts");
    let tombstone = Record::new("orders", SchemaAndValue::NULL);
    sink.put([
        order(0, "서울"),
        order(1, "a/../../b"),
        tombstone,
        order(3, "New York"),
        order(4, "서울"),
    ])
    .expect("they are taken");

    assert_eq!(
        sink.reported()
            .iter()
            .map(|(_, offset, _)| *offset)
            .collect::<Vec<_>>(),
        [1, 2]
    );
    assert_eq!(
        numbers(server, "fields"),
        [
            "orders/city=New York/orders+0+0000000003.json 3",
            "orders/city=서울/orders+0+0000000000.json 0 4"
        ]
    );
}

fn goes_by_the_times_of_records(server: &S3) {
    let settings = settings(server, "times").with(&[
        (
            "partitioner.class",
            &format!("{PARTITIONERS}.TimeBasedPartitioner"),
        ),
        ("partition.duration.ms", "86400000"),
        ("path.format", "'year'=YYYY/'day'=MMdd/HH"),
        ("timezone", "Asia/Seoul"),
        ("timestamp.extractor", "RecordField"),
        ("timestamp.field", "city"),
        ("rotate.interval.ms", "3600000"),
    ]);

    let times = [
        "2024-12-31T13:00:00Z",
        "2024-12-31T13:59:59Z",
        "2024-12-31T14:30:00Z",
        "2025-01-01T00:00:00+09:00",
        "2026-01-01T00:00:00Z",
    ];
    settings
        .sink()
        .expect("it starts")
        .put((0..).zip(times).map(|(n, time)| order(n, time)))
        .expect("they are taken");

    assert_eq!(
        numbers(server, "times"),
        [
            "orders/year=2024/day=1231/00/orders+0+0000000000.json 0 1",
            "orders/year=2024/day=1231/00/orders+0+0000000002.json 2",
            "orders/year=2025/day=0101/00/orders+0+0000000003.json 3",
        ]
    );
}

fn goes_by_the_clock(server: &S3) {
    let class = format!("{PARTITIONERS}.HourlyPartitioner");
    let hourly = [
        ("partitioner.class", class.as_str()),
        ("timezone", "UTC"),
        ("rotate.schedule.interval.ms", "60000"),
    ];
    let mut sink = settings(server, "clock")
        .with(&hourly)
        .sink()
        .expect("it starts");

    for (records, objects) in [(vec![order(0, "a")], 0), (Vec::new(), 1)] {
        sink.advance(Duration::from_secs(40));
        sink.put(records).expect("they are taken");
        assert_eq!(
            numbers(server, "clock"),
            vec!["orders/year=1970/month=01/day=01/hour=00/orders+0+0000000000.json 0"; objects]
        );
    }
}

fn writes_gzip_in_parts(server: &S3) {
    let settings = settings(server, "bytes").with(&[
        (
            "format.class",
            &format!("{FORMATS}.bytearray.ByteArrayFormat"),
        ),
        ("format.bytearray.separator", "\\r\\n"),
        ("s3.compression.type", "gzip"),
        ("s3.compression.level", "0"),
        ("s3.part.size", "5242880"),
    ]);
    let values = [1, 2, 3].map(|byte| vec![byte; 2 << 20]);
    let records = values
        .clone()
        .map(|bytes| Record::new("raw", SchemaAndValue::new(Schema::bytes(), bytes)));
    settings
        .sink()
        .expect("it starts")
        .put(records)
        .expect("they are taken");

    let object = &objects(server, "bytes")["raw/partition=0/raw+0+0000000000.bin.gz"];
    let mut read = Vec::new();
    flate2::read::GzDecoder::new(&object[..])
        .read_to_end(&mut read)
        .expect("gzip");
    assert!(read == values.map(|value| [&value[..], b"\r\n"].concat()).concat());
}

fn writes_containers_that_avro_reads(server: &S3) {
    for codec in ["null", "deflate", "snappy"] {
        let class = format!("{FORMATS}.avro.AvroFormat");
        let settings = settings(server, codec).with(&[
            ("format.class", &class),
            ("avro.codec", codec),
            ("flush.size", "9000"),
        ]);
        settings
            .sink()
            .expect("it starts")
            .put((0..9000).map(|n| order(n, "서울")))
            .expect("they are taken");

        let object = &objects(server, codec)["orders/partition=0/orders+0+0000000000.avro"];
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, object).expect("it is written");
        let python = ottla_tests::program::python().display().to_string();
        let read = run(command(&[
            &python,
            "-m",
            "fastavro",
            &file.path().display().to_string(),
        ]))
        .ok();
        let read = read
            .lines()
            .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
        assert!(read.eq((0..9000).map(|n| serde_json::json!({"n": n, "city": "서울"}))));
    }
}

fn names_the_key_of_a_failure(server: &S3) {
    for (key, value) in [
        (
            "format.class",
            "io.confluent.connect.s3.format.orc.OrcFormat",
        ),
        ("store.url", "127.0.0.1:1"),
        ("s3.bucket.name", "a b"),
        ("aws.secret.access.key", ""),
        ("topics.dir", "a/../b"),
    ] {
        assert_eq!(
            settings(server, "none")
                .with(&[(key, value)])
                .sink()
                .expect_err(key)
                .key
                .as_deref(),
            Some(key)
        );
    }

    let settings = settings(server, "none").with(&[("s3.bucket.name", "passing")]);
    let bucket = |method| {
        call(method, &format!("{}/passing", server.url()), &[], "").expect("the server answers")
    };
    assert_eq!(
        settings
            .sink()
            .expect_err("there is no such bucket")
            .key
            .as_deref(),
        Some("s3.bucket.name")
    );

    bucket("PUT");
    let mut sink = settings.sink().expect("it starts");
    sink.put([order(0, "a")]).expect("it is taken");
    bucket("DELETE");
    let error = sink
        .put((1..3).map(|n| order(n, "a")))
        .expect_err("the bucket has gone");
    assert!(
        !error.is_permanent() && !error.message.contains("secret-of-tests"),
        "{error}"
    );
    assert_eq!(
        sink.commit().expect("a commit")[&TopicPartition::new("orders", 0)],
        0
    );
}
