//! A session with the master: sends the translated calls, and passes translated events on.
//!
//! Calls use two channels. Acknowledgements are independent of each other and of everything else, so several are sent at
//! once. All other calls are sent one after the other, so that a KILL never arrives before the ACCEPT of its task.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{BoxStream, StreamExt};
use meson_core::clock::SharedClock;
use meson_core::ids::TaskId;
use meson_mesos::scheduler::{Call, Decline, Event as MesosEvent};
use meson_mesos::types::{FrameworkId, OfferId};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::task::JoinSet;

use super::translator::{Translated, Translator};
use crate::manager::{self, Command, Event, Session, SessionEnd};

/// Most commands and calls that wait. If there are more, the broker waits.
const BACKLOG: usize = 8192;
/// Most commands that are translated before demand is sent to the master.
const BURST: usize = 256;
/// Most acknowledgements that are sent at once.
const ACKNOWLEDGEMENTS_AT_ONCE: usize = 16;
/// Most KILLs that are sent at once.
const KILLS_AT_ONCE: usize = 16;
/// If calls fail, the master usually ends the stream of events soon, with a better reason.
const WAIT_FOR_REASON: Duration = Duration::from_secs(1);

/// Sends calls to the master.
#[async_trait]
pub trait Calls: Send + Sync + 'static {
    /// Sends a call. An error tells why the master did not accept it.
    async fn call(&self, call: Call) -> Result<(), String>;
}

/// The failure of a call.
enum Problem {
    /// UPDATE_FRAMEWORK was refused.
    ConstraintsRefused,
    /// The master may not have received the launch of these tasks.
    LaunchUncertain(Vec<TaskId>),
    /// Offers can be neither used nor declined. The session is of no use.
    Broken(String),
}

/// Starts a session for the broker. It ends when its events are dropped.
pub fn start(
    translator: Arc<Mutex<Translator>>,
    framework: &FrameworkId,
    events: BoxStream<'static, Result<MesosEvent, SessionEnd>>,
    calls: Arc<dyn Calls>,
    clock: SharedClock,
) -> Session {
    lock(&translator).start_session(framework);
    let (commands, received) = mpsc::channel(BACKLOG);
    let (ordered, ordered_calls) = mpsc::channel(BACKLOG);
    let (acknowledgements, acknowledgement_calls) = mpsc::channel(BACKLOG);
    let (report, problems) = mpsc::channel(BACKLOG);
    let mut senders = JoinSet::new();
    senders.spawn(send_acknowledgements(
        Arc::clone(&calls),
        acknowledgement_calls,
    ));
    senders.spawn(send_in_order(calls, ordered_calls, report));
    let driver = Driver {
        translator,
        clock,
        master: events,
        commands: received,
        ordered,
        acknowledgements,
        problems,
        ready: VecDeque::new(),
        unsent: VecDeque::new(),
        _senders: senders,
    };
    Session {
        id: framework.as_str().to_owned(),
        exclusive: true,
        events: manager::events(driver, |driver| Box::pin(driver.next())),
        commands,
    }
}

struct Driver {
    translator: Arc<Mutex<Translator>>,
    clock: SharedClock,
    master: BoxStream<'static, Result<MesosEvent, SessionEnd>>,
    commands: mpsc::Receiver<Command>,
    ordered: mpsc::Sender<Call>,
    acknowledgements: mpsc::Sender<Call>,
    problems: mpsc::Receiver<Problem>,
    /// Events for the broker.
    ready: VecDeque<Event>,
    /// Calls that wait for room in their channel. Meanwhile no command is read.
    unsent: VecDeque<Call>,
    /// Tasks that send calls. They are aborted with the session.
    _senders: JoinSet<()>,
}

