"""Has a file and a folder that are stored in pieces."""

write = command(
    run = """
        yes corpus | head -n 1300000 > $MESON_ARTIFACT_CORPUS
        mkdir $MESON_ARTIFACT_SHARDS
        cp $MESON_ARTIFACT_CORPUS $MESON_ARTIFACT_SHARDS/first
        echo 7 > $MESON_ARTIFACT_SHARDS/last
    """,
    produces = [artifact("corpus", id = "v1"), artifact("shards", id = "v1")],
)
read = command(
    run = "cmp $MESON_INPUT_CORPUS $MESON_INPUT_SHARDS/first && cat $MESON_INPUT_SHARDS/last",
    inputs = {"corpus": write.corpus, "shards": write.shards},
    read_only_inputs = True,
)
workflow(name = "large", flow = write >> read)
