//! Data that lives outside of the store: in a bucket, or on storage that all agents share.
//!
//! A workflow passes a small [`External`] between its steps, as an ordinary artifact. Its digest changes with the data, so
//! it is a part of the keys of cached results.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use futures::{StreamExt, TryStreamExt};
use object_store::{GetOptions, ObjectMeta, ObjectStoreExt};
use serde::{Deserialize, Serialize};

use crate::archive::{self, Links};
use crate::blob::BlobRef;
use crate::cache::Wanted;
use crate::clouds::Bucket;
use crate::config::StoreConfig;
use crate::digest::Digest;
use crate::download::WRITE_BYTES;
use crate::error::{Error, blocking};
use crate::hashing::Hasher;
use crate::pieces::PIECE_BYTES;
use crate::temporary::TemporaryPath;

const MAX_OBJECTS: usize = 1_000_000;
/// Each download of a range is tried this often. `object_store` also repeats single requests.
const TRIES: usize = 3;

/// The variables that give access, by the scheme of the URL. The first ones are keys, or state that none is needed.
const VARIABLES: [(&str, &[&str], &[&str]); 3] = [
    (
        "s3://",
        &["AWS_ACCESS_KEY_ID", "AWS_SKIP_SIGNATURE"],
        &[
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
            "AWS_REGION",
            "AWS_DEFAULT_REGION",
            "AWS_ENDPOINT_URL",
        ],
    ),
    (
        "gs://",
        &["GOOGLE_SERVICE_ACCOUNT_KEY", "GOOGLE_SKIP_SIGNATURE"],
        &["GOOGLE_BASE_URL"],
    ),
    (
        "az://",
        &[
            "AZURE_STORAGE_ACCOUNT_KEY",
            "AZURE_STORAGE_SAS_TOKEN",
            "AZURE_SKIP_SIGNATURE",
        ],
        &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ENDPOINT"],
    ),
];
/// Variables that name a file of the agent, with their schemes and options.
const FILES: [(&str, &str, &str); 2] = [
    ("s3://", "AWS_CA_BUNDLE", "ca_file"),
    (
        "gs://",
        "GOOGLE_APPLICATION_CREDENTIALS",
        "application_credentials",
    ),
];

/// Parts of the errors of `object_store` that neither a retry nor another key ends, with their remedies.
const REMEDIES: [(&str, &str); 3] = [
    (
        "redirect without LOCATION",
        "set AWS_REGION in `env` of this step to the region of the bucket",
    ),
    (
        "empty path segment",
        "a file cannot have // in its name, so rename the object or use a longer prefix",
    ),
    (
        "Content-Length Header missing",
        "store the object without Content-Encoding",
    ),
];

/// One version of a file, a folder, an object, or all objects with a prefix.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct External {
    /// A URL, or an absolute path.
    pub url: String,
    /// The digest of all names and sizes, with the tags of objects or the times of files.
    pub version: Digest,
    pub bytes: u64,
    pub files: u64,
    /// Whether steps get the URL instead of a download.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reference: bool,
}

/// The rights of a step.
pub struct Access {
    /// The variables of the step, with its secrets.
    pub variables: BTreeMap<String, String>,
    /// Whether the step may also use the files and the role of its agent. A container may not.
    pub is_on_agent: bool,
}

/// The objects of a URL, by their paths below it. A single object has the empty path.
type Objects = BTreeMap<PathBuf, ObjectMeta>;

impl External {
    /// The end of the name of an artifact with this content.
    pub const ENDING: &str = ".external.json";

    /// Reads the present version.
    ///
    /// # Errors
    /// [`Error::External`].
    pub async fn read(url: &str, access: &Access) -> Result<Self, Error> {
        if url.starts_with('/') {
            let url = url.to_owned();
            return blocking("list a folder", move || Self::of_path(url)).await;
        }
        Ok(Self::of_objects(url, &list(url, access).await?.1))
    }

    /// Returns whether there is anything at a URL. An empty folder does not count.
    ///
    /// # Errors
    /// [`Error::External`].
    pub async fn exists(url: &str, access: &Access) -> Result<bool, Error> {
        if !url.starts_with('/') {
            return Ok(!find(url, access).await?.1.is_empty());
        }
        let url = url.to_owned();
        blocking("list a folder", move || {
            let exists = fs::exists(&url).map_err(|error| {
                refused(
                    &url,
                    format!("{error}; correct the path, or its permissions"),
                )
            })?;
            Ok(exists && Self::of_path(url)?.files > 0)
        })
        .await
    }

