//! Gives a Pod the cache of its node, and the volume for models.

use k8s_openapi::api::core::v1::{EnvVar, HostPathVolumeSource, PodSpec, Volume, VolumeMount};
use meson_core::owner::Owner;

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
        env.push(EnvVar {
            name: MODELS_VARIABLE.to_owned(),
            value: Some(folder.clone()),
            ..EnvVar::default()
        });
    }
    step.volume_mounts
        .get_or_insert_default()
        .push(VolumeMount {
            name: MODELS.to_owned(),
            mount_path: folder,
            sub_path: Some(subfolder(owner)),
            ..VolumeMount::default()
        });
}

/// Mounts a subfolder for the owner: all Pods have the same user, and must not read or change the files of other owners.
pub(crate) fn mount(variables: &[(&'static str, String)], owner: &Owner, spec: &mut PodSpec) {
    let on_node = variables.iter().find(|(name, _)| *name == FOLDER_VARIABLE);
    let Some(((_, path), step)) = on_node.zip(spec.containers.first_mut()) else {
        return;
    };
    step.env
        .get_or_insert_default()
        .extend(variables.iter().map(|(name, value)| {
            EnvVar {
                name: (*name).to_owned(),
                value: Some(
                    if *name == FOLDER_VARIABLE {
                        FOLDER
                    } else {
                        value
                    }
                    .to_owned(),
                ),
                ..EnvVar::default()
            }
        }));
    step.volume_mounts
        .get_or_insert_default()
        .push(VolumeMount {
            name: VOLUME.to_owned(),
            mount_path: FOLDER.to_owned(),
            // The kubelet creates it with the permissions of the folder above.
            sub_path: Some(subfolder(owner)),
            ..VolumeMount::default()
        });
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
