//! Tests of the public interface, with a test authority.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tempfile::TempDir;

use crate::*;

const DAY: Duration = Duration::from_secs(86_400);

fn now() -> SystemTime {
    UNIX_EPOCH + 20_000 * DAY
}

fn seal() -> SealingKey {
    SealingKey::new(&[7; 32])
}

/// An authority of cluster `prod` in a temporary folder.
struct TestCa {
    dir: TempDir,
    authority: Authority,
}

impl TestCa {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::create(dir.path(), "prod", now()).unwrap();
        Self { dir, authority }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the folder of a node with a certificate for this many days.
    fn node(&self, id: u64, days: u32) -> PathBuf {
        let files = self.authority.issue(PeerId::new(id), days * DAY, now());
        files.unwrap().write(self.dir.path()).unwrap()
    }

    /// Writes the folder with the intermediate authority.
    fn coordinators(&self) -> PathBuf {
        let folder = self.path(COORDINATORS_FOLDER);
        self.authority
            .write_intermediate(&folder, &seal(), now())
            .unwrap();
        folder
    }
}

/// Returns the error of loading a node's folder.
fn load_error(folder: &Path, now: SystemTime) -> String {
    Identity::load(folder, now).unwrap_err().to_string()
}

/// Returns whether a client that trusts `roots` accepts a certificate for a server name.
fn accepts(roots: &Arc<RootCertStore>, chain: &[CertificateDer<'static>], name: &str) -> bool {
    let provider = crate::crypto::crypto();
    let verifier = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider)
        .build()
        .unwrap();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let at = UnixTime::since_unix_epoch(now().duration_since(UNIX_EPOCH).unwrap());
    verifier
        .verify_server_cert(&chain[0], &chain[1..], &name, &[], at)
        .is_ok()
}

#[test]
fn a_loaded_authority_issues_valid_certificates() {
    let ca = TestCa::new();
    let loaded = Authority::load(ca.dir.path()).unwrap();
    assert_eq!(loaded.cluster(), "prod");
    assert_eq!(loaded.not_after(), now() + AUTHORITY_VALIDITY);
    let files = loaded.issue(PeerId::new(3), 30 * DAY, now()).unwrap();
    let identity = Identity::load(&files.write(ca.dir.path()).unwrap(), now()).unwrap();
    assert_eq!(
        (identity.id(), identity.cluster()),
        (PeerId::new(3), "prod")
    );
    assert_eq!(identity.not_after(), now() + 30 * DAY);
}

#[test]
fn an_authority_is_never_overwritten() {
    let ca = TestCa::new();
    let before = fs::read(ca.path(AUTHORITY_KEY)).unwrap();
    let error = Authority::create(ca.dir.path(), "prod", now()).unwrap_err();
    assert!(matches!(error, CertError::Exists { .. }), "{error}");
    assert_eq!(fs::read(ca.path(AUTHORITY_KEY)).unwrap(), before);
}

