//! `python` and `pip`, and a Python program's actions in its terminal.

use ottla_client::Target;
use ottla_sim::ProcessId;
use ottla_tools::{FIRST_READ_MAX, ToolEvent};

use super::{Dialect, LineKind, Terminal};
use crate::files::Files;
use crate::job::Job;
use crate::program::ToolProgram;
use crate::python::{Action, Process, Stop, Turn};
use crate::receipts::Reading;
use crate::{INTERRUPTED, Machines};

/// The first lines of a program for `confluent_kafka`, and the same in kafka-python.
const IN_KAFKA_PYTHON: &str = include_str!("../python/confluent.txt");
/// The last four digits of the ports at which tutorials have brokers, such as 29092 and 10000.
const KAFKA_PORTS: [std::ops::RangeInclusive<u16>; 2] = [9_091..=9_099, 0..=2];

impl Terminal {
    /// Runs the `python` command, including `python -m pip`. It is refused when the playground is
    /// attached to a real cluster.
    pub(super) fn python(&mut self, world: &mut Machines, files: &Files, arguments: &[String]) {
        if world.hosts().next().is_none() {
            self.exit_code = Some(127);
            return self.explain(
                "실제 클러스터에는 컴퓨터의 Python으로 연결합니다.",
                "For a real cluster, run Python on your computer.",
            );
        }

        let mut words = Vec::from_iter(arguments.iter().skip_while(|word| *word == "-u").cloned());
        match &mut words[..] {
            [option, module, rest @ ..] if option == "-m" && module == "pip" => {
                return self.pip(world, files, rest);
            }
            [option, module, ..]
                if option == "-m" && module == "venv" && self.dialect >= Dialect::Third =>
            {
                return self.explain_python_is_installed();
            }
            [path, ..] if !path.starts_with('-') => match self.find(world, files, path) {
                Some((found, _)) => *path = found,
                None => {
                    return self.fail(
                        2,
                        &format!(
                            "python: can't open file '{}': [Errno 2] No such file or directory",
                            self.resolve(files, path)
                        ),
                    );
                }
            },
            _ => {}
        }

        words.insert(0, self.directory.clone());
        self.spawn(
            world,
            "python",
            Job::Python(Box::new(Process::new(self.pipe.has_input, words))),
            &[],
        );
    }

    /// Imitates the `pip` command. It installs nothing, since the playground always has just
    /// kafka-python 3.
    pub(super) fn pip(&mut self, world: &Machines, files: &Files, arguments: &[String]) {
        let mut words = Vec::from_iter(
            arguments
                .iter()
                .filter(|word| !word.starts_with('-'))
                .cloned(),
        );

        if let Some(path) = super::containers::option(arguments, &["-r", "--requirement"]) {
            let Some(text) = self.read(world, files, path) else {
                return self.fail(
                    1,
                    &format!("ERROR: Could not open requirements file: {path}"),
                );
            };
            words.retain(|word| word != path);

            let lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'));
            words.extend(lines.map(str::to_owned));
        }

        if self.dialect >= Dialect::Third
            && let [verb, name, ..] = &words[..]
            && verb != "install"
            && (verb != "show" || name != "kafka-python")
        {
            return self.fail(
                1,
                &format!("pip: cannot {verb} {name}: this tab always has just kafka-python 3"),
            );
        }

        let Some((_, wanted)) = words.split_first().filter(|(verb, _)| *verb == "install") else {
            return self.print(LineKind::Out, "kafka-python 3");
        };
        let name_of = |wanted: &String| {
            wanted
                .split(['=', '<', '>', '~', '['])
                .next()
                .map(str::to_lowercase)
        };
        let mut missing = Vec::from_iter(
            wanted
                .iter()
                .filter_map(name_of)
                .map(|name| name.replace('_', "-")),
        );
        missing.retain(|name| {
            !["kafka-python", "kafka-python-ng", "kafka", "pip"].contains(&name.as_str())
        });

        let is_older = |name: &String| {
            name.starts_with("kafka")
                && ["==1", "==2", "~=2", "<"]
                    .iter()
                    .any(|pin| name.contains(pin))
        };
        if missing.is_empty() && wanted.iter().any(is_older) {
            return self.explain(
                "그 버전은 설치하지 않았습니다. 이 탭에서는 kafka-python 3을 씁니다.",
                "That version was not installed. This tab uses kafka-python 3.",
            );
        }

        if missing.is_empty() {
            return self.print(
                LineKind::Out,
                "Requirement already satisfied: kafka-python 3",
            );
        }

        let names = missing.join(", ");
        self.fail_unsupported(
            &format!("이 탭에는 표준 라이브러리와 kafka-python 3만 있습니다. 설치할 수 없는 패키지: {names}"),
            &format!("This tab has the standard library and kafka-python 3. It cannot install {names}."),
        );
        if missing.iter().any(|name| name == "confluent-kafka") {
            self.print(LineKind::Out, IN_KAFKA_PYTHON);
        }
    }

