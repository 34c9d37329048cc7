//! `mesonctl certs`: creates and shows certificates of coordinators. Works on files only, without a cluster.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meson_certs::{
    AUTHORITY_CERTIFICATE, AUTHORITY_KEY, Authority, COORDINATORS_FOLDER, CertError,
    CertificateStatus, Intermediate, NODE_CERTIFICATE, PeerId, SealingKey, inspect, node_folder,
};
use serde::Serialize;

use crate::clock;
use crate::failure::Failure;
use crate::output::show;

const DAY: Duration = Duration::from_secs(86_400);

#[derive(clap::Subcommand)]
pub(crate) enum CertsCommand {
    /// Create the certificate authority and the secret of a new cluster. Existing files are kept.
    ///
    /// Coordinators issue and renew their own certificates from the folder `coordinators`.
    Init {
        /// Folder for the certificate authority.
        #[arg(value_hint = clap::ValueHint::DirPath)]
        dir: PathBuf,
        /// Cluster name: a-z, 0-9 and `-`.
        #[arg(long, value_name = "NAME")]
        cluster: String,
        /// File with the cluster's secret; created if it does not exist. Default: `secret` in DIR.
        #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath, conflicts_with = "nodes")]
        secret: Option<PathBuf>,
        /// Issue a certificate for each of these nodes instead, like `1,2,3` or `1-3`. You renew them yourself,
        /// and the HTTP API cannot use them.
        #[arg(long, value_name = "NUMBERS", value_parser = Nodes::from_str)]
        nodes: Option<Nodes>,
        /// Lifetime of the certificates of --nodes, in days.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
    },
    /// Issue a new certificate for one node. Replaces the old one in DIR.
    Issue {
        /// Folder of the certificate authority.
        #[arg(value_hint = clap::ValueHint::DirPath)]
        dir: PathBuf,
        /// Node number.
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// Lifetime of the certificate, in days.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
        days: u32,
    },
    /// Show the certificates in a folder, and when they expire.
    Show {
        /// Folder of the certificate authority or of a node.
        #[arg(value_hint = clap::ValueHint::DirPath)]
        dir: PathBuf,
    },
}

/// Node numbers in ascending order, without duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nodes(pub(crate) Vec<u64>);

/// Rejects ranges that are probably a typing mistake.
const MAX_NODES: u64 = 1000;

impl FromStr for Nodes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let number = |part: &str| {
            part.trim().parse::<u64>().map_err(|_| {
                format!("invalid node number {part:?}: write numbers like 1,2,3 or 1-3")
            })
        };
        let mut numbers = BTreeSet::new();
        for part in text.split(',') {
            let (first, last) = match part.split_once('-') {
                Some((first, last)) => (number(first)?, number(last)?),
                None => (number(part)?, number(part)?),
            };
            if first > last {
                return Err(format!(
                    "invalid range {part:?}: write the smaller number first"
                ));
            }
            if first == 0 {
                return Err("invalid node number 0: node numbers start at 1".to_owned());
            }
            if last - first >= MAX_NODES {
                return Err(format!("{part:?} is more than {MAX_NODES} nodes"));
            }
            numbers.extend(first..=last);
        }
        Ok(Self(numbers.into_iter().collect()))
    }
}

pub(crate) fn run(command: CertsCommand, json: bool) -> Result<(), Failure> {
    let now = clock::now();
    match command {
        CertsCommand::Init {
            dir,
            cluster,
            secret,
            nodes: None,
            ..
        } => {
            let secret = secret.unwrap_or_else(|| dir.join("secret"));
            let files = create_cluster_files(&dir, &cluster, secret, rand::random(), now)?;
            show::print(json, &files, ClusterFiles::text)
        }
        CertsCommand::Init {
            dir,
            cluster,
            nodes: Some(nodes),
            days,
            ..
        } => {
            let issued = issue_missing(&dir, &cluster, &nodes, days, now)?;
            show::print(json, &issued, Issued::text)
        }
        CertsCommand::Issue { dir, node, days } => {
            show::print(json, &reissue(&dir, node, days, now)?, Issued::text)
        }
        CertsCommand::Show { dir } => {
            let certificates = inspect(&dir, now)?;
            let rows: Vec<_> = certificates.iter().map(|it| Row::new(it, now)).collect();
            show::print(json, &rows, |rows| table(rows))
        }
    }
}

