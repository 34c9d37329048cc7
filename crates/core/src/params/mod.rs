//! Checks the parameters that a caller passes to a workflow, and adds defaults.

mod forms;

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::definition::{Declared, Definition, FORMAT_1, Form, Param, ParamType};
use crate::expression::{long, typed};
use crate::suggest::hint;

/// Maximum size of all parameter values together, as JSON, in bytes.
pub const MAX_BYTES: usize = 256 << 10;

/// A parameter that is unknown, missing, too large or of the wrong type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParamError {
    #[error("cannot set the parameter {name:?}: workflow {workflow} does not have it{hint}")]
    Unknown {
        workflow: String,
        name: String,
        /// A "did you mean" hint, or empty.
        hint: String,
    },
    #[error(
        "cannot run workflow {workflow}: the parameter {name:?} ({wanted}) is missing; set it with --param {name}=…"
    )]
    Missing {
        workflow: String,
        name: String,
        wanted: &'static str,
    },
    #[error("cannot set the parameter {name:?} to {got}: it must be {wanted}")]
    Type {
        name: String,
        wanted: String,
        /// The value as JSON, shortened.
        got: String,
    },
    #[error(
        "cannot use the parameters: they have {bytes} bytes, more than the limit of {MAX_BYTES}; pass large data as an artifact"
    )]
    TooLarge { bytes: usize },
}

/// Returns the values of all parameters of `definition`: those in `given`, and defaults for the
/// rest.
///
/// Each value gets the type of its parameter here, wherever it comes from.
pub fn bind(
    definition: &Definition,
    given: BTreeMap<String, Value>,
) -> Result<BTreeMap<String, Value>, ParamError> {
    if let Some(name) = given
        .keys()
        .find(|name| definition.params.iter().all(|param| param.name != **name))
    {
        return Err(ParamError::Unknown {
            workflow: definition.name.clone(),
            name: name.clone(),
            hint: hint(
                name,
                definition.params.iter().map(|param| param.name.as_str()),
            ),
        });
    }
    let mut given = given;
    let mut bound = BTreeMap::new();
    for param in &definition.params {
        let value = value_of(definition, param, given.remove(&param.name))?;
        bound.insert(param.name.clone(), value);
    }
    let bytes = serde_json::to_vec(&bound).map_or(usize::MAX, |json| json.len());
    if bytes > MAX_BYTES {
        return Err(ParamError::TooLarge { bytes });
    }
    Ok(bound)
}

/// Returns the values of the parameters that need none.
pub fn defaults(definition: &Definition) -> BTreeMap<String, Value> {
    let default = |it: &Param| Some((it.name.clone(), value_of(definition, it, None).ok()?));
    definition.params.iter().filter_map(default).collect()
}

fn value_of(
    definition: &Definition,
    param: &Param,
    given: Option<Value>,
) -> Result<Value, ParamError> {
    let has_types = param.declared.is_some() && definition.format > FORMAT_1;
    let mut value = match (given, &param.default) {
        (Some(value), _) => convert(param, value)?,
        (None, Some(default)) if has_types => convert(param, default.clone())?,
        (None, Some(default)) => default.clone(),
        (None, None) if param.optional.is_some() => Value::Null,
        (None, None) => {
            return Err(ParamError::Missing {
                workflow: definition.name.clone(),
                name: param.name.clone(),
                wanted: param.kind.describe(),
            });
        }
    };
    if has_types {
        hide_objects(&mut value);
    }
    Ok(value)
}

/// Turns dates, enums, paths, tuples and sets into [values with types](typed), so that programs and expressions get their
/// text or their items.
fn hide_objects(value: &mut Value) {
    const KINDS: [&str; 7] = [
        "date",
        "datetime",
        "enum",
        "path",
        "tuple",
        "set",
        "frozenset",
    ];
    let tag = value.as_object().filter(|it| it.len() == 1);
    let tag = tag.and_then(|it| it.get("$python")?.as_object());
    let is_known = |it: &&Map<_, Value>| {
        KINDS
            .iter()
            .any(|kind| it.get("type").is_some_and(|it| it == kind))
    };
    if let Some(mut tag) = tag.filter(is_known).cloned() {
        let mut inner = tag.shift_remove("value").unwrap_or_default();
        hide_objects(&mut inner);
        *value = typed::with_type(inner, tag.into());
    } else if let Value::Array(items) = value {
        items.iter_mut().for_each(hide_objects);
    } else if let Value::Object(fields) = value
        && !fields.keys().any(|it| it.starts_with('$'))
    {
        fields.values_mut().for_each(hide_objects);
    }
}

