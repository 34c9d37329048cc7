//! Installs the programs that tests and demos need, and prints what it installs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use crate::shell::{cache, has, prints, program, root, run, run_quietly, say, succeeds};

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

/// Programs for the steps of the demo.
const FOR_DEMO: [Need; 6] = [
    // Spark 3.5 is made for Java 17; Debian 13 begins at 21, where it runs as well.
    Need {
        installed: || has("java"),
        packages: &["openjdk-17-jre-headless", "openjdk-21-jre-headless"],
    },
    Need {
        installed: || has("Rscript"),
        packages: &["r-base-core"],
    },
    // Part of docker.io before Debian 13.
    Need {
        installed: || has("docker"),
        packages: &["docker-cli", "docker.io"],
    },
    // A running Docker engine is enough, even if `dockerd` is not installed here.
    Need {
        installed: || has("dockerd") || engine_answers(),
        packages: &["docker.io"],
    },
    Need {
        installed: || static_busybox().is_some(),
        packages: &["busybox-static"],
    },
    // Debian's Python package cannot create environments by itself.
    Need {
        installed: || succeeds(program("python3").args(["-c", "import venv, ensurepip"])),
        packages: &["python3-venv"],
    },
];

const FOR_TESTS: [Need; 6] = [
    // A registry with a password, for private images.
    Need {
        installed: || has("docker-registry"),
        packages: &["docker-registry"],
    },
    Need {
        installed: || has("htpasswd"),
        packages: &["apache2-utils"],
    },
    // Tests elect Mesos masters with it. They start the server themselves.
    Need {
        installed: || Path::new("/usr/share/java/zookeeper.jar").is_file(),
        packages: &["zookeeper"],
    },
    // Makes clocks jump in the chaos scenario `clock-jump`.
    Need {
        installed: || has("faketime"),
        packages: &["faketime"],
    },
    // The path of a normal user does not contain daemons.
    Need {
        installed: || {
            ["slurmctld", "slurmd", "munged"]
                .iter()
                .all(|name| Path::new("/usr/sbin").join(name).is_file())
        },
        packages: &["slurm-wlm"],
    },
    BROWSER,
];

/// Packages from PyPI for the steps of the demo. `pyspark.ml` needs numpy but does not declare it.
const PYTHON_FOR_DEMO: [&str; 2] = ["pyspark==3.5.8", "numpy<3"];

/// Packages from PyPI: for Python steps, to install their packages, to verify notifications in tests, to test the HTTP API
/// and the Python package with its wheels, and to run notebooks and flows of Metaflow.
const PYTHON_FOR_TESTS: [&str; 17] = [
    "hypothesis==6.178.0",
    "polars==2.2.0",
    "pydantic==2.14.4",
    "scipy==1.17.1",
    "pandas==3.1.2",
    "tensorboardX==2.6.4",
    "pyarrow==26.0.1",
    "pytest==9.2.0",
    "standardwebhooks==1.4.2",
    "schemathesis==4.32.5",
    "metaflow==2.19.41",
    "uv>=0.9",
    "hatchling==1.33.0",
    "pyelftools==0.33",
    "ipython==9.19.1",
    "ipykernel==7.4.0",
    "nbclient==0.11.0",
];

/// Module in the folder `xtask` that makes skipped tests of pytest fail.
pub(crate) const PYTEST_PLUGIN: &str = "meson_no_skip";

/// Kubernetes itself, from conda-forge. Debian has only a client.
const KUBERNETES_PACKAGES: [&str; 4] = [
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "etcd",
];

/// Image of the step that publishes the model in the recommendation pipeline.
pub(crate) const PUBLISHER_IMAGE: &str = "model-publisher";

/// The installed programs, as steps need them.
pub(crate) struct Tools {
    /// `PATH` that begins with the Python environment and Spark.
    pub(crate) path: std::ffi::OsString,
    /// The MovieLens sample data that Spark contains.
    pub(crate) ratings: PathBuf,
    /// The Docker engine, if this program started it. It ends with this value.
    docker: Option<Engine>,
    /// The folder with the Python packages.
    packages: PathBuf,
    /// The folders with programs from conda-forge, by the variables that name them for tests. `None`: micromamba is missing.
    conda: Vec<(&'static str, Option<PathBuf>)>,
}

impl Tools {
    /// Returns the variables with which tests find programs and data.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (&str, &Path)> {
        let conda = self.conda.iter();
        let conda = conda.filter_map(|(name, folder)| Some((*name, folder.as_deref()?)));
        conda.chain([("MESON_TEST_RATINGS", self.ratings.as_path())])
    }

    /// Returns whether a program is not installed because micromamba is missing.
    pub(crate) fn lacks_micromamba(&self) -> bool {
        self.conda.iter().any(|(_, folder)| folder.is_none())
    }
}

