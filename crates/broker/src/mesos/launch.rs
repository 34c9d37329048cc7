//! Builds ACCEPT calls: tasks with their executors, and resources taken out of the offers.

use meson_core::ids::TaskId;
use meson_mesos::scheduler::{Accept, Call};
use meson_mesos::types::{
    AgentId, Data, ExecutorInfo, Filters, Labels, OfferId, Operation, Resource, TaskInfo,
};

use super::resources::{take_all, take_ports};
use crate::manager::LaunchTask;

/// The label of a task with the owner of its step.
pub(crate) const OWNER_LABEL: &str = "meson.owner";

/// Returns an ACCEPT that launches tasks on one agent, each with its executor. The rest of the offers is
/// refused for `refuse_seconds`.
pub(super) fn accept(
    agent: &str,
    offers: Vec<OfferId>,
    mut offered: Vec<Resource>,
    tasks: Vec<(LaunchTask, ExecutorInfo)>,
    refuse_seconds: f64,
) -> Call {
    let info = |(task, executor): (LaunchTask, ExecutorInfo)| {
        let regular = task.resources.minus(&task.revocable);
        let mut resources = take_all(&mut offered, &regular, false);
        resources.extend(take_all(&mut offered, &task.revocable, true));
        resources.extend(take_ports(&offered, &task.ports));
        TaskInfo {
            name: task.task.step.clone(),
            task_id: meson_mesos::types::TaskId::new(task.task.to_string()),
            agent_id: AgentId::new(agent),
            resources,
            executor: Some(executor),
            labels: Some(labels(&task.task, &task.owner)),
            data: Some(Data(task.payload)),
            ..TaskInfo::default()
        }
    };
    let infos = tasks.into_iter().map(info).collect();
    Call::Accept(Accept {
        offer_ids: offers,
        operations: vec![Operation::launch(infos)],
        filters: Some(Filters::refuse(refuse_seconds)),
    })
}

