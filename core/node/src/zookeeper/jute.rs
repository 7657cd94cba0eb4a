//! Jute, ZooKeeper's encoding: numbers with the high byte first; strings, buffers and vectors
//! behind their length, which is −1 for none.

/// The error for bytes that end too early or hold an invalid length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// A decoder of one frame in Jute, ZooKeeper's encoding. A false length prefix cannot make it
/// allocate memory for bytes that the frame does not contain.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Tells whether all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns the unread bytes.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads the next `len` bytes.
    fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads the next `N` bytes.
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(Malformed)?;
        self.rest = rest;
        Ok(*taken)
    }

    /// Reads a big-endian 32-bit integer.
    pub fn int(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn long(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    pub fn boolean(&mut self) -> Result<bool, Malformed> {
        self.array().map(|[byte]| byte != 0)
    }

    /// Reads a length-prefixed byte buffer; `None` if it is null (length −1).
    pub fn buffer(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        match self.int()? {
            -1 => Ok(None),
            length => self
                .take(usize::try_from(length).map_err(|_| Malformed)?)
                .map(Some),
        }
    }

    /// Reads a string that must not be null.
    pub fn string(&mut self) -> Result<&'a str, Malformed> {
        self.nullable_string()?.ok_or(Malformed)
    }

    /// Reads a string that may be null, as any string of a client may.
    pub(crate) fn nullable_string(&mut self) -> Result<Option<&'a str>, Malformed> {
        self.buffer()?
            .map(std::str::from_utf8)
            .transpose()
            .map_err(|_| Malformed)
    }

    /// Reads a vector, and treats null as empty.
    pub fn vector<T>(
        &mut self,
        read: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        Ok(self.nullable_vector(read)?.unwrap_or_default())
    }

    /// Reads a length-prefixed vector, decoding each element with `read`. A length of −1 gives
    /// `None`, and any other negative length an empty vector. A huge length is harmless, since
    /// reading fails at the frame's end.
    pub(crate) fn nullable_vector<T>(
        &mut self,
        mut read: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<Vec<T>>, Malformed> {
        match self.int()? {
            -1 => Ok(None),
            length => (0..length)
                .map(|_| read(self))
                .collect::<Result<_, _>>()
                .map(Some),
        }
    }
}

/// An encoder of one frame in Jute, ZooKeeper's serialisation format.
#[derive(Clone, Debug, Default)]
pub struct Writer(Vec<u8>);

impl Writer {
    pub fn byte(&mut self, byte: u8) -> &mut Self {
        self.0.push(byte);
        self
    }

    /// Appends a big-endian 32-bit integer.
    pub fn int(&mut self, number: i32) -> &mut Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    /// Appends a 64-bit integer in ZooKeeper's wire format, Jute.
    pub fn long(&mut self, number: i64) -> &mut Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    /// Writes a boolean as one byte, in ZooKeeper's Jute encoding.
    pub fn boolean(&mut self, is_true: bool) -> &mut Self {
        self.byte(is_true.into())
    }

    /// Writes the length prefix of a buffer, string or vector. Panics above `i32::MAX`. That cannot
    /// happen, since all data written here is bounded by the size of the frames in which it was
    /// received.
    fn length(&mut self, length: usize) -> &mut Self {
        match i32::try_from(length) {
            Ok(length) => self.int(length),
            Err(_) => panic!("{length} elements in one frame"),
        }
    }

    /// Writes length-prefixed bytes, or a length of −1 for `None`.
    pub fn buffer(&mut self, bytes: Option<&[u8]>) -> &mut Self {
        let Some(bytes) = bytes else {
            return self.int(-1);
        };
        self.length(bytes.len());
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn string(&mut self, text: &str) -> &mut Self {
        self.buffer(Some(text.as_bytes()))
    }

    /// Writes a Jute vector: the number of elements, then each element as `write` encodes it.
    pub fn vector<T>(
        &mut self,
        elements: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) -> &mut Self {
        self.length(elements.len());
        elements.for_each(|element| write(self, element));
        self
    }

    /// Appends the bytes of another writer.
    pub fn append(&mut self, other: Self) -> &mut Self {
        self.0.extend(other.0);
        self
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let mut writer = Writer::default();
        writer
            .int(-7)
            .long(1 << 40)
            .boolean(true)
            .buffer(None)
            .buffer(Some(b""))
            .string("/주문");
        writer.vector(["a", "b"].iter(), |writer, name| _ = writer.string(name));

        let bytes = writer.into_bytes();
        let mut reader = Reader::new(&bytes);
        assert_eq!(
            (reader.int(), reader.long(), reader.boolean()),
            (Ok(-7), Ok(1 << 40), Ok(true))
        );
        assert_eq!(
            (reader.buffer(), reader.buffer()),
            (Ok(None), Ok(Some(&b""[..])))
        );
        assert_eq!(reader.string(), Ok("/주문"));
        assert_eq!(reader.vector(|reader| reader.string()), Ok(vec!["a", "b"]));
        assert!(reader.is_empty());
    }

    #[test]
    fn a_length_is_not_believed() {
        for length in [i32::MAX, 5, -2, i32::MIN] {
            let mut bytes = length.to_be_bytes().to_vec();
            bytes.extend_from_slice(b"abcd");
            assert_eq!(Reader::new(&bytes).buffer(), Err(Malformed), "{length}");

            // A negative length means an empty vector.
            let expected = if length < 0 {
                Ok(Vec::new())
            } else {
                Err(Malformed)
            };
            assert_eq!(
                Reader::new(&bytes).vector(|reader| reader.int()),
                expected,
                "{length}"
            );
        }
        assert_eq!(Reader::new(&[0, 0, 0, 1, 0xff]).string(), Err(Malformed));
    }
}
