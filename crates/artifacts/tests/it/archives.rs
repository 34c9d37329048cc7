//! Entries that must not be packed or unpacked.

use std::fs;
use std::io::Write;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;

use meson_artifacts::bundle::{self, MAX_UNPACKED_BYTES};
use meson_artifacts::{BlobRef, Error, fetch};
use meson_artifacts::{Links, PendingUpload};
use tar::{EntryType, Header};

use crate::common::{Fixture, fixture, tree, upload, write};

#[tokio::test]
async fn packing_refuses_links_that_lead_outside() {
    for (link, target, hint) in [
        ("l", "/etc/passwd", "absolute"),
        ("l", "../outside", "leads out"),
        ("a/b/l", "../../../outside", "leads out"),
        ("l", "a/../../outside", ".. after a name"),
        ("l", "a/..", ".. after a name"),
    ] {
        let fixture = fixture();
        let root = fixture.path("root");
        fs::create_dir_all(root.join("a/b")).unwrap();
        symlink(target, root.join(link)).unwrap();
        let error = upload(&fixture.store, &root).await.unwrap_err();
        assert!(
            matches!(error, Error::Unsafe { action: "pack", .. }),
            "{error}"
        );
        assert!(
            error.to_string().contains(hint) && error.to_string().contains(link),
            "{error}"
        );
    }
}

#[tokio::test]
async fn packing_refuses_sockets() {
    let fixture = fixture();
    fs::create_dir(fixture.path("root")).unwrap();
    let _socket = UnixListener::bind(fixture.path("root/socket")).unwrap();
    let error = upload(&fixture.store, &fixture.path("root"))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("socket"), "{error}");
}

/// Builds a tar file without any checks, as an attacker would.
struct Malicious(tar::Builder<Vec<u8>>);

impl Malicious {
    fn entry(mut self, kind: EntryType, name: &str, link: &str, content: &[u8]) -> Self {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o777);
        header.set_size(content.len() as u64);
        let fields = header.as_gnu_mut().unwrap();
        fields.name[..name.len()].copy_from_slice(name.as_bytes());
        fields.linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_cksum();
        self.0.append(&header, content).unwrap();
        self
    }

    fn file(self, name: &str) -> Self {
        self.entry(EntryType::Regular, name, "", b"evil")
    }

    fn link(self, name: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, name, target, b"")
    }

    fn folder(self, name: &str) -> Self {
        self.entry(EntryType::Directory, name, "", b"")
    }

    fn bytes(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

/// Returns archives that try to write outside of their folder.
fn attacks() -> Vec<(&'static str, Vec<u8>)> {
    let e = || Malicious(tar::Builder::new(Vec::new()));
    vec![
        ("parent", e().file("../evil").bytes()),
        ("parent inside", e().file("a/../../evil").bytes()),
        ("absolute", e().file("/tmp/meson-evil").bytes()),
        (
            "absolute folder",
            e().folder("/tmp/meson-evil-folder").bytes(),
        ),
        ("empty", e().file("").bytes()),
        ("dot", e().file(".").bytes()),
        ("link out", e().link("l", "..").bytes()),
        ("link absolute", e().link("l", "/tmp").bytes()),
        ("link empty", e().link("l", "").bytes()),
        (
            "through a link",
            e().folder("d").link("l", "d").file("l/evil").bytes(),
        ),
        (
            "folder through a link",
            e().folder("d").link("l", "d").folder("l/e").bytes(),
        ),
        // `d/..` is not the parent of `d`, because `d` is a link.
        (
            "link by a link",
            e().link("d", ".").link("l", "d/../evil").bytes(),
        ),
        // The link is deep in the tree by its name, but not on the disk.
        (
            "link below a link",
            e().folder("x/y")
                .link("x/y/d", "../..")
                .link("x/y/d/e/f", "../../../..")
                .bytes(),
        ),
        ("twice", e().file("f").file("f").bytes()),
        (
            "file over a link",
            e().link("l", "elsewhere").file("l").bytes(),
        ),
        (
            "folder over a link",
            e().link("l", "elsewhere").folder("l").bytes(),
        ),
        (
            "hard link",
            e().entry(EntryType::Link, "h", "/etc/passwd", b"").bytes(),
        ),
        (
            "device",
            e().entry(EntryType::Char, "null", "", b"").bytes(),
        ),
        ("pipe", e().entry(EntryType::Fifo, "pipe", "", b"").bytes()),
        (
            "sparse",
            e().entry(EntryType::GNUSparse, "s", "", b"").bytes(),
        ),
        ("garbage", vec![0x55; 1024]),
        ("cut short", e().file("f").bytes()[..600].to_vec()),
    ]
}

fn assert_only(fixture: &Fixture, allowed: &[&str]) {
    let mut left: Vec<_> = tree(fixture.folder.path()).into_keys().collect();
    left.retain(|path| {
        !allowed
            .iter()
            .any(|a| path == a || path.starts_with(&format!("{a}/")))
    });
    assert_eq!(left, [""; 0]);
    for outside in ["/tmp/meson-evil", "/tmp/meson-evil-folder"] {
        assert!(!Path::new(outside).exists(), "{outside}");
    }
}

#[test]
fn unpacking_a_bundle_never_writes_outside() {
    for (name, bytes) in attacks() {
        let fixture = fixture();
        let error = bundle::unpack(&bytes, &fixture.path("out")).expect_err(name);
        assert!(
            matches!(error, Error::Unsafe { .. } | Error::Io { .. }),
            "{name}: {error}"
        );
        assert_only(&fixture, &["store"]);
    }
}

#[tokio::test]
async fn fetching_a_directory_never_writes_outside() {
    for (name, bytes) in attacks() {
        let fixture = fixture();
        let file = fixture.store.put_bytes(bytes.into()).await.unwrap();
        let blob = BlobRef::from_parts(&file.digest.to_string(), file.bytes, true).unwrap();
        let error = fetch(&fixture.store, &blob, &fixture.path("out"))
            .await
            .expect_err(name);
        assert!(
            matches!(error, Error::Unsafe { .. } | Error::Io { .. }),
            "{name}: {error}"
        );
        assert_only(&fixture, &["store"]);
    }
}

#[test]
fn unpacking_stops_at_the_size_limit() {
    let fixture = fixture();
    write(&fixture.path("root/zeros"), vec![0; 1 << 20], 0o644);
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(
        Vec::new(),
        flate2::Compression::fast(),
    ));
    let zeros = vec![0; 1 << 20];
    for n in 0..=(MAX_UNPACKED_BYTES >> 20) {
        let mut header = Header::new_gnu();
        header.set_size(zeros.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, format!("{n}"), &zeros[..])
            .unwrap();
    }
    let bomb = tar.into_inner().unwrap().finish().unwrap();
    assert!(bomb.len() < 4 << 20, "{}", bomb.len());
    let error = bundle::unpack(&bomb, &fixture.path("out")).unwrap_err();
    assert!(error.to_string().contains("MAX_UNPACKED_BYTES"), "{error}");
    let error = bundle::digests(&bomb).unwrap_err();
    assert!(error.to_string().contains("MAX_UNPACKED_BYTES"), "{error}");
    assert_only(&fixture, &["store", "root"]);
}

