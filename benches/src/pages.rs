//! Generates the text between `<!-- bench: PART -->` and `<!-- end -->` in the manual.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

use crate::results::{Results, Run};

const START: &str = "<!-- bench: ";
const END: &str = "<!-- end -->";
/// Stands for all parts that the page does not name.
const OTHERS: &str = "others";

#[derive(Clone, Copy, PartialEq)]
enum Shows {
    Everything,
    /// The whole comparison of each part that the page names.
    Comparisons,
}

const PAGES: [(&str, Shows); 2] = [
    ("docs/speed.md", Shows::Everything),
    ("README.md", Shows::Comparisons),
];

/// Writes the result file and the pages of the project in `root`.
pub fn publish(root: &Path, results: &Results) -> anyhow::Result<()> {
    // This comes first, so that a mistake in a page does not lose a measurement.
    results.write(root)?;
    for (name, shows) in PAGES {
        let (file, problem) = (root.join(name), || format!("cannot update {name}"));
        let page = fs::read_to_string(&file).with_context(problem)?;
        let page = fill(&page, results, shows).with_context(problem)?;
        fs::write(file, page).with_context(problem)?;
    }
    Ok(())
}

fn fill(page: &str, results: &Results, shows: Shows) -> anyhow::Result<String> {
    let names = |part: &str| page.contains(&format!("{START}{part} -->"));
    ensure!(
        shows == Shows::Comparisons || names(OTHERS),
        "the page must show all parts; add `{START}{OTHERS} -->`"
    );
    let mut blocks = page.split(START);
    let mut text = blocks.next().unwrap_or_default().to_owned();
    for block in blocks {
        let found = block.split_once(" -->").zip(block.split_once(END));
        let ((part, _), (_, after)) = found.with_context(|| format!("`{END}` is missing"))?;
        ensure!(
            part == OTHERS || results.0.contains_key(part),
            "the part {part:?} has no results; measure it"
        );
        text += &format!("{START}{part} -->\n\n");
        for (name, runs) in &results.0 {
            if name == part || (part == OTHERS && !names(name)) {
                for run in runs {
                    text += &markdown(run, shows)?;
                }
            }
        }
        text.extend([END, after]);
    }
    Ok(text)
}

fn markdown(run: &Run, shows: Shows) -> anyhow::Result<String> {
    let source = if run.copied {
        ", copied from its manual"
    } else {
        ""
    };
    let mut text = format!(
        "`{}` on {} cores, with Meson {}{source}:\n\n",
        run.command, run.cores, run.release
    );
    for table in &run.tables {
        if table.compares || shows == Shows::Everything {
            text += &table.markdown()?;
            text.push('\n');
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
    }

    #[test]
    fn pages_have_the_figures_of_the_result_file() {
        let results = Results::read(root()).unwrap();
        for (name, shows) in PAGES {
            let page = fs::read_to_string(root().join(name)).unwrap();
            for part in ["peers", "python"] {
                assert!(
                    page.contains(&format!("{START}{part} -->")),
                    "{name} lacks {part}"
                );
            }
            assert!(
                page == fill(&page, &results, shows).unwrap(),
                "{name} differs from benches/results.json; run `cargo xtask bench --pages`"
            );
        }
    }

    #[test]
    fn parts_without_a_section_are_shown_too() {
        let results = Results::read(root()).unwrap();
        assert!(fill("", &results, Shows::Everything).is_err());
        let page = format!("{START}{OTHERS} -->{END}");
        let page = fill(&page, &results, Shows::Everything).unwrap();
        for table in results.0.values().flatten().flat_map(|it| &it.tables) {
            assert!(page.contains(&table.markdown().unwrap()), "{table:?}");
        }
    }
}
