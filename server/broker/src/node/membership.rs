//! A running node's part in a cluster that grows and shrinks.

use std::time::Duration;

use ottla_node::config::{BrokerConfig, Listener, SecurityProtocol};
use ottla_node::metadata::Published;
use ottla_node::metadata::goals::Goals;

use crate::driver::Driver;
use crate::listeners::kafka::KafkaListener;
use crate::store::FileStore;

/// The distance of the implied controller port from the inter-broker port. The very next port may
/// belong to a second broker on the machine.
const PORT_DISTANCE: u16 = 10_000;
/// How long a removal must persist before the node stops. A node that is catching up may see a
/// removal that was cancelled later.
const CONFIRMATION: Duration = Duration::from_secs(3);

/// An empty file in the directory of a removed node, which `--join` then does not choose.
pub const REMOVED_FILE: &str = "ottla-removed-v1";

/// Derives a listener for a controller that has none configured. It copies the inter-broker
/// listener, found in `among`, with a different port. Only a plaintext listener is derived, so the
/// result is `None` if the inter-broker listener has TLS or SASL.
pub fn implied_listener(config: &BrokerConfig, among: &[Listener]) -> Option<Listener> {
    let name = config.controller_listener_names.first()?;
    let beside = among
        .iter()
        .find(|listener| listener.name == config.inter_broker_listener_name)?;
    let is_implied = config.process_roles.controller
        && beside.port > 0
        && config
            .settings
            .text("controller.quorum.voters")
            .is_none_or(str::is_empty)
        && !config
            .listeners
            .iter()
            .any(|listener| config.is_controller_listener(&listener.name))
        && [config.security_protocol(name), beside.security_protocol]
            == [SecurityProtocol::Plaintext; 2];

    let port = beside
        .port
        .checked_add(PORT_DISTANCE)
        .unwrap_or_else(|| beside.port - 4 * PORT_DISTANCE);
    is_implied.then(|| Listener {
        name: name.clone(),
        port,
        ..beside.clone()
    })
}

/// Supplies a default controller listener for a controller that has none configured. Sets it as
/// advertised in `config`, and returns it for the caller to bind. Returns `None` if no default
/// applies, as when the inter-broker listener uses TLS or SASL.
pub(super) fn advertise_implied_listener(config: &mut BrokerConfig) -> Option<Listener> {
    let implied = implied_listener(config, &config.listeners)?;
    if let Some(listener) = implied_listener(config, &config.advertised_listeners) {
        config.advertised_controller_listeners = vec![listener];
    }
    Some(implied)
}

/// Waits until another node joins the cluster, and then binds the default controller listener. A
/// single-node cluster therefore never opens that port. Retries until the port is free.
pub(super) async fn bind_when_joined(
    driver: &Driver<FileStore>,
    listener: &Listener,
) -> KafkaListener {
    // Only a sole voter has its metadata from the start.
    driver
        .until(|published| {
            published.offset < 0 || Goals::stored(&published.image).last_node.is_some()
        })
        .await;

    loop {
        match KafkaListener::bind(listener, driver.config()).await {
            Ok(bound) => return bound,
            Err(error) => {
                tracing::error!(target: "kafka.server", "other nodes cannot reach this controller: port {}: {error}. Free it, or add {}://HOST:PORT to listeners", listener.port, listener.name);
            }
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
}

/// Waits until `ottla remove` has unregistered this broker, and returns "removal" as the reason for
/// stopping.
pub(super) async fn wait_for_removal(driver: &Driver<FileStore>) -> &'static str {
    let BrokerConfig {
        node_id: id,
        process_roles,
        log_dirs,
        metadata_log_dir,
        ..
    } = &**driver.config();
    let mark = std::path::Path::new(metadata_log_dir).join(REMOVED_FILE);
    _ = std::fs::remove_file(&mark);

    let has_left = |published: &Published| {
        process_roles.broker && Goals::stored(&published.image).has_left(&published.image, *id)
    };
    loop {
        driver.until(has_left).await;
        tokio::time::sleep(CONFIRMATION).await;
        if has_left(&driver.published()) {
            tracing::warn!(target: "kafka.server", "node {id} was removed from its cluster, and has no partitions in {} any more. To start it again, first run ottla remove {id} --cancel", log_dirs.join(","));
            _ = std::fs::write(mark, "");
            return "removal";
        }
    }
}
