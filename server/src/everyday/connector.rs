//! `ottla connector`

use std::time::{Duration, Instant};

use clap::{Parser, Subcommand};
use ottla_service::command::Command;
use ottla_service::terminal::{or_dash, pluralize, table};
use ottla_text::properties::parse_properties;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use super::cluster::{ClusterOptions, Service};
use super::{Confirmation, Output, Result, missing, read_file, say};
use crate::rest::RestClient;

pub(super) const CONNECT: Service = Service {
    name: "Connect",
    key: "ottla.connect.url",
    local_url: "http://localhost:8083",
};
/// The longest wait for the tasks of a connector that was added or restarted.
const START_MAX: Duration = Duration::from_secs(5);
const START_POLL: Duration = Duration::from_millis(250);
/// The longest wait for a connector to pause or to stop.
const HALT_MAX: Duration = Duration::from_secs(30);

pub(crate) const CONNECTOR: Command = Command {
    name: "connector",
    help: "\
Usage: ottla connector list [--output json]
       ottla connector add FILE [--name NAME] [--replace]
       ottla connector status NAME [--output json]
       ottla connector {pause,resume,restart} NAME
       ottla connector {reset,delete} NAME [--yes]

FILE has the connector's settings, as JSON for Connect's REST API or as
properties. `status` says why a task failed, and `restart` restarts all tasks.
`reset` deletes its offsets, so that it copies everything again.

  ottla connector add shop.json

  --name NAME             The connector's name, in place of that in FILE.
  --replace               Changes the settings of a connector that exists.
  -y, --yes               Resets or deletes without asking on a terminal.
  --url URL               A Connect worker. The default is ottla.connect.url of
                          OTTLA_CONFIG, or http://localhost:8083.
  --command-config FILE   Client properties, for TLS and a login.",
    run: |arguments| super::run(&CONNECTOR, arguments, run),
};

