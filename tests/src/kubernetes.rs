//! A real Kubernetes cluster on this machine, with one node.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use meson_launcher::machines::python_folders;
use meson_launcher::{Device, Process, end_of_log, free_ports, left};
use nix::sys::signal::{Signal, kill};

use crate::needs::{as_root, from_conda, program};
use crate::{DEADLINE, available, binaries, processes, text, wait_for};

/// The image for Pods. It contains busybox and the executor.
pub const IMAGE: &str = "localhost/steps:1";

/// `cargo xtask` sets this variable to the folder with the programs of Kubernetes.
const VARIABLE: &str = "MESON_KUBERNETES";
const PROGRAM: &str = "kubelet";

/// Files of this machine with which Pods run Python, R and Spark.
pub struct Spark {
    pub files: Vec<String>,
    /// The sample data of Spark.
    pub ratings: PathBuf,
}

impl Spark {
    /// Returns `None` if Spark is not installed.
    pub fn find() -> Option<Self> {
        // `cargo xtask test` sets the variable.
        let ratings = PathBuf::from(std::env::var_os("MESON_TEST_RATINGS").unwrap_or_default());
        if !(available("spark", ratings.is_file()) && program("java") && program("Rscript")) {
            return None;
        }
        let environment = ratings
            .ancestors()
            .find(|it| it.join("pyvenv.cfg").is_file());
        let mut files = python_folders(environment.expect("Spark is in an environment"));
        // The first one is its folder `bin`.
        files.remove(0);
        files.insert(1, "/usr".into());
        let settings = std::fs::read_dir("/etc").expect("a folder");
        files.extend(settings.filter_map(|entry| {
            let path = entry.ok()?.path();
            let name = path.file_name()?.to_str()?;
            let is_used =
                ["R", "alternatives", "passwd"].contains(&name) || name.starts_with("java-");
            is_used.then_some(path)
        }));
        let files = files.iter().map(|path| path.display().to_string());
        Some(Self {
            files: files.collect(),
            ratings,
        })
    }
}

/// The cluster ends when this is dropped.
pub struct Kubernetes {
    folder: tempfile::TempDir,
    programs: PathBuf,
    script: Process,
    bridge: Device,
}

impl Kubernetes {
    /// Returns the folder with the programs of Kubernetes. `None`: it is not installed.
    pub fn programs() -> Option<PathBuf> {
        let programs = PathBuf::from(std::env::var_os(VARIABLE)?);
        programs.join(PROGRAM).is_file().then_some(programs)
    }

    /// Returns whether a test may start a cluster.
    pub fn available() -> bool {
        as_root() && from_conda(VARIABLE, PROGRAM).is_some()
    }

    /// Starts a cluster. Returns `None` if Kubernetes is not installed.
    pub fn start() -> Option<Self> {
        Self::start_with(&[])
    }

