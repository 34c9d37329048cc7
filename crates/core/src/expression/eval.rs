//! Evaluates an expression: converts the JSON context to CEL values that borrow from it, and the
//! result back to JSON.

use std::any::Any;
use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use cel::common::ast::IdedExpr;
use cel::common::types::{
    CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelOptional,
    CelString, CelUInt, DYN_TYPE, Type,
};
use cel::common::value::{CowVal, StaticVal, Val};
use cel::{Context, Env, ExecutionError};
use serde_json::{Map, Number, Value};

use super::error::EvalError;
use super::{Reference, instrument, limits, long};

/// Marks the error for an evaluation without fuel among the errors of CEL.
const EXHAUSTED: &str = "@exhausted";

/// The standard functions of CEL and those of [`instrument`], built once.
static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| {
    let mut env = Env::stdlib();
    // Adding a function fails only if its name exists. No standard name starts with `@`.
    let declared = [
        env.add_overload(
            instrument::ITERATE,
            "iterate",
            vec![DYN_TYPE, DYN_TYPE, DYN_TYPE],
            iterate,
        ),
        env.add_overload(instrument::WEIGH, "weigh", vec![DYN_TYPE, DYN_TYPE], weigh),
        env.add_overload(instrument::ORDER, "order", vec![DYN_TYPE, DYN_TYPE], order),
        env.add_overload(
            instrument::MATCH,
            "match",
            vec![DYN_TYPE, DYN_TYPE, DYN_TYPE],
            charge_match,
        ),
        env.add_overload("@add", "add", vec![DYN_TYPE, DYN_TYPE, DYN_TYPE], add),
        env.add_overload(
            "@subtract",
            "subtract",
            vec![DYN_TYPE, DYN_TYPE, DYN_TYPE],
            subtract,
        ),
        env.add_overload(
            "@multiply",
            "multiply",
            vec![DYN_TYPE, DYN_TYPE, DYN_TYPE],
            multiply,
        ),
        env.add_overload(
            "@divide",
            "divide",
            vec![DYN_TYPE, DYN_TYPE, DYN_TYPE],
            divide,
        ),
    ];
    debug_assert!(declared.iter().all(Result::is_ok));
    Arc::new(env)
});

pub(super) fn environment() -> &'static Arc<Env> {
    &ENVIRONMENT
}

/// The parts of a compiled expression.
#[derive(Clone, Copy)]
pub(super) struct Program<'a> {
    pub(super) source: &'a str,
    pub(super) expr: &'a IdedExpr,
    pub(super) references: &'a [Reference],
}

pub(super) fn evaluate(program: Program<'_>, context: &Value) -> Result<Value, EvalError> {
    evaluate_within(program, context, limits::FUEL).0
}

/// Evaluates an expression with at most `limit` steps. Also returns how many it needed.
pub(super) fn evaluate_within(
    program: Program<'_>,
    context: &Value,
    limit: u64,
) -> (Result<Value, EvalError>, u64) {
    let fuel = Fuel(Arc::new(AtomicU64::new(limit)));
    let result = evaluate_with(program, context, &fuel, limit);
    (result, limit - fuel.0.load(Ordering::Relaxed).min(limit))
}

