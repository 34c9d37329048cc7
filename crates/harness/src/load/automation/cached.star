"""A step that runs once for each owner."""

load("traced.star", "traced")

traces = param(default = "TRACES")
costly = traced(cache = True)

workflow(name = "cached", params = [traces], flow = costly)
