//! The argument names of every function, to check calls, for suggestions and to find an argument given by position.

/// Adds the arguments that every step function takes.
macro_rules! with_common {
    ($($own:literal),* $(,)?) => {
        &[
            $($own,)* "name", "title", "env", "inputs", "outputs", "produces", "resources", "where", "prefer",
            "preemptible", "spread", "gang", "retries", "timeout", "unreachable", "deadline", "region", "pool",
            "owner", "files", "kind", "limits", "cache", "requirements", "lock", "cleanup",
            "read_only_inputs", "one_log", "warm", "cold", "observe", "priority", "max_silence", "retry_delay",
        ]
    };
}

/// Arguments that can be given by position come first.
const SIGNATURES: [(&str, &[&str]); 40] = [
    ("command", with_common!("run", "argv")),
    ("noop", with_common!()),
    (
        "docker",
        with_common!("image", "args", "entrypoint", "mounts"),
    ),
    (
        "spark",
        with_common!("app", "args", "main_class", "version", "master", "conf"),
    ),
    ("run_workflow", with_common!("workflow", "params")),
    ("python", with_common!("script", "args", "call")),
    ("r", with_common!("script", "args", "call")),
    (
        "scala",
        with_common!("script", "args", "main_class", "version", "master", "conf"),
    ),
    ("hive", with_common!("query", "vars", "conf", "database")),
    ("external", with_common!("url", "wait", "marker")),
    (
        "batches",
        with_common!("items", "size", "format", "header_lines", "quotes"),
    ),
    (
        "concat",
        with_common!("results", "skip_missing", "format", "header_lines"),
    ),
    ("param", &["name", "default", "doc", "type"]),
    ("artifact", &["name", "id", "shared"]),
    (
        "auto",
        &[
            "cpus", "mem", "disk", "gpus", "ports", "max_mem", "max_cpus",
        ],
    ),
    ("gang", &["tasks", "distinct_agents", "same_zone"]),
    (
        "workflow",
        &[
            "name",
            "flow",
            "params",
            "doc",
            "owner",
            "region",
            "replication",
            "residency",
            "retention",
            "schedule",
            "deadline",
            "notify",
            "max_runs",
            "triggers",
        ],
    ),
    (
        "cron",
        &["line", "timezone", "overlap", "catchup", "jitter"],
    ),
    ("every", &["period", "overlap", "catchup", "jitter"]),
    ("secret", &["name"]),
    (
        "wait_for",
        &["signal", "where", "outputs", "timeout", "name", "title"],
    ),
    (
        "approval",
        &["message", "choices", "timeout", "name", "title"],
    ),
    ("after", &["workflow", "state"]),
    ("on_signal", &["name"]),
    ("on_artifact", &["name", "owner"]),
    ("file", &["path", "argument"]),
    ("for_each", &["over", "do", "max_parallel", "max_failures"]),
    (
        "search",
        &[
            "space",
            "do",
            "minimize",
            "maximize",
            "trials",
            "sampler",
            "seed",
            "first_rung",
            "reduction",
            "max_parallel",
            "max_failures",
            "without_checkpoints",
        ],
    ),
    ("uniform", &["low", "high"]),
    ("log_uniform", &["low", "high"]),
    ("integers", &["low", "high"]),
    ("best_trial", &["search", "name", "title"]),
    ("alias", &["alias", "name", "title"]),
    ("promote", &["file", "alias", "name", "title"]),
    ("when", &["cond", "then", "otherwise"]),
    ("repeat", &["do", "until", "max_rounds", "carry"]),
    ("parallel", &["join"]),
    ("sequence", &[]),
    ("range", &["start", "stop", "step"]),
    ("fail_at", &["argument", "message", "help"]),
];

/// The fields of a stored definition whose arguments have other names, each with its argument.
const FIELDS: [(&str, &str); 5] = [
    ("sla", "deadline"),
    ("tolerate", "max_failures"),
    ("flavour", "kind"),
    ("apart", "distinct_agents"),
    ("one_zone", "same_zone"),
];

/// Returns `None` for a function that Meson does not define.
pub(crate) fn signature(function: &str) -> Option<&'static [&'static str]> {
    SIGNATURES
        .iter()
        .find(|(name, _)| *name == function)
        .map(|(_, arguments)| *arguments)
}

/// Returns the argument that sets a field of the definition. Most have the same name.
pub(crate) fn argument_for(field: &str) -> &str {
    let found = FIELDS.iter().find(|(name, _)| *name == field);
    found.map_or(field, |(_, argument)| argument)
}
