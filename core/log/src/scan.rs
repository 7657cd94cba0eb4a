//! Walking the batches of a segment from its file, in bounded pieces.

use super::error::LogError;
use super::producer_state::Marker;
use super::segment::{BatchAt, Segment};
use super::store::{LogStore, StoreError};
use ottla_record::crc::{CrcAlgorithm, Digest, checksum};
use ottla_record::{BATCH_HEADER_SIZE, BatchError, BatchHeader};

/// Bytes held of a file while it is walked.
const CHUNK_BYTES: usize = 64 << 10;
/// A control batch is at most this large; a larger one holds no marker.
const CONTROL_BATCH_BYTES_MAX: usize = 4 << 10;
/// The checksum of format v2 covers what follows this byte.
const CRC_START: usize = 21;
/// In a legacy message, offset, size and checksum come first; the checksum covers the rest.
const LEGACY_CRC_START: usize = 16;

/// A buffered, sequential reader of a segment's batches.
#[derive(Clone, Debug)]
pub struct Scan {
    /// The byte position of the next batch.
    pub position: u64,
    buffer: Vec<u8>,
    buffer_position: u64,
}

/// A record batch found while scanning a log: its header, its position and any transaction marker
/// that it holds.
#[derive(Clone, Copy, Debug)]
pub struct Scanned {
    /// The batch's header and position.
    pub batch: BatchAt,
    /// The transaction marker, if this is a control batch that holds one.
    pub marker: Option<Marker>,
}

/// The reason why a scan stopped before the end of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanError {
    /// Storage failed.
    Store(StoreError),
    /// The bytes at the position are not a complete, valid batch.
    Torn(String),
    /// A message of format v0 or v1, for a caller that cannot use one. [`Scan`] itself walks over
    /// them.
    Legacy,
}

impl From<StoreError> for ScanError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Scan {
    /// Creates a scan of a segment file's batches that begins at byte `position`.
    pub fn starting_at(position: u64) -> Self {
        Self {
            position,
            buffer: Vec::new(),
            buffer_position: 0,
        }
    }

    /// Returns the next batch; `None` at the end of the segment. Verifies its checksum only with
    /// `check`.
    pub fn next<S: LogStore>(
        &mut self,
        store: &mut S,
        segment: &Segment<S::File>,
        check: bool,
    ) -> Result<Option<Scanned>, ScanError> {
        self.position = segment.skip_damage(self.position);
        let position = self.position;
        let remaining = segment.size.saturating_sub(position);
        if remaining == 0 {
            return Ok(None);
        }

        let header = BatchHeader::read_stored(self.fill(store, segment, BATCH_HEADER_SIZE)?)
            .map_err(|error| ScanError::Torn(error.to_string()))?;
        let size = header.size_in_bytes();
        if size as u64 > remaining {
            return Err(ScanError::Torn(format!(
                "batch of {size} bytes ends after {remaining}"
            )));
        }

        if header.last_offset_delta < 0 {
            return Err(ScanError::Torn(format!(
                "last offset delta {} is negative",
                header.last_offset_delta
            )));
        }

        if check {
            self.check_crc(store, segment, &header)?;
        }

        let mut marker = None;
        if header.is_control() && header.has_producer_id() && size <= CONTROL_BATCH_BYTES_MAX {
            let body = self
                .fill(store, segment, size)?
                .get(BATCH_HEADER_SIZE..size);
            marker = body.and_then(|body| Marker::read(&header, body));
        }

        self.position = position.saturating_add(size as u64);
        Ok(Some(Scanned {
            batch: BatchAt { position, header },
            marker,
        }))
    }

    /// Verifies the checksum of the batch at the scan's current position in `segment`. A mismatch
    /// is reported as a torn write.
    fn check_crc<S: LogStore>(
        &mut self,
        store: &mut S,
        segment: &Segment<S::File>,
        header: &BatchHeader,
    ) -> Result<(), ScanError> {
        let size = header.size_in_bytes();
        let (algorithm, from) = checksummed_part(header);
        let computed = match size {
            ..=CHUNK_BYTES => checksum(
                algorithm,
                self.fill(store, segment, size)?
                    .get(from..size)
                    .unwrap_or_default(),
            ),
            _ => self.digest(store, segment, algorithm, from, size)?,
        };

        if computed != u64::from(header.crc) {
            let computed = u32::try_from(computed).unwrap_or(0);
            return Err(ScanError::Torn(
                BatchError::CrcMismatch {
                    stored: header.crc,
                    computed,
                }
                .to_string(),
            ));
        }
        Ok(())
    }

