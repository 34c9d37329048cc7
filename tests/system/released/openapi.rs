//! Released routes still exist with their parameters and fields, and their requests need nothing new.
//!
//! A document becomes a set of lines, such as `GET /v1/runs 200 application/json.runs[].id is string`.

use std::collections::BTreeSet;

use meson_tests::Dev;
use meson_tests::provider::curl;
use serde_json::{Value, json};

use super::records::{assert_kept, read, recorded};

/// The statements of an OpenAPI document.
#[derive(Default)]
struct Contract {
    /// Routes, parameters and fields with their types and values, and the fields that each response has.
    offers: BTreeSet<String>,
    /// Parameters and fields that a request must have, each after the line of the route or object that contains it.
    demands: BTreeSet<(String, String)>,
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

impl Contract {
    fn of(document: &Value) -> Self {
        let mut contract = Self::default();
        for (path, methods) in entries(&document["paths"]) {
            for (method, operation) in entries(methods) {
                contract.add_route(
                    document,
                    &format!("{} {path}", method.to_uppercase()),
                    operation,
                );
            }
        }
        contract
    }

    fn add_route(&mut self, document: &Value, route: &str, operation: &Value) {
        self.offers.insert(route.to_owned());
        let mut add = |place: String, schema: &Value, is_request: bool, is_demanded: bool| {
            let mut walk = Walk {
                document,
                is_request,
                open: Vec::new(),
                contract: self,
            };
            walk.add(&place, schema);
            if is_demanded {
                self.demands.insert((route.to_owned(), place));
            }
        };
        for parameter in items(&operation["parameters"]) {
            let [within, name] = ["in", "name"].map(|key| parameter[key].as_str().unwrap());
            let place = format!("{route} {within} {name}");
            add(
                place,
                &parameter["schema"],
                true,
                parameter["required"] == true,
            );
        }
        let body = &operation["requestBody"];
        for (media, content) in entries(&body["content"]) {
            let place = format!("{route} body {media}");
            add(place, &content["schema"], true, body["required"] == true);
        }
        for (status, response) in entries(&operation["responses"]) {
            add(format!("{route} {status}"), &Value::Null, false, false);
            for (media, content) in entries(&response["content"]) {
                add(
                    format!("{route} {status} {media}"),
                    &content["schema"],
                    false,
                    false,
                );
            }
        }
    }

    /// Returns the demands that requests for the `released` contract do not meet.
    fn new_demands(&self, released: &Self) -> Vec<String> {
        let new = self.demands.difference(&released.demands);
        let new = new.filter(|(owner, _)| released.offers.contains(owner));
        new.map(|(_, demand)| demand.clone()).collect()
    }
}

/// Adds the statements of one schema to a contract.
struct Walk<'a> {
    document: &'a Value,
    is_request: bool,
    /// The references that lead to the current schema. A definition can contain definitions.
    open: Vec<&'a str>,
    contract: &'a mut Contract,
}

impl<'a> Walk<'a> {
    fn add(&mut self, place: &str, schema: &'a Value) {
        for name in self.add_parts(place, schema).unwrap_or_default() {
            let field = format!("{place}.{name}");
            if self.is_request {
                self.contract.demands.insert((place.to_owned(), field));
            } else {
                self.contract
                    .offers
                    .insert(format!("{field} is always there"));
            }
        }
    }

    /// Returns the fields that all variants of the schema require. `None`: it allows no object.
    fn add_parts(&mut self, place: &str, schema: &'a Value) -> Option<BTreeSet<&'a str>> {
        self.contract.offers.insert(place.to_owned());
        if let Some(reference) = schema["$ref"].as_str() {
            if self.open.contains(&reference) {
                return None;
            }
            self.open.push(reference);
            let required = self.add_parts(place, self.document.pointer(&reference[1..]).unwrap());
            self.open.pop();
            return required;
        }
        let types = items(&schema["type"])
            .chain([&schema["type"]])
            .filter_map(Value::as_str);
        // A response does not have to be null again.
        for kind in types.filter(|kind| self.is_request || *kind != "null") {
            self.contract.offers.insert(format!("{place} is {kind}"));
        }
        for value in items(&schema["enum"]) {
            self.contract
                .offers
                .insert(format!("{place} can be {value}"));
        }
        for (name, field) in entries(&schema["properties"]) {
            self.add(&format!("{place}.{name}"), field);
        }
        for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
            if schema[key].is_object() {
                self.add(&format!("{place}{suffix}"), &schema[key]);
            }
        }
        let variants = items(&schema["oneOf"]).chain(items(&schema["anyOf"]));
        let common = variants
            .filter_map(|it| self.add_parts(place, it))
            .reduce(|a, b| &a & &b);
        let own = items(&schema["required"]).filter_map(Value::as_str);
        let own = (schema["type"] == "object").then(|| own.collect());
        let parts = items(&schema["allOf"]).filter_map(|it| self.add_parts(place, it));
        parts.chain(common).chain(own).reduce(|a, b| &a | &b)
    }
}

#[test]
fn routes_keep_their_parameters_and_fields() {
    let dev = Dev::start(&[]);
    let document = curl(&["--fail", &format!("{}/v1/openapi.json", dev.url())]);
    let present = Contract::of(&serde_json::from_str(&document).unwrap());
    let file = recorded("openapi.json");
    let released = Contract::of(&serde_json::from_str(&read(&file)).unwrap());
    assert_kept(&file, &released.offers, &present.offers);
    let demands = present.new_demands(&released);
    assert!(
        demands.is_empty(),
        "{} did not require {demands:#?}",
        file.display()
    );
}

#[test]
fn comparison_finds_lost_fields_and_new_demands() {
    let document: Value = serde_json::from_str(&read(&recorded("openapi.json"))).unwrap();
    let released = Contract::of(&document);
    let changed = |pointer: &str, value: Value| {
        let mut document = document.clone();
        *document
            .pointer_mut(&format!("/components/schemas/{pointer}"))
            .unwrap() = value;
        Contract::of(&document)
    };
    let retyped = changed("RunSummary/properties/owner", json!({ "type": "integer" }));
    let mut lost = released.offers.difference(&retyped.offers);
    assert!(
        lost.any(|line| line.starts_with("GET /v1/runs 200") && line.ends_with(".owner is string"))
    );
    let stricter = changed("SubmitRun/required", json!(["definition", "force"]));
    assert_eq!(
        stricter.new_demands(&released),
        [
            "POST /v1/runs body application/json.force",
            "POST /v1/runs/{run}/verdicts body application/json.new_run.force"
        ]
    );
}
