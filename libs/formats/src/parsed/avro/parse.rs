//! Parses the JSON of a schema and its references into types.

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};

use super::{AvroSchema, Field, Kind, Logical, Name, Node, NodeId, Order, checks, split_full_name};
use crate::java;
use crate::json::{Json, Object};
use crate::parsed::{MAX_NAME_BYTES, Origin, ParsedSchema, SchemaError, reprint_numbers};

const TYPE_ATTRIBUTES: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
const FIELD_ATTRIBUTES: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

/// The largest size of a `fixed`, which is the length of Java's longest array.
const MAX_FIXED_SIZE: i64 = i32::MAX as i64 - 8;

type ParseResult<T> = Result<T, SchemaError>;

/// Parses an Avro schema with its named references, and returns it with its canonical text.
pub(in crate::parsed) fn parse(
    text: &str,
    references: &[(String, ParsedSchema)],
    origin: Origin,
) -> ParseResult<(AvroSchema, String)> {
    let mut parser = Parser {
        nodes: Vec::new(),
        names: IndexMap::new(),
        origin: Origin::Stored,
    };
    let mut referenced = Vec::new();
    for (name, schema) in references {
        referenced.push(
            parser
                .parse_text(schema.canonical())
                .map_err(|error| error.in_reference(name))?,
        );
    }

    let first_own = parser.nodes.len();
    parser.origin = origin;
    let root = parser.parse_text(text)?;
    if let Some((name, _)) = parser
        .names
        .iter()
        .find(|(_, id)| parser.nodes[id.index()].is_none())
    {
        let message =
            format!("Undefined schema: {name}. Define this type, or give a reference to it");
        return Err(SchemaError::new(
            locate_name(text, split_full_name(name).1),
            message,
        ));
    }

    let schema = AvroSchema {
        nodes: parser.nodes.into_iter().flatten().collect(),
        root,
        referenced,
    };
    if origin == Origin::New {
        checks::check_defaults(&schema, first_own)?;
        checks::check_finite(&schema)?;
    }
    let canonical = schema.canonical().ok_or_else(SchemaError::too_deep)?;
    Ok((schema, canonical))
}

/// Searches an Avro schema's text for a type name, and returns `line L, column C` for an error
/// message, or an empty string. A search is needed since types may be used before their definition,
/// so a wrong name is detected only after parsing.
fn locate_name(text: &str, simple_name: &str) -> String {
    let ends = [format!("\"{simple_name}\""), format!(".{simple_name}\"")];
    let Some(before) = ends.iter().find_map(|end| Some(&text[..text.find(end)?])) else {
        return String::new();
    };
    let column = before
        .rsplit('\n')
        .next()
        .unwrap_or_default()
        .chars()
        .count();
    format!(
        "line {}, column {}",
        before.matches('\n').count() + 1,
        column + 1
    )
}

/// The state of parsing an Avro schema: the types found so far, and the ids of the named ones.
struct Parser {
    /// The types by id. An entry is `None` for a name that is used and not yet defined.
    nodes: Vec<Option<Node>>,
    names: IndexMap<String, NodeId>,
    origin: Origin,
}

impl Parser {
    /// Parses the text of a schema and returns its root type.
    fn parse_text(&mut self, text: &str) -> ParseResult<NodeId> {
        self.schema(
            &reprint_numbers(Json::parse_with_comments(text), |number| {
                number.to_f64().into()
            })?,
            None,
        )
    }

    /// Parses the JSON of an Avro type, and returns the id of its node. Names are resolved in the
    /// enclosing `namespace`.
    fn schema(&mut self, json: &Json, namespace: Option<&str>) -> ParseResult<NodeId> {
        let object = match json {
            Json::String(name) => return self.resolve_name(name, namespace),
            Json::Array(branches) => return self.union(branches, namespace),
            Json::Object(object) => object,
            _ => {
                return Err(error(format!(
                    "a type is a name, an object or an array, and not {json}"
                )));
            }
        };
        let kind = match required_string(json, "type")? {
            "array" => Kind::Array(self.nested_type(json, "items", namespace)?),
            "map" => Kind::Map(self.nested_type(json, "values", namespace)?),
            "record" | "error" => self.record(json, namespace)?,
            "enum" => self.enumeration(json, namespace)?,
            "fixed" => self.fixed(json, namespace)?,
            name => match Kind::primitive(name) {
                Some(kind) => kind,
                None => return self.resolve_name(name, namespace),
            },
        };

        let mut properties = custom_attributes(object, &TYPE_ATTRIBUTES);
        if matches!(kind, Kind::Enum { .. }) {
            properties.shift_remove("default");
        }
        self.add(kind, properties)
    }

