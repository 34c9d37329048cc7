//! Limits on the cost of expressions. Each error names the limit that it enforces.

/// Maximum length of an expression, in bytes.
pub const SOURCE_BYTES: usize = 4 << 10;

/// Maximum length of a template, in bytes. Scripts may be written inline.
pub const TEMPLATE_BYTES: usize = 256 << 10;

/// Maximum number of expressions in a template.
pub const TEMPLATE_EXPRESSIONS: usize = 256;

/// Maximum nesting for the parser and the evaluation. Each operator, field access and call around a
/// place counts as one, a comparison as three, and a pair of brackets as [`BRACKET_DEPTH`] plus
/// one. The tests evaluate the deepest allowed expressions within 1.5 MiB of stack in an
/// unoptimized build. A depth of 48 needed more.
pub const DEPTH: usize = 35;

/// The depth of a pair of brackets: the parser passes through all levels of the grammar again
/// inside of them.
pub const BRACKET_DEPTH: usize = 6;

/// Maximum size of the result of an expression or template, in bytes of JSON (estimated).
pub const RESULT_BYTES: usize = 1 << 20;

/// The same for an expression that only passes values on, like `fit.result`.
pub const PASSED_BYTES: usize = 4 << 20;

/// Maximum number of steps of one evaluation. A step is one node of the expression, one scalar or
/// 64 bytes of text.
pub const FUEL: u64 = 1_000_000;

/// Maximum number of steps to evaluate a [`Filter`](super::Filter) for one item.
pub const FILTER_FUEL: u64 = 100_000;

/// Maximum length of a regular expression, in bytes.
pub const REGEX_BYTES: usize = 512;
