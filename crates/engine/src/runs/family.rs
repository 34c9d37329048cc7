//! Reads the [facts](meson_core::run::facts) of a run, of its callers, and of the runs that they have called.

use std::collections::{BTreeSet, VecDeque};

use meson_core::ids::{Attempt, RunId, TaskId};
use meson_core::run::RunHeader;
use meson_core::run::facts::{Call, Facts, redone_after};
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use super::ids::child_run_id;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::machine::codec;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Maximum number of called runs that are read.
const MAX_CALLED: usize = 200;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) header: RunHeader,
    pub(crate) is_confined: bool,
    pub(crate) facts: Facts,
    /// The steps that a retry has started again since the time in the question.
    pub(crate) redone: BTreeSet<String>,
    /// Whether it is an iteration of a loop, or inside of one.
    #[serde(skip)]
    pub(crate) is_iteration: bool,
}

/// The run, then its callers, then the called runs. Runs of other owners are left out, because they may be private.
/// So are the loops of the callers, whose other iterations do other work.
#[derive(Debug, Default)]
pub(crate) struct Family {
    /// Empty: the run does not exist.
    pub(crate) members: Vec<Member>,
    /// The steps with iterations that were not read.
    pub(crate) cut: BTreeSet<String>,
}

impl Family {
    pub(crate) async fn read(
        node: &Node,
        run: &RunId,
        since: Option<Timestamp>,
    ) -> Result<Self, EngineError> {
        let (mut family, mut next) = (Self::default(), Some(run.clone()));
        while let Some(run) = next.take()
            && let Some(member) = member(node, run, since).await?
            && family.has_owner_of(&member)
        {
            let parent = member.header.parent.as_ref();
            next = parent.and_then(|it| Some(it.parse::<TaskId>().ok()?.run));
            family.members.push(member);
        }
        let (callers, mut open) = (
            1..family.members.len(),
            VecDeque::from_iter(0..family.members.len()),
        );
        while let Some(position) = open.pop_front() {
            let caller = family.members[position].clone();
            family.cut.extend(caller.facts.cut);
            let is_wanted = |it: &Call| it.path.0.is_empty() || !callers.contains(&position);
            for call in caller.facts.calls.into_iter().filter(is_wanted) {
                if family.members.len() > MAX_CALLED {
                    family.cut.insert(call.step);
                } else if let Some(mut called) = called(node, &caller.header, &call, since).await?
                    && family.has_owner_of(&called)
                    && !family.has(&called.header.id)
                {
                    called.is_iteration = caller.is_iteration || !call.path.0.is_empty();
                    open.push_back(family.members.len());
                    family.members.push(called);
                }
            }
        }
        Ok(family)
    }

    pub(crate) fn has(&self, run: &RunId) -> bool {
        self.members.iter().any(|it| it.header.id == *run)
    }

    pub(crate) fn facts(&self) -> impl Iterator<Item = &Facts> {
        self.members.iter().map(|it| &it.facts)
    }

    fn has_owner_of(&self, other: &Member) -> bool {
        self.members
            .first()
            .is_none_or(|it| it.header.owner == other.header.owner)
    }
}

/// Returns the newest run that a step has started.
async fn called(
    node: &Node,
    caller: &RunHeader,
    call: &Call,
    since: Option<Timestamp>,
) -> Result<Option<Member>, EngineError> {
    for attempt in (1..=call.attempt.0).rev().map(Attempt) {
        let task = TaskId::of_attempt(&caller.id, &call.step, &call.path, attempt);
        let ending = node.topology().ending_of(&caller.id);
        let id = child_run_id(&call.workflow, &task, ending, caller.date_of_children());
        if let Some(found) = member(node, id.map_err(codec)?, since).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

pub(crate) async fn member(
    node: &Node,
    run: RunId,
    since: Option<Timestamp>,
) -> Result<Option<Member>, EngineError> {
    match node
        .call(&ShardKey::run(&run), ReadFacts { run, since })
        .await
    {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        found => found.map(|it| Some(*it)),
    }
}

shard_call! {
    struct ReadFacts {
        run: RunId,
        since: Option<Timestamp>,
    } -> Box<Member>;
}

impl ShardCall for ReadFacts {
    const ACTION: &'static str = "read the data and the decisions of the run";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Box<Member>, EngineError> {
        let reader = leader.read().await?;
        let header = reader.existing_header(&self.run)?;
        let plan = reader.plan(&header, leader.node.definitions())?;
        let is_retried = reader
            .status(&self.run)?
            .is_some_and(|it| it.generation > 0);
        let member = meson_consensus::blocking(move || {
            let records = reader.records(&self.run);
            let redone = self
                .since
                .filter(|_| is_retried)
                .map(|it| redone_after(&plan, &records, it));
            Box::new(Member {
                header,
                is_confined: !plan.definition().residency.is_anywhere(),
                facts: Facts::of(&plan, &records),
                redone: redone.unwrap_or_default(),
                is_iteration: false,
            })
        });
        member.await.map_err(codec)
    }
}
