"""Waits for a signal with its word."""

load("traced.star", "traced")

traces = param(default = "TRACES")
word   = param()
ready  = wait_for(signal = "go", where = "signal.word == params.word")
onward = traced()

workflow(name = "waiting", params = [traces, word], flow = ready >> onward)
