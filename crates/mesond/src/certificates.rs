//! Loads, renews and monitors the certificates of this node.
//!
//! If the certificate folder contains an intermediate authority, the node issues its own certificates. They
//! exist only in memory. Otherwise an operator renews the files, and the node loads them again when they
//! change. In both cases, new connections use the new certificate, and open connections continue.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context;
use meson_certs::{
    AUTHORITY_CERTIFICATE, Authority, CertError, INTERMEDIATE_CERTIFICATE, INTERMEDIATE_KEY,
    Identity, Intermediate, NODE_CERTIFICATE, NODE_KEY, PeerId, RENEW_BEFORE, SealingKey,
    ServerCertificate, ServerKeys, expiry_times,
};
use meson_engine::metrics::{CertificateLabel, Metrics};
use meson_protocol::token::ClusterSecret;
use meson_transport::Mesh;
use tokio::sync::watch;

use crate::config::{AnyPool, Config, ConfigError, Tls};
use crate::system;

/// Interval for checking files and expiry dates.
const CHECK_EVERY: Duration = Duration::from_secs(30);
/// The node reports a problem in `/health` if a certificate expires within this time.
const WARN_BEFORE: Duration = Duration::from_secs(30 * 86_400);

pub(crate) struct Certificates {
    sources: Sources,
    loaded: Loaded,
    /// The certificate of the HTTPS server. `None`: the API uses plain HTTP.
    server: Option<ServerCertificate>,
    authority: watch::Sender<Option<String>>,
    warnings: watch::Sender<Vec<String>>,
}

impl Certificates {
    /// Loads or issues the certificates.
    pub(crate) fn load(config: &Config, secret: &ClusterSecret) -> anyhow::Result<Self> {
        let now = system::system_time();
        let sources = Sources::new(config, secret);
        sources.create_authority(now)?;
        let loaded = sources.load(now)?;
        let server = loaded.https.as_ref().map(ServerCertificate::new);
        let certificates = Self {
            server: server.transpose()?,
            authority: watch::Sender::new(loaded.authority.clone()),
            warnings: watch::Sender::new(Vec::new()),
            sources,
            loaded,
        };
        certificates.warn(now);
        Ok(certificates)
    }

    /// Loads the certificates without creating any. Returns warnings about those that expire soon.
    pub(crate) fn check(config: &Config, secret: &ClusterSecret) -> anyhow::Result<Vec<String>> {
        let now = system::system_time();
        let mut sources = Sources::new(config, secret);
        if sources.lacks_authority() {
            sources.tls = Tls::Off;
        }
        let expiries = sources.load(now)?.expiries;
        Ok(expiries.iter().filter_map(|it| it.warning(now)).collect())
    }

    /// Returns the CA certificates that clients of this node must trust, without creating any.
    pub(crate) fn authority_of(
        config: &Config,
        secret: &ClusterSecret,
    ) -> anyhow::Result<Option<String>> {
        Ok(Sources::new(config, secret)
            .load(system::system_time())?
            .authority)
    }

