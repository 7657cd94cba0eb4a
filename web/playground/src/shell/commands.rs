//! The commands of today's shell that earlier releases lacked or ran otherwise.

use ottla_tools::TOOLS;

use super::options::Options;
use super::paths::HOME;
use super::{BIN, LineKind, MORE_TOOLS, SERVER_SCRIPTS, Terminal, syntax};
use crate::Machines;
use crate::files::Files;

/// Commands that only run the command behind them, and those of their options that take a value.
const WRAPPERS: [(&str, &[&str]); 9] = [
    ("sudo", &["-u", "-g", "--user"]),
    ("nohup", &[]),
    ("time", &[]),
    ("env", &["-u"]),
    ("exec", &[]),
    ("winpty", &[]),
    ("call", &[]),
    ("start", &[]),
    ("setsid", &[]),
];

/// Other names of commands, most of them those of Windows, which ignores their case.
const SYNONYMS: [(&str, &str); 29] = [
    ("@echo", "echo"),
    ("cd", "cd"),
    ("cd..", "cd .."),
    ("get-childitem", "ls"),
    ("get-content", "cat"),
    ("set", "set"),
    ("set-location", "cd"),
    ("chdir", "cd"),
    ("cls", "clear"),
    ("copy", "cp"),
    ("del", "rm"),
    ("dir", "ls"),
    ("egrep", "grep -E"),
    ("findstr", "grep"),
    ("less", "cat"),
    ("ll", "ls -l"),
    ("md", "mkdir"),
    ("more", "cat"),
    ("move", "mv"),
    ("py", "python"),
    ("rem", "true"),
    ("type", "cat"),
    ("notepad", "nano"),
    ("gedit", "nano"),
    ("code", "nano"),
    ("podman", "docker"),
    ("podman-compose", "docker-compose"),
    ("zkCli", "zookeeper-shell"),
    ("logout", "exit"),
];

/// The commands by which a pasted line is told from a sentence or a record.
const WELL_KNOWN: &str = "apt apt-get brew cat cd chmod chown confluent cp curl dnf docker docker-compose echo \
    export git java jps kill ln ls mkdir mv nano netstat nohup pip pip3 ps pwd python python3 rm sed seq sim source \
    sudo systemctl tail tar touch unzip vi vim wget yum";

/// Normalises a typed command: drops wrappers such as `sudo`, and replaces an alias or path with
/// the command's canonical name.
pub(crate) fn normalize(words: &mut Vec<String>, is_background: bool) {
    while let Some((_, valued)) = WRAPPERS
        .iter()
        .find(|wrapper| words.first().is_some_and(|word| word == wrapper.0))
    {
        // `start` may name its window first.
        let has_title = words[0] == "start"
            && words
                .get(2)
                .is_some_and(|word| word == "cmd" || is_about_kafka(word));
        let mut at = 1 + usize::from(has_title);
        while let Some(word) = words
            .get(at)
            .filter(|word| word.starts_with('-') || is_assignment(word))
        {
            at += 1 + usize::from(valued.contains(&word.as_str()));
        }

        if at >= words.len() {
            break;
        }
        words.drain(..at);
    }

    let Some(first) = words.first_mut() else {
        return;
    };
    let name = bare_name(first).to_owned();
    if let Some((_, meant)) = SYNONYMS
        .iter()
        .find(|(synonym, _)| synonym.eq_ignore_ascii_case(&name))
    {
        words.splice(..1, meant.split(' ').map(str::to_owned));
    } else if is_script(&name) {
        *first = format!("{name}.sh");
    } else if name
        .strip_prefix("python3.")
        .is_some_and(|minor| minor.parse::<u8>().is_ok())
    {
        *first = "python".to_owned();
    } else if first.starts_with("/usr/") || first.starts_with("/bin/") || first.ends_with(".exe") {
        *first = name.clone();
    }

    match name.as_str() {
        "@echo" if words.last().is_some_and(|word| word == "off") => words.clear(),
        "C:" | "D:" | "c:" | "d:" => words.insert(0, "cd".to_owned()),
        "zkCli" if words.len() == 1 => words.push("localhost:2181".to_owned()),
        "zkCli" => words.retain(|word| word != "-server"),
        _ if is_background
            && name.starts_with("connect-")
            && words.iter().all(|word| word != "-daemon") =>
        {
            words.insert(1, "-daemon".to_owned());
        }
        _ => {}
    }
}

