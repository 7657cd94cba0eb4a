//! [`OwnFiles`]: the visitor's files, which the page stores apart from any session.
//!
//! A world gets them as an input before a line that may use them, so that a link replays alike
//! everywhere. Replays and a lesson's setup never change the store.
//!
//! A link can give any later command another meaning, through an alias, a script, a Python module
//! or a running connector. So in a link's world no command's change is stored until the visitor
//! agrees to it.

#[cfg(test)]
mod tests;

use ottla_base::small_map::SmallMap;
use serde::{Deserialize, Serialize};

use crate::files::Files;
use crate::nodes::CONFIG;
use crate::parts::sample_files;
use crate::python::SAMPLES;
use crate::shell::is_plain;
use crate::{Input, Playground, Session};

/// Paths with their new texts; `None` for a file that is removed.
pub type FileChanges = Vec<(String, Option<String>)>;

/// A change to one of the visitor's stored files, with its text before and after. `None` in place
/// of a text means that the file does not exist at that point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEdit {
    pub path: String,
    /// The text that the writer had seen, and so may replace.
    pub before: Option<String>,
    pub after: Option<String>,
}

/// A message from the web page that updates the user's files in the playground, or decides whether
/// changes to them are saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileRequest {
    /// The store now has these texts.
    Update(FileChanges),
    /// Whether the worlds that begin from now on hold only built-in and the visitor's own inputs.
    Trust(bool),
    /// The visitor agrees to the unsaved changes of these paths.
    Save(Vec<String>),
    /// The visitor rejects all unsaved changes.
    Discard,
}

/// The visitor's own files, kept in sync between the browser's storage and the current session.
/// Changes made in a session from a shared link are stored only with the visitor's consent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OwnFiles {
    /// A copy of the page's store.
    texts: Vec<(String, String)>,
    /// The world's count of changes and its files, when they were last compared. `None` until the
    /// visitor has done something in this world, or at this point of its timeline.
    seen: Option<(u64, Vec<(String, String)>)>,
    /// The number of inputs that the world came with.
    brought: usize,
    trusts_next_world: bool,
    is_trusted: bool,
    /// The world came from a link, and has not been given the visitor's files yet.
    has_foreign_files: bool,
    /// The changes in a link's world that wait for the visitor's consent.
    unsaved: Vec<FileEdit>,
    /// The changes that the page has yet to store.
    edits: Vec<FileEdit>,
}

/// Tells whether a file is saved in the browser's storage. Broker configurations and a Connect
/// worker's logs and offsets are not, since they fit only their own simulation.
pub fn is_stored(path: &str) -> bool {
    let is_of_broker = path
        .strip_prefix(CONFIG)
        .is_some_and(|name| name.starts_with("/server"));
    let is_of_worker =
        path.starts_with("/tmp/") && [".log", ".offsets"].iter().any(|end| path.ends_with(end));
    !is_of_broker && !is_of_worker
}

impl FileEdit {
    /// Describes a change to the file at `path` by its text before and after. `None` means that the
    /// file does not exist at that point.
    pub fn new(path: &str, before: Option<&str>, after: Option<&str>) -> Self {
        Self {
            path: path.to_owned(),
            before: before.map(str::to_owned),
            after: after.map(str::to_owned),
        }
    }

    /// Returns the path under which to save the edit in the browser's storage, normally the file's
    /// own. If the stored file has changed meanwhile, for example in another tab, returns a new
    /// path so that both versions are kept. If the edit is a deletion, such a conflict gives
    /// `None`.
    pub fn destination(&self, stored: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        let is_free = |path: &str| [&None, &self.before, &self.after].contains(&&stored(path));
        if is_free(&self.path) {
            return Some(self.path.clone());
        }
        self.after
            .is_some()
            .then(|| copy_path(&self.path, "copy", &is_free))
    }
}

impl OwnFiles {
    /// Handles the page's request to update, save or discard edits to the user's own playground
    /// files, or to trust the next session with those files.
    pub fn handle(&mut self, request: FileRequest) {
        match request {
            FileRequest::Update(changes) => {
                for (path, text) in changes {
                    self.update_local_copy(path, text);
                }
            }
            FileRequest::Trust(trusts) => self.trusts_next_world = trusts,
            FileRequest::Save(paths) => {
                for edit in self
                    .unsaved
                    .clone()
                    .into_iter()
                    .filter(|edit| paths.contains(&edit.path))
                {
                    self.store(edit);
                }
            }
            FileRequest::Discard => self.unsaved.clear(),
        }
    }

    /// Takes the pending edits of the user's files, which the web page must save in the browser's
    /// storage.
    pub fn take_edits(&mut self) -> Vec<FileEdit> {
        std::mem::take(&mut self.edits)
    }

    /// Lists the changed playground files that await the user's consent before they are saved in
    /// the browser's storage.
    pub fn unsaved_paths(&self) -> Vec<String> {
        self.unsaved.iter().map(|edit| edit.path.clone()).collect()
    }

