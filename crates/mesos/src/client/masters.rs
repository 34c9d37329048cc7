//! Finds the leading master, in a list of addresses or with ZooKeeper.

use std::str::FromStr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use reqwest::Url;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::zookeeper::{Detection, Detector, ZkUrl, ZkUrlError};

/// How long to wait for ZooKeeper before an error is reported.
const DETECTION: Duration = Duration::from_secs(5);

/// Where to find masters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Masters {
    /// Each master redirects to the leading one.
    List(Vec<Url>),
    /// ZooKeeper knows the leading master.
    ZooKeeper(ZkUrl),
}

/// Invalid addresses of masters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MastersError {
    #[error("no master is configured; set at least one, such as http://127.0.0.1:5050")]
    None,
    #[error("invalid master address '{master}': {reason}; write http://host:port")]
    Bad { master: String, reason: String },
    #[error(transparent)]
    ZooKeeper(#[from] ZkUrlError),
    #[error(
        "cannot use zk:// together with other master addresses; set either one zk:// address or a list"
    )]
    Mixed,
}

impl Masters {
    /// Parses `http://host:port`, `https://host:port` or `host:port` for each master, or one
    /// `zk://host1:2181,host2:2181/path`.
    pub fn parse<M: AsRef<str>>(
        masters: impl IntoIterator<Item = M>,
    ) -> Result<Self, MastersError> {
        let texts: Vec<M> = masters.into_iter().collect();
        let is_zk = |text: &M| text.as_ref().starts_with("zk://");
        match texts.as_slice() {
            [] => Err(MastersError::None),
            [one] if is_zk(one) => Ok(Self::ZooKeeper(one.as_ref().parse()?)),
            several if several.iter().any(is_zk) => Err(MastersError::Mixed),
            several => {
                let urls = several.iter().map(|master| parse_master(master.as_ref()));
                Ok(Self::List(urls.collect::<Result<_, _>>()?))
            }
        }
    }

    /// Formats the addresses without passwords.
    pub fn describe(&self) -> String {
        match self {
            Self::List(urls) => urls.iter().map(Url::as_str).collect::<Vec<_>>().join(", "),
            Self::ZooKeeper(url) => url.to_string(),
        }
    }
}

/// Parses one `zk://` address, or addresses separated by commas.
impl FromStr for Masters {
    type Err = MastersError;

    fn from_str(text: &str) -> Result<Self, MastersError> {
        if text.starts_with("zk://") {
            return Self::parse([text]);
        }
        Self::parse(text.split(',').map(str::trim))
    }
}

