//! The routes that delete. A soft delete hides a version and keeps its id; a hard one follows it.

use ottla_state_topic::Record;

use super::{Answer, Call, response_after_commit};
use crate::error::{Code, Error};
use crate::records::{DeleteSubjectValue, Key, encode};
use crate::request::VersionId;
use crate::store::Version;
use crate::subject::{self, DEFAULT_CONTEXT};

const DELETE_FOR_GOOD: &str = "was soft deleted. Set permanent=true to delete permanently";
const DELETE_SOFTLY: &str = "was not deleted first before being permanently deleted";

impl Call<'_> {
    /// Soft-deletes all versions of a subject, and responds with their numbers. With the
    /// `permanent` flag, it removes an already soft-deleted subject for good. Fails if another
    /// subject refers to one of the versions.
    pub(super) fn delete_subject(self, subject: &str) -> Result<Answer, Error> {
        let versions = self.store.versions(subject);
        let is_permanent = self.request.flag("permanent");
        let last = versions
            .last()
            .ok_or_else(|| Error::subject_not_found(subject))?;
        match (is_permanent, self.store.latest(subject)) {
            (false, None) => {
                return Err(Error::new(
                    Code::SubjectSoftDeleted,
                    format!("Subject '{subject}' {DELETE_FOR_GOOD}"),
                ));
            }
            (true, Some(_)) => {
                return Err(Error::new(
                    Code::SubjectNotSoftDeleted,
                    format!("Subject '{subject}' {DELETE_SOFTLY}"),
                ));
            }
            _ => self.refuse_read_only(subject)?,
        }

        let deleted: Vec<&Version> = versions
            .iter()
            .filter(|version| is_permanent || !version.is_deleted)
            .collect();
        for version in &deleted {
            self.check_unreferenced(subject, version.number, |name, referrer| {
                name != subject && (is_permanent || !referrer.is_deleted)
            })?;
        }

        let records = if is_permanent {
            self.store.tombstones(
                versions
                    .iter()
                    .rev()
                    .map(|version| version.key(subject))
                    .chain(self.setting_keys(subject)),
            )
        } else {
            // Compaction keeps only the last such record, so it has to cover the earlier ones'
            // versions too.
            let value = DeleteSubjectValue {
                subject: subject.to_owned(),
                version: last.number,
            };
            vec![Record::new(
                Key::DeleteSubject(subject.to_owned()).encode(),
                encode(&value),
            )]
        };

        response_after_commit(
            records,
            &deleted
                .iter()
                .map(|version| version.number)
                .collect::<Vec<_>>(),
        )
    }

    /// Soft-deletes one version of a subject or, with `permanent=true`, removes a soft-deleted
    /// version for good.
    pub(super) fn delete_version(self, subject: &str, id: VersionId) -> Result<Answer, Error> {
        let version = self
            .version(subject, id, true)
            .ok_or_else(|| self.version_not_found(subject, id, true))?;
        let number = version.number;
        let is_permanent = self.request.flag("permanent");
        let refused = |code, fault| {
            Err(Error::new(
                code,
                format!("Subject '{subject}' Version {number} {fault}"),
            ))
        };
        if version.is_deleted && !is_permanent {
            return refused(Code::VersionSoftDeleted, DELETE_FOR_GOOD);
        }

        self.refuse_read_only(subject)?;
        self.check_unreferenced(subject, number, |_, referrer| {
            is_permanent || !referrer.is_deleted
        })?;
        let records = match (is_permanent, version.is_deleted) {
            (false, _) => vec![
                Version {
                    is_deleted: true,
                    ..version.clone()
                }
                .to_record(subject),
            ],
            (true, false) => return refused(Code::VersionNotSoftDeleted, DELETE_SOFTLY),
            (true, true) => {
                let mut keys = vec![version.key(subject)];
                // The subject's settings go with its last version.
                if self.store.versions(subject).len() == 1 {
                    keys.extend(self.setting_keys(subject));
                }
                self.store.tombstones(keys)
            }
        };
        response_after_commit(records, &number)
    }

    /// Handles a request to delete a schema context. Fails if the context still has subjects.
    pub(super) fn delete_context(self, context: &str) -> Result<Answer, Error> {
        if self
            .store
            .subjects
            .keys()
            .any(|name| subject::context_of(name) == context)
        {
            let message = format!("The specified context '{context}' is not empty.");
            return Err(Error::new(Code::ContextNotEmpty, message));
        }

        let is_listed = context != DEFAULT_CONTEXT
            && self
                .store
                .contexts
                .get(context)
                .is_some_and(|context| context.is_listed);
        let records = self
            .store
            .tombstones(is_listed.then(|| Key::Context(context.to_owned())));
        Ok(Answer {
            body: Vec::new(),
            records,
        })
    }

    /// Fails if another schema references version `number` of `subject`. Referring versions for
    /// which `counts` returns false are ignored.
    pub(super) fn check_unreferenced(
        self,
        subject: &str,
        number: i32,
        counts: impl Fn(&str, &Version) -> bool,
    ) -> Result<(), Error> {
        let Some((_, referrer)) = self
            .store
            .referrers(subject, number)
            .find(|(name, version)| counts(name, version))
        else {
            return Ok(());
        };

        let message = format!(
            "One or more references exist to the schema {{subject={subject},version={number}}}, among them \
             the schema with id {}: delete those first.",
            referrer.id
        );
        Err(Error::new(Code::ReferenceExists, message))
    }

    /// Returns the keys of a subject's own mode and configuration, which are deleted with its last
    /// version.
    fn setting_keys(self, subject: &str) -> impl Iterator<Item = Key> {
        let mode = self
            .store
            .modes
            .contains_key(subject)
            .then(|| Key::Mode(subject.to_owned()));
        mode.into_iter().chain(
            self.store
                .configs
                .contains_key(subject)
                .then(|| Key::Config(subject.to_owned())),
        )
    }
}
