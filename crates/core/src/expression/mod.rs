//! CEL expressions and `${{ … }}` templates. They are evaluated while the workflow runs.
//!
//! ```text
//!   source ──► scan: limits ──► CEL parser ──► instrument: cost, number types ──► Compiled
//!                                  └──► references: which variables and fields it reads
//!   Compiled + JSON context ──► data, if it only selects and combines values; otherwise eval ──► JSON
//! ```
//!
//! The cost of an evaluation is limited by a number of steps, not by time. Each iteration of a
//! macro such as `map` uses steps, and so does each operation on a large value, from a budget of
//! [`limits::FUEL`]. So the same expression with the same context gives the same result, or the
//! same error, on every machine.
//!
//! This module uses `units` and no other module of the crate.

mod agent_tests;
mod compiled;
mod data;
mod error;
mod eval;
mod filter;
mod instrument;
pub mod limits;
pub mod long;
mod reference;
mod scan;
mod shell;
mod template;
pub mod typed;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

pub use self::agent_tests::{AgentTests, AttributeTest};
pub use self::compiled::Compiled;
pub use self::data::Lookup;
pub use self::error::{EvalError, ExpressionError};
pub use self::filter::{Filter, FilterError};
pub use self::reference::Reference;
pub use self::template::{CompiledTemplate, ShellText};

use crate::units::Bytes;

/// Names with a meaning in CEL. A variable hides the type with its name, and `double(x)` still calls the
/// function.
pub(crate) const BUILT_IN: [&str; 12] = [
    "int",
    "uint",
    "double",
    "bool",
    "string",
    "bytes",
    "list",
    "map",
    "type",
    "dyn",
    "null_type",
    "optional",
];

/// The source text of a CEL expression.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Expression(pub String);

/// The source text of a template with `${{ expression }}` in it. The shell's own `${VAR}` is plain
/// text.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Template(pub String);

/// A reference to a blob in the artifact store. In outputs it is `{"$artifact": {…}}`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ArtifactRef {
    /// The name of the file that a step gets, without folders. For a part of a [long value](long), a pointer follows.
    pub name: String,
    /// `sha256:` and 64 hexadecimal digits.
    pub digest: String,
    pub bytes: Bytes,
    /// Whether the blob is a packed directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub directory: bool,
}

impl ArtifactRef {
    /// The key that marks an artifact in a JSON value.
    pub const KEY: &'static str = "$artifact";
    /// An optional field of a directory's reference: the order in which its files were modified. It can
    /// differ by chance, so the key of a cached step leaves it out.
    pub const ORDER: &'static str = "order";

    /// Reads a reference from an output value. `None`: the value is not an artifact.
    pub fn from_value(value: &Value) -> Option<Self> {
        let object = value.as_object().filter(|o| o.len() == 1)?;
        Self::deserialize(object.get(Self::KEY)?).ok()
    }

    /// Visits the artifacts at any depth of a value.
    pub fn each_in(value: &Value, visit: &mut impl FnMut(Self)) {
        if let Some(artifact) = Self::from_value(value) {
            return visit(artifact);
        }
        match value {
            Value::Array(items) => items.iter().for_each(|it| Self::each_in(it, visit)),
            Value::Object(fields) => fields.values().for_each(|it| Self::each_in(it, visit)),
            _ => {}
        }
    }

    pub fn to_value(&self) -> Value {
        serde_json::json!({ Self::KEY: self })
    }
}

/// The value of a template. The local paths of artifacts are still open, because only the agent
/// knows them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ResolvedText(pub Vec<Piece>);

/// A part of a [`ResolvedText`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Piece {
    Text(String),
    /// The agent replaces it with the local path of this artifact.
    Path(ArtifactRef),
}

impl Expression {
    /// Parses the expression once, for many evaluations.
    pub fn compile(&self) -> Result<Compiled, ExpressionError> {
        Compiled::new(&self.0)
    }

    /// Returns which variables and fields the expression reads, each once, in order of appearance.
    pub fn references(&self) -> Result<Vec<Reference>, ExpressionError> {
        Ok(self.compile()?.references().to_vec())
    }

    /// Evaluates the expression. `context` is an object with the variables.
    pub fn evaluate(&self, context: &Value) -> Result<Value, EvalError> {
        self.compile()?.evaluate(context)
    }

    /// Evaluates a condition. A result that is not a bool is an error.
    pub fn holds(&self, context: &Value) -> Result<bool, EvalError> {
        self.compile()?.holds(context)
    }
}

impl Template {
    /// Parses the template once, for many evaluations.
    pub fn compile(&self) -> Result<CompiledTemplate, ExpressionError> {
        CompiledTemplate::new(&self.0)
    }

    /// Returns which variables and fields the expressions read, each once, in order of appearance.
    pub fn references(&self) -> Result<Vec<Reference>, ExpressionError> {
        Ok(self.compile()?.references())
    }

    /// Evaluates the template as text. Lists and maps are printed as compact JSON.
    pub fn resolve(&self, context: &Value) -> Result<ResolvedText, EvalError> {
        self.compile()?.resolve(context)
    }

    /// Evaluates the template as a JSON value. A single `${{ x }}` keeps its type, everything else
    /// gives a string.
    pub fn value(&self, context: &Value) -> Result<Value, EvalError> {
        self.compile()?.value(context)
    }

    /// Returns a template with exactly this value.
    pub fn literal(text: &str) -> Self {
        Self(text.replace("${{", "$${{"))
    }
}

impl ResolvedText {
    /// Returns the text. `None`: it contains the path of an artifact.
    pub fn as_text(&self) -> Option<&str> {
        match &self.0[..] {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }
}
