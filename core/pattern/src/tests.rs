use super::{JavaPattern, Re2Pattern, TooManySteps};
use crate::translate::{Dialect, translate};

/// Each row has a pattern, texts that Java 17 matches with it, and texts that it does not.
#[rustfmt::skip]
const JAVA: &[(&str, &[&str], &[&str])] = &[
    (r"[\w-.]+", &["shop-1.eu"], &["a/b", "가"]),
    (r"[a-c-e]", &["b", "-", "e"], &["d"]),
    (r"[]a]+[^]]", &["]ab"], &["a]"]),
    (r"[+--b~~&]", &[",", "~", "&"], &["a"]),
    (r"[a\&\&b][\^c][d\-\-e][\[\]\\]:", &["&^-\\:", "acd]:"], &["axd]:"]),
    (r"[a-z&&[^aeiou]]", &["b"], &["e"]),
    (r"[^a[0-9]]", &["b"], &["a", "5"]),
    (r"[[:alpha:]]", &[":", "p"], &["b"]),
    (r"\p{L}+", &["김철수", "Zoë"], &["k1"]),
    (r"\pL\PL", &["가1"], &["가나"]),
    (r"\p{IsHangul}\p{InHangul_Syllables}\p{script=Han}\p{blk=BasicLatin}", &["ㄱ가金a"], &["가ㄱ金a"]),
    (r"\p{Alpha}\p{Punct}\p{XDigit}\P{Space}", &["a$F."], &["é$F.", "a$F "]),
    (r"\p{IsAlphabetic}\p{IsPunct}\p{javaLowerCase}\p{javaWhitespace}", &["é!ß\u{1c}"], &["é$ß ", "é!ß\u{a0}"]),
    (r"\w\d\s", &["_1\u{b}"], &["가1 ", "a１ ", "a1\u{3000}"]),
    (r"(?U)\w\d\s\p{Alpha}", &["가１\u{3000}é"], &["-1 a"]),
    (r"\h\v\R\R", &["\u{3000}\u{85}\r\n\u{2028}"], &["\n\n\n\n"]),
    (r"\Qa.b\E+[\Q^-]\E]\Q(", &["a.bb-("], &["axb-("]),
    (r"\x41\x{1F9A6}\uD83E\uDDA6\u00e9\0101\cA\e\<\가", &["A🦦🦦éA\u{1}\u{1b}<가"], &[]),
    (r"[^\uD800-\uDFFF]\uD800?", &["🦦"], &[""]),
    (r"(?i)cn=[a-c]é\p{Lower}", &["CN=BéX"], &["CN=BÉX"]),
    (r"(?iu)é[α-ω]", &["ÉΩ"], &["eΩ"]),
    (r"(?i)[^a]k", &["bK"], &["Ak", "b\u{212a}"]),
    (r"(a(?i)b|c)d(?i:e)f", &["aBdEf", "Cdef"], &["aBDef", "cdeF"]),
    ("(?x) a \\  [b c] + # the rest\n d", &["a bcd"], &["a b d"]),
    (r".", &["가"], &["\n", "\r", "\u{85}", "\u{2028}"]),
    (r"(?s).(?d-s).", &["\n\r"], &["\n\n"]),
    ("a$\r\n", &["a\r\n"], &[]),
    ("a\r$\n|a$\n\n|a\\z\n", &[], &["a\r\n", "a\n\n", "a\n"]),
    ("(?m)a$\r^b$\n^?", &["a\rb\n"], &[]),
    (r"(?!__).*(?<!-dlq)", &["orders"], &["__consumer_offsets", "orders-dlq"]),
    (r".*(?<=CN=\w{1,9}),", &["CN=kim,"], &["O=kim,"]),
    (r"(?<first>a)(b)\k<first>\20(?i)\1", &["abab0A"], &["abaa0a"]),
    (r"a++a|(?>b*)b|c{2,}?d{0}}]", &["ccc}]"], &["aa", "bb", "c}]"]),
    (r"\bkim\b.\B.", &["kim--"], &["kim-a"]),
];

