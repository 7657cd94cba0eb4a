//! Numbers as people read them, and JSON on several lines.

use ottla_formats::json::{Json, Writer};

use super::words::t;

/// Formats an integer with commas between thousands.
pub(crate) fn count(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::from(if number < 0 { "-" } else { "" });
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A count with its noun: 2 with "토픽" and "topic" gives "토픽 2개" or "2 topics".
pub(crate) fn count_with_noun(number: usize, korean: &str, english: &str) -> String {
    let count = count(number as i64);
    let plural = if number == 1 { "" } else { "s" };
    t!("{korean} {count}개", "{count} {english}{plural}")
}

/// Formats a measurement with at most one decimal below 100, and otherwise as a whole number.
pub(crate) fn measurement(value: f64) -> String {
    let tenths = (value * 10.0).round() as i64;
    match tenths {
        1..1000 if tenths % 10 != 0 => format!("{}.{}", tenths / 10, tenths % 10),
        _ => count(value.round() as i64),
    }
}

/// Formats a size in binary units, such as KiB or MiB.
pub(crate) fn bytes(bytes: i64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let power = bytes.max(1).ilog2() / 10;
    format!(
        "{} {}",
        measurement(bytes as f64 / (1_u64 << (10 * power)) as f64),
        UNITS[power as usize]
    )
}

/// Formats a duration in its two largest units, such as "2 h 5 min".
pub(crate) fn seconds(seconds: i64) -> String {
    let units = [
        (86_400, t("일", " d")),
        (3_600, t("시간", " h")),
        (60, t("분", " min")),
        (1, t("초", " s")),
    ];
    let first = units
        .iter()
        .position(|(length, _)| seconds >= *length)
        .unwrap_or(3);
    let (length, unit) = units[first];
    match units
        .get(first + 1)
        .map(|(smaller, unit)| (seconds % length / smaller, unit))
    {
        Some((rest @ 1.., smaller)) => format!("{}{unit} {rest}{smaller}", seconds / length),
        _ => format!("{}{unit}", seconds / length),
    }
}

/// Formats JSON with indentation, keeping every digit and the order of its fields.
pub(crate) fn pretty(json: &Json) -> String {
    let mut writer = Writer::text().indented();
    writer.json(json);
    writer.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::words::set_korean;

    #[test]
    fn counts_keep_every_digit() {
        assert_eq!(count(i64::MAX), "9,223,372,036,854,775,807");
        assert_eq!([0, 999, -1000].map(count), ["0", "999", "-1,000"]);
    }

    #[test]
    fn sizes_and_durations_take_the_unit_that_fits() {
        assert_eq!(
            [0, 1023, 1536, 200 << 20].map(bytes),
            ["0 B", "1,023 B", "1.5 KiB", "200 MiB"]
        );
        assert_eq!(
            [0, 60, 95, 90_061].map(seconds),
            ["0 s", "1 min", "1 min 35 s", "1 d 1 h"]
        );
        set_korean(true);
        assert_eq!(seconds(95), "1분 35초");
    }

    #[test]
    fn pretty_json_keeps_digits_and_order() {
        let text = pretty(&Json::parse(r#"{"z":9223372036854775807,"a":0.10}"#).unwrap());
        assert_eq!(
            text.split_whitespace().collect::<String>(),
            r#"{"z":9223372036854775807,"a":0.10}"#
        );
    }
}
