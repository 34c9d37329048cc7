//! The programs and servers that the demo and the tests use, and how each one is installed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::setup::{self, Engine, Need, Unavailable};
use crate::shell::{cache, has, root, say};
use crate::{releases, web};

pub(crate) struct Tool {
    /// The names by which tests ask for it. See `tests/src/needs.rs`.
    names: &'static [&'static str],
    debian: &'static [Need],
    /// Installs the rest.
    install: fn(&mut Tools) -> anyhow::Result<()>,
}

impl Tool {
    const fn debian(names: &'static [&'static str], debian: &'static [Need]) -> Self {
        Self {
            names,
            debian,
            install: |_| Ok(()),
        }
    }

    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        let mut all = FOR_DEMO.iter().chain(FOR_TESTS).chain([&RELEASED]);
        all.find(|tool| tool.names.contains(&name))
    }
}

/// A running Docker engine is enough, even if `dockerd` is not installed here.
const DOCKER_ENGINE: Need = Need {
    installed: || has("dockerd") || setup::engine_answers(),
    packages: &["docker.io"],
};
const BUSYBOX: Need = Need {
    installed: || setup::static_busybox().is_some(),
    packages: &["busybox-static"],
};

pub(crate) const FOR_DEMO: &[Tool] = &[
    Tool {
        names: &["spark", "java"],
        // Spark 3.5 is made for Java 17; Debian 13 begins at 21, where it runs as well.
        debian: &[Need {
            installed: || has("java"),
            packages: &["openjdk-17-jre-headless", "openjdk-21-jre-headless"],
        }],
        install: |tools| setup::fast_venv(&tools.venv, PYTHON_FOR_DEMO),
    },
    Tool::debian(
        &["Rscript"],
        &[Need {
            installed: || has("Rscript"),
            packages: &["r-base-core"],
        }],
    ),
    Tool {
        names: &["docker", "busybox"],
        debian: &[
            // Part of docker.io before Debian 13.
            Need {
                installed: || has("docker"),
                packages: &["docker-cli", "docker.io"],
            },
            DOCKER_ENGINE,
            BUSYBOX,
        ],
        install: |tools| {
            if let Some(started) = setup::docker()? {
                tools.docker = Some(started);
            }
            setup::publisher_image()
        },
    },
];