/// Files that an operator copies to all coordinators of a cluster.
#[derive(Debug, Serialize)]
struct ClusterFiles {
    cluster: String,
    /// Folder of the certificate authority.
    dir: PathBuf,
    /// Folder with the intermediate authority, for all coordinators.
    coordinators: PathBuf,
    /// File with the cluster's secret.
    secret: PathBuf,
    authority_created: bool,
}

/// Creates the authority, the secret and the intermediate authority, unless they exist.
fn create_cluster_files(
    dir: &Path,
    cluster: &str,
    secret: PathBuf,
    random: [u8; 32],
    now: SystemTime,
) -> Result<ClusterFiles, Failure> {
    let (authority, authority_created) = load_or_create_authority(dir, cluster, now)?;
    let key = meson_protocol::secret::read_or_create(&secret, random)
        .map_err(|error| Failure::input(error.to_string()))?;
    let seal = SealingKey::new(&key.derive(SealingKey::PURPOSE));
    let coordinators = dir.join(COORDINATORS_FOLDER);
    // An existing one cannot be loaded if it was encrypted with another secret. Then it is replaced.
    if Intermediate::load(&coordinators, &seal, now).is_err() {
        authority.write_intermediate(&coordinators, &seal, now)?;
    }
    Ok(ClusterFiles {
        cluster: cluster.to_owned(),
        dir: dir.to_owned(),
        coordinators,
        secret,
        authority_created,
    })
}

/// Does what `certs init` does without options, and prints nothing.
pub(super) fn init(dir: &Path, cluster: &str) -> Result<(), Failure> {
    create_cluster_files(
        dir,
        cluster,
        dir.join("secret"),
        rand::random(),
        clock::now(),
    )
    .map(drop)
}

/// The first line of the output of `certs init` and `certs issue`.
fn authority_line(created: bool, cluster: &str, dir: &Path) -> String {
    let verb = if created { "created" } else { "used" };
    format!(
        "{verb} the certificate authority of cluster {cluster} in {}\n",
        dir.display()
    )
}

/// Warns about the authority's key, which must not be on a server.
fn key_line(dir: &Path) -> String {
    format!(
        "  keep {} offline: anyone who has it can add a coordinator to the cluster\n",
        dir.join(AUTHORITY_KEY).display()
    )
}

impl ClusterFiles {
    fn text(&self) -> String {
        format!(
            "{}\nnext:\n  \
             copy the folder {} and the file {} to every coordinator\n  \
             give {} to the users of the cluster, for `mesonctl --ca` and `curl --cacert`\n{}",
            authority_line(self.authority_created, &self.cluster, &self.dir),
            self.coordinators.display(),
            self.secret.display(),
            self.dir.join(AUTHORITY_CERTIFICATE).display(),
            key_line(&self.dir),
        )
    }
}

/// Returns the certificate authority in `dir`, and whether it was created.
fn load_or_create_authority(
    dir: &Path,
    cluster: &str,
    now: SystemTime,
) -> Result<(Authority, bool), Failure> {
    if !Authority::exists(dir) {
        return Ok((Authority::create(dir, cluster, now)?, true));
    }
    let authority = Authority::load(dir)?;
    if authority.cluster() != cluster {
        return Err(Failure::input(format!(
            "{} contains the authority of cluster {:?}, not of {cluster:?}; use another folder, or \
             --cluster {}",
            dir.display(),
            authority.cluster(),
            authority.cluster()
        )));
    }
    Ok((authority, false))
}

/// Certificates for single nodes.
#[derive(Debug, Serialize)]
struct Issued {
    cluster: String,
    dir: PathBuf,
    authority_created: bool,
    made: Vec<IssuedNode>,
    /// Nodes that had a certificate already.
    kept: Vec<u64>,
}

#[derive(Debug, Serialize)]
struct IssuedNode {
    id: u64,
    folder: PathBuf,
    expires_in_days: u64,
}

