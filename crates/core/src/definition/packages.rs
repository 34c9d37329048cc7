//! The Python packages of a step, and the steps that [install](crate::complete) them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::expression::{Expression, Template};
use crate::owner::Owner;

/// The input with the packages of a Python step. The executor adds them to the environment of the step.
pub const PYTHON_ENVIRONMENT: &str = "python_environment";
/// The name of the step that reports the interpreter. The installer is named like the input.
pub const PYTHON_PROBE: &str = "python_for_packages";

/// The packages that a step requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Packages {
    pub format: PackageFormat,
    /// A file of the bundle.
    pub file: String,
    /// Covers this file, the files that it includes, and its local packages. Another digest installs the packages again.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub digest: String,
    /// For a lock: JSON with the packages of each index that its project names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub indexes: Option<Template>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PackageFormat {
    /// For pip.
    Requirements,
    /// From uv.
    Lock,
}

/// Packages, with the settings of a step that decide on which agents they are needed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Installation {
    pub packages: Packages,
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub require: Option<Expression>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pool: String,
    #[serde(default, skip_serializing_if = "Owner::is_default")]
    pub owner: Owner,
}

/// Installs packages, or reports the interpreter for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Install {
    /// `None`: it only reports the interpreter.
    pub format: Option<PackageFormat>,
    pub file: Template,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub indexes: Option<Template>,
    /// The Python program. A deployment keeps its own, because the id of the packages depends on it.
    pub source: Template,
}

impl Install {
    /// Returns the first argument of the program.
    pub(crate) fn action(&self) -> &'static str {
        match self.format {
            None => "version",
            Some(PackageFormat::Requirements) => "requirements",
            Some(PackageFormat::Lock) => "lock",
        }
    }
}
