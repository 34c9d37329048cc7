//! Conditions that select items of a list, such as runs or iterations.

use cel::common::ast::{Expr, IdedExpr, LiteralValue, operators};
use serde_json::Value;

use super::compiled::{Compiled, parse};
use super::error::{EvalError, ExpressionError};
use super::reference::Reference;
use super::{BUILT_IN, eval, limits};

/// Number of variables that an error lists.
const LISTED: usize = 24;

/// A condition that is evaluated for many items.
#[derive(Debug, Clone)]
pub struct Filter {
    condition: Compiled,
    /// Variables that must have this text for the condition to hold.
    fixed: Vec<(String, String)>,
}

/// A condition that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    #[error(transparent)]
    Expression(#[from] ExpressionError),
    #[error("unknown variable `{name}`; use {known}")]
    UnknownVariable {
        name: String,
        /// The variables that exist.
        known: String,
    },
}

impl Filter {
    /// Parses a condition that reads only these variables.
    pub fn new(source: &str, variables: &[&str]) -> Result<Self, FilterError> {
        let condition = Compiled::new(source)?;
        let unknown = condition.references().iter().find(|reference| {
            let root = reference.root.as_str();
            !variables.contains(&root) && !BUILT_IN.contains(&root)
        });
        if let Some(unknown) = unknown {
            let mut known = variables[..variables.len().min(LISTED)].join(", ");
            if variables.len() > LISTED {
                known.push_str(", …");
            }
            return Err(FilterError::UnknownVariable {
                name: unknown.root.clone(),
                known,
            });
        }
        let mut fixed = Vec::new();
        collect_fixed(&parse(source)?, &mut fixed);
        Ok(Self { condition, fixed })
    }

    /// Returns the source text without surrounding white space.
    pub fn source(&self) -> &str {
        self.condition.source()
    }

    /// Returns which variables and fields the condition reads.
    pub fn references(&self) -> &[Reference] {
        self.condition.references()
    }

    /// Returns the only text of a variable with which the condition can hold. `None`: it may hold
    /// with several. An index can use this.
    pub fn fixed(&self, variable: &str) -> Option<&str> {
        let mut fixed = self.fixed.iter();
        fixed
            .find(|(name, _)| name == variable)
            .map(|(_, text)| text.as_str())
    }

    /// Returns whether an item matches. `context` is an object with its variables. Adds the number
    /// of steps to `spent`.
    ///
    /// If a value is missing or has the wrong type, the item does not match. So one unusual item
    /// cannot make a whole list unavailable.
    pub fn matches(&self, context: &Value, spent: &mut u64) -> Result<bool, EvalError> {
        let context = super::typed::plain(context);
        let (result, steps) =
            eval::evaluate_within(self.condition.program(), &context, limits::FILTER_FUEL);
        *spent = spent.saturating_add(steps);
        match result {
            Ok(Value::Bool(holds)) => Ok(holds),
            Ok(Value::Null) | Err(EvalError::Failed { .. }) => Ok(false),
            Ok(other) => Err(self.condition.wrong_type(&other, "true or false")),
            Err(error) => Err(error),
        }
    }

    /// Returns why the condition cannot be evaluated for an item. `None`: it can.
    pub fn problem(&self, context: &Value) -> Option<EvalError> {
        self.condition.holds(context).err()
    }
}

/// Collects the comparisons that must be true for the whole condition to be true.
fn collect_fixed(expr: &IdedExpr, fixed: &mut Vec<(String, String)>) {
    let Expr::Call(call) = &expr.expr else {
        return;
    };
    let [left, right] = &call.args[..] else {
        return;
    };
    match (call.func_name.as_str(), &left.expr, &right.expr) {
        (operators::LOGICAL_AND, ..) => {
            collect_fixed(left, fixed);
            collect_fixed(right, fixed);
        }
        (operators::EQUALS, Expr::Ident(name), Expr::Literal(LiteralValue::String(text)))
        | (operators::EQUALS, Expr::Literal(LiteralValue::String(text)), Expr::Ident(name)) => {
            fixed.push((name.clone(), text.inner().to_owned()))
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const VARIABLES: [&str; 4] = ["state", "tags", "retries", "error"];

    fn matches(source: &str, context: &Value) -> Result<bool, EvalError> {
        Filter::new(source, &VARIABLES)
            .unwrap()
            .matches(context, &mut 0)
    }

    #[test]
    fn missing_value_does_not_match() {
        let run = json!({"state": "failed", "tags": {"team": "a"}, "retries": 2, "error": null});
        for (source, expected) in [
            ("tags.team == 'a' && retries > 1", true),
            ("tags.owner == 'a'", false),
            ("tags.owner != 'a'", false),
            ("!has(tags.owner)", true),
            ("tags.owner == 'a' || state == 'failed'", true),
            ("error.contains('x')", false),
            ("error == null", true),
            ("retries > 'x'", false),
            ("error", false),
            ("type(retries) == int", true),
        ] {
            assert_eq!(matches(source, &run), Ok(expected), "{source}");
        }
    }

    #[test]
    fn useless_condition_is_an_error() {
        let run = json!({"state": "failed", "tags": {}, "retries": 2, "error": "x"});
        for (source, words) in [
            ("retries", "must be true or false"),
            ("error.matches('(')", "cannot evaluate"),
        ] {
            let error = matches(source, &run).unwrap_err().to_string();
            assert!(error.contains(words), "{source}: {error}");
        }
        let long = json!({"state": "x".repeat(1 << 20), "tags": (0..99).collect::<Vec<_>>()});
        let error = matches("tags.all(t, state.contains('y') == false)", &long);
        assert!(matches!(error, Err(EvalError::TooExpensive { .. })));
        assert_eq!(
            Filter::new("stat == 'x'", &VARIABLES)
                .unwrap_err()
                .to_string(),
            "unknown variable `stat`; use state, tags, retries, error"
        );
    }

    #[test]
    fn only_required_comparisons_fix_a_variable() {
        let fixed = |source: &str| {
            let filter = Filter::new(source, &VARIABLES).unwrap();
            filter.fixed("state").map(str::to_owned)
        };
        let failed = Some("failed".to_owned());
        assert_eq!(fixed("state == 'failed'"), failed);
        assert_eq!(
            fixed("retries > 1 && ('failed' == state && error != '')"),
            failed
        );
        assert_eq!(fixed("state == 'failed' || retries > 1"), None);
        assert_eq!(fixed("!(state == 'failed')"), None);
        assert_eq!(fixed("state != 'failed'"), None);
    }
}
