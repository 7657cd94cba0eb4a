//! The SQL tab: the topics, and below them each query with the offsets that it has read.

use ottla_base::tree::IntoTree as _;
use ottla_formats::json::Json;
use ottla_playground::View;
use ottla_playground::parts::{Board, Card, Phrase, Sight};
use ottla_sql::catalog::Source;
use ottla_sql::printer::Cell;
use ottla_sql::syntax::SourceKind;

use super::prompt::Prompt;
use super::select::{Kind, QueryResult, Table};
use super::views::{ProcessedOffsets, QueryView, has_read, unread_count};
use super::{Queries, server};
use crate::cards::{count_with_noun, leader_replicas, newest, records, row_card, truncate};

/// The most items of each kind that the board shows.
const TOPICS_MAX: usize = 3;
const PARTITIONS_MAX: usize = 4;
const RECORDS_MAX: usize = 8;
const ROWS_MAX: usize = 6;
const COLUMNS_MAX: usize = 5;

/// The state from which the SQL tab is drawn.
struct SqlTab<'a> {
    queries: &'a Queries,
    sight: Sight<'a>,
    cluster: &'a View,
    views: Vec<QueryView<'a>>,
    /// The streams and tables that no query fills.
    declared: Vec<&'a Source>,
}

impl Queries {
    /// Fills `board`, the playground's SQL tab, with a caption and with cards for the queries and
    /// the topics that they read.
    pub(crate) fn draw(&self, sight: Sight<'_>, cluster: &View, board: &mut Board) {
        if sight.processes::<Prompt>().next().is_some() {
            board.action = None;
        }

        let sources = server(sight)
            .into_iter()
            .flat_map(|server| server.catalog.sources());
        let declared = sources.filter(|source| !source.is_derived).collect();
        let picture = SqlTab {
            queries: self,
            sight,
            cluster,
            views: self.views(sight),
            declared,
        };
        let Some(caption) = picture.caption() else {
            return;
        };

        (board.sentence, board.numbers) = caption;
        let asked = [Kind::Batch, Kind::Push]
            .into_iter()
            .filter_map(|kind| Some(&self.latest_result(kind)?.source.1));
        let topics = picture
            .declared
            .iter()
            .map(|source| &source.topic)
            .chain(asked)
            .into_set();
        let answer = |kind| {
            self.latest_result(kind)
                .map(|answer| picture.result_card(answer))
        };

        let views = picture
            .views
            .iter()
            .map(|view| picture.persistent_query_card(view));
        let queries = answer(Kind::Batch)
            .into_iter()
            .chain(answer(Kind::Push))
            .chain(views)
            .chain(answer(Kind::Pull));
        let topics = topics
            .into_iter()
            .take(TOPICS_MAX)
            .map(|topic| picture.topic(topic));
        board.cards = vec![Card::group("boxes", topics), Card::group("boxes", queries)];
    }
}

