//! What the process of a step runs.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::{Batching, Install};
use crate::expression::Template;
use crate::json;
use crate::units::Duration;

/// The program that calls a Python function.
pub(crate) const CALL_FUNCTION: [&str; 3] = ["python3", "-m", "meson.call"];

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Text for `sh -c`. Artifacts in it are replaced by their quoted local paths.
    Shell(Template),
    /// A program and its arguments, without a shell.
    Argv(Vec<Template>),
    Script(Script),
    Function(Function),
    /// The command line of a query for `spark-sql`. The executor adds the master and the properties, as for `spark`.
    Hive(Vec<Template>),
    /// Reads the present version of the data in its input `url`.
    External {
        /// `false`: later steps get the URL instead of the data.
        download: bool,
        /// How long the step waits for data that is not there.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wait: Option<Duration>,
        /// The data is there when this file in it is, like `_SUCCESS`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        marker: Option<String>,
    },
    Batches(Batching),
    Passing(Passing),
    Install(Install),
}

/// A `Script`, or the command of `mesonctl run -- COMMAND`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Script {
    pub argv: Vec<Template>,
    /// The positions of the words that a shell runs, like that after `bash -c`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shell_words: Vec<usize>,
    /// The positions of the words that are left out if they are empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub optional_words: Vec<usize>,
}

/// The call of a Python function.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Function {
    /// `FILE:FUNCTION`, or `MODULE:FUNCTION` for an installed module.
    pub target: Template,
    /// The key of a cached result depends on their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<CallOption>,
}

/// How a function gets its arguments, and how its result is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CallOption {
    /// The name under which its file is imported.
    Module(String),
    /// Whether the result is the only output, even if it is `None` or a dict.
    Value(bool),
    /// The values for `*args` and `**kwargs` are two inputs.
    Packed(bool),
    /// The arguments are those of the decorator, not of the function in it.
    Outer(bool),
    /// The number of arguments that a decorator gets by position.
    Positional(u32),
    /// The number of variables to which the workflow assigns the result.
    Parts(u32),
    /// `concat` joins the result with others.
    Joined(bool),
    /// No expression reads the result, and only the content of its own paths is stored.
    Exact(bool),
    /// A dynamic workflow gets the exception of the function.
    Raises(bool),
    /// That workflow has run the decorators above `@step`.
    Inner(bool),
    /// The function is such a workflow.
    Dynamic(bool),
}

/// Why a Python workflow passes on a value. A plain value needs no process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Passing {
    /// It is the result of the workflow.
    Return,
    /// It is that of the branch which has run.
    Choice,
    /// It is the number of a round.
    Round,
    /// It becomes a file, for `promote`.
    Store,
}

impl Function {
    /// Returns whether a dynamic function calls it, so that no expression reads its result.
    pub(crate) fn is_exact(&self) -> bool {
        self.options.contains(&CallOption::Exact(true))
    }

    /// Returns the arguments of [`CALL_FUNCTION`].
    pub(crate) fn words(&self) -> Vec<Template> {
        let options = self.options.iter().map(|it| serde_json::json!(it));
        let options = options.filter_map(|it| it.as_object().cloned()).flatten();
        let options = json::spaced(&Value::Object(options.collect()));
        let options = (!self.options.is_empty()).then_some(Template(options));
        [self.target.clone()].into_iter().chain(options).collect()
    }
}

impl Command {
    /// Returns the program and its arguments. `None`: it is text for a shell.
    ///
    /// They are a part of the key of a cached result.
    pub fn argv(&self) -> Option<Vec<Template>> {
        let words = |words: &[&str]| Vec::from_iter(words.iter().copied().map(Template::literal));
        Some(match self {
            Self::Shell(_) => return None,
            Self::Argv(argv) | Self::Hive(argv) | Self::Script(Script { argv, .. }) => argv.clone(),
            Self::Function(function) => [words(&CALL_FUNCTION), function.words()].concat(),
            // The executor replaces this output by the version of the data.
            Self::External { download, .. } => {
                let more = if *download {
                    ""
                } else {
                    r#","download":false"#
                };
                let url = r#""$(cat "$MESON_INPUT_URL")" >> "$MESON_OUTPUT""#;
                let text = format!(r#"printf 'data={{"$external":%s{more}}}\n' {url}"#);
                words(&["sh", "-c", &text])
            }
            Self::Batches(Batching::Divide) => {
                words(&["python3", "-m", "meson.batching", "divide"])
            }
            Self::Batches(Batching::Join) => words(&["python3", "-m", "meson.batching", "join"]),
            Self::Passing(_) => words(&["python3", "-m", "meson.returned"]),
            Self::Install(install) => {
                let mut argv = words(&["python3", "-I", "-c"]);
                let action = Template::literal(install.action());
                argv.extend([install.source.clone(), action, install.file.clone()]);
                argv.extend(install.indexes.clone());
                argv
            }
        })
    }
}
