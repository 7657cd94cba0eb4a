//! Each function has an example, which the reference shows.

use std::fmt::Write;

use sqllogictest::{DB, DBOutput, DefaultColumnType, Runner};

use super::*;
use crate::Value;
use crate::expression::tests::{check, outcome};
use crate::expression::{Column, Context, Scope};
use crate::select::Explosion;
use crate::syntax::{parse_expression, parse_type};
use crate::values::text;

const EXAMPLES: &str = include_str!("../../tests/functions.slt");

const ROWS: [Option<i32>; 4] = [Some(1), None, Some(4), Some(1)];

fn example(function: &Function) -> (&'static str, String) {
    let mut records = EXAMPLES
        .split("\nquery\nSELECT ")
        .filter_map(|it| it.split_once("\n----\n"));
    let (call, rows) = records
        .find(|it| it.0.starts_with(&format!("{}(", function.name)))
        .expect(function.name);
    (call, rows.trim().replace('\n', "; "))
}

fn scope(is_running: bool) -> Scope {
    let mut scope = Scope::default();
    scope.rules.is_running = is_running;
    scope.rules.merges = is_running;
    scope.push(Column::new(None, "X", Type::Integer));
    scope
}

fn aggregate(call: &str) -> Aggregate {
    Aggregate::new(&scope(true), &parse_expression(call).unwrap()).unwrap()
}

fn state(aggregate: &Aggregate, rows: impl IntoIterator<Item = (usize, Option<i32>)>) -> Value {
    let mut state = aggregate.initial();
    let mut positions = Positions::default();
    for (offset, x) in rows {
        aggregate
            .update(
                &mut state,
                &mut positions,
                &[x.into()],
                1,
                &mut Context::new(0, 0).at_offset(offset as i64),
            )
            .unwrap();
    }

    let is_stored = aggregate::FUNCTIONS
        .iter()
        .any(|it| it.name == aggregate.name());
    assert!(
        !is_stored || aggregate.state_type().schema().validate(&state).is_ok(),
        "{state:?}"
    );
    state
}

/// The rows of a call.
fn rows(call: &str, scope: &Scope) -> Result<Vec<String>> {
    let expr = parse_expression(call)?;
    let cx = &mut Context::new(86_400_000, 1);
    Ok(
        if expr.as_call().is_some_and(|(name, _)| is_aggregate(name)) {
            let aggregate = Aggregate::new(scope, &expr)?;
            vec![text(
                &aggregate.result(&state(&aggregate, ROWS.into_iter().enumerate())),
                aggregate.ty(),
            )]
        } else if let Some(explosion) = Explosion::new(scope, [&expr])? {
            explosion
                .results(&[], cx)
                .map(|row| text(&row[0], &explosion.scope.columns()[1].ty))
                .collect()
        } else {
            scope
                .compile(&expr)
                .map(|it| vec![text(&it.evaluate(&[], cx), it.ty().unwrap())])?
        },
    )
}

struct Calls;

impl DB for Calls {
    type Error = crate::Error;
    type ColumnType = DefaultColumnType;

    fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>> {
        let call = sql.trim_start_matches("SELECT");
        let rows = rows(call, &scope(true)).or_else(|_| rows(call, &scope(false)))?;
        Ok(DBOutput::Rows {
            types: Vec::new(),
            rows: rows.into_iter().map(|row| vec![row]).collect(),
        })
    }
}

