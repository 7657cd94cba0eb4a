//! The `WITH` clause of a stream or a table.

use crate::catalog::{Settings, SourceWindow, TimestampColumn};
use crate::format::{Encoding, Format, Nullables};
use crate::syntax::{self, ExprKind, Literal, Property};
use crate::{Error, Result};

/// The properties of every `CREATE`.
pub(super) const COMMON: &[&str] = &[
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "RETENTION_MS",
    "TIMESTAMP",
    "TIMESTAMP_FORMAT",
    "FORMAT",
    "WRAP_SINGLE_VALUE",
    "KEY_FORMAT",
    "KEY_DELIMITER",
    "KEY_SCHEMA_ID",
    "KEY_SCHEMA_FULL_NAME",
    "KEY_PROTOBUF_NULLABLE_REPRESENTATION",
    "VALUE_FORMAT",
    "VALUE_DELIMITER",
    "VALUE_SCHEMA_ID",
    "VALUE_SCHEMA_FULL_NAME",
    "VALUE_AVRO_SCHEMA_FULL_NAME",
    "VALUE_PROTOBUF_NULLABLE_REPRESENTATION",
];
/// The properties allowed only in a `CREATE` without a query, since a query determines them.
pub(super) const WITHOUT_QUERY: &[&str] = &["WINDOW_TYPE", "WINDOW_SIZE"];

/// The properties in a statement's `WITH` clause.
#[derive(Clone, Copy)]
pub(super) struct Properties<'a>(pub &'a [Property]);

