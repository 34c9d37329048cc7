//! Builds the web interface with npm, in a copy of its sources. Cargo's checkout stays unchanged.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

/// Folders of `web` that are not sources of the interface.
const LEFT_OUT: [&str; 4] = ["dist", "node_modules", "stories", "test-results"];

const REMEDY: &str = "the build needs Node.js 26 or later with npm (https://nodejs.org), and access to a registry \
    of npm; to build without the web interface, set MESON_WEB_INTERFACE=none";

/// Builds the sources in `web` in the folder `copy`. Returns the folder with the result.
pub(crate) fn build(web: &Path, copy: &Path) -> io::Result<PathBuf> {
    if copy.exists() {
        fs::remove_dir_all(copy)?;
    }
    copy_sources(web, copy)?;
    // With NODE_ENV=production, npm would leave out the build tools.
    run(
        copy,
        &[
            "ci",
            "--include=dev",
            "--engine-strict",
            "--no-audit",
            "--no-fund",
        ],
    )?;
    run(copy, &["run", "build"])?;
    // The packages have more than 200 MB.
    fs::remove_dir_all(copy.join("node_modules"))?;
    Ok(copy.join("dist"))
}

fn copy_sources(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name());
        if !path.is_dir() {
            fs::copy(path, to.join(name))?;
        } else if !LEFT_OUT.iter().any(|folder| name == *folder) {
            copy_sources(&path, &to.join(name))?;
        }
    }
    Ok(())
}

fn run(folder: &Path, arguments: &[&str]) -> io::Result<()> {
    let mut npm = Command::new("npm");
    npm.args(arguments).current_dir(folder).stdin(Stdio::null());
    let cause = match npm.output() {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => {
            // Cargo shows this if the build fails.
            eprint!("{}", String::from_utf8_lossy(&output.stdout));
            eprint!("{}", String::from_utf8_lossy(&output.stderr));
            format!("`npm {}` failed", arguments.join(" "))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => "npm is not installed".to_owned(),
        Err(error) => format!("npm does not start: {error}"),
    };
    Err(io::Error::other(format!("{cause}; {REMEDY}")))
}
