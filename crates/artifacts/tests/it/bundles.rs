//! Packing and unpacking of bundles.

use std::fs;
use std::path::PathBuf;

use futures::TryStreamExt;
use meson_artifacts::bundle::{self, MAX_BUNDLE_BYTES, Packing};
use meson_artifacts::project::{self, Index, Memo, Project};
use meson_artifacts::{Digest, Error};
use proptest::prelude::*;
use tempfile::TempDir;

use crate::common::{fixture, model_folder, noise, tree, write};

#[test]
fn a_bundle_contains_the_named_files() {
    let fixture = fixture();
    let root = fixture.path("root");
    model_folder(&root);
    for packing in [Packing::Plain, Packing::Gzip] {
        let files = ["bin", "./secret", "model.bin", "secret"].map(PathBuf::from);
        let (digest, bytes) = bundle::pack(&root, &files, packing).unwrap();
        bundle::verify(&digest, &bytes).unwrap();
        let into = TempDir::new().unwrap();
        bundle::unpack(&bytes, into.path()).unwrap();
        let unpacked = tree(into.path());
        let names: Vec<_> = unpacked.keys().collect();
        assert_eq!(
            names,
            ["bin", "bin/model", "bin/run.sh", "model.bin", "secret"]
        );
        let mut whole = tree(&root);
        // The target of a link may not be in the bundle, so the link becomes a file.
        whole.insert("bin/model".to_owned(), whole["model.bin"].clone());
        assert!(
            unpacked.iter().all(|(path, entry)| whole[path] == *entry),
            "{unpacked:?}"
        );
        let digests = bundle::digests(&bytes).unwrap();
        let model = fs::read(root.join("model.bin")).unwrap();
        assert_eq!(digests["model.bin"], Digest::of(&model));
        assert!(!digests.contains_key("bin"), "folders have no digest");
    }
}

#[test]
fn the_order_of_files_does_not_change_a_bundle() {
    let fixture = fixture();
    model_folder(&fixture.path("root"));
    let pack = |files: &[&str]| {
        let files: Vec<_> = files.iter().map(PathBuf::from).collect();
        bundle::pack(&fixture.path("root"), &files, Packing::Gzip).unwrap()
    };
    assert_eq!(
        pack(&["secret", "bin", "empty"]),
        pack(&["empty", "secret", "bin", "secret"])
    );
    assert_eq!(pack(&[]), pack(&[]));
}

#[test]
fn a_bundle_above_the_limit_is_refused() {
    let fixture = fixture();
    let root = fixture.path("root");
    let limit = usize::try_from(MAX_BUNDLE_BYTES).unwrap();
    write(&root.join("fits"), noise(limit - 4096, 1), 0o644);
    write(&root.join("does-not"), noise(limit, 2), 0o644);
    for packing in [Packing::Plain, Packing::Gzip] {
        let error = bundle::pack(&root, &["does-not".into()], packing).unwrap_err();
        assert!(matches!(error, Error::TooLarge { .. }), "{error}");
        let text = error.to_string();
        assert!(
            text.contains("MAX_BUNDLE_BYTES") && text.contains("artifact"),
            "{text}"
        );
    }
    bundle::pack(&root, &["fits".into()], Packing::Plain).unwrap();
    let error = bundle::unpack(&noise(limit + 1, 3), &fixture.path("out")).unwrap_err();
    assert!(matches!(error, Error::TooLarge { .. }), "{error}");
}

#[test]
fn missing_or_outside_files_are_refused() {
    let fixture = fixture();
    fs::create_dir(fixture.path("root")).unwrap();
    let pack = |file: &str| {
        let files = [PathBuf::from(file)];
        bundle::pack(&fixture.path("root"), &files, Packing::Gzip)
            .unwrap_err()
            .to_string()
    };
    assert!(pack("nowhere.py").contains("nowhere.py"));
    assert!(pack("../x.py").contains("use paths relative to"));
    assert!(pack("/etc/passwd").contains("absolute"));
}

#[test]
fn a_bundle_with_a_wrong_digest_is_refused() {
    let error = bundle::verify(&Digest::of(b"a"), b"b").unwrap_err();
    assert!(matches!(error, Error::Mismatch { .. }), "{error}");
}

