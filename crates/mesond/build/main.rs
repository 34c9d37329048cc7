//! Selects the folder of the web interface. `src/main.rs` makes its files a part of `mesond`.
//!
//! The first of these rules that applies selects the folder:
//!
//! 1. With `MESON_WEB_INTERFACE=none`: the folder `no-interface`, with a page that explains how to get the interface.
//! 2. `web/dist`, if `cargo xtask web` has built it.
//! 3. A release build builds the interface itself, or fails. `pip install` and `cargo install` rely on this.
//! 4. A debug build uses `no-interface`.

mod npm;

use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, io};

const CHOICE: &str = "MESON_WEB_INTERFACE";
const PLACEHOLDER: &str = "no-interface";

fn main() -> ExitCode {
    match select_folder() {
        Ok(folder) => {
            println!("cargo::rustc-env=MESON_WEB_FOLDER={}", folder.display());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("cannot build the web interface: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the folder with the files of the interface, as a path from this package. Builds them if necessary.
fn select_folder() -> io::Result<PathBuf> {
    let folder = |variable| PathBuf::from(env::var_os(variable).unwrap_or_default());
    let web = folder("CARGO_MANIFEST_DIR").join("../../web");
    println!("cargo::rerun-if-env-changed={CHOICE}");
    match env::var(CHOICE).unwrap_or_default().as_str() {
        "none" => Ok(PLACEHOLDER.into()),
        // The compiler watches these files. After each run of this script, cargo compiles the whole package again.
        "" if web.join("dist/index.html").is_file() => Ok("../../web/dist".into()),
        "" => {
            // Not `dist`: cargo would run this script each time, as long as that folder does not exist.
            println!("cargo::rerun-if-changed={}", web.display());
            match env::var("PROFILE").as_deref() {
                Ok("release") => npm::build(&web, &folder("OUT_DIR").join("web")),
                _ => Ok(PLACEHOLDER.into()),
            }
        }
        other => Err(io::Error::other(format!(
            "{CHOICE} has the invalid value {other:?}; set it to \"none\", or remove it"
        ))),
    }
}
