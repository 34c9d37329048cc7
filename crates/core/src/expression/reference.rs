//! What an expression reads.

use super::BUILT_IN;

/// A variable that an expression reads, with its fields. `wrangle.regions[0]` has the root
/// `wrangle` and the path `regions`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Reference {
    pub root: String,
    /// Fields below the variable, up to the first one that is computed.
    pub path: Vec<String>,
    /// Whether only the existence of the field is tested, as in `has(a.b)`.
    pub test: bool,
}

impl Reference {
    /// Returns the name of the step that it reads, if the workflow has a step with this name.
    pub(crate) fn step(&self) -> Option<&str> {
        match self.root.as_str() {
            "steps" => self.path.first().map(String::as_str),
            root => Some(root),
        }
    }

    /// Returns whether this means a type of CEL, like `double` in `type(x) == double`. A field, as in
    /// `double.rmse`, belongs to a step with that name.
    pub fn is_type(&self) -> bool {
        self.path.is_empty() && BUILT_IN.contains(&self.root.as_str())
    }

    /// Returns the variable for an output of a step whose name has another meaning too, like `double.rmse`. So an
    /// expression can use both. `None`: the variable is the step.
    pub(crate) fn variable_of_output(&self) -> Option<String> {
        let has_meaning = self.root == "round" || BUILT_IN.contains(&self.root.as_str());
        let field = self.path.first().filter(|_| has_meaning)?;
        Some(format!("{}.{field}", self.root))
    }
}
