//! The keys of a store, in its changelog and in its backend.
//!
//! | layout | key in the changelog, as in Java |
//! |---|---|
//! | window | key, start (8 bytes), sequence (4) |
//! | session | key, end (8), start (8) |
//!
//! The backend's key has a segment of time (8) and the key's length (4) in front of that. So the
//! windows of a key are one range in each segment, and expired windows are the first keys.

use std::ops::Bound;

use bytes::Bytes;

use super::KeyRange;
use crate::{Error, Result, Serde};

const PREFIX_BYTES: usize = 12;
const SEGMENT_MS_MIN: i64 = 60_000;

/// The kind of a store, which determines how its keys are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    KeyValue,
    /// The changes that `suppress` holds back, by key.
    Buffer,
    Window {
        retention_ms: i64,
        has_duplicates: bool,
    },
    Session {
        retention_ms: i64,
    },
}

impl Layout {
    /// Returns the retention period of a window or session store, or `None` for other stores.
    pub(crate) fn retention_ms(self) -> Option<i64> {
        match self {
            Self::KeyValue | Self::Buffer => None,
            Self::Window { retention_ms, .. } | Self::Session { retention_ms } => {
                Some(retention_ms)
            }
        }
    }

    /// Returns the length of the suffix that a window or session store appends to each user key, or
    /// 0 for other stores. The suffix's first eight bytes are the timestamp on which the entry's
    /// expiry is based.
    fn suffix_bytes(self) -> usize {
        match self {
            Self::KeyValue | Self::Buffer => 0,
            Self::Window { .. } => 12,
            Self::Session { .. } => 16,
        }
    }

    /// Extracts the timestamp from a serialised changelog or store key: the start of a window, or
    /// the end of a session. Returns `None` for a store that has neither windows nor sessions.
    pub(crate) fn time(self, key: &[u8]) -> Option<i64> {
        let suffix = &key[key.len().checked_sub(self.suffix_bytes())?..];
        suffix.first_chunk().copied().map(i64::from_be_bytes)
    }

    /// Returns the number of the time segment that holds `time`. A segment spans half the
    /// retention, and at least `SEGMENT_MS_MIN`.
    pub(crate) fn segment(self, time: i64) -> i64 {
        time.max(0) / (self.retention_ms().unwrap_or(0) / 2).max(SEGMENT_MS_MIN)
    }

    /// Converts the changelog key `logged` to the key used in the local state store, and writes
    /// that to `local`.
    pub(crate) fn local(self, logged: &[u8], local: &mut Vec<u8>) -> Result {
        self.begin_key(local);
        local.extend_from_slice(logged);
        self.fill_key_prefix(local)
    }

    /// Encodes a plain, windowed or session key into `local`, as the local state store keeps it. In
    /// a window store, `sequence` tells apart entries with the same key and window. Returns false
    /// if the key is null.
    pub(crate) fn local_of(
        self,
        key: &impl Serde,
        sequence: u32,
        local: &mut Vec<u8>,
    ) -> Result<bool> {
        self.begin_key(local);
        if !key.serialize_into(local)? {
            return Ok(false);
        }
        if matches!(self, Self::Window { .. }) {
            local.extend_from_slice(&sequence.to_be_bytes());
        }
        self.fill_key_prefix(local).map(|()| true)
    }

    /// Returns the size of the prefix that window and session stores put before each stored key, or
    /// 0 for a store whose keys hold no timestamp. The prefix holds the entry's segment number (its
    /// time bucket) and the key's length.
    fn prefix_bytes(self) -> usize {
        if self.suffix_bytes() == 0 {
            0
        } else {
            PREFIX_BYTES
        }
    }

    /// Resets the buffer `local` for building a state store key. For a window or session store, it
    /// reserves a prefix for the time segment and key length, which `fill_key_prefix` fills in.
    fn begin_key(self, local: &mut Vec<u8>) {
        local.clear();
        local.resize(self.prefix_bytes(), 0);
    }

    /// Writes the prefix of `local`, an encoded window or session key that begins with room for it.
    /// The prefix holds the window's segment number (its time bucket) and the length of the
    /// record's key.
    fn fill_key_prefix(self, local: &mut [u8]) -> Result {
        if self.prefix_bytes() > 0 {
            let (prefix, logged) = local.split_at_mut(PREFIX_BYTES);
            let time = self
                .time(logged)
                .ok_or_else(|| Error::state("a key has no window"))?;
            prefix[..8].copy_from_slice(&self.segment(time).to_be_bytes());
            prefix[8..]
                .copy_from_slice(&((logged.len() - self.suffix_bytes()) as u32).to_be_bytes());
        }
        Ok(())
    }

    /// Returns the changelog topic's key for a key of the local store, by stripping the prefix that
    /// only the local store uses.
    pub(crate) fn logged(self, local: &[u8]) -> &[u8] {
        &local[self.prefix_bytes()..]
    }

    /// Extracts the serialised record key from `local`, a key in the store's backend. Window and
    /// session stores add bytes around it, which are stripped.
    pub(crate) fn serialized(self, local: &[u8]) -> &[u8] {
        match self {
            Self::KeyValue | Self::Buffer => local,
            Self::Window { .. } => &local[PREFIX_BYTES..local.len() - 4],
            Self::Session { .. } => &local[PREFIX_BYTES..],
        }
    }

    /// Returns the range of backend keys to scan in one time segment of a store. It covers the
    /// entries of `key` with times in `from..=to`, or the whole segment if `key` is `None`.
    pub(crate) fn range(segment: i64, key: Option<&[u8]>, from: i64, to: i64) -> KeyRange {
        let (from, to) = match key {
            Some(key) => (
                backend_key(segment, key, &from.to_be_bytes()),
                backend_key(segment, key, &(to.cast_unsigned() + 1).to_be_bytes()),
            ),
            None => (Self::first_key(segment), Self::first_key(segment + 1)),
        };
        (Bound::Included(from), Bound::Excluded(to))
    }

    /// Returns the lowest possible key in a time segment of a window or session store. All keys of
    /// the segment have it as their prefix.
    pub(crate) fn first_key(segment: i64) -> Bytes {
        Bytes::copy_from_slice(&segment.to_be_bytes())
    }
}

/// Builds the key under which a windowed entry is stored: the number of its time segment, the
/// length of `key`, `key` itself and `suffix`.
fn backend_key(segment: i64, key: &[u8], suffix: &[u8]) -> Bytes {
    [
        &segment.to_be_bytes()[..],
        &(key.len() as u32).to_be_bytes(),
        key,
        suffix,
    ]
    .concat()
    .into()
}
