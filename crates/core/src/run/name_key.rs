//! Hides the names in a [record of reads](super::reads) that may be secrets.
//!
//! A program can try any text as a path, or as the name of a variable. A record has only a keyed digest of such a name. The
//! judge computes the digests of the names that exist now, so it notices when a missing one appears. The key is not in a
//! backup, so a reader of a backup cannot test guesses.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

/// Begins a hidden name. No real name has this character.
const MARK: char = '\0';
/// The length of the id of a key, which follows the mark.
const ID_CHARS: usize = 8;

/// The endings of files with code, or with a list of packages. All others are data. A hidden name keeps its ending.
const CODE: [&str; 13] = [
    ".py",
    ".R",
    ".r",
    ".sh",
    ".jar",
    ".scala",
    ".so",
    ".ipynb",
    ".md",
    ".whl",
    ".lock",
    "requirements.txt",
    "pyproject.toml",
];

/// Returns `None` for a file with data.
pub(super) fn code_ending(path: &str) -> Option<&'static str> {
    CODE.into_iter().find(|it| path.ends_with(it))
}

/// Returns whether a name, or a part of a path, is hidden.
#[must_use]
pub fn is_hidden(name: &str) -> bool {
    name.contains(MARK)
}

/// Returns a path for users. An ellipsis replaces its hidden parts.
pub(super) fn shown(path: &str) -> String {
    path.split_once(MARK)
        .map_or_else(|| path.to_owned(), |(start, _)| format!("{start}…"))
}

/// The key of a cluster. It is serialized, but never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NameKey(String);

impl fmt::Debug for NameKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl NameKey {
    #[must_use]
    pub fn new(bytes: [u8; 32]) -> Self {
        Self(hex::encode(bytes))
    }

    fn id(&self) -> &str {
        self.0.get(..ID_CHARS).unwrap_or_default()
    }

    #[must_use]
    pub fn digest(&self, text: &str) -> String {
        #[expect(clippy::expect_used, reason = "HMAC takes keys of every length")]
        let mut mac =
            <Hmac<Sha256> as KeyInit>::new_from_slice(self.0.as_bytes()).expect("any key length");
        mac.update(text.as_bytes());
        hex::encode(&mac.finalize().into_bytes()[..8])
    }

    /// Hides each part of a path. A final `/` or `/**` stays, and so does a part that is hidden already.
    #[must_use]
    pub fn hide(&self, path: &str) -> String {
        let hide = |part: &str| match part.is_empty() || part == "**" || is_hidden(part) {
            true => part.to_owned(),
            false => {
                let ending = code_ending(part).unwrap_or_default();
                format!("{MARK}{}{}{ending}", self.id(), self.digest(part))
            }
        };
        Vec::from_iter(path.split('/').map(hide)).join("/")
    }

    /// Returns false if another key has hidden a part of the path, because the secret of the cluster has changed since.
    #[must_use]
    pub fn fits(&self, path: &str) -> bool {
        path.split(MARK).skip(1).all(|it| it.starts_with(self.id()))
    }
}

/// Searches one list of a record for real names.
#[derive(Debug, Clone, Copy)]
pub(super) enum Search<'k> {
    Plain,
    WithKey(&'k NameKey),
    /// The key of the list is gone, so it may have any name.
    Blind,
}

impl<'k> Search<'k> {
    pub(super) fn new<'e>(key: Option<&'k NameKey>, list: impl Iterator<Item = &'e str>) -> Self {
        let mut hidden = list.filter(|it| is_hidden(it)).peekable();
        if hidden.peek().is_none() {
            return Self::Plain;
        }
        let key = key.filter(|key| hidden.all(|it| key.fits(it)));
        key.map_or(Self::Blind, Self::WithKey)
    }

    /// `is_listed` gets the name, and then its hidden form.
    pub(super) fn finds(self, name: &str, is_listed: impl Fn(&str) -> bool) -> bool {
        match self {
            Self::Plain => is_listed(name),
            Self::WithKey(key) => is_listed(name) || is_listed(&key.hide(name)),
            Self::Blind => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_path_keeps_only_its_form() {
        let [key, other] = [[1; 32], [2; 32]].map(NameKey::new);
        let hidden = key.hide("/hunter/hunter.py/**");
        assert!(!hidden.contains("hunter") && hidden.ends_with(".py/**"));
        assert_eq!(shown(&hidden), "/…");
        assert_eq!(key.hide(&hidden), hidden);
        assert_ne!(key.digest("hunter"), other.digest("hunter"));
        assert!(key.fits(&hidden) && !other.fits(&hidden));
        assert_eq!(format!("{key:?}"), "(secret)");
    }
}
