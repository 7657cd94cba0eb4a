//! The names of the lake's files, which tell whether a file can still be committed.
//!
//! A name has the sequence number of the commit that its file was written for. Once the table has
//! that number, the commit has happened or never will. So a file that no snapshot names is safe to
//! delete then, however long its writer has stood still.

use std::fmt;

use iceberg::spec::TableMetadata;
use ottla_process::rng;

/// Names the current metadata for readers without a catalog.
pub(crate) const HINT: &str = "version-hint.text";
pub(crate) const METADATA: &str = ".metadata.json";
const RANDOM_BITS: u32 = 96;

/// The name of a file in an Iceberg table: a unique id, and the sequence number of the commit that
/// the file was written for. Once the table has reached that number, a file that no snapshot names
/// can never be committed, and is safe to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FileName {
    sequence: i64,
    /// The last 32 bits of the table's UUID, and random ones.
    id: u128,
}

impl FileName {
    /// Makes a name for a file of the table's next commit.
    pub(crate) fn new(table: &TableMetadata) -> Self {
        let mut rng = rng();
        let random = u128::from(rng.next_u64()) << 32 | u128::from(rng.next_u64() >> 32);
        Self {
            sequence: table.next_sequence_number(),
            id: table.uuid().as_u128() << RANDOM_BITS | random,
        }
    }

    /// Returns the name of the Iceberg table's next metadata file. Its number is always one above
    /// the previous metadata file's, since an engine that opens the table by path reads the
    /// highest-numbered one.
    pub(crate) fn for_metadata(table: &TableMetadata) -> Self {
        let last = table
            .metadata_log()
            .last()
            .and_then(|entry| Self::parse(&entry.metadata_file, table));
        Self {
            sequence: last.map_or(0, |name| name.sequence + 1),
            ..Self::new(table)
        }
    }

    /// Returns the sequence number of the Iceberg commit for which the file was written.
    pub(crate) fn number(self) -> i64 {
        self.sequence
    }

    /// Parses a URL or a file name; `None` if another engine or another table has written the file.
    pub(crate) fn parse(url: &str, table: &TableMetadata) -> Option<Self> {
        let stem = url.rsplit('/').next()?.split('.').next()?;
        let (sequence, id) = stem.split_once('-')?;
        if id.len() != 32 {
            return None;
        }

        let sequence = sequence.parse().ok()?;
        let id = u128::from_str_radix(id, 16).ok()?;
        let is_own = id >> RANDOM_BITS << RANDOM_BITS == table.uuid().as_u128() << RANDOM_BITS;
        is_own.then_some(Self { sequence, id })
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:05}-{:032x}", self.sequence, self.id)
    }
}
