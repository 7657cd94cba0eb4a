//! The shell's own sentences: `help`, and the command that was probably meant.
//!
//! They are printed in both languages and the page shows one, so a link replays the same in either.

use ottla_tools::TOOLS;

use super::{LineKind, MORE_TOOLS, SERVER_SCRIPTS, Terminal};

const COMMANDS: [&str; 13] = [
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
    "cat",
];

/// Pages by name: a command, and its purpose in Korean and English. Three lines fit every terminal.
#[rustfmt::skip]
const PAGES: [(&str, [(&str, &str, &str); 3]); 11] = [
    ("", [
        ("help topics | records | groups", "토픽, 쓰기와 읽기, 그룹", "topics, records, groups"),
        ("help brokers | network | faults", "끄고 켜기, 장애 만들기", "stop, start, break things"),
        ("help sim | streams | files | tools", "부하, Streams, 파일, 도구", "load, Streams, files, tools"),
    ]),
    ("topics", [
        ("kafka-topics.sh --create --topic T", "토픽 만들기", "make a topic"),
        ("kafka-topics.sh --describe", "leader와 ISR 보기", "see leaders and ISRs"),
        ("--bootstrap-server localhost:9092", "모든 도구에 붙입니다", "every tool needs this"),
    ]),
    ("records", [
        ("kafka-console-producer.sh --topic T", "한 줄씩 쓰기", "write line by line"),
        ("kafka-console-consumer.sh --topic T", "읽기", "read"),
        ("--from-beginning", "처음부터 읽기", "read from the start"),
    ]),
    ("groups", [
        ("kafka-console-consumer.sh --group G", "그룹으로 읽기", "read in a group"),
        ("kafka-consumer-groups.sh --describe --group G", "lag 보기", "see the lag"),
        ("pkill -9 -n -f ConsoleConsumer", "consumer 죽이기", "kill a consumer"),
    ]),
    ("brokers", [
        ("docker kill|stop|start kafka-1", "죽이기, 끄기, 켜기", "kill, stop, start"),
        ("docker pause|unpause kafka-1", "멈추기, 재개하기", "freeze, resume"),
        ("jps -m, kill -9 PID", "프로세스 찾기, 죽이기", "find and kill a process"),
    ]),
    ("network", [
        ("sim cut --from 1 --to 2", "한 방향 끊기", "cut one direction"),
        ("sim delay --from 1 --to clients --ms 500", "느리게 하기", "slow it down"),
        ("sim heal", "모두 되돌리기", "mend all links"),
    ]),
    ("faults", [
        ("sim unplug broker 1", "전원 뽑기", "pull the plug"),
        ("sim clock broker 1 --seconds 60", "시계 돌리기", "move its clock"),
        ("sim", "모든 장애 보기", "list all faults"),
    ]),
    ("sim", [
        ("sim producer --topic T --rate 2", "계속 쓰기", "keep writing"),
        ("sim consumer --topic T --group G --work-ms 500", "천천히 읽기", "read slowly"),
        ("sim add broker", "broker 추가", "add a broker"),
    ]),
    ("streams", [
        ("kafka-run-class.sh WordCountDemo", "quickstart의 단어 세기", "the quickstart's word count"),
        ("sim streams", "join과 window 예제", "examples of joins and windows"),
        ("kafka-streams-application-reset.sh", "처음부터 다시 처리하기", "process everything again"),
    ]),
    ("files", [
        ("ls, cd, pwd, cat, cp, rm, echo TEXT > FILE", "파일 다루기", "work with files"),
        ("nano ../config/server-1.properties", "설정 고치기", "edit a broker's file"),
        ("exit, docker exec -it kafka bash", "컨테이너 밖으로, 안으로", "leave, enter Docker"),
    ]),
    ("tools", [
        ("ls /opt/kafka/bin", "모든 도구 보기", "list all tools"),
        ("kafka-topics.sh --help", "도구의 옵션 보기", "see a tool's options"),
        ("Tab, ↑ ↓, Ctrl C", "완성, 지난 명령, 끝내기", "complete, history, interrupt"),
    ]),
];

impl Terminal {
    /// Prints a sentence of the playground itself.
    pub(super) fn explain(&mut self, korean: &str, english: &str) {
        self.print(LineKind::Korean, korean);
        self.print(LineKind::English, english);
    }

    /// `help [PAGE]`; an unknown page gives the first, which names the others.
    pub(super) fn help(&mut self, page: &str) {
        let (_, lines) = PAGES.iter().find(|(name, _)| *name == page).unwrap_or(&PAGES[0]);
        let width = lines.iter().map(|(command, ..)| command.chars().count()).max().unwrap_or(0);
        for (command, korean, english) in lines {
            self.explain(&format!("{command:width$}  {korean}"), &format!("{command:width$}  {english}"));
        }
    }

    pub(super) fn not_found(&mut self, command: &str, name: &str) {
        self.fail(127, &format!("{command}: command not found"));
        let scripts = TOOLS.iter().chain(&MORE_TOOLS).chain(&SERVER_SCRIPTS).map(|script| (*script, ".sh"));
        let known = scripts.chain(COMMANDS.map(|command| (command, "")));
        let nearest = known.map(|(known, suffix)| (slip(name, known), known, suffix)).min();
        match nearest.filter(|(slip, known, _)| *slip <= (known.len() / 2).min(3)) {
            Some((_, meant, suffix)) => self.explain(
                &format!("혹시 이 명령입니까? {meant}{suffix}"),
                &format!("Did you mean {meant}{suffix}?"),
            ),
            None => {
                self.explain("help를 입력하면 쓸 수 있는 명령이 나옵니다.", "Type help to see the commands.");
            }
        }
    }
}

/// The length of the stretch in which two words differ, between their common start and end.
fn slip(a: &str, b: &str) -> usize {
    let start = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    let end =
        a.bytes().skip(start).rev().zip(b.bytes().skip(start).rev()).take_while(|(a, b)| a == b).count();
    a.len().max(b.len()) - start - end
}
