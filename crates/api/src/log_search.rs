//! Searches a log for a text, a regular expression or errors, in little memory.

use actix_web::HttpResponse;
use actix_web::web::{Data, Path, Query};
use bytes::Bytes;
use meson_artifacts::LogChunk;
use meson_protocol::api::{LogMatch, LogMatches};
use regex::bytes::{Regex, RegexBuilder};
use serde::Deserialize;
use tokio::time::{Duration, Instant};
use utoipa::IntoParams;

use crate::error::{Refusal, Response};
use crate::limits::MAX_LOG_BYTES;
use crate::logs::{chunk, key};
use crate::options::ApiOptions;
use crate::runs::DEFAULT_LIMIT;

/// Maximum number of matches in one response.
const MAX_MATCHES: usize = 1_000;
/// Maximum number of bytes that one request searches.
const MAX_SEARCHED: u64 = 64 << 20;
/// Maximum time for one request. Some regular expressions are slow.
const MAX_TIME: Duration = Duration::from_secs(2);
/// Longer lines are searched in pieces of this size.
const PIECE: usize = 64 << 10;
/// Number of bytes that a piece repeats from the one before it, so that it has matches between them.
const OVERLAP: usize = 1 << 10;
/// Maximum size of a compiled pattern, and of its cache, in bytes.
const PATTERN_BYTES: usize = 512 << 10;
/// Maximum length of a pattern in a request, in bytes.
const MAX_PATTERN: usize = 512;
/// Number of bytes that a match shows before and after its beginning.
const BEFORE: usize = 80;
const AFTER: usize = 240;

/// Lines that report an error. Words such as `mean error: 0.3` are no errors.
const ERRORS: &str = concat!(
    // Python, Java, JavaScript: `ValueError: …`
    r"Traceback \(most recent call last\)|\b[\w.]*[a-z](?:Error|Exception)(?::|$)",
    // R, JavaScript, Java: `Error in solve(x) : …`, `Exception in thread …`
    r"|^(?:Uncaught )?(?:Error|Exception)(?::| in )|^Execution halted",
    // Logs.
    r"|\b(?:ERROR|FATAL|CRITICAL|SEVERE)\b",
    // Compilers and shells: `error: …`, `a.c:7: error: …`, `fatal: …`
    r"|(?:^|:\d+: )(?:fatal error|error|fatal)(?:\[\w+\])?: |: command not found$",
    // Rust, Go, C.
    r"|\bpanicked at\b|^panic: |Segmentation fault|core dumped|Out of memory",
);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SearchQuery {
    /// A text, in upper or lower case.
    text: Option<String>,
    /// A regular expression, for one line.
    regex: Option<String>,
    /// Find errors, such as `Traceback` or `FATAL`.
    #[serde(default)]
    errors: bool,
    /// Position of the first byte.
    #[serde(default)]
    offset: u64,
    /// Number of the line at `offset`, if it is known.
    line: Option<u64>,
    /// Maximum number of matches.
    limit: Option<usize>,
}

impl SearchQuery {
    fn pattern(&self) -> Result<Regex, Refusal> {
        let (pattern, ignores_case) = match (&self.text, &self.regex, self.errors) {
            (Some(text), None, false) if !text.is_empty() => (regex::escape(text), true),
            (None, Some(regex), false) => (regex.clone(), false),
            (None, None, true) => (ERRORS.to_owned(), false),
            _ => {
                return Err(Refusal::bad_request(
                    "the request has no pattern, or several",
                    "pass one of text=…, regex=… or errors=true",
                ));
            }
        };
        let given = self.text.as_ref().or(self.regex.as_ref());
        if given.is_some_and(|pattern| pattern.len() > MAX_PATTERN) {
            return Err(Refusal::bad_request(
                format!("the pattern has more than {MAX_PATTERN} bytes"),
                "search for a shorter one",
            ));
        }
        let regex = RegexBuilder::new(&pattern)
            .case_insensitive(ignores_case)
            .size_limit(PATTERN_BYTES)
            .dfa_size_limit(PATTERN_BYTES)
            .build();
        regex.map_err(|error| Refusal::bad_request(error.to_string(), "correct the pattern"))
    }
}

