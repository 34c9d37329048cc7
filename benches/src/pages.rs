//! Generates the text between `<!-- bench: BLOCK -->` and `<!-- end -->` in the manual, and the plots.
//!
//! | block | content |
//! |---|---|
//! | `PART` | all tables of a part |
//! | `others` | all parts that the page does not name |
//! | `headlines` | see [`headlines`] |
//! | `rows: CHOICE; CHOICE` | one table with the chosen rows |
//! | `plot NAME: CHOICE; CHOICE` | the picture `docs/images/speed/NAME.svg` with them |
//!
//! A choice is `PART`, or `PART / TEXT` for the rows whose name contains the text.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};

use crate::headlines;
use crate::plot::{self, Bar, Group};
use crate::results::{Results, Run};
use crate::table::Table;

const START: &str = "<!-- bench: ";
const END: &str = "<!-- end -->";
const OTHERS: &str = "others";
/// The first page shows every figure.
const PAGES: [&str; 3] = ["docs/reference/benchmarks.md", "docs/speed.md", "README.md"];

/// The content of generated files, by their paths.
type Files = BTreeMap<String, String>;

/// Writes the result file, the pages and the plots of the project in `root`.
pub fn publish(root: &Path, results: &Results) -> anyhow::Result<()> {
    // This comes first, so that a mistake in a page does not lose a measurement.
    results.write(root)?;
    for (name, content) in generate(root, results)? {
        fs::write(root.join(&name), content).with_context(|| format!("cannot write {name}"))?;
    }
    Ok(())
}

fn generate(root: &Path, results: &Results) -> anyhow::Result<Files> {
    let mut files = Files::new();
    for name in PAGES {
        let problem = || format!("cannot update {name}");
        let page = fs::read_to_string(root.join(name)).with_context(problem)?;
        ensure!(
            name != PAGES[0] || names(&page, OTHERS),
            "{name} must show all parts; add `{START}{OTHERS} -->`"
        );
        let page = fill(&page, results, &mut files).with_context(problem)?;
        files.insert(name.to_owned(), page);
    }
    Ok(files)
}

fn names(page: &str, block: &str) -> bool {
    page.contains(&format!("{START}{block} -->"))
}

/// Adds the plots of the page to `files`.
fn fill(page: &str, results: &Results, files: &mut Files) -> anyhow::Result<String> {
    let mut blocks = page.split(START);
    let mut text = blocks.next().unwrap_or_default().to_owned();
    for block in blocks {
        let found = block.split_once(" -->").zip(block.split_once(END));
        let ((block, _), (_, after)) = found.with_context(|| format!("`{END}` is missing"))?;
        let content = match block.split_once(": ") {
            Some(("rows", choices)) => rows(&choose(choices, results)?)?,
            Some((kind, choices)) => {
                let name = kind.strip_prefix("plot ");
                let name = name.with_context(|| format!("unknown block {block:?}"))?;
                let groups = groups(choose(choices, results)?);
                files.insert(format!("docs/images/speed/{name}.svg"), plot::svg(&groups));
                let titles = Vec::from_iter(groups.iter().map(|it| it.title.replace('`', "")));
                format!("![Bars: {}](images/speed/{name}.svg)\n", titles.join("; "))
            }
            None if block == "headlines" => headlines::markdown(results)?,
            None if block == OTHERS => {
                let others = results.0.iter().filter(|it| !names(page, it.0));
                let each: anyhow::Result<Vec<_>> = others.map(|it| tables(it.1)).collect();
                each?.join("\n")
            }
            None => tables(results.of(block)?)?,
        };
        text += &format!("{START}{block} -->\n\n{content}\n{END}{after}");
    }
    Ok(text)
}

fn tables(run: &Run) -> anyhow::Result<String> {
    let mut text = format!("{}:\n", run.origin());
    for table in &run.tables {
        text += &format!("\n{}", table.markdown()?);
    }
    Ok(text)
}

/// Returns the text of each choice, with the chosen rows. Of a part with a comparison, only that counts.
fn choose<'a>(choices: &'a str, results: &Results) -> anyhow::Result<Vec<(&'a str, Table)>> {
    let mut chosen = Vec::new();
    for choice in choices.split("; ") {
        let (part, text) = choice.split_once(" / ").unwrap_or((choice, ""));
        let mut table = results
            .of(part)?
            .tables
            .first()
            .cloned()
            .unwrap_or_default();
        table.rows.retain(|it| it[0].contains(text));
        ensure!(!table.rows.is_empty(), "{choice:?} matches no row");
        chosen.push((text, table));
    }
    Ok(chosen)
}

fn rows(chosen: &[(&str, Table)]) -> anyhow::Result<String> {
    let mut all = chosen[0].1.clone();
    for (_, table) in &chosen[1..] {
        ensure!(table.columns == all.columns, "the rows have other columns");
        all.rows.extend(table.rows.clone());
    }
    all.markdown()
}

/// Each row of a comparison is a group. Other rows that one text has chosen form a group together.
fn groups(chosen: Vec<(&str, Table)>) -> Vec<Group> {
    let mut groups = Vec::<Group>::new();
    for (text, table) in chosen {
        for [row, column, figure] in table.cells() {
            let (title, label) = match table.compares {
                true => (row, column.to_owned()),
                false => (text, row.replace(text, "")),
            };
            let bar = Bar {
                label: label.trim_matches([',', ' ']).to_owned(),
                // Without a ratio in parentheses.
                figure: figure
                    .split(" (")
                    .next()
                    .unwrap_or(figure)
                    .trim()
                    .to_owned(),
                is_peer: table.compares && !column.starts_with("Meson"),
            };
            match groups.last_mut().filter(|it| it.title == title) {
                Some(group) => group.bars.push(bar),
                None => groups.push(Group {
                    title: title.to_owned(),
                    bars: vec![bar],
                }),
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::without_version;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
    }

    #[test]
    fn pages_and_plots_have_the_figures_of_the_result_file() {
        let files = generate(root(), &Results::read(root()).unwrap()).unwrap();
        assert!(names(&files["README.md"], "headlines"));
        for (name, content) in files {
            assert!(
                fs::read_to_string(root().join(&name)).is_ok_and(|it| it == content),
                "{name} differs from benches/results.json; run `cargo xtask bench --pages`"
            );
        }
    }

    #[test]
    fn reference_has_all_tables_and_overview_all_peers() {
        let results = Results::read(root()).unwrap();
        let mut files = generate(root(), &results).unwrap();
        let reference = files.remove(PAGES[0]).unwrap();
        files.remove("README.md");
        let overview = String::from_iter(files.into_values());
        for table in results.0.values().flat_map(|it| &it.tables) {
            assert!(reference.contains(&table.markdown().unwrap()), "{table:?}");
            for engine in table.columns[1..].iter().filter(|_| table.compares) {
                assert!(overview.contains(without_version(engine)), "{engine}");
            }
        }
    }

    #[test]
    fn block_without_figures_is_refused() {
        let results = Results::read(root()).unwrap();
        for block in ["gone", "rows: peers / gone", "chart a: peers"] {
            let page = format!("{START}{block} -->{END}");
            assert!(fill(&page, &results, &mut Files::new()).is_err(), "{block}");
        }
    }
}
