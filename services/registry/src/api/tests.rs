//! Conversations with a registry whose topic is a list.

use std::collections::BTreeMap;

use ottla_state_topic::State as _;
use serde_json::{Value, json};

use super::*;
use crate::fuzz::stored;

#[derive(Default)]
struct Registry {
    store: Store,
    topic: Vec<Record>,
    scene: Scene,
}

impl Registry {
    /// A record is `KEY VALUE`, and a tombstone has no value.
    fn of_topic(lines: &[&str]) -> Self {
        let mut registry = Self::default();
        for line in lines {
            registry.append(match line.split_once("} ") {
                Some((key, value)) => Record::new(format!("{key}}}"), value.to_owned()),
                None => Record::tombstone((*line).to_owned()),
            });
        }
        registry
    }

    fn append(&mut self, record: Record) {
        self.store
            .apply(stored(self.topic.len().try_into().unwrap(), record.clone()));
        self.topic.push(record);
    }

    /// The body, or the code of the refusal with its message.
    fn call(&mut self, line: &str, body: Value) -> Result<Value, Error> {
        let (method, target) = line.split_once(' ').unwrap();
        let request =
            self.store
                .without_alias(Request::parse(method, target, encode(&body).into())?);
        let Answer { body, records } = self.store.answer(&request, &self.scene)?;
        records.into_iter().for_each(|record| self.append(record));
        Ok(serde_json::from_slice(&body)
            .unwrap_or_else(|_| String::from_utf8(body).unwrap().into()))
    }

    #[track_caller]
    fn ok(&mut self, line: &str) -> Value {
        self.call(line, Value::Null).unwrap()
    }

    #[track_caller]
    fn refusal(&mut self, line: &str, body: Value) -> u16 {
        self.call(line, body).unwrap_err().error_code
    }

    /// The id and the version.
    #[track_caller]
    fn register(&mut self, subject: &str, body: Value) -> [i64; 2] {
        let answer = self
            .call(&format!("POST /subjects/{subject}/versions"), body)
            .unwrap();
        ["id", "version"].map(|name| answer[name].as_i64().unwrap())
    }

    /// A new instance, after the cleaner has kept each key's last value and dropped tombstones.
    fn restarted_after_compaction(&self) -> Self {
        let last: BTreeMap<_, _> = self
            .topic
            .iter()
            .enumerate()
            .map(|(at, it)| (it.key.clone(), at))
            .collect();
        let mut registry = Self::default();
        let kept = self
            .topic
            .iter()
            .enumerate()
            .filter(|(at, it)| last[&it.key] == *at && it.value.is_some());
        kept.for_each(|(_, record)| registry.append(record.clone()));
        registry
    }
}

/// A record with these fields of type int; those in upper case have no default.
fn record(fields: &str) -> Value {
    let field = |name: char| {
        if name.is_uppercase() {
            json!({"name": name, "type": "int"})
        } else {
            json!({"name": name, "type": "int", "default": 0})
        }
    };
    let fields: Vec<_> = fields.chars().map(field).collect();
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    body
}

fn referring(subject: &str, version: i32) -> Value {
    let schema = r#"{"type":"record","name":"Outer","fields":[{"name":"r","type":"R"}]}"#;
    json!({"schema": schema, "references": [{"name": "R", "subject": subject, "version": version}]})
}

