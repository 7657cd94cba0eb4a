//! [`Inserter`]: the record of an `INSERT … VALUES`, or of an object that a client sends.

use ottla_client::ProducerRecord;
use ottla_formats::json::{Decoder, Json};

use super::Environment;
use crate::catalog::{Catalog, Column, PSEUDO_COLUMNS, Role, Source, kind_name};
use crate::expression::{Context, constant};
use crate::format::{RowWriter, registered};
use crate::syntax::{SourceKind, Values, quoted};
use crate::{Error, Result, Type, Value};

/// A builder of the Kafka records for rows that are inserted into one stream or table, as by
/// `INSERT INTO … VALUES`.
#[derive(Debug)]
pub struct Inserter {
    source: Source,
    /// The columns of the key and of the value, then `ROWTIME`.
    columns: Vec<Column>,
    writer: RowWriter,
    environment: Environment,
}

impl Catalog {
    /// Builds the Kafka record that an `INSERT … VALUES` produces. This may call the schema
    /// registry.
    pub fn insert(&self, values: &Values, environment: &Environment) -> Result<ProducerRecord> {
        let inserter = Inserter::new(self.find(&values.target)?, environment);
        inserter
            .and_then(|inserter| inserter.values(values))
            .map_err(|error| error.at(values.target.span))
    }
}

impl Inserter {
    /// Creates an inserter for a stream or table, and fails if that is read-only or windowed. This
    /// may call the schema registry.
    pub fn new(source: &Source, environment: &Environment) -> Result<Self> {
        let name = quoted(&source.name);
        let mut source = source.clone();
        if source.is_read_only {
            return Err(Error::invalid(format!(
                "{name} is a source {}, which is read-only.",
                kind_name(source.kind)
            )));
        } else if source.window.is_some() {
            return Err(Error::invalid(format!(
                "The keys of {name} have windows, so only a query can write it."
            )));
        }

        registered::prepare_inserts(&mut source, environment.registry.as_deref())?;
        let (rowtime, ty) = PSEUDO_COLUMNS[0].clone();
        let columns = source
            .keys()
            .chain(source.values())
            .cloned()
            .chain([Column::new(rowtime, ty, Role::Value)]);
        Ok(Self {
            columns: columns.collect(),
            writer: RowWriter::new(&source)?,
            source,
            environment: environment.clone(),
        })
    }

    /// Builds the record that inserts one row, given as a JSON object with the column names as
    /// keys.
    pub fn json(&self, object: &[u8]) -> Result<ProducerRecord> {
        let unfit = |cause: &dyn std::fmt::Display| {
            Error::invalid(format!("The row cannot be inserted: {cause}."))
        };
        let tree = Json::parse(object).map_err(|cause| unfit(&cause))?;
        let members = tree.as_object().ok_or_else(|| unfit(&"it is no object"))?;
        let mut row = vec![None; self.columns.len()];

        for (name, value) in members {
            let name = name.trim_matches('`');
            let position = self
                .position(name)
                .or_else(|_| self.position(&name.to_uppercase()))?;
            let value = Decoder::new(&self.columns[position].ty.schema())
                .decode(value.to_string().as_bytes());
            row[position] = Some(value.map_err(|cause| unfit(&cause.within(name)))?);
        }
        self.record(row)
    }

    /// Evaluates the expressions of an `INSERT … VALUES`, and builds its record.
    fn values(&self, values: &Values) -> Result<ProducerRecord> {
        let named = values.columns.iter().map(|name| {
            self.position(&name.text)
                .map_err(|error| error.at(name.span))
        });
        let positions: Vec<_> = if values.columns.is_empty() {
            (0..self.columns.len() - 1).collect()
        } else {
            named.collect::<Result<_>>()?
        };

        if positions.len() != values.values.len() {
            let names = crate::plan::comma_separated(
                positions
                    .iter()
                    .map(|position| quoted(&self.columns[*position].name)),
            );
            return Err(Error::invalid(format!(
                "There are {} values for the {} columns {names}.",
                values.values.len(),
                positions.len()
            )));
        }

        let mut context = Context::new((self.environment.now_ms)(), self.environment.seed);
        let mut row = vec![None; self.columns.len()];
        for (position, expr) in positions.into_iter().zip(&values.values) {
            let Column { name, ty, .. } = &self.columns[position];
            if row[position]
                .replace(constant(expr, ty, &mut context)?)
                .is_some()
            {
                return Err(
                    Error::invalid(format!("The column {} has two values.", quoted(name)))
                        .at(expr.span),
                );
            }
        }
        self.record(row)
    }

    /// Returns the index of the named column, and fails if it is unknown or cannot be inserted.
    fn position(&self, name: &str) -> Result<usize> {
        let names = || self.columns.iter().map(|column| column.name.as_str());
        names()
            .position(|candidate| candidate == name)
            .ok_or_else(|| {
                match self
                    .source
                    .fields()
                    .iter()
                    .any(|(field_name, _): &(_, Type)| field_name == name)
                {
                    true => Error::invalid(format!(
                        "{} is neither in the key nor in the value, so it cannot be inserted.",
                        quoted(name)
                    )),
                    false => Error::unknown("column", name, names()),
                }
            })
    }

    /// Serialises an inserted row as a Kafka record. `row` holds the key columns, the value columns
    /// and then `ROWTIME`, with `None` for each that the `INSERT` omitted.
    fn record(&self, mut row: Vec<Option<Value>>) -> Result<ProducerRecord> {
        let timestamp = row
            .pop()
            .flatten()
            .and_then(|value| value.as_i64())
            .unwrap_or_else(&*self.environment.now_ms);
        if timestamp < 0 {
            return Err(Error::invalid("ROWTIME cannot be before 1970."));
        }

        let is_table = self.source.kind == SourceKind::Table;
        if let Some((key, _)) = self
            .source
            .keys()
            .zip(&row)
            .find(|(_, value)| is_table && value.is_none())
        {
            return Err(Error::invalid(format!(
                "A row of a table needs its primary key {}.",
                quoted(&key.name)
            )));
        }

        let row: Vec<_> = row.into_iter().map(Option::unwrap_or_default).collect();
        let (key, values) = row.split_at(self.source.keys().count());
        self.writer
            .record(key, None, values, timestamp)
            .map_err(|cause| Error::invalid(format!("The row cannot be written: {cause}.")))
    }
}
