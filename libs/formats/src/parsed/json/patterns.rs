//! The patterns of ECMA-262 that boon's engine lacks, such as look-around and back references.
//!
//! boon has no hook for patterns. So such a `pattern` becomes a custom format, and such a key of
//! `patternProperties` becomes a list of the names in the value that it matches.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;

use boon::{Compiler, Format, Schemas};
use indexmap::IndexMap;
use ottla_pattern::JavaPattern;
use serde_json::{Value, json};

use super::documents::{ContentKind, Documents};
use crate::json::Json;
use crate::parsed::SchemaError;

/// The name that is used for the format `regex`, since boon does not allow replacing that one.
pub(super) const REGEX_FORMAT: &str = "regular expression";
/// The formats that pass a pattern's index to `MATCH_FORMAT`, bit by bit. boon's formats are plain
/// functions, and take no argument but the value.
const BIT_FORMATS: [&str; 2] = ["pattern index 0", "pattern index 1"];
const MATCH_FORMAT: &str = "for its pattern";
const SPACE: &str = r"\t-\r\p{Zs}\u2028\u2029\ufeff";

/// The regular expressions of `pattern` and `patternProperties` that the validator library `boon`
/// cannot compile, compiled with Java's syntax instead.
#[derive(Default)]
pub(super) struct Patterns {
    of_strings: Arc<IndexMap<String, JavaPattern>>,
    of_names: IndexMap<String, JavaPattern>,
}

/// The pattern that boon gets in place of each key of `patternProperties`.
pub(super) type NameLists = IndexMap<String, String>;

/// The thread-local state for matching the JSON Schema patterns that the validator library `boon`
/// cannot compile. Such patterns are matched by custom `format` checks, which use this state.
#[derive(Default)]
struct Matching {
    patterns: Arc<IndexMap<String, JavaPattern>>,
    index: usize,
    /// The error of a search that exceeded its limit. It must fail the value even below a `not`.
    failure: Option<SchemaError>,
}

thread_local!(static MATCHING: RefCell<Matching> = RefCell::default());

impl Patterns {
    /// Collects a JSON Schema's regular expressions that the validator library `boon` cannot
    /// compile but `JavaPattern` can. An expression that neither accepts is skipped, so that `boon`
    /// reports it with its location in the schema.
    pub(super) fn of(documents: &Documents) -> Self {
        let mut of_strings = BTreeSet::new();
        let mut of_names = BTreeSet::new();
        let mut nodes: Vec<_> = documents
            .all
            .iter()
            .map(|document| (&*document.tree, ContentKind::Schema))
            .collect();

        while let Some((node, holds)) = nodes.pop() {
            match node {
                Json::Array(elements) => {
                    nodes.extend(elements.iter().map(|element| (element, holds)));
                }
                Json::Object(fields) if holds != ContentKind::Data => {
                    of_strings.extend(node["pattern"].as_str());
                    if let Json::Object(by_pattern) = &node["patternProperties"] {
                        of_names.extend(by_pattern.keys().map(String::as_str));
                    }
                    nodes.extend(fields.iter().map(|(key, value)| (value, holds.below(key))));
                }
                _ => {}
            }
        }

        let compiled = |texts: BTreeSet<&str>| -> IndexMap<_, _> {
            let lacking = texts.into_iter().filter(|text| !boon_can_compile(text));
            lacking
                .filter_map(|text| Some((text.to_owned(), JavaPattern::new(&to_java(text)).ok()?)))
                .collect()
        };
        Self {
            of_strings: Arc::new(compiled(of_strings)),
            of_names: compiled(of_names),
        }
    }

    /// Rewrites a `pattern` that the validator library `boon` cannot compile as custom `format`
    /// checks for an `allOf`; `None` for other patterns. A format takes no arguments, so the
    /// leading checks pass the pattern's index, one bit each. The last check runs that pattern.
    pub(super) fn as_formats(&self, pattern: &str) -> Option<Vec<Value>> {
        let bits = format!("{:b}", self.of_strings.get_index_of(pattern)?);
        let formats = bits
            .chars()
            .map(|bit| BIT_FORMATS[usize::from(bit == '1')])
            .chain([MATCH_FORMAT]);
        Some(formats.map(|format| json!({"format": format})).collect())
    }

    /// Builds substitutes for the `patternProperties` regular expressions that the JSON Schema
    /// validator `boon` cannot compile. Each substitute is a plain alternation, like `^(a|b)$`, of
    /// the property names in `value` that the original matches.
    pub(super) fn substitute_patterns(&self, value: &Value) -> Result<NameLists, SchemaError> {
        let mut names = BTreeSet::new();
        let mut values = Vec::from_iter((!self.of_names.is_empty()).then_some(value));
        while let Some(value) = values.pop() {
            values.extend(value.as_array().into_iter().flatten());
            for (name, value) in value.as_object().into_iter().flatten() {
                names.insert(name);
                values.push(value);
            }
        }

        let lists = self
            .of_names
            .iter()
            .enumerate()
            .map(|(index, (text, pattern))| {
                // The first alternative matches nothing, and keeps two equal lists apart.
                let mut list = format!("^(?:{index}^");
                for name in &names {
                    if is_match(text, pattern, name)? {
                        list.push('|');
                        list.extend(name.escape_unicode());
                    }
                }
                Ok((text.clone(), list + ")$"))
            });
        lists.collect()
    }

    /// Runs the JSON Schema validation `validate` with this schema's regular expressions in a
    /// thread-local, where the validator's callbacks find them. Fails if a match exceeds its step
    /// limit.
    pub(super) fn with_thread_patterns<T>(
        &self,
        validate: impl FnOnce() -> T,
    ) -> Result<T, SchemaError> {
        MATCHING.set(Matching {
            patterns: Arc::clone(&self.of_strings),
            index: 0,
            failure: None,
        });
        let verdict = validate();
        MATCHING.take().failure.map_or(Ok(verdict), Err)
    }
}

