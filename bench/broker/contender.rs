//! The brokers that are compared, and how each is started.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use ottla_tests::peer::cluster::{Cluster, Roles};
use ottla_tests::peer::configured::{Folder, Node, own};
use ottla_tests::peer::{Kind, free_ports};
use ottla_tests::program::run;

use crate::REPLICATION;
use crate::rounds::{Side, Turn};

/// The disk would fill up if the segments of each turn's topic stayed for a minute.
const PROMPT_DELETION: [(&str, &str); 2] = [
    ("log.segment.delete.delay.ms", "100"),
    ("log.initial.task.delay.ms", "0"),
];

/// Ottla, an earlier build of it, or Apache Kafka.
#[derive(Debug)]
pub struct Contender {
    pub name: &'static str,
    pub kind: Kind,
    /// Another build of Ottla than `OTTLA_BIN`.
    pub binary: Option<PathBuf>,
    /// The setting that makes it sync otherwise than by default.
    pub sync: Option<(&'static str, &'static str)>,
}

/// A running broker with a plain listener and one for TLS.
#[derive(Debug)]
pub struct SingleNode {
    node: Node,
    certificates: Folder,
    pub address: SocketAddr,
    tls_port: u16,
}

impl Contender {
    /// Returns the broker that a word of `--sides` names; `None` for the limit.
    pub fn named(word: &str) -> Option<Self> {
        let (name, kind, sync) = match word {
            "ottla" => ("Ottla", Kind::Ottla, None),
            "none" => (
                "Ottla without syncs",
                Kind::Ottla,
                Some(("ottla.log.sync", "none")),
            ),
            "kafka" => ("Kafka", Kind::Kafka, None),
            "flush" => (
                "Kafka with syncs",
                Kind::Kafka,
                Some(("log.flush.interval.messages", "1")),
            ),
            "limit" => return None,
            _ => panic!("--sides takes ottla, none, kafka, flush and limit"),
        };
        Some(Self {
            name,
            kind,
            binary: None,
            sync,
        })
    }

    /// Returns an earlier build of Ottla, with its own defaults.
    pub fn before(binary: PathBuf) -> Self {
        Self {
            name: "before",
            kind: Kind::Ottla,
            binary: Some(binary),
            sync: None,
        }
    }

    /// Makes this broker a side of a comparison.
    pub fn side<'a>(&self, turn: impl FnMut() -> Turn + 'a) -> Side<'a> {
        Side {
            name: self.name,
            is_jvm: self.kind == Kind::Kafka,
            turn: Box::new(turn),
        }
    }

    pub fn single_node(&self) -> SingleNode {
        let certificates = Folder::create();
        run(own(&["certs", &certificates.path("")])).ok();

        let [plain, tls, controller] = free_ports();
        let mut lines = format!(
            "listeners=PLAINTEXT://127.0.0.1:{plain},SSL://127.0.0.1:{tls},CONTROLLER://127.0.0.1:{controller}
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@127.0.0.1:{controller}
            ssl.keystore.type=PEM
            ssl.keystore.location={}",
            certificates.path("server.pem")
        );
        for (key, value) in PROMPT_DELETION.into_iter().chain(self.sync) {
            lines += &format!("\n{key}={value}");
        }

        let mut node = Node::format(self.kind, &lines, &[]);
        if let Some(binary) = &self.binary {
            let mut command = Command::new(binary);
            command.args(node.command.get_args());
            node.command = command;
        }
        node.start().until_listening(plain);
        SingleNode {
            node,
            certificates,
            address: ([127, 0, 0, 1], plain).into(),
            tls_port: tls,
        }
    }

    /// Starts three nodes that replicate new topics, with further `settings`.
    pub fn three_nodes(&self, settings: &[(&str, &str)]) -> Cluster {
        let settings = [
            REPLICATION,
            &PROMPT_DELETION,
            self.sync.as_slice(),
            settings,
        ]
        .concat();
        let cluster = match &self.binary {
            Some(binary) => Cluster::start_binary(binary, 3, &settings),
            None => Cluster::start_as_it_comes(&[self.kind; 3], Roles::Both, &settings),
        };
        cluster.until_brokers_know_each_other();
        cluster
    }
}

impl SingleNode {
    pub fn pid(&self) -> u32 {
        self.node.pid()
    }

    /// Returns the settings with which a flood connects by TLS.
    pub fn tls_settings(&self) -> String {
        let authority = self.certificates.path("ca.pem");
        format!("server=127.0.0.1:{} tls={authority}", self.tls_port)
    }

    pub fn restart(&mut self) {
        self.node.stop();
        self.node.start().until_listening(self.address.port());
    }
}

pub fn pids(cluster: &Cluster) -> Vec<u32> {
    (1..=cluster.nodes()).map(|id| cluster.pid(id)).collect()
}
