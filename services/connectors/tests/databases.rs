//! The connectors to databases and to S3, against real servers on loopback.
//!
//! Debezium's events are recorded. `OTTLA_TEST_KAFKA=live` runs Debezium itself in Java's worker.

mod capture;
mod jdbc_evolving;
mod jdbc_instants;
mod jdbc_keys;
mod jdbc_sink;
mod jdbc_source;
mod pipelines;
mod s3;
mod servers;
mod tls;
mod worker;

use std::sync::{Arc, LazyLock};

use ottla_connect_api::testing::{SinkHarness, SourceHarness};
use ottla_connect_api::{Connector, Record, Result};
use ottla_formats::SchemaAndValue;
use ottla_formats::json::Mapping;
use ottla_tests::part::eventually;

/// Keys and values. A later one takes the place of an earlier one.
#[derive(Clone, Default)]
struct Settings(Vec<(String, String)>);

impl Settings {
    fn with(mut self, pairs: &[(&str, &str)]) -> Self {
        self.0.extend(
            pairs
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.to_owned())),
        );
        self
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    fn connector(&self) -> &'static dyn Connector {
        static CONNECTORS: LazyLock<Vec<Arc<dyn Connector>>> =
            LazyLock::new(ottla_connectors::connectors);
        let (_, class) = self
            .pairs()
            .filter(|(key, _)| *key == "connector.class")
            .last()
            .expect("a class");
        &**CONNECTORS
            .iter()
            .find(|connector| connector.class() == class)
            .expect("it is built in")
    }

    fn source(&self) -> Result<SourceHarness<'static>> {
        SourceHarness::start(self.connector(), self.pairs())
    }

    fn sink(&self) -> Result<SinkHarness<'static>> {
        SinkHarness::start(self.connector(), self.pairs())
    }
}

/// Polls until there are at least so many records.
#[track_caller]
fn take(source: &mut SourceHarness<'_>, count: usize) -> Vec<Record> {
    let mut records = Vec::new();
    eventually(&format!("{count} records come"), || {
        loop {
            let polled = source.poll().expect("a poll");
            let is_empty = polled.is_empty();
            records.extend(polled);
            if is_empty || records.len() >= count {
                return (records.len() >= count).then_some(());
            }
        }
    });
    records
}

/// As `JsonConverter` writes it without a schema, and with nulls as they are.
fn json(data: &SchemaAndValue) -> String {
    let mapping = Mapping::default().replace_null_with_default(false);
    String::from_utf8(
        mapping
            .encode(data.schema.as_ref(), &data.value)
            .expect("it fits its schema"),
    )
    .expect("UTF-8")
}
