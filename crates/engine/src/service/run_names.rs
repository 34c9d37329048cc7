//! Finds the run that a short id or `last` names.

use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_protocol::api::{FindRun, FoundRun, MissingShard};
use serde_json::json;

use super::lists::REACHABLE_TIMEOUT;
use super::{Coverage, Engine, RunFilter};
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, ErrorKind, listed};
use crate::foundation::layout::ShardKey;
use crate::runs::summary::ReadSummary;

const ACTION: &str = "choose a run";
/// A generated id has at least this many characters after the name of its workflow.
const GENERATED: usize = 12;
/// A short id has at least this many of them.
const SHORTEST: usize = 4;
/// Runs that the error about an ambiguous id names.
const NAMED: usize = 5;

impl Engine {
    /// Returns the run that a user means. A run with exactly this id comes first, unless it has another owner: users can choose ids.
    /// `token` is the name of the user's token, and `owners` are its owners. `None`: the cluster has no tokens.
    ///
    /// # Errors
    /// The name is ambiguous, the user has no last run, or an unavailable shard may have the run.
    #[boxed]
    pub async fn find_run(
        &self,
        query: &FindRun,
        token: Option<&str>,
        owners: Option<&[Owner]>,
    ) -> Result<FoundRun, EngineError> {
        let FindRun {
            name,
            workflow,
            script,
            partial,
        } = query;
        let refuse = |reason, remedy: &str| EngineError::BadInput {
            action: ACTION,
            reason,
            remedy: remedy.to_owned(),
        };
        let Ok(id) = name.parse::<RunId>() else {
            return Ok(FoundRun::default());
        };
        let (mut ids, mut missing) = (Vec::new(), Vec::new());
        if let Some(owner) = self.owner_if_reachable(&id, &mut missing).await? {
            if owners.is_none_or(|it| it.contains(&owner)) {
                return Ok(FoundRun {
                    id: Some(id),
                    missing,
                });
            }
            ids.extend((name != "last").then_some(id));
        }
        if name == "last" {
            let only = workflow
                .iter()
                .map(|it| format!(" && workflow == {}", json!(it)));
            let condition = format!(
                "started_by == {} && !called{}",
                json!(token),
                String::from_iter(only)
            );
            if let Some(script) = script {
                let same = format!("{condition} && {}", script_condition(script));
                ids = self.search("", same, 1, &mut missing).await?;
            }
            if ids.is_empty() {
                ids = self.search("", condition, 1, &mut missing).await?;
            }
        } else if let Some(condition) = short_id_condition(name) {
            ids.splice(
                ..0,
                self.search(name, condition, NAMED, &mut missing).await?,
            );
        }

        if ids.len() > 1 {
            let more = if ids.len() >= NAMED {
                ", and maybe others"
            } else {
                ""
            };
            let reason = format!("{name} is short for {}{more}", listed(ids));
            return Err(refuse(reason, "use more characters"));
        }
        let id = ids.pop();
        if let Some(MissingShard { reason, .. }) =
            missing.first().filter(|_| !partial || id.is_none())
        {
            let remedy = match &id {
                Some(id) => format!("if you mean {id}, use that id"),
                None => "use its full id".to_owned(),
            };
            let reason =
                format!("{name} may mean a run in an unavailable shard ({reason}); {remedy}");
            return Err(EngineError::Unavailable {
                action: ACTION,
                reason,
            });
        }
        if name == "last" && id.is_none() {
            let of = String::from_iter(workflow.iter().map(|it| format!(" of {it}")));
            return Err(EngineError::BadInput {
                action: "find your last run",
                reason: format!("you have not started one{of} with this token"),
                remedy: "use the id of a run; `mesonctl runs` lists them".to_owned(),
            });
        }
        Ok(FoundRun { id, missing })
    }

    /// Returns the owner of a visible run. Adds its shard to `missing` if that does not answer.
    async fn owner_if_reachable(
        &self,
        run: &RunId,
        missing: &mut Vec<MissingShard>,
    ) -> Result<Option<Owner>, EngineError> {
        let Some(shard) = self.node.shard_at(&ShardKey::run(run)) else {
            return Ok(None);
        };
        let call = ReadSummary { run: run.clone() };
        match self
            .node
            .call_unless_lost(&shard, call, REACHABLE_TIMEOUT)
            .await
        {
            Ok(run) => Ok(Some(run.owner).filter(|it| self.shows(it))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) if error.is_transient() => {
                missing.push(MissingShard {
                    shard: shard.id().to_string(),
                    reason: error.to_string(),
                });
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the newest runs that fulfill a condition. Adds the shards that do not answer to `missing`.
    async fn search(
        &self,
        id_part: &str,
        condition: String,
        limit: usize,
        missing: &mut Vec<MissingShard>,
    ) -> Result<Vec<RunId>, EngineError> {
        let filter = RunFilter {
            condition: Some(condition),
            ..RunFilter::default()
        };
        let (mut ids, mut after) = (Vec::new(), None);
        loop {
            let page = self.find_runs_with(
                id_part,
                filter.clone(),
                after.as_deref(),
                limit - ids.len(),
                Coverage::Reachable,
            );
            let page = page.await?;
            ids.extend(page.items.into_iter().map(|it| it.id));
            for shard in page.missing {
                if missing.iter().all(|it| it.shard != shard.shard) {
                    missing.push(shard);
                }
            }
            after = page.next;
            if after.is_none() || ids.len() >= limit {
                return Ok(ids);
            }
        }
    }
}

/// Returns the condition for the runs that have this short id. `None`: it cannot be one.
fn short_id_condition(name: &str) -> Option<String> {
    let end = name.rsplit('-').next().unwrap_or(name);
    let has_workflow = end != name;
    let is_plain = name
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it));
    if end.len() < SHORTEST || !is_plain || (has_workflow && end.len() >= GENERATED) {
        return None;
    }
    let start = if has_workflow { '^' } else { '-' };
    let rest = GENERATED.saturating_sub(end.len());
    Some(format!(
        "id.contains('{name}') && id.matches('{start}{name}[^-]{{{rest},}}$')"
    ))
}

/// Returns a condition for the runs whose command has a word, or a path that ends with it.
fn script_condition(script: &str) -> String {
    let letters = script.chars().map(|it| match it.is_alphanumeric() {
        true => it.to_string(),
        false => format!("\\x{{{:x}}}", u32::from(it)),
    });
    let pattern = format!("(^|[ /'])(?:{})([ ';]|$)", String::from_iter(letters));
    format!(
        "'command' in tags && tags.command.matches({})",
        json!(pattern)
    )
}