impl Driver {
    async fn next(&mut self) -> Result<Event, SessionEnd> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Ok(event);
            }
            let next_tick = lock(&self.translator).next_tick();
            let wait = next_tick.map(|at| at.since(self.clock.now()).to_std());
            // At least a millisecond, because everything that is due now has just been done.
            let wait = wait.map_or(Duration::MAX, |wait| wait.max(Duration::from_millis(1)));
            let mut out = Translated::default();
            let full = self.unsent.front().map(|call| self.channel(call).clone());
            let room = async move { Some(full?.reserve_owned().await.is_ok()) };
            tokio::select! {
                Some(_) = room => {}
                event = self.master.next() => {
                    let ended = || SessionEnd::Lost("the stream of events ended".to_owned());
                    let event = event.ok_or_else(ended)??;
                    lock(&self.translator).event(event, self.clock.now(), &mut out);
                }
                command = self.commands.recv(), if self.unsent.is_empty() => {
                    let gave_up = || SessionEnd::Lost("the broker gave the session up".to_owned());
                    self.translate(command.ok_or_else(gave_up)?, &mut out);
                }
                Some(problem) = self.problems.recv() => match problem {
                    Problem::ConstraintsRefused => lock(&self.translator).constraints_refused(),
                    Problem::LaunchUncertain(tasks) => {
                        out.events.push(Event::LaunchUncertain(tasks));
                    }
                    Problem::Broken(reason) => return Err(self.reason_to_end(reason).await),
                },
                () = tokio::time::sleep(wait) => {}
            }
            lock(&self.translator).tick(self.clock.now(), &mut out);
            self.ready.extend(out.events);
            self.send(out.calls)?;
        }
    }

    /// Translates a command, and others that are waiting.
    fn translate(&mut self, first: Command, out: &mut Translated) {
        let now = self.clock.now();
        let mut translator = lock(&self.translator);
        translator.command(first, now, out);
        for _ in 1..BURST {
            let Ok(command) = self.commands.try_recv() else {
                break;
            };
            translator.command(command, now, out);
        }
    }

    fn channel(&self, call: &Call) -> &mpsc::Sender<Call> {
        match call {
            Call::Acknowledge(_) => &self.acknowledgements,
            _ => &self.ordered,
        }
    }

    fn send(&mut self, calls: Vec<Call>) -> Result<(), SessionEnd> {
        self.unsent.extend(calls);
        while let Some(call) = self.unsent.pop_front() {
            match self.channel(&call).try_send(call) {
                Ok(()) => {}
                Err(TrySendError::Full(call)) => {
                    self.unsent.push_front(call);
                    break;
                }
                Err(TrySendError::Closed(_)) => {
                    return Err(SessionEnd::Lost("the master takes no calls".to_owned()));
                }
            }
        }
        Ok(())
    }

    /// Waits a moment for the reason that the master gives, and returns it, or else `reason`.
    async fn reason_to_end(&mut self, reason: String) -> SessionEnd {
        let end = async {
            loop {
                match self.master.next().await {
                    Some(Ok(_)) => {}
                    Some(Err(end)) => return Some(end),
                    None => return None,
                }
            }
        };
        let end = tokio::time::timeout(WAIT_FOR_REASON, end).await;
        end.ok().flatten().unwrap_or(SessionEnd::Lost(reason))
    }
}

fn lock(translator: &Mutex<Translator>) -> MutexGuard<'_, Translator> {
    translator.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn send_acknowledgements(calls: Arc<dyn Calls>, waiting: mpsc::Receiver<Call>) {
    tokio_stream::wrappers::ReceiverStream::new(waiting)
        .for_each_concurrent(ACKNOWLEDGEMENTS_AT_ONCE, |call| async {
            if let Err(reason) = calls.call(call).await {
                tracing::debug!(
                    reason,
                    "acknowledgement failed; the update will be repeated"
                );
            }
        })
        .await;
}

