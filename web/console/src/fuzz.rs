//! The console's parsers, as functions of any bytes.

use ottla_protocol::Bytes;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_record::Record;

use crate::model::records::content::DecodeOptions;
use crate::model::records::fetched::{FetchedRecords, Step};
use crate::model::records::query::Query;
use crate::model::route::Route;

/// The fuzz targets, whose names are unique in the workspace. A target panics on a bug.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[("console-search", search), ("console-fetch", fetch)];

/// The query of an address, and after a line feed the record that its filter looks at.
pub(crate) fn search(input: &[u8]) {
    let (address, value) =
        input.split_at(input.iter().position(|byte| *byte == b'\n').unwrap_or(0));
    let Ok(query) = Query::from_route(&Route::parse("topic", &String::from_utf8_lossy(address)))
    else {
        return;
    };
    let value = Some(Bytes::copy_from_slice(value.get(1..).unwrap_or_default()));
    let record = Record {
        key: value.clone(),
        value,
        ..Record::default()
    };

    let reading = DecodeOptions {
        formats: query.formats,
        has_registry: true,
        decode: |_| Err(String::new()),
    };
    if let Some(filter) = &query.filter {
        _ = filter.matches(&record, &reading);
    }
    assert!((3..=5).contains(&query.range(0, 3..5, -1).start));
}

/// The batches of a fetch.
pub(crate) fn fetch(input: &[u8]) {
    let data = PartitionData {
        records: Bytes::copy_from_slice(input).into(),
        ..Default::default()
    };
    let offsets = FetchedRecords::new(&data, 0).map(|step| match step {
        Step::Record(Record { offset, .. })
        | Step::Passed(offset)
        | Step::Unreadable { offset, .. } => offset,
    });
    assert!(offsets.is_sorted());
}
