//! Compiles a syntax tree into a typed expression.

use std::sync::atomic::Ordering;

use super::common_type::{decimal_type, parse_literal, unify, unify_results};
use super::extension::misplaced_extension_error;
use super::predicate::PartialComparison;
use super::{Expression, Frame, Node, Operation, Reads, Scope, arithmetic, cast, postgres};
use crate::syntax::{Arithmetic, Comparison, Expr, ExprKind, Literal, Name};
use crate::values::SessionZone;
use crate::{Error, Label, Result, Type, Value, functions};

/// A compiler of parsed SQL expressions into typed nodes for evaluation. It resolves names in a
/// scope, and records which columns are used.
pub(crate) struct Compiler<'a> {
    pub scope: &'a Scope,
    /// The parameters of the enclosing lambdas, outermost first.
    pub(super) variables: Vec<(String, Type)>,
    pub(super) reads: Reads,
    /// The positions of the columns that stand for expressions.
    computed: Vec<(&'a Expr, usize)>,
}

impl<'a> Compiler<'a> {
    /// Creates a compiler for SQL expressions that may refer to the columns in `scope`.
    pub(crate) fn new(scope: &'a Scope) -> Self {
        let columns = scope.columns().iter().enumerate();
        let computed = columns
            .filter_map(|(index, column)| Some((column.computed.as_ref()?, index)))
            .collect();
        Compiler {
            scope,
            variables: Vec::new(),
            reads: Reads::default(),
            computed,
        }
    }

    /// Compiles `expr` against the columns of `scope`. The callback `root` does the translation,
    /// and is given a new compiler and `expr` with its column names qualified.
    pub(crate) fn compile_with(
        scope: &'a Scope,
        expr: &Expr,
        root: impl FnOnce(&mut Self, &Expr) -> Result<Node>,
    ) -> Result<Expression> {
        let mut compiler = Compiler::new(scope);
        let root =
            root(&mut compiler, &scope.qualify(expr)?).map_err(|error| error.at(expr.span))?;
        compiler
            .check_storable(&root)
            .map_err(|error| error.at(expr.span))?;
        Ok(Expression::new(root, compiler.reads, expr))
    }

    /// Fails in a streaming query if the node's type cannot be written to state stores and topics.
    pub(crate) fn check_storable(&self, node: &Node) -> Result<()> {
        match &node.ty {
            Some(ty) if self.scope.rules.is_running && *ty != ty.to_ksql_type() => {
                Err(Error::invalid(format!(
                    "A running query cannot store the type {ty:#}. Cast it to STRING."
                )))
            }
            _ => Ok(()),
        }
    }

    /// Reduces `ty` to a type that this kind of query supports. In a streaming query, times lose
    /// their zone and JSON becomes a string. A bounded query, which reads a finite input, keeps
    /// `ty` unchanged.
    pub(crate) fn effective_type(&self, ty: &Type) -> Type {
        if self.scope.rules.is_running {
            ty.base()
        } else {
            ty
        }
        .clone()
    }

    /// Tells whether expressions are compiled by the rules of PostgreSQL's dialect.
    pub(crate) fn is_postgres(&self) -> bool {
        self.scope.rules.is_postgres
    }

    /// Returns the SQL session's time zone.
    pub(crate) fn zone(&self) -> &SessionZone {
        &self.scope.zone
    }

    /// Returns the values that the compiled expressions read.
    pub(crate) fn into_reads(self) -> Reads {
        self.reads
    }

