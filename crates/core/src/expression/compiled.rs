//! Parses an expression and collects what it reads.

use cel::common::ast::{EntryExpr, Expr, IdedExpr, LiteralValue, operators};
use serde_json::Value;

use super::error::{EvalError, ExpressionError};
use super::reference::Reference;
use super::{Lookup, data, eval, instrument, long, scan, typed};

/// A parsed expression, for repeated evaluation.
#[derive(Debug, Clone)]
pub struct Compiled {
    source: Box<str>,
    expr: IdedExpr,
    references: Vec<Reference>,
}

/// Stack size for the parser. It is much more than the deepest allowed expression needs.
const PARSER_STACK_BYTES: usize = 16 << 20;

impl Compiled {
    pub(super) fn new(source: &str) -> Result<Self, ExpressionError> {
        let expr = parse(source)?;
        let mut references = Vec::new();
        collect(&expr, &mut Vec::new(), &mut references);
        let expr = instrument::instrument(expr)?;
        Ok(Self {
            source: source.trim().into(),
            expr,
            references,
        })
    }

    /// Returns the source text without surrounding white space.
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Returns which variables and fields the expression reads, each once, in order of appearance.
    pub fn references(&self) -> &[Reference] {
        &self.references
    }

    /// Returns the reference if the expression is nothing else, like `fit.result`.
    pub fn as_reference(&self) -> Option<&Reference> {
        chain(&self.expr).and(self.references.first())
    }

    pub(super) fn program(&self) -> eval::Program<'_> {
        eval::Program {
            source: &self.source,
            expr: &self.expr,
            references: &self.references,
        }
    }

    /// Evaluates the expression. `context` is an object with the variables.
    pub fn evaluate(&self, context: &Value) -> Result<Value, EvalError> {
        self.with_types(context).map(typed::into_plain)
    }

    /// Does the same, but a value that the expression only passes on keeps its [types](typed).
    pub fn with_types(&self, context: &Value) -> Result<Value, EvalError> {
        match self.passed_on(context, &|_, _| None) {
            Some(value) => Ok(value),
            None => eval::evaluate(
                self.program(),
                &long::opened(&typed::plain(context), &self.references),
            ),
        }
    }

    /// Returns the value with its types. `None`: the expression calculates, or fails.
    pub fn passed_on(&self, context: &Value, lookup: Lookup<'_>) -> Option<Value> {
        data::evaluate(&self.expr, context, lookup)
    }

    /// Evaluates a condition. A result that is not a bool is an error.
    pub fn holds(&self, context: &Value) -> Result<bool, EvalError> {
        let value = self.evaluate(context)?;
        value
            .as_bool()
            .ok_or_else(|| self.wrong_type(&value, "true or false"))
    }

    /// Returns the items of a result of this expression, with their types. A result that is not a list is an error.
    pub fn items_of(&self, list: Value) -> Result<Vec<Value>, EvalError> {
        if let Some((list, types)) = typed::open(&list) {
            let items = self.items_of(list.clone())?.into_iter().enumerate();
            let with_types = |(index, it): (usize, _)| typed::part(it, types, &index.to_string());
            return Ok(items.map(with_types).collect());
        }
        match list {
            Value::Array(items) => Ok(items),
            other => long::items(&other).ok_or_else(|| self.wrong_type(&other, "a list")),
        }
    }

    /// Evaluates an expression. A result that is not a list is an error.
    pub fn list(&self, context: &Value) -> Result<Vec<Value>, EvalError> {
        self.items_of(self.with_types(context)?)
    }

    pub(super) fn wrong_type(&self, value: &Value, wanted: &'static str) -> EvalError {
        let got = match value {
            Value::Null => "null",
            Value::Bool(_) => "true or false",
            Value::Number(_) => "a number",
            Value::String(_) => "a string",
            Value::Array(_) => "a list",
            Value::Object(_) => long::describe(value).unwrap_or("a map"),
        };
        EvalError::WrongType {
            expression: self.source.to_string(),
            got,
            wanted,
        }
    }
}

