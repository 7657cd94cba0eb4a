//! The store of tiered storage: a shard's requests become objects in a bucket or a directory.
//!
//! It has threads of its own, so a store that hangs takes none from local partitions.

mod directory;
mod layout;
mod marker;
mod owner;
pub mod recovery;
mod settings;

use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_base::backoff::Backoff;
use ottla_log::SegmentFiles;
use ottla_node::config::BrokerConfig;
use ottla_node::remote::{
    Content, Load, Piece, RemoteSegment, StoreFailure, StoreRequest, StoreResponse,
};
use ottla_node::security::Keys;
use tokio::runtime::{Builder, Handle, Runtime};

use self::layout::Layout;
use self::marker::{PERIOD_MAX, PERIOD_MIN};
pub(crate) use self::owner::{Cluster, TOKEN_FILE};
use self::owner::{Ownership, Watcher};
use crate::store::Slice;

/// The size of each part of an upload. S3 requires 5 MiB for every part but the last.
const PART_BYTES: u64 = 8 << 20;
const THREADS_MAX: usize = 96;
/// The timeout of a read, since a hanging file system has none of its own.
const LOAD_MAX: Duration = Duration::from_secs(60);
/// How long a request in the middle of an upload is repeated.
const RETRIES_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Backoff = Backoff::from_ms(250, 4_000);
/// How long startup waits for the store to respond to its check.
const CHECK_MAX: Duration = Duration::from_secs(3);
/// The most buffers kept for reuse. A fresh one costs more in page faults than the read that fills
/// it.
const SPARE_BUFFERS_MAX: usize = 4;
const SPARE_BYTES: Range<usize> = (512 << 10)..(9 << 20);

/// Opens a bucket by Aiven's keys. The binary sets it, so that this crate is built without S3.
pub static OPEN_BUCKET: OnceLock<fn(&Keys, Handle) -> Result<Box<dyn Objects>, String>> =
    OnceLock::new();

static SPARE_BUFFERS: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// The content of an object, in order.
pub type Parts<'a> = &'a mut dyn Iterator<Item = Result<Bytes, StoreFailure>>;

/// An object store, such as a bucket or a directory. Each call blocks.
pub trait Objects: Send + Sync {
    /// Returns the name by which error and log messages refer to the object at `key`.
    fn name(&self, key: &str) -> String;
    /// Checks that the object store's location and credentials work, by probing `key`. The caller
    /// must choose a key that no object has.
    fn check(&self, key: &str) -> Result<(), StoreFailure>;
    /// Writes the concatenated `parts` to remote storage as the object `key`. The object is durable
    /// when the call returns.
    fn put(&self, key: &str, parts: Parts<'_>) -> Result<(), StoreFailure>;
    /// Reads an object, or only the bytes in `range`, into `into`.
    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        into: &mut Vec<u8>,
    ) -> Result<(), StoreFailure>;
    /// Deletes the object `key` from the remote store.
    fn delete(&self, key: &str) -> Result<(), StoreFailure>;

    /// Reads a small object, and returns its content with its version tag for a conditional write
    /// by [`Objects::put_if`]. Returns `None` if the object is missing.
    fn get_tagged(&self, key: &str) -> Result<Option<(Bytes, String)>, StoreFailure> {
        let mut content = Vec::new();
        match self.get(key, None, &mut content) {
            Err(StoreFailure::Refused(_)) => Ok(None),
            read => read.map(|()| Some((content.into(), String::new()))),
        }
    }

    /// Replaces an object atomically if its version tag still matches, and returns whether it was
    /// written. With a tag of `None`, it writes only if the object is missing. A store without
    /// conditional writes always writes.
    fn put_if(&self, key: &str, content: Bytes, _tag: Option<&str>) -> Result<bool, StoreFailure> {
        self.put(key, &mut std::iter::once(Ok(content)))
            .map(|()| true)
    }

    /// Returns the keys of all objects below a folder.
    fn list(&self, folder: &str) -> Result<Vec<String>, StoreFailure> {
        Err(StoreFailure::Refused(format!(
            "{} cannot be listed",
            self.name(folder)
        )))
    }
}

/// The object store of tiered storage, with its own threads for uploads, reads and deletions.
pub(crate) struct RemoteStore {
    runtime: Option<Runtime>,
    segments: Arc<SegmentStore>,
    ownership: OnceLock<Arc<Ownership>>,
}

