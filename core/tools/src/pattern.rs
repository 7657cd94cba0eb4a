//! Filters topics by regular expression, as Kafka's tools do.

use std::fmt;

use ottla_pattern::JavaPattern;

/// A filter for topic names.
#[derive(Clone)]
pub(crate) struct Pattern {
    /// The pattern as the user wrote it.
    text: Option<String>,
    kind: Kind,
}

/// The way in which a topic filter matches: every name, one exact name, or a regular expression.
#[derive(Clone)]
enum Kind {
    Any,
    Literal,
    Regex(JavaPattern),
}

impl Pattern {
    /// Returns the pattern that matches every name.
    pub(crate) fn any() -> Self {
        Self {
            text: None,
            kind: Kind::Any,
        }
    }

    /// Returns the pattern that matches exactly this name.
    pub(crate) fn literal(name: &str) -> Self {
        Self {
            text: Some(name.to_owned()),
            kind: Kind::Literal,
        }
    }

    /// Parses a regular expression that must match the whole name. Commas separate alternatives,
    /// and surrounding quotes are dropped.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let cleaned = text.trim().replace(',', "|").replace(' ', "");
        let cleaned = cleaned
            .trim_start_matches(['"', '\''])
            .trim_end_matches(['"', '\'']);
        let regex = JavaPattern::new(cleaned);
        let regex = regex.map_err(|_| format!("{cleaned} is an invalid regex."))?;
        Ok(Self {
            text: Some(text.to_owned()),
            kind: Kind::Regex(regex),
        })
    }

    /// Returns the regular expression as the user wrote it, or `None` if the user gave none.
    pub(crate) fn text(&self) -> Option<&str> {
        self.text.as_deref()
    }

    /// Returns whether a name matches. It does not if the backtracking limit is exceeded.
    pub(crate) fn matches(&self, name: &str) -> bool {
        match &self.kind {
            Kind::Any => true,
            Kind::Literal => self.text.as_deref() == Some(name),
            Kind::Regex(regex) => regex.matches(name) == Ok(true),
        }
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pattern({:?})", self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;

    #[test]
    fn the_whole_name_has_to_match() {
        let pattern = Pattern::parse("a,b.*").unwrap();
        assert!(pattern.matches("a") && pattern.matches("b") && pattern.matches("b.x"));
        assert!(!pattern.matches("ab") && !pattern.matches("xb"));
        assert!(Pattern::parse("(").is_err());
    }

    #[test]
    fn patterns_are_in_the_dialect_of_java() {
        let pattern = Pattern::parse(r"^(?!__)[\w-.]+\Q.v1\E$").unwrap();
        assert_eq!(
            ["a-b.v1", "__a.v1", "a-v1"].map(|name| pattern.matches(name)),
            [true, false, false]
        );
    }
}
