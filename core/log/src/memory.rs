//! [`MemoryStore`]: a file system that is a value.
//!
//! Cloning is O(1) and clones share unchanged data: directories and files are persistent maps, a
//! file is a persistent list of pages. A slice clones its file's pages, so it survives truncation,
//! overwriting and removal. Pages have the page cache's size, so the simulator can keep the durable
//! state in a second `MemoryStore` and copy single pages into it.

use std::fmt;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ottla_base::tree::RedBlackTreeMapSync;
use rpds::VectorSync;

use super::store::{Entry, LogStore, StoreError};

/// Bytes in a page: what a disk writes whole or not at all.
pub(crate) const PAGE_SIZE: usize = 4096;

/// The id of a file in the in-memory store. It stays the same when the file is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Inode(pub u64);

/// Files and directories in memory.
#[derive(Clone, Default)]
pub struct MemoryStore {
    nodes: RedBlackTreeMapSync<Arc<str>, Node>,
    files: RedBlackTreeMapSync<u64, Content>,
    /// The content of each file that survives a power loss.
    kept: RedBlackTreeMapSync<u64, Content>,
    next_inode: u64,
}

/// An entry of the in-memory file system: a directory or a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    Directory,
    File(Inode),
}

/// A snapshot of an in-memory file's bytes, in pages of [`PAGE_SIZE`] (the last may be shorter).
#[derive(Clone, Default)]
pub struct Content {
    pages: VectorSync<Bytes>,
    len: u64,
}

/// A byte range of an in-memory file, with the contents that it had when the slice was created.
#[derive(Clone)]
pub struct MemorySlice {
    content: Content,
    range: Range<u64>,
}

impl Content {
    /// Creates the content of a file with these bytes.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let mut content = Self::default();
        content.append(bytes);
        content
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the chunk of this in-memory file's bytes at `index`, counted from 0, or `None` past
    /// the end.
    pub fn page(&self, index: usize) -> Option<&Bytes> {
        self.pages.get(index)
    }

    /// Returns the number of memory pages that hold this in-memory file's bytes.
    pub fn pages(&self) -> usize {
        self.pages.len()
    }

    /// Returns a copy with the page at `index` replaced, for simulated disks. The copy is unchanged
    /// if there is no such page or its length differs.
    #[must_use]
    pub(crate) fn with_page(&self, index: usize, page: Bytes) -> Self {
        match self.pages.get(index) {
            Some(old) if old.len() == page.len() => Self {
                pages: self
                    .pages
                    .set(index, page)
                    .unwrap_or_else(|| self.pages.clone()),
                len: self.len,
            },
            _ => self.clone(),
        }
    }

    /// Adds bytes at the end.
    pub fn append(&mut self, mut bytes: &[u8]) {
        self.len = self.len.saturating_add(bytes.len() as u64);
        if let Some(last) = self.pages.last().filter(|last| last.len() < PAGE_SIZE) {
            let (now, later) =
                bytes.split_at(bytes.len().min(PAGE_SIZE.saturating_sub(last.len())));
            let mut page = BytesMut::with_capacity(last.len().saturating_add(now.len()));
            page.extend_from_slice(last);
            page.extend_from_slice(now);
            self.pages.drop_last_mut();
            self.pages.push_back_mut(page.freeze());
            bytes = later;
        }

        for page in bytes.chunks(PAGE_SIZE) {
            self.pages.push_back_mut(Bytes::copy_from_slice(page));
        }
    }

    /// Overwrites the in-memory file from byte position `at`, and appends any bytes that reach past
    /// its end.
    fn write_at(&mut self, mut at: usize, mut bytes: &[u8]) {
        while let Some(page) = self.pages.get_mut(at / PAGE_SIZE)
            && (at as u64) < self.len
            && !bytes.is_empty()
        {
            let mut written = page.to_vec();
            let count = written.iter_mut().skip(at % PAGE_SIZE).zip(bytes).fold(
                0_usize,
                |count, (old, new)| {
                    *old = *new;
                    count.saturating_add(1)
                },
            );
            *page = written.into();
            at = at.saturating_add(count);
            bytes = bytes.split_at(count).1;
        }
        self.append(bytes);
    }

