//! The environment variables of a step. They contain its values and the paths of its files, so that steps can be
//! written in any language.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use meson_artifacts::Digest;
use meson_core::definition::WORKDIR;
use meson_core::expression::ResolvedText;
use meson_core::run::{LaunchSpec, Reads};
use meson_protocol::report::MAIN;
use meson_protocol::task::TaskPayload;
use serde_json::{Value, json};

use crate::attempt::layout::{Layout, METRICS, NOTICE, SAVE};
use crate::attempt::render::{LocalArtifacts, Quoting, as_file, for_library, render, to_text};
use crate::failure::TaskFailure;

/// Values for variables that are not set in the environment of the executor.
const DEFAULTS: [(&str, &str); 2] = [
    (
        "PATH",
        "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    ),
    ("LANG", "C.UTF-8"),
];

/// The variable with the image of a command.
pub const IMAGE: &str = "MESON_RUNTIME_IMAGE";

/// Returns whether a variable is only for the executor.
fn is_private(name: &str) -> bool {
    ["MESOS_", "LIBPROCESS_", "MESON_EXECUTOR_"]
        .iter()
        .any(|prefix| name.starts_with(prefix))
        || name == "MESON_CACHE_DIR"
}

/// Returns the variables that a process on the agent inherits from the executor.
pub fn inherited(
    own: impl Iterator<Item = (String, String)>,
    home: &Path,
) -> BTreeMap<String, String> {
    let mut env: BTreeMap<_, _> = own.filter(|(name, _)| !is_private(name)).collect();
    for (name, value) in DEFAULTS {
        env.entry(name.to_owned())
            .or_insert_with(|| value.to_owned());
    }
    env.entry("HOME".to_owned())
        .or_insert_with(|| home.display().to_string());
    env
}

/// Returns whether a variable of a login node would be wrong in a Slurm job.
pub fn is_of_machine(name: &str) -> bool {
    name.starts_with("SLURM")
        || name.ends_with("_VISIBLE_DEVICES")
        || ["HOSTNAME", "TMPDIR", "XDG_RUNTIME_DIR"].contains(&name)
}

/// Adds the variables of the user's shell. Programs that only the agent has are still found.
pub fn add_shell(mut shell: BTreeMap<String, String>, env: &mut BTreeMap<String, String>) {
    if let (Some(path), Some(of_agent)) = (shell.get_mut("PATH"), env.get("PATH")) {
        *path = format!("{path}:{of_agent}");
    }
    env.extend(shell);
}

/// Limits the thread pools of libraries to the share of a step, unless `env` has a limit. BLAS and PyTorch follow OpenMP's
/// variable. Their own ones would override a value that the step sets for it later.
pub fn limit_threads(spec: &LaunchSpec, env: &mut BTreeMap<String, String>) {
    let requested = spec.resources.cpus.0.div_ceil(1000).max(1);
    let threads = spec.threads.unwrap_or(requested).to_string();
    // For `n_jobs=-1`. With its own variable, Numba would raise an error in a program that asks for more threads.
    let stated = spec.resources.stated.then_some("LOKY_MAX_CPU_COUNT");
    for name in ["OMP_NUM_THREADS", "POLARS_MAX_THREADS"]
        .into_iter()
        .chain(stated)
    {
        env.entry(name.to_owned())
            .or_insert_with(|| threads.clone());
    }
}

/// Returns the variables with which the Python client finds the cluster of its step. They contain no token.
pub fn of_cluster(payload: &TaskPayload) -> [(String, String); 2] {
    [
        ("MESON_CLUSTER_URL", payload.coordinators.join(",")),
        (
            "MESON_CLUSTER_CA",
            payload.authority.clone().unwrap_or_default(),
        ),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// Converts a name to a part of a variable's name: `train-set` becomes `TRAIN_SET`.
pub fn variable(name: &str) -> String {
    Reads::variable_of(name)
}

fn comma_separated(items: impl IntoIterator<Item = impl ToString>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(",")
}

/// The limit of Linux for `NAME=value` with its final zero byte: `MAX_ARG_STRLEN` in
/// <https://man7.org/linux/man-pages/man2/execve.2.html>.
const LONGEST_VARIABLE: usize = 128 << 10;

/// Returns the variables that hold the parameters and loop variables of a step.
fn values<'s>(
    spec: &'s LaunchSpec,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<Vec<(String, Cow<'s, str>)>, TaskFailure> {
    let params = spec
        .params
        .iter()
        .map(|it| ("PARAM", it, spec.params.plain_json(it.0)));
    let items = spec.items.iter().map(|it| ("ITEM", it, None));
    let all = params.chain(items).map(|(kind, (name, value), json)| {
        let text = match value.as_str().or(json) {
            Some(text) => text.into(),
            None => to_text(value, local, layout)?.into(),
        };
        Ok((format!("MESON_{kind}_{}", variable(name)), text))
    });
    all.collect()
}

fn fits(name: &str, text: &str, local: &LocalArtifacts) -> bool {
    // Only a file can have the results of a loop in place of their reference.
    let mut references = local.results.keys().map(|it| it.to_value().to_string());
    name.len() + text.len() + 2 <= LONGEST_VARIABLE
        && !text.contains('\0')
        && !references.any(|it| text.contains(&it))
}

/// Returns the parameters and loop variables that are too long for an environment variable. Each is written to a
/// file with the name of the variable. `layout` is that of the step.
pub fn long_values(
    spec: &LaunchSpec,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<Vec<(String, String)>, TaskFailure> {
    let mut long = Vec::new();
    for (name, text) in values(spec, local, layout)? {
        if !fits(&name, &text, local) {
            long.push((name, text.into_owned()));
        }
    }
    Ok(long)
}

/// Returns the name of the file for an input that is not an artifact.
pub fn input_file(name: &str) -> String {
    format!("{name}.json")
}

/// Returns the content of the file `MESON_VALUES`: all values with their exact names and types, and the names of the
/// results. The package `meson` for Python and `meson.R` read it.
///
/// The value of each parameter stands between two tabs, and there are no others. So Python parses only those that a step reads.
pub fn values_file(
    spec: &LaunchSpec,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<String, TaskFailure> {
    let group = |values: &BTreeMap<String, Value>| -> Result<Value, TaskFailure> {
        let values = values.iter();
        let values =
            values.map(|(name, v)| Ok((name.clone(), for_library(v, spec, local, layout)?)));
        values.collect::<Result<_, _>>().map(Value::Object)
    };
    let path = |name: &str| {
        layout
            .for_step(&layout.artifact(name))
            .display()
            .to_string()
    };
    let artifacts = spec
        .produces
        .iter()
        .map(|a| (a.name.clone(), path(&a.name)));
    let values = json!({
        "inputs": group(&spec.inputs)?,
        "items": group(&spec.items)?,
        "outputs": spec.outputs,
        "artifacts": artifacts.collect::<BTreeMap<_, _>>(),
    });
    let mut text = values.to_string();
    text.pop();
    if spec.keeps_types {
        text.push_str(r#","keeps_types":true"#);
    }
    text.push_str(r#","params":{"#);
    for (index, (name, value)) in spec.params.iter().enumerate() {
        let json: Cow<'_, str> = match spec.params.plain_json(name) {
            Some(json) => json.into(),
            None => for_library(value, spec, local, layout)?.to_string().into(),
        };
        let comma = if index == 0 { "" } else { "," };
        text.extend([comma, &json!(name).to_string(), ":\t", &json, "\t"]);
    }
    Ok(text + "}}")
}

/// Returns the port on which the first task of a gang can listen. Without requested ports, all tasks derive it from their
/// attempt. It is below the ports that Mesos offers, and below those of outgoing connections.
fn master_port(spec: &LaunchSpec) -> u16 {
    spec.gang_ports.first().copied().unwrap_or_else(|| {
        let digest = Digest::of(spec.task.first().to_string().as_bytes());
        let [high, low, ..] = *digest.as_bytes();
        20_000 + u16::from_be_bytes([high, low]) % 10_000
    })
}

/// Returns the variables that Meson sets, and those that the step defines.
pub fn for_step(
    spec: &LaunchSpec,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<BTreeMap<String, String>, TaskFailure> {
    let path_for_step = |path: &Path| layout.for_step(path).display().to_string();
    let task = &spec.task;
    let mut env: BTreeMap<String, String> = [
        ("MESON_RUN", task.run.to_string()),
        ("MESON_STEP", task.step.clone()),
        ("MESON_ITERATION", task.path.to_string()),
        ("MESON_ATTEMPT", task.attempt.0.to_string()),
        ("MESON_TASK", task.to_string()),
        ("MESON_VALUES", path_for_step(&layout.values())),
        ("MESON_OUTPUT", path_for_step(&layout.output())),
        ("MESON_PROGRESS", path_for_step(&layout.progress())),
        ("MESON_REPORT", path_for_step(&layout.report().join(MAIN))),
        ("MESON_SANDBOX", path_for_step(layout.root())),
        ("MESON_CHECKPOINT", path_for_step(&layout.checkpoint())),
        ("MESON_SAVE", path_for_step(&layout.training().join(SAVE))),
        (
            "MESON_NOTICE",
            path_for_step(&layout.training().join(NOTICE)),
        ),
        (
            "MESON_METRICS",
            path_for_step(&layout.training().join(METRICS)),
        ),
        // Otherwise, Python keeps printed lines until its buffer is full, and loses them when it is killed.
        ("PYTHONUNBUFFERED", "1".to_owned()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into();
    let of_first = if task.rank == 0 {
        layout.checkpoint()
    } else {
        layout.first_checkpoint()
    };
    env.insert(
        "MESON_CHECKPOINT_RANK_0".to_owned(),
        path_for_step(&of_first),
    );
    if !spec.ports.is_empty() {
        env.insert("MESON_PORTS".to_owned(), comma_separated(&spec.ports));
    }
    if let Some(first) = spec.hosts.first() {
        env.extend(
            [
                ("MESON_GANG_RANK", task.rank.to_string()),
                ("MESON_GANG_SIZE", spec.hosts.len().to_string()),
                ("MESON_GANG_HOSTS", spec.hosts.join(",")),
                ("RANK", task.rank.to_string()),
                ("WORLD_SIZE", spec.hosts.len().to_string()),
                // Programs use it as the number of their GPU, and each task sees only its own GPUs.
                ("LOCAL_RANK", "0".to_owned()),
                ("LOCAL_WORLD_SIZE", "1".to_owned()),
                ("NODE_RANK", task.rank.to_string()),
                ("GROUP_RANK", task.rank.to_string()),
                ("GROUP_WORLD_SIZE", spec.hosts.len().to_string()),
                ("ROLE_RANK", task.rank.to_string()),
                ("ROLE_WORLD_SIZE", spec.hosts.len().to_string()),
                ("MASTER_ADDR", first.clone()),
                ("MASTER_PORT", master_port(spec).to_string()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        // Lightning then ignores the variables of Slurm, and starts no processes. It needs its own ones for further GPUs.
        if spec.resources.gpus <= 1 {
            env.insert("TORCHELASTIC_RUN_ID".to_owned(), task.first().to_string());
        }
    }
    if !spec.gang_ports.is_empty() {
        let all = spec.hosts.iter().zip(&spec.gang_ports);
        let all = comma_separated(all.map(|(host, port)| format!("{host}:{port}")));
        env.insert("MESON_GANG_ADDRESSES".to_owned(), all);
    }
    for (name, text) in values(spec, local, layout)? {
        if fits(&name, &text, local) {
            env.insert(name, text.into_owned());
        } else {
            let file = path_for_step(&layout.inputs().join(&name));
            env.insert(format!("{name}_FILE"), file);
        }
    }
    for (name, value) in spec.inputs.iter() {
        let path = match (as_file(value), local.file_in_part(value)) {
            (Some(artifact), _) => path_for_step(local.path(&artifact)?),
            (None, Some(path)) => path.to_owned(),
            (None, None) => path_for_step(&layout.inputs().join(input_file(name))),
        };
        env.insert(format!("MESON_INPUT_{}", variable(name)), path);
    }
    for artifact in &spec.produces {
        let path = path_for_step(&layout.artifact(&artifact.name));
        env.insert(format!("MESON_ARTIFACT_{}", variable(&artifact.name)), path);
    }
    for (name, text) in &spec.env {
        let value = render(text, Quoting::Plain, local, layout)?;
        if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
            return Err(TaskFailure::permanent(format!(
                "cannot set environment variable {name:?}: remove `=` from its name, and NUL characters from its \
                 name and value"
            )));
        }
        env.insert(name.clone(), value);
    }
    env.extend(
        spec.workdir
            .iter()
            .map(|it| (WORKDIR.to_owned(), it.text())),
    );
    let plain = |it: Option<&ResolvedText>| {
        it.map(|it| render(it, Quoting::Plain, local, layout))
            .transpose()
    };
    let (dynamic, time) = spec.dynamic.as_ref().map(|(it, time)| (it, time)).unzip();
    let on = |is_on: bool| is_on.then(|| "1".to_owned());
    // The Python package reads these.
    for (name, value) in [
        (IMAGE, plain(spec.image.as_ref())?),
        ("MESON_RUNTIME_USED_AGAIN", plain(spec.used_again.as_ref())?),
        ("MESON_RUNTIME_UNOBSERVED", on(spec.options.unobserved)),
        ("MESON_RUNTIME_TRIAL", on(spec.metric.is_some())),
        ("MESON_RUNTIME_DYNAMIC", on(dynamic.is_some())),
        (
            "MESON_RUNTIME_CATALOG",
            dynamic.map(|it| it.catalog.clone()),
        ),
        ("MESON_RUNTIME_SCHEDULED_AT", plain(time)?),
        (
            "MESON_RUNTIME_FOR_GRAPH",
            on(dynamic.is_some_and(|it| it.for_graph)),
        ),
    ] {
        match value {
            Some(value) => env.insert(name.to_owned(), value),
            None => env.remove(name),
        };
    }
    Ok(env)
}

#[cfg(test)]
mod tests {
    use meson_core::expression::{Piece, ResolvedText};
    use meson_core::run::ResolvedArtifact;

    use super::*;
    use crate::fixtures::spec;

    #[test]
    fn variables_contain_parameters_items_inputs_and_paths() {
        let mut spec = spec("recs-1.train_one.2-7.3", "true");
        spec.params = [
            ("cohort".into(), json!("2026-11")),
            ("top-k".into(), json!([1, 2])),
        ]
        .into();
        spec.items = [("region".into(), json!("emea"))].into();
        spec.inputs = [("limits".into(), json!({"a": 1}))].into();
        spec.produces = vec![ResolvedArtifact {
            name: "global-model".into(),
            id: "g".into(),
        }];
        spec.env = [(
            "MODE".into(),
            ResolvedText(vec![Piece::Text("fast".into())]),
        )]
        .into();
        let env = for_step(
            &spec,
            &LocalArtifacts::default(),
            &Layout::on_host("/t".into()),
        )
        .unwrap();
        for (name, value) in [
            ("MESON_RUN", "recs-1"),
            ("MESON_STEP", "train_one"),
            ("MESON_ITERATION", "2-7"),
            ("MESON_ATTEMPT", "3"),
            ("MESON_PARAM_COHORT", "2026-11"),
            ("MESON_PARAM_TOP_K", "[1,2]"),
            ("MESON_ITEM_REGION", "emea"),
            ("MESON_INPUT_LIMITS", "/t/in/limits.json"),
            ("MESON_ARTIFACT_GLOBAL_MODEL", "/t/out/global-model"),
            ("MESON_OUTPUT", "/t/output"),
            ("MESON_REPORT", "/t/report/report.md"),
            ("MODE", "fast"),
        ] {
            assert_eq!(env.get(name).map(String::as_str), Some(value), "{name}");
        }
        let local = LocalArtifacts::default();
        let values = values_file(&spec, &local, &Layout::on_host("/t".into())).unwrap();
        assert_eq!(
            serde_json::from_str::<Value>(&values).unwrap(),
            json!({
                "inputs": {"limits": {"a": 1}},
                "items": {"region": "emea"},
                "params": {"cohort": "2026-11", "top-k": [1, 2]},
                "outputs": [],
                "artifacts": {"global-model": "/t/out/global-model"},
            })
        );
    }

    #[test]
    fn a_value_too_long_for_a_variable_gets_a_file() {
        let mut spec = spec("recs-1.train.1", "true");
        // 15 bytes for `MESON_PARAM_A=` and the zero byte.
        let longest = "x".repeat(LONGEST_VARIABLE - 15);
        spec.params = [
            ("a".into(), json!(longest)),
            ("b".into(), json!(format!("{longest}x"))),
        ]
        .into();
        let (local, layout) = (LocalArtifacts::default(), Layout::on_host("/t".into()));
        let env = for_step(&spec, &local, &layout).unwrap();
        assert_eq!(env["MESON_PARAM_A"], longest);
        assert_eq!(env["MESON_PARAM_B_FILE"], "/t/in/MESON_PARAM_B");
        assert!(!env.contains_key("MESON_PARAM_B"));
        let long = long_values(&spec, &local, &layout).unwrap();
        assert_eq!(long, [("MESON_PARAM_B".to_owned(), format!("{longest}x"))]);
        let mut command = std::process::Command::new("true");
        assert!(command.env_clear().envs(env).status().unwrap().success());
    }

    #[test]
    fn tasks_of_a_gang_get_their_rank_and_all_addresses() {
        let mut spec = spec("recs-1.train.3-1", "true");
        let layout = Layout::on_host("/t".into());
        let env = |spec: &LaunchSpec| for_step(spec, &LocalArtifacts::default(), &layout).unwrap();
        assert!(
            !env(&spec).contains_key("MESON_GANG_SIZE"),
            "only in a gang"
        );
        spec.hosts = ["a", "a", "b"].map(str::to_owned).into();
        assert!(
            !env(&spec).contains_key("MESON_GANG_ADDRESSES"),
            "only with ports"
        );
        let mut first = spec.clone();
        first.task = first.task.first();
        assert_eq!(env(&first)["MASTER_PORT"], env(&spec)["MASTER_PORT"]);
        (spec.gang_ports, spec.ports) = (vec![7, 9, 7], vec![9, 10]);
        let env = env(&spec);
        for (name, value) in [
            ("MESON_ATTEMPT", "3"),
            ("MESON_GANG_RANK", "1"),
            ("MESON_GANG_SIZE", "3"),
            ("MESON_GANG_HOSTS", "a,a,b"),
            ("MESON_GANG_ADDRESSES", "a:7,a:9,b:7"),
            ("MESON_PORTS", "9,10"),
            ("RANK", "1"),
            ("WORLD_SIZE", "3"),
            ("NODE_RANK", "1"),
            ("GROUP_RANK", "1"),
            ("TORCHELASTIC_RUN_ID", "recs-1.train.3"),
            ("MASTER_ADDR", "a"),
            ("MASTER_PORT", "7"),
        ] {
            assert_eq!(env.get(name).map(String::as_str), Some(value), "{name}");
        }
    }

    #[test]
    fn variables_for_the_executor_are_not_inherited() {
        let own = [
            ("MESOS_SANDBOX", "x"),
            ("MESON_EXECUTOR_IDLE_SECS", "1"),
            ("JAVA_HOME", "/java"),
        ]
        .map(|(n, v)| (n.to_owned(), v.to_owned()));
        let env = inherited(own.into_iter(), Path::new("/home/me"));
        assert_eq!(env.get("JAVA_HOME").unwrap(), "/java");
        assert_eq!(env.get("HOME").unwrap(), "/home/me");
        assert!(env.contains_key("PATH") && env.contains_key("LANG"));
        assert_eq!(env.len(), 4);
    }

    #[test]
    fn threads_follow_the_share_unless_the_user_sets_them() {
        let mut spec = spec("recs-1.train.1", "true");
        spec.resources.cpus.0 = 2_500;
        for (set, share, expected) in [
            ("MESON_THREADS", None, ["3", "3"]),
            ("OTHER", Some(8), ["8", "8"]),
            ("OMP_NUM_THREADS", None, ["8", "3"]),
        ] {
            spec.threads = share;
            let mut env = [(set.to_owned(), "8".to_owned())].into();
            limit_threads(&spec, &mut env);
            assert_eq!(
                [&env["OMP_NUM_THREADS"], &env["POLARS_MAX_THREADS"]],
                expected
            );
        }
    }
}
