//! Docker and Compose as tutorials use them, whose containers have names of their own.

use super::setup::{broker_ids, is_server};
use super::{Dialect, LineKind, Terminal, commands};
use crate::files::Files;
use crate::{Machines, nodes};

/// The options of Docker and Compose that take no value. All others are followed by one.
const FLAGS: &str = "--rm --detach --interactive --tty --no-TTY --privileged --init --build --force-recreate \
    --no-deps --remove-orphans --volumes --wait --follow --all --force --quiet --timestamps --no-cache --version";
/// The short forms of the options that take no value.
const FLAG_LETTERS: &str = "ditTPaq";
/// Words in the names of containers that run beside Kafka.
const COMPANIONS: &str = "ui cat kcat manager drop registry rest connect exporter ksql ksqldb app producer \
    consumer client init db postgres mysql redis";

impl Terminal {
    /// Simulates a `docker` command, such as `docker compose` or `docker exec`, so that commands
    /// from Kafka tutorials work in the playground.
    pub(super) fn dispatch_docker(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let words = arguments
            .strip_prefix(&["container".to_owned()])
            .unwrap_or(arguments);
        let Some((verb, rest)) = words.split_first() else {
            return self.docker(world, files, arguments);
        };
        match (verb.as_str(), rest.first().map(String::as_str)) {
            ("compose", _) => self.compose(world, files, rest),
            ("exec", _) => self.exec(world, files, rest),
            ("run", _) => self.run_image(world, files, rest),
            ("ps" | "ls", _) => self.list_containers(world, files, rest),
            ("volume", Some("rm" | "prune")) => self.explain_data_kept(),
            ("cp", _) => self.copy_with_container(world, files, rest),
            ("pull" | "build", _) if !rest.iter().any(|word| is_server(word)) => {
                self.fail_unsupported_image();
            }
            ("network", Some("connect" | "disconnect")) => self.docker(world, files, words),
            (
                "pull" | "build" | "images" | "image" | "rmi" | "network" | "volume" | "login"
                | "system",
                _,
            )
            | ("version" | "--version" | "-v" | "info", _) => self.explain_docker_unneeded(),
            ("kill" | "stop" | "start" | "restart" | "pause" | "unpause" | "rm" | "logs", _) => {
                self.control_containers(world, files, verb, rest);
            }
            _ => self.docker(world, files, words),
        }
    }

    /// Runs a `docker compose` command on the playground's brokers.
    pub(super) fn compose(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let Some((verb, rest)) = skip_options(arguments).split_first() else {
            return self.explain_docker_unneeded();
        };
        let has_service = rest
            .iter()
            .any(|word| broker_of(world, files, word).is_some());

        // A tutorial's only broker stands for all of the tab's.
        let is_whole_cluster = has_service
            && container_names(rest)
                .iter()
                .all(|name| ["kafka", "broker", "zookeeper"].contains(name));
        match verb.as_str() {
            "exec" | "run" => self.exec(world, files, rest),
            "up" if !container_names(rest).is_empty() && !is_whole_cluster => {
                files.follows_tutorial = true;
                self.control_containers(world, files, "start", rest);
            }
            "down" if !container_names(rest).is_empty() => {
                self.control_containers(world, files, "stop", rest);
            }
            "up" => self.start_all(world, files),
            "ps" | "ls" => self.list_containers(world, files, rest),
            "logs" if !has_service => {
                self.control_containers(
                    world,
                    files,
                    verb,
                    &[rest, &["kafka".to_owned()]].concat(),
                );
            }
            "kill" | "stop" | "start" | "restart" | "pause" | "unpause" | "logs"
                if !container_names(rest).is_empty() =>
            {
                self.control_containers(world, files, verb, rest);
            }
            "start" => self.start_all(world, files),
            "restart" => {
                self.stop_all(world, files);
                self.start_all(world, files);
            }
            "down" if removes_volumes(rest) && self.dialect == Dialect::Current => {
                self.stop_all(world, files);
                self.remove_volumes(world, files);
            }
            "down" | "stop" | "kill" => {
                self.stop_all(world, files);
                self.explain(
                    "데이터는 지우지 않았습니다. docker compose up으로 브로커를 다시 시작합니다.",
                    "Their data was not removed. docker compose up starts the brokers again.",
                );
            }
            "pull" | "build" | "version" | "config" | "rm" | "create" => {
                self.explain_docker_unneeded();
            }
            _ => self.fail(1, &format!("docker compose: unsupported command: {verb}")),
        }
    }