    /// Cuts to `len` bytes, or adds zeros up to it.
    pub fn resize(&mut self, len: u64) {
        if len >= self.len {
            let mut missing = len.saturating_sub(self.len);
            while missing > 0 {
                let zeros = missing.min(PAGE_SIZE as u64);
                self.append([0; PAGE_SIZE].get(..zeros as usize).unwrap_or_default());
                missing = missing.saturating_sub(zeros);
            }
            return;
        }

        if len == 0 {
            *self = Self::default();
            return;
        }

        let keep = len.div_ceil(PAGE_SIZE as u64);
        while self.pages.len() as u64 > keep {
            self.pages.drop_last_mut();
        }

        let within = page_of(len.saturating_sub(1)).1.saturating_add(1);
        if let Some(last) = self.pages.last() {
            let last = last.slice(..within.min(last.len()));
            self.pages.drop_last_mut();
            self.pages.push_back_mut(last);
        }
        self.len = len;
    }

    /// Reads up to `into.len()` bytes at `at`.
    pub fn read_at(&self, at: u64, into: &mut [u8]) -> usize {
        let mut at = at;
        let mut filled = 0_usize;
        while let Some(rest) = into.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            let (index, within) = page_of(at);
            let Some(page) = self.pages.get(index) else {
                break;
            };
            let from = page.get(within..).unwrap_or_default();
            let count = from.len().min(rest.len());
            if count == 0 {
                break;
            }
            if let (Some(rest), Some(from)) = (rest.get_mut(..count), from.get(..count)) {
                rest.copy_from_slice(from);
            }
            filled = filled.saturating_add(count);
            at = at.saturating_add(count as u64);
        }
        filled
    }

    /// Copies a range of bytes, or as much of it as the file has.
    pub fn bytes(&self, range: Range<u64>) -> Bytes {
        let end = range.end.min(self.len);
        let len = usize::try_from(end.saturating_sub(range.start)).unwrap_or(0);
        let mut bytes = BytesMut::zeroed(len);
        let read = self.read_at(range.start, &mut bytes);
        bytes.truncate(read);
        bytes.freeze()
    }
}

/// Returns the index of the page that holds `position`, and the position within that page.
fn page_of(position: u64) -> (usize, usize) {
    let page = position.div_euclid(4096);
    let within = position.rem_euclid(4096);
    (
        usize::try_from(page).unwrap_or(usize::MAX),
        usize::try_from(within).unwrap_or(0),
    )
}

impl MemorySlice {
    /// Copies the slice's bytes out of the pages.
    pub fn bytes(&self) -> Bytes {
        self.content.bytes(self.range.clone())
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> u64 {
        self.range.end.saturating_sub(self.range.start)
    }

    pub fn is_empty(&self) -> bool {
        self.range.is_empty()
    }
}

impl MemoryStore {
    /// Creates an empty file system.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns every path with its directory or file, sorted by path.
    pub fn nodes(&self) -> impl Iterator<Item = (&str, Node)> {
        self.nodes.iter().map(|(path, node)| (&**path, *node))
    }

    /// Returns the directory or file at `path`, if there is one.
    pub fn node(&self, path: &str) -> Option<Node> {
        self.nodes.get(path).copied()
    }

    /// Returns a file's current content; `None` if it was removed.
    pub fn content(&self, inode: Inode) -> Option<&Content> {
        self.files.get(&inode.0)
    }

    /// Returns the current content of the file at `path`, if there is one.
    pub fn content_at(&self, path: &str) -> Option<&Content> {
        match self.nodes.get(path)? {
            Node::File(inode) => self.content(*inode),
            Node::Directory => None,
        }
    }

    /// Returns a new, empty store for a simulated disk. Its files get inode numbers that this store
    /// has not used.
    pub fn emptied(&self) -> Self {
        Self {
            next_inode: self.next_inode,
            ..Self::default()
        }
    }

