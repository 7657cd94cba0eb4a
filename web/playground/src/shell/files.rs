//! The shell's file commands.

use super::paths::{DATA, HOME, KAFKA, absolute, below, entries};
use super::{BIN, Terminal};
use crate::files::Files;
use crate::view::{EditorView, LineKind};
use crate::{Machines, nodes};

impl Terminal {
    /// Runs the shell's `cd` to the directory `to`. If there is no such directory, the path is also
    /// tried under Kafka's directory, where tutorials expect to be.
    pub(super) fn cd(
        &mut self,
        world: &Machines,
        files: &Files,
        to: Option<&str>,
        arguments: &[String],
    ) {
        let to = match to {
            None if arguments == ["-"] => self.variables.value("OLDPWD").unwrap_or(BIN),
            to => to.unwrap_or(HOME),
        };
        // Tutorials expect to be in Kafka's directory, wherever the terminal is.
        let of_kafka =
            Some(absolute(KAFKA, to)).filter(|path| path != KAFKA && below(KAFKA, path).is_some());
        let mut places = [self.resolve(files, to)].into_iter().chain(of_kafka);
        match places.find(|path| entries(world, files, path).is_some()) {
            Some(path) => {
                let former = std::mem::replace(&mut self.directory, path);
                self.assign("OLDPWD", &former);
            }
            None => self.fail(1, &format!("cd: {to}: No such file or directory")),
        }
    }

    /// Runs `cat` in the playground's shell: prints each file, or an error if it is missing.
    pub(super) fn cat(&mut self, world: &Machines, files: &Files, paths: &[String]) {
        for path in paths {
            match self.read(world, files, path) {
                Some(content) => self.print(LineKind::Out, &content),
                None => self.fail(1, &format!("cat: {path}: No such file or directory")),
            }
        }
    }

    /// Runs the playground shell's `ls` command. With `-l` it also prints the files' sizes.
    pub(super) fn ls(&mut self, world: &Machines, files: &Files, arguments: &[String]) {
        let (options, mut operands) = split_options(arguments);
        if operands.is_empty() {
            operands.push(".");
        }
        for operand in self.expand_globs(world, files, &operands) {
            let path = self.resolve(files, &operand);
            let listed = entries(world, files, &path).map(|entries| {
                let length = |name: &str| {
                    Some(self.text_at(world, files, &absolute(&path, name))?.len() as u64)
                };
                Vec::from_iter(
                    entries
                        .iter()
                        .map(|(name, bytes)| (name.clone(), length(name).unwrap_or(*bytes))),
                )
            });
            let on_disk = || {
                let (directory, name) = path.rsplit_once('/')?;
                entries(world, files, directory)?.get(name).copied()
            };
            let single = || {
                self.read(world, files, &operand)
                    .map(|text| text.len() as u64)
                    .or_else(on_disk)
            };

            let Some(listed) = listed.or_else(|| Some(vec![(operand.clone(), single()?)])) else {
                self.fail(
                    2,
                    &format!("ls: cannot access '{operand}': No such file or directory"),
                );
                continue;
            };

            for (name, bytes) in listed {
                if options.contains('l') {
                    self.print(LineKind::Out, &format!("{bytes:8} {name}"));
                } else {
                    self.print(LineKind::Out, &name);
                }
            }
        }
    }

    /// Runs `cp`, `mv` or `ln`, as named by `command`, on the playground's files.
    pub(super) fn copy(
        &mut self,
        world: &Machines,
        files: &mut Files,
        command: &str,
        arguments: &[String],
    ) {
        let (options, operands) = split_options(arguments);
        if options.contains('t') {
            return self.fail(
                1,
                &format!("{command}: -t is not supported: name the directory last"),
            );
        }

        let replaces = !options.contains(['n', 'i', 'u', 'b']) || command == "ln";
        let Some((to, sources)) = operands
            .split_last()
            .filter(|(_, sources)| !sources.is_empty())
        else {
            return self.fail(1, &format!("{command}: missing file operand"));
        };

        let is_kafka = |path: &str| self.resolve(files, path.trim_end_matches("/*")) == KAFKA;
        if sources
            .iter()
            .any(|from| is_kafka(from) || super::setup::is_archive(from))
        {
            // The destination becomes a link to Kafka's installation.
            let path = self.resolve(files, to);
            if entries(world, files, &path).is_none() {
                files
                    .link(path, KAFKA)
                    .unwrap_or_else(|reason| self.fail(1, &reason));
            }
            return self.explain_already_installed();
        }

        if command == "ln" && !options.contains('s') {
            return self.fail(1, "ln: only symbolic links are supported: ln -s");
        }

        let sources = self.expand_globs(world, files, sources);
        let is_file = |path: &String| self.read(world, files, path).is_some();
        let needs_directory =
            sources.len() > 1 || (to.ends_with(['/', '\\']) && sources.iter().any(is_file));
        if needs_directory && entries(world, files, &self.resolve(files, to)).is_none() {
            return self.fail(1, &format!("{command}: target '{to}' is not a directory"));
        }
        for from in sources {
            let done = self.copy_one(world, files, command, &from, to, replaces);
            done.unwrap_or_else(|reason| self.fail(1, &format!("{command}: {reason}")));
        }
    }

