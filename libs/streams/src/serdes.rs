//! Keys and values as bytes. The type chooses the format, which is that of Java's `Serdes`.

use bytes::Bytes;

use crate::{ErrorKind, Result};

/// Any type that flows between processors.
pub trait Data: Clone + Send + 'static {}

impl<T: Clone + Send + 'static> Data for T {}

/// A key or value type that can be serialised for topics and state stores. Its serialised form is
/// optional bytes, where `None` is Kafka's null.
pub trait Serde: Data {
    /// Bytes at the end of a key that hold its window. Sinks partition by the bytes before them.
    const WINDOW_BYTES: usize = 0;

    /// Encodes `self` as the bytes of a record's key or value. `None` stands for null.
    fn serialize(&self) -> Result<Option<Bytes>>;

    /// Appends the bytes of [`serialize`](Self::serialize) to `bytes`, and returns false for a
    /// null. Override it to save an allocation for each record.
    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        Ok(self
            .serialize()?
            .map(|own| bytes.extend_from_slice(&own))
            .is_some())
    }

    /// Reads a value; `None` is a null. An [`ErrorKind::Unavailable`] makes the task wait and read
    /// the record again, as when a schema registry is unavailable.
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self>;

    /// Tells whether the value is serialized as null. Joins and aggregations skip null keys and
    /// values.
    fn is_null(&self) -> bool {
        false
    }

    /// Returns a number that chooses this key's partition, modulo the partition count, or `None` to
    /// hash its bytes. This lets the key be co-partitioned with a topic whose keys have another
    /// format.
    fn partition_number(&self) -> Option<u32> {
        None
    }

    /// Sets the window's end in a windowed key that was just deserialised, since its bytes hold
    /// only the start. Other types are returned unchanged.
    #[must_use]
    fn with_window_size(self, _size_ms: i64) -> Self {
        self
    }
}

/// Returns the bytes to deserialise, or an error if they are null. It serves types that cannot
/// represent null.
pub fn not_null(bytes: Option<&[u8]>) -> Result<&[u8]> {
    bytes.ok_or_else(|| unreadable("it is null, which only an Option or () can hold"))
}

/// Creates a deserialisation error.
pub(crate) fn unreadable(cause: impl std::fmt::Display) -> crate::Error {
    ErrorKind::Deserialization.because(cause)
}

/// Serialises one component of a composite key or value. A null becomes empty bytes.
pub(crate) fn bytes_of(part: &impl Serde) -> Result<Bytes> {
    Ok(part.serialize()?.unwrap_or_default())
}

/// Serialises `value` into a new buffer with [`Serde::serialize_into`], returning `None` for a
/// null. Types that implement that method can use this to implement `serialize`.
fn serialized(value: &impl Serde) -> Result<Option<Bytes>> {
    let mut bytes = Vec::new();
    Ok(value.serialize_into(&mut bytes)?.then(|| bytes.into()))
}

/// Takes a field of `N` bytes off the front.
pub(crate) fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let (field, after) = rest
        .split_first_chunk()
        .ok_or_else(|| unreadable("it is too short"))?;
    *rest = after;
    Ok(*field)
}

/// Removes the last `N` bytes from `rest`, and returns them. Fails if `rest` is too short.
pub(crate) fn take_last<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let (before, field) = rest
        .split_last_chunk()
        .ok_or_else(|| unreadable("it is too short"))?;
    *rest = before;
    Ok(*field)
}

/// Takes a byte string with a big-endian `i32` length prefix from the front of `rest`. Returns
/// `None` for a negative length, which stands for null.
pub(crate) fn take_sized<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>> {
    let Ok(length) = usize::try_from(i32::from_be_bytes(take(rest)?)) else {
        return Ok(None);
    };
    rest.split_off(..length)
        .map(Some)
        .ok_or_else(|| unreadable("it is too short"))
}

/// Appends a field after its 32-bit length, which is -1 for null.
pub(crate) fn put_sized(bytes: &mut Vec<u8>, field: Option<&[u8]>) {
    bytes.extend(field.map_or(-1, |field| field.len() as i32).to_be_bytes());
    bytes.extend_from_slice(field.unwrap_or_default());
}

impl<T: Serde> Serde for Option<T> {
    const WINDOW_BYTES: usize = T::WINDOW_BYTES;

    fn serialize(&self) -> Result<Option<Bytes>> {
        self.as_ref().map_or(Ok(None), T::serialize)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        self.as_ref()
            .map_or(Ok(false), |value| value.serialize_into(bytes))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        bytes.map(|bytes| T::deserialize(Some(bytes))).transpose()
    }

    fn is_null(&self) -> bool {
        self.as_ref().is_none_or(T::is_null)
    }

    fn partition_number(&self) -> Option<u32> {
        self.as_ref()?.partition_number()
    }

