//! Finds the circles in a graph of imports.

use std::collections::{BTreeMap, BTreeSet};

/// Which module imports which, with one place as evidence.
#[derive(Default)]
pub(super) struct Graph(BTreeMap<String, BTreeMap<String, String>>);

/// A strongly connected component: each of its modules imports all others, directly or not.
pub(super) struct Circle {
    /// The names in alphabetical order, with spaces between them.
    pub(super) modules: String,
    /// The imports between these modules, one per line.
    pub(super) evidence: String,
}

impl Graph {
    pub(super) fn add(&mut self, from: &str, to: &str, place: String) {
        if from != to {
            let imports = self.0.entry(from.to_owned()).or_default();
            imports.entry(to.to_owned()).or_insert(place);
        }
    }

    /// Returns the importing module, the imported module and the place of each import.
    pub(super) fn imports(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.0.iter().flat_map(|(from, imports)| {
            let imports = imports.iter();
            imports.map(|(to, place)| (from.as_str(), to.as_str(), place.as_str()))
        })
    }

    pub(super) fn circles(&self) -> Vec<Circle> {
        let modules = self.0.keys().map(String::as_str);
        let reached: BTreeMap<_, _> = modules.map(|it| (it, self.reached_from(it))).collect();
        let mut circles = Vec::new();
        for (module, others) in &reached {
            let leads_back =
                |other: &&str| reached.get(other).is_some_and(|it| it.contains(module));
            let members: Vec<&str> = others.iter().copied().filter(leads_back).collect();
            if members.first() != Some(module) {
                continue;
            }
            let lines: Vec<String> = self
                .imports()
                .filter(|(from, to, _)| members.contains(from) && members.contains(to))
                .map(|(from, to, place)| format!("      {from} → {to} ({place})"))
                .collect();
            circles.push(Circle {
                modules: members.join(" "),
                evidence: lines.join("\n"),
            });
        }
        circles
    }

    fn reached_from<'a>(&'a self, start: &'a str) -> BTreeSet<&'a str> {
        let (mut reached, mut pending) = (BTreeSet::new(), vec![start]);
        while let Some(module) = pending.pop() {
            let next = self.0.get(module).into_iter().flat_map(BTreeMap::keys);
            pending.extend(next.map(String::as_str).filter(|it| reached.insert(*it)));
        }
        reached
    }
}
