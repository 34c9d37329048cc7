//! Reports of attempts. Their files are stored beside the logs, so they are deleted with them.
//!
//! A report changes while its step runs. Logs can only grow, and artifacts are stored only after a success. So a report
//! is a folder whose files replace their earlier versions.

use bytes::Bytes;
use futures::TryStreamExt;

use crate::error::Error;
use crate::logs::{LogKey, LogStore, encode, folder};

const STREAM: &str = "report";

impl LogStore {
    /// Stores a file of an attempt's report, or replaces it. Returns false, and stores nothing, if the report
    /// already has `most` other files. `key` names any stream of the attempt.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn put_report_file(
        &self,
        key: &LogKey,
        file: &str,
        bytes: Bytes,
        most: usize,
    ) -> Result<bool, Error> {
        let (folder, object) = place(key, file)?;
        let backend = &self.store.backend;
        if backend.size(&object).await?.is_none() {
            let files: Vec<_> = backend.list(&folder, None).try_collect().await?;
            if files.len() >= most {
                return Ok(false);
            }
        }
        backend.put(&object, bytes).await?;
        Ok(true)
    }

    /// Returns a file of an attempt's report. `None`: it does not exist.
    ///
    /// # Errors
    /// [`Error::Name`], or an error of the store.
    pub async fn report_file(&self, key: &LogKey, file: &str) -> Result<Option<Bytes>, Error> {
        let (_, object) = place(key, file)?;
        self.store.backend.find(&object).await
    }
}

/// Returns the folder of a report, and the object of a file in it. The names of log segments are numbers, so no
/// file with a dot in its name is taken for one.
fn place(key: &LogKey, file: &str) -> Result<(String, String), Error> {
    let key = LogKey {
        stream: STREAM.to_owned(),
        ..key.clone()
    };
    let folder = folder(&key)?;
    let object = format!("{folder}/{}", encode("file", file)?);
    Ok((folder, object))
}
