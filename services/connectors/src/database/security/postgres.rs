//! The security parameters of libpq and of PostgreSQL's Java driver.

use super::{AuthMethod, ChannelBinding, ROOT_PEM, Root, Security, Tls, TlsMode, TlsVersion};
use crate::database::{Parameters, Refusal};

const CHANNEL_BINDING: [&str; 2] = ["channelBinding", "channel_binding"];
const REQUIRE_AUTH: [&str; 2] = ["requireAuth", "require_auth"];
const VERSION_MIN: &str = "ssl_min_protocol_version";
const VERSION_MAX: &str = "ssl_max_protocol_version";
/// A connector's settings are one record. Amazon's bundle for all regions has less than this.
const ROOT_PEM_BYTES_MAX: usize = 300 << 10;
/// The methods of `require_auth` that Ottla never logs in by.
const OTHER_METHODS: [&str; 3] = ["gss", "sspi", "oauth"];

const UNSUPPORTED: &[(&str, &[&str])] = &[
    // A service's file may hold any demand.
    ("service", &[]),
    ("sslcertmode", &["allow", "disable"]),
    ("sslNegotiation", &["postgres", "direct"]),
];

impl Security {
    /// The names under which [`Self::to_postgres`] may return a parameter, in all their spellings.
    pub(crate) const POSTGRES_NAMES: [&str; 14] = [
        ROOT_PEM,
        "sslrootcert",
        "sslcert",
        "sslkey",
        "sslpassword",
        "sslmode",
        "sslNegotiation",
        "sslsni",
        VERSION_MIN,
        VERSION_MAX,
        CHANNEL_BINDING[0],
        CHANNEL_BINDING[1],
        REQUIRE_AUTH[0],
        REQUIRE_AUTH[1],
    ];

    /// Reads the parameters of a connection to PostgreSQL.
    pub(crate) fn of_postgres(parameters: &Parameters) -> Result<Self, Refusal> {
        parameters.refuse(UNSUPPORTED)?;
        let channel_binding = match parameters.get_any(&CHANNEL_BINDING) {
            None => ChannelBinding::Prefer,
            Some(name) => match name.to_ascii_lowercase().as_str() {
                "disable" => ChannelBinding::Disable,
                "prefer" => ChannelBinding::Prefer,
                "require" => ChannelBinding::Require,
                _ => return Err(Refusal::unknown_value(CHANNEL_BINDING[1])),
            },
        };
        Ok(Self {
            tls: parse_tls(parameters)?,
            channel_binding,
            refused_methods: refused_methods(parameters.get_any(&REQUIRE_AUTH).unwrap_or(""))?,
        })
    }

    /// Replaces the file of trusted certificates by its content, since a worker may be on another
    /// machine, or may not read it. A file that is not only certificates in PEM keeps its path.
    pub(crate) fn with_embedded_root(mut self) -> Self {
        if let Some(Root::File(path)) = &self.tls.root
            && let Ok(text) = ottla_process::text::read(path)
            && text.contains("-----BEGIN CERTIFICATE-----")
            && !text.contains("PRIVATE KEY")
            && text.len() <= ROOT_PEM_BYTES_MAX
        {
            self.tls.root = Some(Root::Pem(text.trim().to_owned()));
            // With `require`, a worker that does not know the parameter would check nothing.
            self.tls.mode = self.tls.mode.max(TlsMode::VerifyCa);
        }
        self
    }