    /// Parses the type under the attribute `key`.
    fn nested_type(
        &mut self,
        json: &Json,
        key: &str,
        namespace: Option<&str>,
    ) -> ParseResult<NodeId> {
        let inner = json
            .get(key)
            .ok_or_else(|| error(format!("\"{key}\" is missing")))?;
        self.schema(inner, namespace)
            .map_err(|error| error.within(key))
    }

    /// Resolves a type name, reserving an id if the type is not yet defined.
    fn resolve_name(&mut self, name: &str, namespace: Option<&str>) -> ParseResult<NodeId> {
        if let Some(kind) = Kind::primitive(name) {
            return self.add(kind, Object::new());
        }

        let full = full_name(name, namespace)?;
        let defined = |name: &str| {
            self.names
                .get(name)
                .copied()
                .filter(|id| self.nodes[id.index()].is_some())
        };
        Ok(defined(&full)
            .or_else(|| defined(name))
            .unwrap_or_else(|| self.id_of(full)))
    }

    /// Returns the id of the type with this full name, reserving one if the name is new.
    fn id_of(&mut self, full_name: String) -> NodeId {
        *self.names.entry(full_name).or_insert_with(|| {
            self.nodes.push(None);
            NodeId(self.nodes.len() as u32 - 1)
        })
    }

    /// Stores a type and returns its id. Fails if a different type already has its name.
    fn add(&mut self, kind: Kind, properties: Object) -> ParseResult<NodeId> {
        let node = Node {
            logical: Logical::of(&kind, &properties),
            kind,
            properties,
        };
        let Some(name) = node.name() else {
            self.nodes.push(Some(node));
            return Ok(NodeId(self.nodes.len() as u32 - 1));
        };

        let id = self.id_of(name.full.clone());
        match &self.nodes[id.index()] {
            None => self.nodes[id.index()] = Some(node),
            Some(earlier) if self.is_same(earlier, &node) => {}
            Some(_) => {
                return Err(error(format!(
                    "Can't redefine: {}. Use it by its name the second time",
                    name.full
                )));
            }
        }
        Ok(id)
    }

    /// Compares two types like Java's `equals`, which ignores docs and aliases.
    fn is_same(&self, a: &Node, b: &Node) -> bool {
        let same = |a: &NodeId, b: &NodeId| match (&self.nodes[a.index()], &self.nodes[b.index()]) {
            (Some(a), Some(b)) if a.name().is_none() => self.is_same(a, b),
            _ => a == b,
        };
        let same_field = |(a, b): (&Field, &Field)| {
            (&a.name, &a.default, a.order, &a.properties)
                == (&b.name, &b.default, b.order, &b.properties)
                && same(&a.schema, &b.schema)
        };
        a.properties == b.properties
            && match (&a.kind, &b.kind) {
                (Kind::Array(a), Kind::Array(b)) | (Kind::Map(a), Kind::Map(b)) => same(a, b),
                (Kind::Union(a), Kind::Union(b)) => {
                    a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
                }
                (Kind::Record { fields: a, .. }, Kind::Record { fields: b, .. }) => {
                    a.len() == b.len() && a.iter().zip(b).all(same_field)
                }
                (Kind::Enum { symbols: a, .. }, Kind::Enum { symbols: b, .. }) => a == b,
                (Kind::Fixed { size: a, .. }, Kind::Fixed { size: b, .. }) => a == b,
                (a, b) => a.name() == b.name(),
            }
    }

