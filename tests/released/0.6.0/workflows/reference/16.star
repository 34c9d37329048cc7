train  = python(script = "train.py", args = ["${{ rate }}", "${{ layers }}"], outputs = ["model"])
trials = search({"rate": log_uniform(0.0001, 1), "layers": [1, 2, 3]}, train, minimize = "loss", trials = 100)
best   = best_trial(trials)
crown  = promote(best.model, "model@champion")

workflow(name = "tune", flow = trials >> best >> crown)
