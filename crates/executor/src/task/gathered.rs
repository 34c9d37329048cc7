//! Reads the [results of a loop](meson_core::run::gathered) that an attempt gets by reference.
//!
//! Only one page is in memory. The results become two files of JSON, which replace the reference in the files of the step.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use futures::FutureExt;
use futures::future::BoxFuture;
use meson_core::expression::ArtifactRef;
use meson_core::run::Gathered;
use meson_protocol::calls::{ReadResults, Results};
use meson_protocol::task::TaskPayload;
use serde_json::{Value, json};

use super::Attempt;
use super::exchange::post;
use super::inputs::Provided;
use crate::attempt::render::{ResultFiles, for_library, with_paths};
use crate::failure::TaskFailure;
use crate::setup::secrets::Secrets;

/// Downloads the results in the inputs and loop variables of an attempt, with their files.
pub(super) async fn provide(
    attempt: &Attempt<'_>,
    secrets: &Secrets,
    provided: &mut Provided,
) -> Result<(), TaskFailure> {
    let all = attempt.payload.spec.gathered();
    for (number, of) in all.into_iter().enumerate() {
        let folder = attempt.layout.inputs().join(format!("results-{number}"));
        let files = ResultFiles {
            for_library: folder.join("results.value.json"),
            with_paths: folder.join("paths.json"),
        };
        let create = |path: &Path| File::create(path).map_err(not_written);
        std::fs::create_dir_all(&folder).map_err(not_written)?;
        let mut reader = Reader {
            attempt,
            secrets,
            provided,
            payload: attempt.payload.clone(),
            folder: &folder,
            pages: 0,
            files: [create(&files.for_library)?, create(&files.with_paths)?]
                .map(io::BufWriter::new),
        };
        reader.list(&of).await?;
        reader
            .files
            .iter_mut()
            .try_for_each(Write::flush)
            .map_err(not_written)?;
        provided.local.results.insert(of, files);
    }
    Ok(())
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn not_written(error: io::Error) -> TaskFailure {
    TaskFailure::infrastructure(format!(
        "cannot write the results of a loop: {error}; check the disk of the agent"
    ))
}

struct Reader<'r, 'a> {
    attempt: &'r Attempt<'a>,
    secrets: &'r Secrets,
    provided: &'r mut Provided,
    /// It has the current page as its only input.
    payload: TaskPayload,
    folder: &'r Path,
    pages: u32,
    /// The content of [`ResultFiles`].
    files: [io::BufWriter<File>; 2],
}

impl Reader<'_, '_> {
    fn write(&mut self, texts: [&str; 2]) -> Result<(), TaskFailure> {
        let mut all = self.files.iter_mut().zip(texts);
        all.try_for_each(|(file, text)| file.write_all(text.as_bytes()))
            .map_err(not_written)
    }

    fn list<'s>(&'s mut self, of: &'s Gathered) -> BoxFuture<'s, Result<(), TaskFailure>> {
        async move {
            let (mut next, mut separator) = (Some(0), "");
            self.write(["["; 2])?;
            while let Some(first) = next {
                let results;
                (results, next) = self.page(of, first).await?;
                for result in &results {
                    self.write([std::mem::replace(&mut separator, ","); 2])?;
                    match Gathered::from_value(result) {
                        Some(inner) => self.list(&inner).await?,
                        None => self.item(result)?,
                    }
                }
            }
            self.write(["]"; 2])
        }
        .boxed()
    }

    fn item(&mut self, result: &Value) -> Result<(), TaskFailure> {
        let (spec, local) = (&self.payload.spec, &self.provided.local);
        let layout = self.attempt.layout.of_step(spec);
        let texts = [
            for_library(result, spec, local, &layout)?.to_string(),
            with_paths(result, local, &layout)?.to_string(),
        ];
        self.write([&texts[0], &texts[1]])
    }

    /// Returns the results of a page and the start of the next one, after the download of their files.
    async fn page(
        &mut self,
        of: &Gathered,
        first: u32,
    ) -> Result<(Vec<Value>, Option<u32>), TaskFailure> {
        let grant = self.payload.grants.get(&of.id()).cloned();
        let request = json!(ReadResults {
            of: of.clone(),
            grant: grant.unwrap_or_default(),
            first,
        });
        let answer: Option<Results> = post(self.attempt, "results", &request).await?;
        let Results { page, grants } = answer.ok_or_else(|| {
            TaskFailure::infrastructure(
                "cannot read the results of a loop: the run no longer waits for this attempt",
            )
        })?;
        self.payload.grants.extend(grants);
        let mut artifacts = Vec::new();
        let with_files = page.results.iter().filter(|it| {
            let before = artifacts.len();
            ArtifactRef::each_in(it, &mut |artifact| artifacts.push(artifact));
            artifacts.len() > before
        });
        self.payload.spec.inputs = [("results".to_owned(), with_files.cloned().collect())].into();
        self.pages += 1;
        let attempt = Attempt {
            payload: &self.payload,
            home: None,
            ..*self.attempt
        };
        let folder = self.folder.join(self.pages.to_string());
        (self
            .provided
            .add_all(&attempt, self.secrets, &artifacts, &folder))
        .await?;
        Ok((page.results, page.next))
    }
}