    /// Starts a cluster whose containers also see these files and folders of this machine, each `PATH` or `PATH:rw`.
    pub fn start_with(mounts: &[String]) -> Option<Self> {
        let programs = Self::available().then(Self::programs)??;
        let folder = tempfile::Builder::new()
            .prefix("kubernetes")
            .tempdir()
            .expect("a folder");
        create_image(folder.path());
        let ports = free_ports(3)
            .expect("free ports")
            .into_iter()
            .map(|port| port.to_string());
        let bridge = Device::reserve("meson-test").expect("a free network");
        let mut script = Command::new("unshare");
        script
            .args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .arg("sh")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("src/kubernetes.sh"))
            .arg(&programs)
            .args(ports)
            .args([
                bridge.name.clone(),
                format!("10.89.{}", bridge.number),
                format!("10.88.{}", bridge.number),
            ])
            .args(mounts)
            .current_dir(&folder);
        let script = Process::spawn(&mut script, &folder.path().join("script.log"))
            .expect("unshare is a part of util-linux");
        let mut cluster = Self {
            folder,
            programs,
            script,
            bridge,
        };
        wait_for("the node is ready", DEADLINE, || {
            cluster.script.check().expect("the script runs");
            let nodes = cluster.try_kubectl(&["get", "nodes", "--no-headers"]);
            text(&nodes).contains(" Ready ").then_some(())
        });
        Some(cluster)
    }

    /// Returns the address of this machine for Pods.
    pub fn host(&self) -> String {
        self.host_address().to_string()
    }

    pub fn host_address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 89, self.bridge.number, 1)
    }

    /// Returns the address of the API server for Pods.
    pub fn api(&self) -> String {
        format!("https://10.88.{}.1", self.bridge.number)
    }

    /// Sends a signal to a component, such as `kube-apiserver`. A killed one starts again.
    pub fn signal(&self, program: &str, signal: Signal) {
        let folder = self.folder.path().canonicalize().expect("our own folder");
        for (pid, line) in processes() {
            let works_here = left::working_directory(pid.as_raw());
            if works_here.is_some_and(|at| at == folder) && line.contains(&format!("/{program} ")) {
                let _ = kill(pid, signal);
            }
        }
    }

    /// Changes the token that the API server expects from `guest`. Its kubeconfig keeps the token `guest`.
    pub fn set_token_of_guest(&self, token: &str) {
        let tokens = format!("admin,admin,1,\"system:masters\"\n{token},guest,2\n");
        std::fs::write(self.folder.path().join("tokens.csv"), tokens).expect("our own folder");
        self.signal("kube-apiserver", Signal::SIGKILL);
        wait_for("the API server has the token", DEADLINE, || {
            let asked = self.try_kubectl(&["auth", "whoami", "--token", token]);
            asked.status.success().then_some(())
        });
    }

    /// Returns the file that configures the network of Pods. The node reads it again after each change.
    pub fn pod_network(&self) -> PathBuf {
        self.folder.path().join("cni/10-test.conflist")
    }

    /// Returns the configuration of a pool that runs Pods in a namespace, with the rights of this user.
    pub fn pool(&self, name: &str, namespace: &str, user: &str) -> String {
        format!(
            r#"
[[pool]]
kind = "kubernetes"
name = "{name}"
namespace = "{namespace}"
kubeconfig = {:?}
image = "{IMAGE}"
executor = {{ image = "{IMAGE}" }}
"#,
            self.kubeconfig(user)
        )
    }

    /// Returns the part of a pool's configuration with which steps find the programs in these folders.
    pub fn path(mounts: &[String]) -> String {
        let folders = mounts.iter().map(|mount| format!("{mount}/bin"));
        let path: Vec<String> = folders.chain(["/bin".to_owned()]).collect();
        format!("environment = {{ PATH = {:?} }}\n", path.join(":"))
    }

    /// Returns the path of a kubeconfig: `admin`, or `guest`, who has no rights.
    pub fn kubeconfig(&self, user: &str) -> PathBuf {
        self.folder.path().join(format!("{user}.kubeconfig"))
    }

    pub fn try_kubectl(&self, arguments: &[&str]) -> Output {
        Command::new(self.programs.join("kubectl"))
            .arg("--kubeconfig")
            .arg(self.kubeconfig("admin"))
            .args(arguments)
            .output()
            .expect("kubectl is installed")
    }

    /// Runs kubectl, and returns its output.
    pub fn kubectl(&self, arguments: &[&str]) -> String {
        let output = self.try_kubectl(arguments);
        assert!(
            output.status.success(),
            "{arguments:?}: {}{}",
            text(&output),
            self.log("kubelet")
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Returns the end of a component's log.
    pub fn log(&self, component: &str) -> String {
        end_of_log(&self.folder.path().join(format!("{component}.log")))
    }
}

impl Drop for Kubernetes {
    fn drop(&mut self) {
        // The first process of the namespace ends with its parent, and all others with it.
        let _ = self.script.end(Signal::SIGKILL);
        let _ = Command::new("ip")
            .args(["link", "delete", &self.bridge.name])
            .status();
    }
}

/// What the image does without a command. Spark starts its executors in the same way as in its own image.
const ENTRYPOINT: &str = r#"
[ "$1" = executor ] || exec sleep 1000000000
options=$(env | grep '^SPARK_JAVA_OPT_' | cut -d= -f2-)
export PATH=/usr/bin:/bin
exec java $options -Xmx"$SPARK_EXECUTOR_MEMORY" -cp "$SPARK_HOME/jars/*" \
    org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend --driver-url "$SPARK_DRIVER_URL" \
    --executor-id "$SPARK_EXECUTOR_ID" --cores "$SPARK_EXECUTOR_CORES" --app-id "$SPARK_APPLICATION_ID" \
    --hostname "$SPARK_EXECUTOR_POD_IP" --resourceProfileId "$SPARK_RESOURCE_PROFILE_ID" \
    --podName "$SPARK_EXECUTOR_POD_NAME"
"#;

/// Creates an image with busybox, the executor and its libraries.
fn create_image(folder: &Path) {
    let root = folder.join("image");
    let copy = |from: &str, to: &str| {
        let to = root.join(to);
        std::fs::create_dir_all(to.parent().expect("it has a name")).expect("our own folder");
        std::fs::copy(from, &to).unwrap_or_else(|error| panic!("cannot copy {from}: {error}"));
    };
    let executor = binaries().join("meson-executor").display().to_string();
    copy("/bin/busybox", "bin/busybox");
    copy(&executor, "meson-executor");
    // Each Pod copies the program, which is very large with its symbols.
    let strip = Command::new("strip")
        .arg(root.join("meson-executor"))
        .status();
    assert!(strip.is_ok_and(|status| status.success()), "cannot strip");
    let libraries = Command::new("ldd").arg(&executor).output();
    let libraries = text(&libraries.expect("ldd is a part of libc"));
    for library in libraries
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
    {
        copy(library, library.trim_start_matches('/'));
    }
    std::fs::create_dir_all(root.join("tmp")).expect("our own folder");
    std::fs::write(root.join("entrypoint"), ENTRYPOINT).expect("our own folder");
    // An image is a tar file with a configuration and a layer, which is a tar file.
    let script = r#"
cd "$1"
chmod 1777 image/tmp
for name in $(/bin/busybox --list); do
    [ -e "image/bin/$name" ] || ln -s busybox "image/bin/$name"
done
# R needs it. It is there if the containers see the programs of this machine.
ln -s /usr/bin/bash image/bin/bash
tar -C image --owner=0 --group=0 -cf layer.tar .
digest=$(sha256sum layer.tar | cut -d' ' -f1)
cat >config.json <<END
{"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]},
 "config": {"Env": ["PATH=/bin"], "Entrypoint": ["/bin/sh", "/entrypoint"]}, "history": [{}]}
END
echo '[{"Config": "config.json", "RepoTags": ["'"$2"'"], "Layers": ["layer.tar"]}]' >manifest.json
tar -cf image.tar config.json manifest.json layer.tar
"#;
    let made = Command::new("sh")
        .args(["-euc", script, "sh"])
        .arg(folder)
        .arg(IMAGE)
        .status();
    assert!(
        made.is_ok_and(|status| status.success()),
        "cannot create an image"
    );
}
