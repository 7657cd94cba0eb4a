//! The joins of a query, from left to right: their kinds, their keys, and the sides that have to
//! be repartitioned.

use super::condition::Condition;
use super::relations::Relations;
use super::{Input, comma_separated, conjunction, type_of};
use crate::catalog::{Settings, Source, SourceWindow};
use crate::expression::{Column, Expression, Scope};
use crate::format::{Format, PayloadWriter};
use crate::syntax::{Expr, ExprKind, Join, JoinKind, Query, SourceKind, Within, quoted};
use crate::{Error, Result, Type};

/// One join in a query's chain of joins. Its left side is the result so far, and its right side is
/// the next stream or table.
pub(crate) struct JoinStep {
    pub kind: JoinKind,
    pub(crate) strategy: Strategy,
    pub left: Side,
    pub right: Side,
    /// The number of columns in the key.
    pub(crate) key_width: usize,
    /// The row of a table is a partner only if this holds for the joined row.
    pub condition: Option<Expression>,
    /// Gives the bytes by which keys are partitioned, if a side stays in its source's partitions.
    pub(crate) router: Option<PayloadWriter>,
}

/// The kind of Kafka Streams join that implements a SQL join: stream-stream, stream-table,
/// table-table or foreign-key.
#[derive(Clone, Copy)]
pub(crate) enum Strategy {
    Streams(Within),
    StreamTable,
    Tables,
    ForeignKey,
}

/// One side of a join: its row width, its join key and whether it is repartitioned.
pub(crate) struct Side {
    /// The number of columns in its rows.
    pub width: usize,
    /// The key by which it is joined, unless it has that one already.
    pub key: Option<Vec<Expression>>,
    pub(crate) is_repartitioned: bool,
}

/// A query's planned joins and the key of their result, before expressions are compiled. In a query
/// without joins, it describes the single source.
pub(super) struct Joins {
    links: Vec<PlannedJoin>,
    pub kind: SourceKind,
    /// For each column of the result's key, the columns that hold it too.
    pub keys: Vec<Vec<Expr>>,
    /// The position, name and type of each part of the key that no column holds.
    pub(crate) synthetic_keys: Vec<(usize, String, Type)>,
    /// The conditions of inner joins beyond their keys, which are applied with `WHERE`.
    pub filters: Vec<Expr>,
    /// For each part of the key so far, the expressions that equal it.
    equals: Vec<Vec<Expr>>,
    partitioning: Partitioning,
}

/// One planned join, before its expressions are compiled.
struct PlannedJoin {
    kind: JoinKind,
    strategy: Strategy,
    /// The key, whether the side has it already, and whether the side is repartitioned.
    sides: [(Vec<Expr>, bool, bool); 2],
    condition: Option<Expr>,
    partitioning: Partitioning,
}

/// The key encoding by whose hash one side of a join was partitioned: the source topic's, the
/// query's internal encoding, or unknown. It decides whether two sides are co-partitioned.
#[derive(Clone, Copy, PartialEq)]
enum Partitioning {
    /// The bytes of a relation's key format. The fields are its index and its partition count.
    Source(usize, i32),
    /// The bytes of the stores' format.
    Internal,
    /// The producer's schema or partitioner may have put equal keys in different places.
    Unknown,
}

impl Joins {
    /// Plans all joins of a query in order. A key of the result that matches no column is added to
    /// `relations` as a synthetic `ROWKEY` column.
    pub(super) fn new(
        query: &Query,
        relations: &mut Relations,
        partitions: &[i32],
        settings: &Settings,
    ) -> Result<Self> {
        let keys: Vec<_> = relations
            .keys_of(0)
            .into_iter()
            .map(|key| vec![key])
            .collect();
        let partitioning = |index| Partitioning::of(relations, index, partitions, settings);
        let mut joins = Self {
            links: Vec::new(),
            kind: relations.all[0].1.kind,
            equals: keys.clone(),
            keys,
            synthetic_keys: Vec::new(),
            filters: Vec::new(),
            partitioning: partitioning(0),
        };
        for (index, join) in (1..).zip(&query.joins) {
            joins
                .add(relations, index, join, partitioning(index))
                .map_err(|error| error.at(join.span))?;
        }

        let Some(link) = joins.links.last() else {
            return Ok(joins);
        };
        let mut names = relations.name_generator();
        for (position, columns) in joins
            .keys
            .iter_mut()
            .enumerate()
            .filter(|(_, columns)| columns.is_empty())
        {
            let name = names.numbered("ROWKEY");
            let ty = type_of(&relations.scope, &link.sides[0].0[position])?;
            relations.scope.push(Column::new(None, &name, ty.clone()));
            columns.push(Expr::column(None, &name));
            joins.synthetic_keys.push((position, name, ty));
        }
        Ok(joins)
    }

