//! The named parameters of a connection, from a URL, a connector's settings or the environment.

/// The parameters of a connection. Names match in any case, and the first occurrence counts.
#[derive(Clone, Default)]
pub(crate) struct Parameters(Vec<(String, String)>);

/// A parameter that cannot be obeyed. The message never has a value, which may be a password.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Refusal {
    pub(crate) parameter: &'static str,
    message: String,
}

impl Parameters {
    /// Parses the query of a URL. Of a repeated parameter the last counts, as in all drivers.
    pub(crate) fn from_query(query: &str) -> Self {
        let mut pairs = Vec::from_iter(url::form_urlencoded::parse(query.as_bytes()).into_owned());
        pairs.reverse();
        Self(pairs)
    }

    /// Adds a value that counts only if the parameter has none yet.
    pub(crate) fn add_default(&mut self, name: &str, value: &str) {
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Adds each of `defaults` that has no value yet.
    pub(crate) fn add_defaults(&mut self, defaults: Self) {
        self.0.extend(defaults.0);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0
            .retain(|(known, _)| !known.eq_ignore_ascii_case(name));
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.get_any(&[name])
    }

    /// Returns the value of a parameter that has several spellings.
    pub(crate) fn get_any(&self, names: &[&str]) -> Option<&str> {
        let is_named = |known: &str| names.iter().any(|name| known.eq_ignore_ascii_case(name));
        let found = self.0.iter().find(|(known, _)| is_named(known));
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the parameter's value, unless that is empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|text| !text.is_empty())
    }

    /// Tells whether the parameter has this value, ignoring ASCII case.
    pub(crate) fn is(&self, name: &str, value: &str) -> bool {
        self.get(name)
            .is_some_and(|given| given.eq_ignore_ascii_case(value))
    }

    /// Tells whether a flag is set, as any driver writes that. A name alone sets it.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        ["true", "yes", "1", ""].iter().any(|on| self.is(name, on))
    }

    /// Tells whether a flag is cleared, as any driver writes that.
    pub(crate) fn is_off(&self, name: &str) -> bool {
        ["false", "no", "0"].iter().any(|off| self.is(name, off))
    }

    /// Refuses each of the `unsupported` parameters, unless it is empty or has one of its harmless
    /// values.
    pub(crate) fn refuse(&self, unsupported: &[(&'static str, &[&str])]) -> Result<(), Refusal> {
        for (name, harmless) in unsupported {
            if self.text(name).is_some() && !harmless.iter().any(|value| self.is(name, value)) {
                return Err(Refusal::unsupported(name));
            }
        }
        Ok(())
    }
}

impl Refusal {
    /// Creates a refusal whose `reason` continues the sentence "The parameter NAME".
    pub(crate) fn new(parameter: &'static str, reason: &str) -> Self {
        Self {
            parameter,
            message: format!("The parameter {parameter} {reason}."),
        }
    }

    pub(crate) fn unknown_value(parameter: &'static str) -> Self {
        Self::new(parameter, "has an unknown value")
    }

    pub(crate) fn unsupported(parameter: &'static str) -> Self {
        let advice = if parameter.contains("Store") || parameter.ends_with("ca") {
            " It reads PEM files: sslrootcert, sslcert and sslkey."
        } else {
            ""
        };
        Self {
            parameter,
            message: format!(
                "Ottla's built-in connector does not support the parameter {parameter}.{advice}"
            ),
        }
    }
}
