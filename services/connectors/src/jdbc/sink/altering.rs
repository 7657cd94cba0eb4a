//! Changes a column's type or lets it be null, and keeps the rest of its definition.

use super::widening::Alteration;
use crate::database::{Cause, DatabaseError, Result};
use crate::jdbc::dialect::Dialect;
use crate::jdbc::driver::{Cell, Driver};
use crate::jdbc::mysql::RESTORE_MODE;

/// Whether a column's type is a domain, and its collation unless that is its type's.
const POSTGRES_COLUMN: &str = "SELECT typtype OPERATOR(pg_catalog.=) 'd', nspname, collname
    FROM pg_catalog.pg_attribute JOIN pg_catalog.pg_type t ON t.oid OPERATOR(pg_catalog.=) atttypid
    LEFT JOIN pg_catalog.pg_collation c ON c.oid OPERATOR(pg_catalog.=) attcollation
        AND attcollation OPERATOR(pg_catalog.<>) typcollation
    LEFT JOIN pg_catalog.pg_namespace n ON n.oid OPERATOR(pg_catalog.=) collnamespace
    WHERE attrelid OPERATOR(pg_catalog.=) pg_catalog.to_regclass($1)
    AND attname OPERATOR(pg_catalog.=) $2";
const POSTGRES_KEY: &str = "SELECT conname, pg_catalog.pg_get_constraintdef(oid)
    FROM pg_catalog.pg_constraint WHERE conrelid OPERATOR(pg_catalog.=) pg_catalog.to_regclass($1)
    AND contype OPERATOR(pg_catalog.=) 'p'";
const MYSQL_INDEXES: &str = "SELECT 1 FROM information_schema.statistics
    WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ? AND column_name = ?
    AND sub_part IS NULL AND index_type <> 'FULLTEXT'";
/// In this mode MySQL prints a whole definition, and reads it back as it was meant.
const PLAIN_MODE: &str = "SET @ottla_mode = @@session.sql_mode, \
    SESSION sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO', SESSION sql_quote_show_create = 1";

/// Alters the column. It must not be called in a transaction, which MySQL would commit.
pub(super) fn run(
    alteration: &Alteration,
    dialect: Dialect,
    driver: &mut dyn Driver,
) -> Result<()> {
    match dialect {
        Dialect::Postgres => alter_postgres(alteration, driver),
        Dialect::MySql => {
            driver.run(PLAIN_MODE)?;
            let altered = alter_mysql(alteration, driver);
            driver.run(RESTORE_MODE)?;
            altered
        }
        Dialect::Sqlite => Err(refusal("SQLite alters no column")),
    }
}

fn alter_postgres(alteration: &Alteration, driver: &mut dyn Driver) -> Result<()> {
    let quote = |name| Dialect::Postgres.quote(name);
    let table = Dialect::Postgres.table(&alteration.table);
    let name = &alteration.column.name;
    let parameters = [Cell::Text(table.as_str().into()), Cell::Text(name.into())];
    let mut start = format!("ALTER TABLE {table}");
    if alteration.replaces_key
        && let Some([constraint, key]) = driver.texts(POSTGRES_KEY, &parameters[..1])?.pop()
    {
        let constraint = Dialect::Postgres.quote(&constraint);
        let unique = key.replacen("PRIMARY KEY", "UNIQUE", 1);
        // Without an identity, a published table takes no updates.
        start += &format!(" DROP CONSTRAINT {constraint}, ADD {unique}, REPLICA IDENTITY FULL,");
    }
    start += &format!(" ALTER {}", quote(name));
    let Some(wider) = &alteration.wider else {
        return driver.run(&format!("{start} DROP NOT NULL"));
    };

    let [is_domain, schema, collation] = driver
        .texts(POSTGRES_COLUMN, &parameters)?
        .pop()
        .unwrap_or_default();
    if is_domain == "1" {
        return Err(refusal("it would lose the rules of its domain"));
    }

    // A new type comes with its own collation.
    let mut sql = format!("{start} TYPE {wider}");
    if !collation.is_empty() {
        sql += &format!(" COLLATE {}.{}", quote(&schema), quote(&collation));
    }
    driver.run(&sql)
}

