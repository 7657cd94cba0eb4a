//! Simulated devices, which track the data that survives a power loss.
//!
//! A [`Device`] is a page cache over a disk. Everything is readable from the cache at once, and a
//! killed process loses nothing of it. After a power loss there is what was synced, and of the rest
//! whatever the disk happened to have written: pages of 4 KiB in any order (a size without its
//! pages reads as zeros), the last one torn, and of what was created, renamed and removed in a
//! directory the first few operations since its last sync.

use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeMap, BTreeSet};

use crate::memory::{Content, Inode, MemorySlice, MemoryStore, Node, PAGE_SIZE};
use crate::store::Entry;
use crate::store::SyncTarget;
use crate::{LogStore, StoreError};

/// The numbers of files and directory changes that a power loss affected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Files that ended up with other bytes than were written last.
    pub files: u64,
    /// Creations, renames and removals that were undone.
    pub entries: u64,
}

impl std::ops::AddAssign for Losses {
    fn add_assign(&mut self, other: Self) {
        self.files += other.files;
        self.entries += other.entries;
    }
}

/// A directory by identity: it stays the same directory through renames. 0 is the root.
type DirectoryId = u64;

/// The file or directory that a name in a directory refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Child {
    File(Inode),
    Directory(DirectoryId),
}

/// The addition, removal or renaming of an entry in a simulated disk's directory.
#[derive(Clone, Debug)]
enum Change {
    Link(String, Child),
    Unlink(String),
    Rename(String, String),
}

/// A simulated disk with its page cache, which tracks the data that would survive a power loss.
#[derive(Clone, Default)]
pub(crate) struct Device {
    cache: MemoryStore,
    /// The directories in the cache, by path.
    directories: BTreeMap<String, DirectoryId>,
    next_directory: DirectoryId,
    /// Changes that are not known to be durable, in order.
    journal: Vec<(u64, DirectoryId, Change)>,
    next_number: u64,
    durable_directories: BTreeMap<DirectoryId, BTreeMap<String, Child>>,
    /// Each file's durable content, with the number of the sync that wrote it.
    durable_files: BTreeMap<u64, (u64, Content)>,
    /// The content that failed syncs should have written, by inode. Later syncs skip those pages.
    forsaken: BTreeMap<u64, Content>,
    /// The files that were overwritten in place. Any of their pages may reach the disk.
    overwritten: BTreeSet<Inode>,
}

/// An unfinished fsync on a simulated [`Device`], with the file contents and directories that it
/// will make durable.
#[derive(Clone, Debug)]
pub struct PendingSync {
    number: u64,
    files: Vec<(Inode, Content)>,
    directories: Vec<DirectoryId>,
}

impl PendingSync {
    /// Tells whether the sync covers any file, as opposed to only directories.
    pub fn has_files(&self) -> bool {
        !self.files.is_empty()
    }

    /// Tells whether the sync covers any directory.
    pub fn has_directories(&self) -> bool {
        !self.directories.is_empty()
    }
}

impl Device {
    /// Creates an empty device.
    pub(crate) fn new() -> Self {
        Self {
            next_directory: 1,
            ..Self::default()
        }
    }

    /// Returns a copy of the simulated disk, for reading its current files. The copy does not know
    /// which data has been synced.
    pub(super) fn copy_for_reads(&self) -> Self {
        Self {
            cache: self.cache.clone(),
            ..Self::new()
        }
    }

    /// Creates a device that holds one empty, durable directory.
    pub(crate) fn with_directory(path: &str) -> Self {
        let mut disk = Self::new();
        // This cannot fail on an empty device.
        _ = disk.create_dir(path);
        disk.persist_changes(|_, _| true);
        disk
    }

