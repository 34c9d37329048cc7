//! `cargo xtask docs`: builds the manual as a site with search, with [Zensical](https://zensical.org).
//!
//! The pages are written for a browser of the repository, so they also link to source files and folders. This module
//! follows all links, and copies each target as a page. Zensical then checks the anchors. Its settings are in `xtask/site`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use anyhow::{Context, ensure};
use regex::{Captures, Regex};

use crate::setup;
use crate::shell::{self, cache, program, root, say};

const PACKAGES: [&str; 2] = ["zensical==0.1.6", "mkdocstrings-python==2.0.12"];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Then serve the site on this machine, at port 8000.
    #[arg(long)]
    serve: bool,
}

pub(crate) fn build(options: &Options) -> anyhow::Result<()> {
    let folder = cache()?.join("docs");
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    let (settings, pages) = (root().join("xtask/site"), folder.join("pages"));
    copy_pages(&pages)?;
    fs::copy(settings.join("zensical.toml"), folder.join("zensical.toml"))?;
    for name in ["SUMMARY.md", "site.css"] {
        fs::copy(settings.join(name), pages.join(name))?;
    }
    let api = fs::read_to_string(settings.join("python-api.md"))? + &python_names()?;
    fs::write(pages.join("docs/reference/python-api.md"), api)?;

    let venv = cache()?.join("zensical");
    setup::venv(&venv, &PACKAGES)?;
    let zensical = |arguments: &[&str]| {
        let mut command = program(venv.join("bin/zensical"));
        command.env("PYTHONPATH", root().join("sdk/python/src"));
        shell::run(command.current_dir(&folder).args(arguments))
    };
    zensical(&["build", "--strict"])?;
    say(format!("the site is in {}", folder.join("site").display()));
    if options.serve {
        zensical(&["serve"])?;
    }
    Ok(())
}

/// Returns a directive of mkdocstrings for each name that the package `meson` exports.
fn python_names() -> anyhow::Result<String> {
    let source = fs::read_to_string(root().join("sdk/python/src/meson/__init__.py"))?;
    let export = Regex::new(r"from \.([\w.]+) import (\w+) as")?;
    let mut names: Vec<Captures<'_>> = export.captures_iter(&source).collect();
    ensure!(!names.is_empty(), "cannot find the exports of `meson`");
    names.sort_by_key(|name| name[2].to_lowercase());
    let directive = |name: &Captures<'_>| format!("\n::: meson.{}.{}\n", &name[1], &name[2]);
    Ok(names.iter().map(directive).collect())
}

/// Copies README.md, the pages in `docs/`, and everything that they link to.
fn copy_pages(to: &Path) -> anyhow::Result<()> {
    let files = shell::files()?;
    let is_manual = |file: &&String| file.starts_with("docs/") && file.ends_with(".md");
    let mut open: Vec<String> = files.iter().filter(is_manual).cloned().collect();
    open.push("README.md".to_owned());
    let (mut seen, mut broken) = (BTreeSet::new(), Vec::new());
    while let Some(path) = open.pop() {
        if !seen.insert(path.clone()) {
            continue;
        }
        let page = format!("{path}{}", suffix(&path, &files).unwrap_or_default());
        let copy = to.join(&page);
        fs::create_dir_all(copy.parent().unwrap_or(to))?;
        if !page.ends_with(".md") {
            fs::copy(root().join(&path), copy)?;
        } else if files.contains(&page) {
            let text = fs::read_to_string(root().join(&page))?;
            let text = convert(&text, |link| {
                let target = resolve(&page, link);
                let suffix = suffix(&target, &files);
                match suffix {
                    Some(_) => open.push(target),
                    None => broken.push(format!("{page}: {link}")),
                }
                link.trim_end_matches('/').to_owned() + suffix.unwrap_or_default()
            });
            fs::write(copy, text)?;
        } else {
            fs::write(copy, source_page(&path, &files)?)?;
        }
    }
    ensure!(
        broken.is_empty(),
        "cannot build the site: these links lead to no file; correct them:\n{}",
        broken.join("\n")
    );
    Ok(())
}

