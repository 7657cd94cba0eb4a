//! Each function has an example, which the reference shows.

use std::fmt::Write;

use super::*;
use crate::Value;
use crate::expression::tests::{check, outcome};
use crate::expression::{Column, Context, Scope};
use crate::select::{Explosion, Grouping};
use crate::syntax::{parse_expression, parse_type};
use crate::values::text;

const EXAMPLES: &str = r#"
    ARRAY_CONCAT(ARRAY[1], ARRAY[1, 2]) → [1, 1, 2]
    ARRAY_CONTAINS(ARRAY[1, 2], 2) → true
    ARRAY_DISTINCT(ARRAY[2, 1, 2]) → [2, 1]
    ARRAY_EXCEPT(ARRAY[3, 1, 2, 3], ARRAY[2]) → [3, 1]
    ARRAY_INTERSECT(ARRAY[3, 1, 2], ARRAY[2, 3]) → [3, 2]
    ARRAY_JOIN(ARRAY[1, NULL], '-') → 1-null
    ARRAY_LENGTH(ARRAY[1, NULL]) → 2
    ARRAY_MAX(ARRAY[1, NULL, 3]) → 3
    ARRAY_MIN(ARRAY[NULL, 2, 3]) → 2
    ARRAY_REMOVE(ARRAY[1, 2, 1], 1) → [2]
    ARRAY_SORT(ARRAY[1, NULL, 3], 'DESC') → [3, 1, null]
    ARRAY_UNION(ARRAY[2, 1], ARRAY[1, 3]) → [2, 1, 3]
    GENERATE_SERIES(1, 8, 3) → [1, 4, 7]
    SLICE(ARRAY[1, 2, 3], 2, NULL) → [2, 3]
    AS_MAP(ARRAY['a', 'b'], ARRAY[1]) → {a=1, b=null}
    ENTRIES(MAP('a' := 1), TRUE) → [{K=a, V=1}]
    MAP_KEYS(MAP('a' := 1)) → [a]
    MAP_UNION(MAP('a' := 1), MAP('a' := 2, 'b' := 3)) → {a=2, b=3}
    MAP_VALUES(MAP('a' := 1)) → [1]
    FILTER(ARRAY[1, 2, 3], x => x > 1) → [2, 3]
    REDUCE(ARRAY[1, 2, 3], 0, (sum, x) => sum + x) → 6
    TRANSFORM(MAP('a' := 1), (k, v) => UCASE(k), (k, v) => v * 2) → {A=2}
    CHR(54620) → 한
    CONCAT('a', NULL, 'b') → ab
    CONCAT_WS('-', 'a', NULL, 'b') → a-b
    ELT(2, 'a', 'b') → b
    FIELD('b', 'a', 'b') → 2
    INITCAP('new YORK') → New York
    INSTR('banana', 'an', -1) → 4
    LCASE('Ab') → ab
    LEN('서울') → 2
    LPAD('7', 4, 'ab') → aba7
    MASK('Ab-12') → Xx-nn
    MASK_KEEP_LEFT('Ab-12', 2) → Ab-nn
    MASK_KEEP_RIGHT('Ab-12', 1) → Xx-n2
    MASK_LEFT('Ab-12', 1) → Xb-12
    MASK_RIGHT('Ab-12', 3, NULL, NULL, '#', NULL) → Ab-##
    REPLACE('banana', 'an', 'o') → booa
    RPAD('서울', 3, '.') → 서울.
    SPLIT('a,,b', ',') → [a, , b]
    SPLIT_TO_MAP('a=1,b=2', ',', '=') → {a=1, b=2}
    SUBSTRING('서울특별시', 3, 2) → 특별
    TRIM(' a ') → a
    UCASE('Ab') → AB
    REGEXP_EXTRACT('(\d+)-(\d+)', 'a 10-20', 2) → 20
    REGEXP_EXTRACT_ALL('\d+', 'a 10-20') → [10, 20]
    REGEXP_REPLACE('10-20', '(\d+)-(\d+)', '$2-$1') → 20-10
    REGEXP_SPLIT_TO_ARRAY('a1b22c', '\d+') → [a, b, c]
    BIGINT_FROM_BYTES(TO_BYTES('0000000000000100', 'hex')) → 256
    DOUBLE_FROM_BYTES(TO_BYTES('3FF8000000000000', 'hex')) → 1.5
    ENCODE('한', 'utf8', 'hex') → ed959c
    FROM_BYTES(TO_BYTES('hi', 'utf8'), 'base64') → aGk=
    INT_FROM_BYTES(TO_BYTES('01000000', 'hex'), 'LITTLE_ENDIAN') → 1
    MD5('') → d41d8cd98f00b204e9800998ecf8427e
    TO_BYTES('6869', 'hex') → aGk=
    UUID(TO_BYTES('0123456789abcdef', 'ascii')) → 30313233-3435-3637-3839-616263646566
    ABS(-1.50) → 1.50
    ACOS(1) → 0.0
    ASIN(1) → 1.5707963267948966
    ATAN(1) → 0.7853981633974483
    ATAN2(0, -1) → 3.141592653589793
    CBRT(8) → 2.0
    CEIL(-1.5) → -1.0
    COS(0) → 1.0
    COSH(0) → 1.0
    COT(0) → Infinity
    DEGREES(PI()) → 180.0
    EXP(0) → 1.0
    FLOOR(-1.5) → -2.0
    GREATEST(1, NULL, 3) → 3
    LEAST('b', NULL, 'a') → a
    LN(1) → 0.0
    LOG(2, 4) → 2.0
    PI() → 3.141592653589793
    POWER(2, 10) → 1024.0
    RADIANS(180) → 3.141592653589793
    RANDOM() < 1 → true
    ROUND(1.005E0, 2) → 1.01
    SIGN(-7) → -1
    SIN(0) → 0.0
    SINH(0) → 0.0
    SQRT(9) → 3.0
    TAN(0) → 0.0
    TANH(0) → 0.0
    TRUNC(-1.59, 1) → -1.50
    COALESCE(NULL, 2, 3) → 2
    IFNULL(NULL, 'a') → a
    NULLIF(1, 1) → null
    AS_VALUE(1) → 1
    GEO_DISTANCE(0, 0, 0, 180) > 20015 → true
    CONVERT_TZ('2024-01-01T00:00', 'UTC', '+09:00') → 2024-01-01T09:00:00.000
    DATEADD(DAYS, 1, '2024-02-28') → 2024-02-29
    DATESUB(DAYS, 1, '2024-01-01') → 2023-12-31
    DATETOSTRING(1, 'd MMM yyyy') → 2 Jan 1970
    FORMAT_DATE('2024-03-01', 'yyyy년 M월 d일') → 2024년 3월 1일
    FORMAT_TIME('15:04', 'h:mm a') → 3:04 PM
    FORMAT_TIMESTAMP('2024-01-01T20:00', 'MM-dd HH:mm', '+09:00') → 01-02 05:00
    FROM_DAYS(1) → 1970-01-02
    FROM_UNIXTIME(1500) → 1970-01-01T00:00:01.500
    PARSE_DATE('01/03/2024', 'dd/MM/yyyy') → 2024-03-01
    PARSE_TIME('3:04 PM', 'h:mm a') → 15:04
    PARSE_TIMESTAMP('20240101 09', 'yyyyMMdd HH', '+09:00') → 2024-01-01T00:00:00.000
    STRINGTODATE('1970-01-03', 'yyyy-MM-dd') → 2
    STRINGTOTIMESTAMP('00:01', 'HH:mm') → 60000
    TIMEADD(HOURS, 2, '23:00') → 01:00
    TIMESTAMPADD(MINUTES, 90, '2024-01-01') → 2024-01-01T01:30:00.000
    TIMESTAMPSUB(SECONDS, 1, '2024-01-01') → 2023-12-31T23:59:59.000
    TIMESTAMPTOSTRING(0, 'yyyy-MM-dd HH:mm') → 1970-01-01 00:00
    TIMESUB(MINUTES, 1, '00:00') → 23:59
    UNIX_DATE('1970-01-03') → 2
    UNIX_TIMESTAMP('1970-01-01T00:00:01') → 1000
    EXTRACTJSONFIELD('{"a": [{"b": 1.10}]}', '$.a[0].b') → 1.10
    IS_JSON_STRING('{') → false
    JSON_ARRAY_CONTAINS('[1, "a"]', 'a') → true
    JSON_ARRAY_LENGTH('[1, [2, 3]]') → 2
    JSON_CONCAT('{"a": 1}', '{"b": 2}') → {"a":1,"b":2}
    JSON_ITEMS('[1, "a"]') → [1, "a"]
    JSON_KEYS('{"b": 1, "a": 2}') → [b, a]
    JSON_RECORDS('{"a": "x", "b": [1]}') → {a=x, b=[1]}
    TO_JSON_STRING(STRUCT(b := 1.50, a := 'x')) → {"A":"x","B":1.50}
    URL_DECODE_PARAM('a+b%26') → a b&
    URL_ENCODE_PARAM('한 &') → %ED%95%9C+%26
    URL_EXTRACT_FRAGMENT('https://example.com/#top') → top
    URL_EXTRACT_HOST('https://me@example.com:443/a') → example.com
    URL_EXTRACT_PARAMETER('/find?a=1&q=%ED%95%9C', 'q') → 한
    URL_EXTRACT_PATH('https://example.com/a/b?c') → /a/b
    URL_EXTRACT_PORT('https://example.com:443') → 443
    URL_EXTRACT_PROTOCOL('https://example.com') → https
    URL_EXTRACT_QUERY('https://example.com/?a=1#top') → a=1
    CUBE_EXPLODE(ARRAY[1, 2]) → [null, null]; [null, 2]; [1, null]; [1, 2]
    EXPLODE(ARRAY[1, 2]) → 1; 2
    ATTR(x) → null
    AVG(x) → 2.0
    COLLECT_LIST(x) → [1, null, 4, 1]
    COLLECT_SET(x) → [1, null, 4]
    CORRELATION(x, x * 2) → 1.0
    COUNT(x) → 3
    COUNT_DISTINCT(x) → 2
    EARLIEST_BY_OFFSET(x, 2) → [1, 4]
    HISTOGRAM(CAST(x > 1 AS STRING)) → {false=3, true=1}
    LATEST_BY_OFFSET(x) → 1
    MAX(x) → 4
    MIN(x) → 1
    STDDEV_SAMP(x) → 3.0
    STDDEV_SAMPLE(x) → 1.7320508075688772
    SUM(x) → 6
    SUM_LIST(ARRAY[x, 1]) → 10
    TOPK(x, 3) → [4, 1, 1]
    TOPKDISTINCT(x, 3) → [4, 1]"#;

