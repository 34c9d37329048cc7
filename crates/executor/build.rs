//! Lists the files of `sdk/python/src` and `sdk/r` for `src/setup/library.rs`, so that they become part of `meson-executor`.
//! `mesonctl` uses this script too.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    let own = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let sdk = own.join("../../sdk");
    let mut code = "&[\n".to_owned();
    for folder in [sdk.join("python/src"), sdk.join("r")] {
        let mut files = Vec::new();
        list(&folder, &mut files)?;
        files.sort();
        for file in files {
            // Not the folder, because Python writes `__pycache__` there. A new module is imported by an older one.
            println!("cargo::rerun-if-changed={}", file.display());
            let path = file.strip_prefix(&folder).unwrap_or(&file);
            code.push_str(&format!("({path:?}, include_bytes!({file:?})),\n"));
        }
    }
    code.push(']');
    let target = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    fs::write(target.join("library.rs"), code)
}

fn list(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, files)?;
        } else if path
            .extension()
            .is_some_and(|end| end == "py" || end == "R" || end == "sh")
        {
            files.push(path);
        }
    }
    Ok(())
}
