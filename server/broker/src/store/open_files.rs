//! The bounded cache of open descriptors.

use std::collections::VecDeque;
use std::fs;
use std::io::{self, Read as _};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use ottla_log::store::StoreError;
use tokio::sync::Semaphore;

use super::error::store_error;
use super::file::{Inner, Inode, Open, Readers, State};
use super::shortage::{self, is_shortage};

/// Second chance: a file that was used since the hand last passed stays open.
#[derive(Debug)]
pub(super) struct OpenFiles {
    max: usize,
    /// Whether files are opened for writing too.
    writes: bool,
    /// Files with an open descriptor, in the order in which the hand will pass them.
    clock: Mutex<VecDeque<Weak<Inner>>>,
    /// Descriptors for files that have lost their name while slices of them are out.
    nameless: Arc<Semaphore>,
}

impl OpenFiles {
    pub(super) fn new(max: usize, writes: bool) -> Self {
        let nameless = Arc::new(Semaphore::new((max / 8).clamp(8, Semaphore::MAX_PERMITS)));
        Self { max: max.max(1), writes, clock: Mutex::default(), nameless }
    }

    /// Runs an operation on files until it ends otherwise than in a shortage. To its caller a
    /// shortage is a slow disk, so no log is left half changed and no directory fails.
    pub(super) fn waiting<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match self.with_room(&mut operation) {
                Err(error) if is_shortage(&error) => shortage::pause(&error),
                ended => return ended,
            }
        }
    }

    /// Runs an operation, and in a shortage again while the cache has descriptors to close.
    fn with_room<T>(&self, mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match operation() {
                Err(error) if is_shortage(&error) && self.close_half() => {}
                ended => return ended,
            }
        }
    }

    /// The descriptor of a file, opened if need be.
    pub(super) fn get(&self, file: &Arc<Inner>) -> Result<Arc<Open>, StoreError> {
        // The file is not locked during a pause: a connection that sends it must be free to end.
        self.waiting(|| self.open(file, &mut file.state()))
            .map_err(|error| store_error(file.state().path.as_deref().unwrap_or_default(), "open", &error))
    }

    /// The descriptor for a slice. It does not wait: a connection that ends gives one back.
    pub(super) fn get_for(&self, file: &Arc<Inner>, readers: &Arc<Readers>) -> io::Result<Arc<Open>> {
        self.with_room(|| {
            let mut state = file.state();
            match Arc::ptr_eq(&state.readers, readers) {
                true => self.open(file, &mut state),
                false => readers.kept().ok_or_else(|| io::ErrorKind::NotFound.into()),
            }
        })
    }

    fn open(&self, file: &Arc<Inner>, state: &mut State) -> io::Result<Arc<Open>> {
        if let Some(open) = &state.open {
            if !file.used.load(Ordering::Relaxed) {
                file.used.store(true, Ordering::Relaxed);
            }
            return Ok(Arc::clone(open));
        }
        let path = state.path.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let opened = fs::OpenOptions::new().read(true).write(self.writes).open(path)?;
        let open = Arc::new(Open::new(opened, Arc::clone(&state.inode))?);
        state.open = Some(Arc::clone(&open));
        self.entered(file);
        Ok(open)
    }

    /// Takes in the descriptor of a file just created.
    pub(super) fn adopt(&self, file: &Arc<Inner>, opened: fs::File) {
        let mut state = file.state();
        // A file removed from outside and created anew: whatever was known of the old inode is
        // void.
        (state.inode, state.readers) = Default::default();
        state.open = Some(Arc::new(Open::of_empty(opened, Arc::clone(&state.inode))));
        self.entered(file);
    }

    /// Before a file loses its name: the slices that are out get a descriptor of their own. Beyond
    /// the bound they get none, and their clients have to connect and fetch again.
    pub(super) fn keep_for_slices(&self, file: &Arc<Inner>) {
        if !file.state().has_slices_out() {
            return;
        }
        let permit = Arc::clone(&self.nameless).try_acquire_owned().ok();
        let kept = permit.and_then(|permit| Some((self.get(file).ok()?, permit)));
        let mut state = file.state();
        let readers = std::mem::take(&mut state.readers);
        if let Some(kept) = kept {
            readers.keep(kept);
        }
    }

    /// Cuts a file to `len` bytes. While slices of it are out its inode keeps its length: the kept
    /// prefix becomes a new file under the same name, and the old one dies with its last slice.
    pub(super) fn truncate(&self, file: &Arc<Inner>, len: u64) -> Result<(), StoreError> {
        let open = self.get(file)?;
        let path = file.state().path.clone().ok_or(StoreError::NotFound)?;
        let failed = |error: io::Error| store_error(&path, "truncate", &error);
        if len >= open.len() {
            return Ok(());
        }
        if !file.state().has_slices_out() {
            return self.waiting(|| open.set_len(len)).map_err(failed);
        }
        self.keep_for_slices(file);
        let replace = || {
            let mut state = file.state();
            copy_prefix(&path, len)?;
            (state.open, state.inode) = (None, Arc::<Inode>::default());
            Ok(())
        };
        self.waiting(replace).map_err(failed)
    }

    fn clock(&self) -> MutexGuard<'_, VecDeque<Weak<Inner>>> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn entered(&self, file: &Arc<Inner>) {
        let mut clock = self.clock();
        clock.push_back(Arc::downgrade(file));
        shrink_to(&mut clock, self.max);
    }

    /// False if there was nothing to close.
    fn close_half(&self) -> bool {
        let mut clock = self.clock();
        let before = clock.len();
        shrink_to(&mut clock, before / 2);
        clock.len() < before
    }
}

/// Closes files not used recently until `target` remain. Locked files are skipped.
fn shrink_to(clock: &mut VecDeque<Weak<Inner>>, target: usize) {
    // Twice round: the first pass takes every second chance away.
    for _ in 0..clock.len() * 2 {
        if clock.len() <= target {
            return;
        }
        let Some(oldest) = clock.pop_front() else { return };
        let Some(file) = oldest.upgrade() else { continue };
        let stays = file.used.swap(false, Ordering::Relaxed) || !file.try_close();
        if stays {
            clock.push_back(oldest);
        }
    }
}

/// Copies the first `len` bytes of the file at `path` into a new file that then takes its place.
/// The name that it has until then is one that Kafka and we remove when a log is opened.
fn copy_prefix(path: &str, len: u64) -> io::Result<()> {
    let temporary = format!("{path}.truncated.deleted");
    let mut copy = fs::File::create(&temporary)?;
    let copied = io::copy(&mut fs::File::open(path)?.take(len), &mut copy)?;
    if copied < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    // The prefix may be durable already: the rename must not undo that.
    copy.sync_data()?;
    fs::rename(&temporary, path)
}
