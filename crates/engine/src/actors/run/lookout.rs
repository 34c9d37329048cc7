//! Finds the present state of outside files and packages for the steps of one run.
//!
//! `mesond dev` looks for itself. On a cluster, each look costs a [task](super::check). So one task gets all paths that the run
//! is likely to need, and its answer counts until a step has run.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::journal::Request;
use meson_core::run::judge::{Sight, Sights, Site};
use meson_core::run::{Input, Questions};
use meson_protocol::{check, stamps};
use tokio::sync::Mutex;

use super::check::Checker;
use crate::actors::messages::CHECK_OF_REQUEST;
use crate::runs::earlier::OpenEarlier;

/// A step waits this long for a check. Then its work is in doubt.
const CHECK_OF_STEP: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A dynamic function may have written the input of a cached call itself.
    Cache,
    Takeover,
    /// A user waits for the answer.
    Request,
}

#[derive(Default)]
struct Known {
    /// The value of [`Lookout::clock`] before the check.
    at: u64,
    sights: Sights,
    /// Why the last check has failed. The next steps do not wait for that again.
    failure: Option<String>,
}

pub(super) struct Lookout {
    checker: Checker,
    /// Counts the events after which outside data may differ.
    clock: Cell<u64>,
    /// Its value at the last end of an attempt.
    last_end: Cell<u64>,
    expected: RefCell<BTreeMap<Site, BTreeSet<String>>>,
    /// The runs whose paths are expected.
    sources: Mutex<BTreeSet<RunId>>,
    known: RefCell<BTreeMap<Site, Rc<Mutex<Known>>>>,
}

impl Lookout {
    pub(super) fn new(checker: Checker) -> Rc<Self> {
        Rc::new(Self {
            checker,
            clock: Cell::default(),
            last_end: Cell::default(),
            expected: RefCell::default(),
            sources: Mutex::default(),
            known: RefCell::default(),
        })
    }

    fn is_local(&self) -> bool {
        self.checker.leader.node.options().shells.is_some()
    }

    fn tick(&self) -> u64 {
        self.clock.set(self.clock.get() + 1);
        self.clock.get()
    }

    /// Must get each report before the run decides it. Any step may have changed data, or waited for a change.
    pub(super) fn note(&self, input: &Input) {
        let is_start = |it: &Request| matches!(it, Request::Start { .. });
        match input {
            Input::Ended { .. } => self.last_end.set(self.tick()),
            Input::Dynamic { request, .. } if request.parts().iter().any(is_start) => {
                self.tick();
            }
            _ => {}
        }
    }

    /// Adds the paths of a run to the next checks. It has made one cached result, so it has probably made the others too.
    pub(super) async fn expect_run(&self, run: RunId, owner: Owner) {
        let mut sources = self.sources.lock().await;
        if self.is_local() || !sources.insert(run.clone()) {
            return;
        }
        let open = OpenEarlier {
            may_run: false,
            run,
            owner,
            residency: self.checker.residency.clone(),
        };
        // Without that run, more checks are needed.
        let (loaded, mut questions) = (open.load(&self.checker.leader.node), Questions::default());
        for earlier in Box::pin(loaded).await.unwrap_or_default() {
            questions.add_run(earlier.plan(), earlier.records());
        }
        self.expect(questions.paths);
    }

    /// Adds paths to the next checks.
    pub(super) fn expect(&self, all: BTreeMap<Site, BTreeSet<String>>) {
        let mut expected = self.expected.borrow_mut();
        for (site, paths) in all.into_iter().filter(|_| !self.is_local()) {
            expected.entry(site).or_default().extend(paths);
        }
    }

    /// Returns a sight for each path.
    pub(super) async fn look(
        &self,
        paths: BTreeMap<Site, BTreeSet<String>>,
        purpose: Purpose,
    ) -> BTreeMap<Site, Sights> {
        let (since, within) = match purpose {
            Purpose::Cache => (self.clock.get(), CHECK_OF_STEP),
            Purpose::Takeover => (self.last_end.get(), CHECK_OF_STEP),
            Purpose::Request => (self.tick(), CHECK_OF_REQUEST),
        };
        let look = async |(site, paths): (Site, BTreeSet<String>)| {
            let sights = match self.is_local() {
                true => self.look_here(paths).await,
                false => Box::pin(self.look_there(&site, paths, since, within)).await,
            };
            (site, sights)
        };
        join_all(paths.into_iter().map(look))
            .await
            .into_iter()
            .collect()
    }

    async fn look_here(&self, paths: BTreeSet<String>) -> Sights {
        let key = self.checker.leader.node.secret().name_key();
        let entries = Vec::from_iter(paths.iter().cloned());
        let sights = meson_consensus::blocking(move || stamps::all(entries, &key)).await;
        paths.into_iter().zip(sights.unwrap_or_default()).collect()
    }

    async fn look_there(
        &self,
        site: &Site,
        paths: BTreeSet<String>,
        since: u64,
        within: Duration,
    ) -> Sights {
        let known = Rc::clone(self.known.borrow_mut().entry(site.clone()).or_default());
        self.expect([(site.clone(), paths.clone())].into());
        let mut known = known.lock().await;
        if known.at < since {
            *known = Known::default();
        }
        let end = tokio::time::Instant::now() + within;
        while known.failure.is_none() && paths.iter().any(|it| !known.sights.contains_key(it)) {
            if known.sights.is_empty() {
                known.at = self.clock.get();
            }
            let asked = {
                let expected = self.expected.borrow();
                let others = expected.get(site).into_iter().flatten();
                let all = paths.iter().chain(others.filter(|it| !paths.contains(*it)));
                check::fitting(all.filter(|it| !known.sights.contains_key(*it)))
            };
            let left = end.saturating_duration_since(tokio::time::Instant::now());
            let left = Duration::from_secs(left.as_secs_f32().round() as u64);
            match self.checker.check(site, &asked, left).await {
                Ok(sights) => known.sights.extend(asked.into_iter().zip(sights)),
                Err(why) => known.failure = Some(why),
            }
        }
        let sight = |path: String| {
            let unchecked = || Sight::Unchecked(known.failure.clone().unwrap_or_default());
            let sight = known.sights.get(&path).cloned().unwrap_or_else(unchecked);
            (path, sight)
        };
        paths.into_iter().map(sight).collect()
    }
}
