//! The routes that list and show subjects, versions and contexts.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::tree::IntoTree as _;

use super::{Answer, Call, Shown, json_response, text_response};
use crate::error::{Code, Error};
use crate::request::VersionId;
use crate::store::Version;
use crate::subject::{self, DEFAULT_CONTEXT};

/// The largest page of `/schemas`, whose items hold whole schema texts.
const SCHEMAS_PER_PAGE_MAX: usize = 1_000;

impl<'a> Call<'a> {
    /// Responds with the names of the schema contexts that begin with the `contextPrefix`
    /// parameter, the default context first.
    pub(super) fn list_contexts(self) -> Result<Answer, Error> {
        let named = self
            .store
            .contexts
            .iter()
            .filter(|(name, context)| context.is_listed && *name != DEFAULT_CONTEXT);
        let all = [DEFAULT_CONTEXT]
            .into_iter()
            .chain(named.map(|(name, _)| &**name));
        let prefix = self.request.parameter("contextPrefix").unwrap_or_default();
        json_response(
            &self
                .request
                .page(all.filter(|name| name.starts_with(prefix)), usize::MAX)?,
        )
    }

    /// Answers a Schema Registry request with a page of the subject names that match `prefix`.
    pub(super) fn list_subjects(self, prefix: &str) -> Result<Answer, Error> {
        let is_wanted = self.deleted_filter();
        let subjects = self.subjects_with_prefix(prefix);
        let subjects = subjects
            .filter(|(_, versions)| is_wanted(versions.iter().all(|version| version.is_deleted)));
        json_response(
            &self
                .request
                .page(subjects.map(|(name, _)| name), usize::MAX)?,
        )
    }

    /// Responds with one page of the schema versions of the subjects whose names begin with
    /// `prefix`.
    pub(super) fn list_schemas(self, prefix: &str) -> Result<Answer, Error> {
        let with_deleted = self.request.flag("deleted");
        let is_latest_only = self.request.flag("latestOnly");
        let rule_type = self
            .request
            .parameter("ruleType")
            .filter(|name| !name.is_empty());
        let versions = self
            .subjects_with_prefix(prefix)
            .flat_map(|(name, versions)| {
                let shown = move |version: &&Version| with_deleted || !version.is_deleted;
                let first = if is_latest_only {
                    versions.iter().rposition(|version| shown(&version))
                } else {
                    None
                };
                versions[first.unwrap_or(0)..]
                    .iter()
                    .filter(shown)
                    .map(move |version| (name, version))
            });

        let versions = versions.filter(|(_, version)| {
            rule_type.is_none_or(|name| {
                version
                    .content
                    .rule_set
                    .as_ref()
                    .is_some_and(|rules| rules.has_type(name))
            })
        });
        let aliases = self.aliases();
        let shown = self
            .request
            .page(versions, SCHEMAS_PER_PAGE_MAX)?
            .into_iter()
            .map(|(name, version)| {
                Ok(Shown {
                    aliases: aliases.get(name).cloned().unwrap_or_default(),
                    ..self.version_body(name, version)?
                })
            });
        json_response(&shown.collect::<Result<Vec<_>, Error>>()?)
    }

    /// Handles `GET /subjects/{subject}/versions`, which lists a subject's schema version numbers.
    pub(super) fn list_versions(self, subject: &str) -> Result<Answer, Error> {
        let versions = self.store.versions(subject);
        let as_negative = self.request.flag("deletedAsNegative");
        let is_wanted = self.deleted_filter();
        if !versions
            .iter()
            .any(|version| !version.is_deleted || is_wanted(true))
        {
            return Err(Error::subject_not_found(subject));
        }

        let versions = versions
            .iter()
            .filter(|version| as_negative || is_wanted(version.is_deleted));
        let numbers = versions.map(|version| {
            if as_negative && version.is_deleted {
                -version.number
            } else {
                version.number
            }
        });
        json_response(&self.request.page(numbers, usize::MAX)?)
    }

    /// Responds with one version of a subject's schema. A soft-deleted version is found only if the
    /// request has the `deleted` flag.
    pub(super) fn get_version(self, subject: &str, version: VersionId) -> Result<Answer, Error> {
        let (subject, version) =
            self.find_version(subject, version, self.request.flag("deleted"))?;
        json_response(&self.version_body(subject, version)?)
    }

    /// Responds with only the schema text of a subject's version.
    pub(super) fn get_text(self, subject: &str, version: VersionId) -> Result<Answer, Error> {
        let (subject, version) =
            self.find_version(subject, version, self.request.flag("deleted"))?;
        text_response(self.version_body(subject, version)?.schema)
    }