    /// Splits a path on the simulated disk into its parent directory's id and its last component. A
    /// top-level path is returned whole, with the root's id 0.
    fn parent_and_name<'a>(&self, path: &'a str) -> (DirectoryId, &'a str) {
        match path.rsplit_once('/') {
            Some((parent, name)) if !parent.is_empty() => {
                (self.directories.get(parent).copied().unwrap_or(0), name)
            }
            _ => (0, path),
        }
    }

    /// Records a directory change that is not yet durable.
    fn record_change(&mut self, directory: DirectoryId, change: Change) {
        self.journal.push((self.next_number, directory, change));
        self.next_number += 1;
    }

    /// Records a new directory entry that is not yet durable.
    fn link(&mut self, path: &str, child: Child) {
        let (parent, name) = self.parent_and_name(path);
        let name = name.to_owned();
        self.record_change(parent, Change::Link(name, child));
    }

    /// Makes a directory entry's creation, removal or renaming durable, so that it survives a
    /// simulated power loss.
    fn persist_entry_change(&mut self, directory: DirectoryId, change: Change) {
        let entries = self.durable_directories.entry(directory).or_default();
        match change {
            Change::Link(name, child) => {
                entries.insert(name, child);
            }
            Change::Unlink(name) => {
                entries.remove(&name);
            }
            Change::Rename(from, to) => {
                if let Some(child) = entries.remove(&from) {
                    entries.insert(to, child);
                }
            }
        }
    }

    /// Makes selected unsynced directory changes durable on the simulated disk, in order. The
    /// predicate `durable` selects a change by its sequence number and directory. The other changes
    /// stay pending.
    fn persist_changes(&mut self, mut durable: impl FnMut(u64, DirectoryId) -> bool) {
        let journal = std::mem::take(&mut self.journal);
        for (number, directory, change) in journal {
            if durable(number, directory) {
                self.persist_entry_change(directory, change);
            } else {
                self.journal.push((number, directory, change));
            }
        }
    }

    /// Begins a simulated fsync of `targets` by capturing their current contents. Later writes are
    /// not covered.
    pub(crate) fn pending(&mut self, targets: &[SyncTarget<Device>]) -> PendingSync {
        let mut pending = PendingSync {
            number: self.next_number,
            files: Vec::new(),
            directories: Vec::new(),
        };

        // Syncs are numbered because a later one supersedes an earlier one.
        self.next_number += 1;
        for target in targets {
            match target {
                SyncTarget::File(inode) => {
                    pending.files.extend(
                        self.cache
                            .content(*inode)
                            .map(|content| (*inode, content.clone())),
                    );
                }
                SyncTarget::Directory(path) => {
                    pending
                        .directories
                        .extend(self.directories.get(path.trim_end_matches('/')));
                }
                SyncTarget::Tree(path) => {
                    let below = format!("{path}/");
                    let is_below = |name: &str| name == path || name.starts_with(&below);
                    let directories = self.directories.iter().filter(|(name, _)| is_below(name));
                    pending.directories.extend(directories.map(|(_, id)| *id));
                    for inode in self.files_at(path) {
                        pending.files.extend(
                            self.cache
                                .content(inode)
                                .map(|content| (inode, content.clone())),
                        );
                    }
                }
            }
        }
        pending
    }

    /// Completes a sync, which makes the writes that it covered durable.
    pub(crate) fn make_durable(&mut self, pending: PendingSync) {
        let PendingSync {
            number,
            files,
            directories,
        } = pending;
        for (inode, mut content) in files {
            let entry = self.durable_files.entry(inode.0).or_default();
            if number >= entry.0 {
                if let Some(forsaken) = self.forsaken.get(&inode.0) {
                    content = content_after_resync(&content, forsaken, &entry.1);
                }
                *entry = (number, content);
            }
        }

        self.persist_changes(|changed, directory| {
            changed < number && directories.contains(&directory)
        });
    }

    /// Chooses at random the content that a file has after a simulated power loss.
    fn surviving_content(&self, inode: Inode, rng: &mut Rng) -> Content {
        let durable = self
            .durable_files
            .get(&inode.0)
            .map(|(_, content)| content.clone())
            .unwrap_or_default();
        match self.cache.content(inode) {
            Some(cached) if self.overwritten.contains(&inode) && cached.len() == durable.len() => {
                let written = (0..cached.pages()).filter(|_| rng.chance(1, 2));
                let pages = written.filter_map(|index| Some((index, cached.page(index)?.clone())));
                pages.fold(durable, |content, (index, page)| {
                    content.with_page(index, page)
                })
            }
            Some(cached) => torn_content(&durable, cached, rng),
            None => durable,
        }
    }

    /// Tells whether the file's content in the simulated page cache differs from `content`. Returns
    /// false if the file was removed.
    fn differs(&self, inode: Inode, content: &Content) -> bool {
        let cached = self.cache.content(inode);
        cached.is_some_and(|cached| {
            cached.len() != content.len()
                || (0..cached.pages()).any(|index| cached.page(index) != content.page(index))
        })
    }

    /// Copies what survives a simulated power loss from `directory` and its subdirectories to
    /// `into`. `rng` decides the fate of unsynced file contents.
    fn rebuild(
        &mut self,
        path: &str,
        directory: DirectoryId,
        rng: &mut Rng,
        into: &mut RebuiltFileSystem,
    ) {
        let entries = self
            .durable_directories
            .get(&directory)
            .cloned()
            .unwrap_or_default();
        for (name, child) in &entries {
            let path = if directory == 0 {
                name.clone()
            } else {
                format!("{path}/{name}")
            };
            match child {
                Child::File(inode) => {
                    let content = self.surviving_content(*inode, rng);
                    into.damaged += u64::from(self.differs(*inode, &content));
                    into.store.set_content(*inode, content.clone());
                    into.store.set_node(&path, Some(Node::File(*inode)));
                    // The new number supersedes any sync that was under way.
                    into.files.insert(inode.0, (self.next_number, content));
                }
                Child::Directory(id) => {
                    into.store.set_node(&path, Some(Node::Directory));
                    into.paths.insert(path.clone(), *id);
                    self.rebuild(&path, *id, rng, into);
                }
            }
        }
        into.directories.insert(directory, entries);
    }
}

