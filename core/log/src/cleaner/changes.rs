//! Compacts the events of a captured table, by the rules of [`ottla_base::change_events`].
//!
//! The offset map has the last offset of each *identity*: of a row's key, of a key with the columns
//! that an event lacks, of a table's `TRUNCATE`, and of the topic's restart.

use ottla_base::change_events::{ChangeKind, TABLE_HEADER};
use ottla_record::RecordView;

use super::offset_map::{KeyHash, OffsetMap};

/// Returns the identity under which an event replaces earlier ones, if it replaces any.
pub(super) fn identity(map: &OffsetMap, event: &RecordView<'_>) -> Option<KeyHash> {
    match event.change_kind() {
        ChangeKind::Row | ChangeKind::Delete => Some(map.hash(event.key?)),
        ChangeKind::Partial(columns) => {
            Some(map.hash_within(map.hash(event.key?), columns.as_bytes()))
        }
        ChangeKind::Truncate => Some(truncate_of(map, event)),
        ChangeKind::Restart => Some(RESTART),
        ChangeKind::Keyless | ChangeKind::Mark => None,
    }
}

/// Tells whether a later event in `map` has made the one at `offset` superfluous.
pub(super) fn is_superseded(map: &OffsetMap, event: &RecordView<'_>, offset: i64) -> bool {
    let is_later = |identity: KeyHash| map.last_offset(identity) > Some(offset);
    let is_truncated = || is_later(truncate_of(map, event));
    is_later(RESTART)
        || match event.change_kind() {
            ChangeKind::Mark | ChangeKind::Restart => false,
            ChangeKind::Partial(_) if event.key.is_some_and(|key| is_later(map.hash(key))) => true,
            _ => identity(map, event).is_some_and(is_later) || is_truncated(),
        }
}

/// No key hashes to these, since the hash is keyed at random.
const RESTART: KeyHash = [0, 1];
const TRUNCATES: KeyHash = [0, 2];

fn truncate_of(map: &OffsetMap, event: &RecordView<'_>) -> KeyHash {
    map.hash_within(TRUNCATES, event.header(TABLE_HEADER).unwrap_or_default())
}
