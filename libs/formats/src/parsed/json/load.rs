//! Groups the keywords of a schema by the type of value that they apply to, and checks them.
//!
//! A schema with keywords of several groups becomes an `allOf` of them, and one with several types
//! an `anyOf`. Confluent's compatibility rules are defined on these shapes.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};

use super::documents::{
    Documents, Draft, Location, REFERENCE_KEYWORDS, UnresolvedReference, address,
};
use crate::json::Json;
use crate::parsed::{MAX_DEPTH, SchemaError};

/// The most schemas that may apply to one and the same value. Each `$ref` counts its target anew,
/// as a validator must.
const MAX_APPLIED: usize = 1_000_000;

const OBJECT: [&str; 11] = [
    "properties",
    "required",
    "minProperties",
    "maxProperties",
    "dependencies",
    "patternProperties",
    "additionalProperties",
    "propertyNames",
    "dependentRequired",
    "dependentSchemas",
    "unevaluatedProperties",
];
const ARRAY: [&str; 8] = [
    "items",
    "additionalItems",
    "minItems",
    "maxItems",
    "uniqueItems",
    "contains",
    "prefixItems",
    "unevaluatedItems",
];
const NUMBER: [&str; 5] = [
    "minimum",
    "maximum",
    "multipleOf",
    "exclusiveMinimum",
    "exclusiveMaximum",
];
const STRING: [&str; 3] = ["minLength", "maxLength", "pattern"];
/// The keywords that have no meaning before draft 2019-09.
const NEWER: [&str; 7] = [
    "dependentRequired",
    "dependentSchemas",
    "unevaluatedProperties",
    "prefixItems",
    "unevaluatedItems",
    "minContains",
    "maxContains",
];

pub(super) type Id = usize;
/// The ids of a loaded schema's own root, and of the schema that takes every value.
pub(super) const ROOT: Id = 1;
const ANY: Id = 0;

/// A loaded subschema of a JSON Schema: its source JSON, its draft and its parsed constraints.
pub(super) struct Node<'a> {
    pub(super) json: &'a Json,
    draft: Draft,
    pub(super) shape: Shape<'a>,
}

/// The kind of constraint that a subschema expresses, with the ids of the schemas inside it.
pub(super) enum Shape<'a> {
    Any,
    Nothing,
    Null,
    Boolean,
    Number {
        is_integer: bool,
    },
    String,
    Const,
    Enum,
    Array(Box<ArrayShape>),
    Object(Box<ObjectShape<'a>>),
    Combined(&'static str, Vec<Id>),
    Not(Id),
    /// `if`, `then` and `else`, which are not compared.
    Conditional(Vec<Id>),
    Reference(Id),
}

/// The subschemas that a JSON Schema applies to an array's items.
pub(super) struct ArrayShape {
    pub(super) items: Option<Id>,
    pub(super) prefix: Vec<Id>,
    pub(super) rest: AdditionalSchemas,
}

/// The constraints that a JSON Schema puts on an object's properties: their subschemas, required
/// names and dependencies.
pub(super) struct ObjectShape<'a> {
    pub(super) properties: IndexMap<&'a str, Id>,
    pub(super) required: HashSet<&'a str>,
    pub(super) patterns: Vec<(&'a str, Id)>,
    pub(super) dependent_names: IndexMap<&'a str, HashSet<&'a str>>,
    pub(super) dependent_schemas: IndexMap<&'a str, Id>,
    pub(super) rest: AdditionalSchemas,
}

/// The `additional` and `unevaluated` subschemas, which apply to an object's undeclared properties
/// or an array's undeclared items.
#[derive(Clone, Copy)]
pub(super) struct AdditionalSchemas {
    /// The schema of `additionalProperties` or `additionalItems`. `None` also stands for `true`.
    pub(super) additional: Option<Id>,
    pub(super) unevaluated: Option<Id>,
}

impl<'a> Node<'a> {
    /// Returns the value of `keyword` in this JSON Schema. Returns `None` if it is absent, or newer
    /// than the JSON Schema draft in use.
    pub(super) fn get(&self, keyword: &str) -> Option<&'a Json> {
        if self.draft >= Draft::V2019 || !NEWER.contains(&keyword) {
            self.json.get(keyword)
        } else {
            None
        }
    }

    /// Returns the subschemas that validate the same value as this one, such as those of `allOf`,
    /// `not` or `$ref`, rather than its properties or items.
    fn in_place_subschemas(&self) -> Vec<Id> {
        match &self.shape {
            Shape::Combined(_, ids) | Shape::Conditional(ids) => ids.clone(),
            Shape::Not(id) | Shape::Reference(id) => vec![*id],
            Shape::Object(object) => object.dependent_schemas.values().copied().collect(),
            _ => Vec::new(),
        }
    }
}