    /// Compiles an expression into a typed node.
    pub(crate) fn node(&mut self, expr: &Expr) -> Result<Node> {
        if let Some((_, index)) = self.computed.iter().find(|(computed, _)| *computed == expr) {
            return Ok(self.column(*index));
        }

        // Each arm is one call, so that a level of a deep tree takes little of the stack.
        let node = match &expr.kind {
            ExprKind::Literal(literal) => constant(literal),
            ExprKind::Column { source, name } => self.column_reference(source.as_ref(), name),
            ExprKind::Variable(name) => self.variable(name),
            ExprKind::Field { base, name } => self.field(base, name),
            ExprKind::Subscript { base, index } => self.subscript(base, index),
            ExprKind::Negate(value) => self.negate(value),
            ExprKind::Arithmetic {
                operator,
                left,
                right,
            } => self.arithmetic(*operator, left, right),
            ExprKind::Concat(parts) => self.concat(parts),
            ExprKind::Compare {
                operator,
                left,
                right,
            } => self.compare(*operator, left, right),
            ExprKind::And(operands) => self.logic(operands, false),
            ExprKind::Or(operands) => self.logic(operands, true),
            ExprKind::Not(value) => self.not(value),
            ExprKind::IsNull(value) => self.is_null(value),
            ExprKind::Between { value, low, high } => self.between(value, low, high),
            ExprKind::In { value, list } => self.in_list(value, list),
            ExprKind::Like {
                value,
                pattern,
                escape,
            } => self.like(value, pattern, *escape),
            ExprKind::Case {
                operand,
                branches,
                otherwise,
            } => self.case(operand.as_deref(), branches, otherwise.as_deref()),
            ExprKind::Cast { value, to } => self.cast(value, to),
            ExprKind::Array(elements) => self.array(elements),
            ExprKind::Map(entries) => self.map(entries),
            ExprKind::Struct(fields) => self.structure(fields),
            ExprKind::Call {
                name, arguments, ..
            } if let ("JSON_GET" | "JSON_GET_TEXT", [base, key]) =
                (&*name.text, &arguments[..]) =>
            {
                self.json_member(&name.text, base, key)
            }
            ExprKind::Call {
                name,
                arguments,
                distinct,
            } => functions::compile_call(self, name, arguments, *distinct),
            ExprKind::Parameter(number) => self.parameter(*number, expr),
            ExprKind::TryCast { value, to } => self.try_cast(value, to),
            ExprKind::Quantified {
                value,
                operator,
                is_all,
                array,
            } => self.quantified(value, *operator, *is_all, array),
            ExprKind::Planned { id, arguments } => self.subquery(*id, arguments),
            ExprKind::Outer { slot, ty, times } => self.outer_value(*slot, ty, times.as_ref()),
            ExprKind::Row(_)
            | ExprKind::Aggregate(_)
            | ExprKind::Over(..)
            | ExprKind::Subquery { .. } => misplaced_extension_error(expr),
            ExprKind::Lambda { .. } | ExprKind::Unit(_) => misplaced_expression_error(expr),
        };
        node.map_err(|error| error.at(expr.span))
    }

