//! `ottla certs`: creates a certificate authority, certificates and a first user, and prints the
//! settings that use them.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use ottla_tools::options::{OptionSpec, Options, value};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, ServerName};

use crate::output::{print_failure, print_success};
use ottla_link::providers::property_line;
use ottla_link::tls::pem;
use ottla_process::nonce;

pub(crate) const HELP: &str = "\
USAGE: ottla certs DIR [--host NAME]... [--client NAME]... [--days N]

Makes in DIR what a cluster needs for TLS and logins, and prints the lines for server.properties.
The authority and the password that DIR has already are kept, so running it again renews.

  --host NAME    A name or address by which a node is reached; localhost always is one.
                 server.pem is made anew if a host is given, or if there is none yet.
  --client NAME  Makes NAME.client.pem, a certificate of User:CN=NAME, for mutual TLS.
  --days N       How long the certificates hold: 825 days. The authority holds for 20 years.
";
static OPTIONS: [OptionSpec; 3] = [
    value("host", "", ""),
    value("client", "", ""),
    value("days", "", ""),
];
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const AUTHORITY: &str = "Ottla authority";
/// The common name of all nodes.
const NODE: &str = "ottla";
const SECRET: u32 = 0o600;
const PUBLIC: u32 = 0o644;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// Runs `ottla certs`, which creates a certificate authority, certificates and a first user.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    if arguments
        .iter()
        .any(|argument| argument == "--help" || argument == "-h")
    {
        return print_success(HELP);
    }

    match Options::parse(&[&OPTIONS], arguments)
        .map_err(Into::into)
        .and_then(|options| create_certificates(&options))
    {
        Ok(lines) => print_success(&lines),
        Err(error) => print_failure(error.to_string().trim_end()),
    }
}

/// Creates the requested certificates, and returns the settings to print.
fn create_certificates(options: &Options) -> Outcome<String> {
    let [directory] = &options.rest[..] else {
        return Err(HELP.into());
    };
    let days = options
        .value("days")
        .unwrap_or("825")
        .parse()
        .ok()
        .filter(|days| (1..=7_300).contains(days));
    let days = days.ok_or("--days takes a number from 1 to 7300")?;

    if let Some(host) = options
        .values("host")
        .find(|host| ServerName::try_from(host.trim_start_matches("*.")).is_err())
    {
        return Err(
            format!("--host {host}: it is no name or address of a host (and has no port)").into(),
        );
    }

    if let Some(name) = options
        .values("client")
        .find(|name| ["", NODE].contains(name) || name.contains('/'))
    {
        return Err(format!(
            "--client {name}: the name is that of a file, and {NODE} is taken by nodes"
        )
        .into());
    }

    let made = std::fs::create_dir_all(directory).and_then(|()| std::path::absolute(directory));
    let folder = Folder(made.map_err(|error| format!("{directory}: {error}"))?);
    if folder.0.to_string_lossy().contains([':', '}']) {
        return Err(format!(
            "{}: a reference to a file cannot have : or }} in its path. Take another directory",
            folder.0.display()
        )
        .into());
    }
    let authority = folder.authority()?;
    if options.has("host") || folder.read("server.pem")?.is_none() {
        let hosts = options
            .values("host")
            .chain(["localhost", "127.0.0.1", "::1"]);
        let mut server = certificate_params(NODE, hosts.map(str::to_owned).collect(), days)?;
        // A node is a client of the others.
        server.extended_key_usages = vec![ServerAuth, ClientAuth];
        folder.issue("server.pem", server, &authority)?;
    }

    for name in options.values("client") {
        let mut client = certificate_params(name, Vec::new(), days)?;
        client.extended_key_usages = vec![ClientAuth];
        folder.issue(&format!("{name}.client.pem"), client, &authority)?;
    }
    folder.settings(options.values("host").next().unwrap_or("localhost"))
}

/// Builds certificate parameters for a common name and hosts, valid from yesterday until `days`
/// from now.
fn certificate_params(name: &str, hosts: Vec<String>, days: u32) -> Outcome<CertificateParams> {
    let mut subject = CertificateParams::new(hosts)?;
    subject.distinguished_name = DistinguishedName::new();
    subject.distinguished_name.push(DnType::CommonName, name);
    // The clock of another machine may be behind.
    subject.not_before = (SystemTime::now() - DAY).into();
    subject.not_after = (SystemTime::now() + DAY * days).into();
    Ok(subject)
}

/// The directory that holds the generated keys and certificates.
struct Folder(PathBuf);

