//! The functions with `OVER`, and their frames.

use std::collections::BTreeSet;

use super::{Planner, columns_of};
use crate::bounded::key::SortKey;
use crate::bounded::memory::MemoryReservation;
use crate::bounded::operator::top_n::{Rule, TopN};
use crate::bounded::operator::window::{Call, FrameEdge, Function, Window};
use crate::bounded::operator::{Project, Tree};
use crate::expression::{Column, Expression, Node, Operation, Reads, Scope, standard_type};
use crate::functions::Aggregate;
use crate::syntax::{
    Arithmetic, Expr, ExprKind, FilteredCall, FrameBound, Name, Order, Unit, WindowSpec,
};
use crate::values::{self, Interval};
use crate::{Error, Result, Type, select};

/// The name of each function, and the least and the most arguments that it takes.
const FUNCTIONS: &[(&str, Function, usize, usize)] = &[
    ("ROW_NUMBER", Function::RowNumber, 0, 0),
    ("RANK", Function::Rank, 0, 0),
    ("DENSE_RANK", Function::DenseRank, 0, 0),
    ("PERCENT_RANK", Function::PercentRank, 0, 0),
    ("CUME_DIST", Function::CumeDist, 0, 0),
    ("NTILE", Function::Ntile, 1, 1),
    ("LAG", Function::Shift(-1), 1, 3),
    ("LEAD", Function::Shift(1), 1, 3),
    ("FIRST_VALUE", Function::Nth, 1, 1),
    ("NTH_VALUE", Function::Nth, 2, 2),
    ("LAST_VALUE", Function::Last, 1, 1),
];

/// The window function calls of one `SELECT`, with the values that they need from each row.
pub(super) struct Windows {
    /// The scope of the input rows, without the window functions' results.
    scope: Scope,
    /// The values buffered for each row.
    held: Vec<Expression>,
    calls: Vec<Call>,
    kept: Vec<(usize, usize)>,
}

