//! [`Key`] and [`Row`] between processors, and their bytes in stores and internal topics.
//!
//! Both begin with [`VERSION`]. Then each value is a tag and its content. The bytes of integers,
//! times and strings sort as their values do, so a range of keys is a range of a store.

use bytes::{Buf as _, Bytes};
use ottla_client::partitioner::murmur2;
use ottla_formats::decimal;
use ottla_streams::{ErrorKind, Result, Serde, not_null};

use crate::Value;
use crate::format::PayloadWriter;

const VERSION: u8 = 1;
/// The nesting limit. No type is this deep, so deeper data was not written by a query.
const DEPTH_MAX: usize = 4 * crate::syntax::MAX_DEPTH;

/// Ends a string, or the values of an array, a map or a struct.
const END: u8 = 0;
const NULL: u8 = 1;
const FALSE: u8 = 2;
const TRUE: u8 = 3;
const DOUBLE: u8 = 4;
const STRING: u8 = 5;
const BYTES: u8 = 6;
const DECIMAL: u8 = 7;
const ARRAY: u8 = 8;
const MAP: u8 = 9;
const STRUCT: u8 = 10;
/// The bounds of a window follow, at the end of a key.
const WINDOW: u8 = 11;
/// Each type of integers has [`LENGTHS`] tags from here on, which hold the sign and the length.
const INTEGERS: u8 = 16;
const LENGTHS: u8 = 18;
/// Follows a zero byte that is part of a string. No tag has this value.
const ESCAPE: u8 = 0xff;

/// A record's key inside a query's topology: its column values, which are empty for a null key, and
/// its window.
#[derive(Clone, Debug, Default)]
pub(crate) struct Key {
    pub values: Vec<Value>,
    /// The start and end of the key's window.
    pub window: Option<(i64, i64)>,
    /// The hash of its bytes in a source's format, if it is to meet that source's keys.
    pub route: Option<u32>,
}

/// A row's column values, or `None` for a record whose value is null.
#[derive(Clone, Debug, Default)]
pub(crate) struct Row(pub Option<Vec<Value>>);

impl Key {
    /// Creates a key from its column values, without a window.
    pub(crate) fn of(values: Vec<Value>) -> Self {
        Self {
            values,
            window: None,
            route: None,
        }
    }

    /// Attaches the hash that decides this key's partition: murmur2 of the bytes that `writer`
    /// serialises it to. The key is thus co-partitioned with topics that use that key format.
    /// Without a `writer`, no hash is attached.
    pub(super) fn with_partition_hash(self, writer: Option<&PayloadWriter>) -> Self {
        let mut bytes = Vec::new();
        let is_written =
            writer.is_some_and(|writer| writer.write(&self.values, &mut bytes) == Ok(true));
        Self {
            route: is_written.then(|| (murmur2(&bytes) & i32::MAX).cast_unsigned()),
            ..self
        }
    }
}

impl Row {
    pub(crate) const NULL: Self = Self(None);

    /// Creates a row with these column values, as opposed to a null row.
    pub(crate) fn of(values: Vec<Value>) -> Self {
        Self(Some(values))
    }

    /// Returns the row's values, padded with NULL or cut to `width`. A stored row may have fewer
    /// columns if an earlier version of the query wrote it.
    pub(crate) fn padded(self, width: usize) -> Vec<Value> {
        let mut values = self.0.unwrap_or_default();
        values.resize_with(width, Value::default);
        values
    }
}

impl Serde for Key {
    fn serialize(&self) -> Result<Option<Bytes>> {
        serialized(self)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        if self.is_null() {
            return Ok(false);
        }
        bytes.push(VERSION);
        self.values.iter().for_each(|value| put(bytes, value));
        if let Some((start, end)) = self.window {
            bytes.push(WINDOW);
            bytes.extend([start, end].into_iter().flat_map(i64::to_be_bytes));
        }
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let Some(bytes) = bytes else {
            return Ok(Self::default());
        };
        let mut input = Input::new(bytes)?;
        let mut key = Self::of(input.values_until(Some(&WINDOW)).ok_or_else(malformed)?);
        if input.take::<1>().is_some() {
            let mut bound = || input.take().map(i64::from_be_bytes).ok_or_else(malformed);
            key.window = Some((bound()?, bound()?));
        }
        Ok(key)
    }

    fn is_null(&self) -> bool {
        self.values.is_empty()
    }

