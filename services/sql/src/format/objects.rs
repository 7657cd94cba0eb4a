//! Preserves the original JSON of the objects in an undeclared topic's records.
//!
//! An object's struct type has the fields of all records, so it cannot tell which fields one record
//! had, or how a number was written. If a query uses a whole object, its JSON is therefore appended
//! to the struct as an extra value. That JSON lists the fields in the type's order, so that equal
//! objects have the same text.

use ottla_formats::json::{Json, Reader};

use crate::catalog::{Role, Source};
use crate::values::postgres::json_text;
use crate::{Type, Value};

/// The struct columns whose original JSON is kept beside the decoded value, because the query uses
/// the whole object. Decoding alone loses which fields were present. Each entry is a column's
/// position, name and type.
#[derive(Debug, Default)]
pub(crate) struct ObjectColumns(Vec<(usize, String, Type)>);

impl ObjectColumns {
    /// Finds the columns whose original JSON must be kept: those that hold objects from a plain
    /// JSON record value. `columns` lists the whole row, with struct fields named as in the query.
    /// Only columns that the query reads, as flagged in `used`, are chosen.
    pub(crate) fn new(source: &Source, columns: Vec<(String, Type)>, used: &[bool]) -> Self {
        let is_plain_json = source
            .observed
            .as_ref()
            .is_some_and(|observed| observed.value.is_plain_json());
        let has_objects = |(position, (_, ty)): &(usize, (String, Type))| {
            let is_of_value = source
                .columns
                .get(*position)
                .is_some_and(|column| column.role == Role::Value);
            is_plain_json && is_of_value && used[*position] && ty.contains_struct()
        };
        let columns = columns.into_iter().enumerate().filter(has_objects);
        Self(
            columns
                .map(|(position, (_, ty))| (position, source.columns[position].name.clone(), ty))
                .collect(),
        )
    }

    /// Attaches the original JSON from the record `bytes` to the struct columns of `row`. A struct
    /// alone cannot tell which fields the record had. Returns `None` if no column needs its JSON,
    /// or `bytes` is not a JSON object.
    pub(crate) fn attach_original_json(
        &self,
        bytes: Option<&[u8]>,
        row: &mut [Value],
    ) -> Option<()> {
        if self.0.is_empty() {
            return None;
        }

        let mut reader = Reader::of_record(bytes?);
        reader.begin_object().ok()?;
        while let Some(key) = reader.next_key().ok()? {
            match find(&self.0, |(_, name, _)| name, &key).map(|at| &self.0[at]) {
                Some((position, _, ty)) => {
                    attach_json(&Json::read(&mut reader).ok()?, &mut row[*position], ty);
                }
                None => reader.skip().ok()?,
            }
        }
        Some(())
    }
}

/// Finds the field for a JSON key, by its exact name or else by its name in upper case.
fn find<T>(fields: &[T], name: impl Fn(&T) -> &String, key: &str) -> Option<usize> {
    let position = |key: &str| fields.iter().position(|field| name(field) == key);
    position(key).or_else(|| position(&key.to_uppercase()))
}

/// Keeps the source JSON with a decoded `value`, by appending each object's text to the
/// corresponding struct as a hidden field. Returns `json` as text.
fn attach_json(json: &Json, value: &mut Value, ty: &Type) -> String {
    match (json, value, ty) {
        (Json::Array(elements), Value::Array(values), Type::Array(ty))
            if elements.len() == values.len() =>
        {
            let texts: Vec<_> = elements
                .iter()
                .zip(values)
                .map(|(json, value)| attach_json(json, value, ty))
                .collect();
            format!("[{}]", texts.join(", "))
        }
        (Json::Object(members), Value::Struct(values), Type::Struct(fields)) => {
            let mut texts = Vec::new();
            for (key, json) in members {
                let position = find(fields, |(name, _)| name, key);
                let (name, text) = match position {
                    Some(at) => (
                        &fields[at].0,
                        attach_json(json, &mut values[at], &fields[at].1),
                    ),
                    None => (key, json_text(json)),
                };
                texts.push((
                    position.unwrap_or(usize::MAX),
                    format!("{}: {text}", Json::String(name.clone())),
                ));
            }

            texts.sort();
            let text = format!(
                "{{{}}}",
                Vec::from_iter(texts.into_iter().map(|(_, text)| text)).join(", ")
            );
            values.truncate(fields.len());
            values.push(text.as_str().into());
            text
        }
        _ => json_text(json),
    }
}