/// Validates a JSON Schema and flattens it into a list of subschemas, each identified by its index.
/// `documents` holds the root schema and the schemas that it references.
pub(super) fn load(documents: &Documents) -> Result<Vec<Node<'_>>, SchemaError> {
    static TRUE: Json = Json::Bool(true);
    let root = &documents.all[0];
    let any = || Node {
        json: &TRUE,
        draft: root.draft,
        shape: Shape::Any,
    };
    let mut loader = Loader {
        documents,
        nodes: vec![any(), any()],
        ids: HashMap::new(),
        waiting: Vec::new(),
    };
    loader.ids.insert(address(&root.tree), ROOT);
    loader
        .fill(ROOT, &root.tree, root.draft)
        .map_err(|error| SchemaError::new(format!("#{}", error.place), error.message))?;

    // The targets of `$ref`s are queued, so that a chain of them takes no stack.
    while let Some((id, place, json)) = loader.waiting.pop() {
        let document = &documents.all[place.document];
        loader.fill(id, json, document.draft).map_err(|error| {
            SchemaError::new(
                format!(
                    "{}#{}{}",
                    document.name,
                    place.pointer(documents),
                    error.place
                ),
                error.message,
            )
        })?;
    }

    let mut counts = vec![CountState::Unknown; loader.nodes.len()];
    (0..loader.nodes.len())
        .try_for_each(|id| count_applied(&loader.nodes, id, &mut counts, "#", 0).map(drop))?;
    Ok(loader.nodes)
}

/// The progress of counting the schemas that one subschema includes through `$ref`, `allOf` and the
/// like: not started, under way or done. The count detects cycles and excessive nesting.
#[derive(Clone, Copy)]
enum CountState {
    Unknown,
    Counting,
    /// The count of schemas that apply, and the length of the longest chain of them.
    Known(usize, usize),
}

/// Counts the subschemas that schema `id` applies to a single value through `$ref`, `allOf` and the
/// like. Returns that count and their greatest nesting depth. Fails on a cycle, or if either is so
/// large that validation would hardly end.
fn count_applied(
    nodes: &[Node<'_>],
    id: Id,
    counts: &mut [CountState],
    via: &str,
    depth: usize,
) -> Result<(usize, usize), SchemaError> {
    let error = |message: String| Err(SchemaError::new(format!("$ref '{via}'"), message));
    match counts[id] {
        CountState::Known(count, height) => return Ok((count, height)),
        CountState::Counting => {
            return error(
                "the schema is circular: it leads back here without entering a property or an item"
                    .to_owned(),
            );
        }
        CountState::Unknown => counts[id] = CountState::Counting,
    }

    let mut count = 1;
    let mut height = 0;
    let next = REFERENCE_KEYWORDS
        .iter()
        .find_map(|keyword| nodes[id].json[keyword].as_str())
        .unwrap_or(via);

    for inner in nodes[id].in_place_subschemas() {
        let (more, below) = if depth < MAX_DEPTH {
            count_applied(nodes, inner, counts, next, depth + 1)?
        } else {
            (0, MAX_DEPTH)
        };
        count += more;
        height = height.max(below + 1);
        if height > MAX_DEPTH {
            return error(SchemaError::too_deep().message);
        }

        if count > MAX_APPLIED {
            return error(format!(
                "the schema is too large: more than {MAX_APPLIED} schemas apply to one value"
            ));
        }
    }
    counts[id] = CountState::Known(count, height);
    Ok((count, height))
}

/// The state of converting a JSON Schema's documents into a list of checked subschemas.
struct Loader<'a> {
    documents: &'a Documents,
    nodes: Vec<Node<'a>>,
    ids: HashMap<usize, Id>,
    waiting: Vec<(Id, &'a Location, &'a Json)>,
}

type LoadResult<T> = Result<T, SchemaError>;