/// Sends calls one after the other. Only consecutive KILLs are sent at once.
async fn send_in_order(
    calls: Arc<dyn Calls>,
    mut waiting: mpsc::Receiver<Call>,
    problems: mpsc::Sender<Problem>,
) {
    let mut next = None;
    loop {
        let call = match next.take() {
            Some(call) => call,
            None => match waiting.recv().await {
                Some(call) => call,
                None => return,
            },
        };
        if matches!(call, Call::Kill(_)) {
            let mut kills = vec![call];
            while kills.len() < KILLS_AT_ONCE
                && let Ok(call) = waiting.try_recv()
            {
                if !matches!(call, Call::Kill(_)) {
                    next = Some(call);
                    break;
                }
                kills.push(call);
            }
            let kills = kills.into_iter().map(|call| calls.call(call));
            let results = futures::future::join_all(kills).await;
            for reason in results.into_iter().filter_map(Result::err) {
                tracing::warn!(reason, "KILL failed; it will be repeated");
            }
            continue;
        }
        let is_constraints = matches!(call, Call::UpdateFramework(_));
        let answered = answered(&call);
        let Err(reason) = calls.call(call).await else {
            continue;
        };
        tracing::warn!(reason, "call failed");
        if is_constraints {
            let _ = problems.send(Problem::ConstraintsRefused).await;
        }
        let Some((offer_ids, launched)) = answered else {
            continue;
        };
        // If the master did not receive the answer, it keeps the offers for us without end. If it did, it ignores this.
        let filters = None;
        let decline = Call::Decline(Decline { offer_ids, filters });
        if let Err(reason) = calls.call(decline).await {
            let reason = format!("cannot decline offers: {reason}");
            let _ = problems.send(Problem::Broken(reason)).await;
            return;
        }
        if !launched.is_empty() {
            let _ = problems.send(Problem::LaunchUncertain(launched)).await;
        }
    }
}

/// Returns the offers that a call answers, and the tasks that it launches.
fn answered(call: &Call) -> Option<(Vec<OfferId>, Vec<TaskId>)> {
    match call {
        Call::Accept(accept) => {
            let launches = accept.operations.iter().filter_map(|it| it.launch.as_ref());
            let infos = launches.flat_map(|launch| &launch.task_infos);
            let tasks = infos.filter_map(|info| info.task_id.as_str().parse().ok());
            Some((accept.offer_ids.clone(), tasks.collect()))
        }
        Call::Decline(decline) => Some((decline.offer_ids.clone(), Vec::new())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails a number of calls.
    #[derive(Default)]
    struct Master {
        sent: Vec<Call>,
        failing: usize,
    }

    struct Recorder(Arc<Mutex<Master>>);

    #[async_trait]
    impl Calls for Recorder {
        async fn call(&self, call: Call) -> Result<(), String> {
            let mut master = self.0.lock().unwrap();
            master.sent.push(call);
            if master.failing > 0 {
                master.failing -= 1;
                return Err("the connection was reset".to_owned());
            }
            Ok(())
        }
    }

    /// Declines an offer while `failing` calls fail. Returns the number of calls, and whether the session is useless.
    async fn decline(failing: usize) -> (usize, bool) {
        let sent = Vec::new();
        let master = Arc::new(Mutex::new(Master { sent, failing }));
        let (calls, waiting) = mpsc::channel(1);
        let (report, mut problems) = mpsc::channel(1);
        let offer_ids = vec![OfferId::new("o1")];
        let filters = None;
        let decline = Call::Decline(Decline { offer_ids, filters });
        calls.send(decline).await.unwrap();
        drop(calls);
        send_in_order(Arc::new(Recorder(Arc::clone(&master))), waiting, report).await;
        let broken = matches!(problems.recv().await, Some(Problem::Broken(_)));
        let calls = master.lock().unwrap().sent.len();
        (calls, broken)
    }

    #[tokio::test]
    async fn failed_decline_is_repeated_and_then_ends_the_session() {
        assert_eq!(decline(0).await, (1, false));
        assert_eq!(decline(1).await, (2, false));
        // Without a new session, the master would reserve the offer for this framework forever.
        assert_eq!(decline(2).await, (2, true));
    }
}
