"""A registered workflow that waits for a signal and for two decisions."""

ready = wait_for(signal = "ready", outputs = ["rows"])
review = approval(message = "Publish?", choices = ["publish", "hold"], timeout = "2h")
load_rows = command(run = "test -n \"$PASSWORD\"", env = {"PASSWORD": secret("password")}, limits = {"warehouse": 1}, cache = True)
extra = command(run = "exit 1")
second = approval(message = "Again?")

workflow(
    name = "nightly",
    flow = ready >> review >> load_rows >> extra >> second,
    schedule = cron("0 6 29 2 *", timezone = "Europe/Berlin"),
    triggers = [on_signal("start")],
    deadline = "2h",
    notify = ["team"],
    retention = "30d",
    max_runs = 2,
)
