//! Whether one schema reads the data of another, with the verdicts of Java's `SchemaCompatibility`.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use ottla_base::tree::IntoTree as _;

use super::{AvroSchema, Field, Kind, Name, NodeId};
use crate::compatibility::{Comparison, Incompatibility, MAX_INCOMPATIBILITIES, TooComplex};
use crate::parsed::{Format, shortened};

/// The steps that a cached pair and a message are charged, since they take memory.
const PAIR_STEPS: usize = 50;
const MESSAGE_STEPS: usize = 500;

type Incompatibilities = Vec<Rc<Incompatibility>>;

/// Lists the reasons why the `reader` schema cannot read data written with the `writer` schema.
pub(in crate::parsed) fn compare(
    reader: &AvroSchema,
    writer: &AvroSchema,
    comparison: &mut Comparison,
) -> Result<Vec<Incompatibility>, TooComplex> {
    let mut diff = Diff {
        reader,
        writer,
        comparison,
        named: HashMap::new(),
        path: Vec::new(),
        field: None,
    };
    Ok(diff
        .compare_types(reader.root, writer.root)?
        .into_iter()
        .map(Rc::unwrap_or_clone)
        .collect())
}

/// The state of a comparison between a reader's and a writer's schema.
struct Diff<'a> {
    reader: &'a AvroSchema,
    writer: &'a AvroSchema,
    comparison: &'a mut Comparison,
    /// The findings for each pair of named types. A pair that is still being compared has none yet,
    /// which ends a recursion.
    named: HashMap<(NodeId, NodeId), Incompatibilities>,
    path: Vec<PathSegment>,
    /// The innermost field of the reader on the current path.
    field: Option<(&'a Name, &'a Field)>,
}

/// A segment of a path into a schema's JSON.
#[derive(Clone, Copy)]
enum PathSegment {
    Key(&'static str),
    Index(usize),
}

impl<'a> Diff<'a> {
    /// Returns the incompatibilities between a reader's and a writer's type.
    fn compare_types(
        &mut self,
        reader: NodeId,
        writer: NodeId,
    ) -> Result<Incompatibilities, TooComplex> {
        self.comparison.enter()?;
        let found = match (&self.reader[reader].kind, &self.writer[writer].kind) {
            (_, Kind::Union(branches)) => {
                let mut found = Incompatibilities::new();
                for (index, branch) in branches.iter().enumerate() {
                    merge(
                        &mut found,
                        self.compare_at(&[PathSegment::Index(index)], reader, *branch)?,
                    );
                }
                found
            }
            (Kind::Union(branches), _) => self.compare_branches(reader, branches, writer)?,
            (Kind::Array(reader), Kind::Array(writer)) => {
                self.compare_at(&[PathSegment::Key("items")], *reader, *writer)?
            }
            (Kind::Map(reader), Kind::Map(writer)) => {
                self.compare_at(&[PathSegment::Key("values")], *reader, *writer)?
            }
            (a, b) if !can_read(a, b) => self.type_mismatch(reader, writer)?,
            _ => self.compare_named_types(reader, writer)?,
        };
        self.comparison.leave();
        Ok(found)
    }

    /// Finds the incompatibilities between a nested reader type and writer type. `steps` lead to
    /// them from the enclosing type, and give the location in reports.
    fn compare_at(
        &mut self,
        steps: &[PathSegment],
        reader: NodeId,
        writer: NodeId,
    ) -> Result<Incompatibilities, TooComplex> {
        self.path.extend(steps);
        let found = self.compare_types(reader, writer);
        self.path.truncate(self.path.len() - steps.len());
        found
    }