    /// Tells whether `keys` is a single expression by which the joined rows are already keyed.
    pub(super) fn is_keyed_by(&self, keys: &[Expr]) -> bool {
        keys.len() == 1 && self.has_key(keys)
    }

    /// Returns whether the rows joined so far are already keyed by these expressions.
    fn has_key(&self, keys: &[Expr]) -> bool {
        keys.len() == self.equals.len()
            && keys
                .iter()
                .zip(&self.equals)
                .all(|(key, all)| all.contains(key))
    }

    /// Plans the query's next join, with the stream or table at `index`: its strategy, its keys and
    /// the sides to repartition. `own` is how that stream or table is partitioned now.
    fn add(
        &mut self,
        relations: &Relations,
        index: usize,
        join: &Join,
        own: Partitioning,
    ) -> Result<()> {
        let Condition {
            keys: [left, right],
            rest,
        } = Condition::new(relations, index, &join.on)?;
        if left.len() > 1 && relations.sources().any(|source| source.window.is_some()) {
            return Err(Error::invalid(
                "Windowed sources are joined on a key of one column.",
            ));
        }

        let is_keyed = [self.has_key(&left), relations.keys_of(index) == right];
        let strategy = self.strategy(join, &relations.all[index].1, is_keyed)?;
        let condition = self.assign_residual_conditions(join.kind, strategy, rest)?;
        let partitionings = [self.partitioning, own];

        // The side that stays in place is a table if it can be: its repartition takes a store more.
        let candidates: &[usize] = match strategy {
            Strategy::Streams(_) | Strategy::Tables => &[0, 1],
            Strategy::StreamTable => &[1, 0],
            Strategy::ForeignKey => &[1],
        };
        let mut known = candidates
            .iter()
            .filter(|side| is_keyed[**side])
            .map(|side| partitionings[*side]);
        let partitioning = known
            .find(|partitioning| *partitioning != Partitioning::Unknown)
            .unwrap_or(Partitioning::Internal);
        let is_moved = [0, 1].map(|side| {
            candidates.contains(&side)
                && !(is_keyed[side]
                    && partitionings[side].is_copartitioned_with(partitioning, relations))
        });

        check_windows(
            &relations.all[0].1,
            &relations.all[index].1,
            is_keyed,
            is_moved,
        )?;
        if !matches!(strategy, Strategy::ForeignKey) {
            self.update_key_expressions(join.kind, is_keyed[0], [&left, &right]);
            self.partitioning = partitioning;
        }

        let sides = [
            (left, is_keyed[0], is_moved[0]),
            (right, is_keyed[1], is_moved[1]),
        ];
        self.links.push(PlannedJoin {
            kind: join.kind,
            strategy,
            sides,
            condition,
            partitioning,
        });
        Ok(())
    }

    /// Decides where a join's non-key conditions are applied. An inner join adds them to the
    /// `WHERE` filters. A left join with a table returns them, to be checked in the join itself;
    /// other outer joins refuse them.
    fn assign_residual_conditions(
        &mut self,
        kind: JoinKind,
        strategy: Strategy,
        rest: Vec<Expr>,
    ) -> Result<Option<Expr>> {
        match kind {
            JoinKind::Inner => self.filters.extend(rest),
            JoinKind::Left if rest.is_empty() || !matches!(strategy, Strategy::Streams(_)) => {
                return Ok(conjunction(rest));
            }
            _ => {
                if let Some(first) = rest.first().or(self.filters.first()) {
                    let message = format!(
                        "In a query that keeps running, this outer join takes only equalities of keys, in its \
                         ON and in those before it. {first} is none."
                    );
                    return Err(Error::invalid(message));
                }
            }
        }
        Ok(None)
    }

