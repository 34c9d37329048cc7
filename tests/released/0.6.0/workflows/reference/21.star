train = python(script = "train.py", produces = artifact("model", id = "model-${{ params.cohort }}"))

workflow(name = "reuse", params = [param("cohort")], flow = train)
