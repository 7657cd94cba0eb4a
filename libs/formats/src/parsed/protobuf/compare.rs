//! Finds the changes of a Protobuf file that break a reader of the other version's records.
//!
//! Messages are matched by name and fields by number. Enums never matter: their values are numbers.

use std::collections::{HashMap, HashSet, VecDeque};

use prost_reflect::{
    Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax,
};

use crate::compatibility::{Direction, Incompatibility, MAX_INCOMPATIBILITIES};
use crate::parsed::Format;

/// Lists the incompatibilities that keep the Protobuf schema `reader` from reading data written
/// with `writer`.
pub(in crate::parsed) fn compare(
    reader: &FileDescriptor,
    writer: &FileDescriptor,
    direction: Direction,
) -> Vec<Incompatibility> {
    let mut diff = Diff {
        direction,
        found: Vec::new(),
        waiting: VecDeque::new(),
        seen: HashSet::new(),
    };

    if reader.package_name() != writer.package_name() {
        let (new, old) = direction.pick((reader, writer), (writer, reader));
        let new = new.package_name();
        let old = old.package_name();
        let description =
            format!("The package is '{new}' in the new schema and '{old}' in the old schema");
        diff.add(
            "PACKAGE_CHANGED",
            "#/".to_owned(),
            description,
            format!("Keep the package '{old}'"),
        );
    }

    diff.queue_declared_messages(reader.messages(), writer.messages());
    while let Some((reader, writer)) = diff.waiting.pop_front() {
        diff.compare_messages(&reader, &writer);
    }
    diff.found
}

/// The state of a compatibility check between a reader's and a writer's Protobuf schema: the
/// messages left to compare, and the incompatibilities found.
struct Diff {
    direction: Direction,
    found: Vec<Incompatibility>,
    /// Pairs of the reader's and the writer's message.
    waiting: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: HashSet<(String, String)>,
}

impl Diff {
    /// Records an incompatibility, unless `MAX_INCOMPATIBILITIES` have been found already.
    fn add(&mut self, rule: &'static str, path: String, description: String, fix: String) {
        if self.found.len() < MAX_INCOMPATIBILITIES {
            self.found.push(Incompatibility::new(
                Format::Protobuf,
                rule,
                path,
                description,
                fix,
            ));
        }
    }

    /// Records that a Protobuf field breaks the compatibility rule `rule`, with `fix` as advice.
    /// `what` completes a sentence such as `The field 'id' of Order (path '#/Order/1') …`.
    fn add_field(&mut self, rule: &'static str, field: &FieldDescriptor, what: &str, fix: String) {
        let message = field.parent_message();
        let oneof = oneof_of(field)
            .map(|oneof| format!("{}/", oneof.name()))
            .unwrap_or_default();
        let path = format!("{}/{oneof}{}", path_of(message), field.number());
        let description = format!(
            "The field '{}' of {} (path '{path}') {what}",
            field.name(),
            local_name(message)
        );
        self.add(rule, path, description, fix);
    }

    /// Queues a reader's and a writer's message for comparison, unless the pair has been queued
    /// before.
    fn queue(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self
            .seen
            .insert((reader.full_name().to_owned(), writer.full_name().to_owned()))
        {
            self.waiting.push_back((reader, writer));
        }
    }

    /// Pairs the reader's and the writer's Protobuf messages by name, and queues each pair for
    /// comparison. Reports each message that only the writer's schema declares.
    fn queue_declared_messages(
        &mut self,
        readers: impl Iterator<Item = MessageDescriptor>,
        writers: impl Iterator<Item = MessageDescriptor>,
    ) {
        let mut readers: HashMap<_, _> = readers
            .map(|message| (message.name().to_owned(), message))
            .collect();
        let (reading, writing) = self.direction.roles();
        for writer in writers.filter(|message| !message.is_map_entry()) {
            if let Some(reader) = readers.remove(writer.name()) {
                self.queue(reader, writer);
                continue;
            }

            let name = local_name(&writer);
            let path = path_of(&writer);
            let description = format!(
                "The message {name} (path '{path}') of the {writing} schema is missing in the {reading} schema"
            );
            let fix = self.direction.pick(
                "Keep the message, even if nothing uses it",
                "Declare the message in a schema of its own and import that, or use the level BACKWARD",
            );
            self.add("MESSAGE_REMOVED", path, description, fix.to_owned());
        }
    }

