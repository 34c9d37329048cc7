//! Installs packages from Debian, PyPI, conda-forge and crates.io, and prints what it installs.

mod docker;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};

pub(crate) use self::docker::{Engine, docker, engine_answers, publisher_image, static_busybox};
use crate::shell::{has, program, root, run, run_quietly, say, succeeds};

/// A program that the machine must have.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    pub(crate) installed: fn() -> bool,
    /// Debian packages that contain it. The first one that this Debian release has is installed.
    pub(crate) packages: &'static [&'static str],
}

/// Tests and benchmarks use the web interface in it.
pub(crate) const BROWSER: Need = Need {
    installed: || has("chromium"),
    packages: &["chromium"],
};

/// Debian's Python package cannot create environments by itself.
const VENV: Need = Need {
    installed: || succeeds(program("python3").args(["-c", "import venv, ensurepip"])),
    packages: &["python3-venv"],
};

pub(crate) const KUBERNETES: &str = "kubernetes-1.34";
pub(crate) const HELM: &str = "helm-4.2";
pub(crate) const SEAWEEDFS: &str = "seaweedfs-4.18";
pub(crate) const KERNEL: &str = "kernel-with-nfs";
pub(crate) const MINIO: &str = "minio-2025.01";

/// Kubernetes itself, from conda-forge. Debian has only a client.
const KUBERNETES_PACKAGES: [&str; 4] = [
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "etcd",
];

/// An installation that this user cannot make on this machine. It needs root, `apt-get` or micromamba.
#[derive(Debug)]
pub(crate) struct Unavailable(pub(crate) String);

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Unavailable {}

pub(crate) fn require_root(action: &str, remedy: &str) -> Result<(), Unavailable> {
    match nix::unistd::geteuid().is_root() {
        true => Ok(()),
        false => Err(Unavailable(format!(
            "cannot {action}: it needs root; {remedy}"
        ))),
    }
}

/// Returns whether nothing may be left out.
pub(crate) fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|it| it == "true")
}

/// `apt-get` fails if another one runs.
static APT: Mutex<()> = Mutex::new(());

