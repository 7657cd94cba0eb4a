//! `/schemas/ids` and `/schemas/guids`: the routes that consumers ask.

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;
use serde_json::json;

use super::{Answer, Call, Shown, json_response, text_response};
use crate::error::{Code, Error};
use crate::request::{IdView, Request, Route};
use crate::store::{Store, Version};
use crate::subject::{self, DEFAULT_CONTEXT};

type SchemaUse<'a> = (&'a str, &'a Version);

/// Lists the subject versions that use the schema that `request` looks up by id or GUID. The list
/// is empty for any other kind of request.
pub(super) fn schema_uses<'a>(store: &'a Store, request: &Request) -> Vec<SchemaUse<'a>> {
    match &request.route {
        Route::Id { id, subject, .. } => store
            .uses(context_of_id(store, *id, subject), *id)
            .collect(),
        Route::Guid { guid, .. } => {
            let Ok(guid) = guid.parse() else {
                return Vec::new();
            };
            let in_context = |context: &'a String| {
                store
                    .ids_of_guid(context, guid)
                    .flat_map(|id| store.uses(context, id))
            };
            store.contexts.keys().flat_map(in_context).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns whether the request looks up a schema by id or GUID that the store already holds. Such a
/// lookup need not wait until the registry has read to the end of its schemas topic.
pub(super) fn is_cached_lookup(store: &Store, request: &Request) -> bool {
    match &request.route {
        Route::Id {
            id,
            subject,
            view: IdView::Whole | IdView::Text,
        } => {
            // An unread record may still put the id into this subject in another context.
            let is_certain = |(name, _): SchemaUse<'_>| {
                let (context, wanted) = subject::split(subject);
                name == subject
                    || wanted.is_empty()
                    || context != DEFAULT_CONTEXT
                    || store.contexts.len() == 1
            };
            store
                .uses(subject::context_of(subject), *id)
                .any(is_certain)
                && !request.flag("fetchMaxId")
        }
        Route::Guid {
            lists_ids: false, ..
        } => !schema_uses(store, request).is_empty(),
        _ => false,
    }
}

/// Chooses the schema registry context (namespace) in which to look up schema `id`. If `subject`
/// has a context prefix, that context is used. Otherwise it is the first context in which a version
/// of `subject` has this id, or else the default context.
fn context_of_id<'a>(store: &'a Store, id: i32, subject: &'a str) -> &'a str {
    let (named, name) = subject::split(subject);
    if named != DEFAULT_CONTEXT || store.contexts.len() <= 1 {
        return named;
    }

    let has_id = |context: &&str| {
        let subject = subject::join(context, name);
        store
            .versions(&subject)
            .iter()
            .any(|version| version.id == id)
    };
    let mut contexts = store.contexts.keys().map(|context| &**context);
    contexts.find(has_id).unwrap_or(named)
}

impl<'a> Call<'a> {
    /// Responds to a lookup by schema id. `view` selects the schema itself, or the subjects or
    /// versions that use it. If several subjects have the schema, the version in `subject` is
    /// preferred.
    pub(super) fn by_id(self, id: i32, subject: &str, view: IdView) -> Result<Answer, Error> {
        let uses = self.readable_uses(&id)?;
        let is_named =
            |(name, _): &&SchemaUse<'_>| subject::split(name).1 == subject::split(subject).1;
        let (name, version) = *uses.iter().rfind(is_named).unwrap_or(&uses[0]);
        let listed = uses
            .iter()
            .filter(|(_, version)| self.request.flag("deleted") || !version.is_deleted);

        match view {
            IdView::Text => text_response(self.version_body(name, version)?.schema),
            IdView::Whole => {
                let context = self.store.contexts.get(subject::context_of(name));
                let max_id = match context {
                    Some(context) if self.request.flag("fetchMaxId") => Some(context.highest_id),
                    _ => None,
                };
                json_response(&Shown {
                    id: None,
                    max_id,
                    ..self.version_body(name, version)?
                })
            }
            IdView::Subjects => {
                let names: BTreeSet<&str> = listed.map(|(name, _)| *name).into_set();
                json_response(&self.request.page(names.into_iter(), usize::MAX)?)
            }
            IdView::Versions => {
                let places = listed
                    .map(|(name, version)| json!({"subject": name, "version": version.number}));
                json_response(&self.request.page(places, usize::MAX)?)
            }
        }
    }

    /// Responds with the schema that has this GUID. With `lists_ids`, responds instead with the
    /// schema's numeric id in each registry context (namespace) that has it.
    pub(super) fn by_guid(self, guid: &str, lists_ids: bool) -> Result<Answer, Error> {
        let uses = self.readable_uses(&format_args!("{guid:.40}"));
        if lists_ids {
            let uses = uses.unwrap_or_default().into_iter();
            let ids = uses
                .map(|(name, version)| (subject::context_of(name), version.id))
                .into_set();
            return json_response(
                &ids.iter()
                    .map(|(context, id)| json!({"context": context, "id": id}))
                    .collect::<Vec<_>>(),
            );
        }

        let (name, version) = uses?[0];
        json_response(&Shown {
            subject: None,
            version: None,
            id: None,
            ..self.version_body(name, version)?
        })
    }

    /// Lists the subject versions that use the requested schema id or GUID and that the caller may
    /// read. Fails if there are none. `name` identifies the schema in the error message.
    fn readable_uses(self, name: &dyn std::fmt::Display) -> Result<Vec<SchemaUse<'a>>, Error> {
        let mut uses = schema_uses(self.store, self.request);
        if uses.is_empty() {
            return Err(Error::new(
                Code::SchemaNotFound,
                format!("Schema {name} not found"),
            ));
        }

        uses.retain(|(subject, _)| self.may_read(subject));
        if uses.is_empty() {
            let sentence = format!(
                "Schema {name} needs the permission Describe on the topic of one of its subjects"
            );
            return Err(Error::new(Code::Forbidden, sentence));
        }
        Ok(uses)
    }
}
