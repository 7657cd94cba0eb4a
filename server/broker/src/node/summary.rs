//! The summary that a node prints once it is ready.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Instant;

use ottla_node::config::BrokerConfig;

use crate::http::page;
use crate::http::parts::Parts;
use crate::listeners::zookeeper;
use crate::security::warning::Reach;

/// Prints the node's version, addresses, log directories and startup time. `kafka` holds the
/// listeners' addresses, `pages` the web UI's URLs, `parts` the bundled services, and `ports` who
/// can reach each of the node's own ports.
pub(super) fn print(
    config: &BrokerConfig,
    kafka: &[String],
    pages: &[String],
    parts: &Parts,
    ports: &[(Reach, u16)],
    started: Instant,
) {
    let mut block = format!("Ottla {}, node {}\n", crate::version(), config.node_id);
    let mut line = |name: &str, values: &[String]| {
        if !values.is_empty() {
            block.push_str(&format!("  {name:<10}{}\n", values.join("  ")));
        }
    };
    let (zookeeper, kafka): (Vec<String>, _) = kafka
        .iter()
        .cloned()
        .partition(|address| address.starts_with(zookeeper::LISTENER));
    line("kafka", &kafka);
    line("zookeeper", &zookeeper);

    let mut addresses = pages.to_vec();
    if !addresses.is_empty() && !page::is_there() {
        addresses.push(format!("({})", page::MISSING));
    }
    line("page", &addresses);

    let below = |path: &str| Vec::from_iter(pages.iter().map(|page| format!("{page}{path}")));
    if page::is_there() && config.process_roles.broker {
        line("console", &below("console/"));
    }
    if page::has_manual() {
        line("manual", &below("docs/"));
    }

    parts
        .started()
        .for_each(|(name, url)| line(name, std::slice::from_ref(url)));
    line("data", &config.log_dirs);
    for access in access(ports.iter().copied().chain(parts.ports())) {
        line("access", &[access]);
    }
    line(
        "ready",
        &[format!("after {} ms", started.elapsed().as_millis())],
    );

    // Scripts and Testcontainers wait for these words of Apache Kafka.
    if config.process_roles.broker {
        tracing::info!(target: "kafka.server", "[KafkaServer id={}] started. Transitioning from RECOVERY to RUNNING.", config.node_id);
    }
    block.push_str(&format!(
        "[KafkaRaftServer nodeId={}] Kafka Server started\n",
        config.node_id
    ));

    // Ignore a closed pipe.
    let _ = std::io::stdout().write_all(block.as_bytes());
}

/// Returns a line for each group of callers, with the ports that it can reach.
fn access(ports: impl Iterator<Item = (Reach, u16)>) -> Vec<String> {
    let mut groups = BTreeMap::<Reach, Vec<u16>>::new();
    for (reach, port) in ports {
        groups.entry(reach).or_default().push(port);
    }
    let line = |(reach, mut ports): (Reach, Vec<u16>)| {
        ports.sort_unstable();
        ports.dedup();
        let ports = Vec::from_iter(ports.iter().map(u16::to_string));
        format!("{reach}: {}", ports.join(", "))
    };
    groups.into_iter().map(line).collect()
}