/// Issues a certificate for each of the nodes that has none.
fn issue_missing(
    dir: &Path,
    cluster: &str,
    nodes: &Nodes,
    days: u32,
    now: SystemTime,
) -> Result<Issued, Failure> {
    let (authority, authority_created) = load_or_create_authority(dir, cluster, now)?;
    let mut done = Issued {
        cluster: cluster.to_owned(),
        dir: dir.to_owned(),
        authority_created,
        made: Vec::new(),
        kept: Vec::new(),
    };
    for &id in &nodes.0 {
        let folder = node_folder(dir, PeerId::new(id));
        if folder.join(NODE_CERTIFICATE).exists() {
            done.kept.push(id);
        } else {
            done.made.push(issue(&authority, dir, id, days, now)?);
        }
    }
    Ok(done)
}

/// Issues a certificate for one node, and replaces an existing one.
fn reissue(dir: &Path, id: u64, days: u32, now: SystemTime) -> Result<Issued, Failure> {
    let authority = Authority::load(dir)?;
    Ok(Issued {
        cluster: authority.cluster().to_owned(),
        dir: dir.to_owned(),
        authority_created: false,
        made: vec![issue(&authority, dir, id, days, now)?],
        kept: Vec::new(),
    })
}

fn issue(
    authority: &Authority,
    dir: &Path,
    id: u64,
    days: u32,
    now: SystemTime,
) -> Result<IssuedNode, CertError> {
    let files = authority.issue(PeerId::new(id), DAY * days, now)?;
    Ok(IssuedNode {
        id,
        folder: files.write(dir)?,
        expires_in_days: whole_days(files.not_after, now),
    })
}

impl Issued {
    fn text(&self) -> String {
        let dir = self.dir.display();
        let mut text = authority_line(self.authority_created, &self.cluster, &self.dir);
        // Writing to a string cannot fail.
        for id in &self.kept {
            let _ = writeln!(
                text,
                "kept the existing certificate of node {id}; replace it with `mesonctl certs issue {dir} \
                 --node {id}`"
            );
        }
        for node in &self.made {
            let _ = writeln!(
                text,
                "issued a certificate for node {}, valid for {} days",
                node.id, node.expires_in_days
            );
        }
        if self.made.is_empty() {
            return text;
        }
        text.push_str("\nnext:\n");
        for node in &self.made {
            let _ = writeln!(
                text,
                "  copy the folder {} to node {}",
                node.folder.display(),
                node.id
            );
        }
        text.push_str(&key_line(&self.dir));
        text
    }
}

#[derive(Debug, Serialize)]
struct Row {
    /// Node number. `None`: the certificate authority.
    id: Option<u64>,
    cluster: String,
    path: PathBuf,
    /// Seconds since 1970.
    not_after: u64,
    /// 0 if the certificate expires today or has expired.
    expires_in_days: u64,
    problem: Option<String>,
}

impl Row {
    fn new(paper: &CertificateStatus, now: SystemTime) -> Self {
        Self {
            id: paper.id.map(PeerId::get),
            cluster: paper.cluster.clone(),
            path: paper.path.clone(),
            not_after: paper
                .not_after
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs(),
            expires_in_days: whole_days(paper.not_after, now),
            problem: paper.problem.clone(),
        }
    }
}

fn table(rows: &[Row]) -> String {
    let mut text = String::new();
    for row in rows {
        let subject = match row.id {
            Some(id) => format!("node {id}"),
            None => "authority".to_owned(),
        };
        let _ = write!(text, "{subject} of cluster {}: ", row.cluster);
        let _ = match &row.problem {
            Some(problem) => writeln!(text, "{problem}"),
            None => writeln!(text, "expires in {} days", row.expires_in_days),
        };
    }
    text
}

fn whole_days(end: SystemTime, now: SystemTime) -> u64 {
    end.duration_since(now).unwrap_or_default().as_secs() / DAY.as_secs()
}

