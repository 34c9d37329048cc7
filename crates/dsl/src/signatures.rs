//! The argument names of every function, for suggestions and to find an argument given by position.

/// Adds the arguments that every step function takes.
macro_rules! with_common {
    ($($own:literal),* $(,)?) => {
        &[
            $($own,)* "name", "title", "env", "inputs", "outputs", "produces", "resources", "where", "prefer",
            "preemptible", "spread", "gang", "retries", "timeout", "unreachable", "deadline", "region", "pool",
            "owner", "files", "kind", "limits", "cache", "requirements", "lock", "cleanup",
            "read_only_inputs", "one_log", "warm", "cold", "observe", "priority", "max_silence",
        ]
    };
}

pub(crate) const COMMAND: &[&str] = with_common!("run", "argv");
pub(crate) const NOOP: &[&str] = with_common!();
pub(crate) const DOCKER: &[&str] = with_common!("image", "args", "entrypoint", "mounts");
pub(crate) const SPARK: &[&str] =
    with_common!("app", "args", "main_class", "version", "master", "conf");
pub(crate) const RUN_WORKFLOW: &[&str] = with_common!("workflow", "params");
pub(crate) const PARAM: &[&str] = &["name", "default", "doc", "type"];
pub(crate) const ARTIFACT: &[&str] = &["name", "id", "shared"];
pub(crate) const AUTO: &[&str] = &[
    "cpus", "mem", "disk", "gpus", "ports", "max_mem", "max_cpus",
];
pub(crate) const GANG: &[&str] = &["tasks", "distinct_agents", "same_zone"];
pub(crate) const WORKFLOW: &[&str] = &[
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
];
pub(crate) const CRON: &[&str] = &["line", "timezone", "overlap", "catchup", "jitter"];
pub(crate) const EVERY: &[&str] = &["period", "overlap", "catchup", "jitter"];
pub(crate) const SECRET: &[&str] = &["name"];
pub(crate) const WAIT_FOR: &[&str] = &["signal", "where", "outputs", "timeout", "name", "title"];
pub(crate) const APPROVAL: &[&str] = &["message", "choices", "timeout", "name", "title"];
pub(crate) const AFTER: &[&str] = &["workflow", "state"];
pub(crate) const ON_SIGNAL: &[&str] = &["name"];
pub(crate) const ON_ARTIFACT: &[&str] = &["name", "owner"];
pub(crate) const FOR_EACH: &[&str] = &["over", "do", "max_parallel", "max_failures"];
pub(crate) const SEARCH: &[&str] = &[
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
];
pub(crate) const RANGE: &[&str] = &["low", "high"];
pub(crate) const BEST_TRIAL: &[&str] = &["search", "name", "title"];
pub(crate) const ALIAS: &[&str] = &["alias", "name", "title"];
pub(crate) const PROMOTE: &[&str] = &["file", "alias", "name", "title"];
pub(crate) const WHEN: &[&str] = &["cond", "then", "otherwise"];
pub(crate) const REPEAT: &[&str] = &["do", "until", "max_rounds", "carry"];

/// Arguments that can be given by position come first.
const SIGNATURES: [(&str, &[&str]); 40] = [
    ("command", COMMAND),
    ("noop", NOOP),
    ("docker", DOCKER),
    ("spark", SPARK),
    ("run_workflow", RUN_WORKFLOW),
    ("python", with_common!("script", "args", "call")),
    ("r", with_common!("script", "args", "call")),
    (
        "scala",
        with_common!("script", "args", "main_class", "version", "master", "conf"),
    ),
    ("hive", with_common!("query", "vars", "conf", "database")),
    ("external", with_common!("url")),
    (
        "batches",
        with_common!("items", "size", "format", "header_lines", "quotes"),
    ),
    (
        "concat",
        with_common!("results", "skip_missing", "format", "header_lines"),
    ),
    ("param", PARAM),
    ("artifact", ARTIFACT),
    ("auto", AUTO),
    ("gang", GANG),
    ("workflow", WORKFLOW),
    ("cron", CRON),
    ("every", EVERY),
    ("secret", SECRET),
    ("wait_for", WAIT_FOR),
    ("approval", APPROVAL),
    ("after", AFTER),
    ("on_signal", ON_SIGNAL),
    ("on_artifact", ON_ARTIFACT),
    ("file", &["path", "argument"]),
    ("for_each", FOR_EACH),
    ("search", SEARCH),
    ("uniform", RANGE),
    ("log_uniform", RANGE),
    ("integers", RANGE),
    ("best_trial", BEST_TRIAL),
    ("alias", ALIAS),
    ("promote", PROMOTE),
    ("when", WHEN),
    ("repeat", REPEAT),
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
