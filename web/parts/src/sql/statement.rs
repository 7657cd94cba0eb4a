//! [`Work`]: one statement, step by step, and the [`Context`] that statements share.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerRecord, LinkEvent, Producer, ProducerConfig, RecordId,
    SessionConfig,
};
use ottla_sql::bounded::{self, Input};
use ottla_sql::catalog::{Catalog, Settings, Source};
use ottla_sql::printer::{Format, Medium, Printer};
use ottla_sql::run::Materialization;
use ottla_sql::syntax::{self, Name, Query, SourceKind, Statement, Values};
use ottla_sql::{Error, Result, entity, topics};
use ottla_state_topic::{Barrier, StateTopic};
use ottla_tools::{Output, ToolCx};
use serde_json::Value as Json;

use super::admin::Admin;
use super::change::Change;
use super::clients::{self, Client, Links};
use super::follow::Follower;
use super::options::Options;
use super::scan::Scan;
use super::select::{self, Answer, Kind};
use super::server::{Outside, ServerState};
use super::{News, describe};

/// A statement that has not begun to give rows after this time fails.
const PATIENCE_MS: i64 = 30_000;
/// A fetch that waits for records holds up the next statement.
const FETCH_WAIT_MS: i32 = 200;

/// A prompt's session and its clients.
#[derive(Clone, Debug)]
pub(super) struct Context {
    pub(super) now: Now,
    pub(super) rng: Rng,
    pub(super) format: Format,
    pub(super) settings: Settings,
    pub(super) variables: BTreeMap<String, String>,
    pub(super) catalog: Arc<Catalog>,
    /// It is `ksql`.
    pub(super) has_server: bool,
    pub(super) server: Option<ServerState>,
    /// The id of a query whose stores are to be read, and then the server's answer.
    pub(super) wanted_table: Option<String>,
    pub(super) table: Option<Option<Vec<ConsumerRecord>>>,
    pub(super) news: Vec<News>,
    pub(super) links: Links,
    pub(super) admin: Admin,
    /// The refusal of an errand of this statement.
    pub(super) refusal: Option<String>,
    /// Once the topic is known to exist.
    pub(super) commands: Option<StateTopic>,
    pub(super) consumer: Consumer,
    producer: Option<Producer>,
}

#[derive(Clone, Debug)]
pub(super) struct Work {
    text: String,
    line: usize,
    give_up: Instant,
    step: Step,
}

#[derive(Clone, Debug)]
enum Step {
    Begin,
    /// Waits for metadata after this epoch.
    Topics(u64),
    Catalog(Barrier),
    Stores(Box<Query>, Source),
    Read(Statement, Scan),
    Follow(Box<Follower>),
    Insert(RecordId),
    Change(Box<Change>),
    Done,
}

