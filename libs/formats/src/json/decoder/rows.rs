//! [`RowDecoder`]: the same rows as from a [`Decoder`], several times as fast.
//!
//! The records of a topic mostly have the same members in the same order, and short strings
//! repeat. So it compares the text before each value with that of the last record, and shares the
//! strings. An unusual value goes to the [`Decoder`], and an unusual record back to the caller.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use foldhash::fast::FixedState;

use super::{DOUBLE_DIGITS, Decoder, Node, ValueDecoder};
use crate::budget::Budget;
use crate::json::{Reader, plain};
use crate::{Type, Value};

/// A record of at most this size cannot reach the limit on its values.
const RECORD_BYTES_MAX: usize = 1 << 20;
const SHARED_STRINGS: usize = 1_024;
/// Longer strings seldom repeat.
const SHARED_STRING_BYTES_MAX: usize = 32;

/// Decodes JSON objects into one row, which the caller uses again for each record.
#[derive(Debug)]
pub struct RowDecoder<'a> {
    root: &'a Node,
    /// The members of the last record, in their order.
    members: Vec<Member>,
    /// The count of records so far.
    records: u64,
    /// For each field, the number of the last record that had it.
    filled_by: Vec<u64>,
    /// Recent strings, each at the place of its hash.
    strings: Vec<Option<Arc<str>>>,
}

#[derive(Debug)]
struct Member {
    /// All text between the value before and its own, such as `, "city": `.
    text: Vec<u8>,
    /// The position of its field, if that is read.
    field: Option<usize>,
}

impl<'a> RowDecoder<'a> {
    /// Returns `None` unless the decoder's schema is a struct.
    pub fn new(decoder: &'a Decoder) -> Option<Self> {
        let root = &decoder.root;
        if root.schema.kind() != Type::Struct {
            return None;
        }
        Some(Self {
            root,
            members: Vec::new(),
            records: 0,
            filled_by: vec![0; root.children.len()],
            strings: vec![None; SHARED_STRINGS],
        })
    }

    /// Writes the fields that are read into `row`, which has a place for each field of the schema.
    /// Returns `None` for a record with an error, a misfit or a doubt, and for some rare others.
    pub fn fill(&mut self, record: &[u8], row: &mut [Value]) -> Option<()> {
        if record.len() > RECORD_BYTES_MAX {
            return None;
        }

        self.records += 1;
        let mut rest = record;
        for index in 0.. {
            let after_name = self
                .members
                .get(index)
                .and_then(|member| rest.strip_prefix(&member.text[..]));
            rest = match after_name {
                Some(value) => value,
                None if index > 0 && is_end(rest) => break,
                None => self.learn_member(index, rest)?,
            };

            let Some(position) = self.members[index].field else {
                rest = plain::skip(rest, 0).or_else(|| skip_unusual(rest))?;
                continue;
            };

            // Which of two members counts depends on their spelling.
            if self.filled_by[position] == self.records {
                return None;
            }
            self.filled_by[position] = self.records;
            rest = self.read_value(&self.root.children[position], rest, &mut row[position])?;
        }

        for (_, position) in &self.root.wanted {
            if self.filled_by[*position] != self.records {
                row[*position] = Value::Null;
            }
        }
        Some(())
    }

    /// Reads `text` up to the value of the member at `index`, and expects it there from now on.
    #[cold]
    fn learn_member<'r>(&mut self, index: usize, text: &'r [u8]) -> Option<&'r [u8]> {
        let mut json = Reader::within_record(text);
        if index == 0 {
            json.begin_object().ok()?;
        }

        let name = json.next_key_bytes().ok()??;
        json.peek().ok()?;
        // Connect's envelope begins so, and the caller reads that by its schema.
        if index == 0 && matches!(&*name, b"schema" | b"payload") {
            return None;
        }

        let field = match self.root.find(&name) {
            (None, None) if !self.root.is_complete => None,
            (Some(same), None) => Some(same),
            (None, Some(folded)) if !self.root.exact.contains(&folded) => Some(folded),
            _ => return None,
        };
        let member = Member {
            text: text[..text.len() - json.rest().len()].to_vec(),
            field,
        };
        match self.members.get_mut(index) {
            Some(earlier) => *earlier = member,
            None => self.members.push(member),
        }
        Some(json.rest())
    }

    /// Reads the value at the start of `text` into `place`.
    #[inline]
    fn read_value<'r>(
        &mut self,
        node: &Node,
        text: &'r [u8],
        place: &mut Value,
    ) -> Option<&'r [u8]> {
        match node.schema.kind() {
            Type::String if let Some((bytes, rest)) = plain::string(text) => {
                *place = Value::String(self.shared_string(bytes)?);
                Some(rest)
            }
            Type::Float64
                if let Some((number, rest)) = plain::number(text)
                    && text.len() - rest.len() <= DOUBLE_DIGITS =>
            {
                *place = Value::Float64(number.to_double());
                Some(rest)
            }
            Type::Int32 | Type::Int64
                if let Some((number, rest)) = plain::number(text)
                    && let Some(integer) = number.to_integer() =>
            {
                *place = node.schema.integer(integer)?;
                Some(rest)
            }
            _ => read_unusual(node, text, place),
        }
    }

    /// Returns `bytes` as a string, unless they are not UTF-8.
    fn shared_string(&mut self, bytes: &[u8]) -> Option<Arc<str>> {
        if bytes.len() > SHARED_STRING_BYTES_MAX {
            return Some(str::from_utf8(bytes).ok()?.into());
        }
        let place =
            &mut self.strings[FixedState::default().hash_one(bytes) as usize % SHARED_STRINGS];
        if place.as_ref().is_none_or(|known| known.as_bytes() != bytes) {
            *place = Some(str::from_utf8(bytes).ok()?.into());
        }
        place.clone()
    }
}

/// Tells whether `text` ends the record's object, and the record.
fn is_end(text: &[u8]) -> bool {
    if text == b"}" {
        return true;
    }
    let mut json = Reader::within_record(text);
    matches!(json.next_key_bytes(), Ok(None)) && json.at_end()
}

/// Skips the value at the start of `text`, whatever its form.
#[inline(never)]
fn skip_unusual(text: &[u8]) -> Option<&[u8]> {
    let mut json = Reader::within_record(text);
    json.skip().ok()?;
    Some(json.rest())
}

/// Reads the value at the start of `text` into `place`, whatever its form. A lenient decoder
/// doubts every value that it does not take as it is, so its rules serve for a strict one too.
#[inline(never)]
fn read_unusual<'r>(node: &Node, text: &'r [u8], place: &mut Value) -> Option<&'r [u8]> {
    let mut decoder = ValueDecoder {
        json: Reader::within_record(text),
        lenient: true,
        misfits: &mut 0,
        has_doubt: &mut false,
        budget: Budget::new(text.len()),
    };
    *place = decoder.value(node).ok()?;
    if *decoder.has_doubt {
        None
    } else {
        Some(decoder.json.rest())
    }
}
