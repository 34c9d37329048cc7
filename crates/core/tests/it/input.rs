//! Inputs of a run without their optional details.

use std::collections::BTreeMap;

use meson_core::ids::{Attempt, Instance, NodeId};
use meson_core::run::{Input, Outcome};
use serde_json::Value;

pub(crate) fn retry(from: Option<NodeId>) -> Input {
    Input::retry(from, None)
}

pub(crate) fn running(instance: Instance, attempt: Attempt) -> Input {
    Input::Running {
        instance,
        attempt,
        url: None,
    }
}

pub(crate) fn unreachable(instance: Instance, attempt: Attempt) -> Input {
    Input::Unreachable {
        instance,
        attempt,
        reason: None,
    }
}

pub(crate) fn ended(instance: Instance, attempt: Attempt, outcome: Outcome) -> Input {
    Input::Ended {
        instance,
        attempt,
        outcome,
        usage: None,
        reads: None,
    }
}

pub(crate) fn looked_up(instance: Instance, found: Option<BTreeMap<String, Value>>) -> Input {
    Input::ArtifactsLookedUp {
        instance,
        found,
        reuse: None,
        reads: None,
    }
}

pub(crate) fn launching(
    instance: Instance,
    attempt: Attempt,
    pool: &str,
    agent: &str,
    host: &str,
) -> Input {
    Input::Launching {
        instance,
        attempt,
        pool: pool.to_owned(),
        agent: agent.into(),
        host: host.to_owned(),
        mates: Vec::new(),
    }
}
