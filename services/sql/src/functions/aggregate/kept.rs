//! The aggregates that keep some of their input values as state.

use std::cmp::Ordering;

use ottla_formats::java;

use super::{Aggregator, Binding, Positions, items, items_mut};
use crate::expression::{Context, EvaluationError};
use crate::values::{order, standard_order, weight};
use crate::{Error, Result, Type, Value};

/// Updates `context`'s count of the bytes held by aggregate states. Adds the size of the newly
/// stored value `taken`, and subtracts that of the discarded value `given_up`.
fn track_retained_bytes(context: &mut Context, taken: &Value, given_up: Option<&Value>) {
    context.retained_bytes += weight(taken) as isize - given_up.map_or(0, weight) as isize;
}

/// Returns the type of an array of structs with these two fields.
fn pair_array_type(first: (&str, Type), second: (&str, Type)) -> Type {
    Type::array(Type::Struct(
        [first, second]
            .map(|(name, ty)| (name.to_owned(), ty))
            .into(),
    ))
}

/// Returns the field at `index` of `entry`, an element of an aggregate function's state. If there
/// is no such field, as in a scalar, returns `entry` itself.
fn field_or_self(entry: &Value, index: usize) -> &Value {
    items(entry).get(index).unwrap_or(entry)
}

/// The SQL aggregate `MIN` or `MAX`. The first field is `Less` for `MIN` and `Greater` for `MAX`.
#[derive(Debug)]
pub(super) struct MinMax(pub Ordering);

impl MinMax {
    /// Returns whether `input` replaces the current minimum or maximum.
    fn should_replace(&self, input: &Value, state: &Value) -> bool {
        !input.is_null() && (state.is_null() || standard_order(input, state) == self.0)
    }
}

impl Aggregator for MinMax {
    fn initial(&self) -> Value {
        Value::Null
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        if self.should_replace(input, state) {
            track_retained_bytes(context, input, Some(state));
            state.clone_from(input);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: Value) {
        if self.should_replace(&other, state) {
            *state = other;
        }
    }

    fn extreme(&self) -> Option<Ordering> {
        Some(self.0)
    }

    fn splits(&self) -> bool {
        true
    }
}

/// The aggregate function `COLLECT_LIST` or `COLLECT_SET`, which gathers up to `limit` values into
/// an array.
#[derive(Debug)]
pub(super) struct Collect {
    is_set: bool,
    limit: usize,
}

impl Collect {
    /// Creates the aggregator for a call of SQL's `COLLECT_SET` or `COLLECT_LIST`, with the
    /// configured limit on its elements.
    pub(super) fn bind(binding: &mut Binding<'_>, is_set: bool) -> Result<Box<dyn Aggregator>> {
        let rules = binding.rules;
        let limit = if is_set {
            rules.collect_set_limit
        } else {
            rules.collect_list_limit
        }
        .unwrap_or(usize::MAX);

        // The bounded engine finds distinct values by their hashes, which is faster.
        binding.is_distinct |= is_set && !rules.is_running;
        Ok(Box::new(Collect {
            is_set: is_set && rules.is_running,
            limit,
        }))
    }

    /// Tells whether `COLLECT_LIST` or `COLLECT_SET` should add `input` to `kept`, the values so
    /// far. Returns false at the size limit, or for a duplicate in a set.
    fn should_add(&self, kept: &[Value], input: &Value, positions: &mut Positions) -> bool {
        kept.len() < self.limit && !(self.is_set && positions.find(kept, |it| it, input).is_some())
    }
}

impl Aggregator for Collect {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        if self.should_add(items(state), input, &mut Positions::default()) {
            track_retained_bytes(context, input, None);
            items_mut(state).push(input.clone());
        }
        Ok(())
    }

    fn update_found(&self, state: &mut Value, input: &Value, _: i64, at: &mut Positions) -> bool {
        if self.is_set && self.should_add(items(state), input, at) {
            items_mut(state).push(input.clone());
        }
        self.is_set
    }

    fn merge(&self, state: &mut Value, mut other: Value) {
        let mut positions = Positions::default();
        for value in items_mut(&mut other).drain(..) {
            if self.should_add(items(state), &value, &mut positions) {
                items_mut(state).push(value);
            }
        }
    }

