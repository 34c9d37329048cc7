//! `secret(…)`: a value that only the process of a step gets, in an environment variable.

use std::collections::BTreeMap;

use meson_core::expression::Template;
use meson_core::ids::is_name;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::values::SecretValue;

/// The environment variables of a step.
#[derive(Default)]
pub(super) struct Environment {
    pub(super) texts: BTreeMap<String, Template>,
    /// The names of secrets, by variable.
    pub(super) secrets: BTreeMap<String, String>,
}

/// Reads the argument `env` of a step.
pub(super) fn environment(args: &Arguments<'_>) -> Result<Environment, Fault> {
    let mut environment = Environment::default();
    for (variable, value) in args.dict("env")? {
        if variable.is_empty() || variable.contains(['=', '\0']) {
            let message = format!("{variable:?} is not a valid name for an environment variable");
            return Err(Fault::new("name", message).arg("env"));
        }
        if let Some(SecretValue(name)) = value.downcast_ref::<SecretValue>() {
            environment.secrets.insert(variable, name.clone());
        } else {
            let text = args.template_in("env", &variable, value)?;
            environment.texts.insert(variable, text);
        }
    }
    Ok(environment)
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Refers to a secret of the cluster.
    fn secret<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<SecretValue> {
        let args = Arguments::new("secret", &positional.items, named, 1)?;
        let name = args.required_string("name")?;
        if !is_name(&name) {
            return Err(
                Fault::new("name", format!("{name:?} is not a valid name for a secret"))
                    .help("write the name from `mesonctl secret list`, not the value")
                    .arg("name")
                    .into(),
            );
        }
        Ok(SecretValue(name))
    }
}
