//! Tables of figures, and the ratios between them.

use anyhow::{bail, ensure};
use serde::{Deserialize, Serialize};

/// Figures with their units. The first cell of each row is its name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Table {
    /// Whether the columns are engines, with Meson first. The figures of a row then have the same unit.
    #[serde(default)]
    pub compares: bool,
    pub columns: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// Arranges cells of work, engine and figure. Each engine must have one figure for each work.
    pub fn comparison(cells: &[[String; 3]]) -> anyhow::Result<Self> {
        let distinct = |index: usize| {
            let mut names = Vec::new();
            for cell in cells {
                if !names.contains(&cell[index]) {
                    names.push(cell[index].clone());
                }
            }
            names
        };
        let mut columns = distinct(1);
        columns.sort_by_key(|it| (it != "Meson", !it.starts_with("Meson")));
        let mut rows = Vec::new();
        for work in distinct(0) {
            let mut row = vec![work.clone()];
            for engine in &columns {
                let found = cells.iter().filter(|it| it[0] == work && it[1] == *engine);
                let [[_, _, figure]] = found.collect::<Vec<_>>()[..] else {
                    bail!("cannot compare {work:?}: {engine} must report exactly one figure");
                };
                row.push(figure.clone());
            }
            rows.push(row);
        }
        columns.insert(0, "work".to_owned());
        Ok(Self {
            compares: true,
            columns,
            rows,
        })
    }

    /// Returns the row, column and figure of each cell.
    pub fn cells(&self) -> impl Iterator<Item = [&str; 3]> {
        self.rows.iter().flat_map(|row| {
            let cells = self.columns.iter().zip(row).skip(1);
            cells.map(move |(column, figure)| [&row[0], column, figure].map(String::as_str))
        })
    }

    /// Returns the table as Markdown. In a comparison, each figure has its ratio to that of Meson.
    pub fn markdown(&self) -> anyhow::Result<String> {
        let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
        let rule = "---:|".repeat(self.columns.len().saturating_sub(1));
        let mut text = format!("{}|---|{rule}\n", line(&self.columns));
        for row in &self.rows {
            ensure!(
                row.len() == self.columns.len() && row.iter().all(|it| !it.trim().is_empty()),
                "cannot show the row {row:?}: each column needs a figure; measure its part again"
            );
            let mut shown = row.clone();
            for cell in shown.iter_mut().skip(2).filter(|_| self.compares) {
                if let Some(ratio) = ratio(cell, &row[1]) {
                    *cell = format!("{cell} ({})", times(ratio));
                }
            }
            text += &line(&shown);
        }
        Ok(text)
    }
}

/// Returns the first number in a figure.
pub fn number(figure: &str) -> Option<f64> {
    let mut words = figure.split(|it: char| !matches!(it, '0'..='9' | '.' | ','));
    words.find_map(|word| word.replace(',', "").parse().ok())
}

/// Divides the first numbers of two figures. Returns `None` if a number is missing or 0.
pub fn ratio(figure: &str, base: &str) -> Option<f64> {
    Some(number(figure)? / number(base)?).filter(|it| it.is_normal())
}

/// Formats a ratio with two or three significant digits.
pub fn times(ratio: f64) -> String {
    let decimals = (1.0 - ratio.log10().floor()).max(0.0) as usize;
    let decimals = if decimals == 1 { 2 } else { decimals };
    format!("{ratio:.decimals$}×")
}

/// Returns `Ray` for `Ray 2.61`.
pub fn without_version(engine: &str) -> &str {
    engine.trim_end_matches(|it: char| matches!(it, '0'..='9' | '.' | ' '))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn markdown(cells: &[[&str; 3]]) -> anyhow::Result<String> {
        let cells = Vec::from_iter(cells.iter().map(|it| it.map(str::to_owned)));
        Table::comparison(&cells)?.markdown()
    }

    #[test]
    fn peers_have_their_ratio_to_meson_or_their_failure() {
        for (ours, theirs, shown) in [
            ("14.0 s", "11.3 s", "11.3 s (0.81×)"),
            ("5,800/s", "3/s", "3/s (0.00052×)"),
            ("0.7 ms", "15 ms", "15 ms (21×)"),
            ("1.3 s", "does not continue", "does not continue"),
        ] {
            let text = markdown(&[["a", "Ray", theirs], ["a", "Meson", ours]]).unwrap();
            assert!(
                text.ends_with(&format!("| a | {ours} | {shown} |\n")),
                "{text}"
            );
        }
    }

    #[test]
    fn missing_empty_and_repeated_cells_are_refused() {
        for cell in [["b", "Ray", "1"], ["a", "Ray", ""], ["a", "Meson", "2"]] {
            assert!(markdown(&[["a", "Meson", "1"], cell]).is_err(), "{cell:?}");
        }
    }
}
