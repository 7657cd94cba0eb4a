//! Random Avro schemas, and changes of them. Names come from short lists, so that they meet.

use ottla_base::rng::Rng;
use ottla_formats::json::{Json, Object};

const PRIMITIVES: [&str; 8] = [
    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
];
const NAMESPACES: [&str; 5] = ["shop", "shop.orders", "", "가게", "bank"];
const FIELDS: [&str; 8] = [
    "id", "name", "price", "items", "next", "_at", "이름", "type",
];
const SYMBOLS: [&str; 5] = ["NEW", "PAID", "SENT", "LOST", "끝"];
const VALUES: [&str; 15] = [
    "null",
    "true",
    "0",
    "-7",
    "3000000000",
    "1.50",
    "1e3",
    "2.5E-7",
    r#""NEW""#,
    r#""NaN""#,
    r#""a\"\u0001😀é/""#,
    "[]",
    "[1, 2.0]",
    "{}",
    r#"{"z": 1, "id": null}"#,
];
const LOGICAL: [&str; 5] = ["decimal", "uuid", "date", "timestamp-millis", "unknown"];

pub struct Schemas {
    random: Rng,
    /// The full names of the types that the schema has begun so far.
    names: Vec<String>,
    /// A change uses none of them, since Java refuses some defaults of a type that comes later.
    is_changing: bool,
}

impl Schemas {
    pub fn new(seed: u64) -> Self {
        Self {
            random: Rng::from_seed(seed),
            names: Vec::new(),
            is_changing: false,
        }
    }

    /// A schema and a relative of it, in any order.
    pub fn pair(&mut self) -> [String; 2] {
        self.names.clear();
        self.is_changing = false;
        let first = if self.one_in(4) {
            self.schema("", 3)
        } else {
            self.record("", 3)
        };
        self.is_changing = true;

        let mut second = first.clone();
        while second == first {
            self.change(&mut second);
        }

        let mut pair = [first.to_string(), second.to_string()];
        pair.rotate_left(self.below(2));
        pair
    }

    fn schema(&mut self, namespace: &str, depth: usize) -> Json {
        match self.below(if depth == 0 { 6 } else { 14 }) {
            0..3 => self.pick(&PRIMITIVES).into(),
            3 if !self.names.is_empty() && !self.is_changing => {
                let index = self.below(self.names.len());
                Json::array([Json::from("null"), self.names[index].as_str().into()])
            }
            3 | 4 => {
                let kind = self.pick(&PRIMITIVES);
                self.decorated(Object::from([("type".to_owned(), kind.into())]))
            }
            5 | 6 => {
                let (mut object, _) = self.named("enum", namespace);
                object.insert("symbols".to_owned(), Json::array(self.some(&SYMBOLS)));
                if self.one_in(3) {
                    object.insert(
                        "default".to_owned(),
                        object["symbols"]
                            .as_array()
                            .unwrap()
                            .first()
                            .cloned()
                            .into(),
                    );
                }
                self.decorated(object)
            }
            7 => {
                let (mut object, _) = self.named("fixed", namespace);
                object.insert("size".to_owned(), self.pick(&[0, 4, 12, 16]).into());
                self.decorated(object)
            }
            8 | 9 => {
                let (kind, key) = self.pick(&[("array", "items"), ("map", "values")]);
                let inner = self.schema(namespace, depth - 1);
                self.decorated(Object::from([
                    (key.to_owned(), inner),
                    ("type".to_owned(), kind.into()),
                ]))
            }
            10 | 11 => {
                let mut branches: Vec<Json> = self
                    .some(&PRIMITIVES[..5])
                    .into_iter()
                    .map(Json::from)
                    .collect();
                branches.push(if self.one_in(2) {
                    self.record(namespace, depth - 1)
                } else {
                    "string".into()
                });
                Json::Array(branches)
            }
            _ => self.record(namespace, depth - 1),
        }
    }

    fn record(&mut self, namespace: &str, depth: usize) -> Json {
        let kind = if self.one_in(20) { "error" } else { "record" };
        let (mut object, namespace) = self.named(kind, namespace);
        let fields = self
            .some(&FIELDS)
            .into_iter()
            .take(4)
            .map(|name| self.field(name, &namespace, depth));
        object.insert("fields".to_owned(), Json::Array(fields.collect()));
        self.decorated(object)
    }

