//! Supervisors that belong to actors: a supervisor that gives up crashes its owner.

use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use meson_actors::{
    ArbiterSpawner, BoxError, ChildSpec, EndReason, Event, Intensity, Phase, Restart, Scope,
    Supervisor, SupervisorOptions, SupervisorState,
};

use crate::common::{
    Count, Journal, Panic, Worker, run, running, start_worker, supervisor, worker,
};

/// An actor that owns a supervisor, as a workflow owns the supervisor of its steps.
struct Owner {
    name: String,
    journal: Journal,
    children: Supervisor,
}

/// An owner of the workers `w1` and `w2`.
fn owner(name: &'static str, journal: &Journal) -> ChildSpec<Owner> {
    let workers = journal.clone();
    owner_of(
        name,
        journal,
        SupervisorOptions::new("workers"),
        move |children| {
            children.start_child(worker("w1", &workers))?;
            children.start_child(worker("w2", &workers))?;
            Ok(())
        },
    )
}

/// An owner that starts its children with `start`.
fn owner_of(
    name: &'static str,
    journal: &Journal,
    options: SupervisorOptions,
    start: impl Fn(&Supervisor) -> Result<(), BoxError> + Send + Sync + 'static,
) -> ChildSpec<Owner> {
    let (journal, start) = (journal.clone(), Arc::new(start));
    ChildSpec::new(name, move |scope: Scope| {
        let (journal, options, start) = (journal.clone(), options.clone(), Arc::clone(&start));
        async move {
            let children = scope.supervisor(options);
            start(&children)?;
            let name = format!("{}.{}", scope.key(), scope.incarnation());
            Ok(Owner {
                name,
                journal,
                children,
            })
        }
    })
}

/// Asks an [`Owner`] for its supervisor.
#[derive(Message)]
#[rtype(result = "Supervisor")]
struct GetChildren;

impl Actor for Owner {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Self::Context) {
        self.journal.note(format!("start {}", self.name));
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.journal.note(format!("stop {}", self.name));
    }
}

impl Handler<GetChildren> for Owner {
    type Result = MessageResult<GetChildren>;

    fn handle(&mut self, _: GetChildren, _: &mut Context<Self>) -> Self::Result {
        MessageResult(self.children.clone())
    }
}

impl Handler<Panic> for Owner {
    type Result = ();

    fn handle(&mut self, _: Panic, _: &mut Context<Self>) {
        meson_actors::crash("panic requested")
    }
}

/// Crashes a child until its supervisor gives up.
async fn crash_to_escalation(workers: &Supervisor, name: &str) {
    while let Some(child) = workers.child::<Worker>(name) {
        let _ = child.send(Panic).await;
        if *workers.state().borrow() != SupervisorState::Running {
            break;
        }
    }
}

#[test]
fn a_root_supervisor_reports_why_it_gave_up() {
    run(async {
        let journal = Journal::default();
        let supervisor = supervisor();
        let bad = supervisor.start_child(worker("bad", &journal)).unwrap();
        let good = supervisor.start_child(worker("good", &journal)).unwrap();
        for _ in 0..4 {
            bad.send(Panic).await.unwrap_err();
        }
        let reason = supervisor.escalated().await.unwrap();
        assert_eq!(
            &*reason,
            "more than 3 restarts in 5s; the last was bad: panic: panic requested"
        );
        assert_eq!(good.ended().await, EndReason::Shutdown);
        assert!(supervisor.is_empty());
    });
}

#[test]
fn crashes_outside_the_window_do_not_escalate() {
    run(async {
        let supervisor = supervisor();
        let child = start_worker(&supervisor);
        for _ in 0..20 {
            child.send(Panic).await.unwrap_err();
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        running(&child, 21).await;
        supervisor.shutdown().await;
    });
}

#[test]
fn a_supervisor_uses_its_configured_intensity() {
    run(async {
        let none = Intensity {
            restarts: 0,
            window: Duration::from_secs(1),
        };
        let supervisor = Supervisor::start(SupervisorOptions::new("strict").intensity(none));
        let child = start_worker(&supervisor);
        child.send(Panic).await.unwrap_err();
        assert!(supervisor.escalated().await.is_some());
    });
}

#[test]
fn escalation_restarts_the_owner_and_all_its_children() {
    run(async {
        let journal = Journal::default();
        let root = supervisor();
        let owner = root.start_child(owner("owner", &journal)).unwrap();
        let workers = owner.send(GetChildren).await.unwrap();
        let bystander = workers.child::<Worker>("w2").unwrap();
        bystander.send(Count).await.unwrap();
        crash_to_escalation(&workers, "w1").await;

        running(&owner, 2).await;
        assert!(matches!(
            *workers.state().borrow(),
            SupervisorState::Escalated(_)
        ));
        assert_eq!(
            bystander.ended().await,
            EndReason::Shutdown,
            "it belonged to the old incarnation"
        );
        let workers = owner.send(GetChildren).await.unwrap();
        assert_eq!(workers.keys(), ["w1".into(), "w2".into()]);
        assert_eq!(
            workers.child::<Worker>("w2").unwrap().send(Count).await,
            Ok(1)
        );

        let lines = journal.take();
        let last_stop = lines.iter().rposition(|l| l == "stop w2").unwrap();
        let again = lines.iter().rposition(|l| l == "start w2").unwrap();
        assert!(
            last_stop < again,
            "the old child must end before the new one starts: {lines:?}"
        );
        root.shutdown().await;
    });
}

#[test]
fn children_of_a_crashed_owner_end_before_it_restarts() {
    run(async {
        let journal = Journal::default();
        let root = supervisor();
        let owner = root.start_child(owner("owner", &journal)).unwrap();
        owner.send(GetChildren).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        journal.take();
        owner.send(Panic).await.unwrap_err();
        running(&owner, 2).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        let mut lines = journal.take();
        let begun = lines.split_off(3);
        assert_eq!(lines, ["stop owner.1", "stop w2", "stop w1"]);
        assert_eq!(begun, ["start owner.2", "start w1", "start w2"]);
        root.shutdown().await;
    });
}

#[test]
fn an_owner_stops_after_its_children() {
    run(async {
        let journal = Journal::default();
        let root = supervisor();
        let owner = root.start_child(owner("owner", &journal)).unwrap();
        owner.send(GetChildren).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1)).await;
        journal.take();
        root.shutdown().await;
        assert_eq!(journal.take(), ["stop w2", "stop w1", "stop owner.1"]);
    });
}

