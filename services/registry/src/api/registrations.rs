//! The routes that take a schema: registering it, looking it up, and testing its compatibility.

use std::sync::{Arc, OnceLock};

use ottla_formats::wire::Guid;
use ottla_formats::{Compatibility, Format, ParsedSchema, Reference};
use ottla_state_topic::Record;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Answer, Call, Shown, json_response, reserved_fields, response_after_commit};
use crate::config::{Config, Mode};
use crate::content::{Content, Metadata, digest, or_default};
use crate::error::{Code, Error};
use crate::parser::{Parser, missing_reference_error};
use crate::records::{Key, TENANT, encode};
use crate::request::VersionId;
use crate::rules::RuleSet;
use crate::store::Version;
use crate::subject::{self, DEFAULT_CONTEXT};

/// The JSON body of a registry request that submits a schema, for example to register it or to test
/// its compatibility.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Submitted {
    /// The schema's text. Any JSON is accepted here, so that an unquoted schema gets a helpful
    /// error.
    schema: Value,
    schema_type: Option<String>,
    #[serde(deserialize_with = "or_default")]
    pub(super) references: Vec<Reference>,
    metadata: Option<Box<Metadata>>,
    rule_set: Option<Box<RuleSet>>,
    id: Option<i32>,
    /// The requested version. With 0 the registry chooses. With -1 it does too, and a schema that
    /// equals an older version gets a new one.
    #[serde(deserialize_with = "or_default")]
    version: i32,
    #[serde(deserialize_with = "or_default")]
    schema_tags_to_add: Vec<Value>,
    #[serde(deserialize_with = "or_default")]
    schema_tags_to_remove: Vec<Value>,
}

/// A submitted schema in the form in which it would be stored.
struct Candidate {
    content: Content,
    /// The parse result. An unparsable text can still be looked up, if another registry has stored
    /// it.
    parsed: Result<ParsedSchema, Error>,
    /// Whether schemas with the same normalized form count as this schema.
    is_normalized: bool,
}

impl Submitted {
    /// Returns the schema id that the request asks for; `None` if it is absent or negative.
    pub(super) fn id(&self) -> Option<i32> {
        self.id.filter(|id| *id >= 0)
    }

    /// Builds the schema content to store for this registration request. If the request has no
    /// schema text, the schema of `previous` is reused, so that only the metadata or rules change.
    fn content(&self, previous: Option<&Version>) -> Result<Content, Error> {
        if !self.schema_tags_to_add.is_empty() || !self.schema_tags_to_remove.is_empty() {
            return Err(Error::not_built(
                "tags in schemas (schemaTagsToAdd, schemaTagsToRemove)",
            ));
        }

        self.rule_set
            .as_deref()
            .map(RuleSet::validate)
            .transpose()?;
        let metadata = self.metadata.clone();
        let rule_set = self.rule_set.clone();
        let text = match &self.schema {
            Value::Null => "",
            Value::String(text) => text.trim_start_matches('\u{feff}'),
            _ => {
                let advice =
                    "\"schema\" is a string that holds the schema's text, with its quotes escaped";
                return Err(Error::invalid_schema(advice));
            }
        };

        if text.trim().is_empty() {
            let previous = if metadata.is_some() || rule_set.is_some() || self.version != 0 {
                previous
            } else {
                None
            };
            let previous =
                previous.ok_or_else(|| Error::new(Code::InvalidSchema, "Empty schema"))?;
            return Ok(Content {
                metadata,
                rule_set,
                forms: OnceLock::new(),
                ..(*previous.content).clone()
            });
        }

        let format = match self.schema_type.as_deref().filter(|name| !name.is_empty()) {
            None => Format::Avro,
            Some(name) => name.parse().map_err(|_| {
                Error::new(
                    Code::InvalidSchema,
                    format!("Invalid schema type {name:.40}: AVRO, JSON or PROTOBUF"),
                )
            })?,
        };
        let references = self.references.clone();
        Ok(Content {
            format,
            text: text.into(),
            references,
            metadata,
            rule_set,
            forms: OnceLock::new(),
        })
    }
}

