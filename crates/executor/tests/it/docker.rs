//! Steps in containers. These tests need a Docker engine and a static busybox, from which they build an image.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use meson_core::expression::{ArtifactRef, Piece, ResolvedText};
use meson_core::resources::Resources;
use meson_core::run::{FailureClass, LaunchKind};
use meson_core::units::Bytes;
use meson_launcher::{Process, run};
use meson_protocol::task::TaskPayload;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;

use crate::agent::Agent;
use crate::support::{Coordinator, alive, eventually, pid_in, produces, shell, text};

const IMAGE: &str = "meson-executor-test:1";

fn docker(arguments: &[&str]) -> Option<String> {
    let printed = run(Command::new("docker").args(arguments)).ok()?;
    Some(printed.trim().to_owned())
}

/// Builds an image that contains only busybox. Returns the reason if this is not possible.
fn image() -> Result<(), String> {
    static BUILT: OnceLock<Result<(), String>> = OnceLock::new();
    BUILT
        .get_or_init(|| {
            if docker(&["image", "inspect", IMAGE]).is_some() {
                return Ok(());
            }
            let busybox = ["/bin/busybox", "/usr/bin/busybox"]
                .into_iter()
                .find(|p| std::path::Path::new(p).exists());
            let busybox = busybox.ok_or("there is no /bin/busybox (Debian: busybox-static)")?;
            let mut archive = tar::Builder::new(Vec::new());
            archive
                .append_path_with_name(busybox, "bin/busybox")
                .map_err(|e| e.to_string())?;
            for name in [
                "sh", "cat", "echo", "sleep", "id", "mkdir", "true", "pwd", "seq", "test",
            ] {
                let mut header = tar::Header::new_gnu();
                header.set_entry_type(tar::EntryType::Symlink);
                header.set_size(0);
                header.set_mode(0o777);
                archive
                    .append_link(&mut header, format!("bin/{name}"), "busybox")
                    .map_err(|e| e.to_string())?;
            }
            let bytes = archive.into_inner().map_err(|e| e.to_string())?;
            let mut import = Command::new("docker")
                .args(["import", "-", IMAGE])
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()
                .map_err(|e| e.to_string())?;
            std::io::Write::write_all(&mut import.stdin.take().unwrap(), &bytes)
                .map_err(|e| e.to_string())?;
            import
                .wait()
                .map_err(|e| e.to_string())?
                .success()
                .then_some(())
                .ok_or_else(|| "docker import failed".into())
        })
        .clone()
}

macro_rules! needs_docker {
    () => {
        let has_engine = docker(&["version"]).is_some();
        if !(meson_tests::available("docker", has_engine) && meson_tests::needs::program("busybox"))
        {
            return;
        }
        image().unwrap();
    };
}

fn container(task: &str, script: &str) -> TaskPayload {
    let mut payload = shell(task, "");
    payload.spec.kind = LaunchKind::Docker {
        image: IMAGE.to_owned(),
        args: vec![text("-c"), text(script)],
        entrypoint: Some(vec![text("/bin/sh")]),
        mounts: Vec::new(),
    };
    payload
}

/// Waits until the container of a task has created the file `up`.
async fn until_up(agent: &Agent, task: &str) {
    let file = agent.sandbox.join(format!("tasks/{task}/work/up"));
    eventually("the container", || file.exists().then_some(())).await;
}

fn containers_of(task: &str) -> String {
    docker(&["ps", "-aq", "--filter", &format!("label=meson.task={task}")]).unwrap()
}

#[tokio::test]
async fn a_container_gets_its_secret_and_its_log_hides_it() {
    needs_docker!();
    let agent = Agent::start().await;
    let coordinator = Coordinator::start().await;
    let secrets = [("PASSWORD".to_owned(), "hunter2".to_owned())].into();
    coordinator.state().secrets = secrets;
    let mut payload = container("d-1.login.1", "echo ${#PASSWORD} $PASSWORD");
    payload.coordinators = vec![coordinator.server.url()];
    payload.spec.uses_secrets = true;
    agent.succeed(&payload).await;
    coordinator.log_is("d-1.login.1", "stdout", "7 ***\n").await;
}

#[tokio::test]
async fn a_container_has_a_user_name_and_shared_memory() {
    needs_docker!();
    let mut payload = container(
        "d-1.load.1",
        "test -n \"$USER\" && head -c 100000000 /dev/zero > /dev/shm/batch",
    );
    payload.spec.resources.mem = meson_core::units::Bytes::from_mib(512);
    Agent::start().await.succeed(&payload).await;
}

