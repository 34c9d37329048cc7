//! The command line of spark-submit.

use std::collections::BTreeMap;
use std::net::TcpListener;

use meson_core::resources::Resources;
use meson_core::run::{LaunchKind, LaunchSpec};

use super::find::Spark;
use crate::attempt::layout::Layout;
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::failure::TaskFailure;

/// A Spark property with the id of the task. It identifies the driver of this attempt.
pub const TASK_PROPERTY: &str = "spark.meson.task";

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

/// Returns the program and its arguments.
pub fn argv(
    spec: &LaunchSpec,
    spark: &Spark,
    ui_port: u16,
    artifacts: &LocalArtifacts,
    layout: &Layout,
) -> Result<Vec<String>, TaskFailure> {
    let LaunchKind::Spark {
        app,
        args,
        main_class,
        master,
        conf,
        ..
    } = &spec.kind
    else {
        return Err(TaskFailure::infrastructure(
            "cannot run this kind of step with Spark; this is a bug in Meson",
        ));
    };
    let text = |text| render(text, Quoting::Plain, artifacts, layout);
    let mut properties: BTreeMap<String, String> = [
        ("spark.ui.enabled", "true".to_owned()),
        ("spark.ui.port", ui_port.to_string()),
        ("spark.ui.showConsoleProgress", "false".to_owned()),
        (TASK_PROPERTY, spec.task.to_string()),
        ("spark.app.name", spec.task.to_string()),
        ("spark.local.dir", layout.temporary().display().to_string()),
        ("spark.driver.memory", heap(&spec.resources)),
    ]
    .map(|(name, value)| (name.to_owned(), value))
    .into();
    for (name, value) in conf {
        properties.insert(name.clone(), text(value)?);
    }
    let mut argv = vec![spark.home.join("bin/spark-submit").display().to_string()];
    argv.extend([
        "--master".to_owned(),
        master
            .clone()
            .unwrap_or_else(|| local_master(&spec.resources)),
    ]);
    if let Some(class) = main_class {
        argv.extend(["--class".to_owned(), class.clone()]);
    }
    for (name, value) in properties {
        argv.extend(["--conf".to_owned(), format!("{name}={value}")]);
    }
    argv.push(text(app)?);
    for arg in args {
        argv.push(text(arg)?);
    }
    Ok(argv)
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

    #[test]
    fn properties_of_the_step_replace_the_defaults() {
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
            master: None,
            conf: [("spark.ui.showConsoleProgress".to_owned(), plain("true"))].into(),
        };
        let spark = Spark {
            home: "/spark".into(),
            version: "3.5.8".into(),
            python: None,
        };
        let argv = argv(
            &spec,
            &spark,
            4141,
            &LocalArtifacts::default(),
            &Layout::on_host("/t".into()),
        )
        .unwrap();
        assert_eq!(
            argv[..3],
            ["/spark/bin/spark-submit", "--master", "local[2]"]
        );
        assert_eq!(argv[argv.len() - 2..], ["train.py", "--fast"]);
        for property in [
            "spark.ui.port=4141",
            "spark.ui.showConsoleProgress=true",
            "spark.meson.task=r-1.train.1",
            "spark.driver.memory=7373m",
        ] {
            assert!(
                argv.iter().any(|word| word == property),
                "{property}: {argv:?}"
            );
        }
    }

    #[test]
    fn a_small_step_gets_the_smallest_possible_heap() {
        assert_eq!(heap(&Resources::DEFAULT), "512m");
    }
}
