"""One run at a time."""

load("traced.star", "traced")

traces = param(default = "TRACES")
turn   = traced("sleep 0.05")

workflow(name = "queue", params = [traces], flow = turn, owner = "ads", max_runs = 1)
