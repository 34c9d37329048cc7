# file: by-id.star
month = param(default = "2026-11")

prepare = command(
    run = "echo data of ${{ params.month }} > $MESON_ARTIFACT_FEATURES",
    produces = artifact("features", id = "features-v1-${{ params.month }}"),
)

workflow(name = "by-id", params = [month], flow = prepare)
