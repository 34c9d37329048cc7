//! The options `cache` and `cache_size` of executors.

use meson_core::units::Bytes;

/// Every user can write here, and the files outlast a job: <https://refspecs.linuxfoundation.org/FHS_3.0/fhs/ch05s15.html>.
pub(super) fn default_folder() -> String {
    "/var/tmp".to_owned()
}

/// Returns the environment variables of an executor, or a key with its problem.
pub(super) fn variables(
    folder: &str,
    size: Option<&str>,
) -> Result<Vec<(&'static str, String)>, (&'static str, String)> {
    if !folder.is_empty() && !folder.starts_with('/') {
        let problem = "the path must be absolute, like \"/var/cache/meson\"";
        return Err(("pool.executor.cache", problem.to_owned()));
    }
    let size = size.map(str::parse::<Bytes>).transpose();
    let size = size.map_err(|error| ("pool.executor.cache_size", error.to_string()))?;
    let folder = (!folder.is_empty()).then(|| ("MESON_EXECUTOR_CACHE", folder.to_owned()));
    let size = size.map(|it| ("MESON_EXECUTOR_CACHE_BYTES", it.0.to_string()));
    Ok(folder.into_iter().chain(size).collect())
}
