//! Tests of a plan's scans, memory, workers and cancellation.

use std::sync::atomic::Ordering;

use ottla_client::ConsumerRecord;

use super::*;
use crate::syntax::Dialect;

fn select(text: &str) -> Plan {
    let (select, _) = Select::parse(text, &Default::default(), Dialect::Ksql)
        .unwrap()
        .unwrap();
    let samples: Vec<Sample<'_>> = ORDERS
        .iter()
        .map(|value| (Some(&b"key"[..]), Some(value.as_bytes())))
        .collect();
    let source = infer("orders", &samples, None).unwrap();
    let inputs = select
        .relations()
        .iter()
        .map(|_| Input::topic(source.clone(), None))
        .collect();
    Plan::of(&select, inputs, OPTIONS).unwrap_or_else(|error| panic!("{}", error.show(text, 1)))
}

fn record(offset: i64, value: String) -> ConsumerRecord {
    ConsumerRecord {
        topic: Default::default(),
        partition: 0,
        offset,
        timestamp: offset,
        log_append_time: false,
        key: Some(format!("k{}", offset % 3).into()),
        value: Some(value.into()),
        headers: Vec::new(),
        leader_epoch: 0,
    }
}

#[test]
fn the_latest_row_of_each_key_needs_memory_only_for_those_rows() {
    let wide = || {
        (0..4_000).map(|id| format!(r#"{{"id": {id}, "price": {}, "city": "{id:500}"}}"#, id % 2))
    };
    let ranked = "SELECT *, ROW_NUMBER() OVER (PARTITION BY price ORDER BY id DESC) n FROM t";
    for (text, expected) in [
        (format!("SELECT id, LEN(city) l FROM ({ranked}) x WHERE n = 1"), "ID L | 3998 500 | 3999 500"),
        (format!("WITH x AS ({ranked}), y AS (SELECT * FROM x) SELECT MIN(id) a, MAX(LEN(city)) b FROM y WHERE n < 3"), "A B | 3996 500"),
        ("SELECT LEN(city) l FROM t QUALIFY RANK() OVER (PARTITION BY price ORDER BY id) <= 1".into(), "L | 500 | 500"),
        ("SELECT DISTINCT ON (price) id, TRIM(city) c, LEN(city) l, LPAD(city, 600, ' ') = '' e FROM t ORDER BY price, city DESC".into(),
            "ID C L E | 3998 3998 500 false | 3999 3999 500 false"),
        // Nothing reads the wide column, so the sort does not hold it.
        ("SELECT MAX(id) a FROM (SELECT id, city FROM t ORDER BY id) x".into(), "A | 3999"),
    ] {
        let mut plan = select(&text);
        feed(&mut plan, wide()).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert_eq!(result(&mut plan), expected, "{text}");
    }
}

#[test]
fn a_condition_outside_a_subquery_becomes_a_seek_unless_it_would_change_the_rows() {
    let from_ms = |inner: &str| {
        select(&format!(
            "WITH w AS ({inner}) SELECT * FROM (SELECT * FROM w) x WHERE at >= 500"
        ))
        .scans()[0]
            .from_ms
    };
    assert_eq!(from_ms("SELECT id, ROWTIME AS at FROM t"), Some(500));
    assert_eq!(
        from_ms("SELECT ROWTIME AS at, COUNT(*) FROM t GROUP BY 1"),
        Some(500)
    );

    assert_eq!(from_ms("SELECT id, ROWTIME AS at FROM t LIMIT 5"), None);
    assert_eq!(
        from_ms("SELECT LAG(id) OVER (ORDER BY id), ROWTIME AS at FROM t"),
        None
    );
    assert_eq!(
        from_ms("SELECT DISTINCT ON (id) id, ROWTIME AS at FROM t ORDER BY id, at"),
        None
    );
}

#[test]
fn a_record_that_its_key_or_time_rules_out_is_not_parsed() {
    let mut plan = select("SELECT id FROM t WHERE ROWKEY = 'k1' AND ROWTIME < 5");
    for offset in 0..9 {
        let value = if offset == 1 {
            r#"{"id": 7}"#
        } else {
            "not JSON"
        };
        plan.push(&(&record(offset, value.into())).into()).unwrap();
    }

    assert_eq!(
        (result(&mut plan), plan.report().unreadable),
        ("ID | 7".into(), 1)
    );
}

#[test]
fn workers_change_neither_the_digits_nor_the_order_nor_the_report() {
    let value = |id: i64| match id % 97 {
        13 => "not JSON".to_owned(),
        14 => r#"{"id": "x", "city": "odd"}"#.to_owned(),
        _ => format!(
            r#"{{"id": {id}, "city": "c{}", "price": {}}}"#,
            id * id % 7,
            1.0 / (id + 1) as f64
        ),
    };
    let records: Vec<_> = (0..1_000).map(|id| record(id, value(id))).collect();

    for text in [
        "SELECT city, SUM(price), LATEST_BY_OFFSET(id), COUNT(DISTINCT id % 5) FILTER (WHERE id > 500) FROM t GROUP BY city",
        "SELECT id % 3, MIN(city), MAX(price) FILTER (WHERE id < 700), COUNT(price), MAX(ROWKEY) FROM t GROUP BY 1",
        "SELECT COUNT(*), SUM(id), AVG(price) FROM t WHERE city <> 'c1'",
        "SELECT 100 / (id % 50), COUNT(*), SUM(id), SUM(7 / (id % 60)), MAX(9 / (id % 70)) FROM t WHERE ROWKEY <> 'k1' GROUP BY 1",
        "SELECT id, city FROM t WHERE 10 / (id % 40) > 0 AND id IN (VALUES (1), (2), (41), (201)) LIMIT 3",
    ] {
        let mut alone = select(text);
        let mut helped = select(text);
        records
            .iter()
            .try_for_each(|record| alone.push(&record.into()))
            .and_then(|()| alone.end_scan())
            .unwrap();
        for chunk in records.chunks(300) {
            let mut batch = helped.worker().unwrap().read(chunk);
            while helped.push_next(&mut batch).unwrap() {}
        }

        helped.end_scan().unwrap();
        assert_eq!(result(&mut helped), result(&mut alone), "{text}");
        assert_eq!(
            helped.report().warnings(),
            alone.report().warnings(),
            "{text}"
        );
        assert!(alone.report().unreadable > 0);
    }
}

/// The search would take hours, and the query is cancelled only after it has passed its checks.
#[test]
fn a_cancellation_ends_a_long_like() {
    let mut plan = select(
        "SELECT id FROM t WHERE LPAD('', 2000000, 'a') LIKE '%' || LPAD('b', 1000000, '_') || '%'",
    );
    plan.next_row().unwrap();
    let is_cancelled = plan.cancellation();
    let canceller = std::thread::spawn(move || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        is_cancelled.store(true, Ordering::Relaxed);
    });
    assert_eq!(
        feed(&mut plan, ORDERS).unwrap_err().to_string(),
        "The query was cancelled."
    );
    canceller.join().unwrap();
}

#[test]
fn a_plan_shows_its_steps_and_what_it_need_not_read() {
    let plan = select(
        "SELECT a.city, SUM(b.price) FROM t a JOIN (SELECT *, ROWOFFSET o FROM t ORDER BY ROWTIME DESC LIMIT 5) b ON a.id = b.id
         WHERE a.ROWPARTITION = 1 AND a.ROWTIME >= 500 AND a.price > 1 GROUP BY 1 ORDER BY 2 LIMIT 3",
    );
    let expected = "\
Limit 3
  Sort, holding the first 3
    Group by A.CITY: SUM(B.PRICE)
      Join by key: A.ID
        Scan orders
            Partitions: 1
            Begins at the time: 1970-01-01T00:00:00.500Z
            Filter before parsing: A.ROWPARTITION = 1 AND A.ROWTIME >= 500
            Columns: ID, CITY, PRICE, ROWTIME, ROWPARTITION
            Filter: A.PRICE > 1
        Hold the right side of a join, by key: B.ID
          Limit 5
            Sort, holding the first 5
              Scan orders
                  Begins at the newest: 5, by ROWTIME
                  Columns: ID, PRICE, ROWTIME";
    assert_eq!(plan.explain().join("\n"), expected);
}
