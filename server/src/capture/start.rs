//! Sets up or resumes a capture: checks the databases, prints the plan, and carries it out.

use ottla_connectors::exact_copies::{
    Findings, Source, Target, drop_slot, has_administrators_publication, has_own_slot,
    names_of_others, prepare_publication, refused_guard_statement, undo_changes,
};
use ottla_link::tls::save_authorities;

use super::pipeline::Pipeline;
use super::{format_count, print_line};

/// The most tables of a lake.
const LAKE_TABLES_MAX: usize = 1_000;

/// The options of a capture's start.
#[derive(clap::Args)]
pub(super) struct Choices {
    #[arg(long, conflicts_with_all = ["exclude", "action"])]
    tables: Option<String>,
    #[arg(long, conflicts_with = "action")]
    exclude: Option<String>,
    #[arg(long, conflicts_with = "action")]
    pub(super) dry_run: bool,
    #[arg(long, conflicts_with = "action")]
    publication: Option<String>,
    #[arg(long, conflicts_with = "action")]
    guard: bool,
    #[arg(long, conflicts_with = "action")]
    keep_replica_identity: bool,
    #[arg(long, conflicts_with_all = ["to", "action"])]
    commit_ms: Option<u32>,
    #[arg(long, conflicts_with_all = ["to", "action"])]
    replace: bool,
}

/// Starts the capture, and waits until its copies have caught up.
pub(super) fn run(pipeline: &mut Pipeline, choices: &Choices) -> Result<(), String> {
    if !choices.replace && pipeline.node_failure.is_none() {
        pipeline.check_name_is_free()?;
    }

    configure(pipeline, choices)?;
    let (mut source, mut target) = pipeline.open()?;
    let findings = check(pipeline, choices, &mut source, target.as_mut())?;
    print_plan(pipeline, choices, &findings, &mut source)?;
    if choices.dry_run {
        print_line("Nothing was changed.");
        return Ok(());
    }

    if choices.guard {
        source.create_guard()?;
    }

    let is_new = prepare_publication(&mut source, choices.guard || pipeline.is_all_full())?;
    if let Err(why) = pipeline.create(choices.commit_ms) {
        if !pipeline.exists && is_new {
            _ = drop_slot(&mut source).and_then(|()| undo_changes(&mut source));
        }
        return Err(why);
    }
    await_copies(pipeline, &mut source, target.as_mut(), &findings.notes)
}

/// Applies the options to the connector's configuration, and names the tables of others.
fn configure(pipeline: &mut Pipeline, choices: &Choices) -> Result<(), String> {
    pipeline.choose_tables(choices.tables.clone(), choices.exclude.clone());
    pipeline.choose_identities(choices.guard, choices.keep_replica_identity);
    if let Some(name) = &choices.publication {
        pipeline.use_administrators_publication(name)?;
    } else if !pipeline.exists && has_administrators_publication(&mut pipeline.open_source()?)? {
        pipeline.use_administrators_publication(&pipeline.slot())?;
    }

    let left_out = Vec::from_iter(names_of_others(&mut pipeline.open_source()?)?).join(", ");
    if !left_out.is_empty() {
        print_line(&format!(
            "Left out, since they are not published and this user cannot do that: {left_out}"
        ));
        print_line("--tables includes them, and shows what an administrator has to run.");
    }
    Ok(())
}

