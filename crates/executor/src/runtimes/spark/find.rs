//! Finds a Spark installation on the agent, which may have several.
//!
//! The first one with the requested version is used. They are searched in this order:
//!
//! 1. `SPARK_HOME`
//! 2. `MESON_SPARK_HOMES`: folders separated by colons. A Python environment that contains pyspark is also possible.
//! 3. The pyspark of the `python3` in `PATH`
//! 4. The `spark-submit` in `PATH`

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::failure::TaskFailure;
use crate::process::which;

/// An installed Spark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Spark {
    /// The folder with `bin/spark-submit`.
    pub home: PathBuf,
    /// For example `3.5.8`.
    pub version: String,
    /// The Python environment that contains this Spark as a package.
    pub python: Option<PathBuf>,
}

/// Finds a Spark of the version `wanted`, which may be only the beginning of a version. Blocks, because it may start
/// Python.
///
/// # Errors
/// There is none. The message lists the installed versions.
pub fn find(wanted: Option<&str>, env: &BTreeMap<String, String>) -> Result<Spark, TaskFailure> {
    let mut seen: Vec<Spark> = Vec::new();
    let mut searched = Vec::new();
    for (source, folder) in candidates(env) {
        let Some(spark) = folder.as_deref().and_then(inspect) else {
            searched.push(match folder {
                Some(folder) => format!("{source} ({} contains no Spark)", folder.display()),
                None => source,
            });
            continue;
        };
        if wanted.is_none_or(|wanted| matches_version(&spark.version, wanted)) {
            return Ok(spark);
        }
        if !seen.contains(&spark) {
            seen.push(spark);
        }
    }
    let found = match &seen[..] {
        [] => format!("searched {}", searched.join(", ")),
        seen => {
            let list: Vec<String> = seen
                .iter()
                .map(|s| format!("{} in {}", s.version, s.home.display()))
                .collect();
            format!("found {}", list.join(", "))
        }
    };
    let wanted = wanted.map(|w| format!(" {w}")).unwrap_or_default();
    Err(TaskFailure::permanent(format!(
        "cannot find Spark{wanted} on this agent: {found}; install it (pip install pyspark==<version>) and set \
         SPARK_HOME or MESON_SPARK_HOMES to its folder, or select other agents with `where`"
    )))
}

/// Returns the places to search: a description, and the folder if it exists.
fn candidates(env: &BTreeMap<String, String>) -> impl Iterator<Item = (String, Option<PathBuf>)> {
    let variable = |name: &str| env.get(name).filter(|v| !v.is_empty());
    let home = variable("SPARK_HOME").map(PathBuf::from);
    let homes: Vec<PathBuf> = variable("MESON_SPARK_HOMES")
        .map(|list| {
            list.split(':')
                .filter(|f| !f.is_empty())
                .map(PathBuf::from)
                .collect()
        })
        .unwrap_or_default();
    let path = variable("PATH").map(String::as_str).unwrap_or_default();
    let listed = if homes.is_empty() {
        vec![("MESON_SPARK_HOMES".to_owned(), None)]
    } else {
        homes
            .into_iter()
            .map(|home| ("MESON_SPARK_HOMES".to_owned(), Some(home)))
            .collect()
    };
    std::iter::once(("SPARK_HOME".to_owned(), home))
        .chain(listed)
        // Evaluated only if needed, because starting Python takes a while.
        .chain(std::iter::once_with(move || {
            let folder = ["python3", "python"]
                .iter()
                .find_map(|name| pyspark_of(&which(name, path)?));
            ("the pyspark of python3 in PATH".to_owned(), folder)
        }))
        .chain(std::iter::once_with(move || {
            let folder = which("spark-submit", path).and_then(|file| above_bin(&file));
            ("spark-submit in PATH".to_owned(), folder)
        }))
}

fn above_bin(program: &Path) -> Option<PathBuf> {
    let file = std::fs::canonicalize(program).ok()?;
    Some(file.parent()?.parent()?.to_owned())
}

/// Returns the installation that contains a program. `None`: it is a script of the site.
pub fn home_of(program: &Path) -> Option<PathBuf> {
    Some(inspect(&above_bin(program)?)?.home)
}

/// Returns the folder of the pyspark package of a Python.
fn pyspark_of(python: &Path) -> Option<PathBuf> {
    let script = "import importlib.util as u; s = u.find_spec('pyspark'); print(s.submodule_search_locations[0] if s else '')";
    let mut command = Command::new(python);
    command
        .args(["-c", script])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let child = command.spawn().ok()?;
    let output = child.wait_with_output();
    let folder = String::from_utf8(output.ok()?.stdout)
        .ok()?
        .trim()
        .to_owned();
    (!folder.is_empty()).then(|| folder.into())
}

