//! [`Condition`]: the text of a `WHERE`, for rows that are not a topic's.

use crate::expression::{Column, Context, Expression, Scope};
use crate::syntax::parse_expression;
use crate::{Error, Result, Type, Value};

/// A condition that is compiled for rows with certain columns.
#[derive(Debug)]
pub struct Condition {
    expression: Expression,
    context: Context,
}

impl Condition {
    /// Compiles `text` for rows with these names and types. `NOW()` is `now_ms`.
    pub fn new(
        text: &str,
        columns: impl IntoIterator<Item = (String, Type)>,
        now_ms: i64,
    ) -> Result<Self> {
        let mut scope = Scope::default();
        for (name, ty) in columns {
            scope.push(Column::new(None, name, ty));
        }
        Ok(Self {
            expression: scope.compile_condition(&parse_expression(text)?, "WHERE")?,
            context: scope.context(now_ms, 0),
        })
    }

    /// Returns the positions of the columns that it reads. A row may have NULL in the others.
    pub fn columns(&self) -> &[usize] {
        self.expression.columns()
    }

    /// Tells whether it is TRUE for `row`. Fails where a query would count an error.
    pub fn holds(&mut self, row: &[Value]) -> Result<bool> {
        let holds = self.expression.holds(row, &mut self.context);
        match self.context.first_error() {
            Some(message) => Err(Error::invalid(format!("{message}."))),
            None => Ok(holds),
        }
    }
}
