"""Branches that all have to be done."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
split  = noop()
left   = traced()
middle = traced("sleep 0.3")
right  = traced("sleep 0.1")
join   = traced()

workflow(name = "diamond", params = [traces], flow = split >> (left | middle | right) >> join)
