//! Replaces `providers.rs` in a build without the feature `providers`. A cluster with a provider does not start.

use meson_core::units::Timestamp;
use meson_protocol::api::{FinishSignOn, SignOnStarted};
use meson_protocol::token::ClusterSecret;

use crate::error::SignOnError;
use crate::options::ProviderOptions;
use crate::rules::Admission;

const PROBLEM: &str = "this mesond was built without sign-on; build it with the default features";

pub struct Providers(());

impl Providers {
    pub fn new(options: &[ProviderOptions], _: ClusterSecret) -> Result<Self, String> {
        match options {
            [] => Ok(Self(())),
            _ => Err(PROBLEM.to_owned()),
        }
    }

    pub fn for_people(&self) -> impl Iterator<Item = &str> {
        std::iter::empty()
    }

    pub async fn start(
        &self,
        _: &str,
        _: &str,
        _: Timestamp,
    ) -> Result<SignOnStarted, SignOnError> {
        refuse()
    }

    pub async fn finish(&self, _: &FinishSignOn, _: Timestamp) -> Result<Admission, SignOnError> {
        refuse()
    }

    pub async fn exchange(&self, _: &str, _: Timestamp) -> Result<Admission, SignOnError> {
        refuse()
    }
}

fn refuse<T>() -> Result<T, SignOnError> {
    Err(SignOnError::Flow(PROBLEM.to_owned()))
}
