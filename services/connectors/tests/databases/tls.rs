//! Connections with TLS: who is trusted, by the URL.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::{fs, thread};

use ottla_tests::databases::{DATABASE, MariaDb, Postgres};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::databases::{servers, take};

/// Writes the authorities `ca.pem` and `other.pem`, and certificates for `localhost` and the user.
fn write_certificates(folder: &Path) {
    let named = |name: &str| {
        let mut parameters = CertificateParams::new([name.to_owned()]).expect("a name");
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters
    };
    let write =
        |name: &str, bytes: &[u8]| fs::write(folder.join(name), bytes).expect("it is written");
    let pem = |label: &str, der: &[u8]| {
        let text = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, der);
        let lines: Vec<_> = text
            .as_bytes()
            .chunks(64)
            .map(String::from_utf8_lossy)
            .collect();
        format!(
            "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
            lines.join("\n")
        )
        .into_bytes()
    };

    let [authority, _] = ["ca", "other"].map(|name| {
        let mut parameters = named(name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(parameters, KeyPair::generate().expect("a key"))
            .expect("an authority");
        write(&format!("{name}.pem"), &pem("CERTIFICATE", issuer.der()));
        issuer
    });

    for name in ["localhost", "tester"] {
        let key = KeyPair::generate().expect("a key");
        write(
            &format!("{name}.pem"),
            &pem(
                "CERTIFICATE",
                named(name)
                    .signed_by(&key, &authority)
                    .expect("a certificate")
                    .der(),
            ),
        );
        write(
            &format!("{name}.key"),
            &pem("PRIVATE KEY", &key.serialize_der()),
        );
        write(&format!("{name}.pk8"), &key.serialize_der());
    }

    // PostgreSQL takes a key that only its own user can read.
    let owner = std::os::unix::fs::MetadataExt::uid(
        &folder.join("data").metadata().expect("the server's files"),
    );
    std::os::unix::fs::chown(folder.join("localhost.key"), Some(owner), None)
        .expect("the key is ours");
    fs::set_permissions(
        folder.join("localhost.key"),
        fs::Permissions::from_mode(0o600),
    )
    .expect("the key is ours");
}

/// Whether a source connects, and what `query` then says.
fn ask(url: &str, query: &str) -> Option<String> {
    let settings = servers::jdbc("Source", url).with(&[
        ("mode", "bulk"),
        ("topic.prefix", "t"),
        ("query", query),
    ]);
    let mut source = settings
        .source()
        .inspect_err(|error| println!("{url}: {error}"))
        .ok()?;
    Some(crate::databases::json(&take(&mut source, 1)[0].value))
}

