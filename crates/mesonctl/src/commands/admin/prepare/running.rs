//! Keeps the user's context and the members of the running cluster in step with the settings.

use std::path::Path;
use std::time::Duration;

use meson_protocol::api::{ClusterShape, ShapeMember, ShapePlan, ShapeView};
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
        self.admin = Some(Target {
            urls: members
                .iter()
                .map(|it| it.http.clone())
                .filter(|it| !it.is_empty())
                .collect(),
            ca: folder.authority(),
            token: Some(from_secret(&folder.secret_file(), OFFLINE_LIFETIME)?.token),
            ..Target::default()
        });
        Ok(())
    }

    /// Begins the change that gives the cluster the new and the moved members. It removes none.
    pub(super) async fn tell_cluster(
        &self,
        before: &[ShapeMember],
        members: &[ShapeMember],
        timeout: Duration,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let Some(admin) = &self.admin else {
            return Ok(());
        };
        // The nodes that stay come first.
        let (stay, leave): (Vec<_>, Vec<_>) = before.iter().partition(|it| members.contains(it));
        let urls = stay.into_iter().chain(leave).map(|it| it.http.clone());
        let target = Target {
            urls: urls.filter(|it| !it.is_empty()).collect(),
            ..admin.clone()
        };
        let present = Client::new(&target, timeout.min(ANSWER_WITHIN))?;
        let mut wanted = match present.get::<ShapeView>(SHAPE, &[]).await {
            Ok(view) => view.members,
            Err(failure) => {
                outcome.notes.push(format!(
                    "the cluster does not answer, so it knows of no new or moved member; if it should run, repeat this command when it does ({})",
                    failure.reason().lines().next().unwrap_or_default()
                ));
                return Ok(());
            }
        };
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
                }
            }
        }
        if !steps.is_empty() {
            let shape = ClusterShape {
                members: wanted,
                groups: Vec::new(),
                places: None,
            };
            let path = format!("{SHAPE}?dry_run={}", outcome.dry_run);
            let client = Client::new(&target, timeout)?;
            let plan: ShapePlan = client
                .put_json(&path, &shape)
                .await
                .map_err(|it| it.and(REMOVED))?;
            outcome.steps.extend(steps);
            outcome.notes.extend(plan.warnings);
        }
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