    /// Copies, moves or links the path `from` to `to` in the playground's file system. `command` is
    /// `cp`, `mv` or `ln`. `replaces` allows an existing file to be overwritten.
    fn copy_one(
        &mut self,
        world: &Machines,
        files: &mut Files,
        command: &str,
        from: &str,
        to: &str,
        replaces: bool,
    ) -> Result<(), String> {
        let file = if command == "mv" {
            self.find_target(world, files, from)
        } else {
            self.find(world, files, from)
        };
        let source = file
            .as_ref()
            .map_or_else(|| self.resolve(files, from), |(path, _)| path.clone());
        let mut target = self.resolve_write_path(world, files, to, false);

        if entries(world, files, &target).is_some() {
            target = absolute(
                &target,
                from.trim_end_matches('/')
                    .rsplit('/')
                    .next()
                    .unwrap_or(from),
            );
        }

        let is_of_broker = |path: &str| {
            world
                .hosts()
                .any(|(_, host)| nodes::file(&host.config) == path)
        };
        if is_of_broker(&source) && is_of_broker(&target) {
            self.explain(
                &format!(
                    "이 탭에서는 필요 없습니다. {to}는 이미 실행 중인 브로커의 설정 파일입니다."
                ),
                &format!("Not needed in this tab: {to} is the file of one of its brokers already."),
            );
            return Ok(());
        }

        if file.is_none() && entries(world, files, &source).is_none() {
            return Err(format!("cannot stat '{from}': No such file or directory"));
        }
        if below(&source, &target).is_some() {
            return Err(format!("cannot put '{from}' into itself"));
        }

        let moved_link = if command == "mv" {
            self.symlink_path(files, from)
        } else {
            None
        };
        if command == "ln" || moved_link.is_some() {
            if files.read(&target).is_some() {
                return Err(format!("'{to}': File exists"));
            }
            files.link(target, &source)?;
            if let Some(link) = moved_link {
                files.remove_all(&link);
            }
            return Ok(());
        }

        if file.is_none() && (below(&source, KAFKA).is_some() || below(DATA, &source).is_some()) {
            return Err(format!(
                "'{from}' holds the running brokers, and stays where it is"
            ));
        }

        let moved: Vec<(String, String)> = match file {
            Some(file) => vec![file],
            None => {
                files.make_directory(target.clone())?;
                files
                    .all_below(&source)
                    .map(|(path, text)| (path.to_owned(), text.to_owned()))
                    .collect()
            }
        };
        let is_taken = |path: &str| {
            self.text_at(world, files, &format!("{target}{}", &path[source.len()..]))
                .is_some()
        };

        // `mv` never merges two directories.
        let replaces =
            replaces && (command != "mv" || self.text_at(world, files, &source).is_some());
        if !replaces && moved.iter().any(|(path, _)| is_taken(path)) {
            return Err(format!("not replacing '{to}'"));
        }
        for (path, text) in moved {
            files.write(format!("{target}{}", &path[source.len()..]), text)?;
        }
        if command == "mv" {
            files.remove_all(&source);
        }
        Ok(())
    }

    /// Runs `rm` or `rmdir`, as `command` says, on the playground's simulated files. Kafka's own
    /// programs and data are never removed.
    pub(super) fn rm(
        &mut self,
        world: &Machines,
        files: &mut Files,
        command: &str,
        arguments: &[String],
    ) {
        let (options, mut operands) = split_options(arguments);
        if options.rfind(['i', 'I']) > options.rfind('f') {
            return self.fail(1, "rm: -i is not supported, so nothing was removed");
        }

        let mut is_recursive = options.contains(['r', 'R']);
        // These are the options of Windows.
        operands.retain(|operand| {
            is_recursive |= operand.eq_ignore_ascii_case("/s");
            !["/s", "/q", "/f"].contains(&operand.to_lowercase().as_str())
        });

        let is_of_kafka = |path: &str| below(DATA, path).is_some() || below(path, BIN).is_some();
        let (kept, operands): (Vec<&str>, Vec<&str>) = operands.into_iter().partition(|operand| {
            super::setup::is_archive(operand)
                || is_of_kafka(&self.resolve(files, operand.trim_end_matches("/*")))
        });
        if !kept.is_empty() {
            self.explain_data_kept();
        }

        for operand in self.expand_globs(world, files, &operands) {
            if let Some(link) = self.symlink_path(files, &operand) {
                files.remove_all(&link);
                continue;
            }

            let path = self.resolve_write_path(world, files, &operand, false);
            if is_of_kafka(&path) {
                self.explain_data_kept();
                continue;
            }

            let reason = match entries(world, files, &path) {
                None if files.remove_all(&path) || options.contains('f') => continue,
                None => "No such file or directory",
                Some(_) if command == "rm" && !is_recursive => "Is a directory",
                Some(names) if !names.is_empty() && !is_recursive => "Directory not empty",
                Some(_) => {
                    files.remove_all(&path);
                    continue;
                }
            };
            self.fail(
                1,
                &format!("{command}: cannot remove '{operand}': {reason}"),
            );
        }
    }

