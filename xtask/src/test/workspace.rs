//! The packages of this workspace, and which ones depend on each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use serde_json::Value;

use crate::shell::{self, cargo, root};

/// The package that gives each build the same features. It has no tests.
pub(super) const FEATURES: &str = "meson-features";

pub(super) struct Workspace(BTreeMap<String, Package>);

struct Package {
    /// The path from the project's folder, with a slash at its end.
    folder: String,
    dependencies: BTreeSet<String>,
    /// Also has those that only its tests use.
    all_dependencies: BTreeSet<String>,
}

impl Workspace {
    pub(super) fn read() -> anyhow::Result<Self> {
        const ARGUMENTS: [&str; 3] = ["metadata", "--no-deps", "--format-version=1"];
        let packages = packages(&shell::prints(cargo().args(ARGUMENTS)));
        let command = ARGUMENTS.join(" ");
        let packages =
            packages.with_context(|| format!("cannot list the packages; try `cargo {command}`"))?;
        Ok(Self(packages))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns the package of a file, and the path within it.
    pub(super) fn package_of<'f>(&self, file: &'f str) -> Option<(&str, &'f str)> {
        let mut all = self.0.iter();
        all.find_map(|(name, it)| Some((name.as_str(), file.strip_prefix(&it.folder)?)))
    }

    /// Returns these packages, and all that contain their code.
    pub(super) fn built_from<'a>(&'a self, changed: &[&'a str]) -> BTreeSet<&'a str> {
        let mut built = BTreeSet::from_iter(changed.iter().copied());
        while let Some((name, _)) = self.0.iter().find(|(name, it)| {
            !built.contains(name.as_str())
                && it.dependencies.iter().any(|it| built.contains(it.as_str()))
        }) {
            built.insert(name);
        }
        built
    }

    /// Returns these packages, and those whose tests use one of them.
    pub(super) fn tested_with(&self, built: &BTreeSet<&str>) -> impl Iterator<Item = &str> {
        let is_tested = |(name, it): &(&String, &Package)| {
            let mut used = it.all_dependencies.iter().chain([*name]);
            used.any(|it| built.contains(it.as_str()))
        };
        self.0
            .iter()
            .filter(is_tested)
            .map(|(name, _)| name.as_str())
    }

    /// Returns whether the tests of a package may start the programs of other packages.
    pub(super) fn starts_programs(&self, package: &str) -> bool {
        let launching = self.built_from(&["meson-launcher"]);
        self.tested_with(&launching).any(|it| it == package)
    }

    /// Returns the packages that can have a test with this text in its name: their code has each part between `::`.
    pub(super) fn with_text(&self, text: &str) -> anyhow::Result<BTreeSet<&str>> {
        let mut code: BTreeMap<_, String> = BTreeMap::new();
        for file in shell::files()?.iter().filter(|it| it.ends_with(".rs")) {
            if let Some((package, _)) = self.package_of(file) {
                *code.entry(package).or_default() += &std::fs::read_to_string(root().join(file))?;
            }
        }
        code.retain(|_, code| text.split(':').all(|part| code.contains(part)));
        Ok(code.into_keys().collect())
    }
}

/// Reads the output of `cargo metadata`: <https://doc.rust-lang.org/cargo/commands/cargo-metadata.html#json-format>
fn packages(metadata: &str) -> Option<BTreeMap<String, Package>> {
    let metadata: Value = metadata.parse().ok()?;
    let root = metadata["workspace_root"].as_str()?;
    let read = |package: &Value| {
        let folder = Path::new(package["manifest_path"].as_str()?).parent()?;
        let all = package["dependencies"].as_array()?;
        let name = |it: &Value| it["name"].as_str().map(str::to_owned);
        let read = Package {
            folder: format!("{}/", folder.strip_prefix(root).ok()?.display()),
            dependencies: all
                .iter()
                .filter(|it| it["kind"] != "dev")
                .filter_map(name)
                .collect(),
            all_dependencies: all.iter().filter_map(name).collect(),
        };
        Some((name(package)?, read))
    };
    let all = metadata["packages"].as_array()?.iter();
    all.filter(|it| it["name"] != FEATURES).map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_package_gives_all_the_features_of_the_workspace() {
        let resolved = |selection: &[&str]| {
            let mut tree = cargo();
            tree.args(["tree", "--prefix=none", "--format={p}|{f}"]);
            let lines = shell::prints(tree.args(selection)).replace(" (*)", "");
            let lines = lines.lines().filter(|it| !it.starts_with("xtask "));
            // A package for build scripts and for programs may have one line or two, so this takes each feature alone.
            let mut features = BTreeSet::new();
            for (package, all) in lines.filter_map(|it| it.split_once('|')) {
                features.extend(all.split(',').map(|it| format!("{package} {it}")));
            }
            features
        };
        let (all, own) = (
            resolved(&["--workspace"]),
            resolved(&["--package", FEATURES]),
        );
        assert!(all.len() > 100);
        let differing = Vec::from_iter(all.symmetric_difference(&own));
        assert!(
            differing.is_empty(),
            "add what needs these to xtask/features/Cargo.toml: {differing:#?}"
        );
    }

    #[test]
    fn name_of_a_test_selects_only_packages_with_all_its_parts() {
        let workspace = Workspace::read().unwrap();
        // In two parts, so that this package does not have the name.
        let name = concat!("web_build::release_build_without", "_npm_fails");
        assert_eq!(workspace.with_text(name).unwrap(), ["meson-tests"].into());
        assert!(
            workspace.starts_programs("meson-tests") && !workspace.starts_programs("meson-core")
        );
    }
}