    /// Chooses a stream-stream, stream-table, table-table or foreign-key join, and rejects
    /// unsupported combinations. The two flags tell whether each side is joined on its own key.
    fn strategy(
        &self,
        join: &Join,
        right: &Source,
        [is_left_keyed, is_right_keyed]: [bool; 2],
    ) -> Result<Strategy> {
        use SourceKind::{Stream, Table};
        let keeps_right = matches!(join.kind, JoinKind::Right | JoinKind::Full);
        let message = match (self.kind, right.kind, join.within) {
            (Stream, Stream, Some(within)) => return Ok(Strategy::Streams(within)),
            (Stream, Stream, None) => {
                "A join of two streams needs WITHIN, as in JOIN b WITHIN 1 HOUR ON …."
            }
            (Table, Stream, _) => "A table cannot be joined with a stream. Put the stream first.",
            (_, Table, Some(_)) => {
                "A join with a table has no WITHIN: a table has one row for each key."
            }
            (_, Table, None) if !is_right_keyed => {
                "A table is joined on its primary key, with all of its columns."
            }
            (Stream, Table, None) if keeps_right => {
                "A stream is joined with a table by JOIN or LEFT JOIN."
            }
            (Stream, Table, None) => return Ok(Strategy::StreamTable),
            (Table, Table, None) if is_left_keyed => return Ok(Strategy::Tables),
            (Table, Table, None) if keeps_right => {
                "Tables are joined on a foreign key by JOIN or LEFT JOIN."
            }
            (Table, Table, None) if self.links.is_empty() => return Ok(Strategy::ForeignKey),
            (Table, Table, None) => {
                "Only the first join of tables may be on a foreign key. Make it a table of its own."
            }
        };
        Err(Error::invalid(message))
    }

    /// Updates which expressions are known to equal the record key after a join, such as `a.id` and
    /// `b.id` after `ON a.id = b.id`. `sides` holds both inputs' join keys, and `keeps_key` says
    /// that the previous key is unchanged. After a full join no expression qualifies, since either
    /// side may be null.
    fn update_key_expressions(&mut self, kind: JoinKind, keeps_key: bool, sides: [&[Expr]; 2]) {
        if !keeps_key || kind == JoinKind::Full {
            self.equals = vec![Vec::new(); sides[0].len()];
        }

        if kind != JoinKind::Full {
            for side in sides.into_iter() {
                for (equals, part) in self
                    .equals
                    .iter_mut()
                    .zip(side)
                    .filter(|(all, part)| !all.contains(part))
                {
                    equals.push(part.clone());
                }
            }
        }

        let is_column = |expr: &&Expr| matches!(expr.kind, ExprKind::Column { .. });
        self.keys = self
            .equals
            .iter()
            .map(|all| all.iter().filter(is_column).cloned().collect())
            .collect();
    }

    /// Returns the expressions that the joins must evaluate: their conditions and their join keys.
    /// A join key is left out if it is already its input's record key.
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Expr> {
        let sides = self.links.iter().flat_map(|link| &link.sides);
        let keys = sides
            .filter(|(_, is_keyed, _)| !is_keyed)
            .flat_map(|(key, ..)| key);
        keys.chain(self.links.iter().flat_map(|link| &link.condition))
    }

    /// Compiles the keys and conditions of each join, and returns the join steps with the scope of
    /// the joined rows.
    pub(super) fn compile(
        &self,
        relations: &Relations,
        inputs: &[Input],
    ) -> Result<(Vec<JoinStep>, Scope)> {
        let mut steps = Vec::new();
        let mut scope = relations.scope.without_columns();
        relations.add_columns_to_scope(&mut scope, 0, &inputs[0]);
        for (index, link) in (1..).zip(&self.links) {
            let mut own = relations.scope.without_columns();
            relations.add_columns_to_scope(&mut own, index, &inputs[index]);
            let side = |scope: &Scope,
                        (key, is_keyed, is_repartitioned): &(Vec<Expr>, bool, bool)|
             -> Result<Side> {
                let key = (!is_keyed)
                    .then(|| {
                        key.iter()
                            .map(|expression| scope.compile(expression))
                            .collect()
                    })
                    .transpose()?;
                Ok(Side {
                    width: scope.columns().len(),
                    key,
                    is_repartitioned: *is_repartitioned,
                })
            };

            let router = match link.partitioning {
                Partitioning::Source(index, _) => {
                    Some(PayloadWriter::new(&inputs[index].source, true)?)
                }
                _ => None,
            };
            let left = side(&scope, &link.sides[0])?;
            let right = side(&own, &link.sides[1])?;
            relations.add_columns_to_scope(&mut scope, index, &inputs[index]);

            let condition = link
                .condition
                .as_ref()
                .map(|condition| scope.compile_condition(condition, "ON"))
                .transpose()?;
            let kind = link.kind;
            let strategy = link.strategy;
            let key_width = link.sides[0].0.len();
            steps.push(JoinStep {
                kind,
                strategy,
                left,
                right,
                key_width,
                condition,
                router,
            });
        }

        for (_, name, ty) in &self.synthetic_keys {
            scope.push(Column::new(None, name, ty.clone()));
        }
        Ok((steps, scope))
    }

