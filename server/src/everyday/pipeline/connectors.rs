//! `connectors/NAME.properties` or `.json`

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_auth::secrets::{HIDDEN, secrets_in};
use ottla_base::change_events;
use ottla_link::providers::property_line;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::Step;
use super::folder::{File, Folder, Settings, Texts, escape_name, escape_variables};
use super::services::{Api, Progress, START_MAX, Services, items, strings, text, until};
use super::topics::{Defaults, Existing};
use crate::everyday::connector::{
    has_failed, is_running, parse_request, path, say_inherited_offsets, status_table, warnings,
};
use crate::everyday::{Result, say};

const CLASS: &str = "connector.class";
const ALL: &str = "connectors?expand=info&expand=status";
const CREATION: &str = "topic.creation.default.";
/// The polls for which a status must hold, since it may still be that of the former tasks.
const STEADY_POLLS: u32 = 5;
const FAILED_POLLS: u32 = 30;

type Config = BTreeMap<String, String>;

pub(super) struct Connector {
    name: String,
    settings: Settings,
}

#[derive(Default)]
pub(super) struct Steps<'a> {
    pub(super) sources: Vec<Step<'a>>,
    pub(super) sinks: Vec<Step<'a>>,
}

/// The connectors of a cluster, each with the topics that it has written to.
#[derive(Default)]
pub(super) struct Exported {
    connectors: Vec<(Config, BTreeSet<String>)>,
    /// The variables that stand for their secrets.
    pub(super) variables: BTreeSet<String>,
}

pub(super) fn read(folder: &Folder) -> Result<Vec<Connector>> {
    let mut connectors = Vec::<Connector>::new();
    for file in folder.files("connectors") {
        let mut settings = if file.extension == "json" {
            read_json(file)?
        } else {
            file.settings()?
        };
        settings.require(CLASS)?;
        let name = settings
            .get("name")
            .map_or_else(|| file.name(), |name| name.trim().to_owned());
        if let Some(other) = connectors.iter().find(|other| other.name == name) {
            return Err(settings.blame("name", format!("{} has {name} too", other.settings.path)));
        }
        settings.values.insert("name".to_owned(), name.clone());
        connectors.push(Connector { name, settings });
    }
    Ok(connectors)
}

/// Reads a body of Connect's REST API. A key's line is the first that has it in quotes.
fn read_json(file: &File) -> Result<Settings> {
    let request = parse_request(&file.text).map_err(|why| {
        let line = why
            .rsplit_once(" at line ")
            .and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
        file.blame(line.unwrap_or(1), why)
    })?;
    let mut config = request["config"].as_object().cloned().unwrap_or_default();
    if !request["name"].is_null() {
        config.insert("name".to_owned(), request["name"].clone());
    }

    let mut settings = Settings::of(file);
    for (key, value) in config {
        let quoted = json!(key).to_string();
        let line = 1 + file
            .text
            .lines()
            .position(|line| line.contains(&quoted))
            .unwrap_or(0);
        match value {
            Value::Null => {}
            Value::String(text) => settings.add(key, &text, line)?,
            Value::Array(_) | Value::Object(_) => {
                return Err(file.blame(line, format!("{key}: it has to be a string")));
            }
            other => settings.add(key, &other.to_string(), line)?,
        }
    }
    Ok(settings)
}

pub(super) fn plan<'a>(wanted: &'a [Connector], services: &'a dyn Services) -> Result<Steps<'a>> {
    let mut steps = Steps::default();
    if wanted.is_empty() {
        return Ok(steps);
    }

    let all = services.get(Api::Connect, ALL)?;
    for connector in wanted {
        let steps = if connector.is_sink() {
            &mut steps.sinks
        } else {
            &mut steps.sources
        };
        steps.extend(connector.plan(&all[&connector.name], services)?);
    }
    Ok(steps)
}

impl Connector {
    pub(super) fn is_sink(&self) -> bool {
        is_sink(&self.settings.values)
    }

