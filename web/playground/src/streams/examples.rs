//! `sim streams`: small applications whose options stand in for code that a learner would edit.

use std::time::Duration;

use ottla_streams::{
    Bytes, Consumed, SessionWindows, SlidingWindows, StreamsBuilder, StreamsConfig, TimeWindows,
};

use super::{Launch, listing};

const USAGE: &str = "\
sim streams count --from T --to T
sim streams copy --from T --to T [--crash]
sim streams filter --from T --to T --min N
sim streams table --from T
sim streams processor --from T --to T
sim streams join --from T --table T --to T [--repartition N | --global]
sim streams windows --from T --tumbling S | --hopping S --advance S | --sliding S | --session S
Each takes --config KEY=VALUE.";
pub(crate) const DAY_MS: i64 = 86_400_000;
/// Events may be typed out of order.
const GRACE: Duration = Duration::from_secs(3_600);
/// Bounds the windows of one record, too.
const SECONDS_MAX: u16 = 600;
const PARTITIONS_MAX: u16 = 12;

/// Builds the topology and configuration of a `sim streams` example from its arguments. The
/// application id is derived from the options, because all members of a streams group must have the
/// same topology.
pub(crate) fn launch(words: &[String]) -> Result<Launch, String> {
    let (kind, options) = words.split_first().ok_or(USAGE)?;
    let options = &mut Options(options.iter().map(String::as_str).collect());
    let builder = &StreamsBuilder::new();
    let from = options.required("--from")?;
    let listing = match kind.as_str() {
        "filter" => {
            let min = options
                .number("--min", u16::MAX)?
                .ok_or("--min is missing")?;
            Some(listing::filter(
                builder,
                from,
                options.required("--to")?,
                min.into(),
            ))
        }
        "table" => Some(listing::table(builder, from)),
        "processor" => Some(listing::processor(builder, from, options.required("--to")?)),
        _ => None,
    };

    let name = match kind.as_str() {
        _ if listing.is_some() => kind.clone(),
        "count" => word_count(builder, from, options)?,
        "copy" => copy(builder, from, options)?,
        "join" => join(builder, from, options)?,
        "windows" => windowed_count(builder, from, options)?,
        _ => return Err(USAGE.into()),
    };
    let crashes = kind == "copy" && options.flag("--crash");
    let mut config = StreamsConfig::new(
        &format!("{from}-{name}"),
        "localhost:9092,localhost:9093,localhost:9094",
    )
    .set(
        "processing.guarantee",
        if kind == "copy" {
            "exactly_once_v2"
        } else {
            "at_least_once"
        },
    )
    .set("statestore.cache.max.bytes", 0)
    .set("repartition.purge.interval.ms", 600_000)
    .set("commit.interval.ms", 1_000);

    if crashes {
        // The open transaction stays in sight until the application starts again.
        config = config.set("transaction.timeout.ms", 900_000);
    }
    while let Some(setting) = options.value("--config") {
        let (key, value) = setting
            .split_once('=')
            .ok_or("--config: KEY=VALUE is wanted")?;
        config = config.set(key, value);
    }

    match options.0.first() {
        Some(word) => Err(format!("{USAGE}\n{word} is not expected here")),
        None => Ok(Launch {
            class: "StreamsExample".into(),
            topology: builder.build(),
            config,
            crashes,
            listing,
        }),
    }
}

/// Adds the word count example to `builder`, reading lines from the topic `from`, and returns the
/// example's name. Unlike the Kafka Streams quickstart, it splits at whitespace, so that Korean
/// words are counted too.
fn word_count(
    builder: &StreamsBuilder,
    from: &str,
    options: &mut Options<'_>,
) -> Result<String, String> {
    builder
        .stream::<(), String>(from)
        .flat_map_values(|_, line| {
            line.split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        })
        .group_by(|_, word| word.clone())
        .materialized("counts")
        .named("count")
        .count()
        .to_stream()
        .map_values(|_, count| count.unwrap_or(0).to_string())
        .to(options.required("--to")?);
    Ok("count".into())
}

/// Builds the playground's example topology that copies the topic `from` to the topic given by
/// `--to`. Returns the example's name, `copy`.
fn copy(builder: &StreamsBuilder, from: &str, options: &mut Options<'_>) -> Result<String, String> {
    builder
        .stream::<Option<Bytes>, Option<Bytes>>(from)
        .to(options.required("--to")?);
    Ok("copy".into())
}