    /// Reports an incompatibility unless some branch of the reader's union can read the writer's
    /// type.
    fn compare_branches(
        &mut self,
        union: NodeId,
        branches: &[NodeId],
        writer: NodeId,
    ) -> Result<Incompatibilities, TooComplex> {
        let written = &self.writer[writer];
        let mut cause = None;
        for &branch in branches {
            let names = self.reader[branch].name().zip(written.name());
            self.comparison
                .spend(1 + names.map_or(0, |(name, _)| name.aliases.len()))?;
            if can_read(&self.reader[branch].kind, &written.kind)
                && names.is_none_or(|(a, b)| is_named_alike(a, b))
            {
                let Some(first) = self.compare_types(branch, writer)?.into_iter().next() else {
                    return Ok(Incompatibilities::new());
                };
                cause.get_or_insert(first);
            }
        }

        let (reading, writing) = self.comparison.direction.roles();
        let union = self.reader.describe(union);
        let branch = self.writer.describe(writer);
        let (description, fix) = match cause {
            // Java reports only the union, though the fault lies inside one of its branches.
            Some(cause) if cause.rule == "MISSING_UNION_BRANCH" => {
                (cause.description.clone(), cause.fix.clone())
            }
            Some(cause) => (
                format!("{}, so the union cannot read {branch}", cause.description),
                cause.fix.clone(),
            ),
            None => (
                format!(
                    "{} is {union} in the {reading} schema, which lacks {branch} of the {writing} schema",
                    self.describe_location()
                ),
                self.comparison.direction.pick(
                    format!("Add {branch} to the union"),
                    format!("Put {branch} into a new field"),
                ),
            ),
        };

        let info = format!(
            "reader union lacking writer type: {}",
            written.kind.name().to_uppercase()
        );
        self.incompatibility("MISSING_UNION_BRANCH", &[], description, fix, info)
    }

    /// Reports a `TYPE_MISMATCH` incompatibility, with a suggested fix, for a reader's type that
    /// cannot read the writer's.
    fn type_mismatch(
        &mut self,
        reader: NodeId,
        writer: NodeId,
    ) -> Result<Incompatibilities, TooComplex> {
        let (reading, writing) = self.comparison.direction.roles();
        let read = self.reader.describe(reader);
        let written = self.writer.describe(writer);
        let description = format!(
            "{} is {read} in the {reading} schema, which cannot read {written} of the {writing} schema",
            self.describe_location()
        );
        let fix = self.comparison.direction.pick(
            format!(
                "Keep {written}, make the type a union with {written}, or add a new field with a default"
            ),
            format!("Keep {read}, and put {written} into a new field"),
        );
        let [read, written] = [&self.reader[reader], &self.writer[writer]]
            .map(|node| node.kind.name().to_uppercase());
        let info = format!("reader type: {read} not compatible with writer type: {written}");
        self.incompatibility("TYPE_MISMATCH", &[], description, fix, info)
    }

    /// Compares two record, enum or fixed types, caching the result. Finds nothing for unnamed
    /// types.
    fn compare_named_types(
        &mut self,
        reader: NodeId,
        writer: NodeId,
    ) -> Result<Incompatibilities, TooComplex> {
        let read = &self.reader[reader];
        let written = &self.writer[writer];
        let Some((name, written_name)) = read.name().zip(written.name()) else {
            return Ok(Incompatibilities::new());
        };
        if let Some(found) = self.named.get(&(reader, writer)) {
            return Ok(found.clone());
        }

        self.comparison.spend(PAIR_STEPS + name.aliases.len())?;
        self.named
            .insert((reader, writer), Incompatibilities::new());
        let mut found = self.compare_names(name, written_name)?;
        let inside = match (&read.kind, &written.kind) {
            (
                Kind::Record { fields, .. },
                Kind::Record {
                    fields: written, ..
                },
            ) => self.compare_fields(name, fields, written)?,
            (
                Kind::Enum {
                    symbols,
                    default: None,
                    ..
                },
                Kind::Enum {
                    symbols: written, ..
                },
            ) => self.compare_symbols(name, symbols, written)?,
            (Kind::Fixed { size, .. }, Kind::Fixed { size: written, .. }) if size != written => {
                let (new, old) = self
                    .comparison
                    .direction
                    .pick((size, written), (written, size));
                let description = format!(
                    "The fixed type {} has {new} bytes in the new schema and {old} in the old schema",
                    name.full
                );
                let info = format!("expected: {written}, found: {size}");
                self.incompatibility(
                    "FIXED_SIZE_MISMATCH",
                    &[PathSegment::Key("size")],
                    description,
                    format!("Keep the size {old}"),
                    info,
                )?
            }
            _ => Incompatibilities::new(),
        };
        merge(&mut found, inside);
        self.named.insert((reader, writer), found.clone());
        Ok(found)
    }