    /// Empties the disks of all nodes, so that the brokers start as a new cluster.
    fn remove_volumes(&mut self, world: &mut Machines, files: &mut Files) {
        if let Err(reason) = nodes::format_anew(world) {
            return self.fail(1, &reason);
        }
        files.has_new_cluster = true;
        self.explain(
            "토픽과 레코드를 모두 지웠습니다. docker compose up으로 빈 클러스터를 시작합니다.",
            "All topics and records were removed. docker compose up starts an empty cluster.",
        );
    }

    /// Runs `docker exec [OPTIONS] NAME COMMAND…`. The container's name is ignored, since all
    /// simulated containers share their files.
    fn exec(&mut self, world: &Machines, files: &Files, arguments: &[String]) {
        match skip_options(arguments) {
            [_, command @ ..] if !command.is_empty() => {
                self.run_inside(
                    world,
                    files,
                    command,
                    option(arguments, &["-w", "--workdir"]),
                );

                let options = arguments[..arguments.len() - command.len()].windows(2);
                for variable in options.filter_map(|pair| option(pair, &["-e", "--env"])) {
                    if let Some((name, value)) = variable.split_once('=') {
                        self.assign(name, value);
                    }
                }
            }
            _ => self.fail(
                1,
                "usage: docker exec [OPTIONS] CONTAINER COMMAND, as in docker exec -it kafka bash",
            ),
        }
    }

    /// Runs a command as if inside a Kafka container, in `directory` if one is given. If the
    /// command is an interactive shell, the terminal remains in the simulated container for the
    /// following commands.
    fn run_inside(
        &mut self,
        world: &Machines,
        files: &Files,
        command: &[String],
        directory: Option<&str>,
    ) {
        let is_shell = |word: &String| {
            ["bash", "sh", "zsh"].contains(&word.rsplit('/').next().unwrap_or(word))
        };
        let is_login = matches!(command, [shell] if is_shell(shell)) && self.pipe.input.is_none();
        if is_login {
            self.host_directory
                .get_or_insert_with(|| self.directory.clone());
        } else if !self.call_commands(vec![command.to_vec()]) {
            return;
        }

        self.inside = true;
        if let Some(directory) = directory.or(is_login.then_some("/")) {
            self.cd(world, files, Some(directory), &[]);
        }
    }

    /// Emulates `docker run [OPTIONS] IMAGE [COMMAND…]`: a Kafka image starts the simulated
    /// brokers, or runs the given tool. Unrelated images are refused.
    fn run_image(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
        let Some((image, command)) = skip_options(arguments).split_first() else {
            return self.fail(1, "usage: docker run [OPTIONS] IMAGE [COMMAND]");
        };
        let runs_tool = command
            .first()
            .is_some_and(|name| commands::is_about_kafka(name) || name.ends_with("sh"));

        // A tutorial's own image, whatever its name, has Kafka's scripts if it is told to run one.
        let runs_script = command
            .first()
            .is_some_and(|name| commands::is_about_kafka(name));
        if !(is_server(image) || (runs_script && self.dialect == Dialect::Current)) {
            return self.fail_unsupported_image();
        }

        match image.contains("zookeeper") {
            _ if runs_tool => self.run_inside(
                world,
                files,
                command,
                option(arguments, &["-w", "--workdir"]),
            ),
            true => self.explain_builtin_zookeeper(),
            false => {
                files.container = option(arguments, &["--name"]).map(str::to_owned);
                self.start_all(world, files);
            }
        }
    }

