//! An operator's additions to the Pods of a pool.

use std::collections::BTreeSet;

use k8s_openapi::DeepMerge;
use k8s_openapi::api::core::v1::{Container, EnvVar, Pod, PodSpec, PodTemplateSpec, VolumeMount};
use serde_json::Value;

/// The container that runs the step.
pub(crate) const STEP: &str = "step";
/// The container that installs the executor.
pub(crate) const EXECUTOR: &str = "executor";
pub(crate) const WORK: &str = "/meson";
pub(crate) const SECRET_FOLDER: &str = "/meson-task";
/// The prefix of Meson's labels and annotations.
const PREFIX: &str = "meson-workflows/";
const OWN_VOLUMES: [&str; 3] = ["work", "task", "cache"];

const LEAVE: &str = "remove it";
const USER: &str = "use `user` of the pool";
const RESOURCES: &str = "steps request it with `resources`";
const NO_PRIVILEGES: &str = "steps have no privileges, so remove it";

/// Fields of the Pod that Meson relies on, each with a remedy.
const OWN_FIELDS: [(&str, &str); 13] = [
    ("/metadata/name", LEAVE),
    ("/metadata/generateName", LEAVE),
    ("/metadata/namespace", "use `namespace` of the pool"),
    ("/metadata/ownerReferences", LEAVE),
    ("/metadata/finalizers", LEAVE),
    ("/spec/restartPolicy", "steps have `retries`"),
    ("/spec/activeDeadlineSeconds", "steps have `timeout`"),
    ("/spec/nodeName", "use `labels` in `[pool.nodes]`"),
    ("/spec/hostNetwork", NO_PRIVILEGES),
    ("/spec/hostPID", NO_PRIVILEGES),
    ("/spec/securityContext/runAsUser", USER),
    ("/spec/securityContext/runAsGroup", USER),
    ("/spec/securityContext/runAsNonRoot", USER),
];

/// The same for Meson's two containers.
const OWN_CONTAINER_FIELDS: [(&str, &str); 14] = [
    ("/image", "use `image` and `executor.image` of the pool"),
    ("/command", LEAVE),
    ("/args", LEAVE),
    ("/workingDir", LEAVE),
    ("/restartPolicy", LEAVE),
    ("/readinessProbe", LEAVE),
    ("/terminationMessagePath", LEAVE),
    ("/terminationMessagePolicy", LEAVE),
    ("/resources/requests/cpu", RESOURCES),
    ("/resources/requests/memory", RESOURCES),
    ("/resources/limits/memory", RESOURCES),
    ("/securityContext/runAsUser", USER),
    ("/securityContext/privileged", NO_PRIVILEGES),
    ("/securityContext/allowPrivilegeEscalation", NO_PRIVILEGES),
];

/// A part of a Pod without the fields that Meson relies on.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PodTemplate(PodTemplateSpec);

impl PodTemplate {
    /// Reads YAML or JSON with `metadata` and `spec`.
    ///
    /// # Errors
    /// The text is no Pod, or it has a field that is unknown or Meson's own.
    pub fn parse(text: &str, gpu_resource: &str) -> Result<Self, String> {
        let mut value: Value = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        let Some(fields) = value.as_object_mut() else {
            return Err("expected the keys `metadata` and `spec`".to_owned());
        };
        fields.retain(|name, _| !matches!(name.as_str(), "apiVersion" | "kind"));
        quote_quantities(&mut value, false);
        let template: PodTemplateSpec =
            serde_json::from_value(value.clone()).map_err(|error| error.to_string())?;
        let known = serde_json::to_value(&template).map_err(|error| error.to_string())?;
        if let Some(path) = unknown_field(&value, &known) {
            return Err(format!("a Pod has no field {}", &path[1..]));
        }
        match own_field(&value, gpu_resource) {
            Some((path, remedy)) => Err(format!("Meson sets {path}; {remedy}")),
            None => Ok(Self(template)),
        }
    }

    /// Adds the template to a Pod. Its values replace Meson's defaults.
    pub(crate) fn apply(&self, pod: &mut Pod) {
        let PodTemplateSpec { metadata, mut spec } = self.0.clone();
        // Kubernetes would replace the list.
        let tolerations = spec.as_mut().and_then(|spec| spec.tolerations.take());
        pod.metadata.merge_from(metadata.unwrap_or_default());
        pod.spec.merge_from(spec);
        if let (Some(spec), Some(more)) = (&mut pod.spec, tolerations) {
            spec.tolerations.get_or_insert_default().extend(more);
        }
    }
}

