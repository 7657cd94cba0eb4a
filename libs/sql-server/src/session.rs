//! The properties and variables of one user, which hold for the statements that follow.

use std::collections::BTreeMap;

use ottla_link::panics::contain;
use ottla_sql::catalog::Settings;
use ottla_sql::syntax::{self, CustomTypes, Show, Statement};
use serde_json::{Value as Json, json};

use crate::error::{Code, Error, Result};

/// The names and values of a session's variables together.
const VARIABLES_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Default)]
pub(crate) struct Session {
    pub(crate) settings: Settings,
    pub(crate) variables: BTreeMap<String, String>,
    /// A command keeps it as the owner of its query.
    pub(crate) user: Option<String>,
}

/// A statement with the text that it was read from, after the variables were replaced.
#[derive(Clone, Debug)]
pub(crate) struct Parsed {
    pub(crate) statement: Statement,
    pub(crate) text: String,
    /// The number of the text's first line in its script.
    pub(crate) line: usize,
}

impl Session {
    pub(crate) fn parse(&self, written: &str, line: usize, types: &CustomTypes) -> Result<Parsed> {
        let text = contain(|| syntax::substitute(written, &self.variables))?;
        let text = text.map_err(|error| Error::from(error).within(written, line))?.into_owned();
        let statement = contain(|| syntax::parse(&text, types))?
            .map_err(|error| Error::from(error).within(&text, line))?;
        Ok(Parsed { statement, text, line })
    }

    /// Carries out a statement that concerns only the session, and gives its entities.
    pub(crate) fn apply(&mut self, statement: &Statement) -> Result<Option<Vec<Json>>> {
        match statement {
            Statement::Set { key, value } => self.settings.set(key, value)?,
            Statement::Unset { key } => _ = self.settings.unset(key),
            Statement::Define { name, value } => self.define(name, value)?,
            Statement::Undefine { name } => {
                self.variables.retain(|known, _| !known.eq_ignore_ascii_case(name));
            }
            Statement::Show(Show::Variables) => {
                let variables =
                    self.variables.iter().map(|(name, value)| json!({"name": name, "value": value}));
                return Ok(Some(vec![
                    json!({"@type": "variables", "variables": Json::from_iter(variables)}),
                ]));
            }
            _ => return Ok(None),
        }
        Ok(Some(Vec::new()))
    }

    pub(crate) fn define(&mut self, name: &str, value: &str) -> Result {
        self.variables.retain(|known, _| !known.eq_ignore_ascii_case(name));
        let bytes: usize = self.variables.iter().map(|(name, value)| name.len() + value.len() + 256).sum();
        if bytes + name.len() + value.len() > VARIABLES_BYTES_MAX {
            let sentence = format!("A session's variables have at most {VARIABLES_BYTES_MAX} bytes.");
            return Err(Code::BadStatement.because(sentence));
        }
        self.variables.insert(name.to_owned(), value.to_owned());
        Ok(())
    }
}

impl Parsed {
    /// Whether it gives rows over time, and not an entity.
    pub(crate) fn is_query(&self) -> bool {
        matches!(self.statement, Statement::Query(_) | Statement::Print { .. })
    }

    /// Its first words, before anything that could be a value or a secret.
    pub(crate) fn summary(&self) -> String {
        let text = self.statement.to_string();
        let is_name =
            |word: &&str| !word.contains(['\'', '(']) && !word.starts_with(|it: char| it.is_ascii_digit());
        text.split_whitespace().take_while(is_name).collect::<Vec<_>>().join(" ")
    }

    /// Marks the place of an error in this statement.
    pub(crate) fn blame(&self, error: Error) -> Error {
        error.within(&self.text, self.line)
    }
}
