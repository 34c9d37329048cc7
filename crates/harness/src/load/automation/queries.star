"""Steps that share a limit with those of other runs and owners."""

load("traced.star", "traced")

traces = param(default = "TRACES")
query  = traced("sleep 0.2", limits = {"warehouse": 1})

workflow(name = "queries", params = [traces], flow = for_each(over = {"part": range(3)}, do = query))
