//! Generates `docs/reference/configuration.md` from the types of the configuration.

use std::collections::BTreeMap;

use meson_artifacts::StoreConfig;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::Value;

use super::kubernetes::KubernetesPool;
use super::slurm::SlurmPool;
use super::{Config, Pool};
use crate::reference::{check, row};

/// The default store of artifacts and logs. A section like `[store.eu]` has the same keys, and gives
/// [a region its own store](../operations/regions.md#stores).
#[derive(JsonSchema)]
#[expect(dead_code, reason = "describes the keys of `StoreConfig`")]
pub(super) struct Store {
    /// `file:///path` for a folder that all coordinators share, `s3://bucket/prefix`, `gs://bucket/prefix` or
    /// `az://container/prefix`.
    url: String,
    /// Options of the cloud. For S3: `endpoint`, `region`, `access_key_id`, `secret_access_key`, `session_token`,
    /// `allow_http`, `virtual_hosted_style_request`, `timeout`, `ca_file`, `server_side_encryption`, `sse_kms_key_id`. Default: from the environment variables
    /// `AWS_*`, then from the role of the instance.
    #[serde(default)]
    options: BTreeMap<String, String>,
}

fn schema<T: JsonSchema>() -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.inline_subschemas = true);
    SchemaGenerator::new(settings)
        .into_root_schema_for::<T>()
        .to_value()
}

/// Returns the schema of `T` instead of the one of `Option<T>`.
fn without_null(schema: &Value) -> &Value {
    let variants = schema["anyOf"].as_array();
    let variant = variants.and_then(|all| all.iter().find(|it| it["type"] != "null"));
    variant.unwrap_or(schema)
}

/// Returns the heading and schema of a key that has its own section.
fn subsection<'a>(path: &str, schema: &'a Value) -> Option<(String, &'a Value)> {
    let schema = without_null(schema);
    let candidates = [
        (format!("[{path}]"), schema),
        (format!("[[{path}]]"), &schema["items"]),
        (format!("[{path}.NAME]"), &schema["additionalProperties"]),
    ];
    let has_keys = |schema: &Value| schema["properties"].is_object();
    candidates.into_iter().find(|(_, schema)| has_keys(schema))
}

fn type_name(schema: &Value) -> String {
    let schema = without_null(schema);
    let names = match &schema["type"] {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        name => vec![name.as_str().unwrap_or_default()],
    };
    let variants = schema["oneOf"].as_array().into_iter().flatten();
    let constants = variants.flat_map(|it| match it["enum"].as_array() {
        Some(values) => values.clone(),
        None => vec![it["const"].clone()],
    });
    let values: Vec<String> = schema["enum"]
        .as_array()
        .cloned()
        .unwrap_or_default()
        .into_iter()
        .chain(constants)
        .filter(|value| !value.is_null())
        .map(|value| format!("`{value}`"))
        .collect();
    if !values.is_empty() {
        return values.join(" or ");
    }
    let names = names.into_iter().filter(|name| *name != "null");
    let names = names.map(|name| if name == "object" { "table" } else { name });
    names.collect::<Vec<_>>().join(" or ")
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().replace('\n', " ")
}

fn add_section(page: &mut String, heading: &str, path: &str, outer: &str, schema: &Value) {
    let own = text(&schema["description"]);
    let about = if outer == own {
        own
    } else {
        format!("{outer} {own}")
    };
    page.push_str(&format!("### `{heading}`\n\n{}\n\n", about.trim()));
    let empty = serde_json::Map::new();
    let keys = schema["properties"].as_object().unwrap_or(&empty);
    let required = schema["required"].as_array().cloned().unwrap_or_default();
    let below = |key: &str| match path {
        "" => key.to_owned(),
        path if heading.ends_with(".NAME]") => format!("{path}.NAME.{key}"),
        path => format!("{path}.{key}"),
    };
    let mut rows = String::new();
    for (key, schema) in keys {
        if subsection(key, schema).is_some() {
            continue;
        }
        let default = match &schema["default"] {
            _ if required.iter().any(|it| it == key) => "required".to_owned(),
            Value::Null => String::new(),
            Value::String(text) if text.is_empty() => String::new(),
            Value::Array(items) if items.is_empty() => String::new(),
            Value::Object(items) if items.is_empty() => String::new(),
            value => format!("`{value}`"),
        };
        let name = format!("`{key}`");
        rows.push_str(&row(&[
            &name,
            &type_name(schema),
            &default,
            &text(&schema["description"]),
        ]));
    }
    if !rows.is_empty() {
        page.push_str("| key | type | default | meaning |\n|---|---|---|---|\n");
        page.push_str(&rows);
        page.push('\n');
    }
    for (key, value) in keys {
        if let Some((heading, schema)) = subsection(&below(key), value) {
            add_section(
                page,
                &heading,
                &below(key),
                &text(&value["description"]),
                schema,
            );
        }
    }
}

#[test]
fn configuration_reference_matches_the_types() {
    let mut page = String::new();
    for (key, value) in schema::<Config>()["properties"].as_object().unwrap() {
        let (heading, schema) = subsection(key, value).expect("each key is a section");
        add_section(
            &mut page,
            &heading,
            key,
            &text(&value["description"]),
            schema,
        );
    }
    check("configuration.md", "sections", &page);
    for (name, schema) in [
        ("mesos", schema::<Pool>()),
        ("slurm", schema::<SlurmPool>()),
        ("kubernetes", schema::<KubernetesPool>()),
    ] {
        let mut page = String::new();
        add_section(&mut page, "[[pool]]", "pool", "", &schema);
        let page = page.replacen(
            "`[[pool]]`",
            &format!("`[[pool]]` with `kind = \"{name}\"`"),
            1,
        );
        check("configuration.md", name, &page);
    }
}

#[test]
fn store_reference_has_all_keys_of_the_store() {
    let store = StoreConfig {
        url: String::new(),
        options: [(String::new(), String::new())].into(),
    };
    let stored = serde_json::to_value(&store).unwrap();
    let described = schema::<Store>();
    let keys = |value: &Value| {
        value
            .as_object()
            .unwrap()
            .keys()
            .cloned()
            .collect::<Vec<_>>()
    };
    assert_eq!(keys(&stored), keys(&described["properties"]));
}