/// Alters a column with `MODIFY`. That replaces the whole definition, so it repeats the one that
/// the server prints.
fn alter_mysql(alteration: &Alteration, driver: &mut dyn Driver) -> Result<()> {
    let table = Dialect::MySql.table(&alteration.table);
    let name = Dialect::MySql.quote(&alteration.column.name);
    let [_, created] = driver
        .texts(&format!("SHOW CREATE TABLE {table}"), &[])?
        .pop()
        .unwrap_or_default();
    let line = created
        .split_once(&format!("\n  {name} "))
        .and_then(|(_, rest)| rest.lines().next())
        .ok_or_else(|| refusal("the server does not print its definition"))?;
    let definition = words(line.trim_end_matches(','));
    if may_be_inexact(&definition) {
        return Err(refusal("the server may not print its definition exactly"));
    }

    let Some(wider) = &alteration.wider else {
        let mut sql = format!(
            "ALTER TABLE {table} MODIFY {name} {}",
            nullable(&definition)
        );
        if alteration.replaces_key
            && let Some(key) = created
                .lines()
                .find_map(|it| it.strip_prefix("  PRIMARY KEY "))
        {
            sql += &format!(
                ", DROP PRIMARY KEY, ADD UNIQUE {}",
                key.trim_end_matches(',')
            );
        }
        return driver.run(&sql);
    };
    let mut outcome = Err(refusal("no type holds the value and keeps the index"));
    for kind in mysql_types(alteration, wider, driver)? {
        let definition = retyped(&definition, &kind);
        outcome = driver.run(&format!("ALTER TABLE {table} MODIFY {name} {definition}"));
        if outcome
            .as_ref()
            .err()
            .is_none_or(|error| error.cause == Cause::Transient)
        {
            break;
        }
    }
    outcome
}

/// Returns the types to try in turn for a column that needs the type `wider`. A large object can
/// be neither indexed as a whole nor have a plain default, so such columns grow only in length.
fn mysql_types(
    alteration: &Alteration,
    wider: &str,
    driver: &mut dyn Driver,
) -> Result<Vec<String>> {
    /// The length of any number as text, since a column of numbers may become one of text.
    const NUMBER_LENGTH: usize = 67;
    let Alteration {
        table,
        column,
        length,
        ..
    } = alteration;
    let bounded = match wider {
        _ if is_large_object(&column.type_name) => return Ok(vec![wider.to_owned()]),
        "LONGTEXT" => "VARCHAR",
        "LONGBLOB" => "VARBINARY",
        _ => return Ok(vec![wider.to_owned()]),
    };
    let parameters = [
        table.schema_cell(),
        Cell::Text(table.name.as_str().into()),
        Cell::Text(column.name.as_str().into()),
    ];
    let is_indexed = !driver.texts::<0>(MYSQL_INDEXES, &parameters)?.is_empty();

    let mut types = Vec::new();
    if is_indexed || column.has_default {
        let is_string = column.base_type().starts_with("var");
        let length = if is_string {
            *length
        } else {
            NUMBER_LENGTH.max(*length)
        };
        // The first leaves room, so that not every longer value alters the table.
        types.extend([length.next_power_of_two(), length].map(|size| format!("{bounded}({size})")));
    }
    if !is_indexed {
        types.push(wider.to_owned());
    }
    Ok(types)
}

/// Tells whether repeating a printed definition could change it. In a label or a default, the
/// server prints `?` for an emoji or a byte that is no text, and it rounds a `FLOAT` to six digits.
fn may_be_inexact(definition: &[&str]) -> bool {
    const FLOAT_DIGITS: usize = 6;
    let kind = definition.first().copied().unwrap_or_default();
    let default = definition
        .iter()
        .skip_while(|word| **word != "DEFAULT")
        .nth(1);
    let default = default.copied().unwrap_or_default();

    let digits = default.trim_start_matches(['\'', '-', '0', '.']).chars();
    let digits = digits.take_while(|letter| letter.is_ascii_digit() || *letter == '.');
    let is_rounded = kind == "float" && digits.filter(char::is_ascii_digit).count() >= FLOAT_DIGITS;
    is_rounded || kind.contains('?') || default.contains('?')
}