fn evaluate_with(
    program: Program<'_>,
    context: &Value,
    fuel: &Fuel,
    limit: u64,
) -> Result<Value, EvalError> {
    let mut cel = Context::with_env(Arc::clone(environment()));
    let mut bound: Vec<&str> = Vec::new();
    for reference in program.references {
        if let Some(name) = reference.variable_of_output()
            && let Some(value) = context.get(&name)
        {
            cel.add_variable_as_val(name.as_str(), to_cel(value));
        }
        if bound.contains(&reference.root.as_str()) {
            continue;
        }
        bound.push(&reference.root);
        if let Some(value) = context.get(&reference.root) {
            cel.add_variable_as_val(reference.root.as_str(), to_cel(value));
        }
    }
    cel.add_variable_as_val(instrument::FUEL, Box::new(Fuel(Arc::clone(&fuel.0))));

    let expression = || program.source.to_owned();
    let result = cel::Value::resolve_val(program.expr, &cel).map_err(|error| match error {
        ExecutionError::FunctionError { function, .. } if function == EXHAUSTED => {
            EvalError::TooExpensive {
                expression: expression(),
                limit,
            }
        }
        ExecutionError::FunctionError { function, message } if function == "matches" => {
            EvalError::Pattern {
                expression: expression(),
                reason: cut(&message),
            }
        }
        other => EvalError::Failed {
            expression: expression(),
            reason: cut(&reason(&other)) + long::hint(context),
        },
    })?;
    // `||` and `&&` ignore an error on one side, so the fuel is checked again here.
    if fuel.0.load(Ordering::Relaxed) == 0 {
        return Err(EvalError::TooExpensive {
            expression: expression(),
            limit,
        });
    }
    let mut bytes_left = limits::RESULT_BYTES;
    let origin = LazyCell::new(|| Origin::of(context));
    to_json(result.as_ref(), &mut bytes_left, &|| &*origin).map_err(|error| match error {
        ConversionError::TooLarge => EvalError::TooLarge {
            expression: expression(),
        },
        ConversionError::NotJson(reason) => EvalError::Failed {
            expression: expression(),
            reason: reason.to_owned(),
        },
    })
}

/// Rewrites the errors of the interpreter for authors of workflows.
fn reason(error: &ExecutionError) -> String {
    match error {
        ExecutionError::NoSuchKey(key) => format!("unknown key `{key}`"),
        ExecutionError::UndeclaredReference(name) => format!("unknown variable `{name}`"),
        ExecutionError::UnsupportedBinaryOperator(operator, a, b) => {
            format!("cannot {operator} {} and {}", a.type_of(), b.type_of())
        }
        ExecutionError::NoSuchOverload(call) if instrument::orders(call.function()) => {
            format!("cannot compare {}", call.argument_types().join(" to "))
        }
        ExecutionError::FunctionError { function, message } if function == instrument::ORDER => {
            message.clone()
        }
        other => other.to_string(),
    }
}

fn cut(text: &str) -> String {
    let end = text
        .char_indices()
        .map(|(at, _)| at)
        .find(|&at| at >= 500)
        .unwrap_or(text.len());
    text[..end].to_owned()
}

/// The remaining steps, shared by all functions of one evaluation.
#[derive(Debug)]
pub(super) struct Fuel(Arc<AtomicU64>);

static FUEL_TYPE: Type = Type::new_unspecified_type("fuel");

impl Val for Fuel {
    fn get_type(&self) -> &Type {
        &FUEL_TYPE
    }

    fn cel_type() -> &'static Type {
        &FUEL_TYPE
    }

    fn clone_as_boxed<'v>(&self) -> Box<dyn Val + 'v> {
        Box::new(Self(Arc::clone(&self.0)))
    }

    fn as_any(&self) -> Option<&dyn Any> {
        Some(self)
    }
}

impl StaticVal for Fuel {}

impl Fuel {
    fn charge(&self, price: u64) -> Result<(), ExecutionError> {
        let left = self
            .0
            .load(Ordering::Relaxed)
            .saturating_sub(price.saturating_add(1));
        self.0.store(left, Ordering::Relaxed);
        if left == 0 { Err(exhausted()) } else { Ok(()) }
    }
}

fn exhausted() -> ExecutionError {
    ExecutionError::function_error(EXHAUSTED, "")
}

type Args<'b, 'v> = Vec<CowVal<'b, 'v>>;
type Answer<'b, 'v> = Result<CowVal<'b, 'v>, ExecutionError>;

