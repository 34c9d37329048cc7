"""Has each kind of step that needs only Python. It waits for the signal `ready` and for an approval."""

ready = wait_for(signal = "ready", outputs = ["rows"])
review = approval(message = "Start?")
shell = command(run = "echo weights > $MESON_ARTIFACT_MODEL", produces = artifact("model", id = "${{ run.id }}"))
argv = command(argv = ["test", "${{ ready.rows }}", "=", "3"], gang = gang(2))
script = python(script = "letters.py", args = ["four"], outputs = ["letters"])
outside = external("/usr/bin/env")
call = python(call = "calls.py:exists", inputs = {"file": outside.data}, outputs = ["found"])
nothing = noop()
inner = run_workflow("inner.star", params = {"size": 7}, outputs = ["size"])
crown = promote(shell.model, "language@champion")
champion = alias("language@champion")
numbers = command(run = "echo 'all=[1,2,3]' >> $MESON_OUTPUT", outputs = ["all"])
loop = for_each(
    batches(numbers.all, 2),
    lambda batch: python(call = "calls.py:square", outputs = ["squares"], warm = True, name = "square"),
)
joined = concat(loop.squares)
trial = command(run = "echo 1 loss ${{ rate }} >> $MESON_METRICS")
trials = search({"rate": [2, 1]}, trial, minimize = "loss", trials = 2, first_rung = 0)
best = best_trial(trials)
summary = command(
    run = "echo ${{ script.letters }} ${{ call.found }} ${{ inner.size }} ${{ joined.result }} ${{ best.params.rate }} $(cat $MESON_INPUT_MODEL)",
    inputs = {"model": champion.artifact},
)
tidy = command(run = "true", cleanup = True)

workflow(
    name = "language",
    flow = ready >> review >>
           [shell >> crown >> champion, argv, script, outside >> call, nothing, inner, numbers >> loop >> joined, trials >> best] >>
           summary >> tidy,
)
