train = python(script = "train.py", produces = artifact("model", id = "m"))
# The publisher checks the model itself. meson: allow(publish-unvalidated)
publish = docker(image = "publisher", args = [train.model])

workflow(name = "allowed", flow = train >> publish)