impl Folder {
    /// Loads the directory's certificate authority, or creates one if the directory has no
    /// certificates yet.
    fn authority(&self) -> Outcome<Issuer<'static, KeyPair>> {
        let mut authority = certificate_params(AUTHORITY, Vec::new(), 7_305)?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = match (self.read("ottla-ca.key")?, self.read("ca.pem")?) {
            (Some(key), Some(_)) => {
                KeyPair::try_from(&PrivateKeyDer::from_pem_slice(key.as_bytes())?)?
            }
            (None, None) if self.read("server.pem")?.is_none() => {
                let key = KeyPair::generate()?;
                self.write(
                    "ottla-ca.key",
                    &pem("PRIVATE KEY", key.serialized_der()),
                    SECRET,
                )?;
                self.write(
                    "ca.pem",
                    &pem("CERTIFICATE", authority.self_signed(&key)?.der()),
                    PUBLIC,
                )?;
                key
            }
            _ => {
                let sentence = "has certificates, but not both ca.pem and ottla-ca.key: take another directory";
                return Err(format!("{} {sentence}", self.0.display()).into());
            }
        };
        Ok(Issuer::new(authority, key))
    }

    /// Generates a key and a certificate signed by `by`, and writes both to `file` as PEM.
    fn issue(
        &self,
        file: &str,
        mut subject: CertificateParams,
        by: &Issuer<'_, KeyPair>,
    ) -> Outcome<()> {
        subject.is_ca = IsCa::ExplicitNoCa;
        subject.use_authority_key_identifier_extension = true;
        subject.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        let key = KeyPair::generate()?;
        let certificate = pem("CERTIFICATE", subject.signed_by(&key, by)?.der());
        self.write(
            file,
            &(pem("PRIVATE KEY", key.serialized_der()) + &certificate),
            SECRET,
        )
    }

    /// Writes the administrator's login: `admin.password` and `admin.properties` for tools, and
    /// `server.secrets` for nodes. Returns the matching TLS and SASL settings to add to
    /// `server.properties`.
    fn settings(&self, host: &str) -> Outcome<String> {
        const MODULES: &str = "org.apache.kafka.common.security";
        let password = self
            .read("admin.password")?
            .map_or_else(nonce, |text| Ok(text.trim().to_owned()))?;
        self.write("admin.password", &format!("{password}\n"), SECRET)?;

        let path = |file| self.0.join(file).display().to_string();
        let trust = format!(
            "ssl.truststore.type=PEM\n{}",
            property_line("ssl.truststore.location", &path("ca.pem"))
        );
        let login = format!("{MODULES}.plain.PlainLoginModule required username=\"admin\"");
        let client = format!(
            "security.protocol=SASL_SSL\n{trust}sasl.mechanism=PLAIN\n\
             sasl.jaas.config={login} password=\"{password}\";\n"
        );
        self.write("admin.properties", &client, SECRET)?;

        // The quotes are in the file, so a reference that is not resolved is a syntax error rather
        // than a password that everybody knows.
        self.write("server.secrets", &format!("admin=\"{password}\"\n"), SECRET)?;
        let secret = format!("${{file:{}:admin}}", path("server.secrets"));
        let jaas = property_line(
            "listener.name.sasl_ssl.plain.sasl.jaas.config",
            &format!("{login} password={secret} user_admin={secret};"),
        );

        let key = property_line("ssl.keystore.location", &path("server.pem"));
        let admin = path("admin.properties");
        let host = if host.contains(':') {
            format!("[{host}]")
        } else {
            host.to_owned()
        };
        Ok(format!(
            "# `ottla up` runs these lines as they are. In a cluster, put them at the end of each node's file, with its own host.
# Tools log in with --command-config {admin:?}.
listeners=SASL_SSL://:9092,CONTROLLER://:9093
advertised.listeners=SASL_SSL://{host}:9092,CONTROLLER://{host}:9093
listener.security.protocol.map=SASL_SSL:SASL_SSL,CONTROLLER:SSL
controller.listener.names=CONTROLLER
inter.broker.listener.name=SASL_SSL
ssl.keystore.type=PEM
{key}{trust}listener.name.controller.ssl.client.auth=required
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
sasl.mechanism.inter.broker.protocol=PLAIN
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
{jaas}listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={MODULES}.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:CN={NODE}
"
        ))
    }

    fn read(&self, file: &str) -> Outcome<Option<String>> {
        let path = self.0.join(file);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => Ok(Some(
                read.map_err(|error| format!("{}: {error}", path.display()))?,
            )),
        }
    }

    /// Writes a file by a rename, so that a running server never reads half of it.
    fn write(&self, file: &str, text: &str, mode: u32) -> Outcome<()> {
        let path = self.0.join(file);
        let draft = self.0.join(format!(".{}", nonce()?));
        let created = std::fs::File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&draft);
        let written = created.and_then(|mut file| {
            file.write_all(text.as_bytes())
                .and_then(|()| file.sync_all())
        });
        let placed = written.and_then(|()| std::fs::rename(&draft, &path));
        Ok(placed.map_err(|error| format!("{}: {error}", path.display()))?)
    }
}