impl From<CertError> for Failure {
    fn from(error: CertError) -> Self {
        Self::input(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn today() -> SystemTime {
        UNIX_EPOCH + DAY * 20_000
    }

    fn message(result: Result<Issued, Failure>) -> String {
        match result {
            Err(Failure::Input(text)) => text,
            other => panic!("expected Input, got {other:?}"),
        }
    }

    #[test]
    fn output_of_init_lists_the_next_steps() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = Nodes(vec![1, 2]);
        let text = issue_missing(dir.path(), "prod", &nodes, 365, today())
            .unwrap()
            .text();
        let folder = dir.path().join("node-2");
        let key = dir.path().join("ca.key");
        for expected in [
            "created the certificate authority of cluster prod".to_owned(),
            "issued a certificate for node 1, valid for 365 days".to_owned(),
            format!("copy the folder {} to node 2", folder.display()),
            format!("keep {} offline", key.display()),
        ] {
            assert!(text.contains(&expected), "{expected:?} is not in:\n{text}");
        }
    }

    #[test]
    fn init_creates_one_folder_for_all_coordinators() {
        let dir = tempfile::tempdir().unwrap();
        let secret = dir.path().join("secret");
        let create = |random| {
            create_cluster_files(dir.path(), "prod", secret.clone(), random, today()).unwrap()
        };
        let text = create([1; 32]).text();
        assert!(
            text.contains("created the certificate authority of cluster prod"),
            "{text}"
        );
        let certificate = dir.path().join("coordinators/intermediate.pem");
        let first = std::fs::read(&certificate).unwrap();
        assert!(!create([2; 32]).authority_created);
        assert_eq!(
            std::fs::read(&certificate).unwrap(),
            first,
            "an existing file is kept"
        );
        std::fs::write(&secret, "another secret of this cluster").unwrap();
        create([3; 32]);
        assert_ne!(std::fs::read(&certificate).unwrap(), first);
    }

    #[test]
    fn second_init_issues_only_missing_certificates() {
        let dir = tempfile::tempdir().unwrap();
        issue_missing(dir.path(), "prod", &Nodes(vec![1]), 365, today()).unwrap();
        let again = issue_missing(dir.path(), "prod", &Nodes(vec![1, 2]), 365, today()).unwrap();
        assert!(!again.authority_created);
        assert_eq!(again.kept, [1]);
        assert_eq!(again.made[0].id, 2);
        let text = again.text();
        assert!(text.contains("used the certificate authority"), "{text}");
        assert!(
            text.contains("kept the existing certificate of node 1"),
            "{text}"
        );
    }

    #[test]
    fn issue_replaces_a_certificate() {
        let dir = tempfile::tempdir().unwrap();
        issue_missing(dir.path(), "prod", &Nodes(vec![1]), 10, today()).unwrap();
        reissue(dir.path(), 1, 100, today()).unwrap();
        let rows: Vec<_> = inspect(dir.path(), today())
            .unwrap()
            .iter()
            .map(|paper| Row::new(paper, today()))
            .collect();
        let text = table(&rows);
        assert!(
            text.contains("node 1 of cluster prod: expires in 100 days"),
            "{text}"
        );
        assert!(
            text.contains("authority of cluster prod: expires in 3650 days"),
            "{text}"
        );
    }

    #[test]
    fn errors_name_the_wrong_argument() {
        let dir = tempfile::tempdir().unwrap();
        let nodes = Nodes(vec![1]);
        let name = message(issue_missing(dir.path(), "Prod!", &nodes, 365, today()));
        assert!(name.contains("a-z, 0-9"), "{name}");
        let missing = message(reissue(dir.path(), 1, 365, today()));
        assert!(missing.contains("mesonctl certs init"), "{missing}");
        issue_missing(dir.path(), "prod", &nodes, 365, today()).unwrap();
        let other = message(issue_missing(dir.path(), "test", &nodes, 365, today()));
        assert!(
            other.contains("of cluster \"prod\", not of \"test\""),
            "{other}"
        );
    }

    #[test]
    fn node_numbers_accept_lists_and_ranges() {
        let nodes = |text: &str| text.parse::<Nodes>();
        assert_eq!(nodes("1,2,3"), Ok(Nodes(vec![1, 2, 3])));
        assert_eq!(nodes("1-3,2, 7"), Ok(Nodes(vec![1, 2, 3, 7])));
        for wrong in [
            "",
            "one",
            "1,",
            "3-1",
            "1-",
            "-1",
            "1-99999999999",
            "0",
            "0-2",
        ] {
            assert!(nodes(wrong).is_err(), "{wrong}");
        }
    }
}