    /// Parses an Avro union. Fails if a branch is a duplicate or is itself a union.
    fn union(&mut self, branches: &[Json], namespace: Option<&str>) -> ParseResult<NodeId> {
        let mut ids = IndexSet::new();
        let mut kinds = HashSet::new();
        for (index, branch) in branches.iter().enumerate() {
            let id = self
                .schema(branch, namespace)
                .map_err(|error| error.within(index))?;
            let unnamed = self.nodes[id.index()]
                .as_ref()
                .filter(|node| node.name().is_none());
            let kind = unnamed.map(|node| node.kind.name());
            if kind == Some("union") {
                return Err(
                    error("Nested union: put its branches into the outer one").within(index)
                );
            }

            if !ids.insert(id) || kind.is_some_and(|kind| !kinds.insert(kind)) {
                let name = kind.or_else(|| Some(self.names.iter().find(|named| *named.1 == id)?.0));
                return Err(
                    error(format!("Duplicate in union: {}", name.unwrap_or_default()))
                        .within(index),
                );
            }
        }
        self.add(Kind::Union(ids.into_iter().collect()), Object::new())
    }

    /// Parses an Avro `record` or `error` type, and rejects duplicate field names.
    fn record(&mut self, json: &Json, namespace: Option<&str>) -> ParseResult<Kind> {
        let name = self.name(json, namespace)?;
        let mut fields = Vec::new();
        let mut names = HashSet::new();
        for (index, json) in required_array(json, "fields")?.iter().enumerate() {
            let within = |error: SchemaError| error.within(format_args!("fields/{index}"));
            let field = self.field(json, name.namespace()).map_err(within)?;
            if !names.insert(json["name"].as_str()) {
                return Err(within(error(format!(
                    "Duplicate field {} in record {}",
                    field.name, name.full
                ))));
            }
            fields.push(field);
        }

        Ok(Kind::Record {
            name,
            fields,
            is_error: json["type"].as_str() == Some("error"),
        })
    }

    /// Parses the JSON definition of one field of an Avro record.
    fn field(&mut self, json: &Json, namespace: Option<&str>) -> ParseResult<Field> {
        let name = self
            .validate_name(required_string(json, "name")?)?
            .to_owned();
        let schema = self.nested_type(json, "type", namespace)?;
        let order = json.get("order").map_or(Some(Order::Ascending), |order| {
            let all = [Order::Ascending, Order::Descending, Order::Ignore];
            all.into_iter().find(|known| {
                order
                    .as_str()
                    .is_some_and(|text| text.eq_ignore_ascii_case(known.name()))
            })
        });
        let order =
            order.ok_or_else(|| error("\"order\" must be ascending, descending or ignore"))?;
        let is_real = matches!(
            self.nodes[schema.index()],
            Some(Node {
                kind: Kind::Float | Kind::Double,
                ..
            })
        );

        let default = json.get("default").map(|default| {
            let quoted_number = if is_real {
                default.as_str().and_then(java::parse_double)
            } else {
                None
            };
            quoted_number.map_or_else(|| default.clone(), Json::from)
        });
        let aliases = aliases(json)?.into_iter().map(str::to_owned).collect();
        let properties = json
            .as_object()
            .map(|object| custom_attributes(object, &FIELD_ATTRIBUTES))
            .unwrap_or_default();
        Ok(Field {
            name,
            schema,
            default,
            doc: doc(json),
            aliases,
            order,
            properties,
        })
    }

    /// Parses an Avro enum. Its symbols must be unique, and its default must be one of them.
    fn enumeration(&self, json: &Json, namespace: Option<&str>) -> ParseResult<Kind> {
        let name = self.name(json, namespace)?;
        let mut symbols = IndexSet::new();
        for (index, symbol) in required_array(json, "symbols")?.iter().enumerate() {
            let within = |error: SchemaError| error.within(format_args!("symbols/{index}"));
            let symbol = symbol
                .as_str()
                .ok_or_else(|| within(error("a symbol must be a string")))?;
            if !symbols.insert(self.validate_name(symbol).map_err(within)?) {
                return Err(within(error(format!("Duplicate enum symbol: {symbol}"))));
            }
        }

        let default = json["default"].as_str();
        if let Some(default) = default.filter(|default| !symbols.contains(default)) {
            return Err(error(format!(
                "the default {default} is none of the symbols of {}",
                name.full
            )));
        }

        let symbols = symbols.into_iter().map(str::to_owned).collect();
        Ok(Kind::Enum {
            name,
            symbols,
            default: default.map(str::to_owned),
        })
    }

    /// Parses the name and size of an Avro `fixed` type.
    fn fixed(&self, json: &Json, namespace: Option<&str>) -> ParseResult<Kind> {
        let size = json["size"]
            .as_i64()
            .filter(|size| (0..=MAX_FIXED_SIZE).contains(size));
        let size = size.ok_or_else(|| error("\"size\" must be a number of bytes"))? as usize;
        Ok(Kind::Fixed {
            name: self.name(json, namespace)?,
            size,
        })
    }

