//! The calls of `rest.txt` get the same codes and shapes from Java's worker and from ours.

use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::recorded;
use serde_json::{Map, Value, json};

use crate::workers::site::{Mode, Site, call};

const SCRIPT: &str = include_str!("rest.txt");
/// Fields whose texts differ by nature, or on purpose.
const TEXTS: [&str; 7] = [
    "worker_id",
    "trace",
    "commit",
    "kafka_cluster_id",
    "last_modified",
    "documentation",
    "errors",
];

#[test]
#[ignore = "takes long on real servers"]
fn a_standalone_worker_answers_as_javas() {
    compare(Mode::Standalone);
}

#[test]
#[ignore = "takes long on real servers"]
fn a_distributed_worker_answers_as_javas() {
    compare(Mode::Distributed);
}

fn compare(mode: Mode) {
    let name = format!("connect/rest-{mode:?}").to_lowercase();
    let of_java = recorded::text_of(recorded::PREVIOUS, &name, &[SCRIPT], || {
        play(Kind::Kafka, mode)
    });
    let ours = play(Kind::Ottla, mode);
    assert_eq!(ours.lines().count(), of_java.lines().count());

    let differences = ours
        .lines()
        .zip(of_java.lines())
        .filter_map(|(ours, of_java)| {
            let [ours, of_java] = [ours, of_java].map(|line| {
                let (call, answer) = line.split_once('\t').unwrap();
                format!(
                    "{call:.100} {}",
                    shape(call, serde_json::from_str(answer).unwrap())
                )
            });
            (ours != of_java).then(|| format!("\nours: {ours}\nJava: {of_java}\n"))
        });
    let differences: String = differences.collect();
    assert!(differences.is_empty(), "{differences}");
}

/// A line for each call, with its status and its body after a tab.
fn play(kind: Kind, mode: Mode) -> String {
    let broker = Peer::start(Kind::Ottla, &[]);
    let site = Site::new(broker.bootstrap());
    let worker = site.worker(kind, mode, "", &[]);
    std::fs::write(worker.directory().join("in.txt"), "one\ntwo\nthree\n").unwrap();
    let mut answers = String::new();
    for line in SCRIPT
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        let marked = if line.starts_with(char::is_lowercase) {
            line.split_once(": ")
        } else {
            None
        };
        let (mark, request) = marked.unwrap_or(("", line));

        match mark.split(' ').collect::<Vec<_>>()[..] {
            ["distributed"] if mode == Mode::Standalone && kind == Kind::Kafka => {}
            ["distributed"] if mode == Mode::Standalone => {
                assert_eq!(ask(&worker, request, &[])[0], 404, "{line}");
            }
            ["ours", _] if kind == Kind::Kafka => {}
            ["ours", code] => {
                assert_eq!(
                    ask(&worker, request, &[])[1]["error_code"].to_string(),
                    code,
                    "{line}"
                );
            }
            [_, ref awaited @ ..] => {
                answers += &format!("{request}\t{}\n", ask(&worker, request, awaited));
            }
            [] => {}
        }
    }
    answers
}

fn ask(worker: &Part, request: &str, awaited: &[&str]) -> Value {
    let mut words = request.splitn(3, ' ');
    let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    eventually(&format!("{request} is answered with {awaited:?}"), || {
        let answer = call(worker, method, path, body);
        let has = |word: &&str| {
            answer.text.matches(word).count() >= awaited.iter().filter(|it| *it == word).count()
        };
        awaited.iter().all(has).then(|| {
            json!([
                answer.status,
                (!answer.text.is_empty()).then(|| answer.json())
            ])
        })
    })
}

/// Normalizes a response, keeping only Kafka's own plugins, and the names and types of definitions.
fn shape(call: &str, mut answer: Value) -> Value {
    let fields = |object: &Value| {
        object
            .as_object()
            .map(|object| object.keys().cloned().collect::<Vec<_>>())
    };
    let body = &mut answer[1];

    if let Some(message) = body.get("error_code").cloned().and(body.get_mut("message")) {
        *message = json!(message.is_string());
    } else if let Some(configs) = body.get_mut("configs") {
        let mut wrong: Vec<&Value> = configs
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["value"]["errors"] != json!([]))
            .collect();
        wrong.sort_by_key(|config| config["value"]["name"].as_str());

        let names: Vec<&Value> = wrong
            .iter()
            .map(|config| &config["value"]["name"])
            .collect();
        *configs = json!([
            fields(&configs[0]["definition"]),
            fields(&configs[0]["value"]),
            names
        ]);
    } else if let Some(list) = body.as_array_mut()
        && call.contains("/connector-plugins")
    {
        let is_kafkas = |class: &str| {
            class.starts_with("org.apache.kafka.connect.") && !class.contains(".mirror.")
        };
        list.retain(|entry| entry["class"].as_str().is_none_or(is_kafkas));
        for key in list.iter_mut().filter(|entry| entry["class"].is_null()) {
            *key = json!([key["name"], key["type"], fields(key)]);
        }
        list.sort_by_key(Value::to_string);
    } else if call == "GET /admin/loggers" {
        body.as_object_mut()
            .unwrap()
            .retain(|name, _| name.ends_with(".where"));
    } else if call == "GET /admin/loggers/root" {
        *body = json!(fields(body));
    }
    blank(answer)
}

fn blank(value: Value) -> Value {
    match value {
        Value::Array(elements) => elements.into_iter().map(blank).collect(),
        Value::Object(fields) => {
            let field = |(name, value): (String, Value)| {
                let value = if TEXTS.contains(&&*name) {
                    json!(value.is_null())
                } else {
                    blank(value)
                };
                (name, value)
            };
            fields.into_iter().map(field).collect::<Map<_, _>>().into()
        }
        other => other,
    }
}
