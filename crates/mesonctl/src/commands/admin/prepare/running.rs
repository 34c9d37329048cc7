//! Keeps the user's context and the members of the running cluster in step with the settings.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use meson_protocol::api::{ClusterShape, ClusterView, Group, ShapeMember, ShapePlan, ShapeView};
use meson_protocol::token::{NamedToken, offline_expiry};

use super::folder::Folder;
use super::{Outcome, refusal};
use crate::api::client::Client;
use crate::api::connection::Target;
use crate::commands::access::contexts::Contexts;
use crate::commands::access::tokens::{OFFLINE_LIFETIME, from_secret};
use crate::failure::Failure;

const SHAPE: &str = "/v1/cluster/shape";
const REMOVED: &str =
    "note: no file was changed; if you have removed a node, delete its member in cluster.toml";
/// The time in which a running cluster answers.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

pub(super) struct Context {
    name: String,
    all: Contexts,
    /// The cluster with a fresh admin token. `None`: it has no keys, because this is a dry run.
    admin: Option<Target>,
}

impl Context {
    /// Fails if the name belongs to another cluster.
    pub(super) fn read(path: &Path, name: &str, authority: Option<&str>) -> Result<Self, Failure> {
        let all = Contexts::read(path)?;
        // While the cluster moves to a new authority, one side has both.
        let trusts =
            |ca: &str| authority.is_some_and(|it| ca.contains(it.trim()) || it.contains(ca.trim()));
        if all
            .named(name)
            .is_some_and(|it| !it.ca.as_deref().is_some_and(trusts))
        {
            return Err(refusal(format!(
                "your context {name:?} has another certificate authority; if you do not need it, run `mesonctl context remove {name}`; otherwise choose another name with --cluster"
            )));
        }
        Ok(Self {
            name: name.to_owned(),
            all,
            admin: None,
        })
    }

    pub(super) fn update(
        &mut self,
        folder: &Folder,
        members: &[ShapeMember],
    ) -> Result<(), Failure> {
        self.admin = Some(admin(folder, members)?);
        Ok(())
    }

    /// Saves the context. It keeps a token that the user has chosen.
    pub(super) fn save(mut self, path: &Path, outcome: &mut Outcome) -> Result<(), Failure> {
        let name = &self.name;
        let is_offline = |token: &String| {
            NamedToken::parse(token).is_some_and(|it| offline_expiry(it.name()).is_some())
        };
        let chosen = self
            .all
            .named(name)
            .and_then(|it| it.token.clone())
            .filter(|it| !is_offline(it));
        let token = if chosen.is_some() {
            ""
        } else {
            ", with an admin token for one day"
        };
        outcome
            .steps
            .push(format!("save the context {name}{token}"));
        let mut target = self.admin.unwrap_or_default();
        target.token = chosen.or(target.token);
        self.all.add(name, target)?;
        if !self.all.is_current(name) {
            outcome.notes.push(format!(
                "another context is the current one; change that with `mesonctl context use {name}`"
            ));
        }
        match outcome.dry_run {
            true => Ok(()),
            false => self.all.write(path),
        }
    }
}

/// Returns these nodes with a fresh admin token.
fn admin<'a>(
    folder: &Folder,
    members: impl IntoIterator<Item = &'a ShapeMember>,
) -> Result<Target, Failure> {
    let urls = members.into_iter().map(|it| it.http.clone());
    Ok(Target {
        urls: urls.filter(|it| !it.is_empty()).collect(),
        ca: folder.authority(),
        token: Some(from_secret(&folder.secret_file(), OFFLINE_LIFETIME)?.token),
        ..Target::default()
    })
}

/// Asks these members for the state of the nodes and stores. That needs no majority.
pub(super) async fn view<'a>(
    folder: &Folder,
    members: impl IntoIterator<Item = &'a ShapeMember>,
    timeout: Duration,
) -> Result<Option<ClusterView>, Failure> {
    let client = Client::new(&admin(folder, members)?, timeout.min(ANSWER_WITHIN * 2))?;
    Ok(client.get("/v1/cluster", &[]).await.ok())
}

/// A cluster that has answered.
pub(super) struct Running {
    target: Target,
    shape: ShapeView,
}

impl Running {
    /// Asks the members at their addresses in `before`. `None`: they do not answer.
    pub(super) async fn find(
        folder: &Folder,
        (before, moved): (&[ShapeMember], &[ShapeMember]),
        timeout: Duration,
        outcome: &mut Outcome,
    ) -> Result<Option<Self>, Failure> {
        // The nodes that stay come first.
        let (stay, leave): (Vec<_>, Vec<_>) = before.iter().partition(|it| moved.contains(it));
        let target = admin(folder, stay.into_iter().chain(leave))?;
        let client = Client::new(&target, timeout.min(ANSWER_WITHIN))?;
        match client.get(SHAPE, &[]).await {
            Ok(shape) => Ok(Some(Self { target, shape })),
            Err(failure) => {
                outcome.notes.push(format!(
                    "the cluster does not answer, so it knows of no new or moved member; if it should run, repeat this command when it does ({})",
                    failure.reason().lines().next().unwrap_or_default()
                ));
                Ok(None)
            }
        }
    }

    pub(super) fn retired(&self) -> &BTreeSet<u64> {
        &self.shape.retired
    }

    /// Begins the change that gives the cluster the new and the moved members. It removes none. `stated` names the new witnesses.
    pub(super) async fn tell(
        self,
        (members, stated): (&[ShapeMember], &[Group]),
        timeout: Duration,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let (mut wanted, mut groups) = (self.shape.members, self.shape.groups);
        let mut steps = Vec::new();
        for member in members {
            match wanted.iter_mut().find(|it| it.id == member.id) {
                Some(known) if (&known.addr, &known.http) == (&member.addr, &member.http) => {}
                Some(known) => {
                    steps.push(format!(
                        "tell the cluster that node {} moves from {} to {}",
                        member.id, known.addr, member.addr
                    ));
                    (known.addr, known.http) = (member.addr.clone(), member.http.clone());
                }
                None => {
                    steps.push(format!(
                        "tell the cluster to add node {} at {}, as soon as it runs",
                        member.id, member.addr
                    ));
                    wanted.push(member.clone());
                    for (group, stated) in groups.iter_mut().zip(stated) {
                        group.witnesses.extend(stated.witnesses.get(&member.id));
                    }
                }
            }
        }
        if !steps.is_empty() {
            for group in &mut groups {
                let witnesses = &mut group.witnesses;
                witnesses.retain(|id| wanted.iter().any(|it| it.id == *id));
            }
            let shape = ClusterShape {
                members: wanted,
                groups,
                places: None,
            };
            let path = format!("{SHAPE}?dry_run={}", outcome.dry_run);
            let client = Client::new(&self.target, timeout)?;
            let plan: ShapePlan = client
                .put_json(&path, &shape)
                .await
                .map_err(|it| it.and(REMOVED))?;
            outcome.steps.extend(steps);
            outcome.notes.extend(plan.warnings);
        }
        Ok(())
    }
}
