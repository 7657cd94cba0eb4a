//! The file that is open in the editor, and the way of the visitor's files to the engine and back.

use yew::prelude::*;

use super::{App, Msg, Pane};
use crate::components::editor::{Edit, Editor};
use crate::components::parts::{button, words};
use crate::i18n::shared;
use crate::infra::address::window;
use crate::link::Command;
use crate::playground::own_files::{FileChanges, FileEdit, FileRequest, is_stored};
use crate::playground::parts::{BIN, locate};
use crate::playground::python::SAMPLES;
use crate::playground::{EditorView, Input};

/// The most unsaved files that one question names.
const ASKED_FILES_MAX: usize = 4;

/// The state of the page's file editor: the open file, the terminal that waits for it, and any
/// notice.
#[derive(Debug, Default)]
pub struct Editing {
    file: Option<OpenFile>,
    revision: u32,
    /// The terminal that waited for an editor in the last view, and its file.
    asked: Option<(u8, EditorView)>,
    /// The text that `:q!` returns to.
    opened_text: String,
    /// Whether the store had that text. If not, `:q!` removes the file from the store.
    was_stored: bool,
    /// The terminal in which each file was last run.
    runs: Vec<(String, u8)>,
    /// Says why a change was not stored as the visitor expects.
    pub notice: Option<String>,
}

/// The file that is open in the page's editor, with any terminal that waits for it to be closed.
#[derive(Debug)]
struct OpenFile {
    path: String,
    text: AttrValue,
    /// The terminal that waits until it is closed, after `nano` or `vi`.
    terminal: Option<u8>,
}

impl Editing {
    /// Returns whether a file is open in the editor.
    pub fn is_open(&self) -> bool {
        self.file.is_some()
    }
}

impl App {
    /// Renders the file editor, or returns `None` if no file is open.
    pub(super) fn editor(&self) -> Option<Html> {
        let OpenFile {
            path,
            text,
            terminal,
        } = self.editing.file.as_ref()?;
        let mut paths = Vec::<String>::new();
        let own = SAMPLES
            .into_iter()
            .chain(self.store.all())
            .chain(self.link_programs())
            .map(|(path, _)| path)
            .filter(|path| self.is_user_file(path));
        for offered in own.chain([path.as_str()]) {
            if paths.iter().all(|other| other != offered) {
                paths.push(offered.to_owned());
            }
        }

        let is_own =
            self.stores_open_file() && self.link_programs().all(|(other, _)| other != path);
        Some(html! {
            <Editor lang={self.settings.lang} {paths} path={path.clone()} text={text.clone()}
                revision={self.editing.revision} is_awaited={terminal.is_some()} is_running={self.terminal_running(path).is_some()}
                is_stored={is_own.then(|| !self.store.has_refused())} on_edit={self.calls.on_edit.clone()} />
        })
    }

    /// Renders the alert about the user's files in the browser, if there is one. A pending message
    /// takes precedence. Otherwise the alert asks whether to save or discard the file changes made
    /// in a session that was opened from a link or a file.
    pub(super) fn file_notice(&self) -> Option<Html> {
        let lang = self.settings.lang;
        let mut parts = Vec::new();
        if let Some(notice) = &self.editing.notice {
            parts.push(words("p", "", notice));
            parts.push(button(
                "next",
                lang.text(shared::CLOSE),
                self.click(Msg::DismissFileNotice),
            ));
        } else {
            let paths = self
                .annotations
                .unsaved_files
                .chunks(ASKED_FILES_MAX)
                .next()?;
            let question = lang.pick(
                "링크나 파일로 연 클러스터에서 명령이 파일을 바꾸거나 지웠습니다. 직접 한 일이면 저장합니다",
                "This cluster came from a link or a file. Save what its commands did to these files only if you meant it",
            );
            let save = self.click(Msg::Files(FileRequest::Save(paths.to_vec())));
            let discard = self.click(Msg::Files(FileRequest::Discard));
            parts.push(words("p", "", &format!("{question}: {}", paths.join(", "))));
            parts.push(button("next", lang.pick("저장", "Save"), save));
            parts.push(button("next", lang.pick("버리기", "Discard"), discard));
        }
        Some(html! { <div class="file-notice" role="alert">{ for parts }</div> })
    }

