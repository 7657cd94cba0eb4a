//! All functions, each declared once with its signatures, its help and its code.
//!
//! A signature reads `text STRING, start INTEGER, length INTEGER? -> STRING`:
//!
//! | mark | means |
//! |---|---|
//! | `?` | this parameter and those behind it may be left out |
//! | `...` | any number of arguments |
//! | `#` | each type of a list, in turn |
//! | one letter | any type, the same wherever the letter stands |
//! | `(T) => R` | a lambda |

mod aggregate;
mod bytes;
mod call;
mod collection;
mod json;
mod math;
mod overload;
mod pattern;
mod postgres;
mod regex;
mod session;
mod standard;
mod text;
mod time;
mod url;

pub(crate) use self::aggregate::{Aggregate, Positions, digest};
use self::aggregate::{Aggregator, Binding};
use self::call::Call;
pub(crate) use self::call::{BoundCall, call_with, compile_call, compile_table_call};
use self::pattern::Overload;
pub(crate) use self::session::SessionFacts;
use crate::expression::ValueResult;
use crate::{Result, Type};

const TABLE: &[&[Function]] = &[
    aggregate::FUNCTIONS,
    collection::FUNCTIONS,
    text::FUNCTIONS,
    regex::FUNCTIONS,
    bytes::FUNCTIONS,
    math::FUNCTIONS,
    time::FUNCTIONS,
    json::FUNCTIONS,
    url::FUNCTIONS,
    aggregate::BOUNDED,
    standard::arrays::FUNCTIONS,
    standard::json::FUNCTIONS,
    standard::text::FUNCTIONS,
    standard::time::FUNCTIONS,
];

/// The names that other databases have for some functions.
#[rustfmt::skip]
const ALIASES: &[(&str, &str)] = &[
    ("ARRAY_TO_JSON", "TO_JSON"), ("CARDINALITY", "ARRAY_LENGTH"), ("CEILING", "CEIL"),
    ("CHARACTER_LENGTH", "LEN"), ("CHAR_LENGTH", "LEN"), ("CORR", "CORRELATION"),
    ("CURRENT_TIMESTAMP", "NOW"), ("DATEDIFF", "DATE_DIFF"), ("EVERY", "BOOL_AND"),
    ("GEN_RANDOM_UUID", "UUID"), ("LENGTH", "LEN"), ("LOWER", "LCASE"), ("MAX_BY", "ARG_MAX"),
    ("MIN_BY", "ARG_MIN"), ("POW", "POWER"), ("QUANTILE_CONT", "PERCENTILE_CONT"),
    ("QUANTILE_DISC", "PERCENTILE_DISC"), ("ROW_TO_JSON", "TO_JSON"), ("STDDEV", "STDDEV_SAMPLE"),
    ("SUBSTR", "SUBSTRING"), ("TIME_BUCKET", "DATE_BIN"), ("TO_JSONB", "TO_JSON"), ("UNNEST", "EXPLODE"),
    ("UPPER", "UCASE"), ("VARIANCE", "VAR_SAMP"),
];

/// The numeric types, narrowest first, since the standard rules take the first overload that fits.
const NUMBERS: &[&str] = &["INTEGER", "BIGINT", "DECIMAL", "DOUBLE"];
const ORDERED: &[&str] = &[
    "INTEGER",
    "BIGINT",
    "DECIMAL",
    "DOUBLE",
    "STRING",
    "BYTES",
    "DATE",
    "TIME",
    "TIMESTAMP",
];
const SEQUENCES: &[&str] = &["STRING", "BYTES"];

/// A function with all its overloads.
#[derive(Debug)]
pub struct Function {
    /// The name, in upper case.
    pub name: &'static str,
    /// The category that `SHOW FUNCTIONS` lists.
    pub(crate) category: &'static str,
    /// A description in one or two sentences.
    pub help: &'static str,
    forms: &'static [Form],
}

/// The kind of a SQL function: scalar, aggregate or table function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Returns one value per row.
    Scalar,
    /// Returns one value per group of rows.
    Aggregate,
    /// Returns any number of rows per row.
    Table,
}

/// The parameters and result type of one overload of a SQL function, as text for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Signature {
    /// Names and types. The type of a parameter that takes any number of arguments ends with `...`.
    pub parameters: Vec<(String, String)>,
    /// Whether a parameter takes any number of arguments.
    pub variadic: bool,
    /// The type of the result.
    pub result: String,
}

/// Returns the functions that `SHOW FUNCTIONS` lists.
pub fn all() -> impl Iterator<Item = &'static Function> + Clone {
    TABLE.iter().copied().flatten()
}