    fn field(&mut self, name: &str, namespace: &str, depth: usize) -> Json {
        let schema = self.schema(namespace, depth);
        let default = match schema.as_str().or(schema["type"].as_str()) {
            _ if self.one_in(40) => Some(self.pick(&VALUES)),
            _ if self.one_in(2) => None,
            Some("int" | "long") => Some("-7"),
            Some("float" | "double") => {
                Some(self.pick(&["1", "1.50", "1e21", r#""NaN""#, r#""2.5""#]))
            }
            Some("string" | "bytes" | "enum" | "fixed") => Some(r#""NEW""#),
            Some("array") => Some("[]"),
            Some("map") => Some("{}"),
            _ => schema
                .as_array()
                .is_some_and(|branches| branches.contains(&"null".into()))
                .then_some("null"),
        };

        let mut object = Object::from([
            ("type".to_owned(), schema),
            ("name".to_owned(), name.into()),
        ]);
        object.extend(default.map(|default| ("default".to_owned(), Json::parse(default).unwrap())));
        if self.one_in(8) {
            object.insert("aliases".to_owned(), Json::array([self.pick(&FIELDS)]));
        }

        if self.one_in(8) {
            object.insert(
                "order".to_owned(),
                self.pick(&["ascending", "DESCENDING", "ignore"]).into(),
            );
        }
        self.decorated(object)
    }

    /// The attributes of a named type, and the namespace inside it.
    fn named(&mut self, kind: &str, around: &str) -> (Object, String) {
        let simple = format!("T{}", self.names.len());
        let mut object = Object::from([
            ("name".to_owned(), simple.as_str().into()),
            ("type".to_owned(), kind.into()),
        ]);
        let namespace = if self.one_in(2) {
            around
        } else {
            self.pick(&NAMESPACES)
        };
        let full = if namespace.is_empty() {
            simple
        } else {
            format!("{namespace}.{simple}")
        };
        if !namespace.is_empty() && self.one_in(4) {
            object["name"] = full.as_str().into();
        } else if namespace != around || self.one_in(3) {
            object.insert("namespace".to_owned(), namespace.into());
        }

        if self.one_in(4) {
            object.insert(
                "aliases".to_owned(),
                Json::array(self.some(&["Other", "shop.Other", "bank.Other", "T1"])),
            );
        }
        self.names.push(full);
        (object, namespace.to_owned())
    }

    fn decorated(&mut self, mut object: Object) -> Json {
        for key in ["doc", "logicalType", "precision", "connect.name", "a"] {
            if self.one_in(7) {
                let value = match key {
                    "logicalType" => self.pick(&LOGICAL).into(),
                    "precision" => self.below(40).into(),
                    _ => Json::parse(self.pick(&VALUES)).unwrap(),
                };
                let index = self.below(object.len());
                object.shift_insert(index, key.to_owned(), value);
            }
        }
        Json::Object(object)
    }

    /// Changes one place, mostly to something that is a schema again.
    fn change(&mut self, json: &mut Json) {
        let goes_deeper = !self.one_in(4);
        match json {
            Json::Array(elements) if !elements.is_empty() => {
                let index = self.below(elements.len());
                if goes_deeper {
                    self.change(&mut elements[index]);
                } else {
                    drop(elements.remove(index));
                }
            }
            Json::Object(object) if !object.is_empty() && !self.one_in(12) => {
                let is_field = object.contains_key("name")
                    && object.get("type").is_some_and(|kind| {
                        !["record", "error", "enum", "fixed"]
                            .contains(&kind.as_str().unwrap_or_default())
                    });
                let inner = ["fields", "items", "values", "symbols"]
                    .into_iter()
                    .find(|key| object.contains_key(*key));

                match inner
                    .or(is_field.then_some("type"))
                    .and_then(|key| object.get_mut(key))
                {
                    Some(inner) if goes_deeper => self.change(inner),
                    _ => match self.below(5) {
                        0 => {
                            object.shift_remove_index(self.below(object.len()));
                        }
                        1 => {
                            object.shift_remove("default");
                        }
                        2 => {
                            object.insert("size".to_owned(), 8.into());
                        }
                        _ => {
                            object.insert(
                                "name".to_owned(),
                                self.pick(&["Other", "Other", "id", "T1", "9", "a-b"])
                                    .into(),
                            );
                        }
                    },
                }
            }
            _ if self.one_in(3) => *json = Json::array([Json::from("null"), json.clone()]),
            _ => *json = self.schema("", 1),
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.random.chance(1, count)
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn some<T: Copy>(&mut self, all: &[T]) -> Vec<T> {
        all.iter().copied().filter(|_| self.one_in(2)).collect()
    }
}