impl Planner<'_> {
    /// Plans the window functions in `outputs`, and adds a column to `scope` for each.
    pub(super) fn windows<'e>(
        &mut self,
        scope: &mut Scope,
        outputs: impl Iterator<Item = &'e Expr>,
        named: &[(Name, WindowSpec)],
    ) -> Result<Option<Windows>> {
        let mut windows = Windows {
            scope: scope.clone(),
            held: Vec::new(),
            calls: Vec::new(),
            kept: Vec::new(),
        };

        for expr in select::find_calls(scope, outputs, Expr::is_window_call)? {
            let ExprKind::Over(call, spec) = expr.kind.clone() else {
                continue;
            };
            let spec = self.inherit_named_windows(*spec, named)?;
            let ty = self
                .add_call(&mut windows, *call, spec)
                .map_err(|error| error.at(expr.span))?;
            let call = windows
                .calls
                .last()
                .filter(|call| call.function.is_value_function());
            let times = call.and_then(|call| windows.held[call.arguments[0]].times());
            scope.push_with_times(Column::new(None, "", ty).computed(expr), times);
        }
        Ok((!windows.calls.is_empty()).then_some(windows))
    }

    /// Completes a window with the clauses of the named windows that it extends.
    fn inherit_named_windows(
        &mut self,
        mut spec: WindowSpec,
        mut named: &[(Name, WindowSpec)],
    ) -> Result<WindowSpec> {
        while let Some(name) = spec.base {
            let unknown = || {
                Error::unknown(
                    "window",
                    &name.text,
                    named.iter().map(|window| &*window.0.text),
                )
                .at(name.span)
            };
            let position = named
                .iter()
                .position(|window| window.0 == name)
                .ok_or_else(unknown)?;

            let base = named[position].1.clone();
            for expr in base.operands() {
                // The copy replaces no node, which `count_copy` assumes.
                self.copied_nodes += 1;
                self.count_copy(expr)?;
            }
            if !spec.partition.is_empty() || (!spec.order.is_empty() && !base.order.is_empty()) {
                return Err(Error::invalid(
                    "A window cannot replace a clause of the one that it names.",
                )
                .at(name.span));
            }

            spec = WindowSpec {
                order: [base.order, spec.order].concat(),
                frame: spec.frame.or(base.frame),
                ..base
            };
            named = &named[..position];
        }
        Ok(spec)
    }

    /// Adds a window function call with its partitioning, order and frame, and returns its result
    /// type.
    fn add_call(
        &self,
        windows: &mut Windows,
        call: FilteredCall,
        spec: WindowSpec,
    ) -> Result<Type> {
        let (function, arguments, ty) = function(&windows.scope, call)?;
        let arguments = arguments
            .into_iter()
            .map(|argument| windows.buffer_expression(argument))
            .collect();
        let (unit, bounds) = spec
            .frame
            .unwrap_or((Unit::Range, [FrameBound::Unbounded, FrameBound::Current]));
        let mut order = spec.order;
        let mut frame = [FrameEdge::Rows(i64::MIN), FrameEdge::Rows(i64::MAX)];
        let mut values = Vec::new();

        for (side, bound) in bounds.into_iter().enumerate() {
            let distance = match bound {
                FrameBound::Unbounded => continue,
                FrameBound::Current => 0,
                FrameBound::Offset(offset, is_following) if unit == Unit::Range => {
                    values.push((side, self.range_frame_bound(&order, offset, is_following)?));
                    continue;
                }
                FrameBound::Offset(offset, is_following) => {
                    let count = self
                        .constant_row_count(Some(&offset))?
                        .or(matches!(offset.kind, ExprKind::Parameter(_)).then_some(0))
                        .ok_or_else(|| Error::invalid("The offset of a frame is not NULL."))?;
                    if is_following {
                        count as i64
                    } else {
                        -(count as i64)
                    }
                }
            };

            frame[side] = if unit == Unit::Rows {
                FrameEdge::Rows(distance)
            } else {
                FrameEdge::Groups(distance)
            };
        }

        // The key is compared with the edges, so all get one type.
        if let Some(ty) = common_type(&windows.scope, values.iter().map(|(_, value)| value))? {
            order[0].expr = order[0].expr.clone().cast(ty.clone());
            for (side, value) in values {
                frame[side] = FrameEdge::Value(
                    windows.buffer_expression(windows.scope.compile_as(&value, &ty)?),
                );
            }
        }

        let partition: Vec<_> = spec
            .partition
            .into_iter()
            .map(|expr| Order {
                expr,
                descending: false,
                nulls_first: false,
            })
            .collect();
        let partition = windows.compile_sort_keys(&partition)?;
        let order = windows.compile_sort_keys(&order)?;
        windows.calls.push(Call {
            function,
            arguments,
            partition,
            order,
            frame,
        });
        Ok(ty)
    }

    /// Builds the expression for a window frame's `RANGE offset PRECEDING` or `FOLLOWING` bound:
    /// the sort key plus or minus `offset`.
    fn range_frame_bound(&self, order: &[Order], offset: Expr, is_following: bool) -> Result<Expr> {
        let [key] = order else {
            return Err(Error::invalid(
                "RANGE with an offset needs one key in ORDER BY.",
            ));
        };
        let offset = if self.constant(&offset)?.as_str().is_some() {
            offset.cast(crate::Label::Interval.ty())
        } else {
            offset
        };
        let value = self.constant(&offset)?;
        if value.is_null()
            || values::to_double(&value).is_some_and(|number| number < 0.0)
            || Interval::of(&value).length_us() < 0
        {
            return Err(Error::invalid("The offset of a frame is 0 or more."));
        }

        let operator = if is_following == key.descending {
            Arithmetic::Subtract
        } else {
            Arithmetic::Add
        };
        Ok(Expr::new(ExprKind::Arithmetic {
            operator,
            left: Box::new(key.expr.clone()),
            right: Box::new(offset),
        }))
    }
}

/// Resolves a window function, and returns it with its compiled arguments and its result type.
fn function(scope: &Scope, call: FilteredCall) -> Result<(Function, Vec<Expression>, Type)> {
    if !call.order.is_empty() {
        return Err(Error::not_built(
            "ORDER BY among the arguments of a function with OVER",
        ));
    }

    let Some((name, function, least, most)) =
        FUNCTIONS.iter().find(|entry| entry.0 == call.name.text)
    else {
        let filter = super::conditions(scope, &call.filter, "FILTER")?;
        let aggregate = Aggregate::new(scope, &call.into_plain_call())?;
        let arguments = [vec![aggregate.input.clone()], filter].concat();
        let ty = aggregate.ty().clone();
        return Ok((Function::Aggregate(Box::new(aggregate)), arguments, ty));
    };

    if !(*least..=*most).contains(&call.arguments.len()) || call.distinct || call.filter.is_some() {
        return Err(Error::invalid(format!(
            "{name} takes from {least} to {most} arguments, and neither DISTINCT nor FILTER."
        )));
    }

    let ty = match function {
        Function::PercentRank | Function::CumeDist => Type::Double,
        Function::Shift(_) | Function::Nth | Function::Last => {
            common_type(scope, call.arguments.iter().step_by(2))?.unwrap_or(Type::String)
        }
        _ => Type::BigInt,
    };
    let arguments = call
        .arguments
        .iter()
        .zip([&ty, &Type::BigInt, &ty])
        .map(|(argument, ty)| scope.compile_as(argument, ty));
    Ok((function.clone(), arguments.collect::<Result<_>>()?, ty))
}