/// Makes the JSON Schema validator `boon` enforce the `format` keyword. Also registers the custom
/// formats that check the regular expressions which `boon` cannot compile itself.
pub(super) fn register_formats(compiler: &mut Compiler) {
    compiler.enable_format_assertions();
    compiler.register_format(Format {
        name: BIT_FORMATS[0],
        func: push_bit::<0>,
    });
    compiler.register_format(Format {
        name: BIT_FORMATS[1],
        func: push_bit::<1>,
    });
    compiler.register_format(Format {
        name: MATCH_FORMAT,
        func: check_match,
    });
    compiler.register_format(Format {
        name: REGEX_FORMAT,
        func: check_regex,
    });
}

/// Receives one bit of the index of the regular expression to match next, and adds it to a
/// thread-local. This works around the JSON Schema validator's custom `format` checks taking no
/// parameters: the index is spelled out as a series of checks, one per bit. This check always
/// passes.
fn push_bit<const BIT: usize>(_: &Value) -> Result<(), Box<dyn Error>> {
    MATCHING.with_borrow_mut(|matching| matching.index = (matching.index << 1) | BIT);
    Ok(())
}

/// Checks a string against a JSON Schema `pattern` that the validator library `boon` cannot
/// compile. `boon` calls this as a custom format check, with no way to say which pattern applies.
/// Earlier calls of `push_bit` therefore leave the pattern's index in thread-local state.
fn check_match(value: &Value) -> Result<(), Box<dyn Error>> {
    MATCHING.with_borrow_mut(|matching| {
        let index = std::mem::take(&mut matching.index);
        if matching.failure.is_some() {
            return Ok(());
        }
        let (Some((text, pattern)), Some(string)) =
            (matching.patterns.get_index(index), value.as_str())
        else {
            return Ok(());
        };

        match is_match(text, pattern, string) {
            Ok(true) => {}
            Ok(false) => return Err(text.as_str().into()),
            Err(error) => matching.failure = Some(error),
        }
        Ok(())
    })
}

/// Checks JSON Schema's `regex` format: a string must compile with either the validator library
/// `boon` or `JavaPattern`.
fn check_regex(value: &Value) -> Result<(), Box<dyn Error>> {
    if let Some(text) = value.as_str().filter(|text| !boon_can_compile(text)) {
        JavaPattern::new(&to_java(text))?;
    }
    Ok(())
}

/// Returns whether `pattern` matches anywhere in `string`. `text` is its source, for the error
/// message.
fn is_match(text: &str, pattern: &JavaPattern, string: &str) -> Result<bool, SchemaError> {
    let found = pattern
        .find_all(string)
        .map_err(|error| SchemaError::new("", format!("{error}: {text}")))?;
    Ok(!found.is_empty())
}

/// Returns whether the validator library boon can compile the pattern.
fn boon_can_compile(pattern: &str) -> bool {
    const ADDRESS: &str = "schema:///pattern";
    let mut compiler = Compiler::new();
    compiler
        .add_resource(ADDRESS, json!({"pattern": pattern}))
        .is_ok()
        && compiler.compile(ADDRESS, &mut Schemas::new()).is_ok()
}

/// Translates an ECMA-262 regular expression to Java's syntax, rewriting the parts whose meaning
/// differs.
fn to_java(pattern: &str) -> String {
    let mut java = String::new();
    let mut letters = pattern.chars();
    let mut is_in_class = false;
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        match (letter, is_in_class) {
            ('\\', _) => java += &escape_to_java(&mut letters, is_in_class),
            ('[', false) if rest.starts_with(']') || rest.starts_with("^]") => {
                java += if rest.starts_with(']') {
                    r"[^\s\S]"
                } else {
                    r"[\s\S]"
                };
                letters.find(|letter| *letter == ']');
            }
            ('[', false) | (']', true) => {
                is_in_class = !is_in_class;
                java.push(letter);
            }
            ('[' | '&', true) => java.extend(['\\', letter]),
            ('{', false) if !rest.starts_with(|next: char| next.is_ascii_digit()) => java += r"\{",
            ('$', false) => java += r"\z",
            ('.', false) => java += r"[^\n\r\u2028\u2029]",
            _ => java.push(letter),
        }
    }
    java
}

/// Translates the ECMA-262 escape sequence after a backslash to Java's syntax.
fn escape_to_java(letters: &mut std::str::Chars<'_>, is_in_class: bool) -> String {
    match letters.next() {
        Some(kind @ ('u' | 'p' | 'P')) if letters.as_str().starts_with('{') => {
            let name: String = letters
                .skip(1)
                .take_while(|letter| *letter != '}')
                .collect();
            match kind {
                'u' => format!(r"\x{{{name}}}"),
                _ => format!(
                    r"\{kind}{{{}{name}}}",
                    if name.contains('=') { "" } else { "Is" }
                ),
            }
        }
        Some('s') => format!("[{SPACE}]"),
        Some('S') => format!("[^{SPACE}]"),
        Some('b') if is_in_class => r"\x08".into(),
        Some('b') => r"(?:(?<=\w)(?!\w)|(?<!\w)(?=\w))".into(),
        Some('B') => r"(?:(?<=\w)(?=\w)|(?<!\w)(?!\w))".into(),
        Some('v') => r"\x0b".into(),
        Some('0') => r"\00".into(),
        Some('c') => format!(
            r"\c{}",
            letters.next().unwrap_or_default().to_ascii_uppercase()
        ),
        other => std::iter::once('\\').chain(other).collect(),
    }
}
