//! The responses to statements other than queries, in the JSON of ksqlDB's `/ksql`.

mod blocks;

use serde_json::{Value as Json, json};

pub use self::blocks::{Block, blocks, items, print, text};
use crate::catalog::{Catalog, Column, Explanation, PersistentQuery, Role, Source};
use crate::command::Decision;
use crate::functions::{self, Function, Kind};
use crate::syntax::{Name, SourceKind};
use crate::{Error, Result, Type};

/// Builds ksqlDB's `currentStatus` JSON response, which reports that a statement has succeeded.
pub fn status(decision: &Decision, sequence_number: i64) -> Json {
    json!({
        "@type": "currentStatus",
        "commandId": decision.command_id,
        "commandStatus": {"status": "SUCCESS", "message": decision.message, "queryId": decision.query_id},
        "commandSequenceNumber": sequence_number,
    })
}

/// Builds the REST response entity that carries a warning message.
pub fn warning(message: &str) -> Json {
    json!({"@type": "warning_entity", "message": message})
}

/// Builds the response to `SHOW STREAMS` or `SHOW TABLES`.
pub fn sources<'a>(kind: SourceKind, sources: impl IntoIterator<Item = &'a Source>) -> Json {
    let field = if kind == SourceKind::Stream {
        "streams"
    } else {
        "tables"
    };
    json!({"@type": field, field: Json::from_iter(sources.into_iter().map(source))})
}

/// Builds the JSON entry of a stream or table for `SHOW STREAMS` or `SHOW TABLES`.
fn source(source: &Source) -> Json {
    json!({
        "type": source_kind(source.kind),
        "name": source.name,
        "topic": source.topic,
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "isWindowed": source.window.is_some(),
    })
}

/// Builds the response to `SHOW FUNCTIONS`.
pub fn functions() -> Json {
    let listed = functions::all()
        .map(|function| json!({"name": function.name, "type": function_kind(function), "category": function.category}));
    json!({"@type": "function_names", "functions": Json::from_iter(listed)})
}

/// Builds the response to `SHOW TYPES`.
pub fn types(catalog: &Catalog) -> Json {
    let types = catalog
        .types()
        .iter()
        .map(|(name, ty)| (name.clone(), schema(ty)));
    json!({"@type": "type_list", "types": Json::from_iter(types)})
}

/// Builds a persistent query's JSON entry in the response to `SHOW QUERIES`.
pub fn running(query: &PersistentQuery, state: &str) -> Json {
    json!({
        "id": query.id,
        "queryString": query.statement,
        "queryType": "PERSISTENT",
        "sinks": [query.sink.name],
        "sinkKafkaTopics": [query.sink.topic],
        "state": state,
        "statusCount": {state: 1},
    })
}

/// Builds ksqlDB's JSON for `DESCRIBE` of a stream or table, including the queries that read and
/// write it. `state` gives a query's state, such as `RUNNING`.
pub fn described(
    source: &Source,
    extended: bool,
    (partitions, replicas): (usize, usize),
    [readers, writers]: [&[&PersistentQuery]; 2],
    state: impl Fn(&PersistentQuery) -> &'static str,
) -> Json {
    let listed = |queries: &[&PersistentQuery]| {
        Json::from_iter(queries.iter().map(|query| running(query, state(query))))
    };
    json!({
        "name": source.name,
        "type": source_kind(source.kind),
        "windowType": source.window.map(|window| window.name()),
        "fields": fields(&source.columns),
        "timestamp": source.timestamp.as_ref().map_or("", |timestamp| &timestamp.column),
        "keyFormat": source.key_format.format.name(),
        "valueFormat": source.value_format.format.name(),
        "topic": source.topic,
        "partitions": partitions,
        "replication": replicas,
        "statement": source.statement,
        "extended": extended,
        "readQueries": listed(readers),
        "writeQueries": listed(writers),
        "sourceConstraints": Json::from_iter(readers.iter().map(|query| query.sink.name.clone())),
        "queryOffsetSummaries": [],
        "statistics": "",
        "errorStats": "",
        "clusterStatistics": [],
        "clusterErrorStats": [],
    })
}

