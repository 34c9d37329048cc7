"""Has each kind of flow, files, artifacts and a second attempt."""

month = param(default = "2026-11")
split = command(
    run = "sh split.sh",
    files = ["split.sh"],
    outputs = ["regions"],
    produces = [artifact("model", id = "model-${{ params.month }}"), artifact("tables", id = "tables-${{ params.month }}")],
)
fit = command(
    run = "echo fit ${{ region }}; echo rmse=0.25 >> $MESON_OUTPUT",
    outputs = ["rmse"],
    resources = auto(cpus = 0.5, mem = "64m"),
)
quick = command(run = "true")
slow = command(run = "sleep 600")
flaky = command(run = "test $MESON_ATTEMPT -ge 2", retries = 2)
check = command(run = "echo rounds=${{ round }} >> $MESON_OUTPUT", outputs = ["rounds"])
read = command(run = "cat $MESON_INPUT_MODEL $MESON_INPUT_TABLES/part.csv", inputs = {"model": split.model, "tables": split.tables})
never = noop()
inner = run_workflow("child.star", params = {"word": "outer"})

workflow(
    name = "everything",
    params = [month],
    flow = split >>
           for_each(over = {"region": split.regions}, do = fit) >>
           parallel(quick, slow, join = "any") >>
           flaky >>
           repeat(do = check, until = "check.rounds >= 2") >>
           when(cond = "size(fit.rmse) == 3", then = read, otherwise = never) >>
           inner,
)
