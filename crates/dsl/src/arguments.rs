//! Reads the arguments of a call, and converts Starlark values. Errors name the expected type.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use meson_core::expression::Template;
use serde_json::Value as Json;
use starlark::collections::SmallMap;
use starlark::values::dict::DictRef;
use starlark::values::float::UnpackFloat;
use starlark::values::list_or_tuple::UnpackListOrTuple;
use starlark::values::{UnpackValue as _, Value, ValueLike as _};

use crate::fault::{Fault, Focus, missing_keyword, unknown_keyword};
use crate::names::check_name;
use crate::signatures::signature;
use crate::values::{ItemValue, ParamValue, ReferenceValue, describe};

/// The arguments of one call. An argument that is `None` counts as not given.
pub(crate) struct Arguments<'v> {
    /// The name for error messages. Some functions call `command`; this is the name that the author called, like `python`.
    function: String,
    known: &'static [&'static str],
    given: SmallMap<String, Value<'v>>,
}

impl<'v> Arguments<'v> {
    /// Positional arguments get the first names of the [`signature`], at most `max_positional` of them.
    pub(crate) fn new(
        function: &'static str,
        positional: &[Value<'v>],
        mut given: SmallMap<String, Value<'v>>,
        max_positional: usize,
    ) -> Result<Self, Fault> {
        let known = signature(function).unwrap_or_default();
        if positional.len() > max_positional {
            let by_name = &known[max_positional.min(known.len())..];
            return Err(Fault::new(
                "arguments",
                match max_positional {
                    0 => format!("{function}() takes no positional arguments"),
                    1 => format!("{function}() takes one positional argument, `{}`", known[0]),
                    n => format!(
                        "{function}() takes {n} positional arguments: {}",
                        known[..n].join(", ")
                    ),
                },
            )
            .help(format!(
                "give these arguments by name: {}",
                by_name.join(", ")
            ))
            .on(Focus::Position(max_positional)));
        }
        for (name, value) in known.iter().zip(positional) {
            if given.insert((*name).to_owned(), *value).is_some() {
                return Err(Fault::new(
                    "arguments",
                    format!("the argument `{name}` of {function}() is given twice"),
                )
                .arg(name));
            }
        }
        let kind = given
            .get("kind")
            .and_then(|kind| kind.unpack_str())
            .filter(|_| known.contains(&"kind"));
        let shown = kind.unwrap_or(function);
        if let Some(name) = given.keys().find(|name| !known.contains(&name.as_str())) {
            return Err(unknown_keyword(
                shown,
                name,
                signature(shown).unwrap_or(known),
            ));
        }
        let function = shown.to_owned();
        Ok(Self {
            function,
            known,
            given,
        })
    }

    /// Returns the name of the function that the author called.
    pub(crate) fn function(&self) -> &str {
        &self.function
    }

    pub(crate) fn take(&self, name: &str) -> Option<Value<'v>> {
        debug_assert!(
            self.known.contains(&name),
            "{name} is not in the signature of {}",
            self.function
        );
        self.given
            .get(name)
            .copied()
            .filter(|value| !value.is_none())
    }

