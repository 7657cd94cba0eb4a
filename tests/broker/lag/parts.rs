//! The console's way to the parts.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use ottla_tests::part::{PATIENCE, call, eventually};
use ottla_tests::peer::configured::{Folder, beside, own};
use ottla_tests::peer::{Kind, Peer, free_ports};
use serde_json::json;

use crate::lag::site::{address, curl, get, has, read_request};

/// A part that answers with the request. At `/stream` it sends one line, and waits for the end of
/// the connection.
pub struct Echo {
    pub url: String,
    ended_streams: Receiver<()>,
}

impl Echo {
    pub fn start() -> Self {
        let listener = TcpListener::bind(address(0)).unwrap();
        let (ended, ended_streams) = mpsc::channel();
        let url = format!("http://{}", listener.local_addr().unwrap());
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (head, body) = read_request(&stream);
                // A client that has left must not end the part for the next one.
                _ = write!(
                    stream,
                    "HTTP/1.1 207 X\r\nContent-Type: text/html\r\nSet-Cookie: a=b\r\n\r\n{head}{body}\n"
                );
                if head.contains("/stream ") {
                    _ = (stream.read(&mut [0]), ended.send(()));
                }
            }
        });
        Self { url, ended_streams }
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_request_reaches_only_a_named_part_and_only_as_json() {
    let part = Echo::start();
    let [closed] = free_ports();
    let sql = format!("{}/base/", part.url);
    let registry = format!("http://{}", address(closed));
    let node = Peer::start(
        Kind::Ottla,
        &[
            ("ottla.console.sql.url", &sql),
            ("ottla.console.registry.url", &registry),
        ],
    );
    let ask = |path: &str, options: &[&str]| {
        curl(&format!("{}/console/api/{path}", node.page()), options)
    };
    let json = "Content-Type: application/vnd.ksql.v1+json; charset=utf-8";

    let said = ask(
        "sql/a%2Fb?c=%ED%95%9C",
        &[
            "--include",
            "-H",
            json,
            "-H",
            "Cookie: mine",
            "-X",
            "PUT",
            "--data",
            "{}",
        ],
    );
    assert!(
        said.starts_with("207")
            && said.contains("put /base/a%2fb?c=%ed%95%9c http")
            && said.ends_with("{}"),
        "{said}"
    );

    assert!(said.contains("content-security-policy: sandbox"), "{said}");
    assert!(
        !["cookie", "forwarded", "ottla-error"]
            .iter()
            .any(|word| said.contains(word)),
        "{said}"
    );
    assert!(ask("sql/", &["-H", "X-Forwarded-For: 10.0.0.7"]).contains("10.0.0.7"));

    let folder = Folder::create();
    let large = format!("@{}", folder.write("body", &"x".repeat((8 << 20) + 1)));
    for (path, options, status, words) in [
        (
            "sql/ksql",
            &["--data", "a=b"][..],
            "415",
            "application/json",
        ),
        ("sql/ksql", &["-X", "DELETE"], "207", "delete /base/ksql"),
        ("sql/ksql", &["-X", "POST"], "207", "post /base/ksql"),
        ("sql/ksql", &["-X", "TRACE"], "405", "TRACE"),
        (
            "sql/ksql",
            &["-H", json, "--data-binary", &large],
            "413",
            "at most",
        ),
        ("sql/../other", &[], "400", ".."),
        ("sql/%2e%2e%2fother", &[], "400", ".."),
        ("registry/subjects", &[], "503", "part_not_running"),
        (
            "connect/connectors",
            &[],
            "503",
            "ottla connect-distributed",
        ),
        ("mail/", &[], "404", "not_found"),
    ] {
        let said = ask(path, options);
        assert!(
            said.starts_with(status) && said.contains(words),
            "{path} {options:?}: {said}"
        );
    }

    let mut visitor = TcpStream::connect(node.controller_address()).unwrap();
    visitor.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(
        visitor,
        "GET /console/api/sql/stream HTTP/1.1\r\nHost: localhost\r\n\r\n"
    )
    .unwrap();

    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains("get /base/stream") {
        let mut byte = [0];
        visitor
            .read_exact(&mut byte)
            .expect("the answer flows before it has ended");
        read.extend(byte);
    }

    drop(visitor);
    part.ended_streams
        .recv_timeout(PATIENCE)
        .expect("the part's connection ends with the visitor's");
}

#[test]
#[ignore = "takes long on real servers"]
fn the_file_roots_of_connect_hold_through_the_console() {
    let folder = Folder::create();
    let [kafka, page, connect] = free_ports();
    let mut up = own(&["up", "--without", "registry,sql,lake"]);
    for setting in [
        format!("listeners=PLAINTEXT://{}", address(kafka)),
        format!("log.dirs={}", folder.path("data")),
        format!("ottla.http.listeners={}", address(page)),
        format!("connect.listeners=http://{}", address(connect)),
    ] {
        up.args(["--override", &setting]);
    }

    let mut up = beside(up);
    up.until_said("Kafka Connect started", 1);
    let api = format!("http://{}/console/api", address(page));
    let parts =
        json!({ "parts": { "connect": { "configured": true }, "sql": { "configured": false } } });
    assert!(has(&get(&format!("{api}/server")).json(), &parts));

    let config = json!({ "connector.class": "FileStreamSource", "topic": "t", "file": folder.write("lines", "a\n") });
    let put = |headers: &[(&str, &str)]| {
        call(
            "PUT",
            &format!("{api}/connect/connectors/lines/config"),
            headers,
            &config.to_string(),
        )
        .unwrap()
    };
    eventually("a visitor from elsewhere is refused the file", || {
        let answer = put(&[("x-forwarded-for", "10.0.0.7")]);
        assert!(answer.status >= 400, "{answer:?}");
        answer
            .text
            .contains("ottla.connect.file.roots")
            .then_some(())
    });
    eventually("a visitor on this machine is not", || {
        (put(&[]).status / 100 == 2).then_some(())
    });
    up.stop();
}

#[test]
#[ignore = "takes long on real servers"]
fn a_wrong_url_stops_the_start() {
    let folder = Folder::create();
    let file = folder.write(
        "console.properties",
        "listeners=http://127.0.0.1:0\nottla.console.sql.url=localhost:8088",
    );
    let ended = ottla_tests::program::run(own(&["console", &file]));
    assert!(
        ended
            .err
            .contains("console.properties:2: ottla.console.sql.url: the address is http://"),
        "{ended:?}"
    );
}
