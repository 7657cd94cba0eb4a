//! Sample commands: those that lecture notes teach, as buttons that type them.

use web_sys::HtmlInputElement;
use yew::prelude::*;

use super::parts::{choice, element, types, words};
use crate::i18n::{Lang, Text, shared, t};

/// The properties of the getting-started guide.
#[derive(Debug, Properties, PartialEq)]
pub struct FirstStepsProps {
    pub lang: Lang,
    pub on_command: Callback<String>,
    /// Types a record for a running producer.
    pub on_line: Callback<String>,
}

pub const CREATE_TOPIC: &str = "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 1 --partitions 3 --topic exam-topic";
const PRODUCE: &str = "kafka-console-producer.sh --bootstrap-server localhost:9092 --topic exam-topic --reader-property parse.key=true --reader-property key.separator=:";
const CONSUME: &str = "kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic exam-topic --from-beginning --group exam-group";
const CREATE_REPLICATED: &str = "kafka-topics.sh --create --bootstrap-server localhost:9092 --replication-factor 3 --partitions 1 --topic safe-topic";
pub const DESCRIBE_GROUP: &str =
    "kafka-consumer-groups.sh --bootstrap-server localhost:9092 --describe --group exam-group";

/// Renders the getting-started guide, whose buttons type commands such as creating a topic,
/// producing and consuming.
#[component]
pub fn FirstSteps(props: &FirstStepsProps) -> Html {
    let lang = props.lang;
    let lines: [&str; 3] = match lang {
        Lang::Ko => ["A:커피 주문", "D:결제 완료", "F:회원 가입"],
        Lang::En => ["A:coffee ordered", "D:payment done", "F:member joined"],
    };
    let steps: [(Text, Text, &str); 5] = [
        (
            shared::STEP_TOPIC,
            t(
                "토픽(topic)은 레코드를 담는 이름 붙은 로그입니다. 이 토픽은 파티션이 3개입니다.",
                "A topic is a named log of records. This one has three partitions.",
            ),
            CREATE_TOPIC,
        ),
        (
            shared::STEP_PRODUCE,
            t(
                "프로듀서를 켜고 한 줄씩 보냅니다. 콜론 앞이 키입니다. Ctrl C로 끝냅니다.",
                "Start a producer and send a record per line. The text before the colon is the key. Ctrl C ends it.",
            ),
            PRODUCE,
        ),
        (
            t("읽기", "Consume"),
            t(
                "컨슈머가 처음부터 읽고, 그룹의 오프셋을 커밋합니다.",
                "The consumer reads from the beginning and commits its group's offsets.",
            ),
            CONSUME,
        ),
        (
            t("랙 보기", "See the lag"),
            t(
                "컨슈머를 멈추고 더 쓰면, 아직 읽지 않은 만큼이 랙입니다.",
                "Stop the consumer and produce more: the unread records are the lag.",
            ),
            DESCRIBE_GROUP,
        ),
        (
            t("복제 보기", "See the replicas"),
            t(
                "복제본 3개로 만들고, 화면의 브로커 하나를 강제 종료합니다. 다른 복제본이 리더가 되고 ISR이 줄어듭니다.",
                "Create a topic with three replicas, then kill a broker in the picture: another replica becomes leader, and the ISR shrinks.",
            ),
            CREATE_REPLICATED,
        ),
    ];

    let mut parts = vec![
        words("h2", "", lang.text(shared::STEPS)),
        words("p", "lead", lang.pick("이 탭 안에서 실제 브로커 세 대가 돌고 있습니다. 명령을 누르면 터미널에 입력되고, Enter로 실행합니다.", "Three real brokers run inside this tab. Click a command to type it into the terminal; Enter runs it.")),
    ];
    let mut section = |title: Text, why: Text, controls: Vec<Html>, commands: &[&str]| {
        let commands = element(
            "div",
            "script",
            commands
                .iter()
                .map(|command| {
                    let is_record = lines.contains(command);
                    types(
                        command,
                        if is_record {
                            &props.on_line
                        } else {
                            &props.on_command
                        },
                    )
                })
                .collect(),
        );
        parts.extend([
            words("h3", "", lang.text(title)),
            words("p", "", lang.text(why)),
            element("div", "load", controls),
            commands,
        ]);
    };

    for (title, why, command) in steps {
        let lines = if title == shared::STEP_PRODUCE {
            &lines[..]
        } else {
            &[]
        };
        section(title, why, Vec::new(), &[&[command], lines].concat());
    }

    let rate = use_number(5);
    let keys = use_number(4);
    let linger = use_number(0);
    let work_ms = use_number(1_000);
    let acks = use_number(2);
    let idempotence = use_number(0);
    let commit = use_number(1);
    let is_usual = (*linger, *idempotence) == (0, 0);
    let properties = format!(
        "echo -e 'linger.ms={}\\nenable.idempotence={}' > producer.properties",
        *linger,
        *idempotence == 0
    );

    let producer = format!(
        "kafka-verifiable-producer.sh --bootstrap-server localhost:9092 --topic exam-topic --throughput {} --repeating-keys {} --acks {}{}",
        *rate,
        *keys,
        ["0", "1", "-1"][*acks],
        if is_usual {
            ""
        } else {
            " --command-config producer.properties"
        }
    );
    let controls = vec![
        slider(lang.pick("초당", "records/s"), &rate, ["1", "50", "1"]),
        slider(lang.pick("키", "keys"), &keys, ["1", "7", "1"]),
        slider("linger.ms", &linger, ["0", "2000", "100"]),
        segmented_control(&acks, &["acks=0", "acks=1", "acks=all"]),
        segmented_control(&idempotence, &["idempotence", "off"]),
    ];

    section(
        t("계속 쓰기", "Produce steadily"),
        t(
            "초당 레코드 수와 키 개수를 정합니다. Ctrl C로 끝냅니다.",
            "Set the rate and the number of keys. Ctrl C ends it.",
        ),
        controls,
        &[properties.as_str(), &producer][usize::from(is_usual)..],
    );

    let consumer = format!(
        "sim consumer --topic exam-topic --group slow-group --work-ms {} --commit {}",
        *work_ms,
        ["before", "after"][*commit]
    );
    let controls = vec![
        slider(lang.pick("ms", "ms"), &work_ms, ["100", "3000", "100"]),
        segmented_control(&commit, &["commit before", "after"]),
    ];
    section(
        t("천천히 읽기", "Consume slowly"),
        t(
            "레코드당 처리 시간과, 커밋을 처리 전에 할지 후에 할지 정합니다. 컨슈머를 죽이면 중복이나 누락이 보입니다.",
            "Set the processing time per record, and whether to commit before or after it. Kill the consumer to see a duplicate or a skipped record.",
        ),
        controls,
        &[&consumer, "pkill -9 -n -f ConsoleConsumer"],
    );
    parts.push(words("p", "foot", lang.pick("help는 명령 목록, Tab은 자동 완성, ↑↓는 이전 명령, undo는 마지막 입력 되돌리기입니다.", "help lists the commands. Tab completes, ↑↓ recall earlier lines, undo takes the last one back.")));
    element("article", "lesson", parts)
}

