//! The `arg.properties` of an Avro type, which control how its values are generated.

use std::ops::Range;

use ottla_base::rng::Rng;
use ottla_formats::json::Json;
use regex_syntax::hir::Hir;

const KEYS: [&str; 9] = [
    "options",
    "iteration",
    "range",
    "length",
    "regex",
    "prefix",
    "suffix",
    "keys",
    "odds",
];
/// The maximum length of `regex`. Parsed character classes take far more memory than their text.
const MAX_REGEX_BYTES: usize = 1000;

/// The constraints on the random values generated for one Avro type, such as a range or a list of
/// options, parsed from its `arg.properties`.
#[derive(Default)]
pub(super) struct Rule {
    pub(super) options: Vec<Json>,
    pub(super) iteration: Option<Iteration>,
    /// `min` and `max`, the latter exclusive.
    pub(super) range: [Option<Json>; 2],
    pub(super) length: Option<Range<u64>>,
    pub(super) regex: Option<Hir>,
    pub(super) prefix: String,
    pub(super) suffix: String,
    /// The rule for the keys of a map.
    pub(super) keys: Option<Box<Rule>>,
    pub(super) odds: Option<f64>,
}

/// A sequence of generated values that counts up or down, from a schema's `iteration` property. Its
/// numbers are stored in millionths, so that steps such as 0.1 stay exact.
pub(super) struct Iteration {
    start: i128,
    step: i128,
    /// The distance from `start` to the first value. `period` is the distance at which values wrap.
    initial: i128,
    period: Option<i128>,
}

const MILLION: i128 = 1_000_000;

impl Rule {
    /// Parses an Avro type's `arg.properties` annotation, which says how to generate its random
    /// values.
    pub(super) fn new(given: &Json) -> Result<Self, String> {
        let keys = given.as_object().ok_or("it must be an object")?.keys();
        if let Some(unknown) = keys.into_iter().find(|key| !KEYS.contains(&key.as_str())) {
            return Err(format!("'{unknown}' is none of {}", KEYS.join(", ")));
        }

        let text = |key| optional_member(given, key, "a string", Json::as_str);
        let options = optional_member(
            given,
            "options",
            "an array of values; files are not read",
            |json| json.as_array().filter(|values| !values.is_empty()),
        )?;
        let regex = text("regex")?.map(|regex| match regex.len() {
            ..=MAX_REGEX_BYTES => regex_syntax::parse(regex).map_err(|error| error.to_string()),
            _ => Err(format!("'regex' is longer than {MAX_REGEX_BYTES} bytes")),
        });
        Ok(Self {
            options: options.unwrap_or_default().to_vec(),
            iteration: optional_member(
                given,
                "iteration",
                "numbers: a start, and a step towards the restart",
                Iteration::new,
            )?,
            range: optional_member(
                given,
                "range",
                "numbers: a min below a max, or one of them",
                parse_range,
            )?
            .unwrap_or_default(),
            length: optional_member(
                given,
                "length",
                "a number, or a min below a max",
                parse_length,
            )?,
            regex: regex.transpose()?,
            prefix: text("prefix")?.unwrap_or_default().to_owned(),
            suffix: text("suffix")?.unwrap_or_default().to_owned(),
            keys: given.get("keys").map(Self::new).transpose()?.map(Box::new),
            odds: optional_member(given, "odds", "a number from 0 to 1", |json| {
                json.as_f64().filter(|odds| (0.0..=1.0).contains(odds))
            })?,
        })
    }

    /// Picks a random length in the rule's range, by default `8..16`.
    pub(super) fn length(&self, random: &mut Rng) -> u64 {
        let Range { start, end } = self.length.clone().unwrap_or(8..16);
        start + random.below(end - start)
    }

    /// Generates a sample value for an integer field: element number `iteration` of the rule's
    /// sequence if it has one, or else a random number in its range. `bounds` holds the minimum and
    /// maximum of the field's type.
    pub(super) fn integer(&self, random: &mut Rng, iteration: i64, bounds: [i64; 2]) -> i64 {
        if let Some(counted) = &self.iteration {
            let size = i128::from(bounds[1]) - i128::from(bounds[0]) + 1;
            return ((counted.at(iteration) / MILLION - i128::from(bounds[0])).rem_euclid(size)
                + i128::from(bounds[0])) as i64;
        }

        let [min, max] = [0, 1].map(|side| {
            let given = self.range[side].as_ref().map(|bound| {
                bound
                    .as_i64()
                    .unwrap_or_else(|| bound.as_f64().unwrap_or_default() as i64)
            });
            given.unwrap_or(bounds[side]).clamp(bounds[0], bounds[1])
        });
        min.wrapping_add(random.below(max.abs_diff(min).max(1)) as i64)
    }

