//! The configuration of a step's container.
//!
//! A container has fewer permissions than a process of the same user. It has no capabilities, cannot gain privileges,
//! and has its own network, unless the pool names one for gangs.
//! It sees only the task folder and the folders that the pool allows ([`super::mounts`]).

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use bollard::models::{
    ContainerCreateBody, DeviceRequest, HostConfig, HostConfigLogConfig, ImageInspect, Mount,
    PortBinding, ResourcesUlimits,
};
use meson_core::resources::Resources;
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::token::Secret;

use super::label;
use super::mounts::bind;
use crate::attempt::layout::{CONTAINER_ROOT, Layout};
use crate::attempt::render::{LocalArtifacts, Quoting, render};
use crate::environment;
use crate::failure::TaskFailure;
use crate::settings::Settings;
use crate::setup::secrets::Secrets;
use crate::setup::{library, models};

/// The limit for processes and threads in a container. It is half of the default limit of the machine
/// (`kernel.pid_max`, 32768), so that one step cannot use all.
const MAX_PIDS: i64 = 16_384;

/// The user of the processes in a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContainerUser {
    pub uid: u32,
    pub gid: u32,
}

impl ContainerUser {
    /// The user `nobody`. The image does not need to contain it.
    const NOBODY: Self = Self {
        uid: 65_534,
        gid: 65_534,
    };

    /// Returns the user of the executor, so that the executor can delete the files of the container. Returns `nobody`
    /// instead of root.
    pub fn of_executor() -> Self {
        let (uid, gid) = (nix::unistd::geteuid(), nix::unistd::getegid());
        if uid.is_root() {
            return Self::NOBODY;
        }
        Self {
            uid: uid.as_raw(),
            gid: gid.as_raw(),
        }
    }
}

/// A container that will be created.
#[derive(Debug, Clone)]
pub struct Container {
    /// The name, which is unique in the Docker engine.
    pub name: String,
    pub image: String,
    pub user: ContainerUser,
    /// The UUIDs of its GPUs. Without them, Docker takes the first GPUs of the machine.
    pub gpus: Vec<String>,
    /// The log for its observer. Only Python is known to accept that, because the program is in the image.
    pub log: Option<PathBuf>,
    network: Option<String>,
    args: Vec<String>,
    entrypoint: Option<Vec<String>>,
    env: BTreeMap<String, String>,
    /// Further variables with the values of secrets.
    secrets: BTreeMap<String, Secret>,
    mounts: Vec<Mount>,
    labels: HashMap<String, String>,
    resources: Resources,
    ports: Vec<u16>,
}