#[test]
fn equal_schemas_have_one_id_in_a_context() {
    let mut registry = Registry::default();
    assert_eq!(registry.register("a", record("x")), [1, 1]);
    assert_eq!(registry.register("a", record("xy")), [2, 2]);
    assert_eq!(registry.register("a", record("x")), [1, 1]);
    assert_eq!(
        registry.register("%EC%A3%BC%EB%AC%B8%2Fb", record("xy")),
        [2, 1]
    );
    assert_eq!(registry.register(":.dev:a", record("xy")), [1, 1]);
    assert_eq!(
        registry.ok("GET /subjects"),
        json!([":.dev:a", "a", "주문/b"])
    );

    assert_eq!(
        registry.ok("GET /contexts/.dev/subjects/"),
        json!([":.dev:a"])
    );
    assert_eq!(registry.ok("GET /contexts"), json!([".", ".dev"]));
    assert_eq!(
        registry.ok("GET /schemas/ids/2/subjects"),
        json!(["a", "주문/b"])
    );
    assert_eq!(
        registry.ok("GET /schemas/ids/1/versions?subject=:.dev:"),
        json!([{"subject": ":.dev:a", "version": 1}])
    );

    assert_eq!(
        registry.ok("GET /schemas?latestOnly=true&offset=1&limit=1")[0]["subject"],
        "주문/b"
    );
    let guid = registry.ok("GET /subjects/a/versions/latest")["guid"]
        .as_str()
        .unwrap()
        .to_owned();
    let ids = json!([{"context": ".", "id": 2}, {"context": ".dev", "id": 1}]);
    assert_eq!(registry.ok(&format!("GET /schemas/guids/{guid}/ids")), ids);
}

