//! Real clients write and read each other's records in all three formats.
//!
//! A client's program takes the brokers, the registry and a count. With 0 it writes one order to
//! the topic of each format; else it prints the id and the item of so many orders from each.
//! The clients for Go and JavaScript take part where `OTTLA_TEST_KAFKA=live`.

use std::process::Command;

use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Peer, chosen};
use ottla_tests::program::{Ended, command, run, run_with};
use ottla_tests::recorded::{self, Source};
use ottla_tests::{root, tools};
use serde_json::Value;

/// The word in a tool's name, which is the topic too, and the file of the schema.
const FORMATS: [(&str, &str); 3] = [
    ("avro", "order.avsc"),
    ("protobuf", "order.proto"),
    ("json-schema", "order.json"),
];
const FOLDER: &str = "services/registry/tests/clients";
/// The orders written by the console tools, Python, Go and JavaScript.
const ORDERS: [&str; 4] = ["1 콘솔", "2 파이썬", "3 고", "4 노드"];

struct Servers {
    registry: Part,
    peer: Peer,
}

impl Servers {
    fn start(peer: Peer) -> Self {
        let registry = Part::start(
            &["schema-registry-start"],
            &[("kafkastore.bootstrap.servers", &peer.bootstrap())],
        );
        // The transaction log of a new cluster may take longer than one request waits.
        let write = || {
            registry
                .call("PUT", "/config", r#"{"compatibility":"BACKWARD"}"#)
                .status
        };
        eventually("the registry writes", || (write() == 200).then_some(()));
        Self { registry, peer }
    }

    fn tool(&self, format: &str, role: &str, properties: &[&str]) -> Command {
        let mut tool = own(&[
            &format!("kafka-{format}-console-{role}"),
            "--topic",
            format,
            "--bootstrap-server",
        ]);
        tool.arg(self.peer.bootstrap()).arg(format!(
            "--property=schema.registry.url={}",
            self.registry.url
        ));
        tool.args(
            properties
                .iter()
                .flat_map(|property| ["--property", property]),
        )
        .current_dir(root().join(FOLDER));
        tool
    }

    fn produce(&self, format: &str, properties: &[&str], lines: &str) -> Ended {
        run_with(self.tool(format, "producer", properties), lines)
    }

    fn consume(&self, format: &str, count: usize, properties: &[&str]) -> Ended {
        let mut tool = self.tool(format, "consumer", properties);
        tool.args(["--from-beginning", "--max-messages", &count.to_string()]);
        run(tool)
    }

    fn client(&self, program: &[String], count: usize) -> String {
        let mut client = command(&[&program[0]]);
        client.args(&program[1..]).args([
            self.peer.bootstrap(),
            self.registry.url.clone(),
            count.to_string(),
        ]);
        run(client).ok()
    }
}

#[test]
#[ignore = "needs Python"]
fn clients_read_each_others_records() {
    let installed = |path| tools().join(path).display().to_string();
    let programs = [
        vec![
            installed("python/bin/python"),
            format!("{FOLDER}/orders.py"),
        ],
        vec![installed("orders.go/debug/client")],
        vec!["node".to_owned(), format!("{FOLDER}/orders.cjs")],
    ];
    let programs = &programs[..if recorded::source() == Source::Live {
        3
    } else {
        1
    }];
    let orders = &ORDERS[..=programs.len()];

    for kind in chosen() {
        let servers = Servers::start(Peer::start(kind, &[]));
        for (format, file) in FORMATS {
            let properties = [
                &format!("value.schema.file={file}"),
                "value.schema.full.name=shop.Order",
            ];
            servers
                .produce(format, &properties, "{\"id\": 1, \"item\": \"콘솔\"}\n")
                .ok();
        }

        for program in programs {
            drop(servers.client(program, 0));
        }
        for program in programs {
            let read = servers.client(program, orders.len());
            assert_eq!(
                Vec::from_iter(read.lines()),
                orders.repeat(3),
                "{program:?} on {kind:?}"
            );
        }

        for (format, _) in FORMATS {
            let read = servers.consume(format, orders.len(), &[]).ok();
            let read = read
                .lines()
                .map(|line| serde_json::from_str::<Value>(line).unwrap());
            let read =
                read.map(|order| format!("{} {}", order["id"], order["item"].as_str().unwrap()));
            assert_eq!(Vec::from_iter(read), orders, "{format} on {kind:?}");
        }
    }
}

#[test]
#[ignore = "needs Python"]
fn the_tools_tell_which_line_record_or_change_is_wrong() {
    let servers = Servers::start(Peer::start(chosen()[0], &[]));
    let keyed = [
        "value.schema=\"int\"",
        "parse.key=true",
        "key.separator=:",
        "key.serializer=StringSerializer",
    ];
    let ended = servers.produce("avro", &keyed, "a:1\nb:\"two\"\nc:3\n");
    assert!(
        ended.code == Some(1) && ended.err.contains("Line 2: the value does not fit"),
        "{ended:?}"
    );

    let printing = [
        "print.key=true",
        "key.deserializer=StringDeserializer",
        "print.schema.ids=true",
    ];
    assert_eq!(servers.consume("avro", 1, &printing).ok(), "a\t1\t1\n");

    let ended = servers.consume("avro", 1, &printing[..1]);
    assert!(
        ended.code == Some(1) && ended.err.contains("the key at offset 0 of avro-0"),
        "{ended:?}"
    );

    let ended = servers.produce("avro", &["value.schema=\"string\""], "\"x\"\n");
    assert!(
        ended.code == Some(1) && ended.err.contains("make the type a union with int"),
        "{ended:?}"
    );
}
