//! `ssl.principal.mapping.rules`: from a certificate's subject to the name of a user (KIP-371).

use regex_lite::Regex;

const RULE: &str = r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)[^,]*)\s*(?:,|$)";

/// The rules in their order.
#[derive(Debug)]
pub struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    pattern: Regex,
    replacement: String,
    case: fn(&str) -> String,
}

impl Rules {
    /// The error is a sentence.
    pub fn parse(mut text: &str) -> Result<Self, String> {
        let regex = |pattern: &str| Regex::new(pattern).map_err(|error| format!("{pattern}: {error}"));
        let (rule, reference) = (regex(RULE)?, regex(r"\$(\d)|\\(.)")?);
        let mut rules = Vec::new();
        while !text.trim().is_empty() {
            let found = rule.captures(text);
            let found = found
                .ok_or_else(|| format!("{text} is neither DEFAULT nor RULE:pattern/replacement/[LU]"))?;
            let part = |at, default| found.get(at).map_or(default, |part| part.as_str());
            // Java ends a reference after its digit, and escapes with a backslash.
            let replacement =
                reference.replace_all(part(2, "$0"), |it: &regex_lite::Captures<'_>| match it.get(1) {
                    Some(digit) => format!("${{{}}}", digit.as_str()),
                    None => it[2].replace('$', "$$"),
                });
            rules.push(Rule {
                pattern: regex(&format!("^(?:{})$", part(1, "(?s).*")))?,
                replacement: replacement.into_owned(),
                case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = &text[found[0].len()..];
        }
        Ok(Self(rules))
    }

    /// By the first rule that matches the whole subject.
    pub fn name(&self, subject: &str) -> Option<String> {
        let rule = self.0.iter().find(|rule| rule.pattern.is_match(subject))?;
        Some((rule.case)(&rule.pattern.replace(subject, &rule.replacement)))
    }
}

#[cfg(test)]
mod tests {
    use super::Rules;

    #[test]
    fn the_first_rule_that_matches_names_the_user() {
        let text =
            r"RULE:^CN=(.*?),OU=Service.*$/$1_svc/, RULE:^CN=(.*?),O=a\/b$/$1@x/U,RULE:CN=([A-Z]+)/$1/L";
        let rules = Rules::parse(text).unwrap();
        assert_eq!(rules.name("CN=pay,OU=Service,C=KR").unwrap(), "pay_svc");
        assert_eq!(rules.name("CN=kim,O=a/b").unwrap(), "KIM@X");
        assert_eq!(rules.name("CN=LEE").unwrap(), "lee");
        assert_eq!(rules.name("CN=LEE,C=KR"), None);
        assert_eq!(Rules::parse(&format!("{text},DEFAULT")).unwrap().name("C=KR").unwrap(), "C=KR");
        assert!(Rules::parse("RULE:a/b").is_err() && Rules::parse("RULE:(/b/").is_err());
    }
}
