//! Decimals as text and as the bytes that Connect, Avro and Protobuf all use.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode};

use crate::DataError;

/// The largest scale, or exponent, of a decimal that is read. PostgreSQL's is 16,383.
pub const MAX_SCALE: i64 = 20_000;
/// The longest decimal that is read, in bytes or characters.
pub const MAX_BYTES: usize = 1 << 16;

/// Parses a decimal number with the syntax of Java's `new BigDecimal(text)`, keeping the scale as
/// written.
pub fn parse(text: &str) -> Result<BigDecimal, DataError> {
    let invalid = || {
        DataError::new(format_args!(
            "{} is not a decimal number",
            crate::java::quoted(text)
        ))
    };
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: i32 = exponent.parse().map_err(|_| invalid())?;
    let unsigned = mantissa.strip_prefix(['-', '+']).unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = [whole, fraction].concat();
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid());
    }

    let scale = check_limits(digits.len(), fraction.len() as i64 - i64::from(exponent))?;
    let unscaled = digits
        .parse::<u64>()
        .map(BigInt::from)
        .or_else(|_| digits.parse())
        .map_err(|_| invalid())?;
    Ok(BigDecimal::new(
        if mantissa.starts_with('-') {
            -unscaled
        } else {
            unscaled
        },
        scale,
    ))
}

/// Decodes a decimal with the given `scale` from its unscaled integer, which is in big-endian two's
/// complement.
pub fn from_bytes(bytes: &[u8], scale: i64) -> Result<BigDecimal, DataError> {
    if bytes.is_empty() {
        return Err(DataError::new("a decimal has no bytes"));
    }
    let scale = check_limits(bytes.len(), scale)?;
    Ok(BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale))
}

/// Returns the unscaled value in big-endian two's complement, in as few bytes as possible.
pub fn to_bytes(value: &BigDecimal) -> Vec<u8> {
    value.as_bigint_and_scale().0.to_signed_bytes_be()
}

/// Sign-extends a big-endian two's-complement integer to `size` bytes. `size` is capped at
/// `MAX_BYTES`.
pub fn padded(bytes: Vec<u8>, size: usize) -> Vec<u8> {
    let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) {
        0xff
    } else {
        0
    };
    std::iter::repeat_n(sign, size.min(MAX_BYTES).saturating_sub(bytes.len()))
        .chain(bytes)
        .collect()
}

/// Converts a number to another scale. Fails if a digit would be lost.
pub fn rescale(value: &BigDecimal, scale: i64) -> Result<BigDecimal, DataError> {
    let own = value.fractional_digit_count();
    if own == scale {
        return Ok(value.clone());
    }
    check_limits(0, own)?;

    let rescaled = value.with_scale_round(check_limits(0, scale)?, RoundingMode::Down);
    if rescaled != *value {
        let value = crate::java::quoted(&crate::java::decimal(value));
        return Err(DataError::new(format_args!(
            "{value} does not fit a decimal of scale {scale}"
        )));
    }
    Ok(rescaled)
}

/// Converts a whole number to an `i64`, if it fits.
pub fn to_i64(value: &BigDecimal) -> Option<i64> {
    rescale(value, 0)
        .ok()?
        .into_bigint_and_scale()
        .0
        .try_into()
        .ok()
}

/// Checks a decimal's length in bytes and its scale against the limits, and returns the scale.
fn check_limits(length: usize, scale: i64) -> Result<i64, DataError> {
    if length > MAX_BYTES {
        return Err(DataError::new(format_args!(
            "a decimal is longer than {MAX_BYTES} bytes"
        )));
    }
    if !(-MAX_SCALE..=MAX_SCALE).contains(&scale) {
        return Err(DataError::new(format_args!(
            "a decimal's scale of {scale} is beyond ±{MAX_SCALE}"
        )));
    }
    Ok(scale)
}
