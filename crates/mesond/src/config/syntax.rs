//! Describes errors of the TOML parser without their excerpt of the file, which may contain a secret.

/// Returns the place, the key and the problem. `text` is the content of the file.
pub(super) fn describe(text: &str, error: &toml::de::Error) -> String {
    let problem = with_words(&without_text(error.message()));
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return problem;
    };
    let start = before.rsplit('\n').next().unwrap_or_default();
    let (line, column) = (before.matches('\n').count() + 1, start.chars().count() + 1);
    let is_name = |it: char| it.is_ascii_alphanumeric() || "_-.".contains(it);
    // A text after an open quote is a value, even if it looks like a key.
    let key = (start.trim_end().strip_suffix('='))
        .filter(|_| start.matches(['"', '\'']).count() % 2 == 0)
        .and_then(|it| it.trim_end().rsplit(|it| !is_name(it)).next());
    match key {
        Some(key) => format!("line {line}, column {column}, `{key}`: {problem}"),
        None => format!("line {line}, column {column}: {problem}"),
    }
}

/// Removes the value from `invalid type: string "…", expected a map`.
fn without_text(problem: &str) -> String {
    let parts = problem.split_once("invalid type: string \"");
    match parts.zip(problem.rsplit_once("\", expected")) {
        Some(((before, _), (_, after))) => format!("{before}invalid type: string, expected{after}"),
        None => problem.to_owned(),
    }
}

/// Replaces names of Rust types by descriptions.
fn with_words(problem: &str) -> String {
    let mut text = problem.to_owned();
    for (name, words) in [
        ("u64", "an integer from 0 on"),
        ("u32", "an integer from 0 to 4294967295"),
        ("u16", "an integer from 0 to 65535"),
        ("usize", "an integer from 0 on"),
        ("f64", "a number"),
    ] {
        text = text.replace(&format!("expected {name}"), &format!("expected {words}"));
    }
    text
}