    /// Tells the visitor that the command does not delete the playground's Kafka installation or
    /// its data.
    pub(super) fn explain_data_kept(&mut self) {
        self.explain(
                "이 탭의 Kafka와 데이터는 지우지 않습니다. 처음부터 하려면 시나리오에서 빈 클러스터를 고릅니다.",
                "The tab's Kafka and its data are not removed. To begin afresh, choose the scenario Empty cluster.",
            );
    }

    /// Runs `mkdir`, always as if with `-p`, since a tutorial may create a directory that the
    /// playground already has.
    pub(super) fn mkdir(&mut self, files: &mut Files, arguments: &[String]) {
        let (_, operands) = split_options(arguments);
        if operands.is_empty() {
            self.fail(1, "mkdir: missing operand");
        }
        for operand in operands {
            let made = files.make_directory(self.resolve_new(files, operand));
            made.unwrap_or_else(|reason| self.fail(1, &format!("mkdir: {reason}")));
        }
    }

    /// Runs the shell's `touch` command, which creates each missing file empty.
    pub(super) fn touch(&mut self, world: &Machines, files: &mut Files, operands: &[&str]) {
        for operand in operands {
            let path = self.resolve_write_path(world, files, operand, false);
            if self.text_at(world, files, &path).is_none() && entries(world, files, &path).is_none()
            {
                files
                    .write(path, String::new())
                    .unwrap_or_else(|reason| self.fail(1, &reason));
            }
        }
    }

    /// Runs the playground shell's `tee`, which prints its piped input and writes it to each named
    /// file. With `-a` it appends.
    pub(super) fn tee(&mut self, world: &Machines, files: &mut Files, arguments: &[String]) {
        let (options, operands) = split_options(arguments);
        let Some(input) = self.pipe.input.take() else {
            return self.fail(2, "tee: no input: use COMMAND | tee FILE");
        };
        for operand in operands {
            let path = self.resolve_write_path(world, files, operand, options.contains('a'));
            let before = if options.contains('a') {
                self.text_at(world, files, &path)
            } else {
                None
            };
            let written = files.write(path, before.unwrap_or_default() + &input);
            written.unwrap_or_else(|reason| self.fail(1, &reason));
        }
        self.print(LineKind::Out, &input);
    }

    /// Opens an existing or new file in the page's editor, as for `nano FILE`. [`save`](Self::save)
    /// closes the editor.
    pub(super) fn edit(&mut self, world: &Machines, files: &Files, path: Option<&String>) {
        let Some(path) = path else {
            return self.fail(1, "usage: nano FILE, as in nano config/server.properties");
        };
        let found = self.find_target(world, files, path);
        let (path, text) = found.unwrap_or_else(|| (self.resolve(files, path), String::new()));
        self.editors += 1;
        self.editor = Some(EditorView {
            path,
            text,
            number: self.editors,
        });
    }

    /// Closes the editor and writes `text` to its file. With `None` the file stays as it was.
    pub fn save(&mut self, files: &mut Files, text: Option<String>) {
        if let Some((EditorView { path, .. }, text)) = self.editor.take().zip(text) {
            files
                .write(path, text)
                .unwrap_or_else(|reason| self.fail(1, &reason));
        }
    }
}

/// Splits a command's arguments into the letters of its short options and its operands.
fn split_options(arguments: &[String]) -> (String, Vec<&str>) {
    let (options, operands): (Vec<&str>, _) = arguments
        .iter()
        .map(String::as_str)
        .partition(|word| word.starts_with('-'));
    let letters = options.into_iter().map(|option| match option {
        "--append" => "a",
        "--backup" => "b",
        "--force" => "f",
        "--interactive" => "i",
        "--no-clobber" => "n",
        "--symbolic" => "s",
        "--update" => "u",
        "--recursive" => "r",
        _ if option.starts_with("--") => "",
        _ => option,
    });
    (letters.collect(), operands)
}
