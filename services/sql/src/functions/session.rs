//! The functions by which PostgreSQL's tools ask about their session and about `pg_catalog`.

use std::collections::BTreeMap;

use super::{Call, Category, Form, Function, form};
use crate::error::state;
use crate::expression::{EvaluationError, ValueResult, fail};
use crate::syntax::RESERVED;
use crate::values::postgres::{self, TYPES};
use crate::{Label, Value};

/// The details of a client's session that SQL functions can read in a bounded query: the user, the
/// variables and the visible tables.
#[derive(Clone, Debug, Default)]
pub struct SessionFacts {
    /// The name of the user.
    pub user: String,
    /// PostgreSQL's variables, by their names in lower case.
    pub variables: BTreeMap<String, String>,
    /// The names of the tables. Only `REGCLASS` and `TO_REGCLASS` need them.
    pub tables: Vec<String>,
}

impl SessionFacts {
    /// The name of the only database.
    pub const DATABASE: &str = "ottla";
    /// The ids and names of the schemas. The first has all topics, streams and tables.
    pub(crate) const SCHEMAS: [(i64, &str); 3] = [
        (2200, "public"),
        (11, "pg_catalog"),
        (13_000, "information_schema"),
    ];
}

/// Declares a function in the category `SESSION`, without help text.
const fn function(name: &'static str, forms: &'static [Form]) -> Function {
    Category("SESSION").function(name, "", forms)
}

