//! The result of a statement as PostgreSQL's messages, which a client may take in portions.

use std::collections::VecDeque;

use ottla_sql::syntax::Dialect;
use ottla_sql::values::postgres::type_modifier;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};

use futures_util::StreamExt as _;
use ottla_sql::entity::{self, Block};
use ottla_sql::printer::Cell;
use ottla_sql::{Type, Value};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::{DataRow, FieldDescription, NoData, RowDescription};
use pgwire::messages::extendedquery::PortalSuspended;
use pgwire::messages::response::CommandComplete;
use serde_json::Value as Json;

use super::copy::{BINARY_HEADER, BINARY_TRAILER, CopyFormat};
use super::types::{FormatSettings, encode, format_text, length_prefixed};
use super::wire::{MessageStream, PostgresError};
use crate::rows::{Item, QueryKind, Rows};

/// The maximum number of columns in a result, as in PostgreSQL.
const COLUMNS_MAX: usize = 1_664;

/// The result of a statement: its command tag, or the rows that are still to be sent.
#[derive(Debug, Default)]
pub(super) struct CommandResult {
    /// The result's columns. Empty for a statement that returns only its command tag.
    pub(super) columns: Vec<(String, Type)>,
    tag: String,
    ready: VecDeque<Vec<Value>>,
    rows: Option<Rows>,
    copy: Option<CopyFormat>,
    /// The header of a binary `COPY`. Drivers expect it in one message with the data behind it.
    unsent_header: &'static [u8],
}

impl CommandResult {
    /// Creates a result that has only a command tag, such as `BEGIN`.
    pub(super) fn from_tag(tag: impl Into<String>) -> Self {
        Self {
            tag: tag.into(),
            ..Self::default()
        }
    }

    /// Creates a result with columns but no rows.
    pub(super) fn from_columns(columns: Vec<(String, Type)>) -> Self {
        Self {
            columns,
            ..Self::default()
        }
    }

    /// Wraps a query's rows as a result for a PostgreSQL client. `PRINT` gives a single text
    /// column, `line`. Fails if there are more than `COLUMNS_MAX` columns.
    pub(super) fn from_query(rows: Rows) -> Result<Self, PostgresError> {
        let columns = if rows.kind == QueryKind::Print {
            vec![("line".into(), Type::String)]
        } else {
            rows.columns.clone()
        };
        if columns.len() > COLUMNS_MAX {
            return Err(PostgresError::new(
                "54011",
                format!("A result has at most {COLUMNS_MAX} columns."),
            ));
        }

        Ok(Self {
            columns,
            rows: Some(rows),
            ..Self::default()
        })
    }

    /// Creates a result from finished rows, with every column typed as a string.
    pub(super) fn from_text_rows(names: Vec<String>, rows: Vec<Vec<Cell>>) -> Self {
        let value = |cell| match cell {
            Cell::Null => Value::Null,
            Cell::Text(text) | Cell::Number(text) | Cell::Json(text) => Value::String(text.into()),
        };
        let ready = rows
            .into_iter()
            .map(|row| row.into_iter().map(value).collect())
            .collect();
        Self {
            columns: names.into_iter().map(|name| (name, Type::String)).collect(),
            ready,
            ..Self::default()
        }
    }

    /// Converts a statement's ksqlDB JSON response to one PostgreSQL result set. If the response
    /// renders as several tables, those with the first table's columns are concatenated and the
    /// others dropped. Plain text is sent on `wire` as notices.
    pub(super) fn from_entities(entities: &[Json], wire: &mut MessageStream) -> Self {
        let mut names = Vec::new();
        let mut all = Vec::new();
        for block in entities.iter().flat_map(entity::blocks) {
            match block {
                Block::Text(text) => wire.notice(&text),
                Block::Table(first, rows) if names.is_empty() => {
                    names = first;
                    all = rows;
                }
                Block::Table(others, rows) if others == names => all.extend(rows),
                Block::Table(..) => {}
            }
        }

        Self::from_text_rows(
            if names.is_empty() {
                vec!["Message".into()]
            } else {
                names
            },
            all,
        )
    }

    /// Builds the `RowDescription` message, or `NoData` if there are no columns.
    pub(super) fn description(&self, formats: &[i16], dialect: Dialect) -> Backend {
        let field = |(index, (name, ty)): (usize, &(String, Type))| {
            let name = name.replace('\0', "\u{fffd}");
            let format = is_binary(formats, index).into();
            FieldDescription::new(
                name,
                0,
                0,
                dialect.type_id(ty),
                -1,
                type_modifier(ty),
                format,
            )
        };
        if self.columns.is_empty() {
            Backend::NoData(NoData::new())
        } else {
            Backend::RowDescription(RowDescription::new(
                self.columns.iter().enumerate().map(field).collect(),
            ))
        }
    }

