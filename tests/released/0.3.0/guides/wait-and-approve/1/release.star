# file: release.star
date = param(default = "2026-11-01")

data = wait_for(signal = "data-ready", where = "signal.date == params.date", outputs = ["rows"], timeout = "6h")
train = command(run = "echo training with ${{ data.rows }} rows")
review = approval(message = "Publish the model of ${{ params.date }}?", choices = ["publish", "hold"], timeout = "24h")
publish = command(run = "echo published")

workflow(
    name = "release",
    params = [date],
    flow = data >> train >> review >> when(cond = "review.choice == 'publish'", then = publish),
)
