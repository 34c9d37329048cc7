//! The values of `--param`. `name=@path` passes a file or a folder.

use std::collections::BTreeMap;
use std::path::Path;

use meson_artifacts::{Links, PendingUpload};
use meson_core::definition::{Definition, Param, ParamType};
use meson_core::expression::ArtifactRef;
use meson_core::units::Bytes;
use serde_json::Value;
use tempfile::TempDir;

use super::private;
use crate::api::client::Client;
use crate::api::transfers::{place_of, upload_known};
use crate::commands::runs::gates::parameter;
use crate::failure::Failure;

#[derive(clap::Args)]
pub(crate) struct Params {
    /// Set a parameter of the workflow. `a,b` is a list, and `@PATH` a file or folder. Can be repeated.
    #[arg(long = "param", short = 'p', value_name = "NAME=VALUE", value_parser = parameter)]
    pub(crate) params: Vec<(String, String)>,
}

#[derive(Default)]
pub(crate) struct Arguments {
    /// Texts, which the coordinator converts to the types of the parameters, and references to files.
    pub(crate) values: BTreeMap<String, Value>,
    files: Vec<PendingUpload>,
    /// What is uploaded instead of folders with private files.
    mirrors: Vec<TempDir>,
}

impl Arguments {
    /// Adds the values of the command line to `defaults`. `params` are those of the workflow. `project` is the folder of
    /// its file, if it has one here.
    pub(crate) async fn read(
        given: &[(String, String)],
        params: &[Param],
        defaults: &BTreeMap<String, Value>,
        project: Option<&Path>,
    ) -> Result<Self, Failure> {
        let mut all = Self {
            values: defaults.clone(),
            ..Self::default()
        };
        for (name, text) in given {
            let param = params.iter().find(|param| param.name == *name);
            let value = match text.strip_prefix('@').map(Path::new).zip(param) {
                Some((path, param)) => all.file(param, path, project).await?,
                None => None,
            };
            let value = value.unwrap_or_else(|| text.clone().into());
            all.values.insert(name.clone(), value);
        }
        Ok(all)
    }

    /// Returns the value for `@path`. `None`: it is a text, like `@alice`.
    async fn file(
        &mut self,
        param: &Param,
        path: &Path,
        project: Option<&Path>,
    ) -> Result<Option<Value>, Failure> {
        let (name, shown) = (&param.name, path.display());
        match (param.kind, path.exists()) {
            (ParamType::Any, true) => {
                let mirror = private::mirror(path, project)?;
                let content = read(mirror.as_ref().map_or(path, TempDir::path)).await?;
                self.mirrors.extend(mirror);
                let (blob, full) = (
                    content.blob(),
                    std::path::absolute(path).unwrap_or_default(),
                );
                self.files.push(content);
                let file = full.file_name().map(|it| it.to_string_lossy().into_owned());
                let reference = ArtifactRef {
                    name: file.unwrap_or_else(|| name.clone()),
                    digest: blob.digest.to_string(),
                    bytes: Bytes(blob.bytes),
                    directory: blob.is_directory(),
                };
                return Ok(Some(reference.to_value()));
            }
            (ParamType::Any, false) => {
                eprintln!("warning: there is no file {shown}, so {name} gets the text @{shown}");
            }
            (ParamType::String, true) => eprintln!(
                "warning: {name} is a string, so it gets the text @{shown}; to pass the file, give the parameter the type \
                 \"any\", or pathlib.Path in Python"
            ),
            (ParamType::String, false) => {}
            _ => {
                let unreadable = |cause: &dyn std::fmt::Display| {
                    Failure::input(format!(
                        "cannot read the value of {name} from {shown}: {cause}"
                    ))
                };
                let bytes = std::fs::read(path).map_err(|error| unreadable(&error))?;
                let (text, _, false) = encoding_rs::UTF_8.decode(&bytes) else {
                    return Err(unreadable(&"it is not UTF-8 text; save it as UTF-8"));
                };
                let text = text.trim();
                // A list can have a line for each item.
                let is_lines = text.contains('\n') && !text.starts_with('[');
                return Ok(Some(match is_lines {
                    true => text
                        .lines()
                        .map(str::trim)
                        .filter(|it| !it.is_empty())
                        .collect(),
                    false => text.into(),
                }));
            }
        }
        Ok(None)
    }

    pub(crate) async fn upload(
        &self,
        client: &Client,
        definition: &Definition,
    ) -> Result<(), Failure> {
        for file in &self.files {
            upload_known(client, file, &place_of(definition)).await?;
        }
        Ok(())
    }
}

/// Computes the digest of a file or folder.
pub(crate) async fn read(path: &Path) -> Result<PendingUpload, Failure> {
    let content = PendingUpload::read(path, Links::FollowOutside).await;
    content.map_err(|error| Failure::input(error.to_string()))
}
