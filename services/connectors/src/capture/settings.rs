//! The settings of change capture that have to be parsed: server, filters and names.

use ottla_connect_api::{Config, Context, Error, Result};

use super::definition::{UNICODE_TOPICS, translate_legacy_keys};
use super::exact;
use crate::database::{CONNECT_TIMEOUT, FILES, Parameters, Patterns, Security, Server};

/// The beginnings of the keys that would make a copy differ from its table.
const NOT_EXACT: [&str; 15] = [
    "binary.handling.",
    "column.",
    "decimal.handling.",
    "field.name.",
    "hstore.handling.",
    "interval.handling.",
    "message.",
    "publish.via.",
    "signal.",
    "skip",
    "snapshot.",
    "time.precision.",
    "topic.delimiter",
    "topic.naming.",
    "transforms",
];

/// The parsed configuration of the PostgreSQL change data capture connector.
pub(super) struct Settings {
    /// The whole configuration, for keys that need no parsing.
    pub(super) config: Config,
    pub(super) server: Server,
    pub(super) context: Context,
    schemas: Filter,
    pub(super) tables: Filter,
    pub(super) columns: Filter,
    pub(super) messages: Filter,
    pub(super) snapshot_tables: Patterns,
    /// Tables, and the columns of their keys.
    pub(super) keys: Vec<(Patterns, Patterns)>,
    /// Patterns of tables, each with its clause for `REPLICA IDENTITY`.
    pub(super) identities: Vec<(Patterns, String)>,
    /// The first that matches a column counts.
    pub(super) disguises: Vec<(Patterns, ColumnRedaction)>,
}

/// The rule of `column.truncate.to.N.chars` or `column.mask.with.N.chars`.
#[derive(Clone, Copy, Debug)]
pub(super) enum ColumnRedaction {
    Truncate(usize),
    Mask(usize),
}

/// An include list and an exclude list of name patterns.
pub(super) struct Filter {
    pub(super) included: Patterns,
    excluded: Patterns,
}

impl Filter {
    /// Parses `<subject>.include.list` and `<subject>.exclude.list`, and fails if both are set.
    fn new(config: &Config, subject: &str) -> Result<Self> {
        let [include, exclude] =
            ["include", "exclude"].map(|verb| format!("{subject}.{verb}.list"));
        let included = patterns(config, &include)?;
        let excluded = patterns(config, &exclude)?;
        if !included.is_empty() && !excluded.is_empty() {
            return Err(Error::setting(
                &exclude,
                format!("{include} and {exclude} exclude each other."),
            ));
        }
        Ok(Self { included, excluded })
    }

    /// Returns whether the name is included and not excluded. An empty include list includes every
    /// name.
    pub(super) fn accepts(&self, name: &str) -> bool {
        (self.included.is_empty() || self.included.matches(name)) && !self.excluded.matches(name)
    }
}

impl Settings {
    /// Parses and validates the settings of the PostgreSQL change data capture connector.
    pub(super) fn new(config: &Config, context: &Context) -> Result<Self> {
        let config = &translate_legacy_keys(config)?;
        let is_inexact = |key: &&String| NOT_EXACT.iter().any(|start| key.starts_with(start));
        if let Some(key) = config.originals().keys().find(is_inexact)
            && config.boolean(exact::KEY)
        {
            return Err(Error::setting(
                key,
                format!("It cannot be set with {}=true.", exact::KEY),
            ));
        }

        let server = Server {
            hosts: vec![(
                config.string("database.hostname").to_owned(),
                config.int("database.port") as u16,
            )],
            database: config.string("database.dbname").to_owned(),
            user: config.string("database.user").to_owned(),
            password: config.string("database.password").to_owned(),
            security: parse_security(config)?,
            connect_timeout: CONNECT_TIMEOUT,
        };

        Ok(Self {
            config: config.clone(),
            context: context.clone(),
            server,
            schemas: Filter::new(config, "schema")?,
            tables: Filter::new(config, "table")?,
            columns: Filter::new(config, "column")?,
            messages: Filter::new(config, "message.prefix")?,
            snapshot_tables: patterns(config, "snapshot.include.collection.list")?,
            keys: parse_table_entries(config, "message.key.columns", ';', Patterns::new)?,
            identities: parse_table_entries(
                config,
                "replica.identity.autoset.values",
                ',',
                replica_identity_sql,
            )?,
            disguises: parse_redactions(config)?,
        })
    }

