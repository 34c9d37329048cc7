//! Each `GET` in the route table must return the status that it has without a fault.

use anyhow::{Result, ensure};
use serde_json::Value;
use tokio::time::Instant;

use super::{Prober, Trial};
use crate::waiting::repeat;

/// Routes with these parts read the store.
const IN_STORE: [&str; 8] = [
    "/bundles/",
    "/content",
    "/files/",
    "/logs",
    "/curves",
    "/scores",
    USAGE,
    "/report/",
];
/// The page of the web interface, which is not in the table.
const PAGE: &str = "/";
/// This route reads the references in all shards. Without one of them, it would report used data as unused.
const USAGE: &str = "/v1/store";
const RUNS: &str = "/v1/runs";
const RUN_NAME: &str = "/v1/run-name";

pub(super) struct Read {
    route: String,
    /// With values for all parameters.
    path: String,
    status: u16,
}

impl Prober {
    /// `run` is a global run with all features.
    pub(super) async fn learn_reads(&self, node: u64, run: &str) -> Result<Vec<Read>> {
        let deadline = Instant::now() + self.limit;
        let table: Value =
            repeat(deadline, async || self.get(node, "/v1/openapi.json").await).await?;
        let artifact: Value = self
            .get(node, &format!("/v1/artifacts/{}/{run}", self.name))
            .await
            .unwrap_or_default();
        let value = |route: &str, name: &str| match name {
            // Any other name could mean a run in a lost shard.
            "name" if route == RUN_NAME => run.to_owned(),
            "run" | "id" => run.to_owned(),
            "name" => self.name.clone(),
            "workflow" => format!("{}_schedule", self.name),
            "task" => format!("{run}.write.1"),
            "digest" => artifact["digest"].as_str().unwrap_or("unknown").to_owned(),
            "step" => "each".to_owned(),
            "x" => "n".to_owned(),
            "stream" => "stdout".to_owned(),
            "file" => "index.md".to_owned(),
            "part" => "shared".to_owned(),
            "shard" => "0".to_owned(),
            "partial" | "all" | "errors" => "true".to_owned(),
            _ => "1".to_owned(),
        };
        let routes = table["paths"].as_object().into_iter().flatten();
        let routes =
            routes.filter_map(|(route, methods)| Some((route.as_str(), methods.get("get")?)));
        let mut reads = Vec::new();
        for (route, get) in routes.chain([(PAGE, &Value::Null)]) {
            let mut path = format!("{route}?");
            for parameter in get["parameters"].as_array().into_iter().flatten() {
                let name = parameter["name"].as_str().unwrap_or_default();
                if parameter["in"] == "path" {
                    path = path.replace(&format!("{{{name}}}"), &value(route, name));
                } else if parameter["required"] == true
                    || ["partial", "all", "errors", "limit"].contains(&name)
                {
                    path.push_str(&format!("{name}={}&", value(route, name)));
                }
            }
            let status = repeat(deadline, async || {
                let status = self.http.status(&self.url(node, &path)).await?;
                ensure!(
                    status < 500 || route == PAGE,
                    "{path} returns {status} without any fault"
                );
                Ok(status)
            })
            .await?;
            reads.push(Read {
                route: route.to_owned(),
                path,
                status,
            });
        }
        Ok(reads)
    }
}

impl Trial<'_> {
    pub(super) async fn reads(&self, node: u64) {
        let prober = self.prober;
        for Read {
            route,
            path,
            status,
        } in &prober.reads
        {
            let needs_lost =
                self.loss.has_any_store() && IN_STORE.iter().any(|part| route.contains(part));
            let read = async || {
                if route == RUNS {
                    return self.names_missing_shards(&prober.get(node, path).await?);
                }
                let found = prober.http.status(&prober.url(node, path)).await?;
                ensure!(found == *status, "it returns {found} instead of {status}");
                Ok(())
            };
            let lacks_shards = route == USAGE && !self.lost_shards.is_empty();
            if !needs_lost && !lacks_shards {
                self.expect(node, &format!("GET {route}"), read).await;
            }
        }
    }

    fn names_missing_shards(&self, list: &Value) -> Result<()> {
        let missing = list["missing"].as_array().into_iter().flatten();
        let missing: Vec<u16> = missing
            .filter_map(|it| it["shard"].as_str()?.parse().ok())
            .collect();
        // A stalled disk still allows reads.
        let is_right = missing == self.lost_shards
            || (self.loss.is_stall && missing.iter().all(|it| self.lost_shards.contains(it)));
        ensure!(
            is_right,
            "it names the missing shards {missing:?} instead of {:?}",
            self.lost_shards
        );
        Ok(())
    }
}
