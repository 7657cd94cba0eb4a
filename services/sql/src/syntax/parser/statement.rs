//! Statements, by their first word.

use super::{Parser, check_distinct};
use crate::syntax::lexer::Kind;
use crate::syntax::select::Block;
use crate::syntax::{
    ColumnDefinition, Constraint, Create, Emit, Name, Property, Show, SourceKind, Statement,
    Values, ViewQuery,
};
use crate::{Error, Result};

const SOURCE: &[(&str, SourceKind)] =
    &[("STREAM", SourceKind::Stream), ("TABLE", SourceKind::Table)];
const SOURCES: &[(&str, SourceKind)] = &[
    ("STREAMS", SourceKind::Stream),
    ("TABLES", SourceKind::Table),
];

impl Parser<'_> {
    /// Parses one SQL statement of any kind, such as `SELECT`, `CREATE` or `SHOW`.
    pub(super) fn statement(&mut self) -> Result<Statement> {
        if self.is(0, "SELECT") {
            self.is_select = true;
            return Ok(Statement::Query(Box::new(self.query()?)));
        }
        if self.is(0, "WITH") {
            self.require_bounded("WITH")?;
        }

        self.tried.push("SELECT");
        let readers: &[(&str, fn(&mut Self) -> Result<Statement>)] = &[
            ("CREATE", Self::create),
            ("INSERT", Self::insert),
            ("DROP", Self::drop),
            ("ALTER", Self::alter),
            ("SHOW", Self::show),
            ("LIST", Self::show),
            ("DESCRIBE", Self::describe),
            ("EXPLAIN", Self::explain),
            ("PRINT", Self::print),
            ("ASSERT", Self::assert),
            ("TERMINATE", |parser| {
                parser.query_id().map(Statement::Terminate)
            }),
            ("PAUSE", |parser| parser.query_id().map(Statement::Pause)),
            ("RESUME", |parser| parser.query_id().map(Statement::Resume)),
            ("SET", |parser| {
                Ok(Statement::Set {
                    key: parser.string()?,
                    value: parser.setting()?,
                })
            }),
            ("UNSET", |parser| {
                Ok(Statement::Unset {
                    key: parser.string()?,
                })
            }),
            ("DEFINE", |parser| {
                Ok(Statement::Define {
                    name: parser.variable()?,
                    value: parser.setting()?,
                })
            }),
            ("UNDEFINE", |parser| {
                Ok(Statement::Undefine {
                    name: parser.variable()?,
                })
            }),
            ("RUN", |parser| {
                parser
                    .expect("SCRIPT")
                    .and_then(|()| parser.string())
                    .map(Statement::RunScript)
            }),
        ];
        let read = self
            .choose(readers)
            .ok_or_else(|| self.expected("a statement such as SELECT, SHOW or CREATE"))?;
        read(self)
    }

    /// Parses `= 'value'` and returns the value.
    fn setting(&mut self) -> Result<String> {
        self.expect("=")?;
        self.string()
    }

    /// Parses the name of a session variable, keeping its case.
    fn variable(&mut self) -> Result<String> {
        let raw = self.token_text();
        if matches!(self.kind(), Kind::Word(_)) {
            self.any_identifier().map(|_| raw.to_owned())
        } else {
            Err(self.expected("a name"))
        }
    }

    /// Parses a query id, or returns `None` for the keyword `ALL`.
    fn query_id(&mut self) -> Result<Option<Name>> {
        if self.eat("ALL") {
            Ok(None)
        } else {
            self.name().map(Some)
        }
    }

    /// Consumes the keywords `IF NOT EXISTS` if they come next, and tells whether they did.
    fn eat_if_not_exists(&mut self) -> bool {
        self.eat_all(&["IF", "NOT", "EXISTS"])
    }

    /// Parses the rest of a `CREATE` statement for a stream, table, type or connector.
    fn create(&mut self) -> Result<Statement> {
        if self.eat("TYPE") {
            let if_not_exists = self.eat_if_not_exists();
            let name = self.name()?;
            self.expect("AS")?;
            return Ok(Statement::CreateType {
                name,
                if_not_exists,
                definition: self.ty()?,
            });
        }

        let or_replace = self
            .clause("OR", |parser| parser.expect("REPLACE"))?
            .is_some();
        let is_source = self.eat("SOURCE");
        if !or_replace && (self.is(0, "CONNECTOR") && is_source || !is_source && self.eat("SINK")) {
            self.expect("CONNECTOR")?;
            let if_not_exists = self.eat_if_not_exists();
            let name = self.name()?;
            self.expect("WITH")?;
            return Ok(Statement::CreateConnector {
                name,
                is_source,
                if_not_exists,
                properties: self.properties()?,
            });
        }

        if self.is(0, "VIEW") {
            return Err(Error::invalid(
                "A view is kept up to date in a topic here. Write CREATE MATERIALIZED VIEW.",
            )
            .at(self.span()));
        }

        let is_view = !is_source && self.is(0, "MATERIALIZED");
        let kind = self.source_kind().ok_or_else(|| {
            self.expected(
                "STREAM, TABLE, MATERIALIZED VIEW, TYPE, SOURCE CONNECTOR or SINK CONNECTOR",
            )
        })?;
        let if_not_exists = self.eat_if_not_exists();
        let mut create = Create {
            or_replace,
            if_not_exists,
            is_source,
            is_view,
            ..self.definition(kind)?
        };
        if create.columns.is_empty() && !is_source && self.eat("AS") {
            self.result_query(&mut create)?;
        } else if is_view {
            return Err(self.expected("AS and a query, which names the columns"));
        }
        Ok(Statement::Create(Box::new(create)))
    }

    /// Consumes `STREAM`, `TABLE` or `MATERIALIZED VIEW`, which is a table.
    fn source_kind(&mut self) -> Option<SourceKind> {
        self.tried.push("MATERIALIZED");
        if self.eat_all(&["MATERIALIZED", "VIEW"]) {
            return Some(SourceKind::Table);
        }
        self.choose(SOURCE)
    }

    /// Parses the query after `AS`. That of a table is read by both grammars, and has to fit one.
    fn result_query(&mut self, create: &mut Create) -> Result<()> {
        if create.kind == SourceKind::Stream {
            create.query = Some(self.query()?);
            return Ok(());
        }

        let mut bounded = self.clone();
        let view = bounded.view_query();
        let query = self
            .query()
            .and_then(|query| self.expect_end().map(|()| query));
        // The grammar that has read further has the better message.
        let is_further = |error: &Error| {
            error
                .span()
                .is_some_and(|it| it.start > bounded.span().start)
        };
        match (query, view) {
            (Err(error), Err(_)) if is_further(&error) => return Err(error),
            (Err(_), Err(error)) => return Err(error),
            (query, view) => {
                create.query = query.ok();
                create.view = view.ok();
            }
        }
        if create.query.is_none() {
            self.position = bounded.position;
        }
        Ok(())
    }

    /// Parses a bounded query up to the end of the statement. `EMIT CHANGES` says nothing more.
    pub(super) fn view_query(&mut self) -> Result<ViewQuery> {
        let start = self.span();
        self.is_select = true;
        self.is_bounded = true;
        self.select.dialect = self.view_dialect;
        self.block()?;
        _ = self.eat_all(&["EMIT", "CHANGES"]) || self.eat_all(&["WITH", "DATA"]);
        self.expect_end()?;

        let mut select = std::mem::take(&mut self.select);
        for block in &mut select.blocks {
            if let Block::Select(query, _) = block {
                query.emit.take_if(|emit| *emit == Emit::Changes);
            }
        }
        let span = self.since(start);
        Ok(ViewQuery {
            text: self.text[span.start..span.end].to_owned(),
            select,
            zone: None,
        })
    }

    fn expect_end(&self) -> Result<()> {
        if *self.kind() == Kind::End || self.is(0, ";") {
            Ok(())
        } else {
            Err(self.expected("the end of the statement"))
        }
    }

    /// Parses the name, columns and `WITH` properties of a stream or table.
    fn definition(&mut self, kind: SourceKind) -> Result<Create> {
        let name = self.source_name()?;
        let columns = if self.is(0, "(") {
            self.parenthesised(Self::column)?
        } else {
            Vec::new()
        };
        check_distinct("column", columns.iter().map(|column| &column.name))?;

        let properties = self.with()?;
        let query = None;
        Ok(Create {
            kind,
            name,
            or_replace: false,
            if_not_exists: false,
            is_source: false,
            columns,
            properties,
            query,
            view: None,
            is_view: false,
            keeps_state: false,
        })
    }

    /// Parses a column definition: a name, a type, and an optional `KEY`, `PRIMARY KEY`, `HEADERS`
    /// or `HEADER('key')`.
    fn column(&mut self) -> Result<ColumnDefinition> {
        let name = self.name()?;
        let ty = self.ty()?;
        let constraint = if self.eat("PRIMARY") {
            self.expect("KEY")?;
            Some(Constraint::PrimaryKey)
        } else if self.eat("KEY") {
            Some(Constraint::Key)
        } else if self.eat("HEADERS") {
            Some(Constraint::Headers)
        } else if self.eat("HEADER") {
            self.expect("(")?;
            let key = self.string()?.trim().to_owned();
            self.expect(")")?;
            Some(if key.is_empty() {
                Constraint::Headers
            } else {
                Constraint::Header(key)
            })
        } else {
            None
        };

        Ok(ColumnDefinition {
            name,
            ty,
            constraint,
        })
    }

    /// Parses the properties of an optional `WITH (…)` clause.
    fn with(&mut self) -> Result<Vec<Property>> {
        Ok(self.clause("WITH", Self::properties)?.unwrap_or_default())
    }

    /// Parses a parenthesised list of `key = literal` pairs, as in a `WITH` clause. Fails if a key
    /// is repeated.
    fn properties(&mut self) -> Result<Vec<Property>> {
        let properties = self.parenthesised(|parser| {
            let key = match parser.kind().clone() {
                Kind::String(text) => Name {
                    text,
                    span: parser.advance(),
                },
                _ => parser.any_identifier()?,
            };
            parser.expect("=")?;

            let start = parser.span();
            let value = parser.literal()?;
            let value = value.ok_or_else(|| {
                parser.expected("a string in single quotes, a number, TRUE or FALSE")
            })?;
            Ok(Property {
                key,
                value,
                span: parser.since(start),
            })
        })?;
        check_distinct("property", properties.iter().map(|property| &property.key))?;
        Ok(properties)
    }

    /// Parses the rest of an `INSERT INTO` statement, which takes either a query or `VALUES`.
    fn insert(&mut self) -> Result<Statement> {
        self.expect("INTO")?;
        if self.is(1, "WITH") || self.is(1, "SELECT") {
            let target = self.source_name()?;
            let properties = self.with()?;
            return Ok(Statement::InsertInto {
                target,
                properties,
                query: Box::new(self.query()?),
            });
        }
        self.values("VALUES").map(Statement::InsertValues)
    }

    /// Parses the `name (columns) VALUES (values)` part of an `INSERT` or a similar statement.
    /// `keyword` is the word expected before the values, usually `VALUES`. The column list is
    /// optional, and only one row is allowed.
    fn values(&mut self, keyword: &'static str) -> Result<Values> {
        let target = self.source_name()?;
        let columns = if self.is(0, "(") {
            self.parenthesised(Self::name)?
        } else {
            Vec::new()
        };
        check_distinct("column", &columns)?;
        self.tried.push("SELECT");
        self.expect(keyword)?;
        self.expect("(")?;

        let values = self.list_until(")", Self::expression)?;
        if self.is(0, ",") {
            return Err(
                Error::invalid("A statement inserts one row. Write an INSERT for each.")
                    .at(self.span()),
            );
        }

        Ok(Values {
            target,
            columns,
            values,
        })
    }

    /// Parses the rest of a `DROP` statement for a stream, table, type or connector.
    fn drop(&mut self) -> Result<Statement> {
        let if_exists = |parser: &mut Self| parser.eat_all(&["IF", "EXISTS"]);
        if self.eat("CONNECTOR") {
            return Ok(Statement::DropConnector {
                if_exists: if_exists(self),
                name: self.name()?,
            });
        }

        if self.eat("TYPE") {
            return Ok(Statement::DropType {
                if_exists: if_exists(self),
                name: self.name()?,
            });
        }

        let kind = self
            .source_kind()
            .ok_or_else(|| self.expected("STREAM, TABLE, MATERIALIZED VIEW, CONNECTOR or TYPE"))?;
        let if_exists = if_exists(self);
        let name = self.source_name()?;
        let delete_topic = self
            .clause("DELETE", |parser| parser.expect("TOPIC"))?
            .is_some();
        Ok(Statement::Drop {
            kind,
            name,
            if_exists,
            delete_topic,
        })
    }

    /// Parses the rest of an `ALTER SYSTEM`, `ALTER STREAM` or `ALTER TABLE` statement.
    fn alter(&mut self) -> Result<Statement> {
        if self.eat("SYSTEM") {
            return Ok(Statement::AlterSystem {
                key: self.string()?,
                value: self.setting()?,
            });
        }

        let is_view = self.is(0, "MATERIALIZED");
        let kind = self
            .source_kind()
            .ok_or_else(|| self.expected("STREAM, TABLE, MATERIALIZED VIEW or SYSTEM"))?;
        if kind == SourceKind::Table && (is_view || self.is(1, "AS") || self.is(1, "WITH")) {
            let mut create = Create {
                or_replace: true,
                is_view,
                keeps_state: true,
                ..self.definition(kind)?
            };
            self.expect("AS")?;
            self.result_query(&mut create)?;
            return Ok(Statement::Create(Box::new(create)));
        }

        let name = self.source_name()?;
        let added = self.list(|parser| {
            parser.expect("ADD")?;
            parser.eat("COLUMN");
            Ok((parser.name()?, parser.ty()?))
        })?;
        Ok(Statement::Alter { kind, name, added })
    }

    /// Parses the rest of a `SHOW` statement, such as `SHOW TOPICS`.
    fn show(&mut self) -> Result<Statement> {
        let plain = [
            ("PROPERTIES", Show::Properties),
            ("FUNCTIONS", Show::Functions),
            ("TYPES", Show::Types),
            ("VARIABLES", Show::Variables),
            (
                "CONNECTORS",
                Show::Connectors {
                    sources: true,
                    sinks: true,
                },
            ),
        ];
        let show = if let Some(show) = self.choose(&plain) {
            show
        } else if let Some(kind) = self.choose(SOURCES) {
            Show::Sources {
                kind,
                extended: self.eat("EXTENDED"),
            }
        } else if self.eat("QUERIES") {
            Show::Queries {
                extended: self.eat("EXTENDED"),
            }
        } else if let Some(sources) = self.choose(&[("SOURCE", true), ("SINK", false)]) {
            self.expect("CONNECTORS")?;
            Show::Connectors {
                sources,
                sinks: !sources,
            }
        } else if self.eat_all(&["CONNECTOR", "PLUGINS"]) {
            Show::ConnectorPlugins
        } else {
            let all = self.eat("ALL");
            if !self.eat("TOPICS") {
                return Err(self.expected(
                    "TOPICS, STREAMS, TABLES, QUERIES, CONNECTORS, FUNCTIONS or PROPERTIES",
                ));
            }
            Show::Topics {
                all,
                extended: self.eat("EXTENDED"),
            }
        };
        Ok(Statement::Show(show))
    }

    /// Parses the rest of a `DESCRIBE` statement.
    fn describe(&mut self) -> Result<Statement> {
        let has_name = matches!(self.token(1).kind, Kind::Word(_) | Kind::Quoted(_))
            && !self.is(1, "EXTENDED");
        if has_name && self.eat("FUNCTION") {
            return self.any_identifier().map(Statement::DescribeFunction);
        }
        if has_name && self.eat("CONNECTOR") {
            return self.name().map(Statement::DescribeConnector);
        }

        if let Some(kind) = self.choose(SOURCES) {
            return Ok(Statement::DescribeAll {
                kind,
                extended: self.eat("EXTENDED"),
            });
        }

        // Tutorials that were written for ksqlDB before 0.17 have the word in front.
        let extended = has_name && self.eat("EXTENDED");
        let is_bare = matches!(self.kind(), Kind::Word(_));
        let mut name = self.topic_name()?;
        if is_bare {
            name.text = name.text.to_uppercase();
        }

        Ok(Statement::Describe {
            name,
            extended: extended || self.eat("EXTENDED"),
        })
    }

    /// Parses the rest of an `EXPLAIN` statement, which is either a query id or another statement.
    fn explain(&mut self) -> Result<Statement> {
        if self.is_name(0) && (self.is(1, ";") || self.token(1).kind == Kind::End) {
            return self.name().map(Statement::ExplainQuery);
        }
        Ok(Statement::Explain(Box::new(self.nested(Self::statement)?)))
    }

    /// Parses the rest of a `PRINT` statement: the topic and its options.
    fn print(&mut self) -> Result<Statement> {
        let topic = self.topic_name()?;
        let from_beginning = self
            .clause("FROM", |parser| parser.expect("BEGINNING"))?
            .is_some();
        let interval = if self.eat("INTERVAL") || self.eat("SAMPLE") {
            Some(self.count()?)
        } else {
            None
        };
        if interval == Some(0) {
            return Err(Error::invalid("The interval is 1 or more.")
                .at(self.tokens[self.position - 1].span));
        }

        Ok(Statement::Print {
            topic,
            from_beginning,
            interval,
            limit: self.clause("LIMIT", Self::count)?,
        })
    }

    /// Parses the rest of an `ASSERT` statement about a topic, schema, stream, table or row.
    fn assert(&mut self) -> Result<Statement> {
        if self.eat("VALUES") {
            return self.values("VALUES").map(Statement::AssertValues);
        }
        if self.eat_all(&["NULL", "VALUES"]) {
            return self.values("KEY").map(Statement::AssertTombstone);
        }
        if let Some(kind) = self.choose(SOURCE) {
            return Ok(Statement::AssertSource(Box::new(self.definition(kind)?)));
        }

        let exists = !self.eat_all(&["NOT", "EXISTS"]);
        if self.eat("TOPIC") {
            let topic = self.topic_name()?;
            let properties = self.with()?;
            let timeout_ms = self.clause("TIMEOUT", Self::duration_ms)?;
            return Ok(Statement::AssertTopic {
                topic,
                exists,
                properties,
                timeout_ms,
            });
        }

        if !self.eat("SCHEMA") {
            return Err(self.expected("TOPIC, SCHEMA, VALUES, STREAM or TABLE"));
        }

        let subject = self.clause("SUBJECT", Self::topic_name)?;
        let id = self.clause("ID", Self::count)?;
        if subject.is_none() && id.is_none() {
            return Err(self.expected("SUBJECT or ID"));
        }

        Ok(Statement::AssertSchema {
            subject,
            id,
            exists,
            timeout_ms: self.clause("TIMEOUT", Self::duration_ms)?,
        })
    }
}
