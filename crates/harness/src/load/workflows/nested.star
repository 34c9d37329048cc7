"""Another workflow as a step."""

load("pair.star", "wf")
load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
before = traced("sleep 0.1")
inner  = run_workflow(wf, params = {"traces": traces})
after  = traced()

workflow(name = "nested", params = [traces], flow = before >> inner >> after)
