//! Opens sessions with Slurm.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use meson_core::clock::SharedClock;
use meson_slurm::{Slurm, SlurmError};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc;

use super::SlurmPool;
use super::job::plain;
use super::nodes::Nodes;
use super::queue::Queue;
use super::session::{Driver, SessionContext};
use super::spool::Spool;
use super::users::commands_of;
use crate::manager::{Identity, Remarks, ResourceManager, Session, SessionError, events};

/// Most commands that wait. If there are more, the broker gives the session up.
const BACKLOG: usize = 8192;

/// A Slurm partition as a resource manager.
pub(super) struct SlurmManager {
    pool: Arc<SlurmPool>,
    slurm: Slurm,
    clock: SharedClock,
    remarks: Remarks,
    random: Mutex<StdRng>,
}

impl SlurmManager {
    pub(super) fn new(pool: Arc<SlurmPool>, clock: SharedClock) -> Self {
        Self {
            slurm: Slurm::new(pool.commands.clone()),
            random: Mutex::new(StdRng::seed_from_u64(pool.seed)),
            remarks: Remarks::default(),
            pool,
            clock,
        }
    }

    fn random_number(&self) -> u64 {
        let mut random = self.random.lock().unwrap_or_else(PoisonError::into_inner);
        random.random()
    }

    async fn start_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        let pool = &self.pool;
        // A site can hide a partition from users that may not use it.
        let slurm = commands_of(&self.slurm, pool.users.usual.as_ref());
        let partition = slurm.partition(&pool.partition).await.map_err(refusal)?;
        if !partition.is_up() {
            tracing::warn!(
                pool = pool.name,
                state = partition.state,
                "the partition is not up; jobs will wait"
            );
        }
        let new_id = || format!("slurm-{}-{:016x}", pool.name, self.random_number());
        let id = id.unwrap_or_else(new_id);
        let session = format!("{:016x}", self.random_number());
        let (spool, contents) = {
            let (shared, id, session) = (Arc::clone(pool), id.clone(), session.clone());
            let opened = tokio::task::spawn_blocking(move || {
                let spool = Spool::open(&shared.spool, &id, shared.users.clone())?;
                spool.start_session(&session)?;
                let contents = spool.read(&BTreeMap::new())?;
                Ok::<_, std::io::Error>((spool, contents))
            });
            let opened = opened.await.unwrap_or_else(|error| Err(error.into()));
            opened.map_err(|error| {
                SessionError::Refused(format!(
                    "cannot use the shared folder {}: {error}",
                    pool.spool.display()
                ))
            })?
        };
        let (commands, received) = mpsc::channel(BACKLOG);
        let mut nodes = Nodes::new(
            &pool.settings.role,
            &pool.partition,
            &pool.region,
            pool.executor_mib,
        );
        let all = slurm
            .nodes(pool.reservation.as_deref())
            .await
            .map_err(refusal)?;
        nodes.update(all, partition.max_minutes);
        let asked_at = self.clock.now();
        let spool = Arc::new(spool);
        let queue = Arc::new(Queue::new(self.slurm.clone(), Arc::clone(&spool)));
        let jobs = queue.jobs().await.map_err(refusal)?;
        let context = SessionContext {
            pool: Arc::clone(pool),
            slurm,
            queue,
            spool,
            clock: self.clock.clone(),
            remarks: self.remarks.clone(),
            random: StdRng::seed_from_u64(self.random_number()),
            session,
        };
        self.remarks.set(nodes.remarks());
        let driver = Driver::new(context, nodes, contents, jobs, asked_at, received);
        Ok(Session {
            id,
            exclusive: false,
            events: events(driver, |driver| Box::pin(driver.next())),
            commands,
        })
    }
}

/// See [`Pool::problems`](crate::Pool::problems).
pub(super) async fn problems(pool: &SlurmPool) -> Result<Vec<String>, String> {
    let mut problems = Vec::new();
    let mut folders = pool.spool.ancestors();
    let existing = folders.find(|it| it.exists()).unwrap_or(&pool.spool);
    if let Err(error) = nix::unistd::access(existing, nix::unistd::AccessFlags::W_OK) {
        let folder = existing.display();
        problems.push(format!(
            "cannot write to {folder}: {error}; correct `spool`, or its permissions"
        ));
    }
    let own = Slurm::new(pool.commands.clone());
    let slurm = commands_of(&own, pool.users.usual.as_ref());
    let nodes = async {
        slurm.partition(&pool.partition).await?;
        slurm.nodes(pool.reservation.as_deref()).await
    };
    match nodes.await {
        Ok(all) => {
            let mut nodes = Nodes::new("", &pool.partition, "", pool.executor_mib);
            nodes.update(all, None);
            if nodes.take_jobs() {
                problems.extend(refused_jobs(pool, &own).await);
            } else {
                problems.extend(nodes.remarks());
            }
        }
        Err(error @ SlurmError::Indirect(_)) => problems.push(error.to_string()),
        Err(error) => {
            let text = format!(
                "{error}; check `partition`, `reservation` and `scontrol ping`, and that this machine has the munge key of Slurm"
            );
            if error.is_temporary() && problems.is_empty() {
                return Err(text);
            }
            problems.push(text);
        }
    }
    Ok(problems)
}

/// Tries the smallest job as each user of the pool.
async fn refused_jobs(pool: &SlurmPool, slurm: &Slurm) -> Vec<String> {
    let mut problems = Vec::new();
    for owner in pool.users.all() {
        if let Err(error) = commands_of(slurm, owner).test(&plain(pool)).await
            && !error.is_not_now()
        {
            let user = owner.map_or("the coordinator's user", |it| &it.user.name);
            problems.push(format!(
                "Slurm refuses a job of {user}: {error}; check that all Slurm nodes have this user, `account`, `qos`, `time_limit_minutes` and the rights in \
                 the partition"
            ));
        }
    }
    problems
}

fn refusal(error: SlurmError) -> SessionError {
    if error.is_temporary() {
        SessionError::Unavailable(error.to_string())
    } else {
        SessionError::Refused(error.to_string())
    }
}

#[async_trait]
impl ResourceManager for SlurmManager {
    async fn open_session(&self, id: Option<String>) -> Result<Session, SessionError> {
        let session = self.start_session(id).await;
        if let Err(error) = &session {
            self.remarks.set(vec![format!("Slurm: {error}")]);
        }
        session
    }

    async fn identity(&self, _: Option<&str>) -> Result<Option<Identity>, SessionError> {
        let name = match self.slurm.cluster_name().await {
            Err(error) if error.is_temporary() => {
                self.remarks.set(vec![format!("Slurm: {error}")]);
                return Err(refusal(error));
            }
            // The session names any other cause.
            name => name.ok().flatten(),
        };
        Ok(name.map(|name| Identity {
            name,
            settings: self.pool.spool.display().to_string(),
            has_pool: false,
            to_move: "give it another `spool`".to_owned(),
        }))
    }

    fn remarks(&self) -> Vec<String> {
        self.remarks.get()
    }
}
