//! `ssl.principal.mapping.rules`: from a certificate's subject to the name of a user (KIP-371).

use regex_lite::Regex;

const RULE: &str = r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)[^,]*)\s*(?:,|$)";

/// The rules in their order.
#[derive(Debug)]
pub struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    /// The pattern, anchored at both ends.
    whole: Regex,
    pattern: Regex,
    replacement: String,
    case: fn(&str) -> String,
}

impl Rules {
    /// The error is a sentence.
    pub fn parse(mut text: &str) -> Result<Self, String> {
        let regex = |pattern: &str| Regex::new(pattern).map_err(|error| format!("{pattern}: {error}"));
        let (rule, reference) = (regex(RULE)?, regex(r"\$(\d+)|\\(.)")?);
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|letter: char| letter == ',' || letter.is_whitespace());
            if text.is_empty() {
                return Ok(Self(rules));
            }
            let found = rule.captures(text);
            let found = found
                .ok_or_else(|| format!("{text} is neither DEFAULT nor RULE:pattern/replacement/[LU]"))?;
            let part = |at, default| found.get(at).map_or(default, |part| part.as_str());
            let pattern = regex(part(1, "(?s).*"))?;
            // Java escapes with a backslash.
            let replacement =
                reference.replace_all(part(2, "$0"), |it: &regex_lite::Captures<'_>| match it.get(1) {
                    Some(digits) => group_reference(digits.as_str(), pattern.captures_len()),
                    None => it[2].replace('$', "$$"),
                });
            rules.push(Rule {
                whole: regex(&format!("^(?:{})$", pattern.as_str()))?,
                pattern,
                replacement: replacement.into_owned(),
                case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = &text[found[0].len()..];
        }
    }

    /// By the first rule that matches the whole subject.
    pub fn name(&self, subject: &str) -> Option<String> {
        let rule = self.0.iter().find(|rule| rule.whole.is_match(subject))?;
        // Java replaces every match, unlike `replace_all` even an empty one after another.
        let (mut name, mut copied, mut from) = (String::new(), 0, 0);
        while from <= subject.len()
            && let Some(found) = rule.pattern.captures_at(subject, from)
        {
            let span = found.get(0)?.range();
            name.push_str(&subject[copied..span.start]);
            found.expand(&rule.replacement, &mut name);
            let next = subject[span.end..].chars().next().map_or(1, char::len_utf8);
            (copied, from) = (span.end, if span.is_empty() { span.end + next } else { span.end });
        }
        name.push_str(&subject[copied..]);
        Some((rule.case)(&name))
    }
}

/// A reference takes as many of its digits as name one of the groups. If none do, it is text.
fn group_reference(digits: &str, groups: usize) -> String {
    let mut splits = (1..=digits.len()).rev().map(|at| digits.split_at(at));
    match splits.find(|(group, _)| group.parse::<usize>().is_ok_and(|group| group < groups)) {
        Some((group, rest)) => format!("${{{group}}}{rest}"),
        None => format!("$${digits}"),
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
            assert_eq!(Rules::parse(text).unwrap().name("CN=kim,O=a").unwrap(), expected, "{text}");
        }
    }
}
