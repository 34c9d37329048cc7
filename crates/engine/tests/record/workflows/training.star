"""Has a training whose first attempt does not end, in a graph with a cleanup step."""

train = command(
    run = "sh train.sh 1 1 ${{ run.id }}",
    files = ["train.sh"],
    outputs = ["epochs"],
    unreachable = "1s",
    preemptible = True,
    priority = 5,
)
read = command(run = "echo rows=17 >> $MESON_OUTPUT", outputs = ["rows"])
plot = noop()
score = command(run = "echo ${{ read.rows }} rows")
tidy = command(run = "true", cleanup = True)
workflow(name = "training", flow = [read >> plot, train >> score] >> tidy)
