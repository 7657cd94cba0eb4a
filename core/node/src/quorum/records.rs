//! Metadata records as they stand in batches of the log.

use ottla_protocol::Bytes;
use ottla_protocol::records::MetadataRecord;
use ottla_record::{Compressors, batches};

use super::METADATA_DIR;
use super::open::OpenError;
use crate::metadata::{MetadataState, record};

/// The metadata records decoded from a run of complete batches, with the next offset and the last
/// batch's timestamp.
#[derive(Clone, Debug, Default)]
pub(crate) struct DecodedBatches {
    /// Metadata records with their offsets; control records are left out.
    pub records: Vec<(i64, MetadataRecord)>,
    /// The offset after the last batch.
    pub next_offset: i64,
    /// The largest timestamp of the last batch, ms.
    pub timestamp: i64,
}

/// Decodes the metadata records from `offset` on in `bytes`, which must hold whole batches. The
/// error says what is invalid, and at which offset.
pub(crate) fn decode(
    bytes: &Bytes,
    compressors: &Compressors,
    offset: i64,
) -> Result<DecodedBatches, OpenError> {
    let mut decoded = DecodedBatches {
        next_offset: offset,
        ..DecodedBatches::default()
    };
    for batch in batches(bytes) {
        let at = decoded.next_offset;
        let broken = |reason: String| invalid_record_error(at, &reason);
        let batch = batch.map_err(|error| broken(error.to_string()))?;
        decoded.next_offset = batch.header().next_offset();
        decoded.timestamp = batch.header().max_timestamp;
        if batch.header().is_control() {
            continue;
        }

        for record in batch
            .records(compressors)
            .map_err(|error| broken(error.to_string()))?
        {
            let record = record.map_err(|error| broken(error.to_string()))?;
            if record.offset >= offset {
                let value = record.value.unwrap_or_default();
                let (metadata, _) = MetadataRecord::decode(value)
                    .map_err(|error| invalid_record_error(record.offset, &error.to_string()))?;
                decoded.records.push((record.offset, metadata));
            }
        }
    }
    Ok(decoded)
}

/// Replays the records onto `state`, and returns them without their offsets.
pub(crate) fn replay(
    decoded: DecodedBatches,
    state: &mut MetadataState,
) -> Result<Vec<MetadataRecord>, OpenError> {
    let mut records = Vec::with_capacity(decoded.records.len());
    for (offset, one) in decoded.records {
        let refused =
            |error| invalid_record_error(offset, &format!("{}: {error}", record::name(&one)));
        state.replay(&one).map_err(refused)?;
        records.push(one);
    }
    Ok(records)
}

/// Builds the error for an invalid metadata record at `offset`.
fn invalid_record_error(offset: i64, reason: &str) -> OpenError {
    OpenError::BadRecord(format!("{METADATA_DIR} at offset {offset}: {reason}"))
}
