"""Many short steps on few workers, which get them ahead. Some take long, so the workers return others."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
each   = traced("case $MESON_ITERATION in *77) sleep 0.5;; esac", cpus = 9)

workflow(name = "burst", params = [traces], flow = for_each(over = {"x": list(range(300))}, do = each))