/// Adds the playground's stream-table join example to `builder`, reading the topic `from`. Returns
/// the name of the variant that `options` select, such as `join` or `join-global`.
fn join(builder: &StreamsBuilder, from: &str, options: &mut Options<'_>) -> Result<String, String> {
    let table = options.required("--table")?;
    let to = options.required("--to")?;
    let stream = builder.stream::<Option<String>, String>(from);
    let tables = builder.materialized(table);
    let both = |value: &String, row: &String| format!("{value}→{row}");
    if options.flag("--global") {
        stream
            .named("join")
            .join_global(&tables.global_table(table), |key, _| key.clone(), both)
            .to(to);
        return Ok("join-global".into());
    }

    let (stream, name) = match options.number("--repartition", PARTITIONS_MAX)? {
        Some(count) => (
            stream.named("by-key").repartition(Some(count.into())),
            format!("join-{count}"),
        ),
        None => (stream, "join".into()),
    };
    stream.join_table(&tables.table(table), both).to(to);
    Ok(name)
}

/// Builds the example topology that counts the records of topic `from` by key and window. `options`
/// selects the window's kind and size, and the store is named after that kind. Returns the
/// example's name, such as `tumbling-10`.
fn windowed_count(
    builder: &StreamsBuilder,
    from: &str,
    options: &mut Options<'_>,
) -> Result<String, String> {
    let kinds = ["--tumbling", "--hopping", "--sliding", "--session"];
    let option = kinds
        .into_iter()
        .find(|kind| options.0.contains(kind))
        .ok_or(USAGE)?;
    let kind = &option[2..];
    let size = options.number(option, SECONDS_MAX)?.ok_or(USAGE)?;
    let events = Consumed::<Option<String>, String>::from(from)
        .timestamps(|event| event_time(event.timestamp, &event.value));
    let events = builder.stream(events).group_by_key();
    let length = Duration::from_secs(size.into());
    let mut name = format!("{kind}-{size}");
    let mut advance = length;
    if kind == "hopping" {
        let seconds = options
            .number("--advance", size)?
            .ok_or("--advance is missing")?;
        advance = Duration::from_secs(seconds.into());
        name = format!("{name}-{seconds}");
    }

    match kind {
        "sliding" => {
            let windows = SlidingWindows::of_time_difference(length).grace(GRACE);
            events
                .windowed_by(windows)
                .materialized(kind)
                .named("count")
                .count();
        }
        "session" => {
            let windows = SessionWindows::of_inactivity_gap(length).grace(GRACE);
            events
                .windowed_by(windows)
                .materialized(kind)
                .named("count")
                .count();
        }
        _ => {
            let windows = TimeWindows::hopping(length, advance).grace(GRACE);
            events
                .windowed_by(windows)
                .materialized(kind)
                .named("count")
                .count();
        }
    }
    Ok(name)
}

/// Derives a record's event time in ms for the playground's examples. `value` is a number of
/// seconds after midnight on the day of `timestamp`, since a time near 1970 would make retention
/// delete the record at once. Returns `timestamp` if `value` does not parse.
pub(crate) fn event_time(timestamp: i64, value: &str) -> i64 {
    let midnight = timestamp - timestamp % DAY_MS;
    value
        .parse::<u16>()
        .map_or(timestamp, |second| midnight + i64::from(second) * 1_000)
}

/// The command-line arguments of `sim streams` that have not been consumed yet.
struct Options<'a>(Vec<&'a str>);

impl<'a> Options<'a> {
    /// Removes the flag from the options, and returns whether it was present.
    fn flag(&mut self, name: &str) -> bool {
        self.0.extract_if(.., |word| *word == name).count() > 0
    }

    /// Removes the option and returns its value.
    fn value(&mut self, name: &str) -> Option<&'a str> {
        let at = self.0.windows(2).position(|pair| pair[0] == name)?;
        self.0.drain(at..at + 2).next_back()
    }

    /// Removes a required option and returns its value, or fails with the usage text.
    fn required(&mut self, name: &str) -> Result<&'a str, String> {
        self.value(name)
            .ok_or_else(|| format!("{USAGE}\n{name} is missing"))
    }

    /// Removes the option and parses its value as a number from 1 to `max`.
    fn number(&mut self, name: &str, max: u16) -> Result<Option<u16>, String> {
        let Some(word) = self.value(name) else {
            return Ok(None);
        };
        let number = word
            .parse()
            .ok()
            .filter(|number| (1..=max).contains(number));
        number
            .map(Some)
            .ok_or_else(|| format!("{name}: a number from 1 to {max} is wanted"))
    }
}
