//! The response to each request, and the records that have to be committed before it is sent.

mod deletions;
mod ids;
mod registrations;
mod reserved_fields;
mod settings;
mod subjects;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;
use ottla_formats::{Format, Reference};
use ottla_state_topic::Record;
use serde::Serialize;
use serde_json::json;

use self::registrations::Submitted;
use crate::content::Metadata;
use crate::error::{Code, Error};
use crate::parser::Parser;
use crate::records::encode;
use crate::request::{Request, Route, SubjectRoute, Verb};
use crate::rules::RuleSet;
use crate::store::{Store, Version};
use crate::subject::{self, DEFAULT_CONTEXT};

/// The release of Confluent's registry whose API this is.
const API_VERSION: &str = "8.5.0";

/// A successful response's body, with the `_schemas` records to commit before it is sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The body; empty for the status 204.
    pub body: Vec<u8>,
    /// The records to commit, directly after the state that they were decided on, before the
    /// response is sent.
    pub records: Vec<Record>,
}

/// The facts that the schema registry needs from its host to answer a request: the Kafka cluster's
/// id, and the subjects that the caller may read.
#[derive(Clone, Debug, Default)]
pub struct Scene {
    /// The id of the Kafka cluster.
    pub cluster_id: String,
    /// The subjects of [`Store::subjects_in_question`] that the caller may read; `None` for all
    /// subjects.
    pub readable: Option<BTreeSet<String>>,
}

/// A permission that a caller must have for a schema registry request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// To read a subject.
    Describe(String),
    /// To register a version.
    Write(String),
    /// To delete versions.
    Delete(String),
    /// To change a subject's settings.
    Alter(String),
    /// To change the settings of a context, or to choose an id.
    AlterCluster,
}

impl Store {
    /// Returns the request with its subject replaced by the real subject, if it names an alias.
    pub(crate) fn without_alias(&self, mut request: Request) -> Request {
        if let Route::Subject(name, _) | Route::Id { subject: name, .. } = &mut request.route
            && let Some(alias) = self
                .configs
                .get(name)
                .and_then(|config| config.get("alias")?.as_str())
            && !alias.is_empty()
            && !subject::split(name).1.is_empty()
        {
            *name = subject::qualify(subject::context_of(name), alias);
        }
        request
    }

    /// Returns whether the request can be answered without first catching up with the schemas
    /// topic. That holds for constant responses, and for lookups of a known schema id, which no
    /// later record changes.
    pub(crate) fn knows_answer(&self, request: &Request) -> bool {
        match &request.route {
            Route::Root | Route::Types | Route::ClusterId | Route::ServerVersion => true,
            _ => ids::is_cached_lookup(self, request),
        }
    }

    /// Returns the subjects that a listing or a lookup by id could reveal, so that the caller's
    /// permissions on them can be checked.
    pub(crate) fn subjects_in_question(&self, request: &Request) -> BTreeSet<&str> {
        match &request.route {
            Route::Subjects { prefix } | Route::Schemas { prefix } => self
                .subjects
                .keys()
                .map(|name| &**name)
                .filter(|name| subject::has_prefix(name, prefix))
                .into_set(),
            _ => ids::schema_uses(self, request)
                .into_iter()
                .map(|(subject, _)| subject)
                .into_set(),
        }
    }

    /// Decides a request whose [needs](Request::needs) the caller has.
    ///
    /// # Errors
    /// The error response, with Confluent's code.
    pub fn answer(&self, request: &Request, scene: &Scene) -> Result<Answer, Error> {
        let call = Call {
            store: self,
            request,
            scene,
        };
        match &request.route {
            Route::Root => json_response(&json!({})),
            Route::Types => json_response(&["JSON", "PROTOBUF", "AVRO"]),
            Route::ClusterId => {
                let clusters = json!({"kafka-cluster": scene.cluster_id, "schema-registry-cluster": self.defaults.group_id});
                json_response(&json!({"scope": {"path": [], "clusters": clusters}, "id": ""}))
            }
            Route::ServerVersion => json_response(
                &json!({"version": API_VERSION, "commitId": concat!("ottla-", env!("CARGO_PKG_VERSION"))}),
            ),
            Route::Contexts => call.list_contexts(),
            Route::DeleteContext(context) => call.delete_context(context),
            Route::Subjects { prefix } => call.list_subjects(prefix),
            Route::Schemas { prefix } => call.list_schemas(prefix),
            Route::Id { id, subject, view } => call.by_id(*id, subject, *view),
            Route::Guid { guid, lists_ids } => call.by_guid(guid, *lists_ids),
            Route::Config(scope, verb) => call.handle_config(scope, *verb),
            Route::Mode(scope, verb) => call.handle_mode(scope, *verb),
            Route::Subject(name, route) => match *route {
                SubjectRoute::Versions => call.list_versions(name),
                SubjectRoute::Version(version) => call.get_version(name, version),
                SubjectRoute::Text(version) => call.get_text(name, version),
                SubjectRoute::ReferencedBy(version) => call.referenced_by(name, version),
                SubjectRoute::ByMetadata => call.by_metadata(name),
                SubjectRoute::LookUp => call.look_up(name),
                SubjectRoute::Register => call.register(name),
                SubjectRoute::Compatibility(version) => call.test_compatibility(name, version),
                SubjectRoute::Delete => call.delete_subject(name),
                SubjectRoute::DeleteVersion(version) => call.delete_version(name, version),
            },
        }
    }
}