/// The object store of tiered segments, with its key layout and rate limits.
struct SegmentStore {
    objects: Box<dyn Objects>,
    layout: Layout,
    copies: Quota,
    loads: Quota,
    verifications: Quota,
}

/// A byte rate limiter for remote storage. Its state is the time at which all bytes charged so far
/// would finish transferring at the permitted rate.
struct Quota(Mutex<Instant>);

/// A pooled buffer for data read from the remote store. It returns to the pool once the last
/// response that uses its bytes has been sent.
struct Buffer(Vec<u8>);

impl RemoteStore {
    /// Opens the remote store, or returns `None` without tiered storage. The error message names
    /// the configuration key at fault.
    pub(crate) fn open(config: &BrokerConfig) -> Result<Option<Self>, String> {
        if !config.remote_log_storage_system_enable || !config.process_roles.broker {
            return Ok(None);
        }

        let runtime = Builder::new_multi_thread()
            .worker_threads(2)
            .max_blocking_threads(THREADS_MAX)
            .thread_name("ottla-remote")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("no threads: {error}"))?;
        let (objects, layout, setting) = settings::open(config, runtime.handle().clone())?;
        let [copies, loads, verifications] = [(); 3].map(|()| Quota(Mutex::new(Instant::now())));
        let segments = Arc::new(SegmentStore {
            objects,
            layout,
            copies,
            loads,
            verifications,
        });

        let checked = Arc::clone(&segments);
        let (done, outcome) = std::sync::mpsc::channel();
        runtime
            .spawn_blocking(move || done.send(checked.objects.check(&checked.layout.unused_key())));
        let silent =
            StoreFailure::Unavailable(format!("{} does not answer", segments.objects.name("")));
        let store = Self {
            runtime: Some(runtime),
            segments,
            ownership: OnceLock::new(),
        };
        match outcome.recv_timeout(CHECK_MAX).unwrap_or(Err(silent)) {
            Ok(()) => {}
            Err(StoreFailure::Refused(sentence)) => return Err(format!("{setting}{sentence}")),
            Err(failure) => {
                tracing::warn!(target: "kafka.server", "{setting}{failure}. Segments stay local until it is back");
            }
        }
        Ok(Some(store))
    }

    /// Starts the background task that checks whether this cluster, and not a copy of it, owns the
    /// remote store. A marker object in the store shows the owner. Call this before the first
    /// request.
    pub(crate) fn start(
        &self,
        cluster: Weak<dyn Cluster>,
        config: &BrokerConfig,
    ) -> Result<(), String> {
        let ownership = Arc::clone(
            self.ownership
                .get_or_init(|| Arc::new(Ownership::new(cluster))),
        );
        let round =
            Duration::from_millis(config.remote_log_manager_task_interval_ms.unsigned_abs());
        let token_file = std::path::Path::new(&config.metadata_log_dir).join(TOKEN_FILE);
        let watcher = Watcher::new(
            Arc::clone(&self.segments),
            ownership,
            round.clamp(PERIOD_MIN, PERIOD_MAX),
            token_file,
            ottla_process::seed().map_err(|error| format!("no randomness: {error}"))?,
        );
        if let Some(runtime) = &self.runtime {
            runtime.spawn(watcher.run());
        }
        Ok(())
    }

    /// Copies, deletes, verifies or loads remote segment data in the background. Calls `respond`
    /// once with the outcome, on one of the store's threads. `rate` limits the transfer, in bytes
    /// per second.
    pub(crate) fn submit(
        &self,
        request: StoreRequest<Slice>,
        rate: i64,
        respond: Box<dyn FnOnce(StoreResponse) + Send>,
    ) {
        let (Some(runtime), Some(ownership)) = (&self.runtime, self.ownership.get().cloned())
        else {
            return;
        };
        let store = Arc::clone(&self.segments);
        match request {
            StoreRequest::Copy {
                job,
                segment,
                files,
            } => runtime.spawn_blocking(move || {
                respond(StoreResponse::Done {
                    job,
                    outcome: ownership
                        .check_may_write()
                        .and_then(|()| store.copy(&segment, files, rate)),
                });
            }),
            StoreRequest::Delete { job, segments } => runtime.spawn_blocking(move || {
                respond(StoreResponse::Done {
                    job,
                    outcome: ownership.permit_deletion(&store).and_then(|()| {
                        segments
                            .iter()
                            .try_for_each(|segment| store.delete(segment))
                    }),
                });
            }),
            StoreRequest::Verify { job, segment } => runtime.spawn_blocking(move || {
                respond(StoreResponse::Done {
                    job,
                    outcome: store.verify(&segment, rate),
                });
            }),
            StoreRequest::Load(load) => runtime.spawn(async move {
                let outcome = store.load_with_timeout(load.clone(), rate).await;
                respond(StoreResponse::Loaded(load, outcome));
            }),
        };
    }
}