#[tokio::test]
async fn a_container_has_inputs_outputs_mounts_and_limits() {
    needs_docker!();
    let extra = tempfile::tempdir().unwrap();
    std::fs::write(extra.path().join("file"), "mounted").unwrap();
    std::fs::set_permissions(extra.path(), Permissions::from_mode(0o755)).unwrap();
    let allowed = format!("{}:ro", extra.path().display());
    let agent = Agent::with(&[("MESON_EXECUTOR_MOUNTS", &allowed)]).await;
    let coordinator = Coordinator::start().await;
    let mut first = coordinator.shell("d-1.make.1", "printf weights > $MESON_ARTIFACT_MODEL");
    first.spec.produces = vec![produces("model")];
    let model = agent.succeed(&first).await.outputs["model"].clone();

    let mut payload = container(
        "d-1.publish.1",
        r#"set -e; echo out; echo err >&2
           test "$(pwd)" = /meson/work; test "$MESON_OUTPUT" = /meson/output
           test -r "$MESON_LIB/meson/call.py"; test -r "$MESON_VALUES"
           test "$(cat $MESON_INPUT_MODEL)" = weights; test "$(cat $1)" = weights
           mkdir "$MESON_ARTIFACT_REPORT"; echo fine > "$MESON_ARTIFACT_REPORT/page"
           echo 50 half >> $MESON_PROGRESS
           echo page > local; echo 'page={"$file":"/meson/work/local"}' >> $MESON_OUTPUT
           echo "memory=\"$(cat /sys/fs/cgroup/memory.max 2>/dev/null || cat /sys/fs/cgroup/memory/memory.limit_in_bytes)\"" >> $MESON_OUTPUT
           echo "extra=\"$(cat /extra/file)\"" >> $MESON_OUTPUT"#,
    );
    if let LaunchKind::Docker { args, mounts, .. } = &mut payload.spec.kind {
        args.push(text("sh"));
        args.push(ResolvedText(vec![Piece::Path(
            ArtifactRef::from_value(&model).unwrap(),
        )]));
        mounts.push(text(&format!("{}:/extra:ro", extra.path().display())));
    }
    payload.coordinators = vec![coordinator.server.url()];
    payload.spec.inputs = [("model".to_owned(), model)].into();
    payload.spec.outputs = ["page", "memory", "extra"].map(str::to_owned).to_vec();
    payload.spec.produces = vec![produces("report")];
    payload.spec.resources = Resources {
        mem: Bytes::from_mib(64),
        ..Resources::DEFAULT
    };
    let done = agent.succeed(&payload).await;
    assert_eq!(done.outputs["memory"], json!((64 << 20).to_string()));
    assert_eq!(done.outputs["extra"], json!("mounted"));
    assert_eq!(
        ArtifactRef::from_value(&done.outputs["page"])
            .unwrap()
            .bytes,
        Bytes(5)
    );
    assert!(
        ArtifactRef::from_value(&done.outputs["report"])
            .unwrap()
            .directory
    );
    assert_eq!(coordinator.log("d-1.publish.1", "stdout"), "out\n");
    assert_eq!(coordinator.log("d-1.publish.1", "stderr"), "err\n");
    assert_eq!(containers_of("d-1.publish.1"), "");
}

/// Each line tries something that is not allowed in a container, and prints a text if it works.
const ATTACKS: &str = r#"
    cd /tmp 2>/dev/null || cd /meson/work
    busybox cat /agent-etc/shadow && echo read the passwords of the agent
    busybox touch /agent-etc/owned && echo wrote to the agent
    busybox touch /bin/owned && echo wrote to the image
    busybox kill -9 $NEIGHBOR && echo killed a neighbor
    test -e /proc/$NEIGHBOR && echo saw a neighbor
    test "$(busybox id -u)" = 0 && echo is root
    busybox grep -q 'CapBnd:.*[1-9a-f]' /proc/self/status && echo has capabilities
    busybox grep -q 'NoNewPrivs:.*0' /proc/self/status && echo may gain privileges
    busybox env | busybox grep secret && echo has the token of the attempt
    for name in stdout progress output; do
        busybox rm /meson/$name
        busybox ln -s /agent-etc/shadow /meson/$name
        busybox ln -s /etc/shadow /meson/$name
    done
    busybox head -c 2000 /dev/zero
    busybox sleep 1
    true"#;

