//! Whether one schema accepts every value that another allows, by Confluent's rules.
//!
//! The rules compare keywords, not sets of values: a change that they do not understand is refused.

mod containers;

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;

use ottla_pattern::JavaPattern;

use super::load::{Id, Node, ROOT, Shape, load};
use super::rules::{self, Change, Finding, Limit};
use super::{JsonSchema, matching};
use crate::compatibility::{Comparison, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex};
use crate::json::Json;
use crate::parsed::shortened;

/// The steps that a cached pair and a finding are charged, since they take memory.
const PAIR_STEPS: usize = 20;
const FINDING_STEPS: usize = 50;

type Findings = Vec<Finding>;
type CompareResult<T = ()> = Result<T, TooComplex>;

/// Lists the incompatibilities that keep the JSON Schema `reader` from reading data written with
/// `writer`.
pub(in crate::parsed) fn compare(
    reader: &JsonSchema,
    writer: &JsonSchema,
    comparison: &mut Comparison,
) -> CompareResult<Vec<Incompatibility>> {
    // Both were loaded once, when they were parsed.
    let [reader, writer] =
        [reader, writer].map(|schema| load(&schema.documents).map_err(|_| TooComplex));
    let reader = reader?;
    let writer = writer?;
    let mut diff = Diff {
        reader: &reader,
        writer: &writer,
        is_swapped: false,
        comparison,
        pairs: HashMap::new(),
        assumed: HashSet::new(),
        patterns: HashMap::new(),
    };

    loop {
        let found = diff.compare_schemas(ROOT, ROOT)?;
        // A pair that is met inside itself is assumed to fit. If it then does not, all pairs that
        // fitted under that assumption are compared again.
        if !found.is_empty()
            || diff
                .assumed
                .drain()
                .all(|pair| diff.pairs[&pair].as_ref().is_some_and(Vec::is_empty))
        {
            return Ok(found
                .into_iter()
                .map(|finding| finding.told(diff.comparison.direction))
                .collect());
        }
        diff.pairs
            .retain(|_, found| found.as_ref().is_some_and(|found| !found.is_empty()));
    }
}

/// The state of a comparison between a reader's and a writer's schema.
struct Diff<'a> {
    reader: &'a [Node<'a>],
    writer: &'a [Node<'a>],
    /// Inside a `not`, reader and writer change places.
    is_swapped: bool,
    comparison: &'a mut Comparison,
    /// The findings for each compared pair, or `None` while the pair is being compared.
    pairs: HashMap<(bool, Id, Id), Option<Findings>>,
    assumed: HashSet<(bool, Id, Id)>,
    patterns: HashMap<&'a str, Option<JavaPattern>>,
}

impl<'a> Diff<'a> {
    /// Returns the incompatibilities between two subschemas, caching the result.
    fn compare_schemas(&mut self, reader: Id, writer: Id) -> CompareResult<Findings> {
        let reader = follow_references(self.reader, reader);
        let writer = follow_references(self.writer, writer);
        let pair = (self.is_swapped, reader, writer);
        match self.pairs.get(&pair) {
            Some(Some(found)) => {
                return self
                    .comparison
                    .spend(1 + found.len())
                    .map(|()| found.clone());
            }
            Some(None) => {
                self.assumed.insert(pair);
                return Ok(Findings::new());
            }
            None => self.pairs.insert(pair, None),
        };

        self.comparison.enter()?;
        self.comparison
            .spend(step_cost(&self.reader[reader]) + step_cost(&self.writer[writer]))?;
        let mut found = Findings::new();
        if !self.is_compatible_by_subschema(reader, writer)? {
            self.compare_shapes(&self.reader[reader], &self.writer[writer], &mut found)?;
        }

        self.comparison.leave();
        self.comparison
            .spend(PAIR_STEPS + FINDING_STEPS * found.len())?;
        self.pairs.insert(pair, Some(found.clone()));
        Ok(found)
    }

    /// Returns whether the reader's subschema is compatible with the writer's.
    fn is_compatible(&mut self, reader: Id, writer: Id) -> CompareResult<bool> {
        Ok(self.compare_schemas(reader, writer)?.is_empty())
    }

    /// Compares two subschemas, and adds their incompatibilities to `found` with `path` in front.
    /// Returns whether there were none.
    fn compare_at(
        &mut self,
        path: &str,
        reader: Id,
        writer: Id,
        found: &mut Findings,
    ) -> CompareResult<bool> {
        let inner = self.compare_schemas(reader, writer)?;
        let fits = inner.is_empty();
        for finding in inner {
            self.add(
                found,
                finding.rule,
                &format!("{path}{}", finding.path),
                finding.change,
            );
        }
        Ok(fits)
    }

