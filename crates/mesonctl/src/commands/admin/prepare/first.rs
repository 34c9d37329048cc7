//! Writes the settings of a new cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use toml::Value;

use super::hosts::{Listed, Settings, with_region};

pub(super) const USER: &str = "meson";
const STEP_USER: &str = "meson-step";
const EXECUTOR: &str = "/usr/local/bin/meson-executor";
const HEADING: &str = "For a new cluster";
/// A file that the operator puts into the folder of the cluster.
const KUBECONFIG: &str = "files/kubeconfig";

#[derive(clap::Args, Default)]
pub(super) struct Choices {
    /// A folder that all coordinators share, or a URL like `s3://bucket/prefix`. Repeat it for each region with its own store.
    #[arg(long, value_name = "[REGION=]STORE", help_heading = HEADING)]
    store: Vec<String>,
    /// Where steps run: `slurm:PARTITION`, `kubernetes:NAMESPACE` or `mesos:URL,URL`. Repeat it for each region.
    #[arg(long, value_name = "[REGION=]POOL", help_heading = HEADING)]
    pool: Vec<String>,
    /// Cluster name: a-z, 0-9 and `-`. Default: the name of DIR.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    cluster: Option<String>,
    /// The user that runs the coordinators. Default: `meson`.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub(super) user: Option<String>,
    /// The user that runs the steps on Slurm or Mesos. All nodes of the pool must have it. Default: `meson-step`.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    step_user: Option<String>,
    /// For Slurm: a folder that coordinators and Slurm nodes share. Default: `spool` next to the folder of the store.
    #[arg(long, value_name = "FOLDER", help_heading = HEADING)]
    spool: Option<PathBuf>,
    /// The path of the executor on the nodes of the pool. Default: `/usr/local/bin/meson-executor`. For Kubernetes: Meson's image.
    #[arg(long, value_name = "PATH", help_heading = HEADING)]
    executor: Option<String>,
    /// For Kubernetes: the image of the steps.
    #[arg(long, help_heading = HEADING)]
    image: Option<String>,
}

fn quoted(text: &str) -> Value {
    text.into()
}

fn store_url(store: &str) -> Result<String, String> {
    match store.split_once("://") {
        None if store.starts_with('/') => Ok(format!("file://{store}")),
        Some(("file" | "s3" | "gs" | "az", _)) => Ok(store.to_owned()),
        _ => Err(
            "invalid --store; write an absolute path, or a URL with s3://, gs:// or az://"
                .to_owned(),
        ),
    }
}

/// Returns the values of a flag in their order, each with its region.
fn by_region<'a>(
    flag: &str,
    values: &'a [String],
    hosts: &[Listed],
) -> Result<Vec<(&'a str, &'a str)>, String> {
    let all = Vec::from_iter(values.iter().map(|it| with_region(it)));
    for (index, (region, _)) in all.iter().enumerate() {
        if all[..index].iter().any(|it| it.0 == *region) {
            return Err(format!(
                "two of {flag} have the same region; write {flag} REGION=…, or add the second one to cluster.toml afterwards"
            ));
        }
        if !region.is_empty() && hosts.iter().all(|it| it.region != *region) {
            return Err(format!(
                "{flag} names the region {region}, which has no host; write --hosts {region}=HOST"
            ));
        }
    }
    match all.is_empty() {
        true => Err(format!(
            "a new cluster needs {flag}; see docs/operations/new-cluster.md"
        )),
        false => Ok(all),
    }
}

