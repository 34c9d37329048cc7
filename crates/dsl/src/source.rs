//! Parses a file, and records the places of its calls.
//!
//! Starlark reports the place of a call, but not those of its arguments. The [`Index`] of a file contains both, so
//! that a diagnostic can point at a single argument.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use starlark::codemap::{CodeMap, FileSpan, Pos, Span};
use starlark::syntax::ast::{AssignOp, AstExpr, AstLiteral, AstStmt, BinOp, Expr, Stmt};
use starlark::syntax::{AstModule, Dialect, DialectTypes};
use starlark_syntax::frame::Frame;
use starlark_syntax::lexer::{Lexer, Token};
use starlark_syntax::syntax::ast::{ArgumentP, AssignTargetP};

use crate::diagnostic::Diagnostic;
use crate::options::Limits;

/// Operators that the parser replaces by calls of functions in `builtins::operators`: `>>` and `|`, to know their
/// place in the file; comparisons, to refuse values that are not known yet; the others, to limit the memory that they
/// allocate.
pub(crate) const OPERATORS: [(&str, &str); 9] = [
    (">>", "__meson_then"),
    ("|", "__meson_or"),
    ("+", "__meson_add"),
    ("*", "__meson_mul"),
    ("<<", "__meson_shl"),
    ("==", "__meson_eq"),
    ("!=", "__meson_ne"),
    ("in", "__meson_in"),
    ("not in", "__meson_not_in"),
];

pub(crate) fn dialect() -> Dialect {
    Dialect {
        enable_keyword_only_arguments: true,
        enable_top_level_stmt: true,
        enable_f_strings: true,
        enable_types: DialectTypes::Disable,
        ..Dialect::Standard
    }
}

/// The places of calls, operators and comments in one file.
#[derive(Debug, Default)]
pub(crate) struct Index {
    calls: HashMap<Span, CallPlaces>,
    operators: HashMap<Span, (Span, Span)>,
    /// The doc string of the file.
    pub(crate) doc: String,
    /// Variables, functions and loaded names.
    pub(crate) defined_names: Vec<String>,
    /// The line (from 0) and code of each `# meson: allow(code)`.
    allowed: Vec<(usize, String)>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CallPlaces {
    /// Empty if the called function is an expression instead of a name.
    pub(crate) callee: String,
    pub(crate) positional: Vec<Span>,
    /// The name, its place, and the place of the value.
    pub(crate) named: Vec<(String, Span, Span)>,
}

impl Index {
    pub(crate) fn call(&self, span: Span) -> Option<&CallPlaces> {
        self.calls.get(&span)
    }

    /// Returns the places of both sides of the `>>` or `|` at `span`.
    pub(crate) fn operands(&self, span: Span) -> Option<(Span, Span)> {
        self.operators.get(&span).copied()
    }

    /// Returns whether a comment within `span`, or on the line above, allows the warning `code`.
    pub(crate) fn allows(&self, span: &FileSpan, code: &str) -> bool {
        let lines = span.resolve_span();
        self.allowed.iter().any(|(line, allowed)| {
            allowed == code && (lines.begin.line..=lines.end.line + 1).contains(&(line + 1))
        })
    }

    fn of(ast: &AstModule, text: &str) -> Self {
        let mut index = Self {
            doc: doc(ast.statement()),
            ..Self::default()
        };
        index.bindings(ast.statement());
        ast.statement().visit_expr(|expr| index.expression(expr));
        for comment in ast.comments() {
            let (begin, end) = (comment.begin().get() as usize, comment.end().get() as usize);
            let Some(words) = text
                .get(begin..end)
                .and_then(|comment| comment.split_once("meson: allow("))
            else {
                continue;
            };
            let line = text[..begin].matches('\n').count();
            let codes = words.1.split(')').next().unwrap_or_default();
            index
                .allowed
                .extend(codes.split(',').map(|code| (line, code.trim().to_owned())));
        }
        index
    }

    fn bindings(&mut self, stmt: &AstStmt) {
        match &stmt.node {
            Stmt::Assign(assign) => {
                assign
                    .lhs
                    .visit_lvalue(|name| self.defined_names.push(name.node.ident.clone()));
            }
            Stmt::Def(def) => self.defined_names.push(def.name.node.ident.clone()),
            Stmt::Load(load) => self
                .defined_names
                .extend(load.args.iter().map(|arg| arg.local.node.ident.clone())),
            _ => {}
        }
        stmt.visit_stmt(|child| self.bindings(child));
    }

