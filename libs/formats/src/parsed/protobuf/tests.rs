//! Printing, linking and comparing of Protobuf files.

use crate::{Format, JsonPolicy, ParsedSchema};

fn proto(text: &str) -> ParsedSchema {
    ParsedSchema::parse(Format::Protobuf, text, &[]).unwrap()
}

fn refusal(text: &str) -> String {
    ParsedSchema::parse(Format::Protobuf, text, &[])
        .unwrap_err()
        .to_string()
}

const PROTO3: &str = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "com.shop";

message Order {
  reserved 7, 9 to 11;
  reserved "old";
  reserved 100 to max;

  int64 id = 1 [(confluent.field_meta) = {
    doc: "주문 \"번호\"",
    tags: [
      "PII",
      "KEY"
    ]
  }];
  map<string, Item> items = 3;
  optional string note = 2 [
    deprecated = true,
    json_name = "remark"
  ];
  google.protobuf.Timestamp paid_at = 4;

  oneof payment {
    string card = 5;
    State state = 6;
  }

  message Item {}
}
enum State {
  NEW = 0;
  PAID = 1;
}

service Shop {
  rpc Watch (Order) returns (stream Order);
}
"#;

const PROTO2: &str = r#"syntax = "proto2";

message A {
  required int32 a = 1 [default = -1];
  optional string b = 2 [default = "x\n"];
  optional bytes c = 3 [default = "\001"];

  repeated group Part = 4 {
    optional bool d = 5;
  }

  extensions 100 to 199, 300;
}

extend A {
  optional int32 e = 100;
}
"#;

#[test]
fn the_canonical_text_has_confluents_layout() {
    for text in [PROTO3, PROTO2] {
        let squeezed = text
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .replace("; ", "; /* so */");
        assert_eq!(proto(&squeezed).canonical(), text);
    }

    assert_eq!(
        proto("enum E { A = 0; } message M {}").canonical(),
        "\nmessage M {}\nenum E {\n  A = 0;\n}\n"
    );
    assert_eq!(proto(PROTO3).name(), Some("shop.Order"));
}

#[test]
fn a_descriptor_has_the_normal_form_of_its_text() {
    for text in [PROTO3, PROTO2] {
        let written = proto(text);
        let encoded = proto(&written.formatted("serialized").unwrap());
        assert_eq!(encoded.normalized(), written.normalized());
        assert_eq!(
            proto(&written.normalized()).normalized(),
            written.normalized()
        );
        assert_eq!(encoded.incompatibilities(&written, JsonPolicy::Strict), []);
    }
}

#[test]
fn a_map_may_be_written_as_its_entry() {
    let entry = |fields| {
        let entry = format!("message MEntry {{ option map_entry = true; {fields} }}");
        format!("syntax = 'proto3'; message A {{ repeated MEntry m = 1; {entry} }}")
    };
    let long = proto(&entry("string key = 1; A value = 2;"));
    let short = proto("syntax = 'proto3'; message A { map<string, A> m = 1; }");
    assert_eq!(long.canonical(), short.canonical());
    assert_eq!(long.incompatibilities(&short, JsonPolicy::Strict), []);
    assert!(refusal(&entry("string key = 1;")).contains("key = 1 and value = 2"));
    assert!(refusal(&entry("A key = 1; A value = 2;")).contains("a map's key"));
}

#[test]
fn options_that_nothing_declares_are_kept_in_the_text() {
    let schema = proto("syntax = 'proto3'; message A { int32 a = 1 [(gogo.nullable) = false]; }");
    assert!(
        schema
            .canonical()
            .contains("int32 a = 1 [(gogo.nullable) = false];")
    );
    assert!(
        schema
            .formatted("ignore_extensions")
            .unwrap()
            .contains("int32 a = 1;")
    );

    let schema =
        proto("syntax = 'proto3'; message A { int32 a = 1 [(confluent.field_meta).doc = 'x']; }");
    let field = schema
        .protobuf()
        .unwrap()
        .messages()
        .next()
        .unwrap()
        .get_field(1)
        .unwrap();
    assert_eq!(field.options().extensions().count(), 1);
}

