//! Runs `meson._entry.tool` with the `python3` of the user. It compiles workflows in Python, and finds the modules and local
//! packages that steps in Python need. Only that interpreter knows where its imports lead.
//!
//! Each request and each [`Reply`] is a line of JSON on a socket. After a compilation, Python keeps the files of the workflow, and
//! waits for a second request. That one submits or deploys the workflow, and `null` ends the process.

use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::OnceLock;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;

use crate::api::transfers::progress;
use crate::failure::Failure;

/// The path and the content of each file of the package.
static FILES: OnceLock<&[(&str, &[u8])]> = OnceLock::new();
/// The exit code of [`START`] for a version of Python that the package does not support.
const TOO_OLD: i32 = 3;
const START: &str = "import sys; sys.version_info >= (3, 9) or sys.exit(3); sys.path[0] = sys.argv[1]; \
                     from meson._entry.tool import main; main()";

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Reply<T> {
    Answer(T),
    Input(String),
    Unreachable(String),
    /// The bytes that were just uploaded, and the total. More replies follow.
    Progress(u64, u64),
}

/// A running `meson._entry.tool`.
pub(crate) struct Tool {
    process: Child,
    socket: BufReader<UnixStream>,
    _folder: TempDir,
}

/// Provides the package. The program calls this at its start.
pub(crate) fn set_files(files: &'static [(&str, &[u8])]) {
    FILES.get_or_init(|| files);
}

fn files() -> &'static [(&'static str, &'static [u8])] {
    FILES.get().expect("`main` has set the files")
}

/// Starts the tool, and returns its first answer. `action` and `remedy` are for the error if this machine has no usable Python.
pub(crate) fn ask<T: DeserializeOwned>(
    request: &Value,
    action: &str,
    remedy: &str,
) -> Result<(T, Tool), Failure> {
    let no_python = || {
        Failure::input(format!(
            "cannot {action}: there is no python3, version 3.9 or later, in the PATH; {remedy}"
        ))
    };
    let mut tool = match Tool::start() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(no_python()),
        tool => tool.map_err(|error| Failure::input(format!("cannot run python3: {error}")))?,
    };
    match tool.ask(request)? {
        Some(answer) => Ok((answer, tool)),
        None if (tool.process.wait()).is_ok_and(|it| it.code() == Some(TOO_OLD)) => {
            Err(no_python())
        }
        None => Err(Failure::input(
            "cannot compile the workflow: python3 ended early; see its output above",
        )),
    }
}

impl Tool {
    fn start() -> io::Result<Self> {
        let folder = tempfile::tempdir().map_err(io::Error::other)?;
        let user = folder.path().metadata()?.uid();
        let library = folder.path().parent().and_then(|it| cached(it, user));
        if library.is_none() {
            write_files(folder.path())?;
        }
        let (own, other) = UnixStream::pair()?;
        let process = Command::new("python3")
            .args(["-c", START])
            .arg(library.as_deref().unwrap_or(folder.path()))
            .stdin(OwnedFd::from(other))
            // The standard output belongs to the result of the command, and the user's file may print.
            .stdout(io::stderr())
            .spawn()?;
        Ok(Self {
            process,
            socket: BufReader::new(own),
            _folder: folder,
        })
    }

    /// Returns `None` if the process ends without an answer.
    pub(super) fn ask<T: DeserializeOwned>(
        &mut self,
        request: &Value,
    ) -> Result<Option<T>, Failure> {
        // If the process has ended, there is no reply either.
        let _ = (self.socket.get_mut()).write_all(format!("{request}\n").as_bytes());
        let mut bar = None;
        for line in (&mut self.socket).lines().map_while(Result::ok) {
            let reply = serde_json::from_str(&line)
                .map_err(|error| Failure::input(format!("cannot use the workflow: {error}")))?;
            match reply {
                Reply::Answer(answer) => return Ok(Some(answer)),
                Reply::Input(message) => return Err(Failure::Input(message)),
                Reply::Unreachable(message) => return Err(Failure::Unreachable(message)),
                Reply::Progress(bytes, total) => bar
                    .get_or_insert_with(|| progress("uploading", total))
                    .inc(bytes),
            }
        }
        Ok(None)
    }
}

impl Drop for Tool {
    fn drop(&mut self) {
        let _ = self.socket.get_mut().write_all(b"null\n");
        let _ = self.process.wait();
    }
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