    /// Responds with the ids of the schemas that refer to this version.
    pub(super) fn referenced_by(self, subject: &str, version: VersionId) -> Result<Answer, Error> {
        let (subject, version) = self.find_version(subject, version, true)?;
        let referrers = self
            .store
            .referrers(subject, version.number)
            .map(|(_, version)| version);
        let referrers =
            referrers.filter(|version| self.request.flag("deleted") || !version.is_deleted);
        let ids: BTreeSet<i32> = referrers.map(|version| version.id).into_set();
        json_response(&self.request.page(ids.into_iter(), usize::MAX)?)
    }

    /// Responds with the latest version whose metadata has all the requested properties.
    pub(super) fn by_metadata(self, subject: &str) -> Result<Answer, Error> {
        let with_deleted = self.request.flag("deleted");
        let has_properties = |version: &Version| {
            version.content.metadata.as_ref().is_some_and(|metadata| {
                let mut wanted = self
                    .request
                    .parameters("key")
                    .zip(self.request.parameters("value"));
                wanted.all(|(key, value)| {
                    metadata.properties.get(key).is_some_and(|own| own == value)
                })
            })
        };

        let mut versions = self.store.versions(subject).iter();
        match versions
            .rfind(|version| (with_deleted || !version.is_deleted) && has_properties(version))
        {
            Some(version) => json_response(&self.version_body(subject, version)?),
            None => Err(self.not_found_error(
                subject,
                with_deleted,
                Code::SchemaNotFound,
                "Schema not found".into(),
            )),
        }
    }

    /// Looks up a version of a subject. `latest` is never a deleted version.
    pub(super) fn version(
        self,
        subject: &str,
        version: VersionId,
        with_deleted: bool,
    ) -> Option<&'a Version> {
        match version {
            VersionId::Latest => self.store.latest(subject),
            VersionId::Number(number) => self
                .store
                .version(subject, number)
                .filter(|version| with_deleted || !version.is_deleted),
        }
    }

    /// Builds the "version not found" error, or "subject not found" if the subject has no versions.
    /// Soft-deleted versions count only if `with_deleted` is set.
    pub(super) fn version_not_found(
        self,
        subject: &str,
        version: VersionId,
        with_deleted: bool,
    ) -> Error {
        let message = format!("Version {} not found.", version.number());
        self.not_found_error(subject, with_deleted, Code::VersionNotFound, message)
    }

    /// Looks up a version of `subject`, searching the schema contexts, and returns it with the
    /// subject name under which it was found. Soft-deleted versions count only if `with_deleted` is
    /// set.
    fn find_version(
        self,
        subject: &str,
        version: VersionId,
        with_deleted: bool,
    ) -> Result<(&'a str, &'a Version), Error> {
        self.subjects_in_all_contexts(subject)
            .find_map(|subject| Some((subject, self.version(subject, version, with_deleted)?)))
            .ok_or_else(|| self.version_not_found(subject, version, with_deleted))
    }

    /// Iterates over the subjects with this prefix that the caller may read, with their versions.
    fn subjects_with_prefix(self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a [Version])> {
        let subjects = self
            .store
            .subjects
            .iter()
            .map(|(name, versions)| (&**name, &**versions));
        subjects.filter(move |(name, _)| subject::has_prefix(name, prefix) && self.may_read(name))
    }

    /// Returns a listing's filter for the query parameters `deleted` and `deletedOnly`. Its
    /// argument says whether an item is soft-deleted.
    fn deleted_filter(self) -> impl Fn(bool) -> bool {
        let with_deleted = self.request.flag("deleted");
        let only_deleted = self.request.flag("deletedOnly");
        move |is_deleted| {
            if is_deleted {
                with_deleted || only_deleted
            } else {
                !only_deleted
            }
        }
    }

    /// Maps each subject to the subjects that are configured as its aliases. The map is empty
    /// unless the request sets the query parameter `aliases`.
    fn aliases(self) -> BTreeMap<String, Vec<&'a str>> {
        let mut aliases = BTreeMap::<String, Vec<&str>>::new();
        if !self.request.flag("aliases") {
            return aliases;
        }

        for (name, config) in &self.store.configs {
            if let Some(target) = config.get("alias").and_then(|alias| alias.as_str()) {
                aliases
                    .entry(subject::qualify(subject::context_of(name), target))
                    .or_default()
                    .push(name);
            }
        }
        aliases
    }
}