#[tokio::test]
async fn a_container_reaches_only_its_own_files_and_processes() {
    needs_docker!();
    let agent = Agent::with(&[("MESON_EXECUTOR_MOUNTS", "/etc")]).await;
    let coordinator = Coordinator::start().await;
    let neighbor = agent.launch(&shell("d-9.b.1", "echo $$ > pid; exec sleep 600"));
    let pid = pid_in(&agent.sandbox.join("tasks/d-9.b.1/work/pid")).await;

    let mut payload = container("d-9.a.1", ATTACKS);
    payload.spec.env = [("NEIGHBOR".to_owned(), text(&pid.to_string()))].into();
    payload.coordinators = vec![coordinator.server.url()];
    if let LaunchKind::Docker { mounts, .. } = &mut payload.spec.kind {
        mounts.push(text("/etc:/agent-etc"));
    }
    let task = agent.launch(&payload);
    // The container has replaced the file with its outputs by a link, so the step fails.
    agent.end(&task).await;
    let log = eventually("the log", || {
        let log = coordinator.log("d-9.a.1", "stdout");
        (log.len() >= 2000).then_some(log)
    })
    .await;
    assert_eq!(log, "\0".repeat(2000), "{log}");
    let errors = coordinator.log("d-9.a.1", "stderr");
    assert!(!errors.contains("root:"), "{errors}");
    assert!(alive(pid));
    agent.kill(&neighbor, Duration::ZERO);

    let agent = Agent::start().await;
    agent.fail_for_good(&payload, "cannot mount /etc").await;
}

#[tokio::test]
async fn a_failed_container_fails_the_step() {
    needs_docker!();
    let agent = Agent::start().await;
    let failure = agent
        .fail(&container("d-2.a.1", "echo broken >&2; exit 4"))
        .await;
    assert_eq!(failure.message, "exit status 4\nbroken");
    assert_eq!(
        (failure.class, failure.retryable),
        (FailureClass::Step, true)
    );
    let mut payload = container("d-2.b.1", "");
    payload.spec.kind = LaunchKind::Docker {
        image: IMAGE.to_owned(),
        args: Vec::new(),
        entrypoint: Some(vec![text("/no/such/program")]),
        mounts: Vec::new(),
    };
    agent.fail_for_good(&payload, "/no/such/program").await;
    assert_eq!(containers_of("d-2.b.1"), "");
}

#[tokio::test]
async fn a_missing_image_is_named_with_the_pull_error() {
    needs_docker!();
    let agent = Agent::start().await;
    let mut payload = container("d-3.a.1", "true");
    if let LaunchKind::Docker { image, .. } = &mut payload.spec.kind {
        // No registry listens on this port.
        *image = "127.0.0.1:9/no/such-image:3".to_owned();
    }
    let failure = agent.fail(&payload).await;
    assert!(
        failure.message.contains("127.0.0.1:9/no/such-image:3")
            && failure.message.contains("cannot pull"),
        "{failure:?}"
    );
}

#[tokio::test]
async fn a_killed_container_gets_its_grace_period() {
    needs_docker!();
    let agent = Agent::start().await;
    let payload = container(
        "d-4.a.1",
        "trap 'echo saved; exit 0' TERM; echo up > /meson/work/up; while :; do sleep 0.1; done",
    );
    let task = agent.launch(&payload);
    until_up(&agent, "d-4.a.1").await;
    agent.stop(&task, Duration::from_secs(10)).await;
    assert_eq!(
        std::fs::read_to_string(agent.sandbox.join("logs/d-4.a.1/stdout")).unwrap(),
        "saved\n"
    );
    assert_eq!(containers_of(&task), "");
}