pub(crate) const FOR_TESTS: &[Tool] = &[
    Tool {
        names: &[
            "Python packages",
            "metaflow",
            "schemathesis",
            "standardwebhooks",
            "uv",
        ],
        debian: &[],
        install: |tools| {
            let metaflow = root().join("sdk/metaflow").display().to_string();
            // The default mode installs an import hook, which is slower than all the rest of each start of Python.
            let mode = "--config-settings=editable_mode=compat";
            setup::fast_venv(
                &tools.venv,
                &[PYTHON_FOR_TESTS, &[mode, "--editable", &metaflow]].concat(),
            )
        },
    },
    // A registry with a password, for private images.
    Tool::debian(
        &["docker-registry"],
        &[
            Need {
                installed: || has("docker-registry"),
                packages: &["docker-registry"],
            },
            Need {
                installed: || has("htpasswd"),
                packages: &["apache2-utils"],
            },
        ],
    ),
    // Tests elect Mesos masters with it. They start the server themselves.
    Tool::debian(
        &["zookeeper"],
        &[Need {
            installed: || Path::new("/usr/share/java/zookeeper.jar").is_file(),
            packages: &["zookeeper"],
        }],
    ),
    // Checks the program that follows applications of Spark.
    Tool::debian(
        &["javac"],
        &[Need {
            installed: || has("javac"),
            packages: &["openjdk-17-jdk-headless", "openjdk-21-jdk-headless"],
        }],
    ),
    // Connects separate machines.
    Tool::debian(
        &["ip"],
        &[Need {
            installed: || has("ip"),
            packages: &["iproute2"],
        }],
    ),
    // Runs the unit of a coordinator on separate machines.
    Tool::debian(
        &["systemctl"],
        &[Need {
            installed: || has("systemctl"),
            packages: &["systemd"],
        }],
    ),
    // Makes clocks jump in the chaos scenario `clock-jump`.
    Tool::debian(
        &["faketime"],
        &[Need {
            installed: || has("faketime"),
            packages: &["faketime"],
        }],
    ),
    Tool::debian(
        &["slurm"],
        &[Need {
            // The path of a normal user does not contain daemons.
            installed: || {
                ["slurmctld", "slurmd", "munged"]
                    .iter()
                    .all(|name| Path::new("/usr/sbin").join(name).is_file())
            },
            packages: &["slurm-wlm"],
        }],
    ),
    Tool {
        names: &["npm"],
        debian: &[],
        install: |_| web::build(),
    },
    Tool {
        names: &["chromium"],
        debian: &[setup::BROWSER],
        install: |_| setup::headless_browser().and_then(|()| web::build()),
    },
    Tool {
        names: &["oidc-provider"],
        debian: &[],
        install: |_| web::install(&root().join("tests/provider")),
    },
    Tool {
        names: &["Azurite"],
        debian: &[],
        install: |_| web::install(&root().join("tests/azurite")),
    },
    Tool {
        names: &["kubelet"],
        // The package of Docker brings containerd.
        debian: &[DOCKER_ENGINE, BUSYBOX],
        install: |_| {
            setup::require_root("start Kubernetes", "run this command as root")?;
            from_conda("Kubernetes", setup::kubernetes()?).map(drop)
        },
    },
    Tool {
        names: &["helm"],
        debian: &[],
        install: |_| {
            from_conda(
                "Helm",
                setup::conda(setup::HELM, &["kubernetes-helm=4.2"], "helm")?,
            )
            .map(drop)
        },
    },
    Tool {
        names: &["weed"],
        debian: &[],
        install: |_| from_conda("SeaweedFS", setup::seaweedfs()?).map(drop),
    },
    Tool {
        names: &["minio"],
        debian: &[],
        install: |_| {
            let programs = setup::conda(setup::MINIO, &["minio-server=2025.01"], "minio")?;
            from_conda("MinIO", programs).map(drop)
        },
    },
    // A virtual machine, for NFS and for control groups v2.
    Tool {
        names: &["qemu"],
        debian: &[
            Need {
                installed: || has("qemu-system-x86_64"),
                packages: &["qemu-system-x86"],
            },
            BUSYBOX,
        ],
        install: |_| setup::kernel(),
    },
];

/// Not in [`FOR_TESTS`], because it compiles, and would wait for the main build.
const RELEASED: Tool = Tool {
    names: &["released programs"],
    debian: &[],
    install: |_| releases::for_tests(),
};

/// Packages from PyPI for the steps of the demo. `pyspark.ml` needs numpy but does not declare it.
const PYTHON_FOR_DEMO: &[&str] = &["pyspark==3.5.8", "numpy<3"];

