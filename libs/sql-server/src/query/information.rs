//! `information_schema`, by which the clients of PostgreSQL find tables and columns.

use ottla_sql::syntax::{Comparison, ExprKind, Literal, Name, Query, SourceKind};
use ottla_sql::topics::is_internal;
use ottla_sql::{Error, Type, Value};

use super::sources;
use crate::context::Context;
use crate::error::Result;
use crate::postgres::{DATABASE, SCHEMA, type_name};
use crate::statement::listings;

/// Without a condition on `table_name`, only so many topics are sampled for their columns.
const TOPICS_MAX: usize = 200;

pub(super) struct View {
    pub(super) columns: Vec<(String, Type)>,
    pub(super) rows: Vec<Vec<Value>>,
}

pub(super) async fn view(context: &Context, name: &Name, query: &Query) -> Result<View> {
    let text = |text: &str| Value::String(text.into());
    let place = |table: &str| vec![text(DATABASE), text(SCHEMA), text(table)];
    let (mut rows, place_columns) = (Vec::new(), "TABLE_CATALOG TABLE_SCHEMA TABLE_NAME");
    let columns = match name.text.to_uppercase().as_str() {
        "SCHEMATA" => {
            rows.push(vec![text(DATABASE), text(SCHEMA)]);
            "CATALOG_NAME SCHEMA_NAME".to_owned()
        }
        "TABLES" => {
            rows.extend(
                tables(context).await?.iter().map(|it| [place(it), vec![text("BASE TABLE")]].concat()),
            );
            format!("{place_columns} TABLE_TYPE")
        }
        "COLUMNS" => {
            for table in wanted(tables(context).await?, query)? {
                // A topic that the caller may not read has no columns.
                let Ok(found) = sources::find(context, &Name::new(&table)).await else { continue };
                rows.extend(found.source.columns.iter().zip(1..).map(|(column, position)| {
                    let facts = [
                        text(&column.name),
                        Value::Int32(position),
                        text(type_name(&column.ty)),
                        text("YES"),
                    ];
                    [&place(&table)[..], &facts].concat()
                }));
            }
            format!("{place_columns} COLUMN_NAME ORDINAL_POSITION DATA_TYPE IS_NULLABLE")
        }
        _ => {
            return Err(Error::unknown("view", &name.text, ["COLUMNS", "SCHEMATA", "TABLES"])
                .at(name.span)
                .into());
        }
    };
    let typed =
        |name: &str| (name.to_owned(), if name == "ORDINAL_POSITION" { Type::Integer } else { Type::String });
    Ok(View { columns: columns.split(' ').map(typed).collect(), rows })
}

/// Streams, tables and topics.
async fn tables(context: &Context) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for kind in [SourceKind::Stream, SourceKind::Table] {
        names.extend(listings::sources(context, kind).await?.iter().map(|source| source.name.clone()));
    }
    let topics = context.topics().await?.into_iter().map(|topic| topic.name);
    names.extend(topics.filter(|topic| !is_internal(topic) && context.catalog.source(topic).is_none()));
    Ok(names)
}

/// The tables that `WHERE table_name = '…'` leaves.
fn wanted(mut tables: Vec<String>, query: &Query) -> Result<Vec<String>> {
    for condition in
        query.filter.iter().filter(|_| query.joins.is_empty()).flat_map(|filter| filter.conjuncts())
    {
        if let ExprKind::Compare { operator: Comparison::Equal, left, right } = &condition.kind
            && let (ExprKind::Column { name, .. }, ExprKind::Literal(Literal::String(only))) =
                (&left.kind, &right.kind)
            && name.text.eq_ignore_ascii_case("TABLE_NAME")
        {
            tables.retain(|table| table == only);
        }
    }
    let advice =
        format!("The columns of at most {TOPICS_MAX} tables are listed: add WHERE table_name = '…'.");
    if tables.len() > TOPICS_MAX { Err(Error::invalid(advice).into()) } else { Ok(tables) }
}
