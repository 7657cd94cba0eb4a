//! Random queries in the SQL that Ottla shares with DuckDB or with PostgreSQL.

use rand::RngExt;
use rand::rngs::StdRng;

pub const WORDS: [&str; 8] = ["", "a", "ab", "Abc", "b_c", "서울", "부산 a", "50%"];

/// Each mark stands for an expression: `I`nteger, `D`ouble, de`C`imal, `S`tring, `B`oolean, `T`ime.
/// `R` is the name of a relation, `@` an alias, `#` that of a subquery, and `~` a comparison.
/// Only DuckDB gets a template that begins with `d:`, and only PostgreSQL one with `p:`.
#[rustfmt::skip]
const INTEGERS: &[&str] = &[
    "({I} + {I})", "({I} - {I})", "({I} * @.k)", "({I} / 3)", "({I} % 7)", "-({I})", "ABS({I})", "LENGTH({S})",
    "COALESCE({I}, {I})", "NULLIF({I}, {I})", "GREATEST({I}, {I})", "d:INSTR(IFNULL({S}, ''), 'a')",
    "CASE WHEN {B} THEN {I} ELSE {I} END", "CASE {I} WHEN 1 THEN {I} WHEN {I} THEN 2 END",
    "POSITION('b' IN {S})", "EXTRACT(dow FROM {T})::INT", "EXTRACT(week FROM {T})::INT", "({T}::DATE - {T}::DATE)",
    "d:TRY_CAST({S} AS INT)", "d:DATE_DIFF('month', {T}, {T})", "p:({C})::INT", "p:({D})::BIGINT",
];
#[rustfmt::skip]
const DOUBLES: &[&str] = &[
    "({D} + {I})", "({D} * @.x)", "({D} / 4)", "FLOOR({D})", "CEIL({D})", "LEAST({D}, {D})", "d:IFNULL({D}, {I})",
    "CAST({I} AS DOUBLE PRECISION)", "CASE WHEN {B} THEN {D} ELSE {I} END",
];
#[rustfmt::skip]
const DECIMALS: &[&str] = &[
    "({C} + {C})", "({C} - @.n)", "({C} * 1.5)", "ABS({C})", "d:COALESCE({C}, 0.125)",
    // In PostgreSQL each argument would keep its own scale, which shows in its text.
    "p:ROUND(COALESCE({C}, 0.125), 3)", "p:({C} / 7)",
    "p:ROUND({C}, 1)", "p:EXTRACT(epoch FROM {T} - {T})",
];
#[rustfmt::skip]
const TIMES: &[&str] = &[
    "({T} + INTERVAL '1 month 2 days')", "({T} - {I} * INTERVAL '5 hours')", "DATE_TRUNC('week', {T})::TIMESTAMP",
    "DATE_TRUNC('quarter', {T})::TIMESTAMP", "GREATEST({T}, {T})", "p:DATE_BIN('7 hours', {T}, '2001-01-01')",
];
#[rustfmt::skip]
const STRINGS: &[&str] = &[
    "({S} || {S})", "CONCAT({S}, {S})", "UPPER({S})", "LOWER({S})", "TRIM({S})", "SUBSTRING({S}, 2, 2)",
    "REPLACE({S}, 'a', '가')", "LPAD({S}, 4, 'xy')", "CAST({I} AS VARCHAR)", "COALESCE({S}, {S})",
    "CASE WHEN {B} THEN {S} END", "LEFT({S}, -1)", "RIGHT({S}, 2)", "SPLIT_PART(COALESCE({S}, ''), 'b', 2)",
    "{T}::DATE::TEXT", "d:STRFTIME({T}, '%Y-%m %H')", "p:TO_CHAR({T}, 'Dy DD Mon HH12 AM')", "p:AGE({T}, {T})::TEXT",
    "p:({C})::TEXT", "p:REGEXP_REPLACE({S}, '[a-k]', 'x')", "p:(JSON_BUILD_OBJECT('a', {I})->>'a')",
];
#[rustfmt::skip]
const BOOLEANS: &[&str] = &[
    "({I} ~ {I})", "({D} ~ {I})", "({C} ~ {I})", "({C} ~ {C})", "({S} ~ {S})", "({B} AND {B})", "({B} OR {B})",
    "(NOT {B})", "({I} IS NULL)", "({S} IS NOT NULL)", "({I} BETWEEN {I} AND {I})", "({D} NOT BETWEEN -2 AND {I})",
    "({I} IN (1, 2, {I}))", "({I} NOT IN (3, {I}))", "({S} IN ('a', '서울', NULL))", "({S} LIKE '%a%')",
    "({S} NOT LIKE '_b%')", "({S} LIKE '%!%' ESCAPE '!')", "({I} IS DISTINCT FROM {I})", "({B} = {B})",
    "({T} ~ {T})", "({B} IS NOT TRUE)", "({S} ILIKE 'a%')", "p:({I} ~ ALL (ARRAY[{I}, 3]))",
];
#[rustfmt::skip]
const SUBQUERIES: &[&str] = &[
    "EXISTS (SELECT 1 FROM {R} # WHERE #.k = @.k AND #.n ~ {I})", "{I} IN (SELECT #.n FROM {R} # WHERE #.f)",
    "NOT EXISTS (SELECT 1 FROM {R} # WHERE #.n = {I} OR #.x = @.x)", "{I} NOT IN (SELECT #.n FROM {R} # WHERE #.k = @.k)",
    "{I} ~ (SELECT COUNT(*) FROM {R} # WHERE #.s = {S})", "{D} ~ (SELECT MAX(x) - 5 FROM {R} #)",
    "{I} ~ ALL (SELECT #.n FROM {R} # WHERE #.k = @.k)", "{I} ~ ANY (SELECT #.k FROM {R} # WHERE #.n > 40)",
    "(SELECT #.f FROM {R} # WHERE #.k = @.k ORDER BY #.rowoffset DESC LIMIT 1)", "p:(@.k, @.s) NOT IN (SELECT k, s FROM {R} # WHERE n > 30)",
    "EXISTS (SELECT 1 FROM {R} # WHERE #.k = @.k AND #.n IN (SELECT z.n FROM {R} z WHERE z.s = @.s))",
];
/// `$` orders all rows.
#[rustfmt::skip]
const WINDOWS: &[&str] = &[
    "ROW_NUMBER() OVER (PARTITION BY @.k ORDER BY @.n DESC, $)", "RANK() OVER (ORDER BY @.k, @.s DESC)",
    "DENSE_RANK() OVER (PARTITION BY {B} ORDER BY @.k)", "CUME_DIST() OVER (ORDER BY @.x)", "NTILE(7) OVER (ORDER BY $)",
    "PERCENT_RANK() OVER (ORDER BY @.s)", "LAG({I}, 2, -1) OVER (PARTITION BY @.f ORDER BY $)", "LEAD(@.s) OVER (ORDER BY $)",
    "SUM({I}) OVER (ORDER BY @.k)", "COUNT(*) FILTER (WHERE {B}) OVER (PARTITION BY @.s)", "NTH_VALUE(@.n, 3) OVER (ORDER BY $)",
    "AVG({D}) OVER (ORDER BY $ ROWS BETWEEN 3 PRECEDING AND 1 PRECEDING)", "MAX({I}) OVER (ORDER BY @.k GROUPS 1 PRECEDING)",
    "COUNT({S}) OVER (ORDER BY @.n DESC RANGE BETWEEN 5 PRECEDING AND 2 FOLLOWING)",
    "LAST_VALUE(@.x) OVER (PARTITION BY @.k ORDER BY $ ROWS BETWEEN 1 FOLLOWING AND UNBOUNDED FOLLOWING)",
    "{A} OVER (ORDER BY $ ROWS 7 PRECEDING)", "{A} OVER (PARTITION BY @.f ORDER BY $ ROWS BETWEEN 2 FOLLOWING AND 9 FOLLOWING)",
    "{A} OVER (ORDER BY @.n RANGE BETWEEN 20 PRECEDING AND 3 PRECEDING)", "{A} OVER (ORDER BY @.k DESC GROUPS BETWEEN 1 PRECEDING AND 1 FOLLOWING)",
    "{A} OVER (ORDER BY $ ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING)",
];
#[rustfmt::skip]
const MOVING: &[&str] = &[
    "COUNT(*)", "COUNT(@.s)", "SUM(@.n)", "AVG(@.x)", "MIN(@.s)", "MAX(@.x)", "BOOL_AND(@.f)", "VAR_SAMP(@.n)",
    "SUM(CAST(@.x AS DECIMAL(6, 2))) FILTER (WHERE @.f)", "d:COUNT(DISTINCT @.k)", "d:SUM(DISTINCT @.k)",
];
const RELATIONS: &[&str] = &["a", "b", "t", "w"];
const WITH: &str =
    "WITH w AS (SELECT rowkey, k, n, x, s, f, rowtime, rowpartition, rowoffset FROM a WHERE n > 0)";
