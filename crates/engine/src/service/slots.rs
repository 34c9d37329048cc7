//! Limits that steps and runs share: list, create, change, delete.

use meson_core::automation::limits::{Limit, LimitChange, Request};
use meson_core::definition::MAX_SLOTS;
use meson_protocol::api::{LimitView, Page, SlotHolder};

use super::Engine;
use super::lists::Coverage;
use crate::catalog::limits::{ChangeLimit, Holder, ReadLimit};
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, check_name};
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, ShardCall, shard_call};

impl Engine {
    /// Lists limits by name.
    ///
    /// # Errors
    /// A shard is unavailable.
    #[boxed]
    pub async fn limits(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<LimitView>, EngineError> {
        let limit = self.page_size(limit);
        let call = ListLimits {
            after: after.map(str::to_owned),
            limit: limit + 1,
        };
        let (pages, missing) = self.call_shared_shards(&call, Coverage::Whole).await?;
        let mut items: Vec<_> = pages.into_iter().flatten().collect();
        items.sort_by(|(a, _), (b, _)| a.cmp(b));
        let more = items.len() > limit;
        items.truncate(limit);
        let next = items.last().filter(|_| more).map(|(name, _)| name.clone());
        let items = items.into_iter().map(|(name, limit)| view(name, &limit));
        let mut items: Vec<LimitView> = items.collect();
        self.hide_holders(&mut items).await;
        Ok(Page {
            items,
            next,
            missing,
        })
    }

    /// Leaves out hidden holders, and the limits that only exist for them. `used` still counts their slots.
    async fn hide_holders(&self, limits: &mut Vec<LimitView>) {
        let all = limits
            .iter()
            .flat_map(|it| it.holders.iter().chain(&it.waiting));
        let runs: Vec<String> = all.map(|it| it.run.clone()).collect();
        let hidden = self.hidden_runs(runs.into_iter()).await;
        if hidden.is_empty() {
            return;
        }
        limits.retain_mut(|limit| {
            limit.holders.retain(|it| !hidden.contains(&it.run));
            limit.waiting.retain(|it| !hidden.contains(&it.run));
            let is_created = limit.slots.is_some() && !limit.name.starts_with("workflow/");
            is_created || !limit.holders.is_empty() || !limit.waiting.is_empty()
        });
    }

    /// Creates a limit, or changes its number of slots. Holders keep their slots if there are fewer
    /// now.
    ///
    /// # Errors
    /// The name or the number is invalid, or the shard is unavailable.
    #[boxed]
    pub async fn set_limit(&self, name: &str, slots: u32) -> Result<(), EngineError> {
        check_name(ChangeLimit::ACTION, name)?;
        if slots > MAX_SLOTS {
            return Err(EngineError::BadInput {
                action: ChangeLimit::ACTION,
                reason: format!("{slots} slots are too many"),
                remedy: format!("use at most {MAX_SLOTS}"),
            });
        }
        self.change_limit(name, Some(slots)).await
    }

    /// Deletes a limit. Holders continue. Other steps wait until the limit is created again.
    ///
    /// # Errors
    /// The limit does not exist, or the shard is unavailable.
    #[boxed]
    pub async fn remove_limit(&self, name: &str) -> Result<(), EngineError> {
        let limit = self.read_limit(name).await?;
        if limit.slots.is_none() {
            return Err(EngineError::LimitNotFound {
                limit: name.to_owned(),
            });
        }
        self.change_limit(name, None).await
    }

    async fn change_limit(&self, name: &str, slots: Option<u32>) -> Result<(), EngineError> {
        let call = ChangeLimit {
            limit: name.to_owned(),
            change: LimitChange::Set(slots),
        };
        let changed = self.node.call(&ShardKey::limit(name), call).await;
        changed.map(drop)
    }

    pub(crate) async fn read_limit(&self, name: &str) -> Result<Limit, EngineError> {
        let call = ReadLimit::now(name);
        self.node.call(&ShardKey::limit(name), call).await
    }
}

fn view(name: String, limit: &Limit) -> LimitView {
    LimitView {
        name,
        slots: limit.slots_with(None),
        used: limit.used(),
        holders: limit.holders.iter().map(holder_view).collect(),
        waiting: limit.queue.iter().map(holder_view).collect(),
    }
}

fn holder_view(request: &Request) -> SlotHolder {
    let view = SlotHolder {
        slots: request.slots,
        since: request.since.to_rfc3339(),
        ..SlotHolder::default()
    };
    match Holder::read(&request.holder) {
        Some(Holder::Attempt(task)) => SlotHolder {
            run: task.run.to_string(),
            step: Some(task.step),
            iteration: (!task.path.0.is_empty()).then(|| task.path.to_string()),
            ..view
        },
        Some(Holder::Run(run, _)) => SlotHolder {
            run: run.to_string(),
            ..view
        },
        None => SlotHolder {
            run: request.holder.clone(),
            ..view
        },
    }
}

shard_call! {
    /// Lists the limits of one shard by name.
    pub(super) struct ListLimits as Limits {
        after: Option<String>,
        limit: usize,
    } -> Vec<(String, Limit)>;
}

impl ShardCall for ListLimits {
    const ACTION: &'static str = "list limits";

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        let reader = leader.read().await?;
        let page = reader.entries::<Limit>("", self.after.as_deref(), self.limit)?;
        Ok(page.into_iter().map(|it| (it.name, it.value)).collect())
    }
}
