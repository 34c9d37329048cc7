//! Bearer tokens of the HTTP API.
//!
//! | token | text | valid while |
//! |---|---|---|
//! | of a user or program | `meson_NAME_SECRET` | the cluster stores its digest |
//! | from a sign-on | `meson_PERSON.ID_SECRET` | the cluster stores its digest |
//! | created offline from the cluster's secret | `meson_offline-EXPIRY-NONCE_HMAC` | it has not expired |
//! | of an attempt | an HMAC of the task id and of the time at which its step was entered | the attempt is active |
//!
//! HMACs are HMAC-SHA256 (RFC 2104) with the secret that all coordinators share. So each
//! coordinator can check them alone.
//!
//! An offline token needs no replicated state. So it can be the first token, and works while no shard has a leader.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use meson_core::ids::TaskId;
use meson_core::residency::Residency;
use meson_core::run::name_key::NameKey;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The prefix of every token with a name.
const PREFIX: &str = "meson_";
/// The prefix of the names of tokens that were created offline.
const OFFLINE: &str = "offline-";
/// Only the names of tokens from sign-ons contain this.
const SIGN_ON: char = '.';
/// Maximum length of a token's name, in bytes.
const MAX_NAME: usize = 64;

/// Length of a grant in bytes. It is short, because an attempt may have thousands of inputs with
/// one grant each.
const GRANT_BYTES: usize = 16;

/// A secret text. It is serialized, but never printed.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl<T: Into<String>> From<T> for Secret {
    fn from(text: T) -> Self {
        Self(text.into())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// The secret that all coordinators of a cluster share.
#[derive(Clone)]
pub struct ClusterSecret(Vec<u8>);

/// Where the data of an attempt belongs. It is a part of the attempt's token, so a coordinator knows it without the run's shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataPlace {
    /// The region of the store for its logs and files. Empty: the default store.
    pub store: String,
    pub residency: Residency,
}

impl ClusterSecret {
    /// Minimum length.
    pub const MIN_BYTES: usize = 16;

    /// Returns `None` if there are fewer than [`Self::MIN_BYTES`] bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Option<Self> {
        let bytes = bytes.into();
        (bytes.len() >= Self::MIN_BYTES).then_some(Self(bytes))
    }

    /// Returns the token of an attempt. All tasks of a gang use the same one.
    pub fn token(&self, task: &TaskId) -> String {
        self.token_at(task, &DataPlace::default(), None)
    }

    /// Returns the token of an attempt whose data belongs to `place`, like `MAC~1795449600000.eu.eu.eu-west`.
    ///
    /// After a delete or a restore, another execution can have the same task id. `entered_at`, the time at which the run has reached the
    /// step, tells them apart.
    pub fn token_at(
        &self,
        task: &TaskId,
        place: &DataPlace,
        entered_at: Option<Timestamp>,
    ) -> String {
        let names = std::iter::once(&place.store).chain(place.residency.iter());
        let mut suffix = entered_at
            .map(|it| format!("~{}", it.0))
            .unwrap_or_default();
        if *place != DataPlace::default() {
            suffix.extend(names.flat_map(|it| [".", it]));
        }
        hex::encode(self.attempt(task, &suffix).finalize().into_bytes()) + &suffix
    }

    /// Checks the token of an attempt, in constant time. `None`: it is invalid.
    pub fn verify(&self, task: &TaskId, token: &str) -> Option<DataPlace> {
        let (mac, suffix) = token.split_at(token.find(['.', '~']).unwrap_or(token.len()));
        self.attempt(task, suffix)
            .verify_slice(&hex::decode(mac).ok()?)
            .ok()?;
        let mut names = suffix.split('.').skip(1);
        Some(DataPlace {
            store: names.next().unwrap_or_default().to_owned(),
            residency: names.collect(),
        })
    }

    /// Returns the time in the token of an attempt. It does not check the token.
    #[must_use]
    pub fn entered_at(token: &str) -> Option<Timestamp> {
        token
            .split('.')
            .next()?
            .split_once('~')?
            .1
            .parse()
            .ok()
            .map(Timestamp)
    }

    /// Returns the permission for an attempt to read the artifact with this digest.
    pub fn grant(&self, task: &TaskId, digest: &str) -> Secret {
        let mac = self.input(task, digest).finalize().into_bytes();
        hex::encode(&mac[..GRANT_BYTES]).into()
    }

    /// Checks the permission for an attempt to read an artifact, in constant time.
    pub fn verify_grant(&self, task: &TaskId, digest: &str, grant: &str) -> bool {
        let Ok(grant) = hex::decode(grant) else {
            return false;
        };
        let mac = self.input(task, digest);
        grant.len() == GRANT_BYTES && mac.verify_truncated_left(&grant).is_ok()
    }

    /// Creates a token with the role admin, which every coordinator accepts until `expires_at`. The
    /// nonce makes its name unique, so that this token alone can be revoked.
    pub fn offline_token(&self, expires_at: Timestamp, nonce: u32) -> NamedToken {
        let name = format!("{OFFLINE}{}-{nonce:08x}", expires_at.0 / 1000);
        let mac = self.mac(b"meson admin 1\0", name.as_bytes());
        let secret = hex::encode(mac.finalize().into_bytes());
        NamedToken { name, secret }
    }

    /// Checks a token from [`offline_token`](Self::offline_token) and returns its expiry. `None`:
    /// the token is not valid.
    pub fn verify_offline(&self, token: &NamedToken) -> Option<Timestamp> {
        let expires_at = offline_expiry(&token.name)?;
        let mac = self.mac(b"meson admin 1\0", token.name.as_bytes());
        mac.verify_slice(&hex::decode(&token.secret).ok()?).ok()?;
        Some(expires_at)
    }

    /// Derives a key for another purpose. It does not reveal the secret.
    #[must_use]
    pub fn derive(&self, purpose: &str) -> [u8; 32] {
        let mac = self.mac(b"meson key 1\0", purpose.as_bytes());
        mac.finalize().into_bytes().into()
    }

    #[must_use]
    pub fn name_key(&self) -> NameKey {
        NameKey::new(self.derive("names in records of reads"))
    }

    /// Derives a secret for a component that derives its own keys.
    #[must_use]
    pub fn child(&self, purpose: &str) -> Self {
        Self(self.derive(purpose).to_vec())
    }

    fn input(&self, task: &TaskId, digest: &str) -> Hmac<Sha256> {
        let name = format!("{} {digest}", task.first());
        self.mac(b"meson input 1\0", name.as_bytes())
    }

    fn attempt(&self, task: &TaskId, place: &str) -> Hmac<Sha256> {
        let name = format!("{} {place}", task.first());
        self.mac(b"meson attempt 1\0", name.trim_end().as_bytes())
    }

    fn mac(&self, purpose: &[u8], name: &[u8]) -> Hmac<Sha256> {
        #[expect(clippy::expect_used, reason = "HMAC takes keys of every length")]
        let mut mac = <Hmac<Sha256> as KeyInit>::new_from_slice(&self.0).expect("any key length");
        mac.update(purpose);
        mac.update(name);
        mac
    }
}

