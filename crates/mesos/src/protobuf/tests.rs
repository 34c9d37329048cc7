//! Compares the two encodings with each other and with the bytes of a Mesos master.

use std::fmt::Debug;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::{Error, Protobuf};
use crate::recordio;
use crate::scheduler::{Call, Envelope, Event, Update};
use crate::types::{ContainerId, ContainerStatus, TaskId, TaskState, TaskStatus};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts")
}

fn lines(path: &Path) -> Vec<Json> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// The recording of a Mesos master that uses protobuf.
fn recording() -> Vec<Json> {
    lines(&folder().join("protobuf/17-protobuf.jsonl"))
}

fn protobuf_record(line: &Json) -> Option<Vec<u8>> {
    let text = line["record"]["protobuf_b64"].as_str()?;
    Some(STANDARD.decode(text).unwrap())
}

#[test]
fn recorded_protobuf_events_are_written_back_identically() {
    let raw = std::fs::read(folder().join("protobuf/17-protobuf.stream.raw")).unwrap();
    let mut decoder = recordio::Decoder::default();
    decoder.push(&raw);
    let mut records = Vec::new();
    while let Some(record) = decoder.next_record().unwrap() {
        records.push(record.to_vec());
    }
    let recorded: Vec<_> = recording().iter().filter_map(protobuf_record).collect();
    assert!(records.len() >= 3, "{}", records.len());
    assert_eq!(records, recorded[..records.len()]);
    for record in recorded {
        let event = Event::from_protobuf(&record).unwrap();
        assert_eq!(event.to_protobuf().unwrap(), record, "{event:?}");
    }
}

#[test]
fn protobuf_and_json_events_are_equal() {
    let lines = recording();
    let of = |conn: &str| -> Vec<&Json> {
        lines
            .iter()
            .filter(|line| line["kind"] == "record" && line["conn"] == conn)
            .collect()
    };
    let (protobuf, json) = (of("mixed"), of("no-accept"));
    assert_eq!((protobuf.len(), json.len()), (3, 3));
    for (protobuf, json) in protobuf.into_iter().zip(json) {
        // The streams belong to two frameworks: only the ids differ.
        let text = json["record"]
            .to_string()
            .replace("89e42-0002", "89e42-0001")
            .replace("89e42-O2", "89e42-O1");
        let expected: Event = serde_json::from_str(&text).unwrap();
        let event = Event::from_protobuf(&protobuf_record(protobuf).unwrap()).unwrap();
        let (a, b) = (json!(event), json!(expected));
        assert_eq!(a, b);
    }
}

#[test]
fn recorded_protobuf_calls_are_decoded() {
    let lines = recording();
    let note = lines.iter().find(|line| line["text"] == "SUBSCRIBE");
    let bytes = note.unwrap()["body_b64"].as_str().unwrap();
    let bytes = STANDARD.decode(bytes).unwrap();
    let envelope = Envelope::from_protobuf(&bytes).unwrap();
    let expected = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": {
        "user": "root", "name": "pb", "failover_timeout": 10.0, "roles": ["*"],
        "capabilities": [{"type": "MULTI_ROLE"}]}}});
    assert_eq!(json!(envelope), expected);
    assert_eq!(envelope.to_protobuf().unwrap(), bytes);
}

/// Encodes and decodes a value with protobuf, and compares the JSON. Numbers are equal if their
/// values are.
fn survives<T: Protobuf + Serialize + DeserializeOwned>(place: &str, original: &Json) -> bool {
    let Ok(value) = serde_json::from_value::<T>(original.clone()) else {
        return false;
    };
    // The recordings invent this call.
    if original["type"] == "NO_SUCH_CALL" {
        return false;
    }
    let bytes = value
        .to_protobuf()
        .unwrap_or_else(|error| panic!("{place}: {error}"));
    let back = T::from_protobuf(&bytes).unwrap_or_else(|error| panic!("{place}: {error}"));
    // The recordings contain an invented capability.
    let said = json!(value).to_string().replace("FROBNICATE", "UNKNOWN");
    let said: Json = serde_json::from_str(&said).unwrap();
    assert_eq!(numbers(&json!(back)), numbers(&said), "{place}");
    true
}

fn numbers(value: &Json) -> Json {
    match value {
        Json::Object(fields) => fields
            .iter()
            // Protobuf does not distinguish empty and missing lists.
            .filter(|(_, value)| !value.as_array().is_some_and(Vec::is_empty))
            .map(|(key, value)| (key.clone(), numbers(value)))
            .collect(),
        Json::Array(items) => items.iter().map(numbers).collect(),
        Json::Number(number) => number.as_f64().map_or(Json::Null, Json::from),
        other => other.clone(),
    }
}

#[test]
fn recorded_messages_survive_protobuf() {
    let mut files: Vec<_> = std::fs::read_dir(folder())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|ext| ext == "jsonl"))
        .collect();
    files.sort();
    let (mut events, mut calls) = (0, 0);
    for path in files {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        for line in lines(&path) {
            let place = format!("{name}:{}", line["n"]);
            let path = line["path"].as_str().unwrap_or_default();
            let of_executor = name.contains(".executor") || path.contains("executor");
            match line["kind"].as_str() {
                // The event stream for operators.
                Some("record") if line["conn"] == "master-events" => {}
                // Executors use JSON only.
                Some("record" | "request") if of_executor => {}
                Some("record") => {
                    events += usize::from(survives::<Event>(&place, &line["record"]));
                }
                Some("request") if path.contains("/api/v1/scheduler") => {
                    calls += usize::from(survives::<Envelope>(&place, &line["body"]));
                }
                _ => {}
            }
        }
    }
    assert!(
        events > 450 && calls > 200,
        "{events} events, {calls} calls"
    );
}

