"""A step that fails its first attempt, as steps do."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
shaky  = traced("[ $MESON_ATTEMPT -gt 1 ]", retries = 2)
steady = traced()

workflow(name = "flaky", params = [traces], flow = shaky >> steady)
