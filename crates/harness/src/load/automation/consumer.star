"""Starts for each artifact of its owner, and fails for that of another one."""

load("traced.star", "traced")

traces  = param(default = "TRACES")
weights = param(type = "any", default = "none")
serve   = traced("[ \"$(cat $MESON_INPUT_WEIGHTS)\" = ml ]", inputs = {"weights": weights})

workflow(name = "consumer", params = [traces, weights], flow = serve, owner = "ml", triggers = [on_artifact("weights")])