impl Properties<'_> {
    /// Refuses a property that is not known, or is there twice.
    pub(super) fn check(self, known: &[&str]) -> Result<()> {
        for (index, Property { key, .. }) in self.0.iter().enumerate() {
            let name = key.text.to_uppercase();
            if !known.contains(&&*name) {
                return Err(Error::unknown("property", &name, known.iter().copied()).at(key.span));
            } else if Properties(&self.0[..index]).find(&name).is_some() {
                return Err(Error::invalid(format!("WITH has {name} twice.")).at(key.span));
            }
        }
        Ok(())
    }

    /// Finds a property of a `WITH` clause by name, ignoring case.
    fn find(&self, name: &str) -> Option<&Property> {
        self.0
            .iter()
            .find(|property| property.key.text.eq_ignore_ascii_case(name))
    }

    /// Creates an error that points at the value of the property `name`.
    pub(super) fn blame(self, name: &str, complaint: impl std::fmt::Display) -> Error {
        self.locate(name, Error::invalid(format!("{name} {complaint}.")))
    }

    /// Attaches the named property's place in the statement to an error.
    pub(super) fn locate(self, name: &str, error: Error) -> Error {
        error.at(self
            .find(name)
            .map(|property| property.span)
            .unwrap_or_default())
    }

    /// Parses a property's value, if it is set. `wanted` describes valid values for the error
    /// message.
    fn parsed<T>(
        self,
        name: &str,
        wanted: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        let value = match self.find(name).map(|property| &property.value) {
            None | Some(Literal::Null) => return Ok(None),
            Some(Literal::String(text)) => parse(text),
            Some(Literal::Integer(number)) => parse(&number.to_string()),
            Some(Literal::Boolean(flag)) => parse(&flag.to_string()),
            Some(_) => None,
        };
        value
            .map(Some)
            .ok_or_else(|| self.blame(name, format_args!("has to be {wanted}")))
    }

    /// Returns a property's text, or `None` if it is absent. Fails if it is blank.
    pub(super) fn text(self, name: &str) -> Result<Option<String>> {
        self.parsed(name, "a text that is not empty", |text| {
            (!text.trim().is_empty()).then(|| text.to_owned())
        })
    }

    /// Parses a property as a whole number of at least `least`, or returns `None` if it is absent.
    pub(super) fn number<T: std::str::FromStr + PartialOrd + std::fmt::Display>(
        self,
        name: &str,
        least: T,
    ) -> Result<Option<T>> {
        let wanted = format!("a whole number, {least} or more");
        self.parsed(name, &wanted, |text| {
            text.trim().parse().ok().filter(|number| *number >= least)
        })
    }

    /// Parses `TIMESTAMP` and `TIMESTAMP_FORMAT`, or returns `None` if neither is given.
    pub(super) fn timestamp(self) -> Result<Option<TimestampColumn>> {
        let column = self.parsed("TIMESTAMP", "the name of a column", column_name);
        match (column?, self.text("TIMESTAMP_FORMAT")?) {
            (None, Some(_)) => Err(self.blame("TIMESTAMP_FORMAT", "needs TIMESTAMP")),
            (column, pattern) => Ok(column.map(|column| TimestampColumn { column, pattern })),
        }
    }

    /// Parses `WINDOW_TYPE` and `WINDOW_SIZE`, or returns `None` if neither is given.
    pub(super) fn window(self) -> Result<Option<SourceWindow>> {
        let size_ms = self.parsed(
            "WINDOW_SIZE",
            "a duration such as '10 SECONDS'",
            duration_ms,
        )?;
        match (
            self.text("WINDOW_TYPE")?
                .map(|kind| kind.to_uppercase())
                .as_deref(),
            size_ms,
        ) {
            (None, None) => Ok(None),
            (Some("SESSION"), None) => Ok(Some(SourceWindow::Session)),
            (Some("TUMBLING"), Some(size_ms)) => Ok(Some(SourceWindow::Tumbling { size_ms })),
            (Some("HOPPING"), Some(size_ms)) => Ok(Some(SourceWindow::Hopping { size_ms })),
            (Some("TUMBLING" | "HOPPING"), None) => {
                Err(self.blame("WINDOW_TYPE", "needs WINDOW_SIZE, such as '10 SECONDS'"))
            }
            (None | Some("SESSION"), Some(_)) => {
                Err(self.blame("WINDOW_SIZE", "needs the WINDOW_TYPE TUMBLING or HOPPING"))
            }
            (Some(_), _) => {
                Err(self.blame("WINDOW_TYPE", "has to be TUMBLING, HOPPING or SESSION"))
            }
        }
    }

    /// Returns the key's or the value's format from a `WITH` clause: `KEY_FORMAT` or
    /// `VALUE_FORMAT`, or else `FORMAT`. Fails if the specific property and `FORMAT` are both
    /// given.
    pub(super) fn format(self, is_key: bool) -> Result<Option<Format>> {
        let own = prefixed(is_key, "FORMAT");
        let (name, text) = match (self.text(&own)?, self.text("FORMAT")?) {
            (Some(_), Some(_)) => {
                return Err(self.blame(
                    &own,
                    "cannot stand beside FORMAT, which is that of both key and value",
                ));
            }
            (Some(text), None) => (&*own, text),
            (None, Some(text)) => ("FORMAT", text),
            (None, None) => return Ok(None),
        };
        Format::named(text.trim())
            .map(Some)
            .map_err(|error| self.locate(name, error))
    }

    /// Reads the options of the key's or value's `format` from the `WITH` clause, such as the
    /// delimiter and schema id. `WRAP_SINGLE_VALUE` is not read here. The delimiter and Protobuf
    /// message name are inherited from `parent` if it has the same format.
    pub(super) fn encoding(
        self,
        is_key: bool,
        format: Format,
        parent: Option<&Encoding>,
    ) -> Result<Encoding> {
        let parent = parent.filter(|parent| parent.format == format);
        let only_if = |suffix: &str, applies: bool| {
            let name = prefixed(is_key, suffix);
            match self.find(&name) {
                Some(_) if !applies => Err(self.blame(
                    &name,
                    format_args!("does not go with the format {}", format.name()),
                )),
                _ => Ok(name),
            }
        };
        let delimiter = self.parsed(
            &only_if("DELIMITER", format == Format::Delimited)?,
            "one character, 'TAB' or 'SPACE'",
            delimiter,
        )?;

        let nullables = only_if("PROTOBUF_NULLABLE_REPRESENTATION", format.is_protobuf())?;
        let nullables = self.parsed(&nullables, "OPTIONAL or WRAPPER", |text| {
            match &*text.to_uppercase() {
                "OPTIONAL" => Some(Nullables::Optional),
                "WRAPPER" => Some(Nullables::Wrapper),
                _ => None,
            }
        })?;
        let avro_name = self.text(&only_if("AVRO_SCHEMA_FULL_NAME", format.is_registered())?)?;
        let name = avro_name.or(self.text(&only_if("SCHEMA_FULL_NAME", format.is_registered())?)?);
        let schema_name = match (name, parent) {
            (Some(name), _) => Some(name.trim().to_owned()),
            (None, Some(parent)) if format == Format::Protobuf => parent.schema_name.clone(),
            _ => None,
        };

        Ok(Encoding {
            delimiter: delimiter
                .or(parent.and_then(|parent| parent.delimiter))
                .filter(|delimiter| *delimiter != ','),
            schema_name,
            schema_id: self.number(&only_if("SCHEMA_ID", format.is_registered())?, 0)?,
            nullables,
            ..Encoding::new(format)
        })
    }

    /// Tells whether a single-column value is serialised wrapped, like `{"A": 1}`, rather than
    /// bare, like `1`. `WRAP_SINGLE_VALUE` decides, or else the session's default. Returns `None`
    /// if neither applies.
    pub(super) fn wrapping(
        self,
        format: Format,
        is_single: bool,
        settings: &Settings,
    ) -> Result<Option<bool>> {
        const NAME: &str = "WRAP_SINGLE_VALUE";
        match self.parsed(NAME, "true or false", |text| {
            text.to_lowercase().parse().ok()
        })? {
            Some(wraps) if !format.supports_wrapping(wraps) => Err(self.blame(
                NAME,
                format_args!("cannot be {wraps} in the format {}", format.name()),
            )),
            Some(_) if !is_single => Err(self.blame(NAME, "needs a value of one column")),
            Some(wraps) => Ok(Some(wraps)),
            None => Ok(settings
                .flag("ksql.persistence.wrap.single.values")
                .filter(|wraps| is_single && format.supports_wrapping(*wraps))),
        }
    }
}