fn check(url: &str, folder: &Path, query: &str, cases: &[(&str, &str, Option<&str>)]) {
    for (host, parameters, expected) in cases {
        let url = format!(
            "{}?{}",
            url.replace("127.0.0.1", host),
            parameters.replace('@', &format!("{}/", folder.display()))
        );
        assert_eq!(
            ask(&url, query),
            expected.map(|answer| format!(r#"{{"tls":"{answer}"}}"#)),
            "{url}"
        );
    }
}

#[test]
#[ignore = "needs databases and Python"]
fn postgres_is_trusted_as_far_as_sslmode_says() {
    let mut server = Postgres::start();
    let url = server.url(DATABASE);
    let folder = server.directory().to_owned();
    let query =
        "SELECT concat(ssl, client_dn) AS tls FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    check(
        &url,
        &folder,
        query,
        &[
            ("127.0.0.1", "", Some("f")),
            ("127.0.0.1", "sslmode=require", None),
            ("127.0.0.1", "channelBinding=require", None),
        ],
    );

    write_certificates(&folder);
    server.sql(
        "ALTER SYSTEM SET ssl = on; ALTER SYSTEM SET ssl_ca_file = '../ca.pem';
         ALTER SYSTEM SET ssl_cert_file = '../localhost.pem'; ALTER SYSTEM SET ssl_key_file = '../localhost.key'",
    );
    server.restart();

    let cases = [
        ("127.0.0.1", "", Some("t")),
        ("127.0.0.1", "sslmode=disable", Some("f")),
        ("127.0.0.1", "sslmode=require", Some("t")),
        (
            "127.0.0.1",
            "sslmode=verify-ca&sslrootcert=@ca.pem",
            Some("t"),
        ),
        (
            "127.0.0.1",
            "sslmode=verify-ca&sslrootcert=@other.pem",
            None,
        ),
        ("127.0.0.1", "sslmode=verify-full&sslrootcert=@ca.pem", None),
        (
            "localhost",
            "sslmode=verify-full&sslrootcert=@ca.pem",
            Some("t"),
        ),
        ("localhost", "ssl=true", None),
        ("localhost", "sslmode=require&sslrootcert=@other.pem", None),
        ("localhost", "sslrootcert=@missing.pem", Some("t")),
        ("localhost", "sslrootcert=system", None),
        ("localhost", "channelBinding=require", Some("t")),
        ("localhost", "channel_binding=require&sslmode=disable", None),
        ("localhost", "requireAuth=scram-sha-256", Some("t")),
        ("localhost", "requireAuth=md5,none", None),
        (
            "localhost",
            "sslcert=@tester.pem&sslkey=@tester.key",
            Some("t/CN=tester"),
        ),
        (
            "localhost",
            "sslcert=@tester.pem&sslkey=@tester.pk8",
            Some("t/CN=tester"),
        ),
    ];

    check(&url, &folder, query, &cases);
    check(
        &url,
        &folder,
        "SELECT version AS tls FROM pg_stat_ssl WHERE pid = pg_backend_pid()",
        &[(
            "localhost",
            "ssl_max_protocol_version=TLSv1.2",
            Some("TLSv1.2"),
        )],
    );

    // Many times the size of a record of TLS, in both directions.
    let mut sink = servers::jdbc("Sink", &url)
        .with(&[("auto.create", "true")])
        .sink()
        .expect("it starts");
    let query = [
        ("mode", "bulk"),
        ("topic.prefix", "large"),
        ("query", "SELECT repeat('x', 5000000) AS text"),
    ];
    sink.put(take(
        &mut servers::jdbc("Source", &url)
            .with(&query)
            .source()
            .expect("it starts"),
        1,
    ))
    .expect("it is written");
    assert_eq!(server.sql("SELECT length(text) FROM large"), "5000000");
}

#[test]
#[ignore = "needs databases and Python"]
fn mariadb_is_trusted_as_far_as_sslmode_says() {
    let mut server = MariaDb::start();
    let url = server.url(DATABASE);
    let folder = server.directory().to_owned();
    let query = "SELECT IF(variable_value = '', 'f', 't') AS tls FROM information_schema.session_status \
                 WHERE variable_name = 'Ssl_cipher'";
    check(
        &url,
        &folder,
        query,
        &[
            ("127.0.0.1", "", Some("f")),
            ("127.0.0.1", "sslMode=REQUIRED", None),
        ],
    );

    write_certificates(&folder);
    server.restart_with(&["--ssl-cert=../localhost.pem", "--ssl-key=../localhost.key"]);
    let cases = [
        ("127.0.0.1", "", Some("t")),
        ("127.0.0.1", "useSSL=false", Some("f")),
        ("127.0.0.1", "sslMode=REQUIRED", Some("t")),
        (
            "localhost",
            "sslMode=VERIFY_CA&serverSslCert=@other.pem",
            None,
        ),
        (
            "localhost",
            "sslMode=VERIFY_CA&serverSslCert=@ca.pem",
            Some("t"),
        ),
        (
            "127.0.0.1",
            "sslMode=VERIFY_CA&serverSslCert=@ca.pem",
            Some("t"),
        ),
        (
            "127.0.0.1",
            "sslMode=VERIFY_CA&serverSslCert=@other.pem",
            None,
        ),
        (
            "127.0.0.1",
            "sslMode=VERIFY_IDENTITY&serverSslCert=@ca.pem",
            None,
        ),
        (
            "localhost",
            "sslMode=verify-full&serverSslCert=@ca.pem",
            Some("t"),
        ),
    ];
    check(&url, &folder, query, &cases);
}

/// Returns the error of a source whose server is played by `serve`, and the result of that.
fn refusal_of_mock<T: Send>(
    parameters: &str,
    key: CertifiedKey,
    serve: impl FnOnce(&mut StreamOwned<ServerConnection, TcpStream>) -> T + Send,
) -> (String, T) {
    let provider = Arc::new(provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the default versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");

    thread::scope(|scope| {
        let server = scope.spawn(move || {
            let (mut tcp, _) = listener.accept().expect("a client");
            tcp.read_exact(&mut [0; 8]).expect("the request for TLS");
            tcp.write_all(b"S").expect("the client waits");
            let tls = ServerConnection::new(Arc::new(config)).expect("a connection");
            serve(&mut StreamOwned::new(tls, tcp))
        });
        let url = format!("jdbc:postgresql://{address}/shop?{parameters}");
        let settings = servers::jdbc("Sink", &url).with(&[("connection.attempts", "1")]);
        let error = settings.sink().expect_err("it is refused");
        (error.message, server.join().expect("the server's result"))
    })
}

#[allow(deprecated, reason = "the product uses ring too")]
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// A self-signed certificate of `owner`, with which `signer` signs the handshakes.
fn certified(owner: &KeyPair, signer: &KeyPair) -> CertifiedKey {
    let certificate = CertificateParams::default().self_signed(owner);
    let key = PrivateKeyDer::Pkcs8(signer.serialize_der().into());
    CertifiedKey::new(
        vec![certificate.expect("a certificate").der().clone()],
        provider()
            .key_provider
            .load_private_key(key)
            .expect("a key"),
    )
}

#[test]
fn a_login_that_is_ruled_out_gets_no_password() {
    const PLAIN: &[u8] = b"R\0\0\0\x08\0\0\0\x03";
    const MD5: &[u8] = b"R\0\0\0\x0c\0\0\0\x05salt";
    const UNBOUND: &[u8] = b"R\0\0\0\x17\0\0\0\x0aSCRAM-SHA-256\0\0";
    const TRUST: &[u8] = b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I";
    const READY: &[u8] = b"Z\0\0\0\x05I";

    let key = KeyPair::generate().expect("a key");
    for (demand, request, expected) in [
        ("channel_binding=require", PLAIN, "in plain text"),
        ("channel_binding=require", MD5, "by MD5"),
        ("channel_binding=require", UNBOUND, "does not offer it"),
        ("channel_binding=require", TRUST, "no password"),
        ("channel_binding=require", READY, "no password"),
        ("require_auth=scram-sha-256", PLAIN, "in plain text"),
        ("require_auth=!md5", MD5, "by MD5"),
        ("require_auth=!none", TRUST, "no password"),
    ] {
        let (error, answer) = refusal_of_mock(demand, certified(&key, &key), |client| {
            let mut length = [0; 4];
            client.read_exact(&mut length).expect("a startup message");
            let mut startup = vec![0; u32::from_be_bytes(length) as usize - 4];
            client.read_exact(&mut startup).expect("a startup message");
            client.write_all(request).expect("the client waits");
            client.read(&mut [0]).unwrap_or(0)
        });
        assert!(error.contains(expected), "{demand}: {error}");
        assert_eq!(answer, 0, "{demand}: {error}");
    }
}

/// Channel binding would otherwise accept any server that shows a copy of the real certificate.
#[test]
fn a_server_has_to_own_even_a_certificate_that_is_not_verified() {
    let [owner, other] = [(); 2].map(|()| KeyPair::generate().expect("a key"));
    let (error, has_startup) =
        refusal_of_mock("sslmode=require", certified(&owner, &other), |client| {
            client.read_exact(&mut [0]).is_ok()
        });
    assert!(!has_startup && error.contains("BadSignature"), "{error}");
}
