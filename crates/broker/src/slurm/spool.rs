//! The folder that coordinators and nodes share. It has a folder for each attempt.
//!
//! ```text
//!   <spool>/<pool id>/session        the id of the newest session; earlier ones end when they see it
//!   <spool>/<pool id>/tasks/<task>   a TaskFolder, or a link to one in `users`
//!   <spool>/<pool id>/users/<uid>/   the TaskFolders that only the submitter of this user can open
//! ```
//!
//! Files keep a result if the node cannot reach a coordinator, or if none runs when the task ends. Only coordinators write to
//! `tasks`, so it decides which user an attempt has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use meson_core::ids::TaskId;
use meson_mesos::types::{TaskInfo, TaskStatus};
use meson_protocol::folder::{Claim, TaskFolder};
use nix::unistd::Uid;

use super::files::{Done, Files, Operation};
use super::users::{JobUsers, Owner};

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

/// The attempts that one process is responsible for.
#[derive(Default)]
pub(super) struct Share {
    /// `None`: this process.
    pub(super) submitter: Option<Owner>,
    /// The users of their jobs.
    pub(super) uids: BTreeSet<u32>,
    pub(super) tasks: BTreeSet<String>,
}

/// The shared folder of one pool. Its methods block.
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
        if users.all().flatten().any(|it| it.submitter().is_some()) {
            fs::create_dir_all(root.join("users"))?;
            fs::set_permissions(root.join("users"), fs::Permissions::from_mode(0o1733))?;
            let mode = fs::metadata(spool)?.mode();
            // Another user may own it, and give the right in another way.
            let _ = fs::set_permissions(spool, fs::Permissions::from_mode(mode | 0o011));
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

    fn entry(&self, task: &str) -> PathBuf {
        self.root.join("tasks").join(task)
    }

    /// Returns the user that the job of an attempt runs as. The files in the folder do not count, because a step can change them.
    pub(super) fn user(&self, task: &str) -> io::Result<Option<&Owner>> {
        let entry = self.entry(task);
        let meta = fs::symlink_metadata(&entry)?;
        if !meta.is_symlink() {
            return self.users.with_uid(meta.uid());
        }
        let target = fs::read_link(entry)?;
        let uid = target
            .parent()
            .and_then(|it| it.file_name()?.to_str()?.parse().ok());
        self.users.with_uid(uid.ok_or(ErrorKind::InvalidData)?)
    }

    /// Returns the folder of an attempt of this user.
    pub(super) fn folder(&self, task: &str, user: Option<&Owner>) -> PathBuf {
        match user.and_then(Owner::submitter) {
            Some(submitter) => self.root.join(format!("users/{}/{task}", submitter.uid)),
            None => self.entry(task),
        }
    }

    /// Carries out an operation in the folder of an attempt, as its user.
    pub(super) fn perform(&self, task: &str, operation: Operation) -> io::Result<Done> {
        let user = match self.user(task) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            user => user?,
        };
        let folder = self.folder(task, user);
        let Some(submitter) = user.and_then(Owner::submitter) else {
            return operation.perform(&TaskFolder::new(folder));
        };
        let removes = matches!(operation, Operation::Remove);
        let done = submitter.perform(vec![(folder, operation)])?.pop();
        let done = done
            .ok_or(ErrorKind::InvalidData)?
            .map_err(io::Error::other)?;
        if removes {
            fs::remove_file(self.entry(task))?;
        }
        Ok(done)
    }

    /// Creates the folder of an attempt, with the task to run.
    pub(super) fn create(&self, info: &TaskInfo) -> io::Result<()> {
        let (task, user) = (&info.task_id.value, self.users.of(info));
        let (entry, folder) = (self.entry(task), self.folder(task, user));
        if folder != entry {
            match symlink(folder, &entry) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                linked => linked?,
            }
        } else {
            TaskFolder::new(folder).create()?;
            user.map_or(Ok(()), |it| lchown(&entry, Some(it.uid), Some(it.gid)))?;
        }
        if self.user(task)? != user {
            return Err(io::Error::other("it belongs to another user"));
        }
        self.perform(task, Operation::Create(serde_json::to_string(info)?))
            .map(drop)
    }

    /// Returns the task in the folder of an attempt.
    pub(super) fn task(&self, task: &str) -> io::Result<TaskInfo> {
        let content = FolderContent::parse(task, self.perform(task, Operation::Read(None))?)?;
        let info = content.and_then(|it| it.task);
        info.ok_or_else(|| io::Error::other("the description of the task is gone"))
    }

    /// Claims an attempt for no job, and returns its valid claim. With `creates`, it need not have a folder.
    pub(super) fn void(&self, task: &str, creates: bool) -> io::Result<Claim> {
        match self.perform(task, Operation::Void(creates))? {
            Done::Claimed(claim) => Ok(claim),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    /// Returns all attempts, by the process that can read their folders and list their jobs.
    pub(super) fn shares(&self) -> io::Result<Vec<Share>> {
        let mut shares = BTreeMap::<Option<u32>, Share>::new();
        for entry in fs::read_dir(self.root.join("tasks"))? {
            let name = entry?.file_name().into_string().ok();
            let Some(name) = name.filter(|it| it.parse::<TaskId>().is_ok()) else {
                continue;
            };
            let user = match self.user(&name) {
                Ok(user) => user,
                // It was removed in the meantime.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) => {
                    tracing::warn!(task = name, %error, "cannot read an attempt's folder");
                    continue;
                }
            };
            let submitter = user.filter(|it| it.submitter().is_some());
            let share = shares.entry(submitter.map(|it| it.uid)).or_default();
            share.submitter = submitter.cloned();
            share
                .uids
                .insert(user.map_or_else(|| Uid::effective().as_raw(), |it| it.uid));
            share.tasks.insert(name);
        }
        Ok(shares.into_values().collect())
    }

    /// Reads all folders. Updates in `known` are skipped.
    pub(super) fn read(
        &self,
        known: &BTreeMap<String, BTreeSet<u64>>,
    ) -> io::Result<BTreeMap<String, FolderContent>> {
        let mut all = BTreeMap::new();
        for Share {
            submitter: user,
            tasks,
            ..
        } in self.shares()?
        {
            let read = |task: &String| {
                (
                    self.folder(task, user.as_ref()),
                    Operation::Read(known.get(task).cloned()),
                )
            };
            let reads = tasks.iter().map(read);
            let results: Vec<io::Result<Done>> = match user.as_ref().and_then(Owner::submitter) {
                Some(submitter) => {
                    let results = submitter.perform(reads.collect())?.into_iter();
                    results.map(|it| it.map_err(io::Error::other)).collect()
                }
                None => reads
                    .map(|(folder, it)| it.perform(&TaskFolder::new(folder)))
                    .collect(),
            };
            for (task, done) in tasks.into_iter().zip(results) {
                match done.and_then(|it| FolderContent::parse(&task, it)) {
                    // A link without its folder must be removed like an empty folder.
                    Ok(None) if user.is_some() => drop(all.insert(task, FolderContent::default())),
                    Ok(content) => all.extend(content.map(|it| (task, it))),
                    Err(error) => tracing::warn!(task, %error, "cannot read an attempt's folder"),
                }
            }
        }
        Ok(all)
    }
}