impl Drop for RemoteStore {
    fn drop(&mut self) {
        self.runtime
            .take()
            .into_iter()
            .for_each(Runtime::shutdown_background);
    }
}

impl SegmentStore {
    /// Checks a local segment, then uploads its records, throttled to `rate`, and its indexes.
    fn copy(
        &self,
        segment: &RemoteSegment,
        files: SegmentFiles<Slice>,
        rate: i64,
    ) -> Result<(), StoreFailure> {
        let SegmentFiles { records, indexes } = files;
        let stem = self.layout.object_key_prefix(segment)?;
        let name = format!(
            "the local segment {} of {}-{}",
            segment.offsets.start, segment.topic, segment.partition.partition
        );
        let read = |positions| {
            read_part(&records, positions)
                .map_err(|error| StoreFailure::Damaged(format!("{name} cannot be read: {error}")))
        };
        segment.check_files(&name, &indexes, read)?;

        let mut parts = (0..records.len())
            .step_by(PART_BYTES as usize)
            .map(|start| {
                let end = records.len().min(start + PART_BYTES);
                std::thread::sleep(self.copies.reserve_bytes(end - start, rate));
                read(start..end)
            });
        self.objects.put(&format!("{stem}.log"), &mut parts)?;

        for (suffix, bytes) in self.layout.index_objects(segment, indexes) {
            let key = format!("{stem}{suffix}");
            with_retries(|| {
                self.objects
                    .put(&key, &mut std::iter::once(Ok(bytes.clone())))
            })?;
        }
        Ok(())
    }

    /// Reads a remote segment's indexes and records back to check that they are intact. The records
    /// are read at up to `rate` bytes per second.
    fn verify(&self, segment: &RemoteSegment, rate: i64) -> Result<(), StoreFailure> {
        segment
            .index_loads()
            .try_for_each(|load| self.load(&load).map(drop))?;
        let key = format!("{}.log", self.layout.object_key_prefix(segment)?);
        segment.check_records(&self.objects.name(&key), |positions| {
            let len = positions.end - positions.start;
            std::thread::sleep(self.verifications.reserve_bytes(len, rate));
            let mut buffer = Buffer::with_capacity(len as usize);
            self.objects.get(&key, Some(positions), &mut buffer.0)?;
            Ok(Bytes::from_owner(buffer))
        })
    }

    /// Deletes a segment's `.log` object and its accompanying objects, such as indexes, from the
    /// remote store.
    fn delete(&self, segment: &RemoteSegment) -> Result<(), StoreFailure> {
        let stem = self.layout.object_key_prefix(segment)?;
        [".log"]
            .iter()
            .chain(self.layout.suffixes())
            .try_for_each(|suffix| self.objects.delete(&format!("{stem}{suffix}")))
    }

    /// Loads part of a remote segment on a blocking thread, throttled to `rate` bytes per second.
    /// Reports the store as unavailable after the timeout `LOAD_MAX`.
    async fn load_with_timeout(
        self: Arc<Self>,
        load: Load,
        rate: i64,
    ) -> Result<Content, StoreFailure> {
        if let Piece::Records { positions, .. } = &load.piece
            && rate < i64::MAX
        {
            tokio::time::sleep(
                self.loads
                    .reserve_bytes(PART_BYTES.min(positions.end - positions.start), rate),
            )
            .await;
        }

        let store = Arc::clone(&self);
        let mut loading = tokio::task::spawn_blocking(move || store.load(&load));
        let Ok(Ok(outcome)) = tokio::time::timeout(LOAD_MAX, &mut loading).await else {
            loading.abort();
            return Err(StoreFailure::Unavailable(format!(
                "{} does not answer",
                self.objects.name("")
            )));
        };
        outcome
    }

