//! A standalone worker's offset file, in Java's format: a serialized `HashMap<byte[], byte[]>`.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes};

/// The stream's magic and version, then an object of the class `HashMap` with its two fields.
const HEAD: &[u8] =
    b"\xac\xed\x00\x05sr\x00\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\
    \x00\x02F\x00\x0aloadFactorI\x00\x09thresholdxp";
/// The class descriptor of `byte[]`, which is written only for the first array.
const BYTE_ARRAY: &[u8] = b"r\x00\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\x00\x00xp";
/// A back reference to the class descriptor of `byte[]`.
const KNOWN_BYTE_ARRAY: &[u8] = b"q\x00\x7e\x00\x02";
const FIRST_ARRAY_HANDLE: u32 = 0x7e_0003;
/// A block of eight bytes, with the counts of buckets and of entries.
const COUNTS: &[u8] = b"w\x08";
const ARRAY: u8 = b'u';
const NULL: u8 = b'p';
const REFERENCE: u8 = b'q';
const END: u8 = b'x';
const LOAD_FACTOR: f32 = 0.75;

/// Encodes keys and values as a standalone worker's offset file, which is a serialised Java
/// `HashMap<byte[], byte[]>`.
pub(crate) fn encode<'a>(entries: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Bytes {
    let entries: Vec<_> = entries.collect();
    let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let buckets = (entries.len() * 4).div_ceil(3).next_power_of_two().max(16);
    let mut output = HEAD.to_vec();
    output.put_f32(LOAD_FACTOR);
    output.put_u32(count(buckets / 4 * 3));
    output.put(COUNTS);
    output.put_u32(count(buckets));
    output.put_u32(count(entries.len()));

    for (index, array) in entries
        .into_iter()
        .flat_map(|(key, value)| [key, value])
        .enumerate()
    {
        output.put_u8(ARRAY);
        output.put(if index == 0 {
            BYTE_ARRAY
        } else {
            KNOWN_BYTE_ARRAY
        });
        output.put_u32(count(array.len()));
        output.put(&array[..]);
    }
    output.put_u8(END);
    output.into()
}

/// Decodes an offset file, or returns `None` if it is malformed. An empty file has no offsets, as
/// in Java.
pub(crate) fn decode(mut file: Bytes) -> Option<BTreeMap<Bytes, Bytes>> {
    let mut entries = BTreeMap::new();
    if file.is_empty() {
        return Some(entries);
    }
    expect_bytes(&mut file, HEAD)?;
    file.try_get_u64().ok()?;
    expect_bytes(&mut file, COUNTS)?;
    file.try_get_u32().ok()?;

    let mut arrays = Vec::new();
    for _ in 0..file.try_get_u32().ok()? {
        entries.extend(
            read_byte_array(&mut file, &mut arrays)?.zip(read_byte_array(&mut file, &mut arrays)?),
        );
    }
    (*file == [END]).then_some(entries)
}

/// Consumes the bytes `expected`, or returns `None` if the file does not continue with them.
fn expect_bytes(file: &mut Bytes, expected: &[u8]) -> Option<()> {
    file.starts_with(expected)
        .then(|| file.advance(expected.len()))
}

/// Reads a Java-serialised byte array, which may be null or a back-reference to one in `earlier`. A
/// new array is added to `earlier`. Returns `Some(None)` for null, and `None` for malformed input.
fn read_byte_array(file: &mut Bytes, earlier: &mut Vec<Bytes>) -> Option<Option<Bytes>> {
    match file.try_get_u8().ok()? {
        NULL => Some(None),
        REFERENCE => {
            let index = file.try_get_u32().ok()?.checked_sub(FIRST_ARRAY_HANDLE)?;
            earlier.get(index as usize).cloned().map(Some)
        }
        ARRAY => {
            expect_bytes(
                file,
                if earlier.is_empty() {
                    BYTE_ARRAY
                } else {
                    KNOWN_BYTE_ARRAY
                },
            )?;
            let length = file.try_get_u32().ok()? as usize;
            earlier.push((length <= file.len()).then(|| file.split_to(length))?);
            Some(earlier.last().cloned())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_back_and_a_torn_one_is_refused() {
        let entries: BTreeMap<Bytes, Bytes> = (0..20)
            .map(|it| (format!("가{it}").into(), "{}".into()))
            .collect();
        let file = encode(entries.iter());
        assert_eq!(decode(file.clone()), Some(entries));
        assert!((1..file.len()).all(|length| decode(file.slice(..length)).is_none()));
    }
}
