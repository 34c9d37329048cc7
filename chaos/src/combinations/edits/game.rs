//! A random workflow before and after a random edit.

use std::collections::BTreeMap;
use std::fmt;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::combinations::game::{self, Id, Kind, Node, Process};
use crate::combinations::generate::{self, Means};
use crate::combinations::source::{self, Files};

/// Replaces the `lib.star` of other games.
const PRELUDE: &str = r#"SMALL = {"cpus": 0.01, "mem": MEMORY}
def work(name, args, retries = 0, resources = SMALL, **more):
    files = ["data.txt"] if name == EDITED else []
    env = {"SETTING": SETTING if name == EDITED else "", "DATA": "".join(files), "READS": READS.get(name, "")}
    return command(argv = ["bash", SCRIPT] + args, name = name, retries = retries, outputs = ["v", "list"], resources = resources,
                   env = env, files = files, **more)
"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// More memory, which changes no result.
    Resources,
    Variable,
    File,
    /// The step loses an argument.
    Argument,
    /// Each loop over a list gets another length.
    Items,
    /// The branches of each condition change places.
    Branches,
}

pub struct Game {
    flow: Node,
    /// Steps that read what an earlier step has written to a shared folder.
    reads: BTreeMap<String, String>,
    /// In the first run, this step saves a checkpoint and fails.
    pub(super) failing: Option<Id>,
    edited: Id,
    edit: Edit,
}

impl Game {
    pub fn of_seed(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        loop {
            let flow = generate::game(
                random.random(),
                Means {
                    is_real: true,
                    expires_in: 0,
                },
            )
            .flow;
            let such = |is_such: fn(Kind) -> bool| {
                Vec::from_iter(
                    flow.all()
                        .iter()
                        .filter(|it| is_such(it.kind))
                        .map(|it| it.id),
                )
            };
            // The results of these depend on timing, on a person, or on earlier runs.
            let open =
                such(|it| matches!(it, Kind::Race | Kind::Approval | Kind::Signal | Kind::Alias));
            let plain = such(|it| {
                matches!(
                    it,
                    Kind::Process(
                        Process::Plain | Process::Flaky | Process::Training | Process::Limited
                    )
                )
            });
            if !open.is_empty() || plain.len() < 2 {
                continue;
            }
            let editable = [
                such(|it| it == Kind::Process(Process::Cached)),
                plain.clone(),
            ]
            .concat();
            let mut edits = vec![
                Edit::Resources,
                Edit::Variable,
                Edit::Variable,
                Edit::File,
                Edit::Argument,
            ];
            edits.extend(
                such(|it| matches!(it, Kind::Each(_)))
                    .iter()
                    .map(|_| Edit::Items),
            );
            edits.extend(such(|it| it == Kind::When).iter().map(|_| Edit::Branches));
            return Self {
                reads: reads(&flow, &plain, &mut random),
                failing: plain
                    .choose(&mut random)
                    .copied()
                    .filter(|_| random.random_ratio(3, 4)),
                edited: editable[random.random_range(0..editable.len())],
                edit: edits[random.random_range(0..edits.len())],
                flow,
            };
        }
    }

    /// Returns whether the second run must compute no value again.
    pub(super) fn keeps_all_work(&self) -> bool {
        let repeats = |it: &&Node| match it.kind {
            Kind::Each(rules) => rules.is_tolerant,
            kind => kind == Kind::Guarded,
        };
        self.edit == Edit::Resources && !self.flow.all().iter().any(repeats)
    }

    pub(super) fn files(&self, name: &str, script: &str, is_edited: bool) -> Files {
        let has = |edit| is_edited && self.edit == edit;
        let mut flow = self.flow.clone();
        if is_edited {
            self.change(&mut flow);
        }
        let mut files = source::files(
            &game::Game {
                flow,
                moves: Vec::new(),
            },
            name,
            script,
        );
        let (memory, setting) = (
            if has(Edit::Resources) { "96m" } else { "64m" },
            has(Edit::Variable),
        );
        let constants = format!(
            "SCRIPT = {script:?}\nMEMORY = {memory:?}\nEDITED = 's{}'\nSETTING = '{setting}'\nREADS = {:?}\n",
            self.edited, self.reads
        );
        files.insert("lib.star".to_owned(), constants + PRELUDE);
        files.insert("data.txt".to_owned(), has(Edit::File).to_string());
        files
    }

    fn change(&self, node: &mut Node) {
        match (self.edit, &mut node.kind) {
            (Edit::Argument, _) if node.id == self.edited => {
                node.uses.truncate(node.uses.len().saturating_sub(1))
            }
            (Edit::Items, Kind::Each(rules)) => rules.count = rules.count % 3 + 1,
            (Edit::Branches, Kind::When) => node.children.reverse(),
            _ => {}
        }
        node.children.iter_mut().for_each(|it| self.change(it));
    }
}

/// Chooses for each step an earlier one that runs exactly once.
fn reads(flow: &Node, steps: &[Id], random: &mut StdRng) -> BTreeMap<String, String> {
    let (mut reads, mut earlier) = (BTreeMap::new(), Vec::<Id>::new());
    for part in &flow.children {
        let own = steps.iter().filter(|it| part.contains(**it));
        reads
            .extend(own.clone().filter_map(|it| {
                Some((format!("s{it}"), format!("s{}", earlier.choose(random)?)))
            }));
        earlier.extend(
            own.filter(|it| !flow.encloses(**it, |kind| kind.is_loop() || kind == Kind::When)),
        );
    }
    reads
}

impl fmt::Display for Game {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, text) in self
            .files("game", "", false)
            .iter()
            .filter(|it| it.0.ends_with(".star"))
        {
            write!(f, "# {name}\n{text}")?;
        }
        write!(f, "failing step: {:?}, edit: {:?}", self.failing, self.edit)
    }
}
