//! The master, the properties and the command line of `spark-submit` and `spark-sql`.
//!
//! A property of the step replaces that of the site, which replaces Meson's default.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;

use meson_core::resources::Resources;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::spark::{Hive, MASTER, SITE, is_local, named_master};

use super::site::Site;
use crate::attempt::layout::Layout;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::failure::TaskFailure;

/// A Spark property with the id of the task. It identifies the driver of this attempt.
pub const TASK_PROPERTY: &str = "spark.meson.task";
const DEPLOY_MODE: &str = "spark.submit.deployMode";
const UI_PORT: &str = "spark.ui.port";
const CATALOG: &str = "spark.sql.catalogImplementation";
/// A property with one of these words in its name may lead to a metastore.
const OF_METASTORE: [&str; 4] = ["hive", "jdo", "catalog", "extraClassPath"];

/// The memory that a JVM needs in addition to its heap. Spark uses the same values for containers:
/// `spark.driver.memoryOverheadFactor` in <https://spark.apache.org/docs/latest/configuration.html>.
const OVERHEAD_FACTOR: f64 = 0.10;
const OVERHEAD_MIN_MIB: u64 = 384;
/// Spark does not start with a heap below 450 MB.
const HEAP_MIN_MIB: u64 = 512;

/// Returns a free port. If another process takes it first, Spark tries the next ones.
///
/// # Errors
/// All ports are in use.
pub fn free_port() -> std::io::Result<u16> {
    Ok(TcpListener::bind(("0.0.0.0", 0))?.local_addr()?.port())
}

/// Returns the URL of an absolute path. Spark's lists of files need escapes.
///
/// # Errors
/// The path is relative.
pub fn url_of(path: &Path) -> std::io::Result<reqwest::Url> {
    reqwest::Url::from_file_path(path).map_err(|()| std::io::ErrorKind::InvalidFilename.into())
}

#[derive(Debug, Clone)]
enum Work {
    Application {
        class: Option<String>,
        app: String,
        args: Vec<String>,
    },
    /// The arguments of `hive.sh`, without the properties.
    Query(Vec<String>),
}

/// What an attempt passes to Spark.
#[derive(Debug, Clone)]
pub struct Submission {
    work: Work,
    site: Site,
    /// `None`: Spark chooses it.
    pub master: Option<String>,
    /// The properties on the command line.
    pub properties: BTreeMap<String, String>,
}

impl Submission {
    /// # Errors
    /// An input is missing, or the site has no master although the pool selects it.
    pub fn of(
        spec: &LaunchSpec,
        pool_master: Option<&str>,
        site: Site,
        artifacts: &LocalArtifacts,
        layout: &Layout,
    ) -> Result<Self, TaskFailure> {
        let text = |text| render(text, Quoting::Plain, artifacts, layout);
        let mut properties = BTreeMap::from([(TASK_PROPERTY.to_owned(), spec.task.to_string())]);
        let of_site = site.properties.get(MASTER).cloned();
        let (work, default_master) = if let LaunchKind::Spark {
            app,
            args,
            main_class,
            conf,
            ..
        } = &spec.kind
        {
            // More than the step has requested would end it.
            properties.insert("spark.driver.memory".to_owned(), heap(&spec.resources));
            for (name, value) in conf {
                properties.insert(name.clone(), text(value)?);
            }
            let work = Work::Application {
                class: main_class.clone(),
                app: text(app)?,
                args: args.iter().map(text).collect::<Result<_, _>>()?,
            };
            (work, Some(local_master(&spec.resources)))
        } else if let Some(Hive { query, options }) = Hive::of(spec) {
            let mut words: Vec<String> = query.iter().map(text).collect::<Result<_, _>>()?;
            for [option, value] in options {
                let (option, value) = (text(option)?, text(value)?);
                match value.split_once('=').filter(|_| option == "--conf") {
                    Some((name, value)) => {
                        properties.insert(name.to_owned(), value.to_owned());
                    }
                    None => words.extend([option, value]),
                }
            }
            (Work::Query(words), of_site.clone())
        } else {
            return Err(TaskFailure::infrastructure(
                "cannot run this kind of step with Spark; this is a bug in Meson",
            ));
        };
        properties.remove(MASTER);
        let master = match named_master(spec, pool_master) {
            Some(named) if named == SITE => Some(of_site.ok_or_else(|| no_master(&site))?),
            named => named.or(default_master),
        };
        Ok(Self {
            work,
            site,
            master,
            properties,
        })
    }

