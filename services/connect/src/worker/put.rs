//! New and changed connectors, and the validation that comes before them.

use std::sync::Arc;

use ottla_connect_api::host::{self, Command, Event, Start};
use ottla_connect_api::{Error, Properties, Validation};

use super::Worker;
use super::requests::{PendingRequest, ResponseCondition, Step, StepOutcome};
use crate::io::Id;
use crate::passwords::{HIDDEN, PasswordKeys, Secrets};
use crate::rest::{ConfigWriteKind, Operation, Patch, Response, RestError};
use crate::stores::config::{self, RestartOptions, TargetState};

/// A connector's submitted configuration, held while it is being validated and before it is stored.
#[derive(Clone)]
pub(super) struct CandidateConfig {
    /// The configuration as it will be stored, with its placeholders.
    config: Properties,
    expanded: Properties,
    /// The connector's stored configuration when the validation began.
    base: Option<Arc<Properties>>,
    /// The keys that were given as null, which only a patch may do.
    nulls: Vec<String>,
}

impl Worker {
    /// Restores the stored secrets where the caller sent back redacted values. Returns whether it
    /// changed any.
    pub(super) fn restore_secrets(&self, name: &str, given: &mut Patch) -> bool {
        let stored = self
            .stores
            .state
            .config
            .connectors
            .get(name)
            .map(|stored| &*stored.config);
        let mut has_changed = false;

        for (key, value) in given
            .iter_mut()
            .filter_map(|(key, value)| Some((key, value.as_mut()?)))
        {
            if !self.settings.hides_passwords || !value.contains(HIDDEN) {
                continue;
            }
            let Some(stored) = stored else {
                continue;
            };
            let passwords = PasswordKeys::for_connector(&self.catalogue, stored);
            if let Some(secret) = stored
                .get(key)
                .filter(|secret| passwords.hide(key, secret) == *value)
            {
                value.clone_from(secret);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Returns the stored configuration of the connector that `given` names.
    fn base_of(&self, given: &Patch) -> Option<&Arc<Properties>> {
        let connectors = &self.stores.state.config.connectors;
        Some(&connectors.get(name_in(given))?.config)
    }

    /// Builds the configuration that `given` asks for, with the stored values of redacted secrets.
    /// With `is_patch`, `given` is merged into the stored configuration, and a null value removes
    /// its key. Otherwise the keys with null values are returned too.
    pub(super) fn merge(
        &self,
        given: &Patch,
        is_patch: bool,
    ) -> Result<(Properties, Vec<String>), RestError> {
        let name = name_in(given);
        let mut config = match self.base_of(given) {
            Some(base) if is_patch => Properties::clone(base),
            None if is_patch => return Err(RestError::no_connector(name)),
            _ => Properties::new(),
        };

        let mut given = given.clone();
        let mut nulls = Vec::new();
        self.restore_secrets(name, &mut given);
        for (key, value) in given {
            match value {
                Some(value) => {
                    config.insert(key, value);
                }
                None if is_patch => {
                    config.remove(&key);
                }
                None => nulls.push(key),
            }
        }
        Ok((config, nulls))
    }

    /// Starts validating the configuration that [`Worker::merge`] builds.
    pub(super) fn begin_validation(
        &mut self,
        id: Id,
        pending: &PendingRequest,
        given: &Patch,
        is_patch: bool,
    ) -> Result<StepOutcome, RestError> {
        let base = self.base_of(given).cloned();
        let (config, nulls) = self.merge(given, is_patch)?;
        let expanded = self.expander().connector(&config, pending.request.author());
        let expanded = expanded.map_err(|error| {
            invalid_config_error([(error.key.as_deref().unwrap_or_default(), &*error.message)])
        })?;
        self.catalogue
            .connector(&expanded)
            .map_err(|error| RestError::new(400, error.message))?;
        self.io.send_command(
            id,
            Command::Start(Start {
                config: expanded.clone(),
                offsets: Vec::new(),
                job: host::Job::Validate,
            }),
        );

        Ok(StepOutcome::Step(Step::Validating(CandidateConfig {
            config,
            expanded,
            base,
            nulls,
        })))
    }

    /// Checks whether the plugin has finished validating a connector's configuration, and returns
    /// the request's next step. A request only to validate is answered with the result. Any other
    /// request fails if the configuration is invalid, or else goes on to store it.
    pub(super) fn poll_validation(
        &mut self,
        id: Id,
        operation: &Operation,
        candidate: &CandidateConfig,
    ) -> Result<StepOutcome, RestError> {
        let secrets =
            || Secrets::for_connector(&self.catalogue, &candidate.config, &candidate.expanded);
        for event in self.io.take_events(id) {
            let mut validation = match event {
                Event::Validated(validation) => validation,
                Event::Failed(error) => {
                    let status = if error.is_permanent() { 400 } else { 500 };
                    return Err(RestError::new(status, secrets().redact(&error.to_string())));
                }
                _ => continue,
            };
            self.complete_validation(&mut validation, candidate, &secrets());
            return match operation {
                Operation::Validate(_) => {
                    Ok(StepOutcome::Respond(Response::json(200, &validation)))
                }
                _ if validation.error_count > 0 => Err(invalid_config_error(validation.errors())),
                _ => Ok(StepOutcome::Step(Step::Valid(candidate.clone()))),
            };
        }
        Ok(StepOutcome::Wait)
    }

    /// Completes the result of validating a connector's configuration. Adds the errors that the
    /// Connect worker's own checks find, and redacts the secrets in the result's values and
    /// messages.
    fn complete_validation(
        &self,
        validation: &mut Validation,
        CandidateConfig {
            config,
            expanded,
            nulls,
            ..
        }: &CandidateConfig,
        secrets: &Secrets,
    ) {
        let passwords = PasswordKeys::for_connector(&self.catalogue, expanded);
        let is_null = |key| {
            Error::setting(
                key,
                "Null value can not be supplied as the configuration value.",
            )
        };
        let lost = config
            .iter()
            .filter(|(key, value)| value.contains(HIDDEN) && passwords.is_secret(key, value));
        let is_lost = |(key, _)| {
            Error::setting(
                key,
                format!(
                    "{HIDDEN} keeps a stored secret only in a value that is otherwise unchanged."
                ),
            )
        };

        for error in self
            .check_connector(expanded)
            .into_iter()
            .chain(nulls.iter().map(is_null))
            .chain(lost.map(is_lost))
        {
            let key = error.key.unwrap_or_default();
            if !validation.errors().any(|(known, _)| known == key) {
                validation.add_error(&key, error.message);
            }
        }

        for value in validation.configs.iter_mut().map(|info| &mut info.value) {
            for error in &mut value.errors {
                *error = secrets.redact(error);
            }
            let placeholder = config
                .get(&value.name)
                .filter(|given| expanded.get(&value.name) != Some(*given));
            value.value = placeholder
                .or(value.value.as_ref())
                .map(|shown| passwords.hide(&value.name, shown));
        }
    }

    /// Writes a connector's validated configuration to the config store. Call it only on the leader
    /// worker, once that is ready to write to the store.
    pub(super) fn put(
        &mut self,
        pending: &PendingRequest,
        name: &str,
        kind: ConfigWriteKind,
        candidate: &CandidateConfig,
    ) -> Result<StepOutcome, RestError> {
        let stored = self
            .stores
            .state
            .config
            .connectors
            .get(name)
            .map(|stored| &stored.config);
        let entries = match (kind, stored) {
            (ConfigWriteKind::Create(_), Some(_)) => {
                return Err(RestError::new(
                    409,
                    format!("Connector {name} already exists"),
                ));
            }
            _ if stored != candidate.base.as_ref() => return Ok(StepOutcome::Step(Step::Begin)),
            (_, Some(stored)) if **stored == candidate.config && pending.is_declared() => {
                Vec::new()
            }
            // Restart instead of rewriting: after compaction, a new record would follow its tasks'
            // commit record and invalidate it.
            (_, Some(stored)) if **stored == candidate.config => {
                vec![config::restart_entry(
                    name,
                    RestartOptions {
                        include_tasks: false,
                        only_failed: false,
                    },
                )]
            }
            (ConfigWriteKind::Create(Some(state)), None) => {
                vec![
                    config::target_state_entry(name, state),
                    config::connector_entry(name, &candidate.config),
                ]
            }
            // Reset the target state that a half-finished creation has left behind.
            (_, None) if self.stores.state.config.target_state(name) != TargetState::Started => {
                vec![
                    config::target_state_entry(name, TargetState::Started),
                    config::connector_entry(name, &candidate.config),
                ]
            }
            _ => vec![config::connector_entry(name, &candidate.config)],
        };

        let ending = ResponseCondition::Put {
            name: name.to_owned(),
            is_new: stored.is_none(),
            give_up: None,
        };
        self.write_config(entries, ending)
    }
}

/// Returns the connector's name in a request's settings.
fn name_in(given: &Patch) -> &str {
    let name = given.get("name").and_then(Option::as_deref);
    name.unwrap_or_default()
}

/// The last line of Java's validation error. It is omitted for a connector's file, since the worker
/// then exits.
pub(super) const VALIDATION_HINT: &str = "\nYou can also find the above list of errors at the endpoint \
    `/connector-plugins/{connectorType}/config/validate`";

/// Builds the 400 error that lists a configuration's problems, from pairs of key and message.
fn invalid_config_error<'a>(errors: impl IntoIterator<Item = (&'a str, &'a str)>) -> RestError {
    let line = |(key, error): (&str, &str)| {
        if error.contains(key) {
            format!("\n{error}")
        } else {
            format!("\n{key}: {error}")
        }
    };
    let lines: Vec<String> = errors.into_iter().map(line).collect();
    RestError::new(
        400,
        format!(
            "Connector configuration is invalid and contains the following {} error(s):{}{VALIDATION_HINT}",
            lines.len(),
            lines.concat()
        ),
    )
}
