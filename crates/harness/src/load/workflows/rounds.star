"""A loop that goes on until an output says that it is enough."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
turn   = traced()
look   = traced("[ \"${MESON_ITERATION##*-}\" -ge 2 ] && echo enough=true >> $MESON_OUTPUT || echo enough=false >> $MESON_OUTPUT", outputs = ["enough"])
finish = traced()

workflow(name = "rounds", params = [traces], flow = repeat(do = turn >> look, until = look.enough, max_rounds = 5) >> finish)