    /// Adds Meson's defaults. `scratch` is a folder of the agent that is deleted with the attempt.
    pub fn add_defaults(&mut self, task: &str, ui_port: u16, scratch: &Path) {
        if !self.is_standalone() || self.is_query() {
            // The site's mode is meant for its applications on its master, and Meson follows drivers only on a standalone one.
            let mode = self.properties.entry(DEPLOY_MODE.to_owned());
            mode.or_insert_with(|| "client".to_owned());
        }
        self.set_default("spark.app.name", task);
        self.set_default("spark.ui.showConsoleProgress", "false");
        if !self.has_remote_driver() {
            self.set_default(UI_PORT, &ui_port.to_string());
            self.set_default("spark.local.dir", &scratch.display().to_string());
        }
        if self.is_query() && !self.may_have_metastore() {
            // Spark would first create a database in the working directory, which takes seconds.
            self.set_default(CATALOG, "in-memory");
            // That catalog has no tables in the format of Hive.
            self.set_default("spark.sql.legacy.createHiveTableByDefault", "false");
        }
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.properties.get(name);
        value
            .or_else(|| self.site.properties.get(name))
            .map(String::as_str)
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.properties.insert(name.to_owned(), value.to_owned());
    }

    fn set_default(&mut self, name: &str, value: &str) {
        if self.get(name).is_none() {
            self.set(name, value);
        }
    }

    /// Adds an item to a list of the step or the site.
    pub fn append(&mut self, name: &str, separator: char, item: &str) {
        match self.get(name).filter(|it| !it.is_empty()) {
            Some(list) => self.set(name, &format!("{list}{separator}{item}")),
            None => self.set(name, item),
        }
    }

    pub fn is_query(&self) -> bool {
        matches!(self.work, Work::Query(_))
    }

    /// Returns the file of an application.
    pub fn app(&self) -> Option<&str> {
        match &self.work {
            Work::Application { app, .. } => Some(app),
            Work::Query(_) => None,
        }
    }

    /// Returns whether the tasks may run on other machines.
    pub fn is_remote(&self) -> bool {
        self.master.as_deref().is_some_and(|it| !is_local(it))
    }

    /// Returns whether the master is Spark's own cluster manager.
    pub fn is_standalone(&self) -> bool {
        self.master
            .as_deref()
            .is_some_and(|it| it.starts_with("spark://"))
    }

    /// Returns whether the deploy mode is `cluster`.
    pub fn has_remote_driver(&self) -> bool {
        self.get(DEPLOY_MODE) == Some("cluster")
    }

    /// Returns the first port that a driver on this machine tries for its page.
    pub fn ui_port(&self) -> Option<u16> {
        let has_page = !self.has_remote_driver() && self.get("spark.ui.enabled") != Some("false");
        let port = self.get(UI_PORT).filter(|_| has_page)?.parse().ok();
        port.filter(|it| *it != 0)
    }

    /// Returns whether a table may outlast the step.
    pub fn may_have_metastore(&self) -> bool {
        let mut names = self.properties.keys().chain(self.site.properties.keys());
        let is_named = names.any(|name| OF_METASTORE.iter().any(|it| name.contains(it)));
        self.get(CATALOG) != Some("in-memory") && (self.site.may_have_metastore || is_named)
    }

    /// Returns the program and its arguments. `library` has the [files of Meson](crate::setup::library).
    pub fn argv(&self, home: &Path, library: &Path) -> Vec<String> {
        let master = self.master.iter().map(|it| ("--master", it.clone()));
        let properties = self.properties.iter();
        let properties = properties.map(|(name, value)| ("--conf", format!("{name}={value}")));
        let options = master.chain(properties);
        let options = options.flat_map(|(name, value)| [name.to_owned(), value]);
        match &self.work {
            Work::Application { class, app, args } => {
                let mut argv = vec![home.join("bin/spark-submit").display().to_string()];
                argv.extend(options);
                argv.extend(class.iter().flat_map(|it| ["--class".into(), it.clone()]));
                argv.extend(std::iter::once(app).chain(args).cloned());
                argv
            }
            // A stored workflow has the script of its release, which may ignore the site's warehouse.
            Work::Query(words) => {
                let script = library.join("meson/hive.sh").display().to_string();
                let start = ["sh".to_owned(), script].into_iter();
                start.chain(words.clone()).chain(options).collect()
            }
        }
    }
}

fn no_master(site: &Site) -> TaskFailure {
    TaskFailure::permanent(format!(
        "cannot use the site's Spark master: {} names none; set {MASTER} there, or name the master in the pool",
        site.file.display()
    ))
}

fn local_master(resources: &Resources) -> String {
    format!("local[{}]", resources.cpus.0.div_ceil(1000).max(1))
}

fn heap(resources: &Resources) -> String {
    let mib = resources.mem.0 >> 20;
    let overhead = ((mib as f64 * OVERHEAD_FACTOR) as u64).max(OVERHEAD_MIN_MIB);
    format!("{}m", mib.saturating_sub(overhead).max(HEAP_MIN_MIB))
}

