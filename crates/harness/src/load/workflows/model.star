"""An artifact, registered under an id and read by the next step."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
train  = traced("printf '%s' \"$MESON_RUN\" > $MESON_ARTIFACT_MODEL", produces = artifact("model", id = "${{ run.id }}"))
use    = traced("[ \"$(cat $MESON_INPUT_MODEL)\" = \"$MESON_RUN\" ]", inputs = {"model": train.model})

workflow(name = "model", params = [traces], flow = train >> use)
