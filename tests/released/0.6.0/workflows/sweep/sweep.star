"""Trains a model for each combination of two parameters, and finds the best one."""

fit  = python(call = "steps.py:fit", outputs = ["point"], resources = {"cpus": 0.25, "mem": "64m"})
best = python(call = "steps.py:best", inputs = {"points": fit.point}, outputs = ["degree", "ridge", "rmse"])

workflow(
    name = "sweep",
    flow = for_each(
        over = {"degree": [1, 3, 5, 7, 9], "ridge": [0.0, 0.001, 0.01, 0.1]},
        do = fit,
        max_parallel = 8,
        max_failures = 0.1,
    )
        >> best,
)