/// Tells whether a line begins with one of Kafka's scripts, `docker exec` or Docker Compose.
pub(crate) fn is_about_kafka(line: &str) -> bool {
    let line = line.trim_start().trim_start_matches("sudo ");
    let docker = ["docker exec ", "docker compose ", "docker-compose "];
    is_script(bare_name(first_word(line))) || docker.iter().any(|prefix| line.starts_with(prefix))
}

/// Tells whether a line begins with a Kafka-related command, or with a common shell command that
/// tutorials use.
pub(crate) fn is_known(line: &str) -> bool {
    is_about_kafka(line)
        || WELL_KNOWN
            .split_whitespace()
            .any(|known| known == first_word(line))
}

/// Tells whether the text after a leading `$` starts with a known command, so that the `$` is a
/// pasted prompt rather than a variable. A path counts only if it starts with `.`, `/`, `~` or
/// `bin/`, which rules out `$KAFKA_HOME/bin/…`.
pub(crate) fn is_known_by_name(line: &str) -> bool {
    let is_path = first_word(line).contains('/');
    is_known(line) && (!is_path || line.starts_with(['.', '/', '~']) || line.starts_with("bin/"))
}

/// Tells whether a line typed into a console producer looks like a shell command rather than a
/// record.
pub(crate) fn is_unlike_record(line: &str) -> bool {
    match Vec::from_iter(line.split_whitespace().take(3))[..] {
        ["exit" | "jps" | "ls" | "pwd"] | ["cd", _] | ["echo" | "sudo", _, ..] => true,
        ["docker", verb, ..] => [
            "kill", "logs", "ps", "restart", "rm", "run", "start", "stop",
        ]
        .contains(&verb),
        [_, operand, ..] => {
            is_known(line)
                && (operand.starts_with('-') || operand.contains('/') || operand.ends_with(".py"))
        }
        _ => false,
    }
}

/// Tells whether a line looks like a command from a Kafka tutorial: a Kafka script, `docker exec`,
/// or an installation command such as `wget` or `tar`.
pub(crate) fn is_tutorial_step(line: &str) -> bool {
    let name = bare_name(first_word(line));
    is_script(name)
        || line.starts_with("docker exec ")
        || ["apt", "apt-get", "dnf", "systemctl", "tar", "wget", "yum"].contains(&name)
}

/// Tells whether a shell line is one known command, without pipes, substitutions or output
/// redirection. Such a line can access only the files that it names.
pub(crate) fn is_plain(line: &str) -> bool {
    let words = Vec::from_iter(line.split_whitespace().take(2));
    let is_control = matches!(
        words[..],
        [] | [
            "sim" | "help" | "clear" | "jps" | "kill" | "pkill" | "exit",
            ..
        ] | [
            "docker",
            "kill" | "stop" | "start" | "restart" | "pause" | "unpause" | "ps" | "network"
        ]
    );
    (is_control || TOOLS.contains(&bare_name(first_word(line))))
        && !line.contains(['$', '`', ';', '&', '|', '>', '\n'])
}

/// Tells whether a word of a command line may run a script that is not one of Kafka's.
pub(crate) fn is_own_script(word: &str) -> bool {
    let is_file = word.starts_with("./") || word.ends_with(".sh");
    ["sh", "bash", "source"].contains(&word) || (is_file && !is_script(bare_name(word)))
}