/// Builds a property name by putting `KEY_` or `VALUE_` before `suffix`.
pub(super) fn prefixed(is_key: bool, suffix: &str) -> String {
    format!("{}_{suffix}", if is_key { "KEY" } else { "VALUE" })
}

/// Parses `TAB`, `SPACE` or one character as a delimiter. Returns `None` for literal whitespace, a
/// double quote or any other text.
fn delimiter(text: &str) -> Option<char> {
    match text {
        "TAB" => Some('\t'),
        "SPACE" => Some(' '),
        _ => text
            .parse()
            .ok()
            .filter(|c: &char| !c.is_whitespace() && *c != '"'),
    }
}

/// Parses a positive duration such as `5 MINUTES` into milliseconds.
fn duration_ms(text: &str) -> Option<i64> {
    let (count, unit) = text.trim().split_once(char::is_whitespace)?;
    let unit_ms = match unit.trim().to_uppercase().trim_end_matches('S') {
        "MILLISECOND" => 1,
        "SECOND" => 1_000,
        "MINUTE" => 60_000,
        "HOUR" => 3_600_000,
        "DAY" => 86_400_000,
        _ => return None,
    };
    count
        .parse::<i64>()
        .ok()?
        .checked_mul(unit_ms)
        .filter(|ms| *ms > 0)
}

/// Parses a column's name in a property. The string quotes it already, so a reserved word will do.
fn column_name(text: &str) -> Option<String> {
    let word = text.to_uppercase();
    if syntax::RESERVED.contains(&word.as_str()) {
        return Some(word);
    }
    match syntax::parse_expression(text).ok()?.kind {
        ExprKind::Column { name, .. } => Some(name.text),
        _ => None,
    }
}
