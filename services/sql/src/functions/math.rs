//! Functions of numbers, and those that choose among their arguments.

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive};

use super::{Call, Category, Form, Function, NUMBERS, ORDERED, form};
use crate::expression::{ValueResult, fail};
use crate::types::MAX_PRECISION;
use crate::{Result, Type, Value, values};

const MATH: Category = Category("MATHEMATICAL");
const CONDITIONAL: Category = Category("CONDITIONAL");
const OTHER: Category = Category("OTHER");

/// Declares a function of one DOUBLE.
macro_rules! real {
    ($name:literal, $help:literal, $code:expr) => {
        MATH.function(
            $name,
            $help,
            &[form("x DOUBLE -> DOUBLE", |call| {
                Ok(f64::into($code(call.double(0))))
            })],
        )
    };
}

/// Declares the overloads of ROUND or TRUNC.
macro_rules! rounding {
    ($code:expr) => {{
        const FORMS: &[Form] = &[
            form("x # -> BIGINT", |call| Ok(call.integer(0).into())).each(&["INTEGER", "BIGINT"]),
            form("x DECIMAL -> DECIMAL", $code).result(whole_decimal),
            form("x DOUBLE -> BIGINT", |call| {
                let whole = values::to_double(&$code(call)?).and_then(|number| number.to_i64());
                whole.map_or_else(
                    || fail("the integer is out of range"),
                    |integer| Ok(integer.into()),
                )
            }),
            form("x #, places INTEGER -> #", $code).each(&["DECIMAL", "DOUBLE"]),
        ];
        FORMS
    }};
}

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    MATH.function("ABS", "The number without its sign.", &[form("x # -> #", abs).each(NUMBERS)]),
    real!("ACOS", "The arc cosine, in radians.", f64::acos),
    real!("ASIN", "The arc sine, in radians.", f64::asin),
    real!("ATAN", "The arc tangent, in radians.", f64::atan),
    MATH.function("ATAN2", "The angle of the point (x, y), in radians.",
        &[form("y DOUBLE, x DOUBLE -> DOUBLE", |call| Ok(call.double(0).atan2(call.double(1)).into()))]),
    MATH.function("BITAND", "The bits that both numbers have, also written x & y.",
        &[form("x BIGINT, y BIGINT -> BIGINT", |call| Ok((call.integer(0) & call.integer(1)).into()))]),
    real!("CBRT", "The cube root.", f64::cbrt),
    MATH.function("CEIL", "The least whole number that is not less.",
        &[form("x # -> #", |call| round_to_whole(call, f64::ceil, RoundingMode::Ceiling)).each(NUMBERS)]),
    real!("COS", "The cosine of an angle in radians.", f64::cos),
    real!("COSH", "The hyperbolic cosine.", f64::cosh),
    real!("COT", "The cotangent of an angle in radians.", |x: f64| 1.0 / x.tan()),
    real!("DEGREES", "An angle in radians, in degrees.", f64::to_degrees),
    real!("EXP", "Euler's number to the power of x.", f64::exp),
    MATH.function("FLOOR", "The greatest whole number that is not greater.",
        &[form("x # -> #", |call| round_to_whole(call, f64::floor, RoundingMode::Floor)).each(NUMBERS)]),
    MATH.function("GREATEST", "The greatest argument that is not NULL.",
        &[form("first #, others #... -> #", |call| Ok(greatest(call.from(0)))).each(ORDERED).takes_null()]),
    MATH.function("LEAST", "The least argument that is not NULL.",
        &[form("first #, others #... -> #", |call| Ok(least(call.from(0)))).each(ORDERED).takes_null()]),
    real!("LN", "The natural logarithm.", f64::ln),
    MATH.function("LOG", "The logarithm to a base, or else the natural one.", &[
        form("x DOUBLE -> DOUBLE", |call| Ok(call.double(0).ln().into())),
        form("base DOUBLE, x DOUBLE -> DOUBLE", log),
    ]),
    real!("LOG10", "The logarithm to the base 10.", f64::log10),
    real!("LOG2", "The logarithm to the base 2.", f64::log2),
    MATH.function("LOG10", "The logarithm to the base 10.",
        &[form("x DOUBLE -> DOUBLE", |call| Ok(call.double(0).log10().into()))]),
    MATH.function("MOD", "The remainder, with the sign of x.",
        &[form("x BIGINT, y BIGINT -> BIGINT", |call| match call.integer(1) {
            0 => fail("division by zero"),
            divisor => Ok(call.integer(0).wrapping_rem(divisor).into()),
        }), form("x DOUBLE, y DOUBLE -> DOUBLE", |call| Ok((call.double(0) % call.double(1)).into()))]),
    MATH.function("PI", "3.141592653589793.", &[form("-> DOUBLE", |_| Ok(std::f64::consts::PI.into()))]),
    MATH.function("POWER", "The base to the power of the exponent.",
        &[form("base DOUBLE, exponent DOUBLE -> DOUBLE", |call| Ok(call.double(0).powf(call.double(1)).into()))]),
    real!("RADIANS", "An angle in degrees, in radians.", f64::to_radians),
    MATH.function("RANDOM", "A random number from 0 up to, but without, 1.",
        &[form("-> DOUBLE", |call| Ok(((call.context.random() >> 11) as f64 / (1_u64 << 53) as f64).into()))]),
    MATH.function("ROUND", "The nearest number with so many places, or with none. A half goes up: -2.5 gives -2.",
        rounding!(round)),
    MATH.function("SIGN", "-1, 0 or 1.", &[form("x DOUBLE -> INTEGER", |call| {
        Ok((i32::from(call.double(0) > 0.0) - i32::from(call.double(0) < 0.0)).into())
    })]),
    real!("SIN", "The sine of an angle in radians.", f64::sin),
    real!("SINH", "The hyperbolic sine.", f64::sinh),
    real!("SQRT", "The square root.", f64::sqrt),
    real!("TAN", "The tangent of an angle in radians.", f64::tan),
    real!("TANH", "The hyperbolic tangent.", f64::tanh),
    MATH.function("TRUNC", "The number cut off behind so many places, or behind the point.", rounding!(trunc)),
    MATH.function("WIDTH_BUCKET", "The number of x's bucket among so many equal ones: 0 below them, count + 1 above.",
        &[form("x DOUBLE, low DOUBLE, high DOUBLE, count INTEGER -> INTEGER", |call| {
            let [x, low, high, count] = [0, 1, 2, 3].map(|index| call.double(index));
            if count < 1.0 || low == high {
                return fail("there are no buckets");
            }
            Ok((((count * (x - low) / (high - low)).floor().clamp(-1.0, count) + 1.0) as i32).into())
        })]),

    CONDITIONAL.function("COALESCE", "The first argument that is not NULL.",
        &[form("first T, others T... -> T", coalesce).takes_null()]),
    CONDITIONAL.function("IFNULL", "The value, or the alternative if the value is NULL.",
        &[form("value T, alternative T -> T", coalesce).takes_null()]),
    CONDITIONAL.function("NULLIF", "NULL if the two are equal, else the first.", &[form("value T, other T -> T", |call| {
        Ok((!values::are_alike_by_standard(call.value(0), call.value(1))).then(|| call.value(0).clone()).into())
    }).takes_null()]),

    OTHER.function("AS_VALUE", "The key column itself. In a select list it puts a copy into the record's value.",
        &[form("key T -> T", coalesce)]),
    OTHER.function("GEO_DISTANCE", "The distance of two places on a great circle, in 'km' or else in 'miles'.", &[
        form("lat1 DOUBLE, lon1 DOUBLE, lat2 DOUBLE, lon2 DOUBLE, unit STRING? -> DOUBLE", geo_distance).takes_null(),
    ]),
];

