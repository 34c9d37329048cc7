//! The step functions `command`, `noop`, `docker`, `spark` and `run_workflow`, and helpers for step functions in
//! workflow files.

use std::path::Path;

use meson_core::definition::{Command, StepKind};
use meson_core::expression::Template;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use super::bundle::bundle_file;
use super::common::{positive_duration, step};
use crate::arguments::{Arguments, must_be};
use crate::evaluate;
use crate::fault::{Fault, Focus};
use crate::lower::lower;
use crate::scripts::missing_function;
use crate::session::context;
use crate::suggest;
use crate::values::{StepValue, WorkflowValue};

/// Returns whether the application is not a file of the bundle.
fn is_remote(app: &str) -> bool {
    app.contains("://") || app.starts_with("local:") || app.starts_with('/') || app.contains("${{")
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Runs a shell command, or a program with its arguments.
    fn command<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("command", &positional.items, named, 1)?;
        let run = args.template("run")?;
        let argv = args.templates("argv")?;
        let command = match (run, argv) {
            (Some(run), None) if !run.0.trim().is_empty() => Command::Shell(run),
            (None, Some(argv)) if !argv.is_empty() => Command::Argv(argv),
            (Some(_), Some(_)) => {
                return Err(
                    Fault::new("arguments", "command() takes either `run` or `argv`, not both")
                        .help("use run = \"…\" for a shell command, or argv = [\"program\", …] for a program without a shell")
                        .arg("argv")
                        .into(),
                );
            }
            (Some(_), None) => {
                return Err(Fault::new("value", "`run` is empty")
                    .help("write a shell command")
                    .arg("run")
                    .into());
            }
            (None, Some(_)) => {
                return Err(Fault::new("value", "`argv` is empty")
                    .help("write a program and its arguments")
                    .arg("argv")
                    .into());
            }
            (None, None) if matches!(args.function(), "python" | "r") => {
                let function = args.function();
                let ending = if function == "r" { "R" } else { "py" };
                return Err(Fault::new(
                    "arguments",
                    format!("{function}() needs `script` or `call`"),
                )
                .help(format!("write {function}(script = \"fit.{ending}\") or {function}(call = \"steps.{ending}:fit\")"))
                .into());
            }
            (None, None) => {
                return Err(Fault::new("arguments", "command() needs `run` or `argv`")
                    .help("write command(run = \"echo hello\") or command(argv = [\"echo\", \"hello\"])")
                    .into());
            }
        };
        Ok(step(args, StepKind::Command(command), eval)?)
    }

    /// Does nothing. Joins branches.
    fn noop<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("noop", &positional.items, named, 0)?;
        Ok(step(args, StepKind::Noop, eval)?)
    }

    /// Runs a container.
    fn docker<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("docker", &positional.items, named, 2)?;
        let kind = StepKind::Docker {
            image: args.required_template("image")?,
            args: args.templates("args")?.unwrap_or_default(),
            entrypoint: args.templates("entrypoint")?,
            mounts: args.templates("mounts")?.unwrap_or_default(),
        };
        Ok(step(args, kind, eval)?)
    }

    /// Runs `spark-submit`.
    fn spark<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("spark", &positional.items, named, 2)?;
        let mut app = args.required_template("app")?;
        if !is_remote(&app.0) {
            app = Template::literal(&bundle_file(eval, &app.0, "app")?);
        }
        let main_class = args.string("main_class")?;
        if main_class.is_some() && (app.0.ends_with(".py") || app.0.ends_with(".R")) {
            return Err(Fault::new(
                "arguments",
                "`main_class` can only be used with a jar, but this application is a script",
            )
            .help("remove `main_class`")
            .arg("main_class")
            .into());
        }
        let kind = StepKind::Spark {
            app,
            args: args.templates("args")?.unwrap_or_default(),
            main_class,
            version: args.string("version")?,
            master: args.template("master")?,
            conf: args.template_map("conf")?,
        };
        Ok(step(args, kind, eval)?)
    }

    /// Runs another workflow as a step. Takes its file, or the result of `workflow()`.
    fn run_workflow<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("run_workflow", &positional.items, named, 1)?;
        let workflow = args.required("workflow")?;
        let definition = if let Some(workflow) = workflow.downcast_ref::<WorkflowValue>() {
            let session = context(eval)?.session;
            lower(session, &workflow.0)
                .map_err(Fault::nested)?
                .definition
        } else if let Some(path) = workflow.unpack_str() {
            evaluate::run_workflow(context(eval)?, path)?
        } else {
            return Err(must_be(
                "type",
                "workflow",
                "a file or the result of workflow()",
                workflow,
            )
            .help("write run_workflow(\"other.star\")")
            .into());
        };
        let params = args.template_map("params")?;
        let known: Vec<&str> = definition
            .params
            .iter()
            .map(|param| param.name.as_str())
            .collect();
        if let Some(name) = params.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(Fault::new(
                "unknown-param",
                format!("workflow `{}` has no parameter `{name}`", definition.name),
            )
            .maybe_help(suggest::remedy(name, "its parameters are", &known))
            .on(Focus::Text(format!("\"{name}\"")))
            .into());
        }
        if let Some(missing) = definition
            .params
            .iter()
            .find(|param| param.default.is_none() && !params.contains_key(&param.name))
        {
            return Err(Fault::new(
                "missing-param",
                format!(
                    "the parameter `{}` of workflow `{}` is missing",
                    missing.name, definition.name
                ),
            )
            .help(format!("add params = {{\"{}\": …}}", missing.name))
            .into());
        }
        Ok(step(
            args,
            StepKind::Workflow {
                definition: Box::new(definition),
                bundle: None,
                params,
            },
            eval,
        )?)
    }

    /// Stops with an error that points at an argument of the call of the running function.
    fn fail_at<'v>(
        #[starlark(require = pos)] argument: &str,
        #[starlark(require = pos)] message: &str,
        help: Option<&str>,
    ) -> starlark::Result<Value<'v>> {
        Err(Fault::new("type", message)
            .maybe_help(help.map(str::to_owned))
            .arg(argument)
            .into())
    }

    /// Adds a file to the bundle, and returns its path there.
    fn file<'v>(
        #[starlark(require = pos)] path: Value<'v>,
        argument: Option<&str>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<String> {
        let argument = argument.unwrap_or("path");
        let Some(path) = path.unpack_str() else {
            return Err(must_be("type", argument, "the path of a file", path).into());
        };
        Ok(bundle_file(eval, path, argument)?)
    }

    /// Does the same as `command` for a program of Meson, which is a [`Command`] as JSON. A query gets its words from `argv`.
    fn _own<'v>(
        #[starlark(require = pos)] program: Value<'v>,
        #[starlark(kwargs)] mut named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let is_external = program.to_json_value()?.get("external").is_some();
        let wait = is_external
            .then(|| named.shift_remove_entry("wait"))
            .flatten();
        let limit = positive_duration(
            &Arguments::new("external", &[], wait.into_iter().collect(), 0)?,
            "wait",
        )?;
        let args = Arguments::new("command", &[], named, 0)?;
        let command = serde_json::from_value(program.to_json_value()?);
        let mut command = command.map_err(|error| Fault::new("value", error.to_string()))?;
        if let Command::External { wait, .. } = &mut command {
            *wait = limit;
        }
        match (&mut command, args.templates("argv")?, args.template("run")?) {
            (Command::Hive(words), Some(argv), None) => *words = argv,
            (_, None, None) => {}
            _ => {
                let message = format!("{}() takes neither `run` nor `argv`", args.function());
                return Err(Fault::new("arguments", message).help("remove it").into());
            }
        }
        Ok(step(args, StepKind::Command(command), eval)?)
    }

    /// Returns a shell program that the Python package uses too.
    fn _program(#[starlark(require = pos)] name: &str) -> starlark::Result<String> {
        Ok(match name {
            "hive" => include_str!("../../../../sdk/python/src/meson/hive.sh"),
            _ => include_str!("../../../../sdk/python/src/meson/scala.sh"),
        }
        .to_owned())
    }

    /// Adds the file of `FILE:FUNCTION` to the bundle. Returns the same text with the path in the bundle. `ending` is
    /// that of the file.
    fn _function<'v>(
        #[starlark(require = pos)] target: Value<'v>,
        #[starlark(require = pos)] ending: &str,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<String> {
        let parts = target.unpack_str().and_then(|text| text.rsplit_once(':'));
        let Some((path, function)) = parts.filter(|(path, name)| {
            path.to_lowercase().ends_with(&ending.to_lowercase()) && !name.trim().is_empty()
        }) else {
            return Err(
                Fault::new("value", "`call` must name a file and a function in it")
                    .help(format!("write call = \"steps{ending}:fit\""))
                    .arg("call")
                    .into(),
            );
        };
        let file = bundle_file(eval, path, "call")?;
        let files = context(eval)?.session.files;
        if let Some(remedy) = missing_function(files, Path::new(&file), function) {
            let message = format!("{path} has no function `{function}`");
            return Err(Fault::new("unknown-function", message)
                .help(remedy)
                .arg("call")
                .into());
        }
        Ok(format!("{file}:{function}"))
    }
}
