//! `cargo xtask test`: chooses the phases, provides for them, and runs them.

use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::phase::{self, Depth, Given, Phase, Run};
use crate::phases::{COMPILING, UNIT, WITHIN_UNIT};
use crate::selection::{self, Form, Selection};
use crate::shell::{Failure, Outcome};
use crate::{suites, system};

#[derive(clap::Args)]
pub struct Options {
    /// Runs only this phase
    #[arg(long, value_name = "PHASE")]
    only: Vec<String>,
    /// Leaves this phase out
    #[arg(long, value_name = "PHASE")]
    except: Vec<String>,
    /// Begins with this phase
    #[arg(long, value_name = "PHASE")]
    from: Option<String>,
    /// Lists the phases
    #[arg(long)]
    list: bool,
    /// Fails a phase whose programs cannot be installed
    #[arg(long)]
    no_skip: bool,
    /// Makes the run deep, with live peers and random seeds: up to 15 minutes for each phase
    #[arg(long)]
    full: bool,
    /// Makes it deep by counts instead of the clock, which takes a day
    #[arg(long)]
    long: bool,
    /// The first seed of a deep run
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Records Apache Kafka's responses again
    #[arg(long)]
    record: bool,
}

pub fn test(options: Options) -> Outcome {
    if options.list {
        list("every run", selection::gate());
        list("with --full", selection::deep());
        return Ok(());
    }

    let mut selection = Selection {
        only: options.only.iter().map(String::as_str).collect(),
        from: options.from.as_deref(),
        is_full: false,
    };
    let mut except = Vec::new();
    for name in &options.except {
        except.extend(selection::named(name)?);
    }
    let clock_s = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
    let given = Given {
        limit: Duration::ZERO,
        started: Instant::now(),
        depth: match (options.long, options.full) {
            (true, _) => Depth::Long,
            (false, true) => Depth::Full,
            (false, false) => Depth::Default,
        },
        record: options.record,
        seed: options.seed.unwrap_or(clock_s),
        follows_unit: false,
    };

    if given.record {
        selection.only.push("recorded");
    }
    if given.depth != Depth::Default {
        selection.is_full = true;
        println!(
            "what is drawn is drawn from seed {0}: `--seed {0}` draws it again",
            given.seed
        );
    }
    run(selection.forms()?, &except, given, !options.no_skip)
}

fn list(title: &str, forms: impl Iterator<Item = Form>) {
    println!("{title}:");
    for Form { phase, .. } in forms {
        println!("  {:<16} {}", phase.name, phase.about);
    }
}

fn run(mut chosen: Vec<Form>, except: &[Form], given: Given, may_skip: bool) -> Outcome {
    let has_unit = |forms: &[Form]| forms.iter().any(|form| form.phase.name == UNIT);
    // Deep phases run the tests of `cargo test` again, with live peers and other seeds.
    let follows_unit = has_unit(except) && !given.record && !chosen.iter().any(|form| form.is_deep);
    let is_whole_gate = selection::gate().all(|form| chosen.contains(&form));
    if !given.record && (has_unit(except) || has_unit(&chosen)) {
        chosen.retain(|form| !WITHIN_UNIT.contains(&form.phase.name));
    }

    chosen.retain(|form| !except.contains(form));

    let mut run = Run::new(Given {
        follows_unit,
        ..given
    });
    let missing = system::provide(&Vec::from_iter(
        chosen.iter().flat_map(|form| form.phase.needs).copied(),
    ));
    chosen.retain(|Form { phase, .. }| {
        let lacking = Vec::from_iter(
            phase
                .needs
                .iter()
                .copied()
                .filter(|need| missing.contains(need)),
        );
        if !lacking.is_empty() {
            phase::skip(phase.name, &format!("it needs {}", system::names(&lacking)));
        }
        lacking.is_empty()
    });

    if chosen.is_empty() || !may_skip && !missing.is_empty() {
        return Err(
            Failure::new("a phase that was asked for cannot run").advise(system::advice(&missing))
        );
    }

    let mut take = |is_wanted: fn(&mut Form) -> bool| -> Vec<&Phase> {
        chosen
            .extract_if(.., is_wanted)
            .map(|form| form.phase)
            .collect()
    };
    if is_whole_gate {
        run.in_order(&take(|form| form.phase.name == UNIT));
        suites::build_all()?;
        let compiling = take(|form| !form.is_deep && COMPILING.contains(&form.phase.name));
        run.queued(&compiling, &take(|form| !form.is_deep))?;
    }

    run.in_order(&take(|_| true));

    let has_passed = run.finish();
    if !missing.is_empty() {
        println!("{}", system::advice(&missing));
    }
    match has_passed {
        true if may_skip || phase::skipped().is_empty() => Ok(()),
        true => Err(Failure::new(
            "a test was skipped, and --no-skip forbids that",
        )),
        false => Err(Failure::new("a phase failed").advise(
            "read the phase's output above; `cargo xtask test --only PHASE` runs it again",
        )),
    }
}
