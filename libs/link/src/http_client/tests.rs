use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread::{self, JoinHandle};

use hyper_util::client::proxy::matcher::Matcher;

use super::*;
use crate::links::wait;

/// Responds with these statuses on one connection, and gives the heads of the requests. The status
/// 0 hangs up, and takes another connection.
fn server(statuses: &'static [u16]) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let mut heads = String::new();
        for status in statuses {
            while stream.read_line(&mut heads).unwrap() > 2 {}
            if *status == 0 {
                drop(stream);
                stream = BufReader::new(listener.accept().unwrap().0);
                continue;
            }
            let response = format!("HTTP/1.1 {status} So\r\nContent-Length: 0\r\n\r\n");
            stream.get_mut().write_all(response.as_bytes()).unwrap();
        }
        heads
    };
    (address, thread::spawn(serve))
}

fn get(client: &Client, url: &str) -> io::Result<u16> {
    wait(client.send(Request::get(url).body(Bytes::new()).unwrap(), 0))
        .map(|it| it.status().as_u16())
}

fn behind(proxy: &str) -> Client {
    let proxies = Proxies::named(&format!("http://kim:tulip@{proxy}"), "").unwrap();
    Client::new(Dialer {
        tls: None,
        proxies,
        connect_timeout: None,
    })
}

#[test]
fn a_connection_is_reused_a_closed_one_replaced_and_a_refused_one_keeps_its_kind() {
    let (address, heads) = server(&[200, 404, 0, 201]);
    let client = Client::direct(None);
    let url = format!("http://{address}/a");

    // On one thread the connection is back in the pool before the next request looks for it.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    for status in [200, 404, 201] {
        let sent = client.send(Request::get(&url).body(Bytes::new()).unwrap(), 0);
        assert_eq!(runtime.block_on(sent).unwrap().status(), status);
    }

    assert_eq!(heads.join().unwrap().matches("GET /a HTTP/1.1").count(), 4);
    assert_eq!(
        get(&Client::direct(None), &url).unwrap_err().kind(),
        io::ErrorKind::ConnectionRefused
    );
}

#[test]
fn a_proxy_gets_the_whole_url_and_its_login() {
    let (proxy, heads) = server(&[200]);
    assert_eq!(get(&behind(&proxy), "http://shop.invalid/a").unwrap(), 200);
    let head = heads.join().unwrap();
    assert!(
        head.starts_with("GET http://shop.invalid/a HTTP/1.1"),
        "{head}"
    );
    assert!(
        head.contains("Proxy-Authorization: Basic a2ltOnR1bGlw"),
        "{head}"
    );
}

#[test]
fn a_refused_tunnel_names_the_proxy_without_its_password() {
    let (proxy, heads) = server(&[407]);
    let error = get(&behind(&proxy), "https://shop.invalid/a")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains(&proxy) && !error.contains("tulip"),
        "{error}"
    );

    let head = heads.join().unwrap();
    assert!(
        head.starts_with("CONNECT shop.invalid:443 ") && head.contains("a2ltOnR1bGlw"),
        "{head}"
    );
}

/// No address is called.
#[test]
fn local_and_excluded_hosts_have_no_proxy() {
    let matcher = Matcher::builder()
        .all("proxy.invalid:3128")
        .no(".own.invalid")
        .build_strict()
        .unwrap();
    let proxies = Proxies {
        matcher: Some(Arc::new(matcher)),
        includes_local: false,
    };
    let has_proxy = |host| {
        proxies
            .find(&format!("http://{host}/").parse().unwrap())
            .is_some()
    };

    for host in [
        "LOCALHOST:80",
        "a.localhost.",
        "127.0.0.2",
        "[::1]",
        "[::ffff:127.0.0.1]",
        "a.own.invalid",
    ] {
        assert!(!has_proxy(host), "{host}");
    }
    assert!(has_proxy("localhost.invalid"));
    assert!(Proxies::named("no address", "").is_none());
}
