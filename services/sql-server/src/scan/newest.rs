//! Finds the offsets from which a query for the newest rows of a topic has to read.
//!
//! The times of a partition are in no order, so its last records need not be its newest. They only
//! give a bound: if n of them are rows of at least some time, no older record is among the newest
//! n. The brokers know the first offset with that time.

use ottla_base::tree::IntoTree as _;
use ottla_sql::bounded::Worker;
use tokio::task::block_in_place;

use super::{Scan, Spans, narrow, offset_count};
use crate::context::Clients;
use crate::error::Result;

/// The records that are looked at in each partition beside the wanted ones, since some are no rows.
const SPARE_RECORDS: i64 = 500;
/// The last records are read twice, so they have to be at most this share of all.
const SHARE_DIVISOR: u64 = 4;

/// Skips the older offsets of each partition's scan, for a query that wants only the newest N rows.
/// The cut-off is found by reading the last records of each partition. Returns `spans` unchanged if
/// that would cost too much or finds too few rows.
pub(crate) async fn narrow_to_newest(
    clients: &Clients,
    spans: Spans,
    worker: &mut Worker,
) -> Result<Spans> {
    let Some(newest) = worker.newest() else {
        return Ok(spans);
    };
    let length = newest.count as i64 + SPARE_RECORDS;
    let tails = spans.iter().map(|(partition, span)| {
        (
            partition.clone(),
            span.start.max(span.end - length)..span.end,
        )
    });
    let tails: Spans = tails.into_map();
    if offset_count(&tails) > offset_count(&spans) / SHARE_DIVISOR {
        return Ok(spans);
    }

    let mut scan = Scan::start(&clients.config, tails)?;
    let mut keys = Vec::new();
    while let Some(records) = scan.next().await? {
        let rows = records.iter().filter(|record| worker.is_row(record));
        block_in_place(|| {
            keys.extend(rows.map(|row| {
                if newest.is_by_time {
                    row.timestamp
                } else {
                    row.offset
                }
            }));
        });
    }

    keys.sort_unstable_by(|one, other| other.cmp(one));
    let Some(&least) = keys.get(newest.count - 1) else {
        return Ok(spans);
    };
    let (from_offset, from_ms) = if newest.is_by_time {
        (0, Some(least))
    } else {
        (least, None)
    };
    narrow(
        &clients.admin()?,
        spans,
        &(0..=i32::MAX),
        &(from_offset..=i64::MAX),
        from_ms,
    )
    .await
}
