//! A standalone Spark cluster from the package pyspark: the machines `spark`, `worker-1` and `worker-2`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};

use super::machine::shell;
use super::{Machine, Network, Setup};

const SETTINGS: &str = "/home/user/spark";
/// The jobs are small, so a fast start matters more than optimized code.
const JAVA: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC";
/// On Java 17, a worker of Spark 3.5 starts a driver without these options.
const MODULES: &str = "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED --add-opens=java.base/java.nio=ALL-UNNAMED \
                       --add-opens=java.base/java.lang.invoke=ALL-UNNAMED --add-opens=java.base/java.util=ALL-UNNAMED";

#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Whether the pool names the shared folder.
    pub shares: bool,
    pub has_metastore: bool,
}

pub struct Spark {
    pub workers: Vec<Machine>,
    /// The workers and the agents mount it.
    pub shared: PathBuf,
    /// The same machines and the metastore mount it.
    pub warehouse: PathBuf,
    pub home: PathBuf,
    options: Options,
    master: Option<Machine>,
}

impl Spark {
    pub const MASTER: &str = "spark://spark:7077";

    pub(super) fn start(network: &Arc<Network>, python: &Path, options: Options) -> Result<Self> {
        let versions = fs::read_dir(python.join("lib"))?.flatten();
        let mut homes = versions.map(|it| it.path().join("site-packages/pyspark"));
        let home = homes.find(|it| it.is_dir());
        let mut spark = Self {
            workers: Vec::new(),
            shared: network.volume("shared")?,
            warehouse: network.volume("warehouse")?,
            home: home.with_context(|| format!("{} has no pyspark", python.display()))?,
            options,
            master: None,
        };
        let class = |name: &str| {
            shell(&format!(
                "\"$SPARK_HOME/bin/spark-class\" org.apache.{name}"
            ))
        };
        let mut master = spark.machine(network, "spark", Setup::default())?;
        master.enable("master", class("spark.deploy.master.Master --host spark"))?;
        if options.has_metastore {
            let mut metastore = class("hadoop.hive.metastore.HiveMetaStore");
            metastore.env("JAVA_TOOL_OPTIONS", JAVA);
            master.enable("metastore", metastore)?;
        }
        spark.master = Some(master);
        for name in ["worker-1", "worker-2"] {
            let mut worker = spark.client(network, name, Setup::default())?;
            let arguments = "--cores 2 --memory 2g --work-dir /var/lib/spark";
            worker.enable(
                "worker",
                class(&format!(
                    "spark.deploy.worker.Worker {arguments} {}",
                    Self::MASTER
                )),
            )?;
            spark.workers.push(worker);
        }
        Ok(spark)
    }

    /// Starts a machine with the shared folder, and with its own copy of the site's settings.
    pub(super) fn client(
        &self,
        network: &Arc<Network>,
        name: &str,
        mut setup: Setup,
    ) -> Result<Machine> {
        setup.mounts.push(self.shared.clone());
        self.machine(network, name, setup)
    }

    fn machine(&self, network: &Arc<Network>, name: &str, mut setup: Setup) -> Result<Machine> {
        setup.mounts.push(self.warehouse.clone());
        let home = self.home.display().to_string();
        let variables = [
            ("SPARK_HOME", &*home),
            ("SPARK_CONF_DIR", SETTINGS),
            ("SPARK_DAEMON_JAVA_OPTS", JAVA),
        ];
        setup
            .variables
            .extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let machine = Machine::start(network, name, setup)?;
        let folder = machine.file(SETTINGS);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join("spark-defaults.conf"), defaults())?;
        if self.options.has_metastore {
            fs::write(folder.join("hive-site.xml"), self.hive_site())?;
        }
        Ok(machine)
    }

    fn hive_site(&self) -> String {
        let warehouse = format!("file://{}", self.warehouse.display());
        let properties = [
            ("hive.metastore.uris", "thrift://spark:9083"),
            ("hive.metastore.warehouse.dir", &warehouse),
            // Clients wait for its start, at which it creates its database.
            ("hive.metastore.connect.retries", "120"),
            // Spark lacks the library for it.
            ("hive.async.log.enabled", "false"),
            ("hive.metastore.schema.verification", "false"),
            ("datanucleus.schema.autoCreateAll", "true"),
        ];
        let lines = properties.map(|(name, value)| {
            format!("<property><name>{name}</name><value>{value}</value></property>\n")
        });
        format!("<configuration>\n{}</configuration>\n", lines.concat())
    }

    /// Returns the end of the pool's section. A Mesos agent passes on no variable but `PATH`.
    pub(super) fn pool(&self) -> String {
        let shared = format!("shared = {:?}\n", self.shared);
        let shared = if self.options.shares { &shared } else { "" };
        let environment = format!("environment = {{ SPARK_CONF_DIR = {SETTINGS:?} }}");
        format!(
            "{environment}\n\n[pool.spark]\nmaster = {:?}\n{shared}",
            Self::MASTER
        )
    }
}

/// An application gets one core on each worker. Spark gives up a silent worker after 40 seconds.
fn defaults() -> String {
    format!(
        "spark.driver.extraJavaOptions {JAVA} {MODULES}
spark.executor.extraJavaOptions {JAVA}
spark.executor.memory 512m
spark.cores.max 2
spark.worker.timeout 40
spark.network.timeout 40s
spark.network.timeoutInterval 10s
"
    )
}