#[test]
fn the_guid_is_the_md5_of_the_canonical_text() {
    let mut registry = Registry::default();
    let answer = registry
        .call(
            "POST /subjects/a/versions",
            json!({"schema": r#"{ "type": "string" }"#}),
        )
        .unwrap();
    assert_eq!(answer["schema"], "\"string\"");
    assert_eq!(answer["guid"], "095d71cf-1255-6b9d-5e33-0ad575b3df5d");
}

#[test]
fn each_refusal_has_confluents_code() {
    let mut registry = Registry::default();
    registry.register("a", record("x"));
    let cases = [
        ("GET /subjects/b/versions", Value::Null, 40401),
        ("GET /subjects/a/versions/2", Value::Null, 40402),
        ("GET /schemas/ids/9", Value::Null, 40403),
        ("POST /subjects/a", record("z"), 40403),
        ("POST /subjects/b", record("x"), 40401),
        ("DELETE /subjects/a?permanent=true", Value::Null, 40405),
        (
            "DELETE /subjects/a/versions/1?permanent=True",
            Value::Null,
            40407,
        ),
        ("GET /config/a", Value::Null, 40408),
        ("GET /mode/a", Value::Null, 40409),
        ("POST /subjects/a/versions", record("xY"), 40901),
        ("POST /subjects/a/versions", json!({"schema": "{"}), 42201),
        (
            "POST /subjects/a/versions",
            json!({"schema": {"type": "int"}}),
            42201,
        ),
        ("POST /subjects/a/versions", json!({}), 42201),
        (
            "POST /subjects/a/versions",
            with(record("x"), json!({"schemaType": "XML"})),
            42201,
        ),
        ("POST /subjects/b/versions", referring("nowhere", 1), 42201),
        (
            "POST /subjects/a/versions",
            with(record("xy"), json!({"version": 7})),
            42201,
        ),
        ("GET /subjects/a/versions/0", Value::Null, 42202),
        ("PUT /config", json!({"compatibility": "SOME"}), 42203),
        ("PUT /mode", json!({"mode": "FORWARD"}), 42204),
        ("PUT /mode", json!({"mode": "IMPORT"}), 42205),
        (
            "POST /subjects/a/versions",
            with(record("xy"), json!({"id": 7})),
            42205,
        ),
        ("POST /subjects/a%0A/versions", record("x"), 42208),
        (
            "POST /subjects/a/versions",
            with(record("x"), json!({"ruleSet": {"domainRules": [{}]}})),
            42210,
        ),
        ("DELETE /contexts/.", Value::Null, 42211),
        ("POST /subjects/a/versions", json!(1), 400),
        ("GET /associations/resources/-/a", Value::Null, 404),
        ("PUT /subjects", Value::Null, 405),
    ];
    for (line, body, code) in cases {
        assert_eq!(registry.refusal(line, body), code, "{line}");
    }
    assert_eq!(registry.topic.len(), 1);
}

#[test]
fn levels_are_inherited_and_may_be_transitive() {
    let mut registry = Registry::default();
    for fields in ["", "x"] {
        registry.register("a", record(fields));
    }

    let without_default =
        json!({"schema": r#"{"type":"record","name":"R","fields":[{"name":"x","type":"int"}]}"#});
    let test = |registry: &mut Registry| {
        registry
            .call(
                "POST /compatibility/subjects/a/versions?verbose=true",
                without_default.clone(),
            )
            .unwrap()
    };
    assert_eq!(
        test(&mut registry),
        json!({"is_compatible": true, "messages": []})
    );

    let answer = registry.call(
        "PUT /config",
        json!({"compatibility": "backward_transitive"}),
    );
    assert_eq!(
        answer.unwrap(),
        json!({"compatibility": "BACKWARD_TRANSITIVE"})
    );

    registry
        .call("PUT /config/a", json!({"normalize": true, "unknown": 1}))
        .unwrap();
    assert_eq!(
        registry.ok("GET /config/a"),
        json!({"compatibilityLevel": "BACKWARD_TRANSITIVE", "normalize": true})
    );

    let verdict = test(&mut registry);
    assert!(
        verdict["is_compatible"] == false
            && verdict["messages"][0].as_str().unwrap().contains("'x'"),
        "{verdict}"
    );

    registry.ok("DELETE /config");
    assert_eq!(
        registry.ok("GET /config"),
        json!({"compatibilityLevel": "BACKWARD"})
    );
}

#[test]
fn a_deleted_id_is_never_given_again() {
    let mut registry = Registry::default();
    registry.register("a", record("x"));
    registry.register("a", record("xy"));
    registry
        .call("PUT /config/a", json!({"compatibility": "NONE"}))
        .unwrap();
    assert_eq!(registry.ok("DELETE /subjects/a/versions/latest"), 2);
    assert_eq!(
        registry.refusal("DELETE /subjects/a/versions/2", Value::Null),
        40406
    );
    assert_eq!(registry.ok("DELETE /subjects/a"), json!([1]));
    assert_eq!(registry.refusal("DELETE /subjects/a", Value::Null), 40404);

    let mut registry = registry.restarted_after_compaction();
    assert_eq!(
        (
            registry.ok("GET /subjects"),
            registry.ok("GET /subjects?deleted=true")
        ),
        (json!([]), json!(["a"]))
    );
    assert_eq!(registry.ok("GET /schemas/ids/2")["schemaType"], "AVRO");
    assert_eq!(
        registry.ok("DELETE /subjects/a?permanent=true"),
        json!([1, 2])
    );

    let mut registry = registry.restarted_after_compaction();
    assert_eq!(registry.refusal("GET /schemas/ids/2", Value::Null), 40403);
    assert_eq!(registry.refusal("GET /config/a", Value::Null), 40408);
    assert_eq!(registry.register("a", record("z")), [3, 1]);
    assert_eq!(
        registry
            .restarted_after_compaction()
            .ok("GET /subjects/a/versions"),
        json!([1])
    );
}

#[test]
fn a_schema_that_comes_back_keeps_its_id() {
    let mut registry = Registry::default();
    registry.register("a", record("x"));
    registry.ok("DELETE /subjects/a");
    assert_eq!(registry.register("a", record("x")), [1, 2]);
    assert_eq!(
        registry.ok("GET /subjects/a/versions?deleted=true"),
        json!([2])
    );
}

#[test]
fn a_version_that_is_referred_to_stays() {
    let mut registry = Registry::default();
    registry.register("inner", record("x"));
    assert_eq!(registry.register("outer", referring("inner", -1)), [2, 1]);
    assert_eq!(
        registry.ok("GET /schemas/ids/2")["references"][0]["version"],
        1
    );
    assert_eq!(
        registry.ok("GET /subjects/inner/versions/1/referencedby"),
        json!([2])
    );

    let resolved = registry.ok("GET /schemas/ids/2?format=resolved")["schema"].clone();
    assert_eq!(
        registry.register("outer", json!({"schema": resolved})),
        [2, 1]
    );
    assert_eq!(
        registry.refusal("DELETE /subjects/inner", Value::Null),
        42206
    );

    registry.ok("DELETE /subjects/outer");
    registry.ok("DELETE /subjects/inner");
    assert_eq!(
        registry.refusal("DELETE /subjects/inner?permanent=true", Value::Null),
        42206
    );
    assert_eq!(
        registry.refusal("POST /subjects/other/versions", referring("inner", 1)),
        42201
    );
}

#[test]
fn an_import_brings_its_ids() {
    let mut registry = Registry::default();
    registry
        .call("PUT /mode/a", json!({"mode": "import"}))
        .unwrap();
    assert_eq!(
        registry.refusal("POST /subjects/a/versions", record("X")),
        42205
    );
    assert_eq!(
        registry.register("a", with(record("X"), json!({"id": 40, "version": 5}))),
        [40, 5]
    );

    assert_eq!(
        registry.register("a", with(record("Y"), json!({"id": 30, "version": 2}))),
        [30, 2]
    );
    assert_eq!(
        registry.refusal(
            "POST /subjects/a/versions",
            with(record("Z"), json!({"id": 40}))
        ),
        42205
    );
    assert_eq!(registry.register("b", record("Z")), [41, 1]);

    registry
        .call("PUT /mode", json!({"mode": "READONLY"}))
        .unwrap();
    assert_eq!(registry.register("b", record("Z")), [41, 1]);
    assert_eq!(
        registry.refusal("POST /subjects/b/versions", record("Zy")),
        42205
    );
    assert_eq!(registry.refusal("DELETE /subjects/b", Value::Null), 42205);
}

#[test]
fn other_spellings_are_found() {
    let mut registry = Registry::default();
    let [first, second] = [
        r#"{"type":"object","title":"T"}"#,
        r#"{"title":"T","type":"object"}"#,
    ]
    .map(|schema| json!({"schemaType": "JSON", "schema": schema}));
    registry.register("a", first);
    assert_eq!(
        registry.call("POST /subjects/a", second.clone()).unwrap()["id"],
        1
    );
    assert_eq!(
        registry
            .call("POST /subjects/a/versions?normalize=true", second)
            .unwrap()["version"],
        1
    );
}

#[test]
fn metadata_and_rules_pass_to_the_next_version() {
    let mut registry = Registry::default();
    let contract = json!({
        "metadata": {"properties": {"major": "1"}, "tags": null},
        "ruleSet": {"domainRules": [{"name": "check", "type": "CEL", "mode": "WRITE", "expr": "true"}]},
    });
    registry.register("a", with(record("x"), contract));
    assert_eq!(registry.register("a", record("x")), [1, 1]);
    assert_eq!(registry.register("a", record("xy")), [2, 2]);
    assert_eq!(
        registry.ok("GET /subjects/a/metadata?key=major&value=1")["ruleSet"]["domainRules"][0]["name"],
        "check"
    );

    registry
        .call("PUT /config/a", json!({"compatibilityGroup": "major"}))
        .unwrap();
    assert_eq!(
        registry.register(
            "a",
            with(
                record("Z"),
                json!({"metadata": {"properties": {"major": "2"}}})
            )
        ),
        [3, 3]
    );
}

#[test]
fn an_alias_leads_to_its_subject() {
    let mut registry = Registry::default();
    registry.register("a", record("x"));
    registry
        .call("PUT /config/b", json!({"alias": "a"}))
        .unwrap();
    assert_eq!(registry.ok("GET /subjects/b/versions/1")["subject"], "a");
}

#[test]
fn a_caller_sees_only_the_subjects_that_it_may_read() {
    let mut registry = Registry::default();
    registry.register("open", record("x"));
    registry.register("closed", record("y"));
    registry.register(":.dev:closed", record("y"));
    registry.scene.readable = Some(["open".to_owned()].into());
    assert_eq!(registry.ok("GET /subjects"), json!(["open"]));
    assert_eq!(registry.ok("GET /schemas").as_array().unwrap().len(), 1);
    assert_eq!(registry.refusal("GET /schemas/ids/2", Value::Null), 40301);

    let request = Request::parse(
        "POST",
        "/subjects/open/versions",
        encode(&referring("closed", 1)).into(),
    );
    assert_eq!(
        request.unwrap().needs(),
        [Need::Write("open".into()), Need::Describe("closed".into())]
    );
}

#[test]
fn the_records_of_other_registries_are_served_and_deleted() {
    let mut registry = Registry::of_topic(&[
        r#"{"keytype":"NOOP","magic":0}"#,
        r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":0} {"subject":"a","version":1,"id":21,"schema":"{ \"type\": \"int\" }"}"#,
        r#"{"subject":"a","version":2,"magic":1,"keytype":"SCHEMA"} {"subject":"a","version":2,"id":41,"schema":"\"long\"","deleted":false,"later":[1]}"#,
        r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1,"seq":3,"node":0} {"id":42,"schema":"\"float\""}"#,
        r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1,"seq":3,"node":1} {"id":43,"schema":"\"double\""}"#,
        r#"{"keytype":"SCHEMA","subject":"c","version":1,"magic":1} {"id":21,"schema":"\"bytes\""}"#,
        r#"{"keytype":"SCHEMA","subject":"c","version":2,"magic":1} no JSON"#,
        r#"{"keytype":"CONFIG","subject":null,"magic":0} {"compatibilityLevel":"FULL"}"#,
        r#"{"keytype":"SCHEMA","subject":"d","version":1,"magic":1} {"id":50,"schema":"\"null\""}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"d","magic":0} {"subject":"d","version":1}"#,
        r#"{"keytype":"CLEAR_SUBJECT","subject":"d","magic":0} {"subject":"d"}"#,
    ]);
    assert_eq!(registry.store.counts(), (2, 3, 2));
    assert_eq!(
        registry.ok("GET /schemas/ids/21")["schema"],
        r#"{ "type": "int" }"#
    );

    assert_eq!(registry.ok("GET /subjects/b/versions/1")["id"], 42);
    assert_eq!(
        registry.ok("GET /config"),
        json!({"compatibilityLevel": "FULL"})
    );
    assert_eq!(
        registry.register("a", json!({"schema": "\"int\""})),
        [21, 1]
    );
    assert_eq!(registry.register("e", record("x")), [51, 1]);

    registry.ok("DELETE /subjects/a/versions/2");
    let written = registry.topic.last().unwrap();
    assert_eq!(
        written.key,
        r#"{"keytype":"SCHEMA","subject":"a","version":2,"magic":1}"#
    );

    let value =
        r#"{"subject":"a","version":2,"id":41,"schema":"\"long\"","deleted":true,"later":[1]}"#;
    assert_eq!(written.value.as_deref(), Some(value.as_bytes()));
    for line in [
        "DELETE /subjects/a",
        "DELETE /subjects/a?permanent=true",
        "DELETE /config",
    ] {
        registry.ok(line);
    }

    let mut registry = registry.restarted_after_compaction();
    assert_eq!(
        registry.refusal("GET /subjects/a/versions?deleted=true", Value::Null),
        40401
    );
    assert_eq!(
        registry.ok("GET /config"),
        json!({"compatibilityLevel": "BACKWARD"})
    );
}

#[test]
fn a_circle_of_references_in_the_topic_is_refused() {
    let line = |own: &str, other: &str, id: i32| {
        let value = with(referring(other, 1), json!({"id": id}));
        format!(r#"{{"keytype":"SCHEMA","subject":"{own}","version":1,"magic":1}} {value}"#)
    };
    let mut registry = Registry::of_topic(&[&line("a", "b", 1), &line("b", "a", 2)]);
    let refusal = registry
        .call("POST /subjects/c/versions", referring("a", 1))
        .unwrap_err();
    assert!(refusal.message.contains("circular"), "{refusal}");
}

#[test]
fn mutated_conversations_do_not_panic() {
    let script = format!(
        "POST /subjects/a/versions {}\nPOST /contexts/x/subjects/b/versions {}\nPUT /config/a {{\"alias\":\"b\"}}\n\
         PUT /mode/:.x: {{\"mode\":\"IMPORT\"}}\nGET /schemas/ids/1?subject=a&format=resolved\n\
         DELETE /subjects/a\nDELETE /subjects/a?permanent=true\n{{\"keytype\":\"MODE\"}}\t{{\"mode\":\"READONLY\"}}",
        record("xy"),
        referring(":.:a", 1),
    );
    let mut rng = ottla_base::rng::Rng::from_seed(1);

    for _ in 0..2_000 {
        let mut bytes = script.clone().into_bytes();
        for _ in 0..3 {
            let [from, to] = [(); 2].map(|()| rng.below(bytes.len() as u64) as usize);
            bytes[to] = bytes[from];
        }
        crate::fuzz::ENTRIES[0].1(&bytes);
    }
}

#[test]
fn a_stored_schema_that_cannot_be_parsed_is_served_and_found() {
    let body = json!({"schemaType": "PROTOBUF", "schema": "edition = \"2023\";"});
    let key = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
    let mut registry =
        Registry::of_topic(&[&format!("{key} {}", with(body.clone(), json!({"id": 7})))]);
    assert_eq!(
        registry.ok("GET /schemas/ids/7?format=serialized")["schema"],
        body["schema"]
    );
    assert_eq!(
        registry.call("POST /subjects/s", body.clone()).unwrap()["id"],
        7
    );

    assert_eq!(registry.register("s", body.clone()), [7, 1]);
    assert_eq!(
        registry.refusal("POST /subjects/other/versions", body),
        42201
    );
}

#[test]
fn a_descriptor_that_declares_its_own_options_finds_its_text() {
    let text = "syntax = 'proto3'; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.EnumValueOptions { string label = 5000; }
        enum E { A = 0 [(label) = 'a']; } message M { E e = 1; }";
    let body = |schema: &Value| json!({"schemaType": "PROTOBUF", "schema": schema});
    let mut registry = Registry::default();
    let [id, _] = registry.register("s", body(&json!(text)));
    let descriptor =
        body(&registry.ok(&format!("GET /schemas/ids/{id}?format=serialized"))["schema"]);
    assert_eq!(
        registry
            .call("POST /subjects/s", descriptor.clone())
            .unwrap()["id"],
        id
    );

    registry.register("of-descriptor", descriptor.clone());
    assert_eq!(
        registry
            .call("POST /subjects/of-descriptor", descriptor)
            .unwrap()["version"],
        1
    );
}

#[test]
fn reserved_fields_stay_reserved_and_unused() {
    let reserving = |body, names| {
        with(
            body,
            json!({"metadata": {"properties": {"confluent:reserved": names}}}),
        )
    };
    let mut registry = Registry::default();
    registry.register("unchecked", reserving(record("x"), "x"));
    registry
        .call(
            "PUT /config",
            json!({"compatibility": "NONE", "validateFields": true}),
        )
        .unwrap();

    registry.register("s", reserving(record("x"), "y, z"));
    let cases = [
        (record("xz"), "conflicts with the reserved field z"),
        (
            json!({"schemaType": "JSON", "schema": r#"{"properties":{"y":{}}}"#}),
            "reserved field y.",
        ),
        (
            json!({"schemaType": "PROTOBUF", "schema": "message M { optional bool y = 1; }"}),
            "reserved field y.",
        ),
        (reserving(record("x"), "y"), "reserved field z removed"),
    ];

    for (body, expected) in cases {
        let refusal = registry
            .call("POST /subjects/s/versions", body)
            .unwrap_err();
        assert!(
            refusal.status() == 409 && refusal.message.contains(expected),
            "{refusal:?}"
        );
    }

    assert_eq!(
        registry
            .call("POST /compatibility/subjects/s/versions", record("xw"))
            .unwrap()["is_compatible"],
        true
    );
}
