//! Frees unused data all the time, with no grace period. The usual checks then show whether data in use was lost.

use std::time::Duration;

use anyhow::Result;
use meson_protocol::api::{FreeStore, StoreFreed};
use reqwest::Method;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::time::sleep;

use super::stage::Stage;
use crate::cluster::Http;
use crate::history::What;

const PAUSE: Duration = Duration::from_secs(2);
const LIMIT: Duration = Duration::from_secs(30);
/// A bucket keeps smaller files for the whole grace period.
const UNUSED_BYTES: usize = 2 << 20;

/// The freed bytes. Dropping it ends the requests.
pub(super) struct Freeing(watch::Receiver<u64>);

impl Freeing {
    pub(super) async fn start(stage: &Stage) -> Result<Self> {
        let (http, urls) = (
            Http::new()?,
            Vec::from_iter(stage.cluster.directory().nodes.into_values()),
        );
        // Without trainings, the load may leave nothing to free.
        let unused = vec![1; UNUSED_BYTES];
        let digest = hex::encode(Sha256::digest(&unused));
        let url = format!("{}/v1/files/sha256:{digest}?bytes={UNUSED_BYTES}", urls[0]);
        http.send(Method::PUT, &url, unused, LIMIT).await?;
        let request = serde_json::to_vec(&FreeStore { older_than_s: 0 })?;
        let (sum, freed) = watch::channel(0);
        tokio::spawn(async move {
            for url in urls.iter().cycle() {
                if sum.is_closed() {
                    return;
                }
                let answer = http
                    .post(&format!("{url}/v1/store/free"), request.clone(), LIMIT)
                    .await;
                if let Some(freed) = answer.ok().and_then(|it| it.json::<StoreFreed>()) {
                    sum.send_modify(|it| *it += freed.freed_bytes);
                }
                sleep(PAUSE).await;
            }
        });
        Ok(Self(freed))
    }

    pub(super) fn finish(self, stage: &Stage) {
        let text = format!(
            "{} MiB of unused data freed during the faults",
            *self.0.borrow() >> 20
        );
        stage.recorder.note(What::Measured { text });
    }
}