    fn can_undo(&self) -> bool {
        !self.is_set
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        if let Some(position) = items(state).iter().rposition(|kept| kept == input) {
            items_mut(state).remove(position);
        }
        Ok(())
    }
}

/// The aggregate function `EARLIEST_BY_OFFSET` or `LATEST_BY_OFFSET`. Its state holds the kept
/// values with the offsets of their records, oldest first.
#[derive(Debug)]
pub(super) struct ByOffset {
    is_latest: bool,
    /// The number of values to return in an array, or `None` to return a single value.
    count: Option<usize>,
    ignores_nulls: bool,
}

impl ByOffset {
    /// Creates the aggregator for `LATEST_BY_OFFSET`, or for `EARLIEST_BY_OFFSET` if `is_latest` is
    /// false. `has_count` tells whether the SQL call has the optional argument for the number of
    /// values to keep.
    pub(super) fn bind(
        binding: &mut Binding<'_>,
        is_latest: bool,
        has_count: bool,
    ) -> Result<Box<dyn Aggregator>> {
        let has_flag = binding.arguments.len() > 1 + usize::from(has_count);
        let ignores_nulls = !has_flag || binding.pop_constant()? == Value::Boolean(true);
        let count = has_count.then(|| binding.count()).transpose()?;
        binding.state_type = Some(pair_array_type(
            ("OFFSET", Type::BigInt),
            ("VALUE", binding.input_type()),
        ));
        Ok(Box::new(ByOffset {
            is_latest,
            count,
            ignores_nulls,
        }))
    }
}

impl Aggregator for ByOffset {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        let kept = items_mut(state);
        let is_full = kept.len() >= self.count.unwrap_or(1);
        if (input.is_null() && self.ignores_nulls) || (is_full && !self.is_latest) {
            return Ok(());
        }
        let entry = Value::Struct(vec![context.offset.into(), input.clone()]);
        track_retained_bytes(context, &entry, is_full.then(|| kept.remove(0)).as_ref());
        kept.push(entry);
        Ok(())
    }

    fn merge(&self, state: &mut Value, mut other: Value) {
        let kept = items_mut(state);
        let count = self.count.unwrap_or(1);
        kept.append(items_mut(&mut other));
        kept.sort_by_key(|entry| field_or_self(entry, 0).as_i64());
        if self.is_latest {
            kept.drain(..kept.len().saturating_sub(count));
        }
        kept.truncate(count);
    }

    fn result(&self, state: &Value) -> Value {
        let mut values = items(state)
            .iter()
            .map(|entry| field_or_self(entry, 1).clone());
        if self.count.is_some() {
            Value::Array(values.collect())
        } else {
            values.next().into()
        }
    }
}

/// The aggregate function `TOPK` or `TOPKDISTINCT`. Its state, which is also its result, lists the
/// K largest inputs so far in descending order.
#[derive(Debug)]
pub(super) struct TopK {
    count: usize,
    is_distinct: bool,
}

impl TopK {
    /// Creates the aggregator for a call of SQL's `TOPK` or `TOPKDISTINCT`. If the call passes
    /// several columns, its result type becomes an array of structs.
    pub(super) fn bind(
        binding: &mut Binding<'_>,
        is_distinct: bool,
    ) -> Result<Box<dyn Aggregator>> {
        let count = binding.count()?;
        if binding.arguments.len() > 1 {
            let names = ["sort_col".to_owned()]
                .into_iter()
                .chain((0..).map(|number| format!("col{number}")));
            let fields = names
                .zip(&*binding.arguments)
                .map(|(name, node)| Some((name, node.ty.clone()?)));
            let fields = fields
                .collect::<Option<_>>()
                .ok_or_else(|| Error::invalid("TOPK takes no bare NULL."))?;
            binding.ty = Type::array(Type::Struct(fields));
        }
        Ok(Box::new(TopK { count, is_distinct }))
    }

    /// Returns the index at which to insert `input`, after equal values, or `None` to discard it.
    fn insertion_index(&self, kept: &[Value], input: &Value) -> Option<usize> {
        let position = kept
            .partition_point(|kept| order(field_or_self(kept, 0), field_or_self(input, 0)).is_ge());
        let is_repeated = self.is_distinct && kept[..position].last() == Some(input);
        (position < self.count && !is_repeated && !field_or_self(input, 0).is_null())
            .then_some(position)
    }
}

