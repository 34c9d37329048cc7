//! Macros that make the Python package and the web interface a part of a program.
//!
//! Call them only in a small `main.rs`, and pass the files down. Cargo compiles a crate again when one of its embedded
//! files changes. A build script that listed the files would make it compile the whole package again.
//!
//! Cargo notices a new file together with the change of an older one, which imports it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use proc_macro::TokenStream;

/// Expands to the path and the content of each file in `sdk/python/src` and `sdk/r`, as `&[(&str, &[u8])]`.
#[proc_macro]
pub fn sdk(_: TokenStream) -> TokenStream {
    let is_code = |name: &str| [".py", ".R", ".sh"].iter().any(|end| name.ends_with(end));
    let folders = ["../../sdk/python/src", "../../sdk/r"];
    expand(
        &folders,
        is_code,
        "clone the project again",
        |path, file| Ok(format!("({path:?}, include_bytes!({file:?}))")),
    )
}

/// Expands to the files in the folder that the build script of `mesond` has selected, as `&[WebFile]`.
#[proc_macro]
pub fn web_interface(_: TokenStream) -> TokenStream {
    let folder = env::var("MESON_WEB_FOLDER").unwrap_or_default();
    // A compressed copy belongs to its file.
    let is_served = |name: &str| !name.starts_with('.') && !name.ends_with(".br");
    expand(&[&folder], is_served, "run `cargo xtask web`", web_file)
}

fn web_file(path: &Path, file: &Path) -> io::Result<String> {
    let compressed = file.with_added_extension("br");
    let brotli = match compressed.is_file() {
        true => format!("Some(include_bytes!({compressed:?}))"),
        false => "None".to_owned(),
    };
    let mut hash = DefaultHasher::new();
    fs::read(file)?.hash(&mut hash);
    let (path, tag) = (
        Path::new("/").join(path),
        format!("\"{:016x}\"", hash.finish()),
    );
    Ok(format!(
        "WebFile {{ path: {path:?}, content: include_bytes!({file:?}), brotli: {brotli}, tag: {tag:?} }}"
    ))
}

/// Returns a slice with one item for each wanted file. `item` gets its path within the folder, and its whole path.
/// The folders start at the package that calls the macro.
fn expand(
    folders: &[&str],
    is_wanted: fn(&str) -> bool,
    remedy: &str,
    item: fn(&Path, &Path) -> io::Result<String>,
) -> TokenStream {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let items = |folder: &str| {
        let (folder, mut files) = (package.join(folder), Vec::new());
        list(&folder, is_wanted, &mut files)?;
        files.sort();
        let item = |file: &PathBuf| item(file.strip_prefix(&folder).unwrap_or(file), file);
        files.iter().map(item).collect::<io::Result<Vec<_>>>()
    };
    let all = folders.iter().map(|folder| {
        items(folder).map_err(|error| format!("cannot embed {folder}: {error}; {remedy}"))
    });
    let code = match all.collect::<Result<Vec<_>, _>>() {
        Ok(all) => format!("&[{}]", all.concat().join(",")),
        Err(error) => format!("compile_error!({error:?})"),
    };
    code.parse().expect("paths are quoted as in Rust")
}

fn list(folder: &Path, is_wanted: fn(&str) -> bool, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.path().is_dir() {
            list(&entry.path(), is_wanted, files)?;
        } else if is_wanted(&entry.file_name().to_string_lossy()) {
            files.push(entry.path());
        }
    }
    Ok(())
}
