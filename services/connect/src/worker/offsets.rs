//! Reading, altering and resetting a connector's offsets (KIP-875).

use ottla_connect_api::host::{self, Command, Event, Start};
use ottla_connect_api::{ConnectorKind, Properties, SourceOffset};
use serde_json::json;

use super::Worker;
use super::requests::{Step, StepOutcome};
use super::sink_offsets::{self, SinkOffsets};
use crate::io::Id;
use crate::passwords::Secrets;
use crate::rest::{OffsetsChange, Operation, Response, RestError, views};
use crate::source_offsets::SourceOffsets;
use crate::stores::config::TargetState;

/// A request in progress to read, alter or reset a connector's offsets.
#[derive(Clone)]
pub(super) struct OffsetsCall {
    connector: String,
    config: Properties,
    change: OffsetsChange,
    side: OffsetsBackend,
    step: OffsetsStep,
}

/// The client that reads and changes one connector's offsets, with a variant each for source and
/// sink connectors.
#[derive(Clone)]
enum OffsetsBackend {
    Source(SourceOffsets),
    Sink(SinkOffsets),
}

/// The progress of a request about a connector's offsets: fencing its tasks, reading, checking with
/// the connector, or writing.
#[derive(Clone)]
enum OffsetsStep {
    /// Fences zombie tasks, so that one that missed the stop cannot overwrite the offsets.
    Fencing,
    Reading,
    /// Asks the connector whether it accepts these offsets.
    Checking(Vec<SourceOffset>),
    Writing {
        is_checked: bool,
    },
}

impl Worker {
    /// Starts handling a REST request to read, alter or reset the offsets of the connector `name`.
    /// Altering and resetting require the connector to be stopped.
    pub(super) fn begin_offsets_request(
        &mut self,
        id: Id,
        name: &str,
        change: &OffsetsChange,
    ) -> Result<StepOutcome, RestError> {
        let config = self.expand_stored(&self.connector(name)?.config)?;
        let is_change = *change != OffsetsChange::None;
        if is_change {
            self.check_stopped(name)?;
            // The tasks save their last offsets when they stop.
            if !self.is_settled_leader() || self.runs_removed_jobs(name) {
                return Ok(StepOutcome::Wait);
            }
        }

        let mut change = change.clone();
        let mut step = OffsetsStep::Reading;
        let connector = self.catalogue.connector(&config)?;
        let is_exactly_once = self.exactly_once().applies_to(&**connector, &config);
        let side = match connector.kind() {
            ConnectorKind::Sink => {
                if let OffsetsChange::Alter(offsets) = &mut change {
                    *offsets = sink_offsets::normalize_offsets(offsets)?;
                }
                OffsetsBackend::Sink(SinkOffsets::new(
                    &mut self.io,
                    id,
                    &self.settings,
                    name,
                    &config,
                )?)
            }
            ConnectorKind::Source => {
                if is_change && is_exactly_once && self.group.is_some() {
                    self.internal.push((id, Operation::Fence(name.to_owned())));
                    step = OffsetsStep::Fencing;
                }
                OffsetsBackend::Source(SourceOffsets::new(
                    &mut self.io,
                    id,
                    &self.settings,
                    &self.stores,
                    name,
                    &config,
                    is_exactly_once,
                )?)
            }
        };

        Ok(StepOutcome::Step(Step::Offsets(Box::new(OffsetsCall {
            connector: name.to_owned(),
            config,
            change,
            side,
            step,
        }))))
    }

    /// Fails with 400 unless the connector is stopped and has no tasks, as changing its offsets
    /// requires.
    fn check_stopped(&self, name: &str) -> Result<(), RestError> {
        if self.connector(name)?.tasks.is_empty()
            && self.stores.state.config.target_state(name) == TargetState::Stopped
        {
            return Ok(());
        }
        let sentence = format!(
            "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the \
             specified connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint"
        );
        Err(RestError::new(400, sentence))
    }