    fn partition_number(&self) -> Option<u32> {
        self.route
    }
}

impl Serde for Row {
    fn serialize(&self) -> Result<Option<Bytes>> {
        serialized(self)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        let Some(values) = &self.0 else {
            return Ok(false);
        };
        bytes.push(VERSION);
        values.iter().for_each(|value| put(bytes, value));
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        if bytes.is_none() {
            return Ok(Self::NULL);
        }
        Input::new(not_null(bytes)?)?
            .values_until(None)
            .map(Self::of)
            .ok_or_else(malformed)
    }

    fn is_null(&self) -> bool {
        self.0.is_none()
    }
}

/// Serialises `value` into a new buffer. Returns `None` if it serialises as null.
fn serialized(value: &impl Serde) -> Result<Option<Bytes>> {
    let mut bytes = Vec::with_capacity(32);
    Ok(value.serialize_into(&mut bytes)?.then(|| bytes.into()))
}

/// Appends `values`, without a version.
pub(crate) fn put_values<'a>(bytes: &mut Vec<u8>, values: impl IntoIterator<Item = &'a Value>) {
    values.into_iter().for_each(|value| put(bytes, value));
}

/// Reads the first `width` values that [`put_values`] has written, with room for `spare` more.
pub(crate) fn take_values(bytes: &[u8], width: usize, spare: usize) -> Result<Vec<Value>> {
    let mut input = Input {
        rest: bytes,
        depth: 0,
    };
    let mut values = Vec::with_capacity(width + spare);
    for _ in 0..width {
        values.push(input.value().ok_or_else(malformed)?);
    }
    Ok(values)
}

/// Appends a number in few bytes, which sort as the numbers do.
pub(crate) fn put_number(bytes: &mut Vec<u8>, number: i64) {
    put_integer(bytes, 1, number);
}

/// Takes what [`put_number`] has written from the start of `bytes`.
pub(crate) fn take_number(bytes: &mut Bytes) -> Result<i64> {
    let mut input = Input {
        rest: bytes,
        depth: 0,
    };
    let number = input.take().and_then(|[tag]| input.integer(tag)?.as_i64());
    bytes.advance(bytes.len() - input.rest.len());
    number.ok_or_else(malformed)
}

/// Builds the error for bytes that are no valid key or row.
pub(crate) fn malformed() -> ottla_streams::Error {
    ErrorKind::Deserialization.because("it is no row of a query")
}

/// Appends a value in the encoding of state stores and internal topics: a type tag, then the
/// content.
fn put(bytes: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => bytes.push(NULL),
        Value::Boolean(value) => bytes.push(if *value { TRUE } else { FALSE }),
        Value::Int8(number) => put_integer(bytes, 0, (*number).into()),
        Value::Int16(number) => put_integer(bytes, 0, (*number).into()),
        Value::Int32(number) => put_integer(bytes, 0, (*number).into()),
        Value::Int64(number) => put_integer(bytes, 1, *number),
        Value::Date(days) => put_integer(bytes, 2, (*days).into()),
        Value::Time(ms) => put_integer(bytes, 3, (*ms).into()),
        Value::Timestamp(ms) => put_integer(bytes, 4, *ms),
        Value::Float32(number) => put(bytes, &Value::Float64((*number).into())),
        Value::Float64(number) => {
            bytes.push(DOUBLE);
            bytes.extend(if number.is_nan() { f64::NAN } else { *number }.to_be_bytes());
        }
        Value::String(text) => put_text(bytes, STRING, text.as_bytes()),
        Value::Bytes(content) => put_text(bytes, BYTES, content),
        Value::Decimal(number) => {
            put_text(bytes, DECIMAL, &decimal::to_bytes(number));
            put_integer(bytes, 1, number.fractional_digit_count());
        }
        Value::Array(values) => put_all(bytes, ARRAY, values.iter()),
        Value::Struct(values) => put_all(bytes, STRUCT, values.iter()),
        Value::Map(entries) => put_all(
            bytes,
            MAP,
            entries.iter().flat_map(|(key, value)| [key, value]),
        ),
    }
}

/// Appends an integer to a serialised row, as a tag byte followed by only its significant
/// big-endian bytes. The tag encodes the sign, the length and `kind`, a code for the SQL type, such
/// as `BIGINT` or `DATE`.
fn put_integer(bytes: &mut Vec<u8>, kind: u8, number: i64) {
    let length = 8 - (if number < 0 { !number } else { number }.leading_zeros() / 8) as u8;
    bytes.push(INTEGERS + kind * LENGTHS + if number < 0 { 8 - length } else { 9 + length });
    bytes.extend_from_slice(&number.to_be_bytes()[usize::from(8 - length)..]);
}

