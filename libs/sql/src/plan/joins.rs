//! The joins of a query, from left to right: their kinds, their keys, and the sides that have to
//! be repartitioned.

use super::relations::Relations;
use super::{Input, type_of};
use crate::catalog::{Source, SourceWindow};
use crate::expression::{Column, Expression, Scope};
use crate::format::{Format, PartWriter, check_key_type};
use crate::syntax::{Comparison, Expr, ExprKind, Join, JoinKind, Query, SourceKind, Within, quoted};
use crate::{Error, Result, Type};

/// The join of all earlier inputs with the next one.
pub(crate) struct JoinStep {
    pub kind: JoinKind,
    pub strategy: Strategy,
    pub left: Side,
    pub right: Side,
    /// Gives the bytes by which keys are partitioned, if a side stays in its source's partitions.
    pub router: Option<PartWriter>,
}

#[derive(Clone, Copy)]
pub(crate) enum Strategy {
    Streams(Within),
    StreamTable,
    Tables,
    ForeignKey,
}

pub(crate) struct Side {
    /// The number of columns in its rows.
    pub width: usize,
    /// The key by which it is joined, unless it has that one already.
    pub key: Option<Expression>,
    pub is_repartitioned: bool,
}

/// The joins before their expressions are compiled. Without any, this describes the one source.
pub(super) struct Joins {
    links: Vec<Link>,
    pub kind: SourceKind,
    /// For each column of the result's key, the columns that hold it too.
    pub keys: Vec<Vec<Expr>>,
    /// The name and type of a key that no column holds.
    pub synthetic_key: Option<(String, Type)>,
    /// The expressions that equal the key so far, if that is one column.
    equals: Vec<Expr>,
    partitioning: Partitioning,
}

struct Link {
    kind: JoinKind,
    strategy: Strategy,
    /// The expression, whether it is the side's key already, and whether the side is repartitioned.
    sides: [(Expr, bool, bool); 2],
    partitioning: Partitioning,
}

/// The bytes whose hash has chosen the partition of a key.
#[derive(Clone, Copy, PartialEq)]
enum Partitioning {
    /// Those of this relation's key format.
    Source(usize),
    /// Those of the stores' format.
    Internal,
    /// They depend on a producer's schema, so equal keys may have different ones.
    Unknown,
}

impl Joins {
    pub(super) fn new(query: &Query, relations: &mut Relations) -> Result<Self> {
        let keys = relations.keys_of(0);
        let mut joins = Self {
            links: Vec::new(),
            kind: relations.all[0].1.kind,
            equals: if keys.len() == 1 { keys.clone() } else { Vec::new() },
            keys: keys.into_iter().map(|key| vec![key]).collect(),
            synthetic_key: None,
            partitioning: Partitioning::of(relations, 0),
        };
        for (index, join) in (1..).zip(&query.joins) {
            joins.add(relations, index, join).map_err(|error| error.at(join.span))?;
        }
        if let Some(link) = joins.links.last().filter(|_| joins.keys[0].is_empty()) {
            let (name, ty) =
                (relations.names().numbered("ROWKEY"), type_of(&relations.scope, &link.sides[0].0)?);
            relations.scope.push(Column::new(None, &name, ty.clone()));
            joins.keys = vec![vec![Expr::column(None, &name)]];
            joins.synthetic_key = Some((name, ty));
        }
        Ok(joins)
    }

    /// Whether rows have this key already.
    pub(super) fn is_keyed_by(&self, keys: &[Expr]) -> bool {
        matches!(keys, [key] if self.equals.contains(key))
    }

