//! Random pairs of schemas get the texts and the verdicts of Java's Avro.
//!
//! Every run compares with a recording. With `OTTLA_TEST_KAFKA=live` Java is asked about many more
//! pairs, from the seed `OTTLA_JEPSEN_SEED`.

use std::collections::BTreeSet;
use std::env;

use ottla_formats::json::Json;
use ottla_formats::{Format, JsonPolicy, ParsedSchema};
use ottla_tests::program::{java_with, run_with};
use ottla_tests::recorded::{self, Source};

use crate::random_avro::Schemas;

const RELEASE: &str = "avro-1.12.1";

#[test]
fn random_pairs_get_the_texts_and_verdicts_of_java() {
    let seed = env::var("OTTLA_JEPSEN_SEED").map_or(2, |seed| seed.parse().unwrap());
    let (seed, count) = if recorded::source() == Source::Live {
        (seed, 10_000)
    } else {
        (1, 1000)
    };
    let mut schemas = Schemas::new(seed);
    let pairs: Vec<_> = (0..count).map(|_| schemas.pair()).collect();
    let asked = pairs.as_flattened().join("\n");
    let answers = recorded::text_of(RELEASE, "pairs", &[&asked], || {
        let class_path = format!("{}/{RELEASE}/*", ottla_tests::tools().display());
        run_with(
            java_with(&class_path, "libs/formats/tests/rules/AvroOracle.java", &[]),
            &asked,
        )
        .ok()
    });

    let answers: Vec<_> = answers.lines().collect();
    assert_eq!(answers.len(), 3 * count);

    let mut compatible = 0;
    let mut broken = BTreeSet::new();
    let mut differences = Vec::new();
    for (pair, java) in pairs.iter().zip(answers.chunks(3)) {
        let [reader, writer] = [0, 1].map(|side| match same_text(&pair[side], java[side]) {
            Ok(schema) => schema,
            Err(difference) => {
                differences.push(difference);
                None
            }
        });
        let Some((reader, writer)) = reader.zip(writer) else {
            continue;
        };

        let ours = reader.incompatibilities(&writer, JsonPolicy::Strict);
        if ours.is_empty() != java[2].is_empty() {
            differences.push(format!(
                "{}\nreads\n{}\nJava: {}\nours: {ours:?}",
                pair[0], pair[1], java[2]
            ));
        }

        compatible += usize::from(ours.is_empty());
        broken.extend(
            ours.iter()
                .map(|found| found.rule)
                .filter(|rule| java[2].contains(rule)),
        );
    }

    differences.sort_by_key(String::len);
    let shortest = differences[..differences.len().min(8)].join("\n\n");
    assert!(
        differences.is_empty(),
        "seed {seed}: {} differences, such as\n{shortest}",
        differences.len()
    );

    println!("{count} pairs, {compatible} of them compatible");
    assert!(
        compatible > count / 10 && broken.len() == 6,
        "{compatible} are compatible; rules: {broken:?}"
    );
}

fn same_text(text: &str, java: &str) -> Result<Option<ParsedSchema>, String> {
    match ParsedSchema::parse(Format::Avro, text, &[]) {
        Ok(schema) if schema.canonical() == java => {
            let again = ParsedSchema::parse(Format::Avro, &schema.normalized(), &[]);
            assert_eq!(
                again.map(|again| again.normalized()),
                Ok(schema.normalized()),
                "{text}"
            );
            Ok(Some(schema))
        }
        // Java takes a record that holds itself.
        Err(error) if java == "REFUSED" || error.message.contains("circular") => Ok(None),
        ours if ours.is_ok() == (java == "REFUSED")
            && has_default_of_named_type(&Json::parse(text).unwrap()) =>
        {
            Ok(None)
        }
        ours => Err(format!("{text}\nJava: {java}\nours: {ours:?}")),
    }
}

/// Java misjudges such a default if the name is that of a record around it.
fn has_default_of_named_type(json: &Json) -> bool {
    match json {
        Json::Array(elements) => elements.iter().any(has_default_of_named_type),
        Json::Object(members) => {
            let last_branch = json["type"]
                .as_array()
                .and_then(|branches| branches.last()?.as_str());
            let is_named = last_branch.is_some_and(|name| name.contains('T'));
            is_named && matches!(json["default"], Json::Object(_))
                || members.values().any(has_default_of_named_type)
        }
        _ => false,
    }
}
