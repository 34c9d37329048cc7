//! Finds the launches of a run in its history.

use meson_core::ids::{RunId, TaskId};
use meson_core::run::RunEvent;

use super::definitions::Definitions;
use super::read::Reader;
use crate::foundation::error::EngineError;

/// Events read at a time.
const EVENTS: usize = 1_000;

impl Reader {
    /// Returns the first task and the pool of each attempt that a run has launched. A missing run has none.
    pub(crate) fn launches(
        &self,
        run: &RunId,
        definitions: &Definitions,
    ) -> Result<Vec<(TaskId, String)>, EngineError> {
        let (mut launches, mut seen) = (Vec::new(), 0);
        let Some(header) = self.header(run)? else {
            return Ok(launches);
        };
        let plan = self.plan(&header, definitions)?;
        loop {
            let page = self.events(run, seen, EVENTS)?;
            let Some(last) = page.last() else {
                return Ok(launches);
            };
            seen = last.seq;
            for entry in page {
                if let RunEvent::AttemptLaunching {
                    instance,
                    attempt,
                    pool,
                    ..
                } = entry.event
                    && let Some(step) = plan.step(instance.node)
                {
                    let (run, step, path) = (run.clone(), step.name.clone(), instance.path);
                    launches.push((
                        TaskId {
                            run,
                            step,
                            path,
                            attempt,
                            rank: 0,
                        },
                        pool,
                    ));
                }
            }
        }
    }
}
