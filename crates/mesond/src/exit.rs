//! Exit codes. They tell a service manager whether a restart can help.

use std::io::ErrorKind;

use meson_certs::CertError;
use meson_consensus::OpenError;
use meson_engine::OldMember;
use meson_protocol::secret::SecretError;

use crate::config::ConfigError;
use crate::convert::NeedsRestore;
use crate::standby::Unusable;

/// A restart may help.
pub(crate) const FAILED: u8 = 1;
/// An operator must change something first. The systemd unit has `RestartPreventExitStatus=2`.
const MISCONFIGURED: u8 = 2;

pub(crate) fn code(error: &anyhow::Error) -> u8 {
    if is_misconfigured(error) {
        MISCONFIGURED
    } else {
        FAILED
    }
}

/// Returns whether the cause is the configuration, a certificate, the secret, the URL of the store or the
/// data folder.
fn is_misconfigured(error: &anyhow::Error) -> bool {
    error.is::<ConfigError>()
        || error.is::<SecretError>()
        || error.is::<NeedsRestore>()
        || error.is::<OldMember>()
        || Unusable::of(error).is_some()
        // After a boot, the clock may be wrong for a moment.
        || matches!(error.downcast_ref(), Some(cert) if !matches!(cert, CertError::NotValidYet { .. }))
        || matches!(
            error.downcast_ref(),
            Some(meson_artifacts::Error::Config { .. })
        )
        || matches!(
            error.downcast_ref(),
            Some(
                OpenError::Options { .. }
                    | OpenError::OtherCluster { .. }
                    | OpenError::OtherNode { .. }
                    | OpenError::OtherShards { .. }
                    | OpenError::NewerFormat { .. }
                    | OpenError::Diverged { .. }
            )
        )
        // Only root may write to the folder below a mount, and the mount of a store can come later.
        || (error.chain().any(is_file_permission) && !error.is::<meson_artifacts::Error>())
}

/// Returns whether the cause is an error of the file system that a restart cannot change.
fn is_file_permission(cause: &(dyn std::error::Error + 'static)) -> bool {
    let kind = cause.downcast_ref().map(std::io::Error::kind);
    matches!(
        kind,
        Some(ErrorKind::PermissionDenied | ErrorKind::NotADirectory)
    )
}

#[cfg(test)]
mod tests {
    use anyhow::Context;

    use super::*;

    fn data_of_another_node() -> OpenError {
        OpenError::OtherNode {
            dir: "data".into(),
            expected: meson_consensus::NodeId::new(1),
            found: meson_consensus::NodeId::new(2),
        }
    }

    #[test]
    fn errors_that_need_a_change_exit_with_2() {
        let wrong = Err::<(), _>(data_of_another_node());
        let wrong = wrong.context("cannot open data").unwrap_err();
        assert_eq!(code(&wrong), MISCONFIGURED);
        let forbidden = std::io::Error::from(ErrorKind::PermissionDenied);
        let forbidden = anyhow::Error::new(forbidden).context("cannot make the data folder");
        assert_eq!(code(&forbidden), MISCONFIGURED);
        let store = meson_artifacts::Error::Config {
            url: "x".to_owned(),
            problem: "no URL".to_owned(),
        };
        assert_eq!(code(&store.into()), MISCONFIGURED);
        let (path, remedy) = ("certs/node.pem".into(), "copy it again");
        assert_eq!(
            code(&CertError::Missing { path, remedy }.into()),
            MISCONFIGURED
        );
    }

    #[test]
    fn temporary_errors_exit_with_1() {
        let locked = OpenError::Locked { dir: "data".into() };
        assert_eq!(code(&locked.into()), FAILED);
        let taken = std::io::Error::from(ErrorKind::AddrInUse);
        assert_eq!(code(&taken.into()), FAILED);
        assert_eq!(code(&anyhow::anyhow!("its storage is gone")), FAILED);
        let path = "certs/node.pem".into();
        assert_eq!(code(&CertError::NotValidYet { path }.into()), FAILED);
    }
}
