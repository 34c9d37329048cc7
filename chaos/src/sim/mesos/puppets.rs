//! Processes that a story ends itself.

use meson_core::ids::TaskId;
use meson_executor::adapters::mesos::machine::Input;
use meson_executor::attempt::outcome::Outcome;
use meson_protocol::task::TaskResult;

use super::{DELAY, Event, Mesos};

impl Mesos {
    /// Ends the process of a task before its time, if it still runs. `change` gets its planned result.
    pub(in crate::sim) fn finish(&mut self, attempt: &TaskId, change: impl Fn(&mut TaskResult)) {
        let found = self.agents.iter().enumerate().find_map(|(number, agent)| {
            agent.containers.iter().find_map(|(id, container)| {
                let mut processes = container.processes.iter();
                let (task, (process, _)) = processes.find(|(_, it)| it.0.task == *attempt)?;
                let mut result = Box::new(process.result.clone());
                change(&mut result);
                let ended = Input::Ended {
                    task: task.clone(),
                    outcome: Outcome::Completed(result),
                };
                Some(Event::Task(number, id.clone(), Box::new(ended)))
            })
        });
        if let Some(event) = found {
            self.later(DELAY, event);
        }
    }
}