/// Evaluates SQL's `ABS`. Fails for the smallest value of an integer type, whose absolute value
/// overflows.
fn abs(call: &mut Call<'_>) -> ValueResult {
    Ok(match call.value(0) {
        Value::Int32(i32::MIN) | Value::Int64(i64::MIN) => {
            return fail("the integer is out of range");
        }
        Value::Int32(number) => number.abs().into(),
        Value::Int64(number) => number.abs().into(),
        Value::Decimal(number) => number.abs().into(),
        _ => call.double(0).abs().into(),
    })
}

/// Rounds the first argument to a whole number of the same type: a double by `of_double`, and a
/// decimal by `mode`.
fn round_to_whole(call: &Call<'_>, of_double: fn(f64) -> f64, mode: RoundingMode) -> ValueResult {
    Ok(match call.value(0) {
        Value::Float64(number) => of_double(*number).into(),
        Value::Decimal(number) => number
            .with_scale_round(0, mode)
            .with_scale(number.fractional_digit_count())
            .into(),
        integer => integer.clone(),
    })
}

/// Implements `ROUND`, which rounds halves towards positive infinity.
fn round(call: &mut Call<'_>) -> ValueResult {
    to_places(call, |number| {
        if number.is_positive() {
            RoundingMode::HalfUp
        } else {
            RoundingMode::HalfDown
        }
    })
}