fn files() -> impl Strategy<Value = Vec<(String, Vec<u8>, bool)>> {
    let name = "[a-z]{1,3}(/[a-zA-Z .é]{1,120}x){0,3}";
    prop::collection::vec(
        (
            name,
            prop::collection::vec(any::<u8>(), 0..3000),
            any::<bool>(),
        ),
        0..12,
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn unpacking_restores_packed_files(files in files(), gzip in any::<bool>()) {
        let root = TempDir::new().unwrap();
        for (name, content, executable) in &files {
            let path = root.path().join(name);
            // Two generated names may exclude each other: a file cannot also be a folder.
            if path.exists() || fs::create_dir_all(path.parent().unwrap()).is_err() {
                continue;
            }
            write(&path, content, if *executable { 0o755 } else { 0o644 });
        }
        let all: Vec<PathBuf> = fs::read_dir(root.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into())
            .collect();
        let packing = if gzip { Packing::Gzip } else { Packing::Plain };
        let (digest, bytes) = bundle::pack(root.path(), &all, packing).unwrap();
        let into = TempDir::new().unwrap();
        bundle::unpack(&bytes, into.path()).unwrap();
        prop_assert_eq!(tree(into.path()), tree(root.path()));
        let again = bundle::pack(into.path(), &all, packing).unwrap();
        prop_assert_eq!(again, (digest, bytes));
    }

    #[test]
    fn unpacking_invalid_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..2048), at in 0..1536usize, bit in 0..8) {
        let into = TempDir::new().unwrap();
        let _ = bundle::unpack(&bytes, &into.path().join("a"));
        // A valid bundle with one wrong bit.
        write(&into.path().join("root/f"), b"content", 0o644);
        let (_, real) = bundle::pack(&into.path().join("root"), &["f".into()], Packing::Plain).unwrap();
        let mut broken = real.to_vec();
        broken[at] ^= 1u8 << bit;
        let _ = bundle::unpack(&broken, &into.path().join("b"));
    }
}

#[tokio::test]
async fn a_stored_project_lists_all_its_chunks() {
    let it = fixture();
    let names = ["a", "b/c", "large"].map(PathBuf::from);
    for (name, bytes) in names.iter().zip([0, 100, 1_100_000]) {
        write(&it.path("source").join(name), noise(bytes, 1), 0o644);
    }
    let memo = &mut Memo::default();
    let files = Project::read(&it.path("source"), &names, memo).unwrap();
    let index = files.index(memo).unwrap();
    let encoded = index.encode();
    let refused = it.store.put_project(&encoded, &index).await;
    assert!(matches!(refused, Err(Error::MissingPiece { .. })));

    let (missing, mut chunks) = (it.store.missing_chunks(&index).await.unwrap(), Vec::new());
    let sent = files.send(&index, missing.clone(), |_, chunk| {
        chunks.push(chunk);
        Ok(())
    });
    sent.unwrap();
    for chunk in chunks {
        it.store.put_bytes(chunk).await.unwrap();
    }
    it.store.put_project(&encoded, &index).await.unwrap();
    for chunk in &missing {
        let later = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1 << 33);
        assert!(!crate::common::delete_unchanged(&it.store, chunk, later).await);
    }
    let blobs = bundle::chunks_of(&encoded);
    let found = it
        .store
        .locate(&blobs[0], |_| false)
        .await
        .unwrap()
        .unwrap();
    let blocks: Vec<bytes::Bytes> = found.stream(0..found.bytes).try_collect().await.unwrap();
    let stored = blocks.concat();
    assert_eq!(Index::decode(&stored).unwrap().unwrap(), index);

    let whole = bundle::pack_project(&files).unwrap().unwrap();
    let digests = project::digests(it.store.clone(), &index).await.unwrap();
    assert_eq!(digests.len(), names.len());
    assert_eq!(digests, bundle::digests(&whole).unwrap());
    // An executor of release 0.4 does this.
    let error = bundle::unpack(&encoded, &it.path("work")).unwrap_err();
    assert!(
        error.to_string().contains("needs meson-executor 0.5"),
        "{error}"
    );
}
