//! Rendering of texts and values for a process: artifacts are replaced by their paths.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use meson_core::expression::{ArtifactRef, Piece, ResolvedText, typed};
use meson_core::run::{Gathered, LaunchSpec};
use meson_core::text::shell_word;
use serde_json::{Value, json};

use crate::attempt::layout::Layout;
use crate::failure::TaskFailure;

/// An attempt's artifacts on the agent, by digest and name.
#[derive(Debug, Clone, Default)]
pub struct LocalArtifacts {
    pub paths: BTreeMap<(String, String), PathBuf>,
    /// The parts of [long values](meson_core::expression::long). Their files are `{"$file": path}`, with the path for the
    /// process.
    pub parts: BTreeMap<(String, String), Value>,
    /// The folders that the process shares with other steps, and must not change.
    pub read_only: Vec<PathBuf>,
    pub results: BTreeMap<Gathered, ResultFiles>,
}

/// The files with the results of a loop that a step gets by reference.
#[derive(Debug, Clone)]
pub struct ResultFiles {
    /// See [`for_library`].
    pub for_library: PathBuf,
    /// See [`with_paths`].
    pub with_paths: PathBuf,
}

pub fn key(artifact: &ArtifactRef) -> (String, String) {
    (artifact.digest.clone(), artifact.name.clone())
}

impl LocalArtifacts {
    /// Writes JSON to a file, with the results of each loop in place of its reference. `form` chooses their file.
    pub fn write(
        &self,
        path: &Path,
        mut json: &str,
        form: fn(&ResultFiles) -> &Path,
    ) -> io::Result<()> {
        let references = self
            .results
            .iter()
            .map(|(of, it)| (of.to_value().to_string(), form(it)));
        let (references, mut file) = (Vec::from_iter(references), File::create(path)?);
        while let Some((at, (text, results))) = (references.iter())
            .filter_map(|it| Some((json.find(&it.0)?, it)))
            .min_by_key(|it| it.0)
        {
            file.write_all(&json.as_bytes()[..at])?;
            io::copy(&mut File::open(results)?, &mut file)?;
            json = &json[at + text.len()..];
        }
        file.write_all(json.as_bytes())
    }

    /// Returns the path for the process, if a value is a part of a long value, and this part is a file.
    pub fn file_in_part(&self, value: &Value) -> Option<&str> {
        let part = self
            .parts
            .get(&key(&ArtifactRef::from_value(&typed::plain(value))?))?;
        part.as_object()
            .filter(|it| it.len() == 1)?
            .get(FILE_KEY)?
            .as_str()
    }

    pub fn path(&self, artifact: &ArtifactRef) -> Result<&Path, TaskFailure> {
        self.paths
            .get(&key(artifact))
            .map(PathBuf::as_path)
            .ok_or_else(|| {
                TaskFailure::infrastructure(format!(
                    "cannot find artifact {} ({}) on the agent: it was not downloaded",
                    artifact.name, artifact.digest
                ))
            })
    }
}

/// The key of a value that is a file: `{"$file": "path"}`.
pub const FILE_KEY: &str = "$file";

/// How the paths of artifacts are written into a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quoting {
    /// Without quotes.
    Plain,
    /// Quoted for a POSIX shell.
    Shell,
}

/// Returns a text in which artifacts are replaced by their paths. The process can use these paths, also in a
/// container.
pub fn render(
    text: &ResolvedText,
    quoting: Quoting,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<String, TaskFailure> {
    let mut out = String::new();
    for piece in &text.0 {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Path(artifact) => {
                let path = to_text(&artifact.to_value(), local, layout)?;
                match quoting {
                    Quoting::Plain => out.push_str(&path),
                    Quoting::Shell => out.push_str(&shell_word(&path)),
                }
            }
        }
    }
    Ok(out)
}