    /// Replaces a file's whole content. A simulated disk uses this to set the content that is left
    /// after a power loss.
    pub fn set_content(&mut self, inode: Inode, content: Content) {
        self.files.insert_mut(inode.0, content);
        self.next_inode = self.next_inode.max(inode.0.saturating_add(1));
    }

    /// Puts a file or directory at `path`, or removes the entry if `node` is `None`. Simulated
    /// disks use this to edit the store directly.
    pub fn set_node(&mut self, path: &str, node: Option<Node>) {
        match node {
            Some(node) => self.nodes.insert_mut(path.into(), node),
            None => {
                self.nodes.remove_mut(path);
            }
        }
    }

    /// Returns the files below a directory, at any depth.
    pub fn files_below(&self, directory: &str) -> impl Iterator<Item = Inode> {
        self.descendants(directory)
            .filter_map(|(_, node)| match node {
                Node::File(inode) => Some(*inode),
                Node::Directory => None,
            })
    }

    /// Records `content` as the version of a file that survives a simulated power loss.
    pub fn keep(&mut self, inode: Inode, content: Content) {
        if self.files.contains_key(&inode.0) {
            self.kept.insert_mut(inode.0, content);
        }
    }

    /// Simulates a power loss by discarding all writes that [`keep`](Self::keep) has not marked as
    /// durable. Returns the number of files whose length changed.
    pub fn forget(&mut self) -> u64 {
        let kept = |inode: &u64| self.kept.get(inode).cloned().unwrap_or_default();
        let files: Vec<_> = self
            .files
            .iter()
            .map(|(inode, was)| (*inode, was.len(), kept(inode)))
            .collect();
        let changed = files
            .iter()
            .filter(|(_, was, kept)| *was != kept.len())
            .count();
        files
            .into_iter()
            .for_each(|(inode, _, kept)| self.files.insert_mut(inode, kept));
        changed as u64
    }

    /// Discards the contents of the file `inode`, without touching any directory entry.
    fn drop_file(&mut self, inode: Inode) {
        self.files.remove_mut(&inode.0);
        self.kept.remove_mut(&inode.0);
    }

    /// Applies `change` to a file's content. Fails with `NotFound` if the file was removed.
    fn edit(&mut self, file: Inode, change: impl FnOnce(&mut Content)) -> Result<(), StoreError> {
        let content = self.files.get_mut(&file.0).ok_or(StoreError::NotFound)?;
        change(content);
        Ok(())
    }

    /// Iterates over all files and directories under `directory`, at any depth.
    fn descendants<'a>(
        &'a self,
        directory: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Node)> {
        let prefix = format!("{}/", directory.trim_end_matches('/'));
        self.nodes
            .range(Arc::<str>::from(prefix.as_str())..)
            .take_while(move |(path, _)| path.starts_with(&prefix))
    }
}

impl LogStore for MemoryStore {
    type File = Inode;
    type Slice = MemorySlice;

