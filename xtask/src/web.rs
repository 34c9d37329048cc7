//! `cargo xtask web`: builds the web interface in `web/dist`. The next build of `mesond` contains it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::shell::{prints, program, root, run_quietly, say};

/// Builds the web interface if its sources have changed.
pub(crate) fn build() -> anyhow::Result<()> {
    // The installation of the browser and the build of the programs both ask for it.
    static BUILD: Mutex<()> = Mutex::new(());
    let _turn = BUILD.lock().unwrap_or_else(PoisonError::into_inner);
    let folder = root().join("web");
    // The build empties `dist` first, so an interrupted build is repeated.
    let mark = folder.join("dist/.sources");
    let sources = fingerprint()?;
    if std::fs::read_to_string(&mark).is_ok_and(|built| built == sources) {
        return Ok(());
    }
    install(&folder)?;
    say("building the web interface");
    run_quietly(npm(&folder).args(["run", "--silent", "build"]))?;
    std::fs::write(&mark, sources).with_context(|| format!("cannot write {}", mark.display()))
}

/// Derives the types of the HTTP API from `openapi.json`. The packages must be installed.
pub(crate) fn generate_types() -> anyhow::Result<()> {
    run_quietly(npm(&root().join("web")).args(["run", "--silent", "api"]))
}

/// Checks the types of the web interface, and runs its unit tests.
pub(crate) fn test() -> anyhow::Result<()> {
    build()?;
    run_quietly(npm(&root().join("web")).args(["run", "--silent", "test"]))
}

/// Installs the packages of a folder if their list has changed.
pub(crate) fn install(folder: &Path) -> anyhow::Result<()> {
    let read = |name: &str| {
        let path = folder.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let package: Value = serde_json::from_str(&read("package.json")?)?;
    let least = package["engines"]["node"].as_str().unwrap_or_default();
    let found = prints(program("node").arg("--version"));
    check_version(found.trim(), least)?;

    let wanted = read("package-lock.json")?;
    // `npm ci` deletes the folder first, so an interrupted installation is repeated.
    let mark = folder.join("node_modules/.installed");
    if std::fs::read_to_string(&mark).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    say(format!("installing the packages of {}", folder.display()));
    run_quietly(npm(folder).args(["ci", "--no-audit", "--no-fund"]))?;
    std::fs::write(&mark, wanted).with_context(|| format!("cannot write {}", mark.display()))
}

/// Checks a version like `v26.15.1` against a range like `>=26`. It is empty if Node.js is missing.
fn check_version(found: &str, least: &str) -> anyhow::Result<()> {
    let least = least.trim_start_matches(">=");
    let numbers = |text: &str| -> Vec<u32> {
        let numbers = text.trim_start_matches('v').split('.');
        numbers.map_while(|number| number.parse().ok()).collect()
    };
    let problem = match found {
        "" => "Node.js is not installed".to_owned(),
        _ => format!("Node.js {found} is too old"),
    };
    ensure!(
        numbers(found) >= numbers(least),
        "cannot install packages of npm: {problem}; install version {least} or later from https://nodejs.org"
    );
    Ok(())
}

fn npm(folder: &Path) -> Command {
    let mut npm = program("npm");
    npm.current_dir(folder);
    npm
}

/// Returns a text that changes with the sources of the web interface.
fn fingerprint() -> anyhow::Result<String> {
    let mut list = program("git");
    list.args([
        "ls-files",
        "--cached",
        "--others",
        "--exclude-standard",
        "web",
        ":!web/stories",
    ]);
    let names = prints(&mut list);
    ensure!(
        !names.is_empty(),
        "cannot find the sources of the web interface: `git ls-files web` lists none; clone the repository again"
    );
    let mut hash = DefaultHasher::new();
    for name in names.lines() {
        // A deleted file is listed until the deletion is committed.
        let content = std::fs::read(root().join(name)).ok();
        (name, content).hash(&mut hash);
    }
    Ok(format!("{:016x}", hash.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_versions_of_node_are_refused() {
        for (found, least, accepted) in [
            ("v20.19.1", ">=20.19", true),
            ("v20.19.0", ">=20.19.0", true),
            ("v22.1.0", ">=20.19", true),
            ("v18.20.4", ">=18", true),
            ("v18.20.4", ">=20.19", false),
            ("v9.0.0", ">=18", false),
            ("", ">=18", false),
        ] {
            assert_eq!(check_version(found, least).is_ok(), accepted, "{found}");
        }
    }
}
