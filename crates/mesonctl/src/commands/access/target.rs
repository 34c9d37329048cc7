//! Finds the cluster that a command addresses.

use std::path::{Path, PathBuf};

use crate::api::connection::Target;
use crate::api::members::Members;
use crate::commands::access::contexts::Contexts;
use crate::commands::access::local::Local;
use crate::failure::Failure;

/// Heading of the options that all commands have.
pub(crate) const GLOBAL: &str = "Global options";

/// How to reach the cluster. The module `target` reads the environment variables, not clap, because a
/// context has precedence over some of them.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct Connection {
    /// URLs of coordinators; the first one that answers is used [env: MESON_URL=] [default:
    /// http://127.0.0.1:7070].
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        value_delimiter = ',',
        value_name = "URL,URL…"
    )]
    pub(crate) url: Vec<String>,
    /// CA certificate of the cluster, `ca.pem` [env: MESON_CA=].
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        value_name = "FILE",
        value_hint = clap::ValueHint::FilePath
    )]
    pub(crate) ca: Option<PathBuf>,
    /// Access token [env: MESON_TOKEN=].
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "TOKEN")]
    pub(crate) token: Option<String>,
    /// Use the cluster that was saved under this name by `mesonctl context add` [env: MESON_CONTEXT=].
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "NAME")]
    pub(crate) context: Option<String>,
}

/// Returns the cluster from the first of these that is set: `--url`, `--context`, `MESON_URL`,
/// `MESON_CONTEXT`, the current context, this machine.
///
/// The token and the CA certificate of a context are only sent to the URLs of that context, and to the members
/// that they name. Those of the environment are not used with a context.
pub(crate) fn find(
    flags: &Connection,
    get: impl Fn(&str) -> Option<String>,
    contexts: &Path,
) -> Result<Target, Failure> {
    let (name, mut target) = find_named(flags, get, contexts)?;
    target.members = name.map(|name| Members::of(contexts, &name, &target.urls));
    Ok(target)
}

/// Does the same as [`find`], and also returns the name of the context. `None`: no context is used.
pub(crate) fn find_named(
    flags: &Connection,
    get: impl Fn(&str) -> Option<String>,
    contexts: &Path,
) -> Result<(Option<String>, Target), Failure> {
    let get = |name: &str| get(name).filter(|value| !value.is_empty());
    if !flags.url.is_empty() && flags.context.is_some() {
        return Err(Failure::input(
            "--url and --context both name a cluster: use one of them",
        ));
    }
    let context = flags.context.clone();
    let urls = (!flags.url.is_empty()).then(|| flags.url.clone());
    let urls = urls.or_else(|| {
        let urls = get("MESON_URL").filter(|_| context.is_none())?;
        Some(urls.split(',').map(str::to_owned).collect())
    });
    let (name, mut target) = match urls {
        Some(urls) => (None, from_environment(urls, &get)?),
        None => match Contexts::read(contexts)?.find(context.or_else(|| get("MESON_CONTEXT")))? {
            Some((name, context)) => (Some(name), context),
            None => {
                let local = Local::new(get);
                let mut target = from_environment(vec![local.url()], &get)?;
                target.is_default = true;
                target.token = target.token.or_else(|| local.token());
                (None, target)
            }
        },
    };
    if let Some(ca) = &flags.ca {
        target.ca = Some(read_ca(ca)?);
    }
    let token = flags.token.clone().or(target.token);
    target.token = token.map(|token| token.trim().to_owned());
    Ok((name, target))
}

fn from_environment(
    urls: Vec<String>,
    get: &impl Fn(&str) -> Option<String>,
) -> Result<Target, Failure> {
    let ca = get("MESON_CA").map(PathBuf::from);
    Ok(Target {
        urls,
        ca: ca.as_deref().map(read_ca).transpose()?,
        token: get("MESON_TOKEN"),
        ..Target::default()
    })
}

fn read_ca(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|error| {
        Failure::input(format!(
            "cannot read the CA certificate {}: {error}; use a copy of the cluster's ca.pem with --ca or \
             MESON_CA",
            path.display()
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(url: &[&str], context: Option<&str>, token: Option<&str>) -> Connection {
        Connection {
            url: url.iter().map(|url| (*url).to_owned()).collect(),
            ca: None,
            token: token.map(str::to_owned),
            context: context.map(str::to_owned),
        }
    }

    fn found(flags: &Connection, environment: &[(&str, &str)], contexts: &Path) -> Target {
        let get = |name: &str| {
            let found = environment.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        find(flags, get, contexts).unwrap()
    }

    #[test]
    fn flags_override_environment_which_overrides_context() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.toml");
        let none = flags(&[], None, None);
        assert_eq!(
            found(&none, &[], &path).urls,
            [crate::api::connection::LOCAL]
        );

        let mut contexts = Contexts::default();
        for name in ["a", "b"] {
            let target = Target {
                urls: vec![format!("https://{name}")],
                ca: None,
                token: Some(format!("token of {name}")),
                ..Target::default()
            };
            contexts.add(name, target).unwrap();
        }
        contexts.write(&path).unwrap();
        let environment = [("MESON_TOKEN", "other"), ("MESON_CONTEXT", "b")];
        let with_url = [
            environment[0],
            environment[1],
            ("MESON_URL", "https://c,https://d"),
        ];
        for (flags, environment, url, token) in [
            (&none, &[][..], "https://a", "token of a"),
            (&none, &environment[..], "https://b", "token of b"),
            (&none, &with_url[..], "https://c", "other"),
            (
                &flags(&[], Some("a"), None),
                &with_url[..],
                "https://a",
                "token of a",
            ),
            (
                &flags(&[], Some("a"), Some("t")),
                &with_url[..],
                "https://a",
                "t",
            ),
            (
                &flags(&["https://e"], None, None),
                &environment[..],
                "https://e",
                "other",
            ),
        ] {
            let target = found(flags, environment, &path);
            assert_eq!(
                (&*target.urls[0], target.token.as_deref()),
                (url, Some(token))
            );
        }
        // The token of a context is not sent to another cluster.
        assert_eq!(
            found(&flags(&["https://e"], None, None), &[], &path).token,
            None
        );
    }

    #[test]
    fn unknown_context_or_missing_ca_file_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("contexts.toml");
        let error = |flags: &Connection| match find(flags, |_| None, &path) {
            Err(Failure::Input(text)) => text,
            other => panic!("expected Input, got {other:?}"),
        };
        let unknown = error(&flags(&[], Some("x"), None));
        assert!(unknown.contains("mesonctl context add"), "{unknown}");
        let mut no_ca = flags(&["https://a"], None, None);
        no_ca.ca = Some(folder.path().join("ca.pem"));
        assert!(error(&no_ca).contains("ca.pem"), "{}", error(&no_ca));
        assert!(error(&flags(&["https://a"], Some("x"), None)).contains("one of them"));
    }
}
