"""Branches of which the first one counts; the other is killed."""

load("traced.star", "traced")

traces   = param(doc = "file that executions are written to")
hare     = traced("sleep 0.2")
tortoise = traced("sleep 60")
prize    = traced()

workflow(name = "race", params = [traces], flow = parallel(hare, tortoise, join = "any") >> prize)
