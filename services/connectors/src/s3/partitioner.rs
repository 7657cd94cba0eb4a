//! The partitioners, which choose a record's folder under its topic, and the timestamp for
//! rotation.

use jiff::Timestamp;
use jiff::tz::Offset;
use ottla_connect_api::{Config, ConfigKey, Error, Result, SinkRecord};
use ottla_formats::time_pattern::{Dialect, TimePattern, Zone};
use ottla_formats::{Schema, Value};

use super::{class_key, short_class};
use crate::calendar::{self, ParsedTime};

const PACKAGE: &str = "io.confluent.connect.storage.partitioner";
const FIELDS: &str = "partition.field.name";
const EXTRACTOR: &str = "timestamp.extractor";
const TIME_FIELD: &str = "timestamp.field";
const HOUR_MS: i64 = 3_600_000;

/// Defines the configuration keys of the partitioners.
pub(super) fn keys() -> [ConfigKey; 8] {
    let classes = [
        "DefaultPartitioner",
        "FieldPartitioner",
        "TimeBasedPartitioner",
        "DailyPartitioner",
        "HourlyPartitioner",
    ];
    [
        class_key("partitioner.class", PACKAGE, &classes)
            .default(format!("{PACKAGE}.{}", classes[0]))
            .doc("Whether folders go by Kafka's partition, by fields of the value, or by time."),
        ConfigKey::list(FIELDS)
            .default("")
            .doc("The fields of FieldPartitioner: strings, integers or booleans."),
        ConfigKey::long("partition.duration.ms")
            .default(-1)
            .doc("The time that one folder of TimeBasedPartitioner covers."),
        ConfigKey::string("path.format")
            .default("")
            .doc("Its name, such as 'year'=YYYY/'month'=MM/'day'=dd."),
        ConfigKey::string("locale")
            .default("")
            .doc("The language of the names of months and days. Only English has names."),
        ConfigKey::string("timezone")
            .default("")
            .doc("The time zone of folders and of rotate.schedule.interval.ms."),
        ConfigKey::string(EXTRACTOR)
            .default("Wallclock")
            .one_of(&["Wallclock", "Record", "RecordField"])
            .doc(
                "The time of a record for those folders. With Wallclock, a replay may write a record into a \
                 second object.",
            ),
        ConfigKey::string(TIME_FIELD)
            .default("timestamp")
            .doc("The field of RecordField; dots lead into structs."),
    ]
}

/// The rules that choose a record's folder in the bucket, by its Kafka partition, its fields or its
/// time.
pub(super) struct Partitioner {
    folders: FolderScheme,
    clock: TimestampExtractor,
    pub(super) zone: Zone,
    delimiter: String,
}

/// The scheme by which records are divided into folders.
enum FolderScheme {
    Partition,
    Fields(Vec<String>),
    Time {
        duration_ms: i64,
        pattern: Vec<PatternSegment>,
    },
}

/// A part of the time pattern `path.format`: a Java date pattern, or a week or week-year field with
/// its width. Week fields are formatted separately, because Joda uses ISO 8601 weeks while Java's
/// begin on Sunday.
enum PatternSegment {
    Java(TimePattern),
    WeekYear(usize),
    Week(usize),
}

/// The source of a record's time, as `timestamp.extractor` chooses it.
enum TimestampExtractor {
    Wall,
    Record,
    Field(String),
}

impl Partitioner {
    /// Creates the partitioner that chooses each record's S3 folder, from `partitioner.class` and
    /// related settings.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let delimiter = config.string("directory.delim");
        let units = ["'year'=YYYY", "'month'=MM", "'day'=dd", "'hour'=HH"];
        let folders = match short_class(config, "partitioner.class") {
            "DefaultPartitioner" => FolderScheme::Partition,
            "FieldPartitioner" if config.list(FIELDS).is_empty() => {
                return Err(Error::setting(FIELDS, "FieldPartitioner needs a field."));
            }
            "FieldPartitioner" => FolderScheme::Fields(config.list(FIELDS).to_vec()),
            "DailyPartitioner" => {
                time_based_scheme(24 * HOUR_MS, &units[..3].join(delimiter), config)?
            }
            "HourlyPartitioner" => time_based_scheme(HOUR_MS, &units.join(delimiter), config)?,
            _ => time_based_scheme(
                config.long("partition.duration.ms"),
                config.string("path.format"),
                config,
            )?,
        };

