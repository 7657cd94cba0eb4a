//! The types of `$1` and so on, which a client asks for before it sends their values.
//!
//! A parameter is compiled as a NULL without a type. As in PostgreSQL, the first operator, function
//! or cast that needs a type of it gives it that type for the whole statement.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::{Node, Operation};
use crate::Type;

/// The types of a statement's `$n` parameters, filled in as they are inferred.
#[derive(Debug)]
pub(crate) struct Parameters {
    types: Vec<OnceLock<Type>>,
    /// The position of the parameter that was last compiled without a type.
    latest_unknown: AtomicUsize,
}

impl Parameters {
    /// Creates the table of a statement's parameter types. A parameter declared as `None` has its
    /// type inferred later.
    pub(crate) fn new(declared: Vec<Option<Type>>) -> Arc<Self> {
        let types = declared
            .into_iter()
            .map(|ty| ty.map_or_else(OnceLock::new, OnceLock::from))
            .collect();
        Arc::new(Self {
            types,
            latest_unknown: usize::MAX.into(),
        })
    }

    /// Returns the type of each of the statement's parameters, or `None` for one whose type is not
    /// known yet.
    pub(crate) fn types(&self) -> Vec<Option<Type>> {
        self.types.iter().map(|ty| ty.get().cloned()).collect()
    }

    /// Defaults a SQL parameter such as `$1` to `STRING` when its type cannot be inferred. Applies
    /// to the last untyped parameter that the compiler met. Returns false if there is none.
    pub(crate) fn assume_text(&self) -> bool {
        let latest = self.types.get(self.latest_unknown.load(Ordering::Relaxed));
        latest.is_some_and(|ty| ty.set(Type::String).is_ok())
    }

    /// Builds the expression node for the query parameter `$number`, with the parameter's type if
    /// that is known yet. Returns `None` if there is no such parameter.
    pub(super) fn node(self: &Arc<Self>, number: usize) -> Option<Node> {
        let position = number.checked_sub(1)?;
        let ty = self.types.get(position)?.get().cloned();
        if ty.is_none() {
            self.latest_unknown.store(position, Ordering::Relaxed);
        }
        Some(Node {
            operation: Operation::Parameter(Arc::clone(self), position),
            ty,
            times: None,
        })
    }
}

impl Node {
    /// Tells whether this node is a `$n` parameter whose type is not known yet.
    pub(crate) fn is_untyped_parameter(&self) -> bool {
        self.ty.is_none() && matches!(self.operation, Operation::Parameter(..))
    }

    /// Gives the type `ty` to a statement parameter, such as `$1`, whose type is not yet known.
    /// Does nothing for any other expression.
    pub(crate) fn expect(&self, ty: &Type) {
        if let Operation::Parameter(parameters, position) = &self.operation {
            let is_decimal = matches!(ty, Type::Decimal { .. });
            parameters.types[*position].get_or_init(|| {
                if is_decimal {
                    Type::NUMERIC
                } else {
                    ty.clone()
                }
            });
        }
    }

    /// Infers the type of a `$n` parameter from `other`, the expression that it is compared with.
    /// Does nothing unless this node is a parameter without a type.
    pub(crate) fn infer_type_from(&self, other: &Node) {
        other
            .implied_time_type()
            .or(other.ty.as_ref())
            .inspect(|ty| self.expect(ty));
    }
}