/// Kubernetes accepts `cpu: 2`, but its types read only `cpu: "2"`.
fn quote_quantities(value: &mut Value, are_quantities: bool) {
    match value {
        Value::Number(number) if are_quantities => *value = number.to_string().into(),
        Value::Array(items) => items.iter_mut().for_each(|it| quote_quantities(it, false)),
        Value::Object(fields) => {
            for (name, field) in fields {
                let is_list = matches!(name.as_str(), "limits" | "requests" | "overhead");
                quote_quantities(field, are_quantities || is_list);
            }
        }
        _ => {}
    }
}

/// Returns the path of a value that the types of Kubernetes have dropped.
fn unknown_field(given: &Value, known: &Value) -> Option<String> {
    match given {
        Value::Object(fields) => fields.iter().find_map(|(name, field)| {
            let rest = match known.get(name) {
                Some(known) => unknown_field(field, known)?,
                None if field.is_null() => return None,
                None => String::new(),
            };
            Some(format!(".{name}{rest}"))
        }),
        Value::Array(items) => items.iter().enumerate().find_map(|(index, item)| {
            Some(format!(
                "[{index}]{}",
                unknown_field(item, known.get(index)?)?
            ))
        }),
        _ => None,
    }
}

/// Returns a field that Meson relies on, and a remedy.
fn own_field(pod: &Value, gpu_resource: &str) -> Option<(String, &'static str)> {
    let first = |value: &Value, fields: &[(&str, &'static str)]| {
        let (path, remedy) = fields.iter().find(|it| value.pointer(it.0).is_some())?;
        Some((path[1..].replace('/', ".").replace("~1", "/"), *remedy))
    };
    let list = |value: &Value, path: &str| {
        let items = value.pointer(path).and_then(Value::as_array);
        items.cloned().unwrap_or_default()
    };
    let has = |item: &Value, key: &str, names: &[&str]| {
        let name = item[key].as_str()?;
        names.contains(&name).then(|| name.to_owned())
    };
    if let Some(found) = first(pod, &OWN_FIELDS) {
        return Some(found);
    }
    let maps = ["labels", "annotations"].map(|it| pod["metadata"][it].as_object());
    let mut keys = maps.into_iter().flatten().flat_map(|map| map.keys());
    if let Some(key) = keys.find(|key| key.starts_with(PREFIX)) {
        return Some((key.clone(), LEAVE));
    }
    let volumes = list(pod, "/spec/volumes");
    if let Some(name) = volumes.iter().find_map(|it| has(it, "name", &OWN_VOLUMES)) {
        return Some((format!("the volume {name}"), "choose another name"));
    }
    let gpus = format!("/resources/limits/{}", gpu_resource.replace('/', "~1"));
    let containers = [
        list(pod, "/spec/containers"),
        list(pod, "/spec/initContainers"),
    ];
    containers.iter().flatten().find_map(|container| {
        let name = has(container, "name", &[STEP, EXECUTOR])?;
        let mounts = list(container, "/volumeMounts");
        let mut mounts = mounts.iter();
        let mount = mounts.find_map(|it| has(it, "mountPath", &[WORK, SECRET_FOLDER]));
        let (field, remedy) = first(container, &OWN_CONTAINER_FIELDS)
            .or_else(|| first(container, &[(&gpus, RESOURCES)]))
            .or_else(|| Some((format!("the folder {}", mount?), "choose another path")))?;
        Some((format!("{field} of the container {name}"), remedy))
    })
}

pub(crate) fn variable(name: &str, value: &str) -> EnvVar {
    EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        ..EnvVar::default()
    }
}

/// Returns the mount of a volume, or of one of its folders.
pub(crate) fn volume_mount(volume: &str, path: &str, folder: Option<String>) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        sub_path: folder,
        ..VolumeMount::default()
    }
}

fn containers(spec: &PodSpec) -> impl Iterator<Item = &Container> {
    let init = spec.init_containers.iter().flatten();
    spec.containers.iter().chain(init)
}

fn mounted<'a>(containers: impl Iterator<Item = &'a Container>) -> BTreeSet<String> {
    let mounts = containers.flat_map(|it| it.volume_mounts.iter().flatten());
    mounts.map(|mount| mount.name.clone()).collect()
}