/// Fails with an error saying that the value of `keyword` must be `expected`.
fn invalid_keyword<T>(keyword: &str, expected: &str) -> LoadResult<T> {
    Err(SchemaError::new(
        format!("/{keyword}"),
        format!("this must be {expected}"),
    ))
}

impl<'a> Loader<'a> {
    /// Adds a copy of the JSON Schema node `of` that imposes the constraint `shape` instead of its
    /// own. Returns the new node's id.
    fn push_with_shape(&mut self, of: &Node<'a>, shape: Shape<'a>) -> Id {
        self.nodes.push(Node { shape, ..*of });
        self.nodes.len() - 1
    }

    /// Loads `json` as a subschema of the node `of`, unless it is already loaded, and returns its
    /// id.
    fn schema(&mut self, json: &'a Json, of: &Node<'a>) -> LoadResult<Id> {
        if let Some(id) = self.ids.get(&address(json)) {
            return Ok(*id);
        }
        let id = self.push_with_shape(of, Shape::Any);
        self.ids.insert(address(json), id);
        self.fill(id, json, of.draft).map(|()| id)
    }

    /// Parses `json` by the rules of the JSON Schema version `draft`, and stores the result in the
    /// already allocated node `id`.
    fn fill(&mut self, id: Id, json: &'a Json, draft: Draft) -> LoadResult<()> {
        let node = Node {
            json,
            draft,
            shape: Shape::Any,
        };
        let mut parts = match json {
            Json::Bool(true) => Vec::new(),
            Json::Bool(false) => vec![Shape::Nothing],
            Json::Object(_) => self.keyword_shapes(&node)?,
            _ => {
                return Err(SchemaError::new(
                    "",
                    "a schema must be an object, true or false",
                ));
            }
        };

        let shape = match parts.len() {
            0 | 1 => parts.pop().unwrap_or(Shape::Any),
            _ => Shape::Combined(
                "allOf",
                parts
                    .into_iter()
                    .map(|part| self.push_with_shape(&node, part))
                    .collect(),
            ),
        };
        self.nodes[id] = Node { shape, ..node };
        Ok(())
    }