impl Context {
    pub(super) fn new(options: Options, server: Option<ServerState>, rng: Rng) -> Self {
        let Options { has_server, bootstrap, format, variables, .. } = options;
        let session = SessionConfig { bootstrap, client_id: "ottla-sql".into(), ..SessionConfig::default() };
        let mut consumer = Consumer::standalone(ConsumerConfig {
            session: session.clone(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            read_committed: true,
            enable_auto_commit: false,
            fetch_max_wait_ms: FETCH_WAIT_MS,
            ..ConsumerConfig::default()
        });
        consumer.session().forbid_topic_creation();
        Self {
            now: Now::default(),
            rng,
            format,
            settings: Settings::default(),
            variables,
            catalog: Arc::default(),
            has_server,
            server,
            wanted_table: None,
            table: None,
            news: Vec::new(),
            links: Links::default(),
            admin: Admin::new(session),
            refusal: None,
            commands: None,
            consumer,
            producer: None,
        }
    }

    pub(super) fn receive(&mut self, event: LinkEvent) {
        let Some((client, event)) = self.links.receive(event) else { return };
        let session = match (client, &mut self.commands, &mut self.producer) {
            (Client::Commands, Some(commands), _) => return commands.receive(event),
            (Client::Producer, _, Some(producer)) => producer.session(),
            (Client::Consumer, ..) => self.consumer.session(),
            _ => self.admin.session(),
        };
        session.handle(self.now.monotonic, event);
    }

    pub(super) fn tick(&mut self, tool: &mut ToolCx<'_>) {
        self.refusal = self.admin.tick(tool.now.monotonic).err().or(self.refusal.take());
        self.consumer.tick(tool.now, tool.compressors);
        self.consumer.take_events();
        self.producer.iter_mut().for_each(|producer| producer.tick(tool.now, tool.compressors));
        self.commands.iter_mut().for_each(|commands| clients::replay(tool, commands, &mut self.catalog));
    }

    /// Sends what a statement has asked for.
    pub(super) fn transmit(&mut self, tool: &mut ToolCx<'_>) {
        self.tick(tool);
        self.links.send(Client::Admin, self.admin.session().take_effects());
        self.links.send(Client::Consumer, self.consumer.session().take_effects());
        self.producer
            .iter_mut()
            .for_each(|it| self.links.send(Client::Producer, it.session().take_effects()));
        self.commands.iter_mut().for_each(|it| self.links.send(Client::Commands, it.take_effects()));
    }

    pub(super) fn deadlines(&self) -> [Option<Instant>; 4] {
        let (producer, commands) = (self.producer.as_ref(), self.commands.as_ref());
        [
            self.admin.deadline(),
            self.consumer.deadline(),
            producer.and_then(Producer::deadline),
            commands.and_then(StateTopic::deadline),
        ]
    }

    pub(super) fn end_statement(&mut self) {
        if self.consumer.assignment().next().is_some() {
            self.consumer.reassign(self.now.monotonic, &[]);
        }
        self.admin.cancel(self.now.monotonic);
        (self.refusal, self.table) = (None, None);
    }

    pub(super) fn print(&self, out: &mut Output, entity: &Json) {
        let mut bytes = Vec::new();
        in_memory(entity::print(&mut bytes, self.format, Medium::Terminal, entity));
        out.stdout += &String::from_utf8_lossy(&bytes);
    }

    pub(super) fn printer(&self, names: Vec<String>) -> Printer<Vec<u8>> {
        in_memory(Printer::start(Vec::new(), self.format, Medium::Terminal, names))
    }

    /// `noun` says what else the name might have been.
    pub(super) fn topic(&self, name: &Name, noun: &str) -> Result<String> {
        let names = || self.admin.cluster().topics.keys().map(|topic| &**topic);
        let declared = self.catalog.sources().map(|source| source.name.as_str());
        let known = declared.chain(names().filter(|topic| !topics::is_internal(topic)));
        let topic = topics::named(name, names())?.map(str::to_owned);
        topic.ok_or_else(|| Error::unknown(noun, &name.text, known).at(name.span))
    }

    fn topic_of(&self, name: &Name) -> Result<String> {
        let declared = self.catalog.source(&name.text).map(|source| Ok(source.topic.clone()));
        declared.unwrap_or_else(|| self.topic(name, "stream, table or topic"))
    }

    /// A stream or table, else a topic with the columns that its records seem to have.
    pub(super) fn source(&self, name: &Name, scan: &Scan) -> Result<Source> {
        if let Some(source) = self.catalog.source(&name.text) {
            return Ok(source.clone());
        }
        let topic = self.topic_of(name)?;
        let samples: Vec<_> = scan.of(&topic).map(|it| (it.key.as_deref(), it.value.as_deref())).collect();
        bounded::infer(&topic, &samples, None)
    }

    pub(super) fn scan(&mut self, topics: &[String]) -> Result<Scan> {
        if let Some(topic) = topics.iter().find(|topic| self.admin.cluster().partition_count(topic) == 0) {
            return Err(Error::invalid(format!("The topic {topic} does not exist.")));
        }
        Ok(Scan::start(
            self.now.monotonic,
            &mut self.consumer,
            self.admin.cluster(),
            topics.iter().map(String::as_str),
        ))
    }
}

impl Work {
    pub(super) fn new(text: String, line: usize, now: Instant) -> Self {
        Self { text, line, give_up: now.plus_ms(PATIENCE_MS), step: Step::Begin }
    }

    pub(super) fn is_following(&self) -> bool {
        matches!(self.step, Step::Follow(_))
    }

    /// The error with a mark under its place.
    pub(super) fn blame(&self, error: &Error) -> String {
        error.show(&self.text, self.line)
    }

    /// True when it has ended.
    pub(super) fn advance(&mut self, cx: &mut Context, out: &mut Output) -> Result<bool> {
        if cx.has_server && cx.server.is_none() {
            return Err(Error::invalid("The server has ended. Type exit, then ksql starts it again."));
        }
        while let Some(next) = self.next_step(cx, out)? {
            self.step = next;
        }
        match self.step {
            Step::Done => Ok(true),
            Step::Follow(_) => Ok(false),
            _ if cx.now.monotonic < self.give_up => Ok(false),
            _ => Err(Error::invalid(format!(
                "The brokers have not answered in {} s. Are they running?",
                PATIENCE_MS / 1_000
            ))),
        }
    }

