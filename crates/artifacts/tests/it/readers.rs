//! What must hold for any stored bytes. The property tests and `cargo fuzz` use it.

use meson_artifacts::{FileEntry, PIECE_BYTES, PieceList, unpack_download};

pub(crate) fn check(bytes: &[u8]) {
    if let Ok(list) = PieceList::decode(bytes) {
        assert_eq!(PieceList::decode(&list.encode()).unwrap(), list);
        let size = list.bytes();
        for range in [0..size, size / 3..size / 2, size - 1..u64::MAX] {
            let mut next = range.start;
            for (at, piece, part) in list.covering(range.clone()) {
                assert!(at + part.start == next && part.end <= piece.bytes.min(PIECE_BYTES));
                next = at + part.end;
            }
            assert_eq!(next, range.end.min(size));
        }
    }
    for entries in FileEntry::decode_all(bytes).iter() {
        for entry in entries.iter().take(8) {
            let range = FileEntry::range_of(entries, &entry.path, 1 << 20);
            assert!(range.is_none_or(|it| it.start < it.end && it.end <= 1 << 20));
        }
    }
    if bytes.len() >= 512 {
        let folder = tempfile::tempdir().unwrap();
        let (tar, target) = (folder.path().join("tar"), folder.path().join("a/b"));
        std::fs::write(&tar, bytes).unwrap();
        let is_unpacked = unpack_download(&tar, None, &target).is_ok();
        let count = |path: &std::path::Path| std::fs::read_dir(path).unwrap().count();
        assert_eq!(
            (count(folder.path()), count(&folder.path().join("a"))),
            (2, is_unpacked.into())
        );
    }
}
