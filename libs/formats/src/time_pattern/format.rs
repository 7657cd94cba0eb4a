//! Writing an instant by a pattern.

use ottla_base::time_pattern::Writer;

use super::zone::instant;
use super::{TimeError, TimePattern, Zone};

const DATE_LETTERS: &str = "GyuYDMLdQqwWEecF";
const TIME_LETTERS: &str = "ahKkHmsSAnN";

impl TimePattern {
    /// Formats an instant in the local time of a zone.
    pub fn format(&self, epoch_ms: i64, zone: &Zone) -> Result<String, TimeError> {
        self.format_fields(epoch_ms, zone, None)
    }

    /// Formats a date like a `LocalDate`: a field that is not part of a date is an error.
    pub fn format_date(&self, epoch_days: i32) -> Result<String, TimeError> {
        self.format_fields(
            i64::from(epoch_days) * super::DAY_MS,
            &Zone::UTC,
            Some(DATE_LETTERS),
        )
    }

    /// Formats a time like a `LocalTime`: a field that is not part of a time of day is an error.
    pub fn format_time(&self, day_ms: i32) -> Result<String, TimeError> {
        self.format_fields(day_ms.into(), &Zone::UTC, Some(TIME_LETTERS))
    }

    /// Formats an instant in `zone` by this pattern. `only` can list the pattern letters that the
    /// value supports, such as `yMd` for a date. Any other letter is then an error.
    fn format_fields(
        &self,
        epoch_ms: i64,
        zone: &Zone,
        only: Option<&str>,
    ) -> Result<String, TimeError> {
        let at = instant(epoch_ms)?;
        let writer = Writer {
            offset_seconds: zone.rules.to_offset(at).seconds(),
            zone_id: &zone.id,
            zone_name: &|is_full| zone.name(at, is_full),
            only,
            is_old: self.is_lenient(),
        };
        writer.write(&self.items, epoch_ms).map_err(|letter| {
            TimeError(format!(
                "the value has no field for the pattern's letter '{letter}'"
            ))
        })
    }
}
