//! Lets a coordinator without root act as the user of a job. A *submitter* runs as that user on the same machine, and serves only it.
//!
//! Each connection has one request and one response, in JSON. Both sides ask the kernel for the user of the other one. A step has
//! the user of its submitter, and can take its place. So the coordinator trusts a response no more than a file of that step.

use std::io::{self, Read, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::PathBuf;
use std::pin::Pin;

use meson_slurm::call::{Call, Ended, MAX_OUTPUT_BYTES, Runner, TIME_LIMIT};
use nix::unistd::Uid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::task::spawn_blocking;

use super::files::{Done, Operation};

#[derive(Serialize, Deserialize)]
enum Request {
    Run(Call),
    Files(Vec<(PathBuf, Operation)>),
}

/// Returns the name of an abstract socket, which needs no folder and ends with its process.
fn socket(coordinator: u32, user: u32) -> String {
    format!("mesond-submitter-{coordinator}-{user}")
}

/// The submitter of one user, as the coordinator sees it.
#[derive(Debug, Clone)]
pub(super) struct Submitter {
    pub(super) name: String,
    pub(super) uid: u32,
}

impl Submitter {
    /// Returns the result of each operation on its folder. Blocks the thread.
    pub(super) fn perform(
        &self,
        operations: Vec<(PathBuf, Operation)>,
    ) -> io::Result<Vec<Result<Done, String>>> {
        self.ask(&Request::Files(operations))
    }

    fn ask<T: DeserializeOwned>(&self, request: &Request) -> io::Result<T> {
        let exchange = || -> io::Result<T> {
            let mut stream = self.connect()?;
            stream.write_all(&serde_json::to_vec(request)?)?;
            stream.shutdown(std::net::Shutdown::Write)?;
            let mut response = Vec::new();
            stream
                .take(4 * MAX_OUTPUT_BYTES)
                .read_to_end(&mut response)?;
            Ok(serde_json::from_slice(&response)?)
        };
        exchange().map_err(|error| {
            let name = &self.name;
            io::Error::other(format!(
                "cannot reach the submitter of the user {name}: {error}; on this machine, run `systemctl start mesond-submitter@{name}`, whose `--for` must name the user of the coordinator"
            ))
        })
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let name = socket(Uid::effective().as_raw(), self.uid);
        let stream = UnixStream::connect_addr(&SocketAddr::from_abstract_name(name)?)?;
        // Only the streams of tokio name their peer.
        stream.set_nonblocking(true)?;
        let stream = tokio::net::UnixStream::from_std(stream)?;
        let peer = stream.peer_cred()?.uid();
        if peer != self.uid {
            return Err(io::Error::other(format!(
                "user {peer} has taken its socket"
            )));
        }
        let stream = stream.into_std()?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(2 * TIME_LIMIT))?;
        stream.set_write_timeout(Some(TIME_LIMIT))?;
        Ok(stream)
    }
}

impl Runner for Submitter {
    fn run(&self, call: Call) -> Pin<Box<dyn Future<Output = io::Result<Ended>> + Send>> {
        let submitter = self.clone();
        Box::pin(async move { spawn_blocking(move || submitter.ask(&Request::Run(call))).await? })
    }
}

/// Serves the coordinators of a user on this machine, as the user of this process. Calls `ready` when they can connect.
///
/// # Errors
/// Another process has the socket.
pub async fn serve_submitter(coordinator: u32, ready: impl FnOnce()) -> io::Result<()> {
    let listener = UnixListener::bind(format!(
        "\0{}",
        socket(coordinator, Uid::effective().as_raw())
    ))?;
    ready();
    loop {
        let (stream, _) = listener.accept().await?;
        if stream.peer_cred().is_ok_and(|it| it.uid() == coordinator) {
            tokio::spawn(async move {
                if let Err(error) = respond(stream).await {
                    tracing::warn!(%error, "cannot serve a request");
                }
            });
        }
    }
}

async fn respond(mut stream: tokio::net::UnixStream) -> io::Result<()> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await?;
    let response = match serde_json::from_slice(&request)? {
        Request::Run(call) => serde_json::to_vec(&call.run().await)?,
        Request::Files(operations) => {
            let perform = |(folder, operation): (PathBuf, Operation)| {
                operation
                    .in_own_folder(&folder)
                    .map_err(|error| error.to_string())
            };
            let results =
                spawn_blocking(move || Vec::from_iter(operations.into_iter().map(perform)));
            serde_json::to_vec(&results.await?)?
        }
    };
    stream.write_all(&response).await
}
