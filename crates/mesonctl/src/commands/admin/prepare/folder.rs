//! Reads and writes the folder of a cluster.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use meson_certs::{
    AUTHORITY_CERTIFICATE, AUTHORITY_KEY, COORDINATORS_FOLDER, INTERMEDIATE_CERTIFICATE,
    INTERMEDIATE_KEY,
};
use meson_protocol::api::{Group, ShapeMember};
use meson_protocol::machine_file::{CONFIGURATION, FORMAT, KEYS, MachineFile, SECRET};

use super::hosts::{Settings, host_of};
use super::{Machine, Outcome, refusal};
use crate::commands::admin::certs;
use crate::failure::Failure;

const MACHINES: &str = "machines";
const OWN_FILES: &str = "files";

pub(super) struct Folder {
    path: PathBuf,
    is_dry: bool,
    /// The files of the last call.
    machines: BTreeMap<PathBuf, MachineFile>,
}

fn failed(action: &str, path: &Path) -> impl FnOnce(std::io::Error) -> Failure {
    let text = format!("cannot {action} {}", path.display());
    move |error| refusal(format!("{text}: {error}"))
}

fn read(path: &Path) -> Result<Option<String>, Failure> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).map_err(failed("read", path)),
    }
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|it| it.path()).collect()
}

fn create_private(folder: &Path) -> Result<(), Failure> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(failed("create", folder))
}

/// Returns the paths of the keys that each machine gets.
fn keys() -> Vec<String> {
    let names = [
        AUTHORITY_CERTIFICATE,
        INTERMEDIATE_CERTIFICATE,
        INTERMEDIATE_KEY,
    ]
    .iter();
    let certificates = names.map(|it| format!("{KEYS}{COORDINATORS_FOLDER}/{it}"));
    certificates.chain([SECRET.to_owned()]).collect()
}

impl Folder {
    pub(super) fn open(path: &Path, is_dry: bool) -> Result<Self, Failure> {
        let parse = |file: PathBuf| {
            Some((
                file.clone(),
                toml::from_str(&fs::read_to_string(file).ok()?).ok()?,
            ))
        };
        if path.is_file() {
            return Err(refusal(format!(
                "{} is a file; name the folder of the cluster",
                path.display()
            )));
        }
        Ok(Self {
            machines: files_in(&path.join(MACHINES))
                .into_iter()
                .filter_map(parse)
                .collect(),
            path: path.to_owned(),
            is_dry,
        })
    }

    pub(super) fn settings(&self) -> Result<Option<String>, Failure> {
        read(&self.path.join(CONFIGURATION))
    }

    pub(super) fn secret_file(&self) -> PathBuf {
        self.path.join(SECRET)
    }

    /// Returns the certificate authorities that the nodes have. `None`: there are none yet.
    pub(super) fn authority(&self) -> Option<String> {
        fs::read_to_string(self.path.join(&keys()[0])).ok()
    }

    pub(super) fn user(&self) -> Option<&str> {
        self.machines.values().next().map(|it| it.user.as_str())
    }

    /// The file of a removed node stays, so that its number is not used again.
    pub(super) fn highest_node(&self) -> u64 {
        self.machines.values().map(|it| it.node).max().unwrap_or(0)
    }

    /// Returns the member of each machine and the groups, as its own file has them.
    pub(super) fn known_members(&self) -> Vec<(ShapeMember, Vec<Group>)> {
        let member = |file: &MachineFile| {
            let settings = Settings::parse(file.files.get(CONFIGURATION)?).ok()?;
            let mut members = settings.members().ok()?.into_iter();
            (members.find(|it| it.id == file.node)).zip(settings.groups().ok())
        };
        self.machines.values().filter_map(member).collect()
    }