impl SqlTab<'_> {
    /// Draws the card of a topic, with its newest records and any stream or table declared over it.
    fn topic(&self, name: &str) -> Card {
        let declaration = self
            .declared
            .iter()
            .find(|source| source.topic == name)
            .map(|source| {
                let columns: Vec<_> = source
                    .columns
                    .iter()
                    .map(|column| format!("{} {}", column.name, column.ty))
                    .collect();
                format!(
                    " · {} {} ({})",
                    source_keyword(source.kind),
                    source.name,
                    truncate(&columns.join(", "))
                )
            });

        let declaration = declaration.unwrap_or_default();
        let strips = self.partition_lines(name, |_, offset, value| {
            Card::new("held", offset.to_string(), compact(value))
        });
        Card::new(
            "box",
            name,
            Phrase::new(format!("토픽{declaration}"), format!("topic{declaration}")),
        )
        .with(strips)
    }

    /// Builds a display row for each of the topic's first `PARTITIONS_MAX` partitions, showing its
    /// newest records. `card` draws one record from its partition, offset and value.
    fn partition_lines(&self, topic: &str, card: impl Fn(i32, i64, &str) -> Card) -> Vec<Card> {
        let strips = leader_replicas(self.cluster, topic)
            .take(PARTITIONS_MAX)
            .map(|(index, log)| {
                let cells = newest(records(log), RECORDS_MAX)
                    .into_iter()
                    .map(|record| card(index, record.offset, &record.value));
                Card::new("offsets", "", format!("P{index}")).with(cells)
            });
        strips.collect()
    }

    /// Draws the offsets of the topic's partitions, highlighting those that a query has read.
    fn offsets(&self, topic: &str, read: &ProcessedOffsets) -> Vec<Card> {
        self.partition_lines(topic, |index, offset, _| {
            Card::new(
                if has_read(read, topic, index, offset) {
                    "read"
                } else {
                    ""
                },
                offset.to_string(),
                "",
            )
        })
    }

    /// Finds a persistent query whose table holds the same rows as the user's latest one-off
    /// `SELECT` returned. If several do, returns the last.
    fn query_matching_last_select(&self) -> Option<&QueryView<'_>> {
        self.views
            .iter()
            .rfind(|view| self.queries.matches_batch(self.cluster, view))
    }

    /// Tells whether the latest push query is still running in the SQL command-line client that
    /// issued it.
    fn is_running(&self) -> bool {
        let asker = self
            .queries
            .answers
            .get(&Kind::Push)
            .map(|(_, process)| *process);
        self.sight
            .processes::<Prompt>()
            .any(|(id, prompt)| Some(id) == asker && prompt.is_following())
    }

    /// Draws the card of a batch, push or pull query, with its result.
    fn result_card(&self, answer: &QueryResult) -> Card {
        let (name, topic) = &answer.source;
        let missed = unread_count(self.cluster, topic, &answer.read);
        let (class, title, note) = match answer.kind {
            Kind::Batch if self.query_matching_last_select().is_some() => (
                "agreed",
                "batch",
                Phrase::new("테이블과 같음", "equals the table"),
            ),
            Kind::Batch if missed > 0 => (
                "stale",
                "batch",
                Phrase::new(
                    format!("새 레코드 {missed}개가 빠짐"),
                    format!("misses {}", count_with_noun(missed, "new record")),
                ),
            ),
            Kind::Batch => (
                "",
                "batch",
                Phrase::new("한 번 읽고 끝남", "read once, and ended"),
            ),
            Kind::Push if self.is_running() => (
                "",
                "push",
                Phrase::new("새 레코드를 기다림", "waits for new records"),
            ),
            Kind::Push => ("", "push", Phrase::new("끝남", "ended")),
            Kind::Pull => (
                "",
                "pull",
                Phrase::new(format!("{name}에서 조회"), format!("looked up in {name}")),
            ),
        };

        let title = Phrase::new(format!("{title} 쿼리"), format!("{title} query"));
        let offsets = if answer.kind == Kind::Pull {
            Vec::new()
        } else {
            self.offsets(topic, &answer.read)
        };
        let card = Card::new(&format!("box {class}"), title, note)
            .with([code(&answer.text)])
            .with(offsets);
        card.with([rows(&answer.table, answer.kind == Kind::Push)])
    }

    /// Draws the card of a persistent query, with the offsets that it has read and its output.
    fn persistent_query_card(&self, view: &QueryView<'_>) -> Card {
        let query = view.query;
        let (class, note) = match view.skipped {
            _ if view.failure.is_some() => ("failed", "ERROR".into()),
            _ if query.is_paused => ("", "PAUSED".into()),
            _ if self.queries.matches_batch(self.cluster, view) => {
                ("agreed", Phrase::new("배치와 같음", "equals the batch"))
            }
            0 => (
                "",
                Phrase::new("처음부터 계속 갱신", "kept up, from the beginning"),
            ),
            count => (
                "stale",
                Phrase::new(
                    format!("이전 레코드 {count}개가 빠짐"),
                    format!("misses {}", count_with_noun(count as usize, "old record")),
                ),
            ),
        };

        let card = Card::new(
            &format!("box {class}"),
            format!("{} {}", source_keyword(query.sink.kind), query.sink.name),
            note,
        );
        let offsets = query
            .sources
            .iter()
            .take(1)
            .flat_map(|source| self.offsets(&source.topic, &view.read));
        let result = match &view.table {
            Some(table) => vec![rows(table, false)],
            None if query.is_materialized() => Vec::new(),
            None => self.partition_lines(&query.sink.topic, |_, offset, value| {
                Card::new("held", offset.to_string(), compact(value))
            }),
        };
        card.with([code(&query.statement)])
            .with(offsets)
            .with(result)
    }

    /// Returns the headline and detail line of the SQL tab. They describe a failure, a query result
    /// or the latest stream or table created. Returns `None` while there is nothing to show.
    fn caption(&self) -> Option<(Phrase, Phrase)> {
        if let Some((id, cause)) = self
            .views
            .iter()
            .find_map(|view| Some((&view.query.id, view.failure?)))
        {
            return Some((
                Phrase::new(
                    format!("{id} 쿼리가 실패했습니다."),
                    format!("{id} has failed."),
                ),
                truncate(cause).into(),
            ));
        }

        let last = self
            .queries
            .last
            .and_then(|kind| self.queries.latest_result(kind));
        if let Some(view) = self.query_matching_last_select()
            && last.is_none_or(|answer| answer.kind == Kind::Batch)
        {
            let name = &view.query.sink.name;
            return Some((
                Phrase::new(
                    format!("{name} 테이블이 배치 결과와 같습니다."),
                    format!("The table {name} equals the batch answer."),
                ),
                Phrase::new(
                    "같은 로그를 처음부터 읽었습니다",
                    "Both have read the whole log",
                ),
            ));
        }

        let of_catalog = || {
            self.views.last().map(persistent_query_caption).or_else(|| {
                self.declared
                    .last()
                    .map(|source| declaration_caption(source))
            })
        };
        let any = || {
            self.queries
                .answers
                .values()
                .next()
                .map(|(answer, _)| self.result_caption(answer))
        };
        last.map(|answer| self.result_caption(answer))
            .or_else(of_catalog)
            .or_else(any)
    }

    /// Describes a query's result to the playground's visitor. Returns a sentence with the row
    /// count, and a follow-up remark that may be empty.
    fn result_caption(&self, answer: &QueryResult) -> (Phrase, Phrase) {
        let (name, topic) = &answer.source;
        let count = answer.count;
        let rows = count_with_noun(answer.count, "row");
        match (answer.kind, unread_count(self.cluster, topic, &answer.read)) {
            (Kind::Batch, missed) => (
                Phrase::new(
                    format!("{topic} 토픽을 한 번 읽어 {count}행을 얻었습니다."),
                    format!("The query has read {topic} once, for {rows}."),
                ),
                match missed {
                    0 => Phrase::default(),
                    _ => Phrase::new(
                        format!("그 뒤에 온 레코드 {missed}개는 빠졌습니다"),
                        format!("It misses {} since", count_with_noun(missed, "record")),
                    ),
                },
            ),
            (Kind::Push, _) => (
                Phrase::new(
                    format!("push 쿼리가 {count}행을 내보냈습니다."),
                    format!("The push query has printed {rows}."),
                ),
                if self.is_running() {
                    Phrase::new("새 레코드를 기다립니다", "It waits for new records")
                } else {
                    Phrase::default()
                },
            ),
            (Kind::Pull, _) => (
                Phrase::new(
                    format!("{name} 테이블에서 {count}행을 찾았습니다."),
                    format!("The pull query has found {rows} in {name}."),
                ),
                Phrase::new("다시 집계하지 않았습니다", "Nothing was added up again"),
            ),
        }
    }
}

