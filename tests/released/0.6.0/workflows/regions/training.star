"""A training that survives the loss of its region. `cargo xtask demo --regions` shows that."""

pause = param(default = 0.0, doc = "seconds between two epochs")

# If eu is lost, a new attempt continues from the last checkpoint, in us or else in asia.
train = python(script = "train.py", args = [pause], outputs = ["accuracy", "weights"],
               region = ["eu", "us", "asia"], unreachable = "3s")

workflow(name = "training", params = [pause], region = "eu", replication = "global", flow = train)
