//! Plugins in child processes: the executables and the JARs of `plugin.path`.
//!
//! A child listens on a Unix socket in a private folder, since plugins print to their standard
//! output. Each connector, task or single step has a connection of its own, on which the worker
//! calls and the child replies. Here they are ordinary entries of the catalogue, so credit, retries
//! and dead letters work as for built-in ones.

mod calls;
mod codec;
mod connector;
mod frame;
mod java;
mod process;
mod search;
mod serve;
mod session;
mod steps;

use std::sync::Arc;

pub use serve::serve;

use crate::catalogue::Origin;
use crate::catalogue::common::RUNTIME;
use crate::{Catalogue, ConfigDef, ConnectorKind, Error, Properties, Result, locked};
use calls::{Call, Class, Described, PluginKind};
use connector::RemoteConnector;
pub(crate) use process::Process;
use process::Program;
use session::Session;

impl Catalogue {
    /// Loads the plugins of the worker's `plugin.path`; call it after adding all built-in ones. It
    /// starts their processes, which takes seconds for a JVM. Returns warnings to log.
    pub fn load(&mut self, worker: &Properties) -> Vec<String> {
        self.prefers_built_in = worker
            .get(RUNTIME)
            .is_some_and(|runtime| runtime.trim() == "native");
        let found = search::search(worker.get("plugin.path").map_or("", String::as_str));
        let process = |program| Arc::new(Process::new(program));
        let jar = found
            .jar
            .map(|jar| (jar, "plugin.path"))
            .or_else(|| Some((search::on_class_path()?, "CLASSPATH")));
        let is_of_class_path = jar.as_ref().is_some_and(|(_, list)| *list == "CLASSPATH");
        let mut jvm = jar.map(|(jar, list)| java::jvm_command(&jar, list, worker).map(process));

        // A shell's CLASSPATH is usually for other programs, so only a missing class reports this.
        let lack = jvm
            .take_if(|jvm| is_of_class_path && jvm.is_err())
            .and_then(Result::err);
        self.jvm = jvm.clone().and_then(Result::ok);
        for process in found
            .executables
            .into_iter()
            .map(|path| Ok(process(Program::executable(path))))
            .chain(jvm)
        {
            if let Err(error) = process.and_then(|process| self.add_process(&process)) {
                self.problems.push(error.message);
            }
        }

        let warnings = found
            .warnings
            .into_iter()
            .chain(self.problems.iter().cloned())
            .collect();
        self.problems.extend(lack.map(|error| error.message));
        warnings
    }

    /// Sets a logger's level in the JVM that runs Java plugins, without waiting for the change to
    /// take effect. A `logger` of `None` means the root logger.
    pub fn set_level(&self, logger: Option<&str>, level: &str) {
        let Some(jvm) = self.jvm.clone() else { return };
        let logger = logger.unwrap_or_default();
        locked(&jvm.levels).retain(|(known, _)| known != logger);
        locked(&jvm.levels).push((logger.to_owned(), level.to_owned()));
        std::thread::spawn(move || {
            let levels = locked(&jvm.levels).clone();
            Session::call_with_timeout::<()>(&jvm, &Call::SetLevels { levels })
        });
    }

    /// Resolves a `${provider:path:key}` placeholder, given as its three parts, by calling a Java
    /// config provider. `worker` holds the worker's settings.
    pub fn provide(&self, worker: &Properties, reference: [&str; 3]) -> Result<Option<String>> {
        let [provider, path, key] = reference.map(str::to_owned);
        let missing = || {
            let error = Error::setting(
                "plugin.path",
                format!("No JAR has the config provider {provider}."),
            );
            self.problems.iter().fold(error, Error::and)
        };
        let jvm = self.jvm.as_ref().ok_or_else(missing)?;
        Session::call_with_timeout(
            jvm,
            &Call::Provide {
                worker: worker.clone(),
                provider,
                path,
                key,
            },
        )
    }

