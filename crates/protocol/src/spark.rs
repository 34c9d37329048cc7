//! What a pool and an executor both know about a step that runs Spark.

use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::{LaunchKind, LaunchSpec, Role};

/// The variable of an executor with the master of its pool.
pub const MASTER_VARIABLE: &str = "MESON_EXECUTOR_SPARK_MASTER";
/// The variable of an executor with the folder that it shares with Spark's workers.
pub const SHARED_VARIABLE: &str = "MESON_EXECUTOR_SPARK_SHARED";
/// As the master of a pool, it selects the one in `spark-defaults.conf`.
pub const SITE: &str = "site";
/// The property of Spark with the master.
pub const MASTER: &str = "spark.master";

/// The arguments of a step that `hive()` has made.
#[derive(Debug, Clone, Copy)]
pub struct Hive<'a> {
    /// The name of the output, `-e` or `-f`, and the query or its file.
    pub query: &'a [ResolvedText],
    /// Options of `spark-sql`, each with its value.
    pub options: &'a [[ResolvedText; 2]],
}

impl<'a> Hive<'a> {
    /// In format 1, any command line can have this role, so its words must fit too.
    #[must_use]
    pub fn of(spec: &'a LaunchSpec) -> Option<Self> {
        let LaunchKind::Argv(words) = &spec.kind else {
            return None;
        };
        let ([shell, _, _, name], rest) = words.split_first_chunk()?;
        let (query, options) = rest.split_at_checked(3)?;
        let (options, surplus) = options.as_chunks();
        let fits = plain(shell) == "sh" && plain(name) == "hive" && surplus.is_empty();
        (fits && spec.role == Role::Hive).then_some(Self { query, options })
    }
}

/// Returns whether a step starts Spark.
#[must_use]
pub fn is_spark(spec: &LaunchSpec) -> bool {
    matches!(spec.kind, LaunchKind::Spark { .. }) || Hive::of(spec).is_some()
}

/// Returns the master that the step names, or else that of its pool.
#[must_use]
pub fn named_master(spec: &LaunchSpec, of_pool: Option<&str>) -> Option<String> {
    let own = match &spec.kind {
        LaunchKind::Spark { master, conf, .. } => {
            master.clone().or_else(|| conf.get(MASTER).map(plain))
        }
        _ => Hive::of(spec)?
            .options
            .iter()
            .rev()
            .find_map(|[name, value]| {
                let value = plain(value);
                let master = value.strip_prefix(MASTER)?.strip_prefix('=')?;
                (plain(name) == "--conf").then(|| master.to_owned())
            }),
    };
    own.or_else(|| of_pool.map(str::to_owned))
}

/// Returns whether a master runs all tasks on the machine of the driver.
#[must_use]
pub fn is_local(master: &str) -> bool {
    master.starts_with("local")
}

/// Leaves out the paths of artifacts.
fn plain(text: &ResolvedText) -> String {
    let parts = text.0.iter().filter_map(|piece| match piece {
        Piece::Text(text) => Some(text.as_str()),
        Piece::Path(_) => None,
    });
    parts.collect()
}
