//! Statements and samples of any bytes.

use crate::bounded::{Input, Options, Plan, infer};
use crate::format::RawRecord;
use crate::syntax::{self, CustomTypes, Dialect, Select};
use crate::{ErrorKind, Result};

const OPTIONS: Options = Options {
    memory_bytes_max: 1 << 20,
    now_ms: 0,
    seed: 0,
};
const RECORDS: [&[u8]; 2] = [
    br#"{"a": 1, "b": 2.5, "c": "x", "s": {"a": {"b": [1]}}}"#,
    br#"{"a": -9223372036854775808}"#,
];

/// Of the two readings of a table's query, ksqlDB's is the one that is printed.
fn as_printed(mut statement: syntax::Statement) -> syntax::Statement {
    if let syntax::Statement::Create(create) = &mut statement
        && create.query.is_some()
    {
        create.view = None;
    }
    statement
}

/// Checks that a statement is refused, or is printed as an equivalent one. A query is run too.
pub(super) fn script(bytes: &[u8]) {
    let script = String::from_utf8_lossy(bytes);
    let types = CustomTypes::new();
    for piece in syntax::split(&script) {
        let Ok(text) = syntax::substitute(piece.text, &[("a".into(), "'한".into())].into()) else {
            continue;
        };
        let outcome = syntax::parse(&text, &types).map(|statement| {
            match syntax::parse(&statement.to_string(), &types) {
                Err(error) if error.kind() == ErrorKind::Limit => {}
                again => assert_eq!(again.map(as_printed), Ok(as_printed(statement)), "{text}"),
            }
        });
        let runs = [Dialect::Ksql, Dialect::Postgres].map(|dialect| run(&text, dialect, &RECORDS));
        for error in runs.into_iter().chain([outcome]).filter_map(Result::err) {
            assert!(!error.show(&text, piece.line).is_empty());
        }
    }
}

/// Checks that the columns inferred from lines make a valid statement, and can read those lines.
pub(super) fn samples(bytes: &[u8]) {
    let outcome = run(
        "SELECT * FROM t",
        Dialect::Ksql,
        &bytes.split(|byte| *byte == b'\n').collect::<Vec<_>>(),
    );
    assert!(
        outcome
            .as_ref()
            .err()
            .is_none_or(|error| error.kind() == ErrorKind::Limit),
        "{outcome:?}"
    );
}

fn run(text: &str, dialect: Dialect, values: &[&[u8]]) -> Result<()> {
    let Some((query, _)) = Select::parse(text, &CustomTypes::new(), dialect)? else {
        return Ok(());
    };
    let source = infer(
        "t",
        &values
            .iter()
            .map(|value| (None, Some(*value)))
            .collect::<Vec<_>>(),
        None,
    )?;
    syntax::parse(&source.statement, &CustomTypes::new())?;

    let mut plan = Plan::of(
        &query,
        query
            .relations()
            .iter()
            .map(|_| Input::topic(source.clone(), None))
            .collect(),
        OPTIONS,
    )?;

    for _ in 0..plan.scans().len() {
        values.iter().try_for_each(|value| {
            plan.push(&RawRecord {
                value: Some(value),
                ..RawRecord::default()
            })
        })?;
        plan.end_scan()?;
    }
    while plan.next_row()?.is_some() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::syntax::tests::STATEMENTS;

    const QUERIES: &str = "\
        SELECT a , - b * 2 AS x , c || 'y' , s -> a -> b [ 1 ] FROM t WHERE a IN ( 1 , 2.5 ) OR c LIKE '_%' ORDER BY x LIMIT 1
        SELECT t . c , SUM ( u . a ) , COUNT ( DISTINCT u . b ) FROM t FULL JOIN t u ON t . a = u . b GROUP BY 1 HAVING NOT NULL
        SELECT EXPLODE ( TRANSFORM ( ARRAY [ a , NULL ] , x => CASE WHEN x < 0 THEN CAST ( x AS DECIMAL ( 3 , 1 ) ) END ) ) FROM t
        WITH u ( a ) AS ( VALUES ( 1 ) UNION SELECT a FROM t ) SELECT * FROM u NATURAL JOIN t , LATERAL ( SELECT u . a ) v
        SELECT ( SELECT MAX ( b ) FROM t u WHERE u . a = t . a ) , a > ALL ( SELECT b FROM t EXCEPT SELECT t . a ) FROM t
        SELECT SUM ( b ) OVER ( ORDER BY a RANGE 1 PRECEDING ) , NTILE ( 2 ) OVER ( ) FROM t GROUP BY ROLLUP ( a , b )
        SELECT TO_CHAR ( NOW ( ) - a * INTERVAL '1 mon 2:03' , 'FMDay HH' ) , s ->> 'a' FROM t , UNNEST ( '{1, NULL}' :: INT [ ] ) n";

    /// Words and bytes of the texts are repeated, dropped and exchanged.
    fn mutate(texts: &[&str], rounds: usize, entry: fn(&[u8])) {
        let mut random = StdRng::seed_from_u64(1);
        let words: Vec<&str> = texts.iter().flat_map(|text| text.split(' ')).collect();
        for _ in 0..rounds {
            let mut chosen: Vec<&str> = texts[random.random_range(0..texts.len())]
                .trim()
                .split(' ')
                .collect();
            for _ in 0..random.random_range(0..3) {
                let start = random.random_range(0..=chosen.len());
                let end = (start + random.random_range(0..2)).min(chosen.len());
                chosen.splice(
                    start..end,
                    random
                        .random_bool(0.7)
                        .then(|| words[random.random_range(0..words.len())]),
                );
            }

            let mut bytes = chosen.join(" ").into_bytes();
            if !bytes.is_empty() && random.random_bool(0.2) {
                let position = random.random_range(0..bytes.len());
                bytes[position] = random.random();
            }
            entry(&bytes);
        }
    }

    #[test]
    fn changed_statements_and_samples_do_no_harm() {
        change_statements_and_samples(500);
    }

    #[test]
    #[ignore = "further seeds, which the phase `slow` plays"]
    fn further_changes_do_no_harm() {
        change_statements_and_samples(5000);
    }

    fn change_statements_and_samples(count: usize) {
        mutate(&STATEMENTS.lines().collect::<Vec<_>>(), count, script);
        mutate(&QUERIES.lines().collect::<Vec<_>>(), count, script);
        mutate(
            &[
                r#"{ "a" : 1e400 , "A" : [ { "rowtime" : 0.10 } , null ] , "ROWTIME" : { } , "rowtime" : -0 , "ß" : "한" }"#,
            ],
            count,
            samples,
        );
    }
}
