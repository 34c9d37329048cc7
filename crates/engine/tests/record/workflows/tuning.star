"""Has a search. By default, the first attempt of its best trial does not end."""

hold = param(default = 1)
scales = param(default = [2, 8, 9, 1, 7])
train = command(
    run = "sh train.sh ${{ scale }} ${{ params.hold }} ${{ run.id }}",
    files = ["train.sh"],
    outputs = ["epochs"],
    unreachable = "1s",
)
trials = search({"scale": scales}, train, minimize = "loss", max_parallel = 1)
best = best_trial(trials)
workflow(name = "tuning", params = [hold, scales], flow = trials >> best)
