//! Large blobs, which are stored in pieces.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use futures::TryStreamExt;
use meson_artifacts::{
    BlobRef, BlobSink, BlobStore, Digest, Error, FileEntry, Links, Located, PIECE_BYTES,
    PendingUpload, Piece, PieceList, fetch, send, unpack_download,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::{fixture, model_folder, noise, tree, upload, write};

/// Does what a coordinator does with uploads.
pub(crate) struct Sink<'a> {
    store: &'a BlobStore,
    sent: AtomicU64,
    /// Acknowledges the next piece without storing it.
    loses_piece: AtomicBool,
}

pub(crate) fn sink(store: &BlobStore) -> Sink<'_> {
    Sink {
        store,
        sent: 0.into(),
        loses_piece: false.into(),
    }
}

impl BlobSink for Sink<'_> {
    fn parallel(&self) -> usize {
        4
    }

    fn begin(&self, _: u64) {}

    async fn put(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        self.sent.fetch_add(content.len() as u64, Relaxed);
        assert_eq!(self.store.put_bytes(content).await?.digest, digest);
        Ok(())
    }

    async fn put_piece(&self, digest: Digest, content: Bytes) -> Result<(), Error> {
        if self.loses_piece.swap(false, Relaxed) || self.store.size(&digest).await?.is_some() {
            return Ok(());
        }
        self.put(digest, content).await
    }

    async fn put_list(&self, blob: &BlobRef, list: Bytes) -> Result<(), Error> {
        self.store.put_list(&blob.digest, list).await
    }
}

async fn located(store: &BlobStore, blob: &BlobRef) -> Located {
    store
        .locate(&blob.digest, |_| false)
        .await
        .unwrap()
        .unwrap()
}

/// Stores and reads files of the sizes around a piece.
pub(crate) async fn check(store: &BlobStore) {
    let (folder, piece) = (tempfile::tempdir().unwrap(), PIECE_BYTES as usize);
    let (path, back) = (folder.path().join("file"), folder.path().join("back"));
    for (bytes, pieces) in [(0, 0), (piece, 0), (piece + 1, 2), (16 << 20, 2)] {
        let content = noise(bytes, bytes as u64);
        fs::write(&path, &content).unwrap();
        let blob = send(&sink(store), &path, Links::Keep).await.unwrap();
        assert_eq!(
            (blob.digest, blob.bytes),
            (Digest::of(&content), bytes as u64)
        );
        let found = located(store, &blob).await;
        assert_eq!(found.list.as_ref().map_or(0, |it| it.content.len()), pieces);
        fetch(store, &blob, &back).await.unwrap();
        assert!(fs::read(&back).unwrap() == content, "{bytes} bytes");
        let from = bytes.min((8 << 20) - 5);
        for part in [
            found.stream(from as u64..u64::MAX),
            found.verified(from as u64..u64::MAX),
        ] {
            assert!(part.try_collect::<Vec<_>>().await.unwrap().concat() == content[from..]);
        }
    }
}

#[tokio::test]
async fn pieces_have_the_digest_and_the_content_of_the_whole() {
    check(&fixture().store).await;
}

#[tokio::test]
async fn changed_folder_sends_only_the_pieces_near_the_change() {
    let fixture = fixture();
    let root = fixture.path("data");
    model_folder(&root);
    for n in 0..600 {
        write(
            &root.join(format!("small/{n}")),
            noise(100_000, 2 * n),
            0o644,
        );
    }
    write(&root.join("large"), noise(20 << 20, 9999), 0o644);
    let sent = async || {
        let sink = sink(&fixture.store);
        (
            send(&sink, &root, Links::Keep).await.unwrap(),
            sink.sent.into_inner(),
        )
    };
    let (first, all) = sent().await;
    assert_eq!(
        first,
        PendingUpload::read(&root, Links::Keep)
            .await
            .unwrap()
            .blob()
    );
    let count = located(&fixture.store, &first)
        .await
        .list
        .unwrap()
        .content
        .len();
    assert!(all > first.bytes && count < 40, "{count} pieces");
    assert_eq!(sent().await.1, 0);

    // A new file moves all later bytes.
    write(&root.join("small/0-new"), "new", 0o644);
    let (second, again) = sent().await;
    assert!(again < 2 * PIECE_BYTES, "{again} of {all}");
    fetch(&fixture.store, &second, &fixture.path("back"))
        .await
        .unwrap();
    assert_eq!(tree(&fixture.path("back")), tree(&root));

    let found = located(&fixture.store, &second).await;
    let files = found.files().await.unwrap();
    assert_eq!(FileEntry::range_of(&files, "smal", found.bytes), None);
    for (name, is_folder) in [("small/77", false), ("bin", true), ("ünïcödé file", false)] {
        let range = FileEntry::range_of(&files, name, found.bytes).unwrap();
        let part: Vec<_> = found.verified(range).try_collect().await.unwrap();
        assert!(part.concat().len() < 110_000);
        fs::write(fixture.path("part"), part.concat()).unwrap();
        let to = fixture.path("one").join(name);
        unpack_download(&fixture.path("part"), Some(name.as_ref()), &to).unwrap();
        match is_folder {
            true => assert!(to.join("run.sh").is_file()),
            false => assert_eq!(fs::read(to).unwrap(), fs::read(root.join(name)).unwrap()),
        }
    }
}

