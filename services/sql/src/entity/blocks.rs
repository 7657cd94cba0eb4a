//! The entities of `/ksql` as tables and lines, under the headings of ksqlDB's own tool.

use std::io::{self, Write};

use serde_json::Value as Json;

use crate::printer::{Cell, Format, Medium, Printer, shown_lines};

/// A table or a passage of text in the printed response to a SQL statement.
#[derive(Debug, PartialEq, Eq)]
pub enum Block {
    Table(Vec<String>, Vec<Vec<Cell>>),
    /// Free text for people to read. CSV and JSON output leave it out.
    Text(String),
}

/// A column's heading, and the JSON pointer of its cells.
type Columns = &'static [(&'static str, &'static str)];

/// The entities that are one list: their type, the list's field and its columns.
const LISTS: &[(&str, &str, Columns)] = &[
    (
        "streams",
        "streams",
        &[
            ("Stream Name", "/name"),
            TOPIC,
            KEY_FORMAT,
            VALUE_FORMAT,
            WINDOWED,
        ],
    ),
    (
        "tables",
        "tables",
        &[
            ("Table Name", "/name"),
            TOPIC,
            KEY_FORMAT,
            VALUE_FORMAT,
            WINDOWED,
        ],
    ),
    (
        "function_names",
        "functions",
        &[
            ("Function Name", "/name"),
            ("Type", "/type"),
            ("Category", "/category"),
        ],
    ),
    (
        "variables",
        "variables",
        &[("Variable Name", "/name"), ("Value", "/value")],
    ),
    (
        "properties",
        "properties",
        &[
            ("Property", "/name"),
            ("Scope", "/scope"),
            ("Effective Value", "/value"),
        ],
    ),
    (
        "connector_list",
        "connectors",
        &[
            ("Connector Name", "/name"),
            ("Type", "/type"),
            ("Class", "/className"),
            ("Status", "/state"),
        ],
    ),
    (
        "connector_plugins_list",
        "connectorsPlugins",
        &[
            ("Class", "/className"),
            ("Type", "/type"),
            ("Version", "/version"),
        ],
    ),
    (
        "queries",
        "queries",
        &[
            ("Query ID", "/id"),
            ("Query Type", "/queryType"),
            ("Status", "/state"),
            ("Sink Name", "/sinks/0"),
            ("Sink Kafka Topic", "/sinkKafkaTopics/0"),
            ("Query String", "/queryString"),
        ],
    ),
];
const TOPIC: (&str, &str) = ("Kafka Topic", "/topic");
const KEY_FORMAT: (&str, &str) = ("Key Format", "/keyFormat");
const VALUE_FORMAT: (&str, &str) = ("Value Format", "/valueFormat");
const WINDOWED: (&str, &str) = ("Windowed", "/isWindowed");

/// Prints a statement's JSON response entity as tables and text, leaving out its warnings.
pub fn print(
    out: &mut impl Write,
    format: Format,
    medium: Medium,
    entity: &Json,
) -> io::Result<()> {
    for block in blocks(entity) {
        match block {
            Block::Text(text) if format == Format::Table => {
                writeln!(out, "{}", shown_lines(&text))?;
            }
            Block::Text(_) => {}
            Block::Table(names, rows) => {
                let mut printer = Printer::start(&mut *out, format, medium, names)?;
                rows.into_iter().try_for_each(|row| printer.row(row))?;
                printer.flush()?;
            }
        }
    }
    out.flush()
}

