//! `--limit`: the brokers' CPU as multiples of that of `bench/loads/limit.rs`, which makes the same
//! system calls with the same bytes and decides nothing.

mod chart;

use std::process::Command;

use ottla_tests::peer::configured::{Folder, Node, beside};
use ottla_tests::peer::{Kind, free_ports};

use crate::cluster::{CPU_PER_RECORD, SMALL_REQUESTS};
use crate::contender::{Contender, SingleNode};
use crate::cpu::{Cpu, until_idle};
use crate::flood::{Flooded, Topic, flood};
use crate::latency::Latencies;
use crate::rounds::{Outcome, Side, Turn, alternate};
use crate::{Options, RECORD_BYTES, load_program, sync_disks};

pub const NAME: &str = "the limit";
const BATCHES: i32 = 4;
/// The flood that writes a topic, and the one that reads it to its end.
const WRITE: &str = "ms=2000";
const READ: &str = "connections=0 consumers=1 ms=600000";
const SECONDS: u64 = 6;

const SINGLE_NODE_TITLES: [&str; 4] = [
    "large batches, CPU-s/GB",
    "a reader of fresh data, CPU-s/GB",
    "the first reader of old data, CPU-s/GB",
    "the second reader of old data, CPU-s/GB",
];
const REPLICAS_TITLE: &str = "three replicas at 1,000 records/s, CPU-µs per record";

/// A row of the table: the brokers' costs as multiples of the limit.
#[derive(Debug)]
struct Multiples {
    load: &'static str,
    /// One for each contender.
    multiples: Vec<f64>,
}

pub fn measure_all(options: &Options) {
    let contenders = options.contenders();
    let rounds = options.number("--rounds", 5);
    let names = Vec::from_iter(contenders.iter().map(|it| it.name));
    let columns = names.iter().map(|name| format!(" {name} | × |"));
    println!("| load | the limit |{}", String::from_iter(columns));
    println!("|---|---:|{}", "---:|---:|".repeat(names.len()));

    let mut rows = Vec::new();
    if options.selects("one node") {
        let outcomes = alternate(rounds, single_node_sides(&contenders));
        for (figure, title) in SINGLE_NODE_TITLES.into_iter().enumerate() {
            rows.push(print_row(title, &outcomes, figure));
        }
    }
    if options.selects("three replicas") {
        let outcomes = alternate(rounds, replicated_sides(&contenders));
        rows.push(print_row(REPLICAS_TITLE, &outcomes, 0));
    }
    crate::save_picture("limit.svg", &chart::draw(&names, &rows));
}

/// Prints one figure of all sides, the first of which is the limit.
fn print_row(title: &'static str, outcomes: &[Outcome], figure: usize) -> Multiples {
    let (limit, brokers) = outcomes.split_first().expect("the limit is a side");
    let mut row = format!("| {title} | {} |", limit.cell(figure));
    let mut multiples = Vec::new();
    for broker in brokers {
        let multiple = broker.median(figure) / limit.median(figure);
        row += &format!(" {} | {multiple:.2} |", broker.cell(figure));
        multiples.push(multiple);
    }
    println!("{row}");

    let (load, _unit) = title.rsplit_once(", ").expect("a title has a unit");
    Multiples { load, multiples }
}

/// Makes the limit a side of a comparison.
pub fn side<'a>(turn: impl FnMut() -> Turn + 'a) -> Side<'a> {
    Side {
        name: NAME,
        is_jvm: false,
        turn: Box::new(turn),
    }
}

fn single_node_sides(contenders: &[Contender]) -> Vec<Side<'_>> {
    let mut sides = vec![side(turn_of_limit)];
    for contender in contenders {
        let mut node = contender.single_node();
        sides.push(contender.side(move || turn_of_node(&mut node, contender.kind)));
    }
    sides
}

/// Writes a topic, and reads it three times.
fn turn_of_node(node: &mut SingleNode, kind: Kind) -> Turn {
    let topic = Topic::led_by_first(node.address, BATCHES, 1);
    let mut turn = Turn::default();
    turn.add_cost_per_gb(node.pid(), || topic.flood(WRITE));
    turn.add_cost_per_gb(node.pid(), || topic.flood(READ));

    // Ottla takes all records from before its start for old. Apache Kafka makes no difference.
    if kind == Kind::Ottla {
        node.restart();
        topic.until_served("connections=1 records=1 ms=20");
    }
    turn.add_cost_per_gb(node.pid(), || topic.flood(READ));
    turn.add_cost_per_gb(node.pid(), || topic.flood(READ));
    turn
}