    fn add(&mut self, relations: &Relations, index: usize, join: &Join) -> Result<()> {
        let [left, right] = condition(relations, index, &join.on)?;
        let is_keyed = [self.equals.contains(&left), relations.keys_of(index) == [right.clone()]];
        let strategy = self.strategy(join, &relations.all[index].1, is_keyed)?;
        let partitionings = [self.partitioning, Partitioning::of(relations, index)];
        // The side that stays in place is a table if it can be: its repartition takes a store more.
        let candidates: &[usize] = match strategy {
            Strategy::Streams(_) | Strategy::Tables => &[0, 1],
            Strategy::StreamTable => &[1, 0],
            Strategy::ForeignKey => &[1],
        };
        let mut known = candidates.iter().filter(|side| is_keyed[**side]).map(|side| partitionings[*side]);
        let partitioning = known.find(|it| *it != Partitioning::Unknown).unwrap_or(Partitioning::Internal);
        let is_moved = [0, 1].map(|side| {
            candidates.contains(&side)
                && !(is_keyed[side] && partitionings[side].agrees(partitioning, relations))
        });
        check_windows(&relations.all[0].1, &relations.all[index].1, is_keyed, is_moved)?;
        if !matches!(strategy, Strategy::ForeignKey) {
            self.rekey(join.kind, is_keyed[0], [&left, &right]);
            self.partitioning = partitioning;
        }
        let sides = [(left, is_keyed[0], is_moved[0]), (right, is_keyed[1], is_moved[1])];
        self.links.push(Link { kind: join.kind, strategy, sides, partitioning });
        Ok(())
    }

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
            (Stream, Stream, None) => "A join of two streams needs WITHIN, as in JOIN b WITHIN 1 HOUR ON ….",
            (Table, Stream, _) => "A table cannot be joined with a stream. Put the stream first.",
            (_, Table, Some(_)) => "A join with a table has no WITHIN: a table has one row for each key.",
            (_, Table, None) if !is_right_keyed => {
                "A table is joined on its primary key, which has to be one column."
            }
            (Stream, Table, None) if keeps_right => "A stream is joined with a table by JOIN or LEFT JOIN.",
            (Stream, Table, None) => return Ok(Strategy::StreamTable),
            (Table, Table, None) if is_left_keyed => return Ok(Strategy::Tables),
            (Table, Table, None) if keeps_right => "Tables are joined on a foreign key by JOIN or LEFT JOIN.",
            (Table, Table, None) if self.links.is_empty() => return Ok(Strategy::ForeignKey),
            (Table, Table, None) => {
                "Only the first join of tables may be on a foreign key. Make it a table of its own."
            }
        };
        Err(Error::invalid(message))
    }

    /// Either side of a full join may be null, so neither is its key.
    fn rekey(&mut self, kind: JoinKind, keeps_key: bool, sides: [&Expr; 2]) {
        if !keeps_key || kind == JoinKind::Full {
            self.equals.clear();
        }
        for side in sides.into_iter().filter(|_| kind != JoinKind::Full) {
            if !self.equals.contains(side) {
                self.equals.push(side.clone());
            }
        }
        let columns = self.equals.iter().filter(|expr| matches!(expr.kind, ExprKind::Column { .. }));
        self.keys = vec![columns.cloned().collect()];
    }

    /// The expressions that are evaluated for keys.
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Expr> {
        let sides = self.links.iter().flat_map(|link| &link.sides);
        sides.filter(|(_, is_keyed, _)| !is_keyed).map(|(expr, ..)| expr)
    }

    /// The steps, and the scope of the rows that they give.
    pub(super) fn compile(&self, relations: &Relations, inputs: &[Input]) -> Result<(Vec<JoinStep>, Scope)> {
        let (mut steps, mut scope) = (Vec::new(), Scope::default());
        relations.extend(&mut scope, 0, &inputs[0]);
        for (index, link) in (1..).zip(&self.links) {
            let mut own = Scope::default();
            relations.extend(&mut own, index, &inputs[index]);
            let side =
                |scope: &Scope, (expr, is_keyed, is_repartitioned): &(Expr, bool, bool)| -> Result<Side> {
                    let key = (!is_keyed).then(|| scope.compile(expr)).transpose()?;
                    Ok(Side { width: scope.columns().len(), key, is_repartitioned: *is_repartitioned })
                };
            let router = match link.partitioning {
                Partitioning::Source(index) => Some(PartWriter::new(&inputs[index].source, true)?),
                _ => None,
            };
            let (left, right) = (side(&scope, &link.sides[0])?, side(&own, &link.sides[1])?);
            steps.push(JoinStep { kind: link.kind, strategy: link.strategy, left, right, router });
            relations.extend(&mut scope, index, &inputs[index]);
        }
        if let Some((name, ty)) = &self.synthetic_key {
            scope.push(Column::new(None, name, ty.clone()));
        }
        Ok((steps, scope))
    }

    pub(super) fn describe(&self) -> impl Iterator<Item = String> {
        self.links.iter().map(|Link { kind, strategy, sides, .. }| {
            let [left, right] = sides.each_ref().map(|(expr, _, is_moved)| {
                format!("{expr}{}", if *is_moved { " (repartitioned)" } else { "" })
            });
            let how = match strategy {
                Strategy::Streams(it) => format!("STREAMS WITHIN ({} MS, {} MS)", it.before_ms, it.after_ms),
                Strategy::StreamTable => "STREAM WITH TABLE".to_owned(),
                Strategy::Tables => "TABLES".to_owned(),
                Strategy::ForeignKey => "TABLES BY FOREIGN KEY".to_owned(),
            };
            format!("{} JOIN {how} ON {left} = {right}", format!("{kind:?}").to_uppercase())
        })
    }
}

