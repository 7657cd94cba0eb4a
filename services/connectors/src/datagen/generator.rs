//! Generates random values of an Avro schema, directly in Avro's binary encoding.

use std::collections::HashMap;

use ottla_base::rng::Rng;
use ottla_formats::json::Json;
use ottla_formats::parsed::avro::{AvroSchema, Kind, Logical, Node, NodeId};
use ottla_formats::{BigDecimal, ParsedSchema, decimal};

use super::rule::{Rule, random_fraction};
use super::text;

/// The budget for one record. Each value and each byte costs one step.
const MAX_RECORD_STEPS: usize = 1 << 20;
/// The default range of dates and timestamps, in days, so that every value is a valid one.
const DAYS: i64 = 36_500;
const MILLIS_OF_DAY: i64 = 86_400_000;

/// A generator of random Avro-encoded values of a schema, which follows the schema's
/// `arg.properties`.
pub(super) struct Generator {
    /// The Avro schema. Like every Connect schema, it is not recursive.
    parsed: ParsedSchema,
    rules: HashMap<NodeId, Rule>,
}

impl Generator {
    /// Creates a generator of random records for an Avro schema. Fails if the schema is not Avro,
    /// or has an invalid `arg.properties` annotation.
    pub(super) fn new(parsed: &ParsedSchema) -> Result<Self, String> {
        let schema = parsed.avro().ok_or("the schema must be one of Avro")?;
        let mut rules = HashMap::new();
        let mut waiting = vec![(schema.root(), "the record")];
        while let Some((id, name)) = waiting.pop() {
            if rules.contains_key(&id) {
                continue;
            }

            let wrong = |why| format!("arg.properties of {name}: {why}.");
            let rule = schema[id]
                .properties
                .get("arg.properties")
                .map(Rule::new)
                .transpose()
                .map_err(wrong)?
                .unwrap_or_default();
            let mut drawing = RandomWriter {
                schema,
                rules: &rules,
                random: &mut Rng::from_seed(0),
                iteration: 0,
                steps: 4 * MAX_RECORD_STEPS,
                out: Vec::new(),
            };

            if let Some(option) = rule
                .options
                .iter()
                .find(|option| drawing.write_json_value(id, option).is_none())
            {
                return Err(wrong(format!("the option {option} is not of its type")));
            }

            rules.insert(id, rule);
            match &schema[id].kind {
                Kind::Array(inner) | Kind::Map(inner) => waiting.push((*inner, name)),
                Kind::Union(branches) => {
                    waiting.extend(branches.iter().map(|branch| (*branch, name)));
                }
                Kind::Record { fields, .. } => {
                    waiting.extend(
                        fields
                            .iter()
                            .map(|field| (field.schema, field.name.as_str())),
                    );
                }
                _ => {}
            }
        }

        Ok(Self {
            parsed: parsed.clone(),
            rules,
        })
    }

    /// Generates the Avro payload of record number `iteration`.
    pub(super) fn draw(&self, random: &mut Rng, iteration: i64) -> Result<Vec<u8>, String> {
        let drawn = self.parsed.avro().and_then(|schema| {
            let mut drawing = RandomWriter {
                schema,
                rules: &self.rules,
                random,
                iteration,
                steps: MAX_RECORD_STEPS,
                out: Vec::new(),
            };
            drawing.value(schema.root()).map(|()| drawing.out)
        });
        drawn.ok_or_else(|| {
            format!("A record has more than {MAX_RECORD_STEPS} values and bytes, or a rule allows no value of its type.")
        })
    }
}

/// A generator of one random Avro record. Its methods return `None` if the record takes too many
/// steps to generate, or if a value does not fit its type.
struct RandomWriter<'a> {
    schema: &'a AvroSchema,
    rules: &'a HashMap<NodeId, Rule>,
    random: &'a mut Rng,
    iteration: i64,
    steps: usize,
    out: Vec<u8>,
}