    pub(crate) fn required(&self, name: &str) -> Result<Value<'v>, Fault> {
        self.take(name)
            .ok_or_else(|| missing_keyword(&self.function, name))
    }

    fn wrong_type(&self, name: &str, value: Value<'_>, wanted: &str) -> Fault {
        // python() and similar functions pass their `args` to command() as `argv`.
        let wrapped = name == "argv" && self.function != "command";
        let name = if wrapped { "args" } else { name };
        let fault = Fault::new(
            "type",
            format!(
                "`{name}` of {}() must be {wanted}, not {}",
                self.function,
                describe(value)
            ),
        );
        match value.get_type() {
            "secret" => fault.help("pass it in a variable: env = {\"PASSWORD\": secret(\"…\")}"),
            _ => fault,
        }
        .arg(name)
    }

    /// Returns the checked argument `name`. Without it, the name can be set later.
    pub(crate) fn given_name(&self, what: &'static str) -> Result<OnceLock<String>, Fault> {
        let Some(text) = self.string("name")? else {
            return Ok(OnceLock::new());
        };
        check_name(what, &text).map_err(|fault| fault.arg("name"))?;
        Ok(text.into())
    }

    /// Converts an argument. If `convert` fails, the error says that it must be `wanted`.
    fn read<T>(
        &self,
        name: &str,
        wanted: &str,
        convert: impl Fn(Value<'v>) -> Option<T>,
    ) -> Result<Option<T>, Fault> {
        let read = |value| convert(value).ok_or_else(|| self.wrong_type(name, value, wanted));
        self.take(name).map(read).transpose()
    }

    /// Returns the items of an argument that must be a list.
    fn items(&self, name: &str, wanted: &str) -> Result<Option<Vec<Value<'v>>>, Fault> {
        self.read(name, wanted, list)
            .map_err(|fault| fault.help(format!("write {name} = [\"…\"]")))
    }

    pub(crate) fn string(&self, name: &str) -> Result<Option<String>, Fault> {
        self.read(name, "a string", string)
    }

    pub(crate) fn required_string(&self, name: &str) -> Result<String, Fault> {
        self.required(name)?;
        Ok(self.string(name)?.unwrap_or_default())
    }

    /// Returns `false` if the argument is not given.
    pub(crate) fn boolean(&self, name: &str) -> Result<bool, Fault> {
        let given = self.read(name, "True or False", Value::unpack_bool)?;
        Ok(given.unwrap_or(false))
    }

    /// A string that may contain `${{ … }}`.
    pub(crate) fn template(&self, name: &str) -> Result<Option<Template>, Fault> {
        self.read(name, "a string, a number or an output of a step", template)
    }

    pub(crate) fn required_template(&self, name: &str) -> Result<Template, Fault> {
        self.required(name)?;
        Ok(self.template(name)?.unwrap_or_default())
    }

    pub(crate) fn templates(&self, name: &str) -> Result<Option<Vec<Template>>, Fault> {
        let wanted = "a list of strings, numbers and outputs of steps";
        let one =
            |item: Value<'v>| template(item).ok_or_else(|| self.wrong_type(name, item, wanted));
        let all = |items: Vec<Value<'v>>| items.into_iter().map(one).collect::<Result<Vec<_>, _>>();
        self.items(name, "a list")?.map(all).transpose()
    }

    pub(crate) fn template_map(&self, name: &str) -> Result<BTreeMap<String, Template>, Fault> {
        let mut map = BTreeMap::new();
        for (key, value) in self.dict(name)? {
            let text = self.template_in(name, &key, value)?;
            map.insert(key, text);
        }
        Ok(map)
    }

    /// Reads the value of `key` in a dict of templates.
    pub(crate) fn template_in(
        &self,
        name: &str,
        key: &str,
        value: Value<'_>,
    ) -> Result<Template, Fault> {
        template(value).ok_or_else(|| {
            let wanted = format!("a dict of strings, numbers and outputs of steps (see `{key}`)");
            self.wrong_type(name, value, &wanted)
        })
    }

    /// Returns no entries if the argument is not given.
    pub(crate) fn dict(&self, name: &str) -> Result<Vec<(String, Value<'v>)>, Fault> {
        let Some(value) = self.take(name) else {
            return Ok(Vec::new());
        };
        let dict = DictRef::from_value(value).ok_or_else(|| {
            self.wrong_type(name, value, "a dict")
                .help(if name == "resources" {
                    "write resources = {\"cpus\": 1, \"mem\": \"1g\"}".to_owned()
                } else {
                    format!("write {name} = {{\"name\": …}}")
                })
        })?;
        let mut entries = Vec::new();
        for (key, value) in dict.iter() {
            let key = key
                .unpack_str()
                .ok_or_else(|| self.wrong_type(name, key, "a dict with strings as keys"))?;
            entries.push((key.to_owned(), value));
        }
        Ok(entries)
    }

    pub(crate) fn names(&self, name: &str) -> Result<Vec<String>, Fault> {
        let mut names: Vec<String> = Vec::new();
        for item in self.items(name, "a list of names")?.unwrap_or_default() {
            let text = item
                .unpack_str()
                .ok_or_else(|| self.wrong_type(name, item, "a list of names"))?;
            check_name("output", text).map_err(|fault| fault.arg(name))?;
            if names.iter().any(|known| known == text) {
                return Err(Fault::new(
                    "duplicate",
                    format!("`{text}` is listed twice in `{name}`"),
                )
                .help("remove one of them")
                .arg(name));
            }
            names.push(text.to_owned());
        }
        Ok(names)
    }

    /// Accepts a single string as a list of one.
    pub(crate) fn string_or_strings(&self, name: &str) -> Result<Vec<String>, Fault> {
        let Some(value) = self.take(name) else {
            return Ok(Vec::new());
        };
        if let Some(text) = value.unpack_str() {
            return Ok(vec![text.to_owned()]);
        }
        let wrong = |value| {
            self.wrong_type(name, value, "a string or a list of strings")
                .help(format!("write {name} = \"…\" or {name} = [\"…\", \"…\"]"))
        };
        let items = list(value).ok_or_else(|| wrong(value))?;
        if items.is_empty() {
            return Err(Fault::new("value", format!("`{name}` is an empty list"))
                .help(format!("add a name, or remove `{name}`"))
                .arg(name));
        }
        let one = |item: Value<'v>| string(item).ok_or_else(|| wrong(item));
        items.into_iter().map(one).collect()
    }

    pub(crate) fn strings(&self, name: &str) -> Result<Vec<String>, Fault> {
        let wanted = "a list of strings";
        let one = |item: Value<'v>| string(item).ok_or_else(|| self.wrong_type(name, item, wanted));
        let items = self.items(name, wanted)?.unwrap_or_default();
        items.into_iter().map(one).collect()
    }

    pub(crate) fn integer(&self, name: &str, min: u32) -> Result<Option<u32>, Fault> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        match int(value).map(u32::try_from) {
            Some(Ok(count)) if count >= min => Ok(Some(count)),
            Some(_) => Err(Fault::new(
                "value",
                format!("`{name}` of {}() cannot be {value}", self.function),
            )
            .help(format!("write an integer, {min} or more"))
            .arg(name)),
            None => {
                let quoted = value.unpack_str().map(|text| text.trim().parse::<u32>());
                let help = match quoted {
                    Some(Ok(number)) => format!("write {name} = {number}, without quotes"),
                    _ => format!("write an integer, like {name} = {}", min.max(3)),
                };
                Err(self.wrong_type(name, value, "an integer").help(help))
            }
        }
    }

    /// A string with a unit, like a duration.
    pub(crate) fn parsed<T>(&self, name: &str) -> Result<Option<T>, Fault>
    where
        T: std::str::FromStr,
        T::Err: std::fmt::Display,
    {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        let text = value.unpack_str().ok_or_else(|| {
            self.wrong_type(name, value, "a string with a unit")
                .help("write \"90s\", \"15m\" or \"2h\"")
        })?;
        text.parse()
            .map(Some)
            .map_err(|error: T::Err| Fault::new("value", format!("`{name}`: {error}")).arg(name))
    }
}