    /// Adds a schema incompatibility to `found`, unless the compatibility policy ignores its `rule`
    /// or there are already `MAX_INCOMPATIBILITIES`.
    fn add(&self, found: &mut Findings, rule: &'static str, path: &str, change: Change) {
        if found.len() < MAX_INCOMPATIBILITIES && rules::applies(rule, self.comparison.policy) {
            found.push(Finding {
                rule,
                path: shortened(path),
                change,
            });
        }
    }

    /// Tells whether a single subschema makes two JSON Schemas compatible. Either an alternative of
    /// the reader's `anyOf` or `oneOf` accepts the writer, or the reader accepts a member of the
    /// writer's `allOf`. Returns false unless exactly one side is such a combination.
    fn is_compatible_by_subschema(&mut self, reader: Id, writer: Id) -> CompareResult<bool> {
        let pairs: Vec<_> = match (&self.reader[reader].shape, &self.writer[writer].shape) {
            (Shape::Combined(..), Shape::Combined(..)) => Vec::new(),
            (Shape::Combined(how, parts), _) if parts.len() == 1 || *how != "allOf" => {
                parts.iter().map(|part| (*part, writer)).collect()
            }
            (_, Shape::Combined(how, parts)) if parts.len() == 1 || *how == "allOf" => {
                parts.iter().map(|part| (reader, *part)).collect()
            }
            _ => Vec::new(),
        };
        self.comparison.spend(pairs.len())?;
        for (reader, writer) in pairs {
            if self.is_compatible(reader, writer)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Compares two subschemas by the rules for their kind, and adds the incompatibilities to
    /// `found`.
    fn compare_shapes(
        &mut self,
        reader: &'a Node<'a>,
        writer: &'a Node<'a>,
        found: &mut Findings,
    ) -> CompareResult {
        match (&reader.shape, &writer.shape) {
            (Shape::Any, _) | (_, Shape::Nothing) => {}
            (Shape::Array(read), Shape::Array(written)) => {
                self.compare_arrays(read, written, found)?;
                self.compare_limits(rules::ARRAY_LIMITS, reader, writer, found);
                let [read, written] =
                    [reader, writer].map(|node| node.json["uniqueItems"].as_bool() == Some(true));
                if read && !written {
                    self.add_keyword_finding(
                        found,
                        "UNIQUE_ITEMS_ADDED",
                        "uniqueItems",
                        reader,
                        writer,
                    );
                }
            }
            (Shape::Object(read), Shape::Object(written)) => {
                self.compare_objects(read, written, found)?;
                self.compare_limits(rules::OBJECT_LIMITS, reader, writer, found);
            }
            (Shape::Combined(how, read), Shape::Combined(written_how, written)) => {
                self.compare_combined(how, read, written_how, written, found)?;
            }
            (Shape::Not(read), Shape::Not(written)) => {
                self.swap();
                let fits = self.is_compatible(*written, *read)?;
                self.swap();
                if !fits {
                    self.add(
                        found,
                        "NOT_TYPE_EXTENDED",
                        "/not",
                        Change::Lacks("all values".to_owned()),
                    );
                }
            }
            _ => self.compare_scalars(reader, writer, found)?,
        }
        Ok(())
    }

    /// Swaps the reader's and the writer's schema. JSON Schema's `not` keyword needs this, since it
    /// reverses the direction of compatibility.
    fn swap(&mut self) {
        (self.reader, self.writer, self.is_swapped) = (self.writer, self.reader, !self.is_swapped);
    }

    /// Compares two scalar schemas, or reports a changed type if their kinds differ.
    fn compare_scalars(
        &mut self,
        reader: &Node<'_>,
        writer: &Node<'_>,
        found: &mut Findings,
    ) -> CompareResult {
        let types = || Change::Value {
            reader: Some(describe_schema(reader)),
            writer: Some(describe_schema(writer)),
        };
        let differs = |keyword| {
            reader.get(keyword).is_some_and(|read| {
                writer
                    .get(keyword)
                    .is_none_or(|written| comparison_key(written) != comparison_key(read))
            })
        };

        match (&reader.shape, &writer.shape) {
            (Shape::String, Shape::String) => {
                self.compare_limits(rules::STRING_LIMITS, reader, writer, found);
                if differs("pattern") {
                    let rule = if writer.get("pattern").is_some() {
                        "PATTERN_CHANGED"
                    } else {
                        "PATTERN_ADDED"
                    };
                    self.add_keyword_finding(found, rule, "pattern", reader, writer);
                }
            }
            (
                Shape::Number { is_integer },
                Shape::Number {
                    is_integer: was_integer,
                },
            ) => {
                self.compare_limits(rules::NUMBER_LIMITS, reader, writer, found);
                if let Some(rule) = multiple_of_violation(reader, writer) {
                    self.add_keyword_finding(found, rule, "multipleOf", reader, writer);
                }
                if *is_integer && !was_integer {
                    self.add(found, "TYPE_NARROWED", "", types());
                }
            }
            (Shape::Const, Shape::Const) if differs("const") => {
                self.add_keyword_finding(found, "ENUM_ARRAY_CHANGED", "const", reader, writer);
            }
            (Shape::Enum, Shape::Enum) => {
                let [read, written] =
                    [reader, writer].map(|node| node.json["enum"].as_array().unwrap_or_default());
                self.comparison.spend(5 * (read.len() + written.len()))?;
                let [keys, written_keys] = [read, written]
                    .map(|values| values.iter().map(comparison_key).collect::<HashSet<_>>());
                let missing = Vec::from_iter(
                    written
                        .iter()
                        .filter(|value| !keys.contains(&comparison_key(value)))
                        .cloned(),
                );

                if !missing.is_empty() {
                    let rule = if keys.is_subset(&written_keys) {
                        "ENUM_ARRAY_NARROWED"
                    } else {
                        "ENUM_ARRAY_CHANGED"
                    };
                    self.add(
                        found,
                        rule,
                        "/enum",
                        Change::Lacks(shortened(format!("the values {}", Json::Array(missing)))),
                    );
                }
            }
            (read, written) if discriminant(read) == discriminant(written) => {}
            // Connect's converter once wrote decimals as another type.
            _ if [reader, writer]
                .iter()
                .all(|node| node.json["connect.type"].as_str() == Some("bytes")) => {}
            _ => self.add(found, "TYPE_CHANGED", "", types()),
        }
        Ok(())
    }

    /// Adds to `found` a change to a JSON Schema keyword, such as `maximum`, under the
    /// compatibility rule `rule`. The entry shows the keyword's value in the reader's and the
    /// writer's schema.
    fn add_keyword_finding(
        &self,
        found: &mut Findings,
        rule: &'static str,
        keyword: &str,
        reader: &Node<'_>,
        writer: &Node<'_>,
    ) {
        let [reader, writer] = [reader, writer]
            .map(|node| node.get(keyword).map(|value| shortened(value.to_string())));
        self.add(
            found,
            rule,
            &format!("/{keyword}"),
            Change::Value { reader, writer },
        );
    }

    /// Adds a finding for each bound in `limits`, such as `maxLength`, that the reader's schema
    /// adds or makes stricter than the writer's.
    fn compare_limits(
        &self,
        limits: &[Limit],
        reader: &Node<'_>,
        writer: &Node<'_>,
        found: &mut Findings,
    ) {
        for limit in limits {
            let [read, written] = [reader, writer].map(|node| {
                let usual = || {
                    (limit.keyword == "minContains" && node.get("contains").is_some())
                        .then(|| 1.into())
                };
                node.get(limit.keyword)
                    .and_then(|value| value.as_number()?.to_decimal())
                    .or_else(usual)
            });
            let rule = match (read, written) {
                (Some(read), Some(written))
                    if read != written && (read < written) == limit.is_maximum =>
                {
                    limit.tightened
                }
                (Some(_), None) if reader.get(limit.keyword).is_some() => limit.added,
                _ => continue,
            };
            self.add_keyword_finding(found, rule, limit.keyword, reader, writer);
        }
    }

    /// Adds to `found` the incompatibilities between a reader's and a writer's `allOf`, `anyOf` or
    /// `oneOf`. Each tuple holds the keyword and its subschemas, with the reader's first.
    fn compare_combined(
        &mut self,
        how: &str,
        read: &[Id],
        written_how: &str,
        written: &[Id],
        found: &mut Findings,
    ) -> CompareResult {
        let read = distinct(self.reader, read, self.comparison)?;
        let written = distinct(self.writer, written, self.comparison)?;
        let counted = |how, parts: &[Id]| Some(format!("{how} with {} schemas", parts.len()));
        let change = Change::Value {
            reader: counted(how, &read),
            writer: counted(written_how, &written),
        };
        let is_wider = how == "anyOf"
            || (written.len() == 1 && (read.len() == 1 || how == "oneOf"))
            || (read.len() == 1 && written_how == "allOf");
        if how != written_how && !is_wider {
            self.add(found, "COMBINED_TYPE_CHANGED", "", change);
            return Ok(());
        }

        if read.len() > written.len() && how == "allOf" {
            self.add(found, "PRODUCT_TYPE_EXTENDED", "", change);
        } else if read.len() < written.len() && written_how != "allOf" {
            self.add(found, "SUM_TYPE_NARROWED", "", change);
        }

        let partners = matching::maximum_matching(written.len(), read.len(), |from, to| {
            self.is_compatible(read[to], written[from])
        })?;
        if partners.iter().flatten().count() < read.len().min(written.len()) {
            let index = partners
                .iter()
                .position(Option::is_none)
                .unwrap_or_default();
            let part = format!(
                "{written_how}/{index} ({})",
                describe_schema(&self.writer[follow_references(self.writer, written[index])])
            );
            self.add(
                found,
                "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
                "",
                Change::Lacks(part),
            );

            // The reader's unmatched part is most likely the changed version of this one.
            let taken: HashSet<_> = partners.into_iter().flatten().collect();
            if let Some(left_over) = (0..read.len()).find(|index| !taken.contains(index)) {
                self.compare_at(
                    &format!("/{written_how}/{index}"),
                    read[left_over],
                    written[index],
                    found,
                )?;
            }
        }
        Ok(())
    }
}

/// Estimates the work of comparing a schema's own keywords, not counting its subschemas. The result
/// is charged to the compatibility check's step limit.
fn step_cost(node: &Node<'_>) -> usize {
    let bytes = |(keyword, value): (&String, &Json)| match value {
        _ if ["const", "enum", "pattern"].contains(&keyword.as_str()) => value.to_string().len(),
        Json::Object(fields) if keyword != "$defs" && keyword != "definitions" => {
            fields.keys().map(String::len).sum()
        }
        Json::Number(number) => number.to_decimal().map_or(0, |decimal| {
            decimal.fractional_digit_count().unsigned_abs() as usize
        }),
        _ => 0,
    };
    node.json
        .as_object()
        .into_iter()
        .flatten()
        .map(|field| 1 + bytes(field) / 4)
        .sum()
}

/// Follows references until it reaches a schema that is not one.
fn follow_references(nodes: &[Node<'_>], mut id: Id) -> Id {
    while let Shape::Reference(target) = nodes[id].shape {
        id = target;
    }
    id
}

/// Returns the subschemas in `parts` without those whose JSON equals an earlier one's.
fn distinct(
    nodes: &[Node<'_>],
    parts: &[Id],
    comparison: &mut Comparison,
) -> CompareResult<Vec<Id>> {
    // The parts that stand for the keywords of one schema share its text.
    if parts.len() < 2 || std::ptr::eq(nodes[parts[0]].json, nodes[parts[1]].json) {
        return Ok(parts.to_vec());
    }

    let mut seen = HashSet::new();
    let mut kept = Vec::new();
    for &part in parts {
        let key = comparison_key(nodes[part].json);
        comparison.spend(1 + key.len() / 8)?;
        if seen.insert(key) {
            kept.push(part);
        }
    }
    Ok(kept)
}

/// Returns a canonical text for comparing JSON values: an object's keys are sorted, and a top-level
/// number is normalised.
fn comparison_key(value: &Json) -> String {
    if let Some(number) = value.as_number().and_then(|number| number.to_decimal()) {
        return number.normalized().to_scientific_notation();
    }
    let mut sorted = value.clone();
    sorted.sort_keys();
    sorted.to_string()
}

/// Returns the rule that a change of `multipleOf` breaks, or `None` if it is compatible.
fn multiple_of_violation(reader: &Node<'_>, writer: &Node<'_>) -> Option<&'static str> {
    let [read, written] =
        [reader, writer].map(|node| node.get("multipleOf")?.as_number()?.to_decimal());
    let read = read?;
    let zero = crate::BigDecimal::default();
    match written {
        None => Some("MULTIPLE_OF_ADDED"),
        Some(written) if &written % &read == zero => None,
        Some(written) if &read % &written == zero => Some("MULTIPLE_OF_EXPANDED"),
        Some(_) => Some("MULTIPLE_OF_CHANGED"),
    }
}

/// Describes a schema in a word or two.
fn describe_schema(node: &Node<'_>) -> String {
    let word = match &node.shape {
        Shape::Any | Shape::Reference(_) => "true",
        Shape::Nothing => "false",
        Shape::Null => "null",
        Shape::Boolean => "boolean",
        Shape::Number { is_integer: true } => "integer",
        Shape::Number { is_integer: false } => "number",
        Shape::String => "string",
        Shape::Const => "const",
        Shape::Enum => "enum",
        Shape::Array(_) => "array",
        Shape::Object(_) => "object",
        Shape::Not(_) => "not",
        Shape::Conditional(_) => "if",
        Shape::Combined(how, _) if node.get(how).is_some() => how,
        Shape::Combined(..) => {
            let keywords = node.json.as_object().into_iter().flatten().take(8);
            let keywords = keywords.map(|(key, value)| {
                if key == "type" {
                    value.to_string()
                } else {
                    key.clone()
                }
            });
            return shortened(keywords.collect::<Vec<_>>().join(" with "));
        }
    };
    word.to_owned()
}
