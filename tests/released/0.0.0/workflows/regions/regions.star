"""A forecast from sales of two regions, which survives the loss of either of them."""

# What is counted is where it is: these wait for their region, and never run anywhere else.
count_eu = python(script = "count.py", args = ["eu"], outputs = ["sales"], region = "eu")
count_us = python(script = "count.py", args = ["us"], outputs = ["sales"], region = "us")

# This may be done in either. Two minutes after its region went out of sight, a new attempt begins in the other.
forecast = python(script = "forecast.py", args = [count_eu.sales, count_us.sales], outputs = ["next"],
                  region = ["eu", "us"], unreachable = "2m", resources = {"cpus": 0.25, "mem": "64m"})
# An order must not be placed twice: once this was launched it is waited for, however long that takes.
order    = command(run = "echo \"ordering ${{ forecast.next }} pieces\"", region = ["eu", "us"], unreachable = "wait")

workflow(
    name = "regions",
    region = "eu",
    replication = "global",
    flow = start >> (count_eu | count_us) >> forecast >> order >> end,
)
