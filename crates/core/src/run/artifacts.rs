//! Finds the artifacts that an attempt reads.

use std::collections::{BTreeMap, BTreeSet};

use super::gathered::Gathered;
use super::params::Params;
use super::{LaunchKind, LaunchSpec};
use crate::expression::{ArtifactRef, Piece, ResolvedText};

impl LaunchSpec {
    /// Returns every artifact in the attempt's inputs, parameters, loop variables and texts, each
    /// once.
    #[must_use]
    pub fn artifacts(&self) -> Vec<ArtifactRef> {
        self.artifacts_without(&[])
    }

    /// Returns the results of loops that the attempt gets by reference.
    #[must_use]
    pub fn gathered(&self) -> BTreeSet<Gathered> {
        let all = [&self.inputs, &self.items].map(Params::gathered);
        all.into_iter().flatten().collect()
    }

    /// Returns the artifacts without those that only the unused parameters have.
    #[must_use]
    pub fn used_artifacts(&self) -> Vec<ArtifactRef> {
        self.artifacts_without(&self.unused_params)
    }

    fn artifacts_without(&self, left_out: &[String]) -> Vec<ArtifactRef> {
        let mut found = BTreeMap::new();
        let mut add = |artifact: ArtifactRef| {
            found
                .entry((artifact.digest.clone(), artifact.name.clone()))
                .or_insert(artifact);
        };
        let params = self
            .params
            .with_artifacts()
            .filter(|(name, _)| !left_out.contains(name));
        let (inputs, items) = (self.inputs.with_artifacts(), self.items.with_artifacts());
        for (_, value) in inputs.chain(params).chain(items) {
            ArtifactRef::each_in(value, &mut add);
        }
        let texts = self.kind.texts().into_iter().chain(self.env.values());
        for piece in texts.flat_map(|text| &text.0) {
            if let Piece::Path(artifact) = piece {
                add(artifact.clone());
            }
        }
        self.given.iter().cloned().for_each(add);
        found.into_values().collect()
    }
}

impl LaunchKind {
    fn texts(&self) -> Vec<&ResolvedText> {
        match self {
            Self::Shell(text) => vec![text],
            Self::Argv(words) | Self::Function(words) => words.iter().collect(),
            Self::Docker {
                args,
                entrypoint,
                mounts,
                ..
            } => args
                .iter()
                .chain(entrypoint.iter().flatten())
                .chain(mounts)
                .collect(),
            Self::Spark {
                app, args, conf, ..
            } => std::iter::once(app)
                .chain(args)
                .chain(conf.values())
                .collect(),
            Self::Workflow { .. } => Vec::new(),
        }
    }
}