    /// Runs a Docker subcommand such as `stop` on each named container, mapping a tutorial's
    /// container names to the simulated brokers.
    fn control_containers(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        verb: &str,
        arguments: &[String],
    ) {
        let mut commands = Vec::new();
        for name in container_names(arguments) {
            let Some(id) = broker_of(world, files, name) else {
                if name.contains("zoo") || name.starts_with("zk") {
                    self.explain_builtin_zookeeper();
                } else {
                    self.fail(
                        1,
                        &format!("Error response from daemon: No such container: {name}"),
                    );
                }
                continue;
            };

            let mut words = vec![verb.to_owned(), format!("kafka-{id}")];
            match (verb, super::processes::is_running(world, id)) {
                ("logs", _) => {
                    let tail = option(arguments, &["--tail", "-n"]).filter(|count| *count != "all");
                    words.extend(
                        tail.into_iter()
                            .flat_map(|count| ["--tail", count])
                            .map(str::to_owned),
                    );
                    words.extend(
                        arguments
                            .iter()
                            .find(|argument| *argument == "-f" || *argument == "--follow")
                            .cloned(),
                    );
                }
                ("start", true) | ("stop" | "rm", false) => {
                    self.print(LineKind::Out, name);
                    continue;
                }
                ("rm", true)
                    if arguments
                        .iter()
                        .any(|word| word.starts_with('-') && word.contains('f')) =>
                {
                    words[0] = "kill".to_owned();
                }
                ("rm", true) => {
                    self.fail(
                        1,
                        &format!("cannot remove container {name}: stop it first, or use -f"),
                    );
                    continue;
                }
                _ => {}
            }
            commands.push(words);
        }

        match &commands[..] {
            [] if container_names(arguments).is_empty() => {
                self.fail(1, &format!("usage: docker {verb} CONTAINER"));
            }
            [] => {}
            [words] => self.docker(world, files, words),
            // Each may wait for its broker, so they run one after another.
            _ => {
                let all = commands
                    .into_iter()
                    .map(|words| [vec!["docker".to_owned()], words].concat());
                self.call_commands(all.collect());
            }
        }
    }

    /// Runs `docker ps`. With `-q` or a suitable `--format` it prints only the ids or names, which
    /// scripts read.
    fn list_containers(&mut self, world: &mut Machines, files: &mut Files, arguments: &[String]) {
        let has = |letter: char| {
            arguments.iter().any(|word| {
                word.starts_with('-') && !word.starts_with("--") && word.contains(letter)
            })
        };
        let prefix = match option(arguments, &["--format"]) {
            Some("{{.Names}}") => "kafka-",
            format if has('q') || format == Some("{{.ID}}") => "0a1b2c3d4e0",
            _ => return self.docker(world, files, &["ps".to_owned()]),
        };
        let filter =
            option(arguments, &["-f", "-qf", "-aqf", "--filter"])
                .or(container_names(arguments).first().copied());
        for id in broker_ids(world) {
            let is_wanted = filter.is_none_or(|name| broker_of(world, files, name) == Some(id));
            if is_wanted && (has('a') || super::processes::is_running(world, id)) {
                self.print(LineKind::Out, &format!("{prefix}{id}"));
            }
        }
    }

    /// Runs `docker cp` as a plain `cp`, ignoring container names.
    fn copy_with_container(&mut self, world: &Machines, files: &mut Files, arguments: &[String]) {
        let paths = container_names(arguments)
            .into_iter()
            .map(|operand| operand.split_once(':').map_or(operand, |(_, path)| path));
        self.copy(
            world,
            files,
            "cp",
            &Vec::from_iter(paths.map(str::to_owned)),
        );
    }

    /// Prints a note that the user's Docker command is unnecessary, since the playground's Kafka
    /// containers already exist.
    fn explain_docker_unneeded(&mut self) {
        self.explain(
            "이 탭에서는 필요 없습니다. Kafka 컨테이너가 이미 있습니다: docker ps",
            "Not needed in this tab: Kafka's containers are there already, see docker ps.",
        );
    }

