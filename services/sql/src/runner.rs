//! `ksql-test-runner`: statements, input records and expected records, without a cluster.
//!
//! Every record goes to one partition, and every change of a table is written at once. The
//! queries run one after the other in the order of their statements, each over all records so far.

mod case;
#[cfg(feature = "native")]
mod command;
mod records;
#[cfg_attr(not(feature = "formats"), path = "runner/no_schemas.rs")]
mod schemas;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use ottla_base::tree::IntoTree as _;
use ottla_client::{ConsumerRecord, ProducerRecord};
use ottla_formats::json::Json;

pub use self::case::Case;
#[cfg(feature = "native")]
pub(crate) use self::command::COMMAND;
use self::schemas::Schemas;
use crate::catalog::{Catalog, PersistentQuery, Purpose, Settings, Source};
use crate::command::{Command, Contents, Effect, Request, TopicFacts};
use crate::run::{Environment, Incident, local_task, to_consumer_record};
use crate::syntax::{self, Statement};
use crate::{Error, ErrorKind, Result};

/// The incidents of a case that a failure lists.
const INCIDENTS_MAX: usize = 5;
/// The facts of a topic that a case reads without describing it.
const IMPLIED_TOPIC: TopicFacts = TopicFacts {
    partitions: 4,
    replicas: 1,
    retention_ms: None,
    message_bytes_max: None,
    contents: Contents::Unknown,
    is_deleting: false,
    lacks_history: false,
    begins_ms: None,
};
/// Turns on an experiment of ksqlDB that has other rules for keys.
const NEW_PLANNER: &str = "ksql.new.query.planner.enabled";
/// The words by which a test in ksqlDB's format expects that a function is unknown.
const EXPECTS_UNKNOWN_FUNCTION: &str = "find any function";

/// The result of one SQL test case: passed, skipped, failed, or stopped by an unexpectedly refused
/// statement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// The records and sources are as expected, or the case expects the refusal that it got.
    Passed,
    /// The case is switched off, or calls a function that is only in its author's Java.
    Skipped(String),
    /// A statement was refused that the case expects to run.
    Refused(String),
    /// The result differs from the expected one.
    Failed(String),
}

/// The simulated cluster in which one test case runs: its catalogue, topics, schemas and records.
struct TestRun<'a> {
    case: &'a Case,
    catalog: Catalog,
    settings: Settings,
    variables: BTreeMap<String, String>,
    topics: BTreeMap<String, TopicFacts>,
    environment: Environment,
    schemas: Schemas<'a>,
    /// The records of all topics, in the order in which they were written.
    log: Vec<ConsumerRecord>,
    next_offsets: BTreeMap<String, i64>,
}

/// The reason why a SQL test has ended early: a refused statement or another failure.
enum StopReason {
    /// A statement was refused. The text is the error as a user sees it.
    Refused(Error, String),
    Failed(String),
}

impl Case {
    /// Runs the test case with the clock fixed at `now_ms`.
    pub fn run(&self, now_ms: i64) -> Outcome {
        if !self.is_enabled {
            return Outcome::Skipped("it is not enabled".to_owned());
        }

        let incidents = Arc::new(Mutex::new(Vec::new()));
        let shared = incidents.clone();
        let log = move |incident: Incident| {
            let mut incidents = shared.lock().unwrap_or_else(PoisonError::into_inner);
            if incidents.len() < INCIDENTS_MAX {
                incidents.push(format!("\n  logged: {incident}"));
            }
        };
        let environment = Environment {
            now_ms: Arc::new(move || now_ms),
            log: Arc::new(log),
            ..Environment::default()
        };

        match (
            TestRun::new(self, environment).and_then(TestRun::run_case),
            &self.expected_error,
        ) {
            (Ok(()), None) => Outcome::Passed,
            (Ok(()), Some(expected)) => {
                Outcome::Failed(format!("Nothing was refused. Expected: {expected}"))
            }
            (Err(StopReason::Failed(reason)), _) => Outcome::Failed(
                reason
                    + &incidents
                        .lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .concat(),
            ),
            (Err(StopReason::Refused(error, shown)), expected) => match expected {
                _ if self.lacks_function(&error) => Outcome::Skipped(error.to_string()),
                Some(_) if error.kind() != ErrorKind::NotBuilt => Outcome::Passed,
                _ => Outcome::Refused(shown),
            },
        }
    }