    /// Sends up to `rows_max` rows, followed by `PortalSuspended` or `CommandComplete`.
    pub(super) async fn send(
        &mut self,
        wire: &mut MessageStream,
        formats: &[i16],
        rows_max: usize,
    ) -> Result<(), PostgresError> {
        let end = match self.send_rows(wire, formats, rows_max).await? {
            count if count == rows_max => Backend::PortalSuspended(PortalSuspended::new()),
            _ if self.columns.is_empty() => {
                Backend::CommandComplete(CommandComplete::new(self.tag.clone()))
            }
            count => Backend::CommandComplete(CommandComplete::new(format!("SELECT {count}"))),
        };
        wire.send(end);
        Ok(())
    }

    /// Sends all rows as the data of `COPY TO STDOUT`, and returns a result with only the command
    /// tag.
    pub(super) async fn copy(
        mut self,
        wire: &mut MessageStream,
        format: &CopyFormat,
    ) -> Result<Self, PostgresError> {
        wire.send(Backend::CopyOutResponse(CopyOutResponse::new(
            format.is_binary.into(),
            self.columns.len() as i16,
            vec![format.is_binary.into(); self.columns.len()],
        )));

        if format.has_header {
            wire.send(Backend::CopyData(CopyData::new(
                format
                    .line(self.columns.iter().map(|column| Some(column.0.clone())))
                    .into(),
            )));
        }

        self.copy = Some(format.clone());
        self.unsent_header = BINARY_HEADER;
        let count = self
            .send_rows(wire, &[format.is_binary.into()], usize::MAX)
            .await?;
        if format.is_binary {
            wire.send(Backend::CopyData(CopyData::new(
                [self.unsent_header, BINARY_TRAILER].concat().into(),
            )));
        }
        wire.send(Backend::CopyDone(CopyDone::new()));
        Ok(Self::from_tag(format!("COPY {count}")))
    }

    /// Sends up to `rows_max` rows, and returns how many were sent.
    pub(super) async fn send_rows(
        &mut self,
        wire: &mut MessageStream,
        formats: &[i16],
        rows_max: usize,
    ) -> Result<usize, PostgresError> {
        let mut count = 0;
        while count < rows_max {
            if let Some(row) = self.ready.pop_front() {
                wire.send(self.data_row(&row, formats, &wire.style));
                wire.flush_if_full().await?;
                count += 1;
            } else if !self.fetch(wire).await? {
                break;
            }
        }
        Ok(count)
    }

    /// Waits for the query's next item and buffers its rows. Returns false at the end of the query.
    async fn fetch(&mut self, wire: &mut MessageStream) -> Result<bool, PostgresError> {
        let Some(rows) = &mut self.rows else {
            return Ok(false);
        };
        if rows.kind != QueryKind::Bounded {
            wire.flush().await?;
        }

        let item = tokio::select! {
            item = rows.next() => item.transpose()?,
            failure = wire.closed() => return Err(failure),
        };
        match item {
            Some(Item::Rows(rows)) => self.ready.extend(rows.into_iter().map(|row| row.values)),
            Some(Item::Lines(lines)) => {
                self.ready.extend(
                    lines
                        .into_iter()
                        .map(|line| vec![Value::String(line.into())]),
                );
            }
            Some(Item::Notice(sentence)) => wire.notice(&sentence),
            Some(Item::Progress { .. } | Item::LimitReached | Item::Columns(_)) => {}
            None => self.rows = None,
        }
        Ok(self.rows.is_some())
    }

    /// Encodes a row as a `DataRow` message, or as `CopyData` during `COPY`.
    fn data_row(&mut self, row: &[Value], formats: &[i16], style: &FormatSettings) -> Backend {
        let fields = row.iter().zip(self.columns.iter().map(|(_, ty)| ty));
        if let Some(format) = self.copy.as_ref().filter(|format| !format.is_binary) {
            let line = format.line(
                fields.map(|(value, ty)| (!value.is_null()).then(|| format_text(value, ty, style))),
            );
            return Backend::CopyData(CopyData::new(line.into()));
        }

        let mut data = Vec::new();
        fields.enumerate().for_each(|(at, (value, ty))| {
            data.extend(length_prefixed(encode(
                value,
                ty,
                style,
                is_binary(formats, at),
            )));
        });

        let count = self.columns.len() as i16;
        if self.copy.is_none() {
            return Backend::DataRow(DataRow::new(data[..].into(), count));
        }

        let header = std::mem::take(&mut self.unsent_header);
        Backend::CopyData(CopyData::new(
            [header, &count.to_be_bytes(), &data].concat().into(),
        ))
    }
}

/// Checks whether the value at `index` is in binary format. No format codes means text, and a
/// single code applies to all values.
pub(super) fn is_binary(formats: &[i16], index: usize) -> bool {
    formats.get(if formats.len() == 1 { 0 } else { index }) == Some(&1)
}