impl Aggregator for TopK {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        let kept = items_mut(state);
        if let Some(position) = self.insertion_index(kept, input) {
            kept.insert(position, input.clone());
            track_retained_bytes(context, input, kept.get(self.count));
            kept.truncate(self.count);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, mut other: Value) {
        let kept = items_mut(state);
        for value in items_mut(&mut other).drain(..) {
            if let Some(position) = self.insertion_index(kept, &value) {
                kept.insert(position, value);
            }
        }
        kept.truncate(self.count);
    }
}

/// The aggregator that counts how often each distinct value occurs. It implements ksqlDB's
/// aggregate functions `HISTOGRAM` and `ATTR`.
#[derive(Debug)]
pub(super) struct ValueCounts {
    is_histogram: bool,
    /// Whether the state is sorted by value. A stored one is in any order.
    is_sorted: bool,
}

impl ValueCounts {
    /// Creates an aggregator that counts how often each value occurs, and declares its state's type
    /// in `binding`. It implements ksqlDB's `HISTOGRAM` function if `is_histogram`, and otherwise
    /// `ATTR`.
    pub(super) fn bind(
        binding: &mut Binding<'_>,
        is_histogram: bool,
    ) -> Result<Box<dyn Aggregator>> {
        binding.state_type = Some(pair_array_type(
            ("VALUE", binding.input_type()),
            ("COUNT", Type::BigInt),
        ));
        Ok(Box::new(ValueCounts {
            is_histogram,
            is_sorted: is_histogram && !binding.rules.is_running,
        }))
    }

    /// Adds `more`, which may be negative, to the number of occurrences of `input` in the
    /// aggregate's `state`. Returns true if `input` was stored as a new value.
    fn add_count(&self, state: &mut Value, input: &Value, more: i64, at: &mut Positions) -> bool {
        let kept = items_mut(state);
        let position = if self.is_sorted {
            kept.binary_search_by(|entry| order(field_or_self(entry, 0), input))
        } else {
            at.find(kept, |entry| field_or_self(entry, 0), input)
                .ok_or(kept.len())
        };
        let before = position.map_or(0, |position| {
            field_or_self(&kept[position], 1).as_i64().unwrap_or(0)
        });

        let count = before + more;
        let entry = Value::Struct(vec![input.clone(), count.into()]);
        match position {
            Ok(position) if count > 0 => kept[position] = entry,
            Ok(position) => {
                kept.remove(position);
                at.reset();
            }
            Err(position) if count > 0 => kept.insert(position, entry),
            Err(_) => {}
        }
        before == 0 && count > 0
    }
}

impl Aggregator for ValueCounts {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        if self.add_count(state, input, 1, &mut Positions::default()) {
            track_retained_bytes(context, input, None);
        }
        Ok(())
    }

    fn update_found(
        &self,
        state: &mut Value,
        input: &Value,
        more: i64,
        at: &mut Positions,
    ) -> bool {
        self.add_count(state, input, more, at);
        true
    }

    fn merge(&self, state: &mut Value, other: Value) {
        let mut positions = Positions::default();
        for entry in items(&other) {
            self.add_count(
                state,
                field_or_self(entry, 0),
                field_or_self(entry, 1).as_i64().unwrap_or(0),
                &mut positions,
            );
        }
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        self.add_count(state, input, -1, &mut Positions::default());
        Ok(())
    }

    fn result(&self, state: &Value) -> Value {
        match items(state) {
            all if self.is_histogram => {
                let pair = |entry| {
                    [0, 1]
                        .map(|index| field_or_self(entry, index).clone())
                        .into()
                };
                let mut pairs: Vec<(Value, Value)> = all.iter().map(pair).collect();
                // The order of the map must not depend on that of the rows.
                pairs.sort_by(|(a, _), (b, _)| order(a, b));
                java::hash_map(pairs).into()
            }
            [only] => field_or_self(only, 0).clone(),
            _ => Value::Null,
        }
    }
}