    /// Returns parameters from which [`Self::of_postgres`] reads the same demands. Paths are made
    /// absolute, since a worker may have another working directory.
    pub(crate) fn to_postgres(&self) -> Vec<(&'static str, String)> {
        let tls = &self.tls;
        let absolute = |path: &Option<String>| {
            let path = path.as_ref()?;
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
            Some(absolute.to_string_lossy().into_owned())
        };
        let only = |version: TlsVersion| {
            (tls.only_version == Some(version)).then(|| version.name().to_owned())
        };
        let channel_binding = match self.channel_binding {
            ChannelBinding::Disable => Some("disable".to_owned()),
            ChannelBinding::Prefer => None,
            ChannelBinding::Require => Some("require".to_owned()),
        };
        let refused = self.refused_methods.iter();
        let refused = Vec::from_iter(refused.map(|method| format!("!{}", method.name())));

        let root = match tls.root.clone() {
            Some(Root::File(path)) => ("sslrootcert", absolute(&Some(path))),
            Some(Root::Pem(text)) => (ROOT_PEM, Some(text)),
            None => (ROOT_PEM, None),
        };

        let all = [
            root,
            ("sslcert", absolute(&tls.certificate)),
            ("sslkey", absolute(&tls.key)),
            ("sslpassword", tls.key_password.clone()),
            ("sslmode", Some(tls.mode.name().to_owned())),
            ("sslNegotiation", tls.is_direct.then(|| "direct".to_owned())),
            ("sslsni", tls.hides_host.then(|| "0".to_owned())),
            (VERSION_MIN, only(TlsVersion::V1_3)),
            (VERSION_MAX, only(TlsVersion::V1_2)),
            (CHANNEL_BINDING[0], channel_binding),
            (
                REQUIRE_AUTH[0],
                (!refused.is_empty()).then(|| refused.join(",")),
            ),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}

impl Tls {
    /// Tells whether PostgreSQL's certificate is checked. As in libpq, `require` checks it if a
    /// root is named.
    pub(crate) fn verifies_postgres(&self) -> bool {
        self.mode >= TlsMode::VerifyCa || self.mode == TlsMode::Require && self.root.is_some()
    }
}

fn parse_tls(parameters: &Parameters) -> Result<Tls, Refusal> {
    // Anyone can get a certificate from a public authority, so only the host makes it a proof.
    let trusts_system = parameters.get("sslrootcert") == Some("system");
    let implied = if trusts_system {
        TlsMode::VerifyFull
    } else {
        TlsMode::Prefer
    };
    let mut tls = Tls::parse(parameters, implied)?;
    if trusts_system && tls.mode != TlsMode::VerifyFull {
        let reason = "needs sslmode=verify-full for the system's authorities";
        return Err(Refusal::new("sslrootcert", reason));
    }

    // A file that is not used need not exist, here or on a worker.
    if trusts_system || tls.mode < TlsMode::Require {
        tls.root = None;
    }
    if tls.mode == TlsMode::Disable || parameters.is("sslcertmode", "disable") {
        tls.certificate = None;
        tls.key = None;
        tls.key_password = None;
    }
    if tls.verifies_postgres() {
        parameters.refuse(&[("sslcrl", &[]), ("sslcrldir", &[])])?;
    }

    tls.is_direct = parameters.is("sslNegotiation", "direct");
    if tls.is_direct && tls.mode < TlsMode::Require {
        let reason = "needs sslmode=require or a stricter one";
        return Err(Refusal::new("sslNegotiation", reason));
    }
    tls.hides_host = parameters.is_off("sslsni");
    tls.only_version = only_version(parameters)?;
    Ok(tls)
}

/// Returns the one of Ottla's two TLS versions that lies within the limits, or `None` if both do.
fn only_version(parameters: &Parameters) -> Result<Option<TlsVersion>, Refusal> {
    let minor = |name, default| match parameters.text(name) {
        None => Ok(default),
        Some(given) => ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]
            .iter()
            .position(|known| known.eq_ignore_ascii_case(given))
            .ok_or(Refusal::unknown_value(name)),
    };
    let allowed = minor(VERSION_MIN, 2)?..=minor(VERSION_MAX, 3)?;
    match (allowed.contains(&2), allowed.contains(&3)) {
        (true, true) => Ok(None),
        (true, false) => Ok(Some(TlsVersion::V1_2)),
        (false, true) => Ok(Some(TlsVersion::V1_3)),
        (false, false) => Err(Refusal::new(
            VERSION_MAX,
            "leaves neither TLSv1.2 nor TLSv1.3",
        )),
    }
}

/// Parses `require_auth`, which lists either the allowed methods or, each after `!`, the others.
fn refused_methods(list: &str) -> Result<Vec<AuthMethod>, Refusal> {
    if list.is_empty() {
        return Ok(Vec::new());
    }

    let is_negated = list.starts_with('!');
    let mut named = Vec::new();
    for item in list.split(',').map(str::trim) {
        let name = item.strip_prefix('!').unwrap_or(item);
        let method = AuthMethod::ALL
            .into_iter()
            .find(|method| method.name() == name);
        let is_known = method.is_some() || OTHER_METHODS.contains(&name);
        if !is_known || item.starts_with('!') != is_negated {
            return Err(Refusal::unknown_value(REQUIRE_AUTH[1]));
        }
        named.extend(method);
    }

    let mut refused = AuthMethod::ALL.to_vec();
    refused.retain(|method| named.contains(method) == is_negated);
    if refused == AuthMethod::ALL {
        let reason = "allows none of Ottla's methods: none, password, md5 and scram-sha-256";
        return Err(Refusal::new(REQUIRE_AUTH[1], reason));
    }
    Ok(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the demands as a connector gets them, or the refused parameter.
    fn kept(query: &str) -> Result<String, &'static str> {
        let parsed = Security::of_postgres(&Parameters::from_query(query));
        let security = parsed.map_err(|refusal| refusal.parameter)?;
        let pairs = security.to_postgres().into_iter();
        let query = Vec::from_iter(pairs.map(|(name, value)| format!("{name}={value}"))).join("&");

        let again = Security::of_postgres(&Parameters::from_query(&query));
        assert!(again.is_ok_and(|again| again == security), "{query}");
        Ok(query)
    }

    #[test]
    fn a_demand_is_kept() {
        for (query, expected) in [
            ("sslmode=disable&sslmode=require", "sslmode=require"),
            ("requiressl=1", "sslmode=require"),
            ("sslrootcert=system", "sslmode=verify-full"),
            (
                "channel_binding=require",
                "sslmode=prefer&channelBinding=require",
            ),
            (
                "require_auth=scram-sha-256,gss",
                "sslmode=prefer&requireAuth=!none,!password,!md5",
            ),
            (
                "ssl_min_protocol_version=TLSv1.3&sslsni=0",
                "sslmode=prefer&sslsni=0&ssl_min_protocol_version=TLSv1.3",
            ),
            (
                "sslmode=require&sslnegotiation=direct",
                "sslmode=require&sslNegotiation=direct",
            ),
        ] {
            assert_eq!(kept(query).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn a_parameter_that_demands_nothing_is_accepted() {
        for query in [
            "gssencmode=prefer&krbsrvname=pg&requirepeer=pg&sslcompression=1",
            "sslcertmode=disable&sslcert=/a&sslkey=/b",
            "sslrootcert=/unused&sslcrl=/unused",
            "ssl_min_protocol_version=TLSv1",
            "require_auth=!gss&sslnegotiation=postgres",
        ] {
            assert_eq!(kept(query).as_deref(), Ok("sslmode=prefer"), "{query}");
        }
    }

    #[test]
    fn a_demand_that_cannot_be_met_is_refused() {
        for (query, parameter) in [
            ("gssencmode=require", "gssEncMode"),
            ("sslmode=verify-ca&sslcrl=/a", "sslcrl"),
            ("sslmode=require&sslrootcert=/a&sslcrldir=/b", "sslcrldir"),
            ("sslmode=require&sslrootcert=system", "sslrootcert"),
            ("sslcertmode=require", "sslcertmode"),
            ("sslnegotiation=direct", "sslNegotiation"),
            ("channel_binding=required", "channel_binding"),
            ("require_auth=gss", "require_auth"),
            ("require_auth=md5,!password", "require_auth"),
            ("ssl_min_protocol_version=1.3", VERSION_MIN),
            ("ssl_max_protocol_version=TLSv1.1", VERSION_MAX),
        ] {
            assert_eq!(kept(query), Err(parameter));
        }
    }
}
