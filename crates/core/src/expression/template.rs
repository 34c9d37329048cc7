//! Text with `${{ expression }}` in it.

use serde_json::Value;

use super::error::{EvalError, ExpressionError};
use super::shell::{QuoteTracker, VariableReference};
use super::{ArtifactRef, Compiled, Piece, Reference, ResolvedText, limits, scan};

/// A parsed template, for repeated evaluation.
#[derive(Debug, Clone, Default)]
pub struct CompiledTemplate {
    parts: Vec<Part>,
}

#[derive(Debug, Clone)]
enum Part {
    Text(String),
    Expression(Compiled),
    /// `${{ raw(…) }}`: the value becomes part of a shell command's text, without a variable.
    Raw(Compiled),
}

/// A shell command, and the variables that it refers to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShellText {
    pub text: ResolvedText,
    pub variables: Vec<(String, ResolvedText)>,
}

const OPEN: &str = "${{";
const ESCAPED: &str = "$${{";

impl CompiledTemplate {
    /// Returns each expression, and whether it is a part of a path: its word has a `/` or `*`.
    pub(crate) fn words(&self) -> impl Iterator<Item = (&Compiled, bool)> {
        let text = |index: usize| match self.parts.get(index) {
            Some(Part::Text(text)) => text.as_str(),
            _ => "",
        };
        let ends_word = |it: char| it.is_whitespace() || ";&|<>()".contains(it);
        self.parts
            .iter()
            .enumerate()
            .filter_map(move |(index, part)| {
                let (Part::Expression(compiled) | Part::Raw(compiled)) = part else {
                    return None;
                };
                let around = [
                    text(index.wrapping_sub(1)).rsplit(ends_word).next(),
                    text(index + 1).split(ends_word).next(),
                ];
                Some((
                    compiled,
                    around.iter().flatten().any(|it| it.contains(['/', '*'])),
                ))
            })
    }