    fn create_dir(&mut self, path: &str) -> Result<(), StoreError> {
        let path = path.trim_end_matches('/');
        let parents = path
            .match_indices('/')
            .map(|(at, _)| at)
            .filter(|at| *at > 0);
        for end in parents.chain([path.len()]) {
            let parent = path.get(..end).unwrap_or_default();
            match self.nodes.get(parent) {
                Some(Node::File(_)) => return Err(StoreError::AlreadyExists),
                Some(Node::Directory) => {}
                None => self.nodes.insert_mut(parent.into(), Node::Directory),
            }
        }
        Ok(())
    }

    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError> {
        let path = path.trim_end_matches('/');
        if self.nodes.get(path) != Some(&Node::Directory) {
            return Err(StoreError::NotFound);
        }

        let skip = path.len().saturating_add(1);
        let mut entries = Vec::new();
        for (name, node) in self.descendants(path) {
            let name = name.get(skip..).unwrap_or_default();
            if name.contains('/') {
                continue;
            }
            entries.push(match node {
                Node::Directory => Entry {
                    name: name.to_owned(),
                    is_dir: true,
                    len: 0,
                },
                Node::File(inode) => Entry {
                    name: name.to_owned(),
                    is_dir: false,
                    len: self.files.get(&inode.0).map_or(0, Content::len),
                },
            });
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn create(&mut self, path: &str) -> Result<Inode, StoreError> {
        if self.nodes.contains_key(path) {
            return Err(StoreError::AlreadyExists);
        }

        if let Some((parent, _)) = path
            .rsplit_once('/')
            .filter(|(parent, _)| !parent.is_empty())
            && self.nodes.get(parent) != Some(&Node::Directory)
        {
            return Err(StoreError::NotFound);
        }

        let inode = Inode(self.next_inode);
        self.next_inode = self.next_inode.saturating_add(1);
        self.nodes.insert_mut(path.into(), Node::File(inode));
        self.files.insert_mut(inode.0, Content::default());
        Ok(inode)
    }

    fn open(&mut self, path: &str) -> Result<Inode, StoreError> {
        match self.nodes.get(path) {
            Some(Node::File(inode)) => Ok(*inode),
            _ => Err(StoreError::NotFound),
        }
    }

    fn len(&mut self, file: &Inode) -> Result<u64, StoreError> {
        self.files
            .get(&file.0)
            .map(Content::len)
            .ok_or(StoreError::NotFound)
    }

    fn append(&mut self, file: &Inode, parts: &[IoSlice<'_>]) -> Result<(), StoreError> {
        self.edit(*file, |content| {
            parts.iter().for_each(|part| content.append(part));
        })
    }

    fn read_at(&mut self, file: &Inode, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        self.files
            .get(&file.0)
            .map(|content| content.read_at(at, into))
            .ok_or(StoreError::NotFound)
    }

    fn slice(&mut self, file: &Inode, range: Range<u64>) -> Result<MemorySlice, StoreError> {
        let content = self.files.get(&file.0).ok_or(StoreError::NotFound)?.clone();
        if range.start > range.end || range.end > content.len() {
            return Err(StoreError::Io(format!(
                "a slice {range:?} of {} bytes",
                content.len()
            )));
        }
        Ok(MemorySlice { content, range })
    }

    fn read_slice(&mut self, slice: &MemorySlice) -> Result<Bytes, StoreError> {
        Ok(slice.bytes())
    }

    fn write_at(&mut self, file: &Inode, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.edit(*file, |content| content.write_at(at as usize, bytes))
    }

    fn truncate(&mut self, file: &Inode, len: u64) -> Result<(), StoreError> {
        self.edit(*file, |content| content.resize(len.min(content.len)))
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError> {
        let from = from.trim_end_matches('/');
        let to = to.trim_end_matches('/');
        let node = *self.nodes.get(from).ok_or(StoreError::NotFound)?;
        if from == to {
            return Ok(());
        }

        match (node, self.nodes.get(to).copied()) {
            (_, Some(Node::Directory)) | (Node::Directory, Some(_)) => {
                return Err(StoreError::AlreadyExists);
            }
            (Node::File(_), Some(Node::File(replaced))) => self.drop_file(replaced),
            (_, None) => {}
        }

        let moved: Vec<_> = match node {
            Node::File(_) => Vec::new(),
            Node::Directory => self
                .descendants(from)
                .map(|(path, node)| (path.clone(), *node))
                .collect(),
        };
        for (path, node) in moved {
            let rest = path.get(from.len()..).unwrap_or_default();
            self.nodes.insert_mut(format!("{to}{rest}").into(), node);
            self.nodes.remove_mut(&path);
        }

        self.nodes.remove_mut(from);
        self.nodes.insert_mut(to.into(), node);
        Ok(())
    }

    fn remove(&mut self, path: &str) -> Result<(), StoreError> {
        let path = path.trim_end_matches('/');
        let node = *self.nodes.get(path).ok_or(StoreError::NotFound)?;
        let below: Vec<_> = match node {
            Node::File(_) => Vec::new(),
            Node::Directory => self
                .descendants(path)
                .map(|(path, node)| (path.clone(), *node))
                .collect(),
        };
        for (path, node) in below.into_iter().chain([(path.into(), node)]) {
            self.nodes.remove_mut(&path);
            if let Node::File(inode) = node {
                self.drop_file(inode);
            }
        }
        Ok(())
    }
}

impl fmt::Debug for MemoryStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lens = self.nodes.iter().map(|(path, node)| match node {
            Node::Directory => (path, None),
            Node::File(inode) => (path, self.files.get(&inode.0).map(Content::len)),
        });
        f.debug_map().entries(lens).finish()
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Content")
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for MemorySlice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemorySlice").field(&self.range).finish()
    }
}

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests {
    use super::*;

    fn store_with(path: &str, bytes: &[u8]) -> (MemoryStore, Inode) {
        let mut store = MemoryStore::new();
        store.create_dir("a/b").unwrap();
        let file = store.create(path).unwrap();
        store.append(&file, &[IoSlice::new(bytes)]).unwrap();
        (store, file)
    }

    #[test]
    fn slices_survive_truncation_rewriting_and_removal() {
        let bytes: Vec<u8> = (0..10_000_u32).map(|n| n as u8).collect();
        let (mut store, file) = store_with("a/b/f", &bytes);
        let slice = store.slice(&file, 4_000..9_000).unwrap();
        store.truncate(&file, 4_100).unwrap();
        store
            .append(&file, &[IoSlice::new(&[0xff; 6_000])])
            .unwrap();
        assert_eq!(store.len(&file).unwrap(), 10_100);
        store.rename("a/b/f", "a/b/g").unwrap();
        store.remove("a/b/g").unwrap();
        assert_eq!(store.read_slice(&slice).unwrap(), bytes[4_000..9_000]);
    }

    #[test]
    fn a_clone_does_not_see_later_changes() {
        let (mut store, file) = store_with("a/b/f", b"one");
        let mut before = store.clone();
        store
            .append(&file, &[IoSlice::new(b"two"), IoSlice::new(b"three")])
            .unwrap();
        assert_eq!(before.read("a/b/f").unwrap(), b"one");
        assert_eq!(store.read("a/b/f").unwrap(), b"onetwothree");
    }

    #[test]
    fn renaming_a_directory_takes_its_files_along() {
        let (mut store, file) = store_with("a/b/f", b"one");
        store.rename("a/b", "a/c").unwrap();
        assert_eq!(store.list("a/b"), Err(StoreError::NotFound));
        assert_eq!(store.list("a").unwrap().len(), 1);
        assert_eq!(store.read("a/c/f").unwrap(), b"one");
        assert_eq!(store.len(&file).unwrap(), 3);
    }

    #[test]
    fn resizing_keeps_the_prefix_and_fills_with_zeros() {
        for len in [0, 1, 4_095, 4_096, 4_097, 8_192, 9_000] {
            let bytes: Vec<u8> = (0..9_000_u32).map(|n| (n % 251) as u8).collect();
            let mut content = Content::from_bytes(&bytes);
            content.resize(len);
            assert_eq!(content.bytes(0..u64::MAX), bytes[..len as usize]);
            content.resize(len + 5_000);
            assert_eq!(content.bytes(len..u64::MAX), vec![0; 5_000]);
            assert_eq!(content.len(), len + 5_000);
        }
    }

    #[test]
    fn a_replaced_file_is_whole() {
        let (mut store, _) = store_with("a/b/f", b"old");
        store.write_replacing("a/b/f", b"new").unwrap();
        store.write_replacing("a/b/f", b"newer").unwrap();
        assert_eq!(store.read("a/b/f").unwrap(), b"newer");
        assert_eq!(store.list("a/b").unwrap().len(), 1);
    }
}
