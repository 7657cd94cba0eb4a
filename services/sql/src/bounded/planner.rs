//! From a query to its plan, block by block. There is no search for the cheapest plan.

mod demands;
mod from;
mod joins;
mod names;
mod ranges;
mod selection;
mod windows;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::demands::{Demand, Demands};
use self::names::{EnclosingQuery, Namespace};
use super::lowering::Lowering;
use super::memory::Memory;
use super::operator::join::{MaterializedScan, SharedTable};
use super::operator::ranges::Bounds;
use super::operator::sets::{Distinct, IntersectOrExcept, UnionAll};
use super::operator::{Filter, Project, Stage, Tree, Values};
use super::reader::Reader;
use super::subquery::Subquery;
use super::{Input, Options, Plan, Report, Scan};
use crate::expression::{Column, Expression, Rules, Scope, standard_type, widen_for_times};
use crate::syntax::select::{Block, SetOperator};
use crate::syntax::{Dialect, Expr, Select};
use crate::view::Query;
use crate::{Error, Label, Result, Type, Value, select};

/// The maximum number of planning passes. Each after the first pushes demands one level deeper.
const PASSES_MAX: usize = 6;

/// The state of one pass of turning a bounded `SELECT` into an executable plan.
struct Planner<'a> {
    select: &'a Select,
    inputs: &'a [Input],
    /// The demands that the previous pass found. `found_demands` collects those of this pass.
    demands: &'a Demands,
    found_demands: Demands,
    /// The columns among `ROWVAL`, `ROWBYTES` and `ROWHEADERS` that the query names.
    raw_columns: Vec<&'static str>,
    now_ms: i64,
    /// The base scope, which has the rules and the subqueries but no columns.
    scope: Scope,
    memory: Arc<Memory>,
    readers: Vec<Reader>,
    stages: VecDeque<Stage>,
    /// The scans that feed `stages`.
    scans: Vec<Scan>,
    /// The queries of `WITH`.
    named: Vec<Option<PlannedBlock>>,
    /// The queries around the block that is being planned, the outermost first.
    enclosing: Vec<EnclosingQuery>,
    /// The type and implied time type of each value that a subquery reads from an enclosing query.
    slots: Vec<(Type, Option<Type>)>,
    /// The slots that the blocks being planned have read, and do not fill themselves.
    read_slots: Vec<usize>,
    /// The subqueries of expressions, by their ids.
    subqueries: Vec<Arc<Subquery>>,
    copied_nodes: usize,
}

/// A tree of operators, with the input scans that feed it, in the order in which they must be read.
#[derive(Clone)]
pub(super) struct Pipeline {
    pub tree: Tree,
    scans: Vec<Scan>,
}

/// The plan of one query block, such as a `SELECT` or a subquery: its operators and result columns.
/// A correlated subquery's plan scans no input itself, so it can be run repeatedly.
#[derive(Clone)]
pub(super) struct PlannedBlock {
    pub flow: Pipeline,
    names: Vec<String>,
    /// The type of each column, or `None` for a bare NULL.
    pub types: Vec<Option<Type>>,
    pub(crate) untyped: UntypedColumns,
    /// The implied time type of each column: see `expression/times.rs`.
    pub times: Vec<Option<Type>>,
    keys: Vec<bool>,
    /// The estimated number of rows.
    rows: u64,
}

/// A query block's result expressions that have no type yet, such as a bare NULL or a parameter,
/// each with its column index.
#[derive(Clone, Debug, Default)]
pub(super) struct UntypedColumns(Vec<(usize, Expression)>);

/// Plans a one-off query, which ends once its inputs are read. `inputs` must have one entry for
/// each table or stream that `select` reads. Fails otherwise, or if the query has a streaming
/// `EMIT` clause.
pub(super) fn plan(select: &Select, inputs: Vec<Input>, options: Options) -> Result<Plan> {
    let finish = |planner: Planner<'_>, result| planner.finish(result, options.seed);
    plan_with(select, &inputs, options, Rules::default(), finish)
}

/// Plans a query whose result is kept up to date. `inputs` has one entry for each relation.
pub(crate) fn plan_view(select: &Select, inputs: &[Input]) -> Result<Query> {
    let options = Options {
        memory_bytes_max: usize::MAX,
        now_ms: 0,
        seed: 0,
    };
    let rules = Rules {
        is_maintained: true,
        retracts: true,
        ..Rules::default()
    };
    plan_with(select, inputs, options, rules, |planner, result| {
        let stages = Vec::from_iter(&planner.stages);
        let mut lowering = Lowering::new(&planner.readers, stages, &planner.subqueries);
        let rows = result.flow.tree.lower(&mut lowering)?;

        let mut context = planner.scope.context(0, 0);
        context.outer = vec![Value::Null; planner.slots.len()];
        let types = result.types.into_iter();
        let types = types.map(|ty| ty.unwrap_or(Type::String));
        Ok(Query {
            graph: lowering.graph,
            rows,
            columns: result.names.into_iter().zip(types).collect(),
            context,
            reads_objects: planner.scope.whole_objects.load(Ordering::Relaxed) > 0,
        })
    })
}

