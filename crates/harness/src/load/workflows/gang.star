"""A step of two tasks, which run together or not at all. The first one leaves the trace."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
team   = traced("sleep 0.2", gang = gang(tasks = 2))
after  = traced()

workflow(name = "gang", params = [traces], flow = team >> after)
