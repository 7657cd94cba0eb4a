//! Requests made from the protocol's tables: each array of each API, as long as is wanted.

use std::fmt;

use bytes::Bytes;
use ottla_fuzz_entries::empty;
use ottla_node::broker::api;
use ottla_protocol::{
    ApiKey, Encoder, Field, Kind, Message as _, Mut, Records, RequestHeader, Schema, Struct, Uuid,
};
use ottla_tests::batch::Batch;

use crate::request_bounds::node::*;

/// One array of one request, and how it grows.
#[derive(Clone, Debug)]
pub struct Case {
    pub api: ApiKey,
    version: i16,
    pub client: Client,
    /// The fields that lead to the array.
    pub path: Vec<&'static str>,
    pub shape: Shape,
    /// The other arrays that can be null are, which often asks for everything.
    asks_for_all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// All elements name the same thing, which exists.
    Repeated,
    /// Each element names another thing.
    Distinct,
    /// Distinct elements, below a structure at this depth whose names are as long as a string can
    /// be.
    LongNames(usize),
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            api,
            version,
            client,
            path,
            shape,
            asks_for_all,
        } = self;
        let others = if *asks_for_all {
            ", other arrays null"
        } else {
            ""
        };
        write!(
            f,
            "{api} v{version} {} of {client:?}: {shape:?}{others}",
            path.join(".")
        )
    }
}

/// The cases of every API at its oldest and newest version, without those that are equal.
pub fn cases() -> Vec<Case> {
    let of_controllers = api::CONTROLLER.iter().filter(|own| {
        own.key == ApiKey::Fetch || api::SUPPORTED.iter().all(|other| other.key != own.key)
    });
    let clients = api::SUPPORTED
        .iter()
        .flat_map(|api| [(api, Client::Admin), (api, Client::Stranger)]);
    let mut cases = Vec::new();

    for (supported, client) in clients.chain(of_controllers.map(|api| (api, Client::Broker))) {
        let api = supported.key;
        let mut frames = std::collections::BTreeSet::new();
        for version in [supported.min, supported.max] {
            for path in arrays(api.request().expect("it has messages").schema, version) {
                let shapes = [Shape::Repeated, Shape::Distinct].into_iter();
                for shape in shapes.chain((0..path.len()).map(Shape::LongNames)) {
                    for asks_for_all in [false, true] {
                        let case = Case {
                            api,
                            version,
                            client,
                            path: path.clone(),
                            shape,
                            asks_for_all,
                        };
                        if frames.insert(case.frame(2, Uuid::ONE)) {
                            cases.push(case);
                        }
                    }
                }
            }
        }
    }
    cases
}

/// The paths to all arrays of a structure.
fn arrays(schema: &Schema, version: i16) -> Vec<Vec<&'static str>> {
    let mut paths = Vec::new();
    for field in schema
        .fields
        .iter()
        .filter(|field| field.versions.contains(version))
    {
        if matches!(field.kind, Kind::Array(_)) {
            paths.push(vec![field.name]);
        }
        if let Kind::Struct(inner) | Kind::Array(&Kind::Struct(inner)) = field.kind {
            paths.extend(
                arrays(inner, version)
                    .into_iter()
                    .map(|path| [vec![field.name], path].concat()),
            );
        }
    }
    paths
}

impl Case {
    /// The request with `count` elements in its array, as a frame without its length.
    pub fn frame(&self, count: usize, topic_id: Uuid) -> Bytes {
        let api = self.api;
        let version = self.version;
        let spec = api.request().expect("it has messages");
        let mut request = empty(spec);
        Author {
            case: self,
            count,
            topic_id,
        }
        .structure(&mut *request, Some(0), 0);

        let header = RequestHeader {
            request_api_key: api.key(),
            request_api_version: version,
            ..Default::default()
        };
        let mut frame = Encoder::new();
        header
            .encode(&mut frame, api.request_header_version(version))
            .expect("a header");
        spec.encode(&mut frame, version, &*request)
            .unwrap_or_else(|error| panic!("{self}: {error}"));
        frame.into_bytes().expect("it has no slices")
    }
}

