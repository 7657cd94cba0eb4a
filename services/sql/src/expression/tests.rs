//! Expressions and their values, in running and in bounded queries.

use super::*;
use crate::syntax::{MAX_DEPTH, parse_expression, parse_type};

/// "value: TYPE", with "!" behind it if there was an error; or the refusal.
pub(crate) fn outcome(text: &str, is_running: bool) -> String {
    let mut scope = Scope::default();
    scope.rules.is_running = is_running;
    scope.push(Column::new(Some("T"), "N", Type::Integer));
    scope.push(Column::new(Some("T"), "S", Type::String));
    scope.push(Column::new(Some("T"), "ROWTIME", Type::BigInt));

    let compiled = match parse_expression(text).and_then(|expr| scope.compile(&expr)) {
        Ok(compiled) => compiled,
        Err(error) => return error.to_string(),
    };
    let mut context = Context::new(86_400_000, 1);
    let value = compiled.evaluate(&[Value::Null, Value::Null, 5_i64.into()], &mut context);
    let ty = compiled.ty().unwrap_or(&Type::String);
    let mark = if context.take_errors().is_empty() {
        ""
    } else {
        "!"
    };
    format!("{}: {ty:#}{mark}", values::text(&value, ty))
}

/// Each line is `expression → outcome`, in a running query and in a bounded one. An outcome that
/// ends with `…` is a beginning. The columns N and S are NULL.
pub(crate) fn check(table: &str) {
    let mut wrong = String::new();
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (expression, expected) = line.split_once(" → ").unwrap();
        for is_running in [true, false] {
            let found = outcome(expression, is_running);
            if !expected
                .strip_suffix('…')
                .map_or(found == expected, |start| found.starts_with(start))
            {
                wrong += &format!("{line}\n    but with is_running = {is_running}: {found}\n");
            }
        }
    }
    assert!(wrong.is_empty(), "\n{wrong}");
}

#[test]
fn numbers_keep_their_digits() {
    check(
        "7 / 2 * 2 + -7 % 3 → 5: INTEGER
        2147483647 + 1 → null: INTEGER!
        9223372036854775807 * 2 → null: BIGINT!
        (-9223372036854775807 - 1) / -1 → null: BIGINT!
        -(-2147483647 - 1) → null: INTEGER!
        ROUND(1E30) → null: BIGINT!
        ABS(-2147483647 - 1) → null: INTEGER!
        9007199254740993 + 2 → 9007199254740995: BIGINT
        1 / 0 → null: INTEGER!
        1E0 / 0 → Infinity: DOUBLE
        0.1 + 0.20 → 0.30: DECIMAL(4, 2)
        1.5 * 2 → 3.0: DECIMAL(13, 1)
        -5.5 % 2.0 → -1.5: DECIMAL(2, 1)
        1.0 / 4.0 → 0.250000: DECIMAL(8, 6)
        2.0 / -3.0 → -0.666667: DECIMAL(8, 6)
        0.1 + 2E-1 → 0.30000000000000004: DOUBLE
        9007199254740993 > 9007199254740992.0 → true: BOOLEAN
        1 + 'a' → There is no operator INTEGER + STRING…",
    );
}

#[test]
fn null_is_unknown() {
    check(
        "n = 1 → null: BOOLEAN
        NOT n = 1 → null: BOOLEAN
        n + 1 → null: INTEGER
        n + 1 > 0 OR TRUE → true: BOOLEAN
        2 NOT IN (1, n) → null: BOOLEAN
        1 BETWEEN n AND 0 → false: BOOLEAN
        n IS DISTINCT FROM 1 → true: BOOLEAN
        n IS NOT DISTINCT FROM n → true: BOOLEAN
        'a' + s → null: STRING
        'a' || s → null: STRING
        s LIKE 'a' → null: BOOLEAN
        n = NULL → null: BOOLEAN
        ARRAY[1 / 0, 2] → [null, 2]: ARRAY<INTEGER>!
        COALESCE(CAST('x' AS INT), 2) → 2: INTEGER!",
    );
}

#[test]
fn casts_follow_java() {
    check(
        "CAST(4294967297 AS INT) → null: INTEGER!
        CAST(ARRAY[4294967297] AS ARRAY<INT>) → null: ARRAY<INTEGER>!
        CAST(9223372036854775808.5 AS BIGINT) → null: BIGINT!
        CAST(-1.9 AS BIGINT) → -1: BIGINT
        CAST(1E30 AS INT) → null: INTEGER!
        CAST(' 1.255 ' AS DECIMAL(3, 2)) → 1.26: DECIMAL(3, 2)
        CAST(10 AS DECIMAL(2, 1)) → null: DECIMAL(2, 1)!
        CAST('1e999999999' AS DECIMAL(2, 1)) → null: DECIMAL(2, 1)!
        CAST(1E7 AS STRING) → 1.0E7: STRING
        CAST('Ye' AS BOOLEAN) → true: BOOLEAN
        CAST(CAST('1969-12-31T23:00' AS TIMESTAMP) AS DATE) → 1969-12-31: DATE
        CAST(STRUCT(a := 1, b := 2) AS STRUCT<b STRING, c INT>) → {B=2, C=null}: STRUCT<B STRING, C INTEGER>
        CAST(STRUCT(a := ARRAY[1]) AS STRING) → Struct{A=[1]}: STRING
        CAST(TRUE AS INT) → There is no cast from BOOLEAN to INTEGER.",
    );
}

