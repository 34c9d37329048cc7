//! One shard with a driver that can be restarted at any time. Other shards answer at once.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use meson_core::automation::days::Turn;
use meson_core::automation::news::{News, NewsEvent, NewsPage};
use meson_core::automation::notifications::PreviousEnd;
use meson_core::automation::outbox::{Occasion, Starts, workflow_of};
use meson_core::automation::signals::Signal;
use meson_core::automation::triggers::{EventFacts, Positions};
use meson_core::automation::workflows::{Deployment, Request, WorkflowChange, WorkflowEntry};
use meson_core::automation::{
    Answer, Changes, Entry, Error, Input, Kind, Question, Reply, RunFacts, State, Store, Subject,
    Timing, decide,
};
use meson_core::definition::Automation;
use meson_core::ids::RunId;
use meson_core::owner::Owners;
use meson_core::run::{RunState, codec};
use meson_core::units::{Duration, Timestamp};

use crate::flow::step;

/// 2026-12-23T00:00:00Z.
pub(super) const START: Timestamp = Timestamp(1_797_984_000_000);

pub(super) fn id_of(Turn(time, number): Turn) -> String {
    match number {
        0 => time.to_rfc3339(),
        _ => format!("{}r{number}", time.to_rfc3339()),
    }
}

#[derive(Default)]
pub(super) struct Stored {
    pub(super) entries: BTreeMap<String, Vec<u8>>,
    pub(super) runs: BTreeMap<RunId, RunFacts>,
}

impl Store for Stored {
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.entries.get(key).cloned())
    }

    fn scan(&self, prefix: &str, limit: usize) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let from = self.entries.range(prefix.to_owned()..);
        let found = from
            .take_while(|(key, _)| key.starts_with(prefix))
            .take(limit);
        Ok(found
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn run(&self, run: &RunId) -> Result<Option<RunFacts>, Error> {
        Ok(self.runs.get(run).cloned())
    }
}

pub(super) struct Shard {
    pub(super) stored: Stored,
    pub(super) news: Vec<News>,
    pub(super) now: Timestamp,
    pub(super) owners: Owners,
    /// The started runs by workflow and id, and whether they are active.
    pub(super) started: BTreeMap<(String, String), bool>,
    /// The id and time of each attempt to send a notification.
    pub(super) notified: Vec<(String, Timestamp)>,
    pub(super) target_fails: bool,
    /// Whether the shards of the runs do not answer.
    pub(super) is_region_lost: bool,
    /// Selects starts that get no answer.
    pub(super) waits: fn(&Starts) -> bool,
    pub(super) previous_end: Option<(Timestamp, RunState)>,
    timers: BTreeMap<Subject, Timestamp>,
    questions: VecDeque<(Subject, Question)>,
}

impl Shard {
    pub(super) fn new() -> Self {
        Self {
            stored: Stored::default(),
            news: Vec::new(),
            now: START,
            owners: Owners::default(),
            started: BTreeMap::new(),
            notified: Vec::new(),
            target_fails: false,
            is_region_lost: false,
            waits: |_| false,
            previous_end: None,
            timers: BTreeMap::new(),
            questions: VecDeque::new(),
        }
    }

    pub(super) fn try_decide(&mut self, input: Input) -> Result<Reply, Error> {
        let subject = match &input {
            Input::Wake(subject) | Input::Answer(subject, _) => Some(subject.clone()),
            _ => None,
        };
        let state = State {
            store: &self.stored,
            pending: &Changes::new(),
            now: self.now,
            shards: 1,
            timing: Timing {
                check_holders: Duration::from_secs(10),
                notify_retry: Duration::from_secs(2),
            },
        };
        let decision = decide(&state, input)?;
        for (key, value) in decision.changes {
            match value {
                Some(value) => self.stored.entries.insert(key, value),
                None => self.stored.entries.remove(&key),
            };
        }
        self.news.extend(decision.news);
        for (subject, at) in decision.timers {
            let known = self.timers.entry(subject).or_insert(at);
            *known = at.min(*known);
        }
        self.questions.extend(
            decision
                .question
                .map(|question| (subject.unwrap(), question)),
        );
        Ok(decision.reply)
    }