fn shortened(text: &str) -> String {
    text.chars()
        .filter(|it| !it.is_control())
        .take(60)
        .collect()
}

/// Returns a given value with the type of its parameter.
pub fn convert(param: &Param, value: Value) -> Result<Value, ParamError> {
    let wrong = |wanted: String| ParamError::Type {
        name: param.name.clone(),
        wanted,
        got: shortened(&typed::plain(&value).to_string()),
    };
    if let Some(Declared { name, form }) = &param.declared {
        let is_default = |it: &Value| {
            param
                .default
                .as_ref()
                .map_or(it.is_null() && param.optional.is_some(), |default| {
                    default == it
                })
        };
        let fitting = value
            .as_str()
            .map_or_else(|| form.fit(&value), |it| form.read(it));
        return fitting
            .or_else(|| is_default(&value).then(|| value.clone()))
            .ok_or_else(|| {
                let advice = form
                    .advice(&value)
                    .map_or_else(String::new, |it| format!("; {it}"));
                wrong(format!("of the type {}{advice}", shortened(name)))
            });
    }
    let kind = param.optional.unwrap_or(param.kind);
    if kind.holds(&value) {
        return Ok(value);
    }
    let read = match &value {
        Value::String(text) => match kind {
            ParamType::Bool if text.eq_ignore_ascii_case("true") => Some(Value::Bool(true)),
            ParamType::Bool if text.eq_ignore_ascii_case("false") => Some(Value::Bool(false)),
            ParamType::Float => Form::Float.read(text),
            ParamType::List if !text.trim_start().starts_with(['[', '{']) => separated(param, text),
            ParamType::Int | ParamType::List => serde_json::from_str(text.trim()).ok(),
            _ => None,
        },
        _ => None,
    };
    read.filter(|read| kind.holds(read))
        .or_else(|| param.optional.map(|_| value.clone()))
        .ok_or_else(|| {
            let wanted = match param.kind {
                ParamType::List if value.is_string() => {
                    r#"a list like a,b or, in JSON with double quotes and without comments, ["a", "b"]"#
                }
                kind => kind.describe(),
            };
            wrong(wanted.to_owned())
        })
}

/// Reads a list like `a,b`. Its items are numbers if all of them are, unless the default has texts.
fn separated(param: &Param, text: &str) -> Option<Value> {
    let items = forms::splits(text).next()?;
    let first = param.default.as_ref().map(typed::plain);
    let has_texts = first.is_some_and(|it| it[0].is_string());
    let number = |item: &String| serde_json::from_str(item).ok().filter(Value::is_number);
    let numbers: Option<Value> = items.iter().map(number).collect();
    Some(
        numbers
            .filter(|_| !has_texts)
            .unwrap_or_else(|| items.into()),
    )
}

/// What a parameter gets of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileAs {
    File,
    /// The file if it exists, and otherwise the text `@FILE`.
    FileOrName,
    /// The text `@FILE` itself.
    Name,
    Text,
    /// Its text, in which a line is an item.
    Lines,
}

impl Param {
    /// Returns whether each run needs a value from its caller.
    pub fn is_required(&self) -> bool {
        self.default.is_none() && self.optional.is_none()
    }

    /// Returns what `@FILE` means for it.
    pub fn file_as(&self) -> FileAs {
        let declared = self.declared.as_ref().map(|it| it.form.inner());
        match (declared, self.optional.unwrap_or(self.kind)) {
            (Some(Form::String), _) | (None, ParamType::String) => FileAs::Name,
            (Some(Form::List(_) | Form::Items(_)), _) | (None, ParamType::List) => FileAs::Lines,
            (Some(Form::Path), _) => FileAs::File,
            (Some(Form::Any | Form::OneOf(_)), _) | (None, ParamType::Any) => FileAs::FileOrName,
            _ => FileAs::Text,
        }
    }
}

impl ParamType {
    /// Returns whether `value` has this type.
    pub fn holds(self, value: &Value) -> bool {
        let value = typed::open(value).map_or(value, |it| it.0);
        match self {
            Self::String => value.is_string(),
            Self::Int => value.is_i64() || value.is_u64(),
            Self::Float => value.is_number(),
            Self::Bool => value.is_boolean(),
            Self::List => value.is_array() || long::is_list(value),
            Self::Any => true,
        }
    }

