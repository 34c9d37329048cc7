# file: fit.py
import os

from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import extract
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

from meson import step

@step(env={"OTEL_EXPORTER_OTLP_ENDPOINT": "http://localhost:4318"})
def fit():
    provider = TracerProvider()
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
    attempt = extract({"traceparent": os.environ.get("TRACEPARENT", "")})
    with provider.get_tracer("fit").start_as_current_span("load data", context=attempt):
        print("loading")
    provider.shutdown()