impl std::fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(secret)")
    }
}

/// Returns when an offline token with this name expires. `None`: it is not the name of an offline
/// token.
pub fn offline_expiry(name: &str) -> Option<Timestamp> {
    let rest = name.strip_prefix(OFFLINE).filter(|_| !is_sign_on(name))?;
    let (seconds, _) = rest.split_once('-')?;
    Some(Timestamp(seconds.parse::<u64>().ok()?.checked_mul(1000)?))
}

/// Returns whether this is the name of a token from a sign-on.
pub fn is_sign_on(name: &str) -> bool {
    name.contains(SIGN_ON)
}

/// The token of a user or program.
#[derive(Clone, PartialEq, Eq)]
pub struct NamedToken {
    name: String,
    secret: String,
}

impl NamedToken {
    /// Creates a token from random bytes.
    ///
    /// # Errors
    /// The name is invalid. The text explains why.
    pub fn new(name: &str, random: [u8; 32]) -> Result<Self, String> {
        check_name(name)?;
        Ok(Self {
            name: name.to_owned(),
            secret: hex::encode(random),
        })
    }

    /// Creates the token of a sign-on. Its name starts like `person`, because runs and approvals show it.
    pub fn signed_on(person: &str, id: [u8; 32], secret: [u8; 32]) -> Self {
        let words = person.split(|sign: char| !sign.is_ascii_alphanumeric());
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let mut start = words.join("-").to_ascii_lowercase();
        let id = hex::encode(&id[..8]);
        start.truncate(MAX_NAME - id.len() - 1);
        Self {
            name: format!("{start}{SIGN_ON}{id}"),
            secret: hex::encode(secret),
        }
    }

    /// Parses the text of a token. This does not check whether the token is valid.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        let plausible = !name.is_empty() && name.len() <= MAX_NAME && secret.len() == 64;
        plausible.then(|| Self {
            name: name.to_owned(),
            secret: secret.to_owned(),
        })
    }

    /// Returns the name, which is not secret.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the text for `Authorization: Bearer …`.
    pub fn text(&self) -> String {
        format!("{PREFIX}{}_{}", self.name, self.secret)
    }

    /// Returns the SHA-256 of the text in hexadecimal digits. The cluster stores this instead of
    /// the token.
    pub fn digest(&self) -> String {
        hex::encode(Sha256::digest(self.text()))
    }
}

impl std::fmt::Debug for NamedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "NamedToken({}, (secret))", self.name)
    }
}