/// Returns the headline and detail that tell the visitor whether a persistent query reads its topic
/// from the beginning or only new records.
fn persistent_query_caption(view: &QueryView<'_>) -> (Phrase, Phrase) {
    let name = &view.query.sink.name;
    let kind = source_keyword(view.query.sink.kind).to_lowercase();
    let skipped = view.skipped;
    match skipped {
        0 => (
            Phrase::new(
                format!("{name} {kind}은 로그를 처음부터 읽습니다."),
                format!("The {kind} {name} reads the log from its beginning."),
            ),
            Phrase::new("새 레코드도 계속 반영합니다", "It follows new records too"),
        ),
        _ => (
            Phrase::new(
                format!("{name} {kind}에는 새 레코드만 반영됩니다."),
                format!("The {kind} {name} has only the new records."),
            ),
            Phrase::new(
                format!("이전 {skipped}개는 읽지 않았습니다"),
                format!("It has passed over {skipped}"),
            ),
        ),
    }
}

/// Returns the playground's caption for a newly declared SQL stream or table: a sentence that names
/// its topic, and a note that nothing was copied.
fn declaration_caption(source: &Source) -> (Phrase, Phrase) {
    let name = &source.name;
    let kind = source_keyword(source.kind).to_lowercase();
    let topic = &source.topic;
    (
        Phrase::new(
            format!("{name} {kind}은 {topic} 토픽의 레코드를 행으로 읽습니다."),
            format!("The {kind} {name} reads the topic {topic} as rows."),
        ),
        Phrase::new("복사한 것은 없습니다", "Nothing was copied"),
    )
}

/// Returns the SQL keyword `TABLE` or `STREAM`.
fn source_keyword(kind: SourceKind) -> &'static str {
    if kind == SourceKind::Table {
        "TABLE"
    } else {
        "STREAM"
    }
}

/// Builds a UI card that shows the first 60 words of a SQL statement as code.
fn code(statement: &str) -> Card {
    let words: Vec<_> = statement.split_whitespace().take(60).collect();
    Card::new("code", "", words.join(" "))
}

/// Draws a result table with its first `ROWS_MAX` rows or, for a push query, its latest ones.
fn rows(table: &Table, is_pushed: bool) -> Card {
    let head = row_card(
        "names",
        table.names.iter().take(COLUMNS_MAX).map(String::as_str),
    );
    let hidden = table.rows.len().saturating_sub(ROWS_MAX);
    let shown = table
        .rows
        .iter()
        .zip(1..)
        .skip(if is_pushed { hidden } else { 0 })
        .take(ROWS_MAX)
        .map(|(row, number)| {
            let class = if is_pushed && number == table.rows.len() {
                "fresh"
            } else {
                ""
            };
            row_card(class, row.iter().take(COLUMNS_MAX).map(Cell::text))
        });
    let more = (hidden > 0 && !is_pushed).then(|| row_card("", ["…"]));
    Card::group("rows", [head].into_iter().chain(shown).chain(more))
}

/// Shortens a JSON object for display by leaving out its field names, so `{"id":1,"item":"tea"}`
/// becomes `1 tea`. The stream's declaration already shows the names. Other text is unchanged.
fn compact(value: &str) -> String {
    let json = Json::parse(value.as_bytes()).ok();
    let Some(members) = json.as_ref().and_then(Json::as_object) else {
        return value.to_owned();
    };
    let texts: Vec<_> = members
        .values()
        .map(|value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        })
        .collect();
    texts.join(" ")
}
