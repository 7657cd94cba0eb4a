//! Java's system properties, from the variables that carry `-Dname=value` to Kafka's JVM.

/// The variables in order of precedence, as on the command lines of Kafka's and ZooKeeper's
/// scripts.
const VARIABLES: [&str; 10] = [
    "_JAVA_OPTIONS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_HEAP_OPTS",
    "JDK_JAVA_OPTIONS",
    "JAVA_TOOL_OPTIONS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
];

/// Looks up a Java system property given as `-Dname=value` in an environment variable such as
/// `KAFKA_OPTS`. Returns that variable's name and the value.
pub(crate) fn find(name: &str) -> Option<(&'static str, String)> {
    let prefix = format!("-D{name}=");
    VARIABLES.into_iter().find_map(|variable| {
        let text = std::env::var(variable).ok()?;
        // The JVM reads its own variables with quotes; a script splits the others at spaces.
        let options = if variable.contains("JAVA") {
            split_quoted(&text)
        } else {
            text.split_whitespace()
                .map(unquoted)
                .map(str::to_owned)
                .collect()
        };
        let value = options
            .iter()
            .rev()
            .find_map(|option| option.strip_prefix(&prefix))?;
        Some((variable, unquoted(value).to_owned()))
    })
}

/// Splits the text at whitespace outside quotes, and removes the quotes.
fn split_quoted(text: &str) -> Vec<String> {
    let mut options = Vec::new();
    let mut option = String::new();
    let mut quote = None;
    for letter in text.chars() {
        match (quote, letter) {
            (None, '"' | '\'') => quote = Some(letter),
            (Some(open), _) if open == letter => quote = None,
            (None, _) if letter.is_whitespace() => options.push(std::mem::take(&mut option)),
            _ => option.push(letter),
        }
    }
    options.push(option);
    options
}

/// Strips the quotes that Compose files often leave in a variable.
fn unquoted(text: &str) -> &str {
    text.trim_matches(['"', '\''])
}