    /// Returns the path and text of each Python file that came from someone else's shared
    /// playground link, for the editor to show.
    pub fn link_programs(&self, session: &Session) -> Vec<(String, String)> {
        let programs = session.playground().files.all().filter(|file| {
            !self.is_trusted
                && file.0.ends_with(".py")
                && !SAMPLES.contains(file)
                && self.text(file.0).is_none()
        });
        programs
            .map(|(path, text)| (path.to_owned(), text.to_owned()))
            .collect()
    }

    /// Restarts the tracking of edits to the user's files when a playground session is loaded. It
    /// also notes whether the session is trusted to edit them without asking. It is trusted if all
    /// its inputs are built in or the user's own, unlike a shared link's.
    pub fn begin(&mut self, session: &Session) {
        self.pause();
        self.brought = session.inputs().inputs.len();
        self.is_trusted = self.trusts_next_world;
        self.has_foreign_files = !self.is_trusted;
    }

    /// Stops tracking changes to the user's files, for when the playground session jumps to another
    /// point or branch of its timeline.
    pub fn pause(&mut self) {
        self.seen = None;
    }

    /// Prepares the user's saved files for `next`, the user's upcoming action in the playground.
    /// Returns an input, to be applied first, that copies the files in. Returns `None` if `next`
    /// uses no files, or none needs copying.
    pub fn supply(&mut self, session: &Session, next: &Input) -> Option<Input> {
        let playground = session.playground();
        self.brought = self.brought.min(session.position());
        let terminal = self.terminal_using_files(playground, next)?;
        let lacking = self.texts.iter().filter(|(path, text)| {
            let present = playground.files.read(path);
            let is_unsaved = self
                .unsaved
                .iter()
                .any(|edit| edit.path == *path && edit.after.as_deref() == present);
            !playground.lesson_files.contains(path)
                && present != Some(text)
                && (self.is_trusted || !is_unsaved)
        });
        let changes =
            FileChanges::from_iter(lacking.map(|(path, text)| (path.clone(), Some(text.clone()))));
        let keeps_others = std::mem::take(&mut self.has_foreign_files);
        (!changes.is_empty()).then_some(Input::Files {
            terminal,
            changes,
            keeps_others,
        })
    }

    /// Checks whether `input` may access the user's files stored in the browser, and if so returns
    /// the id of its terminal.
    fn terminal_using_files(&self, playground: &Playground, input: &Input) -> Option<u8> {
        match input {
            Input::Line { terminal, text } if !["undo", "clear"].contains(&text.trim()) => {
                let is_named = |path: &str| text.contains(path.rsplit('/').next().unwrap_or(path));
                let is_for_program = playground
                    .terminal(*terminal)?
                    .feeds_program(&playground.world);
                let uses_files =
                    !is_plain(text) || self.texts.iter().any(|(path, _)| is_named(path));
                (uses_files && !is_for_program).then_some(*terminal)
            }
            // The editor has stored its text already, and the commands that waited build on it.
            Input::Save { terminal, .. } => Some(*terminal),
            _ => None,
        }
    }

    /// Takes a snapshot of the session's files, as the baseline for detecting the user's later
    /// edits.
    pub fn watch(&mut self, session: &Session) {
        let files = &session.playground().files;
        self.seen = Some((files.changes(), snapshot_files(files)));
    }

    /// Queues the playground's file changes since the last call, to be saved in the browser. If the
    /// session was opened from a shared link, saving first needs the user's consent.
    pub fn collect(&mut self, session: &Session) {
        let playground = session.playground();
        if let Some((_, before)) = self
            .seen
            .take_if(|(count, _)| *count != playground.files.changes())
        {
            for edit in edits_since(&before, playground) {
                self.propose(edit);
            }
            self.watch(session);
        }
    }

    /// Undoes the last line typed in the playground, as [`Session::undo`] does, and reverts that
    /// line's changes to the user's files. `setup` is the number of initial inputs that cannot be
    /// undone. Returns false if there is nothing to undo.
    pub fn undo(&mut self, session: &mut Session, setup: usize) -> bool {
        let before = snapshot_files(&session.playground().files);
        let inputs = session.inputs().inputs;
        if !session.undo(setup) {
            return false;
        }
        if self.seen.is_none() || session.position() < self.brought {
            self.pause();
            return true;
        }

        let was_supplied = |path: &String| {
            inputs
                .iter()
                .skip(session.position())
                .any(|undone| match &undone.input {
                    Input::Files { changes, .. } => {
                        changes.iter().any(|(supplied, _)| supplied == path)
                    }
                    _ => false,
                })
        };

        for edit in edits_since(&before, session.playground()) {
            let is_unsaved = self.unsaved.iter().any(|unsaved| unsaved.path == edit.path);
            // A file that was edited since, or that only came with the undone line, stays as it is.
            if (is_unsaved || self.text(&edit.path) == edit.before.as_deref())
                && !was_supplied(&edit.path)
            {
                self.propose(edit);
            }
        }
        self.watch(session);
        true
    }

