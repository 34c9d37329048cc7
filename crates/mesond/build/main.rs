//! Lists the files of the web interface for `src/interface.rs`, so that they become part of `mesond`.
//!
//! The first of these rules that applies selects the files:
//!
//! 1. With `MESON_WEB_INTERFACE=none`: the folder `no-interface`, with a page that explains how to get the interface.
//! 2. `web/dist`, if `cargo xtask web` has built it.
//! 3. A release build builds the interface itself, or fails. `pip install` and `cargo install` rely on this.
//! 4. A debug build uses `no-interface`.

mod npm;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs, io};

const CHOICE: &str = "MESON_WEB_INTERFACE";

fn main() -> ExitCode {
    match write_list() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot build the web interface: {error}");
            ExitCode::FAILURE
        }
    }
}

fn write_list() -> io::Result<()> {
    let target = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let folder = select_folder(&target)?;
    let mut files = Vec::new();
    list(&folder, &mut files)?;
    files.sort();
    let mut code = "&[\n".to_owned();
    for file in &files {
        code.push_str(&describe(&folder, file)?);
    }
    code.push(']');
    fs::write(target.join("interface.rs"), code)
}

/// Returns the folder with the files of the interface. Builds them below `target` if necessary.
fn select_folder(target: &Path) -> io::Result<PathBuf> {
    let own = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let web = own.join("../../web");
    let built = web.join("dist");
    let placeholder = own.join("no-interface");
    // Cargo would run this program again each time if `dist` did not exist.
    let watched = if built.exists() { &built } else { &web };
    for folder in [watched, &placeholder] {
        println!("cargo::rerun-if-changed={}", folder.display());
    }
    println!("cargo::rerun-if-env-changed={CHOICE}");
    match env::var(CHOICE).unwrap_or_default().as_str() {
        "none" => Ok(placeholder),
        "" if built.join("index.html").is_file() => Ok(built),
        "" if env::var("PROFILE").is_ok_and(|profile| profile == "release") => {
            npm::build(&web, &target.join("web"))
        }
        "" => Ok(placeholder),
        other => Err(io::Error::other(format!(
            "{CHOICE} has the invalid value {other:?}; set it to \"none\", or remove it"
        ))),
    }
}

/// Lists the files of a folder and its folders. Compressed copies belong to their files.
fn list(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() {
            list(&path, files)?;
        } else if !name.starts_with('.') && !name.ends_with(".br") {
            files.push(path);
        }
    }
    Ok(())
}

/// Returns the code of a `WebFile`.
fn describe(folder: &Path, file: &Path) -> io::Result<String> {
    let path = file.strip_prefix(folder).unwrap_or(file).display();
    let compressed = PathBuf::from(format!("{}.br", file.display()));
    let brotli = match compressed.is_file() {
        true => format!("Some(include_bytes!({compressed:?}))"),
        false => "None".to_owned(),
    };
    let mut hash = DefaultHasher::new();
    fs::read(file)?.hash(&mut hash);
    let tag = format!("\"{:016x}\"", hash.finish());
    Ok(format!(
        "WebFile {{ path: \"/{path}\", content: include_bytes!({file:?}), brotli: {brotli}, tag: {tag:?} }},\n"
    ))
}
