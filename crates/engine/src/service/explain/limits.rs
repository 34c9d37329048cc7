//! Explains which holders a step or a run waits for.

use std::collections::BTreeSet;

use meson_core::automation::limits::{Limit, Request};
use meson_core::definition::Step;
use meson_core::ids::TaskId;
use meson_core::run::record::{StepPhase, StepRecord};
use meson_core::run::{Records, RunHeader, StepState, status};
use meson_core::units::Timestamp;
use meson_protocol::api::Reason;

use super::Engine;
use crate::catalog::limits::{Claim, Holder};

/// Holders that an explanation names.
const NAMED: usize = 10;

impl Engine {
    /// Returns an explanation for the first claim without slots, and its holders. `None`: there is no
    /// such claim.
    pub(super) async fn explain_claims(&self, claims: &[Claim]) -> Option<(String, Vec<Reason>)> {
        for claim in claims {
            match self.read_limit(&claim.limit).await {
                Ok(limit) => {
                    if let Some(summary) = describe(claim, &limit) {
                        let runs: Vec<String> =
                            limit.holders.iter().take(NAMED).map(run_of).collect();
                        let hidden = self.hidden_runs(runs.into_iter()).await;
                        return Some((summary, holders(&limit, &hidden)));
                    }
                }
                Err(error) => return Some((error.to_string(), Vec::new())),
            }
        }
        None
    }
}

/// Returns the slot that a queued run waits for. `None`: the run is not queued.
pub(super) fn claim_of_queued(records: &dyn Records, header: &RunHeader) -> Option<Claim> {
    let status = status(records)?;
    let claim = Claim::of_run(header, status.generation, Timestamp(0));
    claim.filter(|_| status.is_new())
}

/// Returns whether an attempt may wait for slots.
pub(super) fn may_wait(step: &Step, record: &StepRecord) -> bool {
    let is_ready = record.phase == StepPhase::Attempt && record.state == StepState::Ready;
    is_ready && !step.limits.is_empty()
}

/// Returns all slots that an attempt needs before it requests resources.
pub(super) fn claims_of(
    records: &dyn Records,
    header: &RunHeader,
    step: &Step,
    task: &TaskId,
) -> Vec<Claim> {
    let run = Claim::of_run(
        header,
        status(records).map_or(0, |status| status.generation),
        Timestamp(0),
    );
    let attempt = Claim::of_attempt(task, &step.limits, Timestamp(0));
    run.into_iter().chain(attempt).collect()
}

/// Describes why a claim waits. `None`: it has its slots, or gets them now.
fn describe(claim: &Claim, limit: &Limit) -> Option<String> {
    let Claim {
        limit: name,
        request,
    } = claim;
    if limit.holds(&request.holder) {
        return None;
    }
    let Some(slots) = limit.slots_with(request.max) else {
        return Some(format!(
            "limit {name} does not exist; create it with `mesonctl limit set {name} N`"
        ));
    };
    let used = limit.used();
    let ahead = limit.position(&request.holder).unwrap_or(limit.queue.len());
    if ahead == 0 && used == 0 && slots > 0 {
        return None;
    }
    let mut text = match name.strip_prefix("workflow/") {
        Some(workflow) => {
            format!("waiting for other runs: workflow {workflow} has max_runs = {slots}")
        }
        None => {
            let needs = request.slots;
            format!(
                "waiting for limit {name}: {used} of {slots} slots are in use, the step needs {needs}"
            )
        }
    };
    match ahead {
        0 => {}
        1 => text.push_str("; 1 request is ahead"),
        n => text.push_str(&format!("; {n} requests are ahead")),
    }
    Some(text)
}

fn run_of(request: &Request) -> String {
    match Holder::read(&request.holder) {
        Some(Holder::Run(run, _)) => run.to_string(),
        Some(Holder::Attempt(task)) => task.run.to_string(),
        None => request.holder.clone(),
    }
}

/// Describes the first holders. The runs in `hidden` are not named.
fn holders(limit: &Limit, hidden: &BTreeSet<String>) -> Vec<Reason> {
    let named =
        limit
            .holders
            .iter()
            .take(NAMED)
            .map(|request| match hidden.contains(&run_of(request)) {
                true => format!(
                    "a run of another owner holds {} of the slots",
                    request.slots
                ),
                false => describe_holder(request),
            });
    let more = limit.holders.len().saturating_sub(NAMED);
    let more = (more > 0).then(|| format!("{more} others hold slots"));
    let texts = named.chain(more);
    texts.map(|text| Reason::new("limit", text)).collect()
}

fn describe_holder(request: &Request) -> String {
    let since = request.since.to_rfc3339();
    let holder = match Holder::read(&request.holder) {
        Some(Holder::Run(run, _)) => return format!("run {run} is active since {since}"),
        Some(Holder::Attempt(task)) if task.path.0.is_empty() => {
            format!("run {} step {}", task.run, task.step)
        }
        Some(Holder::Attempt(task)) => {
            format!(
                "run {} step {} iteration {}",
                task.run, task.step, task.path
            )
        }
        None => request.holder.clone(),
    };
    match request.slots {
        1 => format!("{holder} holds 1 slot since {since}"),
        n => format!("{holder} holds {n} slots since {since}"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use meson_core::units::Timestamp;

    use super::*;

    fn claim(task: &str, slots: u32) -> Claim {
        let limits = BTreeMap::from([("warehouse".to_owned(), slots)]);
        Claim::of_attempt(&task.parse().unwrap(), &limits, Timestamp(0)).remove(0)
    }

    #[test]
    fn explanation_names_the_holders_of_a_limit() {
        let mut limit = Limit::default();
        let (first, second) = (claim("w-1.load.3.1", 1), claim("w-2.load.1", 2));
        assert_eq!(
            describe(&first, &limit).unwrap(),
            "limit warehouse does not exist; create it with `mesonctl limit set warehouse N`"
        );
        limit.set(Some(2), Timestamp(0));
        assert_eq!(describe(&first, &limit), None, "about to get its slot");
        limit.join(first.request.clone(), Timestamp(0));
        assert_eq!(describe(&first, &limit), None);
        limit.join(second.request.clone(), Timestamp(0));
        assert_eq!(
            describe(&second, &limit).unwrap(),
            "waiting for limit warehouse: 1 of 2 slots are in use, the step needs 2"
        );
        let third = describe(&claim("w-3.load.1", 1), &limit).unwrap();
        assert!(
            third.ends_with("the step needs 1; 1 request is ahead"),
            "{third}"
        );
        assert_eq!(
            holders(&limit, &BTreeSet::new())[0].text,
            "run w-1 step load iteration 3 holds 1 slot since 1970-01-01T00:00:00.000Z"
        );
    }
}
