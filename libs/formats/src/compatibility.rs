//! Levels of compatibility, and the messages of a change that breaks one.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::parsed::{Format, MAX_DEPTH, ParsedSchema, UnknownName, shortened};

/// The most incompatibilities that are reported for one pair of schemas.
pub(crate) const MAX_INCOMPATIBILITIES: usize = 50;
/// The limit on work for one pair of schemas. A step is about one comparison of two names.
const MAX_STEPS: usize = 20_000_000;
/// The most bytes of an old schema that an error repeats, as in Confluent's registry.
const MAX_OLD_SCHEMA_BYTES: usize = 10 << 10;

/// A schema registry's compatibility level: which earlier versions a new schema must read, or be
/// read by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[non_exhaustive]
pub enum Compatibility {
    /// Every change is accepted.
    None,
    /// The new schema can read data written with the latest one.
    #[default]
    Backward,
    /// The new schema can read data written with every earlier one.
    BackwardTransitive,
    /// The latest schema can read data written with the new one.
    Forward,
    /// Every earlier schema can read data written with the new one.
    ForwardTransitive,
    /// Backward and forward.
    Full,
    /// Backward and forward, with every earlier schema.
    FullTransitive,
}

/// The strictness of compatibility checks between JSON Schemas, as set by a registry's
/// `compatibilityPolicy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum JsonPolicy {
    /// A writer may have written any property that its schema allows.
    #[default]
    Strict,
    /// Optional properties may come and go, whether the object is open or closed.
    Lenient,
}

/// One reason why a reader cannot read all that a writer writes. Its `Display` is a registry's
/// message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incompatibility {
    /// The rule that is broken, by Confluent's name: `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The place in the schema, as Confluent writes it for the format.
    pub path: String,
    /// A sentence that names the field and what has changed.
    pub description: String,
    /// A change of the new schema that would pass.
    pub fix: String,
    /// The message of Java's Avro.
    pub(crate) additional_info: String,
    format: Option<Format>,
}

impl Compatibility {
    /// The seven levels.
    pub const ALL: [Self; 7] = [
        Self::None,
        Self::Backward,
        Self::BackwardTransitive,
        Self::Forward,
        Self::ForwardTransitive,
        Self::Full,
        Self::FullTransitive,
    ];

    /// Returns the level's name in a registry's configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// Whether versions before the latest are checked too.
    pub fn is_transitive(self) -> bool {
        matches!(
            self,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive
        )
    }

    /// Checks `new` at this level against `earlier`, the version numbers and schemas from oldest to
    /// newest. Returns the error messages for the newest version that it conflicts with. An empty
    /// list means that it is compatible.
    pub fn check(
        self,
        new: &ParsedSchema,
        earlier: &[(i32, ParsedSchema)],
        policy: JsonPolicy,
    ) -> Vec<String> {
        let directions: &[Direction] = match self {
            Self::None => &[],
            Self::Backward | Self::BackwardTransitive => &[Direction::Backward],
            Self::Forward | Self::ForwardTransitive => &[Direction::Forward],
            Self::Full | Self::FullTransitive => &[Direction::Forward, Direction::Backward],
        };

        for (version, old) in
            earlier
                .iter()
                .rev()
                .take(if self.is_transitive() { usize::MAX } else { 1 })
        {
            let found = directions.iter().flat_map(|&direction| {
                let (reader, writer) = direction.pick((new, old), (old, new));
                reader.compare(writer, &mut Comparison::new(direction, policy))
            });
            let mut messages: Vec<String> = found.map(|found| found.to_string()).collect();
            messages.dedup();

            if !messages.is_empty() {
                if new.format() == old.format() {
                    messages.extend([
                        format!("{{oldSchemaVersion: {version}}}"),
                        old_schema(old.canonical()),
                    ]);
                }
                return messages;
            }
        }
        Vec::new()
    }
}

/// Formats the `oldSchema` entry of a compatibility error, truncating a long schema.
fn old_schema(text: &str) -> String {
    match &text[..text.floor_char_boundary(MAX_OLD_SCHEMA_BYTES)] {
        start if start.len() < text.len() => format!("{{oldSchema: <truncated> '{start}...'}}"),
        _ => format!("{{oldSchema: '{text}'}}"),
    }
}

impl JsonPolicy {
    /// Returns `STRICT` or `LENIENT`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Strict => "STRICT",
            Self::Lenient => "LENIENT",
        }
    }
}

