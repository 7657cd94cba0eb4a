//! Parameter types, parsed from the signatures in the function table.

use std::collections::BTreeMap;

use super::{Form, Signature};
use crate::expression::{standard_type, widen};
use crate::{Label, Type, syntax};

/// The types bound to a signature's type variables, such as `T`.
pub(super) type TypeBindings = BTreeMap<char, Type>;

/// The type of a parameter or result in a signature, which may match many concrete types.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Pattern {
    Exact(Type),
    /// A decimal of any precision and scale.
    Decimal,
    Letter(char),
    Any,
    /// `DAYS`, `HOURS` and so on.
    Unit,
    Array(Box<Pattern>),
    Map(Box<Pattern>, Box<Pattern>),
    Struct(Vec<(String, Pattern)>),
    Lambda(Vec<Pattern>, Box<Pattern>),
}

/// One parameter in a SQL function's signature: its name, the types that it accepts, and whether it
/// is variadic.
#[derive(Clone, Debug)]
pub(super) struct Parameter {
    name: String,
    text: String,
    pub pattern: Pattern,
    pub(crate) is_variadic: bool,
}

/// One signature of a SQL function: its parameters and its result type.
#[derive(Clone, Debug)]
pub(super) struct Overload {
    pub form: &'static Form,
    pub parameters: Vec<Parameter>,
    pub result: Pattern,
    result_text: String,
}

/// The conversions allowed when an argument's type is matched against a parameter's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coercion {
    Exact,
    /// A number widens, and a string is read as a time or as bytes.
    Implicit,
    /// By the standard rules, a type variable binds to the common type of its arguments, and a
    /// BIGINT is accepted as a count, since integers in JSON are inferred as BIGINT.
    Standard,
}

impl Overload {
    /// Expands a SQL function's signature template into its overloads. The placeholder `#` is
    /// replaced by each type that `form` lists. Each optional parameter adds an overload that stops
    /// before it.
    pub(super) fn expand(form: &'static Form) -> Vec<Overload> {
        let mut overloads = Vec::new();
        for ty in form.each {
            let signature = form.signature.replace('#', ty);
            let (declared, result_text) = signature.rsplit_once("->").unwrap_or_default();
            let result_text = result_text.trim().to_owned();
            let mut overload = Overload {
                form,
                parameters: Vec::new(),
                result: Pattern::new(&result_text),
                result_text,
            };

            for (name, text) in split(declared).filter_map(|parameter| parameter.split_once(' ')) {
                if text.ends_with('?') {
                    overloads.push(overload.clone());
                }

                let text = text.trim_end_matches('?').to_owned();
                let pattern = Pattern::new(text.trim_end_matches('.'));
                let is_variadic = text.ends_with('.');
                overload.parameters.push(Parameter {
                    name: name.to_owned(),
                    text,
                    pattern,
                    is_variadic,
                });
            }
            overloads.push(overload);
        }
        overloads
    }

    /// Returns the overload's parameter names and types and its result type, as text.
    pub(super) fn signature(&self) -> Signature {
        Signature {
            parameters: self
                .parameters
                .iter()
                .map(|each| (each.name.clone(), each.text.clone()))
                .collect(),
            variadic: self
                .parameters
                .iter()
                .any(|parameter| parameter.is_variadic),
            result: self.result_text.clone(),
        }
    }

    /// Returns the type pattern that each of `count` arguments must match, repeating a variadic
    /// parameter's. Returns `None` if the overload does not take that many.
    pub(super) fn patterns(&self, count: usize) -> Option<Vec<&Pattern>> {
        let repeats = (count + 1).checked_sub(self.parameters.len())?;
        let patterns = (self.parameters.iter()).flat_map(|each| {
            std::iter::repeat_n(&each.pattern, if each.is_variadic { repeats } else { 1 })
        });
        Some(patterns.collect()).filter(|patterns: &Vec<_>| patterns.len() == count)
    }
}

/// Splits `text` at the commas outside brackets.
fn split(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let mut previous = ' ';
    let parts = text.split(move |letter| {
        match letter {
            '<' | '(' => depth += 1,
            '>' | ')' if previous != '=' => depth -= 1,
            _ => {}
        }
        previous = letter;
        letter == ',' && depth == 0
    });
    parts.map(str::trim)
}