    /// Returns the last part of the URL, as the name of a file.
    #[must_use]
    pub fn name(&self) -> &str {
        let name = Path::new(&self.url).file_name().and_then(|it| it.to_str());
        name.filter(|it| it.len() <= 200).unwrap_or("data")
    }

    /// Returns the entry of a cache for this version.
    #[must_use]
    pub fn wanted(&self, scope: &str) -> Wanted {
        let digest = Digest::of(format!("{} {}", self.version, self.url).as_bytes());
        let blob = BlobRef::file(digest, self.bytes);
        Wanted::new(&blob, self.name(), &format!("{scope} external"))
    }

    /// Returns the path of data on shared storage.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        self.url.starts_with('/').then(|| Path::new(&self.url))
    }

    /// Compares this version with the present one. Blocks the thread if a folder has changed.
    ///
    /// # Errors
    /// [`Error::External`].
    pub fn expect(&self, present: &Self) -> Result<(), Error> {
        if (&self.url, self.version) == (&present.url, present.version) {
            return Ok(());
        }
        let Some(file) = self.path().and_then(newest_file) else {
            return Err(changed(&self.url));
        };
        let problem = format!(
            "it has changed since this run read its version, and its newest file is {}; if a step writes \
             there, let it write to its working directory; then start a new run",
            file.display()
        );
        Err(refused(&self.url, problem))
    }

    /// Downloads this version from its bucket. `moved` gets the size of each part that has arrived.
    ///
    /// # Errors
    /// [`Error::External`], or an error of the file system.
    pub async fn download(
        &self,
        access: &Access,
        target: &Path,
        parallel: usize,
        moved: impl Fn(usize) + Sync,
    ) -> Result<(), Error> {
        let (bucket, objects) = list(&self.url, access).await?;
        self.expect(&Self::of_objects(&self.url, &objects))?;
        let part = TemporaryPath::beside(target)?;
        let mut ranges = Vec::new();
        for (name, object) in &objects {
            let path: PathBuf = part.path().components().chain(name.components()).collect();
            let starts = (0..object.size.max(1)).step_by(PIECE_BYTES as usize);
            ranges.extend(starts.map(|at| (path.clone(), object.clone(), at)));
        }
        let (bucket, moved) = (&bucket, &moved);
        let copy = |(path, object, at): (PathBuf, ObjectMeta, u64)| async move {
            let bytes = get(bucket, &self.url, &object, at).await?;
            moved(bytes.len());
            let write = move || {
                fs::create_dir_all(path.parent().unwrap_or(&path))?;
                let file = File::options()
                    .create(true)
                    .truncate(false)
                    .write(true)
                    .open(&path)?;
                let mut parts = bytes.chunks(WRITE_BYTES).zip((at..).step_by(WRITE_BYTES));
                parts.try_for_each(|(part, at)| file.write_all_at(part, at))
            };
            let target = target.to_owned();
            blocking("save a download", move || {
                write().map_err(Error::io("write", &target))
            })
            .await
        };
        futures::stream::iter(ranges)
            .map(Ok)
            .try_for_each_concurrent(parallel, copy)
            .await?;
        part.rename_to(target)
    }

    fn of_path(url: String) -> Result<Self, Error> {
        let root = Path::new(&url);
        let meta = fs::metadata(root).map_err(|error| {
            let problem = format!("{error}; correct the path, or mount it on all agents");
            refused(&url, problem)
        })?;
        let mut files = Vec::new();
        if meta.is_dir() {
            for name in archive::walk(root, Links::FollowOutside)? {
                files.push((Links::FollowOutside.metadata(root, &name)?, name));
            }
        } else {
            files.push((meta, PathBuf::new()));
        }
        let files = files.iter().filter(|(meta, _)| !meta.is_dir());
        let files = files.map(|(meta, name)| {
            (
                name,
                meta.len(),
                format!("{}.{}", meta.mtime(), meta.mtime_nsec()),
            )
        });
        let mut data = Self::of(&url, files);
        // A link like `current` can change between folders whose files have fixed times.
        if let Ok(target) = fs::read_link(root.components().as_path()) {
            data.version = Digest::of(format!("{} {}", data.version, target.display()).as_bytes());
        }
        Ok(data)
    }

    fn of_objects(url: &str, objects: &Objects) -> Self {
        let tag = |it: &ObjectMeta| {
            it.e_tag
                .clone()
                .unwrap_or_else(|| it.last_modified.to_string())
        };
        // Some stores write the quotation marks of a tag only in some responses.
        Self::of(
            url,
            objects
                .iter()
                .map(|(name, it)| (name, it.size, tag(it).replace('"', ""))),
        )
    }

    fn of<'a>(url: &str, all: impl Iterator<Item = (&'a PathBuf, u64, String)>) -> Self {
        let (mut hasher, mut bytes, mut files) = (Hasher::default(), 0, 0);
        for (name, size, tag) in all {
            hasher.update(name.as_os_str().as_bytes());
            let _ = writeln!(hasher, "\0{size} {tag}");
            (bytes, files) = (size.saturating_add(bytes), files + 1);
        }
        let (url, version) = (url.to_owned(), hasher.finish().0);
        Self {
            url,
            version,
            bytes,
            files,
            is_reference: false,
        }
    }
}