/// Plans a statement until its demands are settled, and lets `finish` take the last pass.
fn plan_with<T>(
    select: &Select,
    inputs: &[Input],
    options: Options,
    rules: Rules,
    finish: impl FnOnce(Planner<'_>, PlannedBlock) -> Result<T>,
) -> Result<T> {
    if select.queries().any(|query| query.emit.is_some()) || inputs.len() != select.inputs.len() {
        return Err(Error::invalid(
            "A bounded query has no EMIT, and one input for each relation.",
        ));
    }

    let mut demands = Demands::new();
    let mut passes = 1;
    loop {
        let mut planner = Planner::new(select, inputs, &demands, options, rules);
        let result = planner.statement()?;
        if planner.found_demands == demands || passes == PASSES_MAX {
            return finish(planner, result);
        }
        demands = planner.found_demands;
        passes += 1;
    }
}

impl<'a> Planner<'a> {
    /// Creates a planner for `select`. `demands` holds the columns and conditions that are pushed
    /// down to each of its query blocks.
    fn new(
        select: &'a Select,
        inputs: &'a [Input],
        demands: &'a Demands,
        options: Options,
        rules: Rules,
    ) -> Self {
        let (found_demands, stages, scans, named, enclosing, slots, read_slots) =
            Default::default();
        let mut scope = Scope::default();
        scope.rules = Rules {
            is_postgres: select.dialect == Dialect::Postgres,
            ..rules
        };
        scope.zone = select.zone.clone();
        scope.parameters = select.parameters.clone();
        Planner {
            select,
            readers: inputs.iter().map(|_| Reader::default()).collect(),
            inputs,
            demands,
            found_demands,
            raw_columns: ["ROWVAL", "ROWBYTES", "ROWHEADERS"]
                .into_iter()
                .filter(|name| select.names(name))
                .collect(),
            now_ms: options.now_ms,
            scope,
            memory: Memory::new(options.memory_bytes_max),
            stages,
            scans,
            named,
            enclosing,
            slots,
            read_slots,
            subqueries: Vec::new(),
            copied_nodes: 0,
        }
    }

    /// Plans a whole `SELECT` statement: its `WITH` queries first, skipping unused ones, and then
    /// the main query.
    fn statement(&mut self) -> Result<PlannedBlock> {
        for query in &self.select.named {
            let mut planned = (query.uses > 0)
                .then(|| self.plan_block(query.block))
                .transpose()?;
            // Each use has to see the same rows.
            if query.uses > 1
                && let Some(planned) = &mut planned
            {
                self.materialize(planned, "a query of WITH that is used twice");
            }
            self.named.push(planned);
        }
        self.plan_block(self.select.blocks.len() - 1)
    }

    /// Returns whether the query is planned by PostgreSQL's rules.
    fn is_postgres(&self) -> bool {
        self.scope.rules.is_postgres
    }

    /// Assembles the executable plan, and settles the names and types of its result columns.
    fn finish(self, mut result: PlannedBlock, seed: u64) -> Result<Plan> {
        let is_postgres = self.is_postgres();
        let shown = |ty: &Type| match ty {
            _ if ty.label().is_some_and(Label::is_oid) => Type::String,
            _ if is_postgres => ty.clone(),
            _ => ty.to_ksql_type(),
        };
        let types: Vec<_> = result
            .types
            .iter()
            .map(|ty| ty.as_ref().map(shown))
            .collect();
        result.convert(&types)?;

        // A name that is repeated gets a number, since a row may become a JSON object.
        let mut free = select::Names::new(result.names.iter().map(String::as_str));
        let mut seen = std::collections::BTreeSet::new();
        let columns =
            result
                .names
                .iter()
                .zip(types)
                .map(|(name, ty)| match ty.unwrap_or(Type::String) {
                    ty if is_postgres => (name.clone(), ty),
                    ty => (
                        if seen.insert(name) {
                            name.clone()
                        } else {
                            free.numbered(name)
                        },
                        ty.with_precisions(),
                    ),
                });

        let mut context = self.scope.context(self.now_ms, seed);
        context.outer = vec![Value::Null; self.slots.len()];
        context.cancellation = Some(Arc::clone(&self.memory.is_cancelled));
        Ok(Plan {
            columns: columns.collect(),
            keys: result.keys,
            scans: [self.scans, result.flow.scans].concat(),
            readers: self.readers,
            stages: self.stages,
            root: result.flow.tree,
            scanning: 0,
            wanted: None,
            has_ended: matches!(self.select.blocks.last(), Some(Block::Select(query, _)) if query.limit() == Ok(Some(0))),
            ready: VecDeque::new(),
            ready_account: self.memory.new_reservation("the rows of its result"),
            context,
            memory: self.memory,
            report: Report::default(),
        })
    }

    /// Plans the `SELECT`, `VALUES` or set operation with index `block`. It applies the column
    /// pruning and filter pushdown that the previous planning pass worked out.
    fn plan_block(&mut self, block: usize) -> Result<PlannedBlock> {
        self.block_for(block, self.demands.get(&block).cloned().unwrap_or_default())
    }

    /// Plans the `SELECT`, `VALUES` or set operation with index `block`. `demand` has the columns
    /// that the enclosing query needs from it, and the conditions to push down into it.
    fn block_for(&mut self, mut block: usize, mut demand: Demand) -> Result<PlannedBlock> {
        let start = self.read_slots.len();
        let mut operations = Vec::new();
        let mut planned = loop {
            match &self.select.blocks[block] {
                Block::Select(query, clauses) => {
                    break self.plan_select(query, clauses, &demand)?;
                }
                Block::Values(rows) => break self.values(rows)?,
                &Block::Set {
                    operator,
                    is_all,
                    sides,
                    span,
                } => {
                    // All other operations compare whole rows.
                    demand
                        .columns
                        .take_if(|_| operator != SetOperator::Union || !is_all);
                    operations.push((operator, is_all, sides[1], span, demand.clone()));
                    block = sides[0];
                }
            }
        };

        for (operator, is_all, right, span, demand) in operations.into_iter().rev() {
            let mut sides = [planned, self.block_for(right, demand)?];
            if self.read_slots.len() > start {
                sides
                    .iter_mut()
                    .filter(|side| !side.flow.scans.is_empty())
                    .for_each(|side| self.materialize(side, "the rows of a subquery"));
            }
            planned = self
                .set_operation(operator, is_all, sides)
                .map_err(|error| error.at(span))?;
        }
        Ok(planned)
    }

    /// Plans a `VALUES` list, converting each column to its common type.
    fn values(&mut self, rows: &[Vec<Expr>]) -> Result<PlannedBlock> {
        let space = Namespace::new(&self.scope).into();
        let mut types = vec![None; rows[0].len()];
        let mut bound = Vec::new();
        select::check_column_limit(types.len(), "columns")?;
        for row in rows {
            let row = self.bind_all(row, &space, &[])?;
            let own: Vec<_> = compile_all(&self.scope, &row)?
                .iter()
                .map(|expression| expression.ty().cloned())
                .collect();
            types = self
                .common_types(&types, &own)
                .map_err(|error| error.at(row[0].span))?;
            bound.push(row);
        }

        let compiled = |row: &Vec<Expr>| {
            let each = |(value, ty): (&Expr, &Option<Type>)| match ty {
                Some(ty) => self.scope.compile_as(value, ty),
                None => self.scope.compile(value),
            };
            row.iter().zip(&types).map(each).collect()
        };
        let compiled: VecDeque<Vec<_>> = bound.iter().map(compiled).collect::<Result<_>>()?;
        let untyped = UntypedColumns(
            compiled
                .iter()
                .flat_map(|row| UntypedColumns::of(row).0)
                .collect(),
        );

        let flow = Pipeline::new(Box::new(Values(compiled)));
        let names = (1..=types.len())
            .map(|number| self.in_dialect_case(&format!("COLUMN{number}")))
            .collect();
        Ok(PlannedBlock {
            flow,
            names,
            untyped,
            times: vec![None; types.len()],
            types,
            keys: Vec::new(),
            rows: rows.len() as u64,
        })
    }

    /// Plans `UNION`, `INTERSECT` or `EXCEPT` over two planned sides.
    fn set_operation(
        &self,
        operator: SetOperator,
        is_all: bool,
        [mut left, mut right]: [PlannedBlock; 2],
    ) -> Result<PlannedBlock> {
        let types = self.common_types(&left.types, &right.types)?;
        let widened = |(at, ty): (usize, Option<Type>)| {
            Some(widen_for_times(
                ty?,
                [left.times[at].as_ref(), right.times[at].as_ref()],
            ))
        };
        let types: Vec<_> = types.into_iter().enumerate().map(widened).collect();
        let common_times = |at: usize| match (&left.types[at], &right.types[at]) {
            (None, _) => right.times[at].clone(),
            (_, None) => left.times[at].clone(),
            (own, other) if own == other && left.times[at] == right.times[at] => {
                left.times[at].clone()
            }
            _ => None,
        };
        let times = (0..types.len()).map(common_times).collect();
        left.convert(&types).and_then(|()| right.convert(&types))?;

        let distinct = |tree| {
            if is_all {
                tree
            } else {
                self.distinct(tree, (0..types.len()).collect())
            }
        };
        let first = left.flow;
        let second = right.flow;
        let flow = if operator == SetOperator::Union {
            Pipeline {
                tree: distinct(Box::new(UnionAll([first.tree, second.tree].into()))),
                scans: [first.scans, second.scans].concat(),
            }
        } else {
            let keeps_paired = operator == SetOperator::Intersect;
            let account = self.memory.new_reservation("INTERSECT or EXCEPT");
            let pairing = IntersectOrExcept {
                left: distinct(first.tree),
                right: Some(second.tree),
                keeps_paired,
                counts: Default::default(),
                account,
            };
            Pipeline {
                tree: Box::new(pairing),
                scans: [second.scans, first.scans].concat(),
            }
        };

        Ok(PlannedBlock {
            flow,
            types,
            untyped: UntypedColumns([left.untyped.0, right.untyped.0].concat()),
            times,
            keys: Vec::new(),
            rows: left.rows.saturating_add(right.rows),
            names: left.names,
        })
    }

    /// Returns the common type of each pair of columns in two rows. Fails if the rows differ in
    /// width, or if a pair has no common type.
    fn common_types(
        &self,
        left: &[Option<Type>],
        right: &[Option<Type>],
    ) -> Result<Vec<Option<Type>>> {
        if left.len() != right.len() {
            return Err(Error::invalid(format!(
                "Rows of {} and of {} columns cannot be combined.",
                left.len(),
                right.len()
            )));
        }

        let common =
            |(left, right): (&Option<Type>, &Option<Type>)| match left.as_ref().zip(right.as_ref())
            {
                None => Ok(left.clone().or(right.clone())),
                Some((left, right)) => match standard_type(left, right) {
                    Some(Type::Decimal { .. }) if self.is_postgres() => Ok(Some(Type::NUMERIC)),
                    None => Err(Error::invalid(format!(
                        "{left:#} and {right:#} have no common type. Cast one of them."
                    ))),
                    common => Ok(common),
                },
            };
        left.iter().zip(right).map(common).collect()
    }

    /// Adds an operator that keeps one row for each distinct value of `columns`.
    fn distinct(&self, input: Tree, columns: Vec<usize>) -> Tree {
        Box::new(Distinct {
            input,
            columns,
            seen: Default::default(),
            account: self.memory.new_reservation("DISTINCT"),
        })
    }

    /// Adds a query stage that loads the rows of `flow` into a hash table by `keys`, and returns
    /// that table. Only the columns in `kept` are stored. Stages run in the order of their
    /// addition. `holder` names the stage in memory limit errors.
    fn add_stage(
        &mut self,
        flow: Pipeline,
        keys: Vec<Expression>,
        range: Option<Bounds>,
        kept: Vec<usize>,
        holder: &'static str,
    ) -> SharedTable {
        let mut stage = Stage::new(flow.tree, keys, kept, self.memory.new_reservation(holder));
        stage.range = range;
        let table = Arc::clone(&stage.result);
        self.scans.extend(flow.scans);
        self.stages.push_back(stage);
        table
    }

    /// Changes a query block's plan to store its result rows, so that they can be read any number
    /// of times. `holder` labels the stored rows in `EXPLAIN` and in memory accounting.
    fn materialize(&mut self, planned: &mut PlannedBlock, holder: &'static str) {
        let table = self.add_stage(
            planned.flow.clone(),
            Vec::new(),
            None,
            (0..planned.types.len()).collect(),
            holder,
        );
        planned.flow = Pipeline::new(Box::new(MaterializedScan(table, 0)));
    }

    /// Puts a built-in SQL identifier in the dialect's letter case: lower case for PostgreSQL, and
    /// unchanged for ksqlDB.
    fn in_dialect_case(&self, name: &str) -> String {
        if self.is_postgres() {
            name.to_lowercase()
        } else {
            name.to_owned()
        }
    }

    /// Evaluates a constant, such as that of `LIMIT`, `OFFSET` or a frame bound.
    fn constant(&self, expr: &Expr) -> Result<Value> {
        if expr.walk().any(Expr::is_extension) {
            return Err(Error::not_built("A subquery as a count").at(expr.span));
        }
        let mut context = self.scope.context(self.now_ms, 0);
        context.is_postgres = true;
        let value = self.scope.compile(expr)?.evaluate(&[], &mut context);
        context.fatal.map_or(Ok(value), Err)
    }

    /// Evaluates a constant row count, such as that of `LIMIT`. Returns `None` if it is absent or
    /// null.
    fn constant_row_count(&self, expr: Option<&Expr>) -> Result<Option<u64>> {
        let Some(expr) = expr else { return Ok(None) };
        let count = self
            .constant(&expr.clone().cast(Type::BigInt))?
            .as_i64()
            .map(u64::try_from)
            .transpose();
        count.map_err(|_| {
            Error::invalid("A count of rows is a whole number, 0 or more.").at(expr.span)
        })
    }
}

impl Pipeline {
    /// Creates a pipeline from an operator tree, with no input scans yet.
    fn new(tree: Tree) -> Self {
        Self {
            tree,
            scans: Vec::new(),
        }
    }
}

impl PlannedBlock {
    /// Adds a projection that converts the columns to `types`, if any differs.
    fn convert(&mut self, types: &[Option<Type>]) -> Result<()> {
        self.untyped.expect(types);
        if self
            .types
            .iter()
            .zip(types)
            .any(|(own, wanted)| own.is_some() && own != wanted)
        {
            self.flow.tree =
                Project::tree(self.flow.tree.clone(), conversions(&self.types, types)?);
        }
        Ok(())
    }
}

impl UntypedColumns {
    /// Collects the output columns whose SQL type is not determined yet, such as a bare `NULL`,
    /// with their positions.
    fn of(columns: &[Expression]) -> Self {
        Self(
            columns
                .iter()
                .cloned()
                .enumerate()
                .filter(|(_, value)| value.ty().is_none())
                .collect(),
        )
    }

    /// Gives each untyped parameter in a select list, as in `SELECT $1`, the type that `types`
    /// expects for its result column, if any.
    pub(super) fn expect(&self, types: &[Option<Type>]) {
        for (column, value) in &self.0 {
            types[*column].iter().for_each(|ty| value.expect(ty));
        }
    }
}

/// Creates a name-resolution scope with no columns. Its expressions follow standard SQL's
/// semantics, and PostgreSQL's too if that is the `dialect`.
pub(super) fn empty_scope(dialect: Dialect) -> Scope {
    let mut scope = Scope::default();
    scope.rules.is_postgres = dialect == Dialect::Postgres;
    scope
}

/// Compiles the expressions that cast a row's columns from the types `from` to the types `to`.
pub(crate) fn conversions(from: &[Option<Type>], to: &[Option<Type>]) -> Result<Vec<Expression>> {
    let mut scope = empty_scope(Dialect::Ksql);
    let convert = |(from, to): (&Option<Type>, &Option<Type>)| {
        let name = format!("COLUMN{}", scope.columns().len() + 1);
        let to = to.clone().unwrap_or(Type::String);
        scope.push(Column::new(
            None,
            &name,
            from.clone().unwrap_or_else(|| to.clone()),
        ));
        scope.compile(&Expr::column(None, &name).cast(to))
    };
    from.iter().zip(to).map(convert).collect()
}

/// Compiles each parsed SQL expression for evaluation, resolving its column names in `scope`.
fn compile_all<'a>(
    scope: &Scope,
    exprs: impl IntoIterator<Item = &'a Expr>,
) -> Result<Vec<Expression>> {
    exprs.into_iter().map(|expr| scope.compile(expr)).collect()
}

/// Compiles the expressions as boolean conditions of the named clause.
fn conditions<'a>(
    scope: &Scope,
    exprs: impl IntoIterator<Item = &'a Expr>,
    clause: &str,
) -> Result<Vec<Expression>> {
    exprs
        .into_iter()
        .map(|expr| scope.compile_condition(expr, clause))
        .collect()
}

/// Returns the positions of the columns that the expressions read.
fn columns_of<'a>(
    expressions: impl IntoIterator<Item = &'a Expression>,
) -> impl Iterator<Item = usize> {
    expressions
        .into_iter()
        .flat_map(Expression::columns)
        .copied()
}

/// Adds a filter on top of `input`, unless there are no conditions.
fn filtered(input: Tree, conditions: Vec<Expression>) -> Tree {
    if conditions.is_empty() {
        input
    } else {
        Box::new(Filter(input, conditions.into()))
    }
}