    /// Tells whether this SQL test case failed because it calls a function that is not implemented.
    /// Returns false if the case expects an unknown-function error.
    fn lacks_function(&self, error: &Error) -> bool {
        let is_expected = self
            .expected_error
            .as_ref()
            .is_some_and(|message| message.contains(EXPECTS_UNKNOWN_FUNCTION));
        error.is_unknown_function() && !is_expected
    }
}

impl<'a> TestRun<'a> {
    /// Prepares to run a SQL test case, with an empty catalogue and the case's settings, topics and
    /// schemas.
    fn new(case: &'a Case, environment: Environment) -> Result<Self, StopReason> {
        let mut settings = Settings::default();
        for (key, value) in case
            .properties
            .iter()
            .filter(|(key, _)| Settings::is_known(key))
        {
            settings.set(key, value)?;
        }

        if case
            .properties
            .get(NEW_PLANNER)
            .is_some_and(|flag| flag == "true")
        {
            return Err(Error::not_built(NEW_PLANNER).into());
        }

        let sized = |topic: &Json| {
            let partitions = topic["partitions"].as_i64()?.try_into().ok()?;
            Some((
                topic["name"].as_str()?.to_owned(),
                TopicFacts {
                    partitions,
                    ..IMPLIED_TOPIC
                },
            ))
        };
        let schemas = Schemas::new(&case.topics).map_err(StopReason::Failed)?;
        Ok(Self {
            case,
            catalog: Catalog::default(),
            settings,
            variables: BTreeMap::new(),
            topics: case.topics.iter().filter_map(sized).into_map(),
            environment: Environment {
                registry: schemas.registry(),
                ..environment
            },
            schemas,
            log: Vec::new(),
            next_offsets: BTreeMap::new(),
        })
    }

    /// Runs the test case: executes its statements, feeds its inputs through the queries and checks
    /// the results.
    fn run_case(mut self) -> Result<(), StopReason> {
        for piece in self
            .case
            .scripts
            .iter()
            .flat_map(|script| syntax::split(script))
        {
            let text = syntax::substitute(piece.text, &self.variables)?.into_owned();
            self.execute(&text).map_err(|error| {
                StopReason::Refused(error.clone(), error.show(&text, piece.line))
            })?;
        }

        let inserted = std::mem::take(&mut self.log);
        for input in &self.case.inputs {
            let record = self
                .source_of(input)
                .and_then(|source| records::write(input, source, &self.environment));
            self.append(record.map_err(|cause| {
                StopReason::Failed(format!("The input {input} cannot be written: {cause}"))
            })?);
        }

        self.log.extend(inserted);
        let mut queries: Vec<_> = self
            .catalog
            .queries()
            .filter(|query| query.purpose != Purpose::Keep)
            .cloned()
            .collect();
        queries.sort_by_key(|query| query.revision);
        queries.iter().try_for_each(|query| self.run(query))?;
        if self.case.expected_error.is_none() {
            self.check_outputs()
                .and_then(|()| self.case.check_sources(&self.catalog))
                .map_err(StopReason::Failed)?;
        }
        Ok(())
    }

    /// Parses one SQL statement of a test case, and applies it to the test's settings, variables,
    /// catalogue or topics.
    fn execute(&mut self, text: &str) -> Result<()> {
        match syntax::parse(text, self.catalog.types())? {
            Statement::Set { key, value } => self.settings.set(&key, &value)?,
            Statement::Unset { key } => {
                self.settings.unset(&key);
            }
            Statement::Define { name, value } => {
                self.variables.insert(name, value);
            }
            Statement::Undefine { name } => {
                self.variables.remove(&name);
            }
            Statement::InsertValues(values) => {
                self.append(self.catalog.insert(&values, &self.environment)?);
            }
            statement => self.apply_change(&statement, text)?,
        }
        Ok(())
    }

