"""Searches a network for handwritten digits, and promotes the best one."""

size = param(default = 1, doc = "thousands of training images")

train = command(run = "./train.sh", title = "Train", files = ["train.sh"], env = {"SIZE": "${{ params.size }}"}, preemptible = True, priority = -1,
                outputs = ["network"], resources = {"cpus": 1, "mem": "64m"})
trials = search({"rate": log_uniform(0.001, 1), "width": [16, 64, 256], "optimizer": ["adam", "sgd"]}, do = train, minimize = "loss", trials = 18, max_parallel = 6)
best = best_trial(trials, title = "Choose the best")
crown = promote(best.network, "digits@champion", title = "Promote")

workflow(name = "digits", params = [size], flow = trials >> best >> crown)
