//! Gives the steps on this machine the environment variables of this process; see [`meson_protocol::shell`].

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;

use meson_core::definition::{Definition, StepKind};
use meson_core::ids::RunId;
use meson_protocol::api::ClusterView;
use meson_protocol::real_folder::Ticket;
use meson_protocol::shell::{self, Receiver};

use crate::api::client::Client;
use crate::failure::Failure;

pub(crate) struct Shell {
    /// `None`: the coordinator is not `mesond dev`.
    folder: Option<PathBuf>,
    pub(crate) variables: BTreeMap<String, String>,
}

impl Shell {
    /// Also finds the coordinator that answers, which then gets all uploads.
    pub(crate) async fn of(client: &Client) -> Result<Self, Failure> {
        let cluster: ClusterView = client.get("/v1/cluster", &[]).await?;
        let own = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let mut variables = BTreeMap::from_iter(own);
        variables.retain(|name, _| shell::is_passed(name));
        let folder = cluster.shells.map(PathBuf::from);
        Ok(Self { folder, variables })
    }

    /// Returns whether steps run on this machine, and so can use its folders.
    pub(crate) fn is_at_home(&self) -> bool {
        self.folder
            .as_deref()
            .is_some_and(|it| shell::is_shared(it) && Ticket::is_accepted_in(it))
    }

    /// Offers a folder to the run that gets the returned id in `variables_of`, until the file is closed.
    pub(crate) fn offer(&self, ticket: &Ticket) -> Result<Option<(RunId, File)>, Failure> {
        let Some((id, folder)) = self.lend()?.zip(self.folder.as_ref()) else {
            return Ok(None);
        };
        let file = ticket.offer(folder, &id).map_err(|error| {
            Failure::input(format!(
                "cannot write to {}: {error}; check its disk",
                folder.display()
            ))
        })?;
        Ok(Some((id, file)))
    }

    /// Returns the field `variables_of` for a request whose run has no id yet.
    pub(crate) fn lend(&self) -> Result<Option<RunId>, Failure> {
        let id = format!("client-{:016x}", rand::random::<u64>())
            .parse()
            .ok();
        let id = id.filter(|_| self.folder.is_some());
        id.iter().try_for_each(|it| self.give(Receiver::Run(it)))?;
        Ok(id)
    }

    /// Gives the variables to all runs of a workflow, and of the workflows in it, that have none of their own.
    pub(crate) fn give_to_all(&self, definition: &Definition) -> Result<(), Failure> {
        for (_, step) in definition.steps() {
            if let StepKind::Workflow { definition, .. } = &step.kind {
                self.give_to_all(definition)?;
            }
        }
        self.give(Receiver::Workflow(&definition.name))
    }

    pub(crate) fn give(&self, receiver: Receiver<'_>) -> Result<(), Failure> {
        let Some(folder) = &self.folder else {
            return Ok(());
        };
        shell::write(folder, receiver, &self.variables).map_err(|error| {
            let folder = folder.display();
            Failure::input(format!(
                "cannot write the variables for the steps to {folder}: {error}"
            ))
        })
    }
}
