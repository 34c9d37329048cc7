//! The kinds of steps, without their fields.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Batching, Builtin, Command, Passing, Step, StepKind};

/// What a step runs. Unlike its label, this decides how the step behaves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Program {
    /// Only within a message of release 0.6.
    #[default]
    #[serde(skip)]
    Unstated,
    Command,
    Script,
    Function,
    /// The function of a dynamic workflow.
    Dynamic,
    Hive,
    External,
    Batches,
    Concat,
    Return,
    Choice,
    Round,
    Store,
    /// Installs packages, or reports the interpreter for them.
    Install,
    Docker,
    Spark,
    Workflow,
    WaitFor,
    Approval,
    BestTrial,
    Alias,
    Promote,
    Noop,
}

impl Program {
    /// Returns whether its output is the value that a workflow function returns.
    #[must_use]
    pub fn is_result(self) -> bool {
        matches!(self, Self::Return | Self::Dynamic)
    }
}

impl Step {
    pub fn program(&self) -> Program {
        match &self.kind {
            _ if self.dynamic.is_some() => Program::Dynamic,
            StepKind::Command(command) => match command {
                Command::Shell(_) | Command::Argv(_) => Program::Command,
                Command::Script(_) => Program::Script,
                Command::Function(_) => Program::Function,
                Command::Hive(_) => Program::Hive,
                Command::External { .. } => Program::External,
                Command::Batches(Batching::Divide) => Program::Batches,
                Command::Batches(Batching::Join) => Program::Concat,
                Command::Passing(Passing::Return) => Program::Return,
                Command::Passing(Passing::Choice) => Program::Choice,
                Command::Passing(Passing::Round) => Program::Round,
                Command::Passing(Passing::Store) => Program::Store,
                Command::Install(_) => Program::Install,
            },
            StepKind::Docker { .. } => Program::Docker,
            StepKind::Spark { .. } => Program::Spark,
            StepKind::Workflow { .. } => Program::Workflow,
            StepKind::Signal { .. } => Program::WaitFor,
            StepKind::Approval { .. } => Program::Approval,
            StepKind::Builtin(Builtin::BestTrial) => Program::BestTrial,
            StepKind::Builtin(Builtin::Alias(_)) => Program::Alias,
            StepKind::Builtin(Builtin::Promote(_)) => Program::Promote,
            StepKind::Noop => Program::Noop,
        }
    }

    /// Returns `None` if the step has no process, or starts a container or Spark.
    pub fn command(&self) -> Option<&Command> {
        match &self.kind {
            StepKind::Command(command) => Some(command),
            _ => None,
        }
    }

    /// Returns whether it calls a Python function, which can be that of a dynamic workflow.
    pub(crate) fn is_function(&self) -> bool {
        matches!(self.command(), Some(Command::Function(_)))
    }

    pub(crate) fn is_script(&self) -> bool {
        self.program() == Program::Script
    }

    /// Returns whether it reports the interpreter for packages.
    pub(crate) fn is_probe(&self) -> bool {
        matches!(self.command(), Some(Command::Install(it)) if it.format.is_none())
    }

    /// Returns whether Meson has added it for the result of a workflow or a branch.
    pub(crate) fn only_passes_values(&self) -> bool {
        matches!(self.program(), Program::Return | Program::Choice)
    }
}

impl Batching {
    /// Returns the job of a step. `None`: it is another step.
    pub fn of(step: &Step) -> Option<Self> {
        match step.command()? {
            Command::Batches(job) => Some(*job),
            _ => None,
        }
    }
}
