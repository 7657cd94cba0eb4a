//! A catalogue with a cluster of names, for tests.

use std::collections::BTreeMap;

use ottla_client::ProducerRecord;
use ottla_sql::Result;
use ottla_sql::catalog::{Catalog, Settings};
use ottla_sql::command::{Command, Decision, Effect, Request, TopicFacts};
use ottla_sql::run::Environment;
use ottla_sql::syntax::{self, Dialect, Query, Select, Statement};

#[derive(Clone, Default)]
pub struct Session {
    pub catalog: Catalog,
    pub settings: Settings,
    pub topics: BTreeMap<String, TopicFacts>,
    pub environment: Environment,
    /// The time of the next statement.
    pub now_ms: i64,
}

impl Session {
    /// Gives the decision of the last statement.
    pub fn run(&mut self, script: &str) -> Result<Decision> {
        let decisions = syntax::split(script)
            .into_iter()
            .map(|piece| self.decide(piece.text));
        Ok(decisions.collect::<Result<Vec<_>>>()?.pop().unwrap())
    }

    fn decide(&mut self, text: &str) -> Result<Decision> {
        let registry = self.environment.registry.as_deref();
        let request = Request {
            settings: &self.settings,
            owner: Some("kim"),
            cluster: &self.topics,
            registry,
            now_ms: self.now_ms,
        };
        let mut decision =
            self.catalog
                .decide(&syntax::parse(text, self.catalog.types())?, text, &request)?;
        decision.register(registry)?;

        for effect in &decision.effects {
            if let Effect::CreateTopic {
                name, partitions, ..
            } = effect
            {
                self.topics.insert(
                    name.clone(),
                    TopicFacts {
                        partitions: *partitions,
                        replicas: 3,
                        retention_ms: Some(7),
                        message_bytes_max: None,
                        ..TopicFacts::default()
                    },
                );
            }
        }

        if let Some(command) = &decision.command {
            self.catalog
                .replay(&Command::from_bytes(&command.to_bytes())?)?;
        }
        Ok(decision)
    }

    /// The record of an `INSERT … VALUES`.
    pub fn insert(&self, text: &str) -> ProducerRecord {
        let Statement::InsertValues(values) = syntax::parse(text, self.catalog.types()).unwrap()
        else {
            panic!()
        };
        self.catalog.insert(&values, &self.environment).unwrap()
    }
}

pub fn query(text: &str) -> Query {
    let Statement::Query(query) = syntax::parse(text, &BTreeMap::new()).unwrap() else {
        panic!()
    };
    *query
}

pub fn parsed(text: &str) -> Select {
    let parsed = Select::parse(text, &BTreeMap::new(), Dialect::default());
    parsed.unwrap().unwrap().0
}
