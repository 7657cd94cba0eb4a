//! Avro's JSON encoding, which console tools read and print, and the JSON of defaults.

use std::borrow::Cow;

use super::binary::{Input, write_bytes, write_count, write_items};
use super::shown::{rank, to_avro};
use super::{is_null, is_raw_bytes, without_length};
use crate::budget::Budget;
use crate::codec::{check_depth, fields};
use crate::json::mapping::type_mismatch;
use crate::json::{Json, Object, Writer};
use crate::parsed::avro::{AvroSchema, Field, Kind, NodeId};
use crate::{DataError, java, varint};

/// Decodes a binary Avro payload with its schema, and returns it as JSON text.
pub(in crate::codec) fn to_json(avro: &AvroSchema, payload: &[u8]) -> Result<String, DataError> {
    let mut printing = JsonPrinter {
        avro,
        input: Input::from_payload(avro, payload),
        out: Writer::text(),
    };
    printing.value(avro.root(), 0)?;
    Ok(printing.out.finish())
}

/// Converts JSON to binary Avro, appending it to `out`. The input uses Avro's standard JSON
/// encoding or, with `is_shown`, the display form, which has readable logical types and untagged
/// unions.
pub(in crate::codec) fn from_json(
    avro: &AvroSchema,
    json: &Json,
    is_shown: bool,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    let mut datum = Vec::new();
    BinaryEncoder {
        avro,
        budget: Budget::for_schema(),
        is_default: false,
        is_shown,
    }
    .value(&mut datum, avro.root(), json, 0)?;
    out.extend_from_slice(if is_raw_bytes(avro) {
        without_length(&datum)?
    } else {
        &datum
    });
    Ok(())
}

/// Encodes a field's JSON default value as binary Avro. Unlike in Avro's JSON encoding, a default
/// for a union is not wrapped in its member's type name.
pub(super) fn write_default(
    avro: &AvroSchema,
    id: NodeId,
    json: &Json,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    BinaryEncoder {
        avro,
        budget: Budget::for_schema(),
        is_default: true,
        is_shown: false,
    }
    .value(out, id, json, 0)
}

/// Encodes bytes as Avro's JSON does: each byte becomes the character with its code point.
pub(super) fn bytes_text(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// The state of a conversion from binary Avro to JSON.
struct JsonPrinter<'a> {
    avro: &'a AvroSchema,
    input: Input<'a>,
    out: Writer,
}

impl JsonPrinter<'_> {
    /// Reads one binary value of the type `id`, and prints it in Avro's JSON encoding.
    fn value(&mut self, id: NodeId, depth: usize) -> Result<(), DataError> {
        let avro = self.avro;
        let input = &mut self.input;
        let out = &mut self.out;
        check_depth(depth)?;
        input.budget.spend(1)?;

        let mut left = 0;
        match &avro[id].kind {
            Kind::Null => out.null(),
            Kind::Boolean => out.boolean(input.boolean()?),
            Kind::Int => out.integer(input.int()?.into()),
            Kind::Long => out.integer(input.long()?),
            Kind::Float => out.float(f32::from_le_bytes(input.array()?)),
            Kind::Double => out.double(f64::from_le_bytes(input.array()?)),
            Kind::Bytes => out.string(&bytes_text(input.bytes()?)),
            Kind::Fixed { size, .. } => out.string(&bytes_text(input.take(*size)?)),
            Kind::String => out.string(input.string()?),
            Kind::Enum { symbols, .. } => out.string(input.symbol(symbols)?),
            Kind::Union(members) => match members[input.member(members)?] {
                member if is_null(avro, member) => out.null(),
                member => self.object([(avro[member].branch_name(), member)], depth)?,
            },
            Kind::Record { fields, .. } => {
                self.object(
                    fields.iter().map(|field| (&*field.name, field.schema)),
                    depth + 1,
                )?;
            }
            Kind::Array(element) => {
                out.begin_array();
                while self.input.has_item(&mut left)? {
                    self.value(*element, depth + 1)?;
                }
                self.out.end_array();
            }
            Kind::Map(values) => {
                out.begin_object();
                while self.input.has_item(&mut left)? {
                    self.out.key(self.input.string()?);
                    self.value(*values, depth + 1)?;
                }
                self.out.end_object();
            }
        }
        Ok(())
    }

    /// Reads a value for each name and type in `fields`, and prints them as one JSON object.
    fn object<'n>(
        &mut self,
        fields: impl IntoIterator<Item = (&'n str, NodeId)>,
        depth: usize,
    ) -> Result<(), DataError> {
        self.out.begin_object();
        for (name, id) in fields {
            self.input.budget.spend_text(name)?;
            self.out.key(name);
            self.value(id, depth).map_err(|error| error.within(name))?;
        }
        self.out.end_object();
        Ok(())
    }
}

