//! Responses with the content of a stored file: all of it, a range, or a part of a folder.

use std::ops::Range;

use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_RANGE, RANGE};
use actix_web::{HttpRequest, HttpResponse, HttpResponseBuilder};
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{Error, FileEntry, Located};

use crate::error::{Refusal, Response};

/// The names in the error for a missing file.
const SHOWN_FILES: usize = 10;

/// Returns the refusal for an error while a stored file is read.
pub(crate) fn unreadable(error: &Error) -> Refusal {
    let problem = match error {
        Error::Mismatch { expected, .. } => {
            format!("a part of the artifact is damaged in the store ({expected})")
        }
        Error::NotFound { object, .. } => {
            format!("a part of the artifact is missing in the store ({object})")
        }
        Error::List { problem } => {
            format!("the list of the artifact's pieces is damaged: {problem}")
        }
        _ => return Refusal::store("read an artifact", error),
    };
    let remedy = "run the step that produced it again, or upload it again";
    Refusal::new(StatusCode::GONE, "damaged_artifact", problem, remedy)
}

/// Returns the range in the header `Range`, or `None` if there is no such header.
pub(crate) fn requested_range(
    request: &HttpRequest,
    size: u64,
) -> Result<Option<Range<u64>>, Refusal> {
    let text = request
        .headers()
        .get(RANGE)
        .map(|it| it.to_str().unwrap_or_default());
    let invalid = || {
        Refusal::new(
            StatusCode::RANGE_NOT_SATISFIABLE,
            "bad_range",
            format!("the content has {size} bytes"),
            "send a range within this size, like bytes=FIRST-LAST",
        )
    };
    text.map(|text| parse_range(text, size).ok_or_else(invalid))
        .transpose()
}

/// Parses `bytes=FIRST-LAST`, `bytes=FIRST-` and `bytes=-COUNT`: <https://www.rfc-editor.org/rfc/rfc9110#section-14.1.2>.
fn parse_range(text: &str, size: u64) -> Option<Range<u64>> {
    let range = match text.strip_prefix("bytes=")?.split_once('-')? {
        ("", count) => size.saturating_sub(count.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    };
    (!range.is_empty()).then_some(range)
}

/// Starts the response with a range of `size` bytes.
pub(crate) fn partial(range: &Range<u64>, size: u64) -> HttpResponseBuilder {
    let mut response = HttpResponse::PartialContent();
    let last = range.end.saturating_sub(1);
    response.insert_header((
        CONTENT_RANGE,
        format!("bytes {}-{last}/{size}", range.start),
    ));
    response
}

/// Sends `bytes` bytes. An error in the first block becomes the response; a later one ends the connection.
pub(crate) async fn send(
    mut response: HttpResponseBuilder,
    bytes: u64,
    mut content: BoxStream<'static, Result<Bytes, Error>>,
) -> Response {
    let first = content
        .try_next()
        .await
        .map_err(|error| unreadable(&error))?;
    // The server discards its buffer at an error. The pause lets it send the buffer, so that the client can ask for the
    // rest, and gets the error as the response.
    let content = content.or_else(async |error| {
        tokio::task::yield_now().await;
        Err(error)
    });
    let content = futures::stream::iter(first.map(Ok)).chain(content);
    Ok(response
        .content_type("application/octet-stream")
        .no_chunking(bytes)
        .streaming(content))
}

/// Sends a file to a user. With `path`, sends a part of the tar file of a folder that has this entry.
pub(crate) async fn to_user(
    found: &Located,
    path: Option<&str>,
    request: &HttpRequest,
) -> Response {
    let part = match path {
        Some(path) => part_with(found, path).await?,
        None => 0..found.bytes,
    };
    let size = part.end - part.start;
    let (response, range) = match requested_range(request, size) {
        Ok(Some(range)) => (partial(&range, size), range),
        // A server may ignore the header.
        Ok(None) | Err(_) => (HttpResponse::Ok(), 0..size),
    };
    let content = found.verified(part.start + range.start..part.start + range.end);
    send(response, range.end - range.start, content).await
}

async fn part_with(found: &Located, path: &str) -> Result<Range<u64>, Refusal> {
    let files = found.files().await.map_err(|error| unreadable(&error))?;
    if files.is_empty() {
        return Ok(0..found.bytes);
    }
    FileEntry::range_of(&files, path, found.bytes).ok_or_else(|| {
        let names: Vec<_> = files
            .iter()
            .take(SHOWN_FILES)
            .map(|it| it.path.as_str())
            .collect();
        let more = if files.len() > SHOWN_FILES {
            ", …"
        } else {
            ""
        };
        Refusal::new(
            StatusCode::NOT_FOUND,
            "no_such_path",
            format!("the folder has no file {path:?}"),
            &format!("it has {}{more}", names.join(", ")),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_must_begin_within_the_content() {
        for (text, range) in [
            ("0-0", 0..1),
            ("3-9", 3..10),
            ("3-99", 3..10),
            ("3-", 3..10),
            ("-3", 7..10),
        ] {
            assert_eq!(parse_range(&format!("bytes={text}"), 10), Some(range));
        }
        for bad in [
            "bytes=10-10",
            "bytes=4-3",
            "bytes=-",
            "bytes=0-1,3-4",
            "items=0-1",
            "",
        ] {
            assert_eq!(parse_range(bad, 10), None, "{bad}");
        }
    }
}
