"""A for-each over a list that is known beforehand."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
each   = traced("sleep 0.1")
gather = traced()

workflow(name = "fan", params = [traces], flow = for_each(over = {"x": [0, 1, 2, 3, 4, 5]}, do = each, max_parallel = 3) >> gather)
