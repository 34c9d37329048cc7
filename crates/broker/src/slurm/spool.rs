//! The folder that coordinators and nodes share. It has a folder for each attempt.
//!
//! ```text
//!   <spool>/<pool id>/session        the id of the newest session; earlier ones end when they see it
//!   <spool>/<pool id>/tasks/<task>   a TaskFolder
//! ```
//!
//! Files keep a result if the node cannot reach a coordinator, or if none runs when the task ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use meson_core::ids::TaskId;
use meson_mesos::types::{TaskInfo, TaskStatus};
use meson_protocol::folder::{Claim, TaskFolder};
use meson_slurm::JobUser;
use nix::unistd::Uid;

use crate::mesos::OWNER_LABEL;

/// Most updates that are read from one folder at once. The others follow. A step can write there without limit.
const MAX_UPDATES: usize = 64;

/// A user that jobs run as, if that is not the user of this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub user: JobUser,
    pub uid: u32,
    pub gid: u32,
}

/// The users that jobs run as. `None` is the user of this process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobUsers {
    /// For owners that have no user of their own.
    pub usual: Option<Owner>,
    /// By the owner of the step.
    pub by_owner: BTreeMap<String, Option<Owner>>,
}

impl JobUsers {
    fn of(&self, info: &TaskInfo) -> Option<&Owner> {
        let labels = info.labels.iter().flat_map(|labels| &labels.labels);
        let mut owners = labels.filter(|label| label.key == OWNER_LABEL);
        let owner = owners.next().and_then(|label| label.value.as_ref());
        let own = owner.and_then(|owner| self.by_owner.get(owner));
        own.unwrap_or(&self.usual).as_ref()
    }

    /// Returns the ids of all users, in text form.
    pub fn numbers(&self) -> Vec<String> {
        let own = Uid::effective().as_raw();
        let all = self.by_owner.values().chain([&self.usual]);
        let all = all.map(|owner| owner.as_ref().map_or(own, |owner| owner.uid));
        let all: BTreeSet<u32> = all.collect();
        all.iter().map(u32::to_string).collect()
    }

    fn with_uid(&self, uid: u32) -> Option<&Owner> {
        let mut all = self.by_owner.values().chain([&self.usual]).flatten();
        all.find(|owner| owner.uid == uid)
    }
}

/// The content of an attempt's folder.
#[derive(Debug, Default, PartialEq)]
pub(super) struct FolderContent {
    /// `None` if the attempt has ended, or if it was known before the reading.
    pub(super) task: Option<TaskInfo>,
    pub(super) claim: Option<Claim>,
    /// New updates, by number.
    pub(super) updates: Vec<(u64, SavedUpdate)>,
    /// The newest message of the executor.
    pub(super) message: Option<Vec<u8>>,
    /// Whether the job has committed a checkpoint.
    pub(super) has_saved: bool,
}

/// An update in a folder.
#[derive(Debug, PartialEq)]
pub(super) enum SavedUpdate {
    Status(Box<TaskStatus>),
    /// Not written by an executor: steps can write to the folder too.
    Unreadable,
}

/// The shared folder of one pool.
#[derive(Debug)]
pub(super) struct Spool {
    root: PathBuf,
    users: JobUsers,
}

impl Spool {
    /// Opens the folder, and creates missing parts. Other users can enter it, but not list it.
    pub(super) fn open(spool: &Path, id: &str, users: JobUsers) -> io::Result<Self> {
        let root = spool.join(id);
        fs::create_dir_all(root.join("tasks"))?;
        for folder in [&root, &root.join("tasks")] {
            fs::set_permissions(folder, fs::Permissions::from_mode(0o711))?;
        }
        Ok(Self { root, users })
    }

    /// Makes `session` the newest session.
    pub(super) fn start_session(&self, session: &str) -> io::Result<()> {
        let temporary = self.root.join(format!(".session-{session}"));
        fs::write(&temporary, session)?;
        fs::rename(temporary, self.root.join("session"))
    }

    /// Returns whether `session` is still the newest session.
    pub(super) fn is_newest(&self, session: &str) -> io::Result<bool> {
        Ok(fs::read_to_string(self.root.join("session"))? == session)
    }

