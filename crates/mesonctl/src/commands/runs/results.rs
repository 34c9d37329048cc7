//! The values that the steps of a run have returned. `_client/run_list.py` gives them the same names.

use std::collections::BTreeMap;

use meson_core::run::view::{IterationPage, IterationView, StepView};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::failure::Failure;

/// Number of iterations in a response.
const PAGE: usize = 1_000;

/// Returns all iterations of a step, with their outputs.
pub(crate) async fn iterations(
    client: &Client,
    run: &str,
    step: &str,
) -> Result<Vec<IterationView>, Failure> {
    let path = format!("{}/steps/{}/iterations", run_path(run)?, valid_name(step)?);
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let mut query = vec![("limit", PAGE.to_string())];
        query.extend(after.map(|after| ("after", after)));
        let page: IterationPage = client.get(&path, &query).await?;
        all.extend(page.items);
        after = page.next;
        if after.is_none() {
            return Ok(all);
        }
    }
}

/// Returns the numbers among [`all`].
pub(crate) fn numbers(steps: &[StepView]) -> BTreeMap<String, f64> {
    let all = all(steps).into_iter();
    all.filter_map(|(name, value)| Some((name, number(&value)?)))
        .collect()
}

/// Returns the values by names like `evaluate.r2`.
pub(crate) fn all(steps: &[StepView]) -> BTreeMap<String, Value> {
    let each = steps.iter().map(|it| named(it.name.clone(), &it.outputs));
    each.flatten().collect()
}

/// Returns the values in the outputs of a step or an iteration with this name.
pub(crate) fn named(name: String, outputs: &BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    // A Python function has all that it returns in one output.
    let returned = outputs.get("result").filter(|_| outputs.len() == 1);
    let value = returned.cloned().unwrap_or_else(|| json!(outputs));
    flat(&BTreeMap::from_iter(
        (!outputs.is_empty()).then_some((name, value)),
    ))
}

fn number(value: &Value) -> Option<f64> {
    let finite = value.as_f64().or(value["$python"]["value"].as_f64());
    finite.or_else(|| value["$float"].as_str()?.parse().ok())
}

/// Replaces dicts and dataclasses by their fields, with names like `optimizer.lr`.
pub(crate) fn flat(values: &BTreeMap<String, Value>) -> BTreeMap<String, Value> {
    let mut left = Vec::from_iter(values.iter().map(|(name, value)| (name.clone(), value)));
    let mut found = BTreeMap::new();
    while let Some((name, value)) = left.pop() {
        let before = left.len();
        // A long dict is a file, whose outline has its short fields.
        let outline = &value["$artifact"]["outline"];
        let short = outline
            .get("values")
            .filter(|_| outline["length"].is_null());
        let fields = short.unwrap_or(value).as_object().into_iter().flatten();
        let fields = fields.filter(|(key, _)| !key.starts_with('$'));
        left.extend(fields.map(|(key, field)| (format!("{name}.{key}"), field)));
        if left.len() == before || short.is_some() {
            found.insert(name, value.clone());
        }
    }
    found
}
