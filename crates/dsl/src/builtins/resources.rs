//! The resources of a step: a dict, or `auto(…)`, which adjusts the request to measured use.

use meson_core::resources::{MilliCpus, Resources};
use meson_core::sizing::Auto;
use meson_core::units::Bytes;
use meson_core::validate::MAX_PORTS;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use crate::arguments::{Arguments, int, must_be, number};
use crate::fault::{Fault, Focus};
use crate::suggest;
use crate::values::AutoValue;

/// Larger requests are probably a mistake in the unit.
const MAX_CPUS: f64 = 1024.0;
const MAX_MEM: Bytes = Bytes(64 << 40);
const MAX_GPUS: u32 = 128;
/// Smallest offer of a Mesos master: <https://github.com/apache/mesos/blob/master/src/master/constants.hpp>.
const MIN_CPUS: f64 = 0.01;
const MIN_MEM: Bytes = Bytes::from_mib(32);
/// Default of `max_mem`, as a multiple of `mem`.
const DEFAULT_MAX_MEM_FACTOR: u64 = 4;

const RESOURCES: [&str; 5] = ["cpus", "mem", "disk", "gpus", "ports"];

/// Reads the argument `resources` of a step.
pub(super) fn resources(args: &Arguments<'_>) -> Result<(Resources, Option<Auto>), Fault> {
    let Some(value) = args.take("resources") else {
        return Ok((Resources::DEFAULT, None));
    };
    if let Some(AutoValue((resources, auto))) = value.downcast_ref::<AutoValue>() {
        return Ok((*resources, Some(*auto)));
    }
    let mut resources = stated();
    for (key, value) in args.dict("resources")? {
        let place = |fault: Fault| fault.on(Focus::Text(format!("\"{key}\"")));
        if !set(&mut resources, &key, value).map_err(place)? {
            let fault = Fault::new("resources", format!("unknown resource `{key}`"));
            let help = suggest::remedy(&key, "the resources are", &RESOURCES);
            return Err(place(fault.maybe_help(help)));
        }
    }
    Ok((resources, None))
}

/// Returns `false` if there is no resource `key`.
fn set(resources: &mut Resources, key: &str, value: Value<'_>) -> Result<bool, Fault> {
    match key {
        "cpus" => resources.cpus = cores(key, value)?,
        "mem" => resources.mem = memory(key, value)?,
        "disk" => resources.disk = size(key, value)?,
        "gpus" => resources.gpus = integer(key, MAX_GPUS, value)?,
        "ports" => resources.ports = integer(key, MAX_PORTS, value)?,
        _ => return Ok(false),
    }
    Ok(true)
}

/// The defaults of a step that states some of its resources.
fn stated() -> Resources {
    Resources {
        stated: true,
        ..Resources::DEFAULT
    }
}

fn invalid(message: String) -> Fault {
    Fault::new("resources", message)
}

fn cores(key: &str, value: Value<'_>) -> Result<MilliCpus, Fault> {
    let cpus = number(value).ok_or_else(|| {
        must_be("resources", key, "a number", value).help("write a number, like 0.5")
    })?;
    if !(MIN_CPUS..=MAX_CPUS).contains(&cpus) {
        return Err(invalid(format!("`{key}` cannot be {cpus}"))
            .help(format!("write a number from {MIN_CPUS} to {MAX_CPUS}")));
    }
    Ok(MilliCpus((cpus * 1000.0).round() as u64))
}

fn integer(key: &str, max: u32, value: Value<'_>) -> Result<u32, Fault> {
    int(value)
        .and_then(|count| u32::try_from(count).ok())
        .filter(|count| *count <= max)
        .ok_or_else(|| {
            must_be(
                "resources",
                key,
                &format!("an integer from 0 to {max}"),
                value,
            )
        })
}

fn size(key: &str, value: Value<'_>) -> Result<Bytes, Fault> {
    let text = value.unpack_str().ok_or_else(|| {
        let help = int(value).map_or_else(
            || "write \"512m\" or \"1g\"".to_owned(),
            |n| format!("add a unit: \"{n}m\" for MiB, or \"{n}g\" for GiB"),
        );
        must_be("resources", key, "a size like \"512m\"", value).help(help)
    })?;
    let bytes: Bytes = text
        .parse()
        .map_err(|error| invalid(format!("`{key}`: {error}")))?;
    if bytes > MAX_MEM {
        return Err(invalid(format!(
            "`{key}` cannot be {bytes}, more than any machine has"
        ))
        .help("check the unit, as in \"512m\" or \"16g\""));
    }
    Ok(bytes)
}

fn memory(key: &str, value: Value<'_>) -> Result<Bytes, Fault> {
    let bytes = size(key, value)?;
    if bytes < MIN_MEM {
        return Err(invalid(format!(
            "`{key}` cannot be {bytes}, because a task needs more to start"
        ))
        .help(format!("write \"{MIN_MEM}\" or more, and check the unit")));
    }
    Ok(bytes)
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Describes the first request and the limits of automatic adjustment.
    fn auto<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<AutoValue> {
        let args = Arguments::new("auto", &positional.items, named, 0)?;
        let mut resources = stated();
        let at = |key: &'static str| move |fault: Fault| fault.arg(key);
        for key in RESOURCES {
            if let Some(value) = args.take(key) {
                set(&mut resources, key, value).map_err(at(key))?;
            }
        }
        let max_mem = match args.take("max_mem") {
            Some(value) => memory("max_mem", value).map_err(at("max_mem"))?,
            None => Bytes(
                resources
                    .mem
                    .0
                    .saturating_mul(DEFAULT_MAX_MEM_FACTOR)
                    .min(MAX_MEM.0),
            ),
        };
        if max_mem < resources.mem {
            return Err(invalid(format!(
                "`max_mem` is {max_mem}, which is less than `mem` ({})",
                resources.mem
            ))
            .help("`mem` is the first request, and `max_mem` is the limit")
            .arg("max_mem")
            .into());
        }
        let max_cpus = match args.take("max_cpus") {
            Some(value) => Some(cores("max_cpus", value).map_err(at("max_cpus"))?),
            None => None,
        };
        if max_cpus.is_some_and(|max| max < resources.cpus) {
            return Err(invalid("`max_cpus` is less than `cpus`".to_owned())
                .help("increase `max_cpus`, or remove it to always request `cpus`")
                .arg("max_cpus")
                .into());
        }
        Ok(AutoValue((resources, Auto { max_mem, max_cpus })))
    }
}
