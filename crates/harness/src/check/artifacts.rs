//! Promise 6: an acknowledged artifact can be read back with the right digest. No transfer fails an attempt.

use super::{Findings, Promise};
use crate::history::History;

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Artifacts);
    for artifact in &history.end.artifacts {
        let subject = format!("{} of {}", artifact.id, artifact.run);
        match (&artifact.digest, &artifact.found) {
            (None, _) => findings.add(subject, "its step succeeded, but no node knows it"),
            (Some(_), None) => findings.add(subject, "cannot be read back"),
            (Some(digest), Some(found)) if digest != found => findings.add(
                subject,
                format!("has the digest {digest}, but its content has {found}"),
            ),
            _ => {}
        }
    }
    for (id, run) in &history.end.runs {
        let is_transfer = |text: &str| {
            text.contains("cannot store artifact") || text.contains("cannot fetch artifact")
        };
        for event in run.events.iter().filter(|it| is_transfer(&it.text)) {
            findings.add(id, format!("event {}: {}", event.seq, event.text));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::broken;

    #[test]
    fn missing_artifact_is_reported() {
        broken(Promise::Artifacts, |history| {
            history.end.artifacts[0].found = None;
        });
    }

    #[test]
    fn failed_upload_is_reported() {
        broken(Promise::Artifacts, |history| {
            let run = history.end.runs.values_mut().next().unwrap();
            run.events[0].text += ": cannot store artifact model";
        });
    }

    #[test]
    fn unregistered_artifact_is_reported() {
        broken(Promise::Artifacts, |history| {
            history.end.artifacts[0].digest = None;
        });
    }

    #[test]
    fn artifact_with_wrong_content_is_reported() {
        broken(Promise::Artifacts, |history| {
            history.end.artifacts[0].found = Some("sha256:00".to_owned());
        });
    }
}
