//! Separate clocks for coordinators: libfaketime stands between a process and the machine's clock.
//!
//! Only wall time is changed. The monotonic clock, which measures waits, cannot jump.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

/// Paths in Debian's package `faketime` on different architectures.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/faketime/libfaketimeMT.so.1",
];

/// Seconds until a process notices that its clock was set.
const NOTICED_AFTER: &str = "1";

/// Returns the library, if it is installed.
#[must_use]
pub fn library() -> Option<PathBuf> {
    let mut known = LIBRARIES.iter().map(PathBuf::from);
    known.find(|path| path.is_file())
}

/// Makes a program read its time through the file.
pub(super) fn follow(command: &mut Command, file: &Path) -> Result<()> {
    let library = library().context("libfaketime is missing: apt-get install faketime")?;
    command
        .env("LD_PRELOAD", library)
        .env("FAKETIME_TIMESTAMP_FILE", file)
        .env("FAKETIME_CACHE_DURATION", NOTICED_AFTER)
        .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .env("NO_FAKE_STAT", "1");
    Ok(())
}

/// Sets a clock to this number of seconds from the machine's clock.
pub(super) fn set(file: &Path, seconds: i64) -> Result<()> {
    // Renamed into place, so that no process reads an incomplete file.
    let new = file.with_extension("new");
    std::fs::write(&new, format!("{seconds:+}\n"))
        .and_then(|()| std::fs::rename(&new, file))
        .with_context(|| format!("set the clock in {}", file.display()))
}
