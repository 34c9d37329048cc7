//! The pages in which an executor reads the [results of a loop](super::gathered).

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::gathered::Gathered;
use super::limits;
use super::plan::Plan;
use super::records::Records;
use super::scope::Scope;
use crate::expression::{ArtifactRef, EvalError};

/// An executor compares each file of a page with the others.
const PAGE_FILES: usize = 128;

/// Some of the results. Those of an inner loop can be a reference again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ResultsPage {
    #[serde(with = "crate::json")]
    pub results: Vec<Value>,
    /// The first iteration of the next page. `None`: this is the last one.
    pub next: Option<u32>,
}

/// Returns the results from the iteration `first` on.
///
/// # Errors
/// The run has no such loop.
pub fn page(
    plan: &Plan,
    records: &dyn Records,
    of: &Gathered,
    first: u32,
) -> Result<ResultsPage, EvalError> {
    let root = plan.root();
    let scope = Scope::new(plan, records, &root).with_references();
    let (around, total) = scope.loop_at(of.step, of.path.clone()).ok_or_else(|| {
        EvalError::State(format!("the run no longer has the output {}", of.output))
    })?;
    let (mut results, mut bytes, mut files, mut next) = (Vec::new(), 0, 0, first);
    while next < total && bytes < limits::PAGE_BYTES && files < PAGE_FILES {
        let result = scope.results(&of.at(around.child(next)))?;
        bytes += result.to_string().len() + size_of::<Value>();
        ArtifactRef::each_in(&result, &mut |_| files += 1);
        results.push(result);
        next += 1;
    }
    let next = Some(next).filter(|it| *it < total);
    Ok(ResultsPage { results, next })
}
