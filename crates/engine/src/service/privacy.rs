//! Leaves the data of private owners out of answers that combine several owners: lists, comparisons and explanations.
//!
//! The HTTP API decides which owners a caller must not see. It also refuses requests for single objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::StreamExt;
use meson_certs::SealingKey;
use meson_core::owner::{Owner, Owners};
use meson_protocol::api::Page;

use super::Engine;
use crate::catalog::owners::{self, ReadOwners};
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Reader, stored_version};

/// Pages that are read to fill one page with visible items.
const MAX_ROUNDS: usize = 20;
/// Simultaneous requests for the owners of runs.
const LOOKUPS: usize = 16;
/// An encrypted position in a list starts with this. No name does.
const SEALED: char = '~';
const PURPOSE: &str = "position in a list";

impl Engine {
    /// Returns the settings of owners for the check of a request. As for its token, this node's replica is normally enough.
    ///
    /// # Errors
    /// The replica cannot be read, or it is empty and the leader is unavailable.
    #[boxed]
    pub async fn owners_here(&self) -> Result<Owners, EngineError> {
        let key = ShardKey::cluster();
        if self.node.reads_replicas() {
            return self.node.read(&key, ReadOwners {}, "the owners").await;
        }
        match self.node.shard_at(&key) {
            Some(shard) if stored_version(&shard).await?.is_some() => {
                owners::in_replica(&Reader::local(&shard).await?)
            }
            _ => self.owners().await,
        }
    }

    /// Returns an engine that leaves out the data of these owners.
    #[must_use]
    pub fn without(&self, hidden: BTreeSet<Owner>) -> Self {
        Self {
            hidden: Arc::new(hidden),
            ..self.clone()
        }
    }

    /// Returns the owners that this engine leaves out.
    #[must_use]
    pub fn hidden(&self) -> &BTreeSet<Owner> {
        &self.hidden
    }

    #[must_use]
    pub fn shows(&self, owner: &Owner) -> bool {
        !self.hidden.contains(owner)
    }

    /// Returns those of these runs that must be left out: their owner is hidden, or cannot be read now.
    pub(super) async fn hidden_runs(&self, runs: impl Iterator<Item = String>) -> BTreeSet<String> {
        if self.hidden.is_empty() {
            return BTreeSet::new();
        }
        let check = |run: String| async move {
            let shown = match run.parse() {
                Ok(id) => self
                    .summary(&id)
                    .await
                    .is_ok_and(|it| self.shows(&it.owner)),
                Err(_) => false,
            };
            (!shown).then_some(run)
        };
        let runs: BTreeSet<String> = runs.collect();
        let checked = futures::stream::iter(runs)
            .map(check)
            .buffer_unordered(LOOKUPS);
        checked.filter_map(std::future::ready).collect().await
    }

    /// Returns a page of the items for which `shows` is true. `read` gets a position and a limit. The position of the
    /// next page is encrypted, because it can name a hidden item.
    ///
    /// # Errors
    /// An error of `read`, or `after` is invalid.
    pub async fn visible_page<T>(
        &self,
        after: Option<&str>,
        limit: usize,
        read: impl AsyncFn(Option<&str>, usize) -> Result<Page<T>, EngineError>,
        shows: impl Fn(&T) -> bool,
    ) -> Result<Page<T>, EngineError> {
        let after = after.map(|text| self.open_position(text)).transpose()?;
        let mut page = read(after.as_deref(), limit).await?;
        if self.hidden.is_empty() {
            return Ok(page);
        }
        let limit = self.page_size(limit);
        page.items.retain(&shows);
        for _ in 1..MAX_ROUNDS {
            if page.next.is_none() || page.items.len() >= limit || !page.missing.is_empty() {
                break;
            }
            let more = read(page.next.as_deref(), limit - page.items.len()).await?;
            page.items.extend(more.items.into_iter().filter(&shows));
            (page.next, page.missing) = (more.next, more.missing);
        }
        page.next = page
            .next
            .map(|text| self.seal_position(&text))
            .transpose()?;
        Ok(page)
    }

    fn position_key(&self) -> SealingKey {
        SealingKey::new(&self.node.secret().derive(PURPOSE))
    }

    fn seal_position(&self, text: &str) -> Result<String, EngineError> {
        let sealed = self.position_key().seal_named("", text);
        let sealed = sealed.map_err(|reason| EngineError::Internal {
            action: "encrypt the position in the list",
            reason: reason.to_owned(),
        })?;
        Ok(format!("{SEALED}{}", hex::encode(sealed)))
    }

    fn open_position(&self, text: &str) -> Result<String, EngineError> {
        let Some(sealed) = text.strip_prefix(SEALED) else {
            return Ok(text.to_owned());
        };
        let opened = self
            .position_key()
            .open_named("", &hex::decode(sealed).unwrap_or_default());
        opened.ok_or_else(|| super::lists::invalid_cursor("read the list", text))
    }
}