fn parse_master(master: &str) -> Result<Url, MastersError> {
    let error = |reason: String| MastersError::Bad {
        master: master.to_owned(),
        reason,
    };
    let text = if master.contains("://") {
        master.to_owned()
    } else {
        format!("http://{master}")
    };
    let url = Url::parse(&text).map_err(|source| error(source.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(error(format!("the scheme is {}", url.scheme())));
    }
    if url.password().is_some() || !url.username().is_empty() {
        return Err(MastersError::Bad {
            master: url.host_str().unwrap_or_default().to_owned(),
            reason: "it must not contain a user or password".to_owned(),
        });
    }
    Ok(url)
}

/// Finds the leading master, repeatedly.
#[derive(Debug)]
pub struct MasterFinder {
    masters: Masters,
    /// The scheme for masters found with ZooKeeper, which stores none.
    https: bool,
    seed: u64,
    /// Started on first use, because it needs a tokio runtime. Replaced after a panic.
    detector: Mutex<Option<Detector>>,
}

impl MasterFinder {
    /// `seed` selects the ZooKeeper server to ask first.
    pub fn new(masters: Masters, https: bool, seed: u64) -> Self {
        Self {
            masters,
            https,
            seed,
            detector: Mutex::default(),
        }
    }

    pub fn masters(&self) -> &Masters {
        &self.masters
    }

    /// Returns the addresses to try, best first. With ZooKeeper this is the leading master, and the
    /// call waits a few seconds for its election. The error is a description for users.
    pub async fn candidates(&self) -> Result<Vec<Url>, String> {
        let Some(mut detection) = self.detection() else {
            let Masters::List(urls) = &self.masters else {
                return Ok(Vec::new());
            };
            return Ok(urls.clone());
        };
        let found = detection.wait_for(|detection| matches!(detection, Detection::Leader(_)));
        // A timeout is reported below.
        let _ = timeout(DETECTION, found).await;
        let detection = detection.borrow().clone();
        match detection {
            Detection::Pending => Err(format!("{} does not respond", self.masters.describe())),
            Detection::Failed(why) => Err(why),
            Detection::NoLeader => Err(format!("no master leads at {}", self.masters.describe())),
            Detection::Leader(leader) => {
                let info = leader.info;
                let address = info.address.unwrap_or_default();
                let port = if address.port != 0 {
                    address.port
                } else {
                    info.port.unwrap_or(5050)
                };
                // Certificates usually contain the host name. Without TLS, the IP address needs no
                // DNS.
                let host = if self.https {
                    address.hostname.or(info.hostname).or(address.ip)
                } else {
                    address.ip.or(address.hostname).or(info.hostname)
                };
                let host = host.ok_or("the leading master has no address in ZooKeeper")?;
                let host = if host.contains(':') {
                    format!("[{host}]")
                } else {
                    host
                };
                let scheme = if self.https { "https" } else { "http" };
                let url = format!("{scheme}://{host}:{port}");
                let url = Url::parse(&url).map_err(|error| format!("{url}: {error}"))?;
                Ok(vec![url])
            }
        }
    }

    /// Returns the leader as ZooKeeper reports it, with updates. `None` for a list of masters.
    pub fn detection(&self) -> Option<watch::Receiver<Detection>> {
        let Masters::ZooKeeper(url) = &self.masters else {
            return None;
        };
        let start = || Detector::start(url.clone(), self.seed);
        let mut detector = self.detector.lock().unwrap_or_else(PoisonError::into_inner);
        detector.take_if(|it| it.watch().has_changed().is_err());
        Some(detector.get_or_insert_with(start).watch())
    }
}

/// Waits until ZooKeeper reports another leader than the master with this id. Without ZooKeeper it
/// never returns. Cancel safe.
pub async fn leader_changed(detection: Option<&mut watch::Receiver<Detection>>, id: &str) {
    if let Some(detection) = detection {
        let other = |detection: &Detection| matches!(detection, Detection::Leader(leader) if leader.info.id != id);
        // An error means that the detector has crashed. The next session starts a new one.
        let _ = detection.wait_for(other).await;
        return;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_are_a_list_or_a_zookeeper_path() {
        let masters = Masters::parse(["10.0.0.1:5050", "https://m/"]).unwrap();
        assert_eq!(masters.describe(), "http://10.0.0.1:5050/, https://m/");
        let masters = Masters::parse(["zk://a,b:1/mesos"]).unwrap();
        assert_eq!(masters.describe(), "zk://a:2181,b:1/mesos");
        assert_eq!("zk://a,b:1/mesos".parse(), Ok(masters));
        assert_eq!("a:1, b:2".parse(), Masters::parse(["a:1", "b:2"]));
    }

    #[test]
    fn errors_name_the_cause_but_no_password() {
        let none: [&str; 0] = [];
        assert_eq!(Masters::parse(none), Err(MastersError::None));
        assert_eq!(
            Masters::parse(["zk://a/m", "b:5050"]),
            Err(MastersError::Mixed)
        );
        for (text, word) in [
            ("http://", "host"),
            ("ftp://a", "ftp"),
            ("zk://a", "path"),
            ("http://me:hush@a:5050", "password"),
        ] {
            let error = Masters::parse([text]).unwrap_err().to_string();
            assert!(error.contains(word) && !error.contains("hush"), "{error}");
        }
    }
}
