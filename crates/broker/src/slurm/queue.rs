//! Submits, lists and ends the jobs of a pool, each as its own user. A site can hide jobs from other users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::try_join_all;
use meson_protocol::folder::STOP;
use meson_slurm::{Job, JobId, Slurm, SlurmError, Submission};

use super::spool::Spool;
use super::users::{Owner, commands_of};

pub(super) struct Queue {
    own: Slurm,
    spool: Arc<Spool>,
    /// The users of the known jobs that need a submitter.
    users: Mutex<BTreeMap<JobId, Owner>>,
}

impl Queue {
    pub(super) fn new(own: Slurm, spool: Arc<Spool>) -> Self {
        Self {
            own,
            spool,
            users: Mutex::default(),
        }
    }

    fn users(&self) -> MutexGuard<'_, BTreeMap<JobId, Owner>> {
        self.users.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn commands_of(&self, owner: Option<&Owner>) -> Slurm {
        commands_of(&self.own, owner)
    }

    pub(super) async fn submit(
        &self,
        owner: Option<&Owner>,
        job: &Submission,
    ) -> Result<JobId, SlurmError> {
        let id = self.commands_of(owner).submit(job).await?;
        let owner = owner.filter(|it| it.submitter().is_some());
        self.users().extend(owner.map(|it| (id, it.clone())));
        Ok(id)
    }

    /// Returns the jobs of all attempts with a folder, and perhaps those of other programs.
    pub(super) async fn jobs(&self) -> Result<Vec<Job>, SlurmError> {
        let (spool, earlier) = (
            Arc::clone(&self.spool),
            Vec::from_iter(self.users().keys().copied()),
        );
        let shares = tokio::task::spawn_blocking(move || spool.shares()).await;
        let shares = shares.unwrap_or_else(|error| Err(error.into()));
        let shares = shares.map_err(|error| {
            SlurmError::Indirect(format!("cannot read the shared folder: {error}"))
        })?;
        let names = &BTreeSet::from_iter(shares.iter().flat_map(|it| &it.tasks));
        let lists = shares.iter().map(|share| async move {
            let users = Vec::from_iter(share.uids.iter().map(u32::to_string)).join(",");
            let mut jobs = self
                .commands_of(share.submitter.as_ref())
                .jobs(&users)
                .await?;
            // No user may decide about the attempts of another one.
            jobs.retain(|it| share.tasks.contains(&it.name) || !names.contains(&it.name));
            Ok((share, jobs))
        });
        let lists: Vec<_> = try_join_all(lists).await?;
        let (mut users, mut all) = (self.users(), Vec::new());
        users.retain(|id, _| earlier.binary_search(id).is_err());
        for (share, jobs) in lists {
            users.extend(
                jobs.iter()
                    .filter_map(|it| Some((it.id, share.submitter.clone()?))),
            );
            all.extend(jobs);
        }
        Ok(all)
    }

    /// Sends SIGTERM to some jobs, stops the executors of some gangs, and cancels some jobs.
    pub(super) async fn end(&self, jobs: [Vec<JobId>; 3]) -> Result<(), SlurmError> {
        let users = self.users().clone();
        let uid = |id: &JobId| users.get(id).map(|it| it.uid);
        let uids = BTreeSet::from_iter(jobs.iter().flatten().map(uid));
        let ends = uids.into_iter().map(|user| {
            let slurm = self.commands_of(users.values().find(|it| Some(it.uid) == user));
            let own =
                |ids: &Vec<JobId>| Vec::from_iter(ids.iter().copied().filter(|it| uid(it) == user));
            let [terminate, gangs, cancel] = jobs.each_ref().map(own);
            async move {
                tokio::try_join!(
                    slurm.terminate(&terminate),
                    slurm.signal_steps(&gangs, STOP as i32),
                    slurm.cancel(&cancel)
                )
            }
        });
        try_join_all(Vec::from_iter(ends)).await.map(drop)
    }
}
