//! Overload resolution by the types of the arguments.

use super::pattern::{Coercion, Overload, Pattern, TypeBindings};
use super::{Form, Function};
use crate::error::state;
use crate::expression::{Compiler, Node, Operation, widen};
use crate::syntax::{Expr, ExprKind, Name};
use crate::types::MAX_PRECISION;
use crate::{Error, Label, Result, Type};

/// The maximum number of signatures that an error message lists.
const LISTED_MAX: usize = 10;

/// ksqlDB's functions that treat every time as UTC, whatever the session's zone is.
const IN_UTC: [&str; 3] = ["CONVERT_TZ", "FORMAT_TIMESTAMP", "UNIX_TIMESTAMP"];

/// A function call after overload resolution, with its arguments converted to the parameters'
/// types.
pub(super) struct ResolvedCall {
    pub form: &'static Form,
    /// The compiled arguments. A lambda is represented by its body.
    pub arguments: Vec<Node>,
    pub(crate) lambdas: usize,
    pub ty: Type,
}

/// An argument before overload resolution. A lambda's body is compiled later, once the overload has
/// given types to its parameters.
pub(super) enum Argument<'a> {
    Value(Node),
    Unit(i64),
    Lambda(&'a [Name], &'a Expr),
}

/// Looks up a function by name in the compiler's dialect, and fails if it is unknown.
pub(super) fn function(compiler: &Compiler<'_>, name: &Name) -> Result<&'static Function> {
    let known = || super::all().map(|function| function.name);
    super::find_in_dialect(&name.text, compiler.is_postgres())
        .ok_or_else(|| Error::unknown_function(&name.text, known()).at(name.span))
}

/// Compiles a call's arguments, and binds them to the overload that fits.
pub(super) fn resolve(
    compiler: &mut Compiler<'_>,
    function: &Function,
    exprs: &[Expr],
) -> Result<ResolvedCall> {
    let mut arguments = Vec::new();
    for expr in exprs {
        arguments.push(match &expr.kind {
            ExprKind::Unit(unit) => Argument::Unit(unit.ms()),
            ExprKind::Lambda { parameters, body } => Argument::Lambda(parameters, body),
            _ => Argument::Value(compiler.node(expr)?),
        });
    }

    if ["COALESCE", "GREATEST", "LEAST", "NULLIF"].contains(&function.name) {
        let nodes: Vec<_> = values_mut(&mut arguments).collect();
        if let Some(subject) = nodes.iter().find(|node| node.implied_time_type().is_some()) {
            for node in &nodes {
                node.infer_type_from(subject);
                if function.name != "COALESCE"
                    && let Some(text) = node.as_text()
                {
                    compiler.instant_of_literal(subject, text, function.name == "NULLIF")?;
                }
            }
        }
        compiler.coerce_string_literals(nodes)?;
    }

    if ["COALESCE", "IFNULL", "GREATEST", "LEAST", "NULLIF"].contains(&function.name) {
        compiler.align_times(values_mut(&mut arguments).collect())?;
    }
    bind(compiler, function, arguments)
}

/// Iterates mutably over the compiled arguments, skipping lambdas.
fn values_mut<'a>(arguments: &'a mut [Argument<'_>]) -> impl Iterator<Item = &'a mut Node> {
    arguments.iter_mut().filter_map(|argument| {
        if let Argument::Value(node) = argument {
            Some(node)
        } else {
            None
        }
    })
}

/// Chooses the overload, converts the arguments to its parameter types, compiles any lambdas and
/// derives the result type.
pub(super) fn bind(
    compiler: &mut Compiler<'_>,
    function: &Function,
    mut arguments: Vec<Argument<'_>>,
) -> Result<ResolvedCall> {
    let (overload, mut letters) = choose(function, &arguments).or_else(|error| {
        // If no overload takes `ROWTIME` as a number, retry with it as a timestamp.
        values_mut(&mut arguments)
            .for_each(|node| *node = std::mem::replace(node, Node::NULL).into_instant());
        choose(function, &arguments).map_err(|_| error)
    })?;
    if IN_UTC.contains(&function.name)
        && let Some(text) = values_mut(&mut arguments)
            .next()
            .filter(|argument| argument.ty == Some(Type::String))
    {
        text.times = Some(Box::new(Type::Timestamp));
    }

    let takes_time =
        |pattern: &Pattern| compiler.is_postgres() && *pattern == Pattern::Exact(Type::Timestamp);
    let patterns = overload.patterns(arguments.len()).unwrap_or_default();
    let is_zoned = patterns.iter().zip(&arguments).any(|(pattern, argument)| {
        matches!(argument, Argument::Value(node) if node.is(Label::Zoned) || node.is_instant() && takes_time(pattern))
    });
    let zoned = Pattern::Exact(Label::Zoned.ty());
    let patterns = patterns.into_iter().map(|pattern| {
        if is_zoned && takes_time(pattern) {
            &zoned
        } else {
            pattern
        }
    });
    let patterns: Vec<_> = patterns.collect();
    let lambdas = arguments
        .iter()
        .filter(|argument| matches!(argument, Argument::Lambda(..)))
        .count();

    let mut nodes = Vec::new();
    for (pattern, argument) in patterns.into_iter().zip(arguments) {
        nodes.push(match (argument, pattern) {
            (Argument::Lambda(names, body), Pattern::Lambda(parameters, result)) => {
                let types = parameters
                    .iter()
                    .map(|parameter| parameter.resolve(&letters))
                    .collect::<Option<_>>();
                let node = compiler.lambda(
                    names,
                    types.ok_or_else(|| untyped_null_error(function))?,
                    body,
                )?;
                check_lambda_result(node, result, &mut letters)
                    .map_err(|error| error.at(body.span))?
            }
            (Argument::Value(node), _) => convert(node, pattern, &letters)?,
            (Argument::Unit(ms), _) => Node::new(Operation::Constant(ms.into()), Type::BigInt),
            (Argument::Lambda(..), _) => Node::NULL,
        });
    }

    let ty = match result_type(function, &overload, &nodes, &letters)? {
        Type::Timestamp if is_zoned && overload.form.result.is_none() => Label::Zoned.ty(),
        // Rounding 9.5 takes another digit.
        Type::Decimal {
            precision: precision @ 1..MAX_PRECISION,
            scale,
        } if matches!(function.name, "CEIL" | "FLOOR" | "ROUND") => {
            compiler.effective_type(&Type::Decimal {
                precision: precision + 1,
                scale,
            })
        }
        ty => compiler.effective_type(&ty),
    };
    Ok(ResolvedCall {
        form: overload.form,
        arguments: nodes,
        lambdas,
        ty,
    })
}

/// Builds the error for a call whose types cannot be inferred from a bare NULL.
fn untyped_null_error(function: &Function) -> Error {
    Error::invalid(format!(
        "{} cannot tell the type of a bare NULL. Write CAST(NULL AS STRING), say.",
        function.name
    ))
}

/// Checks that a lambda's `body` has the result type that the function's signature expects, and
/// returns the body. Type variables in `pattern`, such as `T`, are bound in `letters`.
fn check_lambda_result(body: Node, pattern: &Pattern, letters: &mut TypeBindings) -> Result<Node> {
    let expected = pattern.resolve(letters);
    let found = body.type_text();
    match body
        .ty
        .as_ref()
        .is_none_or(|ty| pattern.accepts(ty, Coercion::Exact, letters))
    {
        true => Ok(body),
        false => {
            let expected = expected.map_or_else(String::new, |ty| format!("{ty:#}"));
            Err(Error::invalid(format!(
                "Expected a lambda that gives {expected}, but this gives {found}."
            )))
        }
    }
}

/// Converts a SQL function's argument to the type that its parameter, described by `pattern`,
/// requires. `letters` holds the types bound to the signature's type variables.
fn convert(node: Node, pattern: &Pattern, letters: &TypeBindings) -> Result<Node> {
    let ty = match (pattern, &node.ty) {
        (Pattern::Exact(Type::Integer), Some(Type::BigInt))
        | (Pattern::Decimal, Some(Type::Decimal { .. })) => None,
        (Pattern::Decimal, Some(ty)) => ty
            .digits()
            .map(|(precision, scale)| Type::decimal(precision, scale))
            .transpose()?,
        (Pattern::Decimal, None) if node.is_untyped_parameter() => Some(Type::NUMERIC),
        _ => pattern.resolve(letters),
    };
    if let Some(ty) = ty {
        node.converted(&ty)
    } else {
        Ok(node)
    }
}

/// Derives a call's result type from the chosen overload. `letters` holds the types bound to the
/// signature's type variables.
fn result_type(
    function: &Function,
    overload: &Overload,
    arguments: &[Node],
    letters: &TypeBindings,
) -> Result<Type> {
    let types: Vec<_> = arguments.iter().map(|node| node.ty.clone()).collect();
    if let Some(result) = overload.form.result {
        return result(&types);
    }

    // A DECIMAL in the result is the narrowest that holds all DECIMAL arguments.
    let decimal = || {
        let mut decimals = types
            .iter()
            .flatten()
            .filter(|ty| matches!(ty, Type::Decimal { .. }));
        decimals
            .next()
            .and_then(|first| decimals.try_fold(first.clone(), |common, ty| widen(&common, ty)))
    };
    let ty = match &overload.result {
        Pattern::Decimal => decimal(),
        Pattern::Array(element) if **element == Pattern::Decimal => decimal().map(Type::array),
        pattern => pattern.resolve(letters),
    };
    ty.ok_or_else(|| untyped_null_error(function))?
        .check_limits()
}

/// Chooses the SQL function's overload that needs the least conversion of the arguments.
fn choose(function: &Function, arguments: &[Argument<'_>]) -> Result<(Overload, TypeBindings)> {
    let overloads: Vec<Overload> = function.overloads().collect();
    let fits = [Coercion::Exact, Coercion::Implicit, Coercion::Standard];
    for fit in fits {
        let best = overloads
            .iter()
            .filter_map(|overload| Some((overload, match_overload(overload, arguments, fit)?)))
            .min_by_key(|(overload, _)| parameter_type_rank(overload, arguments));
        if let Some((overload, letters)) = best {
            return Ok((overload.clone(), letters));
        }
    }

    let mut message = format!(
        "There is no {}. The function takes:",
        call_text(function, arguments)
    );
    for signature in overloads.iter().take(LISTED_MAX).map(Overload::signature) {
        let parameters: Vec<_> = signature
            .parameters
            .iter()
            .map(|(name, ty)| format!("{name} {ty}"))
            .collect();
        message += &format!("\n  {}({})", function.name, parameters.join(", "));
    }
    Err(Error::invalid(message).with_state(state::UNDEFINED_FUNCTION))
}

/// Ranks an overload by the types that it would give to untyped parameters; lower is better.
/// PostgreSQL prefers text, then the widest number, so that `abs($1)` loses no fraction.
fn parameter_type_rank(overload: &Overload, arguments: &[Argument<'_>]) -> usize {
    let rank = |(pattern, argument): (&Pattern, &Argument<'_>)| match (pattern, argument) {
        (Pattern::Exact(Type::String), _) => 0,
        (Pattern::Exact(Type::Double), Argument::Value(node)) if node.is_untyped_parameter() => 1,
        (_, Argument::Value(node)) if node.is_untyped_parameter() => 2,
        _ => 0,
    };
    overload
        .patterns(arguments.len())
        .into_iter()
        .flatten()
        .zip(arguments)
        .map(rank)
        .sum()
}

/// Matches a call's arguments against one overload of a SQL function, allowing the implicit
/// conversions that `fit` permits. Returns the types inferred for the overload's type variables, or
/// `None` on a mismatch.
fn match_overload(
    overload: &Overload,
    arguments: &[Argument<'_>],
    fit: Coercion,
) -> Option<TypeBindings> {
    let mut letters = TypeBindings::new();
    let accepts = |(pattern, argument): (&Pattern, &Argument<'_>)| match (pattern, argument) {
        (Pattern::Unit, Argument::Unit(_)) => true,
        (Pattern::Lambda(parameters, _), Argument::Lambda(names, _)) => {
            parameters.len() == names.len()
        }
        (Pattern::Lambda(..), _) => false,
        (_, Argument::Value(node)) => node
            .ty
            .as_ref()
            .is_none_or(|ty| pattern.accepts(ty, fit, &mut letters)),
        _ => false,
    };
    overload
        .patterns(arguments.len())?
        .into_iter()
        .zip(arguments)
        .all(accepts)
        .then_some(letters)
}

/// Formats the function's name with its argument types, for an error message.
fn call_text(function: &Function, arguments: &[Argument<'_>]) -> String {
    let types = arguments.iter().map(|argument| match argument {
        Argument::Value(node) => node.type_text(),
        Argument::Unit(_) => "UNIT".to_owned(),
        Argument::Lambda(names, _) => format!("a lambda of {}", names.len()),
    });
    format!(
        "{}({})",
        function.name,
        types.collect::<Vec<_>>().join(", ")
    )
}