fn refused(url: &str, problem: String) -> Error {
    let url = StoreConfig::new(url).shown_url();
    Error::External {
        url,
        problem,
        is_temporary: false,
    }
}

fn newest_file(root: &Path) -> Option<PathBuf> {
    let names = archive::walk(root, Links::FollowOutside).ok()?;
    let files = names.into_iter().filter(|it| root.join(it).is_file());
    files.max_by_key(|it| root.join(it).metadata().and_then(|it| it.modified()).ok())
}

fn changed(url: &str) -> Error {
    let problem = "it has changed since this run read its version; start a new run";
    refused(url, problem.to_owned())
}

fn failed(url: &str, error: &object_store::Error) -> Error {
    use object_store::Error::{NotFound, PermissionDenied, Precondition, Unauthenticated};
    if matches!(error, Precondition { .. }) {
        return changed(url);
    }
    // The error of a listing has its status only in the text.
    let text = error.to_string();
    if let Some((_, remedy)) = REMEDIES.iter().find(|it| text.contains(it.0)) {
        return refused(url, format!("{text}; {remedy}"));
    }
    let is_refused = matches!(
        error,
        NotFound { .. } | PermissionDenied { .. } | Unauthenticated { .. }
    ) || ["400", "401", "403", "404"]
        .iter()
        .any(|it| text.contains(&format!("status code: {it}")));
    let code = text
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once('<'));
    let cause = code.map_or(text.as_str(), |(code, _)| code);
    Error::External {
        url: url.to_owned(),
        problem: format!("{cause}; check the URL, and the keys in `env` of this step"),
        is_temporary: !is_refused,
    }
}

impl Access {
    fn config(&self, url: &str) -> Result<StoreConfig, String> {
        let Some((scheme, keys, others)) = VARIABLES.iter().find(|it| url.starts_with(it.0)) else {
            return Err("write an absolute path, or a URL with s3://, gs:// or az://".to_owned());
        };
        let value = |name: &str| {
            self.variables
                .get(name)
                .filter(|it| !it.is_empty() && *it != "false")
        };
        if !self.is_on_agent && !keys.iter().any(|name| value(name).is_some()) {
            return Err(format!(
                "a container needs its own key; set {} in `env`",
                keys[0]
            ));
        }
        // By default, a request ends after 30 seconds, even if its bytes arrive.
        let mut config = StoreConfig::new(url)
            .option("timeout", "1h")
            .option("read_timeout", "30s");
        for (name, value) in keys
            .iter()
            .chain(*others)
            .filter_map(|name| Some((name, value(name)?)))
        {
            config = config.option(name.to_lowercase(), value);
            if value.starts_with("http://") {
                config = config.option("allow_http", "true");
            }
        }
        let files = FILES
            .iter()
            .filter(|it| it.0 == *scheme && self.is_on_agent);
        let files = files
            .filter_map(|(_, name, option)| Some(((*option).to_owned(), value(name)?.clone())));
        config.options.extend(files);
        Ok(config)
    }
}

