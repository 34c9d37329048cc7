//! Sends the traces of runs to a collector, with OTLP over HTTP.

use std::time::Duration;

use anyhow::Context;
use meson_engine::Traces;
use meson_engine::metrics::Metrics;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span};
use prost::Message;
use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use tokio::sync::mpsc;
use tracing::{info, warn};

use crate::config::{Collector, Config};

/// Spans that wait for the collector. Further ones are dropped.
const QUEUE: usize = 16_384;
/// Maximum number of spans in a request.
const BATCH: usize = 512;
/// Time limit for a request.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// Pauses before a request is repeated. After the last one, its spans are dropped.
const PAUSES: [u64; 4] = [1, 2, 4, 8];

/// Sends spans to the collector.
pub(crate) struct Exporter {
    client: Client,
    url: Url,
    resource: Resource,
    spans: mpsc::Receiver<Span>,
}

/// Returns the engine's option for traces, and the exporter. `None`: the configuration names no collector.
pub(crate) fn exporter(config: &Config) -> anyhow::Result<Option<(Traces, Exporter)>> {
    let collector = config.traces.collector();
    let collector = collector.map_err(|(key, problem)| anyhow::anyhow!("{key}: {problem}"))?;
    let Some(Collector { url, headers }) = collector else {
        return Ok(None);
    };
    let client = meson_http::build(|| {
        let builder = meson_http::client_builder().default_headers(headers.clone());
        anyhow::Ok(builder.redirect(Policy::none()).timeout(TIME_LIMIT))
    })
    .context("cannot create the HTTP client for traces")?;
    let (queue, spans) = mpsc::channel(QUEUE);
    let cluster = config.node.cluster.clone();
    let exporter = Exporter {
        client,
        url,
        // A span that two coordinators report must have the same content.
        resource: Resource {
            attributes: vec![
                attribute("service.name", "meson"),
                attribute("cluster", &cluster),
            ],
            ..Resource::default()
        },
        spans,
    };
    Ok(Some((Traces { cluster, queue }, exporter)))
}

impl Exporter {
    /// Runs until the engine has stopped.
    pub(crate) async fn run(&mut self, metrics: Metrics) {
        let mut spans = Vec::new();
        let mut works = true;
        while self.spans.recv_many(&mut spans, BATCH).await > 0 {
            let count = spans.len() as u64;
            let refused = match self.send(std::mem::take(&mut spans)).await {
                Ok(refused) => {
                    if !works {
                        info!("the collector accepts traces again");
                    }
                    works = true;
                    refused.min(count)
                }
                Err(error) => {
                    if works {
                        let host = self.url.host_str();
                        warn!(
                            host,
                            error,
                            "cannot send traces; the collector must accept OTLP over HTTP, usually on port 4318"
                        );
                    }
                    works = false;
                    count
                }
            };
            metrics.spans_sent.inc_by(count - refused);
            metrics.spans_dropped.inc_by(refused);
        }
    }

    /// Sends spans, with several attempts. Returns how many the collector refused.
    async fn send(&self, spans: Vec<Span>) -> Result<u64, String> {
        let scope = InstrumentationScope {
            name: "meson".to_owned(),
            ..InstrumentationScope::default()
        };
        let request = ExportTraceServiceRequest {
            resource_spans: vec![ResourceSpans {
                resource: Some(self.resource.clone()),
                scope_spans: vec![ScopeSpans {
                    scope: Some(scope),
                    spans,
                    ..ScopeSpans::default()
                }],
                ..ResourceSpans::default()
            }],
        };
        let body = bytes::Bytes::from(request.encode_to_vec());
        let mut pauses = PAUSES.iter();
        loop {
            let (error, is_transient) = match self.send_once(body.clone()).await {
                Ok(refused) => return Ok(refused),
                Err(error) => error,
            };
            match pauses.next() {
                Some(pause) if is_transient => {
                    tokio::time::sleep(Duration::from_secs(*pause)).await
                }
                _ => return Err(error),
            }
        }
    }

    /// Sends a request. An error has a message, and whether another attempt may succeed.
    async fn send_once(&self, body: bytes::Bytes) -> Result<u64, (String, bool)> {
        let request = self.client.post(self.url.clone()).body(body);
        let request = request.header(CONTENT_TYPE, "application/x-protobuf");
        let response = request.send().await;
        let response = response.map_err(|error| (crate::notifier::cause(error), true))?;
        let status = response.status();
        if !status.is_success() {
            // https://opentelemetry.io/docs/specs/otlp/#failures-1
            let is_transient = matches!(
                status,
                StatusCode::TOO_MANY_REQUESTS
                    | StatusCode::BAD_GATEWAY
                    | StatusCode::SERVICE_UNAVAILABLE
                    | StatusCode::GATEWAY_TIMEOUT
            );
            return Err((format!("it answered with status {status}"), is_transient));
        }
        let answer = response.bytes().await.unwrap_or_default();
        // Some collectors answer with another format.
        let answer = ExportTraceServiceResponse::decode(answer).unwrap_or_default();
        let refused = answer.partial_success.map_or(0, |it| it.rejected_spans);
        Ok(u64::try_from(refused).unwrap_or_default())
    }
}

fn attribute(key: &str, value: &str) -> KeyValue {
    let value = Some(Value::StringValue(value.to_owned()));
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}