    /// The certificate for other coordinators. `None` without a `[cluster]` section.
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.loaded.identity.clone()
    }

    /// The settings of the HTTPS server. `None`: the API uses plain HTTP.
    pub(crate) fn https(&self) -> Result<Option<rustls::ServerConfig>, CertError> {
        let server = self.server.as_ref();
        server.map(ServerCertificate::config).transpose()
    }

    /// The CA certificates that executors must trust, in PEM.
    pub(crate) fn authority(&self) -> watch::Receiver<Option<String>> {
        self.authority.subscribe()
    }

    /// Warnings about certificates that expire soon.
    pub(crate) fn warnings(&self) -> watch::Receiver<Vec<String>> {
        self.warnings.subscribe()
    }

    /// Renews and monitors the certificates while the node runs.
    pub(crate) async fn maintain(&mut self, mesh: Option<Mesh>, metrics: Metrics) {
        loop {
            let now = system::system_time();
            for expiry in &self.loaded.expiries {
                let label = CertificateLabel {
                    certificate: expiry.certificate.clone(),
                };
                let left = expiry.left(now).as_secs();
                let gauge = metrics.certificates.get_or_create(&label);
                gauge.set(left.try_into().unwrap_or(i64::MAX));
            }
            self.warn(now);
            tokio::time::sleep(CHECK_EVERY).await;
            match self
                .sources
                .load_if_changed(&self.loaded, system::system_time())
            {
                None => {}
                Some(Ok(renewed)) => self.replace(renewed, mesh.as_ref()),
                Some(Err((stamps, error))) => {
                    tracing::error!(%error, "cannot load the new certificates; still using the old ones");
                    self.loaded.stamps = stamps;
                }
            }
        }
    }

    fn replace(&mut self, renewed: Loaded, mesh: Option<&Mesh>) {
        if let (Some(mesh), Some(identity)) = (mesh, &renewed.identity)
            && let Err(error) = mesh.replace_identity(identity.clone())
        {
            tracing::error!(%error, "cannot replace the certificate for other coordinators");
        }
        if let (Some(server), Some(keys)) = (&self.server, &renewed.https)
            && let Err(error) = server.replace(keys)
        {
            tracing::error!(%error, "cannot replace the certificate of the HTTP API");
        }
        self.authority.send_replace(renewed.authority.clone());
        self.loaded = renewed;
        tracing::info!("certificates renewed");
    }

    /// Updates and logs the warnings. Their text changes once a day, so each is logged once a day.
    fn warn(&self, now: SystemTime) {
        let expiries = self.loaded.expiries.iter();
        let warnings: Vec<String> = expiries.filter_map(|expiry| expiry.warning(now)).collect();
        self.warnings.send_if_modified(|known| {
            for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
                tracing::warn!("{warning}");
            }
            let changed = *known != warnings;
            *known = warnings;
            changed
        });
    }
}

/// Where the certificates come from.
struct Sources {
    node: PeerId,
    cluster: String,
    /// Folder with the node's certificate or the intermediate authority.
    folder: PathBuf,
    /// Whether the configuration has a `[cluster]` section.
    is_member: bool,
    tls: Tls,
    /// Names in the HTTPS certificate.
    names: Vec<String>,
    /// Client certificates for Mesos masters: pool name and file.
    clients: Vec<(String, PathBuf)>,
    seal: SealingKey,
}

struct Loaded {
    identity: Option<Identity>,
    https: Option<ServerKeys>,
    authority: Option<String>,
    expiries: Vec<Expiry>,
    /// Time to issue new certificates. `None` if an operator renews them.
    renew_at: Option<SystemTime>,
    /// Modification times of the files.
    stamps: Vec<Option<SystemTime>>,
}

/// Modification times before the files were read, and the error. Files are read again after their next
/// change, because an operator may just be replacing them.
type Failed = (Vec<Option<SystemTime>>, anyhow::Error);

impl Sources {
    fn new(config: &Config, secret: &ClusterSecret) -> Self {
        let folder = match &config.cluster {
            Some(cluster) => cluster.certificates.clone(),
            None => config.node.data.join("certificates"),
        };
        let clients = config.pools.iter().filter_map(|pool| match pool {
            AnyPool::Mesos(pool) => {
                let certificate = pool.tls.as_ref()?.certificate()?;
                Some((pool.name.clone(), certificate.to_owned()))
            }
            AnyPool::Slurm(_) => None,
            #[cfg(feature = "kubernetes")]
            AnyPool::Kubernetes(_) => None,
        });
        Self {
            node: PeerId::new(config.node.id),
            cluster: config.node.cluster.clone(),
            folder,
            is_member: config.cluster.is_some(),
            tls: config.http.tls.clone(),
            names: config.http.names(),
            clients: clients.collect(),
            seal: SealingKey::new(&secret.derive(SealingKey::PURPOSE)),
        }
    }