/// Installs missing programs and prints how to use them.
pub(crate) fn setup() -> anyhow::Result<()> {
    let tools = tools()?;
    say("set these variables in your shell");
    println!(
        "export PATH={}",
        cache()?.join("venv/bin").display().to_string() + ":$PATH"
    );
    println!("export RATINGS={}", tools.ratings.display());
    for (name, path) in tools.variables() {
        println!("export {name}={}", path.display());
    }
    if tools.docker.is_some() {
        println!(
            "dockerd --data-root {} &   # start Docker again: it ends with this command",
            cache()?.join("docker").display()
        );
    }
    Ok(())
}

/// Installs missing programs for the tests and the demo.
pub(crate) fn tools() -> anyhow::Result<Tools> {
    let metaflow = root().join("sdk/metaflow").display().to_string();
    let python = [&PYTHON_FOR_TESTS[..], &["--editable", &metaflow]].concat();
    let mut tools = install(&FOR_TESTS, &python)?;
    let plugin = format!("{PYTEST_PLUGIN}.py");
    std::fs::copy(
        root().join("xtask").join(&plugin),
        tools.packages.join(&plugin),
    )
    .with_context(|| format!("cannot copy {plugin}"))?;
    // The S3 server.
    tools.conda = vec![
        ("MESON_KUBERNETES", kubernetes()?),
        ("MESON_SEAWEEDFS", seaweedfs()?),
    ];
    Ok(tools)
}

/// Installs missing programs for the demo.
pub(crate) fn demo_tools() -> anyhow::Result<Tools> {
    install(&[], &[])
}

/// Installs the programs for the demo and some more.
fn install(needs: &[Need], python: &[&str]) -> anyhow::Result<Tools> {
    debian(&[&FOR_DEMO, needs].concat())?;
    let folder = cache()?.join("venv");
    venv(&folder, &[&PYTHON_FOR_DEMO, python].concat())?;
    let docker = docker()?;
    publisher_image()?;
    let packages = std::fs::read_dir(folder.join("lib"))
        .with_context(|| format!("{} is not a Python environment", folder.display()))?
        .filter_map(Result::ok)
        .map(|entry| entry.path().join("site-packages"))
        .find(|path| path.join("pyspark").is_dir())
        .context("pyspark is installed but cannot be found")?;
    let mut folders = vec![folder.join("bin")];
    folders.extend(std::env::split_paths(
        &std::env::var_os("PATH").unwrap_or_default(),
    ));
    Ok(Tools {
        path: std::env::join_paths(folders)?,
        ratings: packages.join("pyspark/data/mllib/als/sample_movielens_ratings.txt"),
        docker,
        packages,
        conda: Vec::new(),
    })
}