fn first_word(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

/// The name of a program without its directory and its extension.
fn bare_name(path: &str) -> &str {
    let name = path.rsplit(['/', '\\']).next().unwrap_or(path);
    [".sh", ".bat", ".cmd", ".exe"]
        .iter()
        .find_map(|extension| name.strip_suffix(extension))
        .unwrap_or(name)
}

/// Returns whether this names one of Kafka's tools or server scripts.
fn is_script(name: &str) -> bool {
    TOOLS
        .iter()
        .chain(&MORE_TOOLS)
        .chain(&SERVER_SCRIPTS)
        .any(|script| *script == name)
}

/// Tells whether a shell word is a variable assignment, `NAME=value`.
fn is_assignment(word: &str) -> bool {
    word.split_once('=')
        .is_some_and(|(name, _)| syntax::is_name(name))
}

impl Terminal {
    /// Runs a built-in shell command, such as `cd`, `ls` or `cat`, with this release's behaviour.
    /// Sessions recorded by earlier playground releases use `legacy_command` instead. Returns false
    /// for other commands, including built-ins that are the same in all releases.
    pub(super) fn run_current_builtin(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        words: &[String],
    ) -> bool {
        let Some((command, arguments)) = words.split_first() else {
            return true;
        };
        let operands = Vec::from_iter(
            arguments
                .iter()
                .map(String::as_str)
                .filter(|argument| !argument.starts_with('-')),
        );

        match command.as_str() {
            name if self.run_alias(name, arguments) => {}
            "cd" | "pushd" => {
                self.cd(
                    world,
                    files,
                    operands.into_iter().find(|operand| *operand != "/d"),
                    arguments,
                );
            }
            "ls" => self.ls(world, files, arguments),
            "cat" => self.cat(world, files, &self.expand_globs(world, files, &operands)),
            "cp" | "mv" | "ln" => self.copy(world, files, command, arguments),
            "rm" | "rmdir" => self.rm(world, files, command, arguments),
            "mkdir" => self.mkdir(files, arguments),
            "touch" => self.touch(world, files, &operands),
            "tee" => self.tee(world, files, arguments),
            "sed" => self.sed_in_place(world, files, arguments),
            "echo" => self.echo_line(arguments),
            "printf" => self.printf(arguments),
            "date" => self.date(world, arguments),
            "xargs" => self.xargs(arguments),
            "test" | "[" | "[[" => self.test(world, files, arguments),
            "true" | ":" | "wait" | "disown" => {}
            "false" => self.exit_code = Some(1),
            "whoami" => self.print(LineKind::Out, "root"),
            "uname" => self.print(
                LineKind::Out,
                if arguments == ["-m"] {
                    "wasm32"
                } else {
                    "Ottla"
                },
            ),
            "hostname" => self.print(LineKind::Out, "broker1"),
            "which" | "where" => self.which(&operands),
            "ps" | "pgrep" => self.ps(world, command, &operands),
            "netstat" | "ss" | "lsof" => self.ports(world, &operands),
            "nc" | "telnet" => self.probe(world, command, arguments),
            "set" if arguments.first().is_some_and(|word| !word.contains('=')) => {
                self.set_options(arguments);
            }
            "set" if !arguments.is_empty() => self.export(command, &[&arguments.join(" ")]),
            "command" if arguments.first().is_some_and(|word| word == "-v") => {
                self.which(&operands);
            }
            "command" => self.run_without_alias(world, files, arguments),
            "export" | "set" | "setx" | "env" | "printenv" => self.export(command, &operands),
            "unset" => operands.iter().for_each(|name| self.variables.unset(name)),
            "alias" => self.alias(&operands),
            "break" | "continue" => self.break_or_continue(command == "continue"),
            "exit" => self.exit(operands.first().and_then(|code| code.parse().ok())),
            "bash" | "sh" | "zsh" | "cmd" | "powershell" => {
                self.subshell(world, files, command, arguments);
            }
            "source" | "." => self.source(world, files, &operands),
            "pip" | "pip3" => self.pip(world, files, arguments),
            "docker" => self.dispatch_docker(world, files, arguments),
            "docker-compose" => self.compose(world, files, arguments),
            "kafka-server-start.sh" => self.tutorial_server_start(world, files, arguments),
            "kafka-server-stop.sh" if arguments.is_empty() => self.stop_all(world, files),
            "kafka-storage.sh" if self.intercept_needless_format(world, files, arguments) => {}
            "kafka-run-class.sh" if self.run_tool_class(arguments) => {}
            _ if command.contains('/') && self.run_file(world, files, command, None, arguments) => {
            }
            _ => return self.setup_step(world, files, bare_name(command), arguments),
        }
        true
    }

    /// Runs the alias `name`. Returns false if there is none.
    fn run_alias(&mut self, name: &str, arguments: &[String]) -> bool {
        let Some(text) = self.aliases.value(name) else {
            return false;
        };

        // An alias such as `ls='ls -l'` means the command of its own name.
        let text = if first_word(text) == name {
            format!("command {text}")
        } else {
            text.to_owned()
        };
        let quoted = arguments
            .iter()
            .map(|word| format!(" '{}'", word.replace('\'', r"'\''")));
        self.queue_script(&(text + &quoted.collect::<String>()), None);
        true
    }

    /// Runs a command with aliases disabled, as the shell's `command` does.
    fn run_without_alias(&mut self, world: &mut Machines, files: &mut Files, words: &[String]) {
        let first = words.iter().take_while(|word| *word == "command").count();
        let aliases = std::mem::take(&mut self.aliases);
        self.run_command(world, files, &words[first..]);
        self.aliases = aliases;
    }

    /// Runs the shell's `alias` command: defines each `NAME=TEXT`, or lists all aliases if there
    /// are no arguments.
    fn alias(&mut self, definitions: &[&str]) {
        for (name, text) in definitions
            .iter()
            .filter_map(|definition| definition.split_once('='))
        {
            self.aliases
                .set(name, text)
                .unwrap_or_else(|reason| self.fail(1, &reason));
        }

        if definitions.is_empty() {
            let all = self
                .aliases
                .all()
                .map(|(name, text)| format!("alias {name}='{text}'\n"));
            self.print(LineKind::Out, &all.collect::<String>());
        }
    }

    /// Runs a shell command that sets or prints variables, such as `export`, `set`, `setx`, `env`
    /// or `printenv`.
    fn export(&mut self, command: &str, operands: &[&str]) {
        match (command, operands) {
            ("setx", [name, value, ..]) => self.assign(name, value),
            ("printenv", [name]) => match self.variables.value(name).map(str::to_owned) {
                Some(value) => self.print(LineKind::Out, &value),
                None => self.exit_code = Some(1),
            },
            ("env" | "printenv", _) | ("set" | "export", []) => {
                let all = self
                    .variables
                    .all()
                    .map(|(name, value)| format!("{name}={value}\n"));
                self.print(LineKind::Out, &all.collect::<String>());
            }
            _ => {
                let assignments = operands
                    .iter()
                    .filter_map(|operand| operand.split_once('='));
                assignments.for_each(|(name, value)| self.assign(name, value));
            }
        }
    }

    /// Runs the shell's `exit`, which ends the innermost script. Outside a script, it returns from
    /// the simulated Docker container to the host's shell.
    fn exit(&mut self, code: Option<i32>) {
        self.exit_code = Some(code.unwrap_or(0));
        if !self.leave_script() {
            self.inside = false;
            self.directory = self
                .host_directory
                .take()
                .unwrap_or_else(|| HOME.to_owned());
        }
    }

    /// Runs a nested shell: `bash -c TEXT`, `bash FILE`, or `bash` with a script as its input.
    fn subshell(&mut self, world: &Machines, files: &Files, name: &str, arguments: &[String]) {
        let is_windows = ["cmd", "powershell"].contains(&name);
        let is_skipped = |word: &&String| {
            word.starts_with(if is_windows { "-" } else { "--" })
                || ["/c", "/C", "/k", "/K"].contains(&word.as_str())
        };
        let mut options = Options::default();
        let operands = match options.read(
            &arguments[arguments.iter().take_while(is_skipped).count()..],
            "cils-",
        ) {
            Ok(operands) => operands,
            Err(reason) => return self.fail(2, &format!("{name}: {reason}")),
        };
        let flags = &arguments[..arguments.len() - operands.len()];
        let has_text = flags.iter().any(|flag| {
            flag.starts_with(['-', '/'])
                && !flag.starts_with("--")
                && flag.contains(['c', 'C', 'k', 'K'])
        });

        match operands {
            [_, _, ..] if has_text && is_windows => {
                self.call_commands(vec![operands.to_vec()]);
            }
            [text, rest @ ..] if has_text => {
                self.queue_script(text, Some((options, rest.get(1..).unwrap_or_default())));
            }
            [path, rest @ ..] if self.run_file(world, files, path, Some(options), rest) => {}
            [path, ..] if path.ends_with(".sh") => {
                self.call_commands(vec![operands.to_vec()]);
            }
            [path, ..] => self.fail(127, &format!("bash: {path}: No such file or directory")),
            [] => self
                .pipe
                .input
                .take()
                .into_iter()
                .for_each(|text| self.queue_script(&text, Some((options, &[])))),
        }
    }

    /// Runs the shell or Python script at `path`, and returns false if there is no such file. A
    /// shell script runs with the shell `options`, or if they are `None`, with those on its `#!`
    /// line.
    fn run_file(
        &mut self,
        world: &Machines,
        files: &Files,
        path: &str,
        options: Option<Options>,
        arguments: &[String],
    ) -> bool {
        let Some((found, text)) = self.find(world, files, path) else {
            return false;
        };
        if found.ends_with(".py") {
            _ = self.call_commands(vec![[&["python".to_owned(), found], arguments].concat()]);
        } else {
            match options.map_or_else(|| Options::of_script(&text), Ok) {
                Ok(options) => self.queue_script(&text, Some((options, arguments))),
                Err(reason) => self.fail(2, &format!("{path}: {reason}")),
            }
        }
        true
    }

    /// Runs the shell's `source` command, which executes a script in the current shell. A missing
    /// start-up file, such as `.bashrc`, is ignored.
    fn source(&mut self, world: &Machines, files: &Files, operands: &[&str]) {
        let path = operands.first().copied().unwrap_or_default();
        match self.read(world, files, path) {
            Some(text) => self.queue_script(&text, None),
            None if path.ends_with("activate") => self.explain_python_is_installed(),
            // A machine has these files, and nothing in them matters here.
            None if ["rc", "profile", "environment"]
                .iter()
                .any(|suffix| path.ends_with(suffix)) => {}
            None => self.fail(1, &format!("source: {path}: No such file or directory")),
        }
    }

    /// Runs the shell's `which` command, which prints a Kafka script's path or identifies a
    /// built-in command. An unknown name gives exit code 1.
    fn which(&mut self, names: &[&str]) {
        for name in names {
            match is_script(bare_name(name)) {
                true => self.print(LineKind::Out, &format!("{BIN}/{}.sh", bare_name(name))),
                false if is_known(name) => {
                    self.print(LineKind::Out, &format!("{name}: shell built-in command"));
                }
                false => self.exit_code = Some(1),
            }
        }
    }

    /// Runs the Kafka tool whose Java class the first argument names, as old tutorials do with
    /// `GetOffsetShell`. Returns false if the class is unknown.
    fn run_tool_class(&mut self, arguments: &[String]) -> bool {
        let Some((class, options)) = arguments.split_first() else {
            return false;
        };
        let script = match class.rsplit('.').next().unwrap_or(class) {
            "GetOffsetShell" => "kafka-get-offsets",
            "DumpLogSegments" => "kafka-dump-log",
            "ConsumerGroupCommand" => "kafka-consumer-groups",
            "TopicCommand" => "kafka-topics",
            "ConsoleConsumer" => "kafka-console-consumer",
            "ConsoleProducer" => "kafka-console-producer",
            "ProducerPerformance" => "kafka-producer-perf-test",
            "EndToEndLatency" => "kafka-e2e-latency",
            _ => return false,
        };
        self.call_commands(vec![[&[script.to_owned()], options].concat()]);
        true
    }
}
