//! The arguments that every step function takes.

use meson_core::definition::{
    Command, ProcessOptions, ProducedArtifact, Step, StepKind, UnreachablePolicy,
};
use meson_core::expression::Expression;
use meson_core::matching::{Gang, PRIORITIES, Spread};
use meson_core::units::Duration;
use meson_core::validate::AGENT_VARIABLES;
use starlark::eval::Evaluator;
use starlark::values::ValueLike as _;

use super::bundle::bundle_file;
use super::environments::packages;
use super::gang::gang;
use super::limits::limits;
use super::resources::resources;
use super::secrets;
use super::site;
use crate::arguments::{Arguments, list, must_be, strip_braces};
use crate::fault::{Fault, Focus};
use crate::model::StepDef;
use crate::names::check_name;
use crate::session::context;
use crate::suggest;
use crate::values::{ArtifactValue, StepValue};

/// Creates a step from the common arguments.
pub(super) fn step(
    args: Arguments<'_>,
    kind: StepKind,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<StepValue, Fault> {
    let session = context(eval)?.session;
    let name = args.given_name("step")?;
    let outputs = args.names("outputs")?;
    let produces = produces(&args, &outputs)?;
    let (resources, auto) = resources(&args)?;
    let require = constraint(&args, "where")?;
    let prefer = constraint(&args, "prefer")?;
    let inputs = args.template_map("inputs")?;
    for input in inputs.keys() {
        check_name("input", input).map_err(|fault| fault.arg("inputs"))?;
    }
    let variables = secrets::environment(&args)?;
    for file in args.strings("files")? {
        bundle_file(eval, &file, "files").map_err(|fault| fault.on(Focus::Text(file.clone())))?;
    }
    let cached = args.boolean("cache")?;
    if let Some(artifact) = produces.iter().find(|artifact| artifact.id.0.is_empty())
        && !cached
    {
        let name = &artifact.name;
        return Err(Fault::new("arguments", format!("the artifact `{name}` has no `id`"))
            .help(format!("add cache = True to the step, or add id = \"{name}-${{{{ params.… }}}}\" to artifact(), with every value that changes the content"))
            .arg("produces"));
    }
    let spread = match args.string("spread")?.as_deref() {
        None => None,
        Some("agents") => Some(Spread::Agents),
        Some("zones") => Some(Spread::Zones),
        Some(other) => {
            return Err(Fault::new(
                "value",
                format!("`spread` must be \"agents\" or \"zones\", not {other:?}"),
            )
            .help("iterations of the step are then distributed over agents or zones, if possible")
            .arg("spread"));
        }
    };
    let gang = gang(&args)?;
    refuse_gang(&gang, &kind)?;
    refuse_warm(&args, &gang, &kind)?;
    let limits = limits(&args, &kind)?;
    // Another attempt would run all steps of the inner workflow again, and these have their own retries.
    let retries = matches!(kind, StepKind::Workflow { .. }).then_some(0);
    let (regions, pool) = (regions(&args)?, args.string("pool")?.unwrap_or_default());
    if regions.len() > 1 && !pool.is_empty() {
        return Err(Fault::new(
            "arguments",
            format!(
                "`pool` cannot be combined with {} regions, because a pool belongs to one region",
                regions.len()
            ),
        )
        .help("remove `pool` to use the default pool of each region")
        .arg("pool"));
    }
    let stops_at_failure = matches!(kind, StepKind::Command(Command::Shell(_)));
    let mut step = Step {
        name: String::new(),
        title: args.string("title")?.unwrap_or_default(),
        kind,
        label: args.string("kind")?.unwrap_or_default(),
        env: variables.texts,
        secrets: variables.secrets,
        inputs,
        outputs,
        produces,
        // The compiler adds the files when it knows all of them.
        cache: None,
        resources,
        auto,
        require,
        prefer,
        preemptible: args.boolean("preemptible")?,
        priority: priority(&args)?,
        search: None,
        cleanup: args.boolean("cleanup")?,
        spread,
        gang,
        limits,
        retries: args.integer("retries", 0)?.or(retries),
        timeout: positive_duration(&args, "timeout")?,
        retry_delay: positive_duration(&args, "retry_delay")?,
        max_silence: positive_duration(&args, "max_silence")?,
        unreachable: unreachable(&args)?,
        deadline: positive_duration(&args, "deadline")?,
        regions,
        pool,
        owner: args.string("owner")?.unwrap_or_default().into(),
        workdir: None,
        image: None,
        packages: None,
        dynamic: None,
        used_again: None,
        options: ProcessOptions {
            read_only_inputs: args.boolean("read_only_inputs")?,
            one_log: args.boolean("one_log")?,
            warm: args.boolean("warm")?,
            cold: args.boolean("cold")?,
            unobserved: args.take("observe").is_some() && !args.boolean("observe")?,
            stops_at_failure,
            ..ProcessOptions::default()
        },
    };
    let files = session.named.take();
    step.packages = packages(&args, &step, eval)?;
    let step = StepDef {
        id: session.next_id(),
        step,
        site: site(eval),
        name,
        cached: cached.then_some(files),
    };
    Ok(StepValue(session.add_step(step)?))
}

fn priority(args: &Arguments<'_>) -> Result<i32, Fault> {
    let Some(value) = args.take("priority") else {
        return Ok(0);
    };
    value
        .unpack_i32()
        .filter(|it| PRIORITIES.contains(it))
        .ok_or_else(|| {
            must_be("value", "priority", "an integer from -100 to 100", value)
                .help("the default is 0; a step displaces preemptible steps with a lower priority")
        })
}

fn refuse_warm(args: &Arguments<'_>, gang: &Gang, kind: &StepKind) -> Result<(), Fault> {
    let (reason, help) = if !args.boolean("warm")? {
        return Ok(());
    } else if !matches!(kind, StepKind::Command(Command::Function(_))) {
        (
            "only a function of Python can run again in its process",
            "write python(call = \"steps.py:function\"), or remove `warm`",
        )
    } else if args.boolean("cold")? {
        ("it also has `cold`", "remove one of them")
    } else if !gang.is_single() {
        (
            "the tasks of a gang start together",
            "remove `warm` or `gang`",
        )
    } else {
        return Ok(());
    };
    let message = format!("this step cannot be warm: {reason}");
    Err(Fault::new("arguments", message).help(help).arg("warm"))
}

fn refuse_gang(gang: &Gang, kind: &StepKind) -> Result<(), Fault> {
    let (reason, help) = match kind {
        StepKind::Spark { .. } => (
            "Spark distributes its work itself",
            "remove `gang`, and set `master` to a Spark cluster",
        ),
        StepKind::Noop => ("noop() does not run a task", "remove `gang`"),
        StepKind::Workflow { .. } => (
            "run_workflow() does not run a task itself",
            "set `gang` in the steps of that workflow",
        ),
        StepKind::Signal { .. } | StepKind::Approval { .. } | StepKind::Builtin(_) => {
            ("it does not run a task", "remove `gang`")
        }
        StepKind::Command(_) | StepKind::Docker { .. } => return Ok(()),
    };
    if gang.is_single() {
        return Ok(());
    }
    Err(
        Fault::new("arguments", format!("this step cannot be a gang: {reason}"))
            .help(help)
            .arg("gang"),
    )
}

pub(super) fn positive_duration(
    args: &Arguments<'_>,
    name: &str,
) -> Result<Option<Duration>, Fault> {
    let duration = args.parsed(name)?;
    if duration == Some(Duration(0)) {
        return Err(
            Fault::new("value", format!("`{name}` must be longer than 0"))
                .help(format!("write {name} = \"90s\", or remove it"))
                .arg(name),
        );
    }
    Ok(duration)
}

fn unreachable(args: &Arguments<'_>) -> Result<UnreachablePolicy, Fault> {
    let policy = args.parsed("unreachable").map_err(|fault| {
        fault.help("write \"wait\", or the time until a new attempt starts, like \"10m\"")
    })?;
    Ok(policy.unwrap_or_default())
}

/// Returns the regions in order of preference.
fn regions(args: &Arguments<'_>) -> Result<Vec<String>, Fault> {
    let regions = args.string_or_strings("region")?;
    for (index, region) in regions.iter().enumerate() {
        if region.trim().is_empty() {
            return Err(Fault::new("region", "the name of a region cannot be empty")
                .help("remove `region` to use the region of the workflow")
                .arg("region"));
        }
        if regions[..index].contains(region) {
            return Err(Fault::new(
                "duplicate",
                format!("`{region}` is listed twice in `region`"),
            )
            .help("remove one of them; the list is in order of preference")
            .arg("region"));
        }
    }
    Ok(regions)
}

fn produces(args: &Arguments<'_>, outputs: &[String]) -> Result<Vec<ProducedArtifact>, Fault> {
    let Some(value) = args.take("produces") else {
        return Ok(Vec::new());
    };
    let items = list(value).unwrap_or_else(|| vec![value]);
    let mut all: Vec<ProducedArtifact> = Vec::new();
    for item in items {
        let Some(artifact) = item.downcast_ref::<ArtifactValue>() else {
            return Err(must_be(
                "type",
                "produces",
                "an artifact or a list of artifacts",
                item,
            )
            .help("write produces = artifact(\"model\", id = \"model-${{ params.cohort }}\")"));
        };
        let name = &artifact.0.name;
        if outputs.contains(name) || all.iter().any(|known| known.name == *name) {
            return Err(Fault::new("duplicate", format!("the step has two outputs named `{name}`"))
                .help("an artifact in `produces` is also an output; remove it from `outputs`, or rename one of them")
                .arg("produces"));
        }
        all.push(artifact.0.clone());
    }
    Ok(all)
}

/// Reads `where` or `prefer`, an expression about the agent.
fn constraint(args: &Arguments<'_>, name: &str) -> Result<Option<Expression>, Fault> {
    let Some(text) = args.string(name)? else {
        return Ok(None);
    };
    let expression = Expression(strip_braces(&text).to_owned());
    let references = expression
        .references()
        .map_err(|error| Fault::new("expression", format!("`{name}`: {error}")).arg(name))?;
    for reference in references {
        if !AGENT_VARIABLES.contains(&reference.root.as_str()) {
            return Err(Fault::new(
                "unknown-reference",
                format!("`{name}` cannot use `{}`", reference.root),
            )
            .maybe_help(suggest::remedy(
                &reference.root,
                "it can use these properties of an agent",
                &AGENT_VARIABLES,
            ))
            .on(Focus::Text(reference.root)));
        }
    }
    Ok(Some(expression))
}
