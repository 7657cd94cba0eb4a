//! The files of a pipeline's folder: their places, their variables, and settings as properties.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::path::Path;

use ottla_link::providers::property_line;
use ottla_text::properties::parse_properties;
use percent_encoding::percent_decode_str;

use crate::everyday::{Result, check_decoded};

/// Each subfolder, with the extensions of its files.
const KINDS: [(&str, &[&str]); 6] = [
    ("captures", &["properties"]),
    ("connectors", &["properties", "json"]),
    ("lake", &["properties"]),
    ("schemas", &["avsc", "proto", "json", "properties"]),
    ("sql", &["sql"]),
    ("topics", &["properties"]),
];
const SINGLE_FILES: [&str; 3] = ["acls.csv", "quotas.csv", "registry.properties"];

pub(super) struct Folder(Vec<File>);

pub(super) struct File {
    /// The path for messages.
    pub(super) path: String,
    /// The subfolder, or the whole name of a file beside those.
    kind: &'static str,
    /// The file's name without its extension, as it is written.
    pub(super) stem: String,
    pub(super) extension: String,
    pub(super) text: String,
}

/// The keys of one file, each with its value and its line.
#[derive(Clone, Default)]
pub(super) struct Settings {
    pub(super) path: String,
    pub(super) values: BTreeMap<String, String>,
    pub(super) lines: BTreeMap<String, usize>,
}

/// The texts to export, by their paths within the folder.
pub(super) type Texts = BTreeMap<String, String>;

impl Folder {
    /// Reads the files. Others may lie beside the subfolders, as in any repository, unless they
    /// look like a pipeline's.
    pub(super) fn read(root: &str) -> Result<Self> {
        let mut files = Vec::new();
        for name in list(Path::new(root))? {
            let path = Path::new(root).join(&name);
            let known = || KINDS.iter().map(|(kind, _)| *kind).chain(SINGLE_FILES);
            if let Some((kind, extensions)) = KINDS.iter().find(|(kind, _)| *kind == name) {
                for name in list(&path)? {
                    files.push(File::read(&path.join(name), kind, extensions)?);
                }
            } else if let Some(kind) = SINGLE_FILES.iter().find(|single| **single == name) {
                files.push(File::read(&path, kind, &["csv", "properties"])?);
            } else if let Some(meant) = known().find(|known| is_misspelling(&name, known)) {
                return Err(format!("{}: is {meant} meant?", path.display()));
            } else if let Some(kind) = home_of(&name) {
                return Err(format!(
                    "{}: it belongs into the folder {kind}",
                    path.display()
                ));
            }
        }

        if files.is_empty() {
            let names = KINDS.map(|(kind, _)| kind).join(", ");
            return Err(format!("{root} has no file in any of the folders {names}"));
        }
        Ok(Self(files))
    }

    /// Takes files that are part of this program, each with its path in a subfolder.
    pub(super) fn of_texts(texts: &[(&str, &str)]) -> Self {
        let file = |(path, text): &(&str, &str)| {
            let (kind, _) = KINDS.iter().find(|(kind, _)| path.starts_with(kind))?;
            Some(File::new(Path::new(path), kind, (*text).to_owned()))
        };
        Self(texts.iter().filter_map(file).collect())
    }

    pub(super) fn paths(self) -> Vec<String> {
        self.0.into_iter().map(|file| file.path).collect()
    }

    /// Returns the files of a subfolder in the order of their names, or the one file of that name.
    pub(super) fn files(&self, kind: &'static str) -> impl Iterator<Item = &File> {
        self.0.iter().filter(move |file| file.kind == kind)
    }
}

/// Lists a folder's names in order, without notes and without what editors and systems leave.
fn list(folder: &Path) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(folder).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
    let entries =
        entries.map_err(|error| format!("{}: cannot be read: {error}", folder.display()))?;
    let mut names = Vec::from_iter(
        entries
            .iter()
            .map(|it| it.file_name().to_string_lossy().into_owned()),
    );
    names.retain(|name| {
        let name = name.to_lowercase();
        let is_note = name == "readme"
            || [".md", "~", "thumbs.db", "desktop.ini"]
                .iter()
                .any(|end| name.ends_with(end));
        !name.starts_with('.') && !is_note
    });
    names.sort_unstable();
    Ok(names)
}

/// Tells whether a name is `known` in another case or number, such as `Topic` for `topics`.
fn is_misspelling(name: &str, known: &str) -> bool {
    let singular = |name: &str| {
        name.to_lowercase()
            .replace("s.", ".")
            .trim_end_matches('s')
            .to_owned()
    };
    singular(name) == singular(known)
}

/// Returns the subfolder for a file whose extension only one kind has.
fn home_of(name: &str) -> Option<&'static str> {
    match &*name.rsplit_once('.')?.1.to_lowercase() {
        "sql" => Some("sql"),
        "avsc" | "proto" => Some("schemas"),
        _ => None,
    }
}

