//! Decides whose fault it is that the API server has refused a Pod or its Secret. Only a fault in the request fails the step.
//!
//! The statuses: <https://github.com/kubernetes/community/blob/master/contributors/devel/sig-architecture/api-conventions.md#http-status-codes>.

use kube::core::Status;

/// Why a Pod was not created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NotCreated {
    /// The attempt must not start.
    Forbidden,
    /// The namespace has no resources left. Later there may be some.
    Quota(String),
    /// Kubernetes does not accept the Pod.
    Invalid(String),
    /// The rights, the namespace or the server are not in order. The same Pod may be accepted later.
    Blocked(String),
    /// The API server does not accept the credentials.
    Unauthorized,
    /// The API server does not answer.
    Unavailable(String),
}

/// Parts of messages with status 403 that are not about the Pod: from the authorizers, and from the admission plugins for
/// namespaces and service accounts. Each plugin gives the last one until its caches are filled.
const NOT_THE_POD: [&str; 4] = [
    "is forbidden: User ",
    "because it is being terminated",
    "error looking up service account",
    "not yet ready to handle request",
];

/// Returns whether the same request should be repeated soon.
pub(crate) fn is_temporary(status: &Status) -> bool {
    // A quota that changes at the same time gives a conflict, too.
    matches!(status.code, 408 | 429 | 500..=599) || status.reason == "Conflict"
}

/// `message` is the text for users.
pub(crate) fn judge(status: &Status, message: String) -> NotCreated {
    let has = |words: &str| status.message.contains(words);
    match status.code {
        _ if is_temporary(status) => NotCreated::Unavailable(message),
        401 => NotCreated::Unauthorized,
        // After "failed quota", the Pod lacks a value that the quota needs. Waiting does not help.
        403 if has("failed quota") => NotCreated::Invalid(message),
        403 if has("quota") => NotCreated::Quota(message),
        // A webhook or a policy can choose its status.
        _ if has("denied the request") || has("denied request") => NotCreated::Invalid(message),
        403 if NOT_THE_POD.into_iter().any(has) => NotCreated::Blocked(message),
        // A proxy before the API server has other words.
        403 if has(" is forbidden: ") => NotCreated::Invalid(message),
        400 | 413 | 422 => NotCreated::Invalid(message),
        _ => NotCreated::Blocked(message),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_fault_in_the_request_fails_the_step() {
        let forbidden = |why: &str| (403, format!("pods \"a\" is forbidden: {why}"));
        let plain = |code| (code, "text".to_owned());
        let own = [
            plain(400),
            plain(413),
            plain(422),
            forbidden("violates PodSecurity \"restricted:latest\""),
            forbidden("maximum cpu usage per Container is 1, but limit is 2"),
            forbidden("failed quota: team: must specify limits.cpu"),
            (
                404,
                "admission webhook \"images\" denied the request: unknown image".to_owned(),
            ),
        ];
        let others = [
            forbidden("User \"guest\" cannot create resource \"pods\" in API group \"\""),
            forbidden(
                "unable to create new content in namespace ml because it is being terminated",
            ),
            forbidden(
                "error looking up service account ml/default: serviceaccount \"default\" not found",
            ),
            forbidden("not yet ready to handle request"),
            forbidden("exceeded quota: team"),
        ];
        let others = others
            .into_iter()
            .chain([307, 401, 403, 404, 405, 409, 410, 429, 500, 503, 504].map(plain));
        let is_invalid = |(code, message): &(u16, String)| {
            let status = serde_json::from_value(json!({"code": code, "message": message})).unwrap();
            matches!(judge(&status, String::new()), NotCreated::Invalid(_))
        };
        for status in own {
            assert!(is_invalid(&status), "{status:?}");
        }
        for status in others {
            assert!(!is_invalid(&status), "{status:?}");
        }
    }
}
