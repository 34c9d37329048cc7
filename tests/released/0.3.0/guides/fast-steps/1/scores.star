# file: scores.star
train = command(run = "printf a > $MESON_ARTIFACT_MODEL", produces = artifact("model", id = "v1"))
score = python(call = "scores.py:score", inputs = {"model": train.model}, outputs = ["count"], warm = True)

workflow(name = "scores", flow = train >> for_each(over = {"text": ["banana", "pear", "fig"]}, do = score))