impl Container {
    /// `env` is the complete environment except for secrets, with paths in the container.
    pub fn for_step(
        spec: &LaunchSpec,
        env: BTreeMap<String, String>,
        secrets: &Secrets,
        artifacts: &LocalArtifacts,
        host: &Layout,
        settings: &Settings,
    ) -> Result<Self, TaskFailure> {
        let LaunchKind::Docker {
            image,
            args,
            entrypoint,
            mounts,
        } = &spec.kind
        else {
            return Err(TaskFailure::infrastructure(
                "cannot run this kind of step in a container; this is a bug in Meson",
            ));
        };
        let inside = host.in_container();
        let words = |texts: &[_]| {
            texts
                .iter()
                .map(|t| render(t, Quoting::Plain, artifacts, &inside))
                .collect::<Result<Vec<_>, _>>()
        };
        let mut binds = vec![
            super::mounts::folder(host.root(), CONTAINER_ROOT, false),
            super::mounts::folder(&settings.library(), library::IN_CONTAINER, true),
        ];
        for mount in mounts {
            let mount = render(mount, Quoting::Plain, artifacts, host)?;
            binds.push(bind(&mount, host, &settings.mounts)?);
        }
        let mut env = env;
        crate::setup::python::add_import_path(&inside, &mut env);
        library::set_variables(Path::new(library::IN_CONTAINER), &mut env);
        if spec.image.is_some() {
            environment::limit_threads(spec, &mut env);
            let scratch = inside.for_step(&inside.scratch()).display().to_string();
            for name in ["HOME", "TMPDIR", "MESON_SCRATCH"] {
                env.entry(name.to_owned())
                    .or_insert_with(|| scratch.clone());
            }
        }
        // The image may not contain a home directory for the user.
        env.entry("HOME".to_owned())
            .or_insert_with(|| inside.for_step(&inside.work()).display().to_string());
        // Nor may it know the user id. PyTorch then needs this name.
        env.entry("USER".to_owned())
            .or_insert_with(|| "meson".to_owned());
        let mut labels = super::labels(settings);
        labels.extend(
            [
                (label::RUN, spec.task.run.to_string()),
                (label::STEP, spec.task.step.clone()),
                (label::ATTEMPT, spec.task.attempt.0.to_string()),
                (label::TASK, spec.task.to_string()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        Ok(Self {
            name: format!("meson-{}", spec.task),
            image: image.clone(),
            gpus: Vec::new(),
            log: None,
            network: settings
                .gang_network
                .clone()
                .filter(|_| spec.hosts.len() > 1),
            args: words(args)?,
            entrypoint: entrypoint.as_deref().map(words).transpose()?,
            env,
            secrets: secrets.variables().clone(),
            user: ContainerUser::of_executor(),
            mounts: binds,
            labels,
            resources: spec.resources,
            ports: spec.ports.clone(),
        })
    }

    /// Returns whether it runs a command of the workflow, such as a function, and not a program of the image.
    pub(crate) fn runs_command(&self) -> bool {
        self.env.contains_key(environment::IMAGE)
    }

    pub(crate) fn mount_models(&mut self, folder: &Path) {
        self.mounts
            .push(super::mounts::folder(folder, models::IN_CONTAINER, false));
    }

    /// Replaces the long message of the engine if the image lacks the program of a command.
    pub(super) fn explain(&self, failure: TaskFailure) -> TaskFailure {
        let is_missing = self.runs_command() && failure.0.message.contains("not found in $PATH");
        match self.entrypoint.iter().flatten().next() {
            Some(program) if is_missing => TaskFailure::not_in_image(program, &self.image),
            _ => failure,
        }
    }

    /// Returns the request that creates the container.
    pub(super) fn body(&self, image: &ImageInspect) -> ContainerCreateBody {
        let config = image.config.as_ref();
        let own_directory = config
            .and_then(|c| c.working_dir.as_ref())
            .is_some_and(|d| !d.is_empty() && d != "/" && !self.runs_command());
        let gpus = (self.resources.gpus > 0).then(|| {
            vec![DeviceRequest {
                count: self
                    .gpus
                    .is_empty()
                    .then_some(i64::from(self.resources.gpus)),
                device_ids: (!self.gpus.is_empty()).then(|| self.gpus.clone()),
                capabilities: Some(vec![vec!["gpu".to_owned()]]),
                ..Default::default()
            }]
        });
        // A port has the same number inside and outside, because other tasks of the gang connect to it.
        let ports = || self.ports.iter().map(|port| (*port, format!("{port}/tcp")));
        let published = |(port, name): (u16, String)| {
            let binding = PortBinding {
                host_port: Some(port.to_string()),
                ..Default::default()
            };
            (name, Some(vec![binding]))
        };
        let any_ports = !self.ports.is_empty() && self.network.as_deref() != Some("host");
        let mut env = self.env.clone();
        if let Some(path) = env.get_mut(library::PYTHON_PATH)
            && (*path == library::IN_CONTAINER || self.runs_command())
            && let Some(own) = variable(image, library::PYTHON_PATH)
        {
            // The packages of the image stay visible, unless a `docker` step has set the variable.
            *path = format!("{path}:{own}");
        }
        if self.runs_command() && variable(image, models::VARIABLE).is_none() {
            env.entry(models::VARIABLE.to_owned())
                .or_insert_with(|| models::IN_CONTAINER.to_owned());
        }
        if let Some(log) = &self.log {
            let own = env.get(meson_observer::PRELOAD).cloned();
            let own = own.as_deref().or(variable(image, meson_observer::PRELOAD));
            let library = format!("{}/{}", library::IN_CONTAINER, library::OBSERVER);
            env.extend(crate::process::observer::variables(&library, log, own));
        }
        let env = env.iter().map(|(name, value)| (name, value.as_str()));
        let secrets = self.secrets.iter();
        let env = env.chain(secrets.map(|(name, value)| (name, value.expose())));
        ContainerCreateBody {
            exposed_ports: any_ports.then(|| ports().map(|(_, name)| name).collect()),
            image: Some(self.image.clone()),
            cmd: (!self.args.is_empty()).then(|| self.args.clone()),
            entrypoint: self.entrypoint.clone(),
            env: Some(env.map(|(name, value)| format!("{name}={value}")).collect()),
            working_dir: (!own_directory).then(|| format!("{CONTAINER_ROOT}/work")),
            user: Some(format!("{}:{}", self.user.uid, self.user.gid)),
            labels: Some(self.labels.clone()),
            host_config: Some(HostConfig {
                mounts: Some(self.mounts.clone()),
                cap_drop: Some(vec!["ALL".to_owned()]),
                security_opt: Some(vec!["no-new-privileges".to_owned()]),
                pids_limit: Some(MAX_PIDS),
                // The executor stores the logs. A second copy by Docker would fill the disk.
                log_config: Some(HostConfigLogConfig {
                    typ: Some("none".to_owned()),
                    config: None,
                }),
                memory: limit(self.resources.mem.0),
                // The sum of memory and swap. So the step cannot use swap.
                memory_swap: limit(self.resources.mem.0),
                // The default of 64 MiB is too small for the data loaders of PyTorch. The limit above includes it.
                shm_size: limit(self.resources.mem.0.max(64 << 20)),
                nano_cpus: limit(self.resources.cpu_limit().0.saturating_mul(1_000_000)),
                // NCCL locks memory.
                ulimits: gpus.is_some().then(|| {
                    vec![ResourcesUlimits {
                        name: Some("memlock".to_owned()),
                        soft: limit(self.resources.mem.0),
                        hard: limit(self.resources.mem.0),
                    }]
                }),
                device_requests: gpus,
                network_mode: self.network.clone(),
                port_bindings: any_ports.then(|| ports().map(published).collect()),
                ..Default::default()
            }),
            ..Default::default()
        }
    }
}

/// Returns an environment variable of an image.
fn variable<'a>(image: &'a ImageInspect, name: &str) -> Option<&'a str> {
    let variables = image.config.as_ref()?.env.as_ref()?.iter();
    let mut values = variables.filter_map(|text| text.strip_prefix(name)?.strip_prefix('='));
    values.next().filter(|path| !path.is_empty())
}

/// Converts a limit. Docker interprets 0 as no limit, and refuses less than 6 MB of memory.
fn limit(amount: u64) -> Option<i64> {
    i64::try_from(amount).ok().filter(|amount| *amount > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn container(ports: &[u16]) -> Container {
        Container {
            name: "meson-t".to_owned(),
            image: "i".to_owned(),
            gpus: Vec::new(),
            log: None,
            network: None,
            args: Vec::new(),
            entrypoint: None,
            env: BTreeMap::new(),
            secrets: BTreeMap::new(),
            user: ContainerUser::NOBODY,
            mounts: Vec::new(),
            labels: HashMap::new(),
            resources: Resources::DEFAULT,
            ports: ports.to_vec(),
        }
    }

    #[test]
    fn secrets_are_only_in_the_environment() {
        let mut container = container(&[]);
        container.env = [("MODE".to_owned(), "fast".to_owned())].into();
        container.secrets = [("PASSWORD".to_owned(), Secret::from("hunter2"))].into();
        assert!(!format!("{container:?}").contains("hunter2"));
        let mut body = container.body(&ImageInspect::default());
        let env = body.env.take().unwrap();
        assert_eq!(env, ["MODE=fast", "PASSWORD=hunter2"]);
        assert!(!serde_json::to_string(&body).unwrap().contains("hunter2"));
    }

    #[test]
    fn packages_of_the_image_stay_visible() {
        let mut container = container(&[]);
        library::set_variables(Path::new(library::IN_CONTAINER), &mut container.env);
        let image = serde_json::json!({"Config": {"Env": ["PATH=/bin", "PYTHONPATH=/app"]}});
        let image: ImageInspect = serde_json::from_value(image).unwrap();
        let env = container.body(&image).env.unwrap();
        assert!(
            env.contains(&"PYTHONPATH=/meson-lib:/app".to_owned()),
            "{env:?}"
        );
    }

    #[test]
    fn ports_are_published_with_the_same_numbers() {
        let body = |ports: &[u16]| {
            let body = container(ports).body(&ImageInspect::default());
            serde_json::to_value(body).unwrap()
        };
        let two = body(&[31_002, 31_007]);
        assert_eq!(
            two["HostConfig"]["PortBindings"],
            serde_json::json!({
                "31002/tcp": [{"HostPort": "31002"}],
                "31007/tcp": [{"HostPort": "31007"}],
            })
        );
        assert_eq!(
            two["ExposedPorts"],
            serde_json::json!({"31002/tcp": {}, "31007/tcp": {}})
        );
        assert!(body(&[]).get("ExposedPorts").is_none());
        assert!(body(&[])["HostConfig"].get("PortBindings").is_none());
    }

    #[test]
    fn gpus_are_requested_by_their_uuids() {
        let mut container = container(&[]);
        (container.resources.gpus, container.gpus) = (1, vec!["GPU-bb".to_owned()]);
        let body = serde_json::to_value(container.body(&ImageInspect::default())).unwrap();
        assert_eq!(
            body["HostConfig"]["DeviceRequests"],
            serde_json::json!([{"DeviceIDs": ["GPU-bb"], "Capabilities": [["gpu"]]}])
        );
    }

    #[test]
    fn a_container_never_runs_as_root() {
        assert_ne!(ContainerUser::of_executor().uid, 0);
    }
}
