//! The answer to one statement of SQL as a table, filled while its rows arrive.

use std::collections::VecDeque;
use std::rc::Rc;

use ottla_formats::json::Json;
use ottla_formats::topic::is_envelope_row;

use super::member::{display_text, entries, items};
use super::script::Kind;

/// A bounded query is stopped at this number of rows.
pub(crate) const ROWS_MAX: usize = 10_000;
/// The number of newest rows that a push query keeps.
const TAIL_ROWS_MAX: usize = 1_000;
/// The text of all kept rows.
const BYTES_MAX: usize = 32 << 20;
const NOTES_MAX: usize = 20;

/// The result table of one SQL statement, as far as it has arrived.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Results {
    /// Names and types.
    pub(crate) columns: Vec<(String, String)>,
    /// A push query's rows are ordered newest first.
    pub(crate) rows: VecDeque<Rc<Row>>,
    /// The rows that have come, also those that are not kept.
    pub(crate) count: usize,
    /// The server's sentences, and statements that it quotes.
    pub(crate) notes: Vec<String>,
    /// The share of a scan that is done.
    pub(crate) progress: Option<f64>,
    /// The query has more rows than are kept.
    pub(crate) is_full: bool,
    /// The number of payload fields that are shown in place of Connect's envelope.
    payload_fields: Option<usize>,
    bytes: usize,
}

/// One row of a SQL result, which may be the tombstone of a deleted table row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub(crate) cells: Vec<Json>,
    /// A table's row was deleted.
    pub(crate) is_tombstone: bool,
    bytes: usize,
}

impl Results {
    /// Adds one line of a `/query-stream` response to the SQL results. Fails if the line is
    /// malformed, or is the server's report that the query failed.
    pub(crate) fn take(&mut self, kind: Kind, line: &str) -> Result<(), String> {
        if kind == Kind::Print
            && (line.starts_with("Key format") || line.starts_with("Value format"))
        {
            self.notes.push(line.to_owned());
            return Ok(());
        }
        if kind == Kind::Print && !line.starts_with('{') {
            self.columns = vec![("PRINT".to_owned(), String::new())];
            self.add(
                kind,
                Row {
                    cells: vec![line.into()],
                    is_tombstone: false,
                    bytes: line.len(),
                },
            );
            return Ok(());
        }

        let json = Json::parse(line).map_err(|error| error.to_string())?;
        if let Some(cells) = json.as_array().or(json["tombstone"].as_array()) {
            let cells = self.unwrap_envelope(cells);
            self.add(
                kind,
                Row {
                    cells,
                    is_tombstone: json.as_array().is_none(),
                    bytes: line.len(),
                },
            );
        } else if let Some(names) = json["columnNames"].as_array() {
            let types = items(&json["columnTypes"]).iter().map(display_text);
            self.columns = names.iter().map(display_text).zip(types).collect();
        } else if let [done, total] = items(&json["progress"]) {
            self.progress = done
                .as_i64()
                .zip(total.as_i64())
                .map(|(done, total)| done as f64 / total.max(1) as f64);
        } else if let Some(notice) = json["notice"].as_str() {
            self.notes
                .drain(..self.notes.len().saturating_sub(NOTES_MAX - 1));
            self.notes.push(notice.to_owned());
        } else if let Some(message) = json["message"].as_str() {
            return Err(message.to_owned());
        }
        Ok(())
    }

    /// Flattens a query result row that holds Connect's JSON envelope: the payload's fields replace
    /// the `schema` and `payload` cells. The first row decides for the whole result, so if it is
    /// not an envelope, every row is returned unchanged.
    fn unwrap_envelope(&mut self, cells: &[Json]) -> Vec<Json> {
        let [others @ .., schema, payload] = cells else {
            return cells.to_vec();
        };
        if let ([.., (a, _), (b, _)], 0) = (&self.columns[..], self.count)
            && is_envelope_row([a, b], [schema, payload])
        {
            self.columns.truncate(others.len());
            self.columns
                .extend(entries(payload).map(|(name, _)| (name.to_owned(), String::new())));
            self.payload_fields = Some(entries(payload).count());
        }

        let Some(count) = self.payload_fields else {
            return cells.to_vec();
        };
        let fields = entries(payload)
            .map(|(_, value)| value)
            .chain(std::iter::repeat(&Json::Null))
            .take(count);
        others.iter().chain(fields).cloned().collect()
    }