/// Checks the name of a new token.
///
/// # Errors
/// The name is invalid. The text explains why.
pub fn check_name(name: &str) -> Result<(), String> {
    let allowed = |sign: char| sign.is_ascii_lowercase() || sign.is_ascii_digit() || sign == '-';
    if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(allowed) {
        return Err(format!(
            "invalid token name {name:?}: use up to {MAX_NAME} of a-z, 0-9 and `-`"
        ));
    }
    if name.starts_with(OFFLINE) {
        return Err(format!(
            "invalid token name {name:?}: {OFFLINE:?} is reserved for tokens made offline"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> ClusterSecret {
        ClusterSecret::new(*b"0123456789abcdef").unwrap()
    }

    #[test]
    fn each_purpose_and_secret_has_its_own_key() {
        let other = ClusterSecret::new(*b"0123456789abcdeg").unwrap();
        assert_eq!(secret().derive("a"), secret().derive("a"));
        assert_ne!(secret().derive("a"), secret().derive("b"));
        assert_ne!(secret().derive("a"), other.derive("a"));
    }

    #[test]
    fn an_attempts_token_is_valid_for_that_attempt_only() {
        let secret = secret();
        let task: TaskId = "recs-1.train.1".parse().unwrap();
        let token = secret.token(&task);
        assert_eq!(secret.verify(&task, &token), Some(DataPlace::default()));
        let place = DataPlace {
            store: "eu".into(),
            residency: "eu,eu-west".into(),
        };
        let placed = secret.token_at(&task, &place, Some(Timestamp(7)));
        assert_eq!(ClusterSecret::entered_at(&placed), Some(Timestamp(7)));
        assert_eq!(secret.verify(&task, &placed.replace("~7", "~8")), None);
        assert_eq!(secret.verify(&task, &placed), Some(place));
        assert_eq!(
            secret.verify(&task, &placed.replace(".eu-west", ".us")),
            None
        );
        assert_eq!(secret.verify(&task, &placed[..64]), None);
        assert!(
            secret.verify(&task.member(3), &token).is_some(),
            "all tasks of a gang share a token"
        );
        assert_eq!(
            secret.verify(&"recs-1.train.2".parse().unwrap(), &token),
            None
        );
        assert_eq!(secret.verify(&task, "zz"), None);
        assert_eq!(secret.verify(&task, &token[2..]), None);
        assert!(ClusterSecret::new(*b"short").is_none());
    }

    #[test]
    fn a_grant_is_for_one_artifact_and_one_attempt() {
        let secret = secret();
        let task: TaskId = "recs-1.train.1".parse().unwrap();
        let other: TaskId = "recs-1.train.2".parse().unwrap();
        let grant = secret.grant(&task, "sha256:aa");
        assert_eq!(format!("{grant:?} {secret:?}"), "(secret) (secret)");
        let grant = grant.expose();
        assert!(secret.verify_grant(&task, "sha256:aa", grant));
        assert!(secret.verify_grant(&task.member(3), "sha256:aa", grant));
        assert!(!secret.verify_grant(&task, "sha256:ab", grant));
        assert!(!secret.verify_grant(&other, "sha256:aa", grant));
        for bad in ["", "00", &grant[2..], &secret.token(&task)] {
            assert!(!secret.verify_grant(&task, "sha256:aa", bad), "{bad:?}");
        }
    }

    #[test]
    fn an_offline_token_is_valid_for_its_secret_and_expiry() {
        let token = secret().offline_token(Timestamp(1_795_449_600_000), 7);
        let read = NamedToken::parse(&token.text()).unwrap();
        assert_eq!(read, token);
        let expires_at = Some(Timestamp(1_795_449_600_000));
        assert_eq!(secret().verify_offline(&read), expires_at);
        assert_eq!(offline_expiry(read.name()), expires_at);
        let other = ClusterSecret::new(*b"another secret, of others").unwrap();
        assert_eq!(other.verify_offline(&read), None);
        let later = token.text().replace("1795449600", "1895449600");
        let later = NamedToken::parse(&later).unwrap();
        assert_eq!(secret().verify_offline(&later), None);
    }

    #[test]
    fn name_of_a_sign_on_is_like_no_other_name() {
        for person in ["A_b@example.com", "", "offline-1-2", &"aä".repeat(99)] {
            let token = NamedToken::signed_on(person, [1; 32], [2; 32]);
            assert_eq!(NamedToken::parse(&token.text()), Some(token.clone()));
            assert!(is_sign_on(token.name()) && check_name(token.name()).is_err());
            assert_eq!(offline_expiry(token.name()), None);
        }
    }

    #[test]
    fn named_token_parses_and_hides_its_secret() {
        let token = NamedToken::new("ci-1", [0xab; 32]).unwrap();
        assert_eq!(NamedToken::parse(&token.text()), Some(token.clone()));
        assert_eq!(token.digest().len(), 64);
        assert!(!format!("{token:?}").contains("abab"));
        for wrong in [
            "",
            "meson_",
            "meson_x",
            "meson_ci_short",
            "ab".repeat(32).as_str(),
        ] {
            assert_eq!(NamedToken::parse(wrong), None, "{wrong}");
        }
        for wrong in ["", "A", "a_b", "offline-1", &"a".repeat(65)] {
            assert!(NamedToken::new(wrong, [0; 32]).is_err(), "{wrong}");
        }
    }
}
