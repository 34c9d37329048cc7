//! Evaluates expressions that only select and combine values, like `{"x": fit.result[0]}`, without CEL.
//!
//! Most inputs of steps are such expressions. Their values keep the order of keys and all digits of numbers, and can be
//! parts of [long values](super::long). They also keep their [types](super::typed).

use std::borrow::Cow;

use cel::common::ast::{EntryExpr, Expr, IdedExpr, LiteralValue, operators};
use serde_json::{Map, Number, Value};

use super::{limits, long, typed};

/// Returns an item of a list that the context only refers to. `None`: the value is no such list, or lacks the item.
pub type Lookup<'a> = &'a dyn Fn(&Value, u32) -> Option<Value>;

/// Returns `None` if the expression calculates or fails. CEL then gives the result or the error.
pub(super) fn evaluate(expr: &IdedExpr, context: &Value, lookup: Lookup<'_>) -> Option<Value> {
    copy(expr, context, lookup, &mut limits::PASSED_BYTES.clone())
}

fn copy(
    expr: &IdedExpr,
    context: &Value,
    lookup: Lookup<'_>,
    bytes_left: &mut usize,
) -> Option<Value> {
    match &expr.expr {
        Expr::List(list) if list.optional_indices.is_empty() => {
            let items = list.elements.iter();
            items
                .map(|item| copy(item, context, lookup, bytes_left))
                .collect()
        }
        Expr::Map(map) => {
            let mut fields = Map::new();
            for entry in &map.entries {
                let EntryExpr::MapEntry(entry) = &entry.expr else {
                    return None;
                };
                let key = find(&entry.key, context, lookup)?.as_str()?.to_owned();
                let value = copy(&entry.value, context, lookup, bytes_left)?;
                if entry.optional || fields.insert(key, value).is_some() {
                    return None;
                }
            }
            Some(Value::Object(fields))
        }
        _ => {
            let value = find(expr, context, lookup)?;
            *bytes_left = bytes_left.checked_sub(size(&value))?;
            Some(value.into_owned())
        }
    }
}

/// Returns a literal, a variable, or a part of a variable.
fn find<'c>(expr: &IdedExpr, context: &'c Value, lookup: Lookup<'_>) -> Option<Cow<'c, Value>> {
    match &expr.expr {
        Expr::Literal(literal) => self::literal(literal).map(Cow::Owned),
        Expr::Ident(name) => context.get(name).map(Cow::Borrowed),
        Expr::Select(select) if !select.test => {
            // See `Reference::variable_of_output`.
            if let Expr::Ident(root) = &select.operand.expr
                && let Some(output) = context.get(format!("{root}.{}", select.field))
            {
                return Some(Cow::Borrowed(output));
            }
            part(
                find(&select.operand, context, lookup)?,
                &select.field.as_str().into(),
                lookup,
            )
        }
        Expr::Call(call) if call.func_name == operators::INDEX => match &call.args[..] {
            [whole, key] => part(
                find(whole, context, lookup)?,
                &typed::plain(&*find(key, context, lookup)?),
                lookup,
            ),
            _ => None,
        },
        _ => None,
    }
}

fn part<'c>(whole: Cow<'c, Value>, key: &Value, lookup: Lookup<'_>) -> Option<Cow<'c, Value>> {
    fn get<'v>(whole: &'v Value, key: &Value) -> Option<&'v Value> {
        match key {
            Value::String(key) => whole.get(key),
            index => whole.get(usize::try_from(index.as_u64()?).ok()?),
        }
    }
    if let Some((value, types)) = typed::open(&whole) {
        // The keys of a dict with types can be numbers.
        let name = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
        let found = part(Cow::Borrowed(value), key, lookup);
        let found = found.or_else(|| value.get(&name).map(Cow::Borrowed))?;
        return Some(Cow::Owned(typed::part(found.into_owned(), types, &name)));
    }
    let index = key.as_u64().and_then(|it| u32::try_from(it).ok());
    if let Some(part) = long::part(&whole, key).or_else(|| lookup(&whole, index?)) {
        return Some(Cow::Owned(part));
    }
    match whole {
        Cow::Borrowed(whole) => get(whole, key).map(Cow::Borrowed),
        Cow::Owned(whole) => get(&whole, key).cloned().map(Cow::Owned),
    }
}

fn literal(literal: &LiteralValue) -> Option<Value> {
    Some(match literal {
        LiteralValue::Null => Value::Null,
        LiteralValue::Boolean(truth) => (*truth.inner()).into(),
        LiteralValue::Int(number) => (*number.inner()).into(),
        LiteralValue::UInt(number) => (*number.inner()).into(),
        LiteralValue::Double(number) => Number::from_f64(*number.inner())?.into(),
        LiteralValue::String(text) => text.inner().into(),
        LiteralValue::Bytes(_) => return None,
    })
}

/// Estimates the bytes of a value as JSON.
fn size(value: &Value) -> usize {
    8 + match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(size).sum(),
        Value::Object(fields) => fields.iter().map(|(key, it)| key.len() + size(it)).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}
