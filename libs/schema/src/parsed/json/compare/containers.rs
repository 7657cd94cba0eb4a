//! The rules for objects and arrays, which depend on whether they allow undeclared properties or
//! items.

use std::collections::BTreeSet;

use ottla_pattern::JavaPattern;

use super::{Compared, Diff, Found, described, followed};
use crate::compatibility::TooComplex;
use crate::parsed::json::load::{ArrayShape, Id, Node, ObjectShape, Rest, Shape};
use crate::parsed::json::rules::Change;
use crate::parsed::shortened;

/// The steps that compiling a pattern counts for, and matching a name with it.
const PATTERN_STEPS: usize = 200_000;
const MATCH_STEPS: usize = 2_000;

/// A schema's content model: its rule for a property or an item that it does not name.
enum Content {
    Open,
    Partly(Id),
    Closed,
}

/// The keyword paths and rule names for reporting incompatibilities in either an object's
/// properties or an array's items.
struct Words {
    additional: (&'static str, [&'static str; 2]),
    unevaluated: (&'static str, [&'static str; 2]),
    removed_from_closed: &'static str,
    removed_not_covered: &'static str,
    added_not_covered: &'static str,
}

const PROPERTIES: Words = Words {
    additional: (
        "/additionalProperties",
        ["ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"],
    ),
    unevaluated: (
        "/unevaluatedProperties",
        ["UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"],
    ),
    removed_from_closed: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

const ITEMS: Words = Words {
    additional: ("/additionalItems", ["ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"]),
    unevaluated: ("/unevaluatedItems", ["UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"]),
    removed_from_closed: "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    removed_not_covered: "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
    added_not_covered: "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
};

impl<'a> Diff<'a> {
    /// Compares two object schemas, and adds the incompatibilities to `found`.
    pub(super) fn objects(
        &mut self,
        reader: &ObjectShape<'a>,
        writer: &ObjectShape<'a>,
        found: &mut Found,
    ) -> Compared {
        self.comparison.spend(5 * (reader.properties.len() + writer.properties.len()))?;
        for (&name, &written) in &writer.properties {
            let path = format!("/properties/{name}");
            let Some(&read) = reader.properties.get(name) else {
                let content = self.content(self.reader, reader, name)?;
                self.removed(&PROPERTIES, &path, content, written, found)?;
                continue;
            };
            if reader.required.contains(name)
                && !writer.required.contains(name)
                && self.reader[read].get("default").is_none()
            {
                self.add(found, "REQUIRED_ATTRIBUTE_ADDED", &format!("/required/{name}"), Change::Required);
            }
            self.within(&path, read, written, found)?;
        }
        for (&name, &read) in
            reader.properties.iter().filter(|(name, _)| !writer.properties.contains_key(*name))
        {
            let content = self.content(self.writer, writer, name)?;
            self.added_property(
                &format!("/properties/{name}"),
                read,
                reader.required.contains(name),
                content,
                found,
            )?;
        }
        self.dependencies(reader, writer, found)?;
        self.rests(&PROPERTIES, reader.rest, writer.rest, found)
    }

    /// Checks a property that only the reader declares against the writer's content model.
    fn added_property(
        &mut self,
        path: &str,
        read: Id,
        is_required: bool,
        content: Content,
        found: &mut Found,
    ) -> Compared {
        let has_default = self.reader[read].get("default").is_some();
        if let Content::Partly(written) = content {
            self.added_to_partly_open(&PROPERTIES, path, read, written, found)?;
        }
        let (rule, change) = match (content, is_required, has_default) {
            (Content::Open, ..) if matches!(self.reader[read].shape, Shape::Any) => return Ok(()),
            (Content::Open, true, false) => {
                ("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", Change::Required)
            }
            (Content::Open, true, true) => {
                ("REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL", Change::AddedToOpen)
            }
            (Content::Open, false, _) => {
                ("OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", Change::AddedToOpen)
            }
            (_, true, false) => ("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", Change::Required),
            _ => return Ok(()),
        };
        self.add(found, rule, path, change);
        Ok(())
    }

    /// Reports the property dependencies that the reader has added or tightened.
    fn dependencies(
        &mut self,
        reader: &ObjectShape<'a>,
        writer: &ObjectShape<'a>,
        found: &mut Found,
    ) -> Compared {
        for (name, read) in &reader.dependent_names {
            self.comparison.spend(1 + read.len())?;
            let rule = match writer.dependent_names.get(name) {
                None => "DEPENDENCY_ARRAY_ADDED",
                Some(written) if read.is_subset(written) => continue,
                Some(written) if written.is_subset(read) => "DEPENDENCY_ARRAY_EXTENDED",
                Some(_) => "DEPENDENCY_ARRAY_CHANGED",
            };
            let [reader, writer] = [Some(read), writer.dependent_names.get(name)].map(|names| {
                let names: BTreeSet<_> = names?.iter().collect();
                Some(shortened(format!("{:?}", Vec::from_iter(names))))
            });
            self.add(found, rule, &format!("/dependencies/{name}"), Change::Value { reader, writer });
        }
        for (name, &read) in &reader.dependent_schemas {
            self.optional(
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
    pub(super) fn arrays(&mut self, reader: &ArrayShape, writer: &ArrayShape, found: &mut Found) -> Compared {
        if let Some(read) = reader.items {
            self.optional("/items", "SCHEMA_ADDED", read, writer.items, found)?;
        }
        for index in 0..reader.prefix.len().max(writer.prefix.len()) {
            self.comparison.spend(5)?;
            let path = format!("/items/{index}");
            match (reader.prefix.get(index), writer.prefix.get(index), content(self.writer, writer.rest)) {
                (Some(&read), Some(&written), _) => _ = self.within(&path, read, written, found)?,
                (None, Some(&written), _) => {
                    self.removed(&ITEMS, &path, content(self.reader, reader.rest), written, found)?;
                }
                (Some(&read), None, Content::Partly(written)) => {
                    self.added_to_partly_open(&ITEMS, &path, read, written, found)?;
                }
                (Some(&read), None, Content::Open) if !matches!(self.reader[read].shape, Shape::Any) => {
                    self.add(found, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", &path, Change::AddedToOpen);
                }
                _ => {}
            }
        }
        self.rests(&ITEMS, reader.rest, writer.rest, found)
    }

    /// Compares the reader's subschema at `path` with the writer's, or reports a violation of
    /// `rule` if the writer has none.
    fn optional(
        &mut self,
        path: &str,
        rule: &'static str,
        read: Id,
        written: Option<Id>,
        found: &mut Found,
    ) -> Compared {
        match written {
            Some(written) => _ = self.within(path, read, written, found)?,
            None => self.add(found, rule, path, self.change(read, None)),
        }
        self.comparison.spend(5)
    }

    /// Describes the reader's and the writer's subschema for a finding.
    fn change(&self, read: Id, written: Option<Id>) -> Change {
        let word = |nodes: &[Node<'_>], id| described(&nodes[followed(nodes, id)]);
        Change::Value {
            reader: Some(word(self.reader, read)),
            writer: written.map(|id| word(self.writer, id)),
        }
    }

    /// Checks a property or item that only the writer declares against the reader's content model.
    fn removed(
        &mut self,
        words: &Words,
        path: &str,
        content: Content,
        written: Id,
        found: &mut Found,
    ) -> Compared {
        match content {
            Content::Partly(read) if !self.within(path, read, written, found)? => {
                self.add(found, words.removed_not_covered, path, Change::Removed);
            }
            Content::Closed if !matches!(self.writer[written].shape, Shape::Nothing) => {
                self.add(found, words.removed_from_closed, path, Change::Removed);
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks a property or item that only the reader declares against the writer's schema for
    /// undeclared ones.
    fn added_to_partly_open(
        &mut self,
        words: &Words,
        path: &str,
        read: Id,
        written: Id,
        found: &mut Found,
    ) -> Compared {
        if !self.within(path, read, written, found)? {
            self.add(found, words.added_not_covered, path, self.change(read, Some(written)));
        }
        Ok(())
    }

    /// Compares the schemas for additional and unevaluated properties or items.
    fn rests(&mut self, words: &Words, reader: Rest, writer: Rest, found: &mut Found) -> Compared {
        // Only `unevaluated…` takes the empty schema for no schema.
        let is_any = |id: &Id| matches!(self.writer[*id].shape, Shape::Any);
        let is_open = writer.unevaluated.as_ref().is_some_and(is_any)
            && reader.unevaluated.is_some_and(|id| !matches!(self.reader[id].shape, Shape::Any));
        let both = [
            (words.additional, reader.additional, writer.additional),
            (words.unevaluated, reader.unevaluated, writer.unevaluated.filter(|_| !is_open)),
        ];
        for ((path, [removed, narrowed]), read, written) in both {
            let Some(read) = read else { continue };
            let was_closed = written.is_some_and(|id| matches!(self.writer[id].shape, Shape::Nothing));
            if matches!(self.reader[read].shape, Shape::Nothing) && !was_closed {
                self.add(found, removed, path, self.change(read, written));
            } else {
                self.optional(path, narrowed, read, written, found)?;
            }
        }
        Ok(())
    }

    /// Returns the content model that applies to the undeclared property `name`, trying
    /// `patternProperties` first.
    fn content(&mut self, nodes: &[Node<'_>], object: &ObjectShape<'a>, name: &str) -> Compared<Content> {
        for &(pattern, id) in &object.patterns {
            self.comparison.spend(if self.patterns.contains_key(pattern) {
                MATCH_STEPS
            } else {
                PATTERN_STEPS
            })?;
            let pattern = self.patterns.entry(pattern).or_insert_with(|| JavaPattern::new(pattern).ok());
            match pattern.as_ref().map(|pattern| pattern.find_all(name)) {
                Some(Ok(matches)) if !matches.is_empty() => return Ok(Content::Partly(id)),
                Some(Err(_)) => return Err(TooComplex),
                _ => {}
            }
        }
        Ok(match content(nodes, object.rest) {
            Content::Open if !object.patterns.is_empty() => Content::Closed,
            content => content,
        })
    }
}

/// Returns whether undeclared properties or items are allowed, forbidden or limited by a schema.
fn content(nodes: &[Node<'_>], rest: Rest) -> Content {
    let unevaluated = rest.unevaluated.filter(|id| !matches!(nodes[*id].shape, Shape::Any));
    match rest.additional.or(unevaluated) {
        None => Content::Open,
        Some(id) if matches!(nodes[id].shape, Shape::Nothing) => Content::Closed,
        Some(id) => Content::Partly(id),
    }
}
