//! Lists the slowest tests, and those that have failed. nextest and pytest write their times as JUnit reports.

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
        tests.iter().take(SHOWN).for_each(Test::print);
    }
    // Suites run at the same time, so the end of the log may have the failures of only one.
    if tests.iter().any(|it| it.has_failed) {
        say("the tests that have failed");
        let failed = tests.iter().filter(|it| it.has_failed);
        failed.for_each(Test::print);
    }
    Ok(())
}

#[derive(Debug, PartialEq)]
struct Test {
    seconds: f64,
    name: String,
    has_failed: bool,
}

impl Test {
    fn print(&self) {
        println!("{:>7.0}  {}", self.seconds, self.name);
    }
}

/// Returns the tests, the slowest first.
fn by_time(reports: &str) -> anyhow::Result<Vec<Test>> {
    let (case, attribute) = (
        Regex::new(r"(<testcase[^>]*)>\s*(<failure|<error)?")?,
        Regex::new(r#"(\w+)="([^"]*)""#)?,
    );
    let read = |case: regex::Captures<'_>| {
        let value = |name: &str| {
            let mut all = attribute.captures_iter(&case[1]).map(|it| it.extract().1);
            all.find_map(|[key, value]| (key == name).then_some(value))
        };
        Some(Test {
            seconds: value("time")?.parse().ok()?,
            name: format!("{} {}", value("classname")?, value("name")?),
            has_failed: case.get(2).is_some(),
        })
    };
    let mut tests = Vec::from_iter(case.captures_iter(reports).filter_map(read));
    tests.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
    Ok(tests)
}

#[test]
fn reports_of_nextest_and_pytest_are_sorted_together() {
    let reports = r#"<testsuite name="a" time="99"><testcase name="b::c" classname="a::it" timestamp="x" time="2.500">
        <failure type="test timeout"/></testcase></testsuite><testcase classname="tests.test_d" name="test_e[1]" time="10.0" />"#;
    let expected = [
        (10.0, "tests.test_d test_e[1]", false),
        (2.5, "a::it b::c", true),
    ];
    let test = |(seconds, name, has_failed): (f64, &str, bool)| Test {
        seconds,
        name: name.to_owned(),
        has_failed,
    };
    assert_eq!(by_time(reports).unwrap(), expected.map(test));
}