/// Installs missing programs from Debian packages.
pub(crate) fn debian(needs: &[Need]) -> anyhow::Result<()> {
    static APT: Mutex<()> = Mutex::new(());
    let missing: Vec<&Need> = needs.iter().filter(|need| !(need.installed)()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    // `apt-get` fails if another one runs.
    let _turn = APT.lock().unwrap_or_else(PoisonError::into_inner);
    if !has("apt-get") {
        let names: Vec<&str> = missing.iter().map(|need| need.packages[0]).collect();
        bail!(
            "cannot install packages: this system has no apt-get; install the equivalents of {} and try again",
            names.join(", ")
        );
    }
    say("updating the list of Debian packages");
    run_quietly(program("apt-get").args(["update", "-qq"])).context(BY_HAND)?;
    let mut names = Vec::new();
    for need in missing {
        let known = |name: &&&str| {
            let mut show = program("apt-cache");
            succeeds(show.args(["show", "--quiet=2", "--no-all-versions", name]))
        };
        let name = need.packages.iter().find(known);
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

const BY_HAND: &str = "cannot install packages; run this command as root, or install them yourself";

/// Creates a Python environment, unless it exists with these packages.
pub(crate) fn venv(folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    // Written last, so that an incomplete environment is created again.
    let mark = folder.join("packages");
    let made = std::fs::read_to_string(&mark).unwrap_or_default();
    let made: Vec<&str> = made.lines().collect();
    if packages.iter().all(|it| made.contains(it)) {
        return Ok(());
    }
    say(format!(
        "creating a Python environment with {} in {}",
        packages.join(" "),
        folder.display()
    ));
    run_quietly(program("python3").args(["-m", "venv"]).arg(folder))?;
    run_quietly(
        program(folder.join("bin/pip"))
            .args(["install", "--quiet", "--disable-pip-version-check"])
            .args(packages),
    )?;
    std::fs::write(&mark, packages.join("\n"))
        .with_context(|| format!("cannot write {}", mark.display()))
}

/// Installs Kubernetes in a folder that all clones share. It has 650 MB. Returns `None` if micromamba is missing.
pub(crate) fn kubernetes() -> anyhow::Result<Option<PathBuf>> {
    debian(&[Need {
        installed: || Path::new("/usr/lib/cni/bridge").is_file(),
        packages: &["containernetworking-plugins"],
    }])?;
    conda("kubernetes-1.34", &KUBERNETES_PACKAGES, "kubelet")
}

/// Installs an S3 server. Returns `None` if micromamba is missing.
pub(crate) fn seaweedfs() -> anyhow::Result<Option<PathBuf>> {
    conda("seaweedfs-4.18", &["seaweedfs=4.18"], "weed")
}

/// Installs packages from conda-forge in a folder that all clones share, unless `last_program` of them is there. Returns
/// the folder with the programs, or `None` if micromamba is missing. With `CI=true`, that is an error.
pub(crate) fn conda(
    name: &str,
    packages: &[&str],
    last_program: &str,
) -> anyhow::Result<Option<PathBuf>> {
    let cache = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cache")));
    let folder = cache.unwrap_or_default().join("meson").join(name);
    let programs = folder.join("bin");
    if programs.join(last_program).is_file() {
        return Ok(Some(programs));
    }
    if !has("micromamba") {
        let problem = format!(
            "cannot install {name}: micromamba is missing; install it from https://mamba.readthedocs.io"
        );
        ensure!(!std::env::var("CI").is_ok_and(|it| it == "true"), problem);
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

/// A Docker engine that ends with this program.
pub(crate) struct Engine(Child);

impl Drop for Engine {
    fn drop(&mut self) {
        // SIGTERM lets it stop its containers and containerd.
        let _ = succeeds(program("kill").arg(self.0.id().to_string()));
        let _ = self.0.wait();
    }
}

fn engine_answers() -> bool {
    has("docker") && succeeds(program("docker").arg("info"))
}

/// Starts a Docker engine if none runs. It ends with the returned value.
pub(crate) fn docker() -> anyhow::Result<Option<Engine>> {
    if engine_answers() {
        return Ok(None);
    }
    let folder = cache()?;
    let log = folder.join("dockerd.log");
    say(format!(
        "starting a Docker engine; it logs to {}",
        log.display()
    ));
    let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
    let mut engine = Engine(
        program("dockerd")
            .arg("--data-root")
            .arg(folder.join("docker"))
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn()
            .context("cannot start dockerd")?,
    );
    for _ in 0..LOOKS_A_MINUTE {
        if engine_answers() {
            return Ok(Some(engine));
        }
        if let Some(status) = engine.0.try_wait()? {
            bail!(
                "the Docker engine ended ({status}), see {}; it needs root: start one as root and try again",
                log.display()
            );
        }
        pause();
    }
    bail!(
        "the Docker engine does not answer after a minute; see {}",
        log.display()
    );
}

/// Returns a statically linked busybox, which works in an image without libraries.
fn static_busybox() -> Option<PathBuf> {
    ["/bin/busybox", "/usr/bin/busybox"]
        .iter()
        .map(PathBuf::from)
        .find(|path| path.is_file() && !prints(program("ldd").arg(path)).contains("=>"))
}

fn publisher_image() -> anyhow::Result<()> {
    let source = root().join("examples/recommendations/publisher");
    let context = cache()?.join("publisher");
    std::fs::create_dir_all(&context)?;
    for file in ["Dockerfile", "publish.sh"] {
        std::fs::copy(source.join(file), context.join(file))
            .with_context(|| format!("cannot copy {file}"))?;
    }
    let busybox = static_busybox().context("busybox is installed but cannot be found")?;
    std::fs::copy(busybox, context.join("busybox"))?;
    let mut build = program("docker");
    // The classic builder: the newer one is a separate package.
    build
        .env("DOCKER_BUILDKIT", "0")
        .args(["build", "--quiet", "--network", "none"])
        .args(["--tag", PUBLISHER_IMAGE])
        .arg(&context);
    run_quietly(&mut build).context("cannot build the publisher's image")
}

/// Installs cargo-deny if it is missing, and returns the program.
pub(crate) fn cargo_deny() -> anyhow::Result<PathBuf> {
    const NAME: &str = "cargo-deny";
    if !has(NAME) {
        // A download takes seconds, and a build takes minutes.
        if let Ok(Some(programs)) = conda(NAME, &[NAME], NAME) {
            return Ok(programs.join(NAME));
        }
        say(format!("building {NAME}"));
        run(crate::shell::cargo().args(["install", "--locked", "--quiet", NAME]))?;
    }
    Ok(NAME.into())
}

const LOOKS_A_MINUTE: u32 = 600;

/// Waits a moment before a condition is checked again.
#[expect(
    clippy::disallowed_methods,
    reason = "this program has no async runtime"
)]
pub(crate) fn pause() {
    std::thread::sleep(Duration::from_millis(100));
}
