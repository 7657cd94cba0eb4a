//! [`Case`]: one test, from three files or from a file of many.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_formats::json::Json;

use super::records::text;
use crate::catalog::{Catalog, Column, Role, Source, SourceWindow, kind_name};
use crate::format::Encoding;
use crate::plan::comma_separated;
use crate::syntax::{self, Constraint, CustomTypes, Statement};

/// A SQL test case: its statements, its input records and its expected results.
#[derive(Clone, Debug)]
pub struct Case {
    pub(super) scripts: Vec<String>,
    pub(super) properties: BTreeMap<String, String>,
    /// Topics with their partitions and schemas.
    pub(super) topics: Vec<Json>,
    pub(super) inputs: Vec<Json>,
    pub(super) outputs: Vec<Json>,
    /// The message of the refusal that the case expects. Its wording is not compared.
    pub(super) expected_error: Option<String>,
    sources: Vec<Json>,
    pub(super) is_enabled: bool,
}

impl Case {
    /// Builds a test case from a SQL script and the JSON files with its `inputs` and expected
    /// `outputs`. An error names the member that is wrong.
    pub fn new(script: &str, input: Option<&Json>, output: &Json) -> Result<Self, String> {
        let records = |file: &Json, key: &str| {
            file[key]
                .as_array()
                .map(<[Json]>::to_vec)
                .ok_or_else(|| format!("it has no array \"{key}\""))
        };
        Ok(Self {
            scripts: vec![script.to_owned()],
            inputs: input.map_or(Ok(Vec::new()), |input| records(input, "inputs"))?,
            outputs: records(output, "outputs")?,
            ..Self::of(&Json::Null, "")
        })
    }

    /// Reads a file in the format of ksqlDB's query validation tests. Returns each test's name with
    /// its cases, one for each serialisation format that the test lists.
    pub fn all(file: &Json) -> Result<Vec<(String, Vec<Self>)>, String> {
        let tests = file["tests"]
            .as_array()
            .ok_or("it has no array \"tests\"")?;
        let test = |(index, test): (usize, &Json)| {
            let name = test["name"]
                .as_str()
                .map_or_else(|| format!("test {}", index + 1), str::to_owned);
            if array(&test["statements"]).is_empty() {
                return Err(format!("{name} has no \"statements\""));
            }

            let formats: Vec<_> = array(&test["format"])
                .iter()
                .filter_map(Json::as_str)
                .collect();
            let formats = if formats.is_empty() {
                vec!["{FORMAT}"]
            } else {
                formats
            };
            Ok((
                name,
                formats
                    .into_iter()
                    .map(|format| Self::of(test, format))
                    .collect(),
            ))
        };
        tests.iter().enumerate().map(test).collect()
    }

    /// Parses a SQL test case for one serialisation format. `format`, such as `AVRO`, replaces the
    /// placeholder `{FORMAT}` in its statements, topics and expected sources.
    fn of(test: &Json, format: &str) -> Self {
        let filled = |json: &Json| {
            let filled = |item: &Json| {
                Json::parse(item.to_string().replace("{FORMAT}", format)).unwrap_or_default()
            };
            array(json).iter().map(filled).collect::<Vec<_>>()
        };

        let properties = test["properties"].as_object().into_iter().flatten();
        Self {
            scripts: filled(&test["statements"]).iter().map(text).collect(),
            properties: properties
                .map(|(key, value)| (key.clone(), text(value)))
                .into_map(),
            topics: filled(&test["topics"]),
            inputs: array(&test["inputs"]).to_vec(),
            outputs: array(&test["outputs"]).to_vec(),
            expected_error: test
                .get("expectedException")
                .map(|error| text(error.get("message").unwrap_or(error))),
            sources: filled(&test["post"]["sources"]),
            is_enabled: test["enabled"].as_bool() != Some(false),
        }
    }