#[rustfmt::skip]
const SEEKS: &[&str] = &[
    "@.rowoffset ~ 20", "25 ~ @.rowoffset", "@.rowpartition ~ 1", "@.rowpartition IN (0, 2)", "@.rowtime ~ 100 + 150",
    "@.rowoffset BETWEEN 10 AND 40",
];
#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "COUNT(*)", "COUNT({S})", "COUNT(DISTINCT {I})", "COUNT(DISTINCT {D})", "SUM({I})", "SUM({D})", "SUM({C})",
    "SUM(DISTINCT {I})", "AVG({I})", "MIN({I})", "MAX({D})", "MIN({S})", "MAX({C})", "MAX({I}) - MIN({I})",
    "SUM({I}) FILTER (WHERE {B})", "BOOL_OR({B})", "STDDEV({D})", "STRING_AGG({S}, '-' ORDER BY $)",
    "PERCENTILE_CONT(0.3) WITHIN GROUP (ORDER BY {D})", "RANK() OVER (ORDER BY COUNT(*))",
];

/// Subqueries whose reader's conditions may apply to their input in some cases, and not in others.
/// Each has the columns `k`, `n`, `s`, `rowoffset` and `place`, and `#` stands for its relations.
#[rustfmt::skip]
const NESTED: &[&str] = &[
    "SELECT r0.k, @.n, @.s, @.rowoffset, {I} AS place FROM # WHERE {B}",
    "SELECT r0.k, @.n, @.s, @.rowoffset, ROW_NUMBER() OVER (PARTITION BY r0.k ORDER BY @.n DESC, $) AS place FROM #",
    "SELECT r0.k, r0.n, r0.s, @.rowoffset, RANK() OVER (PARTITION BY r0.s ORDER BY @.k) AS place FROM #",
    "SELECT r0.k, r0.n, r0.s, @.rowoffset, DENSE_RANK() OVER (PARTITION BY @.f, r0.k ORDER BY @.s DESC) AS place FROM #",
    "SELECT r0.k, @.n, @.s, @.rowoffset, COUNT(*) OVER (PARTITION BY @.n) AS place FROM #",
    "SELECT DISTINCT ON (r0.k) r0.k, @.n, @.s, @.rowoffset, 1 AS place FROM # ORDER BY r0.k, $ DESC",
    "SELECT DISTINCT @.k, @.n / 20 AS n, @.s, 21 AS rowoffset, 2 AS place FROM #",
    "SELECT r0.k, MAX(@.n) AS n, r0.s, MIN(@.rowoffset) AS rowoffset, COUNT(*) AS place FROM # GROUP BY r0.k, r0.s",
    "SELECT r0.k, MAX(@.n) AS n, r0.s, 5 AS rowoffset, COUNT(*) AS place FROM # GROUP BY ROLLUP (r0.k, r0.s)",
    "SELECT @.k, @.n, @.s, @.rowoffset, 3 AS place FROM # ORDER BY $ LIMIT 25",
    "SELECT @.k, @.n, @.s, @.rowoffset, 1 AS place FROM # UNION ALL SELECT k, n, s, rowoffset, k FROM t",
    "SELECT @.k, 1 AS n, @.s, 20 AS rowoffset, 1 AS place FROM # EXCEPT ALL SELECT k, 1, s, 20, 1 FROM b",
];
#[rustfmt::skip]
const OF_NESTED: &[&str] = &[
    "u.place ~ 2", "u.place = 1", "3 ~ u.place", "u.k ~ 3", "u.k IN (1, 4)", "u.n BETWEEN -9 AND 30", "u.s ~ 'ab'",
    "u.rowoffset ~ 20",
];

