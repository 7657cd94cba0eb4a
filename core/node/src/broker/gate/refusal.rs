//! Error responses for denied requests, built from the schemas: a response mirrors its request down
//! to the first error code.

use ottla_protocol::{ErrorCode, Mut, Ref, Str, Struct, Uuid, Value};

use super::PermissionResult;
use crate::authorizer::{Access, Operation, Resource};

/// The fields that identify a part. The names in one row mean the same in a request and in its
/// response.
const NAMES: [&[&str]; 9] = [
    &["Name", "Topic", "TopicName", "User"],
    &["PartitionIndex", "Partition", "Index", "PartitionId"],
    &["TopicId"],
    &["GroupId"],
    &["ProducerId"],
    &["ResourceType"],
    &["ResourceName"],
    &["EntityType"],
    &["EntityName"],
];
/// Numbers that are −1 in a refusal, though their default is 0.
const UNKNOWN: [&str; 5] = [
    "BaseOffset",
    "LowWatermark",
    "CommittedOffset",
    "NodeId",
    "Port",
];
const ERRORS: [&str; 2] = ["ErrorCode", "PartitionErrorCode"];
const MESSAGE: &str = "ErrorMessage";

/// The reason why a request, or a part of one, is refused.
#[derive(Clone, Debug)]
pub(crate) struct Denied {
    pub error: ErrorCode,
    /// The error message. `None` leaves the field at its default, which is null in some responses
    /// and empty in others.
    message: Option<Option<Str>>,
    /// The missing permission, for the log.
    pub lacks: Option<String>,
}

impl Access<'_> {
    /// Requires a permission on a resource, and fails with that resource's authorization error.
    pub(super) fn require(self, operation: Operation, resource: Resource<'_>) -> PermissionResult {
        if self.allows(operation, resource) {
            return Ok(());
        }
        let lacks = Some(format!("{} on {resource}", operation.name()));
        Err(Denied {
            lacks,
            ..Denied::new(resource.error())
        })
    }

    /// Requires a permission on a topic given by name or by id. An unknown id is refused at once,
    /// since a shard with newer metadata might otherwise serve that topic unchecked.
    pub(super) fn require_topic(
        self,
        operation: Operation,
        name: &str,
        id: Uuid,
    ) -> PermissionResult {
        match self.image.topic_by_id(id) {
            Some(topic) => self.require(operation, Resource::Topic(&topic.name)),
            None if id == Uuid::ZERO => self.require(operation, Resource::Topic(name)),
            None => Err(Denied::new(ErrorCode::UnknownTopicId)),
        }
    }

    /// Fails unless the client is allowed `operation` on either `topic` or the cluster.
    pub(super) fn require_on_topic_or_cluster(
        self,
        operation: Operation,
        topic: &str,
    ) -> PermissionResult {
        if self.allows(operation, Resource::Cluster) {
            Ok(())
        } else {
            self.require(operation, Resource::Topic(topic))
        }
    }
}

impl Denied {
    /// Creates a denial of a client's request with this error code and no message.
    pub(crate) fn new(error: ErrorCode) -> Self {
        Self {
            error,
            message: None,
            lacks: None,
        }
    }

    /// Sets the error message that the denied client receives.
    pub(crate) fn saying(self, sentence: impl Into<Str>) -> Self {
        Self {
            message: Some(Some(sentence.into())),
            ..self
        }
    }

    /// Gives this authorisation failure Kafka's standard message for its error code.
    pub(crate) fn spoken(self) -> Self {
        let sentence = self.error.message();
        self.saying(sentence)
    }

    /// Returns this denial with a null error message, so that the response carries only the error
    /// code.
    pub(crate) fn silent(self) -> Self {
        Self {
            message: Some(None),
            ..self
        }
    }

    /// Builds the response that denies the entire request `asked` with this authorisation error.
    pub(crate) fn whole<A: Struct + Default>(&self, asked: &dyn Struct, version: i16) -> A {
        let mut answer = A::default();
        self.fill(&mut answer, Ref::Struct(asked), version);
        answer
    }

    /// Builds the response entry for `asked`, an unauthorised item of a request, such as one topic.
    /// The entry repeats the item's name or id and carries the authorisation error.
    pub(crate) fn part<A: Struct + Default>(&self, asked: &dyn Value, version: i16) -> A {
        let mut answer = A::default();
        copy_identifying_fields(&mut answer, asked.get(), version);
        self.fill(&mut answer, asked.get(), version);
        answer
    }