    /// `None` while the current one waits.
    fn next_step(&mut self, cx: &mut Context, out: &mut Output) -> Result<Option<Step>> {
        let now = cx.now.monotonic;
        Ok(match &mut self.step {
            Step::Begin if cx.has_server && cx.server.as_ref().is_some_and(|it| !it.is_ready) => None,
            Step::Begin => {
                cx.admin.session().refresh_soon(now);
                Some(Step::Topics(cx.admin.session().metadata_epoch()))
            }
            Step::Topics(epoch) if cx.admin.session().metadata_epoch() <= *epoch => None,
            Step::Topics(_) => {
                if cx.commands.is_none()
                    && (cx.has_server || cx.admin.cluster().partition_count(&clients::command_topic()) > 0)
                {
                    let session = cx.admin.session().config().clone();
                    cx.commands = Some(clients::open_commands(session, !cx.has_server, cx.rng.fork()));
                }
                match &mut cx.commands {
                    Some(commands) => Some(Step::Catalog(commands.catch_up())),
                    None => Some(self.dispatch(cx, out)?),
                }
            }
            Step::Catalog(barrier) => match &cx.commands {
                Some(commands) if let Some(error) = commands.failure() => {
                    return Err(Error::invalid(format!("The command topic: {error}.")));
                }
                Some(commands) if !commands.has_passed(*barrier) => None,
                _ => Some(self.dispatch(cx, out)?),
            },
            Step::Stores(query, table) => match cx.table.take() {
                Some(Some(records)) => {
                    let input = Input::materialized(Materialization::source(table), None);
                    Some(answer(
                        cx,
                        out,
                        query,
                        vec![(table.clone(), input, records.iter().collect())],
                        None,
                    )?)
                }
                // While the stores are not whole, the table's topic serves.
                Some(None) => Some(Step::Read(
                    Statement::Query(query.clone()),
                    cx.scan(std::slice::from_ref(&table.topic))?,
                )),
                None => None,
            },
            Step::Read(statement, scan) => match scan.has_records(now, &mut cx.consumer)? {
                true => Some(with_records(cx, out, statement, std::mem::take(scan))?),
                false => None,
            },
            Step::Follow(follower) => follower.advance(cx, out)?.then_some(Step::Done),
            Step::Insert(id) => {
                let mut deliveries = cx.producer.iter_mut().flat_map(Producer::take_deliveries);
                let outcome = deliveries
                    .find(|delivery| delivery.id == *id)
                    .map(|delivery| delivery.outcome)
                    .transpose();
                outcome
                    .map_err(|error| Error::invalid(format!("The row was not written: {error:?}.")))?
                    .map(|_| Step::Done)
            }
            Step::Change(change) => {
                change.advance(cx, out)?.map(|has_lost| if has_lost { Step::Begin } else { Step::Done })
            }
            Step::Done => None,
        })
    }