/// The state of a conversion from JSON to binary Avro.
struct BinaryEncoder<'a> {
    avro: &'a AvroSchema,
    /// Limits the expansion of defaults, which can hold records that have defaults again.
    budget: Budget,
    is_default: bool,
    /// Whether values are in the form shown to users, with logical types, and not in Avro's JSON.
    is_shown: bool,
}

impl BinaryEncoder<'_> {
    /// Encodes `json` as a binary Avro value of the type `id`, appending it to `out`.
    fn value(
        &mut self,
        out: &mut Vec<u8>,
        id: NodeId,
        json: &Json,
        depth: usize,
    ) -> Result<(), DataError> {
        check_depth(depth)?;
        if self.is_default {
            self.budget.spend_text(json.as_str().unwrap_or_default())?;
        }

        let node = &self.avro[id];
        match (&node.kind, json) {
            (Kind::Union(members), _) if self.is_default => {
                self.write_default_union(out, members, json, depth)
            }
            (Kind::Union(members), _) if self.is_shown => {
                self.write_untagged_union(out, members, json, depth)
            }
            (Kind::Union(members), _) => self.write_tagged_union(out, members, json, depth),
            (Kind::Record { name, fields, .. }, Json::Object(object)) => {
                self.record(out, &name.full, fields, object, depth + 1)
            }
            (Kind::Array(element), Json::Array(items)) => {
                write_items(out, items.iter(), |out, item| {
                    self.value(out, *element, item, depth + 1)
                })
            }
            (Kind::Map(values), Json::Object(entries)) => {
                write_items(out, entries.iter(), |out, (key, value)| {
                    write_bytes(out, key.as_bytes());
                    self.value(out, *values, value, depth + 1)
                })
            }
            (kind, _) => {
                let turned = if self.is_shown && !self.is_default {
                    to_avro(node, json)
                        .map_err(|expected| type_mismatch(&expected, describe_value(json)))?
                } else {
                    Cow::Borrowed(json)
                };
                write_scalar(out, kind, &turned).ok_or_else(|| {
                    type_mismatch(
                        &describe_expected(kind, node.branch_name()),
                        describe_value(json),
                    )
                })
            }
        }
    }

    /// Encodes a JSON object as the Avro record `name`, using the defaults of missing fields. Fails
    /// on an unknown field, or on a missing one without a default.
    fn record(
        &mut self,
        out: &mut Vec<u8>,
        name: &str,
        fields: &[Field],
        object: &Object,
        depth: usize,
    ) -> Result<(), DataError> {
        let given = fields
            .iter()
            .filter(|field| object.contains_key(&field.name))
            .count();
        if given < object.len() && !self.is_default {
            let unknown = object
                .keys()
                .find(|key| fields.iter().all(|field| field.name != **key));
            return Err(fields::unknown_field_error(
                name,
                unknown.map_or("", |key| key),
            ));
        }

        let was_default = self.is_default;
        for field in fields {
            let json = object.get(&field.name);
            self.is_default = was_default || json.is_none();
            let json = json
                .or(field.default.as_ref())
                .ok_or_else(|| DataError::new("it is missing, and has no default"));
            json.and_then(|json| self.value(out, field.schema, json, depth))
                .map_err(|error| error.within(&field.name))?;
        }
        self.is_default = was_default;
        Ok(())
    }

    /// Writes a default value as the first member of the union that accepts it.
    fn write_default_union(
        &mut self,
        out: &mut Vec<u8>,
        members: &[NodeId],
        json: &Json,
        depth: usize,
    ) -> Result<(), DataError> {
        let start = out.len();
        for (index, member) in members.iter().enumerate() {
            write_count(out, index);
            if self.value(out, *member, json, depth).is_ok() {
                return Ok(());
            }
            out.truncate(start);
            self.budget.spend(1)?;
        }
        Err(DataError::new("its default fits no member of the union"))
    }

    /// Encodes a JSON value that does not name its union member, as the member that fits best. The
    /// form `{"member name": value}` is required if no member fits, or if an object fits several.
    fn write_untagged_union(
        &mut self,
        out: &mut Vec<u8>,
        members: &[NodeId],
        json: &Json,
        depth: usize,
    ) -> Result<(), DataError> {
        // Nearly every union is an optional value, which needs no trial of each member.
        if let [first, second] = *members
            && is_null(self.avro, first) != is_null(self.avro, second)
        {
            let index = usize::from(is_null(self.avro, second) == json.is_null());
            let start = out.len();
            write_count(out, index);
            return self
                .value(out, members[index], json, depth)
                .or_else(|error| {
                    out.truncate(start);
                    self.is_default = false;
                    self.budget.spend(1)?;
                    self.write_tagged_union(out, members, json, depth)
                        .map_err(|_| error)
                });
        }

        let mut fitting = Vec::new();
        let mut failure = None;
        for (index, member) in members.iter().enumerate() {
            let mut bytes = Vec::new();
            write_count(&mut bytes, index);
            match self.value(&mut bytes, *member, json, depth) {
                Ok(()) => fitting.push((rank(&self.avro[*member], json), bytes)),
                Err(error) => failure = failure.or((!is_null(self.avro, *member)).then_some(error)),
            }
            self.is_default = false;
            self.budget.spend(1)?;
        }

        // Two records with the same fields, as Created and Cancelled, differ only by their names.
        if fitting.len() > 1 && json.as_object().is_some() {
            return self.write_tagged_union(out, members, json, depth);
        }

        let Some((_, bytes)) = fitting.into_iter().min_by_key(|candidate| candidate.0) else {
            return self
                .write_tagged_union(out, members, json, depth)
                .map_err(|error| failure.unwrap_or(error));
        };
        out.extend(bytes);
        Ok(())
    }

    /// Writes a union value given as `null` or as `{"member name": value}`.
    fn write_tagged_union(
        &mut self,
        out: &mut Vec<u8>,
        members: &[NodeId],
        json: &Json,
        depth: usize,
    ) -> Result<(), DataError> {
        let named = match json {
            Json::Null => Some(("null", json)),
            Json::Object(object) if object.len() == 1 => {
                object.first().map(|(name, json)| (name.as_str(), json))
            }
            _ => None,
        };
        let names = members
            .iter()
            .map(|member| self.avro[*member].branch_name());

        let Some((index, json)) = named.and_then(|(name, json)| {
            Some((names.clone().position(|candidate| candidate == name)?, json))
        }) else {
            let forms: Vec<_> = names
                .map(|name| {
                    if name == "null" {
                        name.into()
                    } else {
                        format!("{{\"{name}\": …}}")
                    }
                })
                .collect();
            return Err(DataError::new(format_args!(
                "a union is written as {}, not as {}",
                forms.join(" or "),
                describe_value(json)
            )));
        };
        write_count(out, index);
        self.value(out, members[index], json, depth)
    }
}