pub(crate) async fn search(
    state: Data<ApiOptions>,
    path: Path<(String, String)>,
    query: Query<SearchQuery>,
) -> Response {
    let key = key(&path.0, &path.1)?;
    let mut scanner = Scanner {
        pattern: query.pattern()?,
        limit: query.limit.unwrap_or(DEFAULT_LIMIT).clamp(1, MAX_MATCHES),
        until: Instant::now() + MAX_TIME,
        rest: Vec::new(),
        at: query.offset,
        line: query.line.or((query.offset == 0).then_some(1)),
        matches: Vec::new(),
        is_over: false,
    };
    let mut at = query.offset;
    let ended = loop {
        let chunk = chunk(&state, &key, at, MAX_LOG_BYTES).await?;
        if chunk.next_offset == at {
            scanner.finish();
            break true;
        }
        let from = std::mem::replace(&mut at, chunk.next_offset);
        let search = move || {
            for (offset, bytes) in pieces(from, &chunk) {
                scanner.add(offset, &bytes);
            }
            scanner
        };
        scanner = tokio::task::spawn_blocking(search)
            .await
            .map_err(|error| Refusal::internal("search a log", &error.to_string()))?;
        if scanner.is_over || at - query.offset >= MAX_SEARCHED {
            break false;
        }
    };
    Ok(HttpResponse::Ok().json(LogMatches {
        matches: scanner.matches,
        next_offset: scanner.at,
        next_line: scanner.line,
        ended,
    }))
}

/// Returns the content of a chunk with its offsets. Ranges of a log can be missing.
fn pieces(from: u64, chunk: &LogChunk) -> Vec<(u64, Bytes)> {
    let (mut at, mut rest, mut pieces) = (from, chunk.bytes.clone(), Vec::new());
    for missing in &chunk.missing {
        let len = usize::try_from(missing.start - at).unwrap_or(usize::MAX);
        pieces.push((at, rest.split_to(len.min(rest.len()))));
        at = missing.end;
    }
    pieces.push((at, rest));
    pieces
}

/// Searches a log whose bytes arrive in pieces.
struct Scanner {
    pattern: Regex,
    limit: usize,
    until: Instant,
    /// The beginning of a line whose end has not arrived yet.
    rest: Vec<u8>,
    /// The offset of the first byte that was not searched yet: the first one of `rest`.
    at: u64,
    /// The number of the line at `at`. `None`: unknown.
    line: Option<u64>,
    matches: Vec<LogMatch>,
    /// Whether the limit of matches or of time is reached.
    is_over: bool,
}

impl Scanner {
    /// Searches the lines that are complete with these bytes.
    fn add(&mut self, offset: u64, bytes: &[u8]) {
        if self.is_over {
            return;
        }
        if offset != self.at + self.rest.len() as u64 {
            // Bytes are missing, and perhaps lines.
            self.finish();
            (self.at, self.line) = (offset, None);
        }
        let mut buffer = std::mem::take(&mut self.rest);
        buffer.extend_from_slice(bytes);
        let mut rest = &buffer[..];
        let mut checked = self.at;
        while !rest.is_empty() {
            if self.at - checked >= PIECE as u64 {
                checked = self.at;
                self.is_over = Instant::now() >= self.until;
            }
            if self.is_over {
                return;
            }
            let end = memchr::memchr(b'\n', &rest[..rest.len().min(PIECE)]);
            let (searched, used) = match end {
                Some(end) => (end, end + 1),
                None if rest.len() >= PIECE => (PIECE, PIECE - OVERLAP),
                None => break,
            };
            self.check(&rest[..searched], used);
            self.at += used as u64;
            if end.is_some() {
                self.line = self.line.map(|line| line + 1);
            }
            rest = &rest[used..];
        }
        self.rest = rest.to_vec();
    }

    /// Searches the last line, which has no end. If it does not match, the next search begins with it.
    fn finish(&mut self) {
        let rest = std::mem::take(&mut self.rest);
        if !rest.is_empty() && self.check(&rest, rest.len()) {
            self.at += rest.len() as u64;
        }
    }