impl<'a> Call<'a> {
    /// Handles a request to register a schema under `subject`. A schema that is already registered
    /// there gets no new version.
    pub(super) fn register(self, subject: &str) -> Result<Answer, Error> {
        if !subject::is_valid(subject) {
            return Err(Error::invalid_subject(subject));
        }

        let submitted: Submitted = self.request.body()?;
        let config = self.store.config_in_scope(subject);
        let mode = self.store.mode_in_scope(subject);
        let previous = self.store.latest(subject);
        let is_import = mode == Mode::Import;
        let content = submitted.content(previous)?;

        // Producers register their schema at every start, also in a registry that is read only.
        let mut candidate = self.parse_candidate(subject, &config, content, false)?;
        let has_own_contract =
            config.override_metadata.is_none() && config.override_rule_set.is_none();
        let known = if has_own_contract || is_import {
            self.find_registered(subject, &submitted, &candidate)
        } else {
            None
        };
        if let Some(known) = known {
            return self.registration_response(Vec::new(), subject, known);
        }

        if !is_import {
            inherit_metadata_and_rules(&mut candidate.content, &config, previous);
            if let Some(known) = self.find_registered(subject, &submitted, &candidate) {
                return self.registration_response(Vec::new(), subject, known);
            }
        }

        candidate.parsed.clone()?;
        self.check_mode(subject, mode, &submitted)?;
        let number = self.new_version(subject, &submitted, is_import)?;
        if !is_import {
            self.check_new(subject, &config, &submitted.content(previous)?)?;
            let metadata = &mut candidate.content.metadata;
            if submitted.version != 0
                || metadata
                    .as_ref()
                    .is_some_and(|metadata| metadata.has_version())
            {
                metadata.get_or_insert_default().set_version(number);
            }
        }

        if !is_import && !self.request.flag("force") {
            let earlier = self
                .store
                .versions(subject)
                .iter()
                .filter(|version| !version.is_deleted);
            let messages =
                self.incompatibilities(subject, &config, &candidate, earlier.collect())?;

            if !messages.is_empty() {
                let message = format!(
                    "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", \
                     details: [{}]",
                    messages.join(", ")
                );
                return Err(Error::new(Code::Incompatible, message));
            }
        }
        self.add_version(subject, number, submitted.id(), candidate.content)
    }

    /// Responds with the subject's version that matches the submitted schema.
    pub(super) fn look_up(self, subject: &str) -> Result<Answer, Error> {
        let submitted = self.request.body::<Submitted>()?;
        let with_deleted = self.request.flag("deleted");
        for name in self.subjects_in_all_contexts(subject) {
            let config = self.store.config_in_scope(name);
            let mut candidate =
                match self.parse_candidate(name, &config, submitted.content(None)?, false) {
                    Err(error) if name == subject => return Err(error),
                    Err(_) => continue,
                    Ok(candidate) => Candidate {
                        is_normalized: true,
                        ..candidate
                    },
                };
            let versions = || {
                self.store
                    .versions(name)
                    .iter()
                    .filter(|version| with_deleted || !version.is_deleted)
            };

            let found = self
                .find_matching(name, &candidate, versions())
                .or_else(|| {
                    inherit_metadata_and_rules(
                        &mut candidate.content,
                        &config,
                        self.store.latest(name),
                    );
                    self.find_matching(name, &candidate, versions())
                });
            if let Some(version) = found {
                return json_response(&self.version_body(name, version)?);
            } else if name == subject {
                candidate.parsed?;
            }
        }

        Err(self.not_found_error(
            subject,
            with_deleted,
            Code::SchemaNotFound,
            "Schema not found".into(),
        ))
    }

    /// Handles a request to check a schema's compatibility without registering it. The schema is
    /// checked against `version`, or for `None` against the subject's versions that are not
    /// deleted.
    pub(super) fn test_compatibility(
        self,
        subject: &str,
        version: Option<VersionId>,
    ) -> Result<Answer, Error> {
        let earlier = match version {
            None => self
                .store
                .versions(subject)
                .iter()
                .filter(|version| !version.is_deleted)
                .collect(),
            Some(VersionId::Latest) => Vec::from_iter(self.store.latest(subject)),
            Some(id) => {
                let missing = || {
                    Error::new(
                        Code::VersionNotFound,
                        format!("Version {} not found.", id.number()),
                    )
                };
                vec![self.version(subject, id, false).ok_or_else(missing)?]
            }
        };

        let config = self.store.config_in_scope(subject);
        let is_verbose = self.request.flag("verbose");
        let content = self.request.body::<Submitted>()?.content(None);
        let is_checked = config.validate_new_schemas != Some(false);
        let candidate =
            content.and_then(|content| self.parse_candidate(subject, &config, content, is_checked));
        let messages =
            match candidate.and_then(|candidate| candidate.parsed.clone().map(|_| candidate)) {
                Ok(mut candidate) => {
                    // A registration would inherit the reserved fields.
                    if self.validates_fields(&config) {
                        inherit_metadata_and_rules(
                            &mut candidate.content,
                            &config,
                            self.store.latest(subject),
                        );
                    }
                    self.incompatibilities(subject, &config, &candidate, earlier)?
                }
                Err(error) if is_verbose => vec![error.message],
                Err(error) => return Err(error),
            };
        json_response(&if is_verbose {
            json!({"is_compatible": messages.is_empty(), "messages": messages})
        } else {
            json!({"is_compatible": messages.is_empty()})
        })
    }

