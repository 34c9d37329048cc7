# file: shards.star
prepare = command(
    run = "mkdir $MESON_ARTIFACT_SHARDS; seq 1000000 > $MESON_ARTIFACT_SHARDS/first; echo 7 > $MESON_ARTIFACT_SHARDS/last",
    produces = artifact("shards", id = "v1"),
)
count = command(run = "wc -l < ${{ prepare.shards }}/first", read_only_inputs = True)

workflow(name = "shards", flow = prepare >> count)
