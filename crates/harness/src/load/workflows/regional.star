"""A run that lives in its region, and waits with it."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
first  = traced()
long   = traced("sleep 1")
last   = traced()

workflow(name = "regional_REGION_NAME", params = [traces], region = REGION, flow = first >> long >> last)