/// Returns the Spark in a folder, which may be a Python environment.
fn inspect(folder: &Path) -> Option<Spark> {
    if folder.join("bin/spark-submit").is_file()
        && let Some(version) = version(folder)
    {
        return Some(Spark {
            home: folder.to_owned(),
            version,
            python: python_of(folder),
        });
    }
    let lib = std::fs::read_dir(folder.join("lib")).ok()?;
    let homes = lib
        .flatten()
        .map(|entry| entry.path().join("site-packages/pyspark"));
    let home = homes
        .into_iter()
        .find(|home| home.join("bin/spark-submit").is_file())?;
    Some(Spark {
        version: version(&home)?,
        python: python_of(&home),
        home,
    })
}

/// Reads the version from the file RELEASE, or from the name of the core jar.
fn version(home: &Path) -> Option<String> {
    let release = std::fs::read_to_string(home.join("RELEASE")).ok();
    let released = release.as_deref().and_then(|text| {
        let word = text.strip_prefix("Spark ")?.split_whitespace().next()?;
        word.starts_with(|c: char| c.is_ascii_digit())
            .then(|| word.to_owned())
    });
    released.or_else(|| {
        std::fs::read_dir(home.join("jars"))
            .ok()?
            .flatten()
            .find_map(|jar| {
                let name = jar.file_name().into_string().ok()?;
                // For example spark-core_2.12-3.5.8.jar
                let rest = name.strip_prefix("spark-core_")?.strip_suffix(".jar")?;
                Some(rest.split_once('-')?.1.to_owned())
            })
    })
}

/// Returns the `python3` of the environment that contains this pyspark.
fn python_of(home: &Path) -> Option<PathBuf> {
    let packages = home.parent()?;
    if packages.file_name()? != "site-packages" {
        return None;
    }
    let python = packages.parent()?.parent()?.parent()?.join("bin/python3");
    python.is_file().then_some(python)
}

/// Returns whether `version` begins with the numbers of `wanted`: `3.5` matches `3.5.8`, but not `3.50`.
pub fn matches_version(version: &str, wanted: &str) -> bool {
    version
        .strip_prefix(wanted.trim())
        .is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '-']))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn install(home: &Path, version: &str, with_release: bool) {
        for folder in ["bin", "jars"] {
            fs::create_dir_all(home.join(folder)).unwrap();
        }
        fs::write(home.join("bin/spark-submit"), "").unwrap();
        if with_release {
            fs::write(
                home.join("RELEASE"),
                format!("Spark {version} built for Hadoop 3.3.4\n"),
            )
            .unwrap();
        } else {
            fs::write(home.join(format!("jars/spark-core_2.12-{version}.jar")), "").unwrap();
        }
    }

    #[test]
    fn versions_are_compared_number_by_number() {
        assert!(
            matches_version("3.5.8", "3.5")
                && matches_version("3.5.8", "3")
                && matches_version("3.5.8", "3.5.8")
                && matches_version("4.0.0-preview1", "4.0.0")
        );
        assert!(!matches_version("3.50.1", "3.5") && !matches_version("3.4.1", "3.5"));
    }

    #[test]
    fn the_requested_version_is_found_among_several() {
        let folder = tempfile::tempdir().unwrap();
        let (old, new) = (folder.path().join("old"), folder.path().join("venv"));
        install(&old, "3.4.1", true);
        let package = new.join("lib/python3.11/site-packages/pyspark");
        install(&package, "3.5.8", false);
        let env: BTreeMap<String, String> = [
            ("SPARK_HOME".to_owned(), old.display().to_string()),
            ("MESON_SPARK_HOMES".to_owned(), new.display().to_string()),
        ]
        .into();
        let spark = find(Some("3.5"), &env).unwrap();
        assert_eq!((spark.home, spark.version.as_str()), (package, "3.5.8"));
        assert_eq!(find(None, &env).unwrap().home, old);
        let message = find(Some("2.4"), &env).unwrap_err().0.message;
        assert!(
            message.contains("3.4.1 in") && message.contains("3.5.8 in"),
            "{message}"
        );
    }

    #[test]
    fn without_spark_the_searched_places_are_listed() {
        let message = find(None, &BTreeMap::new()).unwrap_err().0.message;
        assert!(
            message.contains("SPARK_HOME") && message.contains("spark-submit in PATH"),
            "{message}"
        );
    }
}
