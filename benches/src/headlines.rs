//! The few figures that the README shows: wins and losses.

use anyhow::{Context, ensure};

use crate::results::Results;
use crate::table::{ratio, without_version};

const LEAST_ROUNDS: u32 = 3;
/// A smaller ratio is noise.
const NOISE: f64 = 1.1;

/// Its text, its part, its row, the column of Meson, and the peer.
#[rustfmt::skip]
const HEADLINES: [[&str; 5]; 6] = [
    ["durable steps that do nothing", "peers", "steps per second, many runs of ten steps", "Meson", "Restate"],
    ["pause after one of three machines loses its power", "outages", "pause after a power cut, median", "Meson", "Restate"],
    ["10,000 tiny functions, with `warm=True`", "python", "10,000 functions that add 1", "Meson, warm", "Ray"],
    ["the same with the default, a process for each", "python", "10,000 functions that add 1", "Meson", "Ray"],
    ["100 small fits of scikit-learn", "python", "100 fits of `SVC` on 1,200 digits", "Meson", "Dask"],
    ["a step that starts a process", "peers", "a step that starts a process, in a chain", "Meson", "DBOS"],
];

pub(crate) fn markdown(results: &Results) -> anyhow::Result<String> {
    let mut text = "| work | Meson | peer | Meson is |\n|---|---:|---|---|\n".to_owned();
    for [title, part, work, own, peer] in HEADLINES {
        let run = results.of(part)?;
        ensure!(
            run.rounds >= LEAST_ROUNDS,
            "a headline needs {LEAST_ROUNDS} rounds; measure {part} again"
        );
        let cell = |engine: &str| {
            let mut cells = run.tables.iter().flat_map(|it| it.cells());
            let found = cells.find(|it| it[0] == work && without_version(it[1]) == engine);
            found.with_context(|| format!("{part} has no figure for {work:?} on {engine}"))
        };
        let ([_, _, ours], [_, peer, theirs]) = (cell(own)?, cell(peer)?);
        let verdict = verdict(ours, theirs).with_context(|| format!("cannot compare {work:?}"))?;
        text += &format!("| {title} | {ours} | {peer}: {theirs} | {verdict} |\n");
    }
    Ok(text)
}

/// A figure is a rate if it ends with `/s`, and otherwise a time.
fn verdict(ours: &str, theirs: &str) -> Option<String> {
    let speed = match ours.ends_with("/s") {
        true => ratio(ours, theirs)?,
        false => ratio(theirs, ours)?,
    };
    Some(match speed {
        NOISE.. => format!("{speed:.1}× as fast"),
        _ if 1.0 / speed >= NOISE => format!("{:.1}× as slow", 1.0 / speed),
        _ => "about as fast".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_time_and_a_higher_rate_are_faster() {
        for (ours, theirs, expected) in [
            ("1.0 s", "2.5 s", "2.5× as fast"),
            ("1,000/s", "2,500/s", "2.5× as slow"),
            ("6.0 ms", "3.0 ms", "2.0× as slow"),
            ("1.05 s", "1.00 s", "about as fast"),
        ] {
            assert_eq!(verdict(ours, theirs).unwrap(), expected);
        }
    }
}
