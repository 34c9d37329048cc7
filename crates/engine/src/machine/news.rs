//! Stores the [news](meson_core::automation::news) of a shard.
//!
//! Release 0.1 has no news. So only commands and runs that need cluster version 2 add some.

use bytes::Bytes;
use meson_consensus::Transaction;
use meson_core::automation::news::{News, NewsEvent, Source};
use meson_core::run::{RunHeader, RunState, RunStatus};

use super::command::{ArtifactEntry, encode};
use super::keys;
use super::migration::has_owners;
use super::stored::read_number;

/// Number of news that a shard keeps. A reader that falls behind further misses some.
const KEPT: u64 = 50_000;

/// Adds the end of a run, if its workflow is registered. Other runs are tests, or steps of runs.
pub(super) fn run_ended(tx: &mut Transaction<'_>, header: &RunHeader, status: &RunStatus) {
    let context = header.context.as_deref();
    let is_quiet = status.repeats_success || context.is_some_and(|it| it.is_quiet);
    if status.state == RunState::Succeeded && is_quiet {
        return;
    }
    if let (Some(at), Some(_)) = (status.finished_at, header.version) {
        let event = NewsEvent::RunEnded {
            run: header.id.clone(),
            workflow: header.workflow.clone(),
            state: status.state.name().to_owned(),
            time: context.map(|_| header.time()),
        };
        let source = has_owners(tx).then(|| Source {
            owner: header.owner.clone(),
            depth: header.depth(),
        });
        add(tx, &News { at, event, source });
    }
}

pub(super) fn artifact_stored(tx: &mut Transaction<'_>, entry: &ArtifactEntry) {
    let event = NewsEvent::ArtifactStored {
        name: entry.name.clone(),
        id: entry.id.clone(),
        run: entry.owner.is_some().then(|| entry.run.clone()),
    };
    let (at, depth) = (entry.created_at, entry.depth);
    let source = entry.owner.clone().map(|owner| Source { owner, depth });
    add(tx, &News { at, event, source });
}

fn add(tx: &mut Transaction<'_>, news: &News) {
    // Texts and numbers can always be encoded.
    if let Ok(news) = encode(news) {
        append(tx, news.into());
    }
}

/// Appends an encoded item, and deletes the oldest one.
pub(super) fn append(tx: &mut Transaction<'_>, news: Bytes) {
    let number = read_number(tx.get(keys::NEWEST_NEWS).as_deref()) + 1;
    tx.put(keys::NEWEST_NEWS, number.to_be_bytes().to_vec());
    tx.put(keys::news(number), news);
    if let Some(old) = number.checked_sub(KEPT) {
        tx.delete(keys::news(old));
    }
}
