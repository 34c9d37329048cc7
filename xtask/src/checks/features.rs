//! Product code asks for a named feature, not for a number of the cluster version.

use super::Source;

/// Parts of the paths of tests and of migrations of the state.
const EXEMPT: &str = "tests /recorded/ /migration/ mesond/src/convert protocol/src/backup";

pub(super) fn check(sources: &[Source]) -> Vec<String> {
    let mut findings = Vec::new();
    for Source { path, text } in sources {
        let product = text.split("\nmod tests {").next().unwrap_or_default();
        let mut names = product.split("ClusterVersion::V").skip(1);
        if path.starts_with("crates/")
            && !EXEMPT.split(' ').any(|it| path.contains(it))
            && names.any(|it| it.starts_with(char::is_numeric))
        {
            findings.push(format!(
                "{path}: a cluster version is given by its number; use a feature of crates/core/src/version.rs"
            ));
        }
    }
    findings
}

#[test]
fn only_tests_may_use_numbers() {
    let found = |path| check(&[super::source(path, "ClusterVersion::V3")]).len();
    assert_eq!(["crates/a.rs", "crates/tests.rs"].map(found), [1, 0]);
}