    pub(super) fn decide(&mut self, input: Input) -> Reply {
        self.try_decide(input).unwrap()
    }

    /// Loses timers and questions. With `after_effect`, the open questions have reached their receivers.
    pub(super) fn restart(&mut self, after_effect: bool) {
        for (subject, question) in std::mem::take(&mut self.questions) {
            if after_effect {
                self.answer(&subject, question);
            }
        }
        self.timers.clear();
        for (kind, table) in Kind::TABLES {
            let names = self
                .stored
                .entries
                .keys()
                .filter_map(|key| key.strip_prefix(table));
            self.timers
                .extend(names.map(|name| (kind.named(name), Timestamp(0))));
        }
    }

    /// Decides about one timer or answer. Returns false if there is none.
    pub(super) fn step(&mut self) -> bool {
        let busy: BTreeSet<&Subject> = self.questions.iter().map(|it| &it.0).collect();
        let due = self
            .timers
            .iter()
            .find(|(subject, at)| **at <= self.now && !busy.contains(subject));
        if let Some(subject) = due.map(|(subject, _)| subject.clone()) {
            self.timers.remove(&subject);
            self.decide(Input::Wake(subject));
            return true;
        }
        let newest = self.news.len() as u64;
        let is_ready = |(subject, question): &(Subject, Question)| match question {
            Question::News(_, after) => *after != newest,
            Question::Start(starts, _) if (self.waits)(starts) => false,
            Question::EndedRuns(turns) => {
                !self.is_region_lost && !self.ended(subject, turns).is_empty()
            }
            Question::Start(..) | Question::ActiveRuns(_) => !self.is_region_lost,
            _ => true,
        };
        let ready = self.questions.iter().position(is_ready);
        let Some((subject, question)) = ready.and_then(|index| self.questions.remove(index)) else {
            return false;
        };
        let answer = self.answer(&subject, question);
        self.decide(Input::Answer(subject, answer));
        true
    }

    pub(super) fn settle(&mut self) {
        assert!(
            (0..100_000).any(|_| !self.step()),
            "the automation never rests"
        );
    }

    /// Lets time pass from timer to timer.
    pub(super) fn wait(&mut self, time: Duration) {
        let end = self.now.after(time);
        while self.now < end {
            self.settle();
            let next = self
                .timers
                .values()
                .copied()
                .filter(|at| *at > self.now)
                .min();
            self.now = next.unwrap_or(end).min(end);
        }
        self.settle();
    }

    fn answer(&mut self, subject: &Subject, question: Question) -> Answer {
        match question {
            Question::ActiveRuns(times) => {
                let is_active = |time: Timestamp| {
                    self.started.get(&(subject.name.clone(), time.to_rfc3339())) == Some(&true)
                };
                Answer::ActiveRuns(
                    times
                        .into_iter()
                        .map(|time| (time, is_active(time)))
                        .collect(),
                )
            }
            Question::EndedRuns(turns) => Answer::EndedRuns(self.ended(subject, &turns)),
            Question::News(shard, after) => {
                let items = (1..).zip(self.news.clone()).skip(after as usize).collect();
                Answer::News(
                    shard,
                    NewsPage {
                        items,
                        position: self.news.len() as u64,
                    },
                )
            }
            Question::Event(cause, owner) => Answer::Event(Box::new(EventFacts {
                owner,
                source: cause.news.source,
                owners: self.owners.clone(),
                values: Some(BTreeMap::new()),
            })),
            Question::GoneHolders(_) => Answer::GoneHolders(Vec::new()),
            Question::PreviousEnd(_, _, before) => Answer::PreviousEnd(PreviousEnd {
                before,
                end: self.previous_end,
            }),
            Question::Notify(delivery) => {
                self.notified.push((delivery.notification.id, self.now));
                Answer::Notified(if self.target_fails {
                    Err("refused".to_owned())
                } else {
                    Ok(())
                })
            }
            Question::Start(starts, receipt) => {
                for run in starts.runs {
                    let id = match run.occasion {
                        Occasion::Schedule { time, .. } | Occasion::Backfill { time } => {
                            time.to_rfc3339()
                        }
                        Occasion::Repeat(turn, _) => id_of(turn),
                        Occasion::Event { key, .. } => key,
                    };
                    self.started
                        .entry((starts.workflow.clone(), id))
                        .or_insert(true);
                }
                Answer::Started(receipt, None)
            }
        }
    }