/// A device's file system as reconstructed after a power loss.
#[derive(Default)]
struct RebuiltFileSystem {
    store: MemoryStore,
    paths: BTreeMap<String, DirectoryId>,
    files: BTreeMap<u64, (u64, Content)>,
    directories: BTreeMap<DirectoryId, BTreeMap<String, Child>>,
    damaged: u64,
}

/// Simulates the data loss when an `fsync` succeeds after a failed one, and returns what is then on
/// disk. Only pages modified since the failure get written. `new` is the file's current content,
/// `forsaken` its content at the failure, and `old` what was on disk before.
fn content_after_resync(new: &Content, forsaken: &Content, old: &Content) -> Content {
    let mut kept = new.clone();
    for index in (0..new.pages()).filter(|index| new.page(*index) == forsaken.page(*index)) {
        let Some(page) = new.page(index) else {
            continue;
        };
        let mut bytes = old
            .page(index)
            .map(|page| page.to_vec())
            .unwrap_or_default();
        bytes.resize(page.len(), 0);
        kept = kept.with_page(index, Bytes::from(bytes));
    }
    kept
}

/// Chooses at random what a file contains after a power loss, given its durable (`old`) and cached
/// (`new`) content.
fn torn_content(old: &Content, new: &Content, rng: &mut Rng) -> Content {
    if new.len() <= old.len() {
        return if rng.chance(1, 2) {
            new.clone()
        } else {
            old.clone()
        };
    }

    let is_one_write = old.is_empty() && new.len() <= PAGE_SIZE as u64;
    let len = match rng.below(4) {
        0 => old.len(),
        _ if is_one_write => new.len(),
        1 => new.len(),
        _ => old.len() + rng.below(new.len() - old.len() + 1),
    };
    let wanted = new.bytes(0..len);
    let mut bytes = old.bytes(0..old.len()).to_vec();
    let durable = bytes.len();
    bytes.resize(wanted.len(), 0);

    let all = rng.chance(1, 3);
    for (index, (page, wanted)) in bytes
        .chunks_mut(PAGE_SIZE)
        .zip(wanted.chunks(PAGE_SIZE))
        .enumerate()
    {
        let is_durable = (index + 1) * PAGE_SIZE <= durable;
        if all || (!is_durable && rng.chance(2, 3)) {
            page.copy_from_slice(wanted);
        }
    }
    Content::from_bytes(&bytes)
}