/// A stub that returns NULL: a topic has no comments, defaults, indexes, constraints or sequences.
const NO_TEXT: &[Form] = &[form("arguments ANY... -> STRING", |_| Ok(Value::Null))];
const NO_NUMBER: &[Form] = &[form("arguments ANY... -> BIGINT", |_| Ok(Value::Null))];
const YES: &[Form] = &[form("arguments ANY... -> BOOLEAN", |_| Ok(true.into()))];
const NO: &[Form] = &[form("arguments ANY... -> BOOLEAN", |_| Ok(false.into()))];
const USER: &[Form] = &[form("id ANY? -> STRING", |call| {
    Ok(call
        .context
        .session
        .as_ref()
        .map(|session| &*session.user)
        .into())
})];
const DATABASE: &[Form] = &[form("-> STRING", |_| Ok(SessionFacts::DATABASE.into()))];
/// A privilege check that reports only read privileges as granted. Tools ask about tables that they
/// were already shown, and the brokers authorize each actual read.
const MAY_READ: &[Form] = &[form("object ANY..., privilege STRING -> BOOLEAN", |call| {
    let asked = call.text(call.count() - 1).to_uppercase();
    Ok(["SELECT", "USAGE", "CONNECT"]
        .iter()
        .any(|privilege| asked.contains(privilege))
        .into())
})];

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    function("CURRENT_USER", USER), function("SESSION_USER", USER), function("USER", USER),
    function("PG_GET_USERBYID", USER), function("CURRENT_DATABASE", DATABASE), function("CURRENT_CATALOG", DATABASE),
    function("COL_DESCRIPTION", NO_TEXT), function("OBJ_DESCRIPTION", NO_TEXT), function("SHOBJ_DESCRIPTION", NO_TEXT),
    function("PG_GET_EXPR", NO_TEXT), function("PG_GET_INDEXDEF", NO_TEXT), function("PG_GET_CONSTRAINTDEF", NO_TEXT),
    function("PG_GET_SERIAL_SEQUENCE", NO_TEXT), function("PG_GET_PARTKEYDEF", NO_TEXT),
    function("PG_GET_VIEWDEF", NO_TEXT), function("PG_GET_STATISTICSOBJDEF_COLUMNS", NO_TEXT),
    function("PG_GET_FUNCTION_RESULT", NO_TEXT), function("PG_GET_FUNCTION_ARGUMENTS", NO_TEXT),
    function("PG_TABLE_SIZE", NO_NUMBER), function("PG_RELATION_SIZE", NO_NUMBER),
    function("PG_TOTAL_RELATION_SIZE", NO_NUMBER), function("PG_DATABASE_SIZE", NO_NUMBER),
    function("PG_TABLE_IS_VISIBLE", YES), function("PG_TYPE_IS_VISIBLE", YES), function("PG_COLLATION_IS_VISIBLE", YES),
    function("PG_FUNCTION_IS_VISIBLE", YES), function("PG_RELATION_IS_PUBLISHABLE", NO), function("PG_IS_IN_RECOVERY", NO),
    function("PG_IS_WAL_REPLAY_PAUSED", NO),
    function("HAS_TABLE_PRIVILEGE", MAY_READ), function("HAS_SCHEMA_PRIVILEGE", MAY_READ),
    function("HAS_DATABASE_PRIVILEGE", MAY_READ), function("HAS_ANY_COLUMN_PRIVILEGE", MAY_READ),
    function("CURRENT_SCHEMA", &[form("-> STRING", |_| Ok(SessionFacts::SCHEMAS[0].1.into()))]),
    function("CURRENT_SCHEMAS", &[form("implicit BOOLEAN -> ARRAY<STRING>", |call| {
        let schemas = &SessionFacts::SCHEMAS[..=usize::from(call.value(0).as_bool() == Some(true))];
        Ok(Value::Array(schemas.iter().rev().map(|(_, name)| (*name).into()).collect()))
    })]),
    function("CURRENT_SETTING", &[form("name STRING, may_lack BOOLEAN? -> STRING", |call| {
        match call.context.session.as_ref().and_then(|session| session.variables.get(&call.text(0).to_lowercase())) {
            None if call.value(1).as_bool() != Some(true) => fail("there is no such parameter"),
            value => Ok(value.map(String::as_str).into()),
        }
    })]),
    // The PostgreSQL listener sets the variable, and rewrites the call to hold just the new value.
    function("SET_CONFIG", &[
        form("value STRING -> STRING", |call| Ok(call.value(0).clone())),
        form("name STRING, value STRING, is_local BOOLEAN -> STRING", |_| {
            fail("it takes constants, in a SELECT without FROM over PostgreSQL's protocol")
        }),
    ]),
    // A session cannot take an advisory lock, so it has none to release.
    function("PG_ADVISORY_UNLOCK_ALL", &[form("-> STRING", |_| Ok("".into()))]),
    function("PG_MY_TEMP_SCHEMA", &[form("-> BIGINT", |_| Ok(Value::Int64(0)))]),
    function("UUID_TEXT", &[form("text STRING -> STRING", |call| Ok(call.text(0).to_lowercase().into()))]),
    function("VERSION", &[form("-> STRING", |_| Ok(concat!("PostgreSQL 16.0 (Ottla ", env!("CARGO_PKG_VERSION"), ")").into()))]),
    function("PG_ENCODING_TO_CHAR", &[form("id BIGINT -> STRING", |_| Ok("UTF8".into()))]),
    function("PG_SIZE_PRETTY", &[form("bytes BIGINT -> STRING", |call| {
        let sizes = ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip(0..);
        let mut sizes = sizes.map(|(unit, power)| ((call.double(0) / 1024_f64.powi(power)).round(), unit));
        Ok(sizes.find(|(size, _)| size.abs() < 10_240.0).map(|(size, unit)| format!("{size} {unit}")).into())
    })]),
    function("FORMAT_TYPE", &[form("id BIGINT, modifier BIGINT -> STRING", |call| {
        Ok(postgres::type_name(call.integer(0), call.integer(1)).into())
    }).takes_null()]),
    function("PG_TYPEOF", &[form("value ANY -> STRING", |call| {
        Ok(postgres::type_name(postgres::type_id(call.ty(0)).into(), -1).into())
    }).takes_null()]),
    function("QUOTE_IDENT", &[form("name STRING -> STRING", |call| Ok(quote_identifier(call.text(0)).into()))]),
    function("QUOTE_LITERAL", &[form("text STRING -> STRING", |call| Ok(quote_literal(call.text(0)).into()))]),
    function("PARSE_IDENT", &[form("name STRING -> ARRAY<STRING>", |call| {
        Ok(Value::Array(split_qualified_name(call.text(0)).map(Value::from).collect()))
    })]),
    function("TO_REGCLASS", &[form("name STRING -> REGCLASS", |call| Ok(convert_oid(call, Label::Class).ok().into()))]),
    function("TO_REGTYPE", &[form("name STRING -> REGTYPE", |call| Ok(convert_oid(call, Label::Type).ok().into()))]),
    function("REGCLASS", &[form("#", |call| convert_oid(call, Label::Class))
        .each(&["name STRING -> REGCLASS", "id REGCLASS -> STRING"])]),
    function("REGTYPE", &[form("#", |call| convert_oid(call, Label::Type))
        .each(&["name STRING -> REGTYPE", "id REGTYPE -> STRING"])]),
    function("REGNAMESPACE", &[form("#", |call| convert_oid(call, Label::Namespace))
        .each(&["name STRING -> REGNAMESPACE", "id REGNAMESPACE -> STRING"])]),
    function("REGPROC", &[form("#", |call| convert_oid(call, Label::Procedure))
        .each(&["name STRING -> REGPROC", "id REGPROC -> STRING"])]),
    function("PG_STAT_GET_NUMSCANS", NO_NUMBER), function("PG_BACKEND_PID", NO_NUMBER),
    Category("TABLE").function("PG_GET_KEYWORDS", "", &[form("-> STRUCT<WORD STRING, CATCODE STRING>", |_| {
        Ok(Value::Array(RESERVED.iter().map(|keyword| Value::Struct(vec![keyword.to_lowercase().into(), "R".into()])).collect()))
    })]),
    Category("TABLE").function("_PG_EXPANDARRAY", "", &[form("array ARRAY<T> -> STRUCT<X T, N INTEGER>", |call| {
        Ok(Value::Array(call.array(0).iter().zip(1..).map(|(x, n)| Value::Struct(vec![x.clone(), n.into()])).collect()))
    })]),
];

