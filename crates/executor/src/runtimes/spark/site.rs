//! The settings that an operator has given an installation of Spark:
//! <https://spark.apache.org/docs/latest/configuration.html#overriding-configuration-directory>.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The variables with folders in which Spark or its scripts find `hive-site.xml`.
const FOLDERS: [&str; 3] = ["HIVE_CONF_DIR", "HADOOP_CONF_DIR", "YARN_CONF_DIR"];

#[derive(Debug, Clone, Default)]
pub struct Site {
    /// The path of `spark-defaults.conf`, which need not exist.
    pub file: PathBuf,
    pub properties: BTreeMap<String, String>,
    /// Whether it has a `hive-site.xml`, or a script that may find one.
    pub may_have_metastore: bool,
}

impl Site {
    /// `home` is `None` if a script of the site starts Spark from an unknown folder. Blocks the thread.
    pub fn read(home: Option<&Path>, env: &BTreeMap<String, String>) -> Self {
        let variable = |name: &str| env.get(name).filter(|it| !it.is_empty());
        let in_home = home.map(|it| it.join("conf"));
        let named = variable("SPARK_CONF_DIR").map(PathBuf::from);
        let folder = named.or_else(|| in_home.clone()).unwrap_or_default();
        let others = FOLDERS.into_iter().filter_map(variable).map(PathBuf::from);
        let mut folders = others.chain(in_home).chain([folder.clone()]);
        let file = folder.join("spark-defaults.conf");
        let mut properties = parse(&String::from_utf8_lossy(
            &std::fs::read(&file).unwrap_or_default(),
        ));
        // `spark-submit` reads them if no property is set.
        for (name, property) in [
            ("MASTER", "spark.master"),
            ("DEPLOY_MODE", "spark.submit.deployMode"),
        ] {
            if let Some(value) = variable(name) {
                let entry = properties.entry(property.to_owned());
                entry.or_insert_with(|| value.clone());
            }
        }
        Self {
            file,
            properties,
            may_have_metastore: home.is_none()
                || variable("SPARK_DIST_CLASSPATH").is_some()
                || folder.join("spark-env.sh").exists()
                || folders.any(|it| it.join("hive-site.xml").exists()),
        }
    }
}

/// Reads the format of Java's `Properties.load`, without its escapes for characters.
fn parse(text: &str) -> BTreeMap<String, String> {
    let mut properties = BTreeMap::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(first) = lines.next() {
        if first.is_empty() || first.starts_with(['#', '!']) {
            continue;
        }
        let mut line = first.to_owned();
        while line.ends_with('\\') {
            line.pop();
            line.push_str(lines.next().unwrap_or_default());
        }
        let end = line.find(['=', ':', ' ', '\t']).unwrap_or(line.len());
        let (name, rest) = (&line[..end], line[end..].trim_start());
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
        let value = value.replace("\\:", ":").replace("\\=", "=");
        properties.insert(name.to_owned(), value);
    }
    properties
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_property_is_read() {
        let text = "# a=1\r\na  x y\r\nb=spark\\://m\\:7077\n  c : 1,\\\n   2\nd\n";
        let expected = [
            ("a", "x y"),
            ("b", "spark://m:7077"),
            ("c", "1,2"),
            ("d", ""),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(parse(text), expected.into());
    }
}
