//! The documents of a schema, and the place that each `$ref` in them leads to.

use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

use url::Url;

use crate::json::Json;
use crate::parsed::{MAX_NAME_BYTES, SchemaError};

/// The address of a schema without `$id`. It has a path, so that relative addresses resolve.
const ROOT_ADDRESS: &str = "schema:///top/";

pub(super) const REFERENCE_KEYWORDS: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The keywords whose values are objects keyed by the author's names, and not by keywords.
const BY_NAME: [&str; 6] = [
    "properties",
    "patternProperties",
    "definitions",
    "$defs",
    "dependencies",
    "dependentSchemas",
];
/// The keywords whose values are data, and not schemas.
const DATA: [&str; 4] = ["const", "enum", "default", "examples"];

/// A version of the JSON Schema specification, from draft 4 to 2020-12.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    V2019,
    V2020,
}

/// The JSON of a schema and of the schemas that it references, with the resolved target of each
/// `$ref`.
pub(super) struct Documents {
    /// The schema's own document, followed by those of its references.
    pub(super) all: Vec<Document>,
    /// The target of each `$ref`, by the memory address of the object that has it.
    targets: HashMap<usize, Target>,
}

/// The JSON of one schema, either the main one or a referenced one, with its name and JSON Schema
/// draft.
pub(super) struct Document {
    pub(super) name: String,
    pub(super) tree: Arc<Json>,
    pub(super) draft: Draft,
}

/// The result of resolving a `$ref`.
enum Target {
    Place(Location),
    /// One of the drafts' own schemas.
    MetaSchema,
    Missing,
}

/// The location of a JSON value: its document's index, and the index of the field or element at
/// each level.
#[derive(Clone)]
pub(super) struct Location {
    pub(super) document: usize,
    path: Vec<u32>,
}

/// The error for a `$ref` whose target is unknown.
pub(super) struct UnresolvedReference;

impl Documents {
    /// Collects the JSON Schema `root` and the named schemas that it references, and indexes the
    /// targets of their `$ref`s. If `root` names no specification version, it is read as draft 7.
    /// The other schemas default to the root's version.
    pub(super) fn new<'a>(
        root: Arc<Json>,
        references: impl Iterator<Item = (&'a str, &'a Arc<Json>)>,
    ) -> Result<Self, SchemaError> {
        let draft = Draft::of(&root).unwrap_or(Draft::V7);
        let mut all = vec![Document {
            name: String::new(),
            tree: root,
            draft,
        }];
        all.extend(references.map(|(name, tree)| Document {
            name: name.to_owned(),
            tree: tree.clone(),
            draft: Draft::of(tree).unwrap_or(draft),
        }));
        let targets = Index::new(&all)?.targets();
        Ok(Self { all, targets })
    }

    /// Returns the JSON of the main schema document, as opposed to the documents that it
    /// references.
    pub(super) fn root(&self) -> &Arc<Json> {
        &self.all[0].tree
    }

    /// Returns the schema that the `$ref` in `node` points to. Returns `None` if there is no
    /// `$ref`, or if it names one of JSON Schema's own meta-schemas.
    pub(super) fn target(
        &self,
        node: &Json,
    ) -> Option<Result<(&Location, &Json), UnresolvedReference>> {
        match self.targets.get(&address(node))? {
            Target::Place(place) => Some(Ok((place, place.walk(&self.all).last()?.1))),
            Target::MetaSchema => None,
            Target::Missing => Some(Err(UnresolvedReference)),
        }
    }
}

impl Location {
    /// Iterates over the JSON values from the document's root down to this location, each with its
    /// key if it is an object's member.
    fn walk<'a>(
        &self,
        documents: &'a [Document],
    ) -> impl Iterator<Item = (Option<&'a str>, &'a Json)> {
        let mut path = self.path.iter();
        std::iter::successors(
            Some((None, &*documents[self.document].tree)),
            move |(_, json)| {
                let index = *path.next()? as usize;
                match json {
                    Json::Object(fields) => fields
                        .get_index(index)
                        .map(|(key, value)| (Some(key.as_str()), value)),
                    _ => Some((None, json.as_array()?.get(index)?)),
                }
            },
        )
    }

    /// Returns the place as a JSON pointer from the document's root.
    pub(super) fn pointer(&self, documents: &Documents) -> String {
        let steps = self.walk(&documents.all).skip(1).zip(&self.path);
        let escaped = |key: &str| key.replace('~', "~0").replace('/', "~1");
        steps
            .map(|((key, _), index)| format!("/{}", key.map_or_else(|| index.to_string(), escaped)))
            .collect()
    }
}

