//! Shows the result of the demo: the errors of the models, and which one was published.

use std::process::Command;

use anyhow::Context;
use serde_json::Value;

use crate::shell::{self, cache};

/// Fetches the published model of a month, and prints its scores.
pub(super) fn print(mut mesonctl: Command, cohort: &str) -> anyhow::Result<()> {
    let folder = cache()?.join("published");
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    let id = format!("published-{cohort}");
    mesonctl.args(["artifacts", "fetch", "published_model", &id, "--to"]);
    shell::run_quietly(mesonctl.arg(&folder))?;
    let read = |name: &str| -> anyhow::Result<Value> {
        let path = folder.join(name);
        let problem = || format!("cannot read {}", path.display());
        let text = std::fs::read_to_string(&path).with_context(problem)?;
        serde_json::from_str(&text).with_context(problem)
    };
    let text = text(&read("manifest.json")?, &read("scores.json")?);
    let text = text.with_context(|| format!("cannot find the scores in {}", folder.display()))?;
    println!("{text} {}", folder.display());
    Ok(())
}

fn text(manifest: &Value, scores: &Value) -> Option<String> {
    let mut lines = vec![
        "   Error (RMSE) on held-out ratings; lower is better:\n".to_owned(),
        "   model       ratings   error   error of guessing the mean".to_owned(),
    ];
    for score in scores.as_array()? {
        lines.push(format!(
            "   {:<10} {:>8} {:>7.3} {:>7.3}",
            score["model"].as_str()?,
            score["ratings"].as_u64()?,
            score["rmse"].as_f64()?,
            score["baseline"].as_f64()?
        ));
    }
    let winner = manifest["winner"].as_str()?;
    lines.push(format!(
        "\n   The {winner} model is published. A copy is in"
    ));
    Some(lines.join("\n"))
}