impl RandomWriter<'_> {
    /// Writes a random value of the Avro type `id`. Returns `None` if generating the record takes
    /// too many steps, or if the type's constraints, such as a range, give no valid value.
    fn value(&mut self, id: NodeId) -> Option<()> {
        self.consume_budget(1)?;
        let node = &self.schema[id];
        let rule = self.rules.get(&id)?;
        if let Some(index) = self.random_index(rule.options.len())
            && !matches!(node.kind, Kind::String)
        {
            return self.write_json_value(id, &rule.options[index]);
        }

        if let Some(Logical::Decimal { precision, .. }) = node.logical {
            let number = match rule.range {
                [None, None] if rule.iteration.is_none() => BigDecimal::new(
                    self.random.below(10_u64.pow(precision.min(18))).into(),
                    scale(node).into(),
                ),
                _ => BigDecimal::try_from(rule.real(self.random, self.iteration)).ok()?,
            };
            return self.decimal(node, &number);
        }

        match &node.kind {
            Kind::Null => {}
            Kind::Boolean if rule.iteration.is_some() => {
                self.out
                    .push(rule.integer(self.random, self.iteration, [0, 1]) as u8);
            }
            Kind::Boolean => self
                .out
                .push((random_fraction(self.random) < rule.odds.unwrap_or(0.5)).into()),
            Kind::Int | Kind::Long => {
                let is_free = rule.iteration.is_none() && rule.range == [None, None];
                let number =
                    rule.integer(self.random, self.iteration, default_bounds(node, is_free));
                self.long(number);
            }
            Kind::Float => self
                .out
                .extend((rule.real(self.random, self.iteration) as f32).to_le_bytes()),
            Kind::Double => self
                .out
                .extend(rule.real(self.random, self.iteration).to_le_bytes()),
            Kind::String
                if node.logical == Some(Logical::Uuid)
                    && rule.options.is_empty()
                    && rule.regex.is_none() =>
            {
                let [a, b] = [self.random.next_u64(), self.random.next_u64()];
                let uuid = format!(
                    "{:08x}-{:04x}-4{:03x}-a{:03x}-{:012x}",
                    a >> 32,
                    a >> 16 & 0xffff,
                    a & 0xfff,
                    b >> 52,
                    b << 16 >> 16
                );
                self.bytes(uuid.as_bytes())?;
            }
            Kind::String => self.string(rule)?,
            Kind::Bytes => {
                let length = rule.length(self.random);
                self.long(length as i64);
                self.write_random_bytes(length as usize)?;
            }
            Kind::Fixed { size, .. } => self.write_random_bytes(*size)?,
            Kind::Enum { symbols, .. } => {
                self.write_random_index(symbols.len())?;
            }
            Kind::Union(branches) => {
                let index = self.write_random_index(branches.len())?;
                self.value(branches[index])?;
            }
            Kind::Record { fields, .. } => fields
                .iter()
                .try_for_each(|field| self.value(field.schema))?,
            Kind::Array(items) => {
                let length = rule.length(self.random) as usize;
                self.block(0..length, |drawing, _| drawing.value(*items))?;
            }
            Kind::Map(values) => {
                let length = rule.length(self.random) as usize;
                let letters = Rule::default();
                let keys = rule.keys.as_deref().unwrap_or(&letters);
                self.block(0..length, |drawing, _| {
                    drawing.string(keys).and_then(|()| drawing.value(*values))
                })?;
            }
        }
        Some(())
    }

    /// Generates a string and writes it in Avro encoding. Depending on `rule`, it is a random
    /// choice from a list, the next number of a sequence, a match of a regular expression, or
    /// random letters. The rule's prefix and suffix are added.
    fn string(&mut self, rule: &Rule) -> Option<()> {
        let mut text = rule.prefix.clone().into_bytes();
        if let Some(index) = self.random_index(rule.options.len()) {
            text.extend(rule.options[index].as_str()?.bytes());
        } else if rule.iteration.is_some() {
            text.extend(
                rule.integer(self.random, self.iteration, [i64::MIN, i64::MAX])
                    .to_string()
                    .bytes(),
            );
        } else if let Some(regex) = &rule.regex {
            text::append_random_match(regex, self.random, &mut self.steps, &mut text)?;
        } else {
            let length =
                Some(rule.length(self.random)).filter(|length| *length <= self.steps as u64)?;
            text.extend(text::random_letters(self.random, length));
        }
        text.extend(rule.suffix.bytes());
        self.bytes(&text)
    }

    /// Encodes `value` as the Avro type `id`. The value is one of the fixed choices that a Datagen
    /// schema lists under `options` in `arg.properties`, written like an Avro default. Returns
    /// `None` if it does not fit the type or the size budget.
    fn write_json_value(&mut self, id: NodeId, value: &Json) -> Option<()> {
        self.consume_budget(1)?;
        let node = &self.schema[id];
        match (&node.kind, value) {
            (_, Json::Number(number)) if matches!(node.logical, Some(Logical::Decimal { .. })) => {
                self.decimal(node, &number.to_decimal()?)?;
            }
            (Kind::Null, Json::Null) => {}
            (Kind::Boolean, Json::Bool(flag)) => self.out.push((*flag).into()),
            (Kind::Int, _) => self.long(i32::try_from(value.as_i64()?).ok()?.into()),
            (Kind::Long, _) => self.long(value.as_i64()?),
            (Kind::Float, _) => self.out.extend((value.as_f64()? as f32).to_le_bytes()),
            (Kind::Double, _) => self.out.extend(value.as_f64()?.to_le_bytes()),
            (Kind::String | Kind::Bytes, Json::String(text)) => self.bytes(text.as_bytes())?,
            (Kind::Fixed { size, .. }, Json::String(text)) if text.len() == *size => {
                self.consume_budget(*size)
                    .map(|()| self.out.extend(text.bytes()))?;
            }
            (Kind::Enum { symbols, .. }, Json::String(text)) => {
                self.long(symbols.iter().position(|symbol| symbol == text)? as i64);
            }
            (Kind::Array(items), Json::Array(all)) => {
                self.block(all.iter(), |drawing, item| {
                    drawing.write_json_value(*items, item)
                })?;
            }
            (Kind::Map(values), Json::Object(all)) => {
                self.block(all.iter(), |drawing, (key, value)| {
                    drawing
                        .bytes(key.as_bytes())
                        .and_then(|()| drawing.write_json_value(*values, value))
                })?;
            }
            (Kind::Record { fields, .. }, Json::Object(all)) => {
                fields.iter().try_for_each(|field| {
                    self.write_json_value(
                        field.schema,
                        all.get(&field.name).or(field.default.as_ref())?,
                    )
                })?;
            }
            (Kind::Union(branches), _) => {
                let start = self.out.len();
                (0..).zip(branches).find_map(|(index, branch)| {
                    self.out.truncate(start);
                    self.long(index);
                    self.write_json_value(*branch, value)
                })?;
            }
            _ => return None,
        }
        Some(())
    }

    /// Writes a number as an Avro decimal with the scale of the schema `node`, as `bytes` or as
    /// `fixed`. Returns `None` if it does not fit or the record grows too large.
    fn decimal(&mut self, node: &Node, number: &BigDecimal) -> Option<()> {
        let bytes = decimal::to_bytes(&number.with_scale(scale(node).into()));
        let Kind::Fixed { size, .. } = node.kind else {
            return self.bytes(&bytes);
        };
        self.consume_budget(size)?;
        let sign = if bytes.first()? & 0x80 == 0 { 0 } else { 0xff };
        self.out.extend(
            std::iter::repeat_n(sign, size.checked_sub(bytes.len())?).chain(bytes.iter().copied()),
        );
        Some(())
    }

    /// Writes the items of an Avro array or map as one block, followed by the end marker.
    fn block<T>(
        &mut self,
        mut items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Option<()>,
    ) -> Option<()> {
        if items.len() > 0 {
            self.long(items.len() as i64);
        }
        items
            .try_for_each(|item| write(self, item))
            .map(|()| self.long(0))
    }

    /// Picks a random index below `count`; `None` if `count` is zero.
    fn random_index(&mut self, count: usize) -> Option<usize> {
        (count > 0).then(|| self.random.below(count as u64) as usize)
    }

    /// Picks and writes a random index of an enum symbol or a union branch.
    fn write_random_index(&mut self, count: usize) -> Option<usize> {
        self.random_index(count)
            .inspect(|index| self.long(*index as i64))
    }

    /// Writes `length` random bytes. Returns `None` if that would exceed the limit on the work
    /// spent generating one value.
    fn write_random_bytes(&mut self, length: usize) -> Option<()> {
        self.consume_budget(length).map(|()| {
            self.out
                .extend((0..length).map(|_| self.random.next_u64() as u8));
        })
    }

    /// Writes an Avro `bytes` value, preceded by its length. Returns `None` if it exceeds the
    /// remaining size budget.
    fn bytes(&mut self, bytes: &[u8]) -> Option<()> {
        self.long(bytes.len() as i64);
        self.consume_budget(bytes.len())
            .map(|()| self.out.extend(bytes))
    }

    /// Writes `number` as an Avro `long`, which is a zigzag varint.
    fn long(&mut self, number: i64) {
        let mut rest = ((number << 1) ^ (number >> 63)) as u64;
        while rest >= 0x80 {
            self.out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.push(rest as u8);
    }

    /// Charges `steps` to the budget that limits a generated record's size, counted in values and
    /// bytes. Returns `None` if that would exceed the budget.
    fn consume_budget(&mut self, steps: usize) -> Option<()> {
        self.steps.checked_sub(steps).map(|left| self.steps = left)
    }
}

/// Returns a decimal's scale, capped at the maximum for Connect values, or 0 for other types.
fn scale(node: &Node) -> i32 {
    match node.logical {
        Some(Logical::Decimal { scale, .. }) => scale.min(decimal::MAX_SCALE as u32) as i32,
        _ => 0,
    }
}

/// Returns the default bounds for random values of an Avro `int` or `long`. `is_free` means that
/// the schema has no generation rule for the value; dates and times are then kept to a plausible
/// range.
fn default_bounds(node: &Node, is_free: bool) -> [i64; 2] {
    let logical = if is_free { node.logical } else { None };
    match (logical, &node.kind) {
        (Some(Logical::Date), _) => [0, DAYS],
        (Some(Logical::TimeMillis), _) => [0, MILLIS_OF_DAY],
        (Some(_), _) => [0, DAYS * MILLIS_OF_DAY],
        (None, Kind::Int) => [i32::MIN.into(), i32::MAX.into()],
        (None, _) => [i64::MIN, i64::MAX],
    }
}