fn turn_of_limit() -> Turn {
    let server = LimitBroker::start(&format!("batches={BATCHES}"));
    let mut turn = Turn::default();
    for load in [WRITE, READ, READ, READ] {
        let settings = format!("{} batches={BATCHES} {load}", server.flood_settings());
        turn.add_cost_per_gb(server.pid(), || flood(&settings));
    }
    turn
}

/// One process of the limit, for a flood.
#[derive(Debug)]
pub struct LimitBroker {
    node: Node,
    port: u16,
    _files: Folder,
}

impl LimitBroker {
    pub fn start(settings: &str) -> Self {
        let files = Folder::create();
        let [port] = free_ports();
        let node = beside(program(
            &format!("role=broker port={port} {settings}"),
            &files,
        ));
        node.until_listening(port);
        Self {
            node,
            port,
            _files: files,
        }
    }

    pub fn pid(&self) -> u32 {
        self.node.pid()
    }

    pub fn flood_settings(&self) -> String {
        format!("server=127.0.0.1:{} topic=t", self.port)
    }
}

impl Turn {
    /// Runs a load on a quiet machine, and adds the server's CPU-seconds per GB as a figure.
    fn add_cost_per_gb(&mut self, pid: u32, load: impl FnOnce() -> Flooded) {
        sync_disks();
        until_idle(&[pid]);
        let (flooded, cpu) = Cpu::during(&[pid], load);
        let gigabytes = flooded.records * RECORD_BYTES as f64 / 1e9;
        self.figures.push(cpu.working / gigabytes);
        self.cpu = self.cpu.plus(cpu);
    }
}

fn replicated_sides(contenders: &[Contender]) -> Vec<Side<'_>> {
    let replicas = LimitReplicas::start("");
    let mut sides = vec![side(move || replicas.turn())];
    for contender in contenders {
        let cluster = contender.three_nodes(&[]);
        let topic = SMALL_REQUESTS.topic(&cluster);
        sides.push(contender.side(move || {
            let Turn { figures, cpu } = SMALL_REQUESTS.turn(&cluster, &topic);
            let figures = vec![figures[CPU_PER_RECORD]];
            Turn { figures, cpu }
        }));
    }
    sides
}

/// Three processes of the limit that follow each other.
#[derive(Debug)]
pub struct LimitReplicas {
    nodes: Vec<Node>,
    /// The setting that names their ports.
    ports: String,
    files: Folder,
}

impl LimitReplicas {
    pub fn start(settings: &str) -> Self {
        let files = Folder::create();
        let [first, second, third] = free_ports();
        let ports = format!("ports={first},{second},{third}");

        let mut nodes = Vec::new();
        for port in [first, second, third] {
            let node = beside(program(
                &format!("role=replica port={port} {ports} {settings}"),
                &files,
            ));
            nodes.push(node);
        }
        for node in &nodes {
            node.until_said("has a follower", 2);
        }
        Self {
            nodes,
            ports,
            files,
        }
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Node::pid).collect()
    }

    /// Runs the limit's own clients with these settings.
    pub fn load(&self, settings: &str) -> Latencies {
        let settings = format!("role=clients {} {settings}", self.ports);
        Latencies::printed_by(program(&settings, &self.files))
    }

    fn turn(&self) -> Turn {
        let settings = format!(
            "rate={} partitions={} seconds={SECONDS} consumers=1",
            SMALL_REQUESTS.rate, SMALL_REQUESTS.partitions
        );
        sync_disks();
        let (latencies, cpu) = Cpu::during(&self.pids(), || self.load(&settings));
        let figures = vec![cpu.working * 1e6 / latencies.records() as f64];
        Turn { figures, cpu }
    }
}

fn program(settings: &str, files: &Folder) -> Command {
    let mut program = Command::new(load_program("limit"));
    program.args(settings.split_whitespace());
    program.arg(format!("folder={}", files.path("")));
    program
}