/// Builds the ksqlDB JSON that describes a query for `EXPLAIN`. `text` is the query's SQL. Without
/// an `explanation`, the columns and execution plan are left empty.
pub fn explained(id: &str, text: &str, explanation: Option<&Explanation>) -> Json {
    json!({
        "id": id,
        "statementText": text,
        "windowType": explanation.and_then(|explanation| explanation.window).map(|window| window.name()),
        "fields": fields(explanation.map_or(&[], |explanation| &explanation.columns)),
        "sources": explanation.map_or(&[][..], |explanation| &explanation.sources),
        "sinks": explanation.map_or(&[][..], |explanation| explanation.sink.as_slice()),
        "topology": explanation.map_or("", |explanation| &explanation.topology),
        "executionPlan": explanation.map_or("", |explanation| &explanation.steps),
        "overriddenProperties": {},
        "ksqlHostQueryStatus": {},
        "queryErrors": [],
        "tasksMetadata": [],
        "consumerGroupId": "",
    })
}

/// Builds the response to `DESCRIBE FUNCTION`.
pub fn function(name: &Name) -> Result<Json> {
    let unknown = || {
        Error::unknown_function(&name.text, functions::all().map(|function| function.name))
            .at(name.span)
    };
    let function = functions::find(&name.text.to_uppercase()).ok_or_else(unknown)?;
    let variations = function.signatures().into_iter().map(|signature| {
        let arguments = signature.parameters.iter().enumerate().map(|(index, (name, ty))| {
            let is_variadic = signature.variadic && index + 1 == signature.parameters.len();
            json!({"name": name, "type": ty, "description": "", "isVariadic": is_variadic})
        });
        json!({"arguments": Json::from_iter(arguments), "returnType": signature.result, "description": ""})
    });
    Ok(json!({
        "@type": "describe_function",
        "name": function.name,
        "type": function_kind(function),
        "description": function.help,
        "functions": Json::from_iter(variations),
        "author": "",
        "version": "",
        "path": "internal",
    }))
}

/// Describes columns as ksqlDB's JSON fields, marking keys and headers.
pub fn fields(columns: &[Column]) -> Json {
    let field = |column: &Column| {
        let mut field =
            json!({"name": column.name, "schema": schema(&column.ty.with_precisions())});
        match &column.role {
            Role::Value => {}
            Role::Key => field["type"] = "KEY".into(),
            Role::Headers => field["type"] = "HEADER".into(),
            Role::Header(key) => {
                (field["type"], field["headerKey"]) = ("HEADER".into(), key.as_str().into());
            }
        }
        field
    };
    columns.iter().map(field).collect()
}

/// Describes a type as ksqlDB's JSON schema object.
fn schema(ty: &Type) -> Json {
    let mut info = json!({"type": ty.name(), "fields": null, "memberSchema": null});
    match ty {
        Type::Array(member) | Type::Map(_, member) => info["memberSchema"] = schema(member),
        Type::Struct(fields) => {
            info["fields"] = fields
                .iter()
                .map(|(name, ty)| json!({"name": name, "schema": schema(ty)}))
                .collect();
        }
        Type::Decimal { precision, scale } => {
            info["parameters"] = json!({"precision": precision, "scale": scale});
        }
        _ => {}
    }
    info
}

/// Returns `STREAM` or `TABLE`.
fn source_kind(kind: SourceKind) -> &'static str {
    if kind == SourceKind::Stream {
        "STREAM"
    } else {
        "TABLE"
    }
}

/// Returns `SCALAR`, `AGGREGATE` or `TABLE`, according to the kind of SQL function.
fn function_kind(function: &Function) -> &'static str {
    match function.kind() {
        Kind::Scalar => "SCALAR",
        Kind::Aggregate => "AGGREGATE",
        Kind::Table => "TABLE",
    }
}