    /// Describes each join in one line of the query plan: its kind, strategy and keys, and which
    /// sides are repartitioned.
    pub(super) fn describe(&self) -> impl Iterator<Item = String> {
        self.links.iter().map(
            |PlannedJoin {
                 kind,
                 strategy,
                 sides,
                 condition,
                 ..
             }| {
                let [left, right] = sides.each_ref().map(|(key, _, is_moved)| {
                    format!(
                        "{}{}",
                        comma_separated(key),
                        if *is_moved { " (repartitioned)" } else { "" }
                    )
                });
                let how = match strategy {
                    Strategy::Streams(windows) => {
                        format!(
                            "STREAMS WITHIN ({} MS, {} MS)",
                            windows.before_ms, windows.after_ms
                        )
                    }
                    Strategy::StreamTable => "STREAM WITH TABLE".to_owned(),
                    Strategy::Tables => "TABLES".to_owned(),
                    Strategy::ForeignKey => "TABLES BY FOREIGN KEY".to_owned(),
                };

                let rest = condition
                    .as_ref()
                    .map(|condition| format!(" AND {condition}"))
                    .unwrap_or_default();
                format!(
                    "{} JOIN {how} ON {left} = {right}{rest}",
                    format!("{kind:?}").to_uppercase()
                )
            },
        )
    }
}

impl Partitioning {
    /// Determines whether a join can rely on the existing partitioning of its input `index`. With
    /// several partitions it cannot by default, since librdkafka and the Java producer hash keys
    /// differently. The exceptions are topics that a query writes, and windowed topics, which
    /// cannot always be repartitioned.
    fn of(relations: &Relations, index: usize, partitions: &[i32], settings: &Settings) -> Self {
        let source = &relations.all[index].1;
        let count = partitions.get(index).copied().unwrap_or(1);
        let is_placed = count == 1
            || source.is_derived
            || source.window.is_some()
            || settings.is_copartitioned();

        // One partition would take the parallelism from the other sides.
        let is_narrow = count == 1 && partitions.iter().any(|other_count| *other_count > 1);
        match source.key_format.format {
            _ if !is_placed || is_narrow || source.keys().count() > 1 => Self::Unknown,
            Format::Kafka | Format::Json | Format::Delimited => Self::Source(index, count),
            _ => Self::Unknown,
        }
    }

    /// Returns whether two sides are co-partitioned. Sources need the same partition count and key
    /// format.
    fn is_copartitioned_with(self, other: Self, relations: &Relations) -> bool {
        match (self, other) {
            (Self::Source(a, count), Self::Source(b, other)) => {
                count == other && relations.all[a].1.key_format == relations.all[b].1.key_format
            }
            _ => self == other,
        }
    }
}

/// Checks that both sides of a join have compatible windows. A window is part of the key, so
/// windowed sides must be joined on their keys. The arrays say, for left and right, whether the
/// side is joined on its key (`is_keyed`) and whether it is repartitioned (`is_moved`).
fn check_windows(
    left: &Source,
    right: &Source,
    is_keyed: [bool; 2],
    is_moved: [bool; 2],
) -> Result<()> {
    let describe = |source: &Source| {
        let size = source
            .window
            .and_then(SourceWindow::size_ms)
            .map(|ms| format!(" of {ms} ms"));
        format!(
            "{} has {} windows{}",
            quoted(&source.name),
            source.window.map_or("no", SourceWindow::name),
            size.unwrap_or_default()
        )
    };

    let is_alike = left.key_format.format == right.key_format.format;
    let has_table = [left.kind, right.kind].contains(&SourceKind::Table);
    let message = match (left.window, right.window) {
        (None, None) => return Ok(()),
        // Keys hold only their windows' starts, so they join on those after a repartition.
        (Some(a), Some(b))
            if a.size_ms().and(b.size_ms()).is_some()
                && is_keyed == is_moved
                && is_moved == [true; 2]
                && !has_table =>
        {
            return Ok(());
        }
        (a, b) if a != b => format!(
            "The sides of a join need the same windows, but {} and {}.",
            describe(left),
            describe(right)
        ),
        _ if is_keyed == [true; 2] && is_alike && (is_moved == [false; 2] || !has_table) => {
            return Ok(());
        }
        _ => {
            "Windowed sources cannot be repartitioned. Join them on their keys, in one key format \
             and with equally many partitions."
                .to_owned()
        }
    };
    Err(Error::invalid(message))
}