/// Checks both databases, and fails with the statements that an administrator has to run first.
fn check(
    pipeline: &Pipeline,
    choices: &Choices,
    source: &mut Source,
    mut target: Option<&mut Target>,
) -> Result<Findings, String> {
    if source.has_slot()? && !has_own_slot(source)? {
        return Err(format!(
            "another database of that server has the slot {}: choose another name",
            pipeline.slot()
        ));
    }

    if !pipeline.exists && pipeline.node_failure.is_none() && source.has_slot()? {
        return Err(format!(
            "the source has the slot {} already. If no other capture uses it, \
             `ottla capture SOURCE --name {} --remove` drops it",
            pipeline.slot(),
            pipeline.name
        ));
    }

    let table_count = pipeline.check_selection(source)?;
    if target.is_none() && table_count > LAKE_TABLES_MAX {
        return Err(format!(
            "a lake has at most {LAKE_TABLES_MAX} tables: choose some with --tables or --exclude"
        ));
    }

    let mut findings = source.check()?;
    if choices.guard
        && let Some(statement) = refused_guard_statement(source)?
    {
        let purpose =
            "-- As a superuser: the event triggers of --guard, without which a capture works too.";
        findings.missing.extend([purpose.to_owned(), statement]);
    }

    let mut missing_in_target = Vec::new();
    if let Some(target) = &mut target {
        missing_in_target = target.check(source)?;
        if !pipeline.exists {
            target.check_direction(source)?;
        }
    }

    let places = [
        ("the source", &findings.missing),
        ("the second database", &missing_in_target),
    ];
    for (place, statements) in places
        .iter()
        .filter(|(_, statements)| !statements.is_empty())
    {
        print_line(&format!("-- An administrator has to run this in {place}:"));
        for statement in *statements {
            print_line(statement);
        }
    }

    if !findings.missing.is_empty()
        && source
            .tables()?
            .iter()
            .any(|table| table.obstacle.is_some())
    {
        print_line("-- A table that --tables or --exclude leaves out needs no statement.");
    }

    if !findings.missing.is_empty() || !missing_in_target.is_empty() {
        return Err(
            "nothing was changed: run those statements, and then this command again".to_owned(),
        );
    }
    Ok(findings)
}

/// Prints the changes that the capture will make to the source, and their risk.
fn print_plan(
    pipeline: &Pipeline,
    choices: &Choices,
    findings: &Findings,
    source: &mut Source,
) -> Result<(), String> {
    let has_triggers = source.guard()?.is_some();
    let mut steps = findings.planned.clone();
    if choices.guard && !has_triggers {
        steps.insert(
            0,
            "Create event triggers, which keep the tables' updates possible.".to_owned(),
        );
    }

    if !source.has_slot()? {
        steps.push(format!("Create the replication slot {}.", pipeline.slot()));
    } else if !source.has_valid_slot()? {
        steps.push(format!(
            "Replace the slot {}, which PostgreSQL has invalidated, and copy all tables again.",
            pipeline.slot()
        ));
    }
    if steps.is_empty() {
        return Ok(());
    }

    print_line("The plan for the source:");
    for step in &steps {
        print_line(&format!("  {step}"));
    }
    if !choices.guard && !has_triggers {
        print_line(
            "As with any publication, updates and deletes fail on a table that loses its key, or that is FULL \
             under a column list, until the running connector mends it. --guard prevents that.",
        );
    }
    Ok(())
}

/// Waits until the copies have caught up, and prints them.
fn await_copies(
    pipeline: &Pipeline,
    source: &mut Source,
    target: Option<&mut Target>,
    notes: &[String],
) -> Result<(), String> {
    let place = if target.is_some() {
        "The second database"
    } else {
        "The lake"
    };
    let tables = pipeline.catch_up(source, target, &[])?;
    let mut copied = 0;
    let mut failed = 0;

    for (table, copy) in &tables {
        if let Some(obstacle) = &table.obstacle {
            print_line(&format!("{} is left out. {obstacle}", table.name));
        } else if let Some(problem) = &copy.problem {
            print_line(&format!("{} is not copied: {problem}", table.name));
            failed += 1;
        } else {
            let name = copy.name.as_ref().unwrap_or(&table.name);
            print_line(&format!("{name}: {}", format_count(copy.rows, "row")));
            copied += 1;
        }
    }

    notes.iter().for_each(|note| print_line(note));
    print_line(&format!(
        "{place} has {}, and follows the source.",
        format_count(copied, "table")
    ));
    if let Some(query) = tables.iter().find_map(|(_, copy)| copy.query.as_ref()) {
        let query = match save_authorities(&pipeline.node.url, &pipeline.node.keys) {
            Ok(Some(file)) => ottla_service::duckdb::trusting(&file, query),
            Ok(None) => query.clone(),
            Err(why) => {
                print_line(&format!("DuckDB must trust the cluster's authority: {why}"));
                query.clone()
            }
        };
        print_line(&format!("DuckDB: {query}"));
    }

    print_line(&format!(
        "`ottla capture --verify --name {}` compares them.",
        pipeline.name
    ));
    if failed == 0 {
        Ok(())
    } else {
        Err(format!(
            "{} could not be copied",
            format_count(failed, "table")
        ))
    }
}
