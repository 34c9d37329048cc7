split = python(script = "prep.py", outputs = ["parts"])
fit   = python(script = "train.py", args = ["--part", "${{ part }}"], outputs = ["rmse"])
best  = command(argv = ["echo", "${{ fit.rmse.filter(x, x < 0.9).size() }} of ${{ size(split.parts) }} are good"])

workflow(name = "parts", flow = split >> for_each(over = {"part": split.parts}, do = fit) >> best)
