//! References, bounds, validation and verdicts of JSON Schemas. A `'` stands for a `"`.

use crate::json::Json;
use crate::{Format, JsonPolicy, ParsedSchema, SchemaError};

fn parse(text: &str, references: &[(&str, &ParsedSchema)]) -> Result<ParsedSchema, SchemaError> {
    ParsedSchema::parse(Format::Json, &text.replace('\'', "\""), references)
}

fn rules(old: &str, new: &str, policy: JsonPolicy) -> String {
    let found = parse(new, &[])
        .unwrap()
        .incompatibilities(&parse(old, &[]).unwrap(), policy);
    found
        .iter()
        .map(|it| format!("{} {}", it.rule, it.path))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Definitions that are `body`, with `NEXT` for the one that follows, down to `leaf`.
fn chain(length: usize, body: &str, leaf: &str) -> String {
    let one = |index| {
        format!(
            "'d{index}':{},",
            body.replace("NEXT", &format!("{{'$ref':'#/$defs/d{}'}}", index + 1))
        )
    };
    format!(
        "{{'$ref':'#/$defs/d0','$defs':{{{}'d{length}':{leaf}}}}}",
        (0..length).map(one).collect::<String>()
    )
}

#[test]
fn the_canonical_text_keeps_the_order_and_the_normal_form_sorts() {
    let schema = parse(
        "{ 'type': 'number', 'title': '값', 'maximum': 1e3, 'minimum': 0.10 }",
        &[],
    )
    .unwrap();
    assert_eq!(
        schema.canonical(),
        r#"{"type":"number","title":"값","maximum":1E+3,"minimum":0.10}"#
    );
    assert_eq!(
        schema.normalized(),
        r#"{"maximum":1E+3,"minimum":0.10,"title":"값","type":"number"}"#
    );
    assert_eq!(schema.name(), Some("값"));
}

#[test]
fn references_are_found_by_name_by_address_and_by_anchor() {
    let money = parse(
        "{'definitions':{'a b':{'$id':'#cents','type':'integer'}},'type':'string'}",
        &[],
    )
    .unwrap();
    for (name, reference, good, bad) in [
        ("money.json", "money.json", "\"1\"", "1"),
        (
            "money.json",
            "https://shop.example/v1/money.json#cents",
            "1",
            "\"1\"",
        ),
        (
            "https://bank.example/money",
            "https://bank.example/money#/definitions/a%20b",
            "1",
            "1.5",
        ),
        ("urn:money", "urn:money#/$defs/a b", "1", "null"),
    ] {
        let text = format!(
            "{{'$id':'https://shop.example/v1/order.json','properties':{{'sum':{{'$ref':'{reference}'}}}}}}"
        );
        let order = parse(&text, &[(name, &money)]).unwrap();
        let schema = order.json().unwrap();
        assert!(
            schema
                .resolve(&schema.tree()["properties"]["sum"])
                .unwrap()
                .get("type")
                .is_some()
        );

        let validate = |sum| schema.validate(&Json::parse(format!("{{\"sum\":{sum}}}")).unwrap());
        assert_eq!(validate(good), Ok(()));
        assert_eq!(validate(bad).unwrap_err().place, "#/sum");
    }
}

#[test]
fn a_refusal_names_its_place() {
    let cases = [
        (
            "{'properties':{'a':{'type':'text'}}}".to_owned(),
            "#/properties/a/type: this must be null, boolean",
        ),
        (
            "{'required':true}".to_owned(),
            "#/required: this must be an array",
        ),
        ("[]".to_owned(), "#: a schema must be an object"),
        (
            "{'items':{'$ref':'https://shop.example/a.json'}}".to_owned(),
            "#/items/$ref: 'https://shop.example/a.json' is not found. Nothing is fetched",
        ),
        (
            "{'$ref':'file:///a.json'}".to_owned(),
            "#/$ref: 'file:///a.json' is not found",
        ),
        (
            chain(1, "NEXT", "{'minimum':'1'}"),
            "#/$defs/d1/minimum: this must be a number",
        ),
        (
            "{'$ref':'#'}".to_owned(),
            "$ref '#': the schema is circular",
        ),
        (
            chain(2, "{'anyOf':[NEXT]}", "{'$ref':'#/$defs/d1'}"),
            "$ref '#/$defs/d1': the schema is circular",
        ),
        (
            chain(60, "{'allOf':[NEXT,NEXT]}", "{}"),
            "the schema is too large",
        ),
        (chain(20_000, "NEXT", "{}"), "the schema is too deep"),
        ("{'not':".repeat(100_000), "line 1, column "),
    ];
    for (text, part) in cases {
        let refusal = parse(&text, &[]).unwrap_err().to_string();
        assert!(refusal.contains(part), "{refusal}");
    }
}

#[test]
fn the_deepest_schemas_fit_the_stack() {
    let nested = |leaf| {
        format!(
            "{}{{'type':'{leaf}'}}{}",
            "{'items':".repeat(254),
            "}".repeat(254)
        )
    };
    assert!(
        rules(&nested("string"), &nested("null"), JsonPolicy::Strict)
            .starts_with("TYPE_CHANGED #/items/items")
    );

    for body in [
        "{'properties':{'a':NEXT}}",
        "{'additionalProperties':NEXT}",
        "{'oneOf':[{'items':NEXT},false]}",
    ] {
        let long = chain(5000, body, "{}");
        assert_eq!(
            rules(&long, &long, JsonPolicy::Strict),
            "SCHEMA_TOO_COMPLEX "
        );
    }
}

#[test]
fn definitions_that_are_used_twice_at_each_level_are_compared_once() {
    let [old, new] = ["integer", "number"].map(|leaf| {
        chain(
            100,
            "{'properties':{'a':NEXT,'b':NEXT}}",
            &format!("{{'type':'{leaf}'}}"),
        )
    });
    assert_eq!(rules(&old, &new, JsonPolicy::Strict), "");
    assert!(rules(&new, &old, JsonPolicy::Strict).starts_with("TYPE_NARROWED"));
}

#[test]
fn a_fit_that_was_assumed_in_a_cycle_is_checked_again() {
    // `b` is first compared inside `a`, which then does not fit. The `anyOf` survives that.
    let schema = |kind, first| {
        format!(
            "{{'properties':{{'x':{first},'y':{{'$ref':'#/$defs/b'}}}},'$defs':{{\
             'a':{{'properties':{{'b':{{'$ref':'#/$defs/b'}},'n':{{'type':'{kind}'}}}}}},\
             'b':{{'properties':{{'a':{{'$ref':'#/$defs/a'}}}}}}}}}}"
        )
    };
    let old = schema("string", "{'$ref':'#/$defs/a'}");
    let new = schema("null", "{'anyOf':[{'$ref':'#/$defs/a'},{}]}");
    assert_eq!(
        rules(&old, &new, JsonPolicy::Strict),
        "TYPE_CHANGED #/properties/y/properties/a/properties/n"
    );
}

#[test]
fn changes_get_confluents_verdicts() {
    const CLOSED: &str = "'type':'object','additionalProperties':false";
    const A: &str = "'properties':{'a':{'type':'string'}}";
    // The old and the new keywords, the finding, and whether the lenient policy has it too.
    let cases = [
        (
            "'type':'integer','maximum':1",
            "'type':'number','maximum':2",
            "",
            true,
        ),
        ("'type':'string'", "'type':['null','string']", "", true),
        (CLOSED, &format!("{CLOSED},{A}"), "", true),
        ("'enum':[1,2]", "'enum':[2,3,1.0]", "", true),
        (
            "'type':['null','string']",
            "'type':'string'",
            "TYPE_CHANGED #/",
            true,
        ),
        (
            "'maxLength':2",
            "'maxLength':1",
            "MAX_LENGTH_DECREASED #/maxLength",
            true,
        ),
        (
            "'multipleOf':0.5",
            "'multipleOf':10",
            "MULTIPLE_OF_EXPANDED #/multipleOf",
            true,
        ),
        (
            "'enum':[1,2]",
            "'enum':[2]",
            "ENUM_ARRAY_NARROWED #/enum",
            true,
        ),
        (
            "'oneOf':[{'type':'null'},{'const':1}]",
            "'oneOf':[{'const':1}]",
            "SUM_TYPE_NARROWED #/",
            true,
        ),
        (
            "'not':{'type':'integer'}",
            "'not':{'type':'number'}",
            "NOT_TYPE_EXTENDED #/not",
            true,
        ),
        (
            "'items':[{}]",
            "'items':[{},{'type':'null'}]",
            "ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1",
            true,
        ),
        (
            A,
            &format!("{A},'required':['a']"),
            "REQUIRED_ATTRIBUTE_ADDED #/required/a",
            true,
        ),
        (
            "'type':'object'",
            A,
            "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a",
            false,
        ),
        (
            &format!("{CLOSED},{A}"),
            CLOSED,
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a",
            false,
        ),
        (
            "'type':'object'",
            CLOSED,
            "ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties",
            false,
        ),
        (
            "'patternProperties':{'^a':{'const':''}}",
            "'properties':{'ab':{'const':''}}",
            "",
            true,
        ),
    ];

    for (old, new, expected, is_always) in cases {
        let [old, new] = [old, new].map(|keywords| format!("{{{keywords}}}"));
        assert_eq!(rules(&old, &new, JsonPolicy::Strict), expected, "{new}");
        assert_eq!(
            rules(&old, &new, JsonPolicy::Lenient),
            if is_always { expected } else { "" },
            "{new}"
        );
    }
}

#[test]
fn patterns_are_those_of_ecma_262() {
    // The keywords, a value that fits, and one that does not.
    let cases = [
        (r"'pattern':'^(?!\\s*$).+'", "' a'", r"' \u3000'"),
        (r"'pattern':'^(?<x>.)\\1\\k<x>$'", "'aaa'", r"'aaa\n'"),
        (
            r"'pattern':'(?<=a)b','allOf':[{'minLength':3}]",
            "1",
            "'ab'",
        ),
        (
            r"'pattern':'^(?!.)[^][[&&]{x}\\p{Letter}\\p{Lu}\\u{41}\\b'",
            r"'\n[{x}éÉAé'",
            "'a'",
        ),
        (r"'pattern':'^[\\w-.]+[^\\s-]$'", "'a-.b'", "'a-'"),
        (
            "'oneOf':[{'pattern':'(?=a)'},{'pattern':'(?=b)'},{'pattern':'(?=c)'}]",
            "'c'",
            "'bc'",
        ),
        (
            "'propertyNames':{'not':{'pattern':'^(?!a)'}}",
            "{'a':1}",
            "{'b':1}",
        ),
        (
            "'patternProperties':{'^(?!x-)':{}},'additionalProperties':false",
            "{'a.':1,'':1}",
            "{'x-':1}",
        ),
        (
            "'patternProperties':{'(?=a)':{'const':1}},'items':{'$ref':'#/patternProperties/(?=a)'}",
            "[1]",
            "{'a':2}",
        ),
        (
            r"'not':{'pattern':'^(a|a?)+\\1(?=b)'}",
            "'a'",
            &format!("'{}'", "a".repeat(50)),
        ),
    ];

    let fits = |draft: &str, keywords: &str, value: &str| {
        let schema = parse(
            &format!("{{'$schema':'http://json-schema.org/{draft}/schema',{keywords}}}"),
            &[],
        );
        schema
            .unwrap()
            .json()
            .unwrap()
            .validate(&Json::parse(value.replace('\'', "\"")).unwrap())
    };

    for draft in ["draft-07", "draft/2020-12"] {
        for (keywords, good, bad) in cases {
            assert_eq!(fits(draft, keywords, good), Ok(()), "{keywords}");
            assert!(fits(draft, keywords, bad).is_err(), "{keywords}");
        }
        assert_eq!(fits(draft, "'format':'regex'", "'(?!a)'"), Ok(()));
        assert_eq!(
            fits(draft, "'format':'regex'", "'('").is_err(),
            draft == "draft-07"
        );
    }
}
