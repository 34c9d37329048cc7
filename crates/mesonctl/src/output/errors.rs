//! Errors of steps and runs in one line. The text is not cut, because its end often has the remedy.

/// The states in which Mesos ends a task without success. Each pool reports failures with these names.
const STATES: [&str; 8] = [
    "TASK_FAILED",
    "TASK_KILLED",
    "TASK_ERROR",
    "TASK_LOST",
    "TASK_DROPPED",
    "TASK_GONE_BY_OPERATOR",
    "TASK_GONE",
    "TASK_UNKNOWN",
];

/// Returns the first line of an error, and its last line: that is the actual error in a traceback.
pub(crate) fn line(error: &str, verbose: bool) -> String {
    let mut lines = error.lines().map(str::trim);
    let first = lines.next().unwrap_or_default();
    let first = match verbose {
        true => first.to_owned(),
        false => without_mesos_state(first),
    };
    let Some(last) = lines.rfind(|line| !line.is_empty()) else {
        return first;
    };
    // A remedy follows the end of the process. It stays at the end of the line.
    let exit = first
        .find("exit status ")
        .or(first.find("killed by signal "));
    let remedy = exit.and_then(|exit| Some(exit + first[exit..].find("; ")?));
    let (problem, remedy) = first.split_at(remedy.unwrap_or(first.len()));
    format!("{problem}: {last}{remedy}")
}

/// Removes a part like `TASK_LOST (REASON_AGENT_REMOVED): ` before a message. Without a message, the part becomes words.
pub(crate) fn without_mesos_state(line: &str) -> String {
    let mut parts: Vec<String> = line.split(": ").map(str::to_owned).collect();
    let is_state = |part: &String| {
        let state = part.split_once(" (REASON_").map_or(&**part, |it| it.0);
        STATES.contains(&state)
    };
    match parts.iter().position(is_state) {
        Some(at) if at + 1 < parts.len() => drop(parts.remove(at)),
        Some(at) => parts[at] = (parts[at].replace("REASON_", "").replace('_', " ")).to_lowercase(),
        None => {}
    }
    parts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traceback_becomes_one_line_that_ends_with_the_remedy() {
        let traceback = "Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 'x'\n\n";
        let of = |first: &str| line(&format!("{first}\n{traceback}"), false);
        assert_eq!(of("exit status 1"), "exit status 1: KeyError: 'x'");
        assert_eq!(
            of("2 failed; last error: exit status 1; add it"),
            "2 failed; last error: exit status 1: KeyError: 'x'; add it"
        );
        assert_eq!(
            of("attempt 1 failed; it is retried: exit status 1"),
            "attempt 1 failed; it is retried: exit status 1: KeyError: 'x'"
        );
        assert_eq!(line("", false), "");
    }

    #[test]
    fn mesos_states_appear_only_on_request() {
        let lost = "fit: failed: TASK_LOST (REASON_AGENT_REMOVED)";
        assert_eq!(line(lost, false), "fit: failed: task lost (agent removed)");
        let explained = format!("{lost}: agent a was removed");
        assert_eq!(line(&explained, false), "fit: failed: agent a was removed");
        assert_eq!(line(&explained, true), explained);
        assert_eq!(line("TASK_ID: not set", false), "TASK_ID: not set");
    }
}
