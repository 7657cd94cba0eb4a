//! [`PluginHost`]: a worker's connectors and tasks, on a copy of the playground's files.
//!
//! Changes of files are inputs like commands, so that a replay reads what the first run has read.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ottla_base::tree::IntoTree as _;
use ottla_connect_api::host::{Command, Event, InlineHost, InstanceId};
use ottla_connect_api::{Catalogue, Properties};
use ottla_playground::parts::{FILES_BYTES_MAX, Files, locate};

use crate::locked;
use crate::replayed::Deterministic;

/// The runtime for a simulated Connect worker's connectors and tasks. It gives them a copy of the
/// playground's files as their file system.
pub(super) struct PluginHost {
    host: InlineHost,
    disk: Disk,
}

/// An input to a simulated Connect worker's connectors and tasks: a command, a tick that runs the
/// work that is due, or changes to the playground's files.
pub(super) enum Input {
    Command(i64, InstanceId, Command),
    /// One round of the work that is due at this time.
    Work(i64),
    Files(Vec<Change>),
}

/// The result of one step of a simulated Connect worker's connectors and tasks: their events, the
/// text that they wrote, and when they must next run.
pub(super) struct Output {
    pub(super) events: Vec<(InstanceId, Event)>,
    /// By path; `None` is standard output.
    pub(super) written: Vec<(Option<String>, String)>,
    pub(super) deadline_ms: Option<i64>,
}

/// A copy of the playground's files at one instant, from which later changes are computed.
#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    texts: BTreeMap<String, Arc<str>>,
    changes: u64,
}

/// A change to one file. `content` holds the length of its unchanged beginning and the bytes that
/// follow it, or is `None` if the file was removed.
#[derive(Clone, Debug)]
pub(super) struct Change {
    path: String,
    content: Option<(usize, Bytes)>,
}

impl Snapshot {
    /// Returns the text of the file at `path` in this snapshot of the playground's files.
    pub(super) fn read(&self, path: &str) -> Option<&str> {
        self.texts.get(path).map(|text| &**text)
    }

    /// Brings this copy of the playground's files up to date with `files`. Returns a change for
    /// each file that was added, modified or removed.
    pub(super) fn update(&mut self, files: &Files) -> Vec<Change> {
        if std::mem::replace(&mut self.changes, files.changes()) == files.changes() {
            return Vec::new();
        }

        let removed = self
            .texts
            .extract_if(.., |path, _| files.read(path).is_none());
        let mut changes: Vec<_> = removed
            .map(|(path, _)| Change {
                path,
                content: None,
            })
            .collect();

        for (path, text) in files.all() {
            if self.read(path) != Some(text) {
                let old = self
                    .texts
                    .insert(path.to_owned(), text.into())
                    .unwrap_or_default();
                let kept = old
                    .bytes()
                    .zip(text.bytes())
                    .take_while(|(old, new)| old == new)
                    .count();
                let content = Some((kept, Bytes::copy_from_slice(&text.as_bytes()[kept..])));
                changes.push(Change {
                    path: path.to_owned(),
                    content,
                });
            }
        }
        changes
    }
}

impl PluginHost {
    /// Creates a host for the catalogue's plugins, with its own copy of `files`. Relative paths
    /// begin in `directory`.
    pub(super) fn new(
        catalogue: Arc<Catalogue>,
        worker: Properties,
        files: &Snapshot,
        directory: &str,
    ) -> Self {
        let files = files
            .texts
            .iter()
            .map(|(path, text)| (path.clone(), text.as_bytes().to_vec()))
            .into_map();
        let state = Arc::new(Mutex::new(DiskState {
            files,
            written: Vec::new(),
        }));
        let disk = Disk {
            directory: directory.to_owned(),
            state,
        };
        Self {
            host: InlineHost::new(catalogue, Arc::new(disk.clone()), worker),
            disk,
        }
    }
}

