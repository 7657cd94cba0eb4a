//! The pairs that Confluent's registry is tested with get their verdicts, and its rules' names.
//!
//! Their licence keeps them out of this repository. `OTTLA_CONFLUENT_EXAMPLES` names a folder with
//! the files `diff-*examples*.json` of confluentinc/schema-registry in `json` and `protobuf`, the
//! latter with the `.proto` files that they name. One has a comma too many, which must go first.

use std::path::{Path, PathBuf};
use std::{env, fs};

use ottla_formats::json::Json;
use ottla_formats::{Format, JsonPolicy, ParsedSchema, SchemaError};

#[test]
#[ignore = "needs OTTLA_CONFLUENT_EXAMPLES"]
fn confluents_pairs_get_their_verdicts() {
    let folder =
        PathBuf::from(env::var_os("OTTLA_CONFLUENT_EXAMPLES").expect("it names the folder"));
    let mut differences = Vec::new();
    for (format, folder) in [
        (Format::Json, folder.join("json")),
        (Format::Protobuf, folder.join("protobuf")),
    ] {
        let files = fs::read_dir(&folder)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let files = files.filter(|file| file.extension().is_some_and(|ending| ending == "json"));
        let files: Vec<_> = files
            .map(|file| Json::parse(fs::read(file).unwrap()).unwrap())
            .collect();
        let pairs: Vec<_> = files
            .iter()
            .flat_map(|file| file.as_array().unwrap())
            .collect();
        assert!(!pairs.is_empty(), "{} has no examples", folder.display());

        println!("{} pairs of {format}", pairs.len());
        for pair in pairs {
            let outcome =
                check(format, &folder, pair).unwrap_or_else(|error| Some(error.to_string()));
            differences.extend(
                outcome.map(|ours| format!("{} {}: {ours}", pair["description"], pair["changes"])),
            );
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

/// Our findings, if they are not Confluent's.
fn check(format: Format, folder: &Path, pair: &Json) -> Result<Option<String>, SchemaError> {
    let [old, new] = ["original", "update"].map(|side| parse(format, folder, pair, side));
    let found = new?.incompatibilities(&old?, JsonPolicy::Strict);
    let is_listed = |rule: &str| pair["changes"].to_string().contains(&format!("\"{rule} "));
    let is_same = match pair["compatible"].as_bool() {
        Some(true) => found.is_empty(),
        _ => found.first().is_some_and(|first| is_listed(first.rule)),
    };
    Ok((!is_same).then(|| format!("{found:?}")))
}

fn parse(
    format: Format,
    folder: &Path,
    pair: &Json,
    side: &str,
) -> Result<ParsedSchema, SchemaError> {
    let text = |json: &Json| match json.as_str() {
        Some(file) if file.ends_with(".proto") => {
            fs::read_to_string(folder.join(file)).unwrap_or_default()
        }
        text => text.map_or_else(|| json.to_string(), str::to_owned),
    };
    let parse = |text: &str, known: &[(&str, ParsedSchema)]| {
        ParsedSchema::parse_stored(
            format,
            text,
            &Vec::from_iter(known.iter().map(|(name, schema)| (*name, schema))),
        )
    };

    let mut waiting = Vec::from_iter(
        pair[&format!("{side}_dependencies")]
            .as_array()
            .unwrap_or_default(),
    );
    let mut known = Vec::new();

    // They come in any order, and each needs its imports.
    for _ in 0..waiting.len() {
        waiting.retain(|one| {
            match parse(&text(one.get("dependency").unwrap_or(&one["name"])), &known) {
                Ok(schema) => {
                    known.push((one["name"].as_str().unwrap(), schema));
                    false
                }
                Err(_) => true,
            }
        });
    }
    parse(&text(&pair[&format!("{side}_schema")]), &known)
}
