//! Gives a Pod the cache of its node, and the volume for models.

use k8s_openapi::api::core::v1::{HostPathVolumeSource, PodSpec, Volume};
use meson_core::owner::Owner;

use crate::template::{variable, volume_mount};

const FOLDER_VARIABLE: &str = "MESON_EXECUTOR_CACHE";
const FOLDER: &str = "/meson-cache";
const VOLUME: &str = "cache";
/// A volume of the pool's template with this name replaces `~/.cache`.
const MODELS: &str = "meson-models";
const MODELS_VARIABLE: &str = "XDG_CACHE_HOME";

pub(crate) fn subfolder(owner: &Owner) -> String {
    format!("meson-owner-{}", owner.key())
}

/// Mounts the owner's part of the volume for models. A step cannot name a mounted volume in `mounts`.
pub(crate) fn mount_models(owner: &Owner, spec: &mut PodSpec) {
    let has_volume = spec.volumes.iter().flatten().any(|it| it.name == MODELS);
    let Some(step) = spec.containers.first_mut().filter(|_| has_volume) else {
        return;
    };
    let folder = format!("/{MODELS}");
    let env = step.env.get_or_insert_default();
    if env.iter().all(|it| it.name != MODELS_VARIABLE) {
        env.push(variable(MODELS_VARIABLE, &folder));
    }
    let mount = volume_mount(MODELS, &folder, Some(subfolder(owner)));
    step.volume_mounts.get_or_insert_default().push(mount);
}

/// Mounts a subfolder for the owner: all Pods have the same user, and must not read or change the files of other owners.
pub(crate) fn mount(variables: &[(&'static str, String)], owner: &Owner, spec: &mut PodSpec) {
    let on_node = variables.iter().find(|(name, _)| *name == FOLDER_VARIABLE);
    let Some(((_, path), step)) = on_node.zip(spec.containers.first_mut()) else {
        return;
    };
    let variables = variables.iter().map(|(name, value)| match *name {
        FOLDER_VARIABLE => variable(name, FOLDER),
        _ => variable(name, value),
    });
    step.env.get_or_insert_default().extend(variables);
    // The kubelet creates the subfolder with the permissions of the folder above.
    let mount = volume_mount(VOLUME, FOLDER, Some(subfolder(owner)));
    step.volume_mounts.get_or_insert_default().push(mount);
    spec.volumes.get_or_insert_default().push(Volume {
        name: VOLUME.to_owned(),
        // Without the folder, Pods start all the same, and download their inputs.
        host_path: Some(HostPathVolumeSource {
            path: path.clone(),
            type_: Some("DirectoryOrCreate".to_owned()),
        }),
        ..Volume::default()
    });
}