#[derive(Parser)]
#[command(arg_required_else_help = false, disable_help_subcommand = true)]
struct Options {
    #[command(flatten)]
    cluster: ClusterOptions,
    #[arg(long, global = true)]
    url: Option<String>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    List(Output),
    Add {
        file: String,
        #[arg(long)]
        name: Option<String>,
        #[arg(long)]
        replace: bool,
    },
    Status {
        name: String,
        #[command(flatten)]
        output: Output,
    },
    Restart {
        name: String,
    },
    Pause {
        name: String,
    },
    Resume {
        name: String,
    },
    Reset {
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    Delete {
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// A client of a Connect worker, with the names of the connectors that it had at first.
struct Worker {
    client: RestClient,
    names: Vec<String>,
}

fn run(
    Options {
        cluster,
        url,
        action,
    }: Options,
) -> Result<()> {
    let endpoint = cluster
        .read()?
        .required_endpoint(&CONNECT, url.as_deref())?;
    let (client, names) = endpoint.open("connectors")?;
    let names = serde_json::from_value(names)
        .map_err(|_| format!("{} is no Connect worker", client.url))?;
    let worker = Worker { client, names };

    match action {
        Action::List(output) => worker.list(&output),
        Action::Add {
            file,
            name,
            replace,
        } => worker.add(&file, name, replace),
        Action::Status { name, output } => {
            worker.check_exists(&name)?;
            let status = worker.call("GET", &name, "/status")?;
            output.print(&status, || status_table(&status));
            Ok(())
        }
        Action::Restart { name } => {
            worker.check_exists(&name)?;
            worker.call("POST", &name, "/restart?includeTasks=true")?;
            worker.report_start(&name, "Restarted")
        }
        Action::Pause { name } => {
            worker.check_exists(&name)?;
            worker.halt(&name, "/pause", "PAUSED")?;
            say(&format!("Paused the connector {name}."));
            Ok(())
        }
        Action::Resume { name } => {
            worker.check_exists(&name)?;
            worker.call("PUT", &name, "/resume")?;
            worker.report_start(&name, "Resumed")
        }
        Action::Reset { name, confirmation } => {
            worker.check_exists(&name)?;
            confirmation.ask(&format!(
                "the offsets of {name}, so that it copies everything again"
            ))?;
            worker.reset(&name)
        }
        Action::Delete { name, confirmation } => {
            worker.check_exists(&name)?;
            confirmation.ask(&format!("the connector {name}"))?;
            worker.call("DELETE", &name, "")?;
            say(&format!("Deleted the connector {name}."));
            Ok(())
        }
    }
}

impl Worker {
    fn list(&self, output: &Output) -> Result<()> {
        let all = self
            .client
            .call("GET", "connectors?expand=status&expand=info", &Value::Null)?;
        let mut all: Vec<_> = all.as_object().into_iter().flatten().collect();
        all.sort_unstable_by_key(|(name, _)| *name);

        let mut objects = Vec::new();
        let mut rows = Vec::new();
        for (name, connector) in all {
            let status = &connector["status"];
            let state = if has_failed(status) {
                Some("FAILED")
            } else {
                status["connector"]["state"].as_str()
            };
            let class = connector["info"]["config"]["connector.class"].as_str();
            let count = tasks(status).len();
            let running = tasks(status)
                .iter()
                .filter(|task| task["state"] == "RUNNING")
                .count();
            objects.push(json!({
                "name": name, "type": status["type"], "state": state, "tasks": count, "running_tasks": running, "class": class,
            }));
            rows.push([
                name.clone(),
                or_dash(status["type"].as_str()),
                or_dash(state),
                format!("{running}/{count}"),
                or_dash(class.and_then(|class| class.rsplit('.').next())),
            ]);
        }

        output.print(&objects.into(), || {
            if rows.is_empty() {
                "There are no connectors: `ottla connector add FILE` makes one.".to_owned()
            } else {
                table(["NAME", "TYPE", "STATE", ">TASKS", "CLASS"], rows)
            }
        });
        Ok(())
    }

    fn add(&self, file: &str, name: Option<String>, may_replace: bool) -> Result<()> {
        let in_file = |error| format!("{file}: {error}");
        let mut request = parse_request(&read_file(file)?).map_err(in_file)?;
        super::check_decoded(&request.to_string()).map_err(in_file)?;
        let of_file = request["name"]
            .as_str()
            .or(request["config"]["name"].as_str())
            .map(str::to_owned);
        let name = name
            .or(of_file)
            .ok_or_else(|| format!("{file} has no name: add one, or give --name"))?;
        request["name"] = name.as_str().into();
        request["config"]["name"] = name.as_str().into();

        if !self.names.contains(&name) {
            self.client
                .call("POST", "connectors", &request)
                .map_err(in_file)?;
            let is_sink = ["topics", "topics.regex"]
                .iter()
                .any(|key| !request["config"][key].is_null());
            let offsets = is_sink
                .then(|| self.call("GET", &name, "/offsets").ok())
                .flatten();
            self.report_start(&name, "Added")?;
            say_inherited_offsets(&name, &offsets.unwrap_or_default());
            Ok(())
        } else if may_replace {
            self.client
                .call("PUT", &path(&name, "/config"), &request["config"])
                .map_err(in_file)?;
            self.report_start(&name, "Changed")
        } else {
            Err(format!(
                "the connector {name} exists: --replace changes its settings"
            ))
        }
    }

    /// Deletes a connector's offsets, for which it has to stop, and gives it its former state.
    fn reset(&self, name: &str) -> Result<()> {
        let before = self.call("GET", name, "/status")?;
        self.halt(name, "/stop", "STOPPED")?;
        // A sink's group may still have its members for a moment.
        let give_up = Instant::now() + START_MAX;
        let mut deleted = self.call("DELETE", name, "/offsets");
        while deleted.is_err() && Instant::now() < give_up {
            std::thread::sleep(START_POLL);
            deleted = self.call("DELETE", name, "/offsets");
        }

        let state = before["connector"]["state"].as_str().unwrap_or_default();
        match state {
            "STOPPED" => {}
            "PAUSED" => self.halt(name, "/pause", state)?,
            _ => {
                self.call("PUT", name, "/resume")?;
                return deleted.and_then(|_| self.report_start(name, "Reset"));
            }
        }
        deleted?;
        say(&format!(
            "Reset the connector {name}, which stays {}.",
            state.to_lowercase()
        ));
        Ok(())
    }

    /// Pauses or stops a connector by `action`, and waits until no task of it runs.
    fn halt(&self, name: &str, action: &str, state: &str) -> Result<()> {
        self.call("PUT", name, action)?;
        let give_up = Instant::now() + HALT_MAX;
        loop {
            let status = self.call("GET", name, "/status")?;
            let has_halted = |instance: &Value| {
                instance["state"] == state || state == "PAUSED" && instance["state"] == "FAILED"
            };
            if has_halted(&status["connector"]) && tasks(&status).iter().all(has_halted) {
                return Ok(());
            }
            if Instant::now() >= give_up {
                return Err(format!(
                    "the connector {name} is not {state} yet.\n{}",
                    status_table(&status)
                ));
            }
            std::thread::sleep(START_POLL);
        }
    }

    /// Waits briefly for a connector's tasks, and says whether they run. It is an error if one has
    /// failed by then.
    fn report_start(&self, name: &str, done: &str) -> Result<()> {
        let give_up = Instant::now() + START_MAX;
        loop {
            std::thread::sleep(START_POLL);
            // A worker has no status for a moment after it has accepted a connector.
            let status = self.call("GET", name, "/status").unwrap_or_default();
            if is_running(&status) {
                say(&format!(
                    "{done} the connector {name}, which runs {}.",
                    pluralize(tasks(&status).len(), "task")
                ));
                warnings(&status).for_each(|warning| say(&format!("It warns: {warning}")));
                return Ok(());
            }

            // After a change, the status may still be that of the former tasks.
            if has_failed(&status) && (done == "Added" || Instant::now() >= give_up) {
                return Err(format!(
                    "{done} the connector {name}, but it has failed.\n{}",
                    status_table(&status)
                ));
            }

            if Instant::now() >= give_up {
                say(&format!(
                    "{done} the connector {name}. No task runs yet: see ottla connector status."
                ));
                return Ok(());
            }
        }
    }

    fn check_exists(&self, name: &str) -> Result<()> {
        if self.names.iter().any(|known| known == name) {
            Ok(())
        } else {
            Err(missing("connector", name, &self.names))
        }
    }

    fn call(&self, method: &str, name: &str, rest: &str) -> Result<Value> {
        self.client.call(method, &path(name, rest), &Value::Null)
    }
}

pub(super) fn path(name: &str, rest: &str) -> String {
    format!(
        "connectors/{}{rest}",
        utf8_percent_encode(name, NON_ALPHANUMERIC)
    )
}

/// Converts a file to the body of `POST /connectors`. It may be that body, or only its `config`, or
/// properties. References to config providers stay as they are, for the worker to resolve.
pub(super) fn parse_request(text: &str) -> Result<Value> {
    // Published examples often begin with the file's name in a comment.
    let is_preamble = |line: &&str| line.trim().is_empty() || line.trim_start().starts_with("//");
    let skipped = text.lines().take_while(is_preamble).count();
    let body = text.splitn(skipped + 1, '\n').last().unwrap_or_default();
    if body.trim_start().starts_with(['{', '/']) {
        // The empty lines keep the line numbers of an error.
        let json: Value = serde_json::from_str(&("\n".repeat(skipped) + body))
            .map_err(|error| format!("it is not JSON: {error}"))?;
        return Ok(if json["config"].is_object() {
            json
        } else {
            json!({"config": json})
        });
    }

    let mut config = Map::new();
    for property in parse_properties(text).map_err(|error| error.to_string())? {
        config.insert(property.key, property.value.into());
    }
    Ok(json!({"config": config}))
}

fn tasks(status: &Value) -> &[Value] {
    status["tasks"].as_array().map_or(&[], Vec::as_slice)
}

/// Tells whether a connector has tasks, and all of them run.
pub(super) fn is_running(status: &Value) -> bool {
    let tasks = tasks(status);
    !tasks.is_empty() && tasks.iter().all(|task| task["state"] == "RUNNING") && !has_failed(status)
}

/// Lists the warnings of a connector and of its tasks.
pub(super) fn warnings(status: &Value) -> impl Iterator<Item = &str> {
    let instances = [&status["connector"]].into_iter().chain(tasks(status));
    let all = instances.filter_map(|instance| instance["warnings"].as_array());
    all.flatten().filter_map(Value::as_str)
}

/// Says which `offsets` a new sink has inherited from an earlier one of its name, if any.
pub(super) fn say_inherited_offsets(name: &str, offsets: &Value) {
    const SHOWN: usize = 3;
    let describe = |entry: &Value| {
        let topic = entry["partition"]["kafka_topic"].as_str()?;
        let offset = entry["offset"]["kafka_offset"]
            .as_i64()
            .filter(|offset| *offset > 0)?;
        Some(format!(
            "offset {offset} of {topic}-{}",
            entry["partition"]["kafka_partition"]
        ))
    };
    let entries = offsets["offsets"].as_array().into_iter().flatten();
    let mut places = Vec::from_iter(entries.filter_map(describe));
    if places.len() > SHOWN {
        let more = format!("{} more", places.len() - SHOWN);
        places.splice(SHOWN.., [more]);
    }
    if !places.is_empty() {
        say(&format!(
            "It goes on at {}, where an earlier {name} has stopped. `ottla connector reset` begins again.",
            places.join(", ")
        ));
    }
}

pub(super) fn has_failed(status: &Value) -> bool {
    tasks(status)
        .iter()
        .chain([&status["connector"]])
        .any(|instance| instance["state"] == "FAILED")
}

/// Formats the states of a connector and its tasks, and then each failure's reason and warnings.
pub(super) fn status_table(status: &Value) -> String {
    let tasks = tasks(status)
        .iter()
        .map(|task| (format!("task {}", task["id"]), task));
    let instances: Vec<_> = [("connector".to_owned(), &status["connector"])]
        .into_iter()
        .chain(tasks)
        .collect();
    let rows = instances.iter().map(|(name, instance)| {
        [
            name.clone(),
            or_dash(instance["state"].as_str()),
            or_dash(instance["worker_id"].as_str()),
        ]
    });
    let mut text = table(["INSTANCE", "STATE", "WORKER"], rows);

    for (name, instance) in &instances {
        // The frames of a Java stack trace are left to `--output json`.
        let is_frame = |line: &&str| {
            line.starts_with(['\t', ' '])
                && ["at ", "... "]
                    .iter()
                    .any(|start| line.trim_start().starts_with(start))
        };
        let reasons: Vec<_> = instance["trace"]
            .as_str()
            .unwrap_or_default()
            .lines()
            .filter(|line| !is_frame(line))
            .collect();
        if !reasons.is_empty() {
            text += &format!("\n{name}: {}\n", reasons.join("\n  "));
        }

        let warnings = instance["warnings"].as_array().into_iter().flatten();
        for warning in warnings.filter_map(Value::as_str) {
            text += &format!("\n{name} warns: {warning}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_names_the_causes_of_a_java_trace() {
        let trace = "ConnectException: Tolerance exceeded\n\tat a.B.c(B.java:1)\nCaused by: DataException: no schema\n\t... 13 more\n";
        let status = json!({
            "connector": {"state": "RUNNING", "worker_id": "w:8083", "warnings": ["A slot is lost."]},
            "tasks": [{"id": 0, "state": "FAILED", "worker_id": "w:8083", "trace": trace}],
        });
        let expected = "\
INSTANCE   STATE    WORKER
connector  RUNNING  w:8083
task 0     FAILED   w:8083

connector warns: A slot is lost.

task 0: ConnectException: Tolerance exceeded
  Caused by: DataException: no schema
";
        assert_eq!(status_table(&status), expected);
    }
}