/// Encodes a string or byte value of a stored row: the type `tag`, then `text`, then the terminator
/// byte `END`. Each `END` within `text` is escaped.
fn put_text(bytes: &mut Vec<u8>, tag: u8, text: &[u8]) {
    bytes.push(tag);
    if text.contains(&END) {
        text.iter().for_each(|byte| {
            bytes.extend_from_slice(&[*byte, ESCAPE][..1 + usize::from(*byte == END)]);
        });
    } else {
        bytes.extend_from_slice(text);
    }
    bytes.push(END);
}

/// Encodes a compound value by appending its type `tag`, each of `values` and the terminator byte
/// `END`.
fn put_all<'a>(bytes: &mut Vec<u8>, tag: u8, values: impl Iterator<Item = &'a Value>) {
    bytes.push(tag);
    values.for_each(|value| put(bytes, value));
    bytes.push(END);
}

/// A cursor that decodes the bytes of a key or row.
struct Input<'a> {
    rest: &'a [u8],
    depth: usize,
}

impl<'a> Input<'a> {
    /// Starts reading a serialised row. Fails unless its first byte is the format version
    /// `VERSION`.
    fn new(bytes: &'a [u8]) -> Result<Self> {
        match bytes {
            [VERSION, rest @ ..] => Ok(Self { rest, depth: 0 }),
            _ => {
                Err(ErrorKind::Deserialization
                    .because(format!("it is no row of version {VERSION}")))
            }
        }
    }

    /// Reads the next `N` bytes, or returns `None` if fewer remain.
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.rest.split_off(..N)?.try_into().ok()
    }

    /// Decodes SQL values until the terminator byte `end` or the end of the input. The terminator
    /// is not consumed. Returns `None` if a value is malformed.
    fn values_until(&mut self, end: Option<&u8>) -> Option<Vec<Value>> {
        let mut values = Vec::new();
        while !self.rest.is_empty() && self.rest.first() != end {
            values.push(self.value()?);
        }
        Some(values)
    }

    /// Decodes the next value, or returns `None` if the bytes are malformed.
    fn value(&mut self) -> Option<Value> {
        let [tag] = self.take()?;
        Some(match tag {
            NULL => Value::Null,
            FALSE | TRUE => Value::Boolean(tag == TRUE),
            DOUBLE => Value::Float64(f64::from_be_bytes(self.take()?)),
            STRING => str::from_utf8(&self.text()?).ok()?.into(),
            BYTES => self.text()?.into_owned().into(),
            DECIMAL => {
                let digits = self.text()?;
                let [tag] = self.take()?;
                decimal::from_bytes(&digits, self.integer(tag)?.as_i64()?)
                    .ok()?
                    .into()
            }
            ARRAY => Value::Array(self.nested()?),
            STRUCT => Value::Struct(self.nested()?),
            MAP => {
                let mut values = self.nested()?.into_iter();
                Value::Map(std::iter::from_fn(|| values.next().zip(values.next())).collect())
            }
            _ => self.integer(tag)?,
        })
    }

    /// Decodes an integer, date, time or timestamp whose type, sign and length are given by `tag`.
    /// Returns `None` if it is malformed.
    fn integer(&mut self, tag: u8) -> Option<Value> {
        let kind = tag.checked_sub(INTEGERS)? / LENGTHS;
        let sized = (tag - INTEGERS) % LENGTHS;
        let (length, leading) = if sized < 9 {
            (8 - sized, -1)
        } else {
            (sized - 9, 0)
        };
        let digits = self.rest.split_off(..usize::from(length))?;
        let number = digits
            .iter()
            .fold(leading, |number: i64, byte| number << 8 | i64::from(*byte));
        Some(match kind {
            0 => Value::Int32(number.try_into().ok()?),
            1 => Value::Int64(number),
            2 => Value::Date(number.try_into().ok()?),
            3 => Value::Time(number.try_into().ok()?),
            4 => Value::Timestamp(number),
            _ => return None,
        })
    }

    /// Reads a byte string that ends with the byte `END`, restoring any escaped `END` bytes within
    /// it. Returns `None` if the terminator is missing.
    fn text(&mut self) -> Option<std::borrow::Cow<'a, [u8]>> {
        let mut text = std::borrow::Cow::from(self.read_until_zero()?);
        while let [ESCAPE, rest @ ..] = self.rest {
            self.rest = rest;
            text.to_mut().push(END);
            text.to_mut().extend_from_slice(self.read_until_zero()?);
        }
        Some(text)
    }

    /// Reads the bytes up to the next zero byte, and consumes that terminator too. Returns `None`
    /// if there is none.
    fn read_until_zero(&mut self) -> Option<&'a [u8]> {
        let piece = std::ffi::CStr::from_bytes_until_nul(self.rest)
            .ok()?
            .to_bytes();
        self.rest = &self.rest[piece.len() + 1..];
        Some(piece)
    }

    /// Decodes the values inside an array, struct or map. Returns `None` if they are malformed or
    /// nested too deeply.
    fn nested(&mut self) -> Option<Vec<Value>> {
        self.depth = Some(self.depth + 1).filter(|depth| *depth <= DEPTH_MAX)?;
        let values = self.values_until(Some(&END))?;
        self.depth -= 1;
        self.take::<1>().map(|_| values)
    }
}

