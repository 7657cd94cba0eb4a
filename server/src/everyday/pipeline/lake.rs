//! `lake/TOPIC.properties`, and `captures/NAME.properties` for the tables of `ottla capture`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::Step;
use super::folder::{Folder, Settings, Texts, escape_name, properties};
use super::services::{
    Api, Connection, Progress, START_MAX, Services, items, once_ready, strings, text, until,
};
use super::topics::{self, keeps_less};
use crate::everyday::{Result, missing};

/// A table keeps these for as long as it exists.
const FIXED: [&str; 2] = ["keep", "mode"];

#[derive(Default)]
pub(super) struct Lake {
    tables: BTreeMap<String, Settings>,
    captures: BTreeMap<String, Settings>,
}

#[derive(Default)]
pub(super) struct Steps<'a> {
    pub(super) captures: Vec<Step<'a>>,
    pub(super) tables: Vec<Step<'a>>,
}

pub(super) fn read(folder: &Folder) -> Result<Lake> {
    let read_all = |kind| {
        let mut all = BTreeMap::new();
        for file in folder.files(kind) {
            let settings = file.settings()?.trimmed();
            for (key, value) in &settings.values {
                ottla_lake::check_table_setting(key, value)
                    .map_err(|why| settings.blame(key, why))?;
            }
            all.insert(file.name(), settings);
        }
        Result::Ok(all)
    };
    Ok(Lake {
        tables: read_all("lake")?,
        captures: read_all("captures")?,
    })
}

impl Lake {
    /// Fails for a table whose topic neither exists nor `is_named` by another file.
    pub(super) fn check_topics(
        &self,
        is_named: impl Fn(&str) -> bool,
        connection: &Connection,
    ) -> Result<()> {
        let mut unnamed = self
            .tables
            .iter()
            .filter(|(topic, _)| !is_named(topic))
            .peekable();
        if unnamed.peek().is_none() {
            return Ok(());
        }
        let known = Vec::from_iter(
            topics::list(connection)?
                .into_iter()
                .map(|topic| topic.name),
        );
        match unnamed.find(|(topic, _)| !known.contains(topic)) {
            Some((topic, settings)) => Err(format!(
                "{}:1: {}",
                settings.path,
                missing("topic", topic, &known)
            )),
            None => Ok(()),
        }
    }

    pub(super) fn plan<'a>(
        &'a self,
        has_sources: bool,
        services: &'a dyn Services,
    ) -> Result<Steps<'a>> {
        let mut steps = Steps::default();
        if self.tables.is_empty() && self.captures.is_empty() {
            return Ok(steps);
        }

        let lake = services.get(Api::Lake, "tables")?;
        for (name, settings) in &self.captures {
            let existing = &lake["captures"][name];
            if existing.is_null() || !changes(settings, existing, &lake["defaults"]).is_empty() {
                steps.captures.push(Step::new(
                    format!("Keep the tables of the capture {name} in the lake"),
                    move || {
                        let path = format!("captures/{}", escape_name(name));
                        let put = services.call(Api::Lake, "PUT", &path, &json!(settings.values));
                        put.map(drop).map_err(|why| settings.blame_mentioned(&why))
                    },
                ));
            }
        }

        for (topic, settings) in &self.tables {
            let existing = items(&lake["tables"]).find(|table| table["topic"] == **topic);
            let add = move || {
                let body = json!({"topic": topic, "settings": settings.values});
                let added = once_ready(has_sources, || {
                    services.call(Api::Lake, "POST", "tables", &body)
                });
                added.map_err(|why| settings.blame_mentioned(&why))?;
                await_writer(topic, services)
            };
            let mut step = Step::new(format!("Add the topic {topic} to the lake"), add);

            if let Some(table) = existing {
                let changed = changes(settings, &table["own_settings"], &lake["defaults"]);
                check_can_change(settings, &changed, table)?;
                if changed.is_empty() && table["state"] != "removed" {
                    continue;
                }
                if !changed.is_empty() {
                    step.summary =
                        format!("Change the lake's table of {topic}: {}", changed.join(", "));
                }
                let loses = |key: &&str| {
                    keeps_less(key, table["settings"][key].as_str(), settings.get(key))
                };
                step.may_lose_records = changed.iter().any(loses);
            }
            steps.tables.push(step);
        }
        Ok(steps)
    }
}

/// Lists the keys in which a table's or a capture's `own` settings differ from the file's.
fn changes<'a>(settings: &'a Settings, own: &'a Value, defaults: &Value) -> Vec<&'a str> {
    let differing = settings
        .values
        .iter()
        .filter(|(key, value)| own[key] != **value);
    let mut changed = Vec::from_iter(differing.map(|(key, _)| &**key));
    let surplus = own.as_object().into_iter().flatten();
    let surplus =
        surplus.filter(|(key, value)| settings.get(key).is_none() && defaults[key] != **value);
    changed.extend(surplus.map(|(key, _)| &**key));
    changed
}

/// Fails for a change that the lake cannot make to an existing table.
fn check_can_change(settings: &Settings, changed: &[&str], table: &Value) -> Result<()> {
    for key in changed {
        let old = table["own_settings"][key].as_str();
        let why = match (settings.get(key), old) {
            (None, Some(old)) => format!(
                "the table has {key}={old}, and a setting cannot be removed: write its new value"
            ),
            (Some(_), Some(old)) if FIXED.contains(key) && !table["committed_ms"].is_null() => {
                format!(
                    "the table has {key}={old}. `ottla lake remove --purge` deletes it, so that another can be made"
                )
            }
            _ => continue,
        };
        return Err(settings.blame(key, why));
    }
    Ok(())
}

fn await_writer(topic: &str, services: &dyn Services) -> Result<()> {
    until(START_MAX, || {
        let table = services.get(Api::Lake, &format!("tables/{topic}"))?;
        let cause = text(&table["last_error"]["message"]);
        match text(&table["state"]) {
            "stopped" => Err(format!("its writer has stopped: {cause}")),
            "starting" | "waiting" => Ok(Progress::Waiting(format!(
                "the lake does not write {topic} yet. {cause}"
            ))),
            _ => Ok(Progress::Done(())),
        }
    })
}

pub(super) fn export(services: &dyn Services, texts: &mut Texts) -> Result<()> {
    let lake = services.get(Api::Lake, "tables")?;
    for (name, settings) in lake["captures"].as_object().into_iter().flatten() {
        texts.insert(
            format!("captures/{}.properties", escape_name(name)),
            properties(strings(settings)),
        );
    }
    for table in
        items(&lake["tables"]).filter(|it| it["state"] != "removed" && it["is_captured"] != true)
    {
        let path = format!("lake/{}.properties", escape_name(text(&table["topic"])));
        texts.insert(path, properties(strings(&table["own_settings"])));
    }
    Ok(())
}