const ROWS: [Option<i32>; 4] = [Some(1), None, Some(4), Some(1)];

fn example(function: &Function) -> (&'static str, &'static str) {
    let line = EXAMPLES.lines().map(str::trim).find(|line| line.starts_with(&format!("{}(", function.name)));
    line.and_then(|line| line.split_once(" → ")).unwrap_or_else(|| panic!("{} has no example", function.name))
}

fn aggregate(call: &str) -> Aggregate {
    let mut scope = Scope::default();
    scope.push(Column::new(None, "X", Type::Integer));
    Grouping::new(&scope, &[], [&parse_expression(call).unwrap()]).unwrap().aggregates.remove(0)
}

fn state(aggregate: &Aggregate, rows: impl IntoIterator<Item = (usize, Option<i32>)>) -> Value {
    let mut state = aggregate.initial();
    for (offset, x) in rows {
        aggregate.add(&mut state, &[x.into()], &mut Context::new(0, 0).at_offset(offset as i64)).unwrap();
    }
    assert!(aggregate.state_type().schema().validate(&state).is_ok(), "{state:?}");
    state
}

#[test]
fn each_function_gives_the_value_of_its_example() {
    for function in all() {
        let (call, expected) = example(function);
        let found = match function.kind() {
            Kind::Scalar => {
                outcome(call, false).rsplit_once(": ").map_or(outcome(call, false), |(value, _)| value.into())
            }
            Kind::Aggregate => {
                let aggregate = aggregate(call);
                text(&aggregate.result(&state(&aggregate, ROWS.into_iter().enumerate())), aggregate.ty())
            }
            Kind::Table => {
                let explosion =
                    Explosion::new(&Scope::default(), [&parse_expression(call).unwrap()]).unwrap().unwrap();
                let rows = explosion.rows(&[], &mut Context::new(0, 0));
                rows.map(|row| text(&row[0], &explosion.scope.columns()[0].ty)).collect::<Vec<_>>().join("; ")
            }
        };
        assert_eq!(found, expected, "{call}");
    }
}

