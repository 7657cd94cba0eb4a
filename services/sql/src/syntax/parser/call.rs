//! Parses function calls, including keywords between arguments, `FILTER` and `OVER`.

use super::Parser;
use crate::syntax::print::Precedence;
use crate::syntax::{Expr, ExprKind, FilteredCall, FrameBound, Name, Unit, WindowSpec};
use crate::{Error, Result, Type};

/// The functions whose first argument is a unit of time.
const WITH_UNIT: [&str; 6] = [
    "DATEADD",
    "DATESUB",
    "TIMEADD",
    "TIMESUB",
    "TIMESTAMPADD",
    "TIMESTAMPSUB",
];

impl Parser<'_> {
    /// Parses a function call, with any trailing clauses such as `FILTER` and `OVER`.
    pub(super) fn call(&mut self) -> Result<ExprKind> {
        let mut call = self.call_head()?;
        match &*call.name.text {
            "EXTRACT" => return self.extract(),
            "TRIM" | "POSITION" | "SUBSTRING" => {
                self.keyword_arguments(&mut call.name, &mut call.arguments)?;
            }
            _ if self.is(0, ")") || (!call.distinct && self.eat("*")) => {}
            name => {
                let mut takes_unit = WITH_UNIT.contains(&name);
                call.arguments =
                    self.list(|parser| parser.argument(std::mem::take(&mut takes_unit)))?;
            }
        }
        self.call_tail(call)
    }

    /// Parses a function's name, the opening parenthesis and an optional `DISTINCT`.
    fn call_head(&mut self) -> Result<Box<FilteredCall>> {
        let mut name = self.any_identifier()?;
        name.text = name.text.to_uppercase();
        self.expect("(")?;
        Ok(Box::new(FilteredCall {
            name,
            distinct: self.eat("DISTINCT"),
            arguments: Vec::new(),
            order: Vec::new(),
            filter: None,
        }))
    }

    /// Parses the rest of a call after its arguments, including `ORDER BY`, `WITHIN GROUP`,
    /// `FILTER` and `OVER`.
    fn call_tail(&mut self, mut call: Box<FilteredCall>) -> Result<ExprKind> {
        call.order = self.order_by()?;
        if !self.eat(")") {
            return Err(self.expected("',' or ')'"));
        }
        if let ("COUNT", [only]) = (&*call.name.text, &mut call.arguments[..])
            && let ExprKind::Row(values) = &mut only.kind
        {
            only.kind = ExprKind::Struct(
                (1..)
                    .map(|number| Name::new(format!("F{number}")))
                    .zip(std::mem::take(values))
                    .collect(),
            );
        }

        if ["PERCENTILE_CONT", "PERCENTILE_DISC", "MODE"].contains(&&*call.name.text)
            && self.eat_all(&["WITHIN", "GROUP", "("])
        {
            let Ok([key]) = <[_; 1]>::try_from(self.order_by()?) else {
                return Err(self.expected("ORDER BY with one key"));
            };
            call.arguments.insert(0, key.expr);
            call.arguments.push(Expr::boolean(key.descending));
            self.expect(")")?;
        }

        if self.eat_all(&["FILTER", "(", "WHERE"]) {
            call.filter = Some(self.nested(Self::expression)?);
            self.expect(")")?;
        }

        let extension =
            if (self.is(1, "(") || (self.is_name(1) && !self.is(2, "BY"))) && self.eat("OVER") {
                self.require_bounded("OVER")?;
                let window = if self.is(0, "(") {
                    self.nested(Self::window_spec)?
                } else {
                    WindowSpec {
                        base: Some(self.name()?),
                        ..WindowSpec::default()
                    }
                };
                ExprKind::Over(call, window.into())
            } else if call.filter.is_some() || !call.order.is_empty() {
                self.require_bounded("FILTER or ORDER BY of an aggregate")?;
                ExprKind::Aggregate(call)
            } else {
                return Ok(call.into_plain_call().kind);
            };
        self.height += 2;
        Ok(extension)
    }

    /// Parses `EXTRACT(field FROM time)` after its opening parenthesis.
    fn extract(&mut self) -> Result<ExprKind> {
        let field = if self.is_string(0) {
            self.string()?
        } else {
            self.any_identifier()?.text
        }
        .to_lowercase();
        self.expect("FROM")?;

        let arguments = vec![Expr::text(&field), self.nested(Self::expression)?];
        self.expect(")")?;
        self.height += 1;
        let call = Expr::call(
            if self.is_postgres() {
                "EXTRACT"
            } else {
                "DATE_PART"
            },
            arguments,
        );
        Ok(if self.is_postgres() || field == "epoch" {
            call
        } else {
            call.cast(Type::BigInt)
        }
        .kind)
    }

    /// Parses arguments separated by commas or by keywords, as in `TRIM(LEADING 'x' FROM s)`,
    /// `POSITION('x' IN s)` and `SUBSTRING(s FROM 2 FOR 3)`. May change `name` to the function that
    /// implements that form.
    fn keyword_arguments(&mut self, name: &mut Name, arguments: &mut Vec<Expr>) -> Result<()> {
        let has_side =
            name.text == "TRIM" && (self.is_string(1) || self.is_name(1) || self.is(1, "FROM"));
        if has_side
            && let Some(side) = self.choose(&[
                ("BOTH", "BTRIM"),
                ("LEADING", "LTRIM"),
                ("TRAILING", "RTRIM"),
            ])
        {
            name.text = side.into();
            self.eat("FROM");
        }

        arguments.push(self.nested(Self::value)?);
        if name.text == "SUBSTRING" && (self.is(0, "FROM") || self.is(0, "FOR")) {
            arguments.push(self.clause("FROM", Self::value)?.unwrap_or(Expr::number(1)));
            arguments.extend(self.clause("FOR", Self::value)?);
        } else if name.text == "POSITION" {
            arguments.insert(0, self.expect("IN").and_then(|()| self.value())?);
            name.text = "STRPOS".into();
        } else if self.eat("FROM") {
            arguments.insert(0, self.value()?);
        } else if self.eat(",") {
            arguments.extend(self.list(Self::expression)?);
        }

        if name.text == "TRIM" && (arguments.len() > 1 || self.is_postgres()) {
            name.text = "BTRIM".into();
        }
        Ok(())
    }

    /// Parses a window function's parenthesised specification: the optional base window, `PARTITION
    /// BY`, `ORDER BY` and frame.
    pub(super) fn window_spec(&mut self) -> Result<WindowSpec> {
        const UNITS: &[(&str, Unit)] = &[
            ("ROWS", Unit::Rows),
            ("RANGE", Unit::Range),
            ("GROUPS", Unit::Groups),
        ];

        self.expect("(")?;
        let has_base =
            self.is_name(0) && !self.is(1, "BY") && !UNITS.iter().any(|(word, _)| self.is(0, word));
        let mut window = WindowSpec {
            base: has_base.then(|| self.name()).transpose()?,
            ..WindowSpec::default()
        };
        if self.eat_all(&["PARTITION", "BY"]) {
            window.partition = self.list(Self::expression)?;
        }

        window.order = self.order_by()?;
        if let Some(unit) = self.choose(UNITS) {
            let has_end = self.eat("BETWEEN");
            let start = self.bound("PRECEDING")?;
            let end = if has_end {
                self.expect("AND").and_then(|()| self.bound("FOLLOWING"))?
            } else {
                FrameBound::Current
            };
            window.frame = Some((unit, [start, end]));
        }

        if self.is(0, "EXCLUDE") {
            return Err(Error::not_built("EXCLUDE in a frame").at(self.span()));
        }
        self.expect(")").map(|()| window)
    }

    /// Parses the start or end of a window frame. `outward` is the keyword required after
    /// `UNBOUNDED`: `PRECEDING` for the start, `FOLLOWING` for the end.
    fn bound(&mut self, outward: &'static str) -> Result<FrameBound> {
        if self.eat("UNBOUNDED") {
            return self.expect(outward).map(|()| FrameBound::Unbounded);
        } else if self.eat_all(&["CURRENT", "ROW"]) {
            return Ok(FrameBound::Current);
        }
        let offset = self.value()?;
        let is_following = self.choose(&[("PRECEDING", false), ("FOLLOWING", true)]);
        Ok(FrameBound::Offset(
            offset,
            is_following.ok_or_else(|| self.expected("PRECEDING or FOLLOWING"))?,
        ))
    }

    /// Parses one function argument: a lambda, an expression or, if `is_unit`, a time unit such as
    /// `DAYS`.
    fn argument(&mut self, is_unit: bool) -> Result<Expr> {
        let span = self.span();
        if is_unit && let Some(unit) = self.unit() {
            self.height = self.height.max(1);
            return Ok(Expr {
                kind: ExprKind::Unit(unit),
                span,
            });
        }

        if self.is_lambda() {
            self.lambda()
        } else {
            self.expression()
        }
    }

    /// Tells whether the next tokens begin a lambda, such as `x =>` or `(x, y) =>`.
    fn is_lambda(&self) -> bool {
        if !self.is(0, "(") {
            return self.is(1, "=>");
        }
        let last = (1..)
            .step_by(2)
            .find(|&ahead| !self.is_name(ahead) || !self.is(ahead + 1, ","))
            .unwrap_or(1);
        self.is(last + 1, ")") && self.is(last + 2, "=>")
    }

    /// Parses a lambda expression such as `(x, y) => x + y`, with at most three parameters.
    fn lambda(&mut self) -> Result<Expr> {
        let start = self.span();
        let parameters = if self.is(0, "(") {
            self.parenthesised(Self::name)?
        } else {
            vec![self.name()?]
        };
        if parameters.len() > 3 {
            return Err(
                Error::invalid("A lambda has at most three parameters.").at(self.since(start))
            );
        }

        self.expect("=>")?;
        let outer_variables = self.variables.len();
        for parameter in &parameters {
            if self.variables.contains(&parameter.text) {
                return Err(
                    Error::invalid(format!("The name {parameter} is taken by a lambda."))
                        .at(parameter.span),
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