/// Returns the timers and the groups of shards, as in `three-regions.toml`. The broker of a pool needs a group in its region.
fn regions(hosts: &[Listed], pools: &[(&str, &str)]) -> String {
    let mut nodes = BTreeMap::<&str, Vec<u64>>::new();
    for (node, host) in (1..).zip(hosts) {
        nodes.entry(&host.region).or_default().push(node);
    }
    if nodes.len() < 2 {
        return String::new();
    }
    let mut text = "
[cluster.timing]   # for round trips of up to 250 ms between regions
heartbeat_ms = 300
election_min_ms = 1500
election_max_ms = 3000

[[cluster.group]]
replication = \"global\"
shards = 6
"
    .to_owned();
    for (region, own) in &nodes {
        let home = format!("\n[[cluster.group]]\nhome = {}\n", quoted(region));
        let global = format!("{home}replication = \"global\"\nshards = 2\n");
        if own.len() == 1 {
            text.extend(pools.iter().any(|it| it.0 == *region).then_some(global));
            continue;
        }
        // With two nodes, a region has no majority if one fails. A node that is alone in its region has the least work.
        let others = nodes
            .iter()
            .filter(|(other, _)| *other != region && own.len() == 2);
        let witness = others
            .min_by_key(|(_, it)| it.len())
            .map(|(_, it)| format!("witnesses = [{}]\n", it[0]));
        text += &format!(
            "{home}replication = \"regional\"\n{}shards = 4\n",
            witness.unwrap_or_default()
        );
        text += &global;
    }
    text
}

impl Choices {
    pub(super) fn settings(&self, dir: &Path, hosts: &[Listed]) -> Result<Settings, String> {
        if hosts.is_empty() {
            return Err(format!(
                "{} has no cluster.toml; for a new cluster, add --hosts, --store and --pool",
                dir.display()
            ));
        }
        let folder = std::path::absolute(dir).unwrap_or_default();
        let name = self
            .cluster
            .as_deref()
            .or(folder.file_name().and_then(|it| it.to_str()))
            .unwrap_or_default();
        meson_certs::check_cluster(name)
            .map_err(|error| format!("{error}; choose one with --cluster"))?;
        for (flag, user) in [("--user", self.user()), ("--step-user", self.step_user())] {
            if !meson_core::ids::is_name(&user.replace('.', "_")) || user == "root" {
                return Err(format!(
                    "invalid {flag} {user:?}; name a user other than root, with letters, digits, `-`, `_` and `.`"
                ));
            }
        }
        if self.user() == self.step_user() {
            return Err("steps with the user of the coordinators could read the cluster's secret; give --user and --step-user different names".to_owned());
        }
        let stores = by_region("--store", &self.store, hosts)?;
        let pools = by_region("--pool", &self.pool, hosts)?;
        let has_regions = hosts.iter().any(|it| it.region != hosts[0].region);
        if let Some((_, pool)) = pools
            .iter()
            .find(|it| has_regions && it.0.is_empty() && it.1.starts_with("slurm:"))
        {
            return Err(format!(
                "each region would send the steps of {pool} to its own Slurm; write --pool REGION={pool}"
            ));
        }
        let mut text = format!(
            "# The settings of all coordinators: docs/reference/configuration.md. Put the files that they name into `files`.
# After an edit, repeat `mesonctl cluster prepare`, and `mesond install` on one machine after the other.

[node]
cluster = {}
data = \"/var/lib/meson/data\"
secret = \"certs/secret\"

[http]
tls = true
tokens = true

[cluster]
certificates = \"certs/coordinators\"
{}",
            quoted(name),
            regions(hosts, &pools)
        );
        let store_of = |region: &str| {
            store_url(
                stores
                    .iter()
                    .find(|it| it.0 == region)
                    .or(stores.iter().find(|it| it.0.is_empty()))
                    .unwrap_or(&stores[0])
                    .1,
            )
        };
        text += &format!("\n[store]\nurl = {}\n", quoted(&store_of("")?));
        for (region, store) in stores.iter().filter(|it| !it.0.is_empty()) {
            text += &format!("\n[store.{region}]\nurl = {}\n", quoted(&store_url(store)?));
        }
        for (index, (region, pool)) in pools.into_iter().enumerate() {
            let name = if index == 0 { "default" } else { region };
            if name.is_empty() {
                return Err("only the first --pool can lack a region".to_owned());
            }
            text += &format!("\n[[pool]]\nname = {}\n", quoted(name));
            if !region.is_empty() {
                text += &format!("region = {}\n", quoted(region));
            }
            text += &self.pool_keys(pool, region, &store_of(region)?)?;
        }
        let mut settings = Settings::parse(&text)?;
        settings.add(hosts, 0)?;
        Ok(settings)
    }

    fn user(&self) -> &str {
        self.user.as_deref().unwrap_or(USER)
    }

