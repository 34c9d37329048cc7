//! Reports the moments of an attempt to `mesonctl chaos`, and receives its faults. [`meson_protocol::moments`] has the protocol.

use std::sync::Arc;

use meson_core::run::{FailureCause, LaunchSpec};
use meson_protocol::moments::{Moment, Order};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Mutex, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::attempt::outcome::Outcome;
use crate::failure::TaskFailure;

/// The connection of one attempt. Without a chaos test, it does nothing.
#[derive(Default)]
pub(super) struct Moments(Option<Box<Connection>>);

struct Connection {
    writer: Mutex<OwnedWriteHalf>,
    orders: Arc<Orders>,
    has_given_notice: CancellationToken,
    _reading: AbortOnDropHandle<()>,
}

struct Orders {
    /// Has a permit for each [`Order::Continue`]. It is closed with the connection.
    continues: Semaphore,
    lose: CancellationToken,
    notice: CancellationToken,
}

impl Orders {
    async fn read(self: Arc<Self>, reader: OwnedReadHalf) {
        let mut lines = BufReader::new(reader).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            match serde_json::from_str(&line) {
                Ok(Order::Continue) => self.continues.add_permits(1),
                Ok(Order::Lose) => self.lose.cancel(),
                Ok(Order::Notice) => self.notice.cancel(),
                Err(_) => break,
            }
        }
        self.continues.close();
    }
}

impl Moments {
    pub(super) async fn connect(socket: Option<&str>) -> Self {
        let Some(name) = socket else {
            return Self::default();
        };
        let Ok(stream) = UnixStream::connect(format!("\0{name}")).await else {
            return Self::default();
        };
        let (reader, writer) = stream.into_split();
        let orders = Arc::new(Orders {
            continues: Semaphore::new(0),
            lose: CancellationToken::new(),
            notice: CancellationToken::new(),
        });
        Self(Some(Box::new(Connection {
            writer: Mutex::new(writer),
            _reading: AbortOnDropHandle::new(tokio::spawn(Arc::clone(&orders).read(reader))),
            has_given_notice: CancellationToken::new(),
            orders,
        })))
    }

    /// Holds the attempt at a moment. Returns false if it is lost.
    pub(super) async fn pass(&self, moment: impl FnOnce() -> Moment) -> bool {
        let Some(connection) = &self.0 else {
            return true;
        };
        let (orders, moment) = (&connection.orders, moment());
        let hold = async {
            let line = format!("{}\n", serde_json::to_string(&moment).ok()?);
            let mut writer = connection.writer.lock().await;
            writer.write_all(line.as_bytes()).await.ok()?;
            orders.continues.acquire().await.ok()?.forget();
            // Otherwise a quick step could end before its notice.
            if moment == Moment::Saved && orders.notice.is_cancelled() {
                connection.has_given_notice.cancelled().await;
            }
            Some(())
        };
        orders.lose.run_until_cancelled(Box::pin(hold)).await;
        !orders.lose.is_cancelled()
    }

    /// Returns when the step must get SIGKILL.
    pub(super) async fn lost(&self) {
        match &self.0 {
            Some(it) => it.orders.lose.cancelled().await,
            None => std::future::pending().await,
        }
    }

    /// Returns when the step must get a notice. Call [`Self::confirm_notice`] afterwards.
    pub(super) async fn notice(&self) {
        match &self.0 {
            Some(it) => it.orders.notice.cancelled().await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn confirm_notice(&self) {
        self.0.iter().for_each(|it| it.has_given_notice.cancel());
    }

    /// Returns the outcome to report. An attempt that a fault has ended has an infrastructure failure.
    pub(super) async fn end(&self, outcome: Outcome, spec: &LaunchSpec) -> Outcome {
        let Some(connection) = &self.0 else {
            return outcome;
        };
        let is_stopped = match &outcome {
            Outcome::Completed(result) if result.failure.is_none() => {
                !self.pass(|| Moment::End).await
            }
            Outcome::Killed(_) => connection.orders.notice.is_cancelled(),
            _ => false,
        };
        if !is_stopped && !connection.orders.lose.is_cancelled() {
            return outcome;
        }
        let mut failure =
            TaskFailure::infrastructure("mesonctl chaos has interrupted this attempt");
        if spec.options.resumes {
            // This cause counts against no limit. Other steps reset their count with each checkpoint.
            failure.0.cause = Some(FailureCause::Preempted(Box::new(spec.task.clone())));
        }
        Outcome::failed(failure)
    }
}