    /// Compares the reader's and the writer's version of a message, and records the
    /// incompatibilities.
    fn compare_messages(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for oneof in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            self.compare_oneof(&oneof, writer);
        }

        // A oneof may be removed as a whole, but not in part.
        let names: HashSet<_> = reader
            .oneofs()
            .map(|oneof| oneof.name().to_owned())
            .collect();
        let stays = |oneof: &OneofDescriptor| {
            names.contains(oneof.name())
                || oneof
                    .fields()
                    .any(|field| reader.get_field(field.number()).is_some())
        };
        let (reading, writing) = self.direction.roles();

        for oneof in writer
            .oneofs()
            .filter(|oneof| !oneof.is_synthetic() && stays(oneof))
        {
            for field in oneof
                .fields()
                .filter(|field| reader.get_field(field.number()).is_none())
            {
                let what = format!(
                    "is in a oneof of the {writing} schema and missing in the {reading} schema"
                );
                let fix = self.direction.pick(
                    "Keep it, and mark it as deprecated",
                    "Add it outside of the oneof",
                );
                self.add_field("ONEOF_FIELD_REMOVED", &field, &what, fix.to_owned());
            }
        }

        for field in writer
            .fields()
            .filter(|field| is_required(field) && reader.get_field(field.number()).is_none())
        {
            let what =
                format!("is required in the {writing} schema and missing in the {reading} schema");
            let fix = self.direction.pick("Keep it", "Make it optional");
            self.add_field("REQUIRED_FIELD_REMOVED", &field, &what, fix.to_owned());
        }

        for field in reader.fields() {
            match writer.get_field(field.number()) {
                Some(written) => self.compare_fields(&field, &written),
                None if is_required(&field) => {
                    let what = format!(
                        "is required in the {reading} schema and missing in the {writing} schema"
                    );
                    let fix = self.direction.pick("Make it optional", "Keep it");
                    self.add_field("REQUIRED_FIELD_ADDED", &field, &what, fix.to_owned());
                }
                None => {}
            }
        }
        self.queue_declared_messages(reader.child_messages(), writer.child_messages());
    }

    /// Reports an incompatibility if the writer's message can set several fields at once that the
    /// reader's `oneof` makes mutually exclusive.
    fn compare_oneof(&mut self, oneof: &OneofDescriptor, writer: &MessageDescriptor) {
        let written: Vec<_> = oneof
            .fields()
            .filter_map(|field| writer.get_field(field.number()))
            .collect();
        let outside = written
            .iter()
            .filter(|field| oneof_of(field).is_none())
            .count();
        let oneofs: HashSet<_> = written
            .iter()
            .filter_map(oneof_of)
            .map(|oneof| oneof.name().to_owned())
            .collect();
        if outside + oneofs.len() < 2 {
            return;
        }

        let rule = if outside > 1 {
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
        } else {
            "FIELD_MOVED_TO_EXISTING_ONEOF"
        };
        let path = format!("{}/{}", path_of(oneof.parent_message()), oneof.name());
        let names = written
            .iter()
            .map(|field| format!("'{}'", field.name()))
            .collect::<Vec<_>>()
            .join(", ");
        let (reading, writing) = self.direction.roles();
        let description = format!(
            "The fields {names} share a oneof (path '{path}') in the {reading} schema, \
             and not in the {writing} schema"
        );

        let fix = self.direction.pick(
            "Leave them where they were, and give the oneof new fields",
            "Keep the oneof",
        );
        self.add(rule, path, description, fix.to_owned());
    }

    /// Reports an incompatible change of a field's type or label.
    fn compare_fields(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let rule = match (map_entry_type(reader), map_entry_type(writer)) {
            (Some(reader), Some(writer)) => self
                .compare_kinds(
                    reader.map_entry_key_field().kind(),
                    writer.map_entry_key_field().kind(),
                )
                .or(self.compare_kinds(
                    reader.map_entry_value_field().kind(),
                    writer.map_entry_value_field().kind(),
                )),
            (None, None) => self
                .compare_kinds(reader.kind(), writer.kind())
                .or_else(|| {
                    let is_number =
                        !matches!(reader.kind(), Kind::String | Kind::Bytes | Kind::Message(_));
                    let differ = label_of(reader)
                        .zip(label_of(writer))
                        .is_some_and(|(a, b)| a != b);
                    (is_number && differ).then_some("FIELD_NUMERIC_LABEL_CHANGED")
                }),
            _ => Some("FIELD_KIND_CHANGED"),
        };

        if let Some(rule) = rule {
            let (new, old) = self.direction.pick((reader, writer), (writer, reader));
            let new = type_of(new);
            let old = type_of(old);
            let number = reader.number();
            let fix = format!(
                "Keep '{old}', or reserve the number {number} and give the field a new one"
            );
            self.add_field(
                rule,
                reader,
                &format!("is '{new}' in the new schema and '{old}' in the old schema"),
                fix,
            );
        }
    }

    /// Compares a Protobuf field's type in the reader's and the writer's schema. Returns the name
    /// of the compatibility rule that the change breaks, if any.
    fn compare_kinds(&mut self, reader: Kind, writer: Kind) -> Option<&'static str> {
        match (reader, writer) {
            (Kind::Message(reader), Kind::Message(writer))
                if local_name(&reader) == local_name(&writer) =>
            {
                // An imported message may have changed too.
                self.queue(reader, writer);
                None
            }
            (Kind::Message(_), Kind::Message(_)) => Some("FIELD_NAMED_TYPE_CHANGED"),
            (Kind::Message(_), _) | (_, Kind::Message(_)) => Some("FIELD_KIND_CHANGED"),
            (reader, writer) => (wire_compatible_kind(reader) != wire_compatible_kind(writer))
                .then_some("FIELD_SCALAR_KIND_CHANGED"),
        }
    }
}