    /// Fails the command with a message that the playground can run no Docker images other than
    /// Kafka's.
    fn fail_unsupported_image(&mut self) {
        self.fail_unsupported(
            "이 탭에는 Kafka 브로커의 컨테이너만 있고, 다른 이미지는 실행할 수 없습니다.",
            "This tab has only the containers of Kafka's brokers, and cannot run other images.",
        );
    }
}

fn removes_volumes(options: &[String]) -> bool {
    options
        .iter()
        .any(|option| option == "-v" || option == "--volumes")
}

/// Skips a command's leading options and their values, and returns the remaining words.
fn skip_options(mut words: &[String]) -> &[String] {
    while let Some(option) = words.first().filter(|word| word.starts_with('-')) {
        let is_flag = option.contains('=')
            || FLAGS.split_whitespace().any(|flag| flag == option)
            || option[1..]
                .chars()
                .all(|letter| FLAG_LETTERS.contains(letter));
        words = words.get(if is_flag { 1 } else { 2 }..).unwrap_or_default();
    }
    words
}

/// Returns the container names among the arguments of a Docker subcommand such as `logs` or `stop`.
fn container_names(arguments: &[String]) -> Vec<&str> {
    let is_value = |at: usize| match at.checked_sub(1).map(|before| arguments[before].as_str()) {
        // `-t` is a timeout for `stop`, but turns on timestamps for `logs`.
        Some("-t") => arguments[at].parse::<u32>().is_ok(),
        before => matches!(
            before,
            Some(
                "--tail"
                    | "-n"
                    | "--since"
                    | "--time"
                    | "--timeout"
                    | "--scale"
                    | "--rmi"
                    | "--pull"
                    | "--format"
                    | "--wait-timeout"
            )
        ),
    };

    let operands = arguments
        .iter()
        .enumerate()
        .filter(|(at, word)| !word.starts_with('-') && !is_value(*at));
    operands.map(|(_, word)| word.as_str()).collect()
}

/// Returns the value of the first option in `arguments` that has one of these `names`. It may be
/// given as `NAME VALUE` or `NAME=VALUE`.
pub(crate) fn option<'a>(arguments: &'a [String], names: &[&str]) -> Option<&'a str> {
    arguments
        .iter()
        .enumerate()
        .find_map(|(at, word)| match word.split_once('=') {
            Some((name, value)) => names.contains(&name).then_some(value),
            None => {
                if names.contains(&word.as_str()) {
                    arguments.get(at + 1).map(String::as_str)
                } else {
                    None
                }
            }
        })
}

/// Maps a Docker container's name or id to a playground broker's id, if there is such a broker.
/// The id is the first number after `kafka` or `broker`, so `lab-kafka2-1` gives 2. Plain `kafka`
/// gives 1.
fn broker_of(world: &Machines, files: &Files, name: &str) -> Option<i32> {
    let lower = name.to_lowercase();
    if lower.contains("zoo") {
        return None;
    }

    let known = ["broker", "kafka", "0a1b2c3d4e"]
        .iter()
        .find_map(|word| Some(lower.rsplit_once(word)?.1));
    let rest = known.or((files.container.as_deref() == Some(name)).then_some(""))?;
    let mut words = rest.split(|letter: char| !letter.is_alphabetic());
    if words.any(|word| {
        COMPANIONS
            .split_whitespace()
            .any(|companion| companion == word)
    }) {
        return None;
    }

    let digits = rest
        .split(|character: char| !character.is_ascii_digit())
        .find(|digits| !digits.is_empty());
    let id = digits.map_or(Some(1), |digits| digits.parse().ok())?;
    // Containers that are numbered 0, 1 and 2 must be three different brokers.
    let id = if id == 0 { crate::BROKERS.into() } else { id };
    broker_ids(world).contains(&id).then_some(id)
}