    fn plan<'a>(
        &'a self,
        existing: &Value,
        services: &'a dyn Services,
    ) -> Result<Option<Step<'a>>> {
        let name = &self.name;
        let summary = if existing.is_null() {
            format!("Add the connector {name}")
        } else {
            // The plan shows no values, since they may be secrets.
            let keys = self.differences(&strings(&existing["info"]["config"]), services)?;
            if keys.is_empty() {
                return Ok(has_failed(&existing["status"]).then(|| self.plan_restart(services)));
            }
            format!(
                "Change the connector {name}: {}",
                Vec::from_iter(keys).join(", ")
            )
        };

        self.validate(services)?;
        let is_new_sink = existing.is_null() && self.is_sink();
        Ok(Some(Step::new(summary, move || {
            let put = services.call(
                Api::Connect,
                "PUT",
                &path(name, "/config"),
                &json!(self.settings.values),
            );
            put.map_err(|why| self.settings.blame_mentioned(&why))?;
            if is_new_sink {
                let offsets = services.get(Api::Connect, &path(name, "/offsets"));
                say_inherited_offsets(name, &offsets.unwrap_or_default());
            }
            self.await_start(services)
        })))
    }

    fn plan_restart<'a>(&'a self, services: &'a dyn Services) -> Step<'a> {
        Step::new(
            format!("Restart the connector {}, which has failed", self.name),
            move || {
                let path = path(&self.name, "/restart?includeTasks=true&onlyFailed=true");
                services.call(Api::Connect, "POST", &path, &Value::Null)?;
                self.await_start(services)
            },
        )
    }

    /// Lists the keys that differ from the `stored` ones. A worker that hides its secrets is asked
    /// to compare those.
    fn differences(&self, stored: &Config, services: &dyn Services) -> Result<BTreeSet<String>> {
        let wanted = &self.settings.values;
        let keys = wanted.keys().chain(stored.keys());
        let mut differing = BTreeSet::from_iter(
            keys.filter(|key| wanted.get(*key) != stored.get(*key))
                .cloned(),
        );

        let mut secrets = wanted.clone();
        secrets.retain(|key, _| stored.get(key).is_some_and(|value| value.contains(HIDDEN)));
        if !secrets.is_empty() {
            let path = path(&self.name, "/config/differences");
            let changed = services.call(Api::Connect, "POST", &path, &json!(secrets))?;
            differing
                .retain(|key| !secrets.contains_key(key) || items(&changed).any(|it| it == key));
        }
        Ok(differing)
    }

    fn validate(&self, services: &dyn Services) -> Result<()> {
        let class = utf8_percent_encode(self.settings.require(CLASS)?.trim(), NON_ALPHANUMERIC);
        let path = format!("connector-plugins/{class}/config/validate");
        let response = services.call(Api::Connect, "PUT", &path, &json!(self.settings.values));
        let response = response.map_err(|why| self.settings.blame(CLASS, why))?;

        let mut faults = Vec::new();
        for value in items(&response["configs"]).map(|config| &config["value"]) {
            faults.extend(
                items(&value["errors"])
                    .map(|error| self.settings.blame(text(&value["name"]), text(error))),
            );
        }
        if faults.is_empty() {
            Ok(())
        } else {
            Err(faults.join("\n"))
        }
    }

    /// Waits until all tasks run. A connector that somebody has paused or stopped stays so.
    fn await_start(&self, services: &dyn Services) -> Result<()> {
        let mut steady_polls = 0;
        let mut failed_polls = 0;
        let status = until(START_MAX, || {
            // A worker has no status for a moment after it has accepted a connector.
            let status = services
                .get(Api::Connect, &path(&self.name, "/status"))
                .unwrap_or_default();
            let is_halted = matches!(text(&status["connector"]["state"]), "PAUSED" | "STOPPED");
            steady_polls = if is_halted || is_running(&status) {
                steady_polls + 1
            } else {
                0
            };
            failed_polls += u32::from(has_failed(&status));
            if failed_polls == FAILED_POLLS {
                return Err(format!(
                    "{}: it has failed.\n{}",
                    self.settings.path,
                    status_table(&status)
                ));
            }
            Ok(if steady_polls == STEADY_POLLS {
                Progress::Done(status)
            } else {
                Progress::Waiting(format!("the tasks of {} do not run yet", self.name))
            })
        })?;
        warnings(&status)
            .for_each(|warning| say(&format!("The connector {} warns: {warning}", self.name)));
        Ok(())
    }
}

/// Tells a sink by its topics. MirrorMaker's sources have such a key too.
fn is_sink(config: &Config) -> bool {
    let is_mirror = config
        .get(CLASS)
        .is_some_and(|class| class.contains("Mirror"));
    !is_mirror && (config.contains_key("topics") || config.contains_key("topics.regex"))
}

pub(super) fn export(services: &dyn Services, texts: &mut Texts) -> Result<Exported> {
    let mut exported = Exported::default();
    let all = services.get(Api::Connect, ALL)?;
    for (name, connector) in BTreeMap::from_iter(all.as_object().into_iter().flatten()) {
        let config = strings(&connector["info"]["config"]);
        let mut file = String::new();
        for (key, value) in &config {
            file += &property_line(key, &exported.with_variables(name, key, value));
        }
        texts.insert(format!("connectors/{}.properties", escape_name(name)), file);

        let mut written = BTreeSet::new();
        if !is_sink(&config) {
            // A worker may be set to track no topics.
            let tracked = services
                .get(Api::Connect, &path(name, "/topics"))
                .unwrap_or_default();
            written.extend(items(&tracked[name]["topics"]).map(|topic| text(topic).to_owned()));
            written.extend(
                ["topic", "kafka.topic"]
                    .iter()
                    .filter_map(|key| config.get(*key))
                    .cloned(),
            );
        }
        exported.connectors.push((config, written));
    }
    Ok(exported)
}

