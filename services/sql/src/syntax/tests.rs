//! Statements are read, printed and refused.

use std::collections::BTreeMap;

use super::*;
use crate::{ErrorKind, Result, Type};

/// One of each statement and clause, as they print.
pub(crate) const STATEMENTS: &str = "\
SELECT DISTINCT *, T.*, S->A->*, A + B * -C AS `x y` FROM `exam-topic` AS T ORDER BY 1 DESC NULLS FIRST LIMIT 1 OFFSET $1;
SELECT (A + B) * 2, A - (B - 1.50), -(1), 1E0, ARRAY[1][1], MAP('a' := 1), STRUCT(A := 'it''s')->A, 도시;
SELECT NOT (A OR B) AND C IS NOT NULL, A NOT BETWEEN 1 AND 2, A NOT IN (1, 2), A LIKE 'a!%' ESCAPE '!', A IS DISTINCT FROM B;
SELECT CASE WHEN A THEN 1 ELSE 2 END, CASE A WHEN 1 THEN 2 END, CAST(A AS MAP<STRING, STRUCT<`a` DECIMAL(4, 2)>>);
SELECT COUNT(*), COUNT(DISTINCT A), REDUCE(A, 0, (S, X) => S + X), DATEADD(DAYS, 1, D) FROM INFORMATION_SCHEMA.TABLES;
SELECT A FROM L LEFT OUTER JOIN R WITHIN (1 HOURS, 90 SECONDS) GRACE PERIOD 1 DAYS ON L.A = R.A PARTITION BY A EMIT CHANGES;
CREATE OR REPLACE TABLE T WITH (PARTITIONS=1) AS SELECT A FROM S WINDOW HOPPING (SIZE 2 MINUTES, ADVANCE BY 1 MINUTES, \
RETENTION 2 DAYS, GRACE PERIOD 0 MILLISECONDS) WHERE B GROUP BY A, B HAVING COUNT(*) > 1 EMIT FINAL;
CREATE SOURCE STREAM IF NOT EXISTS S (K INTEGER KEY, H BYTES HEADER('h'), `SIZE` ARRAY<STRING>) WITH (KAFKA_TOPIC='t');
CREATE SINK CONNECTOR IF NOT EXISTS `c` WITH ('tasks.max'=-1, A=TRUE);
CREATE TYPE T AS STRUCT<A TIME>;
INSERT INTO S (A, B) VALUES (1, NULL);
INSERT INTO S WITH (QUERY_ID='q') SELECT * FROM T;
DROP TABLE IF EXISTS T DELETE TOPIC;
DROP CONNECTOR C;
DROP TYPE IF EXISTS T;
ALTER STREAM S ADD COLUMN A BIGINT, ADD COLUMN B DOUBLE;
ALTER SYSTEM 'a' = 'b';
SHOW ALL TOPICS EXTENDED;
SHOW SINK CONNECTORS;
SHOW CONNECTOR PLUGINS;
DESCRIBE S EXTENDED;
DESCRIBE TABLES;
DESCRIBE FUNCTION ABS;
EXPLAIN CSAS_S_0;
EXPLAIN SELECT 1;
PRINT 'a.b' FROM BEGINNING INTERVAL 2 LIMIT 3;
TERMINATE ALL;
PAUSE Q;
SET 'a' = 'b';
DEFINE name = 'b';
ASSERT NOT EXISTS TOPIC 't' TIMEOUT 5 SECONDS;
ASSERT SCHEMA SUBJECT 't-value' ID 3;
ASSERT NULL VALUES T (K) KEY (1);
RUN SCRIPT 'a.sql';";

fn read(text: &str) -> Result<Statement> {
    parse(
        text,
        &CustomTypes::from([("PAIR".to_owned(), Type::array(Type::Integer))]),
    )
}

#[test]
fn every_statement_prints_as_it_was_written() {
    for piece in split(STATEMENTS) {
        let statement = read(piece.text)
            .unwrap_or_else(|error| panic!("{}", error.show(piece.text, piece.line)));
        assert_eq!(format!("{statement};"), piece.text);
    }
}

