//! The texts of a schema: Java's `toString`, and Confluent's normal form.

use super::{AvroSchema, Field, Kind, Name, Node, NodeId, Order, split_full_name};
use crate::json::{self, Json, Object, Writer};

impl AvroSchema {
    /// Returns the schema's canonical JSON text. Returns `None` if it would be nested more deeply
    /// than the JSON reader allows.
    pub(super) fn canonical(&self) -> Option<String> {
        self.print(&self.referenced, false)
    }

    /// Prints the schema as self-contained JSON, with the types from referenced schemas inlined.
    /// Returns `None` if it is nested too deeply.
    pub(in crate::parsed) fn print_resolved(&self) -> Option<String> {
        self.print(&[], false)
    }

    /// Returns the text in Confluent's normal form, or `None` if it is nested too deeply.
    pub(in crate::parsed) fn normalized(&self) -> Option<String> {
        self.print(&self.referenced, true)
    }

    /// Describes a type in a few words, for a message: `[null, array of com.shop.Item]`.
    pub(super) fn describe(&self, id: NodeId) -> String {
        const BRANCHES: usize = 8;
        match &self[id].kind {
            Kind::Array(inner) | Kind::Map(inner) => {
                format!("{} of {}", self[id].kind.name(), self[*inner].branch_name())
            }
            Kind::Union(branches) => {
                let names: Vec<_> = branches
                    .iter()
                    .take(BRANCHES)
                    .map(|branch| self.describe(*branch))
                    .collect();
                format!(
                    "[{}{}]",
                    names.join(", "),
                    if branches.len() > BRANCHES {
                        ", …"
                    } else {
                        ""
                    }
                )
            }
            _ => self[id].branch_name().to_owned(),
        }
    }

    /// Prints the schema, with the types in `known` by name only. Returns `None` if it is nested
    /// too deeply.
    fn print(&self, known: &[NodeId], normalize: bool) -> Option<String> {
        let mut printer = Printer {
            schema: self,
            out: Writer::text(),
            defined: vec![false; self.len()],
            normalize,
        };
        for id in known {
            printer.defined[id.index()] = true;
        }
        printer.node(self.root, None, json::MAX_DEPTH)?;
        Some(printer.out.finish())
    }
}

/// A writer of an Avro schema as JSON. It defines each named type where it is first used.
struct Printer<'a> {
    schema: &'a AvroSchema,
    out: Writer,
    /// Whether each type is defined already. A named type is written out where it is first used.
    defined: Vec<bool>,
    normalize: bool,
}

