//! Adds up what the attempts of a run have reserved and used, from its history.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::definition::Definition;
use crate::ids::{Instance, NodeId, TaskId};
use crate::resources::Resources;
use crate::run::event::RunEvent;
use crate::sizing::Usage;
use crate::units::Timestamp;

const HOUR_MS: f64 = 3_600_000.0;
const GIB: f64 = (1u64 << 30) as f64;

/// The prices of a pool for one hour, in any currency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Prices {
    pub cpu: f64,
    pub mem_gib: f64,
    pub gpu: f64,
}

/// Resources, multiplied by their time in hours.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Hours {
    pub cpu: f64,
    pub mem_gib: f64,
    pub gpu: f64,
}

impl Hours {
    fn combined(self, other: Self, with: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            cpu: with(self.cpu, other.cpu),
            mem_gib: with(self.mem_gib, other.mem_gib),
            gpu: with(self.gpu, other.gpu),
        }
    }

    fn cost(self, prices: &Prices) -> f64 {
        self.cpu * prices.cpu + self.mem_gib * prices.mem_gib + self.gpu * prices.gpu
    }
}

/// All attempts of a step in one pool.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepCost {
    pub step: String,
    pub pool: String,
    pub attempts: u64,
    /// The requests, from the launch of each attempt to its end.
    pub reserved: Hours,
    /// The part of them that was measured as idle. Memory counts as used up to its peak.
    pub unused: Hours,
    /// The price of `reserved`, and that of `unused`. `null`: the pool has no prices.
    pub cost: Option<f64>,
    pub unused_cost: Option<f64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunCost {
    /// In the order of the flow.
    pub steps: Vec<StepCost>,
    /// The sums over the steps in pools with prices. `null`: there are none.
    pub cost: Option<f64>,
    pub unused_cost: Option<f64>,
}

impl RunCost {
    /// Adds the cost of a workflow that `step` has called. Its steps get names like `step/inner`.
    pub fn add_called(&mut self, step: &str, called: Self) {
        let plus = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(|a, b| a + b);
        (self.cost, self.unused_cost) = (
            plus(self.cost, called.cost),
            plus(self.unused_cost, called.unused_cost),
        );
        for mut inner in called.steps {
            inner.step = format!("{step}/{}", inner.step);
            let Some(sum) = self
                .steps
                .iter_mut()
                .find(|it| it.step == inner.step && it.pool == inner.pool)
            else {
                self.steps.push(inner);
                continue;
            };
            sum.attempts += inner.attempts;
            sum.reserved = sum.reserved.combined(inner.reserved, |a, b| a + b);
            sum.unused = sum.unused.combined(inner.unused, |a, b| a + b);
            (sum.cost, sum.unused_cost) = (
                plus(sum.cost, inner.cost),
                plus(sum.unused_cost, inner.unused_cost),
            );
        }
    }
}

/// An attempt that has not ended.
struct Open {
    resources: Resources,
    tasks: u32,
    /// The pool and the time of the launch.
    launch: Option<(String, Timestamp)>,
    worker: Option<Box<TaskId>>,
    usage: Option<Usage>,
}

/// Reads the events of a run in their order.
pub struct Ledger<'d> {
    definition: &'d Definition,
    open: HashMap<Instance, Open>,
    /// The last end of an attempt in each worker. An attempt reserves nothing while it waits behind another.
    worker_ends: HashMap<TaskId, Timestamp>,
    steps: BTreeMap<(NodeId, String), StepCost>,
}

impl<'d> Ledger<'d> {
    pub fn new(definition: &'d Definition) -> Self {
        Self {
            definition,
            open: HashMap::new(),
            worker_ends: HashMap::new(),
            steps: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, event: &RunEvent) {
        let Some(instance) = event.instance() else {
            return;
        };
        match (event, self.open.get_mut(instance)) {
            (RunEvent::AttemptStarted { at, .. }, _) => {
                self.close(instance, *at);
                if let Some(step) = self.definition.step(instance.node) {
                    let open = Open {
                        resources: step.resources,
                        tasks: step.gang.tasks,
                        launch: None,
                        worker: None,
                        usage: None,
                    };
                    self.open.insert(instance.clone(), open);
                }
            }
            (RunEvent::AttemptSized { asked, .. }, Some(open)) => {
                (open.resources.cpus, open.resources.mem) = (asked.cpus, asked.mem);
            }
            (
                RunEvent::AttemptLaunching {
                    pool, agent, at, ..
                },
                Some(open),
            ) => {
                open.worker.clone_from(&agent.worker);
                open.launch = Some((pool.clone(), *at))
            }
            (RunEvent::AttemptReturned { .. }, Some(open)) => open.launch = None,
            (RunEvent::AttemptMeasured { usage, .. }, Some(open)) => open.usage = Some(*usage),
            (
                RunEvent::AttemptFailed { at, .. }
                | RunEvent::StepEnded { at, .. }
                | RunEvent::AttemptSuspended { at, .. }
                | RunEvent::StepHeld { at, .. },
                _,
            ) => {
                self.close(instance, *at);
            }
            _ => {}
        }
    }

    fn close(&mut self, instance: &Instance, at: Timestamp) {
        let Some(Open {
            resources,
            tasks,
            launch: Some((pool, since)),
            worker,
            usage,
        }) = self.open.remove(instance)
        else {
            return;
        };
        let free_at = worker.and_then(|it| self.worker_ends.insert(*it, at));
        let since = since.max(free_at.unwrap_or(since));
        let tasks = f64::from(tasks);
        let hours = at.since(since).0 as f64 / HOUR_MS * tasks;
        let reserved = Hours {
            cpu: resources.cpus.0 as f64 / 1000.0 * hours,
            mem_gib: resources.mem.0 as f64 / GIB * hours,
            gpu: f64::from(resources.gpus) * hours,
        };
        // The usage of a gang is that of its busiest task.
        let used = usage
            .filter(Usage::is_measured)
            .map_or(reserved, |usage| Hours {
                cpu: usage.cpu_ms as f64 / HOUR_MS * tasks,
                mem_gib: usage.peak_rss_bytes as f64 / GIB * hours,
                gpu: reserved.gpu * usage.gpu.map_or(1.0, |it| it.busy_percent as f64 / 100.0),
            });
        let unused = reserved.combined(used, |reserved, used| (reserved - used).max(0.0));
        let sum = self.steps.entry((instance.node, pool)).or_default();
        sum.attempts += 1;
        sum.reserved = sum.reserved.combined(reserved, |a, b| a + b);
        sum.unused = sum.unused.combined(unused, |a, b| a + b);
    }

    /// Returns the sums. Attempts that still run count until `now`. `prices` are by pool.
    pub fn finish(mut self, prices: &BTreeMap<String, Prices>, now: Timestamp) -> RunCost {
        for instance in Vec::from_iter(self.open.keys().cloned()) {
            self.close(&instance, now);
        }
        let complete = |((node, pool), sum): ((NodeId, String), StepCost)| StepCost {
            step: self
                .definition
                .step(node)
                .map(|it| it.name.clone())
                .unwrap_or_default(),
            cost: prices.get(&pool).map(|it| sum.reserved.cost(it)),
            unused_cost: prices.get(&pool).map(|it| sum.unused.cost(it)),
            pool,
            ..sum
        };
        let steps: Vec<StepCost> = self.steps.into_iter().map(complete).collect();
        let total =
            |part: fn(&StepCost) -> Option<f64>| steps.iter().filter_map(part).reduce(|a, b| a + b);
        RunCost {
            cost: total(|it| it.cost),
            unused_cost: total(|it| it.unused_cost),
            steps,
        }
    }
}