    /// Builds an error entry for the response to a denied request, one for each requested topic,
    /// partition or other element in `asked`.
    pub(crate) fn parts<A: Struct + Default>(&self, asked: &[impl Value], version: i16) -> Vec<A> {
        asked.iter().map(|part| self.part(part, version)).collect()
    }

    /// Writes this authorisation error into the response `answer`. If the response has no top-level
    /// error code, it gets one failed entry for each topic, partition or other item of the request
    /// `asked`.
    fn fill(&self, answer: &mut dyn Struct, asked: Ref<'_>, version: i16) {
        let has_error = fields(answer, version).any(|(_, name)| ERRORS.contains(&name));
        let mut parts = match asked {
            Ref::Struct(asked) if !has_error => {
                fields(asked, version).find_map(|(at, _)| match asked.get(at) {
                    Ref::List(parts) => Some(parts),
                    _ => None,
                })
            }
            _ => None,
        };

        for (at, field) in fields(answer, version) {
            match (answer.get_mut(at), &self.message) {
                (Mut::Int16(code), _) if ERRORS.contains(&field) => *code = self.error.code(),
                (Mut::Int32(number), _) if UNKNOWN.contains(&field) => *number = -1,
                (Mut::Int64(number), _) if UNKNOWN.contains(&field) => *number = -1,
                (place, Some(message)) if field == MESSAGE => {
                    _ = copy_field(place, Value::get(message));
                }
                (Mut::List(answers), _) => {
                    let Some(parts) = parts.take() else { continue };
                    for part in (0..parts.len()).map(|at| parts.get(at)) {
                        if let Mut::Struct(answer) = answers.push() {
                            copy_identifying_fields(answer, part, version);
                            self.fill(answer, part, version);
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

/// Fills in an empty `response` so that it rejects all of `request` with `error`.
pub fn fill_refusal(
    response: &mut dyn Struct,
    request: &dyn Struct,
    version: i16,
    error: ErrorCode,
) {
    Denied::new(error)
        .spoken()
        .fill(response, Ref::Struct(request), version);
}

/// Tells whether a response has a top-level error code that is set.
pub(crate) fn has_failed(answer: &dyn Struct) -> bool {
    let at = answer
        .schema()
        .fields
        .iter()
        .position(|field| ERRORS.contains(&field.name));
    at.is_some_and(|at| !matches!(answer.get(at), Ref::Int16(0)))
}

/// Copies identifying fields, such as a topic name or partition index, from an item of a request
/// into its response entry. If the item is just a string or number, it goes into the entry's first
/// field of that type.
fn copy_identifying_fields(answer: &mut dyn Struct, asked: Ref<'_>, version: i16) {
    for (at, field) in fields(answer, version).filter(|(_, field)| *field != MESSAGE) {
        if let Ref::Struct(asked) = asked {
            let same = NAMES
                .into_iter()
                .find(|names| names.contains(&field))
                .unwrap_or_default();
            if let Some((from, _)) = fields(asked, version).find(|(_, name)| same.contains(name)) {
                copy_field(answer.get_mut(at), asked.get(from));
            }
        } else if copy_field(answer.get_mut(at), asked) {
            return;
        }
    }
}

/// Lists the index and name of each field that the protocol struct `of` has in this API version.
fn fields(of: &dyn Struct, version: i16) -> impl Iterator<Item = (usize, &'static str)> + use<> {
    let all = of.schema().fields.iter().enumerate();
    all.filter(move |(_, field)| field.versions.contains(version))
        .map(|(at, field)| (at, field.name))
}

/// Copies a string, UUID or integer from one Kafka message field to another. Returns false if the
/// fields' types differ or are not supported.
fn copy_field(to: Mut<'_>, from: Ref<'_>) -> bool {
    match (to, from) {
        (Mut::Optional(to), Ref::Null) => to.clear(),
        (Mut::Optional(to), Ref::Str(_)) => return copy_field(to.fill(), from),
        (Mut::Str(to), Ref::Str(from)) => to.clone_from(from),
        (Mut::Uuid(to), Ref::Uuid(from)) => *to = *from,
        (Mut::Int8(to), Ref::Int8(from)) => *to = from,
        (Mut::Int32(to), Ref::Int32(from)) => *to = from,
        (Mut::Int64(to), Ref::Int64(from)) => *to = from,
        _ => return false,
    }
    true
}
