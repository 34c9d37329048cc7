split = python(script = "prep.py", outputs = ["regions"])
fit   = python(script = "train.py", args = ["${{ region }}", "${{ depth }}"], outputs = ["rmse"])
check = python(script = "check.py", args = ["${{ fit.rmse }}"], outputs = ["stable", "good"])
ship  = command(run = "./ship.sh", name = "ship")
alarm = command(run = "./alarm.sh")

workflow(
    name = "sweep",
    flow = repeat(
            do = split
                >> for_each(over = {"region": split.regions, "depth": [2, 4, 8]}, do = fit, max_parallel = 16, max_failures = 0.1)
                >> check,
            until = check.stable,
            max_rounds = 5,
        )
        >> when(cond = "check.good && size(fit.rmse) > 0", then = ship, otherwise = alarm),
)