#[test]
fn each_function_gives_the_value_of_its_example() {
    let mut runner = Runner::new(|| async { Ok(Calls) });
    let records = sqllogictest::parse(EXAMPLES).unwrap();
    let wrong: String = records
        .into_iter()
        .filter_map(|it| Some(runner.run(it).err()?.to_string()))
        .collect();
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn merging_and_undoing_agree_with_adding() {
    for function in aggregate::FUNCTIONS {
        let aggregate = aggregate(example(function).0);
        let rows = || ROWS.into_iter().enumerate();
        let whole = aggregate.result(&state(&aggregate, rows()));
        for cut in 0..=ROWS.len() {
            let mut merged = state(&aggregate, rows().take(cut));
            aggregate.merge(&mut merged, state(&aggregate, rows().skip(cut)));
            assert_eq!(
                aggregate.result(&merged),
                whole,
                "{} at {cut}",
                function.name
            );
        }

        if aggregate.can_undo() {
            let mut undone = state(&aggregate, [(0, Some(10))].into_iter().chain(rows()));
            aggregate
                .update(
                    &mut undone,
                    &mut Positions::default(),
                    &[10.into()],
                    -1,
                    &mut Context::new(0, 0),
                )
                .unwrap();
            assert_eq!(aggregate.result(&undone), whole, "{}", function.name);
        }
    }
}

#[test]
fn a_stored_sketch_of_distinct_values_is_near_and_small() {
    let mut scope = scope(true);
    scope.rules.has_inexact_states = true;
    let aggregate =
        Aggregate::new(&scope, &parse_expression("COUNT_DISTINCT(x)").unwrap()).unwrap();
    let of = |numbers: std::ops::Range<i32>| state(&aggregate, numbers.map(Some).enumerate());
    assert_eq!(aggregate.result(&of(0..2047)), Value::Int64(2047));
    let mut merged = of(0..1000);
    aggregate.merge(&mut merged, of(500..40_000));
    aggregate.merge(&mut merged, of(30_000..100_000));
    assert!(
        aggregate
            .result(&merged)
            .as_i64()
            .unwrap()
            .abs_diff(100_000)
            < 3000
    );
    assert_eq!(merged.as_bytes().unwrap().len(), 16 << 10);
}

#[test]
fn an_overload_is_chosen_by_the_least_conversion() {
    check(
        "ROUND(-2.5) → -2: DECIMAL(2, 0)
        CEIL(9.5) → 10.0: DECIMAL(3, 1)
        GREATEST(1.5, 10.25) → 10.25: DECIMAL(4, 2)
        GREATEST(1, rowtime) → 5: BIGINT
        COALESCE(n, rowtime) → 5: BIGINT
        SUBSTRING('abcdef', rowtime) → ef: STRING
        TRANSFORM(ARRAY[1], x => TRANSFORM(ARRAY[2], y => x + y)) → [[3]]: ARRAY<ARRAY<INTEGER>>
        FILTER(ARRAY[1], x => x) → Expected a lambda that gives BOOLEAN, but this gives INTEGER.
        UCSE('a') → There is no function UCSE. Did you mean UCASE?
        COUNT(*) → COUNT is an aggregate function…",
    );
}

/// Extreme arguments in every position of every overload: there is an error at worst.
#[test]
fn no_function_panics() {
    let extremes = |ty: &str| -> Vec<String> {
        let values: &[&str] = match ty {
            "INTEGER" => &[
                "0",
                "-1",
                "2147483647",
                "-2147483648",
                "-9223372036854775808",
                "9223372036854775807",
            ],
            "BIGINT" => &["-9223372036854775808", "9223372036854775807"],
            "DOUBLE" => &["0E0 / 0", "-1E308"],
            "DECIMAL" => &["-99.99"],
            "STRING" => &["''", "'한😀'", "'y'", "'$[\"'"],
            "BYTES" => &["TO_BYTES('', 'hex')", "TO_BYTES('ff00', 'hex')"],
            "DATE" => &["FROM_DAYS(2147483647)"],
            "TIME" => &["TIME '23:59'"],
            "TIMESTAMP" => &["FROM_UNIXTIME(-9223372036854775808)"],
            "INTERVAL" => &[
                "INTERVAL '0 days'",
                "INTERVAL '-2000000000 months'",
                "INTERVAL '90000000 days'",
            ],
            "UNIT" => return vec!["DAYS".into()],
            _ if ty.starts_with("ARRAY") => &["ARRAY['a', NULL]"],
            _ if ty.starts_with("MAP") => &["MAP(s := 'a')"],
            _ => &["'a'"],
        };

        let null = parse_type(ty).map_or("NULL".into(), |ty| format!("CAST(NULL AS {ty})"));
        values
            .iter()
            .map(|value| (*value).to_owned())
            .chain([null])
            .collect()
    };

    let mut evaluated = 0;
    for function in all().filter(|function| function.kind() == Kind::Scalar) {
        for signature in function.signatures() {
            let choices: Vec<_> = signature
                .parameters
                .iter()
                .map(|(_, ty)| extremes(ty.trim_end_matches('.')))
                .collect();
            let combinations: usize = choices.iter().map(Vec::len).product();

            for mut number in (0..combinations).step_by(combinations / 40 * 2 + 1) {
                let arguments = choices.iter().map(|values| {
                    let value = values[number % values.len()].as_str();
                    number /= values.len();
                    value
                });
                let call = format!(
                    "{}({})",
                    function.name,
                    arguments.collect::<Vec<_>>().join(", ")
                );
                evaluated += usize::from(!outcome(&call, true).starts_with("There is no"));
            }
        }
    }
    assert!(evaluated > 1500, "{evaluated}");
}

fn reference() -> String {
    let mut page = String::from(
        "# SQL's functions\n\n\
         All functions of [the language](language.md). `DESCRIBE FUNCTION name;` shows the same at the prompt.\n\n\
         | in a signature | means |\n|---|---|\n\
         | `?` | this parameter and those behind it may be left out |\n\
         | `...` | any number of arguments |\n\
         | `#` | one of the types that are listed, the same everywhere |\n\
         | one letter | any type, the same wherever the letter stands |\n\
         | `UNIT` | `MILLISECONDS`, `SECONDS`, `MINUTES`, `HOURS` or `DAYS` |\n\n\
         A scalar function gives NULL for a NULL argument, unless it is marked with †. The examples of aggregates \
         are over four rows, in which `x` is 1, NULL, 4 and 1, and those of a running query where one takes them. Times are in UTC unless a \
         zone is given.\n\n",
    );

    let aliases: Vec<String> = ALIASES
        .iter()
        .map(|(alias, name)| format!("`{alias}` for `{name}`"))
        .collect();
    writeln!(page, "Other names: {}.", aliases.join(", ")).unwrap();

    let mut category = "";
    let mut sorted = Vec::from_iter(all());
    sorted.sort_by_key(|it| (it.category, it.name));
    for function in sorted {
        if std::mem::replace(&mut category, function.category) != category {
            let title = if matches!(category, "JSON" | "URL") {
                category.into()
            } else {
                category[..1].to_owned() + &category[1..].to_lowercase()
            };
            write!(
                page,
                "\n## {title}\n\n| function | gives | example |\n|---|---|---|\n"
            )
            .unwrap();
        }

        let forms = function.forms.iter().map(|form| {
            let (parameters, result) = form.signature.rsplit_once("->").unwrap();
            let each = if form.each.len() > 1 {
                format!(" for `{}`", form.each.join("`, `"))
            } else {
                String::new()
            };
            let mark = if form.takes_null && function.kind() == Kind::Scalar {
                " †"
            } else {
                ""
            };
            format!(
                "`{}({}) →{result}`{each}{mark}",
                function.name,
                parameters.trim()
            )
        });

        let forms = forms.collect::<Vec<_>>().join("<br>");
        let (call, value) = example(function);
        writeln!(
            page,
            "| {forms} | {} | `{call}` is `{value}` |",
            function.help
        )
        .unwrap();
    }

    page += "\n## In the dialect postgres\n\n| function | differs |\n|---|---|\n";
    for function in aggregate::POSTGRES.iter().chain(postgres::FUNCTIONS) {
        writeln!(page, "| `{}` | {} |", function.name, function.help).unwrap();
    }
    page
}

#[test]
fn the_reference_is_made_from_the_table() {
    let path = "../../docs/sql/functions.md";
    if std::env::var_os("OTTLA_TEST_WRITE_DOCS").is_some() {
        std::fs::write(path, reference()).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == reference(),
        "run this test with OTTLA_TEST_WRITE_DOCS=1"
    );
}