#[test]
fn escalation_passes_through_several_levels() {
    run(async {
        let journal = Journal::default();
        let seen = journal.clone();
        let options = SupervisorOptions::new("root").observer(move |event| {
            if let Event::Crashed { key, .. } = event {
                seen.note(format!("crashed {key}"));
            }
        });
        let root = Supervisor::start(options);
        let allow = |restarts| Intensity {
            restarts,
            window: Duration::from_secs(60),
        };
        let outer = SupervisorOptions::new("outer").intensity(allow(1));
        let notes = journal.clone();
        let outer = owner_of("outer", &journal, outer, move |children| {
            let inner = SupervisorOptions::new("inner").intensity(allow(0));
            let leaf = notes.clone();
            children.start_child(owner_of("inner", &notes, inner, move |children| {
                children.start_child(worker("leaf", &leaf))?;
                Ok(())
            }))?;
            Ok(())
        });
        let outer = root.start_child(outer).unwrap();

        // Each crash of the leaf crashes `inner`. The second crash of `inner` crashes `outer`.
        for incarnation in [1, 1, 2] {
            running(&outer, incarnation).await;
            let children = outer.send(GetChildren).await.unwrap();
            let inner = children.child::<Owner>("inner").unwrap();
            let supervisor = inner.send(GetChildren).await.unwrap();
            let leaf = supervisor.child::<Worker>("leaf").unwrap();
            leaf.send(Count).await.unwrap();
            leaf.send(Panic).await.unwrap_err();
            supervisor.escalated().await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(matches!(
            outer.phase(),
            Phase::Running { incarnation: 2, .. }
        ));
        let crashes: Vec<_> = journal
            .take()
            .into_iter()
            .filter(|l| l.starts_with("crashed"))
            .collect();
        assert_eq!(crashes, ["crashed outer"], "the root saw one crash");
        root.shutdown().await;
    });
}

#[test]
fn a_supervisor_of_an_ended_incarnation_stops_at_once() {
    run(async {
        let scopes = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
        let kept = scopes.clone();
        let root = supervisor();
        let spec = ChildSpec::new("a", move |scope: Scope| {
            kept.lock().unwrap().push(scope);
            async { Ok(Worker::new("a", &Journal::default())) }
        });
        let child = root.start_child(spec.restart(Restart::Transient)).unwrap();
        child.send(Panic).await.unwrap_err();
        running(&child, 2).await;
        let stale = scopes.lock().unwrap()[0].clone();
        let late = stale.supervisor(SupervisorOptions::new("late"));
        assert_eq!(late.escalated().await, None);
        assert_eq!(*late.state().borrow(), SupervisorState::Stopped);
        root.shutdown().await;
    });
}

#[test]
fn a_supervisor_runs_on_the_arbiter_of_its_spawner() {
    let system = actix::System::new();
    let arbiter = test_arbiter();
    system.block_on(async {
        let here = std::thread::current().id();
        let spawner = ArbiterSpawner(arbiter.handle());
        let supervisor = Supervisor::start_on(&spawner, SupervisorOptions::new("far"));
        let journal = Journal::default();
        let seen = journal.clone();
        let spec = ChildSpec::new("a", move |_| {
            seen.note(format!("{}", std::thread::current().id() == here));
            let worker = Worker::new("a", &seen);
            async move { Ok(worker) }
        });
        let child = supervisor.start_child(spec).unwrap();
        assert_eq!(child.send(Count).await, Ok(1));
        // This thread may send at any moment of the restart. The error is always retryable.
        assert!(child.send(Panic).await.unwrap_err().is_retryable());
        running(&child, 2).await;
        assert_eq!(child.send(Count).await, Ok(1));
        supervisor.shutdown().await;
        let lines = journal.take();
        assert_eq!(
            lines.iter().filter(|l| *l == "false").count(),
            2,
            "{lines:?}"
        );
    });
    arbiter.stop();
    arbiter.join().unwrap();
    system.block_on(async {
        let gone = Supervisor::start_on(&DeadSpawner, SupervisorOptions::new("nowhere"));
        assert_eq!(*gone.state().borrow(), SupervisorState::Stopped);
        gone.start_child(worker("a", &Journal::default()))
            .unwrap_err();
    });
}

#[expect(
    clippy::disallowed_methods,
    reason = "a test is the binary that owns its arbiters"
)]
fn test_arbiter() -> actix::Arbiter {
    actix::Arbiter::new()
}

struct DeadSpawner;

impl meson_actors::Spawner for DeadSpawner {
    fn spawn(&self, _: meson_actors::SpawnerTask) -> bool {
        false
    }
}
