//! Generates the route table in `docs/reference/http-api.md`, and the OpenAPI document of the web interface.

use crate::access::Permission;
use crate::reference::{check, row};
use crate::routes::{describe, table};

#[test]
fn http_api_reference_matches_the_routes() {
    let mut page = "| method | path | permission | action |\n|---|---|---|---|\n".to_owned();
    for route in table() {
        let permission = match route.permission {
            Permission::Public => "none".to_owned(),
            Permission::Role(role) => role.to_string(),
            Permission::Task => "attempt".to_owned(),
            Permission::TaskOr(role) => format!("attempt or {role}"),
        };
        page.push_str(&row(&[
            route.method.as_str(),
            &format!("`{}`", route.path),
            &permission,
            route.summary,
        ]));
    }
    check("http-api.md", "routes", &page);
}

/// The web interface generates the types of its client from this file.
#[test]
fn openapi_file_of_the_interface_matches_the_reference() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../web/openapi.json");
    let document: serde_json::Value = serde_json::from_slice(describe().finish().json()).unwrap();
    let expected = format!("{document:#}\n");
    if std::env::var_os("MESON_WRITE_DOCS").is_some() {
        std::fs::write(path, &expected).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == expected,
        "web/openapi.json is out of date; update it: MESON_WRITE_DOCS=1 cargo xtask test reference"
    );
}