    fn lacks_authority(&self) -> bool {
        let needed = matches!(self.tls, Tls::Cluster { .. });
        needed && !self.is_member && !Intermediate::exists(&self.folder)
    }

    /// Creates an authority for the HTTPS certificate of a coordinator without a `[cluster]` section. Its key
    /// is not stored; only the intermediate authority is.
    fn create_authority(&self, now: SystemTime) -> Result<(), CertError> {
        if !self.lacks_authority() {
            return Ok(());
        }
        Authority::new(&self.cluster, now)?.write_intermediate(&self.folder, &self.seal, now)
    }

    /// Loads the certificates again if files have changed, or if it is time to issue new ones. Otherwise
    /// returns `None`.
    fn load_if_changed(&self, loaded: &Loaded, now: SystemTime) -> Option<Result<Loaded, Failed>> {
        let stamps = self.stamps();
        let is_due = loaded.renew_at.is_some_and(|at| now >= at);
        if stamps == loaded.stamps && !is_due {
            return None;
        }
        Some(self.load(now).map_err(|error| (stamps, error)))
    }

    fn load(&self, now: SystemTime) -> anyhow::Result<Loaded> {
        let mut loaded = Loaded {
            identity: None,
            https: None,
            authority: None,
            expiries: Vec::new(),
            renew_at: None,
            stamps: self.stamps(),
        };
        let intermediate = match Intermediate::exists(&self.folder) {
            true => Some(Intermediate::load(&self.folder, &self.seal, now)?),
            false => None,
        };
        if let Some(intermediate) = &intermediate {
            self.check(self.node, intermediate.cluster())?;
        }
        if self.is_member {
            let identity = match &intermediate {
                Some(intermediate) => intermediate.identity(self.node, now)?,
                None => Identity::load(&self.folder, now)?,
            };
            self.check(identity.id(), identity.cluster())?;
            let remedy = match &intermediate {
                Some(_) => "the node could not renew it; the reason is in its log".to_owned(),
                None => format!(
                    "issue a new one with `mesonctl certs issue DIR --node {}` and copy its folder to {}",
                    self.node,
                    self.folder.display()
                ),
            };
            loaded.expires("node", identity.not_after(), remedy);
            loaded.identity = Some(identity);
        }
        match &self.tls {
            Tls::Off => {}
            Tls::Cluster { .. } => {
                let intermediate = intermediate
                    .as_ref()
                    .ok_or_else(|| self.no_intermediate())?;
                let keys = intermediate.server(&self.names, now)?;
                let remedy = "the node could not renew it; the reason is in its log";
                loaded.expires("http", keys.not_after(), remedy.to_owned());
                loaded.https = Some(keys);
                loaded.authority = Some(text(&self.folder.join(AUTHORITY_CERTIFICATE))?);
            }
            Tls::Files(files) => {
                let keys = ServerKeys::load(&files.certificate, &files.key, now)?;
                let remedy = format!("write a new one to {}", files.certificate.display());
                loaded.expires("http", keys.not_after(), remedy);
                loaded.https = Some(keys);
                loaded.authority = files.ca.as_deref().map(text).transpose()?;
            }
        }
        if self.is_member || intermediate.is_some() {
            // The file contains two authorities while the cluster moves to a new one.
            let ends = expiry_times(&self.folder.join(AUTHORITY_CERTIFICATE))?;
            let last = ends.into_iter().max().unwrap_or(now);
            let remedy = "move the cluster to a new authority: docs/operations/certificates.md";
            loaded.expires("authority", last, remedy.to_owned());
        }
        for (pool, path) in &self.clients {
            // Ignores errors here: the broker reports them when it reads the certificate.
            if let Some(end) = expiry_times(path)
                .ok()
                .and_then(|ends| ends.first().copied())
            {
                let remedy = format!(
                    "write a new one to {} and restart this node",
                    path.display()
                );
                loaded.expires(&format!("pool {pool}"), end, remedy);
            }
        }
        loaded.renew_at = intermediate.and_then(|intermediate| {
            let own = [
                loaded.identity.as_ref().map(Identity::not_after),
                loaded.https.as_ref().map(ServerKeys::not_after),
            ];
            // A certificate that expires together with its authority cannot be renewed.
            let ends = own.into_iter().flatten();
            let first = ends.filter(|end| *end < intermediate.not_after()).min()?;
            first.checked_sub(RENEW_BEFORE)
        });
        Ok(loaded)
    }