#[cfg(test)]
mod tests {
    use meson_core::expression::{Piece, ResolvedText};
    use meson_core::resources::MilliCpus;
    use meson_core::units::Bytes;

    use super::*;
    use crate::fixtures::spec;

    fn plain(text: &str) -> ResolvedText {
        ResolvedText(vec![Piece::Text(text.into())])
    }

    fn application(master: Option<&str>, conf: &[(&str, &str)]) -> LaunchSpec {
        let mut spec = spec("r-1.train.1", "");
        spec.resources = Resources {
            cpus: MilliCpus(1500),
            mem: Bytes::from_mib(8192),
            ..Resources::DEFAULT
        };
        spec.kind = LaunchKind::Spark {
            app: plain("train.py"),
            args: vec![plain("--fast")],
            main_class: None,
            version: None,
            master: master.map(str::to_owned),
            conf: conf.iter().map(|it| (it.0.into(), plain(it.1))).collect(),
        };
        spec
    }

    fn query(options: &[&str]) -> LaunchSpec {
        let mut spec = spec("r-1.users.1", "");
        let words = ["sh", "-c", "an old script", "hive", "", "-e", "SELECT 1"];
        spec.kind = LaunchKind::Argv(words.iter().chain(options).map(|it| plain(it)).collect());
        spec.role = meson_core::run::Role::Hive;
        spec
    }

    /// Returns the command line, or the message of a failure.
    fn line(spec: &LaunchSpec, pool_master: Option<&str>, of_site: &[(&str, &str)]) -> String {
        let site = Site {
            properties: of_site
                .iter()
                .map(|it| (it.0.into(), it.1.into()))
                .collect(),
            ..Site::default()
        };
        let (artifacts, layout) = (LocalArtifacts::default(), Layout::on_host("/t".into()));
        match Submission::of(spec, pool_master, site, &artifacts, &layout) {
            Ok(mut submission) => {
                submission.add_defaults("r-1.train.1", 4141, "/t/spark".as_ref());
                submission
                    .argv("/spark".as_ref(), "/lib".as_ref())
                    .join(" ")
            }
            Err(failure) => failure.0.message,
        }
    }

    #[test]
    fn properties_of_the_step_replace_the_defaults() {
        let spec = application(None, &[("spark.ui.showConsoleProgress", "true")]);
        let line = line(&spec, None, &[("spark.driver.memory", "99g")]);
        assert!(line.starts_with("/spark/bin/spark-submit --master local[2] "));
        assert!(line.ends_with(" train.py --fast"));
        for property in [
            "spark.ui.port=4141",
            "spark.ui.showConsoleProgress=true",
            "spark.meson.task=r-1.train.1",
            "spark.driver.memory=7373m",
        ] {
            assert!(line.contains(&format!("--conf {property} ")), "{line}");
        }
    }

    #[test]
    fn master_comes_from_the_step_the_pool_or_the_site() {
        let (site, in_conf) = ([(MASTER, "yarn")], [(MASTER, "spark://conf")]);
        let pool = Some("spark://pool");
        for (spec, of_pool, expected) in [
            (application(Some("local"), &in_conf), pool, "local"),
            (application(None, &in_conf), pool, "spark://conf"),
            (application(None, &[]), pool, "spark://pool"),
            (application(None, &[]), Some(SITE), "yarn"),
            (application(None, &[]), None, "local[2]"),
            (query(&["--conf", "spark.master=local"]), pool, "local"),
            (
                query(&["--hivevar", "spark.master=x"]),
                pool,
                "spark://pool",
            ),
            (query(&[]), None, "yarn"),
        ] {
            let line = line(&spec, of_pool, &site);
            assert!(line.contains(&format!(" --master {expected} ")), "{line}");
            assert!(!line.contains("--conf spark.master"), "{line}");
        }
        assert!(!line(&query(&[]), None, &[]).contains("--master"));
        assert!(line(&query(&[]), Some(SITE), &[]).contains("names none"));
    }

    #[test]
    fn query_keeps_the_catalog_and_the_folders_of_the_site() {
        let alone = line(&query(&["--database", "shop"]), None, &[]);
        assert!(alone.starts_with("sh /lib/meson/hive.sh  -e SELECT 1 --database shop "));
        assert!(alone.contains("=in-memory") && alone.contains("spark.local.dir"));
        let site = [
            ("spark.hadoop.hive.metastore.uris", "thrift://m:9083"),
            ("spark.local.dir", "/scratch"),
        ];
        let line = line(&query(&[]), None, &site);
        for word in ["catalog", "warehouse", "spark.local.dir", "memory"] {
            assert!(!line.contains(word), "{line}");
        }
    }

    #[test]
    fn a_small_step_gets_the_smallest_possible_heap() {
        assert_eq!(heap(&Resources::DEFAULT), "512m");
    }
}
