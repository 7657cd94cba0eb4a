//! The client against a server on loopback that gives prepared answers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::HttpRegistry;
use crate::Format;
use crate::registry::{Definition, Deserializer, ErrorKind, Registry, SchemaSerde, Settings};
use crate::wire::SchemaId;

const STRING: (u16, &str) = (200, r#"{"schema": "\"string\""}"#);

/// The address, and in the end the requests. The status 0 hangs up.
fn server(answers: &[(u16, &'static str)]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let answers = answers.to_vec();
    let address = listener.local_addr().unwrap().to_string();
    let answer = move |(status, body): (u16, &str)| {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let mut request = String::new();
        while stream.read_line(&mut request).unwrap() > 2 {}
        let length = request
            .lines()
            .find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        stream
            .by_ref()
            .take(length.unwrap_or(0))
            .read_to_string(&mut request)
            .unwrap();

        if status != 0 {
            write!(
                stream.get_mut(),
                "HTTP/1.0 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
        request
    };
    (
        address,
        thread::spawn(move || answers.into_iter().map(answer).collect()),
    )
}

fn client(urls: &str, more: &[(&str, &str)]) -> HttpRegistry {
    let settings = [
        ("schema.registry.url", urls),
        ("max.retries", "1"),
        ("retries.wait.ms", "0"),
    ];
    HttpRegistry::with_settings(settings.iter().chain(more).copied()).unwrap()
}

#[test]
fn the_next_address_is_tried_and_the_answer_kept() {
    let (first, failing) = server(&[(0, ""), (503, "")]);
    let (second, working) = server(&[(500, ""), STRING]);
    let registry = client(
        &format!("http://{first}, http://kim:p%40ss@{second}/base/"),
        &[],
    );
    for _ in 0..2 {
        assert_eq!(
            registry.schema(SchemaId::Id(1), Some("a/한")).unwrap().text,
            "\"string\""
        );
    }

    assert!(
        failing
            .join()
            .unwrap()
            .iter()
            .all(|request| !request.contains("Authorization"))
    );

    let request = working.join().unwrap().remove(1);
    assert!(
        request.starts_with("GET /base/schemas/ids/1?subject=a%2F%ED%95%9C HTTP/1.1"),
        "{request}"
    );
    assert!(
        request.contains("Authorization: Basic a2ltOnBAc3M="),
        "{request}"
    );
}

#[test]
fn failures_are_told_apart_and_show_no_password() {
    let unknown = (
        404,
        r#"{"error_code": 40403, "message": "Schema 1 not found"}"#,
    );
    let (address, _) = server(&[
        unknown,
        (404, "<html>"),
        (200, "<html>"),
        (401, ""),
        (502, ""),
        (0, ""),
    ]);
    let registry = client(&format!("http://kim:secret@{address}"), &[]);
    let errors = [1, 2, 3, 4, 5].map(|id| registry.schema(SchemaId::Id(id), None).unwrap_err());
    let kinds = [
        ErrorKind::NotFound,
        ErrorKind::Setting,
        ErrorKind::Setting,
        ErrorKind::Denied,
        ErrorKind::Unreachable,
    ];
    assert_eq!(errors.each_ref().map(|error| error.kind), kinds);
    let invalid = HttpRegistry::new("kim:secret@registry:8081").unwrap_err();
    assert!(!format!("{errors:?} {registry:?} {invalid}").contains("secret"));
}

#[test]
fn a_token_is_fetched_from_the_identity_provider() {
    let (issuer, grants) = server(&[(200, r#"{"access_token": "t0"}"#)]);
    let (address, requests) = server(&[(200, "[]")]);
    let issuer = format!("http://{issuer}/token");
    let login = [
        ("bearer.auth.credentials.source", "OAUTHBEARER"),
        ("bearer.auth.issuer.endpoint.url", &issuer),
        ("bearer.auth.client.id", "a"),
        ("bearer.auth.client.secret", "b"),
    ];
    assert_eq!(
        client(&format!("http://{address}"), &login).subjects(),
        Ok(Vec::new())
    );
    assert!(grants.join().unwrap()[0].ends_with("grant_type=client_credentials"));
    assert!(requests.join().unwrap()[0].contains("Authorization: Bearer t0"));
}

#[test]
fn an_old_registry_serves_async_code() {
    let found = (200, r#"{"id": 3, "version": 1, "schema": "\"string\""}"#);
    let (address, requests) = server(&[(200, r#"{"id": 3}"#), found, STRING]);
    let registry = Arc::new(client(&format!("http://{address}"), &[]));
    let serde =
        SchemaSerde::<String>::new(registry, Definition::new(Format::Avro, "\"string\"")).unwrap();
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(async {
            let bytes = serde.serialize_async("t", &"a".into()).await.unwrap();
            assert_eq!(bytes, b"\0\0\0\0\x03\x02a");
            assert_eq!(
                serde.deserialize_async("t", &bytes, None).await.unwrap(),
                "a"
            );
        });
    assert!(requests.join().unwrap()[0].ends_with(r#"{"schema":"\"string\""}"#));
}

#[test]
fn a_failed_lookup_does_not_call_the_schema_foreign() {
    let unknown = (
        404,
        r#"{"error_code": 40403, "message": "Schema not found"}"#,
    );
    let (address, _) = server(&[STRING, (401, ""), unknown]);
    let registry = Arc::new(client(&format!("http://{address}"), &[]));
    let deserializer = Deserializer::new(registry, Settings::default()).only_of_topics(true);

    for expected in [
        "cannot be looked up in t-value",
        "is not among those of t-value",
    ] {
        let error = deserializer
            .deserialize("t", b"\0\0\0\0\x01\x02a", None)
            .unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
