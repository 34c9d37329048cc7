# file: forecast.star
month = param(default = "2026-11")

prepare = python(call = "steps.py:prepare", produces = artifact("sales", id = "sales-${{ params.month }}"))
train = python(call = "steps.py:train", inputs = {"sales": prepare.sales}, outputs = ["model"])
choose = python(call = "steps.py:choose", inputs = {"models": train.model})

workflow(
    name = "forecast",
    params = [month],
    flow = for_each({"lag": range(1, 9)}, train) >> choose,
)