    /// Parses the full name, doc and aliases of a record, enum or fixed type. `namespace` is that
    /// of the enclosing type.
    fn name(&self, json: &Json, namespace: Option<&str>) -> ParseResult<Name> {
        let full = full_name(
            required_string(json, "name")?,
            json["namespace"].as_str().or(namespace),
        )?;
        full.split('.')
            .try_for_each(|part| self.validate_name(part).map(drop))?;
        if Kind::primitive(&full).is_some() {
            return Err(error(format!(
                "a type may not be named after the primitive {full}"
            )));
        }

        let mut full_aliases = IndexSet::new();
        for alias in aliases(json)? {
            self.validate_name(split_full_name(alias).1)
                .map_err(|error| error.within("aliases"))?;
            full_aliases.insert(full_name(alias, split_full_name(&full).0)?);
        }

        Ok(Name {
            full,
            doc: doc(json),
            aliases: full_aliases.into_iter().collect(),
        })
    }

    /// Checks that an Avro name has only letters, ASCII digits and `_`, and does not begin with a
    /// digit. As in Java, letters of any script are allowed. Names in already stored schemas are
    /// not checked.
    fn validate_name<'a>(&self, name: &'a str) -> ParseResult<&'a str> {
        let is_letter = |c: char| c == '_' || (c.is_alphabetic() && c.len_utf16() == 1);
        let is_legal = |c: char| is_letter(c) || c.is_ascii_digit();
        let fault = match name.chars().next() {
            _ if self.origin == Origin::Stored => return Ok(name),
            None => "Empty name",
            Some(first) if !is_letter(first) => "Illegal initial character: ",
            _ if !name.chars().all(is_legal) => "Illegal character in: ",
            _ => return Ok(name),
        };
        Err(error(format!(
            "{fault}{name}. A name has letters, digits and _, and begins with no digit"
        )))
    }
}

/// Builds the error for an invalid Avro schema, with no location in the schema.
fn error(message: impl Into<String>) -> SchemaError {
    SchemaError::new("", message)
}

/// Returns an Avro type's full name, qualified by `namespace` unless `name` has its own. Fails if
/// it is longer than `MAX_NAME_BYTES`.
fn full_name(name: &str, namespace: Option<&str>) -> ParseResult<String> {
    let (own, simple) = split_full_name(name);
    let namespace = own.or(namespace).filter(|namespace| !namespace.is_empty());
    let full = namespace.map_or_else(
        || simple.to_owned(),
        |namespace| format!("{namespace}.{simple}"),
    );
    if full.len() > MAX_NAME_BYTES {
        return Err(error(format!(
            "the name {full} is longer than {MAX_NAME_BYTES} bytes"
        )));
    }
    Ok(full)
}

/// Returns the required string attribute `key`.
fn required_string<'a>(json: &'a Json, key: &str) -> ParseResult<&'a str> {
    json[key]
        .as_str()
        .ok_or_else(|| error(format!("\"{key}\" is missing, or is no string")))
}

/// Returns the required array attribute `key`.
fn required_array<'a>(json: &'a Json, key: &str) -> ParseResult<&'a [Json]> {
    json[key]
        .as_array()
        .ok_or_else(|| error(format!("\"{key}\" is missing, or is no array")))
}

/// Returns the `doc` attribute of an Avro type or field, if it is a string.
fn doc(json: &Json) -> Option<String> {
    json["doc"].as_str().map(str::to_owned)
}

/// Parses the optional `aliases` attribute of an Avro type or field. Fails unless it is an array of
/// strings.
fn aliases(json: &Json) -> ParseResult<IndexSet<&str>> {
    let Some(aliases) = json.get("aliases") else {
        return Ok(IndexSet::new());
    };
    let names = aliases
        .as_array()
        .and_then(|aliases| aliases.iter().map(Json::as_str).collect());
    names.ok_or_else(|| error("\"aliases\" must be an array of strings"))
}

/// Copies the attributes whose names are not in `defined`.
fn custom_attributes(object: &Object, defined: &[&str]) -> Object {
    let others = object
        .iter()
        .filter(|(key, _)| !defined.contains(&key.as_str()));
    others
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}
