//! Async steps without a request start by their measured use.

use meson_protocol::task::{ExecutorMessage, TaskResult, Usage};

use super::*;

const WAITING: Resources = Resources {
    cpus: MilliCpus(10),
    ..Resources::DEFAULT
};

/// Agents with two cores and 8 GiB, and 40 requests.
struct Pool {
    world: World,
    agents: &'static [&'static str],
    running: BTreeMap<TaskId, String>,
    /// The time of the last reports.
    wall_ms: u64,
}

impl Pool {
    fn new(agents: &'static [&'static str], change: impl FnOnce(&mut Settings)) -> Self {
        let mut world = World::with(change);
        for n in 0..40 {
            let shape = Shape {
                resources: WAITING,
                ..Shape::default()
            };
            world.enqueue_shape(n, shape);
        }
        let mut pool = Self {
            world,
            agents,
            running: BTreeMap::new(),
            wall_ms: 0,
        };
        pool.start_all();
        pool
    }

    /// Offers the free resources until no further task starts. Returns how many run.
    fn start_all(&mut self) -> usize {
        loop {
            let (before, mut out) = (self.running.len(), Vec::new());
            for agent in self.agents {
                let tasks = self.running.values().filter(|it| it == agent).count();
                let mut capacity = self.world.capacity(agent, 2);
                capacity.free = resources(2, 8192).minus(&WAITING.times(tasks as u32));
                let event = Input::Event(Event::Capacity(capacity));
                self.world.broker.handle(event, self.world.now, &mut out);
            }
            for _ in self.agents {
                out.extend(self.world.wait(10));
            }
            for task in placed(&out) {
                let agent = self.world.broker.tasks[&task].agent.clone().unwrap();
                self.world
                    .input(self.world.broker.confirmation(task.clone()));
                self.running.insert(task, agent);
            }
            for (task, agent) in &self.running {
                self.world.event(update(task.clone(), agent, RUNNING, None));
            }
            if self.running.len() == before {
                return before;
            }
        }
    }

    /// Lets half a second pass, after which each task reports these totals. Returns how many run then.
    fn report(&mut self, mib: u64, cpu_ms: u64) -> usize {
        self.wall_ms += 500;
        let usage = usage(mib, cpu_ms, self.wall_ms);
        for task in self.running.keys().cloned() {
            let sequence = self.wall_ms;
            let message = ExecutorMessage::Usage {
                task,
                sequence,
                usage,
            };
            self.world
                .event(Event::Message(message.encode().unwrap().into()));
        }
        self.start_all()
    }

    fn finish_one(&mut self, usage: Usage) -> usize {
        let (task, agent) = self.running.pop_first().unwrap();
        let result = TaskResult {
            usage,
            ..TaskResult::default()
        };
        let result = result.encode().unwrap().into();
        let finished = TaskReport::Finished { result };
        self.world.event(update(task, &agent, finished, None));
        self.start_all()
    }
}

fn usage(mib: u64, cpu_ms: u64, wall_ms: u64) -> Usage {
    Usage {
        peak_rss_bytes: mib << 20,
        cpu_ms,
        wall_ms,
        ..Usage::default()
    }
}

#[test]
fn async_steps_widen_when_they_only_wait() {
    let mut pool = Pool::new(&["a"], |_| {});
    assert_eq!(pool.running.len(), 4);
    let waiting = pool.world.broker.explain(&task(39), pool.world.now);
    assert!(waiting.unwrap().reasons[0].text.contains("async steps"));
    assert_eq!(pool.report(20, 50), 4);
    assert_eq!(pool.report(20, 50), 7);
    // The reservations of memory are the limit.
    assert_eq!(pool.finish_one(usage(20, 50, 10_000)), 32);
}

#[test]
fn async_steps_that_compute_or_grow_stay_few() {
    let (mut busy, mut growing) = (Pool::new(&["a"], |_| {}), Pool::new(&["a"], |_| {}));
    for round in 1..5 {
        // Other programs take a part of the machine.
        assert_eq!(busy.report(20, 150 * round), 4);
        assert_eq!(growing.report(20 * round, 0), 4);
    }
    assert_eq!(busy.finish_one(usage(20, 600, 2_000)), 4);
}

#[test]
fn large_async_steps_widen_only_while_they_fit() {
    let mut pool = Pool::new(&["a"], |_| {});
    let most = (0..8).map(|_| pool.report(1024, 50)).max();
    assert_eq!(most, Some(6));
    assert_eq!(pool.finish_one(usage(1024, 50, 10_000)), 6);
}

#[test]
fn async_steps_use_all_agents_but_share_one_machine() {
    assert_eq!(Pool::new(&["a", "b", "c"], |_| {}).running.len(), 12);
    let mut pool = Pool::new(&["a", "b"], |it| {
        (it.machine_cpus, it.machine_mem) = (Some(MilliCpus(2_000)), Size::from_mib(8192));
    });
    assert_eq!(pool.running.len(), 4);
    assert_eq!((0..8).map(|_| pool.report(1024, 50)).max(), Some(6));
}

#[test]
fn other_steps_pass_async_steps_that_must_wait() {
    let mut pool = Pool::new(&["a"], |_| {});
    pool.world.enqueue(99, 1);
    pool.start_all();
    assert!(pool.running.contains_key(&task(99)));
}
