//! Numbers as Java prints them.

use std::fmt;

/// Formats a double or a float like Java's `toString`: shortest digits, scientific below 10^-3 and
/// from 10^7.
pub fn java_decimal<N: Copy + Into<f64> + fmt::Debug + fmt::LowerExp>(number: N) -> String {
    let wide: f64 = number.into();
    let magnitude = wide.abs();
    if wide.is_nan() {
        "NaN".into()
    } else if wide.is_infinite() {
        if wide > 0.0 {
            "Infinity".into()
        } else {
            "-Infinity".into()
        }
    } else if magnitude == 0.0 || (1e-3..1e7).contains(&magnitude) {
        format!("{number:?}")
    } else {
        let text = format!("{number:e}");
        let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        let point = if mantissa.contains('.') { "" } else { ".0" };
        format!("{mantissa}{point}E{exponent}")
    }
}
