//! A reader's position, and the source offset that stores it.

use ottla_connect_api::{Error, Fields, Result, SourceOffset};

use crate::calendar::SECOND;

const KEYS: [&str; 4] = [
    "incrementing",
    "timestamp",
    "timestamp_nanos",
    "timestamp_shift",
];

/// A row's values of the timestamp and incrementing columns, by which the source orders rows and
/// resumes reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Position {
    /// In microseconds.
    pub(super) timestamp: Option<i64>,
    pub(super) incrementing: Option<i64>,
}

impl Position {
    /// Returns the position whose timestamp is later by `micros`.
    pub(super) fn shifted(self, micros: i64) -> Self {
        Self {
            timestamp: self.timestamp.map(|own| own.saturating_add(micros)),
            ..self
        }
    }
}

/// The content of a source offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Offset {
    /// Its timestamp is the value that the database prints, read in `db.timezone`.
    pub(super) position: Position,
    /// For MySQL's `TIMESTAMP`, the microseconds by which that timestamp is after the column's
    /// instant. It tells apart the two passes through an hour that occurs twice.
    pub(super) shift: Option<i64>,
}

impl Offset {
    pub(super) fn from_fields(fields: &Fields) -> Self {
        let [incrementing, millis, nanos, shift_ms] =
            KEYS.map(|key| fields.get(key).and_then(serde_json::Value::as_i64));
        // The nanoseconds are those of the second, and so repeat the milliseconds.
        let timestamp = millis.map(|millis| match nanos {
            Some(nanos) => millis
                .div_euclid(1000)
                .saturating_mul(SECOND)
                .saturating_add(nanos / 1000),
            None => millis.saturating_mul(1000),
        });
        Self {
            position: Position {
                timestamp,
                incrementing,
            },
            shift: shift_ms.map(|millis| millis.saturating_mul(1000)),
        }
    }

    pub(super) fn to_fields(self) -> Fields {
        let timestamp = self.position.timestamp;
        let numbers = [
            self.position.incrementing,
            timestamp.map(|micros| micros.div_euclid(1000)),
            timestamp.map(|micros| micros.rem_euclid(SECOND) * 1000),
            self.shift.map(|micros| micros / 1000),
        ];
        KEYS.into_iter()
            .zip(numbers)
            .filter_map(|(key, number)| Some((key.to_owned(), number?.into())))
            .collect()
    }
}

/// Validates a JDBC source offset submitted through the REST API. Its partition must name a table
/// or query, and the offset may hold only integers under the known keys.
pub(in crate::jdbc::source) fn check_offset(given: &SourceOffset) -> Result<()> {
    let Some(offset) = &given.offset else {
        return Ok(());
    };
    let is_known = |(key, value): (&String, &serde_json::Value)| {
        KEYS.contains(&key.as_str()) && value.is_i64()
    };
    let names_a_source = ["table", "query"]
        .iter()
        .any(|key| given.partition.contains_key(*key));
    if names_a_source && offset.iter().all(is_known) {
        Ok(())
    } else {
        Err(Error::record(
            "A partition has the key table or query, and an offset the integers incrementing, timestamp, \
             timestamp_nanos and timestamp_shift.",
        ))
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::json;

    use super::*;

    #[test]
    fn an_offset_keeps_the_microseconds_of_a_timestamp() {
        let offset = Offset {
            position: Position {
                timestamp: Some(-1_234_567),
                incrementing: Some(7),
            },
            shift: None,
        };
        let fields = json!({"incrementing": 7, "timestamp": -1235, "timestamp_nanos": 765_433_000});
        assert_eq!(serde_json::Value::Object(offset.to_fields()), fields);
        assert_eq!(Offset::from_fields(&offset.to_fields()), offset);
    }
}