/// Lays out a statement's JSON result, an entity of a `/ksql` response, as tables and text. A
/// result whose `@type` is unknown is shown as indented JSON.
pub fn blocks(entity: &Json) -> Vec<Block> {
    let kind = text(&entity["@type"]);
    if let Some((_, field, columns)) = LISTS.iter().find(|(name, ..)| *name == kind) {
        return vec![table_from_array(&entity[field], columns)];
    }

    let exists = if entity["exists"] == true {
        "exists"
    } else {
        "does not exist"
    };
    match kind.as_str() {
        "currentStatus" => message(text(&entity["commandStatus"]["message"])),
        "warning_entity" => message(text(&entity["message"])),
        "connector_info" => message(format!(
            "Created connector {}",
            text(&entity["info"]["name"])
        )),
        "drop_connector" => message(format!("Dropped connector {}", entity["connectorName"])),
        "terminate_query" => message(format!("Terminated query {}", entity["queryId"])),
        "assert_topic" => message(format!("Topic {} {exists}.", text(&entity["topicName"]))),
        "assert_schema" => {
            let given = ["subject", "id"]
                .into_iter()
                .filter(|field| !entity[field].is_null());
            let given: String = given
                .map(|field| format!(" {field} {}", text(&entity[field])))
                .collect();
            message(format!("Schema with{given} {exists}."))
        }
        "kafka_topics" | "kafka_topics_extended" => {
            vec![topics(entity, kind.ends_with("extended"))]
        }
        "type_list" => {
            let types = entity["types"].as_object().into_iter().flatten();
            let rows = types
                .map(|(name, schema)| vec![Cell::Text(name.clone()), Cell::Text(type_of(schema))]);
            vec![table(&["Type Name", "Schema"], rows)]
        }
        "sourceDescription" => source(&entity["sourceDescription"]),
        "source_descriptions" => items(&entity["sourceDescriptions"])
            .flat_map(source)
            .collect(),
        "queryDescription" => query(&entity["queryDescription"]),
        "query_descriptions" => items(&entity["queryDescriptions"])
            .flat_map(query)
            .collect(),
        "describe_function" => function(entity),
        "connector_description" => connector(entity),
        _ => vec![Block::Text(format!("{entity:#}"))],
    }
}

/// Builds the table that `SHOW TOPICS` prints, with consumer and group counts if `is_extended`.
fn topics(entity: &Json, is_extended: bool) -> Block {
    let names = [
        "Kafka Topic",
        "Partitions",
        "Partition Replicas",
        "Consumers",
        "ConsumerGroups",
    ];
    let names = &names[..if is_extended { 5 } else { 3 }];
    let rows = items(&entity["topics"]).map(|topic| {
        let mut replicas: Vec<_> = items(&topic["replicaInfo"]).map(text).collect();
        let partitions = Cell::Number(replicas.len().to_string());
        replicas.dedup();
        let replicas = if let [one] = &*replicas {
            Cell::Number(one.clone())
        } else {
            cell(&topic["replicaInfo"])
        };
        let consumers = cell(&topic["consumerCount"]);
        let groups = cell(&topic["consumerGroupCount"]);
        [
            cell(&topic["name"]),
            partitions,
            replicas,
            consumers,
            groups,
        ][..names.len()]
            .to_vec()
    });
    table(names, rows)
}

/// Converts the JSON result of `DESCRIBE` for a stream, table or topic into blocks of text and
/// tables to print.
fn source(source: &Json) -> Vec<Block> {
    let mut blocks = vec![
        key_value_lines(source, &[("Name", "/name")]),
        fields(source),
    ];
    // A topic that was never declared is described by the statement that would declare it.
    if source["type"] == "TOPIC" {
        blocks.push(Block::Text(text(&source["statement"])));
    }
    if source["extended"] != true {
        return blocks;
    }

    blocks.push(key_value_lines(
        source,
        &[
            ("Type", "/type"),
            ("Timestamp field", "/timestamp"),
            ("Window type", "/windowType"),
            ("Key format", "/keyFormat"),
            ("Value format", "/valueFormat"),
            ("Kafka topic", "/topic"),
            ("Partitions", "/partitions"),
            ("Replication", "/replication"),
            ("Statement", "/statement"),
            ("Needed by", "/sourceConstraints"),
            ("Errors", "/errorStats"),
        ],
    ));

    for (heading, field) in [("read from", "readQueries"), ("write to", "writeQueries")] {
        let line = |query: &Json| {
            ["id", "state", "queryString"]
                .map(|field| text(&query[field]))
                .join(" : ")
        };
        let lines: Vec<_> = items(&source[field]).map(line).collect();
        blocks.extend(section(
            &format!("Queries that {heading} it"),
            &lines.join("\n"),
        ));
    }

    for group in items(&source["queryOffsetSummaries"]) {
        for topic in items(&group["topicSummaries"]) {
            blocks.push(key_value_lines(group, &[("Consumer Group", "/groupId")]));
            blocks.push(key_value_lines(topic, &[("Kafka topic", "/kafkaTopic")]));
            let columns = &[
                ("Partition", "/partition"),
                ("Start Offset", "/logStartOffset"),
                ("End Offset", "/logEndOffset"),
                ("Offset", "/consumerOffset"),
            ];
            blocks.push(table_from_array(&topic["offsets"], columns));
        }
    }
    blocks
}

