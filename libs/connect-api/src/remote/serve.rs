//! The plugin process's side of the protocol, for connectors written in Rust.

use std::io::{self, Read};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};
use std::sync::{Arc, mpsc};
use std::time::Instant;
use std::{env, fs, thread};

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_base::tree::IntoTree as _;
use ottla_process::panics::contain;
use serde::Serialize;

use super::calls::{Call, Class, Described, PluginKind, Reply, Report};
use super::codec::{Decoder, Encoder};
use super::frame;
use super::process::SOCKET_VARIABLE;
use crate::context::Request;
use crate::{
    Config, Connector, ConnectorKind, Context, Environment, Error, ErrorKind, Properties, Result,
    Task,
};

/// The usage text. A worker recognizes a plugin by finding its first words in the executable.
const USAGE: &str = "This program is a plugin of Ottla's Connect. Put it into a folder of the worker's plugin.path.";

/// Runs these connectors for the worker that started the program, and exits with that worker. Call
/// it from a plugin's `main`.
///
/// Started by hand, the program lists its classes. If it dies, the worker restarts it, and its
/// tasks resume from their saved offsets.
pub fn serve(connectors: &[&dyn Connector]) -> ExitCode {
    let Some(path) = env::var_os(SOCKET_VARIABLE).map(PathBuf::from) else {
        eprintln!("{USAGE}");
        for connector in connectors {
            println!("{} {}", connector.class(), connector.version());
        }
        return ExitCode::FAILURE;
    };

    let listener = match UnixListener::bind(&path) {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("Cannot listen on {}: {error}", path.display());
            return ExitCode::FAILURE;
        }
    };
    thread::spawn(move || exit_with_worker(&path));
    thread::scope(|scope| {
        while let Ok((socket, _)) = listener.accept() {
            scope.spawn(move || run_session(connectors, &socket));
        }
        eprintln!("Cannot accept the worker's connections.");
        process::exit(1)
    })
}

/// Waits until the worker closes standard input, then removes the socket and exits the process.
fn exit_with_worker(socket: &Path) {
    io::stdin().read_exact(&mut [0]).ok();
    fs::remove_file(socket).ok();
    socket.parent().map(fs::remove_dir);
    process::exit(0);
}

/// Answers the worker's calls on one connection. A second thread reads the socket, so that a
/// blocked call can notice when the worker closes it.
fn run_session(connectors: &[&dyn Connector], socket: &UnixStream) -> io::Result<()> {
    // Close the socket even on a panic, which the worker then sees as this one task's failure.
    let _closer = ShutdownGuard(socket);
    let mut session = match frame::read(socket) {
        Ok((
            Call::Begin {
                class,
                connector,
                task,
                offsets,
                worker,
                ..
            },
            _,
        )) => {
            let context = Context::new(Environment::native(worker), &connector, task, &offsets);
            let found = connectors
                .iter()
                .find(|connector| connector.class() == class.name);
            let Some(&connector) = found else {
                let error = Error::setting(
                    "connector.class",
                    format!("The plugin no longer has {}.", class.name),
                );
                return frame::write(
                    socket,
                    &Reply {
                        error: Some(error),
                        ..Reply::default()
                    },
                    &[],
                );
            };

            frame::write(socket, &Reply::default(), &[])?;
            Session {
                connector,
                context,
                state: State::Begun,
                encoder: Encoder::default(),
                decoder: Decoder::default(),
            }
        }
        // Reply even to an unreadable frame, so that a worker of another version learns ours.
        _ => {
            return frame::write(
                socket,
                &Reply {
                    result: json(describe(connectors)),
                    ..Reply::default()
                },
                &[],
            );
        }
    };

    let (sender, calls) = mpsc::sync_channel(1);
    let context = session.context.clone();
    let reader = socket.try_clone()?;
    thread::spawn(move || {
        while frame::read(&reader).is_ok_and(|call| sender.send(call).is_ok()) {}
        context.set_stopping();
    });
    calls.iter().try_for_each(|(call, body)| {
        session.decoder.body = body;
        let reply = session.reply(call);
        frame::write(socket, &reply, &std::mem::take(&mut session.encoder.body))
    })
}

/// A guard that shuts the socket down when dropped.
struct ShutdownGuard<'a>(&'a UnixStream);

impl Drop for ShutdownGuard<'_> {
    fn drop(&mut self) {
        self.0.shutdown(Shutdown::Both).ok();
    }
}

/// Lists each connector's kind, class, version and configuration keys, to be reported to the
/// worker.
fn describe(connectors: &[&dyn Connector]) -> Vec<Described> {
    let describe = |connector: &&dyn Connector| {
        let keys = connector.definition().keys().to_vec();
        Described {
            kind: if connector.kind() == ConnectorKind::Source {
                PluginKind::Source
            } else {
                PluginKind::Sink
            },
            class: Class {
                name: connector.class().to_owned(),
                version: connector.version().to_owned(),
            },
            paths: keys
                .iter()
                .filter(|key| key.is_path)
                .map(|key| key.name.clone())
                .collect(),
            keys,
        }
    };
    connectors.iter().map(describe).collect()
}

