//! The users that jobs run as.

use std::collections::BTreeMap;
use std::sync::Arc;

use meson_mesos::types::TaskInfo;
use meson_slurm::{JobUser, Slurm};
use nix::unistd::Uid;

use super::submitter::Submitter;
use crate::mesos::OWNER_LABEL;

/// A user that jobs run as, if that is not the user of this process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    pub user: JobUser,
    pub uid: u32,
    pub gid: u32,
}

impl Owner {
    /// `None`: this process is root, and needs none.
    pub(super) fn submitter(&self) -> Option<Submitter> {
        (!Uid::effective().is_root()).then(|| Submitter {
            name: self.user.name.clone(),
            uid: self.uid,
        })
    }
}

/// Returns Slurm's commands for the jobs of a user. `None` is the user of this process.
pub(super) fn commands_of(own: &Slurm, owner: Option<&Owner>) -> Slurm {
    let Some(owner) = owner else {
        return own.clone();
    };
    let runner = owner.submitter().map(|it| Arc::new(it) as _);
    own.for_user(owner.user.clone(), runner)
}

/// The users that jobs run as. `None` is the user of this process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobUsers {
    /// For owners that have no user of their own.
    pub usual: Option<Owner>,
    /// By the owner of the step.
    pub by_owner: BTreeMap<String, Option<Owner>>,
}

impl JobUsers {
    pub(super) fn of(&self, info: &TaskInfo) -> Option<&Owner> {
        let labels = info.labels.iter().flat_map(|labels| &labels.labels);
        let mut owners = labels.filter(|label| label.key == OWNER_LABEL);
        let owner = owners.next().and_then(|label| label.value.as_ref());
        let own = owner.and_then(|owner| self.by_owner.get(owner));
        own.unwrap_or(&self.usual).as_ref()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Option<&Owner>> {
        self.by_owner
            .values()
            .chain([&self.usual])
            .map(Option::as_ref)
    }

    /// Returns the user with this number. It can always be that of this process, whose jobs outlast a change of the pool's user.
    pub(super) fn with_uid(&self, uid: u32) -> std::io::Result<Option<&Owner>> {
        match self.all().flatten().find(|owner| owner.uid == uid) {
            None if uid != Uid::effective().as_raw() => Err(std::io::Error::other(format!(
                "its folder belongs to user {uid}, which the pool does not have"
            ))),
            known => Ok(known),
        }
    }
}