    /// Reports an incompatibility if the names of two types do not match.
    fn compare_names(
        &mut self,
        reader: &Name,
        writer: &Name,
    ) -> Result<Incompatibilities, TooComplex> {
        if is_named_alike(reader, writer) {
            return Ok(Incompatibilities::new());
        }

        let direction = self.comparison.direction;
        let (new, old) = direction.pick((&reader.full, &writer.full), (&writer.full, &reader.full));
        let description = format!("The name of the schema has changed from {old} to {new}");
        let fix = format!(
            "Keep the name{}",
            direction.pick(format!(", or add \"aliases\": [\"{old}\"]"), String::new())
        );
        self.incompatibility(
            "NAME_MISMATCH",
            &[PathSegment::Key("name")],
            description,
            fix,
            format!("expected: {}", writer.full),
        )
    }

    /// Reports the writer's enum symbols that the reader lacks.
    fn compare_symbols(
        &mut self,
        name: &Name,
        symbols: &[String],
        written: &[String],
    ) -> Result<Incompatibilities, TooComplex> {
        self.comparison.spend(symbols.len() + written.len())?;
        let mut missing: BTreeSet<&str> = written.iter().map(String::as_str).into_set();
        for symbol in symbols {
            _ = missing.remove(symbol.as_str());
        }
        if missing.is_empty() {
            return Ok(Incompatibilities::new());
        }

        let missing = format!("[{}]", Vec::from_iter(missing).join(", "));
        let (reading, writing) = self.comparison.direction.roles();
        let description = format!(
            "The enum {} in the {reading} schema is missing the symbols {missing} of the {writing} schema",
            name.full
        );
        let fix = self.comparison.direction.pick(
            "Keep them, or give the enum a \"default\"",
            "First register a version that gives the enum a \"default\", then add them",
        );
        self.incompatibility(
            "MISSING_ENUM_SYMBOLS",
            &[PathSegment::Key("symbols")],
            description,
            fix.to_owned(),
            missing,
        )
    }

    /// Compares each of the reader's fields with the writer's field that matches its name or an
    /// alias.
    fn compare_fields(
        &mut self,
        record: &'a Name,
        fields: &'a [Field],
        written: &[Field],
    ) -> Result<Incompatibilities, TooComplex> {
        self.comparison.spend(written.len())?;
        let written: HashMap<&str, NodeId> = written
            .iter()
            .map(|field| (field.name.as_str(), field.schema))
            .collect();
        let mut found = Incompatibilities::new();
        let outer = self.field;

        for (index, field) in fields.iter().enumerate() {
            self.comparison.spend(1 + field.aliases.len())?;
            self.field = Some((record, field));
            let steps = [
                PathSegment::Key("fields"),
                PathSegment::Index(index),
                PathSegment::Key("type"),
            ];
            let mut matches = [&field.name]
                .into_iter()
                .chain(&field.aliases)
                .filter_map(|name| written.get(name.as_str()));
            let more = match (matches.next(), matches.next()) {
                (Some(written), None) => self.compare_at(&steps, field.schema, *written)?,
                (Some(_), Some(_)) => {
                    let writing = self.comparison.direction.roles().1;
                    let description = format!(
                        "{} matches several fields of the {writing} schema by its aliases",
                        self.describe_location()
                    );
                    let fix = "Keep one of these names".to_owned();
                    self.incompatibility(
                        "READER_FIELD_AMBIGUOUS",
                        &steps[..2],
                        description,
                        fix,
                        field.name.clone(),
                    )?
                }
                _ if field.default.is_some() => continue,
                _ => self.missing_field(field, &steps[..2])?,
            };
            merge(&mut found, more);
            if found.len() == MAX_INCOMPATIBILITIES {
                break;
            }
        }
        self.field = outer;
        Ok(found)
    }