/// Compresses a header and many copies of a block.
fn bomb(header: &Header, block: &[u8], times: usize) -> Vec<u8> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(header.as_bytes()).unwrap();
    for _ in 0..times {
        gzip.write_all(block).unwrap();
    }
    gzip.finish().unwrap()
}

#[test]
fn unpacking_refuses_very_large_headers() {
    let mut name = Header::new_gnu();
    name.set_path("././@LongLink").unwrap();
    name.set_entry_type(EntryType::GNULongName);
    name.set_size(1 << 30);
    name.set_cksum();
    let long_name = bomb(&name, &[b'a'; 1 << 16], 3_000);
    let mut folder = Header::new_gnu();
    folder.set_path("a").unwrap();
    folder.set_entry_type(EntryType::Directory);
    folder.set_size(0);
    folder.set_mode(0o755);
    folder.set_cksum();
    for (what, bomb, expected) in [
        ("a long name", long_name, "headers"),
        (
            "empty folders",
            bomb(&folder, folder.as_bytes(), 200_000),
            "100000 entries",
        ),
    ] {
        let fixture = fixture();
        let error = bundle::unpack(&bomb, &fixture.path("out")).unwrap_err();
        let text = format!("{error}: {:?}", std::error::Error::source(&error));
        assert!(text.contains(expected), "{what}: {text}");
        assert_only(&fixture, &["store"]);
    }
}

#[tokio::test]
async fn links_that_lead_outside_can_become_their_content() {
    let top = tempfile::tempdir().unwrap();
    let path = |name: &str| top.path().join(name);
    for folder in ["blobs/more", "linked", "copied/more"] {
        std::fs::create_dir_all(path(folder)).unwrap();
    }
    for file in ["blobs/a", "copied/model", "copied/more/b"] {
        std::fs::write(path(file), "weights").unwrap();
    }
    for (link, target) in [
        ("blobs/more/b", Path::new("../a")),
        ("linked/model", &path("blobs/a")),
        ("linked/more", Path::new("../blobs/more")),
        ("linked/latest", Path::new("model")),
        ("copied/latest", Path::new("model")),
    ] {
        symlink(target, path(link)).unwrap();
    }
    let read = async |name, links| PendingUpload::read(&path(name), links).await;
    let linked = read("linked", Links::FollowOutside).await.unwrap();
    assert_eq!(
        linked.blob(),
        read("copied", Links::Keep).await.unwrap().blob()
    );
    symlink(top.path(), path("blobs/more/again")).unwrap();
    assert!(read("linked", Links::FollowOutside).await.is_err());
}