/// Returns a call or event of each type with all its fields, as JSON and as protobuf. The bytes come from
/// another encoder, that of release 0.2.
fn samples(api: &str) -> Vec<(Json, Vec<u8>)> {
    let lines = lines(&folder().join("../all-fields.jsonl"));
    let samples = lines.iter().filter(|line| line.get(api).is_some());
    let bytes = |line: &Json| STANDARD.decode(line["protobuf"].as_str().unwrap()).unwrap();
    samples
        .map(|line| (line[api].clone(), bytes(line)))
        .collect()
}

fn compare_samples<T: Protobuf + DeserializeOwned + PartialEq + Debug>(api: &str) -> usize {
    let samples = samples(api);
    for (json, bytes) in &samples {
        let value: T = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(T::from_protobuf(bytes).unwrap(), value);
        assert_eq!(&value.to_protobuf().unwrap(), bytes, "{json}");
    }
    samples.len()
}

#[test]
fn all_fields_keep_their_numbers() {
    assert_eq!(compare_samples::<Envelope>("call"), 14);
    assert_eq!(compare_samples::<Event>("event"), 10);
}

#[test]
fn damaged_bytes_never_panic() {
    let samples = [samples("call"), samples("event")].concat();
    proptest!(|(sample in 0..samples.len(), at: usize, to: u8)| {
        let mut bytes = samples[sample].1.clone();
        let at = at % bytes.len();
        bytes[at] = to;
        for bytes in [&bytes[..], &bytes[..at], &bytes[at..]] {
            let _ = Event::from_protobuf(bytes);
            let _ = Envelope::from_protobuf(bytes);
        }
    });
}

fn update(change: impl FnOnce(&mut TaskStatus)) -> Event {
    let mut status = TaskStatus::new(TaskId::new("t"), TaskState::Running);
    change(&mut status);
    Event::Update(Update { status })
}

#[test]
fn unknown_enum_numbers_are_kept() {
    let event = update(|status| status.state = TaskState::Other("77".to_owned()));
    let bytes = event.to_protobuf().unwrap();
    assert_eq!(Event::from_protobuf(&bytes).unwrap(), event);
    // The type 99, with a body in field 99.
    let event = Event::from_protobuf(&[0x08, 99, 0x9a, 0x06, 1, b'x']).unwrap();
    assert_eq!(event, Event::Unknown("99".to_owned()));
}

#[test]
fn types_without_a_number_become_unknown() {
    let bytes = Envelope {
        framework_id: None,
        body: Call::Unknown("NONSENSE".to_owned()),
    }
    .to_protobuf();
    let read = Envelope::from_protobuf(&bytes.unwrap()).unwrap();
    assert_eq!(read.body, Call::Unknown("UNKNOWN".to_owned()));
}

#[test]
fn text_that_is_not_utf8_is_replaced() {
    let message = |text: &str| update(|status| status.message = Some(text.to_owned()));
    let mut bytes = message("a?").to_protobuf().unwrap();
    *bytes.last_mut().unwrap() = 0xff;
    assert_eq!(Event::from_protobuf(&bytes).unwrap(), message("a\u{fffd}"));
}

#[test]
fn deeply_nested_messages_are_rejected() {
    let read = |depth| {
        let id = (0..depth).fold(ContainerId::new("c"), |parent, _| ContainerId {
            parent: Some(Box::new(parent)),
            ..ContainerId::new("c")
        });
        let container = ContainerStatus {
            container_id: Some(id),
            executor_pid: None,
        };
        let event = update(|status| status.container_status = Some(container));
        Event::from_protobuf(&event.to_protobuf().unwrap())
    };
    read(50).unwrap();
    let error = read(200).unwrap_err().to_string();
    assert!(error.contains("recursion limit"), "{error}");
}

#[test]
fn errors_name_the_field() {
    let error = |bytes: &[u8]| Envelope::from_protobuf(bytes).unwrap_err();
    // KILL without a body, and with an empty one.
    let without_body = error(&[0x10, 6]).to_string();
    assert_eq!(without_body, "Expecting 'kill' to be present");
    let empty = error(&[0x10, 6, 0x32, 0]).to_string();
    assert_eq!(empty, "invalid field 'task_id' of Kill: it is missing");
    assert!(matches!(error(&[0xff; 3]), Error::Malformed(_)));

    let call = json!({"type": "SUBSCRIBE", "subscribe": {
        "framework_info": {"user": "root", "name": "f"},
        "offer_constraints": {"role_constraints": {"*": {"groups": 5}}}}});
    let call: Envelope = serde_json::from_value(call).unwrap();
    let error = call.to_protobuf().unwrap_err().to_string();
    assert!(error.contains("'groups' of RoleConstraints"), "{error}");
}