impl Pattern {
    /// Parses a type pattern from a built-in function's signature, such as `ARRAY<T>` or `(T) =>
    /// U`. Panics on an unknown type.
    fn new(text: &str) -> Pattern {
        if let Some((parameters, result)) = text
            .strip_prefix('(')
            .and_then(|rest| rest.split_once(") => "))
        {
            return Pattern::Lambda(
                split(parameters).map(Pattern::new).collect(),
                Box::new(Pattern::new(result)),
            );
        }

        let (name, inner) = text
            .strip_suffix('>')
            .and_then(|text| text.split_once('<'))
            .unwrap_or((text, ""));
        let mut inner = split(inner);
        let mut next = || Box::new(Pattern::new(inner.next().unwrap_or_default()));

        match name {
            "ARRAY" => Pattern::Array(next()),
            "MAP" => Pattern::Map(next(), next()),
            "STRUCT" => {
                let fields = inner.filter_map(|field| field.split_once(' '));
                Pattern::Struct(
                    fields
                        .map(|(name, ty)| (name.to_owned(), Pattern::new(ty)))
                        .collect(),
                )
            }
            "DECIMAL" => Pattern::Decimal,
            "ANY" => Pattern::Any,
            "NUMERIC" => Pattern::Exact(Type::NUMERIC),
            _ if let Some(label) = Label::from_name(name) => Pattern::Exact(label.ty()),
            "UNIT" => Pattern::Unit,
            _ if let Ok(letter) = name.parse() => Pattern::Letter(letter),
            _ => Pattern::Exact(syntax::parse_type(name).expect("a test reads every signature")),
        }
    }

    /// Tells whether an argument of type `ty` suits this parameter of a SQL function. `fit` says
    /// which implicit conversions are allowed. The types inferred for type variables, such as `T`,
    /// are recorded in `letters`.
    pub(super) fn accepts(&self, ty: &Type, fit: Coercion, letters: &mut TypeBindings) -> bool {
        match (self, ty) {
            (Pattern::Any, _) | (Pattern::Decimal, Type::Decimal { .. }) => true,
            (Pattern::Decimal, _) => fit > Coercion::Exact && ty.digits().is_some(),
            (Pattern::Exact(Type::Integer), Type::BigInt) => fit == Coercion::Standard,
            (Pattern::Exact(Type::Timestamp), Type::Date) => fit == Coercion::Standard,
            (Pattern::Exact(exact), _)
                if fit > Coercion::Exact
                    && (exact == ty.base() || (exact.is(Label::Json) && !ty.is_primitive())) =>
            {
                true
            }
            (Pattern::Exact(exact), _) => {
                exact == ty || (fit > Coercion::Exact && widen(ty, exact).as_ref() == Some(exact))
            }
            (Pattern::Letter(letter), _) => {
                let bound = letters.entry(*letter).or_insert_with(|| ty.clone());
                if bound != ty && fit != Coercion::Standard {
                    return false;
                }
                let Some(common) = standard_type(bound, ty) else {
                    return false;
                };
                *bound = common;
                true
            }
            (Pattern::Array(pattern), Type::Array(element)) => {
                pattern.accepts(element, fit, letters)
            }
            (Pattern::Map(key_pattern, pattern), Type::Map(key, value)) => {
                key_pattern.accepts(key, fit, letters) && pattern.accepts(value, fit, letters)
            }
            _ => false,
        }
    }

    /// Converts this type pattern from a function signature to a concrete SQL type, with the type
    /// variables bound in `letters`. Returns `None` if a variable is unbound, or the pattern
    /// matches many types.
    pub(super) fn resolve(&self, letters: &TypeBindings) -> Option<Type> {
        Some(match self {
            Pattern::Exact(ty) => ty.clone(),
            Pattern::Letter(letter) => letters.get(letter)?.clone(),
            Pattern::Array(element) => Type::array(element.resolve(letters)?),
            Pattern::Map(key, value) => Type::map(key.resolve(letters)?, value.resolve(letters)?),
            Pattern::Struct(fields) => Type::Struct(
                fields
                    .iter()
                    .map(|(name, ty)| Some((name.clone(), ty.resolve(letters)?)))
                    .collect::<Option<_>>()?,
            ),
            Pattern::Decimal | Pattern::Any | Pattern::Unit | Pattern::Lambda(..) => return None,
        })
    }
}
