//! Folders of the agent that are mounted in a container.

use std::path::Path;

use bollard::models::{Mount, MountType};

use crate::attempt::layout::Layout;
use crate::failure::TaskFailure;
use crate::settings::AllowedMounts;

/// Mounts the folder `source` of the agent at `target` in the container.
pub(super) fn folder(source: &Path, target: &str, read_only: bool) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(source.display().to_string()),
        target: Some(target.to_owned()),
        read_only: Some(read_only),
        ..Default::default()
    }
}

/// Reads a mount of the form `source:target[:ro]`. A relative source is in the working directory of the step. An
/// absolute source must be allowed.
pub(super) fn bind(
    mount: &str,
    host: &Layout,
    allowed: &AllowedMounts,
) -> Result<Mount, TaskFailure> {
    let invalid = || {
        TaskFailure::permanent(format!(
            "invalid mount {mount:?}; write \"<folder on the agent>:<folder in the container>\", and add \":ro\" for a \
             read-only mount"
        ))
    };
    let (source, rest) = mount.split_once(':').ok_or_else(invalid)?;
    let (target, mode) = rest.split_once(':').unwrap_or((rest, "rw"));
    if source.is_empty() || !target.starts_with('/') || !matches!(mode, "ro" | "rw") {
        return Err(invalid());
    }
    let read_only = mode == "ro";
    let source = Path::new(source);
    if source.is_absolute() && !source.starts_with(host.root()) {
        allowed.check(source, read_only)?;
        return Ok(folder(source, target, read_only));
    }
    let own = host.in_container().accessible(host.work().join(source));
    let own = own.ok_or_else(|| {
        TaskFailure::permanent(format!(
            "cannot mount {}: the workflow's files do not contain this folder",
            source.display()
        ))
    })?;
    Ok(folder(&own, target, read_only))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mounted(mount: &str, host: &Layout, allowed: &str) -> Result<(String, bool), String> {
        let mount = bind(mount, host, &AllowedMounts::parse(allowed));
        mount
            .map(|mount| (mount.source.unwrap(), mount.read_only.unwrap()))
            .map_err(|failure| {
                assert!(!failure.0.retryable, "{failure:?}");
                failure.0.message
            })
    }

    #[test]
    fn only_allowed_folders_of_the_agent_can_be_mounted() {
        let host = Layout::on_host("/s/t".into());
        let allowed = "/data:ro,/scratch";
        let data = Ok(("/data".to_owned(), true));
        assert_eq!(mounted("/data:/d:ro", &host, allowed), data);
        assert_eq!(
            mounted("/scratch/:/x", &host, allowed).map(|(_, ro)| ro),
            Ok(false)
        );
        for (mount, why) in [
            ("/data:/d", "read-only"),
            ("/:/host:ro", "allows /data, /scratch"),
            ("/data/../etc:/d:ro", "allows /data"),
            ("/scratch/mine:/d", "allows /data"),
        ] {
            let error = mounted(mount, &host, allowed).unwrap_err();
            assert!(error.contains(why), "{mount}: {error}");
        }
        let error = mounted("/data:/d:ro", &host, "").unwrap_err();
        assert!(error.contains("`mounts`"), "{error}");
        assert!(mounted("/etc:/d", &host, "*").is_ok());
    }

    #[test]
    fn a_relative_mount_must_be_in_the_task_folder() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        let host = Layout::on_host(root.join("t"));
        std::fs::create_dir_all(host.work().join("data")).unwrap();
        std::fs::create_dir_all(root.join("other")).unwrap();
        std::os::unix::fs::symlink(root.join("other"), host.work().join("link")).unwrap();
        let own = host.work().join("data").display().to_string();
        assert_eq!(mounted("data:/d:ro", &host, ""), Ok((own.clone(), true)));
        assert_eq!(mounted(&format!("{own}:/d"), &host, ""), Ok((own, false)));
        for mount in ["../../other:/d", "link:/d", "absent:/d"] {
            let error = mounted(mount, &host, "").unwrap_err();
            assert!(
                error.contains("do not contain this folder"),
                "{mount}: {error}"
            );
        }
    }

    #[test]
    fn an_invalid_mount_is_reported_with_its_syntax() {
        let host = Layout::on_host("/s/t".into());
        for bad in ["/srv", ":/x", "/a:b", "/a:/b:wo"] {
            let error = mounted(bad, &host, "*").unwrap_err();
            assert!(error.contains(":ro"), "{error}");
        }
    }
}