    /// Computes the checksum of the bytes `from..to` of a batch that is larger than the buffer.
    fn digest<S: LogStore>(
        &mut self,
        store: &mut S,
        segment: &Segment<S::File>,
        algorithm: CrcAlgorithm,
        from: usize,
        to: usize,
    ) -> Result<u64, ScanError> {
        let mut digest = Digest::new(algorithm);
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut done = from;
        while done < to {
            let wanted = to.saturating_sub(done).min(CHUNK_BYTES);
            let at = self.position.saturating_add(done as u64);
            let read = store.read_at(
                &segment.log,
                at,
                chunk.get_mut(..wanted).unwrap_or_default(),
            )?;
            if read == 0 {
                return Err(ScanError::Torn("the file ends early".to_owned()));
            }
            digest.update(chunk.get(..read).unwrap_or_default());
            done = done.saturating_add(read);
        }
        Ok(digest.finalize())
    }

    /// Returns the segment's bytes from the scan's current position, refilling the read buffer if
    /// it holds fewer than `wanted`. The result is shorter than `wanted` only at the end of the
    /// file, or if `wanted` exceeds the buffer's size.
    fn fill<S: LogStore>(
        &mut self,
        store: &mut S,
        segment: &Segment<S::File>,
        wanted: usize,
    ) -> Result<&[u8], StoreError> {
        let held = |scan: &Self| {
            let skip = scan.position.checked_sub(scan.buffer_position)?;
            let skip = usize::try_from(skip)
                .ok()
                .filter(|skip| *skip <= scan.buffer.len())?;
            Some(skip)
        };
        let enough =
            held(self).is_some_and(|skip| self.buffer.len().saturating_sub(skip) >= wanted);
        let remaining =
            usize::try_from(segment.size.saturating_sub(self.position)).unwrap_or(usize::MAX);
        if !enough {
            self.buffer.resize(CHUNK_BYTES.min(remaining), 0);
            let read = store.read_at(&segment.log, self.position, &mut self.buffer)?;
            self.buffer.truncate(read);
            self.buffer_position = self.position;
        }

        Ok(held(self)
            .and_then(|skip| self.buffer.get(skip..))
            .unwrap_or_default())
    }
}

/// Returns the CRC algorithm of a batch or legacy message, and the byte position in it at which the
/// checksummed data begins.
pub(crate) fn checksummed_part(header: &BatchHeader) -> (CrcAlgorithm, usize) {
    if header.is_legacy() {
        (CrcAlgorithm::Crc32IsoHdlc, LEGACY_CRC_START)
    } else {
        (CrcAlgorithm::Crc32Iscsi, CRC_START)
    }
}

/// Tells whether the segment continues after the damage at byte `position`, with a valid batch
/// whose offset is at least `next_offset`. It scans every byte, so use it only on damaged logs.
pub(crate) fn continues_after<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
    position: u64,
    next_offset: i64,
) -> Result<bool, StoreError> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut start = position.saturating_add(1);
    while start < segment.size {
        let read = store.read_at(&segment.log, start, &mut chunk)?;
        let bytes = chunk.get(..read).unwrap_or_default();
        for (at, window) in bytes.windows(BATCH_HEADER_SIZE).enumerate() {
            let Ok(header) = BatchHeader::read_stored(window) else {
                continue;
            };
            let begin = start.saturating_add(at as u64);
            let fits = begin.saturating_add(header.size_in_bytes() as u64) <= segment.size;
            if fits && header.base_offset >= next_offset && segment.fits(header.last_offset()) {
                let mut scan = Scan::starting_at(begin);
                match scan.next(store, segment, true) {
                    Ok(Some(_)) => return Ok(true),
                    Ok(None) | Err(ScanError::Torn(_) | ScanError::Legacy) => {}
                    Err(ScanError::Store(error)) => return Err(error),
                }
            }
        }

        let step = read.saturating_sub(BATCH_HEADER_SIZE.saturating_sub(1));
        if step == 0 {
            break;
        }
        start = start.saturating_add(step as u64);
    }
    Ok(false)
}

impl ScanError {
    /// Converts this to a [`LogError`] that names the segment's file and `position`.
    pub fn at<F: Clone>(self, segment: &Segment<F>, position: u64) -> LogError {
        let reason = match self {
            Self::Store(error) => return error.into(),
            Self::Torn(reason) => reason,
            Self::Legacy => "a message of format v0 or v1".to_owned(),
        };
        let path =
            super::file_names::with_offset(segment.base_offset, super::file_names::LOG_SUFFIX);
        LogError::Corrupt {
            path,
            position,
            reason,
        }
    }
}
