//! Inputs of a run that wait for a decision.

use std::collections::VecDeque;

use meson_core::run::Input;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::actors::messages::ReportError;

/// Reports to the sender of an input whether the resulting events were committed.
pub(super) type Reply = oneshot::Sender<Result<(), ReportError>>;

pub(super) struct PendingInput {
    pub(super) input: Input,
    pub(super) reply: Option<Reply>,
    /// The metric for the overhead of a step starts here.
    pub(super) received: Instant,
}

impl PendingInput {
    /// Creates an input of the actor itself.
    pub(super) fn internal(input: Input) -> Self {
        Self {
            input,
            reply: None,
            received: Instant::now(),
        }
    }

    pub(super) fn with_reply(input: Input, reply: Reply) -> Self {
        Self {
            input,
            reply: Some(reply),
            received: Instant::now(),
        }
    }
}

/// A queue. Its length is limited by the senders: each attempt has a few open reports, and all
/// other senders use the actor's bounded mailbox.
#[derive(Default)]
pub(super) struct Inbox {
    inputs: VecDeque<PendingInput>,
}

impl Inbox {
    pub(super) fn push(&mut self, input: PendingInput) {
        self.inputs.push_back(input);
    }

    /// Adds an input of the actor itself.
    pub(super) fn push_internal(&mut self, input: Input) {
        self.push(PendingInput::internal(input));
    }

    pub(super) fn pop(&mut self) -> Option<PendingInput> {
        let next = self.inputs.pop_front();
        // Frees the memory that a large loop needed for a moment.
        if self.inputs.is_empty() && self.inputs.capacity() > 1_024 {
            self.inputs = VecDeque::new();
        }
        next
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inputs.is_empty()
    }
}
