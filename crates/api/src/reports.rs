//! Reports of steps: Markdown with images. Executors send the files while the step runs.

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use actix_web::web::{Data, Path, Payload};
use meson_protocol::report::{MAIN, MAX_FILE_BYTES, MAX_FILES, media_type};

use crate::access::Place;
use crate::bundles::read as read_body;
use crate::error::{Refusal, Response};
use crate::logs::{key, searched, task_id};
use crate::options::ApiOptions;

pub(crate) async fn put(
    state: Data<ApiOptions>,
    place: Place,
    path: Path<(String, String)>,
    body: Payload,
) -> Response {
    let (task, file) = path.into_inner();
    let key = key(&task, "stdout")?;
    check(&file)?;
    let bytes = read_body(body, MAX_FILE_BYTES, "a file of a report").await?;
    let logs = place.logs(&key.run).await?;
    let stored = logs.put_report_file(&key, &file, bytes, MAX_FILES);
    let stored = stored.await;
    if stored.map_err(|error| Refusal::store("store a report", &error))? {
        if file == MAIN {
            state.engine.report_written(task_id(&task)?).await?;
        }
        return Ok(HttpResponse::NoContent().finish());
    }
    Err(Refusal::bad_request(
        format!("the report has more than {MAX_FILES} files"),
        "write fewer images",
    ))
}

pub(crate) async fn get(state: Data<ApiOptions>, path: Path<(String, String)>) -> Response {
    let (task, file) = path.into_inner();
    let key = key(&task, "stdout")?;
    let media = check(&file)?;
    let found = state.stores.report_file(&key, &file).await;
    let Some(bytes) = searched(&state, &key, "read a report", found).await? else {
        return Err(Refusal::new(
            StatusCode::NOT_FOUND,
            "no_report",
            format!("the report of {task} has no file {file}"),
            "the step writes its report to the file $MESON_REPORT",
        ));
    };
    // A step may be hostile. `headers::protect` makes sure that an image runs no scripts if a user opens
    // it as a page.
    Ok(HttpResponse::Ok()
        .content_type(media)
        .insert_header(("Cache-Control", "no-cache"))
        .body(bytes))
}

fn check(file: &str) -> Result<&'static str, Refusal> {
    media_type(file).ok_or_else(|| {
        Refusal::bad_request(
            format!("{file:?} cannot be a file of a report"),
            "use letters, digits, `_` and `-`, and one of md, png, jpg, gif, webp and svg",
        )
    })
}
