//! The rules for objects and arrays, which depend on whether they allow undeclared properties or
//! items.

use ottla_base::tree::IntoTree as _;
use ottla_pattern::JavaPattern;

use super::{CompareResult, Diff, Findings, describe_schema, follow_references};
use crate::compatibility::TooComplex;
use crate::parsed::json::load::{AdditionalSchemas, ArrayShape, Id, Node, ObjectShape, Shape};
use crate::parsed::json::rules::Change;
use crate::parsed::shortened;

/// The steps that compiling a pattern counts for, and matching a name with it.
const PATTERN_STEPS: usize = 200_000;
const MATCH_STEPS: usize = 2_000;

/// A JSON Schema's rule for properties or array items that it does not list, as with
/// `additionalProperties`: anything, only what matches a subschema, or nothing.
enum ContentModel {
    Open,
    Partly(Id),
    Closed,
}

/// The names used to report an incompatible change to the members of a JSON Schema object or array.
/// They let one comparison serve both `additionalProperties` and `additionalItems`, for example.
struct ContainerRules {
    additional: (&'static str, [&'static str; 2]),
    unevaluated: (&'static str, [&'static str; 2]),
    removed_from_closed: &'static str,
    removed_not_covered: &'static str,
    added_not_covered: &'static str,
}

const PROPERTIES: ContainerRules = ContainerRules {
    additional: (
        "/additionalProperties",
        [
            "ADDITIONAL_PROPERTIES_REMOVED",
            "ADDITIONAL_PROPERTIES_NARROWED",
        ],
    ),
    unevaluated: (
        "/unevaluatedProperties",
        [
            "UNEVALUATED_PROPERTIES_REMOVED",
            "UNEVALUATED_PROPERTIES_NARROWED",
        ],
    ),
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

const ITEMS: ContainerRules = ContainerRules {
    additional: (
        "/additionalItems",
        ["ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"],
    ),
    unevaluated: (
        "/unevaluatedItems",
        ["UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"],
    ),
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

impl<'a> Diff<'a> {
    /// Compares two object schemas, and adds the incompatibilities to `found`.
    pub(super) fn compare_objects(
        &mut self,
        reader: &ObjectShape<'a>,
        writer: &ObjectShape<'a>,
        found: &mut Findings,
    ) -> CompareResult {
        self.comparison
            .spend(5 * (reader.properties.len() + writer.properties.len()))?;
        for (&name, &written) in &writer.properties {
            let path = format!("/properties/{name}");
            let Some(&read) = reader.properties.get(name) else {
                let content = self.property_content_model(self.reader, reader, name)?;
                self.check_removed(&PROPERTIES, &path, content, written, found)?;
                continue;
            };
            if reader.required.contains(name)
                && !writer.required.contains(name)
                && self.reader[read].get("default").is_none()
            {
                self.add(
                    found,
                    "REQUIRED_ATTRIBUTE_ADDED",
                    &format!("/required/{name}"),
                    Change::Required,
                );
            }
            self.compare_at(&path, read, written, found)?;
        }

        for (&name, &read) in reader
            .properties
            .iter()
            .filter(|(name, _)| !writer.properties.contains_key(*name))
        {
            let content = self.property_content_model(self.writer, writer, name)?;
            self.check_added_property(
                &format!("/properties/{name}"),
                read,
                reader.required.contains(name),
                content,
                found,
            )?;
        }
        self.compare_dependencies(reader, writer, found)?;
        self.compare_additional(&PROPERTIES, reader.rest, writer.rest, found)
    }

    /// Adds to `found` the incompatibilities caused by a property that the reader's JSON Schema
    /// declares and the writer's does not. `read` is the property's subschema. `content` says which
    /// undeclared properties the writer's schema allows.
    fn check_added_property(
        &mut self,
        path: &str,
        read: Id,
        is_required: bool,
        content: ContentModel,
        found: &mut Findings,
    ) -> CompareResult {
        let has_default = self.reader[read].get("default").is_some();
        if let ContentModel::Partly(written) = content {
            self.check_added_member(&PROPERTIES, path, read, written, found)?;
        }

        let (rule, change) = match (content, is_required, has_default) {
            (ContentModel::Open, ..) if matches!(self.reader[read].shape, Shape::Any) => {
                return Ok(());
            }
            (ContentModel::Open, true, false) => (
                "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                Change::Required,
            ),
            (ContentModel::Open, true, true) => (
                "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL",
                Change::AddedToOpen,
            ),
            (ContentModel::Open, false, _) => (
                "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                Change::AddedToOpen,
            ),
            (_, true, false) => (
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL",
                Change::Required,
            ),
            _ => return Ok(()),
        };
        self.add(found, rule, path, change);
        Ok(())
    }

    /// Reports the JSON Schema `dependencies` that the reader's schema adds or tightens, compared
    /// with the writer's.
    fn compare_dependencies(
        &mut self,
        reader: &ObjectShape<'a>,
        writer: &ObjectShape<'a>,
        found: &mut Findings,
    ) -> CompareResult {
        for (name, read) in &reader.dependent_names {
            self.comparison.spend(1 + read.len())?;
            let rule = match writer.dependent_names.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(written) if read.is_subset(written) => continue,
                Some(written) if written.is_subset(read) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let [reader, writer] = [Some(read), writer.dependent_names.get(name)].map(|names| {
                let names = names?.iter().into_set();
                Some(shortened(format!("{:?}", Vec::from_iter(names))))
            });
            self.add(
                found,
                rule,
                &format!("/dependencies/{name}"),
                Change::Value { reader, writer },
            );
        }

        for (name, &read) in &reader.dependent_schemas {
            self.compare_optional(
                &format!("/dependencies/{name}"),
                "DEPENDENCY_SCHEMA_ADDED",
                read,
                writer.dependent_schemas.get(name).copied(),
                found,
            )?;
        }
        Ok(())
    }

    /// Compares the items of two array schemas, and adds the incompatibilities to `found`.
    pub(super) fn compare_arrays(
        &mut self,
        reader: &ArrayShape,
        writer: &ArrayShape,
        found: &mut Findings,
    ) -> CompareResult {
        if let Some(read) = reader.items {
            self.compare_optional("/items", "SCHEMA_ADDED", read, writer.items, found)?;
        }

        for index in 0..reader.prefix.len().max(writer.prefix.len()) {
            self.comparison.spend(5)?;
            let path = format!("/items/{index}");
            match (
                reader.prefix.get(index),
                writer.prefix.get(index),
                content_model(self.writer, writer.rest),
            ) {
                (Some(&read), Some(&written), _) => {
                    _ = self.compare_at(&path, read, written, found)?;
                }
                (None, Some(&written), _) => {
                    self.check_removed(
                        &ITEMS,
                        &path,
                        content_model(self.reader, reader.rest),
                        written,
                        found,
                    )?;
                }
                (Some(&read), None, ContentModel::Partly(written)) => {
                    self.check_added_member(&ITEMS, &path, read, written, found)?;
                }
                (Some(&read), None, ContentModel::Open)
                    if !matches!(self.reader[read].shape, Shape::Any) =>
                {
                    self.add(
                        found,
                        "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                        &path,
                        Change::AddedToOpen,
                    );
                }
                _ => {}
            }
        }
        self.compare_additional(&ITEMS, reader.rest, writer.rest, found)
    }

    /// Compares the reader's subschema at `path` with the writer's, or reports a violation of
    /// `rule` if the writer has none.
    fn compare_optional(
        &mut self,
        path: &str,
        rule: &'static str,
        read: Id,
        written: Option<Id>,
        found: &mut Findings,
    ) -> CompareResult {
        match written {
            Some(written) => {
                self.compare_at(path, read, written, found)?;
            }
            None => self.add(found, rule, path, self.change(read, None)),
        }
        self.comparison.spend(5)
    }

    /// Describes the reader's and the writer's subschema, for the report of an incompatibility
    /// between them.
    fn change(&self, read: Id, written: Option<Id>) -> Change {
        let word = |nodes: &[Node<'_>], id| describe_schema(&nodes[follow_references(nodes, id)]);
        Change::Value {
            reader: Some(word(self.reader, read)),
            writer: written.map(|id| word(self.writer, id)),
        }
    }

    /// Checks that dropping a property or array item from a JSON Schema is compatible, and adds any
    /// violation to `found`. `written` is its schema on the writer's side. `content` says which
    /// undeclared properties or items the reader accepts.
    fn check_removed(
        &mut self,
        words: &ContainerRules,
        path: &str,
        content: ContentModel,
        written: Id,
        found: &mut Findings,
    ) -> CompareResult {
        match content {
            ContentModel::Partly(read) if !self.compare_at(path, read, written, found)? => {
                self.add(found, words.removed_not_covered, path, Change::Removed);
            }
            ContentModel::Closed if !matches!(self.writer[written].shape, Shape::Nothing) => {
                self.add(found, words.removed_from_closed, path, Change::Removed);
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that a property or array item declared only by the reader accepts whatever the writer
    /// may have put there. `read` is the reader's schema for it. `written` is the writer's schema
    /// for undeclared members, such as `additionalProperties`. Any incompatibility is added to
    /// `found`.
    fn check_added_member(
        &mut self,
        words: &ContainerRules,
        path: &str,
        read: Id,
        written: Id,
        found: &mut Findings,
    ) -> CompareResult {
        if !self.compare_at(path, read, written, found)? {
            self.add(
                found,
                words.added_not_covered,
                path,
                self.change(read, Some(written)),
            );
        }
        Ok(())
    }

    /// Compares the reader's and the writer's schemas for additional and unevaluated properties or
    /// items, and adds incompatibilities to `found`. `words` gives the paths and rules to report
    /// for an object or an array.
    fn compare_additional(
        &mut self,
        words: &ContainerRules,
        reader: AdditionalSchemas,
        writer: AdditionalSchemas,
        found: &mut Findings,
    ) -> CompareResult {
        // Only `unevaluated…` takes the empty schema for no schema.
        let is_any = |id: &Id| matches!(self.writer[*id].shape, Shape::Any);
        let is_open = writer.unevaluated.as_ref().is_some_and(is_any)
            && reader
                .unevaluated
                .is_some_and(|id| !matches!(self.reader[id].shape, Shape::Any));
        let writer_unevaluated = if is_open { None } else { writer.unevaluated };
        let both = [
            (words.additional, reader.additional, writer.additional),
            (words.unevaluated, reader.unevaluated, writer_unevaluated),
        ];

        for ((path, [removed, narrowed]), read, written) in both {
            let Some(read) = read else { continue };
            let was_closed =
                written.is_some_and(|id| matches!(self.writer[id].shape, Shape::Nothing));
            if matches!(self.reader[read].shape, Shape::Nothing) && !was_closed {
                self.add(found, removed, path, self.change(read, written));
            } else {
                self.compare_optional(path, narrowed, read, written, found)?;
            }
        }
        Ok(())
    }

    /// Tells how an object's JSON Schema treats the undeclared property `name`: it allows it,
    /// forbids it or constrains it by a subschema. `patternProperties` is tried first.
    fn property_content_model(
        &mut self,
        nodes: &[Node<'_>],
        object: &ObjectShape<'a>,
        name: &str,
    ) -> CompareResult<ContentModel> {
        for &(pattern, id) in &object.patterns {
            self.comparison
                .spend(if self.patterns.contains_key(pattern) {
                    MATCH_STEPS
                } else {
                    PATTERN_STEPS
                })?;

            let pattern = self
                .patterns
                .entry(pattern)
                .or_insert_with(|| JavaPattern::new(pattern).ok());
            match pattern.as_ref().map(|pattern| pattern.find_all(name)) {
                Some(Ok(matches)) if !matches.is_empty() => return Ok(ContentModel::Partly(id)),
                Some(Err(_)) => return Err(TooComplex),
                _ => {}
            }
        }

        Ok(match content_model(nodes, object.rest) {
            ContentModel::Open if !object.patterns.is_empty() => ContentModel::Closed,
            content => content,
        })
    }
}

/// Returns whether undeclared properties or items are allowed, forbidden or limited by a schema.
fn content_model(nodes: &[Node<'_>], rest: AdditionalSchemas) -> ContentModel {
    let unevaluated = rest
        .unevaluated
        .filter(|id| !matches!(nodes[*id].shape, Shape::Any));
    match rest.additional.or(unevaluated) {
        None => ContentModel::Open,
        Some(id) if matches!(nodes[id].shape, Shape::Nothing) => ContentModel::Closed,
        Some(id) => ContentModel::Partly(id),
    }
}
