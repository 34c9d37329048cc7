//! The quick form of `mesonctl chaos`, beside one plain run of the same training.

use std::fs;
use std::process::Command;

use meson_launcher::run;
use tokio::time::Instant;

use crate::cluster::Plan;
use crate::figures::Table;

/// Computes for about a second in each of twenty epochs. Without Meson, it only writes its state.
const TRAINING: &str = r#"
import os, pathlib, sys
file = pathlib.Path(os.environ.get("MESON_CHECKPOINT", ".")) / "state"
done, weight = map(int, file.read_text().split()) if file.exists() else (0, 1)
for epoch in range(done + 1, 21):
    for _ in range(int(sys.argv[1])):
        weight = (weight * 48271 + epoch) % 2147483647
    file.write_text(f"{epoch} {weight}")
    if "MESON_CHECKPOINT" in os.environ:
        import meson
        meson.log(step=epoch, weight=weight)
        meson.checkpoint()
pathlib.Path("model").write_text(str(weight))
"#;

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let size = ((5e6 * plan.work) as u64).to_string();
    let seconds = |command: &mut Command, size: &str| {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("train.py"), TRAINING)?;
        let began = Instant::now();
        run(command.args(["train.py", size]).current_dir(&folder))?;
        anyhow::Ok(began.elapsed().as_secs_f64())
    };
    let tested = |size: &str| {
        let mut chaos = Command::new(plan.bin.join("mesonctl"));
        seconds(chaos.args(["chaos", "--strict", "--", "python3"]), size)
    };
    let plain = seconds(&mut Command::new("python3"), &size)?;
    // The same test without any work has only the starts and the saves.
    let (whole, starts) = (tested(&size)?, tested("0")?);
    table.add(
        "`mesonctl chaos -- python3 train.py`, times the plain script",
        format!("{:.2} ({whole:.0} s / {plain:.1} s)", whole / plain),
        &format!("{:.2}", 6.0 + starts / plain),
    );
    Ok(())
}
