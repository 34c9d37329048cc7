//! Calls of the operator API, `POST /api/v1`.
//! See <https://github.com/apache/mesos/blob/master/include/mesos/v1/master/master.proto>.
//!
//! Only calls that change the cluster are supported. [`Master::summary`] describes its state.

use meson_mesos::types::{AgentId, DurationInfo, FrameworkId};
use serde::Deserialize;

use super::decode::{ErrorText, convert, object};
use super::drain::Drain;
use super::input::{Output, Reply};
use super::maintenance::{MachineId, Schedule};
use super::state::Master;
use crate::clock::Moment;

/// A call of an operator.
#[derive(Clone, Debug, PartialEq)]
pub enum OperatorCall {
    /// Replaces the maintenance schedule.
    Schedule(Schedule),
    /// Starts maintenance: the machines are down now.
    MachinesDown(Vec<MachineId>),
    /// Ends maintenance: the machines are up again.
    MachinesUp(Vec<MachineId>),
    /// Stops offers of an agent and kills its tasks.
    Drain(AgentId, Drain),
    /// Stops offers of an agent.
    Deactivate(AgentId),
    /// Offers an agent again after a drain or deactivation.
    Reactivate(AgentId),
    /// Removes an agent that will never return.
    MarkGone(AgentId),
    /// Removes a framework and kills its tasks.
    Teardown(FrameworkId),
}

/// A duration as protobuf writes it (`seconds`, `nanos`) or as Mesos does (`nanoseconds`).
#[derive(Deserialize)]
struct WireDuration {
    #[serde(default)]
    seconds: i64,
    #[serde(default)]
    nanos: i64,
    #[serde(default)]
    nanoseconds: i64,
}

impl From<WireDuration> for DurationInfo {
    fn from(wire: WireDuration) -> Self {
        let nanoseconds = wire.seconds.saturating_mul(1_000_000_000);
        Self {
            nanoseconds: nanoseconds
                .saturating_add(wire.nanos)
                .saturating_add(wire.nanoseconds),
        }
    }
}

/// Decodes a call of `POST /api/v1`. Errors have the wording of a Mesos master.
pub(super) fn decode(body: &[u8]) -> Result<OperatorCall, ErrorText> {
    let call = object(body)?;
    let kind = call["type"].as_str().unwrap_or_default();
    let field = kind.to_ascii_lowercase();
    let body = &call[&field];
    let present = || {
        body.is_object().then_some(body).ok_or_else(|| {
            format!("Failed to validate master::Call: Expecting '{field}' to be present")
        })
    };
    let agent_id = || {
        present()?["agent_id"]["value"]
            .as_str()
            .map(AgentId::new)
            .ok_or_else(|| convert(format!("Missing required fields: {field}.agent_id")))
    };
    let machines = || {
        let list = present()?.get("machines").cloned().unwrap_or_default();
        Vec::<MachineId>::deserialize(&list).map_err(convert)
    };
    Ok(match kind {
        "MARK_AGENT_GONE" => OperatorCall::MarkGone(agent_id()?),
        "DEACTIVATE_AGENT" => OperatorCall::Deactivate(agent_id()?),
        "REACTIVATE_AGENT" => OperatorCall::Reactivate(agent_id()?),
        "DRAIN_AGENT" => {
            let agent_id = agent_id()?;
            let grace = &body["max_grace_period"];
            if grace.is_string() {
                return Err(convert(
                    "Not expecting a JSON string for field 'max_grace_period'",
                ));
            }
            let grace = Option::<WireDuration>::deserialize(grace);
            let drain = Drain {
                max_grace_period: grace.map_err(convert)?.map(Into::into),
                mark_gone: body["mark_gone"].as_bool().unwrap_or(false),
            };
            OperatorCall::Drain(agent_id, drain)
        }
        "UPDATE_MAINTENANCE_SCHEDULE" => {
            let schedule = present()?.get("schedule").cloned().unwrap_or_default();
            let schedule = Schedule::deserialize(&schedule);
            OperatorCall::Schedule(schedule.map_err(convert)?)
        }
        "START_MAINTENANCE" => OperatorCall::MachinesDown(machines()?),
        "STOP_MAINTENANCE" => OperatorCall::MachinesUp(machines()?),
        _ => return Err(format!("unsupported operator call '{kind}'")),
    })
}

impl Master {
    pub(super) fn operator_call(
        &mut self,
        call: OperatorCall,
        now: Moment,
        out: &mut Vec<Output>,
    ) -> Reply {
        match call {
            OperatorCall::Schedule(schedule) => self.plan_maintenance(schedule, now, out),
            OperatorCall::MachinesDown(machines) => self.machines_down(machines, now, out),
            OperatorCall::MachinesUp(machines) => self.machines_up(&machines, out),
            OperatorCall::Drain(agent_id, drain) => {
                self.deactivate_agent(&agent_id, Some(drain), out)
            }
            OperatorCall::Deactivate(agent_id) => self.deactivate_agent(&agent_id, None, out),
            OperatorCall::Reactivate(agent_id) => self.reactivate_agent(&agent_id, out),
            OperatorCall::MarkGone(agent_id) => {
                self.mark_gone(&agent_id, now, out);
                Reply::Ok
            }
            OperatorCall::Teardown(framework_id) => {
                if !self.frameworks.contains_key(&framework_id) {
                    let why = "No framework found with specified ID";
                    return Reply::BadRequest(why.to_owned());
                }
                self.remove_framework(&framework_id, out);
                Reply::Ok
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_calls_are_rejected_with_the_cause() {
        for (body, why) in [
            (
                "{",
                "Failed to parse body into JSON: syntax error at line 1 near: ",
            ),
            (
                "[]",
                "Failed to convert JSON into Call protobuf: Expecting a JSON object",
            ),
            (
                r#"{"type":"GET_AGENTS"}"#,
                "unsupported operator call 'GET_AGENTS'",
            ),
            (
                r#"{"type":"MARK_AGENT_GONE"}"#,
                "Failed to validate master::Call: Expecting 'mark_agent_gone' to be present",
            ),
            (
                r#"{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"S0"},"max_grace_period":"3s"}}"#,
                "Failed to convert JSON into Call protobuf: Not expecting a JSON string for field \
                 'max_grace_period'",
            ),
        ] {
            assert_eq!(decode(body.as_bytes()).unwrap_err(), why);
        }
    }

    #[test]
    fn grace_periods_may_be_protobuf_durations() {
        let call = decode(
            br#"{"type":"DRAIN_AGENT","drain_agent":{"agent_id":{"value":"S0"},"max_grace_period":{"seconds":3}}}"#,
        );
        let Ok(OperatorCall::Drain(_, drain)) = call else {
            panic!("{call:?}");
        };
        let grace = drain.max_grace_period.unwrap();
        assert_eq!(grace.nanoseconds, 3_000_000_000);
    }
}
