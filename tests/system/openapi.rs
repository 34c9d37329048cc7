//! Checks the HTTP API against its OpenAPI document, with schemathesis.

use std::process::Command;

use meson_tests::{DEADLINE, Dev, available, text};

/// Routes that would stop the runs or the cluster of this test, or wait for nodes that do not exist.
const EXCLUDED: &str = "^/v1/cluster/(nodes|shards/.*/transfer)|/reset$";
/// Each response must have a status, a content type and a body that the document allows.
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,\
    response_headers_conformance,response_schema_conformance,unsupported_method,allow_header_conformance";

const WORKFLOW: &str = r#"
first = command(run = "echo n=1 >> $MESON_OUTPUT", outputs = ["n"])
each = command(run = "echo $MESON_ITEM_X")
bad = command(run = "exit 3", retries = 0)
workflow(
    name = "sample",
    flow = start >> first >> for_each(over = {"x": [1, 2]}, do = each) >> bad >> end,
    # Rare, because schemathesis takes each event of a stream for a violation of its type "string".
    schedule = cron("0 3 29 2 *"),
)
"#;

#[test]
fn responses_match_the_openapi_document() {
    let version = Command::new("schemathesis").arg("--version").output();
    if !available("schemathesis", version.is_ok()) {
        return;
    }
    let dev = Dev::start(&[]);
    let file = dev.file("sample", WORKFLOW);
    let deployed = dev.mesonctl(&["deploy", &file.display().to_string()]);
    assert!(deployed.status.success(), "{}", text(&deployed));
    let run = dev.submit(&file, &[]);
    dev.ended(&run, DEADLINE);

    // Without these values, nearly all responses would be errors. Only unknown objects are deleted.
    let folder = file.parent().unwrap();
    let values = format!(
        r#"
[parameters]
"path.run" = "{run}"
"path.step" = "each"
"path.workflow" = "sample"
"query.wait" = 0

[[operations]]
include-method = "DELETE"
parameters = {{ "path.run" = "other-1", "path.workflow" = "other" }}
"#
    );
    std::fs::write(folder.join("schemathesis.toml"), values).unwrap();
    let tested = Command::new("schemathesis")
        // It reads its configuration here, and writes a cache.
        .current_dir(folder)
        .arg("run")
        .arg(format!("{}/v1/openapi.json", dev.url()))
        .args(["--phases", "examples,coverage", "--max-examples", "10"])
        // Python 3.11 cannot parse in several threads at the same time.
        .args(["--workers", "1", "--no-color"])
        .args(["--checks", CHECKS, "--exclude-path-regex", EXCLUDED])
        .output()
        .unwrap();
    assert!(tested.status.success(), "{}", text(&tested));

    let runs = dev.json(&["runs", "--workflow", "hello"]).to_string();
    assert!(
        runs.contains("hello-"),
        "the example in the document works: {runs}"
    );
}
