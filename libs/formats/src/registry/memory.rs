//! A registry in memory, for tests.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::{Definition, Error, ErrorKind, Registered, Registry, Result, locked};
use crate::wire::SchemaId;
use crate::{Compatibility, JsonPolicy, ParsedSchema};

/// An in-memory schema registry. It has one compatibility level for all subjects, and supports
/// neither schema contexts nor GUIDs.
#[derive(Debug, Default)]
pub struct MemoryRegistry {
    state: Mutex<State>,
    /// The lock that a registration holds from its checks to its end.
    writing: Mutex<()>,
}

/// The contents of the in-memory schema registry: each subject's versions, the compatibility level
/// and the last schema id.
#[derive(Debug, Default)]
struct State {
    compatibility: Compatibility,
    subjects: BTreeMap<String, Vec<Version>>,
    last_id: i32,
}

/// One version of a subject in the in-memory registry, with its parsed schema and whether it is
/// deleted.
#[derive(Clone, Debug)]
struct Version {
    registered: Registered,
    parsed: ParsedSchema,
    is_deleted: bool,
}

impl MemoryRegistry {
    /// Sets the compatibility level of all subjects. The default is `BACKWARD`.
    pub fn set_compatibility(&self, compatibility: Compatibility) {
        locked(&self.state).compatibility = compatibility;
    }

    /// Registers a schema as the subject's next version under the given `id`, like a registry in
    /// `IMPORT` mode. Compatibility is not checked.
    pub fn insert(&self, subject: &str, id: i32, definition: Definition) -> Result<Registered> {
        let parsed = self.parse(&definition)?;
        let definition = Definition {
            text: parsed.canonical().to_owned(),
            ..definition
        };
        let mut state = locked(&self.state);
        state.last_id = state.last_id.max(id);

        let versions = state.subjects.entry(subject.to_owned()).or_default();
        let registered = Registered::new(
            id,
            versions
                .last()
                .map_or(1, |last| last.registered.version + 1),
            definition,
        );
        versions.push(Version {
            registered: registered.clone(),
            parsed,
            is_deleted: false,
        });
        Ok(registered)
    }

    /// Returns the subject's versions that are not deleted. Fails if there are none.
    fn live_versions(&self, subject: &str) -> Result<Vec<Version>> {
        let state = locked(&self.state);
        let live: Vec<_> = state
            .subjects
            .get(subject)
            .into_iter()
            .flatten()
            .filter(|version| !version.is_deleted)
            .cloned()
            .collect();
        if live.is_empty() {
            Err(no_subject(subject))
        } else {
            Ok(live)
        }
    }

    /// Returns the first registered schema version, in any subject, that satisfies `matches`.
    fn find(&self, matches: impl Fn(&Registered) -> bool) -> Option<Registered> {
        locked(&self.state)
            .subjects
            .values()
            .flatten()
            .map(|version| &version.registered)
            .find(|registered| matches(registered))
            .cloned()
    }
}

impl Registry for MemoryRegistry {
    fn schema(&self, id: SchemaId, _: Option<&str>) -> Result<Definition> {
        let found = self.find(|registered| SchemaId::Id(registered.id) == id);
        found
            .map(|registered| registered.definition)
            .ok_or_else(|| not_found(40403, format_args!("Schema {id}")))
    }

    fn register(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Registered> {
        let _writing = locked(&self.writing);
        match self.lookup(subject, definition, normalize) {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            found => return found,
        }

        let reasons = self.test_compatibility(subject, definition)?;
        if !reasons.is_empty() {
            let message = format!(
                "Schema being registered is incompatible with an earlier schema: {}",
                reasons.join("; ")
            );
            return Err(ErrorKind::Refused.because(message).with_code(409));
        }

        let parsed = self.parse(definition)?;
        let text = if normalize {
            parsed.normalized()
        } else {
            parsed.canonical().to_owned()
        };
        let definition = Definition {
            text,
            ..definition.clone()
        };
        let known = self.find(|registered| registered.definition == definition);
        let id = known.map_or_else(
            || locked(&self.state).last_id.saturating_add(1),
            |known| known.id,
        );
        self.insert(subject, id, definition)
    }

    fn lookup(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Registered> {
        let parsed = self.parse(definition)?;
        let text = |parsed: &ParsedSchema| {
            if normalize {
                parsed.normalized()
            } else {
                parsed.canonical().to_owned()
            }
        };
        let is_same = |version: &Version| {
            let known = &version.registered.definition;
            (known.format, &known.references, text(&version.parsed))
                == (definition.format, &definition.references, text(&parsed))
        };
        self.live_versions(subject)?
            .into_iter()
            .rfind(is_same)
            .map(|version| version.registered)
            .ok_or_else(|| not_found(40403, "Schema"))
    }

    fn version(&self, subject: &str, version: Option<i32>) -> Result<Registered> {
        let mut versions = self
            .live_versions(subject)?
            .into_iter()
            .map(|version| version.registered);
        versions
            .rfind(|registered| version.is_none_or(|version| registered.version == version))
            .ok_or_else(|| not_found(40402, "Version"))
    }

    fn subjects(&self) -> Result<Vec<String>> {
        let state = locked(&self.state);
        let live = state
            .subjects
            .iter()
            .filter(|(_, versions)| versions.iter().any(|version| !version.is_deleted));
        Ok(live.map(|(subject, _)| subject.clone()).collect())
    }

    fn versions(&self, subject: &str) -> Result<Vec<i32>> {
        Ok(self
            .live_versions(subject)?
            .iter()
            .map(|version| version.registered.version)
            .collect())
    }

    fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<Vec<i32>> {
        let mut state = locked(&self.state);
        let versions = state
            .subjects
            .get_mut(subject)
            .ok_or_else(|| no_subject(subject))?;
        let is_meant = |stored: &Version| {
            stored.is_deleted == permanent
                && version.is_none_or(|version| stored.registered.version == version)
        };
        let numbers: Vec<_> = versions
            .iter()
            .filter(|version| is_meant(version))
            .map(|version| version.registered.version)
            .collect();

        versions.retain_mut(|version| {
            let is_meant = is_meant(version);
            version.is_deleted |= is_meant;
            !(is_meant && permanent)
        });
        if numbers.is_empty() {
            Err(no_subject(subject))
        } else {
            Ok(numbers)
        }
    }

    fn test_compatibility(&self, subject: &str, definition: &Definition) -> Result<Vec<String>> {
        let parsed = self.parse(definition)?;
        let level = locked(&self.state).compatibility;
        let earlier = self
            .live_versions(subject)
            .unwrap_or_default()
            .into_iter()
            .map(|version| (version.registered.version, version.parsed));
        let mut earlier: Vec<_> = earlier.collect();
        if !level.is_transitive() {
            earlier.drain(..earlier.len().saturating_sub(1));
        }
        Ok(level.check(&parsed, &earlier, JsonPolicy::Strict))
    }
}

/// Builds the registry's error 40401, which says that the subject was not found.
fn no_subject(subject: &str) -> Error {
    not_found(40401, format_args!("Subject '{subject}'"))
}

/// Builds the error saying that `what` was not found, with the schema registry's error `code`.
fn not_found(code: i32, what: impl std::fmt::Display) -> Error {
    ErrorKind::NotFound
        .because(format_args!("{what} not found."))
        .with_code(code)
}
