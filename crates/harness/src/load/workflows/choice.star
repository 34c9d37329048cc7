"""One of two ways, by a step's output."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
toss   = traced("echo 'heads=false' >> $MESON_OUTPUT", outputs = ["heads"])
heads  = traced()
tails  = traced()
after  = traced()

workflow(name = "choice", params = [traces], flow = toss >> when(cond = toss.heads, then = heads, otherwise = tails) >> after)
