//! A table in batches beside a plain loop over the same batches, and the memory for two sizes of the table.

use anyhow::Context;
use meson_launcher::run;
use meson_tests::{Dev, find_step};

use crate::cluster::Plan;
use crate::figures::Table;
use crate::functions::duration;
use crate::python::script;

const PROGRAM: &str = include_str!("batches.py");
const BATCH_ROWS: f64 = 500_000.0;

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    let program = dev.workflow("batches", &[("rows.py", PROGRAM)]);
    let scaled = |rows: f64| (rows * plan.work).ceil() as u64;
    for (rows, goal) in [(scaled(1e6), ""), (scaled(1e7), "1.05")] {
        let mut python = script(&program, &dev)?;
        python.arg(dev.data().with_file_name(format!("{rows}.parquet")));
        let printed = run(python.args([rows, scaled(BATCH_ROWS)].map(|it| it.to_string())))?;
        let last = printed.lines().last().and_then(|it| it.split_once(' '));
        let (id, plain) = last.context("the program has printed no result")?;
        let (run, plain) = (dev.run(id), plain.parse::<f64>()?);
        let meson = duration(&run)?.as_secs_f64();
        let measured = format!(
            "{:.3} ({meson:.1} s / {plain:.1} s, {:.0} µs for each row)",
            meson / plain,
            plain * 1e6 / rows as f64
        );
        table.add(
            format!("{rows} rows in batches, times a plain loop"),
            measured,
            goal,
        );
        let peak = |name: &str| {
            let bytes = find_step(&run, name)?["usage"]["peak_rss_bytes"]["max"].as_u64()?;
            Some(format!("{name} {} MB", bytes / 1_000_000))
        };
        let peaks: Option<Vec<_>> = ["batches", "score", "concat"]
            .map(peak)
            .into_iter()
            .collect();
        table.add(
            format!("peak memory of the steps for {rows} rows"),
            peaks.context("a step has no measurement")?.join(", "),
            "the same for both sizes",
        );
    }
    Ok(())
}
