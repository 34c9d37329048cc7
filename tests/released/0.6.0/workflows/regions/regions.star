"""Forecasts the sales of two regions. The run survives the loss of either region."""

# These steps run only in the region of their tables. They wait if their region is lost.
count_eu = python(script = "count.py", args = ["eu"], outputs = ["sales"], region = "eu")
count_us = python(script = "count.py", args = ["us"], outputs = ["sales"], region = "us")

# This step can run in either region. If its region is lost, a new attempt starts in the other one after two minutes.
forecast = python(script = "forecast.py", args = [count_eu.sales, count_us.sales], outputs = ["next"],
                  region = ["eu", "us"], unreachable = "2m", resources = {"cpus": 0.25, "mem": "64m"})
# This step must not run twice, so Meson never starts a second attempt while the first may still be running.
order    = command(run = "echo \"ordering ${{ forecast.next }} pieces\"", region = ["eu", "us"], unreachable = "wait")

workflow(
    name = "regions",
    region = "eu",
    replication = "global",
    flow = (count_eu | count_us) >> forecast >> order,
)