/// Installs missing programs from Debian packages.
pub(crate) fn debian(needs: &[Need]) -> anyhow::Result<()> {
    let missing: Vec<&Need> = needs.iter().filter(|need| !(need.installed)()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let _turn = APT.lock().unwrap_or_else(PoisonError::into_inner);
    let names = Vec::from_iter(missing.iter().map(|need| need.packages[0])).join(", ");
    if !has("apt-get") {
        bail!(Unavailable(format!(
            "cannot install packages: this system has no apt-get; install the equivalents of {names}"
        )));
    }
    require_root(&format!("install {names}"), "install it with apt-get")?;
    say("updating the list of Debian packages");
    run_quietly(program("apt-get").args(["update", "-qq"])).context(BY_HAND)?;
    let mut names = Vec::new();
    for need in missing {
        let name = need.packages.iter().find(|name| is_offered(name));
        let name = name.with_context(|| {
            format!("this Debian has no package {}", need.packages.join(" or "))
        })?;
        if !names.contains(name) {
            names.push(name);
        }
    }
    say(format!("installing Debian packages: {}", names.join(" ")));
    let mut install = program("apt-get");
    install
        .args(["install", "-y", "-qq", "--no-install-recommends"])
        .args(&names);
    run_quietly(install.env("DEBIAN_FRONTEND", "noninteractive")).context(BY_HAND)?;
    for need in needs {
        if !(need.installed)() {
            bail!(
                "{} is installed but does not work",
                need.packages.join(" or ")
            );
        }
    }
    Ok(())
}

fn is_offered(package: &str) -> bool {
    succeeds(program("apt-cache").args(["show", "--quiet=2", "--no-all-versions", package]))
}

/// Installs Chromium's build without windows, if this user can. Ubuntu has none; the stories then use [`BROWSER`].
pub(crate) fn headless_browser() -> anyhow::Result<()> {
    const NAME: &str = "chromium-headless-shell";
    if !(nix::unistd::geteuid().is_root() && is_offered(NAME)) {
        return Ok(());
    }
    debian(&[Need {
        installed: || has(NAME),
        packages: &[NAME],
    }])
}

const BY_HAND: &str = "cannot install packages; install them yourself";

/// Creates a Python environment, unless it exists with these packages.
pub(crate) fn venv(folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    debian(&[VENV])?;
    venv_of(Path::new("python3"), folder, packages)
}

/// Does the same with the Python of conda-forge, if micromamba can install it. That one is built with profile-guided
/// optimization, unlike that of pyenv, and the tests start Python thousands of times.
pub(crate) fn fast_venv(folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    // pip would also compile the tests of the packages.
    let packages = [&["--no-compile"][..], packages].concat();
    match has("micromamba").then(|| python("3.11")).transpose()? {
        Some(Some(python)) => venv_of(&python, folder, &packages)?,
        _ => venv(folder, &packages)?,
    }
    write_bytecode(&folder.join("bin/python3"), &folder.join("lib"))
}

/// Installs a version of Python from conda-forge, and returns its program. Returns `None` if micromamba is missing.
pub(crate) fn python(version: &str) -> anyhow::Result<Option<PathBuf>> {
    let (name, package) = (format!("python-{version}"), format!("python={version}"));
    let Some(programs) = conda(&name, &[&package], "python3")? else {
        return Ok(None);
    };
    let python = programs.join("python3");
    write_bytecode(
        &python,
        &conda_folder(&name).join(format!("lib/python{version}")),
    )?;
    Ok(Some(python))
}

/// Compiles the modules in a folder. Otherwise each process with `PYTHONDONTWRITEBYTECODE` would compile them again.
pub(crate) fn write_bytecode(python: &Path, folder: &Path) -> anyhow::Result<()> {
    let mut compile = program(python);
    compile.args([
        "-m",
        "compileall",
        "-q",
        "-x",
        "/(tests?|idlelib|pip|setuptools|pyspark/(examples|pandas))/",
    ]);
    run_quietly(compile.arg(folder))
}

/// Creates an environment for this Python, unless the folder has one with these packages.
pub(crate) fn venv_of(python: &Path, folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    // Written last, so that an incomplete environment is created again.
    let mark = folder.join("packages");
    let made = std::fs::read_to_string(&mark).unwrap_or_default();
    let mut made: Vec<&str> = made.lines().collect();
    if packages.iter().all(|it| made.contains(it)) {
        return Ok(());
    }
    say(format!(
        "creating a Python environment with {} in {}",
        packages.join(" "),
        folder.display()
    ));
    // An existing environment keeps its Python.
    if made.is_empty() {
        run_quietly(program(python).args(["-m", "venv", "--clear"]).arg(folder))?;
    }
    run_quietly(
        program(folder.join("bin/pip"))
            .args(["install", "--quiet", "--disable-pip-version-check"])
            .args(packages),
    )?;
    // The environment keeps its other packages, but not other versions of these.
    let name = |package: &str| package.split(['=', '<', '>']).next().map(str::to_owned);
    made.retain(|old| packages.iter().all(|new| name(new) != name(old)));
    made.extend(packages);
    std::fs::write(&mark, made.join("\n"))
        .with_context(|| format!("cannot write {}", mark.display()))
}

/// Installs Kubernetes in a folder that all clones share. It has 650 MB. Returns `None` if micromamba is missing.
pub(crate) fn kubernetes() -> anyhow::Result<Option<PathBuf>> {
    debian(&[Need {
        installed: || Path::new("/usr/lib/cni/bridge").is_file(),
        packages: &["containernetworking-plugins"],
    }])?;
    conda(KUBERNETES, &KUBERNETES_PACKAGES, "kubelet")
}

/// Installs an S3 server. Returns `None` if micromamba is missing.
pub(crate) fn seaweedfs() -> anyhow::Result<Option<PathBuf>> {
    conda(SEAWEEDFS, &["seaweedfs=4.18"], "weed")
}

/// Unpacks a kernel for virtual machines in a folder that all clones share.
pub(crate) fn kernel() -> anyhow::Result<()> {
    let folder = conda_folder(KERNEL);
    if folder.exists() {
        return Ok(());
    }
    if !cfg!(target_arch = "x86_64") {
        let problem = "cannot start a virtual machine: it needs programs for x86-64";
        bail!(Unavailable(problem.to_owned()));
    }
    require_root("download a kernel", "run this command as root")?;
    say(format!("unpacking a kernel in {}", folder.display()));
    let _turn = APT.lock().unwrap_or_else(PoisonError::into_inner);
    run_quietly(
        program("sh")
            .arg(root().join("tests/clusters/kernel.sh"))
            .arg(folder),
    )
}

/// Returns the folder of packages from conda-forge.
pub(crate) fn conda_folder(name: &str) -> PathBuf {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cache")));
    cache.unwrap_or_default().join("meson").join(name)
}

/// Installs packages from conda-forge in a folder that all clones share, unless `last_program` of them is there. Returns
/// the folder with the programs, or `None` if micromamba is missing. With `CI=true`, that is an error.
pub(crate) fn conda(
    name: &str,
    packages: &[&str],
    last_program: &str,
) -> anyhow::Result<Option<PathBuf>> {
    let folder = conda_folder(name);
    let programs = folder.join("bin");
    if programs.join(last_program).is_file() {
        return Ok(Some(programs));
    }
    if !has("micromamba") {
        let problem = format!(
            "cannot install {name}: micromamba is missing; install it from https://mamba.readthedocs.io"
        );
        ensure!(!is_ci(), problem);
        say(problem);
        return Ok(None);
    }
    say(format!("installing {name} in {}", folder.display()));
    let mut install = program("micromamba");
    install
        .args(["create", "--yes", "--quiet", "--channel", "conda-forge"])
        .arg("--prefix")
        .arg(&folder)
        .args(packages);
    run_quietly(&mut install).with_context(|| format!("cannot install {name}"))?;
    Ok(Some(programs))
}

/// Installs a program from crates.io if it is missing, and returns it.
pub(crate) fn cargo_tool(name: &str) -> anyhow::Result<PathBuf> {
    if !has(name) {
        // A download takes seconds, and a build takes minutes.
        if let Ok(Some(programs)) = conda(name, &[name], name) {
            return Ok(programs.join(name));
        }
        say(format!("building {name}"));
        run(crate::shell::cargo().args(["install", "--locked", "--quiet", name]))?;
    }
    Ok(name.into())
}

/// Waits a moment before a condition is checked again.
#[expect(
    clippy::disallowed_methods,
    reason = "this program has no async runtime"
)]
pub(crate) fn pause() {
    std::thread::sleep(Duration::from_millis(100));
}