    /// Tells whether JSON numbers are compared exactly, as they are unless
    /// `use.exact.numeric.comparison` is false.
    pub(super) fn is_exact(&self) -> bool {
        self.properties
            .get("use.exact.numeric.comparison")
            .is_none_or(|flag| flag != "false")
    }

    /// Checks that the catalogue has the streams and tables that the test case expects under
    /// `post.sources`.
    pub(super) fn check_sources(&self, catalog: &Catalog) -> Result<(), String> {
        for expected in &self.sources {
            let name = expected["name"].as_str().unwrap_or_default();
            let source = catalog
                .source(name)
                .ok_or_else(|| format!("There is no stream or table {name}."))?;
            if let Some((member, actual)) = first_mismatch(source, expected) {
                return Err(format!(
                    "Source {name}: expected the {member} {}, but it is {actual}",
                    expected[member]
                ));
            }
        }
        Ok(())
    }
}

/// Checks a stream or table against a test case's `expected` JSON description. Returns the name and
/// actual value of the first property that differs, or `None` if all match.
fn first_mismatch(source: &Source, expected: &Json) -> Option<(&'static str, String)> {
    let is = |json: &Json, actual: &str| {
        json.as_str()
            .is_none_or(|text| text.eq_ignore_ascii_case(actual))
    };
    let features = |member: &'static str, encoding: &Encoding| {
        let own = encoding.is_wrapped.map(|wraps| {
            if wraps {
                "WRAP_SINGLES"
            } else {
                "UNWRAP_SINGLES"
            }
        });
        let is_same = expected[member]
            .as_array()
            .is_none_or(|all| all.iter().filter_map(Json::as_str).eq(own));
        (member, is_same, comma_separated(own))
    };

    let key = source.key_format.format.name();
    let value = source.value_format.format.name();
    let wanted = &expected["keyFormat"];
    let window = (
        source.window.map(SourceWindow::name),
        source.window.and_then(SourceWindow::size_ms),
    );
    let has_window = wanted.is_null()
        || (wanted["windowType"].as_str(), wanted["windowSize"].as_i64()) == window;
    let members = [
        (
            "type",
            is(&expected["type"], kind_name(source.kind)),
            kind_name(source.kind).to_owned(),
        ),
        (
            "schema",
            expected["schema"]
                .as_str()
                .is_none_or(|text| columns(text).as_ref() == Some(&source.columns)),
            comma_separated(&source.columns),
        ),
        (
            "keyFormat",
            is(&wanted["format"], key) && has_window,
            format!("{key} with the window {:?}", source.window),
        ),
        (
            "valueFormat",
            is(&expected["valueFormat"], value),
            value.to_owned(),
        ),
        features("keyFeatures", &source.key_format),
        features("valueFeatures", &source.value_format),
        (
            "isSource",
            expected["isSource"]
                .as_bool()
                .is_none_or(|is_source| is_source == source.is_read_only),
            source.is_read_only.to_string(),
        ),
    ];
    members
        .into_iter()
        .find(|(_, is_same, _)| !is_same)
        .map(|(member, _, actual)| (member, actual))
}

/// Parses a list of SQL column definitions, or returns `None` if it is invalid.
fn columns(text: &str) -> Option<Vec<Column>> {
    let Statement::Create(create) =
        syntax::parse(&format!("CREATE STREAM S ({text})"), &CustomTypes::new()).ok()?
    else {
        return None;
    };
    let role = |constraint| match constraint {
        None => Role::Value,
        Some(Constraint::Key | Constraint::PrimaryKey) => Role::Key,
        Some(Constraint::Headers) => Role::Headers,
        Some(Constraint::Header(name)) => Role::Header(name),
    };
    Some(
        create
            .columns
            .into_iter()
            .map(|column| Column::new(column.name.text, column.ty, role(column.constraint)))
            .collect(),
    )
}

/// Returns the elements of a JSON array, or none for any other value.
pub(super) fn array(json: &Json) -> &[Json] {
    json.as_array().unwrap_or_default()
}
