# file: features.star
month = param(default = "2026-11")

prepare = command(run = "echo data of ${{ params.month }} > $MESON_ARTIFACT_FEATURES", produces = artifact("features"), cache = True)
train   = command(run = "cat ${{ prepare.features }}")

workflow(name = "features", params = [month], flow = prepare >> train)