#[test]
fn key_files_are_private_and_no_temporary_files_remain() {
    let ca = TestCa::new();
    for _ in 0..2 {
        ca.node(1, 1);
    }
    for key in [AUTHORITY_KEY, "node-1/node.key"] {
        let mode = fs::metadata(ca.path(key)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{key}");
    }
    let mut names: Vec<_> = fs::read_dir(ca.dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    assert_eq!(names, ["ca.key", "ca.pem", "node-1"]);
}

#[test]
fn a_certificate_expires_no_later_than_its_authority() {
    let authority = TestCa::new().authority;
    let long = authority.issue(PeerId::new(1), 10_000 * DAY, now());
    assert_eq!(long.unwrap().not_after, authority.not_after());
    let late = authority.issue(PeerId::new(1), DAY, authority.not_after());
    assert!(late.is_err());
}

#[test]
fn an_authority_with_the_key_of_another_is_refused() {
    let (one, two) = (TestCa::new(), TestCa::new());
    fs::copy(two.path(AUTHORITY_KEY), one.path(AUTHORITY_KEY)).unwrap();
    let error = Authority::load(one.dir.path()).unwrap_err().to_string();
    assert!(error.contains("ca.key is not the key of"), "{error}");
}

#[test]
fn the_error_for_a_missing_folder_names_the_command() {
    let error = load_error(Path::new("/nowhere/node-1"), now());
    assert!(error.contains("/nowhere/node-1/ca.pem"), "{error}");
    assert!(error.contains("mesonctl certs init"), "{error}");
}

#[test]
fn a_certificate_is_loaded_only_while_it_is_valid() {
    let ca = TestCa::new();
    let folder = ca.node(1, 10);
    assert!(Identity::load(&folder, now() + 9 * DAY).is_ok());
    let late = load_error(&folder, now() + 11 * DAY);
    assert!(
        late.contains("node.pem has expired; make a new certificate"),
        "{late}"
    );
    assert!(Identity::load(&folder, now() - 29 * DAY).is_ok());
    let early = load_error(&folder, now() - 31 * DAY);
    assert!(early.contains("not valid yet; set the clocks"), "{early}");
}

#[test]
fn files_of_two_nodes_or_two_authorities_are_refused() {
    let (ca, other_ca) = (TestCa::new(), TestCa::new());
    let (folder, other) = (ca.node(1, 10), other_ca.node(1, 10));
    let correct = fs::read(folder.join(NODE_KEY)).unwrap();
    fs::copy(other.join(NODE_KEY), folder.join(NODE_KEY)).unwrap();
    let error = load_error(&folder, now());
    assert!(
        error.contains("node.key is not the key of node.pem"),
        "{error}"
    );
    fs::write(folder.join(NODE_KEY), correct).unwrap();
    fs::copy(
        other.join(AUTHORITY_CERTIFICATE),
        folder.join(AUTHORITY_CERTIFICATE),
    )
    .unwrap();
    let error = load_error(&folder, now());
    assert!(error.contains("not signed by ca.pem"), "{error}");
}

#[test]
fn errors_name_the_file_with_the_wrong_content() {
    let ca = TestCa::new();
    let folder = ca.node(1, 10);
    for name in [NODE_KEY, NODE_CERTIFICATE, AUTHORITY_CERTIFICATE] {
        fs::write(folder.join(name), "no pem").unwrap();
        let error = load_error(&folder, now());
        assert!(error.contains(name), "{error}");
    }
}

#[test]
fn debug_output_does_not_contain_the_key() {
    let ca = TestCa::new();
    let identity = Identity::load(&ca.node(1, 10), now()).unwrap();
    let printed = format!("{identity:?}");
    assert!(
        printed.contains("prod") && !printed.contains("key"),
        "{printed}"
    );
}

#[test]
fn inspect_lists_an_authority_and_its_nodes() {
    let ca = TestCa::new();
    ca.node(10, 5);
    ca.node(2, 50);
    let found = inspect(ca.dir.path(), now() + 20 * DAY).unwrap();
    let ids: Vec<_> = found
        .iter()
        .map(|certificate| certificate.id.map(PeerId::get))
        .collect();
    assert_eq!(ids, [None, Some(2), Some(10)]);
    assert!(found[1].problem.is_none());
    let problem = found[2].problem.as_deref().unwrap();
    assert!(problem.contains("expired"), "{problem}");
    assert_eq!(inspect(&ca.path("node-2"), now()).unwrap().len(), 1);
}

#[test]
fn a_coordinator_issues_its_own_certificates_years_later() {
    let ca = TestCa::new();
    let later = now() + 3_000 * DAY;
    let intermediate = Intermediate::load(&ca.coordinators(), &seal(), later).unwrap();
    let identity = intermediate.identity(PeerId::new(3), later).unwrap();
    assert_eq!(
        (identity.id(), identity.cluster(), identity.not_after()),
        (PeerId::new(3), "prod", later + OWN_VALIDITY)
    );
}

#[test]
fn a_server_certificate_is_valid_only_for_its_names() {
    let ca = TestCa::new();
    let intermediate = Intermediate::load(&ca.coordinators(), &seal(), now()).unwrap();
    let roots = pem::authorities(&fs::read_to_string(ca.path(AUTHORITY_CERTIFICATE)).unwrap());
    let roots = roots.unwrap();
    let names = ["host.example".to_owned(), "10.0.0.1".to_owned()];
    let keys = intermediate.server(&names, now()).unwrap();
    for (name, accepted) in [
        ("host.example", true),
        ("10.0.0.1", true),
        ("other.example", false),
        ("10.0.0.2", false),
    ] {
        assert_eq!(accepts(&roots, &keys.chain, name), accepted, "{name}");
    }
}

#[test]
fn the_error_for_an_expired_authority_names_the_command() {
    let ca = TestCa::new();
    let folder = ca.coordinators();
    let end = now() + AUTHORITY_VALIDITY;
    let last = Intermediate::load(&folder, &seal(), end - DAY).unwrap();
    let identity = last.identity(PeerId::new(1), end - DAY).unwrap();
    assert_eq!(identity.not_after(), end);
    let error = Intermediate::load(&folder, &seal(), end)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("has expired") && error.contains("mesonctl certs init"),
        "{error}"
    );
}

#[test]
fn another_secret_or_authority_is_refused() {
    let (one, two) = (TestCa::new(), TestCa::new());
    let folder = one.coordinators();
    let other = SealingKey::new(&[8; 32]);
    let error = Intermediate::load(&folder, &other, now())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("cannot be decrypted with this cluster's secret"),
        "{error}"
    );
    fs::copy(two.path("ca.pem"), folder.join("ca.pem")).unwrap();
    let mixed = Intermediate::load(&folder, &seal(), now()).unwrap();
    let error = mixed
        .identity(PeerId::new(1), now())
        .unwrap_err()
        .to_string();
    assert!(error.contains("was not signed by ca.pem"), "{error}");
}

#[test]
fn both_authorities_are_trusted_during_a_replacement() {
    let (old, new) = (TestCa::new(), TestCa::new());
    let both = [&old, &new].map(|ca| fs::read_to_string(ca.path("ca.pem")).unwrap());
    let [old, new] = [&old, &new].map(|ca| {
        let folder = ca.coordinators();
        fs::write(folder.join("ca.pem"), both.concat()).unwrap();
        let intermediate = Intermediate::load(&folder, &seal(), now()).unwrap();
        intermediate.identity(PeerId::new(1), now()).unwrap()
    });
    for (one, other) in [(&old, &new), (&new, &old)] {
        assert!(accepts(one.roots(), other.chain(), "node-1.prod.meson"));
    }
}
