//! Runs the children of a graph.
//!
//! Each child has a count of the edges into it whose other child has ended. The end of a child changes the counts of its
//! successors, and starts those whose count is complete. So its cost depends only on its own edges.
//!
//! A child that cannot start because of a failure ends without a record, and passes the failure on. So each child ends
//! once, and the graph ends with the last one. After a retry, the children that are done end at once.

use super::{NodeResult, Task, Transition};
use crate::definition::Graph;
use crate::ids::Instance;
use crate::run::event::RunEvent;
use crate::run::record::GroupProgress;

const LEFT_OUT: &str = "a step was not a part of the last retry";

impl Transition<'_> {
    pub(super) fn enter_graph(&mut self, instance: &Instance, graph: &Graph) {
        let group = GroupProgress::Parallel {
            succeeded: 0,
            failed: 0,
        };
        self.begin(instance, group);
        for (child, after) in graph.children.iter().zip(&graph.after) {
            if after.is_empty() {
                self.start_child(instance.at(*child));
            }
        }
    }

    /// Follows the edges of a child that has ended. `succeeded` and `failed` count the children before it.
    pub(super) fn child_ended(
        &mut self,
        instance: Instance,
        graph: &Graph,
        (succeeded, failed): (u32, u32),
        child: &Instance,
        end: NodeResult,
    ) {
        let (plan, state) = (self.plan, self.state());
        // The result of a cleanup step is that of the children before it.
        let end = if plan.is_cleanup(child.node) {
            Ok(())
        } else {
            end
        };
        let own_failure = end.is_err().then_some(child.node);
        let failure = state.edges(child).failure.or(own_failure);
        let next = plan.successors(child.node).iter().map(|&node| {
            let edges = state.edges(&child.at(node));
            (node, edges.ended + 1, edges.failure.or(failure))
        });
        let next: Vec<_> = next.collect();
        let succeeded = succeeded + u32::from(failure.is_none());
        let failed = failed + u32::from(failure.is_some());
        self.emit(RunEvent::GraphMoved {
            instance: instance.clone(),
            succeeded,
            failed,
            next: next.clone(),
        });
        for (node, ended, failure) in next {
            if ended as usize != graph.after[plan.position(node)].len() {
                continue;
            }
            let next = child.at(node);
            if failure.is_none() || (plan.is_cleanup(node) && self.has_work_to_clean_up(&next)) {
                self.start_child(next);
            } else {
                self.queue.push_back(Task::Ended(next, Ok(())));
            }
        }
        if (succeeded + failed) as usize == graph.children.len() {
            let end = match failed {
                0 => Ok(()),
                _ => Err(self.first_error(&instance, graph)),
            };
            self.end(instance, end);
        }
    }

    fn start_child(&mut self, child: Instance) {
        self.queue.push_back(if self.state().is_left_out(&child) {
            Task::Ended(child, Err(LEFT_OUT.into()))
        } else {
            Task::Enter(child)
        });
    }

    /// Returns the error of the first child that has failed.
    fn first_error(&self, instance: &Instance, graph: &Graph) -> Box<str> {
        let state = self.state();
        let work = graph.children.iter();
        let work = work.filter(|child| !self.plan.is_cleanup(**child));
        match work
            .map(|it| instance.at(*it))
            .find(|it| state.has_failed(it))
        {
            Some(failed) => self.error_of(&failed),
            None if state.selection().is_some() => LEFT_OUT.into(),
            None => "a step failed before it was skipped; retry the run".into(),
        }
    }
}
