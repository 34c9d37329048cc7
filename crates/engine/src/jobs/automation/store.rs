//! Gives decisions access to a snapshot of the shard.

use meson_core::automation::{Error, RunFacts, Store};
use meson_core::ids::RunId;
use meson_core::run::{RunHeader, RunState, StepState, view};

use crate::foundation::error::EngineError;
use crate::machine::{Definitions, Reader};

pub(super) struct Snapshot<'s> {
    pub(super) reader: &'s Reader,
    pub(super) definitions: &'s Definitions,
}

fn failed(error: EngineError) -> Error {
    Error::Store(error.to_string())
}

impl Store for Snapshot<'_> {
    fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Error> {
        let stored = self.reader.encoded_entry(key).map_err(failed)?;
        Ok(stored.map(|stored| stored.value))
    }

    fn scan(&self, prefix: &str, limit: usize) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let found = self.reader.encoded_entries(prefix, limit).map_err(failed)?;
        Ok(found.into_iter().map(|it| (it.name, it.value)).collect())
    }

    fn run(&self, run: &RunId) -> Result<Option<RunFacts>, Error> {
        let Some(header) = self.reader.header(run).map_err(failed)? else {
            return Ok(None);
        };
        let status = self.reader.status(run).map_err(failed)?.unwrap_or_default();
        let stuck = self.reader.stuck(run).map_err(failed)?;
        let failed_steps = (status.state == RunState::Failed).then(|| self.failed_steps(&header));
        Ok(Some(RunFacts {
            header,
            status,
            stuck: stuck.map(|stuck| (stuck.at, stuck.reason)),
            failed_steps: failed_steps.unwrap_or_default(),
        }))
    }
}

impl Snapshot<'_> {
    /// Returns nothing if the definition is unreadable.
    fn failed_steps(&self, header: &RunHeader) -> Vec<String> {
        let plan = self.reader.plan(header, self.definitions).ok();
        let view = plan.and_then(|plan| view::run(&plan, &self.reader.records(&header.id)));
        let steps = view.into_iter().flat_map(|view| view.steps);
        let failed = [StepState::Failed.name(), StepState::TimedOut.name()];
        let steps = steps.filter(|step| failed.contains(&step.state.as_str()));
        steps.map(|step| step.name).collect()
    }
}
