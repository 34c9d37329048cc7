//! Follows the leading master with ZooKeeper.

use std::time::Duration;

use meson_backoff::Backoff;
use tokio::sync::watch;

use super::election::{Leader, leader};
use super::session::{Session, ZkError};
use super::url::ZkUrl;

/// The session timeout of Mesos (`--zk_session_timeout`).
const SESSION: Duration = Duration::from_secs(10);
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(15);

/// The leading master as ZooKeeper reports it.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Detection {
    /// ZooKeeper has not responded yet.
    #[default]
    Pending,
    /// ZooKeeper is unreachable, for this reason.
    Failed(String),
    NoLeader,
    /// The leading master. This value stays if ZooKeeper becomes unreachable, because the master
    /// may still lead.
    Leader(Box<Leader>),
}

/// Follows the leading master until it is dropped.
#[derive(Debug)]
pub struct Detector {
    detection: watch::Receiver<Detection>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Detector {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Detector {
    /// Must be called within a tokio runtime. `seed` selects the first server and determines the
    /// jitter of delays.
    pub fn start(url: ZkUrl, seed: u64) -> Self {
        let (sender, detection) = watch::channel(Detection::default());
        let task = tokio::spawn(follow(url, seed, sender));
        Self { detection, task }
    }

    /// Returns the current state, with updates.
    pub fn watch(&self) -> watch::Receiver<Detection> {
        self.detection.clone()
    }
}

async fn follow(url: ZkUrl, seed: u64, detection: watch::Sender<Detection>) {
    let mut backoff = Backoff::with_jitter(FIRST_BACKOFF, MAX_BACKOFF, seed);
    let mut first = seed;
    let mut last = String::new();
    loop {
        let mut connected = false;
        let Err(error) = follow_in(&url, first, &detection, &mut connected).await;
        first = first.wrapping_add(1);
        if connected {
            backoff.reset();
            last.clear();
        }
        let error = error.to_string();
        // Warn once per reason. It may stay the same for hours.
        if error == last {
            tracing::debug!(%url, error, "cannot find the leading master in ZooKeeper");
        } else {
            tracing::warn!(%url, error, "cannot find the leading master in ZooKeeper; retrying");
        }
        detection.send_if_modified(|detection| {
            if matches!(detection, Detection::Leader(_)) {
                return false;
            }
            *detection = Detection::Failed(error.clone());
            true
        });
        last = error;
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

async fn follow_in(
    url: &ZkUrl,
    first: u64,
    detection: &watch::Sender<Detection>,
    connected: &mut bool,
) -> Result<!, ZkError> {
    let mut session = Session::open(url, SESSION, first).await?;
    loop {
        let found = match leader(&mut session, url).await? {
            Some(leader) => Detection::Leader(Box::new(leader)),
            None => Detection::NoLeader,
        };
        *connected = true;
        detection.send_if_modified(|detection| {
            let changed = *detection != found;
            if changed {
                tracing::debug!(?found, "leading master");
                *detection = found;
            }
            changed
        });
        session.changed().await?;
    }
}
