//! `pg_catalog` and `information_schema`, by which the tools of PostgreSQL find tables and columns.

use super::{Bounded, Executor, Host, Relation, narrowing};
use crate::catalog::{Source, WINDOW_BOUNDS};
use crate::error::state;
use crate::functions::SessionFacts;
use crate::syntax::{self, Dialect, Expr, ExprKind, Select, SourceKind};
use crate::topics::is_internal;
use crate::values::postgres::{self, TYPES};
use crate::{Error, ErrorKind, Label, Result, Type, Value};

const DEFINITIONS: &str = include_str!("system.txt");
/// The number of system tables that have rows.
const FILLED: usize = 11;
/// The dialect `ksql` has the first views, each with so many of its columns.
const KSQL_WIDTHS: [usize; 3] = [2, 4, 7];
/// The most topics that are sampled for a list of columns.
const TOPICS_MAX: usize = 1_000;

/// The definition of one view in `pg_catalog` or `information_schema`.
#[derive(Clone, Copy)]
pub(super) struct View {
    position: usize,
    schema: &'static str,
    pub name: &'static str,
    columns: &'static str,
}

/// A stream, table or topic as the system views list it, under its name in the session's dialect.
pub(super) struct Table<'a> {
    pub name: String,
    source: Option<&'a Source>,
}

/// A row's values by column name. Columns that a view lacks are ignored.
type ViewRow = Vec<(&'static str, Value)>;

impl<H: Host> Executor<'_, H> {
    /// Lists everything that system views such as `information_schema` show as a table: the
    /// declared streams and tables, and the other topics that are not internal.
    pub(super) async fn tables(&self) -> Result<Vec<Table<'_>>, H::Error> {
        let mut tables = Vec::new();
        let catalog = self.host.catalog();
        for kind in [SourceKind::Stream, SourceKind::Table] {
            for source in self.sources(kind).await? {
                let folded = Some(postgres::name(&source.name))
                    .filter(|name| self.find_declared(catalog, name) == Some(source));
                tables.push(Table {
                    name: folded.unwrap_or(source.name.clone()),
                    source: Some(source),
                });
            }
        }

        let topics =
            self.host.topics().await?.into_keys().filter(|topic| {
                !is_internal(topic) && self.find_declared(catalog, topic).is_none()
            });
        tables.extend(topics.map(|name| Table { name, source: None }));
        Ok(tables)
    }

    /// Builds the columns and rows of a system view, such as `pg_tables`, for `query`. The query's
    /// relations must be resolved in order, with `view` being the next.
    pub(super) async fn system_table(
        &self,
        view: View,
        tables: &[Table<'_>],
        query: &mut Bounded,
    ) -> Result<Relation, H::Error> {
        let rows = match view.name {
            "columns" | "pg_attribute" => {
                self.column_rows(
                    self.host
                        .compute(|| narrowing::needed_tables(query, tables)),
                    query,
                )
                .await?
            }
            "tables" | "pg_tables" | "pg_class" => tables
                .iter()
                .map(|table| table.facts(&query.facts))
                .collect(),
            "schemata" | "pg_database" | "pg_roles" => {
                vec![vec![("rolname", query.facts.user.as_str().into())]]
            }
            "pg_user" => vec![vec![("usename", query.facts.user.as_str().into())]],
            "pg_namespace" => SessionFacts::SCHEMAS
                .map(|(id, name)| vec![("oid", id.into()), ("nspname", name.into())])
                .into(),
            "pg_settings" => query
                .facts
                .variables
                .iter()
                .map(|(name, value)| {
                    vec![
                        ("name", name.as_str().into()),
                        ("setting", value.as_str().into()),
                    ]
                })
                .collect(),
            "pg_type" => TYPES.iter().flat_map(type_rows).collect(),
            _ => Vec::new(),
        };
        Ok(view.relation(&rows, self.session.dialect))
    }

    /// Builds the rows of the system view that lists the columns of `tables`. If a topic's columns
    /// cannot be inferred, it is skipped, and a notice for the user is added to `query`.
    async fn column_rows(
        &self,
        tables: Vec<&Table<'_>>,
        query: &mut Bounded,
    ) -> Result<Vec<ViewRow>, H::Error> {
        if tables.iter().filter(|table| table.source.is_none()).count() > TOPICS_MAX {
            let advice = format!(
                "The columns of at most {TOPICS_MAX} topics are listed: add WHERE table_name = '…'."
            );
            return Err(Error::new(ErrorKind::Limit, advice).into());
        }

        let mut rows = Vec::new();
        for Table { name, source } in tables {
            let source = match source {
                Some(source) => Ok(Source::clone(source)),
                None => self.infer(name).await.map(|found| found.source),
            };
            match source {
                Ok(source) => rows.extend(column_rows(name, &source, self.session.dialect)),
                Err(error) => {
                    _ = query
                        .notices
                        .insert(format!("The columns of {name} are not listed. {error}"));
                }
            }
        }
        Ok(rows)
    }
}