    /// Checks that node number and cluster name in a certificate match the configuration.
    fn check(&self, node: PeerId, cluster: &str) -> Result<(), ConfigError> {
        let problem = if node != self.node {
            format!(
                "that of node {node}, not of node {}; use the certificate of this node",
                self.node
            )
        } else if cluster != self.cluster {
            format!("one of cluster {cluster:?}, not of {:?}", self.cluster)
        } else {
            return Ok(());
        };
        Err(ConfigError::Certificate {
            folder: self.folder.clone(),
            problem,
        })
    }

    fn no_intermediate(&self) -> ConfigError {
        ConfigError::Certificate {
            folder: self.folder.clone(),
            problem:
                "only valid between coordinators, and the HTTP API needs one too; use the folder \
                      `coordinators` from `mesonctl certs init`, or set a certificate in [http] tls"
                    .to_owned(),
        }
    }

    /// Returns the modification time of each file, or `None` if it does not exist.
    fn stamps(&self) -> Vec<Option<SystemTime>> {
        let modified = |path: &Path| {
            std::fs::metadata(path)
                .and_then(|meta| meta.modified())
                .ok()
        };
        let names = [
            AUTHORITY_CERTIFICATE,
            INTERMEDIATE_CERTIFICATE,
            INTERMEDIATE_KEY,
            NODE_CERTIFICATE,
            NODE_KEY,
        ];
        let mut paths: Vec<PathBuf> = names.map(|name| self.folder.join(name)).into();
        if let Tls::Files(files) = &self.tls {
            paths.extend([files.certificate.clone(), files.key.clone()]);
            paths.extend(files.ca.clone());
        }
        paths.extend(self.clients.iter().map(|(_, path)| path.clone()));
        paths.iter().map(|path| modified(path)).collect()
    }
}

impl Loaded {
    fn expires(&mut self, certificate: &str, not_after: SystemTime, remedy: String) {
        self.expiries.push(Expiry {
            certificate: certificate.to_owned(),
            not_after,
            remedy,
        });
    }
}

/// When a certificate expires, and what the operator must do before.
struct Expiry {
    certificate: String,
    not_after: SystemTime,
    remedy: String,
}

impl Expiry {
    fn left(&self, now: SystemTime) -> Duration {
        self.not_after.duration_since(now).unwrap_or_default()
    }

    fn warning(&self, now: SystemTime) -> Option<String> {
        let left = self.left(now);
        let (name, remedy) = (&self.certificate, &self.remedy);
        if left.is_zero() {
            return Some(format!("the certificate of {name:?} has expired; {remedy}"));
        }
        let days = left.as_secs() / 86_400;
        (left < WARN_BEFORE)
            .then(|| format!("the certificate of {name:?} expires in {days} days; {remedy}"))
    }
}

