//! A receiver for OTLP gets the trace of a run, also after a failure of the coordinator.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use meson_tests::pool::Pool;
use meson_tests::{DEADLINE, find_step, wait_for};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;

use crate::support::{running_step, submit};

const CHILD: &str = r#"
work = noop()
workflow(name = "inner", flow = start >> work >> end)
"#;

const FLOW: &str = r#"
flaky = command(
    run = "echo parent=\\\"$TRACEPARENT\\\" >> $MESON_OUTPUT; test $MESON_ATTEMPT -gt 1",
    outputs = ["parent"],
    retries = 1,
)
check = command(run = "true")
inner = run_workflow("child.star")
hold = command(run = "while ! test -e GATE; do sleep 0.05; done")
workflow(name = "flow", flow = start >> flaky >> for_each(over = {"region": ["emea", "apac"]}, do = check) >> inner >> hold >> end)
"#;

const TREE: &str = "\
flow
  check item.region=apac
    attempt 1
      waiting for resources
  check item.region=emea
    attempt 1
      waiting for resources
  flaky
    attempt 1 exit_code=1
      waiting for resources
    attempt 2
      waiting for resources
  hold
    attempt 1
      waiting for resources
  inner
    attempt 1
";

/// Spans by their ids.
type Spans = Arc<Mutex<BTreeMap<Vec<u8>, Span>>>;

/// Starts a receiver, which refuses the first request. Returns its address.
fn receive(host: Ipv4Addr, spans: Spans) -> SocketAddr {
    let listener = TcpListener::bind((host, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().enumerate() {
            let mut stream = stream.unwrap();
            let body = read_request(&stream);
            let status = if number == 0 { "503 Busy" } else { "200 OK" };
            if number > 0 {
                let request = ExportTraceServiceRequest::decode(&body[..]).unwrap();
                let resources = request.resource_spans.into_iter();
                let scopes = resources.flat_map(|resource| resource.scope_spans);
                for span in scopes.flat_map(|scope| scope.spans) {
                    let id = span.span_id.clone();
                    let before = spans.lock().unwrap().insert(id, span.clone());
                    // The next leader may send a span again.
                    assert!(before.is_none_or(|before| before == span));
                }
            }
            write!(
                stream,
                "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
            )
            .unwrap();
        }
    });
    address
}

/// Returns the body of an HTTP request.
fn read_request(stream: &TcpStream) -> Vec<u8> {
    let mut stream = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).unwrap();
        let line = line.trim().to_lowercase();
        if line.is_empty() {
            break;
        }
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).unwrap();
    body
}

/// Returns the name of a span with some of its attributes.
fn describe(span: &Span) -> String {
    let mut text = span.name.clone();
    for attribute in &span.attributes {
        if ["item.region", "exit_code"].contains(&attribute.key.as_str()) {
            let value = match attribute.value.as_ref().and_then(|it| it.value.as_ref()) {
                Some(Value::StringValue(value)) => value.clone(),
                Some(Value::IntValue(value)) => value.to_string(),
                other => panic!("{other:?}"),
            };
            text.push_str(&format!(" {}={value}", attribute.key));
        }
    }
    text
}

/// Adds the spans below `parent` to a text, sorted by name and attributes.
fn draw(spans: &[Span], parent: &[u8], depth: usize, text: &mut String) {
    let below = spans.iter().filter(|span| span.parent_span_id == parent);
    let mut below: Vec<_> = below.map(|span| (describe(span), span)).collect();
    below.sort_by(|(a, _), (b, _)| a.cmp(b));
    for (name, span) in below {
        text.push_str(&format!("{}{name}\n", "  ".repeat(depth)));
        draw(spans, &span.span_id, depth + 1, text);
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn trace_is_complete_after_the_coordinator_failed() {
    let spans = Spans::default();
    let mut pool = Pool::start(1, "");
    let address = receive(pool.host(), Arc::clone(&spans));
    pool.restart_coordinator_with(&format!("[traces]\nendpoint = \"http://{address}\""));
    let gate = pool.shared("gate");
    let flow = FLOW.replace("GATE", &gate.display().to_string());
    std::fs::write(pool.path().join("child.star"), CHILD).unwrap();
    let run = submit(&pool, &flow, &[]);

    let find = |name: &str| {
        let spans = spans.lock().unwrap();
        spans.values().find(|span| span.name == name).cloned()
    };
    // After a slow restart, the next leader does not send them again: the step, and the run that it started.
    wait_for("both spans", DEADLINE, || {
        let spans = spans.lock().unwrap();
        let inner = spans.values().filter(|span| span.name == "inner");
        (inner.count() == 2).then_some(())
    });
    running_step(&pool, &run, "hold");
    pool.kill("coordinator");
    pool.start_coordinator();
    std::fs::write(&gate, "").unwrap();
    let root = wait_for("the span of the run", DEADLINE, || find("flow"));

    let all: Vec<Span> = spans.lock().unwrap().values().cloned().collect();
    let (own, others): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|span| span.trace_id == root.trace_id);
    let mut tree = String::new();
    draw(&own, &[], 0, &mut tree);
    assert_eq!(tree, TREE);

    let child = others.iter().find(|span| span.name == "inner").unwrap();
    let link = &child.links[0];
    assert_eq!(link.trace_id, root.trace_id);
    let parent = own.iter().find(|span| span.span_id == link.span_id);
    assert_eq!(parent.unwrap().links[0].span_id, child.span_id);

    let run = pool.json(&["status", &run]).unwrap();
    let parent = &find_step(&run, "flaky").unwrap()["outputs"]["parent"];
    let second = own.iter().find(|span| span.name == "attempt 2").unwrap();
    let expected = format!("00-{}-{}-01", hex(&root.trace_id), hex(&second.span_id));
    assert_eq!(*parent, expected);
}
