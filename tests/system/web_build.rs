//! Runs the build script of `mesond` as cargo does in a fresh clone, which has no `web/dist`.

use std::path::{Path, PathBuf};
use std::process::Command;

use meson_tests::{needs, root, text};

/// The compiled script, and the files of the project that it reads.
struct Checkout(tempfile::TempDir);

impl Checkout {
    fn new() -> Self {
        // A home folder can have a space in its name.
        let folder = tempfile::Builder::new().prefix("a b").tempdir().unwrap();
        let script = r#"
            mkdir "$1/clone" "$1/out"
            git ls-files -z web crates/mesond/no-interface | xargs -0 cp --parents -t "$1/clone"
            rustc --edition 2024 crates/mesond/build/main.rs -o "$1/script"
        "#;
        let mut prepare = Command::new("sh");
        prepare.args(["-ec", script, "sh"]).arg(folder.path());
        let output = prepare.current_dir(root()).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        Self(folder)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the folder that the script selects, or its error.
    fn build(&self, profile: &str, variables: &[(&str, &str)]) -> Result<PathBuf, String> {
        let output = Command::new(self.path("script"))
            .env("CARGO_MANIFEST_DIR", self.path("clone/crates/mesond"))
            .env("OUT_DIR", self.path("out"))
            .env("PROFILE", profile)
            .env_remove("MESON_WEB_INTERFACE")
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let printed = text(&output);
        if !output.status.success() {
            return Err(printed);
        }
        let mut lines = printed.lines();
        let folder = lines.find_map(|it| it.strip_prefix("cargo::rustc-env=MESON_WEB_FOLDER="));
        Ok(self.path("clone/crates/mesond").join(folder.unwrap()))
    }
}

fn files(folder: &Path) -> String {
    text(&Command::new("find").arg(folder).output().unwrap())
}

#[test]
fn release_build_makes_the_interface_outside_the_clone() {
    if !needs::program("npm") {
        return;
    }
    let checkout = Checkout::new();
    let before = files(&checkout.path("clone"));
    let folder = checkout.build("release", &[("NODE_ENV", "production")]);
    assert_eq!(folder, Ok(checkout.path("out/web/dist")));
    let built = files(&folder.unwrap());
    for part in ["out/web/dist/index.html", "dist/assets/", ".js.br"] {
        assert!(built.contains(part), "{part} in {built}");
    }
    assert_eq!(files(&checkout.path("clone")), before);
}

#[test]
fn release_build_without_npm_fails_unless_the_user_opts_out() {
    let checkout = Checkout::new();
    let no_npm = ("PATH", "/nonexistent");
    let error = checkout.build("release", &[no_npm]).unwrap_err();
    for part in ["npm is not installed", "MESON_WEB_INTERFACE=none"] {
        assert!(error.contains(part), "{part} in {error}");
    }
    let error = checkout.build("release", &[("MESON_WEB_INTERFACE", "no")]);
    assert!(error.unwrap_err().contains("invalid value \"no\""));
    for folder in [
        checkout.build("release", &[no_npm, ("MESON_WEB_INTERFACE", "none")]),
        checkout.build("debug", &[no_npm]),
    ] {
        let page = folder.unwrap().join("index.html");
        assert!(page.ends_with("no-interface/index.html") && page.is_file());
    }
}