impl Partitioning {
    fn of(relations: &Relations, index: usize) -> Self {
        match relations.all[index].1.key_format.format {
            Format::Kafka | Format::Json | Format::Delimited => Self::Source(index),
            _ => Self::Unknown,
        }
    }

    fn agrees(self, other: Self, relations: &Relations) -> bool {
        match (self, other) {
            (Self::Source(a), Self::Source(b)) => {
                relations.all[a].1.key_format == relations.all[b].1.key_format
            }
            _ => self == other,
        }
    }
}

/// The sides of `ON`: that of an earlier relation, then that of the relation `index`.
fn condition(relations: &Relations, index: usize, on: &Expr) -> Result<[Expr; 2]> {
    let ExprKind::Compare { operator: Comparison::Equal, left, right } = relations.qualify(on)?.kind else {
        let message = "A query that keeps running joins on one equality. Put further conditions in WHERE.";
        return Err(Error::invalid(message).at(on.span));
    };
    let owner = |side: &Expr| {
        let mut owners = relations.columns(side).map(|(owner, _)| owner);
        let only = owners.next().filter(|first| owners.all(|owner| owner == *first));
        only.ok_or_else(|| {
            Error::invalid("Each side of a join's condition uses exactly one source.").at(side.span)
        })
    };
    let sides = match (owner(&left)?, owner(&right)?) {
        (earlier, own) if own == index && earlier < index => [*left, *right],
        (own, earlier) if own == index && earlier < index => [*right, *left],
        _ => {
            let name = quoted(&relations.all[index].0);
            return Err(Error::invalid(format!(
                "This condition has to compare {name} with a source before it."
            ))
            .at(on.span));
        }
    };
    let (left, right) = (type_of(&relations.scope, &sides[0])?, type_of(&relations.scope, &sides[1])?);
    if left != right {
        let message = format!(
            "The sides of a join need one type, but {} is {left} and {} is {right}.",
            sides[0], sides[1]
        );
        return Err(Error::invalid(message).at(on.span));
    }
    check_key_type(&left).map(|()| sides)
}

/// A window is part of its key, so both sides need the same kind, and keys that can stay.
fn check_windows(left: &Source, right: &Source, is_keyed: [bool; 2], is_moved: [bool; 2]) -> Result<()> {
    let describe = |source: &Source| {
        let size = source.window.and_then(SourceWindow::size_ms).map(|ms| format!(" of {ms} ms"));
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
        // Keys have only the starts of their windows, and by these they meet after a repartition.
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
        _ if is_keyed == [true; 2] && is_alike && (is_moved == [false; 2] || !has_table) => return Ok(()),
        _ => {
            "Windowed sources cannot be repartitioned. Join them on their keys, in one key format.".to_owned()
        }
    };
    Err(Error::invalid(message))
}
