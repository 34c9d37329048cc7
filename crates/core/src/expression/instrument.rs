//! Rewrites a parsed expression so that its cost is counted, and so that integers and floats can be
//! mixed.
//!
//! * [`ITERATE`] wraps the range of a macro such as `map`. It charges for all iterations, and turns
//!   a map into its sorted keys, because the order of a map is random.
//! * [`WEIGH`] wraps operands of operations that read a whole value. It charges for the size of the
//!   value.
//! * [`ORDER`] does the same for `<`, `<=`, `>` and `>=`, and refuses NaN. CEL would answer `false`, so
//!   a diverged loss would pass the check `!(loss > limit)`.
//! * Arithmetic uses Meson's own operators, which convert `1 * 0.5` to `1.0 * 0.5`. CEL rejects
//!   different number types, but JSON has only one, and R writes `1` for `1.0`.

use cel::common::ast::{
    CallExpr, ComprehensionExpr, EntryExpr, Expr, IdedExpr, LiteralValue, operators,
};
use cel::common::types::CelInt;

use super::error::ExpressionError;

/// The variable with the evaluation's [`Fuel`](super::eval::Fuel).
pub(super) const FUEL: &str = "@fuel";
/// `(fuel, price, range) -> range`
pub(super) const ITERATE: &str = "@iterate";
/// `(fuel, value) -> value`
pub(super) const WEIGH: &str = "@weigh";
/// `(fuel, value) -> value`
pub(super) const ORDER: &str = "@order";
/// `(fuel, text, pattern) -> text`
pub(super) const MATCH: &str = "@match";
/// Each is `(fuel, a, b) -> result`.
pub(super) const ARITHMETIC: [(&str, &str); 4] = [
    (operators::ADD, "@add"),
    (operators::SUBSTRACT, "@subtract"),
    (operators::MULTIPLY, "@multiply"),
    (operators::DIVIDE, "@divide"),
];

const FUNCTIONS: [&str; 19] = [
    "size",
    "contains",
    "startsWith",
    "endsWith",
    "matches",
    "string",
    "int",
    "uint",
    "double",
    "bool",
    "bytes",
    "type",
    "dyn",
    "hasValue",
    "value",
    "or",
    "orValue",
    "of",
    "none",
];

pub(super) fn instrument(expr: IdedExpr) -> Result<IdedExpr, ExpressionError> {
    let IdedExpr { id, expr } = expr;
    let expr = match expr {
        Expr::Call(call) => self::call(call)?,
        Expr::Comprehension(comprehension) => {
            Expr::Comprehension(Box::new(self::comprehension(*comprehension)?))
        }
        Expr::List(mut list) => {
            list.elements = list
                .elements
                .into_iter()
                .map(instrument)
                .collect::<Result<_, _>>()?;
            Expr::List(list)
        }
        Expr::Map(mut map) => {
            for entry in &mut map.entries {
                if let EntryExpr::MapEntry(entry) = &mut entry.expr {
                    entry.key = instrument(std::mem::take(&mut entry.key))?;
                    entry.value = instrument(std::mem::take(&mut entry.value))?;
                }
            }
            Expr::Map(map)
        }
        Expr::Select(mut select) => {
            select.operand = Box::new(instrument(*select.operand)?);
            Expr::Select(select)
        }
        Expr::Struct(message) => {
            return Err(ExpressionError::Unavailable {
                what: format!("{} {{ … }}", message.type_name),
                remedy: ": use a map, {'key': value}",
            });
        }
        other @ (Expr::Ident(_) | Expr::Literal(_) | Expr::Unspecified) => other,
    };
    Ok(IdedExpr { id, expr })
}

