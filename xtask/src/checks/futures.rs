//! The public futures of the engine are boxed, so that no other crate compiles them again.

use super::Source;

pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let mut findings = Vec::new();
    for Source { path, text } in sources {
        if !path.starts_with("crates/engine/src/") {
            continue;
        }
        for (start, words) in text.match_indices("pub async fn ") {
            let signature = text[start + words.len()..].split('{').next();
            let signature = signature.unwrap_or_default();
            let (name, arguments) = signature.split_once('(').unwrap_or_default();
            let is_generic = name.contains('<') || arguments.contains("impl ");
            if !is_generic && !text[..start].trim_end().ends_with("#[boxed]") {
                findings.push(format!(
                    "{path}: each caller would compile `{name}` again; write `#[boxed]` in the line above it"
                ));
            }
        }
    }
    findings
}

#[test]
fn only_generic_functions_may_lack_the_box() {
    let found = |text| check(&[super::source("crates/engine/src/a.rs", text)]).len();
    let texts = [
        "pub async fn a(&self) -> Vec<u8> {}",
        "#[boxed]\n    pub async fn a(&self) {}",
        "pub async fn a<T>(it: T) {}",
        "pub async fn a(it: impl Fn()) {}",
    ];
    assert_eq!(texts.map(found), [1, 0, 0, 0]);
}