impl Draft {
    /// Returns the draft that `$schema` names, or `None` if it is missing or unknown.
    fn of(tree: &Json) -> Option<Self> {
        Self::from_url(tree["$schema"].as_str()?)
    }

    /// Returns the draft whose meta-schema has this URL.
    fn from_url(address: &str) -> Option<Self> {
        Some(
            match address
                .split_once("://json-schema.org/")?
                .1
                .trim_end_matches('#')
            {
                "draft-04/schema" | "schema" => Self::V4,
                "draft-06/schema" => Self::V6,
                "draft-07/schema" => Self::V7,
                "draft/2019-09/schema" => Self::V2019,
                "draft/2020-12/schema" => Self::V2020,
                _ => return None,
            },
        )
    }

    /// Returns the keyword for a schema's identifier: `id` in draft 4, and `$id` in later drafts.
    pub(super) fn id_keyword(self) -> &'static str {
        if self == Self::V4 { "id" } else { "$id" }
    }
}

/// Returns the memory address of a JSON node, which serves as its identity.
pub(super) fn address(json: &Json) -> usize {
    std::ptr::from_ref(json).addr()
}

/// The kind of content at a position in a JSON Schema: a schema, an object of named schemas, or
/// plain data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ContentKind {
    Schema,
    ByName,
    Data,
}

impl ContentKind {
    /// Classifies the value under `key` in this part of a JSON Schema document. It is a subschema,
    /// a map of named subschemas as under `properties`, or plain data.
    pub(super) fn below(self, key: &str) -> Self {
        match self {
            Self::Schema if BY_NAME.contains(&key) => Self::ByName,
            Self::Schema if DATA.contains(&key) => Self::Data,
            Self::Data => Self::Data,
            _ => Self::Schema,
        }
    }
}

/// An index of the `$id`s, anchors and `$ref`s in a set of JSON Schema documents, used to resolve
/// the references.
struct Index<'a> {
    documents: &'a [Document],
    /// The place of each document, `$id` and anchor, by its URL.
    places: HashMap<Url, Location>,
    /// Each object with a `$ref`, the text of that, and the address that it is relative to.
    references: Vec<(&'a Json, &'a str, Rc<Base>)>,
}

/// The nearest enclosing schema that has a URL, against which a `$ref` is resolved.
struct Base {
    address: Url,
    place: Location,
}

impl<'a> Index<'a> {
    /// Indexes the subschemas of JSON Schema documents by URL, so that `$ref` can be resolved. The
    /// first document is the root.
    fn new(documents: &'a [Document]) -> Result<Self, SchemaError> {
        let mut index = Self {
            documents,
            places: HashMap::new(),
            references: Vec::new(),
        };
        let root =
            Url::parse(ROOT_ADDRESS).map_err(|error| SchemaError::new("", error.to_string()))?;
        let root_id = documents[0].tree[documents[0].draft.id_keyword()].as_str();
        let root_id = root_id
            .and_then(|id| root.join(id).ok())
            .unwrap_or_else(|| root.clone());

        for (number, document) in documents.iter().enumerate() {
            let address = root_id
                .join(&document.name)
                .or_else(|_| root.join(&document.name))
                .unwrap_or_else(|_| root.clone());
            let mut place = Location {
                document: number,
                path: Vec::new(),
            };
            index
                .places
                .entry(address.clone())
                .or_insert_with(|| place.clone());

            let base = Rc::new(Base {
                address,
                place: place.clone(),
            });
            index.visit(&document.tree, ContentKind::Schema, &mut place, base)?;
        }
        Ok(index)
    }