impl Device {
    /// Simulates a power loss: unsynced data is kept, lost or torn at random.
    pub(crate) fn power_loss(&mut self, rng: &mut Rng) -> Losses {
        self.next_number += 1;
        // A prefix of each directory's changes has reached the disk.
        let mut waiting: BTreeMap<DirectoryId, u64> = BTreeMap::new();
        for (_, directory, _) in &self.journal {
            *waiting.entry(*directory).or_default() += 1;
        }
        for left in waiting.values_mut() {
            *left = rng.below(*left + 1);
        }

        self.persist_changes(|_, directory| match waiting.get_mut(&directory) {
            Some(left) if *left > 0 => {
                *left -= 1;
                true
            }
            _ => false,
        });

        let entries = self.journal.len() as u64;
        self.journal.clear();
        self.forsaken.clear();

        // Inodes are never reused, so old slices and unfinished syncs cannot refer to new files.
        let mut rebuilt = RebuiltFileSystem {
            store: self.cache.emptied(),
            ..RebuiltFileSystem::default()
        };
        self.rebuild("", 0, rng, &mut rebuilt);

        let RebuiltFileSystem {
            store,
            paths,
            files,
            directories,
            damaged,
        } = rebuilt;
        self.cache = store;
        self.directories = paths;
        self.durable_files = files;
        self.durable_directories = directories;
        Losses {
            files: damaged,
            entries,
        }
    }

    /// Simulates a failed fsync. As on Linux, the unwritten pages are marked clean, so later syncs
    /// skip them unless they change again.
    pub(crate) fn forsake(&mut self, pending: PendingSync) {
        self.forsaken.extend(
            pending
                .files
                .into_iter()
                .map(|(inode, content)| (inode.0, content)),
        );
    }

    /// Returns a file's size in bytes.
    pub(crate) fn len_of(&self, inode: Inode) -> u64 {
        self.cache.content(inode).map_or(0, Content::len)
    }

    /// Returns the size in bytes of a file, or of all the files below a directory.
    pub(crate) fn len_at(&self, path: &str) -> u64 {
        self.files_at(path).map(|inode| self.len_of(inode)).sum()
    }

    /// Returns the file at a path, or all the files below it.
    fn files_at(&self, path: &str) -> impl Iterator<Item = Inode> {
        let file = match self.cache.node(path) {
            Some(Node::File(inode)) => Some(inode),
            _ => None,
        };
        file.into_iter().chain(self.cache.files_below(path))
    }

    /// Flips a bit of a file, in the cache and on the disk.
    pub(crate) fn flip(&mut self, inode: Inode, position: u64, bit: u8) {
        let turned = |content: &Content| {
            let index = usize::try_from(position / PAGE_SIZE as u64).unwrap_or(usize::MAX);
            let within = usize::try_from(position % PAGE_SIZE as u64).unwrap_or(0);
            let mut page = content.page(index)?.to_vec();
            *page.get_mut(within)? ^= 1 << (bit % 8);
            Some(content.with_page(index, Bytes::from(page)))
        };
        if let Some(content) = self.cache.content(inode).and_then(turned) {
            self.cache.set_content(inode, content);
        }

        if let Some((_, durable)) = self.durable_files.get_mut(&inode.0)
            && let Some(content) = turned(durable)
        {
            *durable = content;
        }
    }
}

