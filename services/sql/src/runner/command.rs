//! The command `ksql-test-runner`: its options, its files and its report.

use std::time::{SystemTime, UNIX_EPOCH};

use ottla_formats::json::Json;
use ottla_service::command::Command;

use super::{Case, Outcome};

pub(crate) const COMMAND: Command = Command {
    name: "ksql-test-runner",
    help: HELP,
    run,
};

const HELP: &str = "\
Tests SQL statements without a cluster.

Usage: ksql-test-runner -s FILE [-i FILE] -o FILE
       ksql-test-runner [--name TEXT] [--skip-unknown-functions] FILE...

  -s, --sql-file FILE     the statements
  -i, --input-file FILE   the input records: {\"inputs\": [{\"topic\", \"key\", \"value\", \"timestamp\"}]}
  -o, --output-file FILE  the expected records: {\"outputs\": [...]}
  FILE...                 many tests: {\"tests\": [{\"name\", \"statements\", \"inputs\", \"outputs\"}]}
  --name TEXT             only the tests that have this in their names
  --skip-unknown-functions
                          skips a test that calls a function that Ottla lacks, instead of failing
";

#[derive(clap::Parser)]
struct Options {
    #[arg(short, long = "sql-file", value_name = "FILE")]
    sql: Option<String>,
    #[arg(short, long = "input-file", value_name = "FILE")]
    input: Option<String>,
    #[arg(short, long = "output-file", value_name = "FILE")]
    output: Option<String>,
    #[arg(short, long)]
    extension_dir: Option<String>,
    #[arg(long)]
    name: Option<String>,
    #[arg(long = "skip-unknown-functions")]
    skips_unknown_functions: bool,
    files: Vec<String>,
}

/// Runs `ksql-test-runner`, on either one SQL file with its input and expected output, or files of
/// test cases.
fn run(arguments: &[String]) -> Result<(), String> {
    let now_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as i64);
    match ottla_service::options::parse(COMMAND.name, arguments)? {
        Options {
            extension_dir: Some(_),
            ..
        } => Err("--extension-dir: functions in Java are not built".to_owned()),
        Options {
            sql: Some(sql),
            input,
            output: Some(output),
            name: None,
            files,
            ..
        } if files.is_empty() => {
            let records = input.as_deref().map(read_json).transpose()?;
            let expected = read_json(&output)?;
            let lacks_inputs = records
                .as_ref()
                .is_some_and(|file| file["inputs"].as_array().is_none());
            let blamed = match &input {
                Some(input) if lacks_inputs => input,
                _ => &output,
            };
            let misshapen = |cause: String| format!("{blamed}: {cause}");

            match Case::new(&read_text(&sql)?, records.as_ref(), &expected)
                .map_err(misshapen)?
                .run(now_ms)
            {
                Outcome::Passed => println!("\t >>> Test passed!"),
                Outcome::Skipped(reason) | Outcome::Refused(reason) => {
                    return Err(format!("\t>>>>> Test failed: {sql}: {reason}"));
                }
                Outcome::Failed(reason) => return Err(format!("\t>>>>> Test failed: {reason}")),
            }
            Ok(())
        }
        Options {
            sql: None,
            input: None,
            output: None,
            name,
            skips_unknown_functions,
            files,
            ..
        } if !files.is_empty() => run_files(
            &files,
            &name.unwrap_or_default(),
            skips_unknown_functions,
            now_ms,
        ),
        _ => Err(
            "ksql-test-runner needs --sql-file and --output-file, or files of tests: see --help"
                .to_owned(),
        ),
    }
}

/// Runs the SQL tests in `files` and prints the results. Only tests with `wanted` in their name
/// run. A test that runs in several serialisation formats gets its worst outcome.
fn run_files(
    files: &[String],
    wanted: &str,
    skips_unknown_functions: bool,
    now_ms: i64,
) -> Result<(), String> {
    let mut passed = 0;
    let mut skipped = 0;
    let mut refused = 0;
    let mut failed = 0;
    let outcome = |case: &Case| match case.run(now_ms) {
        Outcome::Skipped(reason) if case.is_enabled && !skips_unknown_functions => {
            Outcome::Refused(reason)
        }
        outcome => outcome,
    };

    for path in files {
        let tests = Case::all(&read_json(path)?).map_err(|cause| format!("{path}: {cause}"))?;
        for (name, cases) in tests.iter().filter(|(name, _)| name.contains(wanted)) {
            let (count, word, reason) = match cases.iter().map(outcome).max() {
                Some(Outcome::Skipped(reason)) => (&mut skipped, "SKIPPED", reason),
                Some(Outcome::Refused(reason)) => (&mut refused, "REFUSED", reason),
                Some(Outcome::Failed(reason)) => (&mut failed, "FAILED", reason),
                Some(Outcome::Passed) | None => {
                    passed += 1;
                    continue;
                }
            };
            *count += 1;
            println!("{word} {path}: {}: {reason}", name.escape_debug());
        }
    }

    let summary = format!("{passed} passed, {failed} failed, {refused} refused, {skipped} skipped");
    if failed + refused > 0 || passed == 0 {
        return Err(summary);
    }
    println!("{summary}");
    Ok(())
}

/// Reads a text file, naming its path in any error.
fn read_text(path: &str) -> Result<String, String> {
    ottla_process::text::read(path).map_err(|error| format!("{path}: cannot be read: {error}"))
}

/// Reads a JSON file that may have comments.
fn read_json(path: &str) -> Result<Json, String> {
    Json::parse_with_comments(read_text(path)?).map_err(|error| format!("{path}: {error}"))
}