    pub(super) fn new(source: &str) -> Result<Self, ExpressionError> {
        if source.len() > limits::TEMPLATE_BYTES {
            return Err(ExpressionError::TemplateTooLong {
                bytes: source.len(),
            });
        }
        let mut parts = Vec::new();
        let mut text = String::new();
        let mut expressions = 0;
        let mut at = 0;
        while let Some(found) = source[at..].find(OPEN) {
            let open = at + found;
            if source[..open].ends_with('$') && open > at {
                // `$${{` stands for the text `${{`.
                text.push_str(&source[at..open + OPEN.len() - ESCAPED.len()]);
                text.push_str(OPEN);
                at = open + OPEN.len();
                continue;
            }
            text.push_str(&source[at..open]);
            let begin = open + OPEN.len();
            let length = scan::end_of_expression(&source[begin..])
                .ok_or(ExpressionError::Unterminated { offset: open })?;
            let part = expression(&source[begin..begin + length]).map_err(|error| {
                ExpressionError::At {
                    offset: open,
                    error: Box::new(error),
                }
            })?;
            expressions += 1;
            if expressions > limits::TEMPLATE_EXPRESSIONS {
                return Err(ExpressionError::TooManyExpressions);
            }
            if !text.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut text)));
            }
            parts.push(part);
            at = begin + length + 2;
        }
        text.push_str(&source[at..]);
        if !text.is_empty() {
            parts.push(Part::Text(text));
        }
        Ok(Self { parts })
    }

    /// Returns which variables and fields the expressions read, each once, in order of appearance.
    pub fn references(&self) -> Vec<Reference> {
        let mut all = Vec::new();
        for expression in self.expressions() {
            for reference in expression.references() {
                if !all.contains(reference) {
                    all.push(reference.clone());
                }
            }
        }
        all
    }

    pub fn expressions(&self) -> impl Iterator<Item = &Compiled> {
        self.parts.iter().filter_map(|part| match part {
            Part::Expression(compiled) | Part::Raw(compiled) => Some(compiled),
            Part::Text(_) => None,
        })
    }

    /// Returns the reference if the template is nothing else, like `${{ fit.result }}`.
    pub fn as_reference(&self) -> Option<&Reference> {
        self.as_expression()?.as_reference()
    }

    /// Returns the expression if the template is nothing else.
    pub fn as_expression(&self) -> Option<&Compiled> {
        match &self.parts[..] {
            [Part::Expression(compiled)] => Some(compiled),
            _ => None,
        }
    }

    /// Evaluates the template as text. Lists and maps are printed as compact JSON.
    pub fn resolve(&self, context: &Value) -> Result<ResolvedText, EvalError> {
        let mut all = Pieces::default();
        for part in &self.parts {
            match part {
                Part::Text(plain) => all.text.push_str(plain),
                Part::Expression(compiled) | Part::Raw(compiled) => {
                    all.add(compiled, compiled.evaluate(context)?)?;
                }
            }
        }
        Ok(all.finish())
    }

    /// Evaluates the template as a shell command. Values are passed in variables, except those in
    /// `raw(…)`.
    pub fn shell(&self, context: &Value) -> Result<ShellText, EvalError> {
        let (mut all, mut quotes) = (Pieces::default(), QuoteTracker::default());
        let mut variables = Vec::new();
        for part in &self.parts {
            let compiled = match part {
                Part::Text(plain) => {
                    quotes.read(plain);
                    all.text.push_str(plain);
                    continue;
                }
                Part::Raw(compiled) => {
                    all.add(compiled, compiled.evaluate(context)?)?;
                    continue;
                }
                Part::Expression(compiled) => compiled,
            };
            let value = compiled.evaluate(context)?;
            let name = format!("MESON_VALUE_{}", variables.len() + 1);
            match quotes.refer(&name) {
                VariableReference::By(text) => all.text.push_str(&text),
                VariableReference::Number(text) if is_number(&value) => all.text.push_str(&text),
                VariableReference::Number(_) => {
                    return Err(compiled.wrong_type(&value, "a number inside of `$((…))`"));
                }
                VariableReference::Never => return Err(no_reference(compiled).into()),
            }
            let mut variable = Pieces::default();
            variable.add(compiled, value)?;
            variables.push((name, variable.finish()));
        }
        Ok(ShellText {
            text: all.finish(),
            variables,
        })
    }

    /// Checks that the shell can read all values.
    ///
    /// # Errors
    /// An expression is at a position where the shell does not replace variables.
    pub fn check_shell(&self) -> Result<(), ExpressionError> {
        let mut quotes = QuoteTracker::default();
        for part in &self.parts {
            match part {
                Part::Text(plain) => quotes.read(plain),
                Part::Expression(compiled) if quotes.refer("") == VariableReference::Never => {
                    return Err(no_reference(compiled));
                }
                Part::Expression(_) | Part::Raw(_) => {}
            }
        }
        Ok(())
    }

    /// Evaluates the template as a JSON value. A single `${{ x }}` keeps its type, everything else
    /// gives a string. An artifact next to other text is an error, because its path is not known
    /// yet.
    pub fn value(&self, context: &Value) -> Result<Value, EvalError> {
        if let Some(compiled) = self.as_expression() {
            return compiled.with_types(context);
        }
        let resolved = self.resolve(context)?;
        match resolved.as_text() {
            Some(text) => Ok(Value::String(text.to_owned())),
            None => Err(self.no_path_here()),
        }
    }

    /// Evaluates the template as plain text. An artifact in it is an error.
    pub fn text(&self, context: &Value) -> Result<String, EvalError> {
        let resolved = self.resolve(context)?;
        resolved
            .as_text()
            .map(str::to_owned)
            .ok_or_else(|| self.no_path_here())
    }

    fn no_path_here(&self) -> EvalError {
        EvalError::WrongType {
            expression: self
                .expressions()
                .map(Compiled::source)
                .collect::<Vec<_>>()
                .join(" "),
            got: "an artifact with a path that only the agent knows",
            wanted: "a string",
        }
    }
}

#[derive(Default)]
struct Pieces {
    done: Vec<Piece>,
    text: String,
}

impl Pieces {
    fn add(&mut self, compiled: &Compiled, value: Value) -> Result<(), EvalError> {
        if let Some(artifact) = ArtifactRef::from_value(&value) {
            self.end_text();
            self.done.push(Piece::Path(artifact));
        } else {
            self.text.push_str(&print(&value));
        }
        if self.text.len() > limits::RESULT_BYTES {
            return Err(EvalError::TooLarge {
                expression: compiled.source().to_owned(),
            });
        }
        Ok(())
    }

    fn end_text(&mut self) {
        if !self.text.is_empty() {
            self.done.push(Piece::Text(std::mem::take(&mut self.text)));
        }
    }

    fn finish(mut self) -> ResolvedText {
        self.end_text();
        ResolvedText(self.done)
    }
}

/// Parses the text between `${{` and `}}`.
fn expression(source: &str) -> Result<Part, ExpressionError> {
    let inner = source.trim().strip_prefix("raw(");
    if let Some(inner) = inner.and_then(|inner| inner.strip_suffix(')'))
        // In `raw(a) + raw(b)`, the first and the last bracket are not a pair.
        && let Ok(compiled) = Compiled::new(inner)
    {
        return Ok(Part::Raw(compiled));
    }
    Compiled::new(source).map(Part::Expression)
}

fn no_reference(compiled: &Compiled) -> ExpressionError {
    ExpressionError::QuotedHereDocument {
        source_text: compiled.source().to_owned(),
    }
}

/// Returns whether the value is a number, or a text with a number.
fn is_number(value: &Value) -> bool {
    match value {
        Value::Number(_) => true,
        Value::String(text) => text.parse::<f64>().is_ok_and(f64::is_finite),
        _ => false,
    }
}

fn print(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}