/// Converts a value to text: a string without quotes, an artifact as its path, other values as JSON.
pub fn to_text(
    value: &Value,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<String, TaskFailure> {
    Ok(match with_paths(value, local, layout)? {
        Value::String(text) => text,
        other => other.to_string(),
    })
}

/// Returns the artifact that a value is. `None`: the step gets JSON, because the value is none or only a part of one.
pub fn as_file(value: &Value) -> Option<ArtifactRef> {
    ArtifactRef::from_value(&typed::plain(value)).filter(|artifact| artifact.as_part().is_none())
}

/// Returns `value` without types, and with each artifact in it replaced by its path for the process.
pub fn with_paths(
    value: &Value,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<Value, TaskFailure> {
    replace_artifacts(&typed::plain(value), local, layout, &Value::String)
}

/// Returns `value` with each artifact in it replaced by `{"$file": "path"}`, as outputs contain it.
pub fn with_files(
    value: &Value,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<Value, TaskFailure> {
    replace_artifacts(value, local, layout, &|path| json!({ FILE_KEY: path }))
}

/// Returns a value for the file `MESON_VALUES`. Only some steps get its types.
pub fn for_library(
    value: &Value,
    spec: &LaunchSpec,
    local: &LocalArtifacts,
    layout: &Layout,
) -> Result<Value, TaskFailure> {
    match spec.keeps_types {
        true => with_files(value, local, layout),
        false => with_files(&typed::plain(value), local, layout),
    }
}

fn replace_artifacts(
    value: &Value,
    local: &LocalArtifacts,
    layout: &Layout,
    replacement: &impl Fn(String) -> Value,
) -> Result<Value, TaskFailure> {
    let replace = |value| replace_artifacts(value, local, layout, replacement);
    if let Some(artifact) = ArtifactRef::from_value(value) {
        if let Some(part) = local.parts.get(&key(&artifact)) {
            return Ok(replace_files(part.clone(), replacement));
        }
        let path = layout.for_step(local.path(&artifact)?);
        return Ok(replacement(path.display().to_string()));
    }
    Ok(match value {
        Value::Array(items) => Value::Array(items.iter().map(replace).collect::<Result<_, _>>()?),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(key, field)| Ok((key.clone(), replace(field)?)));
            Value::Object(fields.collect::<Result<_, TaskFailure>>()?)
        }
        plain => plain.clone(),
    })
}

/// Replaces each `{"$file": path}` in a value.
pub fn replace_files(value: Value, replacement: &impl Fn(String) -> Value) -> Value {
    let replace = |value| replace_files(value, replacement);
    match value {
        Value::Object(fields) => match fields.get(FILE_KEY).and_then(Value::as_str) {
            Some(path) if fields.len() == 1 => replacement(path.to_owned()),
            _ => fields
                .into_iter()
                .map(|(key, it)| (key, replace(it)))
                .collect(),
        },
        Value::Array(items) => items.into_iter().map(replace).collect(),
        plain => plain,
    }
}

#[cfg(test)]
mod tests {
    use meson_core::units::Bytes;

    use super::*;

    fn model() -> ArtifactRef {
        ArtifactRef {
            name: "it's a model".to_owned(),
            digest: "sha256:00".to_owned(),
            bytes: Bytes(1),
            directory: false,
        }
    }

    fn local() -> (LocalArtifacts, Layout) {
        let key = (model().digest, model().name);
        (
            LocalArtifacts {
                read_only: Vec::new(),
                paths: [(key, PathBuf::from("/t/in/it's a model"))].into(),
                parts: BTreeMap::new(),
                results: BTreeMap::new(),
            },
            Layout::on_host("/t".into()),
        )
    }

    #[test]
    fn paths_are_quoted_for_the_shell() {
        let (local, layout) = local();
        let text = ResolvedText(vec![Piece::Text("cat ".into()), Piece::Path(model())]);
        assert_eq!(
            render(&text, Quoting::Shell, &local, &layout).unwrap(),
            r"cat '/t/in/it'\''s a model'"
        );
        assert_eq!(
            render(&text, Quoting::Plain, &local, &layout.in_container()).unwrap(),
            "cat /meson/in/it's a model"
        );
    }

    #[test]
    fn artifacts_in_lists_are_replaced_by_paths() {
        let (local, layout) = local();
        let value = json!({"models": [model().to_value(), 3]});
        assert_eq!(
            with_paths(&value, &local, &layout).unwrap(),
            json!({"models": ["/t/in/it's a model", 3]})
        );
        assert_eq!(
            with_files(&value, &local, &layout.in_container()).unwrap(),
            json!({"models": [{"$file": "/meson/in/it's a model"}, 3]})
        );
        let error =
            with_paths(&model().to_value(), &LocalArtifacts::default(), &layout).unwrap_err();
        assert!(error.0.message.contains("not downloaded"));
    }
}