    fn expression(&mut self, expr: &AstExpr) {
        match &expr.node {
            Expr::Call(callee, args) => {
                let mut places = CallPlaces::default();
                if let Expr::Identifier(name) = &callee.node {
                    places.callee = name.node.ident.clone();
                }
                for arg in &args.args {
                    match &arg.node {
                        ArgumentP::Positional(value) => places.positional.push(value.span),
                        ArgumentP::Named(name, value) => {
                            places
                                .named
                                .push((name.node.clone(), name.span, value.span));
                        }
                        ArgumentP::Args(_) | ArgumentP::KwArgs(_) => {}
                    }
                }
                self.calls.insert(expr.span, places);
            }
            Expr::Op(left, BinOp::RightShift | BinOp::BitOr, right) => {
                self.operators.insert(expr.span, (left.span, right.span));
            }
            _ => {}
        }
        expr.visit_expr(|child| self.expression(child));
    }
}

/// Parses `text`. The parser is recursive, so the nesting is checked first. Otherwise a file could overflow the stack.
pub(crate) fn parse(
    name: &str,
    text: &str,
    limits: &Limits,
) -> Result<(AstModule, Index), Box<Diagnostic>> {
    let codemap = CodeMap::new(name.to_owned(), text.to_owned());
    check_nesting(&codemap, limits.nesting)?;
    let mut ast = AstModule::parse(name, text.to_owned(), &dialect())
        .map_err(|error| Box::new(syntax(&codemap, &error)))?;
    check_assignments(ast.statement(), &codemap)?;
    let index = Index::of(&ast, text);
    let replace = OPERATORS
        .iter()
        .map(|(operator, function)| ((*operator).to_owned(), (*function).to_owned()));
    ast.replace_binary_operators(&replace.collect());
    Ok((ast, index))
}

fn syntax(codemap: &CodeMap, error: &starlark::Error) -> Diagnostic {
    let span = error
        .span()
        .cloned()
        .unwrap_or_else(|| codemap.file_span(Span::default()));
    let text = error.without_diagnostic().to_string();
    let message = text
        .strip_prefix("Parse error: ")
        .unwrap_or(&text)
        .to_owned();
    let found = span.source_span();
    let help = if found == "import" || found == "from" {
        "use load(\"lib/steps.star\", \"my_step\") to get functions from another workflow file"
    } else if [
        "class", "while", "try", "with", "yield", "lambda", "raise", "async", "await",
    ]
    .contains(&found)
    {
        "workflow files are written in Starlark, which has a part of Python: use `def`, `for`, `if` and the functions of Meson"
    } else {
        "check for a missing comma, quote or bracket here or just before"
    };
    Diagnostic::at(&span, "syntax", message, Some(help.to_owned()))
}

fn check_nesting(codemap: &CodeMap, limit: usize) -> Result<(), Box<Diagnostic>> {
    // The number of operators since the last separator, for each open bracket.
    let mut rows: Vec<usize> = vec![0];
    let mut blocks = 0_usize;
    let mut branches = 0_usize;
    for token in Lexer::new(codemap.source(), &dialect(), codemap.clone()) {
        // The parser reports invalid tokens.
        let Ok((begin, token, end)) = token else {
            return Ok(());
        };
        let row = rows.last_mut();
        match token {
            Token::OpeningRound | Token::OpeningSquare | Token::OpeningCurly => {
                row.into_iter().for_each(|row| *row += 1);
                rows.push(0);
            }
            Token::ClosingRound | Token::ClosingSquare | Token::ClosingCurly => {
                if rows.len() > 1 {
                    rows.pop();
                }
            }
            Token::Comma | Token::Newline | Token::Semicolon => {
                row.into_iter().for_each(|row| *row = 0)
            }
            Token::Indent => blocks += 1,
            Token::Dedent => blocks = blocks.saturating_sub(1),
            Token::Elif => branches += 1,
            Token::Identifier(_)
            | Token::String(_)
            | Token::Int(_)
            | Token::Float(_)
            | Token::Comment(_) => {}
            _ => row.into_iter().for_each(|row| *row += 1),
        }
        if rows.iter().sum::<usize>() > limit || blocks > 30 || branches > limit {
            let span = codemap.file_span(Span::new(Pos::new(begin as u32), Pos::new(end as u32)));
            return Err(Box::new(Diagnostic::at(
                &span,
                "nesting",
                format!("operators, brackets or branches are nested more than {limit} levels deep"),
                Some("assign parts to variables, or use sequence(*steps) and parallel(*steps) with a list".to_owned()),
            )));
        }
    }
    Ok(())
}

/// Refuses `x *= n` and `x <<= n`, which would bypass the memory limits of `*` and `<<`.
fn check_assignments(stmt: &AstStmt, codemap: &CodeMap) -> Result<(), Box<Diagnostic>> {
    let mut found = Ok(());
    if let Stmt::AssignModify(target, op, _) = &stmt.node {
        let long = match op {
            AssignOp::Multiply => Some("*"),
            AssignOp::LeftShift => Some("<<"),
            _ => None,
        };
        if let Some(op) = long {
            let name = match &target.node {
                AssignTargetP::Identifier(name) => name.node.ident.as_str(),
                _ => "x",
            };
            return Err(Box::new(Diagnostic::at(
                &codemap.file_span(stmt.span),
                "syntax",
                format!("`{op}=` is not supported in workflow files"),
                Some(format!("write {name} = {name} {op} …")),
            )));
        }
    }
    stmt.visit_stmt(|child| {
        if found.is_ok() {
            found = check_assignments(child, codemap);
        }
    });
    found
}

fn doc(stmt: &AstStmt) -> String {
    let first = match &stmt.node {
        Stmt::Statements(all) => all.first(),
        _ => Some(stmt),
    };
    match first.map(|stmt| &stmt.node) {
        Some(Stmt::Expression(expr)) => match &expr.node {
            Expr::Literal(AstLiteral::String(text)) => text.node.trim().to_owned(),
            _ => String::new(),
        },
        _ => String::new(),
    }
}

/// The stack of calls that created a value, innermost first. Calls within the prelude are left out. The second field is
/// the name of the function that contains the innermost call.
#[derive(Debug, Clone, Default)]
pub(crate) struct CallSite(pub(crate) Arc<[FileSpan]>, pub(crate) Option<Arc<str>>);

impl CallSite {
    pub(crate) fn from_stack(stack: &starlark::eval::CallStack) -> Self {
        let frames = &stack.frames;
        let is_call = |frame: &Frame| frame.location.as_ref().is_some_and(|it| !is_internal(it));
        let calls = frames.iter().rev().filter(|frame| is_call(frame));
        let around = frames
            .iter()
            .rposition(is_call)
            .and_then(|at| at.checked_sub(1));
        let function = around.map(|at| frames[at].name.as_str());
        Self(
            calls.filter_map(|frame| frame.location.clone()).collect(),
            function.filter(|name| *name != "lambda").map(Arc::from),
        )
    }