/// Returns the error for the argument `name`, whose value is not what is `wanted`.
pub(crate) fn must_be(code: &'static str, name: &str, wanted: &str, value: Value<'_>) -> Fault {
    let message = format!("`{name}` must be {wanted}, not {}", describe(value));
    Fault::new(code, message).arg(name)
}

fn string(value: Value<'_>) -> Option<String> {
    value.unpack_str().map(str::to_owned)
}

pub(crate) fn int(value: Value<'_>) -> Option<i64> {
    i64::unpack_value(value).ok().flatten()
}

pub(crate) fn list<'v>(value: Value<'v>) -> Option<Vec<Value<'v>>> {
    Some(
        UnpackListOrTuple::<Value<'v>>::unpack_value(value)
            .ok()??
            .items,
    )
}

/// Converts a string, number, boolean, output or parameter to a string that is evaluated at run time.
pub(crate) fn template(value: Value<'_>) -> Option<Template> {
    if let Some(text) = value.unpack_str() {
        return Some(Template(text.to_owned()));
    }
    if let Some(reference) = reference(value) {
        return Some(Template(format!("${{{{ {reference} }}}}")));
    }
    match value.get_type() {
        "bool" => Some(Template(value.unpack_bool()?.to_string())),
        "int" | "float" => Some(Template(value.to_str())),
        _ => None,
    }
}

/// Converts an output, a parameter or a loop variable to a CEL expression.
pub(crate) fn reference(value: Value<'_>) -> Option<String> {
    if let Some(output) = value.downcast_ref::<ReferenceValue>() {
        return Some(output.0.clone());
    }
    if let Some(param) = value.downcast_ref::<ParamValue>() {
        return Some(param.0.expression());
    }
    value.downcast_ref::<ItemValue>().map(|item| item.0.clone())
}

/// Converts a reference, boolean or string to a CEL expression. `"${{ x }}"` and `"x"` are the same.
pub(crate) fn expression(value: Value<'_>) -> Option<String> {
    if let Some(reference) = reference(value) {
        return Some(reference);
    }
    if let Some(truth) = value.unpack_bool() {
        return Some(truth.to_string());
    }
    value.unpack_str().map(|text| strip_braces(text).to_owned())
}

/// Removes `${{ }}` around `text`, if the whole text is a single expression.
pub(crate) fn strip_braces(text: &str) -> &str {
    let text = text.trim();
    text.strip_prefix("${{")
        .and_then(|rest| rest.strip_suffix("}}"))
        .filter(|inner| !inner.contains("${{"))
        .map_or(text, str::trim)
}

pub(crate) fn number(value: Value<'_>) -> Option<f64> {
    if value.get_type() == "bool" {
        return None;
    }
    UnpackFloat::unpack_value(value)
        .ok()
        .flatten()
        .map(|float| float.0)
}

/// Returns `None` for a value that is not plain data, or is nested more than 16 levels deep.
pub(crate) fn json(value: Value<'_>) -> Option<Json> {
    json_below(value, 16)
}

fn json_below(value: Value<'_>, depth: u32) -> Option<Json> {
    let depth = depth.checked_sub(1)?;
    match value.get_type() {
        "NoneType" => Some(Json::Null),
        "bool" => value.unpack_bool().map(Json::Bool),
        "int" => int(value).map(Json::from),
        "float" => serde_json::Number::from_f64(number(value)?).map(Json::Number),
        "string" => value.unpack_str().map(Json::from),
        "list" | "tuple" => list(value)?
            .into_iter()
            .map(|item| json_below(item, depth))
            .collect::<Option<_>>()
            .map(Json::Array),
        "dict" => {
            let dict = DictRef::from_value(value)?;
            let mut object = serde_json::Map::new();
            for (key, value) in dict.iter() {
                object.insert(key.unpack_str()?.to_owned(), json_below(value, depth)?);
            }
            Some(Json::Object(object))
        }
        _ => None,
    }
}