/// Fills a request so that it is valid, and reaches the state of a [`Node`].
struct Author<'a> {
    case: &'a Case,
    count: usize,
    topic_id: Uuid,
}

impl Author<'_> {
    /// `depth` is that on the case's path, if the structure lies on it. `number` tells an element
    /// from the others; the names of number 0 exist.
    fn structure(&self, target: &mut dyn Struct, depth: Option<usize>, number: usize) {
        let Case {
            version,
            path,
            shape,
            asks_for_all,
            ..
        } = self.case;
        let schema = target.schema();

        for (at, field) in schema
            .fields
            .iter()
            .enumerate()
            .filter(|(_, field)| field.versions.contains(*version))
        {
            let below = depth
                .filter(|depth| path.get(*depth) == Some(&field.name))
                .map(|depth| depth + 1);
            let is_left_out = match field.kind {
                _ if below.is_some() => false,
                Kind::Array(_) => *asks_for_all || NULL.contains(&field.name),
                Kind::String => self.text(schema, field).is_none(),
                _ => field.name == "Cursor",
            };
            let slot = match target.get_mut(at) {
                Mut::Optional(slot) if is_left_out && field.nullable.contains(*version) => {
                    slot.clear();
                    continue;
                }
                Mut::Optional(slot) => slot.fill(),
                slot => slot,
            };

            match slot {
                Mut::List(list) if below == Some(path.len()) => {
                    for number in 0..self.count {
                        let number = if *shape == Shape::Repeated { 0 } else { number };
                        self.value(schema, field, list.push(), None, number);
                    }
                }
                Mut::List(_)
                    if below.is_none()
                        && EMPTY.contains(&field.name)
                        && self.is_join_or_creation() => {}
                Mut::List(list) => self.value(schema, field, list.push(), below, number),
                Mut::Str(name) if depth.map(Shape::LongNames) == Some(*shape) => {
                    *name = "x".repeat(i16::MAX as usize).into();
                }
                slot => self.value(schema, field, slot, below, number),
            }
        }
    }

    fn value(
        &self,
        owner: &Schema,
        field: &Field,
        slot: Mut<'_>,
        depth: Option<usize>,
        number: usize,
    ) {
        let integer = self.integer(field, number);
        match (slot, integer) {
            (Mut::Struct(inner), _) => self.structure(inner, depth, number),
            (Mut::Str(text), _) => {
                let name = self.text(owner, field).unwrap_or_default();
                *text = if number == 0 || name.is_empty() {
                    name.into()
                } else {
                    format!("{name}.{number}").into()
                };
            }
            (Mut::Uuid(id), _) if number > 0 => *id = Uuid::from_u128(1_000 + number as u128),
            (Mut::Uuid(id), _) => *id = self.topic_id,
            (Mut::Records(records), _) => *records = Records::Bytes(Batch::of(1).encode()),
            (Mut::Bool(flag), _) => {
                *flag |= field.name.starts_with("Include") || field.name == "RequireStable";
            }
            (Mut::Float64(value), _) => *value = 1e6,
            (Mut::Int8(value), Some(integer)) => *value = integer as i8,
            (Mut::Int16(value), Some(integer)) => *value = integer as i16,
            (Mut::Int32(value), Some(integer)) => *value = integer as i32,
            (Mut::Int64(value), Some(integer)) => *value = integer,
            _ => {}
        }
    }

    /// `None` leaves a string null or empty.
    fn text(&self, owner: &Schema, field: &Field) -> Option<&'static str> {
        let api = self.case.api;
        Some(match field.name {
            "GroupId" | "GroupIds" | "Groups" | "GroupsNames" | "CoordinatorKeys" => self.group(),
            "TransactionalId" if api == ApiKey::Produce => return None,
            "TransactionalId" | "TransactionalIds" | "V3AndBelowTransactionalId" => {
                TRANSACTIONAL_ID
            }
            "MemberId" if self.is_join_or_creation() || api.name().starts_with("Share") => "member",
            "Name" if owner.name.contains("Config") => "retention.ms",
            "Name" if api == ApiKey::JoinGroup => "range",
            "Name" if owner.name == "TopicInfo" || api == ApiKey::CreateTopics => "new",
            "Name"
            | "Topic"
            | "TopicName"
            | "TopicNames"
            | "ResourceName"
            | "SourceTopics"
            | "SubscribedTopicNames" => TOPIC,
            "RepartitionSinkTopics" => "new",
            "Key" if api == ApiKey::AlterClientQuotas => "producer_byte_rate",
            "Key" | "ConfigurationKeys" => "retention.ms",
            "Value" => "1000000",
            "EntityType" => "user",
            "EntityName" | "PrincipalName" | "ProcessId" | "SubtopologyId" => "0",
            "PrincipalType" => "User",
            "Principal" => "User:new",
            "PrincipalFilter" if self.case.shape == Shape::Distinct => "User:new",
            "Host" => "*",
            "ProtocolType" => "consumer",
            "StatesFilter" => "Stable",
            "TypesFilter" => "classic",
            "StateFilters" => "Ongoing",
            "Feature" => "group.version",
            _ => return None,
        })
    }

    /// `None` leaves a number at its default.
    fn integer(&self, field: &Field, number: usize) -> Option<i64> {
        Some(match field.name {
            "Partitions" if !matches!(field.kind, Kind::Array(_)) => 0,
            "Index" | "Partition" | "Partitions" | "PartitionIndex" | "PartitionIndexes"
            | "FirstOffset" | "LastOffset" | "ProducerIdFilters" => number as i64,
            "TimeoutMs" | "timeoutMs" | "SessionTimeoutMs" | "RebalanceTimeoutMs" => 30_000,
            "MaxBytes" | "PartitionMaxBytes" | "MaxRecords" | "ResponsePartitionLimit" => 1_000,
            "NumPartitions" | "ReplicationFactor" if self.case.path.contains(&"Assignments") => -1,
            "Acks" | "NumPartitions" | "ReplicationFactor" | "BrokerIds" | "Replicas"
            | "Mechanism" | "MaxVersionLevel" | "AcknowledgeTypes" => 1,
            "ResourceType" | "ResourceTypes" => TOPIC_RESOURCE.into(),
            "ResourceTypeFilter" | "PatternTypeFilter" => 1,
            "Operation" | "PermissionType" if self.case.api == ApiKey::DeleteAcls => 1,
            "ResourcePatternType" | "Operation" | "PermissionType" => 3,
            "Iterations" => 4_096,
            "ReplicaId" if self.case.client != Client::Broker => -1,
            _ => return None,
        })
    }

    fn group(&self) -> &'static str {
        let name = self.case.api.name();
        match self.case.api {
            ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::DeleteGroups => "other0",
            // A new group takes any topology.
            ApiKey::StreamsGroupHeartbeat => "new",
            ApiKey::StreamsGroupDescribe => STREAMS_GROUP,
            _ if name.starts_with("Consumer") => CONSUMER_GROUP,
            _ if name.starts_with("Share") => SHARE_GROUP,
            _ if name.contains("Share") => EMPTY_SHARE_GROUP,
            _ => CLASSIC_GROUP,
        }
    }

    fn is_join_or_creation(&self) -> bool {
        self.case.api.name().ends_with("GroupHeartbeat") || self.case.api == ApiKey::CreateTopics
    }
}

/// Arrays that a valid join or creation leaves empty, and those that it leaves null.
const EMPTY: [&str; 9] = [
    "TopicPartitions",
    "ActiveTasks",
    "StandbyTasks",
    "WarmupTasks",
    "SourceTopicRegex",
    "CopartitionGroups",
    "StateChangelogTopics",
    "RepartitionSourceTopics",
    "Assignments",
];
const NULL: [&str; 2] = ["TaskOffsets", "TaskEndOffsets"];