    /// Adds a row. Once the table is full, a bounded query drops the new row, and a push query or
    /// `PRINT` the oldest.
    fn add(&mut self, kind: Kind, row: Row) {
        if kind == Kind::Bounded && (self.rows.len() >= ROWS_MAX || self.bytes > BYTES_MAX) {
            self.is_full = true;
            return;
        }

        self.count += 1;
        self.bytes += row.bytes;
        if matches!(kind, Kind::Bounded | Kind::Other) {
            return self.rows.push_back(Rc::new(row));
        }

        self.rows.push_front(Rc::new(row));
        while self.rows.len() > TAIL_ROWS_MAX || (self.bytes > BYTES_MAX && self.rows.len() > 1) {
            self.bytes -= self.rows.pop_back().map_or(0, |oldest| oldest.bytes);
        }
    }

    /// Adds one statement's result from a `/ksql` response to the displayed results. Its first list
    /// of objects, such as the streams of `SHOW STREAMS`, becomes table rows. Its messages and
    /// query plans become notes.
    pub(crate) fn add_entity(&mut self, entity: &Json) {
        let inner = [
            "commandStatus",
            "sourceDescription",
            "queryDescription",
            "status",
        ];
        let about = inner
            .iter()
            .find_map(|name| entity.get(name))
            .unwrap_or(entity);
        let texts = [
            "message",
            "description",
            "statement",
            "executionPlan",
            "topology",
        ]
        .map(|name| &about[name]);

        let errors = items(&about["queryErrors"])
            .iter()
            .map(|error| &error["errorMessage"]);
        let warnings = [&about["queryNotices"], &entity["warnings"]]
            .into_iter()
            .flat_map(items);
        let warnings = warnings.map(|warning| &warning["message"]);
        self.notes.extend(
            errors
                .chain(warnings)
                .chain(texts)
                .map(display_text)
                .filter(|text| !text.is_empty()),
        );

        let is_table = |list: &&Json| {
            items(list)
                .first()
                .is_some_and(|first| first.as_object().is_some())
        };
        let mut lists = entries(about)
            .filter(|(name, _)| *name != "warnings")
            .map(|(_, list)| list);
        let rows: Vec<Json> = match about.get("fields") {
            Some(fields) => items(fields).iter().map(field).collect(),
            None => {
                match lists
                    .clone()
                    .find(is_table)
                    .or_else(|| lists.find(|list| list.as_array().is_some()))
                {
                    Some(list) => items(list).to_vec(),
                    None if self.notes.is_empty() => vec![about.clone()],
                    None => Vec::new(),
                }
            }
        };

        for (name, _) in rows.iter().flat_map(entries) {
            if !self.columns.iter().any(|(known, _)| known == name)
                && !["@type", "warnings"].contains(&name)
            {
                self.columns.push((name.to_owned(), String::new()));
            }
        }

        for row in &rows {
            let cells = self
                .columns
                .iter()
                .map(|(name, _)| row[name.as_str()].clone())
                .collect();
            self.add(
                Kind::Other,
                Row {
                    cells,
                    is_tombstone: false,
                    bytes: 0,
                },
            );
        }
    }

    /// Exports the rows as JSON Lines, one object for each row, without loss.
    pub(crate) fn json_lines(&self) -> String {
        let line = |row: &Rc<Row>| {
            let names = self.columns.iter().map(|(name, _)| name.as_str());
            format!("{}\n", Json::object(names.zip(row.cells.iter().cloned())))
        };
        self.rows.iter().map(line).collect()
    }
}

