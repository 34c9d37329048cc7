# file: fit.py
import os

from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import extract
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
tracer = provider.get_tracer("fit")
attempt = extract({"traceparent": os.environ.get("TRACEPARENT", "")})

with tracer.start_as_current_span("load data", context=attempt):
    print("loading")
provider.shutdown()
