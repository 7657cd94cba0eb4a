//! Preserves the original JSON of the objects in an undeclared topic's records.
//!
//! An object's struct type has the fields of all records, so it cannot tell which fields one record
//! had, or how a number was written. If a query uses a whole object, its JSON is therefore appended
//! to the struct as an extra value. That JSON lists the fields in the type's order, so that equal
//! objects have the same text.

use ottla_schema::json::{Json, Reader};

use crate::catalog::{Role, Source};
use crate::values::postgres::json_text;
use crate::{Type, Value};

/// The columns whose decoded structs must also carry their original JSON text. Each entry has the
/// column's position in the row, its name and its type.
#[derive(Debug, Default)]
pub(crate) struct ObjectColumns(Vec<(usize, String, Type)>);

impl ObjectColumns {
    /// Selects the columns that hold JSON objects from a plain JSON record value and that the query
    /// reads. `columns` lists all columns of the row, with their fields named as in the query.
    /// `used` says which of them the query reads.
    pub(crate) fn new(source: &Source, columns: Vec<(String, Type)>, used: &[bool]) -> Self {
        let is_plain_json = source.observed.as_ref().is_some_and(|observed| observed.value.is_plain_json());
        let has_objects = |(position, (_, ty)): &(usize, (String, Type))| {
            let is_of_value = source.columns.get(*position).is_some_and(|column| column.role == Role::Value);
            is_plain_json && is_of_value && used[*position] && ty.has_objects()
        };
        let columns = columns.into_iter().enumerate().filter(has_objects);
        Self(
            columns
                .map(|(position, (_, ty))| (position, source.columns[position].name.clone(), ty))
                .collect(),
        )
    }

    /// Attaches to each struct column of `row` the JSON object that it was decoded from, which is
    /// read again from `bytes`. Returns `None` if there are no such columns, or `bytes` is not a
    /// JSON object.
    pub(crate) fn add_json(&self, bytes: Option<&[u8]>, row: &mut [Value]) -> Option<()> {
        let mut reader = Reader::of_record(bytes.filter(|_| !self.0.is_empty())?);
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

/// Gives each struct in `value` an extra last field with the text of the JSON object that it was
/// decoded from. Returns the text of the whole `json`.
fn attach_json(json: &Json, value: &mut Value, ty: &Type) -> String {
    match (json, value, ty) {
        (Json::Array(elements), Value::Array(values), Type::Array(ty)) if elements.len() == values.len() => {
            let texts: Vec<_> =
                elements.iter().zip(values).map(|(json, value)| attach_json(json, value, ty)).collect();
            format!("[{}]", texts.join(", "))
        }
        (Json::Object(members), Value::Struct(values), Type::Struct(fields)) => {
            let mut texts = Vec::new();
            for (key, json) in members {
                let position = find(fields, |(name, _)| name, key);
                let (name, text) = match position {
                    Some(at) => (&fields[at].0, attach_json(json, &mut values[at], &fields[at].1)),
                    None => (key, json_text(json)),
                };
                texts.push((
                    position.unwrap_or(usize::MAX),
                    format!("{}: {text}", Json::String(name.clone())),
                ));
            }
            texts.sort();
            let text = format!("{{{}}}", Vec::from_iter(texts.into_iter().map(|(_, text)| text)).join(", "));
            values.truncate(fields.len());
            values.push(text.as_str().into());
            text
        }
        _ => json_text(json),
    }
}
