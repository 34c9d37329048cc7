"""A run that survives the loss of its region, with steps that may go elsewhere."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
first  = traced(region = REGIONS, unreachable = "2s")
long   = traced("sleep 1.5", region = REGIONS, unreachable = "2s")
wide   = traced("sleep 0.3", region = REGIONS, unreachable = "2s")
last   = traced(region = REGIONS, unreachable = "2s")

workflow(
    name = "global_REGION_NAME",
    params = [traces],
    region = REGION,
    replication = "global",
    flow = first >> (long | for_each(over = {"n": [1, 2, 3]}, do = wide)) >> last,
)