    /// Returns whether the table passes the schema and table filters.
    pub(super) fn captures(&self, schema: &str, table: &str) -> bool {
        // PostGIS has this table in every database.
        table != "spatial_ref_sys"
            && !table.starts_with(crate::jdbc::ORIGINS_PREFIX)
            && self.schemas.accepts(schema)
            && self.tables.accepts(&format!("{schema}.{table}"))
    }

    /// Tells whether the user has chosen the table's record key columns with `message.key.columns`.
    pub(super) fn has_custom_key(&self, table: &str) -> bool {
        self.keys.iter().any(|(tables, _)| tables.matches(table))
    }

    /// Tells whether downstream copies must match the captured tables exactly
    /// (`ottla.exact.copies`). If so, a table's rows are all sent again after a migration
    /// that may have changed them, and change events carry column values without loss.
    pub(super) fn is_exact(&self) -> bool {
        self.config.boolean(exact::KEY)
    }

    /// Tells whether exact copies use a publication that they must neither create nor alter.
    pub(super) fn has_administrators_publication(&self) -> bool {
        self.is_exact() && self.config.string("publication.autocreate.mode") == "disabled"
    }

    /// Returns whether the connector streams changes, rather than only taking a snapshot.
    pub(super) fn streams(&self) -> bool {
        self.config.string("snapshot.mode") != "initial_only"
    }

    /// Tells whether this is Debezium's signalling table, which `signal.data.collection` names.
    pub(super) fn is_signal_table(&self, schema: &str, table: &str) -> bool {
        let name = self
            .config
            .string("signal.data.collection")
            .replace('"', "");
        name.rsplit('.').take(2).eq([table, schema])
    }

    /// Warns of Debezium settings that are set but not implemented. Ignoring them does not affect
    /// the change events.
    pub(super) fn warn_of_ignored_keys(&self) {
        let keys = [
            ("notification.enabled.channels", ""),
            ("openlineage.integration.enabled", "false"),
            ("plugin.name", "pgoutput"),
        ];
        for (key, default) in keys {
            let value = self
                .config
                .originals()
                .get(key)
                .filter(|value| value.trim() != default);
            self.context.warn(
                key,
                value.map(|value| {
                    format!("{key}={value} is not built, and is ignored. The events are the same.")
                }),
            );
        }
    }

    /// Builds a topic name by joining `topic.prefix` and `parts` with `topic.delimiter`. Invalid
    /// characters are replaced as `topic.naming.strategy` says.
    pub(super) fn topic(&self, parts: &[&str]) -> String {
        let name = [&[self.config.string("topic.prefix")], parts]
            .concat()
            .join(self.config.string("topic.delimiter"));
        let escapes = self.config.string("topic.naming.strategy") == UNICODE_TOPICS;
        replace_invalid_chars(&name, escapes, |_, letter| {
            letter.is_ascii_alphanumeric() || ".-".contains(letter)
        })
    }

    /// Adjusts the name of a Connect schema by `schema.name.adjustment.mode`.
    pub(super) fn schema_name(&self, name: &str) -> String {
        adjust_name(name, self.config.string("schema.name.adjustment.mode"), ".")
    }

    /// Adjusts the name of a field by `field.name.adjustment.mode`.
    pub(super) fn field_name(&self, name: &str) -> String {
        adjust_name(name, self.config.string("field.name.adjustment.mode"), "")
    }
}

/// Reads the demands on the connection from the keys below `database.`, which Debezium passes on to
/// its driver.
pub(super) fn parse_security(config: &Config) -> Result<Security> {
    let given = config.below("database.");
    let mut parameters = Parameters::default();
    for (name, value) in &given {
        parameters.add_default(name, value.trim());
    }

    // A worker checks only the files of declared keys, so no other spelling may name one.
    for name in FILES {
        parameters.remove(name);
    }
    for name in ["sslrootcert", "sslcert", "sslkey"] {
        if let Some(path) = config.optional(&format!("database.{name}")) {
            parameters.add_default(name, path);
        }
    }

    Security::of_postgres(&parameters).map_err(|refusal| {
        // The key may have libpq's spelling or Java's, as `require_auth` or `requireAuth`.
        let plain = |name: &str| name.replace('_', "").to_ascii_lowercase();
        let mut names = given.keys().map(String::as_str);
        let written = names.find(|name| plain(name) == plain(refusal.parameter));
        let key = format!("database.{}", written.unwrap_or(refusal.parameter));
        Error::setting(key, refusal)
    })
}

