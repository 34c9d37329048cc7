//! `[pool.prices]`: the cost of resources.

use meson_core::run::view::Prices;
use serde::{Deserialize, Serialize};

/// Prices for one hour, for `mesonctl cost`. Use the same currency in all pools.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct PoolPrices {
    /// The price of one processor.
    #[serde(default)]
    pub(crate) cpu: f64,
    /// The price of one GiB of memory.
    #[serde(default)]
    pub(crate) mem_gib: f64,
    /// The price of one GPU.
    #[serde(default)]
    pub(crate) gpu: f64,
}

impl PoolPrices {
    /// Returns the key and the problem of an invalid value.
    pub(crate) fn checked(self) -> Result<Prices, (&'static str, String)> {
        let Self { cpu, mem_gib, gpu } = self;
        match [cpu, mem_gib, gpu]
            .into_iter()
            .find(|it| !(it.is_finite() && *it >= 0.0))
        {
            Some(wrong) => Err((
                "pool.prices",
                format!("{wrong} is not a price; use 0 or more"),
            )),
            None => Ok(Prices { cpu, mem_gib, gpu }),
        }
    }
}
