//! The time of a Python step on an agent that has run it before: as a script, and as a function with the same result.

use std::time::Duration;

use anyhow::Context;
use meson_core::units::Timestamp;
use meson_tests::Dev;
use serde_json::Value;

use crate::figures::{Table, ms};

/// The steps run one after the other, so their mean is the time of one step.
const STEPS: u64 = 100;

const SCRIPT: &str = r#"import json, os
with open(os.environ["MESON_OUTPUT"], "a") as outputs:
    outputs.write(f"double={json.dumps(int(os.environ['MESON_ITEM_N']) * 2)}\n")
"#;
const FUNCTION: &str = "def double(n):\n    return n * 2\n";

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    let mut measured = |figure: &str, step: &str, file: (&str, &str)| -> anyhow::Result<()> {
        let workflow = format!(
            "each = python({step}, outputs = [\"double\"])\n\
             workflow(name = \"each\", flow = for_each(over = {{\"n\": range({STEPS})}}, do = each, max_parallel = 1))\n"
        );
        let workflow = dev.workflow(figure, &[("each.star", workflow.as_str()), file]);
        let mut each = Duration::ZERO;
        // The first run starts the executors, and compiles the package.
        for _ in 0..2 {
            let run = dev.succeeds(&dev.submit(&workflow, &[]));
            each = duration(&run)? / STEPS as u32;
        }
        table.add(format!("a Python step as a {figure}"), ms(each), "");
        Ok(())
    };
    measured("script", "script = \"double.py\"", ("double.py", SCRIPT))?;
    measured(
        "function",
        "call = \"steps.py:double\"",
        ("steps.py", FUNCTION),
    )
}

/// Returns the time from the start of a run to its end.
pub(crate) fn duration(run: &Value) -> anyhow::Result<Duration> {
    let time = |field: &str| -> anyhow::Result<Timestamp> {
        let text = run[field].as_str().context("the run has no time")?;
        Ok(text.parse()?)
    };
    let (start, end) = (time("started_at")?, time("finished_at")?);
    Ok(Duration::from_millis(end.0.saturating_sub(start.0)))
}
