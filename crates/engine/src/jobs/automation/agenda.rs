//! The timers of a driver. The timer of a busy subject waits until it is released.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::automation::Subject;
use meson_core::units::Timestamp;

#[derive(Default)]
pub(super) struct Agenda {
    times: BTreeMap<Subject, Timestamp>,
    /// The timers of the subjects that are not busy.
    queue: BTreeSet<(Timestamp, Subject)>,
    busy: BTreeSet<Subject>,
}

impl Agenda {
    /// Sets a timer, unless the subject has an earlier one.
    pub(super) fn set(&mut self, subject: Subject, mut at: Timestamp) {
        if let Some(known) = self.times.get(&subject) {
            at = at.min(*known);
            self.queue.remove(&(*known, subject.clone()));
        }
        if !self.busy.contains(&subject) {
            self.queue.insert((at, subject.clone()));
        }
        self.times.insert(subject, at);
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Returns a subject whose time has come. It is busy from now on.
    pub(super) fn take(&mut self, now: Timestamp) -> Option<Subject> {
        self.next().filter(|at| *at <= now)?;
        let (_, subject) = self.queue.pop_first()?;
        self.times.remove(&subject);
        self.busy.insert(subject.clone());
        Some(subject)
    }

    pub(super) fn release(&mut self, subject: Subject) {
        self.busy.remove(&subject);
        self.queue
            .extend(self.times.get(&subject).copied().map(|at| (at, subject)));
    }
}
