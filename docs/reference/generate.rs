//! Writes the generated sections of the reference pages in this folder, and checks them in tests.
//!
//! The tests of `mesonctl`, `mesond` and `meson-api` include this file. To update the pages after a change:
//! `MESON_WRITE_DOCS=1 cargo xtask test reference`.

#![allow(
    dead_code,
    reason = "each crate that includes this file uses a part of it"
)]

use std::fs::OpenOptions;
use std::io::{Read, Seek, Write};

/// Checks that a section of a page has this text, or writes it if `MESON_WRITE_DOCS` is set. The section
/// starts after the line `<!-- generated: NAME -->` and ends before `<!-- end: NAME -->`.
pub(crate) fn check(page: &str, section: &str, expected: &str) {
    let path = format!("{}/../../docs/reference/{page}", env!("CARGO_MANIFEST_DIR"));
    let write = std::env::var_os("MESON_WRITE_DOCS").is_some();
    let mut file = OpenOptions::new()
        .read(true)
        .write(write)
        .open(&path)
        .unwrap_or_else(|error| panic!("cannot open {path}: {error}"));
    // Tests of other crates may write other sections of the page at the same time.
    file.lock().expect("the page can be locked");
    let mut text = String::new();
    file.read_to_string(&mut text).expect("the page is UTF-8");
    let (begin, end) = (
        format!("<!-- generated: {section} -->\n"),
        format!("<!-- end: {section} -->"),
    );
    let (before, rest) = text.split_once(&begin).expect("the section begins");
    let (found, after) = rest.split_once(&end).expect("the section ends");
    let expected = format!("\n{}\n\n", expected.trim());
    if write {
        file.rewind().expect("the page can be written");
        file.set_len(0).expect("the page can be written");
        let text = format!("{before}{begin}{expected}{end}{after}");
        file.write_all(text.as_bytes())
            .expect("the page can be written");
    } else {
        assert!(
            found == expected,
            "docs/reference/{page} is out of date; update it: MESON_WRITE_DOCS=1 cargo xtask test reference"
        );
    }
}

/// Returns a table row. Escapes `|`, which would end a cell.
pub(crate) fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}
