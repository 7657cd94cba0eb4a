//! The shells of earlier releases, so that their links replay as they did.
//!
//! A line that failed in such a link must fail again, or the cluster would take another course.

mod syntax;

use std::collections::VecDeque;

pub(crate) use self::syntax::parse;
use super::paths::on_disks;
use super::pipes::Pipeline;
use super::{BIN, CONFIG, Terminal};
use crate::Machines;
use crate::files::Files;

/// Beginnings of the commands that the first release did not find.
const NEWER: [&str; 7] = [
    "connect-",
    "curl",
    "docker restart",
    "ksql",
    "ottla",
    "seq",
    "sleep",
];
const DIRECTORIES: [&str; 7] = ["/", "/opt", "/opt/kafka", BIN, CONFIG, "/bin", "/tmp"];

/// Tells whether the pipelines use a shell command that the playground's first release lacked. When
/// a session recorded by that release is replayed, such a command must still fail as not found.
pub(crate) fn has_newer_command(pipelines: &VecDeque<Pipeline>) -> bool {
    pipelines
        .iter()
        .flat_map(|pipeline| &pipeline.commands)
        .any(|command| is_newer_command(&command.words))
}

/// Makes bootstrap addresses without a host fail as they did in earlier playground releases, so
/// that sessions recorded then replay with the same error message. It rewrites an address such as
/// `:9092` in `arguments` to the invalid `://:9092`.
pub(crate) fn without_default_host(arguments: &[String]) -> Vec<String> {
    let mut arguments = arguments.to_vec();
    let mut follows_option = false;
    for word in &mut arguments {
        let is_option = word.starts_with("--b") || word.contains("bootstrap.");
        if is_option || follows_option {
            *word = word.replace(",:", ",://:").replace("=:", "=://:");
            if word.starts_with(':') {
                word.insert_str(0, "://");
            }
        }
        follows_option = is_option;
    }
    arguments
}

/// Tells whether the command was added to the shell after the first release. Such a command must
/// still fail when a session from that release is replayed.
fn is_newer_command(words: &[String]) -> bool {
    let Some((path, arguments)) = words.split_first() else {
        return false;
    };
    let name = path.rsplit('/').next().unwrap_or(path);
    let beginning = format!("{name} {}", arguments.first().map_or("", String::as_str));
    NEWER.iter().any(|newer| beginning.starts_with(newer))
}

impl Terminal {
    /// Runs a shell built-in with its behaviour in earlier releases, so that sessions recorded then
    /// replay unchanged. Returns false, without running it, if the command is unknown or has never
    /// changed.
    pub(super) fn legacy_command(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        words: &[String],
    ) -> bool {
        let Some((command, arguments)) = words.split_first() else {
            return true;
        };
        let operands = Vec::from_iter(arguments.iter().filter(|word| !word.starts_with('-')));
        let is_directory =
            |path: &str| DIRECTORIES.contains(&path) || on_disks(world, path).is_some();

        match command.rsplit('/').next().unwrap_or(command) {
            "python" | "python3" | "pip" | "pip3" if !self.has_python => {
                self.python_stand_in(world, files, arguments);
            }
            "pip" | "pip3" if operands == ["install", "kafka-python"] => {
                self.pip(world, files, arguments);
            }
            "pip" | "pip3" => self.fail(1, "pip: this tab has only kafka-python"),
            "cd" => match self.resolve(files, arguments.first().map_or("/", String::as_str)) {
                path if is_directory(&path) => self.directory = path,
                path => self.fail(1, &format!("cd: {path}: No such file or directory")),
            },
            "ls" => match self.resolve(files, operands.first().map_or(".", |path| path.as_str())) {
                path if is_directory(&path) => self.ls(world, files, arguments),
                path => self.fail(
                    2,
                    &format!("ls: cannot access '{path}': No such file or directory"),
                ),
            },
            "cat" => self.cat(world, files, arguments),
            "cp" => self.legacy_cp(world, files, arguments),
            "rm" => arguments.iter().for_each(|path| {
                if !files.remove(&self.resolve(files, path)) {
                    self.fail(
                        1,
                        &format!("rm: cannot remove '{path}': No such file or directory"),
                    );
                }
            }),
            "echo" => self.legacy_echo(arguments),
            "kafka-server-start.sh" => self.server_start(world, files, arguments),
            "zookeeper-server-start.sh" | "zookeeper-server-stop.sh" => {
                self.explain_builtin_zookeeper();
            }
            "docker" if arguments.first().is_some_and(|verb| verb == "exec") => {
                if arguments
                    .iter()
                    .any(|word| super::docker::container(world, word).is_some())
                {
                    self.inside = true;
                    self.directory = "/".to_owned();
                } else {
                    self.fail(
                        1,
                        "Error: No such container: try docker exec -it kafka /bin/bash",
                    );
                }
            }
            "docker" => self.docker(world, files, arguments),
            "docker-compose" if arguments.iter().any(|word| word == "up") => {
                self.start_all(world, files);
            }
            "docker-compose" => self.fail(1, "docker-compose: the only supported command is up"),
            "exit" => {
                self.inside = false;
                self.directory = "/".to_owned();
            }
            _ => return false,
        }
        true
    }

    /// Runs `cp` as earlier releases of the playground did: it copies one file and takes no
    /// options.
    fn legacy_cp(&mut self, world: &Machines, files: &mut Files, paths: &[String]) {
        let [from, to] = paths else {
            return self.fail(1, "cp: missing file operand");
        };
        let done = match self.read(world, files, from) {
            Some(content) => files.write(self.resolve(files, to), content),
            None => Err(format!(
                "cp: cannot stat '{from}': No such file or directory"
            )),
        };
        done.unwrap_or_else(|reason| self.fail(1, &reason));
    }

    /// Runs `echo` as earlier releases of the playground did. It prints no empty line, and
    /// understands only the escapes `\n` and `\t`.
    fn legacy_echo(&mut self, arguments: &[String]) {
        let (text, has_escapes) = super::utilities::echoed(arguments);
        let text = if has_escapes {
            text.replace("\\n", "\n").replace("\\t", "\t")
        } else {
            text
        };
        self.print(crate::LineKind::Out, &text);
    }
}
