//! Notices keys that cannot equal a table's earlier ones, because their fields or types differ.

use std::collections::BTreeMap;

use ottla_formats::json::Json;
use serde::{Deserialize, Serialize};

/// The most fields that are remembered. Keys with more use data as names.
const FIELDS_MAX: usize = 200;

/// The JSON types and fields seen so far in the record keys of a lake table. They are tracked to
/// detect a change in the keys' structure.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeyShape {
    root: Part,
    /// The name that is part of a key's id, from the first key on.
    type_name: Option<String>,
    fields: usize,
    pub(crate) has_changed: bool,
}

/// The JSON shape observed so far of the record keys, or of one field nested in them: its type, its
/// own fields, and whether it was ever missing.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Part {
    /// The first letter of its JSON type, once it has had a value.
    kind: Option<char>,
    /// Some key did not have the field, not even as null.
    was_missing: bool,
    fields: BTreeMap<String, Part>,
}

impl KeyShape {
    /// Notes whether a record key's type name or structure differs from that of earlier keys. Set
    /// `has_zeros` for Protobuf keys, in which a default value such as `0` counts as an absent
    /// field.
    pub(super) fn observe(&mut self, type_name: &str, key: &Json, has_zeros: bool) {
        self.has_changed = self.has_changed
            || self
                .type_name
                .get_or_insert_with(|| type_name.to_owned())
                .as_str()
                != type_name
            || !self.root.check_and_learn(key, has_zeros, &mut self.fields);
    }
}

impl Part {
    /// Returns whether `value`, a record key or a part of one, has the same JSON type and fields as
    /// in earlier keys. Remembers its structure for later calls. A field that has only ever been
    /// null may be absent. With `has_zeros`, a Protobuf default such as `0` counts as null until
    /// the field's type is known. `count` is the whole key's number of tracked fields, which is
    /// capped.
    fn check_and_learn(&mut self, value: &Json, has_zeros: bool, count: &mut usize) -> bool {
        let is_first = self.kind.is_none();
        let kind = match value {
            _ if is_first && super::keys::is_absent(value, has_zeros) => return true,
            Json::Null => return true,
            Json::Bool(_) => 'b',
            Json::Number(_) => 'n',
            Json::String(_) => 's',
            Json::Array(_) => 'a',
            Json::Object(_) => 'o',
        };
        if self.was_missing || *self.kind.get_or_insert(kind) != kind {
            return false;
        }

        let Json::Object(values) = value else {
            return true;
        };
        for name in values.keys() {
            if *count < FIELDS_MAX && !self.fields.contains_key(name) {
                self.fields.insert(
                    name.clone(),
                    Self {
                        was_missing: !is_first,
                        ..Self::default()
                    },
                );
                *count += 1;
            }
        }

        self.fields
            .iter_mut()
            .all(|(name, field)| match values.get(name) {
                Some(value) => field.check_and_learn(value, has_zeros, count),
                None => {
                    field.was_missing = true;
                    field.kind.is_none()
                }
            })
    }
}