/// Finds a function by name, ignoring case.
pub fn find(name: &str) -> Option<&'static Function> {
    find_in_dialect(name, false)
}

/// Finds a SQL function by name or alias, preferring PostgreSQL's version if `is_postgres` is set.
/// Also finds functions that are not listed to users: operators, and those that only client tools
/// call.
fn find_in_dialect(name: &str, is_postgres: bool) -> Option<&'static Function> {
    let name = name.to_ascii_uppercase().replace("JSONB_", "JSON_");
    let name = ALIASES
        .iter()
        .find(|(alias, _)| *alias == name)
        .map_or(&*name, |(_, own)| own);
    let own: &[&[_]] = if is_postgres {
        &[postgres::FUNCTIONS, aggregate::POSTGRES]
    } else {
        &[]
    };
    let own = own.iter().copied().flatten();
    own.chain(all())
        .chain(standard::time::OPERATORS)
        .chain(standard::json::OPERATORS)
        .chain(session::FUNCTIONS)
        .find(|function| function.name == name)
}

/// Checks whether `name` is an aggregate function.
pub(crate) fn is_aggregate(name: &str) -> bool {
    find(name).is_some_and(|function| function.kind() == Kind::Aggregate)
}

/// Checks whether `name` is a table function.
pub(crate) fn is_table_function(name: &str) -> bool {
    find(name).is_some_and(|function| function.kind() == Kind::Table)
}

impl Function {
    /// Returns whether this is a scalar, aggregate or table function.
    pub fn kind(&self) -> Kind {
        match self.forms[0].code {
            Implementation::Aggregate(_) => Kind::Aggregate,
            Implementation::Scalar(_) if self.category == "TABLE" => Kind::Table,
            Implementation::Scalar(_) => Kind::Scalar,
        }
    }

    /// Returns the signature of every overload.
    pub(crate) fn signatures(&self) -> Vec<Signature> {
        self.overloads()
            .map(|overload| overload.signature())
            .collect()
    }

    /// Lists every signature with which this SQL function can be called.
    fn overloads(&self) -> impl Iterator<Item = Overload> {
        self.forms.iter().flat_map(Overload::expand)
    }
}

/// The category under which `SHOW FUNCTIONS` lists a function.
struct Category(&'static str);

impl Category {
    /// Declares a built-in SQL function in this category. `forms` lists its overloads.
    const fn function(
        &self,
        name: &'static str,
        help: &'static str,
        forms: &'static [Form],
    ) -> Function {
        Function {
            name,
            category: self.0,
            help,
            forms,
        }
    }
}

/// One signature of a SQL function, with its implementation. The signature may have a type
/// placeholder, and so stand for several overloads.
#[derive(Debug)]
struct Form {
    signature: &'static str,
    /// The types that `#` stands for.
    each: &'static [&'static str],
    code: Implementation,
    /// Whether the code is called with NULL arguments. If false, a NULL argument gives NULL.
    takes_null: bool,
    /// Computes the result type from the argument types, where the signature cannot express it.
    result: Option<fn(&[Option<Type>]) -> Result<Type>>,
}

/// The Rust code behind a SQL function: an evaluator for a scalar or table function, or a factory
/// of aggregators.
#[derive(Clone, Copy, Debug)]
enum Implementation {
    /// A scalar function, or a table function, which returns its values as an array.
    Scalar(fn(&mut Call<'_>) -> ValueResult),
    Aggregate(fn(&mut Binding<'_>) -> Result<Box<dyn Aggregator>>),
}

/// Declares one overload of a scalar SQL function, implemented by `code`. By default a NULL
/// argument gives NULL.
const fn form(signature: &'static str, code: fn(&mut Call<'_>) -> ValueResult) -> Form {
    Form {
        signature,
        each: &[""],
        code: Implementation::Scalar(code),
        takes_null: false,
        result: None,
    }
}

impl Form {
    /// Declares one overload of the SQL function for each type name in `each`. The name replaces
    /// the placeholder `#` in the function's signature.
    const fn each(self, each: &'static [&'static str]) -> Form {
        Form { each, ..self }
    }

    /// Makes this SQL function's implementation run even when an argument is NULL. By default, such
    /// a call returns NULL without running it.
    const fn takes_null(self) -> Form {
        Form {
            takes_null: true,
            ..self
        }
    }

    /// Sets the function that computes the result type from the argument types.
    const fn result(self, result: fn(&[Option<Type>]) -> Result<Type>) -> Form {
        Form {
            result: Some(result),
            ..self
        }
    }
}

#[cfg(test)]
mod tests;
