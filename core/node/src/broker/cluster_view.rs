//! The cluster as clients of one listener see it.

use ottla_base::rng::Rng;
use ottla_client::network::Target;
use ottla_protocol::Str;

use super::internal_topics::{SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use crate::metadata::topics::DIRECTORY_LOST;
use crate::metadata::{Endpoint, MetadataImage, PartitionRegistration};

/// The internal topic that stores groups and their committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Topics that clients do not write to.
const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC];

/// Tells whether a topic is one of the coordinators' internal topics.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}

/// Returns the host and port of a live broker on a listener.
pub fn endpoint(image: &MetadataImage, broker: i32, listener: &str) -> Option<(Str, i32)> {
    let endpoint = alive_endpoint(image, broker, listener)?;
    Some((endpoint.host.clone(), i32::from(endpoint.port)))
}

/// Returns the address of a live broker on a listener, if that needs neither TLS nor SASL.
pub fn plain_endpoint(image: &MetadataImage, broker: i32, listener: &str) -> Option<Target> {
    let endpoint = alive_endpoint(image, broker, listener)
        .filter(|endpoint| endpoint.security_protocol == 0)?;
    Some(Target {
        host: endpoint.host.clone(),
        port: endpoint.port,
    })
}

/// Tells whether a broker is alive and has this listener.
pub fn serves(image: &MetadataImage, broker: i32, listener: &str) -> bool {
    alive_endpoint(image, broker, listener).is_some()
}

/// Returns a broker's endpoint for `listener`, if the broker is alive and has that listener.
fn alive_endpoint<'a>(
    image: &'a MetadataImage,
    broker: i32,
    listener: &str,
) -> Option<&'a Endpoint> {
    image.broker(broker)?.serves(listener)
}

/// Returns the broker id that clients are given as the controller's. Any live broker will do, since
/// it forwards requests (KIP-590).
pub fn controller_id(image: &MetadataImage) -> i32 {
    image.first_unfenced_id()
}

/// Picks a random live broker to report to a client as the controller, or −1 if there is none. This
/// spreads the work of forwarding admin requests over the brokers.
pub(crate) fn drawn_controller_id(image: &MetadataImage, seed: u64) -> i32 {
    let count = u64::try_from(image.unfenced_brokers().count()).unwrap_or(0);
    let drawn = usize::try_from(Rng::from_seed(seed).below(count.max(1))).unwrap_or(0);
    image
        .unfenced_brokers()
        .nth(drawn)
        .map_or(-1, |broker| broker.id)
}

/// Returns the replicas that are unavailable on a listener: their broker is fenced or has no such
/// listener, or their log directory is lost.
pub fn offline_replicas(
    image: &MetadataImage,
    partition: &PartitionRegistration,
    listener: &str,
) -> Vec<i32> {
    let is_offline = |id: &i32| {
        let Some(broker) = image
            .broker(*id)
            .filter(|broker| broker.serves(listener).is_some())
        else {
            return true;
        };
        let is_elsewhere = |directory| {
            !broker.directories.is_empty() && broker.directories.binary_search(&directory).is_err()
        };
        partition.directory(*id) == Some(DIRECTORY_LOST)
            || partition.directory_of(*id).is_some_and(is_elsewhere)
    };
    partition
        .replicas
        .iter()
        .copied()
        .filter(|id| is_offline(id))
        .collect()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::metadata::RegisterBrokerRecord;
    use ottla_protocol::records::metadata::register_broker_record::BrokerEndpoint;

    use super::*;

    #[test]
    fn where_a_tunnel_may_lead() {
        let mut image = MetadataImage::empty("c");
        for (broker_id, fenced) in [(1, false), (2, true)] {
            let listeners = [("PLAINTEXT", 0), ("TLS", 1), ("SASL", 2)];
            let endpoint = |(name, security_protocol): (&str, i16)| BrokerEndpoint {
                name: name.into(),
                host: format!("node-{broker_id}").into(),
                port: 9092,
                security_protocol,
            };
            let end_points = listeners.map(endpoint).into();
            image
                .replay(
                    &RegisterBrokerRecord {
                        broker_id,
                        fenced,
                        end_points,
                        ..Default::default()
                    }
                    .into(),
                )
                .expect("a broker");
        }

        let there = Some(Target {
            host: "node-1".into(),
            port: 9092,
        });
        assert_eq!(plain_endpoint(&image, 1, "PLAINTEXT"), there);

        for (broker, listener) in [
            (1, "TLS"),
            (1, "SASL"),
            (1, "CONTROLLER"),
            (1, ""),
            (2, "PLAINTEXT"),
            (3, "PLAINTEXT"),
            (-1, "PLAINTEXT"),
        ] {
            assert_eq!(
                plain_endpoint(&image, broker, listener),
                None,
                "{broker} {listener}"
            );
        }
    }
}