/// Compiles the expressions and returns their common type, or `None` if none has a type. Fails if
/// two are incompatible.
fn common_type<'a>(scope: &Scope, exprs: impl Iterator<Item = &'a Expr>) -> Result<Option<Type>> {
    super::compile_all(scope, exprs)?
        .iter()
        .filter_map(Expression::ty)
        .try_fold(None, |common: Option<Type>, ty| {
            let common = common.as_ref().unwrap_or(ty);
            standard_type(common, ty).map(Some).ok_or_else(|| {
                Error::invalid(format!(
                    "{common:#} and {ty:#} have no common type. Cast one of them."
                ))
            })
        })
}

impl Windows {
    /// Adds an expression to those that the window operator buffers for each row, and returns its
    /// index. A plain column is added only once.
    fn buffer_expression(&mut self, value: Expression) -> usize {
        self.held
            .iter()
            .position(|held| held.as_column().is_some() && held.as_column() == value.as_column())
            .unwrap_or_else(|| {
                self.held.push(value);
                self.held.len() - 1
            })
    }

    /// Compiles the sort order of a window function into sort keys. Each expression becomes a
    /// column of the rows that the window operator buffers.
    fn compile_sort_keys(&mut self, keys: &[Order]) -> Result<Vec<SortKey>> {
        keys.iter()
            .map(|key| {
                Ok(SortKey::new(
                    self.buffer_expression(self.scope.compile(&key.expr)?),
                    key,
                ))
            })
            .collect()
    }

    /// Prunes the columns that pass through the window operator. On entry, `used` has the columns
    /// that later operators need, and only those are passed on. On return, it also has the columns
    /// that the window functions read.
    pub(super) fn keep(&mut self, used: &mut BTreeSet<usize>) {
        for &column in used.range(..self.scope.columns().len()) {
            let node = Node {
                operation: Operation::Column(column),
                ..Node::NULL
            };
            let position = self.buffer_expression(Expression::new(
                node,
                Reads {
                    columns: [column].into(),
                    ..Reads::default()
                },
                &Expr::number(column),
            ));
            self.kept.push((column, position));
        }
        used.extend(columns_of(&self.held));
    }

    /// Returns the index of the row's column that holds the first window function's result. These
    /// results follow the input columns.
    pub(super) fn first_column(&self) -> usize {
        self.scope.columns().len()
    }

    /// Plans a filter such as `ROW_NUMBER() OVER (...) <= greatest` as a top-N operator. Returns
    /// `None` unless the query's only window function is `ROW_NUMBER`, `RANK`, or `DENSE_RANK` with
    /// just the first rank kept. Also returns `None` if `greatest` exceeds `TopN::COUNT_MAX`.
    fn top_n_rule(&self, greatest: i64) -> Option<Rule> {
        let count = usize::try_from(greatest.max(1))
            .ok()
            .filter(|count| *count <= TopN::COUNT_MAX)?;
        let [call] = &self.calls[..] else { return None };
        let keeps_ties = match call.function {
            Function::RowNumber => false,
            Function::Rank => true,
            Function::DenseRank if count == 1 => true,
            _ => return None,
        };
        let key_columns = call.partition.iter().map(|key| key.column).collect();
        Some(Rule {
            key_columns,
            order: call.order.clone(),
            count,
            keeps_ties,
        })
    }

    /// Builds the operators that compute SQL window functions over `input`. `greatest` is the
    /// highest rank that the query needs: if the only function is a ranking, rows beyond that rank
    /// may be dropped early.
    pub(super) fn build_operators(
        self,
        input: Tree,
        greatest: i64,
        account: MemoryReservation,
    ) -> Tree {
        let top_n = self.top_n_rule(greatest);
        let width = self.first_column();
        let mut input = Project::tree(input, self.held);
        if let Some(rule) = top_n {
            input = TopN::tree(input, rule, account.clone());
        }

        Box::new(Window {
            input: Some(input),
            calls: self.calls.into(),
            kept: self.kept,
            width,
            rows: Vec::new(),
            account,
        })
    }
}