    /// Reports a reader's field that has no default and is missing from the writer's schema.
    fn missing_field(
        &mut self,
        field: &Field,
        steps: &[PathSegment],
    ) -> Result<Incompatibilities, TooComplex> {
        let (reading, writing) = self.comparison.direction.roles();
        let description = format!(
            "The field '{}' at path '{}' in the {reading} schema has no default value \
             and is missing in the {writing} schema",
            field.name,
            self.path(steps),
        );
        let fix = self.comparison.direction.pick(
            format!("Give it {}", self.suggest_default(field.schema)),
            "Keep it, or first register a version that gives it a default".to_owned(),
        );
        self.incompatibility(
            "READER_FIELD_MISSING_DEFAULT_VALUE",
            steps,
            description,
            fix,
            field.name.clone(),
        )
    }

    /// Suggests a default for a type, as part of an error message.
    fn suggest_default(&self, id: NodeId) -> String {
        let example = match &self.reader[id].kind {
            Kind::Union(branches)
                if branches
                    .iter()
                    .any(|branch| matches!(self.reader[*branch].kind, Kind::Null)) =>
            {
                "null"
            }
            Kind::Null => "null",
            Kind::Boolean => "false",
            Kind::Int | Kind::Long | Kind::Float | Kind::Double => "0",
            Kind::Bytes | Kind::String => "\"\"",
            Kind::Array(_) => "[]",
            Kind::Map(_) => "{}",
            Kind::Enum { symbols, .. } if !symbols.is_empty() => &format!("\"{}\"", symbols[0]),
            _ => return "a union with \"null\" for its type, and \"default\": null".to_owned(),
        };
        format!("a default, such as \"default\": {example}")
    }

    /// Names the field or type being compared, with its path, as the start of an incompatibility
    /// message.
    fn describe_location(&self) -> String {
        match self.field {
            Some((record, field)) => {
                format!(
                    "The field '{}' of {} (path '{}')",
                    field.name,
                    record.full,
                    self.path(&[])
                )
            }
            None => format!("The type at path '{}'", self.path(&[])),
        }
    }

    /// Formats the current position in the schema, followed by `last`, as a path such as
    /// `/fields/0/type`.
    fn path(&self, last: &[PathSegment]) -> String {
        let steps = self.path.iter().chain(last).map(|step| match step {
            PathSegment::Key(key) => (*key).to_owned(),
            PathSegment::Index(index) => index.to_string(),
        });
        format!("/{}", steps.collect::<Vec<_>>().join("/"))
    }

    /// Reports one violation of the Avro compatibility rule `rule`. Its location is the schema path
    /// being compared, extended by `last`. Fails if the comparison has used up its step limit.
    fn incompatibility(
        &mut self,
        rule: &'static str,
        last: &[PathSegment],
        description: String,
        fix: String,
        info: String,
    ) -> Result<Incompatibilities, TooComplex> {
        self.comparison.spend(MESSAGE_STEPS)?;
        let mut found = Incompatibility::new(Format::Avro, rule, self.path(last), description, fix);
        found.additional_info = shortened(info);
        Ok(vec![Rc::new(found)])
    }
}

/// Adds the incompatibilities in `more` to `found`, up to `MAX_INCOMPATIBILITIES`. A named type
/// that is used twice is reported once.
fn merge(found: &mut Incompatibilities, more: Incompatibilities) {
    for one in more {
        if found.len() < MAX_INCOMPATIBILITIES && !found.iter().any(|told| Rc::ptr_eq(told, &one)) {
            found.push(one);
        }
    }
}

/// Returns whether the reader's type can read the writer's: they are of the same kind, or Avro
/// allows a promotion such as `int` to `long`.
fn can_read(reader: &Kind, writer: &Kind) -> bool {
    use Kind::{Bytes, Double, Float, Int, Long, String};
    reader.name() == writer.name()
        || matches!(
            (reader, writer),
            (Long, Int)
                | (Float, Int | Long)
                | (Double, Int | Long | Float)
                | (Bytes, String)
                | (String, Bytes)
        )
}

/// Returns whether the writer's type name matches the reader's name or an alias, by Java's rules.
/// Names are compared without their namespaces. An alias in the null namespace does not match if
/// the reader's type has a namespace.
fn is_named_alike(reader: &Name, writer: &Name) -> bool {
    let sees_alias = writer.namespace().is_some() || reader.namespace().is_none();
    reader.simple() == writer.simple() || (sees_alias && reader.aliases.contains(&writer.full))
}
