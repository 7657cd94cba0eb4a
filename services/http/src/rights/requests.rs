//! The requests that ask a broker for a user's authorized operations (KIP-430).

use std::collections::{HashMap, HashSet};
use std::io;

use ottla_client::Target;
use ottla_link::link::{Dialer, Receiver, Sender};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeGroupsRequest, MetadataRequest};
use ottla_protocol::{
    Decoder, Encoder, ErrorCode, Message as _, Request, ResponseHeader, encode_request,
};

use super::{Operation, ResourceKind};

/// Asks a broker which ACL operations are allowed for the user that `dialer` logs in as. Returns
/// one bit set for each named resource.
pub(super) async fn fetch_authorized_operations(
    dialer: &Dialer,
    target: &Target,
    kind: ResourceKind,
    names: &[&str],
) -> io::Result<Vec<i32>> {
    match kind {
        ResourceKind::Cluster => {
            let request = DescribeClusterRequest {
                include_cluster_authorized_operations: true,
                ..Default::default()
            };
            Ok(vec![
                call(dialer, target, &request, 0)
                    .await?
                    .cluster_authorized_operations,
            ])
        }
        ResourceKind::Topic => operations_on_topics(dialer, target, names).await,
        ResourceKind::Group => operations_on_groups(dialer, target, names).await,
    }
}

/// Checks whether the client may describe each group, and returns Kafka's authorised-operations bit
/// sets in the order of `groups`. Only the Describe bit is ever set: any broker can check that
/// permission, but the others would need each group's coordinator.
async fn operations_on_groups(
    dialer: &Dialer,
    target: &Target,
    groups: &[&str],
) -> io::Result<Vec<i32>> {
    let request = DescribeGroupsRequest {
        groups: groups.iter().map(|id| (*id).into()).collect(),
        ..Default::default()
    };
    let answered = call(dialer, target, &request, 0).await?.groups;
    let allowed = answered
        .iter()
        .filter(|group| group.error_code != ErrorCode::GroupAuthorizationFailed.code());
    let allowed: HashSet<&str> = allowed.map(|group| group.group_id.as_str()).collect();
    Ok(groups
        .iter()
        .map(|id| i32::from(allowed.contains(id)) << Operation::Describe as i32)
        .collect())
}

/// Fetches the bit set of authorized operations for each topic, in the order given.
async fn operations_on_topics(
    dialer: &Dialer,
    target: &Target,
    topics: &[&str],
) -> io::Result<Vec<i32>> {
    let named = topics.iter().map(|name| MetadataRequestTopic {
        name: Some((*name).into()),
        ..Default::default()
    });
    let request = MetadataRequest {
        topics: Some(named.collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };

    // The response may list the topics in another order.
    let answered = call(dialer, target, &request, 9).await?.topics;
    let by_name: HashMap<_, _> = answered
        .iter()
        .map(|topic| (topic.name.as_deref(), topic.topic_authorized_operations))
        .collect();
    Ok(topics
        .iter()
        .map(|name| by_name.get(&Some(*name)).copied().unwrap_or(0))
        .collect())
}

/// Sends one request on a new connection, and decodes its response.
pub(super) async fn call<R: Request>(
    dialer: &Dialer,
    target: &Target,
    request: &R,
    version: i16,
) -> io::Result<R::Response> {
    let mut connection = BrokerConnection::open(dialer, target).await?;
    connection.call(request, version).await
}

/// A connection to a broker for one request at a time. It must be dropped after a request has
/// failed or was cancelled.
#[derive(Debug)]
pub struct BrokerConnection {
    sender: Sender,
    receiver: Receiver,
}

impl BrokerConnection {
    /// Connects to a broker and logs in.
    pub(super) async fn open(dialer: &Dialer, target: &Target) -> io::Result<Self> {
        let (sender, receiver) = dialer.open(target).await?;
        Ok(Self { sender, receiver })
    }

    /// Asks the broker for the list of all brokers, which needs no permission.
    pub async fn brokers(&mut self) -> io::Result<Vec<Target>> {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            ..Default::default()
        };
        let brokers = self.call(&request, 4).await?.brokers.into_iter();
        Ok(brokers
            .filter_map(|broker| {
                Some(Target {
                    host: broker.host.as_str().into(),
                    port: broker.port.try_into().ok()?,
                })
            })
            .collect())
    }

    /// Sends a request, and decodes its response.
    async fn call<R: Request>(&mut self, request: &R, version: i16) -> io::Result<R::Response> {
        let mut output = Encoder::new();
        encode_request(&mut output, version, 0, Some("ottla-http".into()), request)
            .map_err(io::Error::other)?;
        let frame = output.into_bytes().map_err(io::Error::other)?;
        let Self { sender, receiver } = self;
        let receiving = async {
            receiver
                .next()
                .await?
                .ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))
        };

        // The sender may first re-authenticate, which completes only while the receiver reads.
        let ((), response) = tokio::try_join!(sender.send(frame), receiving)?;
        let mut input = Decoder::new(response);
        ResponseHeader::decode(&mut input, R::API_KEY.response_header_version(version))
            .map_err(io::Error::other)?;
        R::Response::decode(&mut input, version).map_err(io::Error::other)
    }
}
