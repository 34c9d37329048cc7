//! Changes the working directory before the step starts. Nothing is written through a link. All functions block the thread.

use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use crate::attempt::folder::Folder;
use crate::attempt::layout::Layout;
use crate::task::retention::remove_old;

/// Returns whether a path leads below the folder at which it starts.
pub(super) fn is_inside(name: &Path) -> bool {
    name.file_name().is_some()
        && name
            .components()
            .all(|it| matches!(it, Component::Normal(_)))
}

fn is_folder(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

/// Creates a folder and its parents, in place of any file or link.
pub(super) fn create_folder(work: &Path, name: &Path) -> io::Result<PathBuf> {
    let mut path = work.to_owned();
    for part in name {
        path.push(part);
        if !is_folder(&path) {
            let _ = fs::remove_file(&path);
            fs::create_dir(&path)?;
        }
    }
    Ok(path)
}

/// Returns the path for a new entry, and deletes what is there.
pub(super) fn clear(work: &Path, name: &Path) -> io::Result<PathBuf> {
    create_folder(work, name.parent().unwrap_or(name))?;
    let path = work.join(name);
    fs::remove_file(&path).or_else(|_| remove_old(&path))?;
    Ok(path)
}

fn upwards(work: &Path, name: &Path) -> impl Iterator<Item = PathBuf> {
    name.ancestors()
        .filter(|it| is_inside(it))
        .map(move |it| work.join(it))
}

/// Deletes a file or a link, if there is one. Returns whether its folder exists.
pub(super) fn delete_file(work: &Path, name: &Path) -> io::Result<bool> {
    let (path, has_folder) = (
        work.join(name),
        upwards(work, name).skip(1).all(|it| is_folder(&it)),
    );
    if has_folder && path.symlink_metadata().is_ok_and(|it| !it.is_dir()) {
        fs::remove_file(path)?;
    }
    Ok(has_folder)
}

/// Also deletes an empty folder, and the folders that become empty.
pub(super) fn delete(work: &Path, name: &Path) -> io::Result<()> {
    if delete_file(work, name)? {
        // It fails for a folder with other entries.
        upwards(work, name).for_each(|it| drop(fs::remove_dir(it)));
    }
    Ok(())
}

/// Returns whether a path is a copy that only this attempt has, and not in the cache or external.
pub(super) fn is_own(layout: &Layout, path: &Path) -> io::Result<bool> {
    let root = layout.root().canonicalize()?;
    Ok(path.canonicalize().is_ok_and(|it| it.starts_with(root)))
}

/// Moves a part of the task folder into the working directory. Its first path stays valid, also in a container.
pub(super) fn move_in(layout: &Layout, source: &Path, name: &Path) -> io::Result<()> {
    let target = clear(&layout.work(), name)?;
    if source.is_symlink() {
        // Two paths have equal data.
        return match Folder::open(&source.canonicalize()?) {
            Ok(folder) => folder.copy_to(&target, &[]),
            Err(_) => fs::copy(source, target).map(drop),
        };
    }
    fs::rename(source, &target)?;
    let [from, to] = [source, &target].map(|it| it.strip_prefix(layout.root()).unwrap_or(it));
    symlink(link_text(from, to), source)
}

/// Returns the text of a link that leads to `target`. Both paths start at the same folder.
pub(super) fn link_text(link: &Path, target: &Path) -> PathBuf {
    PathBuf::from_iter(link.iter().skip(1).map(|_| "..")).join(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_changed_through_a_link() {
        let [work, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (work, file) = (work.path(), outside.path().join("file"));
        fs::write(&file, "own").unwrap();
        symlink(outside.path(), work.join("link")).unwrap();
        delete(work, Path::new("link/file")).unwrap();
        fs::write(clear(work, Path::new("link/file")).unwrap(), "new").unwrap();
        assert_eq!(fs::read_to_string(file).unwrap(), "own");
    }
}
