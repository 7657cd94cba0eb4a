//! Adding a topic to the lake, changing its table's settings, and removing it.

use super::table_path;
use crate::model::settings::Config;
use crate::prelude::*;
use crate::views::dialogs::{Call, ConfirmDialog, Dialogs};

/// A table's keys, each with its option of `ottla lake add` and its values, if they are few.
const SETTINGS: [(&str, &str, &[&str]); 7] = [
    (
        "mode",
        "--mode",
        &["auto-connect", "auto", "connect", "json", "registry", "raw"],
    ),
    ("keep", "--keep", &["all", "latest"]),
    ("columns", "--columns", &[]),
    ("retention.ms", "--retention-ms", &[]),
    ("errors", "--errors", &["table", "stop"]),
    ("commit.ms", "--commit-ms", &[]),
    ("partition.by", "--partition-by", &[]),
];

/// Builds the command line `ottla lake VERB TOPIC`, with a `--url` that reaches the lake's API
/// through the console's server.
pub(super) fn lake_command(verb: &str, topic: &str) -> Command {
    let server = server();
    let command = Command::new("ottla lake")
        .word(verb)
        .word(topic)
        .option("--url", format!("{}lake", server.api));
    match &server.user {
        Some(user) => command.option("--user", user.trim_start_matches("User:")),
        None => command,
    }
}

/// Returns a callback that opens the dialog for a lake table's settings. For a new table, `topic`
/// is empty and `settings` are the lake's defaults.
pub(super) fn settings_dialog_opener(
    dialogs: &Dialogs,
    topic: &str,
    settings: &Json,
) -> Callback<()> {
    let topic = topic.to_owned();
    let old = Config::from_json(settings);
    dialogs.opener(
        move |on_close| html! { <Settings topic={topic.clone()} old={old.clone()} {on_close}/> },
    )
}

/// The properties of the dialog that edits a lake table's settings, or adds a topic to the lake.
#[derive(PartialEq, Properties)]
struct SettingsProps {
    topic: String,
    old: Config,
    on_close: Callback<()>,
}

/// Renders the dialog that edits a table's settings, or adds a topic to the lake if `topic` is
/// empty.
#[component]
fn Settings(
    SettingsProps {
        topic,
        old,
        on_close,
    }: &SettingsProps,
) -> Html {
    let name = use_state(|| topic.clone());
    let typed = use_state(|| {
        let mut first = old.clone();
        if topic.is_empty() && old.get("mode") == "auto" {
            first.set("mode", "auto-connect");
        }
        first
    });
    let cluster = use_load((), 0, |()| kafka::metadata(None));

    // The list is drawn before its topics have come, so that it gets the focus.
    let choice = || {
        let failure = cluster.problem();
        let cluster = cluster.value().unwrap_or_default();
        let topics = cluster
            .topics
            .iter()
            .filter(|topic| !topic.is_internal)
            .map(|topic| (&*topic.name, &*topic.name));
        let options: Vec<_> = [("", t("토픽 고르기", "Choose one"))]
            .into_iter()
            .chain(topics)
            .collect();
        let list = Field::for_state(t("토픽", "Topic"), &name)
            .required()
            .select(&options);
        fragment([list, failure.as_ref().map(problem).unwrap_or_default()])
    };

    let mut command = lake_command("add", &name);
    let mut changed = Config::default();
    let mut fields = Vec::new();
    for (key, option, values) in SETTINGS {
        let value = typed.get(key);
        let meant = match (key, value.trim()) {
            ("retention.ms", "") => "-1",
            ("columns" | "partition.by", "") => "none",
            (_, meant) => meant,
        };
        if meant != old.get(key) && value != old.get(key) {
            command = command.option(option, meant);
            changed.put(key, meant);
        }

        let field = Field::new(
            key,
            value,
            edit(&typed, move |all, value: String| all.set(key, &value)),
        )
        .hint(hint(key));
        let values: Vec<_> = values.iter().map(|value| (*value, *value)).collect();
        fields.push(if values.is_empty() {
            field.text()
        } else {
            field.select(&values)
        });
    }

    let body = Json::object([
        ("topic", name.as_str().into()),
        ("settings", changed.json()),
    ]);
    let run = Call::new(Part::Lake, "POST", "tables".to_owned(), Some(body)).action();
    let (title, verb) = match &**topic {
        "" => (
            t!("토픽을 테이블로", "Add a topic as a table"),
            t("추가", "Add"),
        ),
        topic => (
            t!("테이블 설정: {topic}", "Settings of {topic}"),
            t("저장", "Save"),
        ),
    };
    ConfirmDialog::new(title, verb, command, run)
        .ready(!name.is_empty())
        .then(Route::to("table").with("name", &*name))
        .view(
            on_close.clone(),
            fragment([when(topic.is_empty(), choice), el("div", "grid-2", fields)]),
        )
}

