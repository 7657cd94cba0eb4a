//! `/config` and `/mode`, for a subject, for a context, or for the registry.

use ottla_formats::Compatibility;
use ottla_state_topic::Record;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{Answer, Call, json_response, response_after_commit};
use crate::config::{Config, LEVEL, LEVEL_IN_UPDATE, Members, Mode, SETTABLE};
use crate::error::{Code, Error};
use crate::records::{Key, ModeValue, encode};
use crate::request::Verb;
use crate::subject::{self, GLOBAL_SCOPE};

impl Call<'_> {
    /// Handles a request to get, update or delete the configuration of a subject, a context or the
    /// whole registry.
    pub(super) fn handle_config(self, scope: &str, verb: Verb) -> Result<Answer, Error> {
        let inherited = self.store.effective_config(scope);
        let own = self
            .store
            .configs
            .get(scope)
            .cloned()
            .or_else(|| is_global_scope(scope).then(Members::new));
        let own = own.map(|mut own| {
            own.extend(
                inherited
                    .get(LEVEL)
                    .map(|level| (LEVEL.to_owned(), level.clone())),
            );
            own
        });

        match verb {
            Verb::Get if self.request.flag("defaultToGlobal") => json_response(&inherited),
            Verb::Get => json_response(
                &own.ok_or_else(|| not_set_error(Code::ConfigNotSet, scope, "compatibility"))?,
            ),
            Verb::Put => self.update_config(scope),
            Verb::Delete => {
                let own = own.ok_or_else(|| Error::subject_not_found(scope))?;
                self.refuse_read_only(scope)?;
                response_after_commit(self.store.tombstones([Key::Config(scope.to_owned())]), &own)
            }
        }
    }

    /// Updates the settings, such as the compatibility level, of a subject, a context or the whole
    /// registry. A setting that the request omits is kept, and `null` removes one.
    fn update_config(self, scope: &str) -> Result<Answer, Error> {
        let mut given: Members = self.request.body()?;
        let mut members = self.store.configs.get(scope).cloned().unwrap_or_default();
        // Some clients send back the name that a GET has given them.
        if let Some(level) = given
            .remove(LEVEL_IN_UPDATE)
            .or_else(|| given.remove(LEVEL))
        {
            members.insert(LEVEL.to_owned(), checked_level(&level)?);
        }

        members.extend(
            given
                .into_iter()
                .filter(|(name, _)| SETTABLE.contains(&&**name)),
        );
        members.retain(|_, value| !value.is_null());

        let config = Config::from_members(&members).map_err(|error| {
            Error::new(
                Code::BadRequest,
                format!("Invalid configuration: {error:.300}"),
            )
        })?;
        validate_config(&config)?;
        if !subject::is_valid_scope(scope) {
            return Err(Error::invalid_subject(scope));
        }

        self.refuse_read_only(scope)?;
        let mut stored = members.clone();
        if !scope.is_empty() {
            stored.insert("subject".to_owned(), scope.into());
        }

        let level = members.remove(LEVEL);
        members.extend(level.map(|level| (LEVEL_IN_UPDATE.to_owned(), level)));
        response_after_commit(
            vec![Record::new(
                Key::Config(scope.to_owned()).encode(),
                encode(&stored),
            )],
            &members,
        )
    }

    /// Handles a request to get, update or delete the mode of a subject, a context or the whole
    /// registry.
    pub(super) fn handle_mode(self, scope: &str, verb: Verb) -> Result<Answer, Error> {
        let inherited = self.store.mode_in_scope(scope);
        let own = self
            .store
            .modes
            .get(scope)
            .copied()
            .or(is_global_scope(scope).then_some(inherited));
        if verb != Verb::Get && !self.store.defaults.is_mode_mutable {
            return Err(Error::new(
                Code::NotPermitted,
                "Mode changes are not allowed: mode.mutability is false",
            ));
        }

        match verb {
            Verb::Get if self.request.flag("defaultToGlobal") => {
                json_response(&json!({"mode": inherited}))
            }
            Verb::Get => json_response(
                &json!({"mode": own.ok_or_else(|| not_set_error(Code::ModeNotSet, scope, "mode"))?}),
            ),
            Verb::Put => self.update_mode(scope),
            Verb::Delete => {
                let is_recursive = self.request.flag("recursive");
                if own.is_none() && !is_recursive {
                    return Err(Error::subject_not_found(scope));
                }

                let is_meant = |name: &&String| {
                    *name == scope || is_recursive && subject::is_in_scope(name, scope)
                };
                let keys = self
                    .store
                    .modes
                    .keys()
                    .filter(is_meant)
                    .cloned()
                    .map(Key::Mode);
                response_after_commit(self.store.tombstones(keys), &json!({"mode": own}))
            }
        }
    }

    /// Handles a request to set the mode, such as `READONLY`, of a subject or context. An empty
    /// `scope` means the whole registry, and a null mode removes the setting.
    fn update_mode(self, scope: &str) -> Result<Answer, Error> {
        if !subject::is_valid_scope(scope) {
            return Err(Error::invalid_subject(scope));
        }

        let given = self.request.body::<Members>()?.remove("mode");
        let key = Key::Mode(scope.to_owned());
        if given == Some(Value::Null) {
            return response_after_commit(self.store.tombstones([key]), &json!({}));
        }

        let name = given
            .as_ref()
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_ascii_uppercase();
        let mode = Mode::deserialize(Value::from(name)).map_err(|_| {
            let message =
                "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.";
            Error::new(Code::InvalidMode, message)
        })?;
        let is_begun = mode == Mode::Import && self.store.mode_in_scope(scope) != Mode::Import;
        let mut records = if is_begun && !self.request.flag("force") {
            self.tombstones_for_import(scope)?
        } else {
            Vec::new()
        };

        let value = ModeValue {
            subject: (!scope.is_empty()).then(|| scope.to_owned()),
            mode,
        };
        records.push(Record::new(key.encode(), encode(&value)));
        response_after_commit(records, &json!({"mode": mode}))
    }

    /// Returns tombstones for the soft-deleted schema versions in `scope`, which is a subject, a
    /// context or the whole registry. Switching to `IMPORT` mode requires the scope to be empty, so
    /// this fails if it has live versions.
    fn tombstones_for_import(self, scope: &str) -> Result<Vec<Record>, Error> {
        let subjects = self
            .store
            .subjects
            .iter()
            .filter(|(name, _)| subject::is_in_scope(name, scope));
        for (name, versions) in subjects {
            for version in versions {
                if !version.is_deleted {
                    let message = "Cannot import since found existing subjects: delete them, or add ?force=true";
                    return Err(Error::new(Code::NotPermitted, message));
                }
                self.check_unreferenced(name, version.number, |referrer, _| {
                    !subject::is_in_scope(referrer, scope)
                })?;
            }
        }
        Ok(self.store.tombstones(self.store.deleted_in_scope(scope)))
    }
}

