//! The verdict on a cluster's health: the controller's [`Report`] with each broker's problems.
//!
//! The problems travel in DescribeConfigs, as a key of the broker that is requested by name and
//! alone. Apache Kafka and earlier releases respond that they have no such key.

use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use crate::balancer::{Report, State};

pub const STALLED_DISK: &str = "stalled_disk";
pub const STORE: &str = "store";
pub const DAMAGE: &str = "damage";
pub const STUCK_MOVE: &str = "stuck_move";
pub const UNREACHABLE: &str = "unreachable";
pub const FRAGILE_QUORUM: &str = "fragile_quorum";
/// A disk takes no writes. The balancer has the same word for its warning at 80 %.
pub const FULL_DISK: &str = "full_disk";
pub const NOT_SERVING: &str = "not_serving";
/// A folder that is no replica takes space. This alone blocks nothing.
pub const STRAY: &str = "stray";
/// The node that was asked reaches no active controller.
pub const NO_QUORUM: &str = "no_quorum";
/// The reasons in a report that raise an alert. Stopped brokers have Apache Kafka's own metrics.
pub const PROBLEMS: [&str; 6] = [
    STALLED_DISK,
    STORE,
    DAMAGE,
    STUCK_MOVE,
    UNREACHABLE,
    FRAGILE_QUORUM,
];

const KEY: &str = "ottla.health.v1";
const BROKER_RESOURCE: i8 = 4;
const DEFAULT_CONFIG_SOURCE: i8 = 5;

/// A broker's health problems, each a cause and a message. They travel as one value in a
/// DescribeConfigs response, with a tab-separated line for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerHealth {
    pub problems: Vec<(String, String)>,
}

impl BrokerHealth {
    /// Builds the request for a broker's health problems, which Ottla reports as the value of a
    /// special configuration key.
    pub fn request(broker: i32) -> DescribeConfigsRequest {
        let resource = DescribeConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: broker.to_string().into(),
            configuration_keys: Some(vec![KEY.into()]),
        };
        DescribeConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        }
    }

    /// Tells whether a DescribeConfigs request is a health query. Such a request names one broker,
    /// and asks only for the special key that reports its health.
    pub fn is_asked(request: &DescribeConfigsRequest) -> bool {
        let [resource] = &request.resources[..] else {
            return false;
        };
        resource.resource_type == BROKER_RESOURCE
            && matches!(resource.configuration_keys.as_deref(), Some([key]) if key == KEY)
    }

    /// Builds the broker's health report as a DescribeConfigs response. The report is the value of
    /// one pseudo-setting, with a line for each problem.
    pub fn response(&self, broker: i32) -> DescribeConfigsResponse {
        let line = |(cause, sentence): &(String, String)| {
            [cause, "\t", &sentence.replace(char::is_control, " "), "\n"].concat()
        };
        let entry = DescribeConfigsResourceResult {
            name: KEY.into(),
            value: Some(String::from_iter(self.problems.iter().map(line)).into()),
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
        DescribeConfigsResponse {
            results: vec![result],
            ..Default::default()
        }
    }

    /// Adds a broker's health problems to the partition balancer's status `report`. The broker
    /// publishes them as a special setting in its DescribeConfigs `response`. Any problem but a
    /// stray folder turns the status `Balanced` into `Blocked`.
    pub fn add_to(report: &mut Report, response: &DescribeConfigsResponse) {
        let mut entries = response.results.iter().flat_map(|result| &result.configs);
        let text = entries
            .find(|entry| entry.name == KEY)
            .and_then(|entry| entry.value.as_deref());
        for (cause, sentence) in text
            .unwrap_or_default()
            .lines()
            .filter_map(|line| line.split_once('\t'))
        {
            // Making room mends what the other reasons would have the user repair.
            let at = if cause == FULL_DISK {
                0
            } else {
                report.reasons.len()
            };
            report.reasons.insert(at, (cause.into(), sentence.into()));
            if report.state == State::Balanced && cause != STRAY {
                report.state = State::Blocked;
            }
        }
    }
}

/// A question to a node that serves no clients yet. To a broker that does, it is an ApiVersions
/// request of version 0 with an unusual client id.
pub const WAITING_PROBE: &[u8] = b"\0\0\0\x1a\0\x12\0\0\0\0\0\0\0\x10ottla.waiting.v1";

/// The answer to [`WAITING_PROBE`] of a node that has no quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The time since the node's start.
    pub waited_ms: u64,
    /// The text of a [`Report`] with the reason [`NO_QUORUM`].
    pub report: String,
}

impl Waiting {
    const PREFIX: &str = "ottla.waiting.v1 ";

    /// Reads all that the node has sent; `None` if that is something else.
    pub fn parse(text: &str) -> Option<Self> {
        let (waited_ms, report) = text.strip_prefix(Self::PREFIX)?.split_once('\n')?;
        Some(Self {
            waited_ms: waited_ms.parse().ok()?,
            report: report.to_owned(),
        })
    }
}

impl std::fmt::Display for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}\n{}", Self::PREFIX, self.waited_ms, self.report)
    }
}