#[test]
fn a_refusal_names_its_place() {
    let cases = [
        (
            "syntax = 'proto3';\nmessage A { int32 a 1; }".to_owned(),
            "line 2, column 21: expected",
        ),
        (
            "syntax = 'proto3';\nmessage A {\n  B b = 1; }".to_owned(),
            "line 3, column 3: name 'B' is not defined",
        ),
        ("\nimport '/etc/hosts.proto';".to_owned(), "line 2, column "),
        (
            "\nimport 'other.proto';".to_owned(),
            "line 2, column 1: the import \"other.proto\" is not found",
        ),
        (
            "edition = '2023';".to_owned(),
            "line 1, column 1: editions are not supported",
        ),
        ("message A {".repeat(100_000), "line 1, column "),
        (
            format!(
                "option (a) = {}{};",
                "{ b ".repeat(50_000),
                "}".repeat(50_000)
            ),
            "option (a): its value is too deep",
        ),
        (
            format!("option (a){} = 1;", ".b".repeat(50_000)),
            "option (a).b.b",
        ),
        (
            "message A { reserved 1 to 9, 9; }".to_owned(),
            "A: the number 9 is reserved twice",
        ),
        (
            "YghlZGl0aW9ucw==".to_owned(),
            "the descriptor: editions are not supported",
        ),
        ("AAAA".to_owned(), "the schema is neither"),
    ];
    for (text, start) in cases {
        assert!(refusal(&text).starts_with(start), "{}", refusal(&text));
    }
}

#[test]
fn imports_may_not_be_circular() {
    let with = |text, name, schema| ParsedSchema::parse(Format::Protobuf, text, &[(name, schema)]);
    let empty = proto("message Empty {}");
    let second = with("import 'a.proto';", "a.proto", &empty).unwrap();
    assert!(
        with("import 'a.proto';", "a.proto", &second)
            .unwrap_err()
            .message
            .contains("circular")
    );
}

#[test]
fn changes_get_confluents_verdicts() {
    let cases = [
        ("int32 a = 1;", "uint64 b = 1; string c = 2;", None),
        ("string a = 1;", "repeated bytes a = 1;", None),
        (
            "int32 a = 1;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            None,
        ),
        ("oneof o { int32 a = 1; }", "", None),
        (
            "int32 a = 1;",
            "string a = 1;",
            Some("FIELD_SCALAR_KIND_CHANGED #/A/1"),
        ),
        ("int32 a = 1;", "A a = 1;", Some("FIELD_KIND_CHANGED #/A/1")),
        (
            "message B {} B a = 1;",
            "message B {} A a = 1;",
            Some("FIELD_NAMED_TYPE_CHANGED #/A/1"),
        ),
        (
            "map<int32, int32> a = 1;",
            "map<int32, float> a = 1;",
            Some("FIELD_SCALAR_KIND_CHANGED #/A/1"),
        ),
        (
            "optional int32 a = 1;",
            "repeated int32 a = 1;",
            Some("FIELD_NUMERIC_LABEL_CHANGED #/A/1"),
        ),
        ("message B {}", "", Some("MESSAGE_REMOVED #/A/B")),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; }",
            Some("ONEOF_FIELD_REMOVED #/A/o/2"),
        ),
        (
            "int32 a = 1; int32 b = 2;",
            "oneof o { int32 a = 1; int32 b = 2; }",
            Some("MULTIPLE_FIELDS_MOVED_TO_ONEOF #/A/o"),
        ),
    ];

    for (old, new, expected) in cases {
        let [old, new] =
            [old, new].map(|body| proto(&format!("syntax = 'proto3'; message A {{ {body} }}")));
        let found = new.incompatibilities(&old, JsonPolicy::Strict);
        assert_eq!(
            found
                .first()
                .map(|it| format!("{} {}", it.rule, it.path))
                .as_deref(),
            expected,
            "{new:?}"
        );
    }
}

