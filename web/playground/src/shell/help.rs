//! The shell's own sentences: `help`, and the command that was probably meant.
//!
//! They are printed in both languages and the page shows one, so a link replays the same in either.

use ottla_tools::{Exit, TOOLS};

use super::filters::FILTERS;
use super::{LineKind, MORE_TOOLS, SERVER_SCRIPTS, Terminal};

/// A command, and its purpose in Korean and English.
pub(crate) type HelpLine = (&'static str, &'static str, &'static str);

const COMMANDS: &[&str] = &[
    "help",
    "clear",
    "docker",
    "docker-compose",
    "echo",
    "exit",
    "jps",
    "kill",
    "pkill",
    "nano",
    "python",
    "sim",
    "sleep",
    "undo",
    "mkdir",
    "export",
    "curl",
    "ksql",
];

/// Pages by name. Three lines fit every terminal.
#[rustfmt::skip]
const PAGES: &[(&str, [HelpLine; 3])] = &[
    ("", [
        ("help topics | records | groups | shell", "토픽, 쓰기와 읽기, 그룹, 파이프와 undo", "topics, records, groups, pipes and undo"),
        ("help brokers | network | faults", "브로커 종료와 시작, 장애 주입", "stop and start brokers, inject faults"),
        ("help python | sim | streams | connect | sql | files | tools", "그 밖의 명령", "all the rest"),
    ]),
    ("topics", [
        ("kafka-topics.sh --create --topic T", "토픽 만들기", "create a topic"),
        ("kafka-topics.sh --describe", "리더와 ISR 보기", "show leaders and ISRs"),
        ("--bootstrap-server localhost:9092", "모든 도구에 붙입니다", "every tool needs this"),
    ]),
    ("records", [
        ("kafka-console-producer.sh --topic T", "한 줄씩 쓰기", "produce, a record per line"),
        ("kafka-console-consumer.sh --topic T", "읽기", "consume"),
        ("--from-beginning", "처음부터 읽기", "read from the start"),
    ]),
    ("groups", [
        ("kafka-console-consumer.sh --group G", "그룹으로 읽기", "consume in a group"),
        ("kafka-consumer-groups.sh --describe --group G", "랙 보기", "show the lag"),
        ("pkill -9 -n -f ConsoleConsumer", "컨슈머 강제 종료", "kill a consumer"),
    ]),
    ("shell", [
        ("seq 1 5 | kafka-console-producer.sh …", "파이프로 쓰기. 변수와 for도 됩니다", "produce from a pipe; variables and for work too"),
        ("… | grep, head, tail, wc, sort, sed, jq", "출력 거르기", "filter the output"),
        ("undo", "마지막 입력 되돌리기", "take the last line back"),
    ]),
    ("brokers", [
        ("docker kill|stop|start|restart kafka-1", "강제 종료, 종료, 시작, 재시작", "kill, stop, start, restart"),
        ("docker pause|unpause|logs kafka-1", "일시 정지, 재개, 서버 로그", "freeze, resume, show its log"),
        ("sim add broker, jps -m, kill -9 PID", "추가, 프로세스 찾기, 강제 종료", "add one; find and kill a process"),
    ]),
    ("network", [
        ("sim cut --from 1 --to 2", "한 방향 연결 끊기", "cut a link one way"),
        ("sim delay --from 1 --to clients --ms 500", "지연 추가", "add latency"),
        ("sim heal", "모든 연결 복구", "restore all links"),
    ]),
    ("faults", [
        ("sim unplug broker 1", "전원 차단", "cut its power"),
        ("sim clock broker 1 --seconds 60", "시스템 시각 이동", "shift its clock"),
        ("sim", "모든 장애 보기", "list all faults"),
    ]),
    ("sim", [
        ("sim producer --topic T --rate 2", "계속 쓰기", "produce steadily"),
        ("sim consumer --topic T --group G --work-ms 500", "천천히 읽기", "consume slowly"),
        ("sim add broker", "브로커 추가", "add a broker"),
    ]),
    ("python", [
        ("nano producer.py", "kafka-python 프로그램 쓰기", "write a program with kafka-python"),
        ("python producer.py", "실행하기. consumer.py도 있습니다", "run it; there is a consumer.py too"),
        ("pkill -9 -n python", "강제 종료", "kill it"),
    ]),
    ("streams", [
        ("kafka-run-class.sh WordCountDemo", "quickstart의 단어 세기", "the quickstart's word count"),
        ("sim streams", "조인과 윈도우 예제", "examples of joins and windows"),
        ("kafka-streams-application-reset.sh", "처음부터 다시 처리하기", "process everything again"),
    ]),
    ("connect", [
        ("connect-standalone.sh config/connect-standalone.properties FILE…", "단일 모드", "one worker"),
        ("connect-distributed.sh config/connect-distributed.properties", "분산 모드", "a worker of a group"),
        ("curl localhost:8083/connectors", "REST API", "its REST API"),
    ]),
    ("sql", [
        ("ottla sql 'SELECT * FROM orders LIMIT 5'", "토픽 조회하기", "ask a topic"),
        ("ksql", "스트림, 테이블, 계속 도는 쿼리", "streams, tables, running queries"),
        ("ksql> help", "예제 보기", "see examples"),
    ]),
    ("files", [
        ("ls, cd, mkdir, cat, cp, mv, rm, echo TEXT > FILE", "파일 다루기", "work with files"),
        ("nano ../config/server-1.properties", "설정 고치기", "edit a broker's file"),
        ("exit, docker exec -it kafka bash", "컨테이너 밖으로, 안으로", "leave or enter the container"),
    ]),
    ("tools", [
        ("ls /opt/kafka/bin", "모든 도구 보기", "list all tools"),
        ("kafka-topics.sh --help", "도구의 옵션 보기", "see a tool's options"),
        ("Tab, ↑ ↓, Ctrl C", "자동 완성, 이전 명령, 중단", "complete, history, interrupt"),
    ]),
];

impl Terminal {
    /// Prints a hint from the playground in Korean and English, of which the page shows one.
    pub(crate) fn explain(&mut self, korean: &str, english: &str) {
        self.print(LineKind::Korean, korean);
        self.print(LineKind::English, english);
    }

    /// Runs `help [PAGE]`. An unknown name prints the first page, which lists the others.
    pub(super) fn help(&mut self, page: &str) {
        let (_, lines) = PAGES
            .iter()
            .find(|(name, _)| *name == page)
            .unwrap_or(&PAGES[0]);
        self.print_help(lines);
    }

    /// Responds to a missing or unknown subcommand of `name` by printing the help `lines`. Also
    /// reports an "unsupported command" error, unless `arguments` is empty or asks for help.
    pub(super) fn usage(&mut self, name: &str, lines: &[HelpLine], arguments: &[String]) {
        self.print_help(lines);
        if arguments
            .first()
            .is_some_and(|word| !["help", "--help", "-h"].contains(&word.as_str()))
        {
            let typed = arguments.join(" ");
            self.fail(
                2,
                &format!("{name}: unsupported command: {typed} (supported commands are above)"),
            );
        }
    }

    /// Prints the output of a tool that rejected its arguments. Repeats the reason at the end,
    /// since the table of options pushes it off the screen.
    pub(super) fn report_rejected_arguments(&mut self, exit: Exit) {
        let reason = exit
            .stderr
            .split_once("\nOption ")
            .map(|(reason, _)| reason.to_owned());
        self.print_exit(exit);
        if !self.is_direct() {
            return;
        }
        let Some(reason) = reason else {
            return;
        };

        if reason.contains("bootstrap-server") {
            self.explain(
                "이 클러스터의 주소는 --bootstrap-server localhost:9092 입니다.",
                "This cluster is at --bootstrap-server localhost:9092",
            );
        }
        self.print(LineKind::Err, &reason);
    }

    /// Prints one line of shell help for each command, with the descriptions aligned.
    fn print_help(&mut self, lines: &[HelpLine]) {
        let width = lines
            .iter()
            .map(|(command, ..)| command.chars().count())
            .max()
            .unwrap_or(0);
        for (command, korean, english) in lines {
            let english = format!("{command:width$}  {english}");
            if self.is_direct() {
                self.explain(&format!("{command:width$}  {korean}"), &english);
            } else {
                self.print(LineKind::Out, &english);
            }
        }
    }

    /// Prints `command not found` for `command` as it was typed, and suggests the known command
    /// closest to `name`, if any is similar.
    pub(super) fn report_command_not_found(&mut self, command: &str, name: &str) {
        self.fail(127, &format!("{command}: command not found"));
        if command
            .split_once('=')
            .is_some_and(|(key, _)| key.contains('.'))
        {
            return self.explain(
                "설정 파일에 적는 줄입니다. nano config/server.properties로 파일을 엽니다.",
                "This is a line of a settings file. Open one with nano config/server.properties.",
            );
        }

        let scripts = TOOLS
            .iter()
            .chain(&MORE_TOOLS)
            .chain(&SERVER_SCRIPTS)
            .map(|script| (*script, ".sh"));
        let known = scripts.chain(
            COMMANDS
                .iter()
                .chain(&FILTERS)
                .map(|command| (*command, "")),
        );
        let nearest = known
            .map(|(known, suffix)| (distance(name, known), known, suffix))
            .min();

        match nearest.filter(|(distance, known, _)| *distance <= (known.len() / 3).min(3)) {
            Some((_, meant, suffix)) => self.explain(
                &format!("혹시 이 명령입니까? {meant}{suffix}"),
                &format!("Did you mean {meant}{suffix}?"),
            ),
            None => {
                self.explain(
                    "help를 입력하면 쓸 수 있는 명령이 나옵니다.",
                    "Type help to see the commands.",
                );
            }
        }
    }
}

/// Estimates how much two words differ: the length of the longer one without their common prefix
/// and suffix.
fn distance(a: &str, b: &str) -> usize {
    let start = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let end = a
        .bytes()
        .skip(start)
        .rev()
        .zip(b.bytes().skip(start).rev())
        .take_while(|(a, b)| a == b)
        .count();
    a.len().max(b.len()) - start - end
}
