//! Apache Kafka 3.9 with its ZooKeeper: the last release that serves clients older than 2.1.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::process::Supervised;
use super::{START_MAX, free_ports, new_directory, with_common};
use crate::program::java_with;

/// Its name among the recordings.
pub const RELEASE: &str = "apache-kafka-3.9.1";

/// A running broker. Its files go when it is dropped.
#[derive(Debug)]
pub struct Kafka3 {
    pub address: SocketAddr,
    /// `log.dirs`
    pub data: PathBuf,
    _processes: [Supervised; 2],
}

impl Kafka3 {
    pub fn start(overrides: &[(&str, &str)]) -> Self {
        let ([port, zookeeper], directory) = (free_ports(), new_directory());
        let place = directory.display();
        let settings: String =
            with_common(overrides).iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        let programs = [
            (
                "org.apache.zookeeper.server.ZooKeeperServerMain",
                format!(
                    "dataDir={place}/znodes\nclientPortAddress=127.0.0.1\nclientPort={zookeeper}\nadmin.enableServer=false\n"
                ),
            ),
            (
                "kafka.Kafka",
                format!(
                    "listeners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={place}/data\nlog.cleaner.enable=false\n\
                     zookeeper.connect=127.0.0.1:{zookeeper}\n{settings}"
                ),
            ),
        ];
        let jars = format!("{}/kafka-3.9.1/*", crate::tools().display());
        let output = directory.join("output.txt");
        let processes = programs.map(|(class, properties)| {
            let path = format!("{place}/{class}.properties");
            fs::write(&path, properties).expect("the peer's directory can be written");
            Supervised::start(&java_with(&jars, class, &[&path]), &output, true)
        });
        let (address, started) = ((Ipv4Addr::LOCALHOST, port).into(), Instant::now());
        while !crate::wire::answers_metadata(address) {
            let may_come = started.elapsed() < START_MAX && processes.iter().all(Supervised::runs);
            assert!(may_come, "Apache Kafka 3.9 did not start: {:?}", fs::read_to_string(&output));
            thread::sleep(Duration::from_millis(50));
        }
        Self { address, data: directory.join("data"), _processes: processes }
    }
}
