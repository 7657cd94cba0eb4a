//! Bounded queries over a few records. Random ones are compared with DuckDB in `tests/duckdb`.

mod scans;

use super::*;
use crate::syntax::{Statement, parse};
use crate::{ErrorKind, values};

const OPTIONS: Options = Options {
    memory_bytes_max: 1 << 20,
    now_ms: 1000,
    seed: 0,
};
const ORDERS: [&str; 3] = [
    r#"{"id": 1, "city": "서울", "price": 1.5, "items": [{"name": "tea"}, {"name": "rice"}]}"#,
    r#"{"id": 2, "city": "부산", "price": 2}"#,
    r#"{"id": 3, "city": "서울", "price": null}"#,
];

fn inferred(values: &[&str]) -> crate::catalog::Source {
    let samples: Vec<Sample<'_>> = values
        .iter()
        .map(|value| (None, Some(value.as_bytes())))
        .collect();
    infer("exam-topic", &samples, None).unwrap()
}

fn query(text: &str) -> Query {
    let Ok(Statement::Query(query)) = parse(text, &Default::default()) else {
        panic!("{text}")
    };
    *query
}

/// Every relation is a topic with the columns of [`ORDERS`].
fn plan(text: &str) -> Result<Plan> {
    let query = query(text);
    Plan::new(
        &query,
        query
            .relations()
            .map(|_| Input::topic(inferred(&ORDERS), None))
            .collect(),
        OPTIONS,
    )
}

