"""Has an iteration whose first attempt does not end."""

first = command(run = "echo kept > $MESON_ARTIFACT_DATA", produces = artifact("data", id = "${{ run.id }}"))
hold = command(
    run = "test ${{ n }}-$MESON_ATTEMPT != 2-1 || { touch holding; sleep 600; }; echo n=${{ n }} >> $MESON_OUTPUT",
    outputs = ["n"],
    unreachable = "1s",
)
last = command(run = "cat $MESON_INPUT_DATA; echo ${{ hold.n }}", inputs = {"data": first.data})
workflow(name = "active", flow = first >> for_each(over = {"n": [1, 2, 3]}, do = hold, max_parallel = 1) >> last)
