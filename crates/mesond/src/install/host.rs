//! Changes the users and the files of this machine, and prints each change. In a dry run, it only prints them.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;
use nix::unistd::{Uid, User, seteuid};

use super::refusal;

/// That of a unit: <https://www.freedesktop.org/software/systemd/man/latest/systemd.exec.html#%24PATH>
pub(super) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Shared folders and Slurm know a user by its number, so all machines must choose the same one.
const UID: u32 = 7070;
pub(super) const STEP_UID: u32 = 7071;
/// The place for a program that the user cannot reach.
const PROGRAM_COPY: &str = "/opt/mesond/mesond";

pub(super) struct Host {
    is_dry: bool,
    /// `None`: it does not exist, and this is a dry run.
    user: Option<User>,
    /// The files that were written, each with its former text.
    written: Vec<(PathBuf, Option<String>, bool)>,
    has_new_program: bool,
}

/// Runs a command that must succeed.
pub(super) fn run(command: &mut Command) -> anyhow::Result<()> {
    let name = command.get_program().display().to_string();
    let output = command
        .output()
        .map_err(|error| refusal(format!("cannot run {name}: {error}")))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(refusal(format!(
            "{name} has failed: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        ))),
    }
}

/// Returns a command that starts a program as a unit does: with the user, its groups, and hardly any variables.
pub(super) fn command_of(user: Option<&User>, program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command
        .env_clear()
        .env("PATH", PATH)
        .current_dir("/")
        .stdin(Stdio::null());
    if let Some(user) = user {
        command.env("HOME", &user.dir).env("USER", &user.name);
        command
            .args([
                format!("--reuid={}", user.uid),
                format!("--regid={}", user.gid),
            ])
            .arg("--init-groups");
    }
    command.arg(program);
    command
}

impl Host {
    /// Creates the user if it is missing.
    pub(super) fn new(is_dry: bool, name: &str) -> anyhow::Result<Self> {
        let mut host = Self {
            is_dry,
            user: None,
            written: Vec::new(),
            has_new_program: false,
        };
        host.user = host.ensure_user(name, UID)?;
        Ok(host)
    }

    /// Returns a user. A missing one is created with this number, except in a dry run.
    pub(super) fn ensure_user(&self, name: &str, uid: u32) -> anyhow::Result<Option<User>> {
        if let Some(user) = User::from_name(name)? {
            return Ok(Some(user));
        }
        if let Some(other) = User::from_uid(Uid::from_raw(uid))? {
            return Err(refusal(format!(
                "the number {uid} belongs to the user {}; create the user {name} yourself, with the same number on all machines",
                other.name
            )));
        }
        if !self.begins(&format!("create the user {name} with the number {uid}")) {
            return Ok(None);
        }
        let mut add = Command::new("useradd");
        add.env("PATH", PATH).args([
            "--user-group",
            "--create-home",
            "--uid",
            &uid.to_string(),
            "--",
            name,
        ]);
        run(&mut add)?;
        User::from_name(name)?
            .context("useradd has created no user")
            .map(Some)
    }

    /// Prints a step. Returns whether to carry it out.
    pub(super) fn begins(&self, step: &str) -> bool {
        println!("{}{step}", if self.is_dry { "would " } else { "" });
        !self.is_dry
    }

    /// Returns a command that starts a program as the unit of the coordinator does.
    pub(super) fn command(&self, program: &Path) -> Command {
        command_of(self.user.as_ref(), program)
    }

    /// Does some work with the permissions of the user. A file server may give root none.
    pub(super) fn as_user<T>(&self, work: impl FnOnce() -> T) -> anyhow::Result<T> {
        let Some(user) = self.user.as_ref().filter(|_| Uid::effective().is_root()) else {
            return Ok(work());
        };
        seteuid(user.uid)?;
        let result = work();
        seteuid(Uid::from_raw(0))?;
        Ok(result)
    }

    pub(super) fn give_to_user(&self, path: &Path) -> std::io::Result<()> {
        self.user.as_ref().map_or(Ok(()), |it| {
            chown(path, Some(it.uid.as_raw()), Some(it.gid.as_raw()))
        })
    }

    /// Returns the path of `mesond` for the units, whose users are that of the coordinator and the `others`.
    pub(super) fn program(&mut self, others: &[User]) -> anyhow::Result<PathBuf> {
        let own = std::env::current_exe()?;
        let reaches = |user| run(command_of(Some(user), &own).arg("--version")).is_ok();
        if self.is_dry || self.user.iter().chain(others).all(reaches) {
            return Ok(own);
        }
        let (copy, content) = (Path::new(PROGRAM_COPY), fs::read(&own)?);
        if fs::read(copy).ok().as_ref() != Some(&content) {
            self.begins(&format!("copy {} to {PROGRAM_COPY}, because its users cannot reach it; repeat this command after each upgrade", own.display()));
            self.replace(copy, &content, 0o755)?;
            self.has_new_program = true;
        }
        Ok(copy.to_owned())
    }

    pub(super) fn note_new_program(&mut self, program: &Path) {
        self.has_new_program = self.begins(&format!(
            "restart the node with the new {}",
            program.display()
        ));
    }

    /// Writes a file, unless it has this text. The former one stays as `.previous`.
    pub(super) fn write(
        &mut self,
        path: &Path,
        text: &str,
        is_private: bool,
    ) -> anyhow::Result<()> {
        let before = fs::read_to_string(path).ok();
        if before.as_deref() == Some(text) {
            return Ok(());
        }
        let previous = path.with_added_extension("previous");
        let step = match before {
            Some(_) => format!(
                "replace {}, and keep the present one as {}",
                path.display(),
                previous.display()
            ),
            None => format!("write {}", path.display()),
        };
        if self.begins(&step) {
            if let Some(before) = &before {
                self.put(&previous, before, is_private)?;
            }
            self.put(path, text, is_private)?;
            self.written.push((path.to_owned(), before, is_private));
        }
        Ok(())
    }

    /// Writes a file in silence. Only the user can read a private one.
    pub(super) fn put(&self, path: &Path, text: &str, is_private: bool) -> anyhow::Result<()> {
        self.replace(
            path,
            text.as_bytes(),
            if is_private { 0o600 } else { 0o644 },
        )
    }

    fn replace(&self, path: &Path, content: &[u8], mode: u32) -> anyhow::Result<()> {
        let unfinished = path.with_added_extension("unfinished");
        let write = || -> std::io::Result<()> {
            create_public(path.parent().unwrap_or(path))?;
            let _ = fs::remove_file(&unfinished);
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&unfinished)?;
            file.write_all(content)?;
            file.set_permissions(PermissionsExt::from_mode(mode))?;
            file.sync_all()?;
            if mode == 0o600 {
                self.give_to_user(&unfinished)?;
            }
            fs::rename(&unfinished, path)
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }

    pub(super) fn has_changed_files(&self) -> bool {
        self.has_new_program || !self.written.is_empty()
    }

    /// Takes back each [`Self::write`]. The keys of a wrong cluster would keep the right file out.
    pub(super) fn undo_files(&mut self) {
        for (path, before, is_private) in std::mem::take(&mut self.written) {
            let undone = match before {
                Some(text) => self.put(&path, &text, is_private),
                None => fs::remove_file(&path).map_err(Into::into),
            };
            if let Err(error) = undone {
                eprintln!("warning: cannot take back {}: {error:#}", path.display());
            }
        }
    }
}

/// Creates the missing parts of a path, so that each user can pass them with any umask.
pub(super) fn create_public(folder: &Path) -> std::io::Result<()> {
    let missing = Vec::from_iter(folder.ancestors().take_while(|it| !it.exists()));
    for part in missing.into_iter().rev() {
        fs::create_dir_all(part)?;
        fs::set_permissions(part, PermissionsExt::from_mode(0o755))?;
    }
    Ok(())
}