/// Converts a query's JSON description into blocks of text and tables for display, including its
/// execution plan and topology.
fn query(query: &Json) -> Vec<Block> {
    let columns = &[
        ("ID", "/id"),
        ("Query Type", "/queryType"),
        ("SQL", "/statementText"),
        ("Host Query Status", "/ksqlHostQueryStatus"),
        ("Sources", "/sources"),
        ("Sinks", "/sinks"),
        ("Overridden", "/overriddenProperties"),
        ("Notice", "/queryNotices/0/message"),
        ("Error Details", "/queryErrors/0/errorMessage"),
    ];
    let mut blocks = vec![key_value_lines(query, columns), fields(query)];
    blocks.extend(section("Execution plan", &text(&query["executionPlan"])));
    blocks.extend(section("Processing topology", &text(&query["topology"])));
    blocks
}

/// Lays out the description of a function, with its signatures.
fn function(entity: &Json) -> Vec<Block> {
    let rows = items(&entity["functions"]).map(|variation| {
        let argument = |argument: &Json| {
            let dots = if argument["isVariadic"] == true {
                "..."
            } else {
                ""
            };
            format!(
                "{} {}{dots}",
                text(&argument["name"]),
                text(&argument["type"])
            )
            .trim()
            .to_owned()
        };
        let arguments: Vec<_> = items(&variation["arguments"]).map(argument).collect();
        let call = format!("{}({})", text(&entity["name"]), arguments.join(", "));
        vec![Cell::Text(call), cell(&variation["returnType"])]
    });

    let head = key_value_lines(
        entity,
        &[
            ("Name", "/name"),
            ("Type", "/type"),
            ("Overview", "/description"),
        ],
    );
    vec![head, table(&["Variation", "Returns"], rows)]
}

/// Lays out the description of a connector, with its tasks.
fn connector(entity: &Json) -> Vec<Block> {
    let columns = &[
        ("Name", "/status/name"),
        ("Class", "/connectorClass"),
        ("Type", "/status/type"),
        ("State", "/status/connector/state"),
        ("WorkerId", "/status/connector/worker_id"),
        ("Trace", "/status/connector/trace"),
        ("Related Topics", "/topics"),
    ];
    let tasks = &[
        ("Task ID", "/id"),
        ("State", "/state"),
        ("Error Trace", "/trace"),
    ];
    vec![
        key_value_lines(entity, columns),
        table_from_array(&entity["status"]["tasks"], tasks),
    ]
}

/// Builds a printable table of column names and types from `owner`, the JSON description of a
/// stream, table or query.
fn fields(owner: &Json) -> Block {
    let rows = items(&owner["fields"]).map(|field| {
        let role = match (field["type"].as_str(), field["headerKey"].as_str()) {
            (Some("KEY"), _) if owner["type"] == "TABLE" => " (primary key)".to_owned(),
            (Some("KEY"), _) => " (key)".to_owned(),
            (Some("HEADER"), Some(key)) => format!(" (header('{key}'))"),
            (Some("HEADER"), None) => " (headers)".to_owned(),
            _ => String::new(),
        };
        vec![
            cell(&field["name"]),
            Cell::Text(type_of(&field["schema"]) + &role),
        ]
    });
    table(&["Field", "Type"], rows)
}