impl fmt::Display for Compatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for JsonPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Compatibility {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Self, UnknownName> {
        UnknownName::find(name, &Self::ALL, Self::name)
    }
}

impl FromStr for JsonPolicy {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Self, UnknownName> {
        UnknownName::find(name, &[Self::Strict, Self::Lenient], Self::name)
    }
}

impl Incompatibility {
    /// Creates a violation of `rule` at `path` in the schema, with `fix` as the suggested remedy.
    /// Long texts are shortened.
    pub(crate) fn new(
        format: Format,
        rule: &'static str,
        path: impl Into<String>,
        description: String,
        fix: impl Into<String>,
    ) -> Self {
        let path = shortened(path);
        let description = shortened(description);
        let fix = shortened(fix);
        Self {
            rule,
            path,
            description,
            fix,
            additional_info: String::new(),
            format: Some(format),
        }
    }

    /// Creates the incompatibility of two schemas in different formats.
    pub(crate) fn format_mismatch(reader: Format, writer: Format) -> Self {
        let description = format!("A schema of type {reader} cannot read one of type {writer}");
        let fix = "Use another subject, or set this one's compatibility to NONE";
        Self {
            format: None,
            ..Self::new(reader, "SCHEMA_TYPE_CHANGED", "", description, fix)
        }
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            rule,
            description,
            fix,
            additional_info: info,
            ..
        } = self;

        match self.format {
            None => f.write_str("Incompatible because of different schema type"),
            Some(Format::Avro) => {
                write!(
                    f,
                    "{{errorType:'{rule}', description:'{description}. {fix}', additionalInfo:'{info}'}}"
                )
            }
            Some(_) => write!(
                f,
                "{{errorType:\"{rule}\", description:\"{description}. {fix}\"}}"
            ),
        }
    }
}

/// The direction of a schema compatibility check. Backward means that the new schema must read old
/// data, and forward that the old schema must read new data.
#[derive(Clone, Copy)]
pub(crate) enum Direction {
    /// The new schema is the reader.
    Backward,
    /// The new schema is the writer.
    Forward,
}

impl Direction {
    /// Returns `backward` for a backward compatibility check, and `forward` for a forward one.
    pub(crate) fn pick<T>(self, backward: T, forward: T) -> T {
        match self {
            Self::Backward => backward,
            Self::Forward => forward,
        }
    }

    /// Returns the labels of the reader's and the writer's schema for messages: `("new", "old")` in
    /// a backward check, and the reverse in a forward one.
    pub(crate) fn roles(self) -> (&'static str, &'static str) {
        self.pick(("new", "old"), ("old", "new"))
    }
}

/// The state of one schema compatibility check: its direction and policy, its recursion depth and
/// its remaining work budget.
pub(crate) struct Comparison {
    pub(crate) direction: Direction,
    pub(crate) policy: JsonPolicy,
    steps_left: usize,
    depth: usize,
}

/// The error of a comparison that has exceeded its limit of steps or depth.
pub(crate) struct TooComplex;

impl Comparison {
    /// Creates the state for one compatibility check between two schemas, limited to `MAX_STEPS`
    /// steps.
    pub(crate) fn new(direction: Direction, policy: JsonPolicy) -> Self {
        Self {
            direction,
            policy,
            steps_left: MAX_STEPS,
            depth: 0,
        }
    }

    /// Charges `steps` to the compatibility check's work limit, and fails if that is exceeded.
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), TooComplex> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(TooComplex)?;
        Ok(())
    }

    /// Enters a nested type, until `leave` is called. Fails if the limit on depth or steps is
    /// exceeded.
    pub(crate) fn enter(&mut self) -> Result<(), TooComplex> {
        self.depth += 1;
        // A union that is read by a union takes two levels.
        if self.depth > 2 * MAX_DEPTH {
            Err(TooComplex)
        } else {
            self.spend(1)
        }
    }

    /// Decrements the recursion depth after a nested schema has been compared. It pairs with
    /// `enter`.
    pub(crate) fn leave(&mut self) {
        self.depth -= 1;
    }
}

impl TooComplex {
    /// Converts this error to a `SCHEMA_TOO_COMPLEX` incompatibility.
    pub(crate) fn incompatibility(self, format: Format) -> Incompatibility {
        let description =
            "The two schemas are too deep or have too many alternatives to be compared";
        let fix = "Use fewer levels and smaller unions, or set the subject's compatibility to NONE";
        Incompatibility::new(
            format,
            "SCHEMA_TOO_COMPLEX",
            "",
            description.to_owned(),
            fix,
        )
    }
}