/// Maps a scalar type to one representative of the types that are compatible with it on the wire,
/// such as `int64` for `int32` and `bool`.
fn wire_compatible_kind(kind: Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        kind => kind,
    }
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

/// Returns the `oneof` that contains the field, ignoring the synthetic one of a proto3 `optional`
/// field.
fn oneof_of(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|oneof| !oneof.is_synthetic())
}

/// Returns the key-value message type that Protobuf generates for a map field, or `None` for other
/// fields.
fn map_entry_type(field: &FieldDescriptor) -> Option<MessageDescriptor> {
    field
        .kind()
        .as_message()
        .filter(|message| message.is_map_entry())
        .cloned()
}

/// Returns the field's label in `.proto` syntax: `repeated`, `required` or `optional`. Returns
/// `None` if it is declared without one.
fn label_of(field: &FieldDescriptor) -> Option<&'static str> {
    let is_plain = super::similar_names::has_implicit_presence_marker(field)
        || field.parent_file().syntax() == Syntax::Proto3
            && !field.field_descriptor_proto().proto3_optional();
    match field.cardinality() {
        Cardinality::Repeated => Some("repeated"),
        Cardinality::Required => Some("required"),
        Cardinality::Optional => (!is_plain && oneof_of(field).is_none()).then_some("optional"),
    }
}

/// Formats a field's type for an error message, with its label or as `map<K, V>`.
fn type_of(field: &FieldDescriptor) -> String {
    match (map_entry_type(field), label_of(field)) {
        (Some(entry), _) => {
            format!(
                "map<{:?}, {:?}>",
                entry.map_entry_key_field().kind(),
                entry.map_entry_value_field().kind()
            )
        }
        (None, Some(label)) => format!("{label} {:?}", field.kind()),
        (None, None) => format!("{:?}", field.kind()),
    }
}

/// Returns a message's full name without the package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// Returns a message's path for incompatibility reports, such as `#/Order/Item`.
fn path_of(message: &MessageDescriptor) -> String {
    format!("#/{}", local_name(message).replace('.', "/"))
}