impl File {
    fn read(path: &Path, kind: &'static str, extensions: &[&str]) -> Result<Self> {
        let mut file = Self::new(path, kind, String::new());
        if !extensions.contains(&&*file.extension) {
            return Err(format!(
                "{}: a file in {kind} ends in .{}",
                file.path,
                extensions.join(" or .")
            ));
        }
        let text = ottla_process::text::read(path);
        file.text = text.map_err(|error| format!("{}: cannot be read: {error}", file.path))?;
        // Git on Windows adds returns, which must not make a statement or a schema differ.
        file.text = file.text.replace("\r\n", "\n");
        Ok(file)
    }

    fn new(path: &Path, kind: &'static str, text: String) -> Self {
        let part = |part: Option<&std::ffi::OsStr>| {
            part.unwrap_or_default().to_string_lossy().into_owned()
        };
        Self {
            path: path.display().to_string(),
            kind,
            stem: part(path.file_stem()),
            extension: part(path.extension()).to_lowercase(),
            text,
        }
    }

    /// Returns the name of the topic, connector or the like that the file describes.
    pub(super) fn name(&self) -> String {
        unescape_name(&self.stem)
    }

    pub(super) fn blame(&self, line: usize, sentence: impl Display) -> String {
        format!("{}:{line}: {sentence}", self.path)
    }

    /// Reads the file as properties.
    pub(super) fn settings(&self) -> Result<Settings> {
        let properties = parse_properties(&self.text);
        let properties =
            properties.map_err(|error| self.blame(error.line as usize, error.reason))?;
        let mut settings = Settings::of(self);
        for property in properties {
            settings.add(property.key, &property.value, property.line as usize)?;
        }
        Ok(settings)
    }

    /// Reads the file as CSV, each row as settings whose keys are among the `columns`.
    pub(super) fn rows(&self, columns: &[&str]) -> Result<Vec<Settings>> {
        // A spreadsheet saves with the list separator of its locale.
        let header = self.text.lines().next().unwrap_or_default();
        let delimiter = header
            .bytes()
            .find(|byte| b",;\t".contains(byte))
            .unwrap_or(b',');
        let mut reader = csv::ReaderBuilder::new()
            .delimiter(delimiter)
            .trim(csv::Trim::All)
            .flexible(true)
            .from_reader(self.text.as_bytes());
        let header = reader
            .headers()
            .map_err(|error| self.blame(1, error))?
            .clone();
        let header = Vec::from_iter(header.iter().map(str::to_lowercase));
        if let Some(unknown) = header
            .iter()
            .find(|name| !name.is_empty() && !columns.contains(&name.as_str()))
        {
            return Err(self.blame(
                1,
                format!("{unknown} is none of the columns {}", columns.join(", ")),
            ));
        }

        let mut rows = Vec::new();
        for record in reader.records() {
            let record = record.map_err(|error| format!("{}: {error}", self.path))?;
            // The position is that of the end of the record before, which empty lines may follow.
            let start = record
                .position()
                .map_or(0, |position| position.byte() as usize);
            let start = self.text.len() - self.text[start..].trim_start_matches(['\n', '\r']).len();
            let line = 1 + self.text[..start].matches('\n').count();

            let mut row = Settings::of(self);
            for (index, cell) in record
                .iter()
                .enumerate()
                .filter(|(_, cell)| !cell.is_empty())
            {
                let column = header.get(index).filter(|name| !name.is_empty());
                let column =
                    column.ok_or_else(|| self.blame(line, "it has more cells than the header"))?;
                row.add(column.clone(), cell, line)?;
            }
            if !row.values.is_empty() {
                rows.push(row);
            }
        }
        Ok(rows)
    }
}

impl Settings {
    pub(super) fn of(file: &File) -> Self {
        Self {
            path: file.path.clone(),
            ..Self::default()
        }
    }

    /// Adds a setting, with its variables replaced.
    pub(super) fn add(&mut self, key: String, value: &str, line: usize) -> Result<()> {
        let earlier = self.lines.insert(key.clone(), line);
        if let Some(earlier) = earlier {
            return Err(self.blame(&key, format!("line {earlier} has it too")));
        }
        let value = check_decoded(&key)
            .and(check_decoded(value))
            .and(check_template(&key, value))
            .and_then(|()| expand(value));
        let value = value.map_err(|why| self.blame(&key, why))?;
        self.values.insert(key, value);
        Ok(())
    }

