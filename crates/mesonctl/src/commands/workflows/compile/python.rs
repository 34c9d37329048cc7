//! Runs `meson.tool` with the `python3` of the user. It compiles workflows in Python, and finds the modules and local
//! packages that steps in Python need. Only that interpreter knows where its imports lead.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use meson_artifacts::project::Project;
use meson_core::definition::Definition;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;

use crate::api::connection::Target;
use crate::failure::Failure;

/// The path and the content of each file of the package.
static FILES: OnceLock<&[(&str, &[u8])]> = OnceLock::new();
/// The exit code of [`START`] for a version of Python that the package does not support.
const TOO_OLD: i32 = 3;
const START: &str = "import sys; sys.version_info >= (3, 9) or sys.exit(3); sys.path[0] = sys.argv[1]; \
                     from meson.tool import main; main(sys.argv[2])";

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Content {
    /// The file with a small bundle.
    Packed(PathBuf),
    Large(Project),
}

/// A workflow as `meson.tool` returns it.
#[derive(Deserialize)]
pub(crate) struct Answer {
    pub(crate) definition: Definition,
    /// The paths in the bundle.
    pub(crate) files: Vec<PathBuf>,
    pub(crate) bundle: Content,
    /// Values for parameters that the command line does not set.
    #[serde(default)]
    pub(crate) params: BTreeMap<String, Value>,
    /// The digests that `--from` compares.
    #[serde(default)]
    pub(crate) code: meson_core::run::RunCode,
    /// The files that values in the definition refer to.
    #[serde(default)]
    pub(crate) uploads: Vec<PathBuf>,
    /// For a command: the paths that are not sent, because git ignores them, or because they are private.
    #[serde(default)]
    pub(crate) ignored: Vec<String>,
    /// For a command: the word that identifies its script.
    #[serde(default)]
    pub(crate) script: Option<String>,
    /// A warning for a deployment, which names the data that it stores.
    #[serde(default)]
    pub(crate) frozen: Option<String>,
    /// Tags for the run, such as its git commit.
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
    /// The environment after the import of a workflow in Python.
    #[serde(default)]
    pub(crate) variables: Option<BTreeMap<String, String>>,
}

/// Provides the package. The program calls this at its start.
pub(crate) fn set_files(files: &'static [(&str, &[u8])]) {
    FILES.get_or_init(|| files);
}

fn files() -> &'static [(&'static str, &'static [u8])] {
    FILES.get().expect("`main` has set the files")
}

/// Returns the answer with the folder that has its files. `None`: this machine has no usable Python.
pub(crate) fn ask(request: &Value) -> Result<Option<(Answer, TempDir)>, Failure> {
    ask_with(request, None)
}

/// Does the same for any answer. With a `cluster`, the client in Python uses that one.
pub(crate) fn ask_with<T: DeserializeOwned>(
    request: &Value,
    cluster: Option<&Target>,
) -> Result<Option<(T, TempDir)>, Failure> {
    let failed = |error: io::Error| Failure::input(format!("cannot run python3: {error}"));
    let folder = tempfile::tempdir().map_err(failed)?;
    fs::write(folder.path().join("request"), request.to_string()).map_err(failed)?;
    let user = folder.path().metadata().map_err(failed)?.uid();
    let library = folder.path().parent().and_then(|it| cached(it, user));
    if library.is_none() {
        write_files(folder.path()).map_err(failed)?;
    }
    let library = library.as_deref().unwrap_or(folder.path());
    let mut python = Command::new("python3");
    python.args(["-c", START]).args([library, folder.path()]);
    if let Some(cluster) = cluster {
        python.env("MESON_URL", cluster.urls.join(","));
        python.env("MESON_TOKEN", cluster.token.as_deref().unwrap_or_default());
        python.env_remove("MESON_CA");
        if let Some(ca) = &cluster.ca {
            let file = folder.path().join("ca.pem");
            fs::write(&file, ca).map_err(failed)?;
            python.env("MESON_CA", file);
        }
    }
    // The standard output belongs to the result of the command, and the user's file may print.
    match python.stdin(Stdio::null()).stdout(io::stderr()).status() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
        Ok(status) if status.code() == Some(TOO_OLD) => return Ok(None),
        Ok(_) => {}
    }
    if let Ok(error) = fs::read_to_string(folder.path().join("error")) {
        return Err(Failure::input(error));
    }
    let answer = fs::read(folder.path().join("answer")).map_err(|_| {
        Failure::input("cannot compile the workflow: python3 ended early; see its output above")
    })?;
    let answer = serde_json::from_slice(&answer)
        .map_err(|error| Failure::input(format!("cannot use the workflow: {error}")))?;
    Ok(Some((answer, folder)))
}

/// Returns a lasting copy of the package, so that Python compiles it only once. `None`: the copy is damaged, or another
/// user could change it. It must not be in the home folder, which can be a project.
fn cached(temporary: &Path, user: u32) -> Option<PathBuf> {
    let mut content = DefaultHasher::new();
    files().hash(&mut content);
    let library = temporary.join(format!("mesonctl-{user}-{:016x}", content.finish()));
    if !library.exists() {
        let new = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(temporary)
            .ok()?;
        write_files(new.path()).ok()?;
        // Fails if another process was faster.
        let _ = fs::rename(new.path(), &library);
    }
    let found = library.symlink_metadata().ok()?;
    let is_own = found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0;
    let is_intact = |&(path, content): &(&str, &[u8])| {
        fs::read(library.join(path)).is_ok_and(|it| it == content)
    };
    (is_own && files().iter().all(is_intact)).then_some(library)
}

fn write_files(folder: &Path) -> io::Result<()> {
    for (path, content) in files() {
        let file = folder.join(path);
        fs::create_dir_all(file.parent().unwrap_or(folder))?;
        fs::write(file, content)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_private_and_intact_copy_is_reused() {
        set_files(meson_embed::sdk!());
        let folder = tempfile::tempdir().unwrap();
        let (cache, user) = (folder.path(), folder.path().metadata().unwrap().uid());
        let library = cached(cache, user).unwrap();
        fs::set_permissions(&library, Permissions::from_mode(0o777)).unwrap();
        assert_eq!(cached(cache, user), None);
        fs::set_permissions(&library, Permissions::from_mode(0o700)).unwrap();
        assert_eq!(cached(cache, user).unwrap(), library);
        assert_eq!(cached(cache, user + 1), None);
        fs::write(library.join(files()[0].0), "damaged").unwrap();
        assert_eq!(cached(cache, user), None);
    }
}