        let is_by_time = matches!(folders, FolderScheme::Time { .. });
        let clock = match config.string(EXTRACTOR) {
            "RecordField" => TimestampExtractor::Field(config.string(TIME_FIELD).to_owned()),
            "Wallclock" if is_by_time || config.originals().contains_key(EXTRACTOR) => {
                TimestampExtractor::Wall
            }
            _ => TimestampExtractor::Record,
        };
        let zone = match config.optional("timezone") {
            Some(_) => calendar::zone(config, "timezone")?,
            None if is_by_time => {
                return Err(Error::setting(
                    "timezone",
                    "Folders by time need a time zone, such as UTC.",
                ));
            }
            None => Zone::UTC,
        };

        Ok(Self {
            folders,
            clock,
            zone,
            delimiter: delimiter.to_owned(),
        })
    }

    /// Tells whether records are divided into S3 folders by their time.
    pub(super) fn is_by_time(&self) -> bool {
        matches!(self.folders, FolderScheme::Time { .. })
    }

    /// Tells whether time-based S3 paths use the current time rather than a timestamp from the
    /// record.
    pub(super) fn uses_wall_clock(&self) -> bool {
        matches!(self.clock, TimestampExtractor::Wall)
    }

    /// Extracts a record's timestamp by `timestamp.extractor`, in milliseconds since the Unix
    /// epoch.
    pub(super) fn time(&self, record: &SinkRecord, now_ms: i64) -> Result<i64> {
        let name = match &self.clock {
            TimestampExtractor::Wall => return Ok(now_ms),
            TimestampExtractor::Record => {
                return record.timestamp.ok_or_else(|| {
                    Error::record("The record has no timestamp.").with_key(EXTRACTOR)
                });
            }
            TimestampExtractor::Field(name) => name,
        };
        let time = field(record, name.split('.')).and_then(|value| match value {
            Value::Timestamp(millis) => Some(*millis),
            Value::String(text) => Some(
                ParsedTime::parse_timestamp(text)?
                    .instant(&Zone::UTC)
                    .div_euclid(1000),
            ),
            _ => value.as_i64(),
        });
        time.ok_or_else(|| {
            Error::record(format!("The record has no time in its field {name}."))
                .with_key(TIME_FIELD)
        })
    }

    /// Returns the folder of the S3 object that a record goes to. It is derived from the record's
    /// partition, field values or time, as configured.
    pub(super) fn folder(&self, record: &SinkRecord, now_ms: i64) -> Result<String> {
        match &self.folders {
            FolderScheme::Partition => {
                Ok(format!("partition={}", record.original_partition.partition))
            }
            FolderScheme::Fields(names) => {
                let folder = |name: &String| match field(record, [name.as_str()]) {
                    Some(Value::Null) => Ok(format!("{name}=null")),
                    Some(Value::String(text)) => Ok(format!("{name}={text}")),
                    Some(Value::Boolean(flag)) => Ok(format!("{name}={flag}")),
                    other => other
                        .and_then(Value::as_i64)
                        .map(|number| format!("{name}={number}"))
                        .ok_or_else(|| {
                            Error::record(format!(
                                "The record has no string, integer or boolean in its field {name}."
                            ))
                            .with_key(FIELDS)
                        }),
                };
                Ok(names
                    .iter()
                    .map(folder)
                    .collect::<Result<Vec<_>>>()?
                    .join(&self.delimiter))
            }
            FolderScheme::Time {
                duration_ms,
                pattern,
            } => {
                // Periods are aligned to the zone's local time.
                let time = self.time(record, now_ms)?;
                let offset = self.zone.offset_ms(time).map_err(Error::record)?;
                let local = (time + offset)
                    .div_euclid(*duration_ms)
                    .saturating_mul(*duration_ms);
                let same_offset = local.saturating_sub(offset);
                let start = if self.zone.offset_ms(same_offset).map_err(Error::record)? == offset {
                    same_offset
                } else {
                    ParsedTime {
                        local: local.saturating_mul(1000),
                        offset: None,
                    }
                    .instant(&self.zone)
                        / 1000
                };

                let week = || {
                    Timestamp::from_millisecond(local)
                        .map(|time| Offset::UTC.to_datetime(time).iso_week_date())
                        .map_err(Error::record)
                };
                let text = |piece: &PatternSegment| match *piece {
                    PatternSegment::Java(ref pattern) => {
                        pattern.format(start, &self.zone).map_err(Error::record)
                    }
                    PatternSegment::WeekYear(2) => Ok(format!("{:02}", week()?.year() % 100)),
                    PatternSegment::WeekYear(width) => Ok(format!("{:0width$}", week()?.year())),
                    PatternSegment::Week(width) => Ok(format!("{:0width$}", week()?.week())),
                };
                pattern.iter().map(text).collect()
            }
        }
    }
}

