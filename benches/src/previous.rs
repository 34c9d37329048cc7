//! Measures this release and an earlier one in turns, and prints their ratios.

use std::path::Path;

use anyhow::ensure;
use meson_benches::table::{Table, ratio, times};

use crate::figures::console_table;

/// Calls `measure` for the folders of the present and the previous programs in each round.
pub(crate) fn compare(
    programs: [&Path; 2],
    rounds: u32,
    measure: impl Fn(&Path) -> anyhow::Result<Vec<Table>>,
) -> anyhow::Result<()> {
    let mut measured = Vec::new();
    for round in 0..rounds as usize {
        let mut sides = [Vec::new(), Vec::new()];
        // The order changes, because the first side warms up the caches of the machine.
        for side in [round % 2, 1 - round % 2] {
            println!("round {}: {}", round + 1, programs[side].display());
            sides[side] = cells(&measure(programs[side])?);
        }
        measured.push(sides);
    }
    let first = &measured[0][0];
    for side in measured.iter().flatten() {
        ensure!(
            side.iter().map(|it| &it.0).eq(first.iter().map(|it| &it.0)),
            "cannot compare the releases: their rows differ; compare the tables above"
        );
    }
    let mut table = console_table(&["figure", "present", "previous", "present / previous"]);
    for (index, (name, _)) in first.iter().enumerate() {
        let rounds = Vec::from_iter(measured.iter().map(|[present, previous]| {
            let (present, previous) = (&present[index].1, &previous[index].1);
            let ratio = ratio(present, previous).map_or_else(|| "none".to_owned(), times);
            [present.clone(), previous.clone(), ratio]
        }));
        let lines =
            |column: usize| Vec::from_iter(rounds.iter().map(|it| it[column].as_str())).join("\n");
        table.add_row([name.clone(), lines(0), lines(1), lines(2)]);
    }
    println!("{table}");
    Ok(())
}

/// Returns the name and the figure of each cell.
fn cells(tables: &[Table]) -> Vec<(String, String)> {
    let mut all = Vec::new();
    for table in tables {
        for [row, column, figure] in table.cells() {
            let name = if table.compares {
                format!("{row}: {column}")
            } else {
                row.to_owned()
            };
            all.push((name, figure.to_owned()));
        }
    }
    all
}
