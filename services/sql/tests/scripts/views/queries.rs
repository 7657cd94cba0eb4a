//! Random queries of the bounded language. Each has the two columns `x` and `y`.

use ottla_base::rng::Rng;

pub const TABLES: [&str; 3] = ["a", "b", "c"];

pub fn draw(rng: &mut Rng) -> String {
    let depth = 1 + rng.below(3);
    select(rng, depth)
}

fn pick<'a>(rng: &mut Rng, all: &[&'a str]) -> &'a str {
    all[rng.below(all.len() as u64) as usize]
}

fn select(rng: &mut Rng, depth: u64) -> String {
    if depth == 0 {
        let [x, y] = [["k", "g", "g"], ["n", "n", "k"]].map(|columns| pick(rng, &columns));
        let filter = pick(rng, &["", "", " WHERE n > 3", " WHERE g <> 1 OR n IS NULL"]);
        return format!(
            "SELECT {x} AS x, {y} AS y FROM {}{filter}",
            pick(rng, &TABLES)
        );
    }

    let left = select(rng, depth - 1);
    let right_depth = rng.below(depth);
    let right = select(rng, right_depth);
    let not = pick(rng, &["", "NOT "]);
    let aggregate = pick(
        rng,
        &[
            "COUNT(*)",
            "COUNT(y)",
            "SUM(y)",
            "MIN(y)",
            "MAX(y)",
            "COUNT(DISTINCT y)",
        ],
    );
    let further = pick(rng, &["", "", " AND l.y < r.y", " AND l.y <> r.y"]);
    match rng.below(13) {
        0..=2 => {
            let join = pick(rng, &["", "LEFT ", "RIGHT ", "FULL "]);
            let x = pick(rng, &["l.x", "r.x", "l.y"]);
            format!(
                "SELECT {x} AS x, r.y AS y FROM ({left}) l {join}JOIN ({right}) r ON l.x = r.x{further}"
            )
        }
        3 | 4 => {
            let having = pick(rng, &["", "", " HAVING COUNT(*) > 1"]);
            format!("SELECT x, {aggregate} AS y FROM ({left}) l GROUP BY x{having}")
        }
        5 => format!("SELECT MAX(x) AS x, {aggregate} AS y FROM ({left}) l"),
        6 => format!("SELECT DISTINCT x, y % 3 AS y FROM ({left}) l"),
        7 => {
            let operator = pick(rng, &["UNION", "UNION ALL", "INTERSECT", "EXCEPT"]);
            format!("SELECT x, y FROM ({left}) l {operator} SELECT x, y FROM ({right}) r")
        }
        8 => format!("SELECT x, y FROM ({left}) l WHERE y {not}IN (SELECT y FROM ({right}) r)"),
        9 => format!(
            "SELECT x, y FROM ({left}) l WHERE {not}EXISTS (SELECT 1 FROM ({right}) r WHERE r.x = l.x{further})"
        ),
        10 => {
            let filter = pick(rng, &["", " WHERE r.x = l.x"]);
            format!("SELECT x, (SELECT {aggregate} FROM ({right}) r{filter}) AS y FROM ({left}) l")
        }
        11 => format!("SELECT x, y FROM ({left}) l ORDER BY y DESC, x LIMIT 3"),
        _ => {
            let rank = pick(rng, &["ROW_NUMBER", "RANK", "DENSE_RANK"]);
            format!(
                "SELECT x, y FROM (SELECT x, y, {rank}() OVER (PARTITION BY x ORDER BY y) AS place FROM ({left}) l) t WHERE place <= 2"
            )
        }
    }
}
