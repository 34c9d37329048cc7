# file: fit.star
fit = python(script = "fit.py", env = {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://localhost:4318"})

workflow(name = "fit", flow = fit)