/// Returns the path of a link's target, from the project's folder.
fn resolve(page: &str, link: &str) -> String {
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.pop();
    for part in link.split('/').filter(|part| !["", "."].contains(part)) {
        if part != ".." || parts.pop_if(|last| *last != "..").is_none() {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// Returns the ending that a path gets in the site, or `None` if the repository does not have it.
fn suffix(path: &str, files: &[String]) -> Option<&'static str> {
    let file = files.iter().find(|it| Path::new(it).starts_with(path))?;
    Some(if file != path {
        "/README.md"
    } else if path.ends_with(".md") || path.starts_with("docs/images/") {
        ""
    } else {
        ".md"
    })
}

/// Returns a page that shows a source file, or the names in a folder.
fn source_page(path: &str, files: &[String]) -> anyhow::Result<String> {
    let source = root().join(path);
    let content = if source.is_dir() {
        let folder = format!("{path}/");
        Vec::from_iter(files.iter().filter_map(|file| file.strip_prefix(&folder))).join("\n")
    } else {
        fs::read_to_string(&source).with_context(|| format!("cannot read {path}"))?
    };
    let language = source.extension().unwrap_or_default().display();
    Ok(format!(
        "---\nsearch:\n  exclude: true\n---\n# {path}\n\n``````{language}\n{content}\n``````\n"
    ))
}

/// Replaces the path of each relative link, and adapts lists to Python-Markdown.
///
/// Unlike CommonMark, it needs four spaces before the blocks of an item, and an empty line after them.
fn convert(text: &str, mut replace: impl FnMut(&str) -> String) -> String {
    static LINK: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"`[^`]*`|\] \[|(\]\(|src=")([^)#:"\s]+)([)#"])"#).expect("a valid pattern")
    });
    static ITEM: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"^(\*|\d\d?\.) ").expect("a valid pattern"));
    let mut page = String::new();
    let (mut fence, mut padding, mut has_blocks) = (0, 0, false);
    for line in text.lines() {
        if line.starts_with(' ') {
            has_blocks |= padding > 0 && page.ends_with("\n\n");
            page += &" ".repeat(padding);
        } else if fence == 0 && !line.is_empty() {
            padding = ITEM.find(line).map_or(0, |marker| 4 - marker.len());
            if std::mem::take(&mut has_blocks) {
                page.push('\n');
            }
        }
        let ticks = line.trim().chars().take_while(|it| *it == '`').count();
        if ticks >= fence.max(3) {
            fence = if fence == 0 { ticks } else { 0 };
        }
        page += &LINK.replace_all(line, |found: &Captures<'_>| match found.get(2) {
            Some(link) if fence == 0 => [&found[1], &replace(link.as_str()), &found[3]].concat(),
            // Python-Markdown would read `[a] [b]` as a link.
            None if fence == 0 && &found[0] == "] [" => r"] \[".to_owned(),
            // It would also show the backslash of `\|` in code in a table.
            None if fence == 0 && line.starts_with('|') => found[0].replace(r"\|", "|"),
            _ => found[0].to_owned(),
        });
        page.push('\n');
    }
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_relative_links_outside_of_code_are_replaced() {
        let kept = "[b](https://b) [c](#c) `[d](d)`\n````\n```\n[e](e)\n```\n````\n";
        let page = convert(&format!("{kept}[`a`](a#x) src=\"f\""), str::to_uppercase);
        assert_eq!(page, format!("{kept}[`a`](A#x) src=\"F\"\n"));
    }

    #[test]
    fn blocks_of_an_item_get_four_spaces() {
        let page = convert("1. a\n\n   b\n2. c\n\n```\n* d\n  e\n```", str::to_owned);
        assert_eq!(page, "1. a\n\n    b\n\n2. c\n\n```\n* d\n  e\n```\n");
    }

    #[test]
    fn links_lead_to_pages_or_are_broken() {
        let files = ["docs/a.md", "src/b.rs"].map(str::to_owned);
        let ending = |link| suffix(&resolve("docs/a.md", link), &files);
        assert_eq!(ending("a.md"), Some(""));
        assert_eq!(ending("../src/b.rs"), Some(".md"));
        assert_eq!(ending("../src/"), Some("/README.md"));
        for link in ["b.md", "../sr", "../../../src"] {
            assert_eq!(ending(link), None, "{link}");
        }
    }
}