/// Formats a field's schema as an SQL type. The JSON parser's depth limit bounds the recursion.
fn type_of(schema: &Json) -> String {
    match text(&schema["type"]).as_str() {
        "STRING" => "VARCHAR(STRING)".into(),
        "ARRAY" => format!("ARRAY<{}>", type_of(&schema["memberSchema"])),
        "MAP" => format!("MAP<STRING, {}>", type_of(&schema["memberSchema"])),
        "DECIMAL" => {
            format!(
                "DECIMAL({}, {})",
                schema["parameters"]["precision"], schema["parameters"]["scale"]
            )
        }
        "STRUCT" => {
            let field =
                |field: &Json| format!("{} {}", text(&field["name"]), type_of(&field["schema"]));
            format!(
                "STRUCT<{}>",
                items(&schema["fields"])
                    .map(field)
                    .collect::<Vec<_>>()
                    .join(", ")
            )
        }
        other => other.into(),
    }
}

/// Formats fields of the JSON object `owner` as `name : value` lines, skipping empty ones.
/// `columns` gives each field's name and JSON pointer.
fn key_value_lines(owner: &Json, columns: Columns) -> Block {
    let facts = columns
        .iter()
        .filter_map(|(name, pointer)| Some((name, text(owner.pointer(pointer)?))));
    let facts = facts.filter(|(_, fact)| !matches!(fact.as_str(), "" | "[]" | "{}"));
    Block::Text(
        facts
            .map(|(name, fact)| format!("{name:<20} : {fact}"))
            .collect::<Vec<_>>()
            .join("\n"),
    )
}

/// Builds a block of output with an underlined `heading` followed by `body`. Returns `None` if
/// `body` is empty.
fn section(heading: &str, body: &str) -> Option<Block> {
    (!body.is_empty()).then(|| {
        Block::Text(format!(
            "\n{heading}\n{}\n{body}",
            "-".repeat(heading.len())
        ))
    })
}

/// Lays out a message as a one-column table, with a row for each line.
fn message(message: String) -> Vec<Block> {
    vec![table(
        &["Message"],
        message
            .lines()
            .map(|line| vec![Cell::Text(line.to_owned())]),
    )]
}

/// Builds a table for display, with one row for each item of the JSON array `list`. Each of
/// `columns` is a heading and the JSON pointer to its value within an item.
fn table_from_array(list: &Json, columns: Columns) -> Block {
    let row = |item: &Json| {
        let cell = |pointer| {
            item.pointer(pointer)
                .map_or_else(|| Cell::Text(String::new()), cell)
        };
        columns.iter().map(|(_, pointer)| cell(pointer)).collect()
    };
    table(
        &columns.iter().map(|(name, _)| *name).collect::<Vec<_>>(),
        items(list).map(row),
    )
}

/// Builds a table for display, with `names` as its column headings.
fn table(names: &[&str], rows: impl Iterator<Item = Vec<Cell>>) -> Block {
    Block::Table(
        names.iter().map(ToString::to_string).collect(),
        rows.collect(),
    )
}

/// Converts a JSON value to a table cell, joining the lines of a multi-line string with spaces.
fn cell(value: &Json) -> Cell {
    match value {
        // A statement of several lines reads better on one than with its breaks escaped.
        Json::String(text) if text.contains('\n') => {
            Cell::Text(text.lines().map(str::trim).collect::<Vec<_>>().join(" "))
        }
        other => Cell::of_json(other.to_string()),
    }
}

/// Iterates over a JSON array, and yields nothing for any other value.
pub fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// Returns a JSON string without its quotes, null as empty text, and any other value as JSON.
pub fn text(value: &Json) -> String {
    match value {
        Json::Null => String::new(),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    }
}