    /// Advances a request to read, alter or reset offsets by one step.
    pub(super) fn advance_offsets(
        &mut self,
        id: Id,
        call: &mut OffsetsCall,
    ) -> Result<StepOutcome, RestError> {
        let next = match (&call.step, &mut call.side) {
            (OffsetsStep::Fencing, _) => {
                match self
                    .io
                    .take_response(id)
                    .and_then(Result::ok)
                    .map(|answer| answer.refusal())
                {
                    Some(Some(why)) => return Err(RestError::new(500, why)),
                    answer => answer.map(|_| OffsetsStep::Reading),
                }
            }
            (OffsetsStep::Reading, _) => match self.read_offsets(call)? {
                Some(mut offsets) if call.change == OffsetsChange::None => {
                    // Hide fields that would be stale if the caller edits the offset and sends it
                    // back.
                    for offset in offsets.iter_mut().filter_map(|entry| entry.offset.as_mut()) {
                        offset.retain(|field, _| {
                            !["ottla_fingerprint_v1", "ottla_topic_ids_v1"].contains(&&**field)
                        });
                    }
                    return Ok(StepOutcome::Respond(Response::json(
                        200,
                        &views::Offsets { offsets },
                    )));
                }
                Some(offsets) => {
                    let job = host::Job::AlterOffsets(offsets.clone());
                    self.io.send_command(
                        id,
                        Command::Start(Start {
                            config: call.config.clone(),
                            offsets: Vec::new(),
                            job,
                        }),
                    );
                    Some(OffsetsStep::Checking(offsets))
                }
                None => None,
            },
            (OffsetsStep::Checking(offsets), side) => match self.io.take_events(id).pop() {
                Some(Event::OffsetsChecked(is_checked)) => {
                    self.check_stopped(&call.connector)?;
                    match side {
                        OffsetsBackend::Source(source) => {
                            source.save(&mut self.io, &mut self.stores, offsets)?;
                        }
                        OffsetsBackend::Sink(sink) => {
                            sink.save(offsets, call.change == OffsetsChange::Reset);
                        }
                    }
                    Some(OffsetsStep::Writing { is_checked })
                }
                Some(Event::Failed(error)) => {
                    let secrets = Secrets::for_connector(
                        &self.catalogue,
                        &self.connector(&call.connector)?.config,
                        &call.config,
                    );
                    return Err(RestError::new(500, secrets.redact(&error.to_string())));
                }
                _ => None,
            },
            (OffsetsStep::Writing { is_checked }, side) => {
                let is_saved = match side {
                    OffsetsBackend::Source(source) => {
                        source.poll_save(&mut self.io, &self.stores)?
                    }
                    OffsetsBackend::Sink(sink) => sink.poll_save(&mut self.io)?,
                };
                return Ok(if is_saved {
                    StepOutcome::Respond(success_response(&call.change, *is_checked))
                } else {
                    StepOutcome::Wait
                });
            }
        };

        if let Some(next) = next {
            call.step = next;
            self.io.wake();
        }
        Ok(StepOutcome::Wait)
    }

    /// Polls for the connector offsets that a REST request returns or writes. A read gets the
    /// stored offsets, an alteration the offsets it supplied, and a reset a tombstone for each
    /// stored offset. Returns `None` until the stored offsets have been read.
    fn read_offsets(
        &mut self,
        call: &mut OffsetsCall,
    ) -> Result<Option<Vec<SourceOffset>>, RestError> {
        let stored = match &mut call.side {
            OffsetsBackend::Source(source) => match source.read(&mut self.io, &mut self.stores)? {
                false => None,
                true if call.change == OffsetsChange::None => Some(source.list()?),
                true => Some(source.reset()),
            },
            OffsetsBackend::Sink(sink) => sink.read(&mut self.io)?,
        };
        Ok(stored.map(|stored| match &call.change {
            OffsetsChange::None => stored,
            OffsetsChange::Alter(offsets) => offsets.clone(),
            OffsetsChange::Reset => stored
                .into_iter()
                .map(|stored| SourceOffset {
                    offset: None,
                    ..stored
                })
                .collect(),
        }))
    }
}

/// Builds the response to a completed change of offsets. `is_checked` says that the connector
/// itself has checked the change. If not, the message warns that offsets kept in an external system
/// must be changed by hand.
fn success_response(change: &OffsetsChange, is_checked: bool) -> Response {
    let done = if *change == OffsetsChange::Reset {
        "reset"
    } else {
        "altered"
    };
    let message = if is_checked {
        format!("The offsets for this connector have been {done} successfully")
    } else {
        format!(
            "The Connect framework-managed offsets for this connector have been {done} successfully. However, if this \
             connector manages offsets externally, they will need to be manually {done} in the system that the \
             connector uses."
        )
    };
    Response::json(200, &json!({ "message": message }))
}
