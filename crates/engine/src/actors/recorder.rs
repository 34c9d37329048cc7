//! Passes the orders for [records](crate::catalog::records) from promotions to the service, which can read scores.

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc, oneshot};

use crate::catalog::records::Order;
use crate::foundation::error::EngineError;

/// Orders that wait for the service. Further promotions wait for room.
const WAITING: usize = 64;

pub(crate) type Request = (Order, oneshot::Sender<Result<(), EngineError>>);

pub(crate) struct Recorder {
    sender: mpsc::Sender<Request>,
    pub(crate) requests: Arc<Mutex<mpsc::Receiver<Request>>>,
}

impl Recorder {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING);
        let requests = Arc::new(Mutex::new(receiver));
        Self { sender, requests }
    }

    /// Completes when the version has a record.
    pub(crate) async fn record(&self, order: Order) -> Result<(), EngineError> {
        let (reply, done) = oneshot::channel();
        // If the order is dropped, so is its reply.
        drop(self.sender.send((order, reply)).await);
        done.await.unwrap_or_else(|_| {
            Err(EngineError::Unavailable {
                action: "store the record of a version",
                reason: "its job has stopped".to_owned(),
            })
        })
    }
}
