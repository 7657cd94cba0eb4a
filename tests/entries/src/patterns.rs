//! Any text as a regular expression of either dialect: it is refused, or it can be matched.

use ottla_pattern::{JavaPattern, Re2Pattern};

pub(crate) fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let (pattern, subject) = text.split_once('\0').unwrap_or((&text, "CN=kim,O=수달\n"));
    if let Ok(pattern) = Re2Pattern::new(pattern) {
        pattern.matches(subject);
    }
    if let Ok(pattern) = JavaPattern::new(pattern) {
        _ = pattern.matches(subject);
        _ = pattern.replace_all(subject, subject);
    }

    // A quotation matches itself in both dialects.
    if !subject.contains(r"\E") && subject.len() < 256 {
        let quoted = format!(r"\Q{subject}\E");
        assert!(
            Re2Pattern::new(&quoted)
                .expect("a quotation")
                .matches(subject)
        );
        assert_eq!(
            JavaPattern::new(&quoted)
                .expect("a quotation")
                .matches(subject),
            Ok(true)
        );
    }
}