    /// Shows a notice that lists the files included in a share link, so that the user knows before
    /// sending it to anybody.
    pub(super) fn warn_of_shared_files(&mut self) {
        let paths = &self.annotations.shared_files;
        if !paths.is_empty() {
            let warning = self.settings.lang.pick(
                "이 링크에는 지운 것까지 다음 파일이 들어 있습니다. 보내지 않으려면 파일을 지우고 처음부터 시작합니다",
                "This link contains these files, even if you have removed them. To leave one out, remove it and start over",
            );
            self.editing.notice = Some(format!("{warning}: {}", paths.join(", ")));
        }
    }

    /// Returns a click handler that opens the sample Python producer, or the user's version of it,
    /// in the editor.
    pub(super) fn python_sample_opener(&self) -> Callback<MouseEvent> {
        self.click(Msg::Edit(Edit::Open(SAMPLES[0].0.to_owned())))
    }

    /// Handles an action of the editor, such as opening, changing or running a file.
    pub(super) fn edit(&mut self, edit: Edit) {
        let file = self.editing.file.as_ref();
        match edit {
            Edit::Open(path) if file.is_some_and(|file| file.path == path) => {}
            Edit::Open(path) => {
                self.release_terminal(true);
                self.refresh_files();
                let text = self.file_text(&path).unwrap_or_default().to_owned();
                self.show_file(OpenFile {
                    path,
                    text: text.into(),
                    terminal: None,
                });
            }
            Edit::New => {
                let question = self
                    .settings
                    .lang
                    .pick("새 파일의 이름", "The new file's name");
                let name = window()
                    .prompt_with_message_and_default(question, "mine.py")
                    .ok()
                    .flatten();
                let terminals = &self.view.terminals;
                let active = terminals.iter().find(|terminal| terminal.id == self.active);
                let directory = active.map_or(BIN, |terminal| &terminal.directory);
                let exists = |path: &str| self.file_text(path).is_some();
                let path = name.map(|name| locate(directory, name.trim(), &exists));
                if let Some(path) = path.filter(|path| path != directory && self.is_user_file(path))
                {
                    self.edit(Edit::Open(path));
                }
            }
            Edit::Change(text) => self.change_file(text),
            // Only a terminal's file waits to be saved. The others are saved with each change.
            Edit::Save if file.is_some_and(|file| file.terminal.is_none()) => {}
            Edit::Save | Edit::Close => {
                self.release_terminal(true);
                self.editing.file = None;
                self.focus_prompt();
            }
            Edit::Run => self.run_file(),
            Edit::Stop => {
                let terminal = file.and_then(|file| self.terminal_running(&file.path));
                if let Some(terminal) = terminal {
                    self.input(Input::Interrupt { terminal });
                }
            }
            Edit::Leave => self.focus_prompt(),
        }
    }

    /// Returns the text of a playground file. The user's stored version is preferred, then one from
    /// a shared link, then a built-in sample.
    fn file_text(&self, path: &str) -> Option<&str> {
        let mut others = self.link_programs().chain(SAMPLES);
        self.store.text(path).or_else(|| {
            others
                .find(|(other, _)| *other == path)
                .map(|(_, text)| text)
        })
    }

    /// Returns the path and text of each program that came with a shared link.
    fn link_programs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.annotations
            .link_programs
            .iter()
            .map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Shows `file` in the editor.
    fn show_file(&mut self, file: OpenFile) {
        self.editing.file = Some(file);
        self.editing.revision += 1;
        // On a phone the editor takes the picture's place.
        if self.pane == Pane::Terminal {
            self.pane = Pane::Stage;
        }
    }

    /// Replaces the open file's text and, if the browser stores that file, saves it and sends it to
    /// the engine.
    fn change_file(&mut self, text: String) {
        let Some(file) = &mut self.editing.file else {
            return;
        };
        let edit = FileEdit::new(&file.path, Some(&file.text), Some(&text));
        file.text = text.into();
        if !self.stores_open_file() {
            return;
        }
        let Some(path) = self.store_edit(&edit) else {
            return;
        };

        if path != edit.path {
            self.release_terminal(false);
            if let Some(file) = &mut self.editing.file {
                file.path.clone_from(&path);
            }
        }
        self.send_files(vec![(path, edit.after)]);
    }

