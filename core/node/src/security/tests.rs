use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};

use super::first_user::FirstUser;
use super::jaas::{self, File, Module};
use super::realm::Realm;
use super::scram::{Hello, Scram};
use super::{Keys, Mechanism, oauth};
use crate::metadata::MetadataImage;

fn keys(text: &str) -> Keys {
    let mut keys = Keys::default();
    keys.read("f", text);
    keys
}

#[test]
fn both_sides_of_scram_say_what_rfc_7677_does() {
    let known = Scram::Sha256.credential(
        b"pencil",
        &BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(),
        4096,
    );
    let client = Hello::new("user", false, "rOprNGfwEbeRWgbNEkqO");
    let server = Hello::parse(&client.message()).unwrap();
    let challenge = server.challenge(&known, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0");
    let (proof, signature) = client.prove(Scram::Sha256, "pencil", &challenge).unwrap();
    assert!(proof.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
    assert_eq!(signature, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(
        server.verify(Scram::Sha256, &known, &challenge, &proof),
        Some(signature)
    );

    let replayed = server.verify(
        Scram::Sha256,
        &known,
        &server.challenge(&known, "another"),
        &proof,
    );
    assert_eq!(replayed, None);
    assert_eq!(
        client.prove(Scram::Sha256, "pencil", &challenge.replace("4096", "1")),
        None
    );
    assert_eq!(
        Hello::parse(&Hello::new("a,=2C", false, "r").message())
            .unwrap()
            .name,
        "a,=2C"
    );
}

#[test]
fn a_listeners_own_jaas_comes_before_the_others() {
    let text = "/* ours */ KafkaServer {\n a.ScramLoginModule required username=scram;\n\
                a.PlainLoginModule REQUIRED // the rest\n username = 'a \\'b;//' ;\n};\n\
                inner.KafkaServer { a.PlainLoginModule required username=\"inner\"; };";
    let file = File::parse("jaas.conf", text).unwrap();
    let all = keys(&format!(
        "listener.name.outer.plain.{}=a required username=line;",
        jaas::KEY
    ));
    let name = |listener| {
        let keys = all.of_listener(listener).within("PLAIN");
        let module = Module::find(&keys, file.of_listener(listener), Mechanism::Plain)
            .unwrap()
            .unwrap();
        module.option("username").unwrap().to_owned()
    };
    assert_eq!(
        ["OTHER", "INNER", "OUTER"].map(name),
        ["a 'b;//", "inner", "line"]
    );

    let wrong = File::parse("jaas.conf", &text.replace("' ;", "'")).unwrap_err();
    assert_eq!(
        wrong,
        "jaas.conf:5: JAAS config entry not terminated by semi-colon"
    );

    for end in 0..text.len() {
        assert!(
            File::parse("f", &text[..end])
                .err()
                .is_none_or(|it| !it.contains("scram"))
        );
    }
}

#[test]
fn quoted_words_have_the_escapes_of_java() {
    let file = File::parse("f", r#"A { a required b="\a\b\f\v\1011\477\18\q\\\7"; };"#).unwrap();
    assert_eq!(
        file.section("A")[0].option("b"),
        Some("\u{7}\u{8}\u{c}\u{b}A1'7\u{1}8q\\\u{7}")
    );
}

#[test]
fn the_values_of_a_jaas_file_may_name_properties() {
    let password = |written: &str| {
        let file =
            File::parse("f", &format!("A {{ a required password=\"{written}\"; }};")).unwrap();
        let file = file.expanded(|name| match name {
            "p" => Some("${x}".to_owned()),
            "empty" => Some(String::new()),
            _ => None,
        });
        file.map(|file| file.section("A")[0].option("password").unwrap().to_owned())
    };
    assert_eq!(
        password("a${p}b${empty}${{p}}$p${p").unwrap(),
        "a${x}b${{p}}$p${p"
    );
    assert_eq!(password("").unwrap(), "");
    assert!(password("${empty}").is_err());
    assert!(!password("${hunter2}").unwrap_err().contains("hunter2"));
}

/// Whether a listener with these JAAS lines and this file takes each `(name, password)` by PLAIN.
fn takes<const N: usize>(lines: &str, file: &str, logins: [(&str, &str); N]) -> [bool; N] {
    let keys = keys(&format!("sasl.enabled.mechanisms=PLAIN\n{lines}")).of_listener("OUTER");
    let file = File::parse("f", file).unwrap();
    let realm = Realm::new(&keys, file.of_listener("OUTER"), |_| {
        unreachable!("there is no key set")
    })
    .unwrap();
    logins.map(|(name, password)| {
        realm
            .check_password(&MetadataImage::default(), name, password)
            .is_some()
    })
}

#[test]
fn a_jaas_line_without_a_mechanism_yields_to_the_file() {
    let file = "KafkaServer { a.PlainLoginModule required user_kim=new; };";
    let line = "sasl.jaas.config=a.PlainLoginModule required user_kim=old;";
    let logins = [("kim", "new"), ("kim", "old")];
    assert_eq!(takes(line, file, logins), [true, false]);
    assert_eq!(
        takes(&format!("listener.name.outer.{line}"), file, logins),
        [true, false]
    );
    assert_eq!(
        takes(&format!("listener.name.outer.plain.{line}"), file, logins),
        [false, true]
    );
    assert_eq!(takes(line, "", logins), [false, true]);
}

#[test]
fn the_users_of_plain_are_those_of_all_its_modules() {
    let file = "KafkaServer { a.PlainLoginModule required user_kim=one;\n\
                a.ScramLoginModule required user_park=one;\n\
                a.PlainLoginModule required user_kim=two user_lee=two; };";
    let logins = [
        ("kim", "one"),
        ("kim", "two"),
        ("lee", "two"),
        ("park", "one"),
    ];
    assert_eq!(takes("", file, logins), [true, false, true, false]);
}

#[test]
fn unsigned_tokens_are_taken_where_jaas_asks_for_them() {
    let keys = keys(
        "sasl.enabled.mechanisms=OAUTHBEARER\nsasl.jaas.config=a required unsecuredLoginStringClaim_sub=kim;",
    );
    let realm = Realm::new(&keys, &[], |_| unreachable!("there is no key set")).unwrap();
    let module = Module::find(&keys, &[], Mechanism::OAuthBearer)
        .unwrap()
        .unwrap();
    let token = ottla_auth::oauth::unsigned_token(&module, 0).unwrap();
    let user = realm.check_token(&token, 600_000).unwrap();
    assert_eq!(user.principal, "User:kim");
    assert_eq!(
        realm.lifetime_ms(Mechanism::OAuthBearer, &user, 600_000),
        Some(3_000_000)
    );
    assert_eq!(
        realm.check_token(&token, 3_630_000),
        Err("the token has expired")
    );
}

#[test]
fn a_signed_token_says_when_it_was_issued() {
    #[derive(Debug)]
    struct Credulous;
    impl oauth::Signers for Credulous {
        fn have_signed(&self, _: &str, _: Option<&str>, _: &[u8], _: &[u8]) -> bool {
            true
        }
    }

    let validator =
        oauth::Validator::new(&Keys::default(), None, Some(Arc::new(Credulous))).unwrap();
    let refusal = |more: &str| {
        let header = BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256"}"#);
        let claims = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"sub":"kim","exp":900{more}}}"#));
        validator
            .validate(&format!("{header}.{claims}.AAAA"), 0)
            .err()
    };
    assert_eq!(refusal(r#","iat":0"#), None);
    assert_eq!(refusal(""), Some("the token has no iat"));
    assert_eq!(
        refusal(r#","iat":0,"nbf":600"#),
        Some("the token is not valid yet")
    );
}

#[test]
fn a_wrong_first_user_is_refused_without_its_password() {
    assert!(
        FirstUser::parse(
            "SCRAM-SHA-256=[name=a,salt=\"YQ==\",saltedpassword=\"YQ==\",iterations=8192]"
        )
        .is_ok()
    );

    for list in [
        "password=hunter2",
        "name=a",
        "name=a,password=x,hunter2",
        "name=a,password=hunter2,iterations=1",
    ] {
        assert!(
            !FirstUser::parse(&format!("SCRAM-SHA-512=[{list}]"))
                .unwrap_err()
                .contains("hunter2")
        );
    }
}