fn text(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn now() -> SystemTime {
        UNIX_EPOCH + 20_000 * DAY
    }

    fn sources(folder: &Path, is_member: bool) -> Sources {
        Sources {
            node: PeerId::new(1),
            cluster: "prod".to_owned(),
            folder: folder.join("coordinators"),
            is_member,
            tls: Tls::Cluster { names: Vec::new() },
            names: vec!["a.example".to_owned()],
            clients: Vec::new(),
            seal: SealingKey::new(&[1; 32]),
        }
    }

    /// Expiry times of the certificates for other coordinators and for clients.
    fn ends_of(loaded: &Loaded) -> [Option<SystemTime>; 2] {
        [
            loaded.identity.as_ref().map(Identity::not_after),
            loaded.https.as_ref().map(ServerKeys::not_after),
        ]
    }

    #[test]
    fn certificates_are_renewed_monthly_until_the_ca_expires() {
        let dir = tempfile::tempdir().unwrap();
        let sources = sources(dir.path(), true);
        let authority = Authority::create(dir.path(), "prod", now()).unwrap();
        authority
            .write_intermediate(&sources.folder, &sources.seal, now())
            .unwrap();
        let mut loaded = sources.load(now()).unwrap();
        let mut renewals = 0;
        for day in 1..3_650 {
            let today = now() + day * DAY;
            match sources.load_if_changed(&loaded, today) {
                Some(renewed) => loaded = renewed.map_err(|(_, error)| error).unwrap(),
                None => continue,
            }
            renewals += 1;
            let end = (today + 90 * DAY).min(authority.not_after());
            assert_eq!(ends_of(&loaded), [Some(end); 2], "on day {day}");
        }
        // The last certificates expire together with the authority, which causes a warning.
        assert_eq!(renewals, (3_650 - 90) / 30 + 1);
        let warnings = |day| {
            let today = now() + day * DAY;
            let all = loaded
                .expiries
                .iter()
                .filter_map(move |expiry| expiry.warning(today));
            all.collect::<Vec<_>>()
        };
        assert!(warnings(3_619).is_empty());
        let last = warnings(3_640).concat();
        assert!(
            last.contains("\"authority\" expires in 10 days; move the cluster"),
            "{last}"
        );
    }

    #[test]
    fn changed_files_are_loaded_unless_they_are_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let mut sources = sources(dir.path(), false);
        sources.create_authority(now()).unwrap();
        sources.create_authority(now()).unwrap();
        let loaded = sources.load(now()).unwrap();
        assert!(loaded.identity.is_none() && loaded.https.is_some());
        assert!(sources.load_if_changed(&loaded, now()).is_none());

        let ca = sources.folder.join(AUTHORITY_CERTIFICATE);
        let good = std::fs::read_to_string(&ca).unwrap();
        std::fs::write(&ca, "half a file").unwrap();
        let Some(Err((stamps, error))) = sources.load_if_changed(&loaded, now()) else {
            panic!("a bad file was used");
        };
        assert!(error.to_string().contains("ca.pem"), "{error}");
        let mut loaded = Loaded { stamps, ..loaded };
        assert!(
            sources.load_if_changed(&loaded, now()).is_none(),
            "it is reported once"
        );
        std::fs::write(&ca, good.repeat(2)).unwrap();
        loaded = sources
            .load_if_changed(&loaded, now())
            .unwrap()
            .map_err(|(_, error)| error)
            .unwrap();
        assert_eq!(loaded.authority, Some(good.repeat(2)));

        sources.seal = SealingKey::new(&[2; 32]);
        let error = sources.load(now()).err().unwrap().to_string();
        assert!(error.contains("this cluster's secret"), "{error}");
    }

    #[test]
    fn https_needs_an_intermediate_authority() {
        let dir = tempfile::tempdir().unwrap();
        let mut sources = sources(dir.path(), true);
        let authority = Authority::create(dir.path(), "prod", now()).unwrap();
        let files = authority.issue(PeerId::new(1), 100 * DAY, now()).unwrap();
        sources.folder = files.write(dir.path()).unwrap();
        let error = sources.load(now()).err().unwrap().to_string();
        assert!(error.contains("[http] tls"), "{error}");
        sources.tls = Tls::Off;
        let loaded = sources.load(now()).unwrap();
        let warning = loaded.expiries[0].warning(now() + 80 * DAY).unwrap();
        assert!(
            warning.contains("mesonctl certs issue DIR --node 1"),
            "{warning}"
        );
        assert!(loaded.renew_at.is_none());
    }
}
