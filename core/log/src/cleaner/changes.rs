//! Compacts the events of a captured table, by the rules of [`ottla_base::change_events`].
//!
//! The offset map has the last offset of each *identity*: of a row's key, of a key with the columns
//! that an event lacks, of a table's `TRUNCATE`, and of the topic's restart.

use ottla_base::change_events::{ChangeKind, ROW_HEADER, TABLE_HEADER};
use ottla_record::RecordView;

use super::offset_map::{KeyHash, OffsetMap};

/// Returns the identities under which an event replaces earlier ones.
pub(super) fn identities(map: &OffsetMap, event: &RecordView<'_>) -> [Option<KeyHash>; 2] {
    match event.change_kind() {
        ChangeKind::Row | ChangeKind::Delete => row_of(map, event),
        ChangeKind::Partial(columns) => {
            row_of(map, event).map(|row| Some(map.hash_within(row?, columns.as_bytes())))
        }
        ChangeKind::Truncate => [Some(table_of(map, event)), None],
        ChangeKind::Restart => [Some(RESTART), None],
        ChangeKind::Keyless | ChangeKind::Mark => [None, None],
    }
}

/// Tells whether a later event in `map` has made the one at `offset` superfluous.
pub(super) fn is_superseded(map: &OffsetMap, event: &RecordView<'_>, offset: i64) -> bool {
    let is_later = |identity: KeyHash| map.last_offset(identity) > Some(offset);
    let has_later =
        |identities: [Option<KeyHash>; 2]| identities.into_iter().flatten().any(is_later);
    is_later(RESTART)
        || match event.change_kind() {
            ChangeKind::Mark | ChangeKind::Restart => false,
            ChangeKind::Partial(_) if has_later(row_of(map, event)) => true,
            _ => has_later(identities(map, event)) || is_later(table_of(map, event)),
        }
}

/// No key hashes to these, since the hash is keyed at random.
const RESTART: KeyHash = [0, 1];
const TABLES: KeyHash = [0, 2];

/// A row is known by its key's bytes too, since its earlier events may lack the header.
fn row_of(map: &OffsetMap, event: &RecordView<'_>) -> [Option<KeyHash>; 2] {
    let values = event.header(ROW_HEADER);
    [
        event.key.map(|key| map.hash(key)),
        values.map(|values| map.hash_within(table_of(map, event), values)),
    ]
}

fn table_of(map: &OffsetMap, event: &RecordView<'_>) -> KeyHash {
    map.hash_within(TABLES, event.header(TABLE_HEADER).unwrap_or_default())
}