impl Deterministic for PluginHost {
    type Input = Input;
    type Output = Output;

    fn apply(&mut self, input: &Input) -> Output {
        let mut events = Vec::new();
        match input {
            Input::Command(now_ms, id, command) => {
                self.host.send(*now_ms, *id, command.clone());
            }
            Input::Work(now_ms) => {
                events.extend(std::iter::from_fn(|| self.host.poll(*now_ms)));
            }
            Input::Files(changes) => {
                for change in changes {
                    locked(&self.disk.state).change(change);
                }
            }
        }

        let written = std::mem::take(&mut locked(&self.disk.state).written);
        Output {
            events,
            written,
            deadline_ms: self.host.deadline_ms(),
        }
    }
}

/// The in-memory file system that a worker's connectors use, with their working directory.
#[derive(Clone, Debug)]
struct Disk {
    directory: String,
    state: Arc<Mutex<DiskState>>,
}

/// The in-memory file system that connectors use in the browser. It also queues their writes for
/// the playground's own copy of the files.
#[derive(Debug)]
struct DiskState {
    files: BTreeMap<String, Vec<u8>>,
    /// Pending writes, which come back as file changes once the playground has applied them.
    written: Vec<(Option<String>, String)>,
}

/// A connector's handle on an in-memory file or on standard output.
struct OpenFile {
    state: Arc<Mutex<DiskState>>,
    /// `None` is standard output.
    path: Option<String>,
    position: usize,
}

impl DiskState {
    /// Applies an edit made in the playground to the files that Connect's plugins see. The edit
    /// either removes a file, or keeps its first bytes and replaces the rest.
    fn change(&mut self, Change { path, content }: &Change) {
        match content {
            Some((kept, tail)) => {
                let file = self.files.entry(path.clone()).or_default();
                file.splice(kept.., tail.iter().copied());
            }
            None => {
                self.files.remove(path);
            }
        }
    }
}

impl Disk {
    fn locate(&self, path: &str) -> String {
        let state = locked(&self.state);
        locate(&self.directory, path, &|path| {
            state.files.contains_key(path)
        })
    }

    /// Opens a file of the playground's simulated disk at byte `position`. Opens standard output
    /// instead if `path` is `None`.
    fn open_at(&self, path: Option<&str>, position: u64) -> Box<OpenFile> {
        let path = path.map(|path| self.locate(path));
        Box::new(OpenFile {
            state: self.state.clone(),
            path,
            position: position.try_into().unwrap_or(usize::MAX),
        })
    }
}

impl ottla_connect_api::Files for Disk {
    fn open(&self, path: &str, position: u64) -> io::Result<Box<dyn Read>> {
        let found = self.locate(path);
        if locked(&self.state).files.contains_key(&found) {
            Ok(self.open_at(Some(path), position))
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    fn append(&self, path: &str) -> io::Result<Box<dyn Write>> {
        let file = self.open_at(Some(path), 0);
        locked(&self.state)
            .written
            .push((file.path.clone(), String::new()));
        Ok(file)
    }

    fn standard_output(&self) -> io::Result<Box<dyn Write>> {
        Ok(self.open_at(None, 0))
    }
}

impl Read for OpenFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let state = locked(&self.state);
        let rest = self
            .path
            .as_ref()
            .and_then(|path| state.files.get(path)?.get(self.position..));
        let count = rest.unwrap_or_default().read(buffer)?;
        self.position += count;
        Ok(count)
    }
}

impl Write for OpenFile {
    /// The file sink writes whole lines.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = locked(&self.state);
        let sizes = state
            .files
            .values()
            .map(Vec::len)
            .chain(state.written.iter().map(|(_, text)| text.len()));
        if self.path.is_some() && sizes.sum::<usize>() + bytes.len() > FILES_BYTES_MAX {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                "No space left on device",
            ));
        }

        state.written.push((
            self.path.clone(),
            String::from_utf8_lossy(bytes).into_owned(),
        ));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