/// Tells whether a query needs the list of all tables, because it reads a system view or uses
/// `regclass`.
pub(super) fn needs_table_list(select: &Select) -> bool {
    let names_table = |expr: &Expr| match &expr.kind {
        ExprKind::Cast { to, .. } => to.is(Label::Class),
        _ => matches!(expr.as_call(), Some(("TO_REGCLASS" | "REGCLASS", _))),
    };
    select
        .relations()
        .iter()
        .any(|relation| matches!(find(relation, select.dialect()), Ok(Some(_))))
        || select.has(names_table)
}

/// Returns the names of the views in `pg_catalog`.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    views()
        .filter(|view| view.schema == "pg_catalog")
        .map(|view| view.name)
}

/// Finds the system table that a relation names. Returns `None` for a stream, a table or a topic.
pub(super) fn find(relation: &syntax::Relation, dialect: Dialect) -> Result<Option<View>> {
    let name = &relation.name;
    let schema = relation
        .schema
        .as_ref()
        .map(|schema| schema.text.to_lowercase());
    let known = || {
        views().filter(|view| {
            view.schema == schema.as_deref().unwrap_or("pg_catalog")
                && (dialect == Dialect::Postgres || view.position < KSQL_WIDTHS.len())
        })
    };

    match (
        known().find(|view| view.name.eq_ignore_ascii_case(&name.text)),
        schema.as_deref(),
    ) {
        (None, Some("pg_catalog")) if dialect == Dialect::Ksql => {
            let advice = "pg_catalog is not built for the dialect ksql: set ottla.sql.postgres.dialect=postgres.";
            Err(Error::new(ErrorKind::NotBuilt, advice))
        }
        (None, Some("pg_catalog" | "information_schema")) => {
            Err(
                Error::unknown("view", &name.text, known().map(|view| view.name))
                    .with_state(state::UNDEFINED_TABLE)
                    .at(name.span),
            )
        }
        (view, _) => Ok(view),
    }
}

/// Iterates over the built-in views of `pg_catalog` and `information_schema`.
fn views() -> impl Iterator<Item = View> {
    DEFINITIONS
        .split("\n\n")
        .filter(|definition| !definition.starts_with('#'))
        .enumerate()
        .filter_map(|(position, text)| {
            let (schema, rest) = text.split_once('.')?;
            rest.split_once('\n').map(|(name, columns)| View {
                position,
                schema,
                name,
                columns,
            })
        })
}

impl View {
    pub(super) fn is_empty(self) -> bool {
        self.position >= FILLED
    }

    /// Builds the view's columns and rows, using a column's default where a row has no value for
    /// it.
    fn relation(self, rows: &[ViewRow], dialect: Dialect) -> Relation {
        let mut columns = Vec::new();
        let mut ty = Type::String;
        for word in self.columns.split_whitespace() {
            let (name, usual) = match word.split_once('=') {
                _ if word.starts_with(char::is_uppercase) => {
                    let labelled = Label::from_name(word).map(Label::ty);
                    ty = labelled
                        .or_else(|| syntax::parse_type(word).ok())
                        .expect("the definitions have types of SQL");
                    continue;
                }
                Some((name, text)) => (name, Some(text)),
                None if word.ends_with('?') => (word.trim_end_matches('?'), None),
                None => (
                    word,
                    if ty == Type::Boolean {
                        Some("false")
                    } else {
                        ty.is_number().then_some("0")
                    },
                ),
            };

            columns.push((
                name,
                ty.clone(),
                Value::from(usual.and_then(|text| crate::expression::parse(text, &ty))),
            ));
        }

        columns.truncate(if dialect == Dialect::Ksql {
            KSQL_WIDTHS[self.position]
        } else {
            usize::MAX
        });

        let row = |facts: &ViewRow| {
            columns
                .iter()
                .map(|(name, _, usual)| {
                    facts
                        .iter()
                        .find(|fact| fact.0 == *name)
                        .map_or(usual, |fact| &fact.1)
                        .clone()
                })
                .collect()
        };

        let label = |name: &str| {
            if dialect == Dialect::Ksql {
                name.to_uppercase()
            } else {
                name.to_owned()
            }
        };
        Relation::Rows(
            columns
                .iter()
                .map(|(name, ty, _)| (label(name), ty.clone()))
                .collect(),
            rows.iter().map(row).collect(),
        )
    }
}