#[test]
fn a_change_in_an_imported_message_is_told_with_a_fix() {
    let [old, new] = ["int64", "string"].map(|kind| {
        let money = proto(&format!(
            "syntax = 'proto3'; package bank; message Money {{ {kind} cents = 1; }}"
        ));
        let text = "syntax = 'proto3'; import 'money.proto'; message Order { bank.Money sum = 1; }";
        ParsedSchema::parse(Format::Protobuf, text, &[("money.proto", &money)]).unwrap()
    });
    assert_eq!(
        new.incompatibilities(&old, JsonPolicy::Strict)[0].to_string(),
        "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The field 'cents' of Money (path '#/Money/1') is \
         'string' in the new schema and 'int64' in the old schema. Keep 'int64', or reserve the number 1 and give \
         the field a new one\"}"
    );
}

#[test]
fn fields_may_have_similar_names() {
    let proto3 = |more| {
        format!(
            "syntax = 'proto3'; message A {{ repeated int32 n = 3; int32 username = 1; {more} }}"
        )
    };
    let similar = proto(&proto3("int32 user_name = 2; optional int32 o = 4;"));
    assert_eq!(
        similar.incompatibilities(&proto(&proto3("")), JsonPolicy::Strict),
        []
    );

    let message = similar.protobuf().unwrap().messages().next().unwrap();
    assert!(
        message
            .fields()
            .filter(super::has_presence)
            .map(|field| field.number())
            .eq([4])
    );

    for schema in [
        similar,
        proto("message A { optional int32 a_b = 1; optional int32 aB = 2; }"),
    ] {
        assert_eq!(
            proto(&schema.formatted("serialized").unwrap()).canonical(),
            schema.canonical()
        );
    }

    proto(&proto3("optional int32 id = 4; optional int32 _id = 5;"));
    proto(&proto3(
        "option deprecated_legacy_json_field_conflicts = true; int32 a = 4 [json_name = 'n'];",
    ));
    assert!(refusal(&proto3("int32 a_b = 4; int32 aB = 5;")).contains("JSON name"));
    refusal(&proto3("int32 user_name = 2; enum E { ONE = 1; }"));
}

#[test]
fn the_spellings_of_an_option_have_one_normal_form() {
    let rules = proto(
        "package p; import 'google/protobuf/descriptor.proto';
        message R { optional double gt = 1; optional int32 n = 2; optional bool b = 3; map<int32, R> m = 4; }
        extend google.protobuf.FieldOptions { optional R r = 5000; optional float f = 5001; }",
    );
    let parse =
        |text: &str| ParsedSchema::parse(Format::Protobuf, text, &[("r.proto", &rules)]).unwrap();
    let with = |options| {
        parse(&format!(
            "package p; import 'r.proto'; message A {{ optional float a_b = 1 [{options}]; }}"
        ))
    };

    let cases = [
        ("json_name = 'aB', (f) = 0", "(p.f) = 0.0"),
        (
            "(r).gt = 0, (r).n = 16, (r).b = true",
            "(.p.r) = { b: t n: 0x10 gt: 0e0 }",
        ),
        (
            "(r) = { m: [{key: 1}, {key: 2}, {key: 3}, {key: 4}] }",
            "(r) = { m: [{key: 4}, {key: 3}, {key: 2}, {key: 1}] }",
        ),
        ("default = 3.14159265358979", "default = 3.14159274"),
    ];

    for (one, other) in cases {
        let normal = with(one).normalized();
        assert_eq!(
            parse(&with(other).formatted("serialized").unwrap()).normalized(),
            normal
        );
        assert_eq!(parse(&normal).normalized(), normal);
    }

    assert!(with("(f) = 0").normalized().contains("(p.f) = 0.0"));
    assert!(
        with("(undeclared) = 1")
            .normalized()
            .contains("(undeclared) = 1")
    );
}