    /// Registers the Connect plugins that a child process, such as a JVM, provides. Skips any
    /// `org.apache.kafka` class that the catalogue already has.
    fn add_process(&mut self, process: &Arc<Process>) -> Result<()> {
        let described: Vec<Described> = Session::describe(process)?;
        let steps: Arc<[_]> = described
            .iter()
            .map(|plugin| (plugin.kind, plugin.class.name.clone()))
            .collect();
        let built_in: Vec<_> = self.plugins().into_iter().map(|info| info.class).collect();

        for Described {
            kind,
            class,
            keys,
            paths,
        } in described
        {
            // The JVM has Kafka's own classes too, and runs them only within its own pipelines.
            if class.name.starts_with("org.apache.kafka.") && built_in.contains(&class.name) {
                continue;
            }

            let process = process.clone();
            let definition = ConfigDef::remote(keys, &paths);
            match kind {
                PluginKind::Source | PluginKind::Sink => {
                    let kind = if kind == PluginKind::Sink {
                        ConnectorKind::Sink
                    } else {
                        ConnectorKind::Source
                    };
                    let Class { name, version } = class.clone();
                    let connector =
                        RemoteConnector::new(process, class, kind, definition, steps.clone());
                    self.connectors
                        .add(&name, &version, Origin::Installed, Arc::new(connector));
                }
                PluginKind::Transformation => {
                    self.transforms.add_all(
                        [steps::transform(process, class, definition)],
                        Origin::Installed,
                    );
                }
                PluginKind::Predicate => {
                    self.predicates.add_all(
                        [steps::predicate_plugin(process, class, definition)],
                        Origin::Installed,
                    );
                }
                PluginKind::Converter => {
                    self.converters.add_all(
                        [steps::converter(process, class, definition)],
                        Origin::Installed,
                    );
                }
                PluginKind::HeaderConverter => {
                    self.header_converters.add_all(
                        [steps::converter(process, class, definition)],
                        Origin::Installed,
                    );
                }
            }
        }
        Ok(())
    }
}

/// Feeds arbitrary bytes to the decoders of the plugin process's calls, replies and records, for
/// fuzz testing.
pub(crate) fn fuzz(bytes: &[u8]) {
    frame::read::<calls::Call>(bytes).ok();
    frame::read::<calls::Reply>(bytes).ok();
    let decoder = || codec::Decoder::new(bytes::Bytes::copy_from_slice(bytes));
    decoder().source_records().ok();
    decoder().sink_records().ok();
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;
    use crate::{
        Boundary, Header, Record, Schema, SchemaAndValue, SourceOffset, SourceRecord, Value, json,
    };

    fn record(version: i32) -> SourceRecord {
        let price = Schema::decimal(2)
            .optional()
            .with_default(ottla_formats::decimal::parse("-1.50").unwrap());
        let days = Schema::map(Schema::string(), Schema::array(Schema::date()));
        let schema = Schema::structure([("값", price), ("days", days)])
            .with_name("a.B")
            .with_doc("c")
            .with_version(version);
        let value = Value::Struct(vec![
            Value::Null,
            vec![("d".into(), vec![Value::Date(-1)].into())].into(),
        ]);
        let mut record = Record::new("t", SchemaAndValue::new(schema, value))
            .with_key(SchemaAndValue::schemaless(0.5));
        record.headers.push(Header {
            key: "h".to_owned(),
            data: SchemaAndValue::new(Schema::bytes(), vec![0_u8]),
        });

        let offset = SourceOffset::new(json!({ "a": 1 }), json!({ "b": i64::MAX }));
        SourceRecord {
            boundary: Some(Boundary::Abort),
            ..SourceRecord::new(record, offset)
        }
    }

    fn encoded(records: &[SourceRecord]) -> Vec<u8> {
        let mut encoder = codec::Encoder::default();
        encoder.source_records(records).unwrap();
        encoder.body
    }

    #[test]
    fn records_survive_more_schemas_than_a_connection_remembers() {
        let records: Vec<_> = (0..3000).map(|number| record(number / 2)).collect();
        assert!(
            codec::Decoder::new(encoded(&records).into())
                .source_records()
                .unwrap()
                == records
        );
    }

    #[test]
    fn damaged_bodies_cause_no_panic() {
        let mut rng = Rng::from_seed(1);
        let body = encoded(&[record(1), record(1)]);
        for _ in 0..3000 {
            let mut damaged = body.clone();
            damaged[rng.below(body.len() as u64) as usize] = rng.next_u64() as u8;
            fuzz(&damaged);
            fuzz(&body[..rng.below(body.len() as u64) as usize]);
        }
    }

    #[test]
    fn a_frame_of_another_version_says_what_to_do() {
        let error = frame::read::<calls::Reply>(&[2; 20][..]).err().unwrap();
        assert!(error.to_string().contains("speaks version 2"), "{error}");
    }
}
