//! [`Chain`]: random persistent queries, each with the same question in standard SQL.

use ottla_base::rng::Rng;

use crate::scripts::site::{DAY, HOUR};

/// The number of keys besides NULL. The table `r` has a row for all but the first.
pub const KEYS: i64 = 4;
const NO_ROWS: &str = "SELECT 1 WHERE FALSE";

pub struct Chain {
    rng: Rng,
    /// The streams of `k`, `n` and `t` that the test writes.
    pub inputs: Vec<String>,
    pub statements: Vec<String>,
    pub outcomes: Vec<Outcome>,
}

/// The queries by which a result is checked.
#[derive(Clone)]
pub struct Outcome {
    /// Reads the result.
    pub reading: String,
    /// Computes its rows from the inputs.
    pub oracle: String,
    /// Computes the rows that it may have too: those that an outer join reports before their match.
    pub spare: String,
}

/// A stream of `k` and `n`, and the relation that has its rows with their times as `t`.
struct Stream {
    name: String,
    rows: String,
}

impl Chain {
    pub fn new(seed: u64) -> Self {
        let mut chain = Self {
            rng: Rng::from_seed(!seed),
            inputs: Vec::new(),
            statements: Vec::new(),
            outcomes: Vec::new(),
        };
        let mut last = chain.input();
        for _ in 0..chain.rng.below(3) {
            last = chain.add_stream(&last);
        }

        match chain.rng.below(6) {
            0 => chain.add_outer_join(&last),
            1 | 2 => chain.add_groups(&last),
            _ => chain.add_windows(&last),
        }
        chain
    }

