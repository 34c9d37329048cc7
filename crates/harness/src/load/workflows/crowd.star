"""Steps that need an agent each. In the first round, the last one waits longer than ten infrastructure failures take."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
each   = traced("case $MESON_RUN in *-1) sleep 50;; *) sleep 12;; esac", cpus = 9)

workflow(name = "crowd", params = [traces], flow = for_each(over = {"x": [0, 1, 2, 3]}, do = each))
