//! Expressions, by the precedence of their operators.

use super::{MAX_DEPTH, Parser, check_distinct, too_deep};
use crate::syntax::lexer::Kind;
use crate::syntax::print::Precedence;
use crate::syntax::select::Block;
use crate::syntax::{Arithmetic, Comparison, Expr, ExprKind, Literal, Name, SubqueryUsage};
use crate::types::Label;
use crate::{Error, Result, Span, Type};

const COMPARISONS: &[(&str, Comparison)] = &[
    ("=", Comparison::Equal),
    ("<>", Comparison::NotEqual),
    ("!=", Comparison::NotEqual),
    ("<", Comparison::Less),
    ("<=", Comparison::LessOrEqual),
    (">", Comparison::Greater),
    (">=", Comparison::GreaterOrEqual),
];
const SUMS: &[(&str, Arithmetic)] = &[("+", Arithmetic::Add), ("-", Arithmetic::Subtract)];
const PRODUCTS: &[(&str, Arithmetic)] = &[
    ("*", Arithmetic::Multiply),
    ("/", Arithmetic::Divide),
    ("%", Arithmetic::Modulus),
];

/// PostgreSQL's operators with the precedence of `||`, each with the function that implements it.
const OTHERS: &[(&str, &str)] = &[
    ("~", "REGEXP_LIKE"),
    ("~*", "REGEXP_LIKE"),
    ("!~", "REGEXP_LIKE"),
    ("!~*", "REGEXP_LIKE"),
    ("@>", "CONTAINS_ALL"),
    ("<@", "CONTAINS_ALL"),
    ("&&", "CONTAINS_ANY"),
    ("?", "JSON_HAS_KEY"),
    ("&", "BITAND"),
    ("#>", "JSON_EXTRACT_PATH"),
    ("#>>", "JSON_EXTRACT_PATH_TEXT"),
];

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.operators(Precedence::Or)
    }

    /// Parses an expression, stopping at a comparison or logical operator outside parentheses.
    pub(super) fn value(&mut self) -> Result<Expr> {
        self.operators(Precedence::Concat)
    }

    /// Parses an expression whose operators bind at least as tightly as `lowest`, and boxes it.
    pub(super) fn boxed(&mut self, lowest: Precedence) -> Result<Box<Expr>> {
        self.operators(lowest).map(Box::new)
    }

    /// Parses an expression by precedence climbing, consuming the operators that bind at least as
    /// tightly as `lowest`. Each operator adds a level to the syntax tree, whose height is tracked
    /// so that it can be limited.
    fn operators(&mut self, lowest: Precedence) -> Result<Expr> {
        let outer_height = std::mem::take(&mut self.height);
        let expr = self.nested(|parser| {
            let start = parser.span();
            let mut left = parser.operand(lowest)?;
            while let Some(precedence) = parser.next_operator().filter(|next| *next >= lowest) {
                let kind = match precedence {
                    Precedence::Or | Precedence::And => parser.and_or_chain(left, precedence),
                    Precedence::Predicate => parser.predicate(Box::new(left), start),
                    Precedence::Postfix => parser.postfix(Box::new(left)),
                    Precedence::Power => {
                        parser.advance();
                        parser
                            .operators(Precedence::Sign)
                            .map(|right| Expr::call("POWER", vec![left, right]).kind)
                    }
                    Precedence::Concat if !parser.is(0, "||") => parser.other_operator(left),
                    _ => parser.binary(left, precedence),
                };
                left = parser.node(kind?, start)?;
            }
            Ok(left)
        });
        self.height = self.height.max(outer_height);
        expr
    }

    /// Builds an expression whose source span runs from `start` to the last token parsed. Fails if
    /// expressions nest deeper than `MAX_DEPTH`.
    pub(super) fn node(&mut self, kind: ExprKind, start: Span) -> Result<Expr> {
        self.height += 1;
        if self.height > MAX_DEPTH {
            Err(too_deep(self.span()))
        } else {
            Ok(Expr {
                kind,
                span: self.since(start),
            })
        }
    }

    /// Returns the precedence of the next token without consuming it, or `None` if it is not an
    /// operator.
    fn next_operator(&mut self) -> Option<Precedence> {
        self.tried.extend(["AND", "BETWEEN", "LIKE"]);
        let text = match self.kind() {
            Kind::Word(word) => word.as_str(),
            Kind::Symbol(symbol) => symbol,
            _ => return None,
        };
        Some(match text {
            "OR" => Precedence::Or,
            "AND" => Precedence::And,
            "IS" | "NOT" | "BETWEEN" | "IN" | "LIKE" | "=" | "<>" | "!=" | "<" | "<=" | ">"
            | ">=" => Precedence::Predicate,
            "ILIKE"
                if self.is_name(1)
                    || self.is_string(1)
                    || self.is(1, "(")
                    || self.token(1).kind == Kind::Parameter =>
            {
                Precedence::Predicate
            }
            "OPERATOR" if self.is(1, "(") => Precedence::Concat,
            _ if text == "||" || OTHERS.iter().any(|(symbol, _)| *symbol == text) => {
                Precedence::Concat
            }
            "^" => Precedence::Power,
            "." if self.is_bounded => Precedence::Postfix,
            "COLLATE" if self.is_bounded && self.is_name(1) => Precedence::Postfix,
            "+" | "-" => Precedence::Sum,
            "*" | "/" | "%" => Precedence::Product,
            "->" if !self.is(1, "*") => Precedence::Postfix,
            "AT" if self.is(1, "TIME") => Precedence::Postfix,
            "[" | "::" | "->>" => Precedence::Postfix,
            _ => return None,
        })
    }

    /// Parses the rest of `a AND b AND …` or `a OR b OR …` after its `first` operand. `precedence`
    /// selects the operator.
    fn and_or_chain(&mut self, first: Expr, precedence: Precedence) -> Result<ExprKind> {
        let is_or = precedence == Precedence::Or;
        let mut operands = vec![first];
        while self.eat(if is_or { "OR" } else { "AND" }) {
            operands.push(self.operators(if is_or {
                Precedence::And
            } else {
                Precedence::Not
            })?);
        }

        Ok(if is_or {
            ExprKind::Or(operands)
        } else {
            ExprKind::And(operands)
        })
    }

    /// Parses an arithmetic operator with its right operand, or a chain of `||`.
    fn binary(&mut self, left: Expr, precedence: Precedence) -> Result<ExprKind> {
        let (operator, right) = match precedence {
            Precedence::Sum => (self.choose(SUMS), Precedence::Product),
            _ => (self.choose(PRODUCTS), Precedence::Power),
        };
        if let Some(operator) = operator {
            return Ok(ExprKind::Arithmetic {
                operator,
                left: Box::new(left),
                right: self.boxed(right)?,
            });
        }

        let mut arguments = vec![left];
        while self.eat("||") {
            arguments.push(self.operators(Precedence::Sum)?);
        }
        Ok(ExprKind::Concat(arguments))
    }

    /// Parses a PostgreSQL operator such as `~` and its right operand into a function call.
    fn other_operator(&mut self, left: Expr) -> Result<ExprKind> {
        let is_spelt_out = self.eat_all(&["OPERATOR", "("]);
        self.skip_schema();
        let symbol = self.token_text();
        let function = self
            .choose(OTHERS)
            .ok_or_else(|| self.expected("an operator such as ~"))?;
        if is_spelt_out {
            self.expect(")")?;
        }

        let right = self.operators(Precedence::Sum)?;
        self.height += 1;
        let call = Expr::call(
            function,
            match symbol {
                "<@" => vec![right, left],
                "~*" | "!~*" => vec![left, right, Expr::text("i")],
                "#>" | "#>>" => vec![left, right.cast(Type::array(Type::String))],
                _ => vec![left, right],
            },
        );
        Ok(if symbol.starts_with('!') {
            ExprKind::Not(Box::new(call))
        } else {
            call.kind
        })
    }

    /// Parses the right-hand side of a comparison, which may begin with `ANY`, `SOME` or `ALL`, and
    /// returns the whole comparison.
    fn comparison(&mut self, left: Expr, operator: Comparison) -> Result<ExprKind> {
        if self.is(1, "(")
            && let Some(is_all) = self.choose(&[("ANY", false), ("SOME", false), ("ALL", true)])
        {
            return self.quantified(left, operator, is_all);
        }

        let right = self.value()?;
        match (&left.kind, &right.kind) {
            (ExprKind::Row(left), ExprKind::Row(right)) if left.len() == right.len() => {
                self.row_comparison(left.iter().cloned().zip(right.iter().cloned()), operator)
            }
            _ => Ok(left.comparison(operator, right).kind),
        }
    }

    /// Expands a row comparison such as `(a, b) < (c, d)` into ANDs and ORs. The first pair that
    /// differs decides the result.
    fn row_comparison(
        &mut self,
        pairs: impl ExactSizeIterator<Item = (Expr, Expr)>,
        operator: Comparison,
    ) -> Result<ExprKind> {
        let strict = match operator {
            Comparison::Less | Comparison::LessOrEqual => Comparison::Less,
            Comparison::Greater | Comparison::GreaterOrEqual => Comparison::Greater,
            _ => {
                let all = pairs
                    .map(|(left, right)| left.comparison(operator, right))
                    .collect();
                return Ok(if operator == Comparison::Equal {
                    ExprKind::And(all)
                } else {
                    ExprKind::Or(all)
                });
            }
        };

        let count = pairs.len();
        let mut equal = Vec::new();
        let mut branches = Vec::new();
        for ((left, right), number) in pairs.zip(1..) {
            let mut branch = equal
                .iter()
                .map(|equality| self.clone_operand(equality))
                .collect::<Result<Vec<_>>>()?;
            branch.push(self.clone_operand(&left)?.comparison(
                if number == count { operator } else { strict },
                self.clone_operand(&right)?,
            ));
            branches.push(Expr::new(ExprKind::And(branch)));
            equal.push(left.comparison(Comparison::Equal, right));
        }
        self.height += 1;
        Ok(ExprKind::Or(branches))
    }

    /// Clones an operand for syntax that expands to several uses of it. Fails on a subquery, or if
    /// the statement has copied too many nodes.
    pub(super) fn clone_operand(&mut self, expr: &Expr) -> Result<Expr> {
        if expr.walk().any(Expr::is_extension) {
            return Err(Error::not_built("In this place, a subquery").at(expr.span));
        }
        self.copied_nodes += expr.walk().count() + expr.to_string().len() / size_of::<Expr>();
        crate::select::check_copies(self.copied_nodes, expr).map(|()| expr.clone())
    }

    /// Parses the subquery or array after `ANY`, `SOME` or `ALL` in a comparison.
    fn quantified(&mut self, value: Expr, operator: Comparison, is_all: bool) -> Result<ExprKind> {
        self.require_bounded("ANY or ALL")?;
        self.height += 1;
        let array = match (self.is_subquery(), operator, is_all) {
            (true, Comparison::Equal, false) => return self.in_predicate(value),
            (true, Comparison::NotEqual, true) => {
                return Ok(ExprKind::Not(Box::new(Expr::new(
                    self.in_predicate(value)?,
                ))));
            }
            (true, ..) => Expr::new(self.subquery_as(SubqueryUsage::Extremes, Vec::new())?),
            (false, ..) => self.operand(Precedence::Or)?,
        };
        Ok(ExprKind::Quantified {
            value: Box::new(value),
            operator,
            is_all,
            array: Box::new(array),
        })
    }

    /// Parses a parenthesised subquery as an expression. `usage` says how its rows are used, as by
    /// `EXISTS` or `IN`. For `IN`, `values` is the left-hand side.
    fn subquery_as(&mut self, usage: SubqueryUsage, values: Vec<Expr>) -> Result<ExprKind> {
        Ok(ExprKind::Subquery {
            usage,
            block: self.subquery()?,
            sought: values,
        })
    }

    /// Parses the list or subquery after `IN`.
    fn in_predicate(&mut self, value: Expr) -> Result<ExprKind> {
        if self.is_subquery() {
            return self.subquery_as(SubqueryUsage::In, row_values(value));
        }

        let list = self.parenthesised(Self::expression)?;
        let ExprKind::Row(sought) = value.kind else {
            return Ok(ExprKind::In {
                value: Box::new(value),
                list,
            });
        };
        let block = self.add(Block::Values(list.into_iter().map(row_values).collect()))?;
        Ok(ExprKind::Subquery {
            usage: SubqueryUsage::In,
            block,
            sought,
        })
    }

    /// Parses the comparison, `IS`, `BETWEEN`, `IN` or `LIKE` that follows `value`.
    fn predicate(&mut self, value: Box<Expr>, start: Span) -> Result<ExprKind> {
        if let Some(operator) = self.choose(COMPARISONS) {
            return self.comparison(*value, operator);
        }

        let is = self.eat("IS");
        let not = self.eat("NOT");
        let kind = if is && self.eat("DISTINCT") {
            self.expect("FROM")?;
            let operator = if not {
                Comparison::NotDistinct
            } else {
                Comparison::Distinct
            };
            return Ok(ExprKind::Compare {
                operator,
                left: value,
                right: self.boxed(Precedence::Concat)?,
            });
        } else if is && let Some(truth) = self.choose(&[("TRUE", true), ("FALSE", false)]) {
            value
                .comparison(Comparison::NotDistinct, Expr::boolean(truth))
                .kind
        } else if is {
            if !self.eat("UNKNOWN") {
                self.expect("NULL")?;
            }
            ExprKind::IsNull(value)
        } else {
            self.keyword_predicate(value)?
        };

        Ok(if not {
            ExprKind::Not(Box::new(self.node(kind, start)?))
        } else {
            kind
        })
    }

    /// Parses the `BETWEEN`, `IN`, `LIKE` or `ILIKE` that follows `value`.
    fn keyword_predicate(&mut self, value: Box<Expr>) -> Result<ExprKind> {
        if self.eat("BETWEEN") {
            let low = self.boxed(Precedence::Concat)?;
            self.expect("AND")?;
            Ok(ExprKind::Between {
                value,
                low,
                high: self.boxed(Precedence::Concat)?,
            })
        } else if self.eat("IN") {
            self.in_predicate(*value)
        } else if let Some(ignores_case) = self.choose(&[("LIKE", false), ("ILIKE", true)]) {
            self.like(*value, ignores_case)
        } else {
            Err(self.expected("BETWEEN, IN or LIKE"))
        }
    }

    /// Parses the pattern and optional `ESCAPE` after `value LIKE`, or after `ILIKE` if
    /// `ignores_case`. A bounded query may also give a list of patterns with `ANY`.
    fn like(&mut self, value: Expr, ignores_case: bool) -> Result<ExprKind> {
        let folded = |text| {
            Box::new(if ignores_case {
                Expr::call("LCASE", vec![text])
            } else {
                text
            })
        };
        let has_list = self.is_bounded && self.eat_all(&["ANY", "(", "ARRAY", "["]);
        let mut patterns = if has_list {
            self.list_until("]", Self::value)?
        } else {
            vec![self.value()?]
        };

        self.height += usize::from(ignores_case) + usize::from(has_list);
        let escape = self
            .clause("ESCAPE", Self::escape)?
            .or(self.is_postgres().then_some('\\'));
        let escape = escape.map(|character| {
            if ignores_case {
                character.to_ascii_lowercase()
            } else {
                character
            }
        });
        let like = |value, pattern| ExprKind::Like {
            value: folded(value),
            pattern: folded(pattern),
            escape,
        };

        if !has_list {
            return Ok(like(value, patterns.remove(0)));
        }
        self.expect(")")?;
        patterns
            .into_iter()
            .map(|pattern| Ok(Expr::new(like(self.clone_operand(&value)?, pattern))))
            .collect::<Result<_>>()
            .map(ExprKind::Or)
    }

    /// Parses the one-character string after the `ESCAPE` of `LIKE`.
    fn escape(&mut self) -> Result<char> {
        let span = self.span();
        self.string()?
            .parse()
            .map_err(|_| Error::invalid("ESCAPE takes one character.").at(span))
    }

    /// Parses one postfix operator after `base`, such as a field access, `COLLATE` or `AT TIME
    /// ZONE`.
    fn postfix(&mut self, base: Box<Expr>) -> Result<ExprKind> {
        let has_name = matches!(self.token(1).kind, Kind::Word(_) | Kind::Quoted(_));
        if self.eat(".") || (has_name && self.eat("->")) {
            Ok(ExprKind::Field {
                base,
                name: self.member()?,
            })
        } else if let Some(function) = self.choose(&[("->", "JSON_GET"), ("->>", "JSON_GET_TEXT")])
        {
            Ok(Expr::call(
                function,
                vec![
                    *base,
                    self.nested(|parser| parser.operand(Precedence::Postfix))?,
                ],
            )
            .kind)
        } else if self.eat("COLLATE") {
            self.skip_schema();
            let name = self.name()?;
            let is_binary = ["DEFAULT", "C", "POSIX"].contains(&&*name.text.to_uppercase());
            if is_binary {
                Ok(base.kind)
            } else {
                Err(Error::not_built("A collation other than \"C\"").at(name.span))
            }
        } else if self.is_bounded && self.eat_all(&["AT", "TIME", "ZONE"]) {
            Ok(Expr::call(
                "TIMEZONE",
                vec![
                    self.nested(|parser| parser.operand(Precedence::Postfix))?,
                    *base,
                ],
            )
            .kind)
        } else if self.eat("::") {
            self.cast_to(*base)
        } else if self.eat("[") {
            let index = self.boxed(Precedence::Concat)?;
            self.expect("]")?;
            Ok(ExprKind::Subscript { base, index })
        } else {
            Err(
                Error::invalid("A running query has no AT TIME ZONE. Use CONVERT_TZ.")
                    .at(self.span()),
            )
        }
    }

    /// Parses the name after `.`, `->` or `AS`.
    pub(super) fn member(&mut self) -> Result<Name> {
        if !self.is(0, "FROM") {
            self.any_identifier()
        } else {
            self.name()
        }
    }

    /// Parses one operand of an expression, with any leading sign or `NOT`. `lowest` is the weakest
    /// operator precedence allowed here, which may rule out `NOT`.
    fn operand(&mut self, lowest: Precedence) -> Result<Expr> {
        let start = self.span();
        let kind = if let Some(literal) = self.literal()? {
            Ok(ExprKind::Literal(literal))
        } else if self.is_subquery() {
            self.subquery_as(SubqueryUsage::Scalar, Vec::new())
        } else if self.eat("(") {
            let inner = self.expression()?;
            if !(self.is_bounded && self.eat(",")) {
                return self.expect(")").map(|()| inner);
            }
            self.row(inner)
        } else if self.eat("+") {
            return self.operators(Precedence::Sign);
        } else if self.eat("-") {
            self.boxed(Precedence::Sign).map(ExprKind::Negate)
        } else if lowest <= Precedence::Not && self.eat("NOT") {
            self.boxed(Precedence::Not).map(ExprKind::Not)
        } else {
            self.primary_expression()
        };
        self.node(kind?, start)
    }

    /// Parses the rest of a row constructor `(a, b, …)` after its first comma.
    fn row(&mut self, first: Expr) -> Result<ExprKind> {
        let others = self.list_until(")", Self::expression)?;
        Ok(ExprKind::Row([first].into_iter().chain(others).collect()))
    }

    /// Parses an operand such as `CASE`, `CAST`, a constructor, a function call or a column
    /// reference.
    fn primary_expression(&mut self) -> Result<ExprKind> {
        if self.is(3, "(") || self.is(3, ".") {
            self.skip_schema();
        }

        if self.eat("CASE") {
            self.case()
        } else if self.is(1, "(")
            && let Some(usage) = self.choose(&[
                ("EXISTS", SubqueryUsage::Exists),
                ("ARRAY", SubqueryUsage::Array),
            ])
        {
            self.subquery_as(usage, Vec::new())
        } else if self.is(1, "(") && self.eat("TRY_CAST") {
            self.try_cast()
        } else if (self.is_string(1) || self.is_number(1)) && self.eat("INTERVAL") {
            self.interval()
        } else if self.eat("CAST") {
            self.cast()
        } else if self.eat_all(&["ARRAY", "["]) {
            self.list_until("]", Self::expression).map(ExprKind::Array)
        } else if self.eat_all(&["MAP", "("]) {
            self.list_until(")", |parser| {
                Ok((parser.expression()?, parser.assigned_value()?))
            })
            .map(ExprKind::Map)
        } else if self.eat_all(&["STRUCT", "("]) {
            self.structure()
        } else if (self.is_name(0) || self.is(0, "LEFT") || self.is(0, "RIGHT")) && self.is(1, "(")
        {
            self.call()
        } else {
            self.reference()
        }
    }

    /// Parses `:=` and the expression after it.
    fn assigned_value(&mut self) -> Result<Expr> {
        self.expect(":=")?;
        self.expression()
    }

    /// Parses the fields after `STRUCT(`.
    fn structure(&mut self) -> Result<ExprKind> {
        let fields =
            self.list_until(")", |parser| Ok((parser.name()?, parser.assigned_value()?)))?;
        check_distinct("field", fields.iter().map(|(name, _)| name))?;
        Ok(ExprKind::Struct(fields))
    }

    /// Parses the `(value AS type)` that follows `CAST`.
    fn cast(&mut self) -> Result<ExprKind> {
        self.expect("(")?;
        let value = self.boxed(Precedence::Or)?;
        self.expect("AS")?;
        let cast = self.cast_to(*value)?;
        self.expect(")").map(|()| cast)
    }

    /// Parses `TRY_CAST`. In a push or persistent query it becomes a plain cast, since any failed
    /// cast gives NULL there.
    fn try_cast(&mut self) -> Result<ExprKind> {
        Ok(match self.cast()? {
            ExprKind::Cast { value, to } if self.is_bounded => ExprKind::TryCast { value, to },
            cast => cast,
        })
    }

    /// Parses the value of an `INTERVAL`: `'1 day 2 hours'`, `'3' MONTH` or `5 MINUTES`.
    fn interval(&mut self) -> Result<ExprKind> {
        let mut text = if self.is_string(0) {
            self.string()?
        } else {
            self.count::<u64>()?.to_string()
        };
        if matches!(self.kind(), Kind::Word(word) if word.len() > 2 && crate::values::Interval::from_unit(word).is_some())
        {
            if text.trim().parse::<i64>().is_err() {
                return Err(
                    Error::invalid("Before a unit, an INTERVAL is a whole number.").at(self.span()),
                );
            }
            text = format!("{text} {}", self.any_identifier()?.text);
            if self.is(0, "(") {
                self.parenthesised(Self::count::<u8>)?;
            }
        }
        self.height += 1;
        Ok(Expr::text(&text).cast(Label::Interval.ty()).kind)
    }

    /// Parses the rest of a `CASE … END` expression, after the keyword `CASE`.
    fn case(&mut self) -> Result<ExprKind> {
        let operand = if self.is(0, "WHEN") {
            None
        } else {
            Some(self.boxed(Precedence::Or)?)
        };
        let mut branches = Vec::new();
        while branches.is_empty() || self.is(0, "WHEN") {
            self.expect("WHEN")?;
            let when = self.expression()?;
            self.expect("THEN")?;
            branches.push((when, self.expression()?));
        }

        let otherwise = self.clause("ELSE", |parser| parser.boxed(Precedence::Or))?;
        self.expect("END")?;
        Ok(ExprKind::Case {
            operand,
            branches,
            otherwise,
        })
    }

    /// Parses a column, a lambda variable, a parameter such as `$1`, or a typed literal such as
    /// `DATE '…'`.
    fn reference(&mut self) -> Result<ExprKind> {
        if self.is(0, "SELECT") {
            return Err(Error::new(
                crate::ErrorKind::Syntax,
                "A subquery stands in parentheses of its own.",
            )
            .at(self.span()));
        }

        if *self.kind() == Kind::Parameter {
            let number = self.token_text()[1..].parse::<std::num::NonZeroU16>();
            let number = number.map_err(|_| self.expected("a parameter from $1 to $65535"))?;
            self.advance();
            return Ok(ExprKind::Parameter(number.get().into()));
        }

        if !self.is_name(0) {
            return Err(self.expected("an expression"));
        }

        let is_time = ["DATE", "TIME", "TIMESTAMP", "TIMESTAMPTZ"]
            .iter()
            .any(|name| self.is(0, name));
        if is_time
            && (self.is_string(1) || (self.is(3, "ZONE") && !self.is(1, "AT") && self.is_string(4)))
        {
            let to = self.ty()?;
            let start = self.span();
            let text = ExprKind::Literal(Literal::String(self.string()?));
            return Ok(self.node(text, start)?.cast(to).kind);
        }

        let name = self.name()?;
        if self.eat(".") {
            return Ok(ExprKind::Column {
                source: Some(name),
                name: self.member()?,
            });
        }

        Ok(if self.variables.contains(&name.text) {
            ExprKind::Variable(name)
        } else {
            ExprKind::Column { source: None, name }
        })
    }
}

/// Returns the values of a row `(a, b)`, or any other expression as a list of one.
pub(super) fn row_values(expr: Expr) -> Vec<Expr> {
    if let ExprKind::Row(values) = expr.kind {
        values
    } else {
        vec![expr]
    }
}