#[tokio::test]
async fn containers_of_a_dead_executor_are_removed() {
    needs_docker!();
    let mut agent = Agent::start().await;
    let task = agent.launch(&container("d-5.a.1", "echo up > /meson/work/up; sleep 600"));
    until_up(&agent, "d-5.a.1").await;
    kill(Pid::from_raw(agent.executor_pid()), Signal::SIGKILL).unwrap();
    agent.exited().await;
    assert_eq!(containers_of(&task), "", "{}", agent.log());

    // If the guard is killed too, the next process of the same executor removes the container.
    let id = format!("agent-of-{}", std::process::id());
    let agent_id = [("MESOS_SLAVE_ID", id.as_str())];
    let mut agent = Agent::with(&agent_id).await;
    let task = agent.launch(&container("d-5.b.1", "echo up > /meson/work/up; sleep 600"));
    until_up(&agent, "d-5.b.1").await;
    let executor = agent.executor_pid();
    kill(Pid::from_raw(agent.guard_pid()), Signal::SIGSTOP).unwrap();
    kill(Pid::from_raw(executor), Signal::SIGKILL).unwrap();
    kill(Pid::from_raw(agent.guard_pid()), Signal::SIGKILL).unwrap();
    agent.exited().await;
    assert_ne!(containers_of(&task), "");
    let _next = Agent::with(&agent_id).await;
    eventually("the removal", || {
        containers_of(&task).is_empty().then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_missing_engine_is_an_infrastructure_failure() {
    let agent = Agent::with(&[("DOCKER_HOST", "unix:///no/such/socket")]).await;
    let failure = agent.fail(&container("d-6.a.1", "true")).await;
    assert_eq!(failure.class, FailureClass::Infrastructure);
    assert!(
        failure.message.contains("unix:///no/such/socket"),
        "{failure:?}"
    );
}

#[tokio::test]
async fn the_usage_of_a_container_is_measured() {
    needs_docker!();
    let agent = Agent::start().await;
    let mut payload = container("d-7.a.1", "x=$(seq 1 5000000); sleep 3");
    payload.spec.resources.mem = Bytes::from_mib(512);
    let used = agent.succeed(&payload).await.usage;
    assert!(used.peak_rss_bytes >= 30 << 20, "{used:?}");
    assert!(used.peak_rss_bytes < 512 << 20, "{used:?}");
    assert!(used.cpu_ms >= 50 && used.wall_ms >= 3_000, "{used:?}");
}

#[tokio::test]
async fn a_container_above_its_memory_is_out_of_memory() {
    needs_docker!();
    let agent = Agent::start().await;
    let mut payload = container("d-8.a.1", "x=$(seq 1 60000000)");
    payload.spec.resources.mem = Bytes::from_mib(64);
    let failure = agent.fail(&payload).await;
    assert_eq!(failure.class, FailureClass::OutOfMemory, "{failure:?}");
    assert!(
        failure.message.starts_with("out of memory"),
        "{}",
        failure.message
    );
    assert_eq!(containers_of("d-8.a.1"), "");
}

/// A registry on this machine with the user `ada` and the password `right`. It ends when this is dropped.
struct Registry {
    _process: Process,
    address: String,
    folder: tempfile::TempDir,
}

impl Registry {
    async fn start() -> Option<Self> {
        let folder = tempfile::tempdir().unwrap();
        let users = run(Command::new("htpasswd").args(["-Bbn", "ada", "right"])).ok()?;
        std::fs::write(folder.path().join("users"), users).unwrap();
        let address = format!("127.0.0.1:{}", meson_tests::free_port());
        let config = format!(
            "{{version: 0.1, http: {{addr: '{address}'}}, storage: {{filesystem: {{rootdirectory: '{root}/images'}}}}, \
             auth: {{htpasswd: {{realm: test, path: '{root}/users'}}}}}}",
            root = folder.path().display()
        );
        std::fs::write(folder.path().join("config.yml"), config).unwrap();
        let mut serve = Command::new("docker-registry");
        serve.arg("serve").arg(folder.path().join("config.yml"));
        let registry = Self {
            _process: Process::spawn(&mut serve, &folder.path().join("log")).ok()?,
            address,
            folder,
        };
        eventually("the registry", || {
            std::net::TcpStream::connect(&registry.address).ok()
        })
        .await;
        Some(registry)
    }

    /// Returns a folder with this Docker configuration.
    fn config(&self, name: &str, config: serde_json::Value) -> String {
        let folder = self.folder.path().join(name);
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("config.json"), config.to_string()).unwrap();
        folder.display().to_string()
    }
}

#[tokio::test]
async fn private_image_needs_the_login_of_the_user() {
    needs_docker!();
    let Some(registry) = Registry::start().await else {
        meson_tests::available("docker-registry", false);
        return;
    };
    let address = &registry.address;
    let login = |name, auth| {
        registry.config(
            name,
            serde_json::json!({"auths": {address: {"auth": auth}}}),
        )
    };
    // "ada:right" and "ada:wrong"
    let (right, wrong) = (
        login("right", "YWRhOnJpZ2h0"),
        login("wrong", "YWRhOndyb25n"),
    );
    let none = registry.config("none", serde_json::json!({}));
    let helped = registry.config(
        "helped",
        serde_json::json!({"credHelpers": {address: "test"}}),
    );
    let helper = format!("{helped}/docker-credential-test");
    let script =
        "#!/bin/sh\ncat > /dev/null; echo '{\"Username\": \"ada\", \"Secret\": \"right\"}'";
    std::fs::write(&helper, script).unwrap();
    std::fs::set_permissions(&helper, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{helped}:/usr/bin:/bin");

    let private = format!("{address}/private:1");
    docker(&["tag", IMAGE, &private]).unwrap();
    docker(&["--config", &right, "push", &private]).unwrap();
    let mut payload = container("d-1.private.1", "true");
    if let LaunchKind::Docker { image, .. } = &mut payload.spec.kind {
        image.clone_from(&private);
    }
    for (config, problem) in [
        (none, Some("the agent has no login")),
        (wrong, Some("the registry refuses the login")),
        (right, None),
        (helped, None),
    ] {
        docker(&["rmi", &private]);
        let agent = Agent::with(&[("DOCKER_CONFIG", &config), ("PATH", &path)]).await;
        match problem {
            None => drop(agent.succeed(&payload).await),
            Some(problem) => agent.fail_for_good(&payload, problem).await,
        }
    }
    docker(&["rmi", &private]);
}