    fn ended(&self, subject: &Subject, turns: &[Turn]) -> BTreeSet<Turn> {
        let is_active = |it: &Turn| {
            self.started
                .get(&(workflow_of(&subject.name).to_owned(), id_of(*it)))
                == Some(&true)
        };
        turns.iter().copied().filter(|it| !is_active(it)).collect()
    }

    fn positions(&self) -> Positions {
        [(0, self.news.len() as u64)].into()
    }

    pub(super) fn deployment(
        &self,
        name: &str,
        owner: &str,
        automation: Automation,
        region: &str,
    ) -> Input {
        let mut definition = step("a").define();
        (definition.name, definition.automation) = (name.to_owned(), automation);
        (definition.owner, definition.region) = ("".into(), region.to_owned());
        let text = serde_json::to_string(&definition).unwrap();
        let deployment = Deployment {
            definition,
            digest: text.clone(),
            text,
            bundle: None,
            owner: owner.into(),
            author: String::new(),
            note: String::new(),
            code: Default::default(),
        };
        Input::Workflow(
            name.to_owned(),
            Request::Deploy(Box::new(deployment), self.positions()),
        )
    }

    pub(super) fn deploy(&mut self, name: &str, owner: &str, automation: Automation) {
        self.decide(self.deployment(name, owner, automation, ""));
    }

    pub(super) fn change(&mut self, name: &str, change: WorkflowChange) {
        let request = Request::Change(change, "ada".to_owned(), self.positions());
        self.decide(Input::Workflow(name.to_owned(), request));
    }

    /// Returns the number of the signal.
    pub(super) fn signal(&mut self, owner: &str, id: &str) -> u64 {
        self.send(Signal {
            id: id.to_owned(),
            owner: Some(owner.into()),
            audience: self.owners.audience(&owner.into()),
            ..Signal::default()
        })
    }

    /// Stores a signal as cluster version 2 has done, without an owner.
    pub(super) fn old_signal(&mut self, id: &str) -> u64 {
        self.send(Signal {
            id: id.to_owned(),
            ..Signal::default()
        })
    }

    fn send(&mut self, signal: Signal) -> u64 {
        match self.decide(Input::Signal("go".to_owned(), signal)) {
            Reply::Signal(number) => number,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn announce(&mut self, event: NewsEvent, owner: &str, depth: Option<u32>) {
        let source = Some(meson_core::automation::news::Source {
            owner: owner.into(),
            depth,
        });
        self.news.push(News {
            at: self.now,
            event,
            source,
        });
        self.settle();
    }

    pub(super) fn workflow(&self, name: &str) -> WorkflowEntry {
        codec::decode(
            "",
            &self.stored.entries[&format!("{}{name}", WorkflowEntry::TABLE)],
        )
        .unwrap()
    }

    /// Returns the ids of the runs of a workflow.
    pub(super) fn runs(&self, workflow: &str) -> Vec<&str> {
        let runs = self.started.keys().filter(|(name, _)| name == workflow);
        runs.map(|(_, id)| id.as_str()).collect()
    }
}
