//! Reads the settings of many topics in few requests, from a chosen broker.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_kafka::Destination;
use ottla_kafka::protocol::messages::DescribeConfigsRequest;
use ottla_kafka::protocol::messages::describe_configs_request::DescribeConfigsResource;

use crate::cluster::Cluster;
use crate::error::{RequestResult, check};

const TOPIC: i8 = 2;
const DYNAMIC_TOPIC_CONFIG: i8 = 1;
const TOPICS_PER_REQUEST: usize = 200;

/// The effective value of a topic setting, and whether it was set on the topic or is a default.
#[derive(Clone)]
pub(crate) struct TopicConfigValue {
    pub(crate) value: String,
    /// Whether the value was set on the topic, and is not a default.
    pub(crate) is_own: bool,
}

pub(crate) type Configs = BTreeMap<String, TopicConfigValue>;

/// Fetches the effective settings of each topic from `broker`, without retrying.
pub(crate) async fn describe(
    cluster: &Cluster,
    broker: Destination,
    topics: &[&str],
) -> RequestResult<BTreeMap<String, Configs>> {
    let mut described = BTreeMap::new();
    for topics in topics.chunks(TOPICS_PER_REQUEST) {
        let resources = topics.iter().map(|name| DescribeConfigsResource {
            resource_type: TOPIC,
            resource_name: (*name).into(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        };

        for result in cluster.call(broker.clone(), (1, 4), request).await?.results {
            let message = format!(
                "{}: {}",
                result.resource_name,
                result.error_message.unwrap_or_default()
            );
            check(result.error_code, Some(&message.into()))?;

            let configs = result.configs.into_iter().filter_map(|config| {
                let is_own = config.config_source == DYNAMIC_TOPIC_CONFIG;
                Some((
                    config.name.into(),
                    TopicConfigValue {
                        value: config.value?.into(),
                        is_own,
                    },
                ))
            });
            described.insert(result.resource_name.into(), configs.into_map());
        }
    }
    Ok(described)
}
