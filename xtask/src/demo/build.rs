//! Builds Meson for the demo, and reports the progress in a few lines.

use std::fs::File;
use std::panic::resume_unwind;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use anyhow::Context;

use super::PROFILE;
use crate::shell::{self, cache, cargo, say};
use crate::tools::Tools;
use crate::web;

/// Time between two lines of progress.
const INTERVAL: Duration = Duration::from_secs(15);

/// Builds Meson, and installs the programs for the steps at the same time.
pub(super) fn with_tools(install: fn() -> anyhow::Result<Tools>) -> anyhow::Result<Tools> {
    let log = cache()?.join("demo-build.log");
    let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    std::thread::scope(|scope| {
        let installing = scope.spawn(install);
        web::build()?;
        say("building Meson; the first build takes several minutes");
        let mut build = cargo();
        build.args(["build", "--color", "never", "--profile", PROFILE]);
        build.arg("--no-default-features");
        for package in [
            "mesond",
            "mesonctl",
            "meson-executor",
            "minimesos",
            "meson-harness",
            "meson-launcher",
        ] {
            build.args(["--package", package]);
        }
        // https://doc.rust-lang.org/cargo/reference/config.html#termprogresswhen
        build
            .env("CARGO_TERM_PROGRESS_WHEN", "always")
            .env("CARGO_TERM_PROGRESS_WIDTH", "100")
            .stderr(file);
        let (_building, ended) = mpsc::sync_channel(0);
        let log = &log;
        scope.spawn(move || report(log, &ended));
        let tools = shell::run_beside(&mut build, || {
            (installing.join()).unwrap_or_else(|panic| resume_unwind(panic))
        });
        tools.inspect_err(|_| eprint!("{}", errors(&read(log))))
    })
}

/// Prints the progress until the sender of `ended` is dropped.
fn report(log: &Path, ended: &Receiver<()>) {
    let mut seconds = 0;
    while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
        seconds += INTERVAL.as_secs();
        let progress = progress(&read(log));
        println!("   {}:{:02}  {progress}", seconds / 60, seconds % 60);
    }
}

fn read(log: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned()
}

/// Returns cargo's last line without its progress bar.
fn progress(log: &str) -> String {
    let mut lines = log.rsplit(['\r', '\n']).map(str::trim);
    let last = lines.find(|line| !line.is_empty()).unwrap_or_default();
    let bar = last.strip_prefix("Building [");
    match bar.and_then(|bar| bar.split_once("] ")) {
        Some((_, counts)) => format!("built {}", counts.replacen(": ", ", now ", 1)),
        None => last.to_owned(),
    }
}

/// Returns cargo's output from its first error, without progress bars.
fn errors(log: &str) -> String {
    let lines = log.lines().filter_map(|line| line.rsplit('\r').next());
    let lines = lines.skip_while(|line| !line.starts_with("error"));
    lines.flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_and_errors_are_read_from_the_output_of_cargo() {
        let log = "   Compiling a v0.1.0\n    Building [====>      ] 3/7: a, b(bin)     \r";
        assert_eq!(progress(log), "built 3/7, now a, b(bin)");
        assert_eq!(errors(log), "");
        let failed = format!("{log}error: expected `;`\n --> a.rs:1:1\n");
        assert_eq!(errors(&failed), "error: expected `;`\n --> a.rs:1:1\n");
    }
}