/// Packages from PyPI: for Python steps, to install their packages, to verify notifications in tests, to test the HTTP API
/// and the Python package with its wheels, and to run notebooks and flows of Metaflow.
const PYTHON_FOR_TESTS: &[&str] = &[
    "hypothesis==6.178.0",
    "polars==2.2.0",
    "pydantic==2.14.4",
    "scipy==1.17.1",
    "pandas==3.1.2",
    "tensorboardX==2.6.4",
    "tqdm==4.70.2",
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

/// The addresses of `meson_launcher::machines`.
const MACHINES: &str = "10.86.0.0/16";

/// The installed programs, as steps and tests need them.
pub(crate) struct Tools {
    /// `PATH` that begins with the Python environment and Spark.
    pub(crate) path: OsString,
    pub(crate) venv: PathBuf,
    /// The Docker engine, if this program started it. It ends with this value.
    docker: Option<Engine>,
}

impl Tools {
    /// Installs nothing.
    pub(crate) fn new() -> anyhow::Result<Self> {
        let venv = cache()?.join("venv");
        Ok(Self {
            path: path_with(&venv)?,
            venv,
            docker: None,
        })
    }

    pub(crate) fn for_demo() -> anyhow::Result<Self> {
        let mut tools = Self::new()?;
        debian(FOR_DEMO)?;
        FOR_DEMO.iter().try_for_each(|tool| tools.install(tool))?;
        Ok(tools)
    }

    pub(crate) fn install(&mut self, tool: &Tool) -> anyhow::Result<()> {
        setup::debian(tool.debian)?;
        (tool.install)(self)
    }

    /// Installs what separate machines need. Only root gets such machines.
    pub(crate) fn install_for_machines(&mut self) -> anyhow::Result<()> {
        let tool = Tool::named("ip").filter(|_| nix::unistd::geteuid().is_root());
        tool.map_or(Ok(()), |it| self.install(it))
    }

    /// Installs all tools that this user can install. Returns the reasons for the others.
    pub(crate) fn install_all(&mut self) -> anyhow::Result<Vec<Unavailable>> {
        let all = || FOR_DEMO.iter().chain(FOR_TESTS);
        // One call of `apt-get` is faster than many. Each tool reports its own missing packages.
        debian(all()).or_else(|error| error.downcast::<Unavailable>().map(drop))?;
        let errors = all().filter_map(|tool| self.install(tool).err());
        errors.map(anyhow::Error::downcast).collect()
    }

    /// Returns the MovieLens sample data that Spark contains.
    pub(crate) fn ratings(&self) -> anyhow::Result<PathBuf> {
        const FILE: &str = "site-packages/pyspark/data/mllib/als/sample_movielens_ratings.txt";
        let versions = std::fs::read_dir(self.venv.join("lib")).into_iter();
        let mut files = versions.flatten().flatten().map(|it| it.path().join(FILE));
        files.find(|it| it.is_file()).with_context(|| {
            format!(
                "cannot find Spark in {}; delete this folder",
                self.venv.display()
            )
        })
    }

    /// Returns the variables with which tests find programs and data.
    pub(crate) fn variables(&self) -> Vec<(&'static str, PathBuf)> {
        let programs = |name| setup::conda_folder(name).join("bin");
        let mut all = vec![
            ("MESON_KUBERNETES", programs(setup::KUBERNETES)),
            ("MESON_HELM", programs(setup::HELM)),
            ("MESON_SEAWEEDFS", programs(setup::SEAWEEDFS)),
            ("MESON_MINIO", programs(setup::MINIO)),
            ("MESON_KERNEL", setup::conda_folder(setup::KERNEL)),
        ];
        all.extend(self.ratings().map(|file| ("MESON_TEST_RATINGS", file)));
        all.retain(|(_, path)| path.exists());
        all
    }
}

fn debian<'a>(tools: impl IntoIterator<Item = &'a Tool>) -> anyhow::Result<()> {
    let needs = tools.into_iter().flat_map(|tool| tool.debian).copied();
    setup::debian(&needs.collect::<Vec<_>>())
}

/// Turns the result of [`setup::conda`] without micromamba into an error.
pub(crate) fn from_conda(name: &str, programs: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    let problem =
        format!("cannot install {name}: it needs micromamba from https://mamba.readthedocs.io");
    Ok(programs.ok_or(Unavailable(problem))?)
}

/// Returns the variables that keep requests to the machines of tests away from a proxy. Clients differ in the spelling that they read.
pub(crate) fn no_proxy() -> [(&'static str, String); 2] {
    let names = ["NO_PROXY", "no_proxy"];
    let of_user = names
        .iter()
        .find_map(|it| std::env::var(it).ok().filter(|it| !it.is_empty()));
    let all = match of_user {
        Some(all) if all == "*" => all,
        Some(list) => format!("{list},{MACHINES}"),
        None => MACHINES.to_owned(),
    };
    names.map(|name| (name, all.clone()))
}

/// Returns a `PATH` that begins with a Python environment.
pub(crate) fn path_with(venv: &Path) -> anyhow::Result<OsString> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::iter::once(venv.join("bin")).chain(std::env::split_paths(&path));
    Ok(std::env::join_paths(folders)?)
}

/// `cargo xtask setup`: installs missing programs and prints how to use them.
pub(crate) fn setup() -> anyhow::Result<()> {
    let mut tools = Tools::new()?;
    for problem in tools.install_all()? {
        say(problem.0);
    }
    say("set these variables in your shell");
    println!("export PATH={}/bin:$PATH", tools.venv.display());
    let ratings = tools.ratings().map(|file| ("RATINGS", file));
    for (name, path) in ratings.into_iter().chain(tools.variables()) {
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