#[test]
fn merging_and_undoing_agree_with_adding() {
    for function in all().filter(|function| function.kind() == Kind::Aggregate) {
        let (aggregate, rows) = (aggregate(example(function).0), || ROWS.into_iter().enumerate());
        let whole = aggregate.result(&state(&aggregate, rows()));
        for cut in 0..=ROWS.len() {
            let mut merged = state(&aggregate, rows().take(cut));
            aggregate.merge(&mut merged, state(&aggregate, rows().skip(cut)));
            assert_eq!(aggregate.result(&merged), whole, "{} at {cut}", function.name);
        }
        if aggregate.can_undo() {
            let mut undone = state(&aggregate, [(0, Some(10))].into_iter().chain(rows()));
            aggregate.undo(&mut undone, &[10.into()], &mut Context::new(0, 0)).unwrap();
            assert_eq!(aggregate.result(&undone), whole, "{}", function.name);
        }
    }
}

#[test]
fn a_large_distinct_count_is_near_and_small() {
    let aggregate = aggregate("COUNT_DISTINCT(x)");
    let of = |numbers: std::ops::Range<i32>| state(&aggregate, numbers.map(Some).enumerate());
    assert_eq!(aggregate.result(&of(0..2047)), Value::Int64(2047));
    let mut merged = of(0..1000);
    aggregate.merge(&mut merged, of(500..40_000));
    aggregate.merge(&mut merged, of(30_000..100_000));
    assert!(aggregate.result(&merged).as_i64().unwrap().abs_diff(100_000) < 3000);
    assert_eq!(merged.as_bytes().unwrap().len(), 16 << 10);
}