    /// Generates a floating-point value for record number `iteration`. If the rule defines a
    /// sequence, the value comes from that. Otherwise it is random within the rule's range, by
    /// default 0 to 1.
    pub(super) fn real(&self, random: &mut Rng, iteration: i64) -> f64 {
        let [min, max] = self
            .range
            .each_ref()
            .map(|bound| bound.as_ref().and_then(Json::as_f64));
        let share = random_fraction(random);
        let largest = f64::from(f32::MAX);
        match &self.iteration {
            Some(counted) => counted.at(iteration) as f64 / MILLION as f64,
            None if min.or(max).is_none() => share,
            None => min.unwrap_or(-largest) * (1.0 - share) + max.unwrap_or(largest) * share,
        }
    }
}

impl Iteration {
    /// Parses the datagen connector's `iteration` rule, which makes a generated field count through
    /// a sequence. The rule has `start`, and optionally `restart`, `step` and `initial`. Returns
    /// `None` if it is invalid.
    fn new(given: &Json) -> Option<Self> {
        if let Some(start) = given["start"].as_bool() {
            return Some(Self {
                start: 0,
                step: MILLION,
                initial: MILLION * i128::from(start),
                period: Some(2 * MILLION),
            });
        }

        let number = |key| match given.get(key) {
            None => Some(None),
            Some(number) => {
                let real = || {
                    number
                        .as_f64()
                        .filter(|float| float.abs() < 1e18)
                        .map(|float| (float * MILLION as f64).round() as i128)
                };
                number
                    .as_i64()
                    .map(|integer| i128::from(integer) * MILLION)
                    .or_else(real)
                    .map(Some)
            }
        };

        let start = number("start")??;
        let period = number("restart")?.map(|restart| restart - start);
        let step = number("step")?.unwrap_or(MILLION * period.map_or(1, i128::signum));
        let initial = number("initial")?.map_or(0, |initial| initial - start);
        (step != 0 && period.is_none_or(|period| period.signum() == step.signum())).then_some(
            Self {
                start,
                step,
                initial,
                period,
            },
        )
    }

    /// Returns value number `iteration` of the generated arithmetic sequence. The sequence wraps
    /// around if it has a period.
    fn at(&self, iteration: i64) -> i128 {
        let distance = self
            .initial
            .wrapping_add(self.step.wrapping_mul(iteration.into()));
        self.start
            .wrapping_add(self.period.map_or(distance, |period| distance % period))
    }
}

/// Returns a uniform random number in `0.0..1.0`.
pub(super) fn random_fraction(random: &mut Rng) -> f64 {
    (random.next_u64() >> 11) as f64 / (1_u64 << 53) as f64
}

/// Converts the member `key` of the JSON object `given` with `read`, or returns `None` if the
/// member is absent. `expected` describes a valid value, for the error when `read` fails.
fn optional_member<'a, T>(
    given: &'a Json,
    key: &str,
    expected: &str,
    read: impl Fn(&'a Json) -> Option<T>,
) -> Result<Option<T>, String> {
    given
        .get(key)
        .map(|value| read(value).ok_or_else(|| format!("'{key}' must be {expected}")))
        .transpose()
}

/// Parses the `min` and `max` fields of a range for generated values. Returns `None` if both are
/// missing, either is not a number, or the range is empty.
fn parse_range(given: &Json) -> Option<[Option<Json>; 2]> {
    let bounds = ["min", "max"].map(|key| given.get(key).cloned());
    let is_right = match bounds
        .each_ref()
        .map(|bound| bound.as_ref().map(Json::as_f64))
    {
        [Some(Some(min)), Some(Some(max))] => min <= max && bounds[0] != bounds[1],
        [Some(Some(_)), None] | [None, Some(Some(_))] => true,
        _ => false,
    };
    is_right.then_some(bounds)
}

/// Parses the length of the values to generate, given as a number or as a range with `min` and
/// `max`. Returns `None` if it is invalid.
fn parse_length(given: &Json) -> Option<Range<u64>> {
    let count = |json: &Json| u64::try_from(json.as_i64()?).ok();
    if let Some(exact) = count(given) {
        return Some(exact..exact + 1);
    }
    let [min, max] = parse_range(given)?;
    let min = min.as_ref().map_or(Some(0), count)?;
    Some(min..max.as_ref().map_or(Some(min + 8), count)?).filter(|lengths| !lengths.is_empty())
}