    /// Returns the name of the function that contains the innermost call. `None`: it is not in a `def`.
    pub(crate) fn function(&self) -> Option<&str> {
        self.1.as_deref()
    }

    /// Returns whether `file` contains the outermost call.
    pub(crate) fn is_in(&self, file: &Path) -> bool {
        let outermost = self.0.last();
        outermost.is_some_and(|span| Path::new(span.filename()) == file)
    }

    /// Returns the innermost call.
    pub(crate) fn place(&self) -> Option<&FileSpan> {
        self.0.first()
    }
}

/// Returns whether `span` is in the prelude.
pub(crate) fn is_internal(span: &FileSpan) -> bool {
    span.filename().starts_with('@')
}

/// Finds `needle` as a whole word within `span`. A match inside `${{ … }}` is preferred.
pub(crate) fn find_in(span: &FileSpan, needle: &str) -> Option<FileSpan> {
    let text = span.source_span();
    let word = |c: char| c.is_alphanumeric() || c == '_';
    let whole = |at: &usize| {
        let before = text[..*at].chars().next_back().is_some_and(word);
        let after = text[at + needle.len()..].chars().next().is_some_and(word);
        !(before && needle.starts_with(word) || after && needle.ends_with(word))
    };
    let evaluated = |at: &usize| {
        text[..*at]
            .rfind("${{")
            .is_some_and(|open| !text[open..*at].contains("}}"))
    };
    let found: Vec<usize> = text
        .match_indices(needle)
        .map(|(at, _)| at)
        .filter(whole)
        .collect();
    let at = found
        .iter()
        .copied()
        .find(evaluated)
        .or_else(|| found.first().copied())?;
    let begin = span.span.begin().get() + at as u32;
    let end = begin + needle.len() as u32;
    Some(
        span.file
            .file_span(Span::new(Pos::new(begin), Pos::new(end))),
    )
}