fn feed(plan: &mut Plan, values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<()> {
    for (offset, value) in (0..).zip(values) {
        plan.push(&RawRecord {
            offset,
            value: Some(value.as_ref()),
            ..RawRecord::default()
        })?;
    }
    plan.end_scan()
}

/// The names of the columns, then the rows.
fn result(plan: &mut Plan) -> String {
    let mut lines = vec![
        plan.columns()
            .iter()
            .map(|(name, _)| name.clone())
            .collect::<Vec<_>>(),
    ];

    while let Some(row) = plan.next_row().unwrap() {
        lines.push(
            row.iter()
                .zip(plan.columns())
                .map(|(value, (_, ty))| values::text(value, ty))
                .collect(),
        );
    }

    lines
        .iter()
        .map(|cells| cells.join(" "))
        .collect::<Vec<_>>()
        .join(" | ")
}

fn envelope_with_map(entries: &str) -> String {
    let map = r#"{"field":"m","type":"map","keys":{"type":"string"},"values":{"type":"int32"}}"#;
    format!(r#"{{"schema":{{"type":"struct","fields":[{map}]}},"payload":{{"m":{entries}}}}}"#)
}

#[test]
fn a_map_in_an_envelope_expands_to_the_keys_of_the_sample() {
    let records = [r#"{"a":1,"b":2}"#, r#"{"a":3,"c":4}"#].map(envelope_with_map);
    let source = inferred(&records.each_ref().map(String::as_str));
    assert!(
        source
            .columns
            .iter()
            .any(|column| column.name == "M" && matches!(column.ty, Type::Map(..)))
    );

    let planned = |text: &str| {
        Plan::new(
            &query(text),
            vec![Input::topic(source.clone(), None)],
            OPTIONS,
        )
    };

    for (text, expected) in [
        ("SELECT m->* FROM t", "A B C | 1 2 null | 3 null 4"),
        (
            "SELECT t.payload->m->* FROM t",
            "A B C | 1 2 null | 3 null 4",
        ),
        ("SELECT m['a'] x, m->c y FROM t", "X Y | 1 null | 3 4"),
    ] {
        let mut plan = planned(text).unwrap_or_else(|error| panic!("{}", error.show(text, 1)));
        feed(&mut plan, &records).unwrap();
        assert_eq!(result(&mut plan), expected, "{text}");
    }
    assert!(planned("SELECT MAP('a' := 1)->* FROM t").is_err());
}

#[test]
fn a_key_beyond_the_sample_widens_only_a_query_that_expands_its_map() {
    let records = [r#"{"a":1}"#, r#"{"z":2}"#].map(envelope_with_map);
    let sampled = inferred(&[&records[0]]);
    let run = |text: &str, source: &crate::catalog::Source| {
        let mut plan = Plan::new(
            &query(text),
            vec![Input::topic(source.clone(), None)],
            OPTIONS,
        )
        .unwrap();
        feed(&mut plan, &records).unwrap();
        let (_, guess) = plan.guesses().next().unwrap();
        (guess, result(&mut plan))
    };
    assert_eq!(
        run("SELECT payload->* FROM t", &sampled)
            .0
            .columns_wider_than(&sampled)
            .count(),
        0
    );

    let (wider, _) = run("SELECT m->* FROM t", &sampled);
    assert_eq!(
        Vec::from_iter(
            wider
                .columns_wider_than(&sampled)
                .map(|column| &*column.name)
        ),
        ["M"]
    );

    let (last, rows) = run("SELECT m->* FROM t", &wider);
    assert_eq!(rows, "A Z | 1 null | null 2");
    assert_eq!(last.columns_wider_than(&wider).count(), 0);
}

#[test]
fn keys_of_a_map_that_differ_in_case_keep_their_own_values() {
    let records = [r#"{"a":1,"A":2}"#, r#"{"a":3}"#, r#"{"A":4}"#].map(envelope_with_map);
    let source = inferred(&records.each_ref().map(String::as_str));
    for (text, expected) in [
        ("SELECT m->* FROM t", "a A | 1 2 | 3 null | null 4"),
        ("SELECT m->`a` x FROM t", "X | 1 | 3 | null"),
    ] {
        let mut plan = Plan::new(
            &query(text),
            vec![Input::topic(source.clone(), None)],
            OPTIONS,
        )
        .unwrap();
        feed(&mut plan, &records).unwrap();
        assert_eq!(result(&mut plan), expected, "{text}");
    }
}

#[test]
fn queries_give_their_rows_under_distinct_names() {
    for (query, expected) in [
        (
            "SELECT city, COUNT(*) AS n FROM t GROUP BY city ORDER BY n DESC LIMIT 10",
            "CITY N | 서울 2 | 부산 1",
        ),
        (
            "SELECT id, id, id + 1, ROWOFFSET FROM t WHERE `city` = '부산'",
            "ID ID_1 KSQL_COL_0 ROWOFFSET | 2 2 3 1",
        ),
        (
            "SELECT id FROM t ORDER BY price DESC OFFSET 1",
            "ID | 1 | 3",
        ),
        ("SELECT id * 2 AS twice FROM t WHERE twice > 4", "TWICE | 6"),
        (
            "SELECT id, EXPLODE(items)->name FROM t",
            "ID NAME | 1 tea | 1 rice",
        ),
        ("SELECT items[1]->* FROM t LIMIT 1", "NAME | tea"),
        (
            "SELECT COUNT(*), SUM(id), AVG(id) FROM t WHERE id > 9",
            "KSQL_COL_0 KSQL_COL_1 KSQL_COL_2 | 0 null null",
        ),
        (
            "SELECT COLLECT_SET(city) c, COUNT_DISTINCT(city) n FROM t",
            "C N | [서울, 부산] 2",
        ),
        (
            "SELECT b.* FROM t a JOIN t b ON a.id = b.id + 1 WHERE a.id = 3",
            "ID CITY PRICE ITEMS | 2 부산 2.0 null",
        ),
        (
            "SELECT * FROM t a JOIN t b ON FALSE",
            "A_ID A_CITY A_PRICE A_ITEMS B_ID B_CITY B_PRICE B_ITEMS",
        ),
        (
            "SELECT UNIX_TIMESTAMP() now, NULL nothing",
            "NOW NOTHING | 1000 null",
        ),
    ] {
        let mut plan = plan(query).unwrap_or_else(|error| panic!("{}", error.show(query, 1)));
        (0..plan.scans().len()).for_each(|_| feed(&mut plan, ORDERS).unwrap());
        assert_eq!(result(&mut plan), expected, "{query}");
    }
}

#[test]
fn a_wrong_query_is_refused_with_advice() {
    for (query, words) in [
        ("SELECT citi FROM t", "Did you mean CITY?"),
        (
            "SELECT city, COUNT(*) FROM t",
            "CITY is neither in GROUP BY nor inside",
        ),
        (
            "SELECT id FROM t WHERE COUNT(*) > 1",
            "COUNT is an aggregate function",
        ),
        (
            "SELECT id FROM t a JOIN t b ON a.id = b.id",
            "Write A.ID or B.ID",
        ),
        ("SELECT 1 FROM t JOIN t ON TRUE", "Give each an alias"),
        (
            "SELECT DISTINCT city FROM t ORDER BY id",
            "only columns of the select list",
        ),
        ("SELECT id FROM t ORDER BY 2", "no column 2"),
        (
            "SELECT COUNT(*) FROM t WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY city",
            "needs EMIT CHANGES",
        ),
    ] {
        let error = plan(query).unwrap_err();
        assert!(
            error.to_string().contains(words) && error.span().is_some(),
            "{query}: {error}"
        );
    }
}

#[test]
fn faults_are_counted_with_their_first_example() {
    let mut plan = plan("SELECT 6 / id AS part FROM t").unwrap();
    feed(
        &mut plan,
        [
            r#"{"id": 2}"#,
            "not JSON",
            r#"{"id": "x"}"#,
            r#"{"id": 0}"#,
            "{",
        ],
    )
    .unwrap();

    assert_eq!(result(&mut plan), "PART | 3 | null | null");
    let warnings = plan.report().warnings();
    assert!(warnings[0].starts_with(
        "2 records could not be read and were skipped. The first: offset 1 of exam-topic-0"
    ));
    assert_eq!(
        warnings[1],
        "1 value does not fit its column and is NULL: offset 2 of exam-topic-0."
    );
    assert_eq!(
        warnings[2],
        "1 value could not be computed and is NULL: 6 / T.ID: division by zero."
    );
}

#[test]
fn state_is_bounded_and_a_limit_needs_little() {
    let many = || (0..20_000).map(|id| format!(r#"{{"id": {id}, "city": "c"}}"#));
    for query in [
        "SELECT id FROM t ORDER BY id",
        "SELECT id, COUNT(*) FROM t GROUP BY id",
        "SELECT COUNT(DISTINCT id) FROM t",
        "SELECT COLLECT_LIST(city) FROM t",
        "SELECT DISTINCT id FROM t OFFSET 99999",
        "SELECT 1 FROM t a JOIN t b ON a.id = b.id",
    ] {
        assert_eq!(
            feed(&mut plan(query).unwrap(), many()).map_err(|error| error.kind()),
            Err(ErrorKind::Limit),
            "{query}"
        );
    }

    for (query, expected) in [
        (
            "SELECT id FROM t ORDER BY id DESC LIMIT 2",
            "ID | 19999 | 19998",
        ),
        (
            "SELECT LATEST_BY_OFFSET(id) a, MAX(id) b, TOPK(id, 1) c FROM t",
            "A B C | 19999 19999 [19999]",
        ),
    ] {
        let mut plan = plan(query).unwrap();
        feed(&mut plan, many()).unwrap();
        assert_eq!(result(&mut plan), expected);
    }
}

#[test]
fn a_limit_ends_the_scan_early() {
    let mut plan = plan("SELECT id FROM t LIMIT 1 OFFSET 1").unwrap();
    for (value, is_satisfied) in ORDERS.into_iter().zip([false, true]) {
        plan.push(&RawRecord {
            value: Some(value.as_bytes()),
            ..RawRecord::default()
        })
        .unwrap();
        assert_eq!(plan.is_satisfied(), is_satisfied);
    }
    assert_eq!(result(&mut plan), "ID | 2");
}

#[test]
fn a_sum_that_overflows_fails_the_query() {
    let error = feed(
        &mut plan("SELECT SUM(id) FROM t").unwrap(),
        [r#"{"id": 9223372036854775807}"#; 2],
    )
    .unwrap_err();
    assert!(
        error.to_string().contains("too large for the type BIGINT"),
        "{error}"
    );
}

#[test]
fn bounds_on_pseudo_columns_become_seeks() {
    let query = "SELECT * FROM t WHERE ROWPARTITION IN (1, 3) AND 5 < ROWOFFSET AND ROWOFFSET < 9 \
                 AND ROWTIME >= UNIX_TIMESTAMP() - 100 AND (ROWOFFSET = 7 OR id = 1)";
    let expected = Scan {
        input: 0,
        partitions: 1..=3,
        offsets: 6..=8,
        from_ms: Some(900),
    };
    assert_eq!(plan(query).unwrap().scans(), [expected]);
}

#[test]
fn columns_are_inferred_without_losing_digits() {
    let columns = |values: &[&str]| {
        inferred(values)
            .statement
            .split(" WITH")
            .next()
            .unwrap()
            .replace("CREATE STREAM EXAM_TOPIC ", "")
    };

    for (values, expected) in [
        (
            &ORDERS[..],
            "(ID BIGINT, CITY STRING, PRICE DOUBLE, ITEMS ARRAY<STRUCT<NAME STRING>>)",
        ),
        (
            &[r#"{"a": 18446744073709551616, "b": 99999999999999.99, "c": 0.10000000000000001}"#],
            "(A DECIMAL(38, 0), B DECIMAL(38, 2), C DOUBLE)",
        ),
        (
            &[
                r#"{"a": 1, "A": {}, "rowtime": true}"#,
                r#"{"a": "x"}"#,
                "junk",
            ],
            "(`a` STRING, A MAP<STRING, STRING>, `rowtime` BOOLEAN)",
        ),
        (
            &["안녕", "[1]", r#"{"a": 1}"#],
            "(ROWKEY STRING KEY, ROWVAL STRING)",
        ),
        (&["\0\0\0\u{1}"], "(ROWKEY STRING KEY, ROWVAL INTEGER)"),
        (&[], "(ROWKEY STRING KEY, ROWVAL STRING)"),
    ] {
        assert_eq!(columns(values), expected);
    }
}

#[cfg(feature = "formats")]
#[test]
fn columns_come_from_the_schema_of_the_latest_record() {
    use ottla_formats::registry::{MemoryRegistry, Registry, Serializer, Settings};
    use ottla_formats::{Format, Schema};

    for format in [Format::Avro, Format::Protobuf, Format::Json] {
        let registry: std::sync::Arc<dyn Registry> = std::sync::Arc::new(MemoryRegistry::default());
        let serializer = Serializer::new(registry.clone(), format, Settings::default());
        let schema = Schema::structure([("id", Schema::int32()), ("city", Schema::string())])
            .with_name("Order");
        let value = serializer
            .serialize(
                "t",
                Some(&schema),
                &Value::Struct(vec![7.into(), "서울".into()]),
            )
            .unwrap();
        let source = infer("t", &[(None, Some(&value))], Some(&registry)).unwrap();
        let mut plan = Plan::new(
            &query("SELECT * FROM t"),
            vec![Input::topic(source, Some(registry))],
            OPTIONS,
        )
        .unwrap();
        feed(&mut plan, [value]).unwrap();
        assert_eq!(result(&mut plan), "ID CITY | 7 서울", "{format}");
    }
}

#[test]
fn the_rows_of_the_caller_are_joined_with_a_topic() {
    let cities = Input::rows(vec![
        ("city".into(), Type::String),
        ("code".into(), Type::Integer),
    ]);
    let query = query("SELECT id, code FROM t JOIN cities c ON t.city = c.city WHERE code > 2");
    let mut plan = Plan::new(
        &query,
        vec![Input::topic(inferred(&ORDERS), None), cities],
        OPTIONS,
    )
    .unwrap();
    for (city, code) in [("서울", 2), ("부산", 51)] {
        plan.push_row(vec![city.into(), code.into()]).unwrap();
    }

    plan.end_scan().unwrap();
    feed(&mut plan, ORDERS).unwrap();
    assert_eq!(result(&mut plan), "ID CODE | 2 51");
}
