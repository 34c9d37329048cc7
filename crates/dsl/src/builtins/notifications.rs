//! The arguments `notify` and `deadline` of a workflow.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::definition::NotifyOn;
use meson_core::units::Duration;
use starlark::values::Value;
use starlark::values::dict::DictRef;

use crate::arguments::{Arguments, list, must_be};
use crate::fault::Fault;
use crate::suggest;

type Targets = BTreeMap<String, BTreeSet<NotifyOn>>;

/// Returns the deadline, and the targets with their events.
pub(super) fn notifications(args: &Arguments<'_>) -> Result<(Option<Duration>, Targets), Fault> {
    let deadline = args.parsed("deadline")?;
    let targets = targets(args, deadline.is_some())?;
    if deadline.is_some() && !targets.values().any(|on| on.contains(&NotifyOn::Late)) {
        return Err(Fault::new(
            "value",
            "`deadline` has no effect, because no target gets the event \"late\"",
        )
        .help("write notify = [\"my-team\"], with the name of a target that an operator has configured")
        .arg("deadline"));
    }
    Ok((deadline, targets))
}

fn targets(args: &Arguments<'_>, has_deadline: bool) -> Result<Targets, Fault> {
    let Some(value) = args.take("notify") else {
        return Ok(Targets::new());
    };
    if DictRef::from_value(value).is_some() {
        let targets = args.dict("notify")?.into_iter();
        return targets
            .map(|(target, events)| Ok((target, chosen(events, has_deadline)?)))
            .collect();
    }
    let names = list(value).ok_or_else(|| wrong_type(value))?.into_iter();
    names
        .map(|name| match name.unpack_str() {
            Some(name) => Ok((name.to_owned(), NotifyOn::USUAL.into())),
            None => Err(wrong_type(name)),
        })
        .collect()
}

/// Reads the list of events of one target.
fn chosen(events: Value<'_>, has_deadline: bool) -> Result<BTreeSet<NotifyOn>, Fault> {
    let items = list(events).ok_or_else(|| wrong_type(events))?;
    if items.is_empty() {
        return Err(Fault::new("value", "a target in `notify` has no events")
            .help("add an event like \"failed\", or remove the target")
            .arg("notify"));
    }
    let mut chosen = BTreeSet::new();
    for item in items {
        let name = item.unpack_str().ok_or_else(|| wrong_type(item))?;
        let event = NotifyOn::ALL.into_iter().find(|event| event.name() == name);
        let names = NotifyOn::ALL.map(NotifyOn::name);
        let event = event.ok_or_else(|| {
            Fault::new("value", format!("unknown event {name:?}"))
                .maybe_help(suggest::remedy(name, "the events are", &names))
                .arg("notify")
        })?;
        if event == NotifyOn::Late && !has_deadline {
            return Err(Fault::new("value", "the event \"late\" needs a `deadline`")
                .help("add deadline = \"2h\"")
                .arg("notify"));
        }
        chosen.insert(event);
    }
    Ok(chosen)
}

fn wrong_type(value: Value<'_>) -> Fault {
    let wanted = "a list of targets, or a dict with a list of events for each target";
    must_be("type", "notify", wanted, value)
        .help("write notify = [\"my-team\"] or notify = {\"my-team\": [\"failed\", \"recovered\"]}")
}
