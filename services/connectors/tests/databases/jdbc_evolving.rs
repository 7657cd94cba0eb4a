//! `auto.evolve` changes only the column whose value did not fit, and keeps its definition.

use ottla_connect_api::Record;
use ottla_formats::{Schema, Value, decimal};

use crate::databases::jdbc_keys::write;
use crate::databases::jdbc_sink::structure;
use crate::databases::servers::Database;

#[test]
#[ignore = "needs databases and Python"]
fn postgres_evolves() {
    let database = Database::postgres();
    database.sql(
        r#"CREATE DOMAIN short AS varchar(3) CHECK (VALUE <> 'no');
           CREATE TABLE t (id int PRIMARY KEY, code varchar(3) COLLATE "C" NOT NULL DEFAULT 'x' UNIQUE,
               n int NOT NULL CHECK (n > 0), filled int NOT NULL, ruled short);
           COMMENT ON COLUMN t.code IS 'kept';
           CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN new.filled = 1; RETURN new; END$$;
           CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION fill()"#,
    );
    let definition = || {
        database.sql(
            "SELECT column_name, data_type, domain_name, is_nullable, collation_name, column_default,
                 col_description('t'::regclass, ordinal_position::int)
             FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position;
             SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY 1",
        )
    };
    let before = definition();
    refuses_without_a_change(&database);
    assert_eq!(
        evolve(
            &database,
            vec![record(
                3,
                "c",
                Some(1),
                &[("ruled", Schema::string(), "long".into())]
            )]
        ),
        [0]
    );
    assert_eq!(definition(), before);

    assert_eq!(
        evolve(&database, vec![record(4, "longer", None, &[])]),
        [0; 0]
    );
    let after = before
        .replace("code|character varying", "code|text")
        .replace("n|integer||NO", "n|integer||YES");
    assert_eq!(definition(), after);
}

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_evolves() {
    mysql_evolves(&Database::mariadb());
}

#[test]
#[ignore = "needs Oracle's MySQL"]
fn oracle_mysql_evolves() {
    mysql_evolves(&Database::oracle_mysql());
}

fn mysql_evolves(database: &Database) {
    database.sql(
        r"CREATE TABLE t (id int AUTO_INCREMENT PRIMARY KEY COMMENT 'counted',
              code varchar(3) COLLATE utf8mb4_bin NOT NULL DEFAULT 'x' COMMENT 'it''s NOT NULL \\' UNIQUE,
              n int NOT NULL DEFAULT 5 COMMENT '수' CHECK (n > 0), filled int NOT NULL,
              note varchar(3) CHARACTER SET latin1 COMMENT 'a note', body text COMMENT 'a body',
              usual varchar(3) DEFAULT 'a b', price decimal(4, 1) DEFAULT 1.5,
              at timestamp NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP);
          CREATE TRIGGER fill BEFORE INSERT ON t FOR EACH ROW SET new.filled = 1",
    );
    // MariaDB prints the widths of integers, and the clock in lower case.
    let definition = || {
        let text = database.sql(
            "SELECT column_name, column_type, is_nullable, collation_name, column_default, extra, column_comment
             FROM information_schema.columns WHERE table_schema = DATABASE() ORDER BY ordinal_position;
             SELECT index_name, column_name, sub_part, index_type FROM information_schema.statistics
             WHERE table_schema = DATABASE() ORDER BY 1;
             SELECT COUNT(*) FROM information_schema.check_constraints WHERE constraint_schema = DATABASE()",
        );
        ["(11)", "(20)", "()"]
            .iter()
            .fold(text.to_lowercase(), |text, noise| text.replace(noise, ""))
    };
    let mut wanted = definition();
    refuses_without_a_change(database);
    assert_eq!(definition(), wanted);

    let text = |name, length| vec![(name, Schema::string(), "y".repeat(length).into())];
    let price = decimal::parse("12345.5").expect("a decimal");
    let steps = [
        (record(3, "c", None, &[]), "n|int|no", "n|int|yes"),
        (
            record(4, "longer", Some(1), &[]),
            "code|varchar(3)",
            "code|varchar(8)",
        ),
        (
            record(5, "e", Some(1), &text("note", 4)),
            "note|varchar(3)",
            "note|longtext",
        ),
        (
            record(6, "f", Some(1), &text("body", 70_000)),
            "body|text",
            "body|longtext",
        ),
        (
            record(7, "g", Some(1), &text("usual", 9)),
            "usual|varchar(3)",
            "usual|varchar(16)",
        ),
        (
            record(
                8,
                "h",
                Some(1),
                &[("price", Schema::decimal(1), price.into())],
            ),
            "decimal(4,1)",
            "decimal(65,1)",
        ),
        (
            record(
                9,
                "i",
                Some(1),
                &[(
                    "at",
                    Schema::timestamp(),
                    Value::Timestamp(1_700_000_000_123),
                )],
            ),
            "timestamp",
            "timestamp(3)",
        ),
        (
            record(3_000_000_000, "j", Some(1), &[]),
            "id|int",
            "id|bigint",
        ),
    ];
    for (record, old, new) in steps {
        assert_eq!(evolve(database, vec![record]), [0; 0], "{old}");
        wanted = wanted.replace(old, new);
        assert_eq!(definition(), wanted);
    }

    // No `varchar` is this long, and no index holds it.
    let records = vec![record(10, "k", Some(1), &text("usual", 20_000))];
    assert_eq!(evolve(database, records), [0; 0]);
    assert_eq!(
        evolve(database, vec![record(11, "l", Some(1), &[])]),
        [0; 0]
    );
    assert_eq!(database.sql("SELECT usual FROM t WHERE id = 11"), "a b");
    assert_eq!(
        evolve(
            database,
            vec![record(12, &"m".repeat(20_000), Some(1), &[])]
        ),
        [0]
    );
}

/// A failed check and a duplicate key are no reason to alter a column.
fn refuses_without_a_change(database: &Database) {
    let records = vec![
        record(1, "a", Some(1), &[]),
        record(1, "b", Some(1), &[]),
        record(2, "b", Some(-1), &[]),
    ];
    assert_eq!(evolve(database, records), [1, 2]);
}

#[track_caller]
fn evolve(database: &Database, records: Vec<Record>) -> Vec<i64> {
    let settings = [("auto.evolve", "true"), ("errors.tolerance", "all")];
    write(&database.jdbc_sink().with(&settings), records)
}

/// Each field's type is wider than its column. A trigger replaces the null of `filled`.
fn record(id: i64, code: &str, number: Option<i64>, more: &[(&str, Schema, Value)]) -> Record {
    let mut fields = vec![
        ("id", Schema::int64(), id.into()),
        ("code", Schema::string().optional(), code.into()),
        ("n", Schema::int64().optional(), number.into()),
        ("filled", Schema::int64().optional(), Value::Null),
    ];
    fields.extend_from_slice(more);
    Record::new("t", structure(fields))
}
