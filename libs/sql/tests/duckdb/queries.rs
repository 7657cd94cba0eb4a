//! Random queries in the SQL that Ottla and DuckDB share.

use rand::RngExt;
use rand::rngs::StdRng;

pub const WORDS: [&str; 8] = ["", "a", "ab", "Abc", "b_c", "서울", "부산 a", "50%"];

/// Each mark stands for an expression: `I`nteger, `D`ouble, de`C`imal, `S`tring, `B`oolean.
/// `@` stands for a relation, and `~` for a comparison.
#[rustfmt::skip]
const INTEGERS: &[&str] = &[
    "({I} + {I})", "({I} - {I})", "({I} * @.k)", "({I} / 3)", "({I} % 7)", "-({I})", "ABS({I})", "LENGTH({S})",
    "COALESCE({I}, {I})", "NULLIF({I}, {I})", "GREATEST({I}, {I})", "INSTR(IFNULL({S}, ''), 'a')",
    "CASE WHEN {B} THEN {I} ELSE {I} END", "CASE {I} WHEN 1 THEN {I} WHEN {I} THEN 2 END",
];
#[rustfmt::skip]
const DOUBLES: &[&str] = &[
    "({D} + {I})", "({D} * @.x)", "({D} / 4)", "FLOOR({D})", "CEIL({D})", "LEAST({D}, {D})", "IFNULL({D}, {I})",
    "CAST({I} AS DOUBLE)", "CASE WHEN {B} THEN {D} ELSE {I} END",
];
const DECIMALS: &[&str] = &["({C} + {C})", "({C} - @.n)", "({C} * 1.5)", "ABS({C})", "COALESCE({C}, 0.125)"];
#[rustfmt::skip]
const STRINGS: &[&str] = &[
    "({S} || {S})", "CONCAT({S}, {S})", "UPPER({S})", "LOWER({S})", "TRIM({S})", "SUBSTRING({S}, 2, 2)",
    "REPLACE({S}, 'a', '가')", "LPAD({S}, 4, 'xy')", "CAST({I} AS VARCHAR)", "COALESCE({S}, {S})",
    "CASE WHEN {B} THEN {S} END",
];
#[rustfmt::skip]
const BOOLEANS: &[&str] = &[
    "({I} ~ {I})", "({D} ~ {I})", "({C} ~ {I})", "({C} ~ {C})", "({S} ~ {S})", "({B} AND {B})", "({B} OR {B})",
    "(NOT {B})", "({I} IS NULL)", "({S} IS NOT NULL)", "({I} BETWEEN {I} AND {I})", "({D} NOT BETWEEN -2 AND {I})",
    "({I} IN (1, 2, {I}))", "({I} NOT IN (3, {I}))", "({S} IN ('a', '서울', NULL))", "({S} LIKE '%a%')",
    "({S} NOT LIKE '_b%')", "({S} LIKE '%!%' ESCAPE '!')", "({I} IS DISTINCT FROM {I})", "({B} = {B})",
];
#[rustfmt::skip]
const SEEKS: &[&str] = &[
    "@.rowoffset ~ 20", "25 ~ @.rowoffset", "@.rowpartition ~ 1", "@.rowpartition IN (0, 2)", "@.rowtime ~ 100 + 150",
    "@.rowoffset BETWEEN 10 AND 40",
];
#[rustfmt::skip]
const AGGREGATES: &[&str] = &[
    "COUNT(*)", "COUNT({S})", "COUNT(DISTINCT {I})", "COUNT(DISTINCT {D})", "SUM({I})", "SUM({D})", "SUM({C})",
    "SUM(DISTINCT {I})", "AVG({I})", "MIN({I})", "MAX({D})", "MIN({S})", "MAX({C})", "MAX({I}) - MIN({I})",
];

pub struct Generator {
    random: StdRng,
    /// The aliases that an expression may use.
    relations: Vec<String>,
}