    /// Plants a loss, by giving each window no grace.
    pub fn close_windows_at_once(&mut self) {
        for statement in &mut self.statements {
            *statement =
                statement.replace("MILLISECONDS)", "MILLISECONDS, GRACE PERIOD 0 SECONDS)");
        }
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len() as u64) as usize]
    }

    fn input(&mut self) -> Stream {
        let name = format!("I{}", self.inputs.len());
        self.inputs.push(name.clone());
        Stream {
            rows: name.clone(),
            name,
        }
    }

    fn expect(&mut self, reading: String, oracle: String) {
        self.outcomes.push(Outcome {
            reading,
            oracle,
            spare: NO_ROWS.to_owned(),
        });
    }

    fn add_stream(&mut self, from: &Stream) -> Stream {
        let name = format!("S{}", self.statements.len());
        let mut time = "x.t";
        let same = |clause: &str| [clause.to_owned(), clause.to_owned()];
        let (columns, [running, bounded]) = match self.rng.below(5) {
            0 => ("x.k AS k, x.n AS n", same("WHERE x.k <> 3 OR NOT x.n < 10")),
            1 => (
                "x.k * 2 % 5 AS k, x.n / 3 AS n",
                ["PARTITION BY x.k * 2 % 5".to_owned(), String::new()],
            ),
            2 => {
                let kind = self.one_of(&["INNER", "LEFT"]);
                let join = format!("{kind} JOIN r y ON x.k = y.id");
                ("x.k AS k, x.n + COALESCE(y.m, 1) AS n", same(&join))
            }
            _ => {
                time = "GREATEST(x.t, y.t)";
                ("x.k AS k, x.n - y.n AS n", self.join("INNER"))
            }
        };

        self.statements.push(format!(
            "CREATE STREAM {name} AS SELECT {columns} FROM {} x {running}",
            from.name
        ));
        let oracle = format!(
            "SELECT {columns}, {time} AS t FROM {} x {bounded}",
            from.rows
        );
        let rows = format!("({oracle})");
        self.expect(format!("SELECT k, n, ROWTIME FROM {name}"), oracle);
        Stream { name, rows }
    }

    /// Returns the clauses of a join with a new input, for a running query and for a bounded one.
    fn join(&mut self, kind: &str) -> [String; 2] {
        let join = format!("{kind} JOIN {} y", self.input().name);
        let ms = 1_000 + self.rng.below(10_000);
        [
            format!("{join} WITHIN {ms} MILLISECONDS ON x.k = y.k"),
            format!("{join} ON x.k = y.k AND ABS(x.t - y.t) <= {ms}"),
        ]
    }

    fn add_outer_join(&mut self, Stream { name, rows }: &Stream) {
        let [running, bounded] = self.join("LEFT");
        self.statements.push(format!(
            "CREATE STREAM j AS SELECT x.k AS k, x.n AS n, x.ROWTIME AS a, y.t AS b FROM {name} x {running}"
        ));

        // The windows of the last records, which end all others, are still open.
        let newest = "(SELECT MAX(t) - 3600000 FROM I0)";
        let pairs = format!("FROM {rows} x {bounded} WHERE x.t < {newest}");
        self.outcomes.push(Outcome {
            reading: format!("SELECT k, n, a, b FROM j WHERE a < {newest}"),
            oracle: format!("SELECT x.k, x.n, x.t, y.t {pairs}"),
            spare: format!(
                "SELECT x.k, x.n, x.t, CAST(NULL AS BIGINT) {pairs} AND y.t IS NOT NULL"
            ),
        });
    }

    /// Returns some aggregates, and the names of their columns. The first is the count `c`.
    fn aggregates(&mut self, candidates: &[&str]) -> [String; 2] {
        let mut calls = "COUNT(*) AS c".to_owned();
        let mut names = "c".to_owned();
        for (index, call) in candidates.iter().enumerate() {
            if self.rng.chance(1, 2) {
                calls += &format!(", {call} AS a{index}");
                names += &format!(", a{index}");
            }
        }
        [calls, names]
    }

    fn aggregates_of_events(&mut self) -> [String; 2] {
        self.aggregates(&[
            "COUNT(n)",
            "SUM(n)",
            "SUM(CAST(n % 2147483647 AS INT))",
            "MIN(n)",
            "MAX(n)",
            "AVG(n)",
            "STDDEV_SAMP(n % 1000)",
            "COUNT(DISTINCT n % 30)",
        ])
    }

    fn add_groups(&mut self, Stream { name, rows }: &Stream) {
        let [calls, names] = self.aggregates_of_events();
        let key = self.one_of(&["k", "n % 9"]);
        let having = self.one_of(&["", "HAVING COUNT(*) % 3 <> 0"]);
        let select = |from: &str| {
            format!(
                "SELECT {key} AS g, {calls}, SUM(DISTINCT n) AS total FROM {from} x GROUP BY {key} {having}"
            )
        };
        self.statements
            .push(format!("CREATE TABLE g AS {}", select(name)));
        self.expect(format!("SELECT g, {names}, total FROM g"), select(rows));

        // Each change of a group takes a row back from this table.
        let [calls, names] = self.aggregates(&["SUM(total)", "AVG(total)", "STDDEV_SAMP(c)"]);
        let of_groups =
            |from: &str| format!("SELECT g.c % 3 AS h, {calls} FROM {from} GROUP BY g.c % 3");
        self.statements
            .push(format!("CREATE TABLE h AS {}", of_groups("g")));
        let groups = format!("({}) g", select(rows));
        self.expect(format!("SELECT h, {names} FROM h"), of_groups(&groups));
    }

    fn add_windows(&mut self, Stream { name, rows }: &Stream) {
        let [calls, names] = self.aggregates_of_events();
        let ms = self.one_of(&[7_000, HOUR, DAY]);
        let (window, oracle) = match self.rng.below(3) {
            0 => (
                format!("TUMBLING (SIZE {ms} MILLISECONDS)"),
                format!("SELECT k, t / {ms} * {ms}, {calls} FROM {rows} x GROUP BY 1, 2"),
            ),
            1 => (
                format!(
                    "HOPPING (SIZE {} MILLISECONDS, ADVANCE BY {ms} MILLISECONDS)",
                    3 * ms
                ),
                format!(
                    "SELECT k, (t / {ms} - i) * {ms}, {calls} FROM {rows} x \
                     CROSS JOIN (VALUES (0), (1), (2)) AS hops (i) GROUP BY 1, 2"
                ),
            ),
            _ => {
                let by_time = "OVER (PARTITION BY k ORDER BY t)";
                let begins = format!("CASE WHEN t - LAG(t) {by_time} <= {ms} THEN 0 ELSE 1 END");
                let marked = format!("SELECT k, n, t, {begins} AS begins FROM {rows} x");
                let numbered =
                    format!("SELECT k, n, t, SUM(begins) {by_time} AS visit FROM ({marked}) x");
                (
                    format!("SESSION ({ms} MILLISECONDS)"),
                    format!("SELECT k, MIN(t), {calls} FROM ({numbered}) x GROUP BY k, visit"),
                )
            }
        };
        self.statements.push(format!(
            "CREATE TABLE w AS SELECT k, {calls} FROM {name} WINDOW {window} GROUP BY k"
        ));
        self.expect(format!("SELECT k, WINDOWSTART, {names} FROM w"), oracle);
    }
}