    /// Runs the Python file that is open in the editor, in a terminal. Does nothing if it is not a
    /// `.py` file or is already running.
    fn run_file(&mut self) {
        let Some(OpenFile { path, text, .. }) = &self.editing.file else {
            return;
        };
        let path = path.clone();
        let text = text.to_string();
        if !path.ends_with(".py") || self.terminal_running(&path).is_some() {
            return;
        }
        if self.file_text(&path) != Some(&text) {
            self.change_file(text);
        }

        // The text on the screen runs, and not an unsaved change of a command.
        self.send_stored(&path);
        self.release_terminal(true);
        // Only a terminal can save a file that is not the visitor's own.
        if !self.is_user_file(&path) {
            self.editing.file = None;
        }

        self.activate_prompt();
        self.editing
            .runs
            .retain(|(other, terminal)| *other != path && *terminal != self.active);
        self.editing.runs.push((path.clone(), self.active));

        let is_simple = path
            .chars()
            .all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
        let word = if is_simple {
            path
        } else {
            format!("'{}'", path.replace('\'', r"'\''"))
        };
        self.type_in(format!("python {word}"), true);
    }

    /// Returns the id of the terminal that is running the Python file at `path`, if any.
    fn terminal_running(&self, path: &str) -> Option<u8> {
        let (_, id) = self.editing.runs.iter().find(|(other, _)| other == path)?;
        let terminal = self
            .view
            .terminals
            .iter()
            .find(|terminal| terminal.id == *id)?;
        (terminal.running.as_deref() == Some("python")).then_some(*id)
    }

    /// Resumes the terminal that opened the editor, if there is one. With `saves`, the edited text
    /// is sent along to be saved.
    fn release_terminal(&mut self, saves: bool) {
        let Some(file) = &mut self.editing.file else {
            return;
        };
        if let Some(terminal) = file.terminal.take() {
            let text = saves.then(|| file.text.to_string());
            self.send(&Command::Input(Input::Save { terminal, text }));
        }
    }

    /// Handles a line typed in a terminal whose command has opened the page's file editor. An
    /// ordinary line saves the file and closes the editor. Returns true for a vi command such as
    /// `:wq` or `:q!`, which must not reach the shell.
    pub(super) fn handle_editor_line(&mut self, terminal: u8, line: &str) -> bool {
        if self
            .editing
            .asked
            .as_ref()
            .is_none_or(|(id, _)| *id != terminal)
        {
            return false;
        }

        if self
            .editing
            .file
            .as_ref()
            .is_none_or(|file| file.terminal != Some(terminal))
        {
            self.send(&Command::Input(Input::Save {
                terminal,
                text: None,
            }));
            return false;
        }

        let is_changed = self
            .editing
            .file
            .as_ref()
            .is_some_and(|file| file.text != self.editing.opened_text);
        let command = line.trim().strip_prefix(':');
        let saves = match command {
            None | Some("w" | "w!" | "wq" | "wq!" | "wqa" | "x" | "x!") => true,
            Some("q!" | "qa!") => false,
            Some("q" | "qa") if !is_changed => false,
            Some(_) => {
                let advice = self.settings.lang.pick(
                    "저장은 :wq, 버리기는 :q!입니다.",
                    "Type :wq to save, or :q! to discard.",
                );
                self.editing.notice = Some(advice.to_owned());
                return true;
            }
        };

        if !saves {
            self.revert_file();
        }
        self.release_terminal(saves);
        self.editing.file = None;
        command.is_some()
    }

    /// Undoes the edits to the open file in the browser's storage, restoring the text that the file
    /// had when it was opened. If the file was not stored then, removes it from storage.
    fn revert_file(&mut self) {
        if !self.stores_open_file() {
            return;
        }
        let Some(file) = self.editing.file.as_ref() else {
            return;
        };
        let original = self
            .editing
            .was_stored
            .then_some(self.editing.opened_text.as_str());
        if self.store.text(&file.path) != original {
            let edit = FileEdit::new(&file.path, Some(&file.text), original);
            self.store_edit(&edit);
            self.send_stored(&edit.path);
        }
    }

    /// Opens the page's editor when a shell command in a terminal asks to edit a file. Closes it
    /// again once that command's request has ended.
    pub(super) fn sync_editor(&mut self) {
        let asked = self
            .view
            .terminals
            .iter()
            .find_map(|terminal| Some((terminal.id, terminal.editor.clone()?)));
        if asked == self.editing.asked {
            return;
        }

        self.editing.file.take_if(|file| file.terminal.is_some());
        self.editing.asked.clone_from(&asked);
        if let Some((terminal, EditorView { path, text, .. })) = asked {
            // A link may have left another's version of the visitor's file open.
            let text = match self.store.text(&path) {
                Some(stored) if self.is_user_file(&path) => stored.to_owned(),
                _ => text,
            };
            self.editing.opened_text.clone_from(&text);
            self.editing.was_stored = self.store.text(&path).is_some();
            self.show_file(OpenFile {
                path,
                text: text.into(),
                terminal: Some(terminal),
            });
        }
    }