#[test]
fn other_spellings_mean_the_same() {
    for (text, printed) in [
        (
            "select size, t.end from exam-topic.v2 t",
            "SELECT `SIZE`, T.`END` FROM `EXAM-TOPIC.V2` AS T",
        ),
        (
            "select \"a\" b, 1st, a||b||c, a::pair",
            "SELECT `a` AS B, `1ST`, A || B || C, CAST(A AS ARRAY<INTEGER>)",
        ),
        (
            "select a from t group by (a, (b)) offset 1 limit 2",
            "SELECT A FROM T GROUP BY A, B LIMIT 2 OFFSET 1",
        ),
        (
            "select a from t group by (a + 1) * 2",
            "SELECT A FROM T GROUP BY (A + 1) * 2",
        ),
        ("\u{feff}list /* ; */ streams -- ;", "SHOW STREAMS"),
        (
            "create type t as varchar(string) array",
            "CREATE TYPE T AS ARRAY<STRING>",
        ),
        ("print Exam-topic", "PRINT 'Exam-topic'"),
    ] {
        assert_eq!(read(text).unwrap().to_string(), printed);
    }
}

#[test]
fn an_error_marks_its_place_and_suggests_a_word() {
    for (text, marked, words) in [
        ("SELCT 1", "SELCT", "Did you mean SELECT?"),
        ("SELECT a FORM t", "FORM", "Did you mean FROM?"),
        ("SELECT * FROM t WHER a", "WHER", "Did you mean WHERE?"),
        ("SELECT 'a", "'a", "not closed"),
        ("SELECT ‘a’", "‘", "typographic"),
        ("CREATE STREAM s (end INT)", "end", "write `END`"),
        ("CREATE STREAM s (a STRNG)", "STRNG", "Did you mean STRING?"),
        (
            "SELECT * FROM t WHERE a IN (SELECT 1)",
            "SELECT",
            "not built",
        ),
    ] {
        let error = read(text).unwrap_err();
        let span = error.span().unwrap();
        assert_eq!(&text[span.start..span.end], marked);
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn depth_is_bounded_for_nesting_and_for_chains() {
    let chain = " + 1".repeat(100);
    for text in [
        format!("SELECT {}1", "(".repeat(100_000)),
        format!("SELECT {}a", "NOT ".repeat(100_000)),
        format!("SELECT a{}", "->b".repeat(100_000)),
        format!("SELECT (1{chain}){chain}"),
        format!("CREATE TYPE t AS {}", "ARRAY<".repeat(100_000)),
        format!("CREATE TYPE t AS INT{}", " ARRAY".repeat(100_000)),
        "EXPLAIN ".repeat(100_000),
    ] {
        assert_eq!(
            read(&text).unwrap_err().kind(),
            ErrorKind::Limit,
            "{}",
            &text[..30]
        );
    }
    assert!(read(&format!("SELECT a{}", " OR a = 1 AND b".repeat(10_000))).is_ok());
}

#[test]
fn a_script_is_split_at_semicolons_outside_quotes_and_comments() {
    let pieces = split("-- a;\r\nSELECT ';';;\r\n/* ; */ SELECT\n`;`; SELECT 'open;");
    let pieces: Vec<_> = pieces
        .iter()
        .map(|piece| (piece.text, piece.line, piece.complete))
        .collect();
    assert_eq!(
        pieces,
        [
            ("SELECT ';';", 2, true),
            ("SELECT\n`;`;", 3, true),
            ("SELECT 'open;", 4, false)
        ]
    );
}

#[test]
fn a_variable_cannot_change_the_structure_of_a_statement() {
    let variables = [
        ("t", "orders"),
        ("n", "-1"),
        ("bad", "x'; DROP STREAM s; --"),
    ];
    let variables: BTreeMap<_, _> = variables
        .into_iter()
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .collect();
    assert_eq!(
        substitute(
            "SELECT 1-${n}, '${bad}', '${topic}' FROM ${T} -- ${x}",
            &variables
        )
        .unwrap(),
        "SELECT 1- -1, 'x''; DROP STREAM s; --', '${topic}' FROM orders -- ${x}"
    );

    assert_eq!(
        substitute("SELECT ${bad}", &variables).unwrap_err().kind(),
        ErrorKind::Invalid
    );
    assert_eq!(
        substitute("SELECT ${nn}", &variables).unwrap_err().kind(),
        ErrorKind::Unknown
    );
}

#[test]
fn reserved_words_are_sorted() {
    assert!(RESERVED.is_sorted());
}