    /// Indexes the `$id`, anchors and `$ref` of every schema within `json`. `holds` tells whether
    /// `json` is itself a schema. `place` is its position in the document, and `base` resolves
    /// relative URIs.
    fn visit(
        &mut self,
        json: &'a Json,
        holds: ContentKind,
        place: &mut Location,
        mut base: Rc<Base>,
    ) -> Result<(), SchemaError> {
        if holds == ContentKind::Schema && json.as_object().is_some() {
            base = self.index_identifiers(json, place, base)?;
            let reference = REFERENCE_KEYWORDS
                .iter()
                .find_map(|keyword| json[keyword].as_str());
            self.references
                .extend(reference.map(|reference| (json, reference, base.clone())));
        }

        let fields = json
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, value)| (holds.below(key), value));
        let elements = json
            .as_array()
            .into_iter()
            .flatten()
            .map(|value| (holds, value));

        for (index, (holds, value)) in (0..)
            .zip(fields.chain(elements))
            .filter(|(_, (holds, _))| *holds != ContentKind::Data)
        {
            place.path.push(index);
            self.visit(value, holds, place, base.clone())?;
            place.path.pop();
        }
        Ok(())
    }

    /// Indexes a subschema's location under its `$id` and anchors. Returns the base against which
    /// the references inside it are resolved.
    fn index_identifiers(
        &mut self,
        json: &Json,
        place: &Location,
        mut base: Rc<Base>,
    ) -> Result<Rc<Base>, SchemaError> {
        let id = json[self.documents[place.document].draft.id_keyword()]
            .as_str()
            .map(str::to_owned);
        let anchors = ["$anchor", "$dynamicAnchor"]
            .map(|keyword| json[keyword].as_str().map(|name| format!("#{name}")));
        for name in [id].into_iter().chain(anchors).flatten() {
            let Ok(mut address) = base.address.join(name.trim_end_matches('#')) else {
                continue;
            };
            if address.as_str().len() > MAX_NAME_BYTES {
                return Err(SchemaError::new(
                    name,
                    format!("the address is longer than {MAX_NAME_BYTES} bytes"),
                ));
            }

            self.places
                .entry(address.clone())
                .or_insert_with(|| place.clone());
            address.set_fragment(None);
            if address != base.address {
                base = Rc::new(Base {
                    address,
                    place: place.clone(),
                });
            }
        }
        Ok(base)
    }

    /// Resolves every `$ref` in the JSON Schema. The map's key is the memory address of the JSON
    /// object that contains the `$ref`.
    fn targets(self) -> HashMap<usize, Target> {
        let target = |(node, reference, base): &(&Json, &str, Rc<Base>)| {
            let is_meta =
                Draft::from_url(reference.split('#').next().unwrap_or_default()).is_some();
            let otherwise = if is_meta {
                Target::MetaSchema
            } else {
                Target::Missing
            };
            (
                address(node),
                self.find(reference, base).map_or(otherwise, Target::Place),
            )
        };
        self.references.iter().map(target).collect()
    }

    /// Resolves a `$ref` relative to `base`, or returns `None` if its target does not exist.
    fn find(&self, reference: &str, base: &Base) -> Option<Location> {
        let (document, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return self
                .places
                .get(&base.address.join(reference).ok()?)
                .cloned();
        }

        if document.is_empty() {
            // Generators put an `$id` on every property, and still mean the document's root.
            let root = Location {
                document: base.place.document,
                path: Vec::new(),
            };
            return self
                .follow(base.place.clone(), fragment)
                .or_else(|| self.follow(root, fragment));
        }

        let by_address = base
            .address
            .join(document)
            .ok()
            .and_then(|address| self.places.get(&address).cloned());
        let by_name = || {
            let document = self
                .documents
                .iter()
                .position(|known| known.name == document)?;
            Some(Location {
                document,
                path: Vec::new(),
            })
        };
        self.follow(by_address.or_else(by_name)?, fragment)
    }

    /// Follows a JSON pointer from `place`, or returns `None` if it leads nowhere.
    fn follow(&self, mut place: Location, pointer: &str) -> Option<Location> {
        let mut json = place.walk(self.documents).last()?.1;
        for step in pointer.split('/').skip(1) {
            let step = percent_encoding::percent_decode_str(step)
                .decode_utf8()
                .ok()?
                .replace("~1", "/")
                .replace("~0", "~");
            let index;
            (index, json) = match json {
                Json::Object(fields) => {
                    // Confluent accepts `$defs` in place of `definitions`.
                    let (index, _, value) = match fields.get_full(&step) {
                        None if step == "$defs" => fields.get_full("definitions")?,
                        found => found?,
                    };
                    (index, value)
                }
                _ => {
                    let index: usize = step.parse().ok()?;
                    (index, json.as_array()?.get(index)?)
                }
            };
            place.path.push(index as u32);
        }
        Some(place)
    }
}
