//! Compares the main outputs with the text files in this folder. `answers.json` has real responses of a coordinator.
//!
//! To update the text files after a change: `MESON_WRITE_DOCS=1 cargo xtask test snapshots`.

use serde::de::DeserializeOwned;
use serde_json::Value;

use meson_protocol::api::RunDetail;

use crate::commands::admin::pool;
use crate::commands::data::aliases;
use crate::commands::runs::status::{self, Loops};
use crate::commands::runs::{explain, training};
use crate::commands::workflows::profile;
use crate::output::{show, terminal};

pub(crate) fn answer<T: DeserializeOwned>(name: &str) -> T {
    let all: Value = serde_json::from_str(include_str!("answers.json")).expect("it is JSON");
    serde_json::from_str(&all[name].to_string()).expect("the answer has this type")
}

/// Returns each command with its output.
fn transcript() -> String {
    let search = Loops {
        progress: [("train".to_owned(), answer("search progress"))].into(),
        searches: ["train".to_owned()].into(),
    };
    let wide = Loops {
        progress: [("embed".to_owned(), answer("loop progress"))].into(),
        ..Loops::default()
    };
    let failed: RunDetail = answer("failed");
    let error = failed.run.error.as_deref();
    let outputs = [
        (
            "status SEARCH",
            status::text(&answer("search"), &search, false),
        ),
        ("status LOOP", status::text(&answer("loop"), &wide, false)),
        (
            "status LOOP --verbose",
            status::text(&answer("loop"), &wide, true),
        ),
        (
            "status FAILED",
            status::text(&failed, &Loops::default(), false),
        ),
        (
            "explain FAILED",
            explain::text(&answer("failed explain"), error, None, false),
        ),
        (
            "explain LOOP",
            explain::text(&answer("loop explain"), None, None, false),
        ),
        (
            "history FAILED",
            show::history(&answer::<Vec<_>>("failed events"), false),
        ),
        ("metrics SEARCH", training::curves(&answer("curves"))),
        ("cost SEARCH", training::costs(&answer("cost"))),
        ("profile spaceflights", profile::table(&answer("profile"))),
        ("runs", show::runs(&answer("runs"))),
        ("artifacts", show::artifacts(&answer::<Vec<_>>("artifacts"))),
        ("alias", aliases::list(&answer::<Vec<_>>("aliases"))),
        ("pool", pool::text(&answer::<Vec<_>>("pools"))),
    ];
    let parts =
        outputs.map(|(command, text)| format!("$ mesonctl {command}\n{}\n", text.trim_end()));
    parts.join("\n")
}

#[test]
fn outputs_fit_the_terminal_and_match_their_snapshots() {
    for (name, width) in [("80", Some(80)), ("120", Some(120)), ("pipe", None)] {
        terminal::WIDTH.set(width);
        let text = transcript();
        for line in text.lines() {
            let fits = width.is_none_or(|width| console::measure_text_width(line) <= width);
            assert!(fits, "wider than {name} columns: {line}");
        }
        let path = format!("{}/src/snapshots/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("MESON_WRITE_DOCS").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        let expected = std::fs::read_to_string(&path).unwrap();
        let difference = similar::TextDiff::from_lines(&expected, &text);
        assert!(text == expected, "{path}:\n{}", difference.unified_diff());
    }
}