/// Reduces a column's JSON description to its name and SQL type. A role such as `KEY` is appended
/// to the type.
fn field(field: &Json) -> Json {
    let role = field["type"]
        .as_str()
        .map(|role| format!(" {role}"))
        .unwrap_or_default();
    Json::object([
        ("name", field["name"].clone()),
        ("type", (type_of(&field["schema"]) + &role).as_str().into()),
    ])
}

/// Formats a column's JSON schema as a SQL type, such as `ARRAY<STRING>`. The depth of the
/// recursion is bounded by the JSON parser.
fn type_of(schema: &Json) -> String {
    let name = display_text(&schema["type"]);
    let parameters = &schema["parameters"];
    let member = |field: &Json| {
        format!(
            "{} {}",
            display_text(&field["name"]),
            type_of(&field["schema"])
        )
    };

    match &*name {
        "ARRAY" => format!("ARRAY<{}>", type_of(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_of(&schema["memberSchema"])),
        "DECIMAL" => format!(
            "DECIMAL({}, {})",
            parameters["precision"], parameters["scale"]
        ),
        "STRUCT" => {
            format!(
                "STRUCT<{}>",
                items(&schema["fields"])
                    .iter()
                    .map(member)
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        }
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = r#"{"columnNames":["ID","PRICE"],"columnTypes":["BIGINT","DECIMAL(9, 2)"]}"#;

    #[test]
    fn numbers_keep_their_digits() {
        let mut results = Results::default();
        for line in [
            HEAD,
            "[9223372036854775807,4.50]",
            r#"{"notice":"1 skipped"}"#,
            r#"{"progress":[1,4]}"#,
        ] {
            results.take(Kind::Bounded, line).unwrap();
        }

        assert_eq!(
            results.json_lines(),
            "{\"ID\":9223372036854775807,\"PRICE\":4.50}\n"
        );
        assert_eq!(
            (&*results.notes[0], results.progress),
            ("1 skipped", Some(0.25))
        );
        assert_eq!(
            results.take(Kind::Bounded, r#"{"message":"No memory"}"#),
            Err("No memory".into())
        );
    }

    #[test]
    fn a_bounded_query_keeps_its_first_rows_and_a_push_query_its_last() {
        let filled = |kind| {
            let mut results = Results::default();
            (0..=ROWS_MAX).for_each(|number| results.take(kind, &format!("[{number}]")).unwrap());
            (
                results.rows.len(),
                results.count,
                results.rows[0].cells[0].as_i64(),
                results.is_full,
            )
        };
        assert_eq!(filled(Kind::Bounded), (ROWS_MAX, ROWS_MAX, Some(0), true));
        assert_eq!(
            filled(Kind::Push),
            (TAIL_ROWS_MAX, ROWS_MAX + 1, Some(ROWS_MAX as i64), false)
        );
    }

    #[test]
    fn entities_become_tables_and_notes() {
        let taken = |entity: &str| {
            let mut results = Results::default();
            results.add_entity(&Json::parse(entity).unwrap());
            results.json_lines() + &results.notes.concat()
        };
        assert_eq!(
            taken(r#"{"commandStatus":{"message":"Stream created"}}"#),
            "Stream created"
        );
        assert_eq!(
            taken(r#"{"@type":"streams","streams":[{"name":"S"}],"warnings":[]}"#),
            "{\"name\":\"S\"}\n"
        );

        assert_eq!(
            taken(r#"{"@type":"streams","streams":[],"warnings":[]}"#),
            ""
        );
        let described = r#"{"sourceDescription":{"statement":"CREATE","fields":[
            {"name":"K","type":"KEY","schema":{"type":"ARRAY","memberSchema":{"type":"BIGINT"}}}]}}"#;
        assert_eq!(
            taken(described),
            "{\"name\":\"K\",\"type\":\"ARRAY<BIGINT> KEY\"}\nCREATE"
        );
    }
}