#[test]
fn java_patterns_match_what_java_matches() {
    for (text, matched, unmatched) in JAVA {
        let pattern = JavaPattern::new(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        matched
            .iter()
            .for_each(|name| assert_eq!(pattern.matches(name), Ok(true), "{text} {name:?}"));
        unmatched
            .iter()
            .for_each(|name| assert_eq!(pattern.matches(name), Ok(false), "{text} {name:?}"));
    }
}

#[test]
fn a_refused_java_pattern_is_named_by_its_cause() {
    for (text, cause) in [
        ("(a", "missing closing )"),
        ("a)(b", "unexpected )"),
        ("[z-a]", "invalid character class range"),
        ("*.log", "missing argument to repetition operator"),
        ("a{x}", "invalid repeat count"),
        (r"\y", "invalid escape sequence"),
        (r"\p{Klingon}", "unknown character property Klingon"),
        (r"\X", r"Ottla does not have \X"),
        ("(?P<a>b)", "unknown flag"),
        ("((a{1000}){1000}){1000}", "expression too large"),
        (&"()".repeat(9_000), "expression too large"),
        (&"(".repeat(9_000), "nests too deeply"),
    ] {
        let said = JavaPattern::new(text).unwrap_err().to_string();
        assert!(said.contains(cause), "{text}: {said}");
    }
}

#[test]
fn replacements_are_those_of_java() {
    for (pattern, replacement, expected) in [
        ("CN=(?<name>.*?),(x)?", r"${name}$2\$1", "kim$1O=a"),
        ("(k)", "$12$0", "CN=k2kim,O=a"),
        ("(k)", "$4${x}", "CN=$4${x}im,O=a"),
        (".*", "x", "xx"),
        ("^|(?<=,)", "[", "[CN=kim,[O=a"),
    ] {
        let replaced = JavaPattern::new(pattern)
            .unwrap()
            .replace_all("CN=kim,O=a", replacement);
        assert_eq!(replaced.as_deref(), Ok(expected), "{pattern}");
    }

    assert_eq!(
        JavaPattern::new("가|b*").unwrap().find_all("가나b"),
        Ok(vec![0..3, 3..3, 6..7, 7..7])
    );
}

#[test]
fn endless_backtracking_is_given_up() {
    let pattern = JavaPattern::new(r"((?=a)a|a|aa)+\1b").unwrap();
    assert_eq!(pattern.matches(&("a".repeat(64) + "cb")), Err(TooManySteps));
}

#[test]
fn re2_patterns_match_whole_names() {
    for (text, matched, unmatched) in [
        (r"a|\Qb.c\E-\d+", "b.c-12", "ab"),
        (r"[\w-.]+", "shop-1.eu", "a/b"),
        (r"[[:alpha:][:^ascii:]]+[[&&]", "aé&", "a1&"),
        (r"\p{Hangul}\pL\p{^Greek}", "가éa", "가éα"),
        (r"(?i)(?P<kind>é)-(?-i:x)", "É-x", "É-X"),
        (r"a{,2}\101\b.", "a{,2}A\r", "aaA\r"),
        ("^orders-.*$", "orders-eu", "orders-eu\n"),
        (r"[a-z]{1,249}", "orders", ""),
    ] {
        let pattern = Re2Pattern::new(text).unwrap();
        assert!(
            pattern.matches(matched) && !pattern.matches(unmatched),
            "{text}"
        );
    }
}

#[test]
fn a_refused_re2_pattern_is_named_as_apache_kafka_names_it() {
    for (text, cause) in [
        ("(", "missing closing )"),
        ("a)(b", "unexpected )"),
        ("[", "missing closing ]"),
        ("*", "missing argument to repetition operator"),
        ("a++", "invalid nested repetition operator"),
        ("a{1001}", "invalid repeat count"),
        ("(?!a)", "invalid or unsupported Perl syntax"),
        (r"(a)\1", "invalid escape sequence"),
        ("\\", "trailing backslash at end of expression"),
    ] {
        assert_eq!(
            Re2Pattern::new(text).unwrap_err().to_string(),
            cause,
            "{text}"
        );
    }
}

#[test]
fn the_work_of_a_re2_pattern_is_bounded_by_its_length() {
    let groups = "()".repeat(9_000);
    assert!(Re2Pattern::new(&groups).unwrap().matches(""));
    let translated = translate(&groups, Dialect::Re2).unwrap().text;
    assert!(!translated.replace("(?:", "").contains('('));

    let names: Vec<String> = (0..2_000).map(|number| format!("topic-{number}")).collect();
    assert!(
        Re2Pattern::new(&names.join("|"))
            .unwrap()
            .matches("topic-1999")
    );

    for text in ["((.?){100}){100}", &r"\pL".repeat(65), r"\pL{1000}"] {
        assert_eq!(
            Re2Pattern::new(text).unwrap_err().to_string(),
            "expression too large"
        );
    }
}