impl Generator {
    pub fn new(random: StdRng) -> Self {
        Generator { random, relations: Vec::new() }
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.random.random_range(0..choices.len())]
    }

    fn sometimes(&mut self, chance: f64, choices: &[&str]) -> String {
        if self.random.random_bool(chance) { self.fill(choices, 2) } else { String::new() }
    }

    /// One of the templates, with its marks replaced by expressions of at most this depth.
    fn fill(&mut self, templates: &[&str], depth: u32) -> String {
        let (mut text, mut letters) = (String::new(), self.pick(templates).chars());
        while let Some(letter) = letters.next() {
            match letter {
                '@' => text += &self.relations[self.random.random_range(0..self.relations.len())],
                '~' => text += self.pick(&["=", "<>", "<", "<=", ">", ">="]),
                '{' => text += &self.expression(letters.next().unwrap(), depth),
                '}' => {}
                _ => text.push(letter),
            }
        }
        text
    }

    fn expression(&mut self, kind: char, depth: u32) -> String {
        let (leaves, composed): (&[&str], _) = match kind {
            'I' => (&["@.k", "@.k", "@.n", "@.n", "@.rowoffset", "2", "5"], INTEGERS),
            'D' => (&["@.x", "@.x", "2.5E0"], DOUBLES),
            'C' => (&["CAST(@.x AS DECIMAL(6, 2))", "1.25"], DECIMALS),
            'S' => (&["@.s", "@.s", "@.rowkey", "'ab'"], STRINGS),
            _ => (&["@.f", "(@.n > 0)", "(@.k < 6)"], BOOLEANS),
        };
        let is_leaf = depth == 0 || self.random.random_bool(if kind == 'B' { 0.1 } else { 0.5 });
        self.fill(if is_leaf { leaves } else { composed }, depth.saturating_sub(1))
    }

    fn from(&mut self) -> String {
        self.relations = vec!["r0".into()];
        let mut text = format!("{} r0", self.pick(&["a", "a", "b", "t"]));
        while self.relations.len() < 3 && self.random.random_bool(0.4) {
            let alias = format!("r{}", self.relations.len());
            let equalities = [
                "@.k = #.k",
                "#.n = @.k",
                "@.rowkey = #.rowkey",
                "@.x = #.n",
                "@.k = #.k AND #.s = @.s",
                "@.n > #.n + 80",
            ];
            let on = self.fill(&equalities, 0).replace('#', &alias);
            self.relations.push(alias.clone());
            let (kind, more) =
                (self.pick(&["INNER", "LEFT", "RIGHT", "FULL OUTER"]), self.sometimes(0.3, &[" AND {B}"]));
            text += &format!(" {kind} JOIN {} {alias} ON {on}{more}", self.pick(&["a", "b", "t"]));
        }
        text
    }

    pub fn query(&mut self) -> String {
        let from = self.from();
        let is_grouped = self.random.random_bool(0.45);
        let plain = if is_grouped { self.random.random_range(0..3) } else { self.random.random_range(1..4) };
        let aggregates = if is_grouped { self.random.random_range(1..4) } else { 0 };
        let mut items: Vec<String> =
            (0..plain).map(|_| self.fill(&["{I}", "{D}", "{C}", "{S}", "{B}", "@.k"], 2)).collect();
        items.extend((0..aggregates).map(|_| self.fill(AGGREGATES, 1)));

        let named: Vec<String> =
            items.iter().enumerate().map(|(index, item)| format!("{item} AS c{index}")).collect();
        let mut text =
            format!("SELECT {}{} FROM {from}", self.sometimes(0.2, &["DISTINCT "]), named.join(", "));
        let conditions = [self.sometimes(0.6, &["{B}"]), self.sometimes(0.3, SEEKS)];
        let conditions: Vec<String> = conditions.into_iter().filter(|it| !it.is_empty()).collect();
        if !conditions.is_empty() {
            text += &format!(" WHERE {}", conditions.join(" AND "));
        }
        if is_grouped && plain > 0 {
            text += &format!(" GROUP BY {}", self.references(&items[..plain]).join(", "));
            text +=
                &self.sometimes(0.3, &[" HAVING COUNT(*) ~ 3", " HAVING SUM({I}) ~ 10 OR MIN({S}) = 'a'"]);
        }
        // Only an order by all columns makes LIMIT choose the same rows.
        if self.random.random_bool(0.6) {
            let directions = ["", " DESC", " ASC NULLS FIRST", " DESC NULLS FIRST", " NULLS LAST"];
            let keys = self.references(&items).into_iter().rev().map(|key| key + self.pick(&directions));
            text += &format!(" ORDER BY {}", keys.collect::<Vec<_>>().join(", "));
            text += &self.sometimes(0.6, &[" LIMIT 1", " LIMIT 7", " LIMIT 5 OFFSET 3", " OFFSET 2"]);
        }
        text
    }

    /// Each item by its position, its alias or its text.
    fn references(&mut self, items: &[String]) -> Vec<String> {
        let reference = |(index, item): (usize, &String)| match self.random.random_range(0..3) {
            0 if item.contains("r0.") => item.clone(),
            1 => format!("c{index}"),
            _ => (index + 1).to_string(),
        };
        items.iter().enumerate().map(reference).collect()
    }
}