impl LogStore for Device {
    type File = Inode;
    type Slice = MemorySlice;

    fn create_dir(&mut self, path: &str) -> Result<(), StoreError> {
        self.cache.create_dir(path)?;
        let path = path.trim_end_matches('/');
        let parents: Vec<usize> = path
            .match_indices('/')
            .map(|(at, _)| at)
            .filter(|at| *at > 0)
            .collect();

        for end in parents.into_iter().chain([path.len()]) {
            let directory = path.get(..end).unwrap_or_default();
            if !self.directories.contains_key(directory) {
                let id = self.next_directory;
                self.next_directory += 1;
                self.link(directory, Child::Directory(id));
                self.directories.insert(directory.to_owned(), id);
            }
        }
        Ok(())
    }

    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError> {
        self.cache.list(path)
    }

    fn create(&mut self, path: &str) -> Result<Inode, StoreError> {
        let inode = self.cache.create(path)?;
        self.link(path, Child::File(inode));
        Ok(inode)
    }

    fn open(&mut self, path: &str) -> Result<Inode, StoreError> {
        self.cache.open(path)
    }

    fn len(&mut self, file: &Inode) -> Result<u64, StoreError> {
        self.cache.len(file)
    }

    fn append(&mut self, file: &Inode, parts: &[IoSlice<'_>]) -> Result<(), StoreError> {
        self.cache.append(file, parts)
    }

    fn write_at(&mut self, file: &Inode, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.overwritten.insert(*file);
        self.cache.write_at(file, at, bytes)
    }

    fn read_at(&mut self, file: &Inode, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        self.cache.read_at(file, at, into)
    }

    fn slice(&mut self, file: &Inode, range: Range<u64>) -> Result<MemorySlice, StoreError> {
        self.cache.slice(file, range)
    }

    fn read_slice(&mut self, slice: &MemorySlice) -> Result<Bytes, StoreError> {
        self.cache.read_slice(slice)
    }

    fn truncate(&mut self, file: &Inode, len: u64) -> Result<(), StoreError> {
        self.cache.truncate(file, len)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError> {
        self.cache.rename(from, to)?;
        let from = from.trim_end_matches('/');
        let to = to.trim_end_matches('/');
        if from == to {
            return Ok(());
        }

        let (from_parent, from_name) = self.parent_and_name(from);
        let (to_parent, to_name) = self.parent_and_name(to);
        if from_parent == to_parent {
            let change = Change::Rename(from_name.to_owned(), to_name.to_owned());
            self.record_change(from_parent, change);
        } else {
            let child = match self.cache.node(to) {
                Some(Node::File(inode)) => Child::File(inode),
                _ => Child::Directory(self.directories.get(from).copied().unwrap_or(0)),
            };
            let unlink = Change::Unlink(from_name.to_owned());
            let link = Change::Link(to_name.to_owned(), child);
            self.record_change(to_parent, link);
            self.record_change(from_parent, unlink);
        }

        let prefix = format!("{from}/");
        let moved: Vec<(String, DirectoryId)> = self
            .directories
            .iter()
            .filter(|(path, _)| *path == from || path.starts_with(&prefix))
            .map(|(path, id)| (path.clone(), *id))
            .collect();
        for (path, id) in moved {
            self.directories.remove(&path);
            self.directories.insert(
                format!("{to}{}", path.get(from.len()..).unwrap_or_default()),
                id,
            );
        }
        Ok(())
    }

    fn remove(&mut self, path: &str) -> Result<(), StoreError> {
        self.cache.remove(path)?;
        let path = path.trim_end_matches('/');
        let (parent, name) = self.parent_and_name(path);
        let change = Change::Unlink(name.to_owned());
        self.record_change(parent, change);
        let prefix = format!("{path}/");
        self.directories
            .retain(|directory, _| directory != path && !directory.starts_with(&prefix));
        Ok(())
    }
}

impl std::fmt::Debug for Device {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Device")
            .field("cache", &self.cache)
            .field("journal", &self.journal)
            .finish()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn sync(disk: &mut Device, targets: &[SyncTarget<Device>]) {
        let pending = disk.pending(targets);
        disk.make_durable(pending);
    }

    #[test]
    fn what_was_synced_stays_and_the_rest_may_go() {
        let mut lost = 0;
        let mut kept = 0;
        let mut zeros = 0;
        for seed in 0..200 {
            let mut rng = Rng::from_seed(seed);
            let mut disk = Device::new();
            disk.create_dir("d").unwrap();
            let file = disk.create("d/f").unwrap();
            disk.append(&file, &[IoSlice::new(&[7; 5_000])]).unwrap();
            sync(
                &mut disk,
                &[SyncTarget::File(file), SyncTarget::Directory("d".into())],
            );
            disk.persist_changes(|_, directory| directory == 0);
            disk.append(&file, &[IoSlice::new(&[8; 20_000])]).unwrap();

            let other = disk.create("d/g").unwrap();
            disk.append(&other, &[IoSlice::new(b"new")]).unwrap();
            disk.power_loss(&mut rng);
            let bytes = disk.read("d/f").unwrap();
            assert!(bytes.get(..5_000).unwrap().iter().all(|byte| *byte == 7));

            zeros += usize::from(bytes.contains(&0));
            match disk.read("d/g") {
                Ok(_) => kept += 1,
                Err(_) => lost += 1,
            }
        }

        assert!(
            lost > 20 && kept > 20 && zeros > 20,
            "{lost} {kept} {zeros}"
        );
    }

    #[test]
    fn a_rename_is_undone_without_a_sync_of_its_directory_and_stays_with_one() {
        for seed in 0..50 {
            let mut rng = Rng::from_seed(seed);
            let mut disk = Device::new();
            disk.create_dir("d/e").unwrap();
            disk.write_replacing("d/e/f", b"one").unwrap();
            let file = disk.open("d/e/f").unwrap();
            let all = ["d", "d/e"].map(|path| SyncTarget::Directory(path.into()));
            sync(&mut disk, &all);
            sync(&mut disk, &[SyncTarget::File(file)]);
            disk.persist_changes(|_, directory| directory == 0);
            disk.write_replacing("d/e/f", b"two").unwrap();

            let file = disk.open("d/e/f").unwrap();
            sync(&mut disk, &[SyncTarget::File(file)]);
            let mut synced = disk.clone();
            sync(&mut synced, &all);
            disk.power_loss(&mut rng);
            synced.power_loss(&mut rng);
            assert!(matches!(&*disk.read("d/e/f").unwrap(), b"one" | b"two"));
            assert_eq!(synced.read("d/e/f").unwrap(), b"two");

            disk.rename("d/e", "d/x").unwrap();
            sync(&mut disk, &[SyncTarget::Directory("d".into())]);
            disk.power_loss(&mut rng);
            assert_eq!(disk.read("d/x/f").is_ok(), disk.node_count() > 2);
        }
    }

    #[test]
    fn a_sync_from_before_a_power_loss_leaves_new_files_alone() {
        for seed in 0..50 {
            let mut rng = Rng::from_seed(seed);
            let mut disk = Device::with_directory("d");
            let old = disk.create("d/old").unwrap();
            disk.append(&old, &[IoSlice::new(b"old")]).unwrap();
            let pending = disk.pending(&[SyncTarget::File(old)]);
            disk.power_loss(&mut rng);
            _ = disk.create("d/new").unwrap();
            sync(&mut disk, &[SyncTarget::Directory("d".into())]);
            disk.make_durable(pending);
            disk.power_loss(&mut rng);
            assert_eq!(*disk.read("d/new").unwrap(), *b"", "seed {seed}");
        }
    }

    impl Device {
        fn node_count(&self) -> usize {
            self.cache.nodes().count()
        }
    }
}
