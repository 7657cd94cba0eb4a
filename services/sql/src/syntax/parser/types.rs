//! The names of types.

use super::{MAX_STATEMENT_BYTES, Parser, check_distinct};
use crate::syntax::{Expr, ExprKind};
use crate::types::Label;
use crate::{Error, ErrorKind, Result, Type};

const PRIMITIVES: &[(&str, Type)] = &[
    ("BOOLEAN", Type::Boolean),
    ("INT", Type::Integer),
    ("INTEGER", Type::Integer),
    ("BIGINT", Type::BigInt),
    ("DOUBLE", Type::Double),
    ("STRING", Type::String),
    ("VARCHAR", Type::String),
    ("BYTES", Type::Bytes),
    ("DATE", Type::Date),
    ("TIME", Type::Time),
    ("TIMESTAMP", Type::Timestamp),
];

/// PostgreSQL's type names, which casts accept.
const POSTGRES: &[(&str, Type)] = &[
    ("BOOL", Type::Boolean),
    ("INT2", Type::Integer),
    ("INT4", Type::Integer),
    ("SMALLINT", Type::Integer),
    ("INT8", Type::BigInt),
    ("FLOAT", Type::Double),
    ("FLOAT4", Type::Double),
    ("FLOAT8", Type::Double),
    ("TEXT", Type::String),
    ("REAL", Type::Double),
    ("BYTEA", Type::Bytes),
    ("UUID", Type::String),
    ("NAME", Type::String),
    ("CHAR", Type::String),
    ("CHARACTER", Type::String),
    ("BPCHAR", Type::String),
    ("REGPROC", Type::String),
    ("OID", Type::BigInt),
];

impl Parser<'_> {
    /// Parses a type and returns a cast of `value` to it.
    pub(super) fn cast_to(&mut self, value: Expr) -> Result<ExprKind> {
        let was_select = std::mem::replace(&mut self.is_select, true);
        let start = self.position;
        let is_uuid = self.is(0, "UUID");
        let is_char = self.is(0, "CHAR") || self.is(0, "CHARACTER");
        let to = self.ty()?;
        self.is_select = was_select;

        let length = self.tokens[start..self.position]
            .iter()
            .find_map(|token| self.text[token.span.start..token.span.end].parse().ok())
            .or((is_char && self.position == start + 1).then_some(1));

        let is_postgres_text = self.is_postgres() && to == Type::String;
        let value = value.cast(to);
        if is_postgres_text && let Some(length) = length {
            self.height += 1;
            Ok(Expr::call("LEFT", vec![value, Expr::number(length)]).kind)
        } else if is_postgres_text && is_uuid {
            self.height += 1;
            Ok(Expr::call("UUID_TEXT", vec![value]).kind)
        } else {
            Ok(value.kind)
        }
    }

    /// Parses a SQL data type, including any `ARRAY` or `[]` suffixes.
    pub(super) fn ty(&mut self) -> Result<Type> {
        let start = self.span();
        let mut ty = self.nested(Self::base_type)?;
        while self.eat("ARRAY") || self.eat_all(&["[", "]"]) {
            ty = Type::array(ty)
                .check_limits()
                .map_err(|error| error.at(self.since(start)))?;
        }

        if self.recursion > 0 && ty.is_primitive() {
            Ok(ty)
        } else {
            ty.check_limits().map_err(|error| error.at(start))
        }
    }

    /// Parses a type up to any `ARRAY` or `[]` suffix.
    fn base_type(&mut self) -> Result<Type> {
        let start = self.span();
        self.skip_schema();
        let ty = if self.eat_all(&["ARRAY", "<"]) {
            Type::array(self.ty()?)
        } else if self.eat_all(&["MAP", "<"]) {
            let key = self.ty()?;
            self.expect(",")?;
            Type::map(key, self.ty()?)
        } else if self.eat_all(&["STRUCT", "<>"]) {
            return Ok(Type::Struct(Vec::new()));
        } else if self.eat_all(&["STRUCT", "<"]) {
            let fields = self.list_until(">", |parser| Ok((parser.name()?, parser.ty()?)))?;
            check_distinct("field", fields.iter().map(|(name, _)| name))?;
            return Ok(Type::Struct(
                fields
                    .into_iter()
                    .map(|(name, ty)| (name.text, ty))
                    .collect(),
            ));
        } else if self.eat("DECIMAL")
            || (self.is_select && !self.types.contains_key("NUMERIC") && self.eat("NUMERIC"))
        {
            if self.is_bounded && !self.is(0, "(") {
                return Ok(Type::NUMERIC);
            }

            self.expect("(")?;
            let precision = self.count()?;
            let scale = if self.is_bounded && self.is(0, ")") {
                0
            } else {
                self.expect(",").and_then(|()| self.count())?
            };
            self.expect(")")?;
            return Type::decimal(precision, scale).map_err(|error| error.at(self.since(start)));
        } else {
            return self.named_type();
        };
        self.expect(">")?;
        Ok(ty)
    }

    /// Parses a type that is given by its name: a primitive type such as `VARCHAR(20)`, or a custom
    /// type.
    fn named_type(&mut self) -> Result<Type> {
        if !self.is_name(0) {
            return Err(self.expected("a type"));
        }

        let name = self.name()?;
        let folded = name.text.to_uppercase();
        _ = (folded == "DOUBLE" && self.eat("PRECISION"))
            || (folded == "CHARACTER" && self.eat("VARYING"));
        if self.is_postgres() && folded.starts_with("TIME") && self.is(0, "(") {
            return Err(Error::not_built("The precision of a time").at(self.span()));
        }

        // ksqlDB ignores the parameters of VARCHAR(20) and VARCHAR(STRING).
        if self.is(0, "(") {
            self.parenthesised(|parser| {
                if parser.eat("STRING") {
                    Ok(0)
                } else {
                    parser.count::<u32>()
                }
            })?;
        }

        self.eat_all(&["WITHOUT", "TIME", "ZONE"]);
        if self.is_select && folded == "TIMESTAMP" && self.eat_all(&["WITH", "TIME", "ZONE"]) {
            return Ok(Label::Zoned.ty());
        }

        let primitive = PRIMITIVES
            .iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(&name.text));
        if let Some((_, ty)) = primitive {
            return Ok(ty.clone());
        }

        let Some(custom) = self
            .types
            .get(&name.text)
            .or_else(|| self.types.get(&folded))
        else {
            let postgres = POSTGRES
                .iter()
                .find(|(known, _)| *known == folded)
                .map(|(_, ty)| ty.clone());
            if let Some(ty) = postgres.or_else(|| Label::from_name(&folded).map(Label::ty))
                && self.is_select
            {
                return Ok(ty);
            }

            let known = PRIMITIVES
                .iter()
                .map(|(name, _)| *name)
                .chain(self.types.keys().map(String::as_str));
            return Err(Error::unknown("type", &name.text, known).at(name.span));
        };

        self.custom_parts += custom.size_and_depth().0;
        if self.custom_parts > MAX_STATEMENT_BYTES / 8 {
            let message =
                "With its custom types spelt out, the statement is beyond MAX_STATEMENT_BYTES.";
            return Err(Error::new(ErrorKind::Limit, message).at(name.span));
        }
        Ok(custom.clone())
    }
}