/// Mounts volumes of the templates in the container of the step. Each is `VOLUME[/FOLDER]:PATH[:ro]`.
///
/// Only volumes that no container mounts are available: the others may contain the secrets of a sidecar, or be read-only.
/// Unused volumes are removed, because Kubernetes would place the Pod where it can attach them.
///
/// # Errors
/// A mount is invalid, or names no such volume.
pub(crate) fn mount(spec: &mut PodSpec, mounts: &[String]) -> Result<(), String> {
    let used = mounted(containers(spec));
    let volumes = spec.volumes.iter().flatten().map(|it| it.name.clone());
    let available: Vec<String> = volumes.filter(|it| !used.contains(it)).collect();
    for text in mounts {
        let invalid = |problem: &str| format!("cannot mount {text:?}: {problem}");
        let (source, path, read_only) = match text.split(':').collect::<Vec<_>>()[..] {
            [source, path] | [source, path, "rw"] => (source, path, false),
            [source, path, "ro"] => (source, path, true),
            _ => return Err(invalid("write it like \"datasets:/data:ro\"")),
        };
        let source = source.trim_matches('/');
        let (name, folder) = source.split_once('/').unwrap_or((source, ""));
        if !available.iter().any(|it| it == name) {
            return Err(invalid(&format!(
                "on Kubernetes, it must begin with a volume of the pool's `pod_template`; these are {available:?}"
            )));
        }
        let mount = VolumeMount {
            read_only: read_only.then_some(true),
            ..volume_mount(name, path, (!folder.is_empty()).then(|| folder.to_owned()))
        };
        if let Some(step) = spec.containers.first_mut() {
            step.volume_mounts.get_or_insert_default().push(mount);
        }
    }
    let mut used = mounted(containers(spec));
    let devices = containers(spec).flat_map(|it| it.volume_devices.iter().flatten());
    used.extend(devices.map(|device| device.name.clone()));
    if let Some(volumes) = &mut spec.volumes {
        volumes.retain(|volume| used.contains(&volume.name));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_template_is_refused_with_its_field() {
        let step = |fields: &str| format!("spec: {{containers: [{{name: step, {fields}}}]}}");
        for (text, expected) in [
            ("[1]".to_owned(), "`metadata` and `spec`"),
            ("spec: {volums: []}".to_owned(), "no field spec.volums"),
            (step("imag: a"), "no field spec.containers[0].imag"),
            (
                "spec: {restartPolicy: Always}".to_owned(),
                "spec.restartPolicy",
            ),
            (
                "spec: {volumes: [{name: task}]}".to_owned(),
                "the volume task",
            ),
            (
                "metadata: {labels: {meson-workflows/pool: a}}".to_owned(),
                "meson-workflows/pool",
            ),
            (step("image: a"), "image of the container step"),
            (
                step("resources: {limits: {nvidia.com/gpu: 1}}"),
                "limits.nvidia.com/gpu",
            ),
            (step("securityContext: {privileged: true}"), "no privileges"),
            (
                step("volumeMounts: [{name: a, mountPath: /meson}]"),
                "the folder /meson",
            ),
        ] {
            let error = PodTemplate::parse(&text, "nvidia.com/gpu").unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn step_mounts_only_volumes_that_no_container_has() {
        let text = "
            spec:
              volumes: [{name: data}, {name: spare}, {name: keys}]
              containers:
                - {name: step, resources: {limits: {rdma/hca: 1}}}
                - {name: proxy, image: p, volumeMounts: [{name: keys, mountPath: /keys}]}";
        let mut pod = Pod::default();
        PodTemplate::parse(text, "gpu").unwrap().apply(&mut pod);
        let mut spec = pod.spec.unwrap();
        let error = mount(&mut spec.clone(), &["keys:/k".to_owned()]).unwrap_err();
        assert!(error.contains(r#"["data", "spare"]"#), "{error}");
        mount(&mut spec, &["/data/a/b:/d:ro".to_owned()]).unwrap();
        let mount = &spec.containers[0].volume_mounts.as_ref().unwrap()[0];
        assert_eq!(
            (mount.sub_path.as_deref(), mount.read_only),
            (Some("a/b"), Some(true))
        );
        let volumes = spec.volumes.unwrap().into_iter().map(|it| it.name);
        assert_eq!(volumes.collect::<Vec<_>>(), ["data", "keys"]);
    }
}