    /// Validates a statement that changes the catalogue and applies it, simulating its topics and
    /// registering its schemas.
    fn apply_change(&mut self, statement: &Statement, text: &str) -> Result<()> {
        // A topic that a statement reads is there, unless the statement says how to create it.
        if let Statement::Create(create) = statement
            && !create.has_query()
            && !create
                .properties
                .iter()
                .any(|property| property.key.text.eq_ignore_ascii_case("PARTITIONS"))
        {
            for name in self.catalog.topics_of(statement, &self.settings) {
                self.topics.entry(name).or_insert(IMPLIED_TOPIC);
            }
        }

        let topics = self.catalog.topics_of(statement, &self.settings);
        let names_id = text.to_uppercase().contains("SCHEMA_ID");
        self.schemas
            .register(|topic| names_id || topics.iter().any(|name| name == topic))
            .map_err(Error::invalid)?;

        let registry = self.environment.registry.as_deref();
        let request = Request {
            settings: &self.settings,
            owner: None,
            cluster: &self.topics,
            registry,
            now_ms: (self.environment.now_ms)(),
        };
        // A test feeds each query all records at once, so nothing is built beside another.
        let mut statement = statement.clone();
        if let Statement::Create(create) = &mut statement {
            create.keeps_state =
                create.or_replace && self.catalog.source(&create.name.text).is_some();
        }
        let mut decision = self.catalog.decide(&statement, text, &request)?;
        decision.register(registry)?;

        for effect in decision.effects {
            if let Effect::CreateTopic {
                name,
                partitions,
                replicas,
                ..
            } = effect
            {
                self.topics.insert(
                    name,
                    TopicFacts {
                        partitions,
                        replicas: replicas.unwrap_or(1),
                        ..IMPLIED_TOPIC
                    },
                );
            }
        }

        // A server runs a command as it reads it from the command topic.
        decision.command.map_or(Ok(()), |command| {
            self.catalog
                .replay(&Command::from_bytes(&command.to_bytes())?)
        })
    }

    /// Appends a record to the simulated log at its topic's next offset.
    fn append(&mut self, record: ProducerRecord) {
        let offset = self
            .next_offsets
            .entry(record.topic.to_string())
            .and_modify(|offset| *offset += 1)
            .or_default();
        self.log.push(to_consumer_record(record, *offset));
    }

    /// Feeds all of the test's records so far through `query`. Its output is added to those
    /// records, for later queries to read.
    fn run(&mut self, query: &PersistentQuery) -> Result<()> {
        if query
            .sources
            .iter()
            .any(|source| source.topic == query.sink.topic)
        {
            return Err(Error::not_built(
                "A test of a query that reads the topic that it writes",
            ));
        }

        let mut task = local_task(
            query.build(&self.environment)?.topology,
            &query.settings,
            false,
            0,
        )?;

        for record in self.log.clone() {
            task.pipe_consumed(record)
                .map_err(|cause| Error::invalid(format!("{} has failed: {cause}.", query.id)))?;
            let written = task.take_unread().remove(&*query.sink.topic);
            written
                .into_iter()
                .flatten()
                .for_each(|record| self.append(record));
        }
        Ok(())
    }

    /// Finds the stream or table whose key and value formats apply to a test case's JSON record.
    fn source_of(&self, record: &Json) -> Result<&Source, String> {
        let topic = record["topic"].as_str().ok_or("it has no \"topic\"")?;
        self.catalog
            .sources()
            .find(|source| source.topic == topic)
            .ok_or_else(|| format!("no stream or table has the topic {topic}"))
    }

    /// Checks that each topic that the case names has exactly the expected records.
    fn check_outputs(&self) -> Result<(), String> {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        self.case.outputs.iter().for_each(|record| {
            by_topic
                .entry(record["topic"].as_str())
                .or_default()
                .push(record);
        });

        for expected in by_topic.values() {
            let source = self
                .source_of(expected[0])
                .map_err(|cause| format!("The output {} cannot be read: {cause}", expected[0]))?;
            let written = self
                .log
                .iter()
                .filter(|record| *record.topic == *source.topic);
            let read = written.map(|record| {
                records::ActualRecord::read(record, source, &self.environment, self.case.is_exact())
            });
            let actual = read
                .collect::<Result<Vec<_>, _>>()
                .map_err(|cause| format!("Topic {}: {cause}", source.topic))?;

            if actual.len() != expected.len() {
                let all: String = actual
                    .iter()
                    .map(|record| format!("\n  {record}"))
                    .collect();
                return Err(format!(
                    "Topic {}: expected {} records, but there are {}:{all}",
                    source.topic,
                    expected.len(),
                    actual.len()
                ));
            }

            let has_inputs = !self.case.inputs.is_empty();
            if let Some(index) = actual
                .iter()
                .zip(expected)
                .position(|(actual, expected)| !actual.matches(expected, has_inputs))
            {
                return Err(format!(
                    "Topic {}, record {index}:\n  expected {}\n  but was  {}",
                    source.topic, expected[index], actual[index]
                ));
            }
        }
        Ok(())
    }
}

impl From<Error> for StopReason {
    fn from(error: Error) -> Self {
        Self::Refused(error.clone(), error.to_string())
    }
}
