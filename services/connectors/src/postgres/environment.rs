//! The demands for security that libpq takes from outside a URL: a service, variables, and the
//! files in `~/.postgresql`. Only `ottla capture` reads them, since a worker's environment is not
//! that of the user who creates a connector.

use std::env;
use std::path::{Path, PathBuf};

use crate::database::{AuthMethod, Parameters, Security, TlsMode};

/// libpq's variables, and the parameters that they supply.
const VARIABLES: [(&str, &str); 14] = [
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGGSSENCMODE", "gssencmode"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLCERTMODE", "sslcertmode"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGSSLKEY", "sslkey"),
    ("PGSSLMAXPROTOCOLVERSION", "ssl_max_protocol_version"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGSSLMODE", "sslmode"),
    ("PGSSLNEGOTIATION", "sslnegotiation"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLSNI", "sslsni"),
];
/// The folders of `pg_service.conf` that Debian's and Red Hat's libpq are built with.
const SYSTEM_FOLDERS: [&str; 3] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/etc"];

/// Adds the environment's demands to the parameters of a URL, whose own take precedence.
pub(crate) fn add_defaults(url: &mut Parameters) -> Result<(), String> {
    let mut defaults = parameters()?;
    if url.is_on("ssl") || url.is_on("requiressl") {
        defaults.remove("sslmode");
    }
    // A key without a certificate would be read as a key store.
    if url.text("sslcert").or(defaults.text("sslcert")).is_none() {
        defaults.remove("sslkey");
    }
    url.add_defaults(defaults);
    add_home_files(url);
    Ok(())
}

/// Adds the environment's demands to those that a connector has stored. Both hold, so the stricter
/// of two counts. The environment's files take precedence, since they are on this machine.
pub(crate) fn tighten(stored: &Security) -> Result<Security, String> {
    let mut parameters = parameters()?;
    let mode = parameters.get("sslmode").and_then(TlsMode::from_name);
    if mode.is_some_and(|mode| mode < stored.tls.mode) {
        parameters.remove("sslmode");
    }
    if parameters.get("sslrootcert") == Some("system") {
        parameters.add_default("sslmode", TlsMode::VerifyFull.name());
    }
    if parameters.text("sslcert").is_none() {
        parameters.remove("sslkey");
    }

    for (name, value) in stored.to_postgres() {
        parameters.add_default(name, &value);
    }
    // A connector that verifies without a root has chosen the system's authorities.
    if !stored.tls.verifies_postgres() {
        add_home_files(&mut parameters);
    }

    let mut both = Security::of_postgres(&parameters).map_err(|refusal| refusal.to_string())?;
    both.tls.only_version = both.tls.only_version.max(stored.tls.only_version);
    both.channel_binding = both.channel_binding.max(stored.channel_binding);
    for method in &stored.refused_methods {
        if !both.refused_methods.contains(method) {
            both.refused_methods.push(*method);
        }
    }
    if both.refused_methods.len() == AuthMethod::ALL.len() {
        return Err("PGREQUIREAUTH and the capture's require_auth share no method".to_owned());
    }
    Ok(both)
}

/// Collects the security parameters of the service `PGSERVICE`, and below them the variables.
fn parameters() -> Result<Parameters, String> {
    let service = variable("PGSERVICE").map(|name| find_service(&name));
    let service = service.transpose()?.unwrap_or_default();

    let mut parameters = Parameters::default();
    for (name, parameter) in VARIABLES {
        if let Some(value) = service.get(parameter).map(str::to_owned).or(variable(name)) {
            parameters.add_default(parameter, &value);
        }
    }
    if variable("PGREQUIRESSL").is_some_and(|flag| flag.starts_with('1')) {
        parameters.add_default("sslmode", TlsMode::Require.name());
    }

    // libpq goes on without a client's certificate whose file is missing.
    if !parameters
        .get("sslcert")
        .is_some_and(|path| Path::new(path).exists())
    {
        parameters.remove("sslcert");
    }
    Ok(parameters)
}

/// Reads a service's parameters from the user's file, or else from the system's.
fn find_service(name: &str) -> Result<Parameters, String> {
    let own = variable("PGSERVICEFILE").map(PathBuf::from);
    let own = own.or_else(|| Some(env::home_dir()?.join(".pg_service.conf")));
    let folders = variable("PGSYSCONFDIR").map_or_else(
        || SYSTEM_FOLDERS.map(PathBuf::from).to_vec(),
        |folder| vec![folder.into()],
    );
    let of_system = folders.iter().map(|folder| folder.join("pg_service.conf"));

    let header = format!("[{name}]");
    for path in own.into_iter().chain(of_system) {
        let text = ottla_process::text::read(&path).unwrap_or_default();
        let mut lines = text.lines().map(str::trim);
        if !lines.any(|line| line.starts_with(&header)) {
            continue;
        }

        let mut service = Parameters::default();
        let section = lines.take_while(|line| !line.starts_with('['));
        for line in section.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            match line.split_once('=') {
                Some((key, value)) if !key.starts_with("ldap") => {
                    service.add_default(key.trim(), value.trim());
                }
                _ => {
                    return Err(format!(
                        "the service {name} in {} has a line that is not NAME=VALUE",
                        path.display()
                    ));
                }
            }
        }
        return Ok(service);
    }
    Err(format!(
        "PGSERVICE names the service {name}, which no service file defines"
    ))
}

/// Adds the files that libpq uses by default, if they exist.
fn add_home_files(parameters: &mut Parameters) {
    let Some(home) = env::home_dir() else { return };
    let mut files = vec![("sslrootcert", "root.crt"), ("sslcrl", "root.crl")];
    if parameters.text("sslcert").is_some() {
        files.push(("sslkey", "postgresql.key"));
    }

    for (name, file) in files {
        let path = home.join(".postgresql").join(file);
        if path.exists() {
            parameters.add_default(name, &path.to_string_lossy());
        }
    }
}

fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}
