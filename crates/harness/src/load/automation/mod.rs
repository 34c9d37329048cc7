//! Two owners who use limits, triggers, signals, cached steps and retention while the faults happen.
//!
//! ```text
//!   signal go ─┬─► producer-ml ─┬── its end ───────► follower (ads)
//!              │                └── its artifact ──► consumer (ml)
//!              ├─► producer-ads: artifacts with the same names and ids
//!              ├─► resting: paused until the end
//!              └─► steps of `waiting`
//! ```
//!
//! Some runs wait from the beginning to the end: under `max_runs`, and for the last signal. `requests` sends the requests, and
//! the `.star` files are the workflows.

mod requests;

use std::time::Duration;

use anyhow::Result;
use reqwest::Method;
use serde_json::json;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use self::requests::Users;
pub(crate) use self::requests::is_automated;
use crate::{
    cluster::{Directory, Http},
    history::{
        Automation, Recorder,
        automation::{
            BRIEF, CACHED, CONSUMER, FOLLOWER, PRODUCERS, QUEUE, RESTING, WAREHOUSE_SLOTS,
        },
    },
};

const OWNERS: [&str; 2] = ["ml", "ads"];
/// Time for runs that must not exist.
const QUIET: Duration = Duration::from_secs(2);
/// The word of the signal after the faults.
const LAST: &str = "last";

/// The running load.
pub(crate) struct Automated {
    users: Users,
    stop: watch::Sender<bool>,
    task: JoinHandle<Result<()>>,
}

impl Automated {
    /// Deploys the workflows, and starts `waiters` runs that wait under `max_runs`. Then sends requests in the background,
    /// with the pause `pace` between two rounds.
    ///
    /// # Errors
    /// The cluster refuses a request, or does not answer.
    pub(crate) async fn start(
        (http, directory, recorder): (&Http, &Directory, &Recorder),
        waiters: usize,
        patience: Duration,
        pace: Duration,
    ) -> Result<Self> {
        let users = Users::new(http, directory, recorder, patience)?;
        let holder = begin(&users, waiters).await?;
        let (stop, stopped) = watch::channel(false);
        let task = tokio::spawn(work(users.clone(), waiters, holder, pace, stopped));
        Ok(Self { users, stop, task })
    }

    /// Lets the waiting runs continue. The load ends when all runs have ended.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.task.is_finished()
    }

    /// Ends the load, and returns what was acknowledged, with the lines that its steps wrote.
    ///
    /// # Errors
    /// The lines cannot be read.
    pub(crate) async fn result(mut self) -> Result<Automation> {
        self.task.abort();
        let problem = match (&mut self.task).await {
            Ok(ended) => ended.err().map(|error| format!("{error:#}")),
            Err(_) => Some("did not end in time".to_owned()),
        };
        self.users.result(problem)
    }
}

impl Drop for Automated {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Returns the paused run that holds the slot of the queue.
async fn begin(users: &Users, waiters: usize) -> Result<String> {
    let slots = json!({ "slots": WAREHOUSE_SLOTS });
    users.send(Method::PUT, "limits/warehouse", slots).await?;
    for workflow in [
        QUEUE,
        PRODUCERS[0],
        PRODUCERS[1],
        FOLLOWER,
        CONSUMER,
        RESTING,
    ] {
        users.deploy(workflow).await?;
    }
    let pause = format!("workflows/{RESTING}/pause");
    users.send(Method::POST, &pause, json!({})).await?;
    let holder = users.enqueue("holder", &["turn"]).await?;
    users.until(&holder, "paused").await?;
    for number in 0..waiters {
        users.enqueue(&format!("early{number}"), &[]).await?;
    }
    for owner in OWNERS {
        let first = users.submit(CACHED, owner, "first", json!({})).await?;
        users.until(&first, "succeeded").await?;
        let word = json!({ "word": LAST });
        users.submit("waiting", owner, LAST, word).await?;
    }
    Ok(holder)
}

async fn work(
    users: Users,
    waiters: usize,
    holder: String,
    pace: Duration,
    mut stopped: watch::Receiver<bool>,
) -> Result<()> {
    let mut receivers = PRODUCERS.to_vec();
    for round in 0.. {
        let (word, owner) = (format!("word{round}"), OWNERS[round % 2]);
        let waiting = users.submit("waiting", owner, &word, json!({ "word": word }));
        waiting.await?;
        let brief = users.submit(BRIEF, owner, &word, json!({})).await?;
        for workflow in ["queries", CACHED] {
            users.submit(workflow, owner, &word, json!({})).await?;
        }
        if round < waiters {
            users.enqueue(&word, &[]).await?;
        }
        let is_last = tokio::select! {
            () = sleep(pace) => false,
            _ = stopped.wait_for(|stopped| *stopped) => true,
        };
        users.signal(&word, &receivers).await?;
        if round % 3 == 0 {
            users.delete(&brief).await?;
        }
        if is_last {
            break;
        }
    }
    let resume = format!("workflows/{RESTING}/resume");
    users.send(Method::POST, &resume, json!(null)).await?;
    receivers.push(RESTING);
    users.signal(LAST, &receivers).await?;
    for owner in OWNERS {
        users.submit(CACHED, owner, LAST, json!({})).await?;
    }
    users.release(&holder).await?;
    users.until_complete().await?;
    sleep(QUIET).await;
    users.until_complete().await
}
