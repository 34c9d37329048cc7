//! The cost of recording what attempts read: the same Python functions on executors with and without these records.
//! `observed.py` measures the library that sees their files.

use std::time::Duration;

use meson_tests::Dev;

use crate::cluster::Plan;
use crate::figures::{Table, quantile};
use crate::python::{compare, script};

/// The work and the engine in `python_engines.py`, and the goal.
const WORKS: [(&str, &str, &str); 2] = [
    ("100 fits", "Meson", "1.03"),
    ("10,000 functions", "Meson, warm", "1.1"),
];

const SIDES: [&[(&str, &str)]; 2] = [&[], &[("MESON_EXECUTOR_UNOBSERVED", "1")]];

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    for (work, engine, goal) in WORKS {
        let mut times = [Vec::new(), Vec::new()];
        // Each side is first in every other round.
        for side in (0..plan.rounds as usize).flat_map(|it| [it % 2, 1 - it % 2]) {
            let dev = Dev::with_variables(&[], SIDES[side]);
            let mut command = script("python_engines.py", &dev)?;
            command.args([work, engine]);
            compare(command, plan, |[name, _, seconds]| {
                if name == work {
                    println!("{work}, {} records: {seconds} s", ["with", "without"][side]);
                    times[side].push(Duration::from_secs_f64(seconds.parse()?));
                }
                Ok(())
            })?;
        }
        let [with, without] = times.map(|mut it| quantile(&mut it, 0.5).as_secs_f64());
        let ratio = format!("{:.2} ({with:.2} s / {without:.2} s)", with / without);
        table.add(
            format!("{work} on {engine}: with / without records"),
            ratio,
            goal,
        );
    }
    crate::scripts::measure("observed", table, plan)
}