    fn with_window_size(self, size_ms: i64) -> Self {
        self.map(|key| key.with_window_size(size_ms))
    }
}

/// Ignores the bytes that it reads, and writes a null.
impl Serde for () {
    fn serialize(&self) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn deserialize(_bytes: Option<&[u8]>) -> Result<Self> {
        Ok(())
    }

    fn is_null(&self) -> bool {
        true
    }
}

/// UTF-8. As in Java, other bytes are read as U+FFFD.
impl Serde for String {
    fn serialize(&self) -> Result<Option<Bytes>> {
        Ok(Some(Bytes::copy_from_slice(self.as_bytes())))
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        bytes.extend_from_slice(self.as_bytes());
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let bytes = not_null(bytes)?;
        // The strict check is several times as fast.
        Ok(str::from_utf8(bytes)
            .map_or_else(|_| Self::from_utf8_lossy(bytes).into_owned(), Self::from))
    }
}

impl Serde for Bytes {
    fn serialize(&self) -> Result<Option<Bytes>> {
        Ok(Some(self.clone()))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        not_null(bytes).map(Self::copy_from_slice)
    }
}

impl Serde for Vec<u8> {
    fn serialize(&self) -> Result<Option<Bytes>> {
        Ok(Some(Bytes::copy_from_slice(self)))
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        bytes.extend_from_slice(self);
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        not_null(bytes).map(Self::from)
    }
}

macro_rules! big_endian {
    ($($number:ty),*) => {$(
        impl Serde for $number {
            fn serialize(&self) -> Result<Option<Bytes>> {
                Ok(Some(Bytes::copy_from_slice(&self.to_be_bytes())))
            }

            fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
                bytes.extend_from_slice(&self.to_be_bytes());
                Ok(true)
            }

            fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
                let bytes = not_null(bytes)?;
                let misfit = |_| unreadable(format!("{} bytes are no {}", bytes.len(), stringify!($number)));
                bytes.try_into().map(Self::from_be_bytes).map_err(misfit)
            }
        }
    )*};
}

big_endian!(i16, i32, i64, u16, u32, u64, f32, f64);

/// A wrapper that reads and writes any `serde` type as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: serde::Serialize + serde::de::DeserializeOwned + Data> Serde for Json<T> {
    fn serialize(&self) -> Result<Option<Bytes>> {
        serialized(self)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        serde_json::to_writer(bytes, &self.0)
            .map_err(|cause| ErrorKind::Production.because(cause))?;
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        serde_json::from_slice(not_null(bytes)?)
            .map(Self)
            .map_err(unreadable)
    }
}

impl<T> std::ops::Deref for Json<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// A key in a tumbling, hopping or sliding window; times in ms.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Windowed<K> {
    /// The key of the records in the window.
    pub key: K,
    /// The window's start, in ms since the epoch.
    pub start: i64,
    /// The window's end. It is not serialized: a topic's reader sets it by
    /// [`Consumed::window_size`](crate::Consumed).
    pub end: i64,
}

impl<K: Serde> Serde for Windowed<K> {
    const WINDOW_BYTES: usize = 8;

    fn serialize(&self) -> Result<Option<Bytes>> {
        serialized(self)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        self.key.serialize_into(bytes)?;
        bytes.extend_from_slice(&self.start.to_be_bytes());
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let mut rest = not_null(bytes)?;
        let start = i64::from_be_bytes(take_last(&mut rest)?);
        Ok(Self {
            key: K::deserialize(Some(rest))?,
            start,
            end: start,
        })
    }

    fn with_window_size(self, size_ms: i64) -> Self {
        Self {
            end: self.start.saturating_add(size_ms),
            ..self
        }
    }
}

/// A key with its session window, which is given by the timestamps of the session's first and last
/// records.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session<K> {
    /// The key of the records in the session.
    pub key: K,
    /// The time of its first record, in ms since the epoch.
    pub start: i64,
    /// The time of its last record, in ms since the epoch.
    pub end: i64,
}

impl<K: Serde> Serde for Session<K> {
    const WINDOW_BYTES: usize = 16;

    fn serialize(&self) -> Result<Option<Bytes>> {
        serialized(self)
    }

    fn serialize_into(&self, bytes: &mut Vec<u8>) -> Result<bool> {
        self.key.serialize_into(bytes)?;
        bytes.extend_from_slice(&self.end.to_be_bytes());
        bytes.extend_from_slice(&self.start.to_be_bytes());
        Ok(true)
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let mut rest = not_null(bytes)?;
        let start = i64::from_be_bytes(take_last(&mut rest)?);
        let end = i64::from_be_bytes(take_last(&mut rest)?);
        Ok(Self {
            key: K::deserialize(Some(rest))?,
            start,
            end,
        })
    }
}
