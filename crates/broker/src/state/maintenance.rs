//! Agents that are about to go down for maintenance. Nothing is placed there any more.

use std::collections::BTreeMap;

use meson_core::matching::Outage;
use meson_core::units::{Duration, Timestamp};

/// Planned maintenance, by agent.
#[derive(Debug, Default)]
pub(super) struct MaintenanceSchedule(BTreeMap<String, Outage>);

impl MaintenanceSchedule {
    pub(super) fn plan(&mut self, agent: String, outage: Outage) {
        self.0.insert(agent, outage);
    }

    pub(super) fn cancel(&mut self, agent: &str) {
        self.0.remove(agent);
    }

    /// Forgets everything: the new session reports planned maintenance again.
    pub(super) fn start_session(&mut self) {
        self.0.clear();
    }

    /// Returns whether maintenance of this agent is planned or has begun. From its announcement on, nothing is placed
    /// there.
    pub(super) fn includes(&self, agent: &str, now: Timestamp) -> bool {
        let outage = self.0.get(agent);
        outage.is_some_and(|outage| outage.until.is_none_or(|until| now < until))
    }

    /// Returns agents whose maintenance starts within `before`.
    pub(super) fn to_vacate(&self, before: Duration, now: Timestamp) -> Vec<&str> {
        let planned = self.0.iter();
        let starts = planned.filter(|(agent, outage)| {
            now.after(before) >= outage.from && self.includes(agent, now)
        });
        starts.map(|(agent, _)| agent.as_str()).collect()
    }

    /// Returns when the next agent has to be vacated.
    pub(super) fn next(&self, before: Duration, now: Timestamp) -> Option<Timestamp> {
        let outages = self.0.values();
        let starts = outages.map(|outage| outage.from.before(before));
        starts.filter(|at| *at > now).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outage(from_s: u64, until_s: Option<u64>) -> Outage {
        Outage {
            from: Timestamp(from_s * 1_000),
            until: until_s.map(|until| Timestamp(until * 1_000)),
        }
    }

    #[test]
    fn agent_is_avoided_until_its_maintenance_ends_or_is_cancelled() {
        let mut schedule = MaintenanceSchedule::default();
        schedule.plan("a".to_owned(), outage(100, Some(150)));
        assert!(schedule.includes("a", Timestamp(0)));
        assert!(!schedule.includes("a", Timestamp(150_000)));
        schedule.cancel("a");
        assert!(!schedule.includes("a", Timestamp(0)));
        schedule.plan("a".to_owned(), outage(100, None));
        assert!(schedule.includes("a", Timestamp(1_000_000)));
    }

    #[test]
    fn agents_are_vacated_before_their_maintenance_starts() {
        let mut schedule = MaintenanceSchedule::default();
        schedule.plan("a".to_owned(), outage(100, Some(150)));
        let before = Duration::from_secs(30);
        assert!(schedule.to_vacate(before, Timestamp(69_999)).is_empty());
        assert_eq!(schedule.next(before, Timestamp(0)), Some(Timestamp(70_000)));
        assert_eq!(schedule.to_vacate(before, Timestamp(70_000)), ["a"]);
        assert!(schedule.to_vacate(before, Timestamp(150_000)).is_empty());
    }
}
