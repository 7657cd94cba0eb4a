//! How far the changes have been read, as Debezium's offsets say it.

use ottla_connect_api::{Fields, json};
use serde_json::Value;

/// The point in the write-ahead log up to which changes have been read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// Transactions that committed before this have been read. During a snapshot, those are in it.
    pub(super) lsn: u64,
    pub(super) stage: Stage,
    /// The id of the last transaction, or of the snapshot's.
    pub(super) xid: Option<i64>,
    pub(super) time: i64,
}

/// The phase that a change capture had reached at a source offset: not started, in the snapshot,
/// just after it, between transactions or inside one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stage {
    /// Nothing has been read.
    #[default]
    New,
    InSnapshot,
    AfterSnapshot,
    BetweenTransactions,
    /// The transaction `xid` has been read up to this event.
    InTransaction(Event, &'static str),
}

/// The position of a change event within its transaction: its LSN, and its number among the events
/// with that LSN. The number is needed because the rows of a `COPY` share one LSN.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event {
    pub(super) lsn: u64,
    /// From 1; the transaction's start is 0.
    pub(super) number: u64,
}

impl Position {
    /// Reads the position in PostgreSQL's write-ahead log from a stored Connect source offset.
    /// Returns `None` if the offset has no LSN.
    pub(super) fn from_offset(offset: &Fields) -> Option<Self> {
        let number = |key| offset.get(key).and_then(Value::as_u64);
        let is_set = |key| {
            offset
                .get(key)
                .is_some_and(|value| *value == true || *value == "true" || *value == "INITIAL")
        };
        let lsn = number("lsn").or(number("lsn_proc"))?;
        let event = Event {
            lsn,
            number: number("lsn_events_processed").unwrap_or(1),
        };
        let kind = offset.get("messageType").and_then(Value::as_str);
        let known_kind = ["BEGIN", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "MESSAGE"]
            .into_iter()
            .find(|name| Some(*name) == kind);
        let stage = match known_kind {
            _ if is_set("snapshot_completed") || is_set("last_snapshot_record") => {
                Stage::AfterSnapshot
            }
            _ if is_set("snapshot") => Stage::InSnapshot,
            Some("BEGIN") => Stage::InTransaction(Event { lsn, number: 0 }, "BEGIN"),
            Some(kind) => Stage::InTransaction(event, kind),
            None => Stage::BetweenTransactions,
        };

        let lsn = if stage == Stage::AfterSnapshot {
            lsn
        } else {
            number("lsn_commit").unwrap_or(lsn)
        };
        Some(Self {
            lsn,
            stage,
            xid: offset.get("txId").and_then(Value::as_i64),
            time: offset.get("ts_usec").and_then(Value::as_i64).unwrap_or(0),
        })
    }

    /// Encodes the position as a source offset in Debezium's format.
    pub(super) fn offset(&self) -> Value {
        let start = self.lsn;
        let is_done = self.stage == Stage::AfterSnapshot;
        let mut offset = match self.stage {
            Stage::New | Stage::InSnapshot | Stage::AfterSnapshot => json!({
                "lsn": start, "snapshot": "INITIAL",
                "snapshot_completed": is_done, "last_snapshot_record": is_done,
            }),
            Stage::BetweenTransactions => {
                json!({"lsn": start, "lsn_proc": start, "lsn_commit": start, "messageType": "COMMIT"})
            }
            Stage::InTransaction(Event { lsn, number }, kind) => json!({
                "lsn": lsn, "lsn_proc": lsn, "lsn_commit": start, "messageType": kind,
                "lsn_events_processed": number,
            }),
        };
        offset["ts_usec"] = self.time.into();
        if let Some(xid) = self.xid {
            offset["txId"] = xid.into();
        }
        offset
    }

    /// Returns the LSN from which streaming can resume, or `None` before the snapshot is complete.
    /// Once it is saved, the server may discard the log before it.
    pub(super) fn resume_lsn(&self) -> Option<u64> {
        (!matches!(self.stage, Stage::New | Stage::InSnapshot)).then_some(self.lsn)
    }

    /// Tells whether `event` of the transaction `xid` was already read, so that PostgreSQL is
    /// resending it. That is so if this position lies within that transaction, at or past the
    /// event.
    pub(super) fn has_read(&self, xid: u32, event: Event) -> bool {
        matches!(self.stage, Stage::InTransaction(last, _) if self.xid == Some(xid.into()) && event <= last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(offset: Value) -> Position {
        Position::from_offset(offset.as_object().expect("an object")).expect("a position")
    }

    #[test]
    fn each_stage_is_read_as_it_was_written() {
        let within = Stage::InTransaction(Event { lsn: 40, number: 2 }, "INSERT");
        for stage in [
            Stage::InSnapshot,
            Stage::AfterSnapshot,
            Stage::BetweenTransactions,
            within,
        ] {
            let position = Position {
                lsn: 50,
                stage,
                xid: Some(7),
                time: 1,
            };
            assert_eq!(read(position.offset()), position);
        }
    }

    #[test]
    fn offsets_of_debezium_say_where_to_go_on() {
        let copy = read(json!({
            "lsn_proc": 90, "lsn_events_processed": 2, "messageType": "INSERT",
            "lsn_commit": 80, "lsn": 90, "txId": 7,
        }));
        let covers = [(7, 85, 9), (7, 90, 2), (7, 90, 3), (8, 85, 1)]
            .map(|(xid, lsn, number)| copy.has_read(xid, Event { lsn, number }));
        assert_eq!(
            (copy.resume_lsn(), covers),
            (Some(80), [true, true, false, false])
        );
        assert_eq!(
            read(json!({"lsn": 9, "snapshot": true, "last_snapshot_record": false})).resume_lsn(),
            None
        );

        assert_eq!(
            read(json!({"lsn": 9, "snapshot": true, "last_snapshot_record": true})).resume_lsn(),
            Some(9)
        );
        assert_eq!(
            read(json!({"lsn": 9, "txId": 7, "ts_usec": 1})).resume_lsn(),
            Some(9)
        );
    }
}