    /// Carries out the actions that the terminal's Python program has requested, such as printing,
    /// writing files and sending to brokers.
    pub(crate) fn take_turn(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        Turn { seen, mut actions }: Turn,
    ) {
        let Some(id) = self.process() else { return };
        for action in &mut actions {
            // Other ports are those of web servers and databases, which the tab does not have.
            if let Action::Open { host, port, .. } = action
                && self.dialect >= Dialect::Third
                && KAFKA_PORTS
                    .iter()
                    .any(|ports| ports.contains(&(*port % 10_000)))
                && super::servers::is_of_tutorial(world, files, *port)
            {
                self.explain_address(&format!("{host}:{port}"), "localhost:9092");
                *port = 9_092;
            }
        }

        let Some(ToolProgram {
            job: Job::Python(process),
            is_on_host,
            ..
        }) = world.program_mut(id)
        else {
            return;
        };

        let has_begun = process.begin_turn(seen);
        for action in actions {
            match action {
                _ if process.exit_code.is_some() => break,
                Action::Open { link, host, port } => process.open(
                    link,
                    Target {
                        host: host.into(),
                        port,
                    },
                ),
                Action::Send { link, frame } => process.send(link, frame),
                Action::Close { link } => process.close(link),
                Action::Out(line) => {
                    self.print(LineKind::Out, &(line + "\n"));
                    self.mark_records_processed(id, *is_on_host, process);
                }
                Action::Err(line) => self.print(LineKind::Err, &(line + "\n")),
                Action::Prompt { text, reads } => {
                    process.prompt = text;
                    process.reads_input = reads;
                }
                Action::Write {
                    path,
                    text,
                    appends,
                } => {
                    let beginning = if appends {
                        files.read(&path).unwrap_or_default()
                    } else {
                        ""
                    };
                    let text = beginning.to_owned() + &text;
                    if let Err(reason) = files.write(path, text) {
                        self.print(LineKind::Err, &reason);
                        process.exit_code = Some(1);
                    }
                }
                Action::Remove { path } => {
                    files.remove(&path);
                }
                Action::Client(client) => {
                    if self.option("--topic").as_ref() != Some(&client.topic)
                        && !client.topic.is_empty()
                    {
                        self.named_topic = Some(client.topic.clone());
                    }

                    let options = [("--topic", &client.topic), ("--group", &client.group)];
                    self.arguments = options
                        .iter()
                        .filter(|option| !option.1.is_empty())
                        .map(|(name, value)| format!("{name}={value}"))
                        .collect();
                    process.describe(client);
                }
                Action::Exit(code) => process.exit_code = Some(code.into()),
                Action::Stop(why) => process.exit_code = Some(self.explain_stop(why, has_begun)),
            }
        }

        if self.take_broken_pipe() {
            process.exit_code.get_or_insert(INTERRUPTED);
        }
        world.tell(id, ToolEvent::Tick);
    }

    /// Marks the records that a Python consumer has received as processed. Lesson goals count a
    /// record as processed once the program prints any output after receiving it.
    fn mark_records_processed(&mut self, id: ProcessId, is_on_host: bool, process: &mut Process) {
        if process.unprinted.is_empty() {
            return;
        }
        let Some(client) = process.client.as_ref() else {
            return;
        };
        let earlier = self
            .readings
            .pop_if(|last| last.process == id)
            .into_iter()
            .flat_map(|reading| reading.records);
        let records = earlier
            .chain(process.unprinted.drain(..))
            .take(FIRST_READ_MAX)
            .collect();
        self.store_printed_records(Reading {
            process: id,
            is_on_host,
            group: client.group.as_str().into(),
            records,
        });
    }

    /// Prints why the playground has stopped a Python program, and returns the program's exit code.
    fn explain_stop(&mut self, why: Stop, has_begun: bool) -> i32 {
        let (korean, english) = match why {
            Stop::Replayed if !has_begun => (
                "Python은 python이나 스크립트의 이름을 직접 입력한 뒤에만 시작합니다.",
                "Python starts only after you have typed python, or the name of a script.",
            ),
            Stop::Replayed => (
                "Python 프로그램의 기록은 여기까지입니다. 계속하려면 다시 실행합니다.",
                "The recording of this Python program ends here. Start it again to go on.",
            ),
            Stop::NotLoaded => (
                "Python을 내려받지 못했습니다. 처음 한 번은 네트워크가 필요합니다.",
                "Python could not be loaded. It needs the network once, and the page's folder python/.",
            ),
            Stop::OldBrowser => (
                "이 브라우저에는 WebAssembly JSPI가 없습니다. 최신 Chrome, Edge, Firefox에서 엽니다.",
                "This browser lacks WebAssembly's JSPI, which Python needs. Use a current Chrome, Edge or Firefox.",
            ),
            Stop::TooMuch => (
                "프로그램이 16 MiB 넘게 보내거나 출력해서 멈췄습니다. 반복문에 time.sleep을 넣어 봅니다.",
                "The program was stopped after 16 MiB of requests and output. Put time.sleep into its loop.",
            ),
        };

        self.explain(korean, english);
        if why == Stop::Replayed {
            INTERRUPTED
        } else {
            1
        }
    }
}