fn take<'b, 'v, const N: usize>(args: Args<'b, 'v>) -> Result<[CowVal<'b, 'v>; N], ExecutionError> {
    let actual = args.len();
    args.try_into()
        .map_err(|_| ExecutionError::invalid_argument_count(N, actual))
}

fn charge(fuel: &CowVal<'_, '_>, price: u64) -> Result<(), ExecutionError> {
    fuel.downcast_ref::<Fuel>()
        .ok_or_else(exhausted)?
        .charge(price)
}

fn iterate<'b, 'v>(args: Args<'b, 'v>) -> Answer<'b, 'v> {
    let [fuel, price, range] = take(args)?;
    let price = price
        .downcast_ref::<CelInt>()
        .map_or(1, |price| u64::try_from(*price.inner()).unwrap_or(1));
    if let Some(map) = range.downcast_ref::<CelMap>() {
        charge(&fuel, price.saturating_mul(map.inner().len() as u64))?;
        let mut keys: Vec<CelMapKey<'v>> = map.inner().keys().cloned().collect();
        keys.sort_by_key(key_text);
        let keys = keys
            .into_iter()
            .map(|key| -> Box<dyn Val + 'v> { key.inner().clone_as_boxed() });
        return Ok(CowVal::owned(CelList::from(keys.collect::<Vec<_>>())));
    }
    let len = range
        .downcast_ref::<CelList>()
        .map_or(1, |list| list.inner().len() as u64);
    // Each item is copied to the loop variable, so its size counts.
    charge(
        &fuel,
        price
            .saturating_mul(len)
            .saturating_add(weight(range.as_ref())),
    )?;
    Ok(range)
}

fn weigh<'b, 'v>(args: Args<'b, 'v>) -> Answer<'b, 'v> {
    let [fuel, value] = take(args)?;
    charge(&fuel, weight(value.as_ref()))?;
    Ok(value)
}

fn order<'b, 'v>(args: Args<'b, 'v>) -> Answer<'b, 'v> {
    let value = weigh(args)?;
    match value.downcast_ref::<CelDouble>() {
        Some(number) if number.inner().is_nan() => Err(ExecutionError::function_error(
            instrument::ORDER,
            "cannot compare NaN; test for it first, with `x != x`",
        )),
        _ => Ok(value),
    }
}

fn charge_match<'b, 'v>(args: Args<'b, 'v>) -> Answer<'b, 'v> {
    let [fuel, text, pattern] = take(args)?;
    let len = |value: &CowVal<'_, '_>| {
        value
            .downcast_ref::<CelString>()
            .map_or(1, |text| text.inner().len())
    };
    if len(&pattern) > limits::REGEX_BYTES {
        let message = format!(
            "the regular expression has more than {} bytes",
            limits::REGEX_BYTES
        );
        return Err(ExecutionError::function_error("matches", message));
    }
    // Compiling costs by the length of the pattern, matching by the lengths of both. The regex
    // crate limits the cost of counted repetitions itself.
    charge(
        &fuel,
        (len(&pattern) as u64 + 1).saturating_mul(len(&text) as u64 / 64 + 20),
    )?;
    Ok(text)
}

macro_rules! arithmetic {
    ($name:ident, $accessor:ident, $method:ident, $word:literal, $operator:tt) => {
        fn $name<'b, 'v>(args: Args<'b, 'v>) -> Answer<'b, 'v> {
            let [fuel, left, right] = take(args)?;
            charge(&fuel, weight(left.as_ref()) + weight(right.as_ref()))?;
            if let Some((left, right)) = mixed(left.as_ref(), right.as_ref()) {
                return Ok(CowVal::owned(CelDouble::from(left $operator right)));
            }
            let unsupported = || {
                ExecutionError::UnsupportedBinaryOperator(
                    $word,
                    cel::Value::try_from(left.as_ref()).unwrap_or(cel::Value::Null),
                    cel::Value::try_from(right.as_ref()).unwrap_or(cel::Value::Null),
                )
            };
            let result = left.$accessor().ok_or_else(unsupported)?.$method(right.as_ref())?;
            Ok(CowVal::Owned(result.into_owned()))
        }
    };
}

arithmetic!(add, as_adder, add, "add", +);
arithmetic!(subtract, as_subtractor, sub, "subtract", -);
arithmetic!(multiply, as_multiplier, mul, "multiply", *);
arithmetic!(divide, as_divider, div, "divide", /);

/// Returns both numbers as floats if exactly one of them is a float.
fn mixed(left: &dyn Val, right: &dyn Val) -> Option<(f64, f64)> {
    let whole = |value: &dyn Val| {
        value
            .downcast_ref::<CelInt>()
            .map(|int| *int.inner() as f64)
            .or_else(|| {
                value
                    .downcast_ref::<CelUInt>()
                    .map(|uint| *uint.inner() as f64)
            })
    };
    let fraction = |value: &dyn Val| {
        value
            .downcast_ref::<CelDouble>()
            .map(|double| *double.inner())
    };
    match (fraction(left), fraction(right)) {
        (Some(left), None) => Some((left, whole(right)?)),
        (None, Some(right)) => Some((whole(left)?, right)),
        _ => None,
    }
}

/// Returns the cost of reading a whole value: one per scalar and one per 64 bytes of text.
fn weight(value: &dyn Val) -> u64 {
    let text = |bytes: usize| bytes as u64 / 64;
    if let Some(string) = value.downcast_ref::<CelString>() {
        text(string.inner().len())
    } else if let Some(list) = value.downcast_ref::<CelList>() {
        list.inner()
            .iter()
            .map(|item| 1 + weight(item.as_ref()))
            .sum()
    } else if let Some(map) = value.downcast_ref::<CelMap>() {
        map.inner()
            .values()
            .map(|item| 2 + weight(item.as_ref()))
            .sum()
    } else {
        value
            .downcast_ref::<CelBytes>()
            .map_or(0, |bytes| text(bytes.inner().len()))
    }
}

fn key_text(key: &CelMapKey<'_>) -> String {
    match key {
        CelMapKey::String(text) => text.inner().to_owned(),
        CelMapKey::Int(int) => int.inner().to_string(),
        CelMapKey::UInt(uint) => uint.inner().to_string(),
        CelMapKey::Bool(bool) => bool.inner().to_string(),
    }
}

fn to_cel<'v>(value: &'v Value) -> Box<dyn Val + 'v> {
    match value {
        Value::Null => Box::new(CelNull),
        Value::Bool(bool) => Box::new(CelBool::from(*bool)),
        Value::Number(number) => {
            if let Some(int) = number.as_i64() {
                Box::new(CelInt::from(int))
            } else if let Some(uint) = number.as_u64() {
                Box::new(CelUInt::from(uint))
            } else {
                Box::new(CelDouble::from(number.as_f64().unwrap_or(f64::NAN)))
            }
        }
        Value::String(text) => Box::new(CelString::from(text.as_str())),
        Value::Array(items) => {
            Box::new(CelList::from(items.iter().map(to_cel).collect::<Vec<_>>()))
        }
        Value::Object(_) if let Some(number) = special_float(value) => {
            Box::new(CelDouble::from(number))
        }
        Value::Object(fields) => {
            let fields: HashMap<CelMapKey<'v>, Box<dyn Val + 'v>> = fields
                .iter()
                .map(|(key, value)| (CelMapKey::from(key.as_str()), to_cel(value)))
                .collect();
            Box::new(CelMap::from(fields))
        }
    }
}

