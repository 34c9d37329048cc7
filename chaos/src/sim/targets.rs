//! The targets of notifications. They are at the place of the clients, and refuse each third request.

use futures::future::BoxFuture;
use meson_engine::Notifier;
use meson_protocol::notification::Notification;

use super::{node::Link, wire::Place};

impl Notifier for Link {
    fn targets(&self) -> Option<Vec<String>> {
        None
    }

    fn send<'n>(
        &'n self,
        target: &'n str,
        notification: &'n Notification,
    ) -> BoxFuture<'n, Result<(), String>> {
        let (directory, sent) = (
            self.directory.clone(),
            (target.to_owned(), notification.clone()),
        );
        let answer = self.wire.call(self.own, Place::Clients, 1, move |reply| {
            let mut nodes = directory.lock();
            nodes.sent_notifications += 1;
            let is_accepted = !nodes.sent_notifications.is_multiple_of(3);
            nodes.notifications.extend(is_accepted.then_some(sent));
            drop(nodes);
            reply.send(1, is_accepted);
        });
        Box::pin(async move {
            match answer.await {
                Some(true) => Ok(()),
                Some(false) => Err("status 503".to_owned()),
                None => Err("the connection broke".to_owned()),
            }
        })
    }
}
