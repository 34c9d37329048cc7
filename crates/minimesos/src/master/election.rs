//! Leader election among several masters with ZooKeeper.
//!
//! A master that loses its leadership ends, as in Mesos, because its state may be outdated.

use std::time::Duration;

use meson_mesos::types::MasterInfo;
use meson_mesos::zookeeper::{Session, ZkError, ZkUrl, join, leader};
use tokio::sync::watch;

use super::checks::Leadership;
use super::driver::SharedDriver;

/// The delay before the next attempt to reach ZooKeeper.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// How the leader is determined.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Election {
    /// There is only one master.
    #[default]
    Alone,
    /// ZooKeeper elects the leader.
    ZooKeeper {
        url: ZkUrl,
        /// A master loses its leadership after this time without contact to ZooKeeper.
        session_timeout: Duration,
    },
}

impl Election {
    /// The state before the election.
    pub(super) fn begin(&self) -> Leadership {
        match self {
            Self::Alone => Leadership::Leading,
            Self::ZooKeeper { .. } => Leadership::Following(None),
        }
    }
}

/// Takes part in the election until this master has led.
pub(super) async fn contend(
    url: ZkUrl,
    session_timeout: Duration,
    info: MasterInfo,
    shared: SharedDriver,
    leadership: watch::Sender<Leadership>,
) {
    loop {
        let Err(error) = contend_in(&url, session_timeout, &info, &shared, &leadership).await;
        if *leadership.borrow() == Leadership::Leading {
            tracing::error!(%error, "lost leadership; the master must end");
            shared.lock().stop_leading();
            leadership.send_replace(Leadership::Lost(error.to_string()));
            return;
        }
        tracing::warn!(%error, "cannot join the election; retrying");
        leadership.send_replace(Leadership::Following(None));
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Takes part in the election within one session. Returns why the session ended.
async fn contend_in(
    url: &ZkUrl,
    session_timeout: Duration,
    info: &MasterInfo,
    shared: &SharedDriver,
    leadership: &watch::Sender<Leadership>,
) -> Result<!, ZkError> {
    let mut session = Session::open(url, session_timeout, u64::from(info.ip)).await?;
    let own = join(&mut session, url, info).await?;
    tracing::info!(node = own, "joined the election");
    loop {
        let Err(error) = watch_leader(&mut session, url, &own, shared, leadership).await;
        // The master's node exists as long as the session.
        let temporary = matches!(
            error,
            ZkError::Connection(_) | ZkError::TimedOut(_) | ZkError::Unreachable { .. }
        );
        if !temporary {
            return Err(error);
        }
        tracing::warn!(%error, "lost the connection to ZooKeeper");
        session.reopen().await?;
    }
}

async fn watch_leader(
    session: &mut Session,
    url: &ZkUrl,
    own: &str,
    shared: &SharedDriver,
    leadership: &watch::Sender<Leadership>,
) -> Result<!, ZkError> {
    loop {
        let leader = leader(session, url).await?;
        let leads = leader.as_ref().is_some_and(|leader| leader.node == own);
        let led = *leadership.borrow() == Leadership::Leading;
        match (led, leads) {
            (false, true) => {
                tracing::info!(node = own, "elected as the leading master");
                shared.lock().start_leading();
                leadership.send_replace(Leadership::Leading);
            }
            // The node was deleted.
            (true, false) => return Err(ZkError::NoNode(own.to_owned())),
            (true, true) => {}
            (false, false) => {
                let address = leader.and_then(|leader| address_of(&leader.info));
                tracing::info!(leader = ?address, "another master leads");
                leadership.send_replace(Leadership::Following(address));
            }
        }
        session.changed().await?;
    }
}

/// Returns `host:port` for redirects.
fn address_of(info: &MasterInfo) -> Option<String> {
    let address = info.address.as_ref();
    let host = info
        .hostname
        .clone()
        .or_else(|| address?.hostname.clone())
        .or_else(|| address?.ip.clone())?;
    let port = info.port.or_else(|| Some(address?.port))?;
    Some(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_start_without_a_leader() {
        assert_eq!(Election::Alone.begin(), Leadership::Leading);
        let url = "zk://a/mesos".parse().unwrap();
        let election = Election::ZooKeeper {
            url,
            session_timeout: Duration::from_secs(10),
        };
        assert_eq!(election.begin(), Leadership::Following(None));
    }
}