impl Exported {
    /// Replaces each secret of a value by a new variable, which is named after connector and key.
    fn with_variables(&mut self, connector: &str, key: &str, value: &str) -> String {
        let words = format!("{connector}_{key}").to_ascii_uppercase();
        let words = words.split(|letter: char| !letter.is_ascii_alphanumeric());
        let mut stem = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
        if !stem.starts_with(|first: char| first.is_ascii_alphabetic()) {
            stem.insert(0, '_');
        }

        let mut replaced = String::new();
        let mut copied = 0;
        for range in secrets(key, value) {
            let mut names = [stem.clone()]
                .into_iter()
                .chain((2_u32..).map(|number| format!("{stem}_{number}")));
            let name = names
                .find(|name| self.variables.insert(name.clone()))
                .unwrap_or_default();
            replaced += &escape_variables(&value[copied..range.start]);
            replaced += &format!("${{{name}}}");
            copied = range.end;
        }
        replaced + &escape_variables(&value[copied..])
    }

    /// Tells whether a connector would create the topic just so.
    pub(super) fn makes_topic(&self, name: &str, topic: &Existing, defaults: &Defaults) -> bool {
        let own = topic.own();
        self.connectors.iter().any(|(config, written)| {
            let setting = |key: &str| {
                config
                    .get(&format!("{CREATION}{key}"))
                    .map(|value| value.trim())
            };
            let partitions = setting("partitions").and_then(|count| count.parse().ok());
            let is_as_created = topic.partitions == partitions.unwrap_or(defaults.partitions)
                && own.iter().all(|(key, value)| setting(key) == Some(value));
            let dead_letters = config.get("errors.deadletterqueue.topic.name");

            writes(config, written, name)
                && (is_as_created || own.contains_key(change_events::TOPIC_KEY))
                || dead_letters.is_some_and(|it| it.trim() == name)
                    && topic.partitions == 1
                    && own.is_empty()
        })
    }

    /// Tells whether a source registers the schemas of this topic.
    pub(super) fn registers_schemas(&self, topic: &str) -> bool {
        self.connectors.iter().any(|(config, written)| {
            let has = |end: &str, wanted: &str| {
                config.iter().any(|(key, value)| {
                    key.ends_with(end) && value.trim().eq_ignore_ascii_case(wanted)
                })
            };
            let uses_registry = |class: &String| {
                ["Avro", "Protobuf", "JsonSchema"]
                    .iter()
                    .any(|it| class.contains(it))
            };
            writes(config, written, topic)
                && config.get("value.converter").is_some_and(uses_registry)
                && !has(".auto.register.schemas", "false")
                && !has(".use.latest.version", "true")
        })
    }
}

/// Tells whether a source writes to a topic: it has done so, or the topic has Debezium's prefix.
fn writes(config: &Config, written: &BTreeSet<String>, topic: &str) -> bool {
    let has_prefix = |prefix: &String| topic.starts_with(&format!("{prefix}."));
    written.contains(topic)
        || config.contains_key("database.hostname")
            && config.get("topic.prefix").is_some_and(has_prefix)
}

/// Finds the secrets of a value. Ottla's worker has hidden them, and Apache Kafka's has not. A
/// config provider's placeholder is no secret.
fn secrets(key: &str, value: &str) -> Vec<Range<usize>> {
    let mut ranges = if value.contains(HIDDEN) {
        Vec::from_iter(
            value
                .match_indices(HIDDEN)
                .map(|(start, _)| start..start + HIDDEN.len()),
        )
    } else {
        secrets_in(key, value)
    };
    let is_placeholder = |text: &str| {
        text.starts_with("${") && text.contains(':') && text.find('}') == Some(text.len() - 1)
    };
    ranges.retain(|range| !range.is_empty() && !is_placeholder(value[range.clone()].trim()));
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_secret_becomes_a_variable_of_its_own() {
        let mut exported = Exported::default();
        for (key, value, written) in [
            ("db.password", HIDDEN, "${SHOP_DB_PASSWORD}"),
            ("db-password", "s3cret", "${SHOP_DB_PASSWORD_2}"),
            ("url", "x://u:s3cret@h/${ID}", "x://u:${SHOP_URL}@h/$${ID}"),
            ("token", "${env:TOKEN}", "${env:TOKEN}"),
        ] {
            assert_eq!(exported.with_variables("shop", key, value), written);
        }
    }
}
