//! `--saturate`: all that a broker can take of requests that were encoded beforehand.

use std::net::SocketAddr;
use std::time::Instant;

use crate::contender::{Contender, SingleNode, pids};
use crate::cpu::{Cpu, until_idle};
use crate::flood::{Flooded, Topic, flood};
use crate::limit::LimitBroker;
use crate::rounds::{Turn, alternate, print_head, print_rows};
use crate::{ALL_SIDES, Options, limit, sync_disks};

/// A kind of request.
#[derive(Clone, Copy, Debug)]
struct Row {
    title: &'static str,
    /// The batches of a request, each for another partition.
    batches: i32,
    /// The settings of the flood.
    settings: &'static str,
    variant: Variant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    Plain,
    /// The time counts until the records are on the disk.
    Synced,
    Tls,
    ThreeReplicas,
}

const fn row(title: &'static str, batches: i32, settings: &'static str) -> Row {
    Row {
        title,
        batches,
        settings,
        variant: Variant::Plain,
    }
}

const fn large(title: &'static str, variant: Variant) -> Row {
    Row {
        variant,
        ..row(title, 4, "")
    }
}

#[rustfmt::skip]
const ROWS: [Row; 15] = [
    large("4 batches of 128 × 1 KB", Variant::Plain),
    large("large batches until they are on the disk", Variant::Synced),
    row("large batches, idempotent", 4, "idempotent="),
    large("large batches over TLS", Variant::Tls),
    row("large batches with ten consumers", 4, "consumers=10"),
    row("4 batches of 500 × 200 B, lz4", 4, "records=500 bytes=200 codec=lz4"),
    row("4 batches of 500 × 200 B, zstd", 4, "records=500 bytes=200 codec=zstd"),
    row("4 batches of 500 × 200 B, gzip", 4, "records=500 bytes=200 codec=gzip"),
    row("4 batches of 500 × 200 B, snappy", 4, "records=500 bytes=200 codec=snappy"),
    row("zstd for one partition", 1, "records=500 bytes=200 codec=zstd"),
    row("zstd over one connection", 1, "records=500 bytes=200 codec=zstd connections=1"),
    row("20 batches of 5 × 200 B, zstd", 20, "records=5 bytes=200 codec=zstd"),
    row("500 batches of one 1 KB record", 500, "records=1"),
    row("one record of 100 B", 1, "records=1 bytes=100"),
    large("large batches with three replicas", Variant::ThreeReplicas),
];

pub fn measure_all(options: &Options) {
    let contenders = &options.contenders_among(ALL_SIDES);
    let has_limit = options.sides(ALL_SIDES).contains(&"limit");
    let nodes = Vec::from_iter(contenders.iter().map(Contender::single_node));
    let names = contenders.iter().map(|it| it.name);
    print_head(
        "each request",
        names.chain(has_limit.then_some(limit::NAME)),
    );

    for row in ROWS.into_iter().filter(|row| options.selects(row.title)) {
        let mut sides = Vec::new();
        for (contender, node) in contenders.iter().zip(&nodes) {
            sides.push(if row.variant == Variant::ThreeReplicas {
                let cluster = contender.three_nodes(&[]);
                contender.side(move || row.turn(cluster.broker_address(1), &pids(&cluster), ""))
            } else {
                contender.side(move || row.turn_of_node(node))
            });
        }

        sides.extend(has_limit.then(|| limit::side(move || row.turn_of_limit())));

        let outcomes = alternate(options.number("--rounds", 5), sides);
        let title = format!("{}: thousand records/s", row.title);
        print_rows(&[&title, "per CPU-second"], &outcomes);
    }
}

impl Row {
    fn turn_of_node(self, node: &SingleNode) -> Turn {
        let connection = match self.variant {
            Variant::Tls => node.tls_settings(),
            _ => String::new(),
        };
        self.turn(node.address, &[node.pid()], &connection)
    }

    /// The limit has no TLS, and for three replicas writes three times as much.
    fn turn_of_limit(self) -> Turn {
        let batches = format!("batches={}", self.batches);
        let server = LimitBroker::start(&format!("{batches} sync="));
        let settings = format!("{} {batches} {}", server.flood_settings(), self.settings);
        let (mut flooded, cpu) = Cpu::during(&[server.pid()], || flood(&settings));
        if self.variant == Variant::ThreeReplicas {
            flooded.records /= 3.0;
        }
        Turn::of_flood(flooded, cpu)
    }

    /// Floods a new topic.
    fn turn(self, server: SocketAddr, pids: &[u32], connection: &str) -> Turn {
        let replicas = pids.len() as i32;
        let topic = Topic::led_by_first(server, self.batches, replicas);
        if self.variant == Variant::Synced {
            sync_disks();
        }
        until_idle(pids);

        let (flooded, cpu) = Cpu::during(pids, || {
            let mut flooded = topic.flood(&format!("{} {connection}", self.settings));
            if self.variant == Variant::Synced {
                let began = Instant::now();
                sync_disks();
                flooded.seconds += began.elapsed().as_secs_f64();
            }
            flooded
        });
        drop(topic);
        until_idle(pids);
        Turn::of_flood(flooded, cpu)
    }
}

impl Turn {
    /// The figures are thousands of records per second and per CPU-second.
    fn of_flood(flooded: Flooded, cpu: Cpu) -> Self {
        let thousands = flooded.records / 1e3;
        Self {
            figures: vec![thousands / flooded.seconds, thousands / cpu.working],
            cpu,
        }
    }
}
