//! The properties and variables of one user, which hold for the statements that follow.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use crate::catalog::Settings;
use crate::catalog::{VIEW_DIALECT, VIEW_TIME_ZONE};
use crate::functions::SessionFacts;
use crate::syntax::{self, CustomTypes, Dialect, Select, Show, Statement};
use crate::{Error, Result};

/// The size limit of a session's variables, names included.
const VARIABLES_BYTES_MAX: usize = 1 << 20;

/// The state that a SQL client keeps between statements, such as its settings, variables, user and
/// dialect.
#[derive(Clone, Debug, Default)]
pub struct Session {
    pub settings: Settings,
    pub variables: BTreeMap<String, String>,
    /// The user, who is stored as the owner of the session's queries.
    pub user: Option<String>,
    pub dialect: Dialect,
    pub facts: SessionFacts,
}

/// A parsed SQL statement, with its source text after variable substitution and its line in the
/// script.
#[derive(Clone, Debug)]
pub struct Parsed {
    pub body: Body,
    pub text: String,
    /// The number of the text's first line in its script.
    pub line: usize,
}

/// The syntax tree of a statement: a bounded query, the `EXPLAIN` of one, or any other statement.
#[derive(Clone, Debug)]
pub enum Body {
    Select(Select),
    Explain(Select),
    /// A query here has `EMIT`.
    Other(Statement),
}

impl Session {
    /// Substitutes the session's variables into a statement, and parses it. On failure, also
    /// returns the SQL text that the error's position refers to, which may be from before or after
    /// substitution.
    pub fn parse(
        &self,
        written: &str,
        line: usize,
        types: &CustomTypes,
    ) -> Result<Parsed, (Error, String)> {
        let text = syntax::substitute(written, &self.variables)
            .map_err(|error| (error, written.to_owned()))?
            .into_owned();
        let body = Select::parse(&text, types, self.dialect).and_then(|select| match select {
            Some((select, false)) => Ok(Body::Select(select)),
            Some((select, true)) => Ok(Body::Explain(select)),
            None => {
                let dialect = match self.settings.get(VIEW_DIALECT) {
                    Some("postgres") => Dialect::Postgres,
                    Some(_) => Dialect::Ksql,
                    None => self.dialect,
                };
                let mut statement = syntax::parse_in(&text, types, dialect)?;
                if let Statement::Create(create) = &mut statement
                    && let Some(view) = &mut create.view
                {
                    let of_session = self.facts.variables.get("timezone").map(String::as_str);
                    view.zone = self
                        .settings
                        .get(VIEW_TIME_ZONE)
                        .or(of_session)
                        .map(str::to_owned);
                }
                Ok(Body::Other(statement))
            }
        });
        Ok(Parsed {
            body: body.map_err(|error| (error, text.clone()))?,
            text,
            line,
        })
    }

    /// Executes a statement that concerns only the session, such as `SET` or `DEFINE`, and returns
    /// the JSON objects of its response. Returns `None` for any other statement.
    pub fn apply(&mut self, parsed: &Parsed) -> Result<Option<Vec<Json>>> {
        match parsed.statement() {
            Some(Statement::Set { key, value }) => self.settings.set(key, value)?,
            Some(Statement::Unset { key }) => {
                self.settings.unset(key);
            }
            Some(Statement::Define { name, value }) => self.define(name, value)?,
            Some(Statement::Undefine { name }) => self.undefine(name),
            Some(Statement::Show(Show::Variables)) => {
                let all: Json = self
                    .variables
                    .iter()
                    .map(|(name, value)| json!({"name": name, "value": value}))
                    .collect();
                return Ok(Some(vec![json!({"@type": "variables", "variables": all})]));
            }
            _ => return Ok(None),
        }
        Ok(Some(Vec::new()))
    }

    /// Sets a session variable, and fails if the variables would exceed their size limit.
    pub fn define(&mut self, name: &str, value: &str) -> Result<()> {
        self.undefine(name);
        let bytes: usize = self
            .variables
            .iter()
            .map(|(name, value)| name.len() + value.len() + 256)
            .sum();
        if bytes + name.len() + value.len() > VARIABLES_BYTES_MAX {
            return Err(Error::invalid(format!(
                "A session's variables have at most {VARIABLES_BYTES_MAX} bytes."
            )));
        }
        self.variables.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// Removes a session variable, as `UNDEFINE` does. The name's case is ignored.
    fn undefine(&mut self, name: &str) {
        self.variables
            .retain(|known, _| !known.eq_ignore_ascii_case(name));
    }
}

impl Parsed {
    /// Returns the parsed statement. Returns `None` for a one-off `SELECT` or its `EXPLAIN`, which
    /// have a separate syntax tree.
    pub fn statement(&self) -> Option<&Statement> {
        if let Body::Other(statement) = &self.body {
            Some(statement)
        } else {
            None
        }
    }

    /// Tells whether the statement is a `SELECT` or a `PRINT`. These stream rows, whereas other
    /// statements return a single response.
    pub fn is_query(&self) -> bool {
        matches!(
            self.body,
            Body::Select(_) | Body::Other(Statement::Query(_) | Statement::Print { .. })
        )
    }

    /// Tells whether the statement changes the catalogue.
    pub fn is_change(&self) -> bool {
        use Statement::{
            Alter, Create, CreateType, Drop, DropType, InsertInto, Pause, Resume, Terminate,
        };
        matches!(
            self.statement(),
            Some(Create(_) | InsertInto { .. } | Drop { .. } | Alter { .. })
        ) || matches!(
            self.statement(),
            Some(CreateType { .. } | DropType { .. } | Terminate(_) | Pause(_) | Resume(_))
        )
    }

    /// Tells whether the statement changes anything outside of its session.
    pub fn writes(&self) -> bool {
        use Statement::{CreateConnector, DropConnector, InsertValues};
        self.is_change()
            || matches!(
                self.statement(),
                Some(InsertValues(_) | CreateConnector { .. } | DropConnector { .. })
            )
    }

    /// Returns the statement's first words, before anything that could be a value or a secret.
    pub fn summary(&self) -> String {
        let text = match &self.body {
            Body::Other(statement) => statement.to_string(),
            Body::Select(select) | Body::Explain(select) => select
                .as_query()
                .map_or("SELECT".into(), ToString::to_string),
        };
        let is_name = |word: &&str| {
            !word.contains(['\'', '('])
                && !word.starts_with(|character: char| character.is_ascii_digit())
        };
        text.split_whitespace()
            .take_while(is_name)
            .collect::<Vec<_>>()
            .join(" ")
    }
}