pub struct Generator {
    random: StdRng,
    is_postgres: bool,
    /// The aliases that an expression may use.
    relations: Vec<String>,
}

impl Generator {
    pub fn new(random: StdRng, is_postgres: bool) -> Self {
        Generator {
            random,
            is_postgres,
            relations: Vec::new(),
        }
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        let (own, other) = if self.is_postgres {
            ("p:", "d:")
        } else {
            ("d:", "p:")
        };
        let choices = Vec::from_iter(choices.iter().filter(|it| !it.starts_with(other)));
        choices[self.random.random_range(0..choices.len())].trim_start_matches(own)
    }

    fn sometimes(&mut self, chance: f64, choices: &[&str]) -> String {
        if self.random.random_bool(chance) {
            self.fill(choices, 2)
        } else {
            String::new()
        }
    }

    /// One of the templates, with its marks replaced by expressions of at most this depth.
    fn fill(&mut self, templates: &[&str], depth: u32) -> String {
        let mut text = String::new();
        let mut letters = self.pick(templates).chars();
        while let Some(letter) = letters.next() {
            match letter {
                '@' => text += &self.relations[self.random.random_range(0..self.relations.len())],
                '~' => text += self.pick(&["=", "<>", "<", "<=", ">", ">="]),
                '{' => text += &self.expression(letters.next().unwrap(), depth),
                '}' => {}
                '$' => text += &(self.relations.join(".rowoffset, ") + ".rowoffset"),
                _ => text.push(letter),
            }
        }
        text
    }

