//! Random requests of any API about a few names, and their answers as text that can be compared.

use std::collections::BTreeMap;

use ottla_base::rng::Rng;
use ottla_protocol::{ApiKey, Field, Kind, MessageSpec, Mut, Ref, Struct, Uuid, registry};
use ottla_tests::batch::Batch;

/// The names of topics, groups and transactional ids. There is no topic `c`.
pub const NAMES: [&str; 4] = ["a", "ab", "b", "c"];
/// The only topic that is ever deleted.
pub const DOOMED: &str = "abc";
/// Fields that stay at their defaults, so that requests are valid, or change nothing.
const LEFT: [&str; 22] = [
    "Assignments",
    "Configs",
    "ConfigurationKeys",
    "ForgottenTopicsData",
    "Cursor",
    "ClusterId",
    "RackId",
    "StatesFilter",
    "TypesFilter",
    "StateFilters",
    "ProducerIdFilters",
    "TransactionalIdPattern",
    "GroupInstanceId",
    "InstanceId",
    "Replicas",
    "ResourceTypes",
    "HostFilter",
    "SubscribedTopicRegex",
    "SourceTopicRegex",
    "StateChangelogTopics",
    "RepartitionSourceTopics",
    "Renewers",
];
/// Fields that differ between any two brokers, or that other suites compare.
const MASKED: [&str; 4] = ["Port", "Records", "Configs", "ThrottleTimeMs"];
/// The error codes for a topic, a group, the cluster, a transactional id and a delegation token.
const AUTHORIZATION_FAILED: [i16; 5] = [29, 30, 31, 53, 65];

pub fn pick<T: Copy>(rng: &mut Rng, among: &[T]) -> T {
    among[rng.below(among.len() as u64) as usize]
}

pub fn blank(spec: &MessageSpec) -> Box<dyn Struct> {
    (registry::all()
        .into_iter()
        .find(|entry| entry.spec.name == spec.name)
        .expect("a message")
        .make)()
}

/// Fills a request by the names of its fields.
pub struct Author<'a> {
    pub rng: &'a mut Rng,
    pub api: ApiKey,
    pub version: i16,
    pub ids: &'a BTreeMap<&'static str, Uuid>,
    /// Where a topic may be given by name or by id.
    pub by_id: bool,
}

impl Author<'_> {
    pub fn fill(&mut self, message: &mut dyn Struct, name: &'static str) {
        for (at, field) in message.schema().fields.iter().enumerate() {
            if field.versions.contains(self.version) && !LEFT.contains(&field.name) {
                self.value(message.get_mut(at), field, name);
            }
        }
    }

    fn value(&mut self, place: Mut<'_>, field: &Field, name: &'static str) {
        let has_choice = matches!(
            (self.api, self.version),
            (ApiKey::Metadata, 12..) | (ApiKey::DeleteTopics, 6..)
        );
        let is_null = match (field.name, field.kind) {
            ("Name", _) => has_choice && self.by_id,
            // Apache Kafka stumbles over its own refusal of null.
            ("Users", _) => false,
            ("MemberId", _) => self.api == ApiKey::OffsetFetch,
            ("PrincipalFilter", _) => self.api == ApiKey::DescribeAcls,
            ("TransactionalId" | "ResourceNameFilter", _) | (_, Kind::Array(_)) => {
                self.rng.chance(1, 3)
            }
            _ => false,
        };

        let has_name = matches!(self.api, ApiKey::Metadata | ApiKey::DeleteTopics)
            && !(has_choice && self.by_id);
        match place {
            Mut::Optional(value) if is_null && field.nullable.contains(self.version) => {
                value.clear();
            }
            Mut::Optional(value) => self.value(value.fill(), field, name),
            Mut::Struct(inner) => self.fill(inner, name),
            Mut::List(list) => {
                let mut names = if self.api == ApiKey::DeleteTopics {
                    vec![DOOMED, "c"]
                } else {
                    NAMES.to_vec()
                };
                let is_single = field.name.starts_with("Partition")
                    || ["Dirs", "Markers"].contains(&field.name);
                for _ in 0..if is_single { 1 } else { 1 + self.rng.below(2) } {
                    let name = names.remove(self.rng.below(names.len() as u64) as usize);
                    self.value(list.push(), field, name);
                }
            }
            Mut::Str(text) if field.name == "MemberId" && self.api == ApiKey::OffsetCommit => {
                *text = "".into();
            }
            Mut::Str(text) if field.name == "OwnerPrincipalType" => *text = "User".into(),
            Mut::Str(text) => *text = name.into(),
            Mut::Uuid(id) if field.name == "TopicId" && !has_name => {
                *id = self.ids.get(name).copied().unwrap_or(Uuid([7; 16]));
            }
            Mut::Records(records) => *records = Batch::of(1).encode().into(),
            Mut::Bool(flag) if field.name.eq_ignore_ascii_case("ValidateOnly") => *flag = true,
            Mut::Bool(flag)
                if field.name.starts_with("Include") || field.name == "AllowAutoTopicCreation" =>
            {
                *flag = self.rng.chance(2, 3);
            }
            Mut::Int8(number) => *number = self.number(field.name).map_or(*number, |it| it as i8),
            Mut::Int16(number) => *number = self.number(field.name).map_or(*number, |it| it as i16),
            Mut::Int32(number) => *number = self.number(field.name).unwrap_or(*number),
            Mut::Int64(number) => *number = self.number(field.name).map_or(*number, i64::from),
            _ => {}
        }
    }

    fn number(&mut self, field: &str) -> Option<i32> {
        Some(match (field, self.api) {
            ("ResourceType" | "Operation" | "PermissionType", ApiKey::CreateAcls) => 3,
            ("PartitionIndexes", ApiKey::WriteTxnMarkers) => 9,
            ("MemberEpoch", ApiKey::OffsetFetch) | ("ReplicaId" | "Timestamp", _) => -1,
            (
                "Acks" | "NumPartitions" | "ReplicationFactor" | "Operation" | "PermissionType",
                _,
            ) => 1,
            // An epoch that no member has: no group changes.
            ("Count" | "MemberEpoch" | "ShareSessionEpoch", _) => 5,
            ("TimeoutMs", _) => 30_000,
            ("ResourceTypeFilter" | "PatternTypeFilter", _) => pick(self.rng, &[1, 2, 3, 4]),
            ("ResourceType", _) => pick(self.rng, &[2, 2, 16, 32]),
            ("KeyType", _) => pick(self.rng, &[0, 1]),
            _ => return None,
        })
    }
}