impl FolderContent {
    /// `None`: the folder was removed in the meantime.
    fn parse(name: &str, done: Done) -> io::Result<Option<Self>> {
        let Done::Read(Some(Files {
            task,
            claim,
            updates,
            message,
            has_saved,
        })) = done
        else {
            return Ok(None);
        };
        let update =
            |(number, text): (u64, Vec<u8>)| match serde_json::from_slice::<TaskStatus>(&text) {
                Ok(status) if status.task_id.value == name && status.uuid.is_some() => {
                    (number, SavedUpdate::Status(Box::new(status)))
                }
                _ => (number, SavedUpdate::Unreadable),
            };
        let task = task
            .map(|text| serde_json::from_slice::<TaskInfo>(&text))
            .transpose()?;
        if task.as_ref().is_some_and(|info| info.task_id.value != name) {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "it describes another attempt",
            ));
        }
        let updates = updates.into_iter().map(update).collect();
        Ok(Some(Self {
            task,
            claim,
            updates,
            message,
            has_saved,
        }))
    }
}

#[cfg(test)]
mod tests {
    use meson_mesos::types::TaskState;
    use meson_slurm::JobUser;

    use super::*;
    use crate::mesos::OWNER_LABEL;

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
        let folder = TaskFolder::new(spool.entry("r-1.a.1"));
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
        let folder = TaskFolder::new(spool.entry("r-1.a.1"));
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
        assert_eq!((content.updates.len(), &content.message), (64, &None));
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
        let own = TaskFolder::new(spool.entry("r-1.b.1"));
        let forged = serde_json::to_vec(&of("r-1.b.1", "ml")).unwrap();
        fs::write(own.path().join("task"), forged).unwrap();
        assert_eq!(
            spool.user("r-1.a.1").unwrap(),
            users.by_owner["ml"].as_ref()
        );
        assert_eq!(spool.user("r-1.b.1").unwrap(), users.usual.as_ref());
    }

    #[test]
    fn other_files_in_the_spool_are_ignored() {
        let (_folder, spool) = spool();
        fs::create_dir(spool.root.join("tasks/lost+found")).unwrap();
        fs::write(spool.root.join("tasks/notes"), "").unwrap();
        assert_eq!(spool.read(&BTreeMap::new()).unwrap(), BTreeMap::new());
    }
}
