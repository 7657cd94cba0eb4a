//! Expressions, by the precedence of their operators.

use super::{MAX_DEPTH, Parser, distinct, too_deep};
use crate::syntax::lexer::Kind;
use crate::syntax::print::Precedence;
use crate::syntax::{Arithmetic, Comparison, Expr, ExprKind, Literal, Name};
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
const PRODUCTS: &[(&str, Arithmetic)] =
    &[("*", Arithmetic::Multiply), ("/", Arithmetic::Divide), ("%", Arithmetic::Modulus)];

/// The functions whose first argument is a unit of time.
const WITH_UNIT: [&str; 6] = ["DATEADD", "DATESUB", "TIMEADD", "TIMESUB", "TIMESTAMPADD", "TIMESTAMPSUB"];

impl Parser<'_> {
    pub(super) fn expression(&mut self) -> Result<Expr> {
        self.operators(Precedence::Or)
    }

    /// An expression without comparisons and logic, unless they are in parentheses.
    pub(super) fn value(&mut self) -> Result<Expr> {
        self.operators(Precedence::Concat)
    }

    fn boxed(&mut self, lowest: Precedence) -> Result<Box<Expr>> {
        self.operators(lowest).map(Box::new)
    }

    /// Takes operators that bind at least as tightly as `lowest`. Every node that is made here
    /// contains all that was read before it, so a count gives the height of the tree.
    fn operators(&mut self, lowest: Precedence) -> Result<Expr> {
        let outer_height = std::mem::take(&mut self.height);
        let expr = self.nested(|parser| {
            let start = parser.span();
            let mut left = parser.operand(lowest)?;
            while let Some(precedence) = parser.next_operator().filter(|next| *next >= lowest) {
                let kind = match precedence {
                    Precedence::Or | Precedence::And => parser.logic(left, precedence),
                    Precedence::Predicate => parser.predicate(Box::new(left), start),
                    Precedence::Postfix => parser.postfix(Box::new(left)),
                    _ => parser.binary(left, precedence),
                };
                left = parser.node(kind?, start)?;
            }
            Ok(left)
        });
        self.height = self.height.max(outer_height);
        expr
    }

    fn node(&mut self, kind: ExprKind, start: Span) -> Result<Expr> {
        self.height += 1;
        if self.height > MAX_DEPTH {
            Err(too_deep(self.span()))
        } else {
            Ok(Expr { kind, span: self.since(start) })
        }
    }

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
            "IS" | "NOT" | "BETWEEN" | "IN" | "LIKE" | "=" | "<>" | "!=" | "<" | "<=" | ">" | ">=" => {
                Precedence::Predicate
            }
            "||" => Precedence::Concat,
            "+" | "-" => Precedence::Sum,
            "*" | "/" | "%" => Precedence::Product,
            "->" if !self.is(1, "*") => Precedence::Postfix,
            "AT" if self.is(1, "TIME") => Precedence::Postfix,
            "[" | "::" => Precedence::Postfix,
            _ => return None,
        })
    }

    fn logic(&mut self, first: Expr, precedence: Precedence) -> Result<ExprKind> {
        let is_or = precedence == Precedence::Or;
        let mut operands = vec![first];
        while self.eat(if is_or { "OR" } else { "AND" }) {
            operands.push(self.operators(if is_or { Precedence::And } else { Precedence::Not })?);
        }
        Ok(if is_or { ExprKind::Or(operands) } else { ExprKind::And(operands) })
    }

    fn binary(&mut self, left: Expr, precedence: Precedence) -> Result<ExprKind> {
        let (operator, right) = match precedence {
            Precedence::Sum => (self.choose(SUMS), Precedence::Product),
            _ => (self.choose(PRODUCTS), Precedence::Sign),
        };
        if let Some(operator) = operator {
            return Ok(ExprKind::Arithmetic { operator, left: Box::new(left), right: self.boxed(right)? });
        }
        let mut arguments = vec![left];
        while self.eat("||") {
            arguments.push(self.operators(Precedence::Sum)?);
        }
        Ok(ExprKind::Concat(arguments))
    }

    fn predicate(&mut self, value: Box<Expr>, start: Span) -> Result<ExprKind> {
        if let Some(operator) = self.choose(COMPARISONS) {
            return Ok(ExprKind::Compare { operator, left: value, right: self.boxed(Precedence::Concat)? });
        }
        let (is, not) = (self.eat("IS"), self.eat("NOT"));
        let kind = if is && self.eat("DISTINCT") {
            self.expect("FROM")?;
            let operator = if not { Comparison::NotDistinct } else { Comparison::Distinct };
            return Ok(ExprKind::Compare { operator, left: value, right: self.boxed(Precedence::Concat)? });
        } else if is {
            self.expect("NULL")?;
            ExprKind::IsNull(value)
        } else {
            self.membership(value)?
        };
        Ok(if not { ExprKind::Not(Box::new(self.node(kind, start)?)) } else { kind })
    }

    fn membership(&mut self, value: Box<Expr>) -> Result<ExprKind> {
        if self.eat("BETWEEN") {
            let low = self.boxed(Precedence::Concat)?;
            self.expect("AND")?;
            Ok(ExprKind::Between { value, low, high: self.boxed(Precedence::Concat)? })
        } else if self.eat("IN") {
            Ok(ExprKind::In { value, list: self.parenthesised(Self::expression)? })
        } else if self.eat("LIKE") {
            let pattern = self.boxed(Precedence::Concat)?;
            Ok(ExprKind::Like { value, pattern, escape: self.clause("ESCAPE", Self::escape)? })
        } else {
            Err(self.expected("BETWEEN, IN or LIKE"))
        }
    }

    fn escape(&mut self) -> Result<char> {
        let span = self.span();
        self.string()?.parse().map_err(|_| Error::invalid("ESCAPE takes one character.").at(span))
    }

    fn postfix(&mut self, base: Box<Expr>) -> Result<ExprKind> {
        if self.eat("->") {
            Ok(ExprKind::Field { base, name: self.member()? })
        } else if self.eat("::") {
            Ok(ExprKind::Cast { value: base, to: self.ty()? })
        } else if self.eat("[") {
            let index = self.boxed(Precedence::Concat)?;
            self.expect("]")?;
            Ok(ExprKind::Subscript { base, index })
        } else {
            Err(Error::invalid("There is no AT TIME ZONE. Use CONVERT_TZ.").at(self.span()))
        }
    }

    /// The name behind `.`, `->` or AS.
    pub(super) fn member(&mut self) -> Result<Name> {
        if self.is_select && !self.is(0, "FROM") { self.word() } else { self.name() }
    }

    fn operand(&mut self, lowest: Precedence) -> Result<Expr> {
        let start = self.span();
        let kind = if let Some(literal) = self.literal()? {
            Ok(ExprKind::Literal(literal))
        } else if self.eat("(") {
            let inner = self.expression()?;
            return self.expect(")").map(|()| inner);
        } else if self.eat("+") {
            return self.operators(Precedence::Sign);
        } else if self.eat("-") {
            self.boxed(Precedence::Sign).map(ExprKind::Negate)
        } else if lowest <= Precedence::Not && self.eat("NOT") {
            self.boxed(Precedence::Not).map(ExprKind::Not)
        } else {
            self.construction()
        };
        self.node(kind?, start)
    }

    fn construction(&mut self) -> Result<ExprKind> {
        if self.eat("CASE") {
            self.case()
        } else if self.eat("CAST") {
            self.cast()
        } else if self.eat_all(&["ARRAY", "["]) {
            self.list_until("]", Self::expression).map(ExprKind::Array)
        } else if self.eat_all(&["MAP", "("]) {
            self.list_until(")", |parser| Ok((parser.expression()?, parser.assigned()?))).map(ExprKind::Map)
        } else if self.eat_all(&["STRUCT", "("]) {
            self.structure()
        } else if self.is_name(0) && self.is(1, "(") {
            self.call()
        } else {
            self.reference()
        }
    }

    fn assigned(&mut self) -> Result<Expr> {
        self.expect(":=")?;
        self.expression()
    }

    fn structure(&mut self) -> Result<ExprKind> {
        let fields = self.list_until(")", |parser| Ok((parser.name()?, parser.assigned()?)))?;
        distinct("field", fields.iter().map(|(name, _)| name))?;
        Ok(ExprKind::Struct(fields))
    }

    fn cast(&mut self) -> Result<ExprKind> {
        self.expect("(")?;
        let value = self.boxed(Precedence::Or)?;
        self.expect("AS")?;
        let to = self.ty()?;
        self.expect(")")?;
        Ok(ExprKind::Cast { value, to })
    }

    fn case(&mut self) -> Result<ExprKind> {
        let operand = if self.is(0, "WHEN") { None } else { Some(self.boxed(Precedence::Concat)?) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.is(0, "WHEN") {
            self.expect("WHEN")?;
            let when = self.expression()?;
            self.expect("THEN")?;
            branches.push((when, self.expression()?));
        }
        let otherwise = self.clause("ELSE", |parser| parser.boxed(Precedence::Or))?;
        self.expect("END")?;
        Ok(ExprKind::Case { operand, branches, otherwise })
    }

    fn reference(&mut self) -> Result<ExprKind> {
        if self.is(0, "SELECT") {
            return Err(Error::not_built("A subquery").at(self.span()));
        }
        if *self.kind() == Kind::Parameter {
            let number = self.raw()[1..].parse::<std::num::NonZeroU16>();
            let number = number.map_err(|_| self.expected("a parameter from $1 to $65535"))?;
            self.advance();
            return Ok(ExprKind::Parameter(number.get().into()));
        }
        if !self.is_name(0) {
            return Err(self.expected("an expression"));
        }
        let name = self.name()?;
        if self.eat(".") {
            return Ok(ExprKind::Column { source: Some(name), name: self.member()? });
        }
        let typed = [Type::Date, Type::Time, Type::Timestamp].into_iter().find(|ty| ty.name() == name.text);
        if let (Some(to), Kind::String(_)) = (typed, self.kind()) {
            let start = self.span();
            let text = ExprKind::Literal(Literal::String(self.string()?));
            return Ok(ExprKind::Cast { value: Box::new(self.node(text, start)?), to });
        }
        Ok(match self.variables.contains(&name.text) {
            true => ExprKind::Variable(name),
            false => ExprKind::Column { source: None, name },
        })
    }

    fn call(&mut self) -> Result<ExprKind> {
        let mut name = self.name()?;
        name.text = name.text.to_uppercase();
        self.expect("(")?;
        let distinct = self.eat("DISTINCT");
        let mut takes_unit = WITH_UNIT.contains(&name.text.as_str());
        let arguments = match !distinct && self.eat_all(&["*", ")"]) {
            true => Vec::new(),
            false => self.list_until(")", |parser| parser.argument(std::mem::take(&mut takes_unit)))?,
        };
        if self.is(0, "OVER") && self.is(1, "(") {
            return Err(Error::not_built("OVER").at(self.span()));
        }
        Ok(ExprKind::Call { name, arguments, distinct })
    }

    fn argument(&mut self, is_unit: bool) -> Result<Expr> {
        let span = self.span();
        if is_unit && let Some(unit) = self.unit() {
            self.height = self.height.max(1);
            return Ok(Expr { kind: ExprKind::Unit(unit), span });
        }
        if self.is_lambda() { self.lambda() } else { self.expression() }
    }

    fn is_lambda(&self) -> bool {
        if !self.is(0, "(") {
            return self.is(1, "=>");
        }
        let last =
            (1..).step_by(2).find(|&ahead| !self.is_name(ahead) || !self.is(ahead + 1, ",")).unwrap_or(1);
        self.is(last + 1, ")") && self.is(last + 2, "=>")
    }

    fn lambda(&mut self) -> Result<Expr> {
        let start = self.span();
        let parameters = if self.is(0, "(") { self.parenthesised(Self::name)? } else { vec![self.name()?] };
        if parameters.len() > 3 {
            return Err(Error::invalid("A lambda has at most three parameters.").at(self.since(start)));
        }
        self.expect("=>")?;
        let outer_variables = self.variables.len();
        for parameter in &parameters {
            if self.variables.contains(&parameter.text) {
                return Err(
                    Error::invalid(format!("The name {parameter} is taken by a lambda.")).at(parameter.span)
                );
            }
            self.variables.push(parameter.text.clone());
        }
        let outer_height = std::mem::take(&mut self.height);
        let body = self.boxed(Precedence::Or)?;
        self.variables.truncate(outer_variables);
        let lambda = self.node(ExprKind::Lambda { parameters, body }, start);
        self.height = self.height.max(outer_height);
        lambda
    }
}