/// Puts an identifier in double quotes, unless it is a plain lower-case name that is not reserved.
pub(super) fn quote_identifier(name: &str) -> String {
    let is_plain = name.starts_with(|character: char| !character.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain && !RESERVED.contains(&&*name.to_uppercase()) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// Writes a text as a literal of PostgreSQL.
pub(super) fn quote_literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!(
        "{prefix}'{}'",
        text.replace('\\', "\\\\").replace('\'', "''")
    )
}

/// Splits a qualified name such as `schema."a.b"` into its unquoted parts.
fn split_qualified_name(name: &str) -> impl Iterator<Item = String> {
    let mut is_quoted = false;
    let parts = name.split(move |letter| {
        is_quoted ^= letter == '"';
        letter == '.' && !is_quoted
    });
    parts.map(|part| {
        part.strip_prefix('"')
            .and_then(|rest| rest.strip_suffix('"'))
            .map_or_else(|| part.to_lowercase(), |inner| inner.replace("\"\"", "\""))
    })
}

/// Converts between a PostgreSQL object's name and its OID, as a cast such as `::regclass` does. A
/// number gives the name, and text gives the OID. `label` says whether the object is a table, type,
/// function or schema.
fn convert_oid(call: &Call<'_>, label: Label) -> ValueResult {
    let mut functions = Vec::new();
    if label == Label::Procedure {
        let types = TYPES.iter().map(|entry| entry.2).chain(["array"]);
        functions.extend(types.map(postgres::receive_function));
    }
    let all: Vec<(i64, &str)> = match label {
        Label::Procedure => functions
            .iter()
            .map(|name| (postgres::table_id(name), &**name))
            .collect(),
        Label::Class => call
            .context
            .session
            .iter()
            .flat_map(|session| &session.tables)
            .map(|name| (postgres::table_id(name), &**name))
            .collect(),
        Label::Type => TYPES
            .iter()
            .flat_map(|&(id, _, short, long, _)| [(id.into(), long), (id.into(), short)])
            .collect(),
        _ => SessionFacts::SCHEMAS.into(),
    };

    if let Some(id) = call.value(0).as_i64() {
        let name = all.iter().find(|object| object.0 == id).map(|(_, name)| {
            if label == Label::Type {
                (*name).to_owned()
            } else {
                quote_identifier(name)
            }
        });
        return Ok(name.unwrap_or_else(|| id.to_string()).into());
    }

    let name = split_qualified_name(call.text(0))
        .last()
        .unwrap_or_default();
    let id = all
        .iter()
        .find(|object| object.1 == name)
        .map(|object| object.0)
        .or(name.parse().ok());
    id.map(Value::Int64).ok_or_else(|| {
        EvaluationError(format!("\"{name}\" does not exist"), state::UNDEFINED_TABLE)
    })
}