    /// Converts a submitted schema to the form in which the registry would store it, with canonical
    /// or normalised text. If the schema does not parse, the result is still `Ok` and holds the
    /// parse error. `is_new` enables the stricter checks for new schemas.
    fn parse_candidate(
        self,
        subject: &str,
        config: &Config,
        mut content: Content,
        is_new: bool,
    ) -> Result<Candidate, Error> {
        // Pin a reference to "latest" to a version number, since the latest version may change.
        for reference in content
            .references
            .iter_mut()
            .filter(|reference| reference.version == -1)
        {
            let latest = self.store.latest(&subject::qualify(
                subject::context_of(subject),
                &reference.subject,
            ));
            reference.version = latest
                .ok_or_else(|| missing_reference_error(reference))?
                .number;
        }

        let parsed = Parser::new(self.store).parse(subject, &content, is_new);
        let is_wanted = self.request.flag("normalize") || config.normalize;
        let is_normalized = is_wanted && self.store.mode_in_scope(subject) != Mode::Import;
        if let Ok(parsed) = &parsed {
            content.text = if is_normalized {
                parsed.normalized().into()
            } else {
                parsed.canonical().into()
            };
        }

        Ok(Candidate {
            content,
            parsed,
            is_normalized,
        })
    }

    /// Finds the subject's existing version that matches the submitted schema, in which case no new
    /// version is needed.
    fn find_registered(
        self,
        subject: &str,
        submitted: &Submitted,
        candidate: &Candidate,
    ) -> Option<&'a Version> {
        let latest = self.store.latest(subject)?.number;
        let versions = self.store.versions(subject).iter().filter(|version| {
            let is_meant = match submitted.version {
                0 => true,
                -1 => version.number == latest,
                number => version.number == number,
            };
            is_meant && !version.is_deleted && submitted.id().is_none_or(|id| id == version.id)
        });
        self.find_matching(subject, candidate, versions)
    }

    /// Finds the latest of `versions` whose schema text equals that of `candidate`. Failing that,
    /// finds the latest with an equivalent schema.
    fn find_matching(
        self,
        subject: &str,
        candidate: &Candidate,
        versions: impl DoubleEndedIterator<Item = &'a Version> + Clone,
    ) -> Option<&'a Version> {
        let given = &candidate.content;
        let versions = versions.filter(|Version { content, .. }| {
            content.format == given.format
                && content.rule_set == given.rule_set
                && Metadata::matches(given.metadata.as_deref(), content.metadata.as_deref())
        });
        let has_references = |version: &Version| version.content.references == given.references;
        if let Some(same) = versions
            .clone()
            .rfind(|version| version.content.text == given.text && has_references(version))
        {
            return Some(same);
        }

        let parsed = candidate.parsed.as_ref().ok()?;
        let mut parser = Parser::new(self.store);
        [Some(parsed.clone()), parsed.with_own_options()]
            .into_iter()
            .flatten()
            .find_map(|parsed| {
                let canonical = digest(parsed.canonical());
                let normal = candidate
                    .is_normalized
                    .then(|| digest(&parsed.normalized()));
                versions.clone().rfind(|version| {
                    parser
                        .digests(subject, &version.content)
                        .is_some_and(|forms| {
                            if has_references(version) {
                                forms.canonical == canonical || Some(forms.normal) == normal
                            } else {
                                given.references.is_empty() && forms.resolved == Some(canonical)
                            }
                        })
                })
            })
    }

    /// Checks that the subject's mode allows this schema to be registered. A read-only subject
    /// refuses it. `IMPORT` mode requires an explicit schema id, and other modes forbid one.
    fn check_mode(self, subject: &str, mode: Mode, submitted: &Submitted) -> Result<(), Error> {
        self.refuse_read_only(subject)?;
        let fault = match (mode == Mode::Import, submitted.id()) {
            (false, Some(_)) => "is not in import mode: leave out the id, or set the mode IMPORT",
            (true, None) => "is not in read-write mode: give an id, or set the mode READWRITE",
            _ => return Ok(()),
        };
        Err(Error::new(
            Code::NotPermitted,
            format!("Subject {subject} {fault}"),
        ))
    }

    /// Runs the checks that apply only to a schema not yet stored. It must not refer to a deleted
    /// version, and an Avro schema is validated unless the configuration turns that off.
    fn check_new(self, subject: &str, config: &Config, content: &Content) -> Result<(), Error> {
        for reference in &content.references {
            let target = subject::qualify(subject::context_of(subject), &reference.subject);
            if self
                .store
                .version(&target, reference.version)
                .is_some_and(|version| version.is_deleted)
            {
                return Err(missing_reference_error(reference));
            }
        }

        if content.format == Format::Avro && config.validate_new_schemas != Some(false) {
            Parser::new(self.store).parse(subject, content, true)?;
        }
        Ok(())
    }

    /// Returns the version number for a schema that is being registered, by default one above the
    /// subject's last. Only an import may request a different number.
    fn new_version(
        self,
        subject: &str,
        submitted: &Submitted,
        is_import: bool,
    ) -> Result<i32, Error> {
        let last = self
            .store
            .versions(subject)
            .last()
            .map_or(0, |version| version.number);
        let next = last
            .checked_add(1)
            .ok_or_else(|| Error::invalid_schema("the subject has its last version"));
        match submitted.version {
            ..=0 => next,
            number if is_import || Ok(number) == next => Ok(number),
            _ => Err(Error::invalid_schema(format!(
                "Version is not one more than previous version {last}"
            ))),
        }
    }

    /// Tells whether the `validateFields` option is on, which checks new schemas for reserved field
    /// names. The value in `config` overrides the registry's default.
    fn validates_fields(self, config: &Config) -> bool {
        config
            .validate_fields
            .unwrap_or(self.store.defaults.validates_fields)
    }

    /// Checks a submitted schema against the subject's `earlier` versions at the configured
    /// compatibility level, and returns the error messages.
    fn incompatibilities(
        self,
        subject: &str,
        config: &Config,
        candidate: &Candidate,
        mut earlier: Vec<&Version>,
    ) -> Result<Vec<String>, Error> {
        let parsed = candidate.parsed.clone()?;
        let validates_fields = self.validates_fields(config);
        let mut messages = if validates_fields {
            reserved_fields::violations(
                &candidate.content,
                &parsed,
                earlier.last().map(|version| &*version.content),
            )
        } else {
            Vec::new()
        };
        if let Some(group) = &config.compatibility_group {
            let group_of =
                |content: &Content| content.metadata.as_ref()?.properties.get(group).cloned();
            earlier.retain(|version| group_of(&version.content) == group_of(&candidate.content));
        }

        let level = config.compatibility_level;
        let compared = match level {
            Compatibility::None => 0,
            level if level.is_transitive() => earlier.len(),
            _ => 1,
        };
        let mut parser = Parser::new(self.store);
        let earlier = earlier[earlier.len().saturating_sub(compared)..]
            .iter()
            .map(|version| {
                let parsed = parser
                    .parse(subject, &version.content, false)
                    .map_err(|error| Error {
                        message: format!(
                            "Version {} cannot be compared: {}",
                            version.number, error.message
                        ),
                        ..error
                    });
                Ok((version.number, parsed?))
            });

        let earlier = earlier.collect::<Result<Vec<_>, Error>>()?;
        messages.extend(level.check(&parsed, &earlier, config.policy().unwrap_or_default()));
        if !messages.is_empty() {
            messages.push(format!(
                "{{validateFields: '{validates_fields}', compatibility: '{level}'}}"
            ));
        }
        Ok(messages)
    }

    /// Registers the schema `content` as version `number` of `subject`. Older soft-deleted versions
    /// of the same schema are purged, unless another schema refers to them. Fails if the version
    /// already exists with another schema id.
    fn add_version(
        self,
        subject: &str,
        number: i32,
        id: Option<i32>,
        content: Content,
    ) -> Result<Answer, Error> {
        let context = subject::context_of(subject);
        let guid = content.guid();
        let id = self.id_for(context, id, guid, &content)?;
        // An import may repeat a version, but the schemas that refer to it must keep their meaning.
        if self
            .store
            .version(subject, number)
            .is_some_and(|version| version.id != id)
        {
            let message = format!(
                "Subject {subject} has another schema as version {number}: delete that first"
            );
            return Err(Error::new(Code::NotPermitted, message));
        }

        // A schema that is registered again replaces its soft-deleted versions.
        let replaced = self.store.versions(subject).iter().filter(|version| {
            let is_older = version.is_deleted && version.id == id && version.number < number;
            is_older
                && self
                    .store
                    .referrers(subject, version.number)
                    .next()
                    .is_none()
        });
        let mut records = self
            .store
            .tombstones(replaced.map(|version| version.key(subject)));

        if context != DEFAULT_CONTEXT
            && !self
                .store
                .contexts
                .get(context)
                .is_some_and(|context| context.is_listed)
        {
            let value = encode(&json!({"tenant": TENANT, "context": context}));
            records.push(Record::new(
                Key::Context(context.to_owned()).encode(),
                value,
            ));
        }

        let content = Arc::new(content);
        let version = Version {
            number,
            id,
            guid,
            is_deleted: false,
            timestamp: 0,
            content,
            unknown: [].into(),
        };

        // The new version precedes the tombstones, so that the id is never unknown to a consumer.
        records.insert(0, version.to_record(subject));
        self.registration_response(records, subject, &version)
    }

    /// Returns the id under which to register a schema: `chosen` if given, else the id of an equal
    /// schema, else a new one. Fails if `chosen` belongs to another schema.
    fn id_for(
        self,
        context: &str,
        chosen: Option<i32>,
        guid: Guid,
        content: &Content,
    ) -> Result<i32, Error> {
        let has_content = |id: i32| {
            self.store
                .uses(context, id)
                .next()
                .map(|(_, version)| *version.content == *content)
        };

        match chosen {
            Some(id) if has_content(id) == Some(false) => Err(Error::new(
                Code::NotPermitted,
                format!("Overwrite new schema with id {id} is not permitted."),
            )),
            Some(id) => Ok(id),
            None => {
                let known = self
                    .store
                    .ids_of_guid(context, guid)
                    .find(|id| has_content(*id) == Some(true));
                let highest = self
                    .store
                    .contexts
                    .get(context)
                    .map_or(0, |context| context.highest_id);
                let used_up =
                    || Error::new(Code::NotPermitted, "All ids of this context are used up.");
                known.or(highest.checked_add(1)).ok_or_else(used_up)
            }
        }
    }

    /// Builds the response that describes a registered schema version, to be sent once `records`
    /// are committed.
    fn registration_response(
        self,
        records: Vec<Record>,
        subject: &str,
        version: &Version,
    ) -> Result<Answer, Error> {
        response_after_commit(
            records,
            &Shown {
                subject: None,
                ts: None,
                deleted: None,
                ..self.version_body(subject, version)?
            },
        )
    }
}

/// Computes a new schema version's metadata and rules by merging three layers, of which later ones
/// win. They are the configuration's defaults, the version's own values, and the configuration's
/// overrides. A version without its own values uses those of `previous`.
fn inherit_metadata_and_rules(content: &mut Content, config: &Config, previous: Option<&Version>) {
    let previous = previous.map(|version| &*version.content);
    let own = content
        .metadata
        .take()
        .or_else(|| previous?.metadata.clone());
    let layers = [
        config.default_metadata.clone(),
        own,
        config.override_metadata.clone(),
    ];
    content.metadata = layers
        .into_iter()
        .flatten()
        .reduce(|earlier, later| earlier.merged(*later));

    let own = content
        .rule_set
        .take()
        .or_else(|| previous?.rule_set.clone());
    let layers = [
        config.default_rule_set.clone(),
        own,
        config.override_rule_set.clone(),
    ];
    content.rule_set = layers
        .into_iter()
        .flatten()
        .reduce(|earlier, later| earlier.merged(*later));
}