#[test]
fn values_of_one_list_get_one_type() {
    check(
        "ARRAY[1, '2.5', NULL] → [1.0, 2.5, null]: ARRAY<DECIMAL(11, 1)>
        ARRAY['a', 1, TRUE] → [a, 1, true]: ARRAY<STRING>
        ARRAY[1, 'a'] → 'a' is no INTEGER.
        ARRAY[1, s] → INTEGER and STRING have no common type…
        ARRAY[NULL] → The type of the elements is unknown…
        ARRAY[1] IN (ARRAY['1'], ARRAY['3', NULL], ARRAY[2E0]) → true: BOOLEAN
        CASE WHEN n > 0 THEN 1 ELSE 2.5 END → 2.5: DECIMAL(11, 1)
        CASE 2 WHEN 1 THEN 'a' WHEN 2 THEN 'b' END → b: STRING
        rowtime = '5' AND 5 = '5' → true: BOOLEAN
        rowtime BETWEEN '1970' AND '1970-01-01T00:00:00.005' → true: BOOLEAN
        DATE '2020-01-02' > '2020-01' → true: BOOLEAN",
    );
}

#[test]
fn parts_are_found_by_position_key_and_name() {
    check(
        "ARRAY[1, 2, 3][-1] + ARRAY[1, 2, 3][1] → 4: INTEGER
        ARRAY[1][0] → null: INTEGER
        MAP('a' := STRUCT(도시 := '서울'))['a']->도시 → 서울: STRING
        STRUCT(city := 1)->citi → There is no field CITI. Did you mean CITY?
        `n` IS NULL → true: BOOLEAN
        u.n → There is no source U…
        '서울시' LIKE '_울%' AND 'a%' LIKE 'a!%' ESCAPE '!' AND 'abab' LIKE '%ab' AND 'a' NOT LIKE 'a%a' → true: BOOLEAN",
    );
}

#[test]
fn a_value_that_doubles_again_and_again_is_an_error() {
    check(
        "REDUCE(GENERATE_SERIES(1, 100), 'x', (text, i) => text + text) → null: STRING!
        GENERATE_SERIES(1, 2000000000) → null: ARRAY<INTEGER>!
        LPAD('a', 2000000000, 'b') → null: STRING!",
    );
}

#[test]
fn the_deepest_expressions_fit_the_stack_of_a_thread() {
    let nested = |open: &str, close: &str| {
        format!(
            "{}1{}",
            open.repeat(MAX_DEPTH - 2),
            close.repeat(MAX_DEPTH - 2)
        )
    };
    let texts = [
        nested("ABS(", ")"),
        nested("CASE WHEN TRUE THEN ", " END"),
        nested("ARRAY[", "]"),
        nested("STRUCT(a := ", ")"),
        nested("CAST(", " AS INT)"),
        nested("", " + 1"),
        nested("TRUE IN (", " = 1)")
            .replacen("1 = 1)", "TRUE)", 1)
            .replace(" = 1)", ")"),
    ];

    let thread = std::thread::Builder::new()
        .stack_size(3 << 19)
        .spawn(move || texts.map(|text| outcome(&text, false)));
    for outcome in thread.unwrap().join().unwrap() {
        assert!(
            outcome.contains("INTEGER") || outcome == "true: BOOLEAN",
            "{outcome}"
        );
    }
}

#[test]
fn an_inserted_value_loses_nothing() {
    let insert = |text: &str, ty: &str| {
        let ty = parse_type(ty).unwrap();
        constant(
            &parse_expression(text).unwrap(),
            &ty,
            &mut Context::new(0, 0),
        )
        .ok()
        .map(|it| values::text(&it, &ty))
    };
    assert_eq!(insert("1", "DECIMAL(3, 2)").as_deref(), Some("1.00"));
    assert_eq!(
        insert("STRUCT(b := '10:30')", "STRUCT<a INT, b TIME>").as_deref(),
        Some("{A=null, B=10:30}")
    );

    for (text, ty) in [
        ("1.234", "DECIMAL(3, 2)"),
        ("1.5", "INT"),
        ("2147483648", "INT"),
        ("1", "STRING"),
        ("1 / 0", "INT"),
    ] {
        assert_eq!(insert(text, ty), None, "{text}");
    }
}

#[test]
fn a_list_with_one_zero_contains_the_other() {
    check(
        "0E0 IN (-0E0, 1E0) → true: BOOLEAN
        -0E0 IN (0E0, 1E0) → true: BOOLEAN
        0E0 IN (ROWTIME * -0E0, 1E0) → true: BOOLEAN",
    );
}
