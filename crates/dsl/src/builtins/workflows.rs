//! `param`, `artifact` and `workflow`.

use std::sync::Arc;

use meson_core::definition::{
    Automation, Definition, FORMAT, ParamType, ProducedArtifact, Replication,
};
use meson_core::ids::NodeId;
use serde_json::Value as Json;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use super::limits::max_runs;
use super::notifications::notifications;
use super::schedules::schedule;
use super::site;
use super::triggers::triggers;
use crate::arguments::{Arguments, json, list};
use crate::fault::{Fault, Focus};
use crate::flow::WorkflowDef;
use crate::locate::locate;
use crate::model::ParamDef;
use crate::names::check_name;
use crate::session::context;
use crate::suggest;
use crate::values::{ArtifactValue, ParamValue, WorkflowValue, child, describe};

const TYPES: [(&str, ParamType); 6] = [
    ("string", ParamType::String),
    ("int", ParamType::Int),
    ("float", ParamType::Float),
    ("bool", ParamType::Bool),
    ("list", ParamType::List),
    ("any", ParamType::Any),
];

/// Returns the type of a parameter with this default.
fn type_of(default: &Json) -> ParamType {
    match default {
        Json::String(_) => ParamType::String,
        Json::Bool(_) => ParamType::Bool,
        Json::Number(number) if number.is_i64() || number.is_u64() => ParamType::Int,
        Json::Number(_) => ParamType::Float,
        Json::Array(_) => ParamType::List,
        Json::Object(_) | Json::Null => ParamType::Any,
    }
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Defines a parameter of the workflow.
    fn param<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<ParamValue> {
        let args = Arguments::new("param", &positional.items, named, 2)?;
        let name = args.given_name("parameter")?;
        let default = match args.take("default") {
            None => None,
            Some(value) => Some(json(value).ok_or_else(|| {
                Fault::new(
                    "type",
                    format!("`default` must be plain data, not {}", describe(value)),
                )
                .help("use a string, a number, True, False, a list or a dict")
                .arg("default")
            })?),
        };
        let kind = match args.string("type")? {
            Some(text) => {
                let names: Vec<&str> = TYPES.iter().map(|(name, _)| *name).collect();
                TYPES
                    .iter()
                    .find(|(name, _)| *name == text)
                    .map(|(_, kind)| *kind)
                    .ok_or_else(|| {
                        Fault::new("value", format!("unknown type `{text}`"))
                            .maybe_help(suggest::remedy(&text, "the types are", &names))
                            .arg("type")
                    })?
            }
            None => default.as_ref().map_or(ParamType::String, type_of),
        };
        if let Some(value) = default.as_ref().filter(|value| !kind.holds(value)) {
            let wanted = TYPES
                .iter()
                .find(|(_, known)| *known == kind)
                .map_or("any", |(name, _)| name);
            return Err(Fault::new(
                "type",
                format!("the default {value} does not have the type `{wanted}`"),
            )
            .help("change `default` or `type`")
            .arg("default")
            .into());
        }
        let doc = args.string("doc")?.unwrap_or_default();
        let session = context(eval)?.session;
        let param = Arc::new(ParamDef {
            id: session.next_id(),
            name,
            kind,
            default,
            doc,
            site: site(eval),
        });
        session.params.borrow_mut().push(Arc::clone(&param));
        Ok(ParamValue(param))
    }

    /// Describes a file that a step produces. Later runs reuse it if its id is the same.
    fn artifact<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<ArtifactValue> {
        let args = Arguments::new("artifact", &positional.items, named, 1)?;
        let name = args.required_string("name")?;
        check_name("artifact", &name).map_err(|fault| fault.arg("name"))?;
        let id = args.template("id")?;
        if id.as_ref().is_some_and(|id| id.0.trim().is_empty()) {
            return Err(Fault::new("value", "`id` is empty").arg("id").into());
        }
        let shared = args.boolean("shared")?;
        if shared && id.is_none() {
            return Err(Fault::new("arguments", "a shared artifact needs an `id`")
                .help("add an `id` with every value that changes the content")
                .arg("shared")
                .into());
        }
        // Without an id, the step must have `cache = True`.
        let id = id.unwrap_or_default();
        Ok(ArtifactValue(ProducedArtifact { name, id, shared }))
    }

    /// Defines the workflow of this file.
    fn workflow<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<WorkflowValue> {
        let args = Arguments::new("workflow", &positional.items, named, 0)?;
        let name = args.required_string("name")?;
        if !meson_core::ids::is_name(&name) {
            return Err(Fault::new(
                "name",
                format!("{name:?} is not a valid name for a workflow"),
            )
            .help("use up to 64 letters, digits, `_` and `-`, and begin with a letter or `_`")
            .arg("name")
            .into());
        }
        let flow = args.required("flow")?;
        let flow = child(flow, None).map_err(|fault| fault.arg("flow"))?.flow;
        let params = match args.take("params") {
            None => Vec::new(),
            Some(value) => {
                let wrong = |value: Value<'_>| {
                    Fault::new(
                        "type",
                        format!(
                            "`params` must be a list of parameters, not {}",
                            describe(value)
                        ),
                    )
                    .help("define cohort = param(default = \"2026-11\"), then write params = [cohort]")
                    .arg("params")
                };
                let items = list(value).ok_or_else(|| wrong(value))?;
                let one = |item: Value<'_>| {
                    item.downcast_ref::<ParamValue>()
                        .map(|param| Arc::clone(&param.0))
                        .ok_or_else(|| wrong(item))
                };
                items.into_iter().map(one).collect::<Result<Vec<_>, _>>()?
            }
        };
        let replication = match args.string("replication")?.as_deref() {
            None | Some("regional") => Replication::Regional,
            Some("global") => Replication::Global,
            Some(other) => {
                return Err(Fault::new(
                    "value",
                    format!("`replication` must be \"regional\" or \"global\", not {other:?}"),
                )
                .help("with \"regional\", runs survive the loss of a node; with \"global\", the loss of a region")
                .arg("replication")
                .into());
            }
        };
        let residency = args.string_or_strings("residency")?;
        let (deadline, notify) = notifications(&args)?;
        let context = context(eval)?;
        let site = site(eval);
        if let Some(first) = context.workflow.borrow().as_ref() {
            let mut fault = Fault::new(
                "two-workflows",
                "a file can define only one workflow",
            )
            .help("move this workflow to another file; run_workflow(\"other.star\") can run it as a step");
            if let Some(place) = first.site.place() {
                fault.message = format!(
                    "{}; the first one is in line {}",
                    fault.message,
                    place.resolve_span().begin.line + 1
                );
            }
            return Err(fault
                .on(Focus::Place(locate(context.session, &site, &Focus::Call)))
                .into());
        }
        let definition = Definition {
            format: FORMAT,
            name,
            doc: args.string("doc")?.unwrap_or_default(),
            params: Vec::new(),
            owner: args.string("owner")?.unwrap_or_default().into(),
            region: args
                .string("region")?
                .or_else(|| residency.first().cloned())
                .unwrap_or_default(),
            replication,
            residency: residency.into_iter().collect(),
            retention: args.parsed("retention")?,
            automation: Automation {
                schedule: schedule(&args)?,
                deadline,
                notify,
                max_runs: max_runs(&args)?,
                triggers: triggers(&args)?,
            },
            nodes: Vec::new(),
            root: NodeId(0),
        };
        let workflow = Arc::new(WorkflowDef {
            definition,
            params,
            flow,
            site,
            file: context.file.clone(),
        });
        *context.workflow.borrow_mut() = Some(Arc::clone(&workflow));
        Ok(WorkflowValue(workflow))
    }
}
