//! People use the web interface in a real browser. The stories are in `web/stories`.

use std::process::Command;

use meson_tests::pool::Pool;
use meson_tests::{Dev, amount, available, path, root, text};

const PLAYWRIGHT: &str = "node_modules/.bin/playwright";
/// The stories of `cargo xtask test`. The others are long tests.
const MAIN: [&str; 3] = ["runs.story.ts", "text.story.ts", "values.story.ts"];
/// The stories that need a cluster with tokens.
const SIGN_IN: &str = "sign-in.story.ts";
/// The stories that need a provider of OpenID Connect.
pub(crate) const SIGN_ON: &str = "sign-on.story.ts";

/// Selects the stories that need very large runs and logs.
const LARGE: &str = "iteration of 30,000|log of 100 MB";

/// Returns whether this machine has a browser and the built interface.
pub(crate) fn has_browser() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let has_chromium = std::env::split_paths(&path).any(|it| it.join("chromium").is_file());
    let web = root().join("web");
    let is_built = ["dist/index.html", PLAYWRIGHT]
        .iter()
        .all(|it| web.join(it).is_file());
    available("chromium", has_chromium && is_built)
}

/// Runs the stories in these files.
pub(crate) fn run_stories(names: impl IntoIterator<Item = String>, variables: &[(&str, &str)]) {
    let web = root().join("web");
    let tested = Command::new(web.join(PLAYWRIGHT))
        .current_dir(web)
        .args(["test", "--config", "stories"])
        .args(names)
        .env("PATH", path())
        .env("NO_COLOR", "1")
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    assert!(tested.status.success(), "{}", text(&tested));
}

fn run_with_dev(names: impl Iterator<Item = String>) {
    if !has_browser() {
        return;
    }
    let dev = Dev::start(&["--resources", "cpus:8;mem:4096;disk:20000"]);
    let filter = amount(Some(format!("--grep-invert={LARGE}")), None);
    run_stories(names.chain(filter), &[("MESON_URL", dev.url())]);
}

#[test]
fn people_can_use_the_web_interface() {
    run_with_dev(MAIN.into_iter().map(str::to_owned));
}

#[test]
fn further_stories_pass() {
    let files = std::fs::read_dir(root().join("web/stories")).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let elsewhere = [&MAIN[..], &[SIGN_IN, SIGN_ON]].concat();
    run_with_dev(names.filter(|it| it.ends_with(".story.ts") && !elsewhere.contains(&it.as_str())));
}

#[test]
fn people_sign_in_to_the_web_interface_with_a_token() {
    if !has_browser() {
        return;
    }
    let pool = Pool::start_secure(0);
    let (url, token) = (pool.url(), pool.admin_token());
    run_stories(
        [SIGN_IN.to_owned()],
        &[("MESON_URL", &url), ("MESON_TOKEN", &token)],
    );
}
