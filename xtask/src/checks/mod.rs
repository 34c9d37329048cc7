//! Checks of the source text that no other tool has. `cargo xtask verify` runs them.
//!
//! * [`prose`]: plain language, measured as rates of mannered words.
//! * [`imports`]: no circles between modules, in Rust and in Python.
//! * [`names`]: names of tests are short enough to read.
//! * [`ignored`]: no test is ignored.
//! * [`features`]: no numbers of cluster versions in product code.
//! * [`futures`]: the public futures of the engine are boxed.
//!
//! Each check is a function from text to findings, so it is tested without files.

mod features;
mod futures;
mod ignored;
mod imports;
mod names;
mod prose;

use std::path::Path;

use anyhow::{Context, bail};

use crate::shell::{files, root};

/// A text file of the repository.
struct Source {
    /// Path from the project's folder.
    path: String,
    text: String,
}

/// Runs all checks and prints what they find.
pub(crate) fn run() -> anyhow::Result<()> {
    let sources = sources()?;
    let mut findings = imports::check(&sources);
    findings.extend(names::check(&sources));
    findings.extend(ignored::check(&sources));
    findings.extend(features::check(&sources));
    findings.extend(futures::check(&sources));
    findings.extend(prose::check(&sources));
    if findings.is_empty() {
        return Ok(());
    }
    for finding in &findings {
        println!("   {finding}");
    }
    bail!(
        "the source text has {} findings, listed above",
        findings.len()
    )
}

/// Reads all text files that git tracks or would track.
fn sources() -> anyhow::Result<Vec<Source>> {
    let endings = ["rs", "md", "star", "toml", "py"];
    let is_text = |name: &String| {
        let ending = Path::new(name).extension().unwrap_or_default();
        endings.iter().any(|it| ending == *it)
    };
    let mut sources = Vec::new();
    for name in files()?.into_iter().filter(is_text) {
        let path = root().join(&name);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        sources.push(Source { path: name, text });
    }
    Ok(sources)
}

#[cfg(test)]
fn source(path: &str, text: &str) -> Source {
    Source {
        path: path.to_owned(),
        text: text.to_owned(),
    }
}
