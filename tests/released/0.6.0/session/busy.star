"""Has a step that runs and steps that wait, until it is cancelled."""

runs = command(run = "echo 40 training >> $MESON_PROGRESS; sleep 3600", timeout = "2h", max_silence = "1h", resources = {"cpus": 0.5})
large = command(run = "true", resources = {"cpus": 1000})
many = command(run = "true", resources = {"cpus": 3}, gang = gang(3, distinct_agents = True))

workflow(name = "busy", flow = runs | large | many)