fn labels(task: &TaskId, owner: &str) -> Labels {
    Labels::from_iter([
        ("meson.run", task.run.to_string()),
        ("meson.step", task.step.clone()),
        ("meson.iteration", task.path.to_string()),
        ("meson.attempt", task.attempt.0.to_string()),
        ("meson.rank", task.rank.to_string()),
        (OWNER_LABEL, owner.to_owned()),
    ])
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use meson_core::resources::{MilliCpus, Resources};
    use meson_core::units::Bytes as Size;
    use meson_mesos::resources::{add, contains, from_fixed, is_plain, to_fixed};
    use meson_mesos::types::{CommandInfo, FrameworkId, Reservation, ReservationType};
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;
    use crate::mesos::ExecutorTemplate;
    use crate::mesos::executor::start_executor;
    use crate::mesos::resources::merge;

    fn resources(cpus: u64, mib: u64) -> Resources {
        Resources {
            cpus: MilliCpus(cpus),
            mem: Size::from_mib(mib),
            ..Resources::ZERO
        }
    }

    fn launch_task(n: usize, resources: Resources, ports: &[u16]) -> LaunchTask {
        LaunchTask {
            task: format!("run-1.serve.{n}.1").parse().unwrap(),
            resources,
            revocable: Resources::ZERO,
            ports: ports.to_vec(),
            excluded: Vec::new(),
            owner: "ada".to_owned(),
            payload: Bytes::new(),
        }
    }

    fn reserved(name: &str, value: f64, principal: Option<&str>) -> Resource {
        Resource {
            reservations: vec![Reservation {
                kind: Some(match principal {
                    Some(_) => ReservationType::Dynamic,
                    None => ReservationType::Static,
                }),
                role: Some("ml".to_owned()),
                principal: principal.map(str::to_owned),
                labels: None,
            }],
            ..Resource::scalar(name, value)
        }
    }

    fn executor() -> ExecutorInfo {
        let template = ExecutorTemplate {
            command: CommandInfo::shell("run"),
            resources: resources(100, 32),
        };
        template.info(&FrameworkId::new("f"), "ml")
    }

    #[test]
    fn executor_id_changes_with_its_description() {
        let template = ExecutorTemplate {
            command: CommandInfo::shell("run"),
            resources: resources(100, 32),
        };
        let framework = FrameworkId::new("f");
        let id = |template: &ExecutorTemplate| template.info(&framework, "*").executor_id;
        assert_eq!(id(&template), id(&template.clone()));
        let other = ExecutorTemplate {
            resources: resources(100, 64),
            ..template.clone()
        };
        assert_ne!(id(&template), id(&other));
    }

    #[test]
    fn executor_uses_reserved_resources_if_there_are_no_others() {
        let usual = executor();
        let offer = vec![reserved("cpus", 1.0, None), reserved("mem", 128.0, None)];
        let mut offered = merge(offer.clone(), "ml");
        let info = start_executor(&usual, &mut offered);
        assert_eq!(
            info.resources,
            [
                reserved("cpus", 0.1, None).allocated_to("ml"),
                reserved("mem", 32.0, None).allocated_to("ml")
            ]
        );
        assert_ne!(info.executor_id, usual.executor_id);
        let again = start_executor(&usual, &mut merge(offer, "ml"));
        assert_eq!(again, info, "the same one on every such agent");
        let task = take_all(&mut offered, &resources(900, 96), false);
        assert!(offered.is_empty(), "{offered:?}");
        assert_eq!(task[0], reserved("cpus", 0.9, None).allocated_to("ml"));
    }

    #[test]
    fn resources_of_several_offers_are_used_together() {
        let usual = executor();
        let offers = vec![
            Resource::scalar("cpus", 0.05),
            Resource::scalar("mem", 16.0),
            Resource::scalar("cpus", 1.0),
            Resource::scalar("mem", 64.0),
        ];
        let mut offered = merge(offers, "ml");
        assert_eq!(start_executor(&usual, &mut offered), usual);
        let task = take_all(&mut offered, &resources(1000, 64), false);
        let amounts = task.iter().map(|r| to_fixed(r.scalar.unwrap().value));
        assert_eq!(amounts.collect::<Vec<_>>(), [950, 48_000]);
    }

    #[test]
    fn different_reservations_are_not_merged() {
        let mut offered = merge(
            vec![
                reserved("cpus", 1.0, Some("ops")),
                Resource::scalar("cpus", 1.0),
                reserved("cpus", 1.0, None),
            ],
            "ml",
        );
        let task = take_all(&mut offered, &resources(2500, 0), false);
        let whole = [
            reserved("cpus", 1.0, Some("ops")).allocated_to("ml"),
            Resource::scalar("cpus", 1.0).allocated_to("ml"),
            reserved("cpus", 0.5, None).allocated_to("ml"),
        ];
        assert_eq!(task, whole);
    }

    #[test]
    fn ports_have_the_format_of_a_real_master() {
        // Recorded from a master, for a role with a reservation and for all roles.
        let offered = json!([
            {"name": "cpus", "type": "SCALAR", "scalar": {"value": 4.0}, "allocation_info": {"role": "ml"}},
            {"name": "mem", "type": "SCALAR", "scalar": {"value": 512.0}, "allocation_info": {"role": "ml"}},
            {
                "name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31000, "end": 31004}]},
                "allocation_info": {"role": "ml"}, "reservations": [{"type": "STATIC", "role": "ml"}],
            },
            {
                "name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31005, "end": 31099}]},
                "allocation_info": {"role": "ml"},
            },
        ]);
        let offered: Vec<Resource> = serde_json::from_value(offered).unwrap();
        let mut rest = merge(offered.clone(), "ml");
        let executor = start_executor(&executor(), &mut rest);
        let task =
            |n, ports: &[u16]| (launch_task(n, resources(1000, 64), ports), executor.clone());
        let call = accept(
            "a",
            vec![OfferId::new("o1")],
            rest,
            vec![
                task(1, &[31_003, 31_004, 31_005, 31_007]),
                task(2, &[31_006]),
                task(3, &[]),
            ],
            5.0,
        );
        let Call::Accept(accept) = call else {
            panic!("{call:?}")
        };
        let infos = &accept.operations[0].launch.as_ref().unwrap().task_infos;
        let ports = |info: &TaskInfo| {
            let of = info.resources.iter().filter(|it| it.name == "ports");
            serde_json::to_value(of.collect::<Vec<_>>()).unwrap()
        };
        assert_eq!(
            ports(&infos[0]),
            json!([
                {
                    "name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31003, "end": 31004}]},
                    "allocation_info": {"role": "ml"}, "reservations": [{"type": "STATIC", "role": "ml"}],
                },
                {
                    "name": "ports", "type": "RANGES",
                    "ranges": {"range": [{"begin": 31005, "end": 31005}, {"begin": 31007, "end": 31007}]},
                    "allocation_info": {"role": "ml"},
                },
            ])
        );
        assert_eq!(
            ports(&infos[1])[0]["ranges"],
            json!({"range": [{"begin": 31006, "end": 31006}]})
        );
        assert_eq!(ports(&infos[2]), json!([]));
        // A master accepts the launch only if all of it is in the offer.
        let mut used = Vec::new();
        for info in infos {
            add(&mut used, &info.resources);
        }
        add(&mut used, &infos[0].executor.as_ref().unwrap().resources);
        assert!(contains(&offered, &used), "{used:?}");
    }

    fn any_resource() -> impl Strategy<Value = Resource> {
        let name = prop::sample::select(vec!["cpus", "mem", "disk", "gpus"]);
        (name, 1_i64..5_000, 0..6_u8).prop_map(|(name, amount, kind)| {
            let amount = from_fixed(if name == "gpus" {
                amount / 1000 * 1000
            } else {
                amount
            });
            let plain = Resource::scalar(name, amount);
            match kind {
                0 => reserved(name, amount, None),
                1 => reserved(name, amount, Some("ops")),
                2 => Resource {
                    revocable: Some(json!({})),
                    ..plain
                },
                3 => Resource {
                    shared: Some(json!({})),
                    ..plain
                },
                _ => plain,
            }
        })
    }

    proptest! {
        #[test]
        fn accept_uses_only_offered_resources(
            offered in prop::collection::vec(any_resource(), 0..12),
            tasks in prop::collection::vec((1_u64..3_000, 0_u64..4, any::<bool>()), 1..5),
        ) {
            let offered = merge(offered, "ml");
            let mut left = offered.clone();
            let info = start_executor(&executor(), &mut left);
            let tasks = tasks.into_iter().enumerate().map(|(n, (cpus, mib, is_revocable))| {
                let resources = resources(cpus, mib);
                let task = LaunchTask {
                    revocable: if is_revocable { resources } else { Resources::ZERO },
                    ..launch_task(n, resources, &[])
                };
                (task, info.clone())
            });
            let call = accept("a", Vec::new(), left, tasks.collect(), 1.0);
            let Call::Accept(accept) = call else { panic!("{call:?}") };
            let mut taken = info.resources.clone();
            for task in &accept.operations[0].launch.as_ref().unwrap().task_infos {
                for name in ["cpus", "mem"] {
                    let of_name = task.resources.iter().filter(|it| it.name == name);
                    let revocable = of_name.clone().filter(|it| it.revocable.is_some()).count();
                    prop_assert!(revocable == 0 || revocable == of_name.count(), "a master accepts no mixture");
                }
                add(&mut taken, &task.resources);
            }
            prop_assert!(taken.iter().all(is_plain));
            let plain: Vec<_> = offered.into_iter().filter(is_plain).collect();
            prop_assert!(contains(&plain, &taken), "{taken:?} out of {plain:?}");
        }
    }
}
