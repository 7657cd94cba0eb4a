//! Korean sentences use the Hangul terms of `design/korean.md`.

use std::fs;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 6] = [
    "web/src",
    "web/parts/src",
    "web/console/src",
    "web/playground/src",
    "core/lag/src",
    "www/lessons",
];

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                vec![path]
            }
        })
        .collect()
}

fn is_hangul(letter: char) -> bool {
    ('가'..='힣').contains(&letter)
}

/// The English terms in a Korean sentence, other than in code, in a placeholder or in parentheses.
fn english_terms<'a>(sentence: &str, terms: &[&'a str]) -> Vec<&'a str> {
    let prose: String = sentence.split('`').step_by(2).collect();
    let mut depth = 0;
    let mut bare = String::new();
    for letter in prose.chars() {
        depth += i32::from("({".contains(letter)) - i32::from(")}".contains(letter));
        bare.push(if depth > 0 { ' ' } else { letter });
    }

    let words =
        Vec::from_iter(bare.split(|it: char| !it.is_ascii_alphabetic() && !"._-=/:".contains(it)));
    // `commit` is typed into `sim transaction`, whose other word is `abort`.
    let is_typed = |term: &str| term == "commit" && words.contains(&"abort");
    terms
        .iter()
        .copied()
        .filter(|term| words.contains(term) && !is_typed(term))
        .collect()
}

#[test]
fn korean_sentences_use_the_glossary() {
    let root = Path::new("..");
    let glossary = fs::read_to_string(root.join("design/korean.md")).unwrap();
    let rows = glossary
        .lines()
        .filter(|line| line.starts_with("| ") && line.contains(is_hangul));
    let terms = Vec::from_iter(rows.filter_map(|row| row.split(' ').nth(1)));
    assert_eq!(
        english_terms("broker 2의 `lag`과 오프셋(offset), --topic", &terms),
        ["broker"]
    );

    let mut faults = Vec::new();
    for path in FOLDERS.iter().flat_map(|folder| files(&root.join(folder))) {
        let name = path.strip_prefix(root).unwrap().display().to_string();
        if name.contains("tests") || !(name.ends_with(".rs") || name.ends_with(".json")) {
            continue;
        }

        let text = fs::read_to_string(&path).unwrap().replace("\\\"", "");
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        for sentence in lines
            .flat_map(|line| line.split('"').skip(1).step_by(2))
            .filter(|it| it.contains(is_hangul))
        {
            faults.extend(
                english_terms(sentence, &terms)
                    .iter()
                    .map(|term| format!("{name}: {term} in {sentence}")),
            );
        }
    }
    assert_eq!(faults, Vec::<String>::new());
}