/// Fuzzes the deserialisation of keys and rows. If `bytes` decode as a row, asserts that it is
/// unchanged by serialising and deserialising it again.
pub(crate) fn fuzz_row(bytes: &[u8]) {
    _ = Key::deserialize(Some(bytes));
    if let Ok(row) = Row::deserialize(Some(bytes)) {
        let again = row
            .serialize()
            .and_then(|bytes| Row::deserialize(bytes.as_deref()));
        assert_eq!(again.map(|row| row.0), Ok(row.0));
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    fn bytes_of(value: impl Into<Value>) -> Bytes {
        Key::of(vec![value.into()]).serialize().unwrap().unwrap()
    }

    fn every_kind() -> Vec<Value> {
        let scalars = vec![
            Value::Null,
            true.into(),
            i32::MIN.into(),
            (-1_i64).into(),
            i64::MAX.into(),
            (-0.0).into(),
            "서\0울\0".into(),
            vec![0_u8, 0xff, 0].into(),
            decimal::parse("-256.00").unwrap().into(),
            Value::Date(-1),
            Value::Time(86_399_999),
            Value::Timestamp(0),
        ];
        let nested = [
            Value::Struct(scalars.clone()),
            Value::Map(vec![("".into(), Value::Array(Vec::new()))]),
        ];
        scalars.into_iter().chain(nested).collect()
    }

    #[test]
    fn keys_and_rows_are_read_as_they_were_written() {
        let row = Row::deserialize(Row::of(every_kind()).serialize().unwrap().as_deref()).unwrap();
        assert_eq!(row.0, Some(every_kind()));
        let key = Key {
            window: Some((5, 11)),
            ..Key::of(every_kind())
        };
        let read = Key::deserialize(key.serialize().unwrap().as_deref()).unwrap();
        assert_eq!((read.values, read.window), (key.values, key.window));
    }

    #[test]
    fn the_bytes_of_version_1_stay() {
        let row = Row::of(vec![
            300.into(),
            "a".into(),
            Value::Null,
            Value::Array(vec![(-2_i64).into()]),
        ]);
        assert_eq!(
            row.serialize().unwrap().unwrap(),
            b"\x01\x1b\x01\x2c\x05a\0\x01\x08\x29\xfe\0"[..]
        );
    }

    #[test]
    fn bytes_sort_as_their_values() {
        assert!(
            [i64::MIN, -257, -256, -2, -1, 0, 1, 255, 256, i64::MAX]
                .map(bytes_of)
                .is_sorted()
        );
        assert!(
            ["", "\0", "\0\0", "a", "a\0", "ab", "가"]
                .map(bytes_of)
                .is_sorted()
        );
    }

    #[test]
    fn damaged_and_deep_bytes_are_refused() {
        let sound = Row::of(every_kind()).serialize().unwrap().unwrap();
        let mut rng = Rng::from_seed(1);
        for _ in 0..5_000 {
            let mut bytes = sound[..=rng.below(sound.len() as u64) as usize].to_vec();
            let place = rng.below(bytes.len() as u64) as usize;
            bytes[place] = rng.next_u64() as u8;
            fuzz_row(&bytes);
        }
        assert!(Row::deserialize(Some(&[&[VERSION][..], &[ARRAY; 100_000]].concat())).is_err());
    }
}