/// Tells whether `scope` names the whole registry rather than a subject or an ordinary context.
/// Registry-wide settings fall back to the defaults in the configuration file.
fn is_global_scope(scope: &str) -> bool {
    scope.is_empty() || scope == GLOBAL_SCOPE
}

/// Builds the error for a subject that has no compatibility or mode setting of its own.
fn not_set_error(code: Code, subject: &str, setting: &str) -> Error {
    Error::new(
        code,
        format!("Subject '{subject}' does not have subject-level {setting} configured"),
    )
}

/// Validates a compatibility level and returns its canonical name. A null is passed through.
fn checked_level(level: &Value) -> Result<Value, Error> {
    match level.as_str().map(str::parse::<Compatibility>) {
        Some(Ok(level)) => Ok(level.name().into()),
        None if level.is_null() => Ok(Value::Null),
        _ => Err(Error::new(
            Code::InvalidCompatibility,
            "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, \
             forward_transitive, and full_transitive",
        )),
    }
}

/// Validates a configuration's compatibility policy, alias and rule sets.
fn validate_config(config: &Config) -> Result<(), Error> {
    if config.policy().is_none() {
        let message = "Invalid compatibility policy. Valid values are STRICT and LENIENT";
        return Err(Error::new(Code::InvalidCompatibility, message));
    } else if let Some(alias) = config
        .alias
        .as_ref()
        .filter(|alias| !alias.is_empty() && !subject::is_valid(alias))
    {
        return Err(Error::invalid_subject(alias));
    }

    config
        .default_rule_set
        .iter()
        .chain(&config.override_rule_set)
        .try_for_each(|rules| rules.validate())
}