impl Request {
    /// Lists the permissions that this schema registry request requires. The caller must have every
    /// one of them.
    pub fn needs(&self) -> Vec<Need> {
        match &self.route {
            Route::DeleteContext(_) => vec![Need::AlterCluster],
            Route::Config(scope, verb) | Route::Mode(scope, verb) => {
                match (subject::split(scope).1.is_empty(), *verb == Verb::Get) {
                    (true, true) => Vec::new(),
                    (true, false) => vec![Need::AlterCluster],
                    (false, true) => vec![Need::Describe(scope.clone())],
                    (false, false) => vec![Need::Alter(scope.clone())],
                }
            }
            Route::Subject(name, route) => {
                let own = match route {
                    SubjectRoute::Register => Need::Write,
                    SubjectRoute::Delete | SubjectRoute::DeleteVersion(_) => Need::Delete,
                    _ => Need::Describe,
                };
                let submitted: Submitted = self.body().unwrap_or_default();

                // An error or a resolved text would reveal the referenced schemas.
                let referred = submitted
                    .references
                    .iter()
                    .map(|reference| Need::Describe(reference.subject.clone()));

                let mut needs = vec![own(name.clone())];
                needs.extend(referred);

                // A caller that chose the highest possible id would block all further
                // registrations.
                if matches!(route, SubjectRoute::Register) && submitted.id().is_some() {
                    needs.push(Need::AlterCluster);
                }
                needs
            }
            _ => Vec::new(),
        }
    }
}

/// One REST request being handled, with the schema store and the caller's context.
#[derive(Clone, Copy)]
struct Call<'a> {
    store: &'a Store,
    request: &'a Request,
    scene: &'a Scene,
}

/// A schema version as the registry's REST API returns it in JSON. Several endpoints share this
/// type, and each omits the fields that it does not need.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shown<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    guid: String,
    schema_type: Format,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RuleSet>,
    schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<&'a str>,
}

impl<'a> Call<'a> {
    /// Tells whether the caller of this registry request is authorised to read the subject.
    fn may_read(self, subject: &str) -> bool {
        self.scene
            .readable
            .as_ref()
            .is_none_or(|readable| readable.contains(subject))
    }

    /// Builds the response body that describes one version of a subject's schema. The request's
    /// `format` and `referenceFormat` parameters decide how the schema and its references are
    /// written.
    fn version_body<'v>(self, subject: &'v str, version: &'v Version) -> Result<Shown<'v>, Error> {
        let content = &*version.content;
        let format = self.request.parameter("format").unwrap_or_default();
        let mut references = content.references.clone();
        if self.request.parameter("referenceFormat") == Some("qualified") {
            let context = subject::context_of(subject);
            for reference in &mut references {
                reference.subject = subject::qualify(context, &reference.subject);
            }
        }

        Ok(Shown {
            subject: Some(subject),
            version: Some(version.number),
            id: Some(version.id),
            guid: version.guid.to_string(),
            schema_type: content.format,
            references,
            metadata: content.metadata.as_deref(),
            rule_set: content.rule_set.as_deref(),
            schema: Parser::new(self.store).formatted(subject, content, format)?,
            max_id: None,
            ts: Some(version.timestamp),
            deleted: Some(version.is_deleted),
            aliases: Vec::new(),
        })
    }

    /// Finds the existing subjects called `name` across the Schema Registry's contexts, or
    /// namespaces. A name qualified with a context, such as `:.dev:orders`, matches only in that
    /// context.
    fn subjects_in_all_contexts(self, name: &str) -> impl Iterator<Item = &'a str> {
        let others = self.store.contexts.keys().filter(move |context| {
            *context != DEFAULT_CONTEXT && subject::context_of(name) == DEFAULT_CONTEXT
        });
        let names = [name.to_owned()]
            .into_iter()
            .chain(others.map(move |context| subject::join(context, name)));
        names.filter_map(move |name| Some(&**self.store.subjects.get_key_value(&*name)?.0))
    }

    /// Builds the error for something that was not found under `subject`. It is "subject not found"
    /// if the subject has no versions at all, and otherwise has `code` and `message`. Soft-deleted
    /// versions count only with `with_deleted`.
    fn not_found_error(
        self,
        subject: &str,
        with_deleted: bool,
        code: Code,
        message: String,
    ) -> Error {
        if self
            .store
            .versions(subject)
            .iter()
            .any(|version| with_deleted || !version.is_deleted)
        {
            Error::new(code, message)
        } else {
            Error::subject_not_found(subject)
        }
    }

    /// Fails if the subject or context `scope` is in a read-only mode.
    fn refuse_read_only(self, scope: &str) -> Result<(), Error> {
        if self.store.mode_in_scope(scope).is_read_only() {
            Err(Error::new(
                Code::NotPermitted,
                format!("Subject {scope} is in read-only mode"),
            ))
        } else {
            Ok(())
        }
    }
}

/// Builds the JSON response to a request that changes nothing in the registry.
fn json_response(body: &impl Serialize) -> Result<Answer, Error> {
    response_after_commit(Vec::new(), body)
}

/// Builds a JSON response that is sent once `records` are committed.
fn response_after_commit(records: Vec<Record>, body: &impl Serialize) -> Result<Answer, Error> {
    Ok(Answer {
        body: encode(body),
        records,
    })
}

/// Builds a response whose body is the text itself, not encoded as JSON.
fn text_response(text: String) -> Result<Answer, Error> {
    Ok(Answer {
        body: text.into_bytes(),
        records: Vec::new(),
    })
}