pub(super) fn parse(source: &str) -> Result<IdedExpr, ExpressionError> {
    scan::check(source)?;
    let syntax = |reason: String, column: usize| ExpressionError::Syntax {
        source_text: source.trim().to_owned(),
        reason,
        column,
    };
    if source.trim().is_empty() {
        return Err(syntax("the expression is empty".to_owned(), 1));
    }
    // The parser recurses with large stack frames.
    let parse = || eval::environment().parser().parse(source);
    stacker::maybe_grow(PARSER_STACK_BYTES, PARSER_STACK_BYTES, parse).map_err(|errors| {
        errors.errors.first().map_or_else(
            || syntax("it is not an expression".to_owned(), 1),
            |error| {
                let column = usize::try_from(error.pos.1).unwrap_or(1).max(1);
                if is_single_equals(source, column) {
                    return syntax(
                        "`=` is not an operator; use `==` to compare".to_owned(),
                        column,
                    );
                }
                syntax(error.msg.clone(), column)
            },
        )
    })
}

/// Returns whether there is a single `=` at the column, where the author probably meant `==`. The
/// parser counts columns from 1 in some errors and from 0 in others.
fn is_single_equals(source: &str, column: usize) -> bool {
    let at = |index: usize| source.chars().nth(index);
    [column - 1, column].into_iter().any(|index| {
        let before = index.checked_sub(1).and_then(at);
        at(index) == Some('=')
            && at(index + 1) != Some('=')
            && !before.is_some_and(|before| "=!<>".contains(before))
    })
}

/// Returns the variable and the constant fields that `expr` reads. `None`: it is not such a chain.
pub(super) fn chain(expr: &IdedExpr) -> Option<(&str, Vec<String>)> {
    match &expr.expr {
        Expr::Ident(root) => Some((root, Vec::new())),
        Expr::Select(select) if !select.test => {
            let (root, mut path) = chain(&select.operand)?;
            path.push(select.field.clone());
            Some((root, path))
        }
        Expr::Call(call) if call.func_name == operators::INDEX => {
            let [operand, index] = &call.args[..] else {
                return None;
            };
            let Expr::Literal(LiteralValue::String(field)) = &index.expr else {
                return None;
            };
            let (root, mut path) = chain(operand)?;
            path.push(field.inner().to_owned());
            Some((root, path))
        }
        _ => None,
    }
}

fn collect(expr: &IdedExpr, bound: &mut Vec<String>, found: &mut Vec<Reference>) {
    let mut note = |root: &str, path: Vec<String>, test: bool, bound: &[String]| {
        let reference = Reference {
            root: root.trim_start_matches('.').to_owned(),
            path,
            test,
        };
        if !bound.contains(&reference.root) && !found.contains(&reference) {
            found.push(reference);
        }
    };
    if let Some((root, path)) = chain(expr) {
        note(root, path, false, bound);
        return;
    }
    match &expr.expr {
        Expr::Select(select) => match chain(&select.operand) {
            Some((root, mut path)) if select.test => {
                path.push(select.field.clone());
                note(root, path, true, bound);
            }
            _ => collect(&select.operand, bound, found),
        },
        Expr::Call(call) => {
            for part in call.target.iter().map(|target| &**target).chain(&call.args) {
                collect(part, bound, found);
            }
        }
        Expr::Comprehension(comprehension) => {
            collect(&comprehension.iter_range, bound, found);
            collect(&comprehension.accu_init, bound, found);
            let outer = bound.len();
            bound.push(comprehension.accu_var.clone());
            bound.push(comprehension.iter_var.clone());
            bound.extend(comprehension.iter_var2.clone());
            for part in [
                &comprehension.loop_cond,
                &comprehension.loop_step,
                &comprehension.result,
            ] {
                collect(part, bound, found);
            }
            bound.truncate(outer);
        }
        Expr::List(list) => list
            .elements
            .iter()
            .for_each(|element| collect(element, bound, found)),
        Expr::Map(map) => {
            for entry in &map.entries {
                if let EntryExpr::MapEntry(entry) = &entry.expr {
                    collect(&entry.key, bound, found);
                    collect(&entry.value, bound, found);
                }
            }
        }
        Expr::Struct(_) | Expr::Literal(_) | Expr::Ident(_) | Expr::Unspecified => {}
    }
}