/// A value with its lists in order and topics' ids as names.
pub fn shown(value: Ref<'_>, ids: &BTreeMap<&'static str, Uuid>) -> String {
    match value {
        Ref::Struct(message) => {
            let fields = message
                .schema()
                .fields
                .iter()
                .enumerate()
                .filter(|(_, it)| !MASKED.contains(&it.name));
            let fields: Vec<_> = fields
                .map(|(at, it)| format!("{}={}", it.name, shown(message.get(at), ids)))
                .collect();
            format!("{{{}}}", fields.join(" "))
        }
        Ref::List(list) => {
            let mut elements: Vec<_> = (0..list.len()).map(|at| shown(list.get(at), ids)).collect();
            // These come to be in the background.
            elements.retain(|it| {
                !it.contains("__transaction_state") && !it.contains("__share_group_state")
            });
            elements.sort();
            format!("[{}]", elements.join(" "))
        }
        Ref::Uuid(id) if *id != Uuid::ZERO => {
            format!(
                "#{}",
                ids.iter().find(|it| it.1 == id).map_or("?", |it| it.0)
            )
        }
        // Apache Kafka prints its whole request object here, with ports and buffers.
        Ref::Str(text) if text.starts_with("Request ") => {
            text.rsplit(" needs ").next().unwrap_or_default().to_owned()
        }
        other => format!("{other:?}"),
    }
}

/// The parts of an answer that were refused by the ACLs, each behind the names of what holds it.
pub fn refusals(value: Ref<'_>, ids: &BTreeMap<&'static str, Uuid>) -> Vec<String> {
    let mut found: Vec<String> = match value {
        Ref::List(list) => (0..list.len())
            .flat_map(|at| refusals(list.get(at), ids))
            .collect(),
        Ref::Struct(message) => {
            let fields = message
                .schema()
                .fields
                .iter()
                .enumerate()
                .map(|(at, it)| (it.name, message.get(at)));
            let is_refusal = |(name, value): (&str, Ref<'_>)| {
                name.ends_with("ErrorCode")
                    && matches!(value, Ref::Int16(code) if AUTHORIZATION_FAILED.contains(&code))
            };
            if fields.clone().any(is_refusal) {
                return vec![shown(value, ids)];
            }

            let names = fields
                .clone()
                .filter(|(name, _)| ["Name", "Topic", "TopicName", "GroupId"].contains(name));
            let names: String = names.map(|(_, name)| shown(name, ids)).collect();
            fields
                .flat_map(|(_, value)| refusals(value, ids))
                .map(|it| format!("{names}{it}"))
                .collect()
        }
        _ => Vec::new(),
    };
    found.sort();
    found
}