    /// The topics and the catalogue are up to date.
    fn dispatch(&mut self, cx: &mut Context, out: &mut Output) -> Result<Step> {
        use Statement::{Alter, Create, CreateType, Drop, DropType, InsertInto, Pause, Resume, Terminate};
        self.text = syntax::substitute(&self.text, &cx.variables)?.into_owned();
        let statement = syntax::parse(&self.text, cx.catalog.types())?;
        let topics = match &statement {
            Statement::Query(query) => {
                if let Some((table, id)) = kept_table(cx, query) {
                    cx.wanted_table = Some(id);
                    return Ok(Step::Stores(query.clone(), table));
                }
                query.relations().map(|relation| cx.topic_of(&relation.name)).collect::<Result<_>>()?
            }
            Statement::Describe { name, .. } if cx.catalog.source(&name.text).is_none() => {
                vec![cx.topic_of(name)?]
            }
            Statement::Print { topic, .. } => vec![cx.topic(topic, "topic")?],
            Statement::InsertValues(values) => return insert(cx, values),
            Create(_)
            | InsertInto { .. }
            | Drop { .. }
            | Alter { .. }
            | CreateType { .. }
            | DropType { .. }
            | Terminate(_)
            | Pause(_)
            | Resume(_) => {
                return Ok(Step::Change(Box::new(Change::decide(cx, &statement, &self.text)?)));
            }
            _ => return describe::run(cx, out, &statement).map(|()| Step::Done),
        };
        Ok(Step::Read(statement, cx.scan(&topics)?))
    }
}

/// The table of a pull query, and the id of the query whose stores have it.
fn kept_table(cx: &Context, query: &Query) -> Option<(Source, String)> {
    let is_pull = cx.has_server && query.emit.is_none() && query.joins.is_empty() && !query.needs_records();
    let table = cx.catalog.source(&query.from.as_ref().filter(|_| is_pull)?.name.text)?;
    let keeper = cx.catalog.writers_of(&table.name).find(|it| it.is_materialized() && it.sink == *table)?;
    Some((table.clone(), keeper.id.clone()))
}

fn insert(cx: &mut Context, values: &Values) -> Result<Step> {
    cx.catalog
        .source(&values.target.text)
        .iter()
        .try_for_each(|target| topics::check_writable(&target.topic))?;
    let record = cx.catalog.insert(values, &Outside::environment(cx.now.wall, cx.rng.next_u64()).1)?;
    let producer = cx.producer.get_or_insert_with(|| {
        let config =
            ProducerConfig { session: cx.admin.session().config().clone(), ..ProducerConfig::default() };
        let mut producer = Producer::new(config, cx.rng.fork());
        producer.session().forbid_topic_creation();
        producer
    });
    Ok(Step::Insert(producer.send(cx.now, record)))
}

/// Goes on with a statement whose topics have been read.
fn with_records(cx: &mut Context, out: &mut Output, statement: &Statement, scan: Scan) -> Result<Step> {
    match statement {
        Statement::Query(query) if query.emit.is_none() => {
            let sources: Vec<_> = query
                .relations()
                .map(|it| Ok((&it.name, cx.source(&it.name, &scan)?)))
                .collect::<Result<_>>()?;
            let inputs = sources.iter().map(|(name, source)| {
                let input =
                    if cx.catalog.source(&name.text).is_some() { Input::source } else { Input::topic };
                let records: Vec<_> = scan.of(&source.topic).collect();
                (source.clone(), input(source.clone(), None).with_records(records.len() as u64), records)
            });
            let inputs = inputs.collect();
            answer(cx, out, query, inputs, Some(&scan))
        }
        Statement::Describe { name, extended } => {
            let mut description = describe::source(cx, &cx.source(name, &scan)?, *extended);
            description["sourceDescription"]["type"] = "TOPIC".into();
            cx.print(out, &description);
            Ok(Step::Done)
        }
        _ => Ok(Step::Follow(Box::new(Follower::start(cx, statement, scan)?))),
    }
}

/// Runs a bounded query, and prints its result.
fn answer(
    cx: &mut Context,
    out: &mut Output,
    query: &Query,
    inputs: Vec<(Source, Input, Vec<&ConsumerRecord>)>,
    scan: Option<&Scan>,
) -> Result<Step> {
    let first = inputs.first().map(|(source, ..)| source.clone());
    let inputs = inputs.into_iter().map(|(_, input, records)| (input, records)).collect();
    let (table, warnings) = select::run(query, inputs, cx.now.wall, cx.rng.next_u64())?;
    let mut printer = cx.printer(table.names.clone());
    in_memory(table.rows.iter().try_for_each(|row| printer.row(row.clone())));
    in_memory(printer.flush().and_then(|()| printer.count(table.rows.len() as u64, false)));
    out.stdout += &String::from_utf8_lossy(printer.out());
    out.stderr.extend(warnings.iter().map(|warning| format!("{warning}\n")));
    cx.news.extend(first.map(|source| {
        let ends = scan.iter().flat_map(|scan| &scan.ends);
        News::Answered(Answer {
            kind: if source.kind == SourceKind::Table { Kind::Pull } else { Kind::Batch },
            is_new: true,
            text: query.to_string(),
            source: (source.name, source.topic),
            is_grouped: !query.group_by.is_empty(),
            read: ends.map(|(partition, end)| (partition.clone(), 0..*end)).collect(),
            count: table.rows.len(),
            table: Arc::new(table),
        })
    }));
    Ok(Step::Done)
}

pub(super) fn in_memory<T>(written: io::Result<T>) -> T {
    written.expect("a vector takes all bytes")
}