    /// Saves the file changes made by terminal commands in the browser's storage, and reloads the
    /// changed files.
    pub(super) fn store_files(&mut self, edits: Vec<FileEdit>) {
        for edit in edits {
            if let Some(path) = self.store_edit(&edit) {
                self.reload_file(&vec![(path, edit.after)]);
            }
        }
    }

    /// Saves a file change in the browser's storage, and returns the path that it was applied to,
    /// if any. If the file was changed elsewhere meanwhile, this version is saved as a copy and the
    /// user is told.
    fn store_edit(&mut self, edit: &FileEdit) -> Option<String> {
        let lang = self.settings.lang;
        let had_refused = self.store.has_refused();
        let destination = self.store.apply(edit);
        if destination.as_ref() != Some(&edit.path) {
            let kept = lang.pick(
                "다른 탭이나 편집기에서 고친 파일이어서 그대로 둡니다.",
                "another tab or the editor has changed this file, so it stays as it is.",
            );
            let mut notice = format!("{}: {kept}", edit.path);
            self.send_stored(&edit.path);

            if let Some(copy) = &destination {
                notice.extend([
                    lang.pick(" 이 버전을 저장한 파일: ", " This version is saved as "),
                    copy,
                ]);
                self.send_stored(copy);
            }
            self.editing.notice = Some(notice);
        }

        if self.store.has_refused() && !had_refused {
            let refused = lang.pick(
                "브라우저에 저장하지 못했습니다",
                "The browser refuses to save",
            );
            self.editing.notice = Some(format!("{refused}: {}", edit.path));
        }
        destination
    }

    /// Sends the simulation the contents that the browser has stored for the file at `path`. If
    /// none are stored, tells it that the file was deleted.
    fn send_stored(&self, path: &str) {
        self.send_files(vec![(
            path.to_owned(),
            self.store.text(path).map(str::to_owned),
        )]);
    }

    /// Picks up the changes that another browser tab has made to the stored files, and passes them
    /// to the editor and the simulation.
    pub(super) fn refresh_files(&mut self) {
        let changes = self.store.refresh();
        self.reload_file(&changes);
        self.send_files(changes);
    }

    /// Sends changes of the user's files to the simulation. Does nothing if the page is attached to
    /// a real cluster.
    pub(super) fn send_files(&self, changes: FileChanges) {
        if !changes.is_empty() && !self.settings.is_attached {
            self.send_file_request(&FileRequest::Update(changes));
        }
    }

    /// Applies changes made elsewhere to the open file, closing the editor if the file was deleted.
    fn reload_file(&mut self, changes: &FileChanges) {
        let open = if self.stores_open_file() {
            self.editing.file.as_ref()
        } else {
            None
        };
        let change = open.and_then(|file| changes.iter().rfind(|(path, _)| *path == file.path));
        let Some((_, changed)) = change.cloned() else {
            return;
        };

        // An editor that stayed open would claim that the removed file is saved.
        if changed.is_none() {
            self.release_terminal(false);
            self.editing.file = None;
        }
        if let Some((file, text)) = self
            .editing
            .file
            .as_mut()
            .zip(changed)
            .filter(|(file, text)| file.text != *text)
        {
            // `:q!` must not take back a change that was made elsewhere.
            self.editing.opened_text.clone_from(&text);
            self.editing.was_stored = true;
            file.text = text.into();
            self.editing.revision += 1;
        }
    }

    /// Tells whether edits to the editor's open file are saved in the browser's storage. The user's
    /// own files always are. Other files, such as a lesson's, are not if they were opened from a
    /// terminal.
    fn stores_open_file(&self) -> bool {
        self.editing
            .file
            .as_ref()
            .is_some_and(|file| file.terminal.is_none() || self.is_user_file(&file.path))
    }

    /// Tells whether `path` is one of the user's own files, which the browser stores, rather than a
    /// broker's or the lesson's.
    fn is_user_file(&self, path: &str) -> bool {
        !self.settings.is_attached
            && is_stored(path)
            && self
                .annotations
                .lesson_files
                .iter()
                .all(|file| file != path)
    }
}