fn call(mut call: CallExpr) -> Result<Expr, ExpressionError> {
    // `map` and `filter` collect their results with `@result + [x]`. The interpreter does this in
    // place only if it recognizes the unchanged expression. Its cost is already part of the
    // iterations.
    let collects = call
        .args
        .first()
        .is_some_and(|arg| matches!(&arg.expr, Expr::Ident(name) if name.starts_with('@')));
    let operator = call.func_name.starts_with(['_', '!', '@', '-']);
    if !operator && !FUNCTIONS.contains(&call.func_name.as_str()) {
        return Err(ExpressionError::Unavailable {
            what: format!("{}()", call.func_name),
            remedy: ": available functions are size, contains, startsWith, endsWith, matches, string, int, uint, double, bool, bytes, type, has, all, exists, exists_one, map, filter",
        });
    }
    call.args = call
        .args
        .into_iter()
        .map(instrument)
        .collect::<Result<_, _>>()?;
    call.target = call
        .target
        .map(|target| instrument(*target).map(Box::new))
        .transpose()?;

    if let Some((_, own)) = ARITHMETIC
        .iter()
        .find(|(name, _)| *name == call.func_name && !collects)
    {
        let mut args = vec![ident(FUEL)];
        args.append(&mut call.args);
        return Ok(Expr::Call(CallExpr {
            func_name: (*own).to_owned(),
            target: None,
            args,
        }));
    }
    match call.func_name.as_str() {
        // These read a single value, or none as a whole.
        operators::CONDITIONAL
        | operators::LOGICAL_AND
        | operators::LOGICAL_OR
        | operators::LOGICAL_NOT
        | operators::NOT_STRICTLY_FALSE
        | operators::INDEX
        | operators::OPT_INDEX
        | operators::OPT_SELECT
        | operators::NEGATE
        | operators::ADD
        | operators::MODULO => {}
        name if orders(name) => {
            call.args = call.args.into_iter().map(|it| wrap(ORDER, it)).collect();
        }
        "matches" => {
            let (text, pattern) = match (&mut call.target, &mut call.args[..]) {
                (Some(text), [pattern]) => (&mut **text, pattern),
                (None, [text, pattern]) => (text, pattern),
                _ => return Ok(Expr::Call(call)),
            };
            let charged = vec![ident(FUEL), std::mem::take(text), pattern.clone()];
            *text = node(Expr::Call(CallExpr {
                func_name: MATCH.to_owned(),
                target: None,
                args: charged,
            }));
        }
        _ => {
            let namespace = call
                .target
                .as_ref()
                .is_some_and(|t| matches!(&t.expr, Expr::Ident(n) if n == "optional"));
            if !namespace {
                call.target = call.target.map(|target| Box::new(wrap(WEIGH, *target)));
            }
            call.args = call.args.into_iter().map(|it| wrap(WEIGH, it)).collect();
        }
    }
    Ok(Expr::Call(call))
}

pub(super) fn orders(operator: &str) -> bool {
    use operators::{GREATER, GREATER_EQUALS, LESS, LESS_EQUALS};
    [LESS, LESS_EQUALS, GREATER, GREATER_EQUALS].contains(&operator)
}

fn comprehension(mut c: ComprehensionExpr) -> Result<ComprehensionExpr, ExpressionError> {
    let body = nodes(&c.loop_cond) + nodes(&c.loop_step);
    let price = node(Expr::Literal(LiteralValue::Int(CelInt::from(i64::from(
        body,
    )))));
    let range = instrument(std::mem::take(&mut c.iter_range))?;
    c.iter_range = node(Expr::Call(CallExpr {
        func_name: ITERATE.to_owned(),
        target: None,
        args: vec![ident(FUEL), price, range],
    }));
    for part in [
        &mut c.accu_init,
        &mut c.loop_cond,
        &mut c.loop_step,
        &mut c.result,
    ] {
        *part = instrument(std::mem::take(part))?;
    }
    Ok(c)
}

/// Returns the number of nodes of an expression. Nested macros count only with their range, because
/// they charge for their own iterations.
fn nodes(expr: &IdedExpr) -> u32 {
    1 + match &expr.expr {
        Expr::Call(call) => call
            .target
            .iter()
            .map(|t| nodes(t))
            .chain(call.args.iter().map(nodes))
            .sum(),
        Expr::List(list) => list.elements.iter().map(nodes).sum(),
        Expr::Map(map) => map
            .entries
            .iter()
            .map(|entry| match &entry.expr {
                EntryExpr::MapEntry(entry) => nodes(&entry.key) + nodes(&entry.value),
                EntryExpr::StructField(field) => nodes(&field.value),
            })
            .sum(),
        Expr::Select(select) => nodes(&select.operand),
        Expr::Comprehension(inner) => nodes(&inner.iter_range),
        Expr::Struct(_) | Expr::Ident(_) | Expr::Literal(_) | Expr::Unspecified => 0,
    }
}

fn wrap(function: &str, expr: IdedExpr) -> IdedExpr {
    if matches!(expr.expr, Expr::Literal(_)) {
        return expr;
    }
    node(Expr::Call(CallExpr {
        func_name: function.to_owned(),
        target: None,
        args: vec![ident(FUEL), expr],
    }))
}

fn ident(name: &str) -> IdedExpr {
    node(Expr::Ident(name.to_owned()))
}

fn node(expr: Expr) -> IdedExpr {
    IdedExpr { id: 0, expr }
}