#[tokio::test]
async fn damaged_piece_is_found_and_the_next_upload_repairs_it() {
    let fixture = fixture();
    let (store, path, back) = (&fixture.store, fixture.path("file"), fixture.path("back"));
    fs::write(&path, noise(20 << 20, 1)).unwrap();
    let blob = send(&sink(store), &path, Links::Keep).await.unwrap();
    let found = located(store, &blob).await;
    let pieces = &found.list.as_ref().unwrap().content;
    for piece in &pieces[1..] {
        fs::write(fixture.blob(&piece.digest), noise(piece.bytes as usize, 2)).unwrap();
    }
    assert!(matches!(
        fetch(store, &blob, &back).await,
        Err(Error::Mismatch { .. })
    ));
    assert!(!back.exists());
    let error = found.check().await.unwrap_err().to_string();
    assert!(error.contains(&pieces[1].digest.to_string()), "{error}");
    send(&sink(store), &path, Links::Keep).await.unwrap();
    fetch(store, &blob, &back).await.unwrap();
}

#[tokio::test]
async fn upload_survives_a_lost_piece() {
    let fixture = fixture();
    fs::write(fixture.path("file"), noise(9 << 20, 1)).unwrap();
    let sink = Sink {
        loses_piece: true.into(),
        ..sink(&fixture.store)
    };
    let blob = send(&sink, &fixture.path("file"), Links::Keep)
        .await
        .unwrap();
    assert!(!fixture.blob(&blob.digest).exists());
    fetch(&fixture.store, &blob, &fixture.path("back"))
        .await
        .unwrap();
}

#[tokio::test]
async fn wrong_list_replaces_no_content_and_is_replaced() {
    let fixture = fixture();
    let (store, path) = (&fixture.store, fixture.path("file"));
    fs::write(&path, noise(9 << 20, 1)).unwrap();
    let blob = PendingUpload::read(&path, Links::Keep)
        .await
        .unwrap()
        .blob();
    let BlobRef { digest, bytes, .. } = store.put_bytes("other".into()).await.unwrap();
    let wrong = PieceList {
        content: vec![Piece { digest, bytes }],
        files: Vec::new(),
    };
    let put_wrong = async || store.put_list(&blob.digest, wrong.encode()).await;
    let read = async || fetch(store, &blob, &fixture.path("back")).await;

    put_wrong().await.unwrap();
    assert!(matches!(read().await, Err(Error::Mismatch { .. })));
    send(&sink(store), &path, Links::Keep).await.unwrap();
    assert!(matches!(put_wrong().await, Err(Error::Mismatch { .. })));
    read().await.unwrap();

    // The same holds for one object, as release 0.2 stores it.
    upload(store, &path).await.unwrap();
    assert!(matches!(put_wrong().await, Err(Error::Mismatch { .. })));
    assert!(fixture.blob(&blob.digest).exists());
    // The pieces of another area do not count.
    let elsewhere = store
        .in_area("b")
        .put_list(&blob.digest, wrong.encode())
        .await;
    assert!(matches!(elsewhere, Err(Error::MissingPiece { .. })));
}

/// Returns a valid list of pieces, a list of files, and a tar file.
fn samples() -> [Vec<u8>; 3] {
    let piece = |bytes| Piece {
        digest: Digest::of(b""),
        bytes,
    };
    let list = PieceList {
        content: vec![piece(1), piece(PIECE_BYTES), piece(77)],
        files: vec![piece(9)],
    };
    let files = r#"{"path":"a","at":0} {"path":"a/b","at":512} {"path":"../c","at":99999999}"#;
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    tar.append_data(&mut header.clone(), "aa/bb/cc", &[][..])
        .unwrap();
    header.set_entry_type(tar::EntryType::Symlink);
    tar.append_link(&mut header, "aa/dd", "../aa").unwrap();
    [
        list.encode().to_vec(),
        files.into(),
        tar.into_inner().unwrap(),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(34), ..ProptestConfig::default() })]

    #[test]
    fn changed_bytes_are_read_or_refused(
        sample in 0..3usize,
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop::sample::select(&b"./09\"{}\0\xff"[..])), 0..4),
    ) {
        let mut bytes = samples()[sample].clone();
        for (at, byte) in changes {
            // In a tar file, the names and links of both entries.
            let at = if sample == 2 { [0, 512, 669][at.index(24) / 8] + at.index(24) % 8 } else { at.index(bytes.len()) };
            bytes[at] = byte;
        }
        for header in bytes.as_chunks_mut::<512>().0.iter_mut().take(2).filter(|_| sample == 2) {
            let mut changed = tar::Header::from_byte_slice(header).clone();
            changed.set_cksum();
            header.copy_from_slice(changed.as_bytes());
        }
        crate::readers::check(&bytes);
    }
}
