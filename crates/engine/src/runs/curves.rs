//! Reads the curves of a step from the summaries of its attempts.

use std::collections::BTreeMap;

use meson_artifacts::{Error, LogKey, Store};
use meson_protocol::api::CurveView;
use meson_protocol::curves::{Curve, Summary, chart};

use crate::foundation::boxed;

/// Returns all curves of one step or iteration.
pub(crate) async fn views(attempts: &[(LogKey, Store)]) -> Result<Vec<CurveView>, Error> {
    Ok(join(attempts, &summaries(attempts).await?))
}

/// Reads the summaries of these attempts.
///
/// # Errors
/// A store does not respond.
#[boxed]
pub async fn summaries(attempts: &[(LogKey, Store)]) -> Result<Vec<Summary>, Error> {
    let mut summaries = Vec::new();
    for (attempt, store) in attempts {
        // `put_summary` has checked it.
        summaries.extend(Summary::decode(&store.logs().summary(attempt).await?));
    }
    Ok(summaries)
}

/// Joins the summaries of the attempts of one step or iteration.
#[must_use]
pub fn join(attempts: &[(LogKey, Store)], summaries: &[Summary]) -> Vec<CurveView> {
    let mut by_name: BTreeMap<&String, Vec<&Curve>> = BTreeMap::new();
    for (name, curve) in summaries.iter().flat_map(|it| &it.0) {
        by_name.entry(name).or_default().push(curve);
    }
    let view = |(name, curves): (&String, Vec<&Curve>)| {
        let (steps, values) = chart(&curves).into_iter().unzip();
        let sum = |part: fn(&Curve) -> u64| {
            curves
                .iter()
                .map(|it| part(it))
                .fold(0, u64::saturating_add)
        };
        CurveView {
            step: attempts[0].0.step.clone(),
            iteration: attempts[0].0.iteration.clone(),
            name: name.clone(),
            steps,
            values,
            last: curves
                .last()
                .map(|it| it.last.1)
                .filter(|it| it.is_finite()),
            logged: sum(|it| it.values),
            not_finite: sum(|it| it.not_finite),
        }
    };
    by_name.into_iter().map(view).collect()
}
