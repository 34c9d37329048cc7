//! What a coordinator does in the folder of an attempt, by itself or through a submitter.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;

use meson_protocol::folder::{Claim, TaskFolder};
use nix::unistd::Uid;
use serde::{Deserialize, Serialize};

/// Most updates that are read from one folder at once. The others follow. A step can write there without limit.
const MAX_UPDATES: usize = 64;

#[derive(Serialize, Deserialize)]
pub(super) enum Operation {
    /// Creates the folder, with this description of its task.
    Create(String),
    /// With the numbers of the known updates. `None`: also reads the description.
    Read(Option<BTreeSet<u64>>),
    /// Claims the attempt for no job. With true, it creates a missing folder first.
    Void(bool),
    WriteUpdate(u64, String),
    DeleteUpdate(u64),
    Close,
    Remove,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Done {
    Nothing,
    /// `None`: there is no folder.
    Read(Option<Files>),
    Claimed(Claim),
}

/// The files of a folder. A step may have written any of them.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Files {
    pub(super) task: Option<Vec<u8>>,
    pub(super) claim: Option<Claim>,
    pub(super) updates: Vec<(u64, Vec<u8>)>,
    pub(super) message: Option<Vec<u8>>,
    pub(super) has_saved: bool,
}

impl Operation {
    /// Blocks the thread.
    pub(super) fn perform(self, folder: &TaskFolder) -> io::Result<Done> {
        match self {
            Self::Create(task) => folder
                .create()
                .and_then(|()| folder.put_task(task.as_bytes()))?,
            Self::Read(known) => {
                return match read(folder, known.as_ref()) {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(Done::Read(None)),
                    files => Ok(Done::Read(Some(files?))),
                };
            }
            Self::Void(creates) => {
                if creates {
                    folder.create()?;
                }
                return folder.claim(&Claim::Void).map(Done::Claimed);
            }
            Self::WriteUpdate(number, text) => folder.write_message(number, text.as_bytes())?,
            Self::DeleteUpdate(number) => folder.delete_message(number)?,
            Self::Close => folder.close()?,
            Self::Remove => folder.remove()?,
        }
        Ok(Done::Nothing)
    }

    /// Does the same for a submitter. The folder above this one is that of its user, and any user could have created it.
    pub(super) fn in_own_folder(self, folder: &Path) -> io::Result<Done> {
        let own = folder.parent().unwrap_or(folder);
        DirBuilder::new().recursive(true).mode(0o700).create(own)?;
        let owner = fs::symlink_metadata(own)?.uid();
        if owner != Uid::effective().as_raw() {
            return Err(io::Error::other(format!(
                "{} belongs to user {owner}; delete it",
                own.display()
            )));
        }
        self.perform(&TaskFolder::new(folder))
    }
}

fn read(folder: &TaskFolder, known: Option<&BTreeSet<u64>>) -> io::Result<Files> {
    let mut updates = Vec::new();
    let numbers = folder.message_numbers()?.into_iter();
    let new = numbers.filter(|number| known.is_none_or(|known| !known.contains(number)));
    for number in new.take(MAX_UPDATES) {
        let text = match folder.read_message(number) {
            // It is too long.
            Err(error) if error.kind() == ErrorKind::InvalidData => Some(Vec::new()),
            text => text?,
        };
        updates.extend(text.map(|it| (number, it)));
    }
    Ok(Files {
        task: if known.is_some() {
            None
        } else {
            folder.task()?
        },
        claim: folder.claimed()?,
        has_saved: folder.has_saved(),
        updates,
        // Messages may get lost, so an unreadable one is ignored.
        message: folder.progress().unwrap_or_default(),
    })
}