    pub(super) fn folder(&self, task: &str) -> TaskFolder {
        TaskFolder::new(self.root.join("tasks").join(task))
    }

    /// Creates the folder of an attempt, with the task to run.
    pub(super) fn create(&self, info: &TaskInfo) -> io::Result<()> {
        let folder = self.folder(&info.task_id.value);
        folder.create()?;
        if let Some(owner) = self.users.of(info) {
            lchown(folder.path(), Some(owner.uid), Some(owner.gid))?;
        }
        folder.put_task(&serde_json::to_vec(info)?)
    }

    /// Returns the user that the job of an attempt runs as: the owner of its folder. The files in the folder do not count,
    /// because a step can change them.
    pub(super) fn user(&self, task: &str) -> io::Result<Option<Owner>> {
        let uid = fs::symlink_metadata(self.folder(task).path())?.uid();
        if uid == Uid::effective().as_raw() {
            return Ok(None);
        }
        let known = self.users.with_uid(uid).cloned();
        known.map(Some).ok_or_else(|| {
            io::Error::other(format!(
                "its folder belongs to user {uid}, which the pool does not have"
            ))
        })
    }

    /// Reads all folders. Updates in `known` are skipped.
    pub(super) fn read(
        &self,
        known: &BTreeMap<String, BTreeSet<u64>>,
    ) -> io::Result<BTreeMap<String, FolderContent>> {
        let mut all = BTreeMap::new();
        for entry in fs::read_dir(self.root.join("tasks"))? {
            let Ok(name) = entry?.file_name().into_string() else {
                continue;
            };
            if name.parse::<TaskId>().is_err() {
                continue;
            }
            match self.read_one(&name, known.get(&name)) {
                Ok(content) => {
                    all.insert(name, content);
                }
                // It was removed in the meantime.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(task = name, %error, "cannot read an attempt's folder");
                }
            }
        }
        Ok(all)
    }

    fn read_one(&self, name: &str, known: Option<&BTreeSet<u64>>) -> io::Result<FolderContent> {
        let folder = self.folder(name);
        let mut updates = Vec::new();
        let numbers = folder.message_numbers()?.into_iter();
        let new = numbers.filter(|number| known.is_none_or(|known| !known.contains(number)));
        for number in new.take(MAX_UPDATES) {
            let text = match folder.read_message(number) {
                Ok(text) => text,
                // It is too long.
                Err(error) if error.kind() == ErrorKind::InvalidData => Some(Vec::new()),
                Err(error) => return Err(error),
            };
            let Some(text) = text else { continue };
            let update = match serde_json::from_slice::<TaskStatus>(&text) {
                Ok(status) if status.task_id.value == name && status.uuid.is_some() => {
                    SavedUpdate::Status(Box::new(status))
                }
                _ => SavedUpdate::Unreadable,
            };
            updates.push((number, update));
        }
        let task = match known {
            Some(_) => None,
            None => folder
                .task()?
                .map(|text| serde_json::from_slice::<TaskInfo>(&text))
                .transpose()?,
        };
        if task.as_ref().is_some_and(|info| info.task_id.value != name) {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "it describes another attempt",
            ));
        }
        Ok(FolderContent {
            task,
            claim: folder.claimed()?,
            has_saved: folder.has_saved(),
            updates,
            // Messages may get lost, so an unreadable one is ignored.
            message: folder.progress().unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use meson_mesos::types::TaskState;

    use super::*;

    fn open(folder: &Path, users: JobUsers) -> Spool {
        Spool::open(folder, "slurm-1", users).unwrap()
    }

    fn spool() -> (tempfile::TempDir, Spool) {
        let folder = tempfile::tempdir().unwrap();
        let spool = open(folder.path(), JobUsers::default());
        (folder, spool)
    }

    fn info(task: &str) -> TaskInfo {
        TaskInfo {
            task_id: meson_mesos::types::TaskId::new(task),
            ..TaskInfo::default()
        }
    }

    #[test]
    fn only_the_last_session_is_the_newest() {
        let (folder, spool) = spool();
        spool.start_session("one").unwrap();
        assert!(spool.is_newest("one").unwrap());
        let other = open(folder.path(), JobUsers::default());
        other.start_session("two").unwrap();
        assert!(!spool.is_newest("one").unwrap());
    }

    #[test]
    fn known_updates_are_not_read_again() {
        let (_folder, spool) = spool();
        spool.create(&info("r-1.a.1")).unwrap();
        let folder = spool.folder("r-1.a.1");
        let status = TaskStatus {
            uuid: Some("u".into()),
            ..TaskStatus::new(
                meson_mesos::types::TaskId::new("r-1.a.1"),
                TaskState::Running,
            )
        };
        folder
            .write_message(1, &serde_json::to_vec(&status).unwrap())
            .unwrap();
        for (number, text) in [(2, "no JSON"), (3, r#"{"task_id":{"value":"other.a.1"}}"#)] {
            folder.write_message(number, text.as_bytes()).unwrap();
        }
        let content = &spool.read(&BTreeMap::new()).unwrap()["r-1.a.1"];
        assert_eq!(content.task, Some(info("r-1.a.1")));
        assert_eq!(
            content.updates,
            [
                (1, SavedUpdate::Status(Box::new(status))),
                (2, SavedUpdate::Unreadable),
                (3, SavedUpdate::Unreadable)
            ]
        );
        let known = [("r-1.a.1".to_owned(), [1, 2, 3].into())].into();
        let content = &spool.read(&known).unwrap()["r-1.a.1"];
        assert_eq!((content.updates.len(), &content.task), (0, &None));
    }

    #[test]
    fn files_of_a_step_do_not_block_other_attempts() {
        let (_folder, spool) = spool();
        for task in ["r-1.a.1", "r-1.b.1"] {
            spool.create(&info(task)).unwrap();
        }
        let folder = spool.folder("r-1.a.1");
        let mode = nix::sys::stat::Mode::S_IRWXU;
        for name in ["say-1", "progress"] {
            nix::unistd::mkfifo(&folder.path().join(name), mode).unwrap();
        }
        for number in 2..200 {
            folder.write_message(number, b"no JSON").unwrap();
        }
        let contents = spool.read(&BTreeMap::new()).unwrap();
        assert_eq!(contents["r-1.b.1"].task, Some(info("r-1.b.1")));
        let content = &contents["r-1.a.1"];
        assert_eq!(content.updates[0], (1, SavedUpdate::Unreadable));
        assert_eq!(
            (content.updates.len(), &content.message),
            (MAX_UPDATES, &None)
        );
        let known = (1..=64).collect();
        let later = spool.read(&[("r-1.a.1".to_owned(), known)].into()).unwrap();
        assert_eq!(later["r-1.a.1"].updates[0], (65, SavedUpdate::Unreadable));
    }

    #[test]
    fn job_runs_as_the_owner_of_its_folder() {
        if !meson_tests::needs::as_root() {
            return;
        }
        let owner = |name: &str, uid| Owner {
            user: JobUser {
                name: name.to_owned(),
                ..JobUser::default()
            },
            uid,
            gid: uid,
        };
        let users = JobUsers {
            usual: Some(owner("nobody", 65_534)),
            by_owner: [("ml".to_owned(), Some(owner("games", 5)))].into(),
        };
        let folder = tempfile::tempdir().unwrap();
        let spool = open(folder.path(), users.clone());
        let of = |task: &str, owner: &str| TaskInfo {
            labels: Some([(OWNER_LABEL, owner)].into_iter().collect()),
            ..info(task)
        };
        spool.create(&of("r-1.a.1", "ml")).unwrap();
        spool.create(&of("r-1.b.1", "etl")).unwrap();
        // A step changes the owner in its description.
        let own = spool.folder("r-1.b.1");
        let forged = serde_json::to_vec(&of("r-1.b.1", "ml")).unwrap();
        fs::write(own.path().join("task"), forged).unwrap();
        assert_eq!(spool.user("r-1.a.1").unwrap(), users.by_owner["ml"]);
        assert_eq!(spool.user("r-1.b.1").unwrap(), users.usual);
    }

    #[test]
    fn other_files_in_the_spool_are_ignored() {
        let (_folder, spool) = spool();
        fs::create_dir(spool.root.join("tasks/lost+found")).unwrap();
        fs::write(spool.root.join("tasks/notes"), "").unwrap();
        assert_eq!(spool.read(&BTreeMap::new()).unwrap(), BTreeMap::new());
    }
}
