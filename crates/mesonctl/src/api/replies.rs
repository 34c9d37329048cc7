//! Combines the replies of several coordinators into one error message, if no coordinator could answer a
//! request.

use std::time::Duration;

use meson_protocol::api::ErrorDetail;
use reqwest::StatusCode;

use crate::api::connection::LOCAL;
use crate::failure::Failure;

/// Why one coordinator did not answer a request.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Reply {
    /// It cannot answer now, most often because a majority of nodes is missing.
    Unavailable(StatusCode, ErrorDetail),
    /// The server at this address is not a coordinator. Contains its HTTP status.
    NotMeson(String),
    /// No connection or no response, for this reason.
    NoResponse(String),
    /// It is slow or frozen: the client has waited for this time.
    Silent(Duration),
}

impl Reply {
    /// Returns the more helpful one of two successive replies. An error with a reason is more helpful than a
    /// later timeout. The times of two silences add up.
    pub(crate) fn or_later(self, later: Self) -> Self {
        match (&self, &later) {
            (Self::Unavailable(..), Self::NoResponse(_) | Self::Silent(_)) => self,
            (Self::Silent(first), Self::Silent(second)) => Self::Silent(*first + *second),
            _ => later,
        }
    }

    pub(crate) fn is_not_meson(&self) -> bool {
        matches!(self, Self::NotMeson(_))
    }

    fn text(&self) -> String {
        match self {
            Self::Unavailable(_, detail) => detail.message.clone(),
            Self::NotMeson(status) => format!("not a Meson coordinator (response: {status})"),
            Self::NoResponse(reason) => reason.clone(),
            Self::Silent(time) => format!("no response in {:.1} s", time.as_secs_f64()),
        }
    }
}

/// Builds the error from the last reply of each URL.
pub(crate) fn failure(replies: &[(&str, Reply)]) -> Failure {
    let lines = group_by_text(replies);
    let unavailable = replies.iter().find_map(|(_, reply)| match reply {
        Reply::Unavailable(status, detail) => Some((*status, detail.clone())),
        _ => None,
    });
    match unavailable {
        Some((status, detail)) if lines.len() == 1 => Failure::from_response(status, detail),
        Some((status, detail)) => {
            let message = format!("no coordinator can do this now:\n  {}", lines.join("\n  "));
            let detail = ErrorDetail {
                message,
                problems: Vec::new(),
                ..detail
            };
            Failure::from_response(status, detail)
        }
        None if replies.iter().all(|(_, reply)| reply.is_not_meson()) => {
            Failure::unreachable(format!("{}; check --url or MESON_URL", lines.join("; ")))
        }
        None if replies.iter().any(|it| matches!(it.1, Reply::Silent(_))) => {
            Failure::unreachable(format!(
                "no coordinator has answered in time ({}); check --url or MESON_URL, or use a longer --timeout",
                lines.join("; ")
            ))
        }
        None => Failure::unreachable(format!(
            "cannot reach a coordinator ({}); {}",
            lines.join("; "),
            match replies {
                [(LOCAL, _)] =>
                    "start one on this machine with `mesonctl local start`, or name your cluster with --url or \
                     MESON_URL",
                _ => "check that one is running, and check --url or MESON_URL",
            }
        )),
    }
}

/// Returns lines like `url, url: reason`, in the order of the URLs.
fn group_by_text(replies: &[(&str, Reply)]) -> Vec<String> {
    let mut groups: Vec<(Vec<&str>, String)> = Vec::new();
    for (url, reply) in replies {
        let text = reply.text();
        match groups.iter_mut().find(|(_, other)| *other == text) {
            Some((urls, _)) => urls.push(url),
            None => groups.push((vec![url], text)),
        }
    }
    groups
        .into_iter()
        .map(|(urls, text)| format!("{}: {text}", urls.join(", ")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unavailable(message: &str) -> Reply {
        let detail = ErrorDetail {
            code: "unavailable".to_owned(),
            message: message.to_owned(),
            remedy: "start more of them".to_owned(),
            problems: Vec::new(),
        };
        Reply::Unavailable(StatusCode::SERVICE_UNAVAILABLE, detail)
    }

    fn no_response(reason: &str) -> Reply {
        Reply::NoResponse(reason.to_owned())
    }

    fn message(replies: &[(&str, Reply)]) -> String {
        match failure(replies) {
            Failure::Unreachable(text) => text,
            other => panic!("expected Unreachable, got {other:?}"),
        }
    }

    #[test]
    fn error_shows_the_reason_of_one_and_timeouts_of_others() {
        let text = message(&[
            ("http://a", unavailable("shard 1 has no leader")),
            ("http://b", no_response("connection refused")),
            ("http://c", no_response("connection refused")),
        ]);
        assert_eq!(
            text,
            "no coordinator can do this now:\n  http://a: shard 1 has no leader\n  \
             http://b, http://c: connection refused\nhelp: start more of them"
        );
    }

    #[test]
    fn equal_replies_are_shown_once() {
        let all = [
            ("http://a", unavailable("no leader")),
            ("http://b", unavailable("no leader")),
        ];
        assert_eq!(message(&all), "no leader\nhelp: start more of them");
        let text = message(&[
            ("http://a", no_response("connection refused")),
            ("http://b", no_response("connection refused")),
        ]);
        assert!(
            text.starts_with("cannot reach a coordinator (http://a, http://b: connection refused)"),
            "{text}"
        );
    }

    #[test]
    fn other_http_servers_are_named_as_such() {
        let text = message(&[("http://a", Reply::NotMeson("404 Not Found".to_owned()))]);
        assert!(
            text.starts_with("http://a: not a Meson coordinator (response: 404 Not Found);"),
            "{text}"
        );
    }

    #[test]
    fn silence_counts_all_rounds() {
        let silent = |ms| Reply::Silent(Duration::from_millis(ms));
        let text = message(&[("http://a", silent(2_900).or_later(silent(100)))]);
        assert!(text.contains("no response in 3.0 s"), "{text}");
    }

    #[test]
    fn reason_is_kept_after_a_later_timeout() {
        let reason = unavailable("no leader");
        assert_eq!(reason.clone().or_later(no_response("too late")), reason);
        assert_eq!(reason.or_later(unavailable("other")), unavailable("other"));
        assert_eq!(
            no_response("refused").or_later(no_response("late")),
            no_response("late")
        );
    }
}