#[test]
fn an_overload_is_chosen_by_the_least_conversion() {
    check(
        "ROUND(-2.5) → -2: DECIMAL(1, 0)
        GREATEST(1.5, 10.25) → 10.25: DECIMAL(4, 2)
        GREATEST(1, rowtime) → GREATEST(INTEGER, BIGINT) fits several signatures… → 5: BIGINT
        COALESCE(n, rowtime) → There is no COALESCE(INTEGER, BIGINT)… → 5: BIGINT
        SUBSTRING('abcdef', rowtime) → There is no SUBSTRING(STRING, BIGINT)… → ef: STRING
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
            "INTEGER" => {
                &["0", "-1", "2147483647", "-2147483648", "-9223372036854775808", "9223372036854775807"]
            }
            "BIGINT" => &["-9223372036854775808", "9223372036854775807"],
            "DOUBLE" => &["0E0 / 0", "-1E308"],
            "DECIMAL" => &["-99.99"],
            "STRING" => &["''", "'한😀'", "'y'", "'$[\"'"],
            "BYTES" => &["TO_BYTES('', 'hex')", "TO_BYTES('ff00', 'hex')"],
            "DATE" => &["FROM_DAYS(2147483647)"],
            "TIME" => &["TIME '23:59'"],
            "TIMESTAMP" => &["FROM_UNIXTIME(-9223372036854775808)"],
            "UNIT" => return vec!["DAYS".into()],
            _ if ty.starts_with("ARRAY") => &["ARRAY['a', NULL]"],
            _ if ty.starts_with("MAP") => &["MAP(s := 'a')"],
            _ => &["'a'"],
        };
        let null = parse_type(ty).map_or("NULL".into(), |ty| format!("CAST(NULL AS {ty})"));
        values.iter().map(|value| (*value).to_owned()).chain([null]).collect()
    };
    let mut evaluated = 0;
    for function in all().filter(|function| function.kind() == Kind::Scalar) {
        for signature in function.signatures() {
            let choices: Vec<_> =
                signature.parameters.iter().map(|(_, ty)| extremes(ty.trim_end_matches('.'))).collect();
            let combinations: usize = choices.iter().map(Vec::len).product();
            for mut number in (0..combinations).step_by(combinations / 40 * 2 + 1) {
                let arguments = choices.iter().map(|values| {
                    let value = values[number % values.len()].as_str();
                    number /= values.len();
                    value
                });
                let call = format!("{}({})", function.name, arguments.collect::<Vec<_>>().join(", "));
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
         are those of a running query over four rows, in which `x` is 1, NULL, 4 and 1. Times are in UTC unless a \
         zone is given.\n\n",
    );
    let aliases: Vec<String> =
        ALIASES.iter().map(|(alias, name)| format!("`{alias}` for `{name}`")).collect();
    writeln!(page, "Other names: {}.", aliases.join(", ")).unwrap();
    let mut category = "";
    for function in all() {
        if std::mem::replace(&mut category, function.category) != category {
            let title = if matches!(category, "JSON" | "URL") {
                category.into()
            } else {
                category[..1].to_owned() + &category[1..].to_lowercase()
            };
            write!(page, "\n## {title}\n\n| function | gives | example |\n|---|---|---|\n").unwrap();
        }
        let forms = function.forms.iter().map(|form| {
            let (parameters, result) = form.signature.rsplit_once("->").unwrap();
            let each =
                if form.each.len() > 1 { format!(" for {}", form.each.join(", ")) } else { String::new() };
            let mark = if form.takes_null && function.kind() == Kind::Scalar { " †" } else { "" };
            format!("`{}({}) →{result}`{each}{mark}", function.name, parameters.trim())
        });
        let (forms, (call, value)) = (forms.collect::<Vec<_>>().join("<br>"), example(function));
        writeln!(page, "| {forms} | {} | `{call}` is `{value}` |", function.help).unwrap();
    }
    page
}

#[test]
fn the_reference_is_made_from_the_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/sql/functions.md");
    if std::env::var_os("OTTLA_TEST_WRITE_DOCS").is_some() {
        std::fs::write(path, reference()).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == reference(),
        "run this test with OTTLA_TEST_WRITE_DOCS=1"
    );
}
