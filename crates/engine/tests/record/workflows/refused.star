"""Needs a secret, and gets its parameter from a signal."""

rows = param(default = 0)
count = command(run = "echo ${{ params.rows }} ${#KEY}", env = {"KEY": secret("lost")})
workflow(name = "refused", params = [rows], flow = count, triggers = [on_signal("refuse")])
