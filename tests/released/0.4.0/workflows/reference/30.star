export = python(script = "prep.py", outputs = ["rows"])
score  = python(script = "train.py", args = ["${{ batch }}"], outputs = ["rows"])
scores = concat(score.rows)

workflow(name = "scores", flow = export >> for_each({"batch": batches(export.rows, 10000)}, score) >> scores)
