"""Fails, also after one retry of the run. The second retry succeeds."""

third = command(run = "sh third.sh", files = ["third.sh"], retries = 0)
last = noop()
workflow(name = "failing", flow = third >> last)