/// The only key of an object that stands for `nan`, `inf` or `-inf`, which JSON does not have.
const FLOAT: &str = "$float";

fn special_float(value: &Value) -> Option<f64> {
    let fields = value.as_object().filter(|fields| fields.len() == 1)?;
    let number: f64 = fields.get(FLOAT)?.as_str()?.parse().ok()?;
    (!number.is_finite()).then_some(number)
}

/// What CEL's values do not keep of the context.
#[derive(Default)]
struct Origin {
    /// The position of each key in its object, by the address of its text. Maps of CEL have no order, but they borrow
    /// their keys.
    positions: HashMap<*const u8, usize>,
    has_special_floats: bool,
}

impl Origin {
    fn of(context: &Value) -> Self {
        let (mut origin, mut left) = (Self::default(), vec![context]);
        while let Some(value) = left.pop() {
            origin.has_special_floats |= special_float(value).is_some();
            left.extend(value.as_array().into_iter().flatten());
            for (position, (key, field)) in value.as_object().into_iter().flatten().enumerate() {
                origin.positions.insert(key.as_ptr(), position);
                left.push(field);
            }
        }
        origin
    }

    /// Returns `None` for a key that the expression has created.
    fn position(&self, key: &CelMapKey<'_>) -> Option<usize> {
        let CelMapKey::String(text) = key else {
            return None;
        };
        self.positions.get(&text.as_borrowed()?.as_ptr()).copied()
    }
}