impl Printer<'_> {
    /// Writes a type. Returns `None` if it needs more than `levels` levels of nesting.
    fn node(&mut self, id: NodeId, namespace: Option<&str>, levels: usize) -> Option<()> {
        let node = &self.schema[id];
        match (&node.kind, node.name()) {
            (_, Some(name)) if self.defined[id.index()] => {
                let enclosing = if self.normalize { None } else { namespace };
                self.out.string(relative_name(&name.full, enclosing));
            }
            (_, Some(name)) => {
                self.defined[id.index()] = true;
                self.named_type(node, name, namespace, levels.checked_sub(3)?)?;
            }
            (Kind::Union(branches), _) => {
                self.out.begin_array();
                branches
                    .iter()
                    .try_for_each(|branch| self.node(*branch, namespace, levels.checked_sub(1)?))?;
                self.out.end_array();
            }
            (Kind::Array(inner) | Kind::Map(inner), _) => {
                self.out.begin_object();
                self.string_attribute("type", Some(node.kind.name()));
                self.out.key(if matches!(node.kind, Kind::Array(_)) {
                    "items"
                } else {
                    "values"
                });
                self.node(*inner, namespace, levels.checked_sub(1)?)?;
                self.properties(&node.properties);
                self.out.end_object();
            }
            (kind, _) if node.properties.is_empty() => self.out.string(kind.name()),
            (kind, _) => {
                self.out.begin_object();
                self.string_attribute("type", Some(kind.name()));
                self.properties(&node.properties);
                self.out.end_object();
            }
        }
        Some(())
    }

    /// Writes the definition of a record, enum or fixed type. Returns `None` if it is nested too
    /// deeply.
    fn named_type(
        &mut self,
        node: &Node,
        name: &Name,
        namespace: Option<&str>,
        levels: usize,
    ) -> Option<()> {
        self.out.begin_object();
        if self.normalize {
            self.string_attribute("name", Some(&name.full));
            self.string_attribute("type", Some(node.kind.name()));
            // Without this, a type of the null namespace would be read into the one around it.
            let leaves_namespace = namespace.is_some() && name.namespace().is_none();
            self.string_attribute("namespace", leaves_namespace.then_some(""));
        } else {
            let is_error = matches!(node.kind, Kind::Record { is_error: true, .. });
            self.string_attribute(
                "type",
                Some(if is_error { "error" } else { node.kind.name() }),
            );
            self.string_attribute("name", Some(name.simple()));
            self.string_attribute(
                "namespace",
                (name.namespace() != namespace).then(|| name.namespace().unwrap_or_default()),
            );
            self.string_attribute("doc", name.doc.as_deref());
        }

        let mut default = None;
        match &node.kind {
            Kind::Record { fields, .. } => {
                self.out.key("fields");
                self.out.begin_array();
                fields
                    .iter()
                    .try_for_each(|field| self.field(field, name.namespace(), levels))?;
                self.out.end_array();
            }
            Kind::Enum {
                symbols,
                default: symbol,
                ..
            } => {
                self.out.key("symbols");
                self.out.json(&Json::array(symbols));
                default = symbol.as_deref();
            }
            Kind::Fixed { size, .. } => {
                self.out.key("size");
                self.out.integer(*size as i64);
            }
            _ => {}
        }

        let own = name.namespace();
        let enclosing = if self.normalize { None } else { own };
        let alias = |alias: &String| match split_full_name(alias).0 {
            None if own.is_some() => format!(".{alias}"),
            _ => relative_name(alias, enclosing).to_owned(),
        };
        let aliases = name.aliases.iter().map(alias).collect();

        if self.normalize {
            self.string_attribute("doc", name.doc.as_deref().filter(|doc| !doc.is_empty()));
            self.aliases(aliases);
            self.string_attribute("default", default);
            self.properties(&node.properties);
        } else {
            self.string_attribute("default", default);
            self.properties(&node.properties);
            self.aliases(aliases);
        }
        self.out.end_object();
        Some(())
    }

    /// Writes the JSON definition of one field of an Avro record. Returns `None` if its type is
    /// nested deeper than `levels` allows.
    fn field(&mut self, field: &Field, namespace: Option<&str>, levels: usize) -> Option<()> {
        self.out.begin_object();
        self.string_attribute("name", Some(&field.name));
        self.out.key("type");
        self.node(field.schema, namespace, levels)?;
        self.string_attribute("doc", field.doc.as_deref());
        if let Some(default) = &field.default {
            self.attribute("default", default);
        }

        self.string_attribute(
            "order",
            (field.order != Order::Ascending).then(|| field.order.name()),
        );
        self.aliases(field.aliases.clone());
        self.properties(&field.properties);
        self.out.end_object();
        Some(())
    }

    /// Writes a string attribute, unless `text` is `None`.
    fn string_attribute(&mut self, key: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.out.key(key);
            self.out.string(text);
        }
    }

    /// Writes the `aliases` attribute unless the list is empty, sorting it when normalising.
    fn aliases(&mut self, mut aliases: Vec<String>) {
        if self.normalize {
            aliases.sort();
        }
        if !aliases.is_empty() {
            self.attribute("aliases", &Json::array(aliases));
        }
    }

    /// Writes the custom attributes of a type or field, sorting them when normalising.
    fn properties(&mut self, properties: &Object) {
        let mut all: Vec<_> = properties.iter().collect();
        if self.normalize {
            let first = ["logicalType", "precision", "scale"];
            all.sort_by_key(|(key, _)| {
                (
                    first
                        .iter()
                        .position(|name| name == key)
                        .unwrap_or(first.len()),
                    *key,
                )
            });
        }
        for (key, value) in all {
            self.attribute(key, value);
        }
    }

    /// Writes an attribute, sorting the keys inside its value when normalising.
    fn attribute(&mut self, key: &str, value: &Json) {
        self.out.key(key);
        if self.normalize {
            let mut sorted = value.clone();
            sorted.sort_keys();
            self.out.json(&sorted);
        } else {
            self.out.json(value);
        }
    }
}

/// Shortens a full name to its simple name if it is in `namespace`, unless that would be an Avro
/// type keyword.
fn relative_name<'a>(full_name: &'a str, namespace: Option<&str>) -> &'a str {
    let (own, simple) = split_full_name(full_name);
    let is_keyword = Kind::primitive(simple).is_some()
        || ["record", "enum", "array", "map", "union", "fixed"].contains(&simple);
    if own == namespace && !is_keyword {
        simple
    } else {
        full_name
    }
}
