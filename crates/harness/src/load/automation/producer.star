"""Stores an artifact for each signal. The artifact contains the name of its owner."""

load("traced.star", "traced")

traces = param(default = "TRACES")
word   = param(default = "none")
fit    = traced("printf OWNER > $MESON_ARTIFACT_WEIGHTS", produces = artifact("weights", id = "${{ params.word }}"))

workflow(name = "producer-OWNER", params = [traces, word], flow = fit, owner = "OWNER", triggers = [on_signal("go")])
