"""Two steps, one after the other."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
first  = traced()
second = traced()

wf = workflow(name = "pair", params = [traces], flow = first >> second)