/// Joins the words of a definition, without its `NOT NULL`.
fn nullable(definition: &[&str]) -> String {
    let mut words = definition.to_vec();
    if let Some(place) = words.windows(2).position(|pair| pair == ["NOT", "NULL"]) {
        words.remove(place);
    }
    words.join(" ")
}

/// Joins the words of a definition, with the type `kind` in place of the first.
fn retyped(definition: &[&str], kind: &str) -> String {
    let mut words = vec![kind.to_owned()];
    for (before, word) in definition.iter().zip(definition.iter().skip(1)) {
        let is_literal = *before == "DEFAULT" && *word != "NULL" && !word.starts_with('(');
        words.push(match kind.find('(') {
            // The clock must have the digits of its column.
            Some(size) if word.starts_with("CURRENT_TIMESTAMP") => {
                format!("CURRENT_TIMESTAMP{}", &kind[size..])
            }
            None if is_literal && is_large_object(kind) => format!("({word})"),
            _ => (*word).to_owned(),
        });
    }
    words.join(" ")
}

/// Splits a definition at the spaces that are outside of quotes and parentheses.
fn words(definition: &str) -> Vec<&str> {
    let mut quote = None;
    let mut depth = 0;
    let mut is_escaped = false;
    let is_separator = |letter| {
        match (quote, letter) {
            _ if is_escaped => is_escaped = false,
            (Some('\''), '\\') => is_escaped = true,
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '`') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            _ => {}
        }
        letter == ' ' && quote.is_none() && depth == 0
    };
    definition.split(is_separator).collect()
}

/// Edits any text as a column's definition, for the fuzzer.
pub(crate) fn edit_any_definition(text: &str) {
    let definition = words(text);
    assert_eq!(definition.join(" "), text);
    may_be_inexact(&definition);
    nullable(&definition);
    retyped(&definition, "DATETIME(6)");
}

fn is_large_object(kind: &str) -> bool {
    let kind = kind.to_ascii_lowercase();
    kind.ends_with("text") || kind.ends_with("blob")
}

fn refusal(reason: &str) -> DatabaseError {
    DatabaseError::new(Cause::Other, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_that_the_server_may_have_rounded_or_replaced_is_not_repeated() {
        for (line, is_inexact) in [
            ("text NOT NULL DEFAULT (_utf8mb4'????')", true),
            ("enum('ok','?') NOT NULL", true),
            (r"varbinary(3) NOT NULL DEFAULT '?\0'", true),
            ("float NOT NULL DEFAULT '1234570'", true),
            ("float NOT NULL DEFAULT -0.00123457", true),
            ("float NOT NULL DEFAULT '0.0015'", false),
            ("double NOT NULL DEFAULT '0.12345678901234566'", false),
            (
                "varchar(4) NOT NULL DEFAULT 0xF09F918D COMMENT 'why?'",
                false,
            ),
        ] {
            assert_eq!(may_be_inexact(&words(line)), is_inexact, "{line}");
        }
    }

    #[test]
    fn quoted_words_of_a_definition_stay_as_they_are() {
        let rest = r"COMMENT 'NOT NULL, it''s \\' CHECK (`a )` IS NOT NULL)";
        let line = format!("varchar(3) NOT NULL DEFAULT 'a b' {rest}");
        assert_eq!(
            nullable(&words(&line)),
            format!("varchar(3) NULL DEFAULT 'a b' {rest}")
        );
        assert_eq!(
            retyped(&words(&line), "LONGTEXT"),
            format!("LONGTEXT NOT NULL DEFAULT ('a b') {rest}")
        );
    }
}