/// Converts a call's result to JSON, or to null if it cannot be serialised.
fn json(result: impl Serialize) -> serde_json::Value {
    serde_json::to_value(result).unwrap_or_default()
}

/// The plugin process's end of one connection from the worker.
struct Session<'a> {
    connector: &'a dyn Connector,
    context: Context,
    state: State,
    encoder: Encoder,
    decoder: Decoder,
}

/// The state of a session in the plugin process: nothing started, a running connector, or a running
/// task.
enum State {
    Begun,
    Connector {
        started: Option<Arc<dyn Connector>>,
        config: Config,
        last: Option<(Instant, Vec<Properties>)>,
    },
    Task(Task),
}

impl Session<'_> {
    /// Executes a call from the Connect worker, turning a panic into an error. Returns the reply,
    /// which also carries any requests that the plugin has queued for the worker.
    fn reply(&mut self, call: Call) -> Reply {
        let handled = contain(|| self.handle(call)).unwrap_or_else(|panic| {
            // Without its task the session can confirm no further offset.
            self.state = State::Begun;
            Err(Error::failed(format!("The plugin has panicked: {panic}")))
        });
        let mut reply = match handled {
            Ok(result) => Reply {
                result,
                ..Reply::default()
            },
            Err(error) => {
                self.decoder = Decoder::default();
                Reply {
                    error: Some(error),
                    ..Reply::default()
                }
            }
        };

        for request in self.context.take_requests() {
            let Request::Report(record, failure) = request else {
                reply.requests.push(request);
                continue;
            };
            let consumed = Some(BASE64_STANDARD.encode(Encoder::consumed_record(&record)));
            reply.reports.push(Report {
                partition: record.partition.clone(),
                offset: record.offset,
                consumed,
                copy: None,
                failure,
            });
        }
        reply
    }

    /// Executes one call from the Connect worker on the connector or task in this plugin process,
    /// and returns the result as JSON.
    fn handle(&mut self, call: Call) -> Result<serde_json::Value> {
        let Self {
            connector,
            context,
            state,
            encoder,
            decoder,
        } = self;
        let parse = |config| connector.definition().parse(&config);

        match (call, &mut *state) {
            (Call::Validate { config }, _) => connector.validate_keys(&config, context).map(json),
            (Call::SupportsExactlyOnce { config }, _) => {
                Ok(json(connector.supports_exactly_once(&parse(config)?)))
            }
            (Call::DefinesTransactions { config }, _) => {
                Ok(json(connector.defines_transactions(&parse(config)?)))
            }
            (Call::AlterOffsets { config, offsets }, _) => connector
                .alter_offsets(&parse(config)?, &offsets, context)
                .map(json),
            (Call::StartConnector { config }, State::Begun) => {
                let config = parse(config)?;
                *state = State::Connector {
                    started: connector.start(&config, context)?,
                    config,
                    last: None,
                };
                Ok(json(()))
            }
            (
                Call::TaskConfigs { tasks_max, offsets },
                State::Connector {
                    started,
                    config,
                    last,
                },
            ) => {
                context.store(&offsets);
                let connector = started.as_deref().unwrap_or(*connector);
                let interval = connector.reconfiguration_interval(config);
                if last.as_ref().is_none_or(|(asked, _)| {
                    interval.is_some_and(|interval| asked.elapsed() >= interval)
                }) {
                    *last = Some((
                        Instant::now(),
                        connector.task_configs(config, tasks_max, context)?,
                    ));
                }
                Ok(json(last.as_ref().map(|(_, configs)| configs)))
            }
            (Call::StartTask { config, common, .. }, State::Begun) => {
                context.set_tolerates_errors(
                    common
                        .get("errors.tolerance")
                        .is_some_and(|value| value == "all"),
                );
                *state = State::Task(connector.start_task(&parse(config)?, context)?);
                Ok(json(()))
            }
            (Call::Poll, State::Task(Task::Source(task))) => {
                encoder.source_records(&task.poll()?)?;
                Ok(json(
                    u64::try_from(task.idle().as_millis()).unwrap_or(u64::MAX),
                ))
            }
            (Call::Acknowledged, State::Task(Task::Source(task))) => {
                task.acknowledged(&decoder.written()?).map(json)
            }
            (Call::Committed { offsets }, State::Task(Task::Source(task))) => {
                context.store(&offsets);
                task.committed(&offsets).map(json)
            }
            (Call::Open { partitions }, State::Task(Task::Sink(task))) => {
                task.open(&partitions).map(json)
            }
            (Call::Put, State::Task(Task::Sink(task))) => {
                task.put(&decoder.sink_records()?).map(json)
            }
            (Call::PreCommit { offsets }, State::Task(Task::Sink(task))) => Ok(json(
                Vec::from_iter(task.pre_commit(&offsets.into_iter().into_map())?),
            )),
            (Call::Close { partitions }, State::Task(Task::Sink(task))) => {
                task.close(&partitions).map(json)
            }
            _ => Err(Error::new(
                ErrorKind::Setting,
                "The connector's task is not of the connector's kind.",
            )),
        }
    }
}
