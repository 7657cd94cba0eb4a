//! [`Guide`]: what a lesson shows before it asks, and what it leaves out of the picture.

use serde_json::Value;

use super::{objects, read_index, strings};

/// The members `examples` and `hide` of a lesson's file. They change nothing in the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guide {
    pub examples: Vec<Example>,
    /// The picture has no leaders, followers and ISR.
    pub hides_replicas: bool,
    pub hides_controller: bool,
}

/// Something to type, with its explanation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Example {
    /// The index of the goal with which it is shown.
    pub goal: usize,
    pub typed: Option<Typed>,
    korean: Vec<String>,
    english: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Typed {
    /// A command, for a terminal that is at its prompt.
    Command(String),
    /// A line for the program that runs in the active terminal.
    Line(String),
}

impl Guide {
    /// Reads the file of a lesson that has so many `goals`. The error names the member at fault.
    pub fn parse(text: &str, goals: usize) -> Result<Self, String> {
        let Some(json) = serde_json::from_str::<Value>(text).ok() else {
            return Ok(Self::default());
        };
        let mut guide = Self::default();
        // Lessons from before these members may have notes of the same names.
        if matches!(json.get("examples"), Some(Value::Array(items)) if matches!(items.first(), Some(Value::Object(_))))
        {
            guide.examples = objects(&json, "examples", |example| Example::read(example, goals))?;
        }

        for name in strings(&json, "hide").unwrap_or_default() {
            match name.as_str() {
                "replicas" => guide.hides_replicas = true,
                "controller" => guide.hides_controller = true,
                _ => {
                    return Err(format!(
                        "hide: {name}: `replicas` or `controller` is wanted"
                    ));
                }
            }
        }
        Ok(guide)
    }
}

impl Example {
    fn read(json: &Value, goals: usize) -> Result<Self, String> {
        let command = json["command"]
            .as_str()
            .map(|text| Typed::Command(text.to_owned()));
        let line = json["line"]
            .as_str()
            .map(|text| Typed::Line(text.to_owned()));
        Ok(Self {
            goal: read_index(json, "goal", goals)?,
            typed: command.or(line),
            korean: strings(json, "ko")?,
            english: strings(json, "en")?,
        })
    }

    /// Returns the lines of the explanation, in the other language if the wanted one is missing.
    pub fn explanation(&self, is_korean: bool) -> &[String] {
        if self.english.is_empty() || (is_korean && !self.korean.is_empty()) {
            &self.korean
        } else {
            &self.english
        }
    }
}
