"""A search whose trials log a metric and save a checkpoint, and a cleanup step."""

train = command(
    run = """
        echo "1 loss ${{ rate }}" >> $MESON_METRICS
        echo weights > $MESON_CHECKPOINT/state
        touch $MESON_SAVE
        while test -e $MESON_SAVE; do sleep 0.1; done
        test ! -e $MESON_SAVE.error && test ! -e $MESON_NOTICE
    """,
    preemptible = True,
    priority = -1,
    one_log = True,
)
trials = search({"rate": [0.25, 0.5]}, train, minimize = "loss", trials = 2, first_rung = 5)
best = best_trial(trials)
release = command(run = "true", cleanup = True)

workflow(name = "training", flow = trials >> best >> release)
