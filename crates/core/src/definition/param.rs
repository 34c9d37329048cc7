//! The parameters of a workflow, and their types.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Param {
    /// Steps read the parameter as `MESON_PARAM_<NAME>`, and expressions as `params.<name>`.
    pub name: String,
    #[serde(rename = "type")]
    pub kind: ParamType,
    /// Used if the caller passes no value. `None`: the parameter is required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::json")]
    pub default: Option<Value>,
    /// Set if the default is null, which `default` cannot express. A string that can be read as this type is converted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub optional: Option<ParamType>,
    /// Set if an annotation in Python says more than `type`. A value is converted to it, or refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<Declared>,
    /// The default is a value that the deployment has given. A repeat keeps it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_given: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub doc: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ParamType {
    String,
    Int,
    Float,
    Bool,
    List,
    Any,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Declared {
    /// For users, like `list[str]`.
    pub name: String,
    #[serde(with = "crate::json")]
    #[schema(value_type = Object)]
    pub form: Form,
}

/// A type with its items.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Form {
    Any,
    Null,
    String,
    Int,
    Float,
    Bool,
    Date,
    Datetime,
    /// It names a file without sending it.
    Path,
    List(Box<Form>),
    /// A list with one type for each position.
    Items(Vec<Form>),
    /// An object with values of this type.
    Dict(Box<Form>),
    /// The allowed strings, each with its value.
    Choice(Vec<(String, Value)>),
    /// The first type that fits. Without any, it is a class of Python, which no string can become.
    OneOf(Vec<Form>),
    /// A type that JSON lacks, like `tuple`, with the form of its value.
    Python(String, Box<Form>),
}