    /// Removes the white space after each value, which no setting of a topic or a table can mean.
    pub(super) fn trimmed(mut self) -> Self {
        for value in self.values.values_mut() {
            value.truncate(value.trim_end().len());
        }
        self
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub(super) fn require(&self, key: &str) -> Result<&str> {
        self.get(key)
            .ok_or_else(|| self.blame(key, "it is missing"))
    }

    /// Names the file and the line of a key, or the first line of the settings if they lack it.
    pub(super) fn blame(&self, key: &str, sentence: impl Display) -> String {
        let line = self
            .lines
            .get(key)
            .or(self.lines.values().min())
            .unwrap_or(&1);
        format!("{}:{line}: {key}: {sentence}", self.path)
    }

    /// Blames a server's refusal on the key that it names.
    pub(super) fn blame_mentioned(&self, refusal: &str) -> String {
        let mentioned = self
            .lines
            .keys()
            .filter(|key| refusal.contains(key.as_str()));
        match mentioned.max_by_key(|key| key.len()) {
            Some(key) => self.blame(key, refusal),
            None => format!("{}:1: {refusal}", self.path),
        }
    }
}

/// Finds each `${NAME}` whose name is in capitals. Connectors have placeholders in small letters.
pub(super) fn variables(text: &str) -> impl Iterator<Item = (Range<usize>, &str)> {
    text.match_indices("${").filter_map(|(start, _)| {
        let (name, _) = text[start + 2..].split_once('}')?;
        let is_legal =
            |letter: char| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == '_';
        let is_name =
            name.starts_with(|first: char| !first.is_ascii_digit()) && name.chars().all(is_legal);
        is_name.then_some((start..start + name.len() + 3, name))
    })
}

/// Refuses a variable that every shell has in a template of the HTTP sink, where it is more likely
/// a column as SQL shows it. Any other such column is refused as a variable that is not set.
fn check_template(key: &str, value: &str) -> Result<()> {
    const OF_SHELLS: &str = "CI DISPLAY EDITOR HOME HOSTNAME LANG LANGUAGE LOGNAME MAIL NAME OS PATH \
                             PWD SHELL TERM TZ USER USERNAME";
    let is_ambiguous = |(range, name): &(Range<usize>, &str)| {
        OF_SHELLS.split(' ').any(|it| it == *name) && !value[..range.start].ends_with('$')
    };
    match variables(value).find(is_ambiguous) {
        Some((_, name)) if ["http.api.url", "headers"].contains(&key) => Err(format!(
            "${{{name}}} would be the shell's own variable. The record's field is ${{{}}}",
            name.to_lowercase()
        )),
        _ => Ok(()),
    }
}

pub(super) fn environment_variable(name: &str) -> Result<String> {
    std::env::var(name).map_err(|_| format!("the environment variable {name} is not set"))
}

/// Replaces the variables of a value. `$${NAME}` stands for the text `${NAME}`.
fn expand(text: &str) -> Result<String> {
    let mut expanded = String::new();
    let mut copied = 0;
    for (range, name) in variables(text) {
        let before = &text[copied..range.start];
        match before.strip_suffix('$') {
            Some(before) => expanded.extend([before, &text[range.clone()]]),
            None => expanded.extend([before, &environment_variable(name)?]),
        }
        copied = range.end;
    }
    Ok(expanded + &text[copied..])
}

/// Keeps what looks like a variable in an exported value from being read as one.
pub(super) fn escape_variables(text: &str) -> Cow<'_, str> {
    let mut escaped = Cow::from(text);
    for (added, (range, _)) in variables(text).enumerate() {
        escaped.to_mut().insert(range.start + added, '$');
    }
    escaped
}

/// Formats settings as properties.
pub(super) fn properties<K: AsRef<str>, V: AsRef<str>>(
    settings: impl IntoIterator<Item = (K, V)>,
) -> String {
    let line =
        |(key, value): (K, V)| property_line(key.as_ref(), &escape_variables(value.as_ref()));
    settings.into_iter().map(line).collect()
}

/// Formats rows as CSV in their order, after a header.
pub(super) fn table<const N: usize>(columns: [&str; N], mut rows: Vec<[String; N]>) -> String {
    rows.sort_unstable();
    let mut writer = csv::Writer::from_writer(Vec::new());
    for row in [columns.map(str::to_owned)].iter().chain(&rows) {
        let cells = row.iter().map(|cell| escape_variables(cell).into_owned());
        writer.write_record(cells).expect("a vector takes any row");
    }
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

/// Percent-encodes what no file's name may have on some system, and a dot that would hide it.
pub(super) fn escape_name(name: &str) -> String {
    let mut escaped = String::new();
    for letter in name.chars() {
        if letter.is_ascii_control()
            || r#"%@/\:*?"<>|"#.contains(letter)
            || letter == '.' && escaped.is_empty()
        {
            escaped += percent_encoding::percent_encode_byte(letter as u8);
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

pub(super) fn unescape_name(stem: &str) -> String {
    percent_decode_str(stem).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_in_capitals_are_variables() {
        let package = env!("CARGO_PKG_NAME");
        let text = "${CARGO_PKG_NAME} ${topic} ${env:HOME} $${HOME} ${";
        assert_eq!(
            expand(text),
            Ok(format!("{package} ${{topic}} ${{env:HOME}} ${{HOME}} ${{"))
        );
        assert_eq!(expand(&escape_variables(text)).as_deref(), Ok(text));
        assert!(expand("${OTTLA_NO_SUCH_VARIABLE}").is_err());
    }

    #[test]
    fn any_name_becomes_one_visible_file() {
        for name in ["../a/b", ".hidden", "100%25", "주문:1@2"] {
            let stem = escape_name(name);
            assert!(
                !stem.contains(['/', ':', '@']) && !stem.starts_with('.'),
                "{stem}"
            );
            assert_eq!(unescape_name(&stem), name);
        }
    }
}
