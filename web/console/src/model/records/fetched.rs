//! One partition of a fetch, record by record, so that its reader can pause between any two.

use std::collections::BTreeSet;

use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_record::compression::{Codec, DecompressionLimits};
use ottla_record::{Batch, BatchError, Batches, Compressors, Record, Records, batches};

/// The most bytes of a decompressed batch. The page blocks while a batch is decompressed.
const UNPACKED_BYTES_MAX: usize = 32 << 20;

/// The next item in a partition's fetched data: a record, an offset to skip to, or an unreadable
/// batch.
#[derive(Debug, PartialEq)]
pub(crate) enum Step {
    Record(Record),
    /// No further record lies before this offset.
    Passed(i64),
    /// A batch is left out, for this reason.
    Unreadable {
        offset: i64,
        reason: String,
    },
}

/// An iterator over one partition's records in a Fetch response. It leaves out transaction markers,
/// the aborted transactions that the broker names, and records before the offset that was asked
/// for.
pub(crate) struct FetchedRecords {
    from: i64,
    batches: Batches,
    /// The rest of the current batch, and the offset after it.
    open: Option<(Option<Records>, i64)>,
    /// First offset and producer of the aborted transactions that have not begun, the next last.
    aborted_ahead: Vec<(i64, i64)>,
    aborting_producers: BTreeSet<i64>,
    compressors: Compressors,
}

impl FetchedRecords {
    /// Prepares to read the records of one partition of a Fetch response, starting at the offset
    /// `from`.
    pub(crate) fn new(data: &PartitionData, from: i64) -> Self {
        let aborted = data.aborted_transactions.iter().flatten();
        let mut aborted_ahead: Vec<_> = aborted
            .map(|transaction| (transaction.first_offset, transaction.producer_id))
            .collect();
        aborted_ahead.sort_unstable();
        aborted_ahead.reverse();

        let limits = DecompressionLimits {
            bytes_max: UNPACKED_BYTES_MAX,
            ..Default::default()
        };
        Self {
            from,
            batches: batches(&data.records.bytes().cloned().unwrap_or_default()),
            open: None,
            aborted_ahead,
            aborting_producers: BTreeSet::new(),
            compressors: Compressors {
                limits,
                ..decompressors()
            },
        }
    }

    /// Checks a batch's CRC and returns its records, or `None` for a control batch or an aborted
    /// one.
    fn records_of(&mut self, batch: &Batch) -> Result<Option<Records>, String> {
        batch.check_crc().map_err(|error| error.to_string())?;
        while let Some((_, producer)) = self
            .aborted_ahead
            .pop_if(|(first, _)| *first <= batch.last_offset())
        {
            self.aborting_producers.insert(producer);
        }

        if batch.is_control() {
            self.aborting_producers.remove(&batch.producer_id);
            return Ok(None);
        }
        if batch.is_transactional() && self.aborting_producers.contains(&batch.producer_id) {
            return Ok(None);
        }

        batch
            .records(&self.compressors)
            .map(Some)
            .map_err(|error| error.to_string())
    }
}

impl Iterator for FetchedRecords {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        let reason = loop {
            if let Some((records, end)) = &mut self.open {
                match records.as_mut().and_then(Iterator::next) {
                    Some(Ok(record)) if record.offset < self.from => continue,
                    Some(Ok(record)) => {
                        self.from = record.offset.saturating_add(1);
                        return Some(Step::Record(record));
                    }
                    Some(Err(error)) => break error.to_string(),
                    None => {
                        self.from = self.from.max(*end);
                        self.open = None;
                        return Some(Step::Passed(self.from));
                    }
                }
            }

            match self.batches.next()? {
                Ok(batch) => match self.records_of(&batch) {
                    Ok(records) => self.open = Some((records, batch.next_offset())),
                    Err(reason) => {
                        self.open = Some((None, batch.next_offset()));
                        break reason;
                    }
                },
                // A response may end in the middle of a batch.
                Err(BatchError::Incomplete { .. }) => return None,
                Err(error) => break error.to_string(),
            }
        };
        Some(Step::Unreadable {
            offset: self.from,
            reason,
        })
    }
}

/// Returns codecs that only decompress, and panic if asked to compress. Leaving out the encoders
/// shrinks the console's download, and it writes only uncompressed batches.
pub(super) fn decompressors() -> Compressors {
    let Compressors {
        gzip,
        snappy,
        lz4,
        zstd,
        limits,
    } = Compressors::default();
    let only = |codec: Codec| Codec {
        compress: |_, _, _| unreachable!("nothing is compressed"),
        ..codec
    };
    Compressors {
        gzip: only(gzip),
        snappy: only(snappy),
        lz4: only(lz4),
        zstd: only(zstd),
        limits,
    }
}
