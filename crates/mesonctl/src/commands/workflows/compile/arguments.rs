//! The values of `--param`. `name=@path` passes a file or a folder.

use std::collections::BTreeMap;
use std::path::Path;

use meson_artifacts::{Links, PendingUpload};
use meson_core::definition::{Definition, Param};
use meson_core::expression::{ArtifactRef, long};
use meson_core::params::{self, FileAs};
use meson_core::units::Bytes;
use serde_json::Value;
use tempfile::TempDir;

use super::private;
use crate::api::client::Client;
use crate::api::transfers::{place_of, upload_known};
use crate::commands::runs::gates::parameter;
use crate::failure::Failure;

/// From this length on, the text of a file may give too large a parameter. It is also the room that stays for the others.
const LONG_BYTES: usize = 4 << 10;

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
    /// Long values, and what is uploaded instead of folders with private files.
    mirrors: Vec<TempDir>,
}

impl Arguments {
    /// Reads the values of the command line. `params` are those of the workflow. `project` is the folder of
    /// its file, if it has one here.
    pub(crate) async fn read(
        given: &[(String, String)],
        params: &[Param],
        project: Option<&Path>,
    ) -> Result<Self, Failure> {
        let mut all = Self::default();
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
        match (param.file_as(), path.exists()) {
            (FileAs::File | FileAs::FileOrName, true) => {
                let mirror = private::mirror(path, project)?;
                let full = std::path::absolute(path).unwrap_or_default();
                let file = full.file_name().map(|it| it.to_string_lossy().into_owned());
                let content = mirror.as_ref().map_or(path, TempDir::path);
                let reference = self
                    .add(content, file.unwrap_or_else(|| name.clone()))
                    .await?;
                self.mirrors.extend(mirror);
                return Ok(Some(reference));
            }
            (FileAs::File, false) => {
                return Err(Failure::input(format!(
                    "cannot pass {shown} as {name}: there is no such file or folder; correct the path"
                )));
            }
            (FileAs::FileOrName, false) => {
                eprintln!("warning: there is no file {shown}, so {name} gets the text @{shown}");
            }
            (FileAs::Name, true) => eprintln!(
                "warning: {name} is a string, so it gets the text @{shown}; to pass the file, give the parameter the type \
                 \"any\", or pathlib.Path in Python"
            ),
            (FileAs::Name, false) => {}
            (file_as, _) => {
                let unreadable = |cause: &dyn std::fmt::Display| {
                    Failure::input(format!(
                        "cannot read the value of {name} from {shown}: {cause}"
                    ))
                };
                let bytes = std::fs::read(path).map_err(|error| unreadable(&error))?;
                let (text, _, false) = encoding_rs::UTF_8.decode(&bytes) else {
                    return Err(unreadable(&"it is not UTF-8 text; save it as UTF-8"));
                };
                // The end of a line shows that commas do not separate the items.
                let end = if file_as == FileAs::Lines { "\n" } else { "" };
                let text = format!("{}{end}", text.trim());
                return Ok(Some(match text.len() > LONG_BYTES {
                    true => self.long(param, text.into()).await?,
                    false => text.into(),
                }));
            }
        }
        Ok(None)
    }

    /// Returns the reference to a file that will be uploaded.
    async fn add(&mut self, path: &Path, name: String) -> Result<Value, Failure> {
        let content = read(path).await?;
        let blob = content.blob();
        self.files.push(content);
        let reference = ArtifactRef {
            name,
            digest: blob.digest.to_string(),
            bytes: Bytes(blob.bytes),
            directory: blob.is_directory(),
        };
        Ok(reference.to_value())
    }

    /// Converts a text as a coordinator would. If the value does not fit into a run, it becomes a [long value](long).
    async fn long(&mut self, param: &Param, text: Value) -> Result<Value, Failure> {
        let value = params::convert(param, text).map_err(|it| Failure::input(it.to_string()))?;
        let json = value.to_string();
        if json.len() <= params::MAX_BYTES - LONG_BYTES {
            return Ok(value);
        }
        let not_written = |error| Failure::input(format!("cannot write a temporary file: {error}"));
        let (folder, name) = (
            TempDir::new().map_err(not_written)?,
            format!("{}.value.json", param.name),
        );
        let path = folder.path().join(&name);
        std::fs::write(&path, json).map_err(not_written)?;
        self.mirrors.push(folder);
        let mut reference = self.add(&path, name).await?;
        if let Some(items) = value.as_array() {
            reference[ArtifactRef::KEY][long::OUTLINE] = serde_json::json!({"length": items.len()});
        }
        Ok(reference)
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