    fn step_user(&self) -> &str {
        self.step_user.as_deref().unwrap_or(STEP_USER)
    }

    fn pool_keys(&self, pool: &str, region: &str, store: &str) -> Result<String, String> {
        let command = quoted(self.executor.as_deref().unwrap_or(EXECUTOR));
        let steps = format!(
            "user = {}\nexecutor = {{ command = {command} }}\n",
            quoted(self.step_user())
        );
        let suffix = if region.is_empty() {
            String::new()
        } else {
            format!("-{region}")
        };
        match pool.split_once(':').filter(|it| !it.1.is_empty()) {
            Some(("slurm", partition)) => {
                let next_to_store = store
                    .strip_prefix("file://")
                    .map(|it| Path::new(it).with_file_name(format!("spool{suffix}")));
                let spool = self
                    .spool
                    .clone()
                    .or(next_to_store)
                    .filter(|it| it.is_absolute());
                let spool = spool.ok_or("Slurm needs a folder that its nodes and the coordinators share; add --spool /PATH")?;
                Ok(format!(
                    "kind = \"slurm\"\npartition = {}\nspool = {}\n{steps}",
                    quoted(partition),
                    quoted(&spool.display().to_string())
                ))
            }
            Some(("mesos", masters)) if masters.starts_with("zk://") => {
                Ok(format!("masters = {}\n{steps}", quoted(masters)))
            }
            Some(("mesos", masters)) => Ok(format!(
                "masters = {}\n{steps}",
                Value::from(Vec::from_iter(masters.split(',')))
            )),
            Some(("kubernetes", namespace)) => {
                let images = self.image.as_deref().zip(self.executor.as_deref());
                let (image, executor) = images.ok_or("Kubernetes needs the image of the steps and that of Meson; add --image and --executor")?;
                Ok(format!(
                    "kind = \"kubernetes\"\nnamespace = {}\nkubeconfig = \"{KUBECONFIG}{suffix}\"\nimage = {}\nexecutor = {{ image = {} }}\n",
                    quoted(namespace),
                    quoted(image),
                    quoted(executor)
                ))
            }
            _ => Err(format!(
                "invalid --pool {pool:?}; write slurm:PARTITION, kubernetes:NAMESPACE or mesos:URL"
            )),
        }
    }

    /// Fails if a flag asks for a value that the present settings do not have, because it would have no effect.
    pub(super) fn check_unchanged(
        &self,
        settings: &Settings,
        user: Option<&str>,
    ) -> Result<(), String> {
        let mut texts = Vec::from_iter(user.map(str::to_owned));
        let mut open = vec![Value::Table(settings.table())];
        while let Some(value) = open.pop() {
            match value {
                Value::String(text) => texts.push(text),
                Value::Array(items) => open.extend(items),
                Value::Table(keys) => open.extend(keys.into_iter().map(|it| it.1)),
                _ => {}
            }
        }
        let stores = self
            .store
            .iter()
            .map(|it| ("--store", store_url(with_region(it).1).unwrap_or_default()));
        let pools = self.pool.iter().map(|it| {
            (
                "--pool",
                with_region(it)
                    .1
                    .split_once(':')
                    .unwrap_or_default()
                    .1
                    .to_owned(),
            )
        });
        let spool = self.spool.as_ref().map(|it| it.display().to_string());
        let user = self.user.clone().filter(|_| user.is_some());
        let single = [
            ("--cluster", &self.cluster),
            ("--user", &user),
            ("--step-user", &self.step_user),
            ("--spool", &spool),
            ("--executor", &self.executor),
            ("--image", &self.image),
        ];
        let single = single
            .into_iter()
            .filter_map(|(flag, it)| Some((flag, it.clone()?)));
        let is_there = |value: &String| {
            texts.contains(value)
                || value
                    .split(',')
                    .all(|part| texts.iter().any(|it| it == part))
        };
        match stores
            .chain(pools)
            .chain(single)
            .find(|(_, value)| !is_there(value))
        {
            Some((flag, _)) => Err(format!(
                "cluster.toml exists, and has another value than {flag}; edit that file, and leave the flag out"
            )),
            None => Ok(()),
        }
    }
}
