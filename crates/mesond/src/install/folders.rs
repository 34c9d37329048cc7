//! Creates the data folder and the shared folders, and notices those that the machines do not share.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use futures::future::join_all;
use meson_artifacts::ID_OBJECT;
use meson_engine::new_store_id;

use super::host::{Host, create_public};
use super::layout::Layout;
use super::refusal;
use crate::nodes::is_listening;

/// With `is_first`, this machine has no coordinator yet. Otherwise only `has_new_store` lets it create the folder of a store.
pub(super) async fn create(
    host: &Host,
    layout: &Layout,
    is_first: bool,
    has_new_store: bool,
) -> anyhow::Result<()> {
    let stores = Vec::from_iter(layout.stores.iter().map(|it| &it.0));
    for (folder, others) in layout.stores.iter().chain(&layout.spools) {
        let is_store = stores.contains(&folder);
        // Another user's folder counts as filled. `mesond check` names its permissions.
        let is_filled = host.as_user(|| match fs::read_dir(folder) {
            Ok(mut entries) => !is_store || entries.next().is_some(),
            Err(_) => folder.exists(),
        })?;
        let shown = folder.display();
        let asked = others.iter().filter(|_| is_first && !is_filled);
        let listening = join_all(asked.map(|it| is_listening(it))).await;
        if let Some((peer, _)) = others.iter().zip(listening).find(|it| it.1) {
            return Err(refusal(format!(
                "the node at {peer} runs, but this machine does not see its folder {shown}; mount the folder that the coordinators share"
            )));
        }
        if is_store && !is_first && !has_new_store && !host.as_user(|| folder.exists())? {
            return Err(refusal(format!(
                "there is no folder {shown}; mount it, or correct `url`; for a new store, add --new-store"
            )));
        }
        if folder.ancestors().find(|it| it.exists()) == Some(Path::new("/")) {
            return Err(refusal(format!(
                "no part of the path {shown} exists; mount the folder that the coordinators share"
            )));
        }
    }
    for folder in [&layout.data]
        .into_iter()
        .chain(stores.iter().copied())
        .chain(layout.spools.iter().map(|it| &it.0))
    {
        create_private(host, folder)?;
    }
    // The next machine looks for this file.
    for folder in stores.iter().filter(|_| is_first) {
        let is_empty =
            host.as_user(|| fs::read_dir(folder).is_ok_and(|mut it| it.next().is_none()))?;
        let file = folder.join(ID_OBJECT);
        if is_empty && host.begins(&format!("write {}", file.display())) {
            let text = serde_json::to_vec(&new_store_id(None))?;
            let written = host.as_user(|| {
                fs::File::create_new(&file)
                    .and_then(|mut it| std::io::Write::write_all(&mut it, &text))
            })?;
            // Another machine may be faster, and the check names any other problem.
            drop(written);
        }
    }
    Ok(())
}

/// Gives the user a new folder, or an empty one of root, such as a mount point.
fn create_private(host: &Host, folder: &Path) -> anyhow::Result<()> {
    let shown = folder.display();
    let is_empty = || {
        fs::read_dir(folder).is_ok_and(|it| it.flatten().all(|it| it.file_name() == "lost+found"))
    };
    let step = match fs::metadata(folder) {
        Ok(present) if present.uid() == 0 && is_empty() => {
            format!("give the empty folder {shown} to the user")
        }
        Ok(_) => return Ok(()),
        Err(_) => format!("create the folder {shown}"),
    };
    if !host.begins(&step) {
        return Ok(());
    }
    let created = create_public(folder)
        .and_then(|()| fs::set_permissions(folder, PermissionsExt::from_mode(0o700)))
        .and_then(|()| host.give_to_user(folder));
    created.map_err(|error| {
        refusal(format!(
            "cannot {step}: {error}; on its file server, create it for the user of the coordinator"
        ))
    })
}
