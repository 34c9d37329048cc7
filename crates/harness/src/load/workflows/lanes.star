"""A graph: two lanes that use each other, with a loop and a step that fails its first attempt."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
read   = traced("echo 'parts=[\"a\",\"b\"]' >> $MESON_OUTPUT", outputs = ["parts"])
plot   = traced("[ $MESON_ATTEMPT -gt 1 ]", retries = 2)
ask    = traced("sleep 0.3")
fit    = traced("echo size=7 >> $MESON_OUTPUT", outputs = ["size"])
mail   = traced()
sum    = traced("[ \"$SIZES\" = '2' ]", env = {"SIZES": "${{ size(fit.size) }}"})

workflow(name = "lanes", params = [traces], flow = [read >> plot >> mail, ask >> for_each(over = {"part": read.parts}, do = fit), sum])
