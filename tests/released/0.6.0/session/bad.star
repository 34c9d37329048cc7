"""Fails."""

fail_now = command(run = "echo 'error: no data' >&2; exit 3", retries = 0)

workflow(name = "bad", flow = fail_now)