/// Builds the scheme for time-based folders from a duration and a Joda pattern.
fn time_based_scheme(duration_ms: i64, format: &str, config: &Config) -> Result<FolderScheme> {
    if duration_ms <= 0 {
        return Err(Error::setting(
            "partition.duration.ms",
            "TimeBasedPartitioner needs the time that a folder covers.",
        ));
    }

    if format.is_empty() {
        return Err(Error::setting(
            "path.format",
            "TimeBasedPartitioner needs the name of a folder.",
        ));
    }

    // The pattern is Joda's, whose Y is the calendar's year and whose e is the day of the week.
    let letters = |(index, part): (usize, &str)| {
        if index % 2 == 0 {
            part.replace('Y', "y")
                .replace('e', "u")
                .replace("ZZ", "XXX")
        } else {
            part.to_owned()
        }
    };
    let parts: Vec<String> = format.split('\'').enumerate().map(letters).collect();
    let has_names = parts
        .iter()
        .step_by(2)
        .any(|part| part.contains("MMM") || part.contains(['E', 'a']));
    if has_names && !config.string("locale").starts_with("en") {
        return Err(Error::setting(
            "locale",
            "Ottla has the names of months and days only in English.",
        ));
    }

    let mut is_quoted = false;
    let of_week = |letter| {
        is_quoted ^= letter == '\'';
        (
            letter,
            Some(letter).filter(|letter| !is_quoted && "xw".contains(*letter)),
        )
    };
    let letters: Vec<_> = parts.join("'").chars().map(of_week).collect();
    let piece = |run: &[(char, Option<char>)]| match run[0].1 {
        Some('x') => Ok(PatternSegment::WeekYear(run.len())),
        Some(_) => Ok(PatternSegment::Week(run.len())),
        None => TimePattern::new(
            &String::from_iter(run.iter().map(|(letter, _)| letter)),
            Dialect::SimpleDateFormat,
        )
        .map(PatternSegment::Java),
    };

    let pattern: Result<_, _> = letters
        .chunk_by(|one, next| one.1 == next.1)
        .map(piece)
        .collect();
    Ok(FolderScheme::Time {
        duration_ms,
        pattern: pattern.map_err(|error| Error::setting("path.format", error))?,
    })
}

/// Looks up a nested field of the record's value, through structs or schemaless maps.
fn field<'a, 'b>(
    record: &'a SinkRecord,
    path: impl IntoIterator<Item = &'b str>,
) -> Option<&'a Value> {
    let step = |(schema, value): (Option<&'a Schema>, &'a Value), name| match value {
        Value::Struct(values) => {
            let field = schema?.field(name)?;
            Some((
                Some(field.schema()),
                field.schema().or_default(values.get(field.index())?),
            ))
        }
        _ => Some((schema.and_then(Schema::value_schema), value.entry(name)?)),
    };
    Some(
        path.into_iter()
            .try_fold((record.value.schema.as_ref(), &record.value.value), step)?
            .1,
    )
}
