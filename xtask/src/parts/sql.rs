//! The suites of SQL's language.

use crate::phase::Given;
use crate::shell::Outcome;
use crate::suites::suites;
use crate::tools;

pub fn gate(given: &Given) -> Outcome {
    random(given, 1, 1_000)?;
    suites(&["sql::scripts::unordered"]).run(given)
}

pub fn deep(given: &Given) -> Outcome {
    let simulated = [
        ("sql::table_faults", [1, 40, 2_000]),
        ("sql::watermarks", [1, 4, 100]),
        ("sql::scripts::generated", [2, 40, 200]),
        ("sql::scripts::unordered", [2, 40, 2_000]),
    ];
    tools::python()?;
    for (suite, counts) in simulated {
        let seeds = format!(
            "{}..{}",
            given.seed,
            given.seed.saturating_add(given.by_depth(counts))
        );
        suites(&[suite]).env("OTTLA_SQL_SEEDS", seeds).run(given)?;
    }
    (0..given.by_depth([1, 10, 100]))
        .try_for_each(|round| random(given, given.seed.wrapping_add(round), 5_000))
}

fn random(given: &Given, seed: u64, queries: u64) -> Outcome {
    tools::python()?;
    suites(&["sql::random"])
        .env("OTTLA_TEST_SEED", seed)
        .env("OTTLA_TEST_QUERIES", queries)
        .run(given)
}
