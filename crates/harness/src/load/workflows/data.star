"""A folder in pieces, of which each run has some in common with others, and a long log."""

load("traced.star", "traced")

traces = param(doc = "file that executions are written to")
write  = traced(
    "seq 20000; mkdir $MESON_ARTIFACT_DATA; cd $MESON_ARTIFACT_DATA; seq 1500000 > common; head -c 9000000 /dev/urandom > own; cksum common own > sums",
    produces = artifact("data", id = "${{ run.id }}"),
)
read   = traced("cd $MESON_INPUT_DATA; cksum common own | cmp - sums", inputs = {"data": write.data})

workflow(name = "data", params = [traces], flow = write >> read)