    fn expression(&mut self, kind: char, depth: u32) -> String {
        let (leaves, composed): (&[&str], _) = match kind {
            'I' => (
                &["@.k", "@.k", "@.n", "@.n", "@.rowoffset", "2", "5"],
                INTEGERS,
            ),
            'D' => (&["@.x", "@.x", "CAST(2.5E0 AS FLOAT8)"], DOUBLES),
            'A' => (MOVING, MOVING),
            'R' => (RELATIONS, RELATIONS),
            'T' => (
                &["(TIMESTAMP '2024-01-31 10:30:00' + @.n * INTERVAL '31 hours')"],
                TIMES,
            ),
            'C' => (&["CAST(@.x AS DECIMAL(6, 2))", "1.25"], DECIMALS),
            'S' => (&["@.s", "@.s", "@.rowkey", "'ab'::TEXT"], STRINGS),
            _ => (&["@.f", "(@.n > 0)", "(@.k < 6)"], BOOLEANS),
        };

        let is_leaf = depth == 0 || self.random.random_bool(if kind == 'B' { 0.1 } else { 0.5 });
        self.fill(
            if is_leaf { leaves } else { composed },
            depth.saturating_sub(1),
        )
    }

    fn from(&mut self) -> String {
        self.relations = vec!["r0".into()];
        let mut text = format!("{} r0", self.pick(RELATIONS));
        while self.relations.len() < 3 && self.random.random_bool(0.4) {
            let alias = format!("r{}", self.relations.len());
            let equalities = [
                "@.k = #.k",
                "#.n = @.k",
                "@.rowkey = #.rowkey",
                "@.x = #.n",
                "@.k = #.k AND #.s = @.s",
                "d:@.n > #.n + 80",
                "d:#.n BETWEEN @.n AND @.n + 2",
                "d:@.x > #.n - 1 AND @.x <= #.n",
                "d:@.n BETWEEN #.n - 1 AND #.k AND @.k > 6",
                "@.k = #.k AND #.n ~ @.n",
                "@.k = #.k AND #.s >= @.s AND #.s < 'b'",
            ];
            let on = self.fill(&equalities, 0).replace('#', &alias);
            self.relations.push(alias.clone());

            let kind = self.pick(&["INNER", "LEFT", "RIGHT", "FULL OUTER"]);
            let more = self.sometimes(0.3, &[" AND {B}"]);
            text += &format!(
                " {kind} JOIN {} {alias} ON {on}{more}",
                self.pick(RELATIONS)
            );
        }
        text
    }

    pub fn query(&mut self) -> String {
        if self.random.random_bool(0.2) {
            return self.nested();
        } else if self.random.random_bool(0.85) {
            return format!("{WITH} {}", self.select());
        }

        let mut text = format!("{WITH} VALUES (1, 'a'), (NULL, '')");
        for _ in 0..self.random.random_range(1..4) {
            let from = self.from();
            text += self.pick(&[" UNION", " UNION", " EXCEPT", " INTERSECT"]);
            text += self.pick(&["", " ALL"]);
            text += &self.fill(&[
" SELECT {I}, {S} FROM # WHERE {B}",
" SELECT @.k, @.s FROM #",
" (SELECT DISTINCT ON (r0.k) r0.k, @.s FROM # ORDER BY r0.k, $ DESC)",
" SELECT COUNT(*) + GROUPING(r0.f, r0.s), r0.s FROM # GROUP BY CUBE (r0.s, r0.f)",
" SELECT SUM({I}), r0.s FROM # GROUP BY ROLLUP (r0.s, r0.k)",
" SELECT k, u.s FROM (SELECT @.k, @.s FROM # WHERE {B}) u FULL JOIN b USING (k)",
" SELECT z.n, r0.s FROM #, LATERAL (SELECT n FROM b WHERE k = r0.k ORDER BY n LIMIT 2) z",
], 1).replace('#', &from);
        }
        text
    }

