//! A broker's report of its damaged replicas, for `ottla status`.
//!
//! It travels in DescribeConfigs, as a key of the broker that is requested by name and alone.
//! Apache Kafka and earlier releases respond that they have no such key.

use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

const KEY: &str = "ottla.damage.v1";
const BROKER_RESOURCE: i8 = 4;
const DEFAULT_CONFIG_SOURCE: i8 = 5;

/// The value of the key: one sentence on each line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamageReport {
    pub sentences: Vec<String>,
}

impl DamageReport {
    pub fn request(broker: i32) -> DescribeConfigsRequest {
        let resource = DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: broker.to_string().into(),
            configuration_keys: Some(vec![KEY.into()]),
        };
        DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
    }

    pub fn is_asked(request: &DescribeConfigsRequest) -> bool {
        let [resource] = &request.resources[..] else { return false };
        resource.resource_type == BROKER_RESOURCE
            && matches!(resource.configuration_keys.as_deref(), Some([key]) if key == KEY)
    }

    pub fn response(&self, broker: i32) -> DescribeConfigsResponse {
        let entry = DescribeConfigsResourceResult {
            name: KEY.into(),
            value: Some(self.sentences.join("\n").into()),
            read_only: true,
            config_source: DEFAULT_CONFIG_SOURCE,
            ..Default::default()
        };
        let result = DescribeConfigsResult {
            resource_type: BROKER_RESOURCE,
            resource_name: broker.to_string().into(),
            configs: vec![entry],
            ..Default::default()
        };
        DescribeConfigsResponse { results: vec![result], ..Default::default() }
    }

    pub fn of(response: &DescribeConfigsResponse) -> Self {
        let mut entries = response.results.iter().flat_map(|result| &result.configs);
        let text = entries.find(|entry| entry.name == KEY).and_then(|entry| entry.value.as_deref());
        Self { sentences: text.unwrap_or_default().lines().map(str::to_owned).collect() }
    }
}