async fn list(url: &str, access: &Access) -> Result<(Bucket, Objects), Error> {
    let found = find(url, access).await?;
    match found.1.is_empty() {
        true => Err(refused(
            url,
            "no object or folder has this name; correct the URL".to_owned(),
        )),
        false => Ok(found),
    }
}

/// Does the same, but may return no objects.
async fn find(url: &str, access: &Access) -> Result<(Bucket, Objects), Error> {
    // Hadoop's name for the same scheme.
    let of_hadoop = url.strip_prefix("s3a://").map(|it| format!("s3://{it}"));
    let opened = access
        .config(of_hadoop.as_deref().unwrap_or(url))
        .and_then(|it| Bucket::open(&it, access.is_on_agent));
    let (bucket, prefix) = opened.map_err(|problem| refused(url, problem))?;
    let mut denied = None;
    if !url.ends_with('/') && !prefix.as_ref().is_empty() {
        match bucket.store.head(&prefix).await {
            // Some stores have an empty object for each folder.
            Ok(object) if object.size > 0 => {
                return Ok((bucket, [(PathBuf::new(), object)].into()));
            }
            Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
            // A right for `days/*` does not include `days`.
            Err(error @ object_store::Error::PermissionDenied { .. }) => {
                denied = Some(failed(url, &error))
            }
            Err(error) => return Err(failed(url, &error)),
        }
    }
    let mut objects = Objects::new();
    let mut listed = bucket.store.list(Some(&prefix));
    while let Some(object) = listed
        .try_next()
        .await
        .map_err(|error| failed(url, &error))?
    {
        // `object_store` refuses names with `..`.
        let parts = object.location.prefix_match(&prefix).into_iter().flatten();
        let name: PathBuf = parts.map(|part| part.as_ref().to_owned()).collect();
        objects.insert(name, object);
        if objects.len() > MAX_OBJECTS {
            return Err(refused(
                url,
                format!("it has more than {MAX_OBJECTS} objects; use a longer prefix"),
            ));
        }
    }
    let names: Vec<PathBuf> = objects.keys().cloned().collect();
    for pair in names
        .windows(2)
        .filter(|pair| pair[1].starts_with(&pair[0]))
    {
        if let Some(object) = objects.remove(&pair[0]).filter(|it| it.size > 0) {
            return Err(refused(
                url,
                format!(
                    "{} is an object and a folder; rename one of them",
                    object.location
                ),
            ));
        }
    }
    // A listing shows the mark of an empty folder, `name/`, like an empty file.
    let empty = objects.iter().filter(|(_, it)| it.size == 0);
    let empty: Vec<_> = empty
        .map(|(name, it)| (name.clone(), it.location.clone()))
        .collect();
    let store = &bucket.store;
    let look = |(name, location): (PathBuf, object_store::path::Path)| async move {
        (name, store.head(&location).await)
    };
    let looked: Vec<_> = futures::stream::iter(empty)
        .map(look)
        .buffer_unordered(16)
        .collect()
        .await;
    for (name, found) in looked {
        match found {
            Ok(_) => {}
            Err(object_store::Error::NotFound { .. }) => drop(objects.remove(&name)),
            Err(error) => return Err(failed(url, &error)),
        }
    }
    if objects.is_empty() {
        denied.map_or(Ok(()), Err)?;
        let found = bucket
            .store
            .head(&prefix)
            .await
            .ok()
            .filter(|_| !url.ends_with('/'));
        objects.extend(found.map(|it| (PathBuf::new(), it)));
    }
    Ok((bucket, objects))
}

/// Returns the piece of an object that begins at `at`, unless the object has changed.
async fn get(
    bucket: &Bucket,
    url: &str,
    object: &ObjectMeta,
    at: u64,
) -> Result<bytes::Bytes, Error> {
    if object.size == 0 {
        return Ok(bytes::Bytes::new());
    }
    let mut tries = 1;
    loop {
        let options = GetOptions {
            if_match: object.e_tag.clone(),
            range: Some((at..object.size.min(at + PIECE_BYTES)).into()),
            ..GetOptions::default()
        };
        let got = async {
            bucket
                .store
                .get_opts(&object.location, options)
                .await?
                .bytes()
                .await
        };
        match got.await.map_err(|error| failed(url, &error)) {
            Err(error) if error.is_retryable() && tries < TRIES => tries += 1,
            got => return got,
        }
    }
}