    fn nested(&mut self) -> String {
        let from = self.from();
        let inner = self.fill(NESTED, 1).replace('#', &from);
        let (named, relation) = match self.random.random_range(0..4) {
            0 => (format!(", u AS ({inner})"), "u".to_owned()),
            1 => (String::new(), format!("(SELECT * FROM ({inner}) v) u")),
            2 => (
                String::new(),
                format!(
                    "b LEFT JOIN ({inner}) u ON u.k = b.k AND {}",
                    self.fill(OF_NESTED, 0)
                ),
            ),
            _ => (String::new(), format!("({inner}) u")),
        };

        let items = self.pick(&["COUNT(*)", "u.s", "u.place, u.n", "u.*"]);
        let conditions = [
            self.fill(OF_NESTED, 0),
            self.sometimes(0.3, &[" AND u.k ~ 2", " AND u.place < 4"]),
        ];
        format!(
            "{WITH}{named} SELECT {items} FROM {relation} WHERE {}",
            conditions.concat()
        )
    }

    fn select(&mut self) -> String {
        let from = self.from();
        let is_grouped = self.random.random_bool(0.45);
        let plain = if is_grouped {
            self.random.random_range(0..3)
        } else {
            self.random.random_range(1..4)
        };
        let aggregates = if is_grouped {
            self.random.random_range(1..4)
        } else {
            0
        };

        let mut items: Vec<String> = (0..plain)
            .map(|_| self.fill(&["{I}", "{D}", "{C}", "{S}", "{B}", "@.k"], 2))
            .collect();
        items.extend((0..aggregates).map(|_| self.fill(AGGREGATES, 1)));
        if !is_grouped && self.random.random_bool(0.5) {
            items.extend(
                [WINDOWS, WINDOWS, SUBQUERIES].map(|it| self.fill(it, 1).replace('#', "q")),
            );
        }

        let named: Vec<String> = items
            .iter()
            .enumerate()
            .map(|(index, item)| format!("{item} AS c{index}"))
            .collect();
        // The last bits of these differ between engines, and so does which of them are equal.
        let is_exact = !["VAR_SAMP", "STDDEV", "PERCENTILE_CONT"]
            .iter()
            .any(|name| items.iter().any(|item| item.contains(name)));
        let distinct = self.sometimes(0.2, &["DISTINCT "]);
        let mut text = format!(
            "SELECT {}{} FROM {from}",
            if is_exact { &distinct } else { "" },
            named.join(", ")
        );
        let conditions = [
            self.sometimes(0.6, &["{B}"]),
            self.sometimes(0.3, SEEKS),
            self.sometimes(0.3, SUBQUERIES).replace('#', "q"),
        ];
        let conditions: Vec<String> = conditions.into_iter().filter(|it| !it.is_empty()).collect();
        if !conditions.is_empty() {
            text += &format!(" WHERE {}", conditions.join(" AND "));
        }

        if is_grouped && plain > 0 {
            text += &format!(" GROUP BY {}", self.references(&items[..plain]).join(", "));
            text += &self.sometimes(
                0.3,
                &[
                    " HAVING COUNT(*) ~ 3",
                    " HAVING SUM({I}) ~ 10 OR MIN({S}) = 'a'",
                ],
            );
        }

        // Only an order by all columns makes LIMIT choose the same rows.
        if self.random.random_bool(0.6) {
            let directions = [
                "",
                " DESC",
                " ASC NULLS FIRST",
                " DESC NULLS FIRST",
                " NULLS LAST",
            ];
            let keys = self
                .references(&items)
                .into_iter()
                .rev()
                .map(|key| key + self.pick(&directions));
            let keys = keys.collect::<Vec<_>>().join(", ");
            let limit = self.sometimes(
                0.6,
                &[" LIMIT 1", " LIMIT 7", " LIMIT 5 OFFSET 3", " OFFSET 2"],
            );
            if is_exact {
                text += &format!("\nORDER BY {keys}{limit}");
            }
        }
        text
    }

    /// Each item by its position, its alias or its text.
    fn references(&mut self, items: &[String]) -> Vec<String> {
        let reference = |(index, item): (usize, &String)| match self.random.random_range(0..3) {
            0 if item.contains("r0.") && !item.contains("SELECT") => item.clone(),
            1 => format!("c{index}"),
            _ => (index + 1).to_string(),
        };
        items.iter().enumerate().map(reference).collect()
    }
}
