"""A longer sequence, with steps in between that need no resources."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
one    = traced()
two    = traced("sleep 0.2")
pause  = noop()
three  = traced()
four   = traced("sleep 0.1")

workflow(name = "chain", params = [traces], flow = one >> two >> pause >> three >> four)