    /// Creates the keys of a new cluster. Returns whether they exist now.
    pub(super) fn ensure_keys(
        &self,
        cluster: &str,
        is_new: bool,
        outcome: &mut Outcome,
    ) -> Result<bool, Failure> {
        let (certs, mut paths) = (
            self.path.join(KEYS),
            keys().into_iter().map(|it| self.path.join(it)),
        );
        let Some(missing) = paths.find(|it| !it.exists()) else {
            return Ok(true);
        };
        if !is_new && !self.machines.is_empty() {
            return Err(refusal(format!(
                "{} is missing, and a new one would not fit the cluster; copy it from /etc/meson on a coordinator",
                missing.display()
            )));
        }
        outcome.steps.push(format!(
            "create the certificates and the secret in {}",
            certs.display()
        ));
        outcome.notes.push(format!(
            "no machine gets {}; keep it offline",
            certs.join(AUTHORITY_KEY).display()
        ));
        if !self.is_dry {
            create_private(&self.path)?;
            certs::init(&certs, cluster)?;
        }
        Ok(!self.is_dry)
    }

    /// Returns the texts that each machine gets.
    fn content(&self, settings: &Settings) -> Result<BTreeMap<String, String>, Failure> {
        let own = files_in(&self.path.join(OWN_FILES)).into_iter();
        let own = own.filter_map(|it| Some(format!("{OWN_FILES}/{}", it.file_name()?.display())));
        let mut files = BTreeMap::from([(CONFIGURATION.to_owned(), settings.to_string())]);
        for name in keys().into_iter().chain(own) {
            files.extend(read(&self.path.join(&name))?.map(|text| (name, text)));
        }
        Ok(files)
    }

    /// Writes the settings, and the file of each member.
    pub(super) fn write(
        &self,
        settings: &Settings,
        members: &[ShapeMember],
        user: &str,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let files = self.content(settings)?;
        for name in settings
            .to_string()
            .split('"')
            .filter(|it| it.starts_with("files/") && !files.contains_key(*it))
        {
            outcome.notes.push(format!(
                "the settings name {}; put that file there, and repeat this command",
                self.path.join(name).display()
            ));
        }
        self.put(
            &self.path.join(CONFIGURATION),
            &files[CONFIGURATION],
            outcome,
        )?;
        for member in members {
            let host = host_of(member);
            let path = self
                .path
                .join(MACHINES)
                .join(format!("{}.toml", host.replace('/', "_")));
            let file = MachineFile {
                format: FORMAT,
                cluster: outcome.cluster.clone(),
                node: member.id,
                host: host.to_owned(),
                user: user.to_owned(),
                files: files.clone(),
            };
            let text = toml::to_string(&file).map_err(refusal)?;
            if self.put(&path, &format!("# For `mesond install` on one machine. It has the cluster's secret, so keep it private.\n{text}"), outcome)? || !outcome.lost.is_empty() {
                outcome.install.push(Machine { node: member.id, host: host.to_owned(), file: path.clone() });
            }
            let is_replaced = |(other, it): &(&PathBuf, &MachineFile)| {
                it.node == member.id
                    && !members.iter().any(|member| host_of(member) == it.host)
                    && **other != path
            };
            for (replaced, _) in self.machines.iter().filter(is_replaced) {
                outcome.steps.push(format!("delete {}", replaced.display()));
                if !self.is_dry {
                    fs::remove_file(replaced).map_err(failed("delete", replaced))?;
                }
            }
        }
        // A restart is only safe when the new machines work.
        let is_known = |it: &Machine| {
            self.machines
                .get(&it.file)
                .is_some_and(|file| file.node == it.node)
        };
        outcome.install.sort_by_key(is_known);
        Ok(())
    }

    /// Writes a private file. Returns whether its text changes.
    fn put(&self, path: &Path, text: &str, outcome: &mut Outcome) -> Result<bool, Failure> {
        if read(path)?.as_deref() == Some(text) {
            return Ok(false);
        }
        outcome.steps.push(format!("write {}", path.display()));
        if !self.is_dry {
            let folder = path.parent().unwrap_or(&self.path);
            create_private(folder)?;
            let write = || -> std::io::Result<()> {
                let mut file = tempfile::NamedTempFile::new_in(folder)?;
                file.write_all(text.as_bytes())?;
                file.persist(path)?.sync_all()
            };
            write().map_err(failed("write", path))?;
        }
        Ok(true)
    }
}