    /// Returns the name of the type for error messages.
    pub fn describe(self) -> &'static str {
        match self {
            Self::String => "a string",
            Self::Int => "an integer",
            Self::Float => "a number",
            Self::Bool => "true or false",
            Self::List => "a list",
            Self::Any => "any JSON",
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::ids::NodeId;

    fn workflow(params: &[(&str, ParamType, Option<Value>)]) -> Definition {
        let params = params.iter().map(|(name, kind, default)| Param {
            is_given: false,
            name: (*name).to_owned(),
            kind: *kind,
            default: default.clone(),
            optional: None,
            declared: None,
            doc: String::new(),
        });
        Definition {
            format: 1,
            name: "w".to_owned(),
            doc: String::new(),
            params: params.collect(),
            owner: "".into(),
            region: String::new(),
            replication: crate::definition::Replication::Regional,
            residency: Default::default(),
            retention: None,
            automation: crate::definition::Automation::default(),
            nodes: Vec::new(),
            root: NodeId(0),
        }
    }

    fn given(name: &str, value: Value) -> BTreeMap<String, Value> {
        BTreeMap::from([(name.to_owned(), value)])
    }

    #[test]
    fn missing_values_use_defaults_and_strings_are_converted() {
        let w = workflow(&[
            ("rounds", ParamType::Int, Some(json!(3))),
            ("rate", ParamType::Float, Some(json!(0.5))),
            ("dry", ParamType::Bool, Some(json!(false))),
            ("regions", ParamType::List, Some(json!([]))),
        ]);
        assert_eq!(bind(&w, BTreeMap::new()).unwrap()["rounds"], json!(3));
        for (name, text, value) in [
            ("rounds", "7", json!(7)),
            ("rate", "1e-3", json!(0.001)),
            ("dry", "TRUE", json!(true)),
            ("regions", "[\"de\", 1]", json!(["de", 1])),
            ("regions", "de, fr", json!(["de", "fr"])),
            ("regions", "de", json!(["de"])),
            ("regions", "1,0.5", json!([1, 0.5])),
            ("regions", "01,2", json!(["01", "2"])),
            ("regions", "", json!([])),
        ] {
            assert_eq!(bind(&w, given(name, json!(text))).unwrap()[name], value);
        }
    }

    #[test]
    fn optional_parameter_is_null_or_gets_its_type() {
        let mut w = workflow(&[("n", ParamType::Any, None)]);
        w.params[0].optional = Some(ParamType::Int);
        assert_eq!(bind(&w, BTreeMap::new()).unwrap()["n"], Value::Null);
        for (passed, value) in [
            (json!("3"), json!(3)),
            (json!("all"), json!("all")),
            (Value::Null, Value::Null),
        ] {
            assert_eq!(bind(&w, given("n", passed)).unwrap()["n"], value);
        }
    }

    #[test]
    fn error_names_the_invalid_parameter() {
        let w = workflow(&[("cohort", ParamType::Int, None)]);
        let missing = bind(&w, BTreeMap::new()).unwrap_err().to_string();
        assert!(missing.contains("--param cohort="), "{missing}");
        let unknown = bind(&w, given("cohrot", json!(1))).unwrap_err().to_string();
        assert!(unknown.contains("did you mean \"cohort\"?"), "{unknown}");
        for bad in [
            json!("seven"),
            json!(1.5),
            json!("1.5"),
            json!(null),
            json!([]),
        ] {
            let error = bind(&w, given("cohort", bad)).unwrap_err();
            assert!(matches!(error, ParamError::Type { .. }), "{error}");
        }
    }

    #[test]
    fn list_follows_its_default_and_refuses_broken_json() {
        let w = workflow(&[("versions", ParamType::List, Some(json!(["3.9"])))]);
        let bound = bind(&w, given("versions", json!("3.10,3.11"))).unwrap();
        assert_eq!(bound["versions"], json!(["3.10", "3.11"]));
        let error = bind(&w, given("versions", json!("['a']"))).unwrap_err();
        assert!(error.to_string().contains("double quotes"), "{error}");
    }

    #[test]
    fn too_large_parameters_are_rejected() {
        let w = workflow(&[("a string", ParamType::String, None)]);
        let error = bind(&w, given("a string", json!("x".repeat(MAX_BYTES)))).unwrap_err();
        assert!(matches!(error, ParamError::TooLarge { .. }));
    }
}
