//! The requests of `ottla test` to its nodes. Each goes to one node and is sent once: a client
//! would choose among the nodes, and back off for longer than a start takes.

use std::error::Error;
use std::net::SocketAddr;

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::*;
use ottla_protocol::{
    Decoder, Encoder, ErrorCode, Message, Request, ResponseHeader, Str, encode_request,
};
use tokio::net::TcpStream;

use super::options::Topic;
use super::proxy::split_stream;
use crate::up::children::START_MAX;

const CLIENT_ID: &str = "ottla-test";

/// A consumer group member's id, client id and static instance id.
pub(super) struct Member {
    pub id: Str,
    pub(crate) client_id: Str,
    instance_id: Option<Str>,
}

/// Fails unless the node's metadata lists exactly `count` brokers.
pub(super) async fn check_broker_count(node: SocketAddr, count: usize) -> Result<(), String> {
    require(
        metadata(node).await?.brokers.len() == count,
        "not all brokers have joined",
    )
}

pub(super) async fn create_topics(node: SocketAddr, topics: &[Topic]) -> Result<(), String> {
    let topics = topics.iter().map(|topic| CreatableTopic {
        name: topic.name.as_str().into(),
        num_partitions: topic.partitions,
        replication_factor: -1,
        ..Default::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.collect(),
        ..Default::default()
    };

    match send(node, 7, request)
        .await?
        .topics
        .into_iter()
        .find(|topic| topic.error_code != 0)
    {
        Some(topic) => Err(format!(
            "--topic {}: {}",
            topic.name,
            topic.error_message.unwrap_or_default()
        )),
        None => Ok(()),
    }
}

/// Checks that a test node can serve a client's first requests without retries: it must know
/// `topics`, and its coordinators must be ready. As a side effect, the check makes the node create
/// the coordinators' internal topics.
pub(super) async fn check_serving(node: SocketAddr, topics: &[Topic]) -> Result<(), String> {
    let find = |key_type| {
        send(
            node,
            3,
            FindCoordinatorRequest {
                key: CLIENT_ID.into(),
                key_type,
                ..Default::default()
            },
        )
    };
    let id_request = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    let (of_groups, of_transactions, id) =
        tokio::try_join!(find(0), find(1), send(node, 4, id_request))?;
    [
        of_groups.error_code,
        of_transactions.error_code,
        id.error_code,
    ]
    .into_iter()
    .try_for_each(check)?;

    let known = metadata(node).await?.topics;
    require(
        topics.iter().all(|topic| {
            known
                .iter()
                .any(|known| known.name.as_deref() == Some(&topic.name))
        }),
        "it lacks a topic",
    )?;
    check(
        send(node, 4, ListGroupsRequest::default())
            .await?
            .error_code,
    )?;

    check(
        send(node, 0, ListTransactionsRequest::default())
            .await?
            .error_code,
    )
}

/// Checks that broker `id` is in the ISR of every partition that it replicates, by asking `node`.
/// Leaderless partitions are ignored.
pub(super) async fn check_in_sync(node: SocketAddr, id: i32) -> Result<(), String> {
    let mut partitions = metadata(node)
        .await?
        .topics
        .into_iter()
        .flat_map(|topic| topic.partitions);
    let is_behind = partitions.any(|partition| {
        partition.leader_id >= 0
            && partition.replica_nodes.contains(&id)
            && !partition.isr_nodes.contains(&id)
    });
    require(!is_behind, "its replicas are not in sync")
}

/// Lists a consumer group's members. The list is empty at any node but the coordinator.
pub(super) async fn members(node: SocketAddr, group: &str) -> Result<Vec<Member>, String> {
    let classic = send(
        node,
        5,
        DescribeGroupsRequest {
            groups: vec![group.into()],
            ..Default::default()
        },
    )
    .await?;
    let modern = send(
        node,
        0,
        ConsumerGroupDescribeRequest {
            group_ids: vec![group.into()],
            ..Default::default()
        },
    )
    .await?;

    let classic = classic.groups.into_iter().flat_map(|group| group.members);
    let modern = modern.groups.into_iter().flat_map(|group| group.members);
    Ok(classic
        .map(|member| Member {
            id: member.member_id,
            client_id: member.client_id,
            instance_id: member.group_instance_id,
        })
        .chain(modern.map(|member| Member {
            id: member.member_id,
            client_id: member.client_id,
            instance_id: member.instance_id,
        }))
        .collect())
}

/// Removes members from a consumer group with a LeaveGroup request.
pub(super) async fn evict(node: SocketAddr, group: &str, members: &[Member]) -> Result<(), String> {
    let members = members.iter().map(|member| MemberIdentity {
        member_id: member.id.clone(),
        group_instance_id: member.instance_id.clone(),
        reason: Some("evicted by ottla test".into()),
    });
    let request = LeaveGroupRequest {
        group_id: group.into(),
        members: members.collect(),
        ..Default::default()
    };
    let response = send(node, 5, request).await?;
    response
        .members
        .iter()
        .map(|member| member.error_code)
        .chain([response.error_code])
        .try_for_each(check)
}

/// Requests the metadata of all topics from the broker at `node`.
async fn metadata(node: SocketAddr) -> Result<MetadataResponse, String> {
    send(
        node,
        12,
        MetadataRequest {
            topics: None,
            ..Default::default()
        },
    )
    .await
}

/// Sends one Kafka request to `node` on a new plaintext connection, and waits up to `START_MAX` for
/// the response.
async fn send<R: Request>(
    node: SocketAddr,
    version: i16,
    request: R,
) -> Result<R::Response, String> {
    let exchange = async move {
        let mut frame = Encoder::new();
        encode_request(&mut frame, version, 0, Some(CLIENT_ID.into()), &request)?;
        let (mut sender, mut receiver) = split_stream(TcpStream::connect(node).await?);
        sender.send(frame.into_bytes()?).await?;
        let mut response = Decoder::new(
            receiver
                .next()
                .await?
                .ok_or("it has closed the connection")?,
        );
        ResponseHeader::decode(&mut response, R::API_KEY.response_header_version(version))?;
        Ok::<_, Box<dyn Error + Send + Sync>>(Message::decode(&mut response, version)?)
    };
    tokio::time::timeout(START_MAX, exchange)
        .await
        .map_err(|_| "a node does not respond")?
        .map_err(|error| error.to_string())
}

/// Converts a non-zero Kafka error code to an error with its name.
fn check(code: i16) -> Result<(), String> {
    require(code == 0, ErrorCode::of(code).name())
}

/// Fails with the message `failure` unless `holds` is true.
fn require(holds: bool, failure: &str) -> Result<(), String> {
    if holds {
        Ok(())
    } else {
        Err(failure.to_owned())
    }
}