    /// Queues a shell command's edit of a user's file to be saved. If the session came from a
    /// shared link, the edit is held back until the user consents.
    fn propose(&mut self, mut edit: FileEdit) {
        let earlier = self
            .unsaved
            .iter()
            .position(|unsaved| unsaved.path == edit.path);
        if !self.is_trusted
            && let Some(at) = earlier
        {
            edit.before = self.unsaved.remove(at).before;
        }

        if self.text(&edit.path) == edit.after.as_deref() {
            return;
        }
        if self.is_trusted {
            self.store(edit);
        } else {
            self.unsaved
                .insert(earlier.unwrap_or(self.unsaved.len()), edit);
        }
    }

    /// Applies an edit to the simulation's copy of a user's file, and queues the edit for the page
    /// to save in the browser.
    fn store(&mut self, edit: FileEdit) {
        self.update_local_copy(edit.path.clone(), edit.after.clone());
        self.edits.push(edit);
    }

    /// Sets the text of one of the user's saved files in memory, or removes the file if `text` is
    /// `None`. Discards the file's unsaved edits.
    fn update_local_copy(&mut self, path: String, text: Option<String>) {
        self.unsaved.retain(|edit| edit.path != path);
        self.texts.retain(|(other, _)| *other != path);
        self.texts.extend(text.map(|text| (path, text)));
    }

    /// Returns the contents of the user's own file at `path`, if there is one.
    fn text(&self, path: &str) -> Option<&str> {
        self.texts
            .iter()
            .find(|(other, _)| other == path)
            .map(|(_, text)| text.as_str())
    }
}

impl Playground {
    /// Loads the user's saved files into the playground's file system. With `keeps_others`, a file
    /// that a shared link has put at the same path is renamed rather than overwritten.
    pub(crate) fn put_files(&mut self, terminal: u8, changes: &FileChanges, keeps_others: bool) {
        let others = if keeps_others {
            changed_paths(&self.files)
        } else {
            Vec::new()
        };
        self.with_terminal(terminal, |shell, _, files| {
            for (path, text) in changes
                .iter()
                .cloned()
                .filter_map(|(path, text)| Some((path, text?)))
            {
                if others.contains(&path)
                    && let Some(other) = files.read(&path).map(str::to_owned)
                {
                    let is_free = |name: &str| {
                        files.read(name).is_none() && changes.iter().all(|(own, _)| own != name)
                    };
                    let aside = copy_path(&path, "link", &is_free);
                    shell.explain(
                        &format!(
                            "{path}: 내 파일을 그대로 둡니다. 링크에 있던 파일은 {aside}입니다."
                        ),
                        &format!("{path} stays your own file. The link's is {aside}."),
                    );
                    files
                        .write_stored(aside, other)
                        .unwrap_or_else(|reason| shell.explain(&reason, &reason));
                }

                files
                    .write_stored(path, text)
                    .unwrap_or_else(|reason| shell.explain(&reason, &reason));
            }
        });
    }
}

/// Chooses an unused path for a copy of a file, by inserting `mark` before the extension. For
/// `NAME.py` it tries `NAME.MARK.py`, `NAME.MARK2.py` and so on.
fn copy_path(path: &str, mark: &str, is_free: &dyn Fn(&str) -> bool) -> String {
    let dot = path.rfind('.').filter(|at| !path[*at..].contains('/'));
    let (stem, extension) = path.split_at(dot.unwrap_or(path.len()));
    let mut candidate = format!("{stem}.{mark}{extension}");
    let mut number = 1_u32;
    while !is_free(&candidate) {
        number += 1;
        candidate = format!("{stem}.{mark}{number}{extension}");
    }
    candidate
}

/// Lists the files that differ from those of a new playground.
pub(crate) fn changed_paths(files: &Files) -> Vec<String> {
    let samples = sample_files();
    files
        .all()
        .filter(|(path, text)| samples.read(path) != Some(text))
        .map(|(path, _)| path.to_owned())
        .collect()
}

/// Lists how the visitor's saved files have changed since `before`, a list of paths and contents.
/// Files that a lesson supplies are left out.
fn edits_since(before: &[(String, String)], playground: &Playground) -> Vec<FileEdit> {
    let before: SmallMap<&str, &str> = before
        .iter()
        .map(|(path, text)| (path.as_str(), text.as_str()))
        .collect();
    let written = playground
        .files
        .all()
        .filter(|(path, text)| before.get(path) != Some(text));
    let removed = before
        .keys()
        .filter(|path| playground.files.read(path).is_none())
        .map(|path| (*path, None));
    let all = written
        .map(|(path, text)| (path, Some(text)))
        .chain(removed);
    let own = all.filter(|(path, _)| {
        is_stored(path) && playground.lesson_files.iter().all(|other| other != path)
    });
    own.map(|(path, text)| FileEdit::new(path, before.get(&path).copied(), text))
        .collect()
}

/// Returns a snapshot of every file's path and text.
fn snapshot_files(files: &Files) -> Vec<(String, String)> {
    files
        .all()
        .map(|(path, text)| (path.to_owned(), text.to_owned()))
        .collect()
}