    /// Downloads the index or the range of records that `load` asks for from a remote segment.
    fn load(&self, load: &Load) -> Result<Content, StoreFailure> {
        let stem = self.layout.object_key_prefix(&load.segment)?;
        let (key, range) = match load.piece {
            Piece::Index(index) => self.layout.locate(&*self.objects, &stem, index)?,
            Piece::Records { .. } => (format!("{stem}.log"), None),
        };
        let content = load.run(&self.objects.name(&key), |piece| {
            let range = if let Piece::Records { positions, .. } = piece {
                Some(positions)
            } else {
                range.clone()
            };
            let len = range.as_ref().map(|range| range.end - range.start);
            let mut buffer = Buffer::with_capacity(len.unwrap_or(0).min(PART_BYTES) as usize);
            if len != Some(0) {
                self.objects.get(&key, range, &mut buffer.0)?;
            }

            if matches!(load.piece, Piece::Index(_)) && len > Some(buffer.0.len() as u64) {
                return Err(StoreFailure::Refused(format!(
                    "{} is damaged: it ends early",
                    self.objects.name(&key)
                )));
            }
            Ok(Bytes::from_owner(buffer))
        });

        content.map_err(|failure| match failure {
            StoreFailure::Refused(_) => self
                .layout
                .transformation_error(&*self.objects, &stem)
                .unwrap_or(failure),
            StoreFailure::Unavailable(_) | StoreFailure::Damaged(_) => failure,
        })
    }
}

/// Retries a request for up to `RETRIES_MAX` while the store is unavailable. An upload's later
/// requests need this, since giving up would send the whole segment again.
pub fn with_retries<T>(
    mut request: impl FnMut() -> Result<T, StoreFailure>,
) -> Result<T, StoreFailure> {
    let mut first_failure = None;
    let mut failures = 0;
    loop {
        match request() {
            Err(StoreFailure::Unavailable(sentence))
                if first_failure.get_or_insert_with(Instant::now).elapsed() < RETRIES_MAX =>
            {
                crate::logging::warn_once(&sentence);
                std::thread::sleep(RETRY_PAUSE.count_failure(&mut failures));
            }
            outcome => return outcome,
        }
    }
}

/// Reads a byte range of `records` into a pooled buffer. `positions` is relative to the start of
/// the slice.
fn read_part(records: &Slice, positions: Range<u64>) -> std::io::Result<Bytes> {
    let len = (positions.end - positions.start) as usize;
    let mut part = Buffer::with_capacity(len);
    part.0.resize(len, 0);
    let mut rest = records.clone();
    rest.advance(positions.start);
    rest.read_into(&mut part.0)?;
    Ok(Bytes::from_owner(part))
}

impl Quota {
    /// Counts `bytes` against the rate limit for remote storage transfers, and returns how long to
    /// wait before transferring them.
    fn reserve_bytes(&self, bytes: u64, bytes_per_second: i64) -> Duration {
        let now = Instant::now();
        let mut busy_until = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // The cap lets a rate that was set too low be raised again.
        let pause = busy_until.saturating_duration_since(now).min(LOAD_MAX);
        *busy_until = now + pause + Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
        pause
    }
}

impl Buffer {
    /// Returns a buffer with room for at least `bytes`, reusing a spare one of similar size if
    /// there is one.
    fn with_capacity(bytes: usize) -> Self {
        let mut spares = SPARE_BUFFERS.lock().unwrap_or_else(PoisonError::into_inner);
        match spares
            .iter()
            .position(|buffer| (bytes..bytes + bytes / 4).contains(&buffer.capacity()))
        {
            Some(at) => Self(spares.remove(at)),
            // The next chunk may be a little longer.
            None => Self(Vec::with_capacity(bytes + bytes / 16)),
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if SPARE_BYTES.contains(&self.0.capacity()) {
            self.0.clear();
            let mut spares = SPARE_BUFFERS.lock().unwrap_or_else(PoisonError::into_inner);
            spares.insert(0, std::mem::take(&mut self.0));
            spares.truncate(SPARE_BUFFERS_MAX);
        }
    }
}