    /// Searches a line, or a piece of one. A match that begins after `used` bytes belongs to the next piece.
    fn check(&mut self, line: &[u8], used: usize) -> bool {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let found = self.pattern.find(line);
        let Some(found) = found.filter(|found| found.start() < used) else {
            return false;
        };
        let (from, to) = (found.start().saturating_sub(BEFORE), found.start() + AFTER);
        let shown = String::from_utf8_lossy(&line[from..to.min(line.len())]);
        // A cut character becomes a replacement character.
        let shown = shown.trim_matches('\u{fffd}');
        let [before, after] =
            [from > 0, to < line.len()].map(|is_cut| if is_cut { "…" } else { "" });
        self.matches.push(LogMatch {
            offset: self.at,
            column: found.start() as u64,
            line: self.line,
            text: format!("{before}{shown}{after}"),
        });
        self.is_over = self.matches.len() >= self.limit;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(text: &str) -> SearchQuery {
        SearchQuery {
            text: None,
            regex: Some(text.to_owned()),
            errors: false,
            offset: 0,
            line: None,
            limit: None,
        }
    }

    fn scanner(query: &SearchQuery) -> Scanner {
        Scanner {
            pattern: query.pattern().unwrap(),
            limit: 10,
            until: Instant::now() + Duration::from_secs(600),
            rest: Vec::new(),
            at: 0,
            line: Some(1),
            matches: Vec::new(),
            is_over: false,
        }
    }

    fn found(scanner: &Scanner) -> Vec<(u64, Option<u64>, &str)> {
        let matches = scanner.matches.iter();
        matches
            .map(|it| (it.offset, it.line, it.text.as_str()))
            .collect()
    }

    #[test]
    fn lines_are_found_across_pieces() {
        let log = b"one\r\ntwo loss\nthree\nfour loss";
        for size in 1..log.len() {
            let mut scanner = scanner(&query("lo.s$"));
            for (number, piece) in log.chunks(size).enumerate() {
                scanner.add((number * size) as u64, piece);
            }
            assert_eq!((scanner.at, scanner.line), (20, Some(4)));
            scanner.finish();
            let expected = [(5, Some(2), "two loss"), (20, Some(4), "four loss")];
            assert_eq!(found(&scanner), expected, "{size}");
            assert_eq!(scanner.at, log.len() as u64);
        }
    }

    #[test]
    fn huge_line_is_searched_in_little_memory() {
        let mut scanner = scanner(&query("needle"));
        let mut log = vec![b'x'; 8 << 20];
        let at = 5 * PIECE - 3;
        log[at..at + 6].copy_from_slice(b"needle");
        for (number, piece) in log.chunks(1 << 20).enumerate() {
            scanner.add((number << 20) as u64, piece);
            assert!(scanner.rest.len() <= PIECE);
        }
        let [found] = &scanner.matches[..] else {
            panic!("{:?}", scanner.matches)
        };
        assert_eq!(found.offset + found.column, at as u64);
        assert!(found.text.len() < 400 && found.text.contains("xneedlex"));
    }

    #[test]
    fn missing_bytes_end_a_line() {
        let mut scanner = scanner(&query("a"));
        let chunk = LogChunk {
            bytes: Bytes::from_static(b"b a\naab\n"),
            next_offset: 108,
            missing: std::iter::once(5..105).collect(),
        };
        for (offset, bytes) in pieces(0, &chunk) {
            scanner.add(offset, &bytes);
        }
        let expected = [(0, Some(1), "b a"), (4, Some(2), "a"), (105, None, "ab")];
        assert_eq!(found(&scanner), expected);
        assert_eq!(scanner.at, 108);
    }

    #[test]
    fn errors_of_common_programs_are_found() {
        let errors = SearchQuery {
            errors: true,
            regex: None,
            ..query("")
        };
        let pattern = errors.pattern().unwrap();
        for line in [
            "Traceback (most recent call last):",
            "FloatingPointError: loss is nan at epoch 3",
            "java.lang.IllegalStateException: no state",
            "Exception in thread \"main\" x.Y",
            "Error in solve.default(crossprod(x)) :",
            "2026-12-23 12:00:00 ERROR train: no data",
            "error[E0308]: mismatched types",
            "a.c:7: error: expected ';'",
            "sh: 1: fit: command not found",
            "thread 'main' panicked at src/main.rs:3:5:",
        ] {
            assert!(pattern.is_match(line.as_bytes()), "{line}");
        }
        for line in [
            "Mean Squared Error: 0.31",
            "validation error: 0.2",
            "0 errors, 0 exceptions",
            "error_rate=0.1",
        ] {
            assert!(!pattern.is_match(line.as_bytes()), "{line}");
        }
    }

    #[test]
    fn bad_patterns_are_refused() {
        for pattern in ["(", "(\\w{99}){99}{99}", &"a".repeat(MAX_PATTERN + 1)] {
            assert!(query(pattern).pattern().is_err(), "{pattern}");
        }
        let both = SearchQuery {
            errors: true,
            ..query("a")
        };
        assert!(both.pattern().is_err());
    }
}
