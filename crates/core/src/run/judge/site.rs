//! The place from which outside files and packages are compared, and what is found there.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::definition::{SBATCH, Step};
use crate::owner::Owner;
use crate::run::plan::Plan;
use crate::units::Timestamp;

/// The settings that decide on which agents a step runs, and as which user.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Site {
    pub owner: Owner,
    pub pool: String,
    pub regions: Vec<String>,
    /// The source of the step's condition for agents.
    pub require: Option<String>,
    /// Its options for Slurm, which can select a partition. Those with an expression are unknown before it starts.
    pub sbatch: Option<String>,
}

impl Site {
    /// `owner` is that of the run.
    #[must_use]
    pub fn of(plan: &Plan, step: &Step, owner: &Owner) -> Self {
        let sbatch = step.env.get(SBATCH);
        Self {
            owner: step.owner_or(owner).clone(),
            pool: step.pool.clone(),
            regions: plan.regions_of(step).to_vec(),
            require: step.require.as_ref().map(|it| it.0.clone()),
            sbatch: sbatch
                .filter(|it| !it.0.contains("${{"))
                .map(|it| it.0.clone()),
        }
    }
}

/// The state of a path outside of the project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Differs after a change.
    pub text: String,
    /// `None`: the path does not exist.
    pub changed_at: Option<Timestamp>,
}

/// What a look at a path has shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sight {
    Found(Stamp),
    /// The file system has refused it. That counts as a change.
    Unreadable,
    /// There is no answer, for this reason.
    Unchecked(String),
}

pub type Sights = BTreeMap<String, Sight>;
