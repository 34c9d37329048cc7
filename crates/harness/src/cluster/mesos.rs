//! Starts and kills the masters and the agents, and finds the processes of steps.

use std::path::Path;

use anyhow::{Result, bail};
use meson_launcher::left;
use tokio::time::{Instant, sleep};

use super::{CHECK_INTERVAL, Cluster, READY, pods, starter};
use crate::history::TaskAtEnd;

impl Cluster {
    /// Sends SIGKILL to an agent. With `everything`, its machine loses its power. On the host, all processes of the agent
    /// get SIGKILL instead.
    ///
    /// # Errors
    /// The signal cannot be sent.
    pub async fn kill_agent(&mut self, agent: u64, everything: bool) -> Result<()> {
        let (process, folder) = (self.agents.remove(&agent), self.layout.agent(agent));
        match process {
            _ if everything => {
                self.placement
                    .cut_power(&format!("agent-{agent}"), process, &folder)
            }
            Some(process) => process.kill().await,
            None => Ok(()),
        }
    }

    /// Starts an agent.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start_agent(&mut self, agent: u64) -> Result<()> {
        let region = self.settings.agent_region(agent);
        let master = self.layout.master_url(self.settings.pool_of(agent));
        let (resources, folder) = ("cpus:16;mem:65536;disk:102400", self.layout.agent(agent));
        let mut command = self.layout.programs.agent(&master, resources, &folder);
        // The tasks of a user's gang connect to the host of the first one.
        let host = match self.settings.own.is_empty() {
            true => format!("agent-{agent}"),
            false => format!("127.0.0.{agent}"),
        };
        command.args(["--hostname", &host]);
        command.args(["--domain", &format!("{region}/a")]);
        let name = format!("agent-{agent}");
        let spawn = starter(&mut self.placement, &self.layout, &name, command)?;
        let process = match &self.local_files {
            Some(files) => files.around(spawn)?,
            None => spawn()?,
        };
        self.agents.insert(agent, process);
        Ok(())
    }

    /// Restarts the machine of an agent with a file in place of its folder of sandboxes. Returns this file.
    pub(crate) async fn break_agent(&mut self, agent: u64) -> Result<std::path::PathBuf> {
        self.kill_agent(agent, true).await?;
        let sandboxes = self.layout.agent(agent).join("agents");
        if sandboxes.exists() {
            std::fs::remove_dir_all(&sandboxes)?;
        }
        std::fs::write(&sandboxes, "")?;
        self.start_agent(agent)?;
        Ok(sandboxes)
    }

    /// Returns the running executors.
    #[must_use]
    pub fn executors(&self) -> Vec<i32> {
        left::find(&self.layout.agents(), "meson-executor")
    }

    /// Returns the processes of steps on the agents.
    #[must_use]
    pub fn step_processes(&self) -> Vec<String> {
        left::find(&self.layout.agents(), "")
            .into_iter()
            .filter_map(left::command_line)
            .filter(|line| !line.is_empty() && !line.contains("meson-executor"))
            .collect()
    }

    /// Returns the tasks whose Pods still exist.
    #[must_use]
    pub fn pods(&self) -> Vec<TaskAtEnd> {
        self.kubernetes().map(pods::left).unwrap_or_default()
    }

    /// Returns the executor that has started a process.
    #[must_use]
    pub fn executor_of(&self, pid: i32) -> Option<i32> {
        let executors = self.executors();
        let ancestors = std::iter::successors(left::parent(pid), |it| left::parent(*it));
        ancestors.filter(|it| executors.contains(it)).last()
    }

    /// Returns the agent that has this file.
    #[must_use]
    pub fn agent_of(&self, file: &Path) -> Option<u64> {
        (1..=self.settings.agents).find(|agent| file.starts_with(self.layout.agent(*agent)))
    }

    /// Returns the process that has this id on the agent with this file. `None`: it has ended.
    #[must_use]
    pub fn process_of(&self, file: &Path, id: i32) -> Option<i32> {
        left::with_own_id(&self.layout.agent(self.agent_of(file)?), id)
    }

    /// Sends SIGKILL to one process on an agent, but not to its children.
    pub fn kill_process(&self, pid: i32) {
        left::kill_one(pid, &self.layout.agents());
    }

    /// Starts a Mesos master, by its index among the pools.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start_master(&mut self, pool: usize) -> Result<()> {
        let (address, folder) = (self.layout.master_address(pool), self.layout.master(pool));
        let mut command = self.layout.programs.master(address, &folder);
        command
            .args(["--agent-ping-timeout=2secs", "--max-agent-ping-timeouts=5"])
            .args(["--allocation-interval=200ms"])
            .args(["--agent-reregister-timeout=10secs"]);
        let name = format!("master-{pool}");
        let process = starter(&mut self.placement, &self.layout, &name, command)?()?;
        self.masters.insert(pool, process);
        Ok(())
    }

    /// Sends SIGKILL to a Mesos master.
    ///
    /// # Errors
    /// The signal cannot be sent.
    pub async fn kill_master(&mut self, pool: usize) -> Result<()> {
        match self.masters.remove(&pool) {
            Some(process) => process.kill().await,
            None => Ok(()),
        }
    }

    /// Waits until a Mesos master serves.
    ///
    /// # Errors
    /// It does not serve in time. The error has the end of its log.
    pub async fn wait_for_master(&self, pool: usize) -> Result<()> {
        let url = format!("{}/health", self.layout.master_url(pool));
        let deadline = Instant::now() + READY;
        while self.http.get(&url).await.is_none_or(|it| it.status != 200) {
            if Instant::now() > deadline {
                bail!(
                    "the Mesos master did not start:\n{}",
                    self.layout.end_of_log(&format!("master-{pool}"))
                );
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }
}
