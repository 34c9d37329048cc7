//! Lists the settings that all coordinators should have in common, with their defaults filled in.

use meson_core::units::Duration;
use meson_engine::settings::SECRET;
use meson_protocol::api::SharedSettings;
use meson_protocol::token::ClusterSecret;
use serde::Serialize;
use serde_json::Value;

use super::{AnyPool, Config};

/// Each node may reach a service in its own way, and with its own credentials.
const OF_NODE: [&str; 10] = [
    "ca",
    "commands",
    "context",
    "credential",
    "encoding",
    "kubeconfig",
    "masters",
    "pod_template",
    "slurm_conf",
    "tls",
];
const DIGEST_BYTES: usize = 8;

struct Listing<'a> {
    secret: &'a ClusterSecret,
    values: SharedSettings,
}

impl Listing<'_> {
    /// Without the cluster's secret, a digest does not help to guess a short password.
    fn hide(&mut self, key: String, value: &str) {
        let digest = self.secret.derive(&format!("setting {key} = {value}"));
        let digits = digest[..DIGEST_BYTES].iter().map(|it| format!("{it:02x}"));
        self.values
            .insert(key, format!("#{}", String::from_iter(digits)));
    }

    /// Shows numbers and booleans. Any text may be secret.
    fn add(&mut self, section: &str, keys: &impl Serialize) {
        let Ok(Value::Object(keys)) = serde_json::to_value(keys) else {
            return;
        };
        for (name, value) in keys
            .into_iter()
            .filter(|(it, _)| !OF_NODE.contains(&it.as_str()))
        {
            let key = format!("{section}.{name}");
            match value {
                Value::Number(_) | Value::Bool(_) => {
                    drop(self.values.insert(key, value.to_string()))
                }
                Value::String(path) if name.ends_with("_file") => {
                    self.hide(
                        key,
                        std::fs::read_to_string(path).unwrap_or_default().trim(),
                    );
                }
                _ => self.hide(key, &value.to_string()),
            }
        }
    }

    fn add_optional(&mut self, section: &str, kind: &str, keys: &impl Serialize) {
        self.values.insert(format!("[{section}]"), kind.to_owned());
        self.add(section, keys);
    }
}

impl Config {
    pub(crate) fn shared(&self, secret: &ClusterSecret) -> SharedSettings {
        let mut all = Listing {
            secret,
            values: SharedSettings::new(),
        };
        all.hide(SECRET.to_owned(), "");
        let kept = self.retention.kept();
        for (key, time) in [
            ("runs", kept.runs),
            ("artifacts", kept.artifacts),
            (
                "unused_files",
                Some(kept.idle_blobs).filter(|it| *it != Duration(u64::MAX)),
            ),
            ("replaced_checkpoints", kept.replaced_checkpoints),
        ] {
            let time = time.map_or_else(|| "forever".to_owned(), |it| it.to_string());
            all.values.insert(format!("retention.{key}"), time);
        }
        all.add("runs", &self.runs);
        all.add("failover", &self.failover);
        all.add("traces", &self.traces);
        all.add("cluster.timing", &self.cluster.as_ref().map(|it| it.timing));
        for (name, target) in self.notify.iter().flatten() {
            all.add_optional(&format!("notify.{name}"), "it", target);
        }
        for (name, provider) in &self.sign_on {
            all.add_optional(&format!("sign_on.{name}"), "it", provider);
        }
        for pool in &self.pools {
            let section = format!("pool.{}", pool.name());
            match pool {
                AnyPool::Mesos(pool) => all.add_optional(&section, "a Mesos pool", pool),
                AnyPool::Slurm(pool) => all.add_optional(&section, "a Slurm pool", pool),
                #[cfg(feature = "kubernetes")]
                AnyPool::Kubernetes(pool) => all.add_optional(&section, "a Kubernetes pool", pool),
            }
        }
        all.values
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{GOOD, read};
    use super::*;

    #[test]
    fn only_other_effects_differ_and_no_text_is_shown() {
        let folder = tempfile::tempdir().unwrap();
        let secret = ClusterSecret::new(*b"the secret of a test").unwrap();
        let shared = |more: &str| read(&format!("{GOOD}\n{more}")).unwrap().shared(&secret);
        let chat = |file: &str, url: &str| {
            std::fs::write(folder.path().join(file), url).unwrap();
            format!("[notify.ml]\nchat_file = {:?}", folder.path().join(file))
        };
        let first = chat("first", "https://chat.example/hunter2");
        for (one, other, expected) in [
            (
                "",
                "[retention]\nruns = '2160h'\n[runs]\nattempts = 10000",
                vec![],
            ),
            ("", "[retention]\nruns = '89d'", vec!["retention.runs"]),
            ("", "[failover]\nafter_ms = 1234", vec!["failover.after_ms"]),
            (
                "",
                "[traces]\nendpoint = 'http://a:hunter2@b'",
                vec!["traces.endpoint"],
            ),
            (
                &first,
                &chat("copy", "https://chat.example/hunter2\n"),
                vec![],
            ),
            (
                &first,
                &chat("other", "https://chat.example/other"),
                vec!["notify.ml.chat_file"],
            ),
        ] {
            let (one, other) = (shared(one), shared(other));
            let differing = other.keys().filter(|it| one.get(*it) != other.get(*it));
            assert_eq!(Vec::from_iter(differing), expected);
            assert!(!format!("{one:?}{other:?}").contains("hunter2"));
        }
    }
}
