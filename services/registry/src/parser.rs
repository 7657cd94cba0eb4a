//! Parses schemas together with the versions that they refer to.

use std::collections::BTreeMap;

use ottla_formats::{Format, ParsedSchema, Reference};

use crate::content::{Content, SchemaDigests, digest};
use crate::error::Error;
use crate::store::Store;
use crate::subject;

/// The longest chain of references. It also stops a cycle, which only an import can create.
const REFERENCE_DEPTH_MAX: usize = 64;

/// A parser of the schemas needed for one registry request. It caches the schema versions that they
/// reference, so that each is parsed only once.
pub(crate) struct Parser<'a> {
    store: &'a Store,
    parsed: BTreeMap<(String, i32), ParsedSchema>,
    depth: usize,
}

impl<'a> Parser<'a> {
    /// Creates a schema parser for the registry's `store`, with an empty cache of parsed schemas.
    pub(crate) fn new(store: &'a Store) -> Self {
        Self {
            store,
            parsed: BTreeMap::new(),
            depth: 0,
        }
    }

    /// Parses a schema with its references. Only a new schema has its names and defaults checked,
    /// since an older registry may have been laxer.
    pub(crate) fn parse(
        &mut self,
        subject: &str,
        content: &Content,
        is_new: bool,
    ) -> Result<ParsedSchema, Error> {
        let context = subject::context_of(subject);
        let referred = content
            .references
            .iter()
            .map(|reference| self.parse_reference(context, content.format, reference));
        let referred = referred.collect::<Result<Vec<_>, _>>()?;
        let names = content.references.iter().map(|reference| &*reference.name);
        let references: Vec<_> = names.zip(&referred).collect();
        let parse = if is_new {
            ParsedSchema::parse
        } else {
            ParsedSchema::parse_stored
        };
        parse(content.format, &content.text, &references).map_err(Error::invalid_schema)
    }

    /// Returns the schema's text in the form that the REST parameter `format` asks for. Returns the
    /// stored text if the schema's type has no such form. The format `logical` is an error.
    pub(crate) fn formatted(
        &mut self,
        subject: &str,
        content: &Content,
        format: &str,
    ) -> Result<String, Error> {
        if format.eq_ignore_ascii_case("logical") {
            return Err(Error::not_built("the format logical"));
        }

        let formatted = match format.trim() {
            "" => None,
            // Another registry may have stored a text that this one cannot parse.
            format => self
                .parse(subject, content, false)
                .ok()
                .and_then(|parsed| parsed.formatted(format)),
        };
        Ok(formatted.unwrap_or_else(|| content.text.to_string()))
    }

    /// Returns the hashes by which a lookup recognises a schema: of its canonical text, its
    /// normalised text and, for Avro, its text with references inlined. Returns `None` if it cannot
    /// be parsed. The hashes are cached in `content`, so that each version is parsed only once.
    pub(crate) fn digests<'c>(
        &mut self,
        subject: &str,
        content: &'c Content,
    ) -> Option<&'c SchemaDigests> {
        let compute = || {
            let parsed = self.parse(subject, content, false).ok()?;
            let has_references = content.format == Format::Avro && !content.references.is_empty();
            let resolved = has_references
                .then(|| parsed.formatted("resolved"))
                .flatten();
            Some(Box::new(SchemaDigests {
                canonical: digest(parsed.canonical()),
                normal: digest(&parsed.normalized()),
                resolved: resolved.as_deref().map(digest),
            }))
        };
        content.forms.get_or_init(compute).as_deref()
    }

    /// Parses the schema that a reference points to, and caches it.
    fn parse_reference(
        &mut self,
        context: &str,
        format: Format,
        reference: &Reference,
    ) -> Result<ParsedSchema, Error> {
        let place = (
            subject::qualify(context, &reference.subject),
            reference.version,
        );
        if let Some(parsed) = self.parsed.get(&place) {
            return Ok(parsed.clone());
        }

        // Older registries have stored -1 for the latest version.
        let version = match reference.version {
            -1 => self.store.latest(&place.0),
            number => self.store.version(&place.0, number),
        };
        let version = version.ok_or_else(|| missing_reference_error(reference))?;
        let refused = |fault: &str| {
            Err(Error::invalid_schema(format!(
                "the reference {} {fault}",
                reference.name
            )))
        };

        if version.content.format != format {
            return refused(&format!(
                "is of the type {}, not {format}",
                version.content.format
            ));
        } else if self.depth == REFERENCE_DEPTH_MAX {
            return refused(&format!(
                "is circular, or more than {REFERENCE_DEPTH_MAX} references deep"
            ));
        }

        self.depth += 1;
        let parsed = self.parse(&place.0, &version.content, false);
        self.depth -= 1;
        self.parsed.insert(place, parsed.clone()?);
        parsed
    }
}

/// Returns the error for a reference to a version that does not exist.
pub(crate) fn missing_reference_error(
    Reference {
        name,
        subject,
        version,
        ..
    }: &Reference,
) -> Error {
    Error::invalid_schema(format!(
        "No schema reference found for subject \"{subject}\" and version {version} (the reference {name}): \
         register that schema first"
    ))
}
