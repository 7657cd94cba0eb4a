//! `ssl.principal.mapping.rules`: from a certificate's subject to the name of a user (KIP-371).

use ottla_pattern::{JavaPattern, TooManySteps};

use ottla_process::warn_once;

/// The `ssl.principal.mapping.rules`, tried in order to map a certificate's subject to a user name.
#[derive(Debug)]
pub(crate) struct Rules(Vec<Rule>);

/// One entry of `ssl.principal.mapping.rules`, which maps a certificate's subject to a user name.
#[derive(Debug)]
enum Rule {
    /// `DEFAULT`: the whole subject is the user name.
    Default,
    Replace {
        pattern: JavaPattern,
        replacement: String,
        case: fn(&str) -> String,
    },
}

impl Rules {
    /// Parses the value of `ssl.principal.mapping.rules`.
    pub(crate) fn parse(mut text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
            if text.is_empty() {
                return Ok(Self(rules));
            }
            let (rule, rest) = Rule::parse(text)?;
            rules.push(rule);
            text = rest;
        }
    }

    /// Maps a certificate's subject to a user name, using the first rule that matches the whole
    /// subject. Returns `None` if no rule matches. It also returns `None` if a pattern hits the
    /// backtracking limit, since the next rule might name a different user.
    pub(crate) fn name(&self, subject: &str) -> Option<String> {
        let named = self
            .0
            .iter()
            .find_map(|rule| rule.name(subject).transpose())?;
        let warn = |error: &_| {
            warn_once(&format!(
                "ssl.principal.mapping.rules for {subject:?}: {error}"
            ));
        };
        named.inspect_err(warn).ok()
    }
}

impl Rule {
    /// Parses the first rule of `text`, and returns it with the remaining text.
    fn parse(text: &str) -> Result<(Self, &str), String> {
        let (first, rest) = text.split_once(',').unwrap_or((text, ""));
        if first.trim_end() == "DEFAULT" {
            return Ok((Self::Default, rest));
        }

        let parts = text.strip_prefix("RULE:").and_then(up_to_slash);
        let Some((pattern, (replacement, rest))) =
            parts.and_then(|(pattern, rest)| Some((pattern, up_to_slash(rest)?)))
        else {
            return Err(format!(
                "{text} is neither DEFAULT nor RULE:pattern/replacement/[LU]"
            ));
        };

        let rule = Self::Replace {
            pattern: JavaPattern::new(pattern).map_err(|error| format!("{pattern}: {error}"))?,
            replacement: replacement.to_owned(),
            case: match rest.chars().next() {
                Some('L') => str::to_lowercase,
                Some('U') => str::to_uppercase,
                _ => str::to_owned,
            },
        };
        Ok((rule, rest.split_once(',').map_or("", |(_, rest)| rest)))
    }

    /// Applies one rule of `ssl.principal.mapping.rules` to a certificate's subject. Returns the
    /// user name, or `None` if the rule does not match. Fails if its regular expression takes too
    /// many steps.
    fn name(&self, subject: &str) -> Result<Option<String>, TooManySteps> {
        match self {
            Self::Default => Ok(Some(subject.to_owned())),
            Self::Replace { pattern, .. } if !pattern.matches(subject)? => Ok(None),
            Self::Replace {
                pattern,
                replacement,
                case,
            } => Ok(Some(case(&pattern.replace_all(subject, replacement)?))),
        }
    }
}

/// Splits `text` at the first `/` that is not escaped by a backslash. Returns `None` if there is
/// none.
fn up_to_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|letter| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    })
}

#[cfg(test)]
mod tests {
    use super::Rules;

    #[test]
    fn the_first_rule_that_matches_names_the_user() {
        let text = r"RULE:^CN=(.*?),OU=Service.*$/$1_svc/, RULE:^CN=(.*?),O=a\/b$/$1@x/U,RULE:CN=([A-Z]+)/$1/L";
        let rules = Rules::parse(text).unwrap();
        assert_eq!(rules.name("CN=pay,OU=Service,C=KR").unwrap(), "pay_svc");
        assert_eq!(rules.name("CN=kim,O=a/b").unwrap(), "KIM@X");
        assert_eq!(rules.name("CN=LEE").unwrap(), "lee");
        assert_eq!(rules.name("CN=LEE,C=KR"), None);
        assert_eq!(
            Rules::parse(&format!("{text},DEFAULT"))
                .unwrap()
                .name("C=KR")
                .unwrap(),
            "C=KR"
        );
        assert!(Rules::parse("RULE:a/b").is_err() && Rules::parse("RULE:(/b/").is_err());
    }

    #[test]
    fn patterns_are_in_the_dialect_of_java() {
        for (text, subject, expected) in [
            (
                r"RULE:^CN=([\w-.]+),.*$/$1/,DEFAULT",
                "CN=shop-1.eu,O=Example",
                "shop-1.eu",
            ),
            (
                r"RULE:^CN=(?<name>\p{L}+),\QO=(주)수달\E$/${name}/",
                "CN=김철수,O=(주)수달",
                "김철수",
            ),
            (
                r"RULE:^CN=(?!admin)(\p{Alnum}++).*/$1/U,DEFAULT",
                "CN=admin,O=a",
                "CN=admin,O=a",
            ),
        ] {
            assert_eq!(
                Rules::parse(text).unwrap().name(subject).unwrap(),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn a_rule_that_backtracks_without_end_names_no_user() {
        let rules = Rules::parse(r"RULE:CN=((?=a)a|a|aa)+\1b/$1/,DEFAULT").unwrap();
        assert_eq!(rules.name(&format!("CN={}cb", "a".repeat(64))), None);
    }

    #[test]
    fn rules_replace_as_java_does() {
        for (text, expected) in [
            ("RULE:^CN=(.*?),.*$/$1@$4/", "kim@$4"),
            ("RULE:^CN=(.*?),.*$/$12/", "kim2"),
            ("RULE:^(C)(N)(=)(k)(i)(m)(,)(O)(=)(a)$/$10/", "a"),
            ("RULE:CN=(.*?),.*?/$1/", "kimO=a"),
            ("RULE:.*/x/", "xx"),
            (",RULE:b/c/, ,DEFAULT,", "CN=kim,O=a"),
        ] {
            assert_eq!(
                Rules::parse(text).unwrap().name("CN=kim,O=a").unwrap(),
                expected,
                "{text}"
            );
        }
    }
}