/// Implements `TRUNC`, which rounds a number towards zero at a given number of decimal places.
fn trunc(call: &mut Call<'_>) -> ValueResult {
    to_places(call, |_| RoundingMode::Down)
}

/// Rounds the call's first argument to the number of decimal places in its second. A double is
/// rounded by its printed digits: 1.005 gives 1.01, although its binary value is slightly less.
fn to_places(call: &Call<'_>, mode: fn(&BigDecimal) -> RoundingMode) -> ValueResult {
    let Some(number) = values::to_decimal(call.value(0)) else {
        return Ok(call.value(0).clone());
    };
    let places = call
        .integer(1)
        .clamp(-i64::from(MAX_PRECISION) - 1, MAX_PRECISION.into());
    let scale = number.fractional_digit_count();
    let rounded = number.with_scale_round(places.min(scale), mode(&number));
    let rounded = Value::from(rounded.with_scale(
        if call.count() > 1 && *call.ty(0) != Type::NUMERIC {
            scale
        } else {
            places.max(0)
        },
    ));
    Ok(if call.value(0).as_f64().is_some() {
        values::to_double(&rounded).into()
    } else {
        rounded
    })
}

/// Returns the first argument's decimal type without its fractional digits.
fn whole_decimal(arguments: &[Option<Type>]) -> Result<Type> {
    let (precision, scale) = arguments[0]
        .as_ref()
        .and_then(Type::digits)
        .unwrap_or_default();
    if precision == 0 {
        Ok(Type::NUMERIC)
    } else {
        Type::decimal((precision - scale).max(1), 0)
    }
}

/// Returns the largest of the non-null `values`, or NULL if there is none.
pub(super) fn greatest<'a>(values: impl Iterator<Item = &'a Value>) -> Value {
    values
        .filter(|value| !value.is_null())
        .max_by(|a, b| values::standard_order(a, b))
        .cloned()
        .into()
}

/// Returns the smallest of `values`, or NULL if there are none.
pub(super) fn least<'a>(values: impl Iterator<Item = &'a Value>) -> Value {
    values
        .min_by(|a, b| values::standard_order(a, b))
        .cloned()
        .into()
}

/// Returns the logarithm of the second argument to the base of the first, or NaN for an invalid
/// base.
fn log(call: &mut Call<'_>) -> ValueResult {
    let base = call.double(0);
    Ok(if base <= 0.0 || base == 1.0 {
        f64::NAN
    } else {
        call.double(1).ln() / base.ln()
    }
    .into())
}

/// Implements SQL's `COALESCE`, which returns its first non-null argument.
fn coalesce(call: &mut Call<'_>) -> ValueResult {
    Ok(call.from(0).find(|value| !value.is_null()).cloned().into())
}

/// Implements `GEO_DISTANCE`, the great-circle distance between two points in kilometres or miles.
fn geo_distance(call: &mut Call<'_>) -> ValueResult {
    if call.from(0).take(4).any(Value::is_null) {
        return Ok(Value::Null);
    }

    let [lat1, lon1, lat2, lon2] = [0, 1, 2, 3].map(|index| call.double(index));
    if lat1.abs().max(lat2.abs()) > 90.0 || lon1.abs().max(lon2.abs()) > 180.0 {
        return fail("a latitude is from -90 to 90, and a longitude from -180 to 180");
    }

    let radius = match call.text(4).trim().to_lowercase().as_str() {
        "" | "km" | "kilometer" | "kilometers" | "kilometre" | "kilometres" => 6371.0,
        "mi" | "mile" | "miles" => 3959.0,
        _ => return fail("the unit is 'km' or 'miles'"),
    };
    let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let sum = haversine(lat2 - lat1)
        + haversine(lon2 - lon1) * lat1.to_radians().cos() * lat2.to_radians().cos();
    Ok((2.0 * sum.sqrt().asin() * radius).into())
}