/// Creates a Yew state hook for a number that starts at `first`. All controls use this non-generic
/// hook, which keeps the page's WebAssembly small.
#[hook]
fn use_number(first: usize) -> UseStateHandle<usize> {
    use_state(move || first)
}

/// Renders a labelled range input that shows and updates `state`.
fn slider(
    name: &'static str,
    state: &UseStateHandle<usize>,
    [min, max, step]: [&'static str; 3],
) -> Html {
    let value = state.to_string();
    let state = state.clone();
    let oninput = move |event: InputEvent| {
        state.set(
            event
                .target_unchecked_into::<HtmlInputElement>()
                .value_as_number() as usize,
        );
    };
    let input = html! { <input type="range" {min} {max} {step} value={value.clone()} {oninput} /> };
    element(
        "label",
        "",
        vec![words("span", "", name), input, words("code", "", &value)],
    )
}

/// Renders a row of buttons for choosing one of `names`, whose index `state` holds.
fn segmented_control(state: &UseStateHandle<usize>, names: &[&str]) -> Html {
    let choices = names.iter().enumerate().map(|(at, name)| {
        let state = state.clone();
        choice(
            "",
            *state == at,
            vec![(*name).into()],
            Callback::from(move |_| state.set(at)),
        )
    });
    element("div", "segments", choices.collect())
}