    /// Splits a JSON Schema into its separate constraints, one for each group of keywords, such as
    /// `$ref`, `enum`, `anyOf` or those of a type. A value must satisfy them all.
    fn keyword_shapes(&mut self, node: &Node<'a>) -> LoadResult<Vec<Shape<'a>>> {
        let mut parts = Vec::from_iter(self.reference(node)?);
        if !parts.is_empty() && node.draft < Draft::V2019 {
            return Ok(parts);
        }
        check_values(node)?;
        parts.extend(node.get("enum").map(|_| Shape::Enum));

        for keyword in ["allOf", "anyOf", "oneOf"] {
            parts.extend(
                self.subschema_list(node, keyword)?
                    .map(|ids| Shape::Combined(keyword, ids)),
            );
        }

        parts.extend(self.subschema(node, "not")?.map(Shape::Not));
        if node.draft > Draft::V4 {
            parts.extend(node.get("const").map(|_| Shape::Const));
        }

        let types = match node.get("type") {
            Some(Json::Array(types)) => &types[..],
            other => other.map_or(&[][..], std::slice::from_ref),
        };
        let types: IndexSet<&str> = types
            .iter()
            .map(|name| name.as_str().unwrap_or_default())
            .collect();
        let typed = types
            .iter()
            .map(|name| self.shape_for_type(node, name))
            .collect::<LoadResult<Vec<_>>>()?;

        if node.json["type"].as_array().is_some() {
            parts.push(Shape::Combined(
                "anyOf",
                typed
                    .into_iter()
                    .map(|shape| self.push_with_shape(node, shape))
                    .collect(),
            ));
        } else {
            parts.extend(typed);
        }

        for (name, keywords) in [
            ("array", &ARRAY[..]),
            ("object", &OBJECT),
            ("number", &NUMBER),
            ("string", &STRING),
        ] {
            let is_typed = types.contains(name) || (name == "number" && types.contains("integer"));
            if !is_typed && keywords.iter().any(|keyword| node.get(keyword).is_some()) {
                parts.push(self.shape_for_type(node, name)?);
            }
        }

        let mut conditions = Vec::new();
        if node.draft >= Draft::V7 {
            for keyword in ["if", "then", "else"] {
                conditions.extend(self.subschema(node, keyword)?);
            }
        }
        if !conditions.is_empty() {
            parts.push(Shape::Conditional(conditions));
        }
        Ok(parts)
    }

    /// Resolves the subschema's `$ref` or similar keyword to a `Shape::Reference`, or returns
    /// `None` if it has none. A target that has not been seen yet is queued for loading.
    fn reference(&mut self, node: &Node<'a>) -> LoadResult<Option<Shape<'a>>> {
        let Some((keyword, text)) = REFERENCE_KEYWORDS
            .iter()
            .find_map(|keyword| Some((keyword, node.get(keyword)?)))
        else {
            return Ok(None);
        };
        let Some(text) = text.as_str() else {
            return invalid_keyword(keyword, "a string");
        };

        let id = match self.documents.target(node.json) {
            None => ANY,
            Some(Ok((place, json))) => self.ids.get(&address(json)).copied().unwrap_or_else(|| {
                let id = self.push_with_shape(node, Shape::Any);
                self.ids.insert(address(json), id);
                self.waiting.push((id, place, json));
                id
            }),
            Some(Err(UnresolvedReference)) => {
                let advice =
                    ". Nothing is fetched: register that schema, and give a reference of its name";
                let message = format!(
                    "'{text}' is not found{}",
                    if text.starts_with('#') { "" } else { advice }
                );
                return Err(SchemaError::new(format!("/{keyword}"), message));
            }
        };
        Ok(Some(Shape::Reference(id)))
    }

    /// Loads a JSON Schema node as the type `name`, such as `string` or `object`, including the
    /// schemas of any items or properties. Fails if `name` is not a JSON Schema type.
    fn shape_for_type(&mut self, node: &Node<'a>, name: &str) -> LoadResult<Shape<'a>> {
        Ok(match name {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "number" | "integer" => Shape::Number {
                is_integer: name == "integer",
            },
            "string" => Shape::String,
            "array" => Shape::Array(self.array(node)?),
            "object" => Shape::Object(self.object(node)?),
            _ => {
                return invalid_keyword(
                    "type",
                    &format!(
                        "null, boolean, integer, number, string, array or object, and not {}",
                        node.json["type"]
                    ),
                );
            }
        })
    }

    /// Loads the subschemas of an array's keywords, such as `items` and `prefixItems`.
    fn array(&mut self, node: &Node<'a>) -> LoadResult<Box<ArrayShape>> {
        self.subschema(node, "contains")?;
        let is_newer = node.draft >= Draft::V2019;
        let (items, prefix, additional) =
            match (node.get("items"), self.subschema_list(node, "prefixItems")?) {
                (_, Some(prefix)) => (None, Some(prefix), "items"),
                (Some(Json::Array(_)), _) => {
                    (None, self.subschema_list(node, "items")?, "additionalItems")
                }
                (Some(Json::Bool(_)), _) if is_newer => (None, None, "items"),
                _ => (self.subschema(node, "items")?, None, "additionalItems"),
            };
        let rest = self.additional_schemas(node, additional, "unevaluatedItems")?;
        Ok(Box::new(ArrayShape {
            items,
            prefix: prefix.unwrap_or_default(),
            rest,
        }))
    }

    /// Loads the keywords with which a schema constrains objects, such as `properties`, `required`
    /// and `additionalProperties`.
    fn object(&mut self, node: &Node<'a>) -> LoadResult<Box<ObjectShape<'a>>> {
        self.subschema(node, "propertyNames")?;
        let mut object = Box::new(ObjectShape {
            properties: self
                .named_subschemas(node, "properties", |_| true)?
                .into_iter()
                .collect(),
            required: node
                .get("required")
                .map_or(Ok(HashSet::new()), |required| names(required, "required"))?,
            patterns: self.named_subschemas(node, "patternProperties", |_| true)?,
            dependent_names: IndexMap::new(),
            dependent_schemas: IndexMap::new(),
            rest: self.additional_schemas(node, "additionalProperties", "unevaluatedProperties")?,
        });

        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            let schemas =
                self.named_subschemas(node, keyword, |value| value.as_array().is_none())?;
            object.dependent_schemas.extend(schemas);
            if node.get(keyword).is_none() {
                continue;
            }

            for (name, value) in node.json[keyword].as_object().into_iter().flatten() {
                if value.as_array().is_some() {
                    object.dependent_names.insert(name, names(value, keyword)?);
                }
            }
        }
        Ok(object)
    }

    /// Loads the subschemas that apply to undeclared properties or items. `additional` and
    /// `unevaluated` name their keywords, such as `additionalProperties` and
    /// `unevaluatedProperties`.
    fn additional_schemas(
        &mut self,
        node: &Node<'a>,
        additional: &str,
        unevaluated: &str,
    ) -> LoadResult<AdditionalSchemas> {
        let is_true = node.get(additional) == Some(&Json::Bool(true));
        let schema = self.subschema(node, additional)?;
        Ok(AdditionalSchemas {
            additional: if is_true { None } else { schema },
            unevaluated: self.subschema(node, unevaluated)?,
        })
    }

    /// Loads the subschema under `keyword`, or returns `None` if the keyword is absent.
    fn subschema(&mut self, node: &Node<'a>, keyword: &str) -> LoadResult<Option<Id>> {
        let Some(json) = node.get(keyword) else {
            return Ok(None);
        };
        self.schema(json, node)
            .map(Some)
            .map_err(|error| error.within(keyword))
    }

    /// Loads the array of subschemas under `keyword`, or returns `None` if the keyword is absent.
    fn subschema_list(&mut self, node: &Node<'a>, keyword: &str) -> LoadResult<Option<Vec<Id>>> {
        let Some(list) = node.get(keyword) else {
            return Ok(None);
        };
        let Some(list) = list.as_array() else {
            return invalid_keyword(keyword, "an array of schemas");
        };
        let mut ids = Vec::new();
        for (index, json) in list.iter().enumerate() {
            ids.push(
                self.schema(json, node)
                    .map_err(|error| error.within(index).within(keyword))?,
            );
        }
        Ok(Some(ids))
    }

    /// Loads the named subschemas in the object under `keyword`, skipping values that fail
    /// `is_schema`.
    fn named_subschemas(
        &mut self,
        node: &Node<'a>,
        keyword: &str,
        is_schema: fn(&Json) -> bool,
    ) -> LoadResult<Vec<(&'a str, Id)>> {
        let Some(all) = node.get(keyword) else {
            return Ok(Vec::new());
        };
        let Some(all) = all.as_object() else {
            return invalid_keyword(keyword, "an object");
        };
        let mut ids = Vec::new();
        for (name, json) in all.iter().filter(|(_, json)| is_schema(json)) {
            ids.push((
                name.as_str(),
                self.schema(json, node)
                    .map_err(|error| error.within(name).within(keyword))?,
            ));
        }
        Ok(ids)
    }
}

/// Parses the value of `keyword`, such as `required`, as a set of property names.
fn names<'a>(list: &'a Json, keyword: &str) -> LoadResult<HashSet<&'a str>> {
    let names = list
        .as_array()
        .and_then(|names| names.iter().map(Json::as_str).collect());
    names.map_or_else(
        || invalid_keyword(keyword, "an array of the names of properties"),
        Ok,
    )
}

/// Checks that JSON Schema keywords such as `title`, `enum` and `minimum` have values of the right
/// type. Keywords that hold subschemas are not checked here.
fn check_values(node: &Node<'_>) -> LoadResult<()> {
    for (keyword, value) in node.json.as_object().into_iter().flatten() {
        let number = value.as_f64();
        let (is_right, expected) = match keyword.as_str() {
            "title" | "description" | "pattern" => (value.as_str().is_some(), "a string"),
            "enum" => (value.as_array().is_some(), "an array"),
            "uniqueItems" => (value.as_bool().is_some(), "true or false"),
            "exclusiveMinimum" | "exclusiveMaximum" if node.draft == Draft::V4 => {
                (value.as_bool().is_some(), "true or false in draft 4")
            }
            "exclusiveMinimum" | "exclusiveMaximum" | "minimum" | "maximum" => {
                (number.is_some(), "a number")
            }
            "multipleOf" => (
                number.is_some_and(|number| number > 0.0),
                "a number above 0",
            ),
            "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties"
            | "maxProperties" => (
                number.is_some_and(|number| number >= 0.0 && number.fract() == 0.0),
                "a whole number, 0 or more",
            ),
            _ => continue,
        };
        if !is_right {
            return invalid_keyword(keyword, expected);
        }
    }
    Ok(())
}