/// Parses the list of regular expressions in the setting `key`.
fn patterns(config: &Config, key: &str) -> Result<Patterns> {
    Patterns::new(key, &config.list(key).join(","))
}

/// Parses a per-table setting, which is a list of `TABLE:VALUE` entries delimited by `separator`.
/// `TABLE` is a pattern for table names. The function `value` is given `key` and each `VALUE` to
/// parse.
fn parse_table_entries<T>(
    config: &Config,
    key: &str,
    separator: char,
    value: fn(&str, &str) -> Result<T>,
) -> Result<Vec<(Patterns, T)>> {
    let entry = |entry: &str| match entry.rsplit_once(':') {
        Some((table, text)) => Ok((Patterns::new(key, table)?, value(key, text.trim())?)),
        None => Err(Error::setting(
            key,
            format!("{entry} has no colon after its table."),
        )),
    };
    config
        .string(key)
        .split(separator)
        .filter(|entry| !entry.trim().is_empty())
        .map(entry)
        .collect()
}

/// Converts a configured replica identity, such as `FULL` or `INDEX name`, to the SQL that follows
/// `REPLICA IDENTITY`. `key` names the setting in the error for invalid `text`.
fn replica_identity_sql(key: &str, text: &str) -> Result<String> {
    match text.split_once(' ') {
        Some((word, index)) if word.eq_ignore_ascii_case("INDEX") => Ok(format!(
            "USING INDEX {}",
            postgres_protocol::escape::escape_identifier(index.trim())
        )),
        _ if ["DEFAULT", "FULL", "NOTHING"]
            .iter()
            .any(|word| word.eq_ignore_ascii_case(text)) =>
        {
            Ok(text.to_owned())
        }
        _ => Err(Error::setting(
            key,
            format!("{text} is none of DEFAULT, FULL, NOTHING and INDEX name."),
        )),
    }
}

/// Parses the settings that mask or truncate columns.
fn parse_redactions(config: &Config) -> Result<Vec<(Patterns, ColumnRedaction)>> {
    let kinds: [(_, fn(usize) -> ColumnRedaction); 2] = [
        ("column.mask.with.", ColumnRedaction::Mask),
        ("column.truncate.to.", ColumnRedaction::Truncate),
    ];
    let mut disguises = Vec::new();
    for (prefix, disguise) in kinds {
        for (rest, columns) in config.below(prefix) {
            let key = format!("{prefix}{rest}");
            let Some(count) = rest
                .strip_suffix(".chars")
                .and_then(|count| count.parse::<u16>().ok())
            else {
                return Err(Error::setting(
                    key,
                    format!(
                        "The key must be {prefix}N.chars, with N up to {}.",
                        u16::MAX
                    ),
                ));
            };
            disguises.push((Patterns::new(&key, &columns)?, disguise(count.into())));
        }
    }
    Ok(disguises)
}

/// Makes a name valid for Avro, unless `mode` is `none`: invalid characters become `_`, or `_uXXXX`
/// with `avro_unicode`. Characters in `separators` are kept, except at the start.
fn adjust_name(name: &str, mode: &str, separators: &str) -> String {
    if mode == "none" {
        return name.to_owned();
    }

    let escapes = mode == "avro_unicode";
    let start = if !escapes && name.starts_with(|letter: char| letter.is_ascii_digit()) {
        "_"
    } else {
        ""
    };
    replace_invalid_chars(&[start, name].concat(), escapes, |index, letter| {
        letter.is_ascii_alphabetic()
            || index > 0 && (letter.is_ascii_digit() || separators.contains(letter))
    })
}

/// Sanitises `name`, replacing each character that fails `is_valid(index, character)` with `_`, or
/// with `_uXXXX` if `escapes` is set. It works on UTF-16 code units, as Java does.
fn replace_invalid_chars(
    name: &str,
    escapes: bool,
    is_valid: impl Fn(usize, char) -> bool,
) -> String {
    let mut replaced = String::new();
    for (index, unit) in name.encode_utf16().enumerate() {
        match char::from_u32(unit.into()).filter(|letter| is_valid(index, *letter)) {
            Some(letter) => replaced.push(letter),
            None if escapes => replaced.push_str(&format!("_u{unit:04x}")),
            None => replaced.push('_'),
        }
    }
    replaced
}