impl Table<'_> {
    /// Builds the row that describes this table in system views such as
    /// `information_schema.tables`, as values by column name.
    fn facts(&self, session: &SessionFacts) -> ViewRow {
        let is_insertable = if self.source.is_some_and(|source| !source.is_read_only) {
            "YES"
        } else {
            "NO"
        };
        let others = [
            ("table_type", "BASE TABLE"),
            ("tableowner", &session.user),
            ("is_insertable_into", is_insertable),
        ];
        let texts = ["table_name", "tablename", "relname"]
            .map(|column| (column, &*self.name))
            .into_iter()
            .chain(others);
        texts
            .map(|(column, text)| (column, text.into()))
            .chain([("oid", postgres::table_id(&self.name).into())])
            .collect()
    }
}

/// Describes each column of a source for `information_schema.columns` and `pg_attribute`.
fn column_rows(table: &str, source: &Source, dialect: Dialect) -> impl Iterator<Item = ViewRow> {
    let bounds = source
        .window
        .iter()
        .flat_map(|_| WINDOW_BOUNDS)
        .map(|name| (name.to_lowercase(), Type::BigInt));
    let columns: Vec<_> = match dialect {
        Dialect::Ksql => source
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.ty.clone()))
            .collect(),
        Dialect::Postgres => source.zoned_columns().into_iter().chain(bounds).collect(),
    };
    columns
        .into_iter()
        .zip(1..)
        .map(move |((name, ty), number)| {
            let id = dialect.type_id(&ty);
            let (own, _, short, long, _) = *TYPES
                .iter()
                .find(|entry| [entry.0, entry.1].contains(&id))
                .expect("each type has an entry");
            let digits = if let Type::Decimal { precision, scale } = ty {
                Some((precision as i32, scale as i32))
            } else {
                None
            };
            vec![
                ("table_name", table.into()),
                ("column_name", name.as_str().into()),
                ("ordinal_position", Value::Int32(number)),
                ("data_type", if id == own { long } else { "ARRAY" }.into()),
                (
                    "udt_name",
                    if id == own {
                        short.into()
                    } else {
                        format!("_{short}").into()
                    },
                ),
                ("numeric_precision", digits.map(|digits| digits.0).into()),
                ("numeric_scale", digits.map(|digits| digits.1).into()),
                ("attrelid", postgres::table_id(table).into()),
                ("attname", name.into()),
                ("attnum", Value::Int32(number)),
                ("atttypid", i64::from(id).into()),
                ("atttypmod", postgres::type_modifier(&ty).into()),
            ]
        })
}

/// Returns the rows of `pg_type` for a type and for its array type.
fn type_rows(entry: &postgres::TypeEntry) -> [ViewRow; 2] {
    let (id, array, name, _, category) = *entry;
    let row = |id: u32, name: String, category: &str, input: String, (link, other): (_, u32)| {
        let receive = postgres::receive_function(if category == "A" { "array" } else { &name });
        vec![
            ("oid", i64::from(id).into()),
            ("typreceive", postgres::table_id(&receive).into()),
            ("typname", name.into()),
            ("typcategory", category.into()),
            ("typinput", input.into()),
            (link, i64::from(other).into()),
        ]
    };
    [
        row(
            id,
            name.into(),
            category,
            format!("{name}in"),
            ("typarray", array),
        ),
        row(
            array,
            format!("_{name}"),
            "A",
            "array_in".into(),
            ("typelem", id),
        ),
    ]
}