    /// Compiles each expression into a typed node.
    pub(crate) fn nodes<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
    ) -> Result<Vec<Node>> {
        let mut nodes = Vec::new();
        for expr in exprs {
            nodes.push(self.node(expr)?);
        }
        Ok(nodes)
    }

    /// Compiles the body of a lambda, with its parameters in scope.
    pub(crate) fn lambda(
        &mut self,
        parameters: &[Name],
        types: Vec<Type>,
        body: &Expr,
    ) -> Result<Node> {
        let outer = self.variables.len();
        self.variables
            .extend(parameters.iter().map(|name| name.text.clone()).zip(types));
        let body = self.node(body);
        self.variables.truncate(outer);
        body
    }

    /// Compiles a reference to a column by its name and optional qualifier.
    fn column_reference(&mut self, source: Option<&Name>, name: &Name) -> Result<Node> {
        Ok(self.column(self.scope.position(source, name)?))
    }

    /// Builds the node that reads the column at `index`, and records the column as used.
    fn column(&mut self, index: usize) -> Node {
        self.reads.columns.insert(index);
        let ty = self.scope.columns()[index].ty.clone();
        let times = self.scope.times(index);
        self.scope
            .whole_objects
            .fetch_add(ty.contains_struct().into(), Ordering::Relaxed);
        Node {
            operation: Operation::Column(index),
            ty: Some(ty),
            times: times.cloned().map(Box::new),
        }
    }

    /// Builds the expression node that accesses a field or an element. If the access extracts only
    /// a plain value from a JSON object column, it is not counted as a use of the whole object.
    /// Only whole-object uses require the query to keep the original JSON.
    fn access_node(&self, operation: Operation, ty: Type) -> Node {
        let bases = || std::iter::successors(operation.base(), |node| node.operation.base());
        let is_of_column = bases()
            .last()
            .is_some_and(|root| matches!(root.operation, Operation::Column(_)));
        let is_of_object = bases()
            .next()
            .and_then(|base| base.ty.as_ref())
            .is_some_and(Type::contains_struct);
        if is_of_column && is_of_object && !ty.contains_struct() {
            self.scope.whole_objects.fetch_sub(1, Ordering::Relaxed);
        }
        Node::new(operation, ty)
    }

    /// Compiles a prepared statement's unbound placeholder, such as `$1`. This is allowed only
    /// while inferring parameter types, and is an error otherwise.
    fn parameter(&self, number: usize, expr: &Expr) -> Result<Node> {
        self.scope
            .parameters
            .as_ref()
            .and_then(|all| all.node(number))
            .map_or_else(|| misplaced_expression_error(expr), Ok)
    }

    /// Compiles a reference to a parameter of an enclosing lambda.
    fn variable(&self, name: &Name) -> Result<Node> {
        match self
            .variables
            .iter()
            .rposition(|(known, _)| *known == name.text)
        {
            Some(index) => Ok(Node::new(
                Operation::Variable(index),
                self.variables[index].1.clone(),
            )),
            None => Err(Error::invalid(format!(
                "The parameter {name} of a lambda cannot be used here."
            ))),
        }
    }

    /// Compiles `base->name`, which reads a struct's field or an entry of a map with string keys.
    fn field(&mut self, base: &Expr, name: &Name) -> Result<Node> {
        let node = self.node(base)?;
        if let Some(Type::Map(key, value)) = &node.ty
            && **key == Type::String
        {
            let ty = (**value).clone();
            return Ok(Node::new(
                Operation::Entry(Box::new(node), name.text.clone()),
                ty,
            ));
        }

        let Some(fields) = node.ty.as_ref().and_then(Type::fields) else {
            let hint = if matches!(node.ty, Some(Type::Map(..))) {
                " Write map[key]."
            } else {
                ""
            };
            return Err(Error::invalid(format!(
                "Only a STRUCT has fields, but {base} is {}.{hint}",
                node.type_text()
            )));
        };

        let found =
            self.scope
                .match_by_name(&name.text, fields.iter().enumerate(), |(_, (name, _))| name);
        let [(index, (_, ty))] = found[..] else {
            return Err(Error::unknown(
                "field",
                &name.text,
                fields.iter().map(|(name, _)| name.as_str()),
            )
            .at(name.span));
        };
        let ty = ty.clone();
        Ok(self.access_node(Operation::Field(Box::new(node), index), ty))
    }

    /// Compiles `base[index]`, the access to an array's element or a map's value.
    fn subscript(&mut self, base: &Expr, index: &Expr) -> Result<Node> {
        let container = self.node(base)?;
        let key = self.node(index)?;
        let (key_type, ty) = match &container.ty {
            Some(Type::Array(element)) => (&Type::BigInt, element),
            Some(Type::Map(key, value)) => (&**key, value),
            ty => {
                let hint = if ty.as_ref().and_then(Type::fields).is_some() {
                    " Write struct->field."
                } else {
                    ""
                };
                let found = container.type_text();
                return Err(Error::invalid(format!(
                    "Only an ARRAY or a MAP takes [], but {base} is {found}.{hint}"
                )));
            }
        };

        if key.ty.as_ref().is_some_and(|ty| {
            ty.name() != key_type.name() && !(ty.is_number() && key_type.is_number())
        }) {
            let message = format!(
                "Expected an index of the type {key_type:#}, but this is {}.",
                key.type_text()
            );
            return Err(Error::invalid(message).at(index.span));
        }

        let key = key.converted(key_type)?;
        let ty = (**ty).clone();
        Ok(Node::new(
            Operation::Subscript(Box::new([container, key])),
            ty,
        ))
    }

    /// Compiles a unary minus. Fails unless the operand is a number or an interval.
    fn negate(&mut self, value: &Expr) -> Result<Node> {
        let node = self.node(value)?;
        match node.ty.clone().filter(Type::is_number) {
            Some(ty) => Ok(Node::new(Operation::Negate(Box::new(node)), ty)),
            None if node.is(Label::Interval) => functions::call_with(self, "-", vec![node]),
            None => Err(Error::invalid(format!(
                "Only a number has a sign, but this is {}.",
                node.type_text()
            ))),
        }
    }

    /// Compiles a binary arithmetic expression, such as `left + right`.
    fn arithmetic(&mut self, operator: Arithmetic, left: &Expr, right: &Expr) -> Result<Node> {
        let operands = [self.node(left)?, self.node(right)?];
        self.compile_arithmetic(operator, operands)
    }

    /// Builds the expression node that applies `operator` to two compiled operands. Arithmetic on
    /// times or intervals becomes a call of the built-in function for that operator.
    fn compile_arithmetic(
        &mut self,
        operator: Arithmetic,
        mut operands: [Node; 2],
    ) -> Result<Node> {
        let are_texts = operator == Arithmetic::Subtract
            && operands
                .iter()
                .all(|operand| operand.ty == Some(Type::String));
        let is_time = |node: &Node, other: &Node| {
            node.ty.as_ref().is_some_and(Type::is_time)
                || node.implied_time_type().is_some() && other.ty != node.ty
        };
        let has_time =
            are_texts || is_time(&operands[0], &operands[1]) || is_time(&operands[1], &operands[0]);
        if operator != Arithmetic::Modulus
            && (has_time || operands.iter().any(|operand| operand.is(Label::Interval)))
        {
            return functions::call_with(self, &operator.to_string(), operands.into());
        }
        self.coerce_string_literals(operands.iter_mut().collect())?;
        let node = arithmetic::compile(operator, operands, self.scope.rules)?;
        if operator == Arithmetic::Divide && matches!(node.ty, Some(Type::Integer | Type::BigInt)) {
            self.scope.integer_divisions.fetch_add(1, Ordering::Relaxed);
        }
        Ok(node)
    }

    /// Gives quoted literals the type of the first number or boolean among the operands `nodes`, so
    /// that `1 = '1'` compares numbers. Applies only to PostgreSQL's dialect, where a quoted
    /// literal has no type of its own.
    pub(crate) fn coerce_string_literals(&self, nodes: Vec<&mut Node>) -> Result<()> {
        let ty = nodes
            .iter()
            .filter_map(|node| node.ty.clone())
            .find(|ty| ty.is_number() || *ty == Type::Boolean);
        if self.is_postgres() {
            for node in nodes.into_iter() {
                if let Some((text, ty)) = node.as_text().zip(ty.as_ref()) {
                    *node = parse_literal(text, ty)?;
                }
            }
        }
        Ok(())
    }

    /// Compiles the concatenation of `parts`, as in `a || b`.
    fn concat(&mut self, parts: &[Expr]) -> Result<Node> {
        let parts = self.nodes(parts)?;
        self.concatenation(parts)
    }

    /// Builds the standard `||` of compiled operands, which joins strings, bytes or, in
    /// PostgreSQL's dialect, arrays.
    fn concatenation(&mut self, parts: Vec<Node>) -> Result<Node> {
        if self.is_postgres()
            && parts
                .iter()
                .any(|part| matches!(part.ty, Some(Type::Array(_))))
        {
            let array =
                |part: Node| match part.ty.clone().filter(|ty| !matches!(ty, Type::Array(_))) {
                    Some(_) if part.as_text().is_some_and(|text| text.starts_with('{')) => {
                        Err(Error::invalid("Cast this text to the array's type."))
                    }
                    Some(ty) => Ok(Node::new(Operation::Array(vec![part]), Type::array(ty))),
                    None => Ok(part),
                };
            return functions::call_with(
                self,
                "ARRAY_CAT",
                parts.into_iter().map(array).collect::<Result<_>>()?,
            );
        } else if parts.iter().any(|part| {
            part.is(Label::Json)
                || (self.is_postgres() && part.ty.as_ref().is_some_and(|ty| !ty.is_primitive()))
        }) {
            return Err(Error::not_built("|| of JSON"));
        }

        let ty = if parts.iter().any(|part| part.ty == Some(Type::Bytes)) {
            Type::Bytes
        } else {
            Type::String
        };
        let parts = parts
            .into_iter()
            .map(|part| {
                if self.is_postgres() {
                    self.cast_node(part, &ty)
                } else {
                    part.converted(&ty)
                }
            })
            .collect::<Result<_>>()?;
        Ok(Node::new(Operation::Concat(parts), ty))
    }

    /// Compiles a `CASE` expression from its optional operand, its pairs of `WHEN` and `THEN`, and
    /// its `ELSE`.
    fn case(
        &mut self,
        operand: Option<&Expr>,
        branches: &[(Expr, Expr)],
        otherwise: Option<&Expr>,
    ) -> Result<Node> {
        let subject = operand.map(|operand| self.node(operand)).transpose()?;
        let mut conditions = Vec::new();
        for (when, _) in branches {
            conditions.push(match operand.zip(subject.as_ref()) {
                Some((operand, subject)) => {
                    self.compile_comparison(operand, subject, Comparison::Equal, when)?
                }
                None => PartialComparison::from_condition(self.condition(when, "WHEN")?),
            });
        }

        let mut results = self.nodes(branches.iter().map(|(_, then)| then).chain(otherwise))?;
        self.coerce_string_literals(results.iter_mut().collect())?;
        self.align_times(results.iter_mut().collect())?;
        let (results, ty) = unify_results(results, "CASE")?;
        let ty = ty
            .or(self.is_postgres().then_some(Type::String))
            .ok_or_else(|| {
                Error::invalid("All results of this CASE are NULL. Cast one to a type.")
            })?;
        let subject = subject.unwrap_or(Node::new(Operation::Constant(true.into()), Type::Boolean));
        Ok(Node::new(
            Operation::Case {
                subject: Box::new(subject),
                conditions,
                results,
            },
            ty,
        ))
    }

    /// Compiles `CAST(value AS to)`.
    fn cast(&mut self, value: &Expr, to: &Type) -> Result<Node> {
        if value.kind == ExprKind::Array(Vec::new()) && matches!(to, Type::Array(_)) {
            return Ok(Node::new(Operation::Array(Vec::new()), to.clone()));
        }
        self.node(value).and_then(|node| self.cast_node(node, to))
    }

    /// Wraps a compiled expression in a cast to the type `to`, and fails if that cast is not
    /// allowed.
    pub(super) fn cast_node(&mut self, node: Node, to: &Type) -> Result<Node> {
        node.expect(if to.label().is_some_and(Label::is_oid) {
            &Type::String
        } else {
            to
        });

        let node = if to.is_time() {
            node.into_instant()
        } else {
            node
        };
        let named = |ty: &Type, other: &Type| {
            ty.label()
                .filter(|label| label.is_oid() && *other == Type::String)
        };
        if let Some(label) = node
            .ty
            .as_ref()
            .and_then(|from| named(from, to).or(named(to, from)))
        {
            return functions::call_with(self, label.name(), vec![node]);
        }

        (if self.is_postgres() {
            postgres::check
        } else {
            cast::check
        })(node.ty.as_ref(), to)?;

        let is_time_literal = node.as_text().is_some() && (to.is_time() || to.is(Label::Interval));
        let is_number_literal = to.is_number() && node.as_constant().is_some();
        let node = Node::new(Operation::Cast(Box::new(node)), self.effective_type(to));

        // Fold the cast of a literal, so that it is parsed once and not for each row.
        let mut context = self.scope.context(0, 0);
        match (is_time_literal || is_number_literal).then(|| {
            node.evaluate_or_null(&Frame::new(&[]), &mut context)
                .into_owned()
        }) {
            Some(Value::Null) if to.is(Label::Interval) => Err(Error::invalid(
                "Expected an interval such as '1 day 2 hours'.",
            )),
            None | Some(Value::Null) => Ok(node),
            Some(value) => Ok(Node::new(
                Operation::Constant(value),
                self.effective_type(to),
            )),
        }
    }

    /// Compiles `base->'key'` or `base->>'key'`. A struct that has the field is read directly,
    /// without conversion to JSON.
    fn json_member(&mut self, function: &str, base: &Expr, key: &Expr) -> Result<Node> {
        let base = self.node(base)?;
        let key = self.node(key)?;
        let found = match (
            &base.ty,
            key.as_text(),
            key.as_constant().and_then(Value::as_i64),
        ) {
            (Some(ty), Some(name), _) if let Some(fields) = ty.fields() => {
                let is_it = |(known, _): &(String, Type)| {
                    known == name
                        || (known.eq_ignore_ascii_case(name)
                            && !fields.iter().any(|field| field.0 == name))
                };
                fields
                    .iter()
                    .position(is_it)
                    .map(|index| (index, fields[index].1.clone()))
            }
            (Some(Type::Array(element)), _, Some(index)) => usize::try_from(index)
                .ok()
                .map(|index| (index, (**element).clone())),
            _ => None,
        };

        let Some((index, ty)) = found else {
            return functions::call_with(self, function, vec![base, key]);
        };

        // Only the original JSON tells null from a missing field, and keeps a fraction's digits.
        let is_exact =
            function == "JSON_GET_TEXT" && !matches!(ty, Type::Double | Type::Decimal { .. });
        if self.is_postgres()
            && ty.is_primitive()
            && !is_exact
            && base.ty.as_ref().and_then(Type::fields).is_some()
        {
            let position = Node::new(Operation::Constant((index as i64).into()), Type::BigInt);
            return functions::call_with(
                self,
                &function.replace("JSON", "FIELD"),
                vec![base, position],
            );
        }

        let is_primitive = ty.is_primitive();
        let field = self.access_node(Operation::Field(Box::new(base), index), ty);
        match (function, is_primitive) {
            ("JSON_GET", true) => functions::call_with(self, "TO_JSON", vec![field]),
            ("JSON_GET", false) => Ok(field),
            (_, true) => self.cast_node(field, &Type::String),
            (_, false) => field.converted(&Label::Json.ty())?.converted(&Type::String),
        }
    }

    /// Compiles `exprs` and converts them to their common type. `of` names them in the error
    /// message.
    fn unified_nodes<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        of: &str,
    ) -> Result<(Vec<Node>, Type)> {
        match unify(self.nodes(exprs)?)? {
            (nodes, Some(ty)) => Ok((nodes, ty)),
            _ => Err(Error::invalid(format!(
                "The type of the {of} is unknown, since there is none but NULL. Write CAST(NULL AS STRING), say."
            ))),
        }
    }

    /// Compiles an array constructor, converting the elements to their common type.
    fn array(&mut self, elements: &[Expr]) -> Result<Node> {
        let (elements, ty) = self.unified_nodes(elements, "elements")?;
        Ok(Node::new(
            Operation::Array(elements),
            Type::array(ty).check_limits()?,
        ))
    }

    /// Compiles a `MAP(…)` constructor.
    fn map(&mut self, entries: &[(Expr, Expr)]) -> Result<Node> {
        let (keys, key_type) = self.unified_nodes(entries.iter().map(|(key, _)| key), "keys")?;
        let (values, value_type) =
            self.unified_nodes(entries.iter().map(|(_, value)| value), "values")?;
        Ok(Node::new(
            Operation::Map(keys, values),
            Type::map(key_type, value_type).check_limits()?,
        ))
    }

    /// Compiles a `STRUCT(…)` constructor.
    fn structure(&mut self, fields: &[(Name, Expr)]) -> Result<Node> {
        let values = self.nodes(fields.iter().map(|(_, value)| value))?;
        let types = fields
            .iter()
            .zip(&values)
            .map(|((name, value), node)| match &node.ty {
                Some(ty) => Ok((name.text.clone(), ty.clone())),
                None => Err(Error::invalid(
                    "A field needs a type. Write CAST(NULL AS STRING), say.",
                )
                .at(value.span)),
            });
        let ty = Type::Struct(types.collect::<Result<_>>()?).check_limits()?;
        Ok(Node::new(Operation::Struct(values), ty))
    }
}

/// Compiles a literal to a typed constant. An integer becomes an `INTEGER` if it fits, and
/// otherwise a `BIGINT`.
fn constant(literal: &Literal) -> Result<Node> {
    let (value, ty) = match literal {
        Literal::Null => return Ok(Node::NULL),
        Literal::Boolean(value) => (Value::from(*value), Type::Boolean),
        Literal::Integer(number) => match i32::try_from(*number) {
            Ok(number) => (number.into(), Type::Integer),
            Err(_) => ((*number).into(), Type::BigInt),
        },
        Literal::Decimal(number) => (number.clone().into(), decimal_type(number)?),
        Literal::Double(number) => ((*number).into(), Type::Double),
        Literal::String(text) => (text.as_str().into(), Type::String),
    };
    Ok(Node::new(Operation::Constant(value), ty))
}

/// Fails with an error saying that `expr` has no value. It is used when an unbound parameter, a
/// lambda or a time unit appears where a value is needed.
fn misplaced_expression_error(expr: &Expr) -> Result<Node> {
    Err(Error::invalid(match expr.kind {
        ExprKind::Parameter(_) => format!("The parameter {expr} has no value."),
        _ => format!("{expr} is no value."),
    }))
}
