//! Lists the slowest tests. nextest and pytest write their times as JUnit reports.

use std::path::{Path, PathBuf};

use regex::Regex;

use crate::shell::{cache, say};

const SHOWN: usize = 20;

/// Returns the file for the report of a suite. `.config/nextest.toml` names the same one for each profile.
pub(super) fn report_of(suite: &str) -> anyhow::Result<PathBuf> {
    Ok(folder()?.join(suite).join("junit.xml"))
}

fn folder() -> anyhow::Result<PathBuf> {
    Ok(cache()?.join("reports"))
}

/// Deletes the reports of earlier commands.
pub(super) fn forget() -> anyhow::Result<()> {
    // It may not exist.
    let _ = std::fs::remove_dir_all(folder()?);
    Ok(())
}

pub(super) fn print() -> anyhow::Result<()> {
    let suites = std::fs::read_dir(folder()?).into_iter().flatten().flatten();
    let read = |suite: &Path| std::fs::read_to_string(suite.join("junit.xml")).unwrap_or_default();
    let tests = by_time(&String::from_iter(suites.map(|it| read(&it.path()))))?;
    if tests.len() > 1 {
        say("the slowest tests, in seconds on the clock; several run at the same time");
        for (seconds, name) in tests.iter().take(SHOWN) {
            println!("{seconds:>7.0}  {name}");
        }
    }
    Ok(())
}

/// Returns the seconds and the name of each test, the slowest first.
fn by_time(reports: &str) -> anyhow::Result<Vec<(f64, String)>> {
    let (case, attribute) = (
        Regex::new("<testcase[^>]*")?,
        Regex::new(r#"(\w+)="([^"]*)""#)?,
    );
    let read = |case: &str| {
        let value = |name: &str| {
            let mut all = attribute.captures_iter(case).map(|it| it.extract().1);
            all.find_map(|[key, value]| (key == name).then_some(value))
        };
        let name = format!("{} {}", value("classname")?, value("name")?);
        Some((value("time")?.parse().ok()?, name))
    };
    let mut tests: Vec<(f64, String)> =
        Vec::from_iter(case.find_iter(reports).filter_map(|it| read(it.as_str())));
    tests.sort_by(|one, other| other.0.total_cmp(&one.0));
    Ok(tests)
}

#[test]
fn reports_of_nextest_and_pytest_are_sorted_together() {
    let reports = r#"<testsuite name="a" time="99"><testcase name="b::c" classname="a::it" timestamp="x" time="2.500">
        </testcase></testsuite><testcase classname="tests.test_d" name="test_e[1]" time="10.0" />"#;
    let expected = [(10.0, "tests.test_d test_e[1]"), (2.5, "a::it b::c")];
    assert_eq!(
        by_time(reports).unwrap(),
        expected.map(|(s, name)| (s, name.to_owned()))
    );
}