/// Writes JSON as a primitive, enum or fixed value. Returns `None` if it does not fit the type.
fn write_scalar(out: &mut Vec<u8>, kind: &Kind, json: &Json) -> Option<()> {
    let not_finite = || java::parse_double(json.as_str()?).filter(|number| !number.is_finite());
    let bytes = || {
        json.as_str()?
            .chars()
            .map(|character| u8::try_from(character).ok())
            .collect::<Option<Vec<_>>>()
    };
    let whole = || {
        json.as_i64()
            .or_else(|| crate::decimal::to_i64(&json.as_number()?.to_decimal()?))
    };

    match kind {
        Kind::Null if json.is_null() => {}
        Kind::Boolean => out.push(json.as_bool()?.into()),
        Kind::Int => varint::write_signed(out, i32::try_from(whole()?).ok()?.into()),
        Kind::Long => varint::write_signed(out, whole()?),
        Kind::Float => {
            let number = json
                .as_number()
                .and_then(|number| number.as_str().parse().ok());
            out.extend(number.or_else(|| Some(not_finite()? as f32))?.to_le_bytes());
        }
        Kind::Double => out.extend(json.as_f64().or_else(not_finite)?.to_le_bytes()),
        Kind::Bytes => write_bytes(out, &bytes()?),
        Kind::Fixed { size, .. } => out.extend(bytes().filter(|bytes| bytes.len() == *size)?),
        Kind::String => write_bytes(out, json.as_str()?.as_bytes()),
        Kind::Enum { symbols, .. } => {
            write_count(
                out,
                symbols
                    .iter()
                    .position(|symbol| Some(&**symbol) == json.as_str())?,
            );
        }
        _ => return None,
    }
    Some(())
}

/// Describes the values that a type accepts, for an error message.
fn describe_expected(kind: &Kind, name: &str) -> String {
    match kind {
        Kind::Enum { symbols, .. } => {
            format!("one of {}", crate::parsed::shortened(symbols.join(", ")))
        }
        Kind::Fixed { size, .. } => format!("{size} bytes, as characters up to \\u00ff"),
        Kind::Bytes => "bytes, as characters up to \\u00ff".into(),
        _ => name.into(),
    }
}

/// Describes a JSON value briefly, for an error message.
fn describe_value(json: &Json) -> String {
    match json {
        Json::String(text) => java::quoted(text),
        Json::Array(_) | Json::Object(_) => json.token().to_string(),
        _ => json.to_string(),
    }
}
