//! The Python package `meson` and the functions for R. Every process of a step can use them without an installation.
//!
//! The executor writes the files to its own folder once. With the first import, Python stores the compiled package beside
//! them. So later steps load it faster than from a zip file, and need no files of their own.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// The path of the files in a container.
pub const IN_CONTAINER: &str = "/meson-lib";

/// The name of the library that observes Python in a container.
pub const OBSERVER: &str = "observer.so";

/// The variable with the folders in which Python searches for packages.
pub const PYTHON_PATH: &str = "PYTHONPATH";

/// The name of uv in the wheel and in the image, and of the folder in the library that has it as `uv`.
pub const UV: &str = "meson-uv";

/// Returns the uv in the folder of this program, if there is one.
pub fn own_uv() -> Option<PathBuf> {
    let uv = std::env::current_exe().ok()?.with_file_name(UV);
    uv.is_file().then_some(uv)
}

/// Writes the files, each with its path and its content, to `folder`. The user of a container can read them.
///
/// # Errors
/// An error of the file system.
pub fn write(folder: &Path, files: &[(&str, &[u8])], observes: bool) -> io::Result<()> {
    for (path, content) in files {
        let file = folder.join(path);
        if let Some(parent) = file.parent() {
            fs::create_dir_all(parent)?;
            fs::set_permissions(parent, Permissions::from_mode(0o755))?;
        }
        fs::write(&file, content)?;
        fs::set_permissions(&file, Permissions::from_mode(0o644))?;
    }
    fs::write(folder.join(OBSERVER), meson_observer::LIBRARY)?;
    fs::set_permissions(folder.join(OBSERVER), Permissions::from_mode(0o644))?;
    if let Some(uv) = own_uv() {
        let link = folder.join(UV).join("uv");
        fs::create_dir_all(folder.join(UV))?;
        // An earlier executor may have left its link.
        let _ = fs::remove_file(&link);
        symlink(uv, link)?;
    }
    // Python runs the first module at its start.
    for (own, name) in [
        ("sitecustomize", "sitecustomize"),
        ("observer", "_meson_observer"),
    ] {
        let source = folder.join(format!("meson/_runtime/{own}.py"));
        fs::copy(source, folder.join(format!("{name}.py")))?;
    }
    if !observes {
        fs::write(folder.join("_meson_observer.py"), "")?;
    }
    Ok(())
}

/// Lets Python and R find the files in `folder`. They come before the packages of the user, so that they always belong to
/// this executor.
pub fn set_variables(folder: &Path, env: &mut BTreeMap<String, String>) {
    let folder = folder.display().to_string();
    let path = match env.get(PYTHON_PATH) {
        Some(others) if !others.is_empty() => format!("{folder}:{others}"),
        _ => folder.clone(),
    };
    env.insert(PYTHON_PATH.to_owned(), path);
    env.insert("MESON_LIB".to_owned(), folder);
    // Steps must agree on the order of a set, also with a cached step of an earlier run.
    env.entry("PYTHONHASHSEED".to_owned())
        .or_insert_with(|| "0".to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_written_and_found_before_those_of_the_user() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), meson_embed::sdk!(), true).unwrap();
        for file in ["meson/__init__.py", "meson/call.py", "meson.R"] {
            assert!(folder.path().join(file).is_file(), "{file}");
        }
        let mut env = BTreeMap::new();
        set_variables(Path::new("/lib"), &mut env);
        assert_eq!(env[PYTHON_PATH], "/lib");
        env.insert(PYTHON_PATH.to_owned(), "/mine".to_owned());
        set_variables(Path::new("/lib"), &mut env);
        assert_eq!(env[PYTHON_PATH], "/lib:/mine");
        assert_eq!(env["MESON_LIB"], "/lib");
    }
}