enum ConversionError {
    TooLarge,
    NotJson(&'static str),
}

fn to_json<'o>(
    value: &dyn Val,
    bytes_left: &mut usize,
    origin: &dyn Fn() -> &'o Origin,
) -> Result<Value, ConversionError> {
    let mut take = |bytes: usize| {
        *bytes_left = bytes_left
            .checked_sub(bytes)
            .ok_or(ConversionError::TooLarge)?;
        Ok(())
    };
    take(8)?;
    if let Some(text) = value.downcast_ref::<CelString>() {
        take(text.inner().len())?;
        Ok(Value::String(text.inner().to_owned()))
    } else if let Some(bool) = value.downcast_ref::<CelBool>() {
        Ok(Value::Bool(*bool.inner()))
    } else if let Some(int) = value.downcast_ref::<CelInt>() {
        Ok(Value::Number((*int.inner()).into()))
    } else if let Some(uint) = value.downcast_ref::<CelUInt>() {
        Ok(Value::Number((*uint.inner()).into()))
    } else if let Some(double) = value.downcast_ref::<CelDouble>() {
        match Number::from_f64(*double.inner()) {
            Some(number) => Ok(Value::Number(number)),
            None if origin().has_special_floats => {
                Ok(serde_json::json!({ FLOAT: double.inner().to_string().to_lowercase() }))
            }
            None => Err(ConversionError::NotJson(
                "the result is not a finite number",
            )),
        }
    } else if value.downcast_ref::<CelNull>().is_some() {
        Ok(Value::Null)
    } else if let Some(list) = value.downcast_ref::<CelList>() {
        list.inner()
            .iter()
            .map(|item| to_json(item.as_ref(), bytes_left, origin))
            .collect::<Result<_, _>>()
            .map(Value::Array)
    } else if let Some(map) = value.downcast_ref::<CelMap>() {
        let mut entries: Vec<(_, &dyn Val)> = map
            .inner()
            .iter()
            .map(|(key, value)| ((origin().position(key), key_text(key)), value.as_ref()))
            .collect();
        entries.sort_by(|a, b| a.0.cmp(&b.0));
        let mut fields = Map::new();
        for ((_, key), value) in entries {
            *bytes_left = bytes_left
                .checked_sub(key.len())
                .ok_or(ConversionError::TooLarge)?;
            fields.insert(key, to_json(value, bytes_left, origin)?);
        }
        Ok(Value::Object(fields))
    } else if let Some(optional) = value.downcast_ref::<CelOptional>() {
        optional
            .option()
            .map_or(Ok(Value::Null), |value| to_json(value, bytes_left, origin))
    } else {
        Err(ConversionError::NotJson("the result is not a JSON value"))
    }
}
