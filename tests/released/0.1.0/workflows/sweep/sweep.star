"""A parameter sweep: fits one model per point of a grid and picks the best."""

fit  = python(script = "fit.py", args = ["${{ degree }}", "${{ ridge }}"], outputs = ["point"],
              resources = {"cpus": 0.25, "mem": "64m"})
best = python(script = "best.py", inputs = {"points": fit.point}, outputs = ["degree", "ridge", "rmse"])

workflow(
    name = "sweep",
    flow = start
        >> for_each(
            over = {"degree": [1, 3, 5, 7, 9], "ridge": [0.0, 0.001, 0.01, 0.1]},
            do = fit,
            max_parallel = 8,
            tolerate = 0.1,
        )
        >> best
        >> end,
)