/// Returns the translated help text for a setting of a lake table.
fn hint(key: &str) -> &'static str {
    match key {
        "mode" => t(
            "값을 컬럼으로 읽는 방법. auto는 첫 레코드를 보고 정합니다.",
            "How values become columns. With auto the first records decide.",
        ),
        "keep" => t(
            "레코드마다 한 행, 또는 키마다 최신 한 행.",
            "A row for each record, or the latest for each key.",
        ),
        "columns" => t(
            "미리 정할 컬럼. 예: price decimal(10,2)",
            "Declared columns, such as price decimal(10,2).",
        ),
        "retention.ms" => t(
            "이보다 오래된 행은 삭제됩니다(ms). -1은 무기한.",
            "Older rows are deleted, in ms; -1 keeps all.",
        ),
        "errors" => t(
            "맞지 않는 레코드를 오류 테이블에 넣을지, 멈출지.",
            "A bad record goes to the table of errors, or stops the writer.",
        ),
        "commit.ms" => t(
            "새 행이 보이기까지 걸리는 시간(ms).",
            "How long new rows take to be seen, in ms.",
        ),
        _ => t("파일을 나누는 기준.", "How its files are divided."),
    }
}

/// Returns a callback that opens the dialog for removing the topic's table.
pub(super) fn remove_dialog_opener(dialogs: &Dialogs, topic: &str) -> Callback<()> {
    let topic = topic.to_owned();
    dialogs.opener(move |on_close| html! { <Removal topic={topic.clone()} {on_close}/> })
}

/// The properties of the dialog that removes a topic's table from the lake.
#[derive(PartialEq, Properties)]
struct RemovalProps {
    topic: String,
    on_close: Callback<()>,
}

/// Renders the dialog that stops writing a topic to its table and optionally deletes the table.
#[component]
fn Removal(RemovalProps { topic, on_close }: &RemovalProps) -> Html {
    let purges = use_state(|| false);
    let request = |command, query: &str| {
        let run = Call::new(Part::Lake, "DELETE", table_path(topic) + query, None).action();
        ConfirmDialog::new(
            t!("테이블 제거: {topic}", "Remove the table of {topic}"),
            t("제거", "Remove"),
            command,
            run,
        )
    };
    let request = if *purges {
        request(lake_command("remove", topic).flag("--purge"), "?purge=true")
            .typed(topic)
            .note(t(
                "테이블과 그 파일이 모두 삭제됩니다. 토픽은 그대로입니다.",
                "The table and all its files are deleted. The topic stays.",
            ))
    } else {
        request(lake_command("remove", topic), "").note(t(
            "쓰기만 멈춥니다. 테이블은 계속 읽을 수 있고, 다시 추가하면 이어서 씁니다.",
            "Only the writing stops. The table stays readable, and goes on if it is added again.",
        ))
    };

    let field = checkbox(
        t(
            "테이블과 파일도 삭제",
            "Also delete the table and its files",
        ),
        *purges,
        setter(&purges),
    );
    request
        .then(Route::to("tables"))
        .view(on_close.clone(), field)
}
