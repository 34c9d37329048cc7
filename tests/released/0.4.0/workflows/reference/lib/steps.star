# file: lib/steps.star
def julia(script, args = [], **common):
    """Runs a Julia script."""
    return command(argv = ["julia", "--startup-file=no", file(script, argument = "script")] + args, kind = "julia", **common)

def checked(name, script, model):
    """Checks a model, and runs alarm.sh if the check fails."""
    check = python(script = script, inputs = {"model": model}, outputs = ["ok"], name = name)
    alarm = command(run = "./alarm.sh", name = name + "_alarm")
    return check >> when(cond = check.ok, then = noop(name = name + "_passed"), otherwise = alarm)
