//! The connections of the processes that run `puppet.sh`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::combinations::cluster::{Order, Puppet};

pub(super) struct Puppets {
    state: Rc<RefCell<State>>,
    _listener: JoinSet<()>,
}

#[derive(Default)]
struct State {
    started: Vec<Puppet>,
    /// By handle, with the path of the notice.
    connections: BTreeMap<usize, (Lines<BufReader<TcpStream>>, PathBuf)>,
}

impl Puppets {
    /// Writes the script, and waits for its processes. Needs a `LocalSet`.
    pub(super) async fn listen(script: &Path) -> Result<Self> {
        let socket = TcpListener::bind("127.0.0.1:0").await?;
        std::fs::write(
            script,
            include_str!("puppet.sh").replace("PORT", &socket.local_addr()?.port().to_string()),
        )?;
        let (state, mut listener) = (Rc::<RefCell<State>>::default(), JoinSet::new());
        let shared = Rc::clone(&state);
        listener.spawn_local(async move {
            for handle in 0..usize::MAX {
                accept(&socket, handle, &shared).await;
            }
        });
        Ok(Self {
            state,
            _listener: listener,
        })
    }

    pub(super) fn started(&self) -> Vec<Puppet> {
        std::mem::take(&mut self.state.borrow_mut().started)
    }

    /// Waits until each process has ended.
    pub(super) async fn ended(&self) {
        let connections = std::mem::take(&mut self.state.borrow_mut().connections);
        for (mut lines, _) in connections.into_values() {
            let _ = lines.next_line().await;
        }
    }

    /// Returns whether the order has succeeded. `None`: the process has ended.
    pub(super) async fn order(&self, puppet: &Puppet, order: Order) -> Option<bool> {
        let (mut lines, notice) = self.state.borrow_mut().connections.remove(&puppet.handle)?;
        let line = match order {
            Order::Succeed(value) => format!("succeed {value}\n"),
            Order::Exit(code) => format!("exit {code}\n"),
            Order::Save(epoch) => format!("save {epoch}\n"),
            Order::Log(epoch, value) => format!("log {epoch} {value}\n"),
            Order::AwaitNotice(looks) => {
                // This does not count as a look of the step.
                while notice.symlink_metadata().is_err() {
                    sleep(Duration::from_millis(30)).await;
                }
                if looks { "look\n" } else { "true\n" }.to_owned()
            }
        };
        lines.get_mut().write_all(line.as_bytes()).await.ok()?;
        let status = lines.next_line().await.ok()??;
        self.state
            .borrow_mut()
            .connections
            .insert(puppet.handle, (lines, notice));
        Some(status == "0")
    }
}

/// `None`: the process was killed before its report.
async fn accept(socket: &TcpListener, handle: usize, state: &RefCell<State>) -> Option<()> {
    let mut lines = BufReader::new(socket.accept().await.ok()?.0).lines();
    let report = lines.next_line().await.ok()??;
    let [task, caller, saved, notice, ref words @ ..] = Vec::from_iter(report.split('|'))[..]
    else {
        return None;
    };
    let value = |word: &&str| match *word {
        "" => Value::Null,
        word => word.parse().unwrap_or_else(|_| word.into()),
    };
    let puppet = Puppet {
        handle,
        task: task.parse().ok()?,
        caller: caller.to_owned(),
        saved: saved.parse().ok()?,
        arguments: words.iter().map(value).collect(),
    };
    let mut state = state.borrow_mut();
    state.started.push(puppet);
    state.connections.insert(handle, (lines, notice.into()));
    Some(())
}
